"""How long a restore took, and how old its backup was: from lines made by hand."""

from typing import Any

import pytest

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.claims import ClaimVerdict, evaluate
from pytest_pveha.judge.measures.restores import judge_backup_age, judge_restore_time, tier_restore
from pytest_pveha.judge.records import SECOND, FaultRecord, TestFacts
from pytest_pveha.logbook.kinds import BackupLine, BootLine, ClaimLine, ExpectLine, Services
from pytest_pveha.terms.expectations import COPY_BOOTS

MARKS = {"marks": ["vm:101 is restored", "the copy of vm:101 answers inside"]}


def facts(*expects: dict[str, Any], injected: bool = True) -> TestFacts:
    """A test that asked for a restore at 100 s, within a second, and waited for these."""
    fault = FaultRecord(
        "guest-restored-1", "GuestRestored", {"sid": "vm:101", "size": 600 << 20}, "t", restores="vm:101"
    )
    if injected:
        fault.before = 100 * SECOND
        fault.after = 101 * SECOND
    return TestFacts("t", faults=[fault], expects=[ExpectLine.from_json(row) for row in expects])


def met(condition: str, low: float, high: float) -> dict[str, Any]:
    """It came true between these seconds."""
    return {
        "condition": condition, "within": 600.0, "outcome": "met",
        "low": round(low * SECOND), "high": round(high * SECOND),
    }  # fmt: skip


def test_the_time_ends_with_the_last_mark() -> None:
    """From asking until somebody answers inside, and the other marks and the speed are told with it."""
    test = facts(met("vm:101 is restored", 129, 130), met("the copy of vm:101 answers inside", 150, 151))
    found = judge_restore_time(test, "vm:101", MARKS)
    assert (found.low, found.high) == (49.0, 51.0)
    assert "vm:101 is restored after 30.0 s" in found.about
    assert "20 MiB/s" in found.about


def test_the_wait_for_its_originals_ports_isnt_part_of_a_restore() -> None:
    test = facts(met(MARKS["marks"][0], 129, 130), met(MARKS["marks"][1], 190, 191))
    test.boots.append(BootLine("vm:101", of_copy=True, at=191 * SECOND, queued=40 * SECOND))
    found = judge_restore_time(test, "vm:101", MARKS)
    assert (found.low, found.high) == (49.0, 51.0)


def with_services(objective: float, *, ended: bool = True, is_new: bool = True, **services: Any) -> ClaimVerdict:
    """Judge a restore whose copy responded after 51 s, and had its last service after 300 s."""
    test = facts(met(MARKS["marks"][0], 129, 130), met(MARKS["marks"][1], 150, 151) | {"code": COPY_BOOTS})
    test.boots.append(BootLine("vm:101", True, 400 * SECOND, ended, Services([22], True, **services)))
    params = MARKS | {"with_services": True} if is_new else MARKS
    claim = {"measure": "restore_time", "subject": "vm:101", "op": "at_most", "objective": objective, "params": params}
    return evaluate(test, ClaimLine.from_json(claim))


@pytest.mark.parametrize(("objective", "verdict"), [(30, "rejected"), (180, "inconclusive"), (300, "accepted")])
def test_the_time_ends_with_the_services_which_reject_nothing(objective: float, verdict: str) -> None:
    claim = with_services(objective).as_claim()
    assert (claim.verdict, claim.low, claim.value, claim.high) == (verdict, 49, 300, 300)


@pytest.mark.parametrize("flaw", [{"closed": [80]}, {"lost_settings": ["lxc.init.cwd"]}, {"ended": False}])
@pytest.mark.parametrize(("objective", "verdict"), [(30, "rejected"), (180, "not proven"), (3600, "not proven")])
def test_a_copy_without_its_services_meets_no_objective(flaw: dict[str, Any], objective: float, verdict: str) -> None:
    claim = with_services(objective, **flaw).as_claim()
    assert (claim.verdict, claim.low, claim.high) == (verdict, 49, None)


def test_the_claim_of_an_earlier_version_keeps_its_meaning() -> None:
    assert with_services(180, is_new=False, closed=[80]).verdict == "accepted"


@pytest.mark.parametrize(
    ("test", "said"),
    [
        (facts(injected=False), "no restore of vm:101 was asked for"),
        (facts(), "it was not looked whether vm:101 is restored"),
        (
            facts({**met("vm:101 is restored", 1, 2), "outcome": "cant_tell", "low": None, "high": None}),
            "whether vm:101 is restored could not be told",
        ),
        (
            facts(met("vm:101 is restored", 129, 130)),
            "it was not looked whether the copy of vm:101 answers inside",
        ),
    ],
)
def test_what_was_not_seen_has_no_time(test: TestFacts, said: str) -> None:
    """No act, no look, or no answer: inconclusive."""
    with pytest.raises(Inconclusive, match=said):
        judge_restore_time(test, "vm:101", MARKS)


def test_a_mark_that_was_missed_is_more_than_that() -> None:
    """It was waited for so long, and did not come."""
    missed = {"condition": "the copy of vm:101 answers inside", "within": 1200.0, "outcome": "not_met"}
    found = judge_restore_time(facts(met("vm:101 is restored", 129, 130), missed), "vm:101", MARKS)
    assert found.censored
    assert found.low >= 28


def test_an_age_has_its_error() -> None:
    """Both bounds as they were told; without a look, or upside down, it is inconclusive."""
    row = {"guest": "vm:101", "volume": "pbs1:backup/vm/101/x", "taken": 5, "least": 21599.0, "most": 21601.5}
    found = judge_backup_age(TestFacts("t", backups=[BackupLine.from_json(row)]), "vm:101", {})
    assert (found.low, found.high, found.about) == (21599.0, 21601.5, "pbs1:backup/vm/101/x")
    for rows in ([], [{**row, "guest": "vm:102"}], [{**row, "least": 30000.0}], [{**row, "most": "x"}]):
        with pytest.raises(Inconclusive):
            judge_backup_age(TestFacts("t", backups=[BackupLine.from_json(row) for row in rows]), "vm:101", {})


TIER = {"guests": ["vm:101", "ct:102"], "others": 3, "others_size": 3000 << 20, "unsaved": 1}


def tier() -> TestFacts:
    """A test that restored 600 MiB in 30 s and 400 MiB in 20 s, an hour apart. They booted in 15 s and 5 s."""
    test = TestFacts("t")
    for sid, mib, asked, copied, up in (("vm:101", 600, 100, 130, 145), ("ct:102", 400, 3700, 3720, 3725)):
        fault = FaultRecord(sid, "GuestRestored", {"size": mib << 20}, "t", restores=sid)
        fault.before = fault.after = asked * SECOND
        test.faults.append(fault)
        marks = {f"{sid} is restored": copied, f"{sid} responds": up}
        test.expects += [ExpectLine.from_json(met(mark, at - 1, at + 1)) for mark, at in marks.items()]
        test.claims.append(ClaimLine("restore_time", sid, {"marks": list(marks)}))
    return test


def test_a_tier_takes_the_sum_of_its_restores_and_gives_an_estimate_for_all() -> None:
    found = tier_restore(tier(), TIER)
    assert (found.took.low, found.took.value, found.took.high) == (68, 70, 72)
    assert found.throughput == 20 << 20
    assert found.estimate == 70 + 3000 / 20 + 3 * 10
    assert "estimate for all 5 guests, not measured" in found.remark


@pytest.mark.parametrize("guests", [["vm:101", "vm:103"], []])
def test_a_tier_with_a_guest_that_was_not_restored_has_no_time(guests: list[str]) -> None:
    with pytest.raises(Inconclusive):
        tier_restore(tier(), TIER | {"guests": guests})


def test_a_tier_with_a_guest_that_never_booted_has_no_end_and_no_estimate() -> None:
    test = tier()
    test.expects[-1] = ExpectLine("ct:102 responds", 600.0, "not_met")
    found = tier_restore(test, TIER)
    assert (found.took.high, found.estimate, found.remark) == (None, None, "")
