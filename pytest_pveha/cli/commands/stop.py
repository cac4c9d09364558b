"""``pveha stop``: ask the run on a site to heal its faults and end."""

import argparse
from pathlib import Path

from pytest_pveha.cli.output import say
lazy from pytest_pveha.faults.safety.runs_on_nodes import ask_to_stop
lazy from pytest_pveha.handles.cluster.cluster_lease import lease_holder
lazy from pytest_pveha.inventory import InventoryFile, load
lazy from pytest_pveha.logbook.lease import Lease
lazy from pytest_pveha.run.read_only import visited
lazy from pytest_pveha.staging.healing.heal_all import may_live

ASKED = 0
NOBODY = 1


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "stop",
        help="ask the run on a cluster to heal and end",
        description=(
            "The run on this cluster, on this machine or on another, heals what it broke, lists the tests that it "
            "didn't run as not proven, and ends. Exit code 0: it was asked; 1: no run is on the cluster."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument("--why", metavar="TEXT", default="pveha stop", help="the reason, for the record")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Ask the site's run to stop, on this machine or else through the nodes. Return the exit code."""
    inventory = load(options.inventory)
    lease = Lease(inventory.key)
    if (holder := lease.holder()) is not None:
        lease.ask_to_stop(options.why)
        say(f"process {holder} was asked to heal and end; it does so when it next checks the cluster")
        return ASKED
    if inventory.simulated:  # a simulated site and its runs are always on this machine
        say("no run is on this cluster")
        return NOBODY
    return _ask_elsewhere(inventory, options.why)


def _ask_elsewhere(inventory: InventoryFile, why: str) -> int:
    """Leave the request to stop on the nodes, for a run of another machine. Return the exit code."""
    with visited(inventory) as site:
        holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
        if holder is None:
            say("no run is on this cluster")
            return NOBODY
        if not may_live(site, holder):
            say(f"no run is on this cluster: {holder} has ended but still holds the cluster; type `pveha heal`")
            return NOBODY
        asked = ask_to_stop(site, holder.run, why)
        say(f"{holder} was asked, on {', '.join(asked)}, to heal and end; it begins within seconds")
        return ASKED
