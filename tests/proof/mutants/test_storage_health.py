"""``storages.NAME.healthy``: no node is lost while a storage resyncs."""

import sys

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.run.selection.targets import targets
from tests.support import whole_run
from tests.support.known_site import Wanted
from tests.support.refusing import Refused, Unfit, cut, refuses

pytestmark = pytest.mark.usefixtures("file_in_process")

RESYNC = """
import pathlib, sys
journal = max(pathlib.Path(sys.argv[1]).rglob("journal.jsonl")).read_text()
losses = str(journal.count('"fault.inject"'))
log = pathlib.Path("asked")
with log.open("a") as file:
    print(losses, file=file)
sys.exit(losses != "0" and log.read_text().split().count(losses) <= 12)
"""
"""A storage that is in sync again at the 13th question after each loss. It notes how many losses it has seen."""


@pytest.mark.slow
def test_the_next_node_is_lost_only_after_the_resync() -> None:
    with whole_run.place() as here:
        healthy = [sys.executable, "resync.py", str(here.reports)]
        inventory = here.inventory({"storages": {"drbd": {"healthy": healthy}}})
        inventory.with_name("resync.py").write_text(RESYNC)
        suite = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"
        outcome = whole_run.run(inventory, here, "-k", "other-1 or crm-master", suites=suite)
        assert [outcome.test(name)["verdict"] for name in ("other-1", "crm-master")] == ["accepted"] * 2, outcome.output
        assert inventory.with_name("asked").read_text().split().count("1") > 12


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "code"), [("false", "storage-not-healthy"), ("./no-such-program", "storage-health-unknown")]
)
def test_no_node_is_lost_unless_the_command_succeeds(program: str, code: str) -> None:
    site = Unfit({"storages": {"drbd": {"healthy": [program], "healthy_within": "20 s"}}})
    with whole_run.place() as here:
        refuses(here, site, {"resync": Refused("", cut("pve1"), Wanted(code, "drbd"))})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("block", "tested"),
    [({}, True), ({"healthy": ["x"], "healthy_within": "5 s"}, False), ({"healthy": ["x"], "redundant": True}, True)],
)
def test_a_storage_with_only_a_health_command_has_no_server_to_cut(block: dict, tested: bool) -> None:
    with whole_run.place() as here:
        inventory = load(here.inventory({"storages": {"drbd": block}}))
        assert targets(inventory, "all", ("other",))["served"] == ["drbd"] * tested
