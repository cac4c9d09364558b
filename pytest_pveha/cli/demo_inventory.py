"""The demo's inventory: ``pveha init`` describes a simulated cluster, and the result becomes a simulated site."""

import argparse
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from pytest_pveha.cli.commands import init, sim
from pytest_pveha.cli.describe.draft import Draft, by_id
from pytest_pveha.cli.describe.files import data_of, record_of
from pytest_pveha.cli.describe.rehearsal import rehearsal
from pytest_pveha.cli.describe.yaml_text import YamlText
from pytest_pveha.cli.output import prose, say, write_file
from pytest_pveha.handles.sim_client.process import Embedded, start, start_or_attach
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import open_runs

_HEAD = (
    "The simulated cluster of `pveha demo`, as `pveha init` described it. Nothing real is touched.",
    "The block `simulator` takes the place of addresses and secrets. To plant a defect, add its name to `defects`",
    "there; `pveha sim defects` lists them.",
)


def _init_options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    init.add(parser.add_subparsers())
    return parser.parse_args(words)


def describe(cluster: Path, inventory: Path, show: Callable[[str], None]) -> None:
    """Write the new inventory for the simulated cluster in the file ``cluster``. ``show`` gets the command."""
    with _running(cluster, inventory) as site:
        url, *credentials = sim.init_arguments(site)
        words = ["init", url, "--output", str(inventory)]
        show(" ".join(["pveha", *words]))
        try:
            init.run(_init_options([*words, "--no-questions", *credentials]))
            write_file(inventory, _as_simulated(inventory, cluster).encode())
        except BaseException:
            inventory.unlink(missing_ok=True)  # its addresses end with this site
            raise
        finally:
            record_of(inventory).unlink(missing_ok=True)
    say()
    prose(
        f"The demo has replaced the addresses and secrets in {inventory} by a block `simulator`, and doesn't need "
        f"{record_of(inventory)}. From here on, the cluster runs in virtual time."
    )


@contextmanager
def kept_running(inventory: InventoryFile) -> Iterator[None]:
    """Keep the simulated site running, or a plan and a run would each start it several times.

    It stays afterwards if a run must still be healed on it.
    """
    site = start_or_attach(inventory)
    try:
        yield
    finally:
        if not site.found and not open_runs(inventory.key, os.environ).list():  # ``found``: it was running before
            site.stop()


@contextmanager
def _running(cluster: Path, inventory: Path) -> Iterator[Embedded]:
    """Run the simulated cluster in real time. The new inventory's path keeps it apart from other folders' demos."""
    played = load(inventory, cluster.read_bytes())
    lease = Lease(played.key)
    lease.take()
    try:
        site = start(played, speed=1)
        try:
            yield site
        finally:
            site.stop()
    finally:
        lease.give_back()


def _as_simulated(inventory: Path, cluster: Path) -> str:
    """Return the text of what ``pveha init`` wrote, with the simulator in place of addresses and secrets."""
    written = by_id(data_of(inventory))
    found = data_of(record_of(inventory))["simulator"]
    played = data_of(cluster)["simulator"]
    # only the record has all guests, and only the cluster's file knows what their services need
    inside = {guest["id"]: guest for guest in played["guests"]}
    guests = [guest | inside.get(guest["id"], {}) for guest in found.get("guests", ())]
    simulator = found | played | {"guests": guests}
    copy = rehearsal(written, simulator) | {"site": written["site"], "evidence": written["evidence"]}
    return YamlText(Draft(copy)).inventory(_HEAD)
