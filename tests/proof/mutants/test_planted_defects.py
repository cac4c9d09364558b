"""The tool can fail: every planted defect is caught by the tests that its definition names, with verdict and cause."""

import re
from itertools import chain
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.faults.safety.objections.codes import CAUSES
from pytest_pveha.results.report.result_texts import for_a_test
from pytest_pveha.sim.defects import DEFECTS
from pytest_pveha.sim.defects.definition import Catch
from pytest_pveha.terms.verdicts import worst
from tests.corpus import journals
from tests.proof.mutants.sites import SITES, planted_on
from tests.support import refusing, whole_run
from tests.support.proof import in_turn
from tests.support.refusing import cut, refused
from tests.support.whole_run import ROOT, Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

EXIT = {"accepted": 0, "rejected": 1, "invalid": 6, "inconclusive": 6, "not proven": 6, "dirty": 7}
"""Exit code by the run's verdict."""
WORDS = {
    "accepted": ("proven", "not proven yet"),
    "rejected": ("failed",),
    "dirty": ("failed",),
    "invalid": ("can't tell",),
    "inconclusive": ("can't tell",),
    "not proven": ("not proven yet",),
}
"""What people may read for a test's verdict."""

CATCHES = {
    defect.name if number == 0 else f"{defect.name} in {catch.test.rpartition('::')[2]}": (defect.name, catch)
    for defect in DEFECTS.values()
    for number, catch in enumerate(defect.catches)
    if catch.test.startswith("suites/")
}
"""What suites must catch; tests of this project, which catch the others, plant them themselves."""
REFUSED = {
    name: catch for name, (_, catch) in CATCHES.items() if catch.finds in CAUSES and "test_power_loss" in catch.test
}
"""Defects for which the interlock refuses a power cut. They are played together, because nothing is broken."""
REFUSED_RUN = "all that the interlock refuses"
"""The name of that run in the corpus."""
TOGETHER = (
    (
        "boot-drops-lrm",
        "bridge-port-set-by-hand",
        "serial-port-of-one-node",
        "cloud-init-drive-in-the-way",
        "snapshot-left-behind",
        "detached-disk-left-behind",
        "lrm-not-enabled",
        "ring-token-differs",
        "host-key-unknown",
        "large-packets-lost",
        "boot-disk-gone",
        "root-disk-full",
        "own-name-at-loopback",
        "load-evened-out",
        "clock-off",
        "disk-about-to-fail",
        "cluster-database-damaged",
    ),
    ("card-renamed-at-boot", "argument-names-local-file", "ha-guest-paused", "maintenance-forgotten"),
    ("name-server-is-a-guest", "time-server-is-a-guest", "network-change-waits"),
    (
        "stays-off-after-outage",
        "pool-not-in-cache",
        "kernel-never-booted",
        "hardware-clock-slow",
        "node-left-behind in test_nodes_are_as_they_are_meant[versions]",
        "thin-pool-nearly-full",
        "mirror-lacks-a-disk",
        "failback-forgotten",
        "watchdog-fired-last-night",
        "softdog-came-first",
        "older-processor",
    ),
    (
        "backup-verification-failed in test_backups_are_ready[backups-verified]",
        "backup-too-old in test_backups_are_ready[backups-recent]",
        "backup-owner-wrong in test_backup_server_agrees",
        "restore-key-missing in test_backups_are_ready[restore-key]",
        "pbs-on-same-ceph",
        "disk-not-backed-up",
    ),
    ("quorum-device-is-a-guest", "qdevice-not-voting", "qdevice-not-enabled"),
    ("ceph-degraded", "ceph-flag-forgotten"),
    ("pool-min-size-one", "ceph-cluster-network-dead"),
    ("storage-server-is-a-guest", "guest-on-local-disk", "guest-with-local-iso", "guest-with-passthrough"),
    ("image-deleted", "storage-not-everywhere"),
    ("replication-never-ran", "replica-on-wrong-node"),
    ("replication-failing", "disk-not-replicated"),
    ("backup-unverified", "restored-content-differs"),
    ("recovered-guest-dies-again", "bystander-is-silent"),
    ("writes-acknowledged-too-early", "returned-node-starts-its-guest-too"),
)
"""What doesn't hide each other: the slow tier plants each of these rows on one site, the proof each defect alone.
The last three need faults, so they are slow."""

PLANTED_TOGETHER = list(chain(*TOGETHER))
FIRST: dict[str, str] = {}
"""Verdict → the first defect that makes a test say so. The slow tier plays these, the proof all."""
for _name in (*PLANTED_TOGETHER, *CATCHES):
    _, _catch = CATCHES[_name]
    if not _catch.long and _name not in REFUSED:
        FIRST.setdefault(_catch.verdict, _name)


def alone(name: str) -> bool:
    """Return whether the slow tier plants the defect on a site of its own."""
    return name in FIRST.values() and name not in PLANTED_TOGETHER


@pytest.mark.slow
@pytest.mark.parametrize("name", in_turn([name for name in CATCHES if name not in REFUSED], alone))
def test_the_defect_is_caught_and_named(name: str) -> None:
    """With that defect its test has the promised verdict, the cause is named everywhere, and the site is left whole."""
    defect, catch = CATCHES[name]
    with whole_run.place() as here:
        outcome = play(here, [defect], [catch])
        assert_caught(outcome, catch)
        assert_ended_as_it_must(outcome, catch.verdict)
        if catch.verdict == "dirty":
            assert len(here.open_runs()) == 1
        else:
            assert_left_whole(outcome, here, catch.left)
        journals.keep("defects", name, outcome.folder)


@pytest.mark.slow
@pytest.mark.parametrize(
    "names", [pytest.param(row, id=row[0], marks=pytest.mark.slow if row in TOGETHER[-3:] else ()) for row in TOGETHER]
)
def test_defects_of_one_site_are_each_named(names: tuple[str, ...]) -> None:
    """Planted together, each has its own verdict and is named among the others; the site is left whole."""
    catches = [CATCHES[name][1] for name in names]
    with whole_run.place() as here:
        outcome = play(here, [CATCHES[name][0] for name in names], catches)
        for catch in catches:
            assert_caught(outcome, catch)
        assert_ended_as_it_must(outcome, worst(catch.verdict for catch in catches))
        assert_left_whole(outcome, here)


def play(here: Place, defects: list[str], catches: list[Catch]) -> Outcome:
    """A run of the tests that catch these defects, on the site that brings them out."""
    (site,) = {catch.site for catch in catches}
    inventory = planted_on(site, defects, here)
    first, *more = dict.fromkeys(str(ROOT / catch.test) for catch in catches)
    return whole_run.run(inventory, here, "-m", "destructive or readiness", *more, suites=Path(first))


def assert_caught(outcome: Outcome, catch: Catch) -> None:
    """The test has that verdict, and tells the cause everywhere. If it is accepted, the finding is a warning."""
    caught = [test for test in outcome.verdict["tests"] if catch.test in (test["id"], test["id"].partition("[")[0])]
    assert caught, outcome.output
    for test in caught:
        assert test["verdict"] == catch.verdict, test["reason"]
        assert catch.found_in(test), (catch, test["findings"])
        assert_said_everywhere(outcome, test)


def assert_ended_as_it_must(outcome: Outcome, verdict: str) -> None:
    """The run's verdict is the test's, or the gate's own if that was shut: the site was rejected before any test."""
    gate = next((test["verdict"] for test in outcome.verdict["tests"] if test["id"] == "gate"), "accepted")
    overall = "rejected" if gate == "rejected" else verdict
    word = outcome.verdict["verdict"].partition(" (")[0]
    assert (word, outcome.exit_code) == (overall, EXIT[overall]), outcome.output


def assert_said_everywhere(outcome: Outcome, test: dict[str, Any]) -> None:
    """Terminal and JUnit tell the same verdict and cause."""
    case = outcome.junit[test["id"].rpartition("::")[2]]
    properties = {entry.get("name"): entry.get("value") for entry in case.iter("property")}
    assert properties["pveha.verdict"] == test["verdict"]
    assert f"verdict: {outcome.verdict['verdict'].upper()}" in outcome.output
    assert properties["pveha.result"] in WORDS[test["verdict"]]
    failures = case.findall("failure") or case.findall("error")
    if test["verdict"] == "accepted":
        assert {finding["level"] for finding in test["findings"]} == {"warning"}
        assert not failures
        return
    (failure,) = failures
    assert f"{test['verdict']}: {test['reason']}"[:300] in str(failure.get("message"))  # pytest cuts long ones
    assert f"\n  {for_a_test(properties['pveha.result']).upper()} " in outcome.output


def assert_left_whole(outcome: Outcome, here: Place, spoilt: str = "") -> None:
    """The record says that every fault was healed and that the site, copies of guests too, was left as it was found.

    But for what the defect has spoilt for good, a regular expression.
    """
    assert here.open_runs() == []
    lines = outcome.journal
    closes = [line.data["outcome"] for line in lines if line.kind == "fault.close"]
    assert set(closes) <= {"healed"}
    assert len(closes) == sum(line.kind == "fault.plan" for line in lines)
    left = next(line.data for line in lines if line.kind == "snapshot" and line.data["as"] == "left")
    assert re.fullmatch(spoilt, "; ".join(left["differences"])), left["differences"]
    restored = [event["vmid"] for event in outcome.truth if event["kind"] == "restore_begins"]
    created = [event["vmid"] for event in outcome.truth if event["kind"] == "guest_created"]
    destroyed = [event["vmid"] for event in outcome.truth if event["kind"] == "guest_destroyed"]
    assert sorted([*restored, *created]) == sorted(destroyed)


def test_every_defect_says_what_it_looks_like() -> None:
    """What a suite must catch has a code to look for, on a site that there is; no site outlives its last defect."""
    assert all(catch.finds for _, catch in CATCHES.values())
    assert {catch.site for _, catch in CATCHES.values()} == SITES.keys()


@pytest.mark.slow
def test_what_the_interlock_refuses_is_named() -> None:
    """On a site with all of these at once each is named by its objection, and nothing is broken."""
    with whole_run.place() as here:
        with refusing.campaign(here, defects=list(REFUSED)) as run:
            answers = [refused(run, f"cut-{node}", cut(node), ("power-cut",)) for node in ("pve2", "pve3")]
        journals.keep("defects", REFUSED_RUN, run.folder)
    assert {answer.verdict for answer in answers} == {catch.verdict for catch in REFUSED.values()}
    found = {"reason": "", "findings": [finding.to_json() for answer in answers for finding in answer.findings]}
    assert [name for name, catch in REFUSED.items() if not catch.found_in(found)] == []


@pytest.mark.slow
def test_a_guest_that_cannot_move_alive_is_home_after_a_relocation() -> None:
    """Its way back fails alive, so it is stopped for it: nothing stays elsewhere, and nobody has to heal."""
    with whole_run.place() as here:
        inventory = here.inventory(defects=["guest-cannot-migrate"], boot_seconds=40)
        suite = ROOT / "suites" / "guests" / "test_each_guest.py"
        outcome = whole_run.run(inventory, here, "-k", "relocated and 101", suites=suite)
        assert "guest-moved-1 healed: vm:101 runs on pve1" in outcome.output, outcome.output
        assert_left_whole(outcome, here)


@pytest.mark.proof
def test_a_cut_that_takes_more_is_undone_at_once() -> None:
    """The short cut before the real one shows it: it is undone within 25 s, and the longer one is never made."""
    defect, catch = CATCHES["cut-takes-more"]
    with whole_run.place() as here:
        outcome = play(here, [defect], [catch])
    injected = [line for line in outcome.journal if line.kind == "fault.inject"]
    (healed,) = [line for line in outcome.journal if line.kind == "fault.healed"]
    assert [line.data["fault"] for line in injected] == ["partition-1-trial"]
    assert healed.mono - injected[0].data["before"] <= 25 * SECOND
