"""Every row of the verdict table, from handmade journals; and that nothing unseen is ever accepted."""

import json
import random
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from jsonschema import ValidationError

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.timeline import timelines
from pytest_pveha.judge.verdict import dump, judge
from pytest_pveha.logbook.kinds import KINDS, ProductionLine, TakeoverTurn
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import exit_code
from tests.support.journal_builder import (
    TEST,
    Entry,
    S,
    accepted_run,
    chained,
    changed,
    claim,
    fault,
    gate,
    ns,
    replaced,
    run_open,
    samples,
    seen,
    without,
)
from tests.support.verdict_schema import validate_verdict


def judged(entries: list[Entry]) -> Verdict:
    """The verdict, which fits its schema and is the same twice."""
    lines = chained(entries)
    verdict = judge(lines)
    dumped = dump(verdict)
    assert dumped == dump(judge(lines))
    validate_verdict(json.loads(dumped))
    return verdict


def the_test(verdict: Verdict) -> tuple[str, str]:
    """Verdict and reason of the builder's test."""
    (found,) = (test for test in verdict.tests if test.id == TEST)
    return found.verdict, found.reason


def test_the_builders_run_is_accepted() -> None:
    """When everything was seen and holds, the run is accepted, and says that it was simulated."""
    verdict = judged(accepted_run())
    assert the_test(verdict)[0] == "accepted", the_test(verdict)[1]
    assert verdict.verdict == "accepted (simulated)"
    assert verdict.not_proven == ()
    assert verdict.exit_code == 0
    assert [test.id for test in verdict.tests] == ["gate", TEST]
    assert verdict.started == "2026-01-02T08:00:00.000000Z"


def test_the_claims_carry_value_bounds_and_objective() -> None:
    """Each claim's numbers follow from the samples and the fault's bounds."""
    claims = {each["measure"]: each for each in judged(accepted_run()).to_json()["tests"][1]["claims"]}
    assert claims["recovery_time"] == {
        "measure": "recovery_time",
        "subject": "vm:101",
        "value": 147.051,
        "low": 146.5,
        "high": 147.602,
        "unit": "s",
        "censored": False,
        "op": "at_most",
        "objective": 300,
        "verdict": "accepted",
        "downtime": {"value": 147.1, "low": 146.998, "high": 147.202, "censored": False},
    }
    assert (claims["downtime"]["low"], claims["downtime"]["high"]) == (146.998, 147.202)
    assert (claims["not_before_death"]["low"], claims["not_before_death"]["high"]) == (56.0, 68.5)
    assert claims["collateral_resets"]["value"] == 0
    assert claims["violations"]["objective"] == 0


def test_the_phases_tell_where_the_time_went() -> None:
    """Phases come in their order, in seconds since the fault's best estimate, with their source."""
    phases = judged(accepted_run()).tests[1].phases
    assert [(each.name, each.start) for each in phases] == [
        ("fault", 0.0),
        ("membership lost", 6.5),
        ("node unknown", 16.5),
        ("fence", 66.5),
        ("acknowledged", 126.5),
        ("start", 126.5),
        ("running", 127.25),
        ("application", 147.051),
        ("node back", 400.5),
        ("quorum whole", 405.5),
    ]
    assert all(each.low <= each.start <= each.high for each in phases)


@pytest.mark.parametrize(
    ("changes", "spelled"),
    [
        ({"simulated": False}, "accepted"),
        ({"simulated": False, "partial": True}, "accepted (partial)"),
        ({"partial": True}, "accepted (partial, simulated)"),
        ({"not_selected": [{"id": "x", "title": "", "reason": "-k"}], "simulated": False}, "accepted (partial)"),
    ],
)
def test_an_accepted_run_says_what_it_is(changes: dict[str, Any], spelled: str) -> None:
    """Partial and simulated are part of the word accepted."""
    verdict = judged([run_open(**changes), *accepted_run()[1:]])
    assert verdict.verdict == spelled
    assert verdict.exit_code == 0


CLOSES = [
    ("failed", "NotMet", "rejected"),
    ("failed", "AssertionError", "rejected"),
    ("failed", "Failed", "rejected"),
    ("failed", "CantTell", "inconclusive"),
    ("failed", "Unreachable", "inconclusive"),
    ("error", "ProtocolError", "inconclusive"),
    ("failed", "ZeroDivisionError", "inconclusive"),
    ("failed", None, "inconclusive"),
    ("error", "NoEffect", "invalid"),
    ("error", "PreflightRefused", "not proven"),
    ("error", "UnsafeTarget", "not proven"),
    ("error", "SiteDirty", "not proven"),
    ("failed", "Unrecorded", "not proven"),
    ("skipped", "Skipped", "not proven"),
    ("skipped", None, "not proven"),
    ("interrupted", "Interrupted", "not proven"),
    ("interrupted", None, "not proven"),
    ("error", "HealFailed", "dirty"),
]
EXITS = {"accepted": 0, "rejected": 1, "dirty": 7, "invalid": 6, "inconclusive": 6, "not proven": 6}


@pytest.mark.parametrize(("outcome", "error", "verdict"), CLOSES)
def test_how_a_test_ended_gives_its_verdict(outcome: str, error: str | None, verdict: str) -> None:
    """An error's class decides between the product, the fault, and us."""
    entries = [entry for entry in accepted_run() if not entry.kind.startswith("fault.") and entry.kind != "claim"]
    entries = changed(entries, "test.close", outcome=outcome, error=error, reason="because")
    found = judged(entries)
    assert the_test(found)[0] == verdict
    assert "because" in the_test(found)[1]
    assert found.verdict == verdict
    assert found.exit_code == EXITS[verdict]


def test_a_check_with_nothing_to_look_at_gives_the_reason() -> None:
    """A test that has no other claim is not proven because of what the check missed."""
    entries = [entry for entry in without(accepted_run(), "claim") if not entry.kind.startswith("fault.")]
    missed = {"condition": "c", "within": 0.0, "low": None, "high": None, "outcome": "not_there", "saw": "no BMC"}
    entries.insert([entry.kind for entry in entries].index("test.close"), Entry("expect", missed, TEST))
    assert the_test(judged(entries)) == ("not proven", "no BMC")


def test_a_dirty_site_after_a_fault_is_dirty() -> None:
    """SiteDirty refuses a test that broke nothing, and condemns one that did."""
    verdict = judged(changed(accepted_run(), "test.close", outcome="error", error="SiteDirty", reason="still 2 of 3"))
    assert the_test(verdict) == ("dirty", "still 2 of 3")


@pytest.mark.parametrize(
    ("entries", "verdict", "code"),
    [
        (without(accepted_run(), "claim"), "not proven", "no-claim"),
        (without(accepted_run(), "test.close"), "not proven", "test-cut-off"),
        (without(accepted_run(), "samples"), "inconclusive", "recovery_time"),
        (without(accepted_run(), "fault.effect"), "inconclusive", "effect-not-seen"),
        (without(accepted_run(), "fault.plan"), "inconclusive", "fault-without-plan"),
        (without(accepted_run(), "fault.inject"), "invalid", "not-injected"),
        (without(accepted_run(), "fault.healed"), "dirty", "heal-not-seen"),
        (without(accepted_run(), "fault.close"), "dirty", "not-healed"),
        (without(accepted_run(), "audit"), "inconclusive", "collateral_resets"),
        (changed(accepted_run(), "fault.effect", answer="no", saw="chassis on"), "invalid", "fault-without-effect"),
        (changed(accepted_run(), "fault.effect", answer="cant_tell"), "inconclusive", "effect-not-seen"),
        (changed(accepted_run(), "fault.effect", high=None), "inconclusive", "effect-not-timed"),
        (changed(accepted_run(), "fault.close", outcome="not_healed"), "dirty", "not-healed"),
        (changed(accepted_run(), "fault.close", outcome="not_injected"), "invalid", "not-injected"),
        (changed(accepted_run(), "audit", answer="no", saw="pve3 is new"), "rejected", "boot_ids"),
        (changed(accepted_run(), "audit", answer="cant_tell"), "inconclusive", "boot_ids"),
        (changed(accepted_run(), "expect", outcome="not_met", saw="fence"), "rejected", "not-met"),
        (changed(accepted_run(), "expect", outcome="cant_tell"), "inconclusive", "not-met"),
        (
            changed(accepted_run(), "claim", measure="lost_minds"),
            "inconclusive",
            "lost_minds",
        ),
        (changed(accepted_run(), "samples", first="soon"), "inconclusive", "journal-damaged"),
        (
            [*accepted_run()[:-1], Entry("seen", {"what": "x"}, TEST), accepted_run()[-1]],
            "inconclusive",
            "journal-damaged",
        ),
        (
            replaced(accepted_run(), "test.open", lambda entry: Entry("note", {"text": ""})),
            "not proven",
            "not-begun",
        ),
    ],
)
def test_what_is_missing_or_wrong_decides(entries: list[Entry], verdict: str, code: str) -> None:
    """Each thing a test needs, taken away or turned round, gives its own verdict and names the cause."""
    found = judged(entries)
    assert the_test(found)[0] == verdict
    assert code in [finding.code for finding in findings(found) if finding.verdict == verdict]
    assert found.exit_code == EXITS[verdict]


def findings(verdict: Verdict) -> tuple[Finding, ...]:
    """What the builder's test found."""
    return next(test.findings for test in verdict.tests if test.id == TEST)


def with_claim(entry: Entry) -> list[Entry]:
    """The builder's run with this claim alone."""
    entries = without(accepted_run(), "claim")
    return [*entries[:-3], entry, *entries[-3:]]


@pytest.mark.parametrize(
    ("objective", "verdict"),
    [(147.602, "accepted"), (147.0, "inconclusive"), (146.4, "rejected"), (None, "inconclusive")],
)
def test_the_whole_interval_decides(objective: float | None, verdict: str) -> None:
    """An objective beyond the interval is met or missed; within it, nobody can tell."""
    entries = [entry for entry in accepted_run() if entry.data.get("measure") in (None, "recovery_time")]
    found = judged(changed(entries, "claim", objective=objective))
    assert the_test(found)[0] == verdict
    told = [(one.code, one.subject, one.fields["low"], one.fields["objective"]) for one in findings(found)]
    assert told == [("recovery_time", "vm:101", 146.5, objective)] * (verdict != "accepted")


def test_a_guest_that_never_came_back_is_censored() -> None:
    """No value, only "more than": rejected beyond the objective, inconclusive before it."""
    entries = [entry for entry in accepted_run() if entry.data.get("first") != ns(147.1)]
    claims = {each["measure"]: each for each in judged(entries).to_json()["tests"][1]["claims"]}
    assert claims["recovery_time"]["value"] is None
    assert claims["recovery_time"]["high"] is None
    assert claims["recovery_time"]["low"] == 146.5
    assert claims["recovery_time"]["censored"] is True
    assert claims["recovery_time"]["verdict"] == "inconclusive"
    rejected = judged(changed(entries, "claim", objective=120))
    assert the_test(rejected)[0] == "rejected"
    assert findings(rejected)[0].fields.items() >= {"censored": True, "low": 146.5, "objective": 120}.items()


def early(low: float, high: float) -> list[Entry]:
    """The builder's run with the guest's process starting elsewhere between these seconds."""
    return [
        seen("process_start/vm:101@pve2", None, "started", low, high, "ps on pve2")
        if str(entry.data.get("what")).startswith("process_start")
        else entry
        for entry in accepted_run()
    ]


@pytest.mark.parametrize(
    ("low", "high", "verdict"), [(40, 42, "rejected"), (65, 72, "inconclusive"), (70.5, 72, "accepted")]
)
def test_a_guest_may_not_start_before_the_victim_is_surely_dead(low: float, high: float, verdict: str) -> None:
    """Seventy seconds after the victim's last feed its watchdog has reset it, and not before."""
    assert the_test(judged(early(low, high)))[0] == verdict


def test_an_answer_alone_does_not_prove_a_late_start() -> None:
    """Without the process seen on a node, a late answer says nothing, and an early one enough."""
    entries = [entry for entry in accepted_run() if not str(entry.data.get("what")).startswith("process_start")]
    verdict, reason = the_test(judged(entries))
    assert verdict == "inconclusive"
    assert "was not seen on the nodes themselves" in reason
    unbounded = [*entries[:-3], seen("process/vm:101@pve2", None, "running", 130, 131, "ssh"), *entries[-3:]]
    assert the_test(judged(unbounded))[0] == "inconclusive"
    bounded = [*entries[:-3], seen("process/vm:101@pve2", "absent", "running", 120, 131, "ssh"), *entries[-3:]]
    assert the_test(judged(bounded))[0] == "accepted"
    entries = [entry for entry in entries if entry.kind != "samples"]
    quick = [samples("tcp:vm:101", "good", -30, -0.1), samples("tcp:vm:101", "bad", 0, 40)]
    quick += [samples("tcp:vm:101", "good", 40.1, 500)]
    found, *_ = findings(judged([*entries[:-3], *quick, *entries[-3:]]))
    assert (found.verdict, found.code, found.subject) == ("rejected", "not_before_death", "vm:101")


def test_a_lost_packet_before_the_power_is_gone_is_no_start_elsewhere() -> None:
    """While the cut is being made the guest still answers where it was, after one question without an answer too."""
    entries = [entry for entry in accepted_run() if entry.data.get("probe") != "tcp:vm:101" or entry.kind == "watch"]
    plan = [("good", -30, -1.5), ("bad", -1.4, -1.3), ("good", -1.2, -0.1), ("bad", 0, 147), ("good", 147.1, 500)]
    told = [samples("tcp:vm:101", *each) for each in plan]
    assert the_test(judged([*entries[:-3], *told, *entries[-3:]]))[0] == "accepted"


@pytest.mark.parametrize(
    ("opened", "words"),
    [
        ({"simulated": False, "proxmox": False}, "without Proxmox"),
        ({"proxmox": False, "partial": True}, "partial, simulated, without Proxmox"),
    ],
)
def test_every_way_to_be_accepted_fits_the_schema(opened: dict[str, bool], words: str) -> None:
    """So does a claim that is listed as not proven: whoever reads verdict.json by its schema reads all of them."""
    entries = changed(accepted_run(), "run.open", **opened)
    entries.insert(-4, claim("write_stall", "cluster", "at_most", 30, unwatched="no canary"))
    assert judged(entries).verdict == f"accepted ({words})"


def test_another_nodes_reset_is_counted() -> None:
    """A new boot_id of another node is harm; the victim's own is not."""
    for node, verdict in (("pve1", "accepted"), ("pve3", "rejected")):
        entries = accepted_run()
        entries.insert(-4, seen(f"boot_id/{node}", "a", "b", 300, 301, "ssh"))
        assert the_test(judged(entries))[0] == verdict


@pytest.mark.parametrize(("at", "verdict"), [(-30, "accepted"), (-12, "rejected")], ids=["before", "by-the-short-cut"])
def test_a_node_that_was_reset_before_anything_was_broken_is_no_collateral(at: float, verdict: str) -> None:
    """Somebody restarted it between two tests; what a short cut does, which is made first, is our doing."""
    entries = accepted_run()
    trial = {"fault": "partition-1-trial"}
    told: list[tuple[str, dict[str, Any]]] = [
        ("plan", {"type": "Partition", "params": {}, "undo": {}, "trial": True}),
        ("inject", {"before": ns(-15), "after": ns(-15)}),
        ("effect", {"answer": "yes", "saw": "parted", "low": ns(-15), "high": ns(-14)}),
        ("heal", {}),
        ("healed", {"answer": "yes", "saw": "whole"}),
        ("close", {"outcome": "healed"}),
    ]
    entries[5:5] = [Entry(f"fault.{kind}", {**trial, **data}, TEST) for kind, data in told]
    entries.insert(5, seen("boot_id/pve3", "a", "b", at - 1, at, "ssh"))
    assert the_test(judged(entries))[0] == verdict


def test_violations_count_named_audits_that_are_missing_as_open() -> None:
    """An audit that was claimed and never made keeps the claim inconclusive."""
    entry = claim("violations", "cluster", "none", None, "count", audits=["boot_ids", "bad_news"])
    (found,) = findings(judged(with_claim(entry)))
    assert (found.verdict, found.code, found.fields["high"]) == ("inconclusive", "violations", 1)


@pytest.mark.parametrize(
    ("outcome", "error", "said", "verdict"),
    [
        ("not_met", "NotMet", "it is back: that can no longer happen: it is gone", "rejected"),
        ("cant_tell", "CantTell", "it is back: not within 240 s; last seen: it is gone", "inconclusive"),
    ],
)
def test_an_expectation_that_ends_the_test_is_named_once(outcome: str, error: str, said: str, verdict: str) -> None:
    """The journal has it twice: as an expectation, and as the test's error."""
    entries = changed(accepted_run(), "expect", condition="it is back", outcome=outcome, saw="it is gone")
    word, reason = the_test(judged(changed(entries, "test.close", outcome="failed", error=error, reason=said)))
    assert (word, reason.count("it is back"), error in reason) == (verdict, 1, False)


def test_an_audit_that_found_harm_is_not_counted_again() -> None:
    """The claim about it is still rejected."""
    entry = claim("violations", "cluster", "none", None, "count")
    verdict = judged(changed(with_claim(entry), "audit", answer="no", saw="a disk failed"))
    assert [(one.verdict, one.code, one.details) for one in findings(verdict)] == [
        ("rejected", "boot_ids", "a disk failed")
    ]
    assert [one.verdict for one in verdict.tests[-1].claims if one.measure == "violations"] == ["rejected"]


def test_the_worst_finding_decides() -> None:
    """Dirty before rejected before invalid before inconclusive before not proven."""
    entries = changed(accepted_run(), "fault.effect", answer="no")
    assert the_test(judged(entries))[0] == "invalid"
    entries = changed(entries, "audit", answer="no")
    assert the_test(judged(entries))[0] == "rejected"
    entries = changed(entries, "fault.close", outcome="not_healed")
    assert the_test(judged(entries))[0] == "dirty"


def test_a_run_that_was_cut_off_is_not_accepted() -> None:
    """Without its last line a run proves nothing as a whole, though its tests stand."""
    verdict = judged(accepted_run()[:-1])
    assert the_test(verdict)[0] == "accepted"
    assert verdict.verdict == "not proven"
    assert verdict.not_proven[0].id == "run"
    assert "cut off" in verdict.not_proven[0].reason


@pytest.mark.parametrize("reason", ["interrupted", "internal error", "stopped", ""])
def test_a_run_that_did_not_finish_is_not_accepted(reason: str) -> None:
    """Whatever stopped the run stands in the verdict."""
    assert judged(changed(accepted_run(), "run.close", exit_reason=reason)).verdict == "not proven"


def test_selected_tests_that_never_opened_are_not_proven() -> None:
    """What was selected and did not run is listed with the reason."""
    more = [{"id": TEST, "title": ""}, {"id": "b", "title": "B"}]
    entries = changed(
        [run_open(selected=more), *accepted_run()[1:]], "run.close", not_run=["b", "c"], exit_reason="stopped"
    )
    verdict = judged(entries)
    found = {test.id: (test.verdict, test.reason) for test in verdict.tests}
    assert found["b"] == ("not proven", "the test didn't run, because the run was stopped")
    assert found["c"][0] == "not proven"
    assert {"b", "c"} <= {part.id for part in verdict.not_proven}


def test_a_run_that_ended_early_says_why() -> None:
    opened = run_open(selected=[{"id": TEST, "title": ""}, {"id": "b", "title": "B"}])
    entries = changed([opened, *accepted_run()[1:]], "run.close", exit_reason="stopped", why="the operator said no")
    reasons = {part.id: part.reason for part in judged(entries).not_proven}
    assert [name for name in ("run", "b") if "the operator said no" in reasons[name]] == ["run", "b"]
    assert "stopped" not in " ".join(reasons.values())


def test_a_blocking_gate_is_rejected_and_names_why_nothing_ran() -> None:
    """A gate that says no is rejected, and the tests behind it are not proven for that reason."""
    verdict = judged(
        [run_open(), gate("no", saw="2 of 3"), Entry("run.close", {"exit_reason": "finished", "not_run": []})]
    )
    assert verdict.gate.verdict == "rejected"
    assert verdict.exit_code == 1
    assert the_test(verdict)[0] == "not proven"
    assert [finding.code for finding in findings(verdict)] == ["did-not-run"]
    assert "2 of 3" in the_test(verdict)[1]
    assert [finding.remedy for finding in verdict.tests[0].findings] == ["wait"]


def test_a_gate_that_could_not_tell_is_inconclusive() -> None:
    """No observation is no yes."""
    assert judged(replaced(accepted_run(), "gate", lambda _: gate("cant_tell"))).verdict == "inconclusive"
    assert judged(replaced(accepted_run(), "gate", lambda _: Entry("gate", {"checks": []}))).verdict == "inconclusive"


def test_faults_without_a_gate_are_not_proven() -> None:
    """Who breaks things without looking first has proven nothing; who breaks nothing needs no gate."""
    assert judged(without(accepted_run(), "gate")).verdict == "not proven"
    entries = [entry for entry in accepted_run() if entry.kind != "gate" and not entry.kind.startswith("fault.")]
    entries = [entry for entry in entries if entry.kind != "claim" or entry.data["measure"] == "violations"]
    assert judged(entries).gate.verdict == "not applicable"
    assert judged(entries).verdict == "accepted (simulated)"


def test_out_of_scope_and_waived_are_listed_and_not_counted() -> None:
    """They have their own words in the list of tests and change nothing."""
    ceph = [{"id": "ceph", "title": "Ceph", "reason": "the inventory declares no ceph"}]
    waived = [{"id": "w", "title": "W", "reason": "CHG-1, until 2026-03-01"}]
    verdict = judged([run_open(not_applicable=ceph, waived=waived), *accepted_run()[1:]])
    assert verdict.verdict == "accepted (simulated)"
    assert [(test.id, test.verdict) for test in verdict.tests[2:]] == [("ceph", "not applicable"), ("w", "waived")]
    empty = judged([run_open(selected=[], waived=waived), gate(), accepted_run()[-1]])
    assert empty.verdict == "not proven"


def test_missing_redundancy_is_not_proven() -> None:
    """A selected test that the site can't pass without more redundancy counts, and the gate stays as it is."""
    rows = [{"id": "link", "title": "A link fails", "reason": "corosync has one link; add a second one"}]
    verdict = judged([run_open(unprovable=rows), *accepted_run()[1:]])
    assert (verdict.verdict, verdict.gate.verdict) == ("not proven", "accepted")
    assert [(test.verdict, test.reason) for test in verdict.tests if test.id == "link"] == [
        ("not proven", "corosync has one link; add a second one")
    ]


def test_a_fault_healed_by_another_process_is_not_dirty() -> None:
    """A killed run whose supervisor healed leaves the test not proven and the site clean."""
    entries = accepted_run()
    cut = next(at for at, entry in enumerate(entries) if entry.kind == "fault.heal")
    killed = judged(entries[:cut])
    assert killed.verdict == "dirty"
    healed = [Entry(entry.kind, entry.data | {"by": "supervisor"}) for entry in entries[cut : cut + 3]]
    verdict = judged([*entries[:cut], *healed])
    assert verdict.verdict == "not proven"
    assert the_test(verdict)[0] == "not proven"


def test_an_interrupt_is_not_proven_whatever_it_cut_off() -> None:
    """Claims that could not be measured because somebody stopped the run do not make it inconclusive."""
    entries = changed(without(accepted_run(), "fault.effect"), "test.close", outcome="interrupted", reason="SIGTERM")
    assert the_test(judged(entries)) == ("not proven", "the test was interrupted (SIGTERM)")


def test_a_run_that_somebody_stopped_says_so() -> None:
    """In the test that it cut off, whatever could not be seen for it, and of the run as a whole."""
    why = "stopped: somebody typed `pveha stop`; what was broken is healed first"
    entries = changed(without(accepted_run(), "fault.effect"), "test.close", outcome="failed", error="StopAsked")
    entries = changed(changed(entries, "test.close", reason=why), "run.close", exit_reason="stopped", why=why)
    verdict = judged(entries)
    assert the_test(verdict) == ("not proven", why)
    assert (verdict.not_proven[0].id, verdict.not_proven[0].reason) == ("run", f"the run did not finish: {why}")


@pytest.mark.parametrize(
    ("verdict", "code"),
    [*EXITS.items(), ("accepted (simulated)", 0), ("accepted (partial, simulated)", 0), ("acceptedly", 6), ("", 6)],
)
def test_exit_codes(verdict: str, code: int) -> None:
    """0 only for accepted in any spelling; 1 rejected, 7 dirty, 6 everything else."""
    assert exit_code(verdict) == code


def test_no_journal_at_all_is_not_proven() -> None:
    """The judge is total: no line is a verdict too."""
    assert judged([]).verdict == "not proven"


SAMPLED = ("recovery_time", "downtime")
"""Measures of what the probes saw."""
NEEDED = ["claim", "samples", "fault.effect", "fault.healed", "fault.close", "test.close", "run.close", "run.open"]


@example(seed=1082218, needed="samples", drop=0.25)
@settings(max_examples=150, deadline=None)
@given(seed=st.integers(0, 2**32), needed=st.sampled_from(NEEDED), drop=st.floats(0, 0.5))
def test_shuffled_and_thinned_journals_are_never_wrongly_accepted(seed: int, needed: str, drop: float) -> None:
    """Without claims, samples, effect or heal, and with any other lines gone or out of order, nothing is accepted.

    A claim that rests on samples stays where those are gone: without it nothing would be asked of them.
    """
    chance = random.Random(seed)
    entries = [entry for entry in without(accepted_run(), needed) if chance.random() >= drop]
    if needed == "samples" and not any(entry.data.get("measure") in SAMPLED for entry in entries):
        entries += [entry for entry in accepted_run() if entry.data.get("measure") in SAMPLED][:1]
    chance.shuffle(entries)
    lines = chained(entries)
    verdict = judge(lines)
    assert verdict.exit_code != 0
    assert dump(verdict) == dump(judge(lines))
    timelines(lines)


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=5,
)
WORDS = st.sampled_from([
    "yes", "no", "good", "bad", "unknown", "met", "power-cut-1", "tcp:vm:101", "vm:101", "PowerCut", "passed", "healed",
    "boot_id/pve1", "process_start/vm:101@pve2", "at_most", "recovery_time", "downtime", "not_before_death",
])  # fmt: skip


@st.composite
def any_entry(draw: st.DrawFn) -> Entry:
    """A line of a known kind whose fields are anything."""
    kind = draw(st.sampled_from(sorted(KINDS)))
    data = {
        key: draw(JSON | WORDS | st.integers(-5, 2**40))
        for key in sorted(KINDS[kind].required())
        if draw(st.booleans())
    }
    return Entry(kind, data, draw(st.sampled_from([TEST, None, "other"])))


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(places=st.lists(st.tuples(st.integers(0, 40), any_entry()), max_size=8), keep=st.booleans())
def test_the_judge_never_raises(places: list[tuple[int, Entry]], keep: bool) -> None:
    """Any well-formed journal has a verdict and a timeline, whatever its lines say."""
    entries = accepted_run() if keep else []
    for place, entry in places:
        entries.insert(place, entry)
    lines = chained(entries)
    verdict = judge(lines)
    validate_verdict(json.loads(dump(verdict)))
    timelines(lines)


def test_the_timeline_is_what_the_report_draws() -> None:
    """Probes have contiguous segments in seconds since the fault; expectations stand beside them."""
    (timeline,) = timelines(chained(accepted_run()))
    assert timeline.test == TEST
    assert timeline.has_fault
    assert timeline.roles == (("crm-master", "pve1"),)
    (probe,) = timeline.probes
    assert [(each.start, each.end, each.answer) for each in probe.segments] == [
        (-30.0, 0.0, "good"),
        (0.0, 147.1, "bad"),
        (147.1, 500.002, "good"),
    ]
    assert (timeline.expectations[0].condition, timeline.expectations[0].high) == ("node pve1 is fenced", 127.0)


def test_a_fault_in_the_run_outside_any_test_counts() -> None:
    """A fault that belongs to no test and is open makes the run dirty."""
    stray = Entry("fault.plan", {"fault": "x", "type": "PowerCut", "params": {}, "undo": {}})
    assert judged([*accepted_run()[:-1], stray, accepted_run()[-1]]).verdict == "dirty"
    assert fault("heal").test == TEST


def with_fired(low: float | None, high: float | None, *others: Entry) -> list[Entry]:
    """The accepted run, in which pve3 undid the fault so many seconds after it had been healed."""
    entries = accepted_run()
    place = next(number for number, entry in enumerate(entries) if entry.kind == "fault.close") + 1
    healed = (place - 2) * S  # lines are a second apart
    when = [None if each is None else healed + round(each * S) for each in (low, high)]
    fired = fault("fired", nodes=["pve3"], low=when[0], high=when[1])
    return [*entries[:place], fired, *others, *entries[place:]]


def another(before: int, healed: bool = True) -> list[Entry]:
    """A second fault, injected at that moment and healed a few lines later."""
    data: dict[str, dict[str, Any]] = {
        "plan": {"type": "PowerCut", "params": {"node": "pve1"}, "undo": {}},
        "inject": {"before": before, "after": before + 1},
        "effect": {"answer": "yes", "saw": "", "low": before, "high": before + 1},
        **({"healed": {"answer": "yes", "saw": ""}} if healed else {}),
        "close": {"outcome": "healed"},
    }
    return [Entry(f"fault.{kind}", {"fault": "power-cut-2", **more}, TEST) for kind, more in data.items()]


@pytest.mark.parametrize(
    ("low", "high", "verdict"),
    [(0.5, 0.7, "accepted"), (-1, 0.5, "invalid"), (-30, -29, "invalid"), (0, 1, "invalid"), (None, None, "invalid")],
)
def test_a_dead_man_counts_by_when_it_acted(low: float | None, high: float | None, verdict: str) -> None:
    """Known to have acted after the heal it harmed nothing; before it, around it, or nobody knows when: invalid."""
    assert the_test(judged(with_fired(low, high)))[0] == verdict


def test_a_line_that_does_not_say_when_it_acted_is_invalid() -> None:
    """As an older journal has it."""
    entries = replaced(with_fired(5, 6), "fault.fired", lambda entry: fault("fired", nodes=["pve3"]))
    assert the_test(judged(entries))[0] == "invalid"


def test_a_late_dead_man_may_undo_a_later_fault() -> None:
    """Acting while another one of the test is in force, or shortly before, it may have undone that one."""
    healed = next(line.mono for line in chained(accepted_run()) if line.kind == "fault.healed")
    for before, acted, verdict in ((1, 4, "invalid"), (30, 4, "invalid"), (900, 4, "accepted"), (1, 400, "accepted")):
        entries = with_fired(acted, acted + 0.5, *another(healed + before * S))
        assert the_test(judged(entries))[0] == verdict, (before, acted)
    open_still = with_fired(400, 401, *another(healed + S, healed=False))
    assert the_test(judged(open_still))[0] == "dirty"


def test_how_the_site_was_left_is_in_the_verdict() -> None:
    """The comparison goes into verdict.json as the run made it; without one it says so."""
    told = changed(
        accepted_run(), "snapshot", differences=["HA rule pin: a → absent"], surroundings=["nft tables: x → y"]
    )
    left = judged(told).to_json()["left"]
    assert left == {
        "compared": True, "differences": ["HA rule pin: a → absent"], "surroundings": ["nft tables: x → y"],
    }  # fmt: skip
    unseen = judged(without(accepted_run(), "snapshot")).to_json()["left"]
    assert unseen == {"compared": False, "differences": [], "surroundings": []}


@pytest.mark.parametrize(
    "line", [{"surroundings": ["a"], "by_others": ["x"]}, {"surroundings": ["by somebody else: x"]}]
)
def test_what_others_changed_is_listed_apart(line: dict[str, list[str]]) -> None:
    """Released versions marked it among the surroundings."""
    assert judged(changed(accepted_run(), "snapshot", differences=[], **line)).to_json()["left"]["by_others"] == ["x"]


@pytest.mark.parametrize(("error", "is_named"), [("ProtocolError", False), ("CantTell", False), ("KeyError", True)])
def test_only_a_foreign_error_is_named_by_its_class(error, is_named):
    entries = changed(accepted_run(), "test.close", outcome="failed", error=error, reason="because")
    assert (error in the_test(judged(entries))[1]) == is_named


def test_a_drills_verdict_fits_the_schema() -> None:
    entries = accepted_run()
    closing = next(place for place, entry in enumerate(entries) if (entry.kind, entry.test) == ("test.close", TEST))
    entries.insert(closing, Entry("takeover", TakeoverTurn("vm:101", "pve1").to_json(), TEST))
    assert any(test.takeovers for test in judged(entries).tests)


def test_a_run_that_may_restart_production_guests_fits_the_schema() -> None:
    opening, *rest = accepted_run()
    production = Entry("production", ProductionLine(test_guests=["vm:9100"], granted_restarts=["vm:101"]).to_json())
    assert judged([opening, production, *rest]).production.granted_restarts == ["vm:101"]


def test_readers_load_what_the_judge_has_written() -> None:
    dumped = dump(judged(accepted_run()))
    assert dump(Verdict.from_json(json.loads(dumped))) == dumped


@pytest.mark.parametrize(
    "damage",
    [{"verdict": "fine"}, {"value": "5"}, {"downtime": None}, {"findings": []}, {"observed": "port"}],
    ids=["unknown word", "wrong type", "null for an omitted key", "only the judge's", "only the report's"],
)
def test_the_schema_rejects_a_claim_that_no_version_writes(damage: dict[str, object]) -> None:
    stored = judged(accepted_run()).to_json()
    claim = next(test["claims"][0] for test in stored["tests"] if test["claims"])
    claim.update(damage)
    with pytest.raises(ValidationError):
        validate_verdict(stored)
