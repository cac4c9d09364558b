"""The tool can fail without a planted defect: what is wrong with the way a site is laid out or described is found."""

from dataclasses import dataclass, field
from typing import Any

import pytest

from pytest_pveha.sim.defects.definition import Catch
from tests.proof.mutants.sites import SITES
from tests.support import whole_run
from tests.support.found import codes, subjects
from tests.support.proof import in_turn
from tests.support.stretched_site import BLOCKS, PLAYED, rooms_of
from tests.support.whole_run import ROOT, Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

STRETCHED = ROOT / "suites" / "stretched"


@dataclass(frozen=True)
class Found:
    """The check that finds what is wrong, its verdict, and its finding."""

    check: str
    verdict: str
    code: str
    naming: tuple[str, ...]
    blocks: dict[str, Any] = field(default_factory=lambda: BLOCKS)
    played: dict[str, Any] = field(default_factory=lambda: PLAYED)


LAYOUTS = {
    "votes": Found(
        "votes",
        "rejected",
        "votes",
        ("east", "3 of 5"),
        {
            **{name: block for name, block in BLOCKS.items() if name != "quorum_device"},
            "nodes": {
                f"pve{number}": {"room": "east" if number < 4 else "west", "feed": "feed-east"}
                for number in range(1, 6)
            },
        },
        {**PLAYED, "paths": PLAYED["paths"][:1]},
    ),
    "tiebreaker": Found(
        "tiebreaker",
        "rejected",
        "tiebreaker",
        ("east",),
        {**BLOCKS, "quorum_device": {"host": "192.0.2.9", "room": "east"}},
        {**PLAYED, "paths": PLAYED["paths"][:1]},
    ),
    "arbiters": Found(
        "arbiters",
        "accepted",
        "arbiters",
        ("west", "tie"),
        {**BLOCKS, "ceph": {"stretch_tiebreaker": "tie", "tiebreaker_room": "west"}},
    ),
    "bmc-switch": Found(
        "bmc-switch",
        "accepted",
        "bmc-switch",
        ("sw-prod", "corosync1"),
        {**BLOCKS, "networks": {**BLOCKS["networks"], "bmc": {"cidr": "198.51.100.0/24", "switch": "sw-prod"}}},
    ),
    "ring-switch": Found(
        "ring-switch",
        "accepted",
        "ring-switch",
        ("sw-prod",),
        {**BLOCKS, "networks": {**BLOCKS["networks"], "corosync0": {"interface": "eno1", "switch": "sw-prod"}}},
    ),
    "power": Found(
        "power",
        "accepted",
        "power",
        ("ups-east", "pve1", "pve4"),
        {**BLOCKS, "feeds": {"feed-east": {"ups": "ups-east"}, "feed-west": {"ups": "ups-east"}}},
    ),
    "room-fits": Found(
        "room-fits",
        "rejected",
        "room-fits",
        ("east", "vm:101", "54.0 GiB"),
        played={**PLAYED, "guest_memory": "60 GiB"},
    ),
    "unsaid": Found(
        "power",
        "accepted",
        "not-in-inventory",
        ("feeds.feed-east.ups",),
        {name: block for name, block in BLOCKS.items() if name != "feeds"},
    ),
}
"""What is wrong on paper, or with the memory."""


@pytest.mark.slow
@pytest.mark.parametrize("name", in_turn(LAYOUTS, ("votes", "power", "room-fits").__contains__))
def test_a_wrong_layout_is_found(name: str) -> None:
    """The check that is about it has the promised verdict and names the cause."""
    found = LAYOUTS[name]
    with whole_run.place() as here:
        inventory = here.inventory(found.blocks, **{**found.played, "boot_seconds": 40})
        case = f"test_laid_out_for_the_loss[{found.check}]"
        outcome = whole_run.run(inventory, here, "-m", "readiness", "-k", case, suites=STRETCHED)
        test = the_test(outcome, f"::{case}")
        assert test["verdict"] == found.verdict, test["reason"]
        assert Catch(case, found.verdict, finds=found.code, naming=found.naming).found_in(test), test["findings"]
        assert outcome.exit_code == {"rejected": 1, "accepted": 0}[found.verdict], outcome.output
        assert here.open_runs() == []
        assert outcome.verdict["left"]["differences"] == []


@pytest.mark.proof
def test_three_in_a_room_and_a_tiebreaker_far_away() -> None:
    """Of a larger site, too, each way between the rooms is measured, and the slowest named."""
    played = {**PLAYED, "links": 1, "boot_seconds": 40, "defects": ["rooms-far-apart"]}
    with whole_run.place() as here:
        outcome = whole_run.run(here.inventory(rooms_of(3), **played), here, "-m", "readiness", suites=STRETCHED)
        assert "the slowest of 18 ways" in the_test(outcome, "::test_ways_between_the_rooms")["reason"]


@pytest.mark.slow
def test_a_site_without_backups_is_told() -> None:
    """An HA guest that was never backed up is found, in the inventory or not."""
    with whole_run.place() as here:
        outcome = looked_at(here, "backups", "readiness/test_readiness.py", "backup", backup={"guest": "vm:106"})
        test = the_test(outcome, "[ha-guests-backed-up]")
        assert (test["verdict"], subjects(test, "ha-guests-backed-up")) == ("accepted", ["vm:106"])


@pytest.mark.slow
def test_a_server_nobody_calls_redundant_is_named() -> None:
    """Unless somebody declares it redundant, a storage's server is named as a single point of failure."""
    with whole_run.place() as here:
        blocks = {"storages": {"vault": {}}}
        outcome = looked_at(here, "nfs", "storage/test_shared_storage.py", "single_point", blocks)
        test = the_test(outcome, "no_single_point_of_failure")
        assert (test["verdict"], codes(test)) == ("accepted", ["redundant-server"])


def looked_at(
    here: Place, site: str, suite: str, words: str, blocks: dict[str, Any] | None = None, **simulator: Any
) -> Outcome:
    """A run that only looks at that site, changed in these blocks and keys of the simulator."""
    inventory = here.inventory(SITES[site][0] | (blocks or {}), **{**SITES[site][1], **simulator})
    return whole_run.run(inventory, here, "-m", "readiness", "-k", words, suites=ROOT / "suites" / suite)


def the_test(outcome: Outcome, end: str) -> dict[str, Any]:
    """The only test whose id ends so."""
    (test,) = (test for test in outcome.verdict["tests"] if test["id"].endswith(end))
    return dict(test)
