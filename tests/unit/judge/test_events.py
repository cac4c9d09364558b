"""Several tests judge one event: each by its own claims, all by what was seen."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from pytest_pveha.judge.records import FaultRecord, TestFacts
from pytest_pveha.judge.timeline import timelines
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import Samples, Seen, WatchLine
from tests.support.found import codes
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, without

EVENT = "power_loss[crm-master]"
OTHER = "suites/nodes/test_failback.py::test_failback[crm-master]"
EXPECTED = {"condition": "guests are home", "within": 60, "saw": "vm:101 on pve2", "low": None, "high": None}


def shared(entries: Iterable[Entry], *more: Entry) -> list[Entry]:
    """The builder's run, in which an event broke everything, and this test and another one only claim."""
    opened = []
    rest = []
    claims = []
    for entry in entries:
        if entry.kind == "test.open":
            opened += [Entry(entry.kind, {**entry.data, "id": EVENT, "event": True}, EVENT)]
        elif entry.test is None:
            (rest if opened else opened).append(entry)
        elif entry.kind == "claim":
            claims.append(entry)
        else:
            rest.append(Entry(entry.kind, entry.data, EVENT))
    end = rest[-2:]
    rest = [*rest[:-2], *more]
    tests = [
        line
        for test, title in ((TEST, "It recovers"), (OTHER, "It comes home"))
        for line in (
            Entry("test.open", {"id": test, "title": title, "roles": {}, "expected_seconds": 0}, test),
            Entry("event", {"event": EVENT}, test),
            *(Entry("claim", claim.data, test) for claim in claims if claim.data["measure"] != "violations"),
            Entry("test.close", {"outcome": "passed", "error": None, "reason": ""}, test),
        )
    ]
    (place,) = (number for number, entry in enumerate(rest) if entry.kind == "audit")
    return [*opened, *rest[:place], Entry("played", {}, EVENT), *rest[place:], *tests, *end]


def verdicts(entries: Iterable[Entry]) -> dict[str, Any]:
    """Test → its object in verdict.json."""
    return {test.id: test.to_json() for test in judge(chained(entries)).tests if test.id != "gate"}


def unmet(topic: str) -> Entry:
    """An expectation about a topic that the event did not meet."""
    return Entry("expect", {**EXPECTED, "outcome": "not_met", "topic": topic}, EVENT)


def test_every_test_of_an_event_has_its_own_verdict() -> None:
    """Both tests are accepted by what was seen once; the event itself is no test."""
    tests = verdicts(shared(accepted_run()))
    assert {name: test["verdict"] for name, test in tests.items()} == {TEST: "accepted", OTHER: "accepted"}, tests
    own = verdicts(accepted_run())[TEST]
    recovery = next(claim for claim in tests[OTHER]["claims"] if claim["measure"] == "recovery_time")
    assert recovery in own["claims"]
    assert [line.test for line in timelines(chained(shared(accepted_run())))] == [TEST, OTHER]


def test_an_event_without_effect_proves_nothing_for_any_test() -> None:
    """All its tests are invalid, and for the true reason."""
    tests = verdicts(shared(changed(accepted_run(), "fault.effect", answer="no", saw="the BMC says on")))
    assert {test["verdict"] for test in tests.values()} == {"invalid"}
    assert all("the BMC says on" in test["reason"] for test in tests.values())


def test_only_tests_about_a_topic_judge_it() -> None:
    """Guests that did not come home reject the test that claims it, and not the other one."""
    run = shared(accepted_run(), unmet("homes"), unmet("homes"))
    claim = {"measure": "unmet", "subject": "homes", "params": {}, "op": "none", "objective": 0, "unit": "count"}
    (place,) = (number for number, line in enumerate(run) if line.kind == "event" and line.test == OTHER)
    tests = verdicts([*run[: place + 1], Entry("claim", claim, OTHER), *run[place + 1 :]])
    assert (tests[TEST]["verdict"], tests[OTHER]["verdict"]) == ("accepted", "rejected")
    assert codes(tests[OTHER]) == ["not-met"]
    assert tests[OTHER]["findings"][0]["fields"] == {"condition": "guests are home", "within": 60}


def test_a_topic_without_expectations_is_not_met() -> None:
    """A claim about something that the event never looked at is inconclusive."""
    run = shared(accepted_run())
    claim = {"measure": "unmet", "subject": "ceph", "params": {}, "op": "none", "objective": 0, "unit": "count"}
    (place,) = (number for number, line in enumerate(run) if line.kind == "event" and line.test == TEST)
    assert (
        verdicts([*run[: place + 1], Entry("claim", claim, TEST), *run[place + 1 :]])[TEST]["verdict"] == "inconclusive"
    )


def test_an_event_that_was_cut_off_proves_nothing() -> None:
    """Without the event's end, or without its record, no test of it is accepted."""
    run = shared(accepted_run())
    cut = [line for line in run if not (line.kind == "test.close" and line.test == EVENT)]
    assert {test["verdict"] for test in verdicts(cut).values()} == {"not proven"}
    lost = [line for line in run if line.test != EVENT]
    assert "accepted" not in {test["verdict"] for test in verdicts(lost).values()}


def test_a_test_that_skips_itself_judges_nothing() -> None:
    """What does not apply to the test stays so, whatever happened in the event."""
    run = [
        Entry("test.close", {"outcome": "skipped", "error": "Skipped", "reason": "not applicable: no OSD"}, OTHER)
        if line.kind == "test.close" and line.test == OTHER
        else line
        for line in shared(accepted_run())
        if not (line.kind == "claim" and line.test == OTHER)
    ]
    tests = verdicts(run)
    assert (tests[TEST]["verdict"], tests[OTHER]["verdict"]) == ("accepted", "not applicable")
    assert without(run, "claim") != run


def test_a_test_shares_no_blind_spots_of_another_fault() -> None:
    silent = Samples(probe="agent:vm:101", subject="vm:101", answer="bad", first=20, first_end=21, last=30, last_end=31)
    isolation = FaultRecord("cut", "partition", {}, "event", down=("pve1",), means="isolation", before=10)
    event = TestFacts(
        "event",
        runs=[silent],
        watched={silent.probe: WatchLine(probe=silent.probe, subject="vm:101", what="agent")},
        seen=[Seen(what="runs/vm:101@pve1", new="running")],
        faults=[isolation],
    )
    with_the_fault = replace(event)
    without_it = replace(event, faults=[])

    with_the_fault.share_index(event)
    without_it.share_index(event)

    assert with_the_fault.sampled(silent.probe) is event.sampled(silent.probe)
    assert [streak.answer for streak in with_the_fault.sampled(silent.probe)] == ["unknown"]
    assert without_it.sampled(silent.probe) == [silent]
