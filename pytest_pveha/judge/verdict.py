"""Judges a whole run by its journal. The same journal always gives the same verdict, and no journal raises an error.

The rules are in docs/explanation/method.md, "Verdicts". What a journal lacks makes the verdict worse, never better:
nothing is accepted that was not seen.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from pytest_pveha.judge import rules
from pytest_pveha.judge.claims import ClaimVerdict, evaluate
from pytest_pveha.judge.coverage import Coverage, coverage
from pytest_pveha.judge.expected import each_once, ended_by, in_words
from pytest_pveha.judge.phases import Phase, phases
from pytest_pveha.judge.records import (
    SECOND,
    Facts,
    FaultRecord,
    FiredRecord,
    TestFacts,
    dicts,
    gather,
    integer,
    mapping,
    strings,
    text,
)
from pytest_pveha.judge.requirements import Answered, answers
from pytest_pveha.judge.rules.harm_found_by_audits import harm_found_by_audits
from pytest_pveha.judge.time_spent import Spent, spent
from pytest_pveha.record.journal import Line
from pytest_pveha.record.rules import UNNUMBERED

SCHEMA: Final = 1

WORST_FIRST: Final = ("dirty", "rejected", "invalid", "inconclusive", "not proven", "accepted")
UNCOUNTED: Final = ("not applicable", "waived")

GATE: Final = "gate"
END: Final = "end"
"""The id of the readiness checks at the end of a run. They are listed as a test only if they didn't pass."""
RUN: Final = "run"
"""The id in verdict.json of reasons why the run as a whole is not proven."""

NOT_THERE: Final = "not_there"
"""The answer to a question about Proxmox on a site without it. It is listed as not proven and decides nothing."""

Finding = tuple[str, str]
"""A verdict, and its reason in one sentence."""

_BY_ERROR: Final = {
    "HealFailed": "dirty",
    "NotMet": "rejected",
    "HarmSeen": "rejected",
    "AssertionError": "rejected",
    "Failed": "rejected",
    "NoEffect": "invalid",
    "WrongMachine": "invalid",
    "DeadManFired": "invalid",
    "PreflightRefused": "not proven",
    "UnsafeTarget": "not proven",
    "SiteDirty": "not proven",
    "SiteBusy": "not proven",
    "StopAsked": "not proven",
    "Unrecorded": "not proven",
    "UsageError": "not proven",
    "InventoryError": "not proven",
    "Skipped": "not proven",
    "Interrupted": "not proven",
    "KeyboardInterrupt": "not proven",
}
"""Class of a test's error → verdict. Any other error means that we couldn't tell."""

_SCOPE: Final = "not applicable: "
"""The begin of a skip's reason if only the live site showed that the test is out of scope."""

_SELF_HEAL_TIME: Final = 300 * SECOND
"""How long a node may take to undo a fault by itself (ns): it asks a BMC up to three times."""

_VIOLATIONS: Final = "violations"
"""The measure that counts audits which found harm."""

_NOT_RUN: Final = ("Skipped", "Interrupted", "KeyboardInterrupt", "StopAsked")


@dataclass(frozen=True, slots=True)
class TestVerdict:
    """One test's verdict, and its cause in one sentence."""

    __test__ = False

    id: str
    title: str
    verdict: str
    reason: str
    claims: tuple[ClaimVerdict, ...] = ()
    phases: tuple[Phase, ...] = ()
    repaired: tuple[str, ...] = ()
    """What the run put right after the test, since the cluster didn't."""

    def to_json(self) -> dict[str, Any]:
        """Return the test's object in verdict.json."""
        return {
            "id": self.id,
            "title": self.title,
            "verdict": self.verdict,
            "reason": self.reason,
            "claims": [claim.to_json() for claim in self.claims],
            "phases": [
                {"name": phase.name, "start": phase.start, "low": phase.low, "high": phase.high, "source": phase.source}
                for phase in self.phases
            ],
            "repaired": list(self.repaired),
        }


@dataclass(frozen=True, slots=True)
class Left:
    """The site at the end compared with the beginning. It decides nothing: the run waits for what must be restored."""

    compared: bool
    differences: tuple[str, ...] = ()
    surroundings: tuple[str, ...] = ()
    """Other changes on the nodes, which the run need not have caused."""

    def to_json(self) -> dict[str, Any]:
        """Return the comparison's object in verdict.json."""
        return {
            "compared": self.compared,
            "differences": list(self.differences),
            "surroundings": list(self.surroundings),
        }


@dataclass(frozen=True, slots=True)
class RecordedApproval:
    """The second signature that armed the run, as checked at its beginning."""

    approved_by: str
    key: str
    """The key's fingerprint."""
    plan_digest: str

    def to_json(self) -> dict[str, str]:
        """Return the approval's object in verdict.json."""
        return {"approved_by": self.approved_by, "key": self.key, "plan_digest": self.plan_digest}


@dataclass(frozen=True, slots=True)
class Verdict:
    """The verdict on a run."""

    run: str
    site: str
    simulated: bool
    started: str | None
    finished: str | None
    verdict: str
    scope: str
    gate: str
    checks: tuple[dict[str, Any], ...]
    not_proven: tuple[tuple[str, str], ...]
    tests: tuple[TestVerdict, ...]
    left: Left
    spent: Spent | None = None
    campaign: dict[str, Any] | None = None
    """Seed and steps, if the tests were drawn at random."""
    approval: RecordedApproval | None = None
    requirements: tuple[Answered, ...] = ()
    """The requirements of the site's owner, each with this run's verdict."""
    coverage: Coverage = field(default_factory=Coverage)
    """The coverage map after this run."""

    def to_json(self) -> dict[str, Any]:
        """Return the content of verdict.json, schema 1."""
        return {
            "schema": SCHEMA,
            "run": self.run,
            "site": self.site,
            "simulated": self.simulated,
            "started": self.started,
            "finished": self.finished,
            "verdict": self.verdict,
            "scope": self.scope,
            "gate": {"verdict": self.gate, "checks": list(self.checks)},
            "not_proven": [{"id": name, "reason": reason} for name, reason in self.not_proven],
            "tests": [test.to_json() for test in self.tests],
            "requirements": [requirement.to_json() for requirement in self.requirements],
            "coverage": self.coverage.to_json(),
            "left": self.left.to_json(),
            "time": None if self.spent is None else self.spent.to_json(),
            "campaign": self.campaign,
            "approval": None if self.approval is None else self.approval.to_json(),
        }

    @property
    def exit_code(self) -> int:
        """The run's exit code."""
        return exit_code(self.verdict)


def dump(verdict: Verdict) -> bytes:
    """Return the bytes of verdict.json, which are always the same for the same journal."""
    content = json.dumps(verdict.to_json(), indent=2, sort_keys=True, ensure_ascii=False, allow_nan=False)
    return content.encode("utf-8", "replace") + b"\n"


def exit_code(verdict: str) -> int:
    """Return the exit code: 0 for accepted, 1 for rejected, 7 for dirty, 6 for anything else."""
    if verdict == "accepted" or verdict.startswith("accepted ("):
        return 0
    return {"rejected": 1, "dirty": 7}.get(verdict, 6)


def judge(lines: Sequence[Line]) -> Verdict:
    """Judge the journal's lines. Never raises, whatever they contain."""
    facts = gather(lines)
    opened = {} if facts.open is None else facts.open.data
    gate, checks = _gate(facts)
    tests = _tests(facts, gate, checks)
    overall = _overall(facts, tests)
    counted = [test.verdict for test in tests if test.verdict not in UNCOUNTED]
    worst = min([*counted, *(verdict for verdict, _ in overall)], key=WORST_FIRST.index, default="not proven")
    left_out = [
        (text(row.get("id")), f"not selected: {text(row.get('reason')) or 'the person who ran it left it out'}")
        for row in dicts(opened.get("not_selected"))
    ]
    unwatched = {
        claim.measure: claim.reason for test in tests for claim in test.claims if claim.verdict == "not proven"
    }
    not_proven = [
        *((RUN, reason) for _, reason in overall),
        *((test.id, test.reason) for test in tests if test.verdict == "not proven"),
        *unwatched.items(),
        *_not_there(facts),
        *(row for test in facts.tests.values() for row in rules.unproven(test)),
        *left_out,
    ]
    return Verdict(
        run=text(opened.get("run")),
        site=text(opened.get("site")),
        simulated=opened.get("simulated") is not False,
        started=None if facts.first is None else facts.first.utc,
        finished=None if facts.last is None else (facts.close or facts.last).utc,
        verdict=_spelled(worst, partial=bool(opened.get("partial") or left_out), opened=opened),
        scope=text(opened.get("scope")),
        gate=gate,
        checks=tuple(checks),
        not_proven=tuple(not_proven),
        tests=tuple(tests),
        left=_left(facts.left),
        spent=spent(facts),
        approval=_approval(opened.get("approval")),
        campaign=_campaign(opened.get("campaign")),
        requirements=answers(tests, facts, WORST_FIRST),
        coverage=coverage(tests, facts, WORST_FIRST),
    )


def _not_there(facts: Facts) -> list[tuple[str, str]]:
    """Return checks and expectations about parts that the site doesn't have, each once."""
    absent = [check for check in facts.gates if check.get("answer") == NOT_THERE]
    checks = [(text(row.get("title")), text(row.get("saw"))) for row in absent]
    waits = [
        (text(row.get("condition")), text(row.get("saw")))
        for test in facts.tests.values()
        for row in test.expects
        if row.get("outcome") == NOT_THERE
    ]
    return list(dict.fromkeys([*checks, *waits]))


def _approval(said: Any) -> RecordedApproval | None:
    """Return the approval in the opening line; None if it is incomplete."""
    values = [text(mapping(said).get(key)) for key in ("approved_by", "key", "plan_digest")]
    return RecordedApproval(*values) if all(values) else None


def _campaign(said: Any) -> dict[str, Any] | None:
    """Return the seed and steps in the opening line; None if nothing was drawn."""
    seed, scenarios = integer(mapping(said).get("seed")), integer(mapping(said).get("scenarios"))
    if seed is None or scenarios is None:
        return None
    steps = [{"step": integer(row.get("step")), "id": text(row.get("id"))} for row in dicts(mapping(said).get("steps"))]
    return {"seed": seed, "scenarios": scenarios, "steps": [row for row in steps if row["step"] is not None]}


def _left(data: dict[str, Any] | None) -> Left:
    if data is None or not isinstance(data.get("differences"), list):
        return Left(compared=False)
    return Left(True, tuple(strings(data["differences"])), tuple(strings(data.get("surroundings"))))


def _spelled(worst: str, *, partial: bool, opened: dict[str, Any]) -> str:
    if worst != "accepted":
        return worst
    words = (
        ["partial"] * partial
        + ["covering"] * (opened.get("scope") == "covering" and not partial)
        + ["simulated"] * (opened.get("simulated") is not False)
    )
    words += ["without Proxmox"] * (opened.get("proxmox") is False)
    return f"accepted ({', '.join(words)})" if words else "accepted"


def _overall(facts: Facts, tests: Sequence[TestVerdict]) -> list[Finding]:
    """Return the findings against the run as a whole."""
    findings = []
    if facts.open is None:
        findings.append(
            ("not proven", "the journal does not begin with the opening of a run, so it does not name its site")
        )
    if facts.close is None:
        findings.append(("not proven", "the run was cut off: the journal has no end, so later results are missing"))
    elif (how := text(facts.close.data.get("exit_reason"))) != "finished":
        why = text(facts.close.data.get("why")) or how
        findings.append(("not proven", f"the run did not finish: {why or 'the reason is unknown'}"))
    if not any(test.id != GATE and test.verdict not in UNCOUNTED for test in tests):
        findings.append(("not proven", "no test was judged: an empty run proves nothing"))
    for fault in facts.faults:
        if fault.test is None:
            findings += _heal_findings(fault)
    return findings


# the gate


def _gate(facts: Facts) -> tuple[str, list[dict[str, Any]]]:
    checks = facts.gates
    if not checks:
        return ("not proven" if facts.faults else "not applicable"), []
    answers = {text(check.get("answer")) for check in checks}
    if "no" in answers:
        return "rejected", checks
    return ("accepted" if answers - {NOT_THERE} == {"yes"} else "inconclusive"), checks


def _gate_reason(verdict: str, checks: Sequence[dict[str, Any]]) -> str:
    if verdict == "not proven":
        return "faults were planned before anybody had checked that the site was healthy"
    if verdict == "accepted":
        asked = sum(check.get("answer") == "yes" for check in checks)
        rest = f"; {len(checks) - asked} are about parts that it does not have" if asked < len(checks) else ""
        return f"all {asked} readiness checks found the site ready{rest}"
    reasons = []
    for check in checks:
        if check.get("answer") == "yes" or (verdict == "rejected" and check.get("answer") != "no"):
            continue
        name = text(check.get("title")) or text(check.get("id")) or "a check"
        saw, advice = text(check.get("saw")), text(check.get("advice"))
        reasons.append(name + (f": {saw}" if saw else "") + (f" ({advice})" if advice else ""))
    start = "the site is not ready" if verdict == "rejected" else "nobody can tell whether the site is ready"
    return f"{start}: {'; '.join(reasons)}"


# tests


def _tests(facts: Facts, gate: str, checks: list[dict[str, Any]]) -> list[TestVerdict]:
    """Return the verdicts on the gate, on tests that ran or didn't, and on those that are out of scope or waived."""
    opened = {} if facts.open is None else facts.open.data
    result = []
    if gate != "not applicable":
        title = "The site is healthy before anything is broken"
        result.append(TestVerdict(GATE, title, gate, _gate_reason(gate, checks)))
    version = integer(opened.get("rules")) or UNNUMBERED
    result += [_judged(test, version) for test in facts.tests.values()]
    ready = mapping(mapping(facts.left).get("ready"))
    if ready and ready.get("answer") != "yes":
        verdict = "rejected" if ready.get("answer") == "no" else "inconclusive"
        reason = f"this held before the first fault, and not at the end of the run: {text(ready.get('saw'))}"
        result.append(TestVerdict(END, "The site is as ready as before when the run ends", verdict, reason))
    known = set(facts.tests)
    closed = {} if facts.close is None else facts.close.data
    why = _why_not_run(facts, gate, checks)
    selected = [(text(row.get("id")), text(row.get("title"))) for row in dicts(opened.get("selected"))]
    for name, title in [*selected, *((name, "") for name in strings(closed.get("not_run")))]:
        if name and name not in known:
            known.add(name)
            result.append(TestVerdict(name, title, "not proven", f"did not run: {why}"))
    for key, verdict in (("not_applicable", "not applicable"), ("waived", "waived"), ("unprovable", "not proven")):
        for row in dicts(opened.get(key)):
            name = text(row.get("id"))
            if name not in known:
                known.add(name)
                result.append(TestVerdict(name, text(row.get("title")), verdict, text(row.get("reason"))))
    return result


def _why_not_run(facts: Facts, gate: str, checks: Sequence[dict[str, Any]]) -> str:
    if gate in ("rejected", "inconclusive"):
        return f"the gate refused it, because {_gate_reason(gate, checks)}"
    if facts.close is None:
        return "the run was cut off before it"
    how = text(facts.close.data.get("exit_reason"))
    return (
        f"the run was {how}" if how == "interrupted" else f"the run ended before it ({how or 'the reason is unknown'})"
    )


def _judged(test: TestFacts, version: int) -> TestVerdict:
    """Judge the test by its claims, and by the rules for every test that its journal's version has."""
    if (why := _out_of_scope(test)) is not None:
        return TestVerdict(test.id, test.title, "not applicable", why)
    claims = tuple(evaluate(test, claim) for claim in test.claims)
    always_claimed = tuple(rules.judged(test, version))
    broken = [claim for claim in always_claimed if claim.verdict != "accepted"]
    missed_claims = [claim for claim in claims if claim.verdict not in ("accepted", "not proven")]
    if audited := {verdict for verdict, _ in _audit_findings(test)}:  # these say the same, and more
        broken = [claim for claim in broken if claim.measure != harm_found_by_audits.__name__]
        missed_claims = [
            claim for claim in missed_claims if claim.measure != _VIOLATIONS or claim.verdict not in audited
        ]
    broken = rules.without_echoes(broken)
    first_of_rule = {claim.measure: claim for claim in reversed(broken) if rules.is_cause(claim)}
    causes = [claim for claim in broken if claim in first_of_rule.values()]  # more would crowd out what led to them
    findings = [
        *((claim.verdict, claim.reason) for claim in causes),
        *_close_findings(test),
        *(finding for fault in test.faults for finding in _heal_findings(fault)),
        *(finding for fault in test.faults for finding in _effect_findings(test, fault)),
        *_expect_findings(test),
        *_audit_findings(test),
        *((claim.verdict, claim.reason) for claim in missed_claims),
        *(
            ("inconclusive", f"the journal's {line}, so something that the test observed is unknown")
            for line in test.spoilt
        ),
        *((claim.verdict, claim.reason) for claim in broken if claim not in causes),
    ]
    if fired := _fired_findings(test):  # the fault ended too early, so missed expectations and claims prove nothing
        harm = [*_audit_findings(test), *fired]
        findings = [finding for finding in findings if finding[0] == "dirty"] + harm
    if _was_cut_short(test):
        findings = [finding for finding in findings if finding[0] not in ("inconclusive", "invalid")]
    nothing = all(claim.verdict == "not proven" for claim in claims)
    if nothing and not findings:  # if something kept the test from making claims, that is the reason
        absent = [text(row.get("saw")) for row in test.expects if row.get("outcome") == NOT_THERE and not test.faults]
        findings.append(("not proven", _sentence(absent) or "it makes no claim, so it proves nothing"))
    verdict = min((verdict for verdict, _ in findings), key=WORST_FIRST.index, default="accepted")
    reason = _sentence([reason for word, reason in findings if word == verdict])
    missed = [said for word, said in findings if word == "rejected" and said not in reason]
    if verdict == "dirty" and missed:
        reason += f" (also found: {_sentence(missed)})"
    return TestVerdict(
        id=test.id,
        title=test.title,
        verdict=verdict,
        reason=reason + _failed_tasks(test, verdict) if verdict != "accepted" else _accepted(claims),
        claims=(*claims, *always_claimed),
        phases=tuple(phases(test)),
        repaired=tuple(dict.fromkeys(test.repairs)),
    )


def _failed_tasks(test: TestFacts, verdict: str) -> str:
    """Return the end of a reason: how the cluster's tasks failed, which often names the cause."""
    if verdict not in ("dirty", "rejected") or not test.failed_tasks:
        return ""
    return f" (failed meanwhile: {_sentence(test.failed_tasks)})"


def _out_of_scope(test: TestFacts) -> str | None:
    """Return why the test doesn't apply to the live site, if it said so before it broke anything; else None."""
    reasons = [text(close.get("reason")) for close in test.closes if close.get("outcome") == "skipped"]
    scopes = [reason for reason in reasons if reason.startswith(_SCOPE)]
    return scopes[0].removeprefix(_SCOPE) if scopes and not test.faults and len(test.closes) == len(scopes) else None


def _sentence(reasons: Sequence[str]) -> str:
    reasons = list(dict.fromkeys(reasons))
    return "; ".join(reasons[:3]) + (f"; and {len(reasons) - 3} more" if len(reasons) > 3 else "")


def _accepted(claims: Iterable[ClaimVerdict]) -> str:
    reasons = [claim.reason for claim in claims if claim.verdict == "accepted"]
    return f"every claim holds: {_sentence(reasons)}"


def _was_cut_short(test: TestFacts) -> bool:
    """Return whether the test was skipped, refused, interrupted or cut off, which explains all unknown results."""
    if not test.closes:
        return True
    for close in test.closes:
        if close.get("outcome") in ("skipped", "interrupted") or text(close.get("error")) in _NOT_RUN:
            return True
        refused = _BY_ERROR.get(text(close.get("error"))) == "not proven"
        if refused and not any("fault.inject" in fault.kinds for fault in test.faults):
            return True
    return False


def _close_findings(test: TestFacts) -> list[Finding]:
    findings = []
    if not test.opened:
        findings.append(("not proven", "the journal does not say that it was begun"))
    if not test.closes:
        findings.append(("not proven", "the run was cut off while it ran"))
    for close in test.closes:
        findings += _close_finding(test, close)
    return findings


def _close_finding(test: TestFacts, close: dict[str, Any]) -> list[Finding]:
    outcome, error = text(close.get("outcome")), text(close.get("error"))
    reason = text(close.get("reason")) or "no reason was given"
    if error == "SiteDirty" and any("fault.inject" in fault.kinds for fault in test.faults):
        return [("dirty", reason)]
    if outcome == "interrupted":
        return [("not proven", f"interrupted: {reason}")]
    if error == "CantTell" and any(ended_by(row, reason) for row in _missed(test) if row.get("outcome") != "not_met"):
        return []  # the expectation says the same
    if error in _BY_ERROR:
        return [(_BY_ERROR[error], reason.removeprefix("not proven: "))]
    if outcome == "skipped":
        return [("not proven", f"skipped: {reason}")]
    if outcome == "passed" and not error:
        return []
    return [("inconclusive", f"{error or outcome or 'it ended'}: {reason}")]


def _heal_findings(fault: FaultRecord) -> list[Finding]:
    name = fault.fault or "a fault"
    if fault.outcome == "not_injected" or (fault.outcome == "healed" and fault.healed == "yes"):
        return []
    if fault.outcome == "healed":
        return [("dirty", f"{name} was closed as healed, but nobody saw that it was undone; check the site")]
    what = f": {fault.healed_saw}" if fault.healed_saw else ""
    return [("dirty", f"{name} was not healed{what}; run `pveha heal`, then check the site")]


def _fired_findings(test: TestFacts) -> list[Finding]:
    return [
        (
            "invalid",
            f"{', '.join(fired.nodes)} undid {fault.fault} without being asked, possibly before it was healed or "
            "while another fault was in force: nothing is proven",
        )
        for fault in test.faults
        for fired in fault.fired
        if not _surely_after_heal(test, fault, fired)
    ]


def _surely_after_heal(test: TestFacts, fault: FaultRecord, fired: FiredRecord) -> bool:
    """Return whether the node surely acted after its fault was undone and while no other fault was in force.

    It may go on for a while, and could then undo a later fault too.
    """
    low, high = fired.low, fired.high
    if low is None or high is None or low > high or fault.healed_at is None or low <= fault.healed_at:
        return False
    others = [other for other in test.faults if other is not fault and "fault.inject" in other.kinds]
    return all(
        (other.healed_at is not None and other.healed_at < low)
        or (other.before is not None and other.before > high + _SELF_HEAL_TIME)
        for other in others
    )


def _effect_findings(test: TestFacts, fault: FaultRecord) -> list[Finding]:
    name = fault.fault or "a fault"
    if "fault.plan" not in fault.kinds:
        return [("inconclusive", f"{name} has no plan in this journal, so lines are missing")]
    if "fault.inject" not in fault.kinds or fault.outcome == "not_injected":
        if any(close.get("outcome") != "passed" for close in test.closes):
            return []  # the test's own error says why
        return [("invalid", f"{name} was planned but not injected: nothing was broken, so nothing is proven")]
    if fault.effect == "no":
        return [("invalid", f"{name} took no effect, so what followed proves nothing: {fault.effect_saw}")]
    if fault.effect == "yes" and fault.bounds is None:
        return [("inconclusive", f"nobody saw when {name} took effect")]
    if fault.effect != "yes":
        why = f": {fault.effect_saw}" if fault.effect_saw else ""
        return [("inconclusive", f"whether {name} took effect could not be told{why}")]
    return []


def _missed(test: TestFacts) -> list[dict[str, Any]]:
    """Return the expectations that weren't met. Those about a topic count only for tests that claim it (``unmet``)."""
    return [row for row in test.expects if not text(row.get("topic")) and row.get("outcome") not in ("met", NOT_THERE)]


def _expect_findings(test: TestFacts) -> list[Finding]:
    """Return the findings about expectations, without the one that is the test's own error."""
    errors = [text(close.get("reason")) for close in test.closes if close.get("error") == "NotMet"]
    return [
        ("rejected" if row.get("outcome") == "not_met" else "inconclusive", in_words(row))
        for row in each_once(_missed(test))
        if not any(ended_by(row, error) for error in errors)
    ]


def _audit_findings(test: TestFacts) -> list[Finding]:
    findings = []
    for row in test.audits:
        name, saw = text(row.get("audit")) or "an audit", text(row.get("saw")) or "nothing"
        if row.get("answer") == "no":
            findings.append(("rejected", f"audit {name} found harm: {saw}"))
        elif row.get("answer") != "yes":
            findings.append(("inconclusive", f"audit {name} could not tell: {saw}"))
    return findings
