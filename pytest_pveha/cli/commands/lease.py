"""``pveha lease``: show which run holds the cluster, or break its lease."""

import argparse
from pathlib import Path

from pytest_pveha.cli.output import say
lazy from pytest_pveha.handles.cluster.cluster_lease import break_lease, lease_holder, seconds_left
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.run.read_only import visited
lazy from pytest_pveha.staging.healing.heal_all import may_live

FREE = 0
HELD = 1


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "lease",
        help="show, or break, a run's lock on a cluster",
        description="A destructive run locks its cluster with a directory in the cluster file system, which every "
        "test machine sees. Exit code 0: no run holds it; 1: a run does; 6: the cluster doesn't respond.",
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument(
        "--break",
        dest="breaks",
        action="store_true",
        help="break the lock. Use it only if that run is known to be dead, and then type `pveha heal`",
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Show the holder; with ``--break``, release the cluster."""
    with visited(load(options.inventory), begin=False) as site:
        holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
        if holder is None:
            say("no run holds this cluster")
            return FREE
        left = seconds_left(holder, site.lease_on, site.clock)
        say(f"held by {holder}, {f'for {left} s more' if left > 0 else 'and no longer renewed'}")
        if not may_live(site, holder):
            say("that run has ended; `pveha heal` heals its faults and releases the cluster")
        if not options.breaks:
            return HELD
        break_lease(site.lease_on, site.clock, site.lease_folder)
        say("the lock was broken; to heal what that run left, type: pveha heal")
        return FREE
