"""Judges a whole run by its journal. The same journal always gives the same verdict, and no journal raises an error.

The rules are in docs/explanation/method.md, "Verdicts". What a journal lacks makes the verdict worse, never better:
nothing is accepted that was not seen.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from pytest_pveha.judge import fault_findings, old_lines, production, recorded, trials, updated_versions, watched_update
from pytest_pveha.judge.alerts import QUESTION, Alerted, alerted
from pytest_pveha.judge.ceph_stalls import ceph_stalls
from pytest_pveha.judge.come_back import ComeBack
from pytest_pveha.judge.coverage import Coverage, coverage
from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.judge.guest_stops import guest_stops
from pytest_pveha.judge.one_test import ABSENT, TestVerdict, judged
from pytest_pveha.judge.recorded import NOT_THERE
from pytest_pveha.judge.records import RunFacts, gather
from pytest_pveha.judge.requirements import Answered, answers
from pytest_pveha.judge.restores import restores
from pytest_pveha.judge.tested_nodes import NO_TURN, node_verdicts
from pytest_pveha.judge.time_spent import TimeSpent, spent
from pytest_pveha.record.journal import Line
from pytest_pveha.record.kinds import Draw, GateCheck, NodeUpdate, RecordedApproval, SnapshotLine, UpdatedSoftware
from pytest_pveha.record.rules import UNNUMBERED
from pytest_pveha.terms import verdicts
from pytest_pveha.terms.finding import Code, Finding, define, in_words
from pytest_pveha.terms.found_guests import Found, found_from_json, guest_changes, left_ha
from pytest_pveha.terms.left_out import RULED_OUT
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import ALERTS, END, GATE, RUN, UNCOUNTED

SCHEMA: Final = 1


def _unproven(name: str, headline: str, remedy: str) -> Code:
    return define(name, headline, remedy, "unknown", verdict="not proven")


NOT_OPENED: Final = _unproven(
    "run-not-opened", "the journal does not begin with the opening of a run, so it does not name its site", "Run again"
)
CUT_OFF: Final = _unproven(
    "run-cut-off",
    "the run was cut off, so its later results are missing",
    "Run “pveha heal”, then run again",
)
UNFINISHED: Final = _unproven("run-unfinished", "the run did not finish: {why}", "Run again")
EMPTY: Final = _unproven("run-empty", "no test was judged, and an empty run proves nothing", "Select tests that apply")
UNCHECKED: Final = _unproven(
    "site-not-checked", "faults were planned before anybody had checked that the site was healthy", "Run again"
)
NOT_RUN: Final = _unproven("did-not-run", "the test didn't run, because {why}", "Run again")

_AS_READY: Final = "The site is as ready as before when the run ends"


@dataclass(frozen=True, slots=True)
class SiteAtEnd:
    """The site at the end compared with the beginning. It decides nothing: the run waits for what must be restored."""

    compared: bool
    differences: tuple[str, ...] = ()
    surroundings: tuple[str, ...] = ()
    """Other changes on the nodes, which the run need not have caused."""
    by_others: tuple[str, ...] = ()
    """Those of them that other people made."""

    def to_json(self) -> dict[str, Any]:
        """Return the comparison's object in verdict.json."""
        return {
            "compared": self.compared,
            "differences": list(self.differences),
            "surroundings": list(self.surroundings),
            **({"by_others": list(self.by_others)} if self.by_others else {}),
        }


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
    checks: tuple[GateCheck, ...]
    unproven: tuple[tuple[str, Finding], ...]
    """What isn't proven: the run as a whole, a test or a measure, each with the reason."""
    tests: tuple[TestVerdict, ...]
    left: SiteAtEnd
    spent: TimeSpent | None = None
    campaign: dict[str, Any] | None = None
    """Seed and steps, if the tests were drawn at random."""
    approval: RecordedApproval | None = None
    requirements: tuple[Answered, ...] = ()
    """The statements about the site, each with this run's verdict."""
    coverage: Coverage = field(default_factory=Coverage)
    """The coverage map after this run."""
    nodes: dict[str, str] = field(default_factory=dict)
    """Node → the verdict about its loss in this run."""
    levels: Levels = field(default_factory=Levels)
    update: dict[str, Any] | None = None
    """The command, the reboots and the moves, if the run watched an update."""
    updated_nodes: tuple[NodeUpdate, ...] = field(default=(), kw_only=True)
    """A row for each node, if the run steered an update."""
    updated_software: UpdatedSoftware | None = field(default=None, kw_only=True)
    restores: dict[str, Any] | None = None
    """Each guest's last proven restore, and the whole tiers; None unless the inventory asks for them."""
    alerts: Alerted | None = None
    """None if the run didn't check alerts."""
    downtime: Sequence[dict[str, Any]] = ()
    """Every outage of every guest."""
    stops: Sequence[dict[str, Any]] = ()
    """Each guest's crashes, clean restarts and live migrations."""
    production: dict[str, Any] | None = None
    """How production was treated, the test guests, and production's forecast; None without test guests."""
    stalls: Sequence[dict[str, Any]] = ()
    """When writes on Ceph waited."""
    guest_changes: Sequence[str] = ()
    """The guests that were added, retired, moved or switched off since the last test, in sentences."""
    come_back: dict[str, Any] | None = None
    """Whether each production guest would come back after the loss of its node."""

    @property
    def warnings(self) -> list[Finding]:
        """The warnings of all tests."""
        return [finding for test in self.tests for finding in test.findings if not finding.counts]

    @property
    def not_proven(self) -> tuple[tuple[str, str], ...]:
        """The same as ``unproven``, in words."""
        return tuple((name, finding.text) for name, finding in self.unproven)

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
            "gate": {"verdict": self.gate, "checks": [check.to_json() for check in self.checks]},
            "not_proven": [{"id": name, "reason": why.text, "finding": why.to_json()} for name, why in self.unproven],
            "tests": [test.to_json() for test in self.tests],
            "requirements": [requirement.to_json() for requirement in self.requirements],
            "coverage": self.coverage.to_json(),
            "nodes": self.nodes,
            **({} if self.restores is None else {"restores": self.restores}),
            **({"downtime": list(self.downtime)} if self.downtime else {}),
            **({"stalls": list(self.stalls)} if self.stalls else {}),
            **({"stops": list(self.stops)} if self.stops else {}),
            **({"production": self.production} if self.production else {}),
            **({"guest_changes": list(self.guest_changes)} if self.guest_changes else {}),
            **({"come_back": self.come_back} if self.come_back else {}),
            "left": self.left.to_json(),
            "levels": self.levels.to_json(),
            "time": None if self.spent is None else self.spent.to_json(),
            "campaign": self.campaign,
            "approval": None if self.approval is None else self.approval.to_json(),
            **({"update": self.update} if self.update else {}),
            **({"updated_nodes": [row.to_json() for row in self.updated_nodes]} if self.updated_nodes else {}),
            **({"updated_software": self.updated_software.to_json()} if self.updated_software else {}),
            **({} if self.alerts is None else {"alerts": self.alerts.to_json()}),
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
    opened = facts.opened
    levels = Levels.from_json(opened.levels)
    gate = _gate(facts, levels)
    tests = _tests(facts, gate, levels)
    alerts = alerted(facts, levels)
    if alerts is not None and alerts.findings:
        tests.append(TestVerdict.of(ALERTS, QUESTION, alerts.findings, f"with a warning: {in_words(alerts.findings)}"))
    overall = [*_overall(facts, tests), *(one for one in levels.of(updated_versions.findings(facts)) if one.counts)]
    come_back = ComeBack(facts, tests)
    tests += come_back.entries(levels)
    counted = [test.verdict for test in tests if test.verdict not in UNCOUNTED]
    worst = verdicts.worst([*counted, *(finding.verdict for finding in overall)], "not proven")
    left_out = [
        (name, replace(why, headline=f"not selected: {why.headline}"))
        for name, _, why in recorded.left_out(opened, "not_selected")
    ]
    unwatched = {
        claim.measure: claim.findings[0] for test in tests for claim in test.claims if claim.verdict == "not proven"
    }
    unproven = [
        *((RUN, finding) for finding in overall),
        *((test.id, _cause(test)) for test in tests if test.verdict == "not proven"),
        *unwatched.items(),
        *(alerts.unproven if alerts else ()),
        *((GATE, finding) for finding in recorded.untold(recorded.of_checks(facts.other_checks, levels))),
        *_not_there(facts),
        *trials.ungranted(opened),
        *((NO_TURN, why) for why in opened.without_turn),
        *left_out,
    ]
    return Verdict(
        run=opened.run,
        site=opened.site,
        simulated=opened.simulated,
        started=None if facts.first is None else facts.first.utc,
        finished=facts.finished,
        verdict=_spelled(worst, partial=bool(opened.partial or left_out), facts=facts),
        scope=opened.scope,
        gate="not applicable" if gate is None else gate.verdict,
        checks=(*facts.gates, *facts.other_checks),
        unproven=tuple(unproven),
        tests=tuple(tests),
        left=_left(facts.left),
        spent=spent(facts),
        approval=_approval(opened.approval),
        campaign=_campaign(opened.campaign),
        requirements=() if opened.scope == WATCH else (*answers(tests, facts), *_alerts_answered(alerts)),
        update=watched_update.as_json(facts),
        updated_software=facts.updated_software,
        updated_nodes=tuple(facts.updated_nodes.values()),
        alerts=alerts,
        downtime=guest_outages(facts),
        stalls=ceph_stalls(facts),
        stops=guest_stops(facts),
        guest_changes=guest_changes(*_guests_then_and_now(facts)),
        production=production.as_json(facts),
        come_back=come_back.to_json(),
        coverage=coverage(tests, facts),
        nodes=node_verdicts(tests, facts),
        restores=None if opened.scope == WATCH else restores(tests, facts),
        levels=levels,
    )


def _alerts_answered(alerts: Alerted | None) -> list[Answered]:
    """Return the statement about alerts. Only a site that names its monitoring has it."""
    if alerts is None:
        return []
    verdict, reason = alerts.answer
    return [Answered(ALERTS, QUESTION, verdict, reason, ((ALERTS, "accepted" if verdict == "warning" else verdict),))]


def _cause(test: TestVerdict) -> Finding:
    return next(finding for finding in test.findings if finding.counts and finding.verdict == test.verdict)


def _not_there(facts: RunFacts) -> list[tuple[str, Finding]]:
    """Return checks and expectations about parts that the site doesn't have, each once."""
    absent = [check for check in facts.gates if check.answer == NOT_THERE]
    checks = [(row.title, row.saw) for row in absent]
    waits = [
        (row.condition, row.saw) for test in facts.tests.values() for row in test.expects if row.outcome == NOT_THERE
    ]
    return [(name, ABSENT(why=saw)) for name, saw in dict.fromkeys([*checks, *waits])]


def _approval(said: RecordedApproval | None) -> RecordedApproval | None:
    """Return the approval in the opening line; None if it is incomplete."""
    return said if said and said.approved_by and said.key and said.plan_digest else None


def _campaign(draw: Draw | None) -> dict[str, Any] | None:
    """Return the seed and steps in the opening line; None if nothing was drawn."""
    if draw is None or draw.seed is None or draw.scenarios is None:
        return None
    return replace(draw, steps=[row for row in draw.steps if row.step is not None]).to_json()


def _left(left: SnapshotLine | None) -> SiteAtEnd:
    if left is None or left.differences is None:
        return SiteAtEnd(compared=False)
    by_others = old_lines.by_others(left) if left.by_others is None else left.by_others
    return SiteAtEnd(True, tuple(left.differences), tuple(left.surroundings or ()), tuple(by_others))


def _spelled(worst: str, *, partial: bool, facts: RunFacts) -> str:
    opened = facts.opened
    if worst != "accepted":
        return worst
    words = (
        ["partial"] * partial
        + ["covering"] * (opened.scope == "covering" and not partial)
        + ["watched"] * (opened.scope == WATCH)
        + ["test guests"] * production.on_test_guests(facts)
        + ["simulated"] * opened.simulated
    )
    words += ["without Proxmox"] * (not opened.proxmox)
    return f"accepted ({', '.join(words)})" if words else "accepted"


def _overall(facts: RunFacts, tests: Sequence[TestVerdict]) -> list[Finding]:
    """Return the findings against the run as a whole."""
    findings = [NOT_OPENED()] if facts.open is None else []
    if facts.close is None:
        findings.append(CUT_OFF())
    elif (how := facts.close.exit_reason) != "finished":
        findings.append(UNFINISHED(why=facts.close.why or how or "the reason is unknown"))
    # the readiness checks are the whole result if they were asked, and the live site then ruled the tests out
    ruled_out = any(one.code == RULED_OUT.name for test in tests if test.id in facts.tests for one in test.findings)
    steps = {name for name, test in facts.tests.items() if test.moves or test.is_trial}
    beside = steps.union([] if ruled_out else [GATE])
    if not any(test.id not in beside and test.verdict not in UNCOUNTED for test in tests):
        findings.append(EMPTY())
    findings += production.findings(facts)
    return findings + [one for fault in facts.faults if fault.test is None for one in fault_findings.of_heal(fault)]


def _guests_then_and_now(facts: RunFacts) -> tuple[Found | None, Found | None]:
    return found_from_json(facts.opened.guests_before), found_from_json(facts.opened.guests)


def _gate(facts: RunFacts, levels: Levels) -> TestVerdict | None:
    """Judge the readiness checks before the first fault; None if the run needed none.

    If a check that refuses no fault can't tell, that leaves only the statement about the configuration open.
    """
    title, checks = "The site is healthy before anything is broken", facts.gates
    if not checks:
        return TestVerdict.of(GATE, title, [UNCHECKED()]) if facts.faults else None
    asked = [check for check in checks if check.answer != NOT_THERE] or checks
    rest = f"; {len(checks) - len(asked)} are about parts that it does not have" if len(asked) < len(checks) else ""
    others = recorded.of_checks(facts.other_checks, levels)
    untold = recorded.untold(others)
    findings = [*recorded.of_checks(asked, levels), *(finding for finding in others if finding not in untold)]
    findings += levels.of(left_ha(*_guests_then_and_now(facts)))
    count = len(asked) + len(facts.other_checks)
    fine = f"none of {count} checks failed" if untold else f"all {count} readiness checks found the site ready"
    gate = TestVerdict.of(GATE, title, findings, f"{fine}{rest}")
    if gate.verdict == "accepted":
        return gate
    start = "the site is not ready" if gate.verdict == "rejected" else "we can't tell whether the site is ready"
    if facts.faults:  # it refused only the faults that concern some guests or nodes
        start = "part of the site is not ready" if gate.verdict == "rejected" else "part of the site may not be ready"
    causes = [finding for finding in findings if finding.counts and finding.verdict == gate.verdict]
    return replace(gate, reason=f"{start}: {in_words(causes, len(causes))}")


def _tests(facts: RunFacts, gate: TestVerdict | None, levels: Levels) -> list[TestVerdict]:
    """Return the verdicts on the gate, on tests that ran or didn't, and on those that are out of scope or waived."""
    opened = facts.opened
    version = opened.rules or UNNUMBERED
    result = [
        *([gate] if gate else []),
        *(judged(test, version, levels, production.own(facts)) for test in facts.tests.values()),
        *_end(facts, levels),
    ]
    known = set(facts.tests)
    not_run = _not_run(facts, gate, levels)
    selected = [(row.id, row.title) for row in opened.selected]
    for name, title in [*selected, *((name, "") for name in (facts.close.not_run if facts.close else ()))]:
        if name and name not in known:
            known.add(name)
            result.append(TestVerdict.of(name, title, [not_run]))
    for key, verdict in (("not_applicable", "not applicable"), ("waived", "waived"), ("unprovable", "not proven")):
        for name, title, why in recorded.left_out(opened, key):
            if name not in known:
                known.add(name)
                result.append(TestVerdict.left_out(name, title, verdict, replace(why, level="unknown")))
    return result


def _end(facts: RunFacts, levels: Levels) -> list[TestVerdict]:
    """Return the verdict on the readiness checks at the end of the run, unless they all passed."""
    ready = facts.left.ready if facts.left else None
    if ready is None or ready.answer == "yes":
        return []
    check = GateCheck("ready", _AS_READY, ready.answer, ready.saw, findings=ready.findings)
    findings = levels.of(recorded.of_check(check))
    return [TestVerdict.of(END, _AS_READY, findings, f"with a warning: {in_words(findings)}")]


def _not_run(facts: RunFacts, gate: TestVerdict | None, levels: Levels) -> Finding:
    """Return why selected tests didn't run."""
    refuses = any(finding.counts for finding in recorded.of_checks(facts.gates, levels))
    if gate is not None and gate.verdict in ("rejected", "inconclusive") and refuses and not facts.faults:
        why = "the site is not ready" if gate.verdict == "rejected" else "we can't tell whether the site is ready"
        causes = [finding for finding in gate.findings if finding.counts and finding.verdict == gate.verdict]
        return NOT_RUN("", in_words(causes, len(causes)), why=why)
    if facts.close is None:
        return NOT_RUN(why="the run was cut off")
    how = facts.close.exit_reason
    if how in ("interrupted", "stopped"):
        return NOT_RUN(why=f"the run was {how}")
    return NOT_RUN(why=f"the run ended before it ({how or 'the reason is unknown'})")
