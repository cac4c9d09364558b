"""What is wrong with the site after the last test decides the run's verdict, too."""

from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import Note, SnapshotLine
from pytest_pveha.observe.state.configuration import POOL_WEAKENED
from pytest_pveha.run.closing import LEFT_ALONE
from tests.support.journal_builder import Entry, accepted_run, chained

LOST = "storage files on pve3: active → not active"


def ended(*lines: Note | SnapshotLine) -> tuple[int, list[str]]:
    """Return the exit code and the codes of the entry ``end``, if an accepted test is followed by these lines."""
    run = [entry for entry in accepted_run() if entry.data.get("as") != "left"]
    verdict = judge(chained([*run[:-1], *(Entry(line.KIND, line.to_json(), test=None) for line in lines), run[-1]]))
    findings = next((test.findings for test in verdict.tests if test.id == "end"), ())
    return verdict.exit_code, [finding.code for finding in findings]


def test_a_healing_that_fails_outside_a_test_makes_the_run_dirty() -> None:
    failure = Note("the cluster is DIRTY: a timer is left", unhealed=True)
    assert ended(failure, SnapshotLine("left", differences=[])) == (7, ["site-dirty"])


def test_a_difference_without_a_finding_makes_the_run_dirty() -> None:
    assert ended(SnapshotLine("left", differences=[LOST])) == (7, ["site-dirty"])


def test_a_site_that_was_not_compared_is_not_accepted() -> None:
    assert ended() == (6, ["site-not-compared"])


def test_a_late_loss_rejects_the_run() -> None:
    finding = POOL_WEAKENED("rbd", item="size", before="3", after="2")
    left = SnapshotLine("left", differences=["pool rbd: size: 3 → 2"], findings=[finding])
    assert ended(left) == (1, ["pool-weakened"])


def test_what_others_changed_or_the_run_only_warns_of_is_accepted() -> None:
    assert ended(SnapshotLine("left", differences=[], by_others=[LOST], surroundings=[LOST])) == (0, [])
    left = SnapshotLine("left", differences=["a volume"], findings=[LEFT_ALONE("", "a volume")])
    assert ended(left) == (0, ["left-to-its-owner"])
