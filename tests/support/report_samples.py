"""A run as the reports get it: two tests, six guests, one of them too slow in the rejected variant."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.judge.timeline import ChartedAnswers, Expectation, ProbeTimeline, TestTimeline
from pytest_pveha.results.report.html import render
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness, Kind, State
from pytest_pveha.terms.finding import Code, Finding, in_words, literal

GUESTS = {101: "db-1", 102: "db-2", 103: "web-1", 104: "web-2", 105: "mail", 106: "registry.internal.example.org"}
TITLE = "A node that loses power is fenced, and its guests answer again from a surviving node."
PHASES = {
    "other-1": (0.0, 2.3, 4.1, 17.9, 62.0, 121.4, 131.2, 141.6, 331.0, 335.2),
    "crm-master": (0.0, 2.1, 4.0, 17.2, 122.4, 171.2, 181.5, 191.8, 380.4, 384.0),
}
NAMES = (
    ("fault", "PowerCut took effect"),
    ("membership lost", "journal pve2"),
    ("node unknown", "api"),
    ("fence", "api"),
    ("acknowledged", "journal pve2"),
    ("start", "api"),
    ("running", "process age"),
    ("application", "samples"),
    ("node back", "api"),
    ("quorum whole", "every node's view"),
)


def report_html(verdict: Mapping[str, Any], timelines: Sequence[TestTimeline], environment: Mapping[str, Any]) -> str:
    """The page of a run with that verdict.json and environment.json."""
    return render(StoredRun.read(verdict, environment), timelines)


def claim(
    subject: str, value: float | None, low: float | None, high: float | None, verdict: str, **more: Any
) -> dict[str, Any]:
    return {
        "measure": "recovery_time",
        "subject": subject,
        "value": value,
        "low": low,
        "high": high,
        "unit": "s",
        "censored": value is None,
        "objective": 240.0,
        "verdict": verdict,
        **more,
    }


def found(text: str, verdict: str = "rejected", code: str = "something", remedy: str = "Look") -> Finding:
    """A finding with that headline, which gives a test that verdict."""
    return Code(code, literal(text), remedy, "fail" if verdict in ("rejected", "dirty") else "unknown", verdict)()


def missed(claim: dict[str, Any]) -> Finding:
    """The finding of a rejected claim."""
    measured = Claim.from_json(claim)
    shown = {"value": measured.figure, "objective": measured.objective_text}
    return MEASURES[claim["measure"]].code(claim["measure"]).shown_as(shown, claim["subject"], "", claim)


def ended(*findings: Finding) -> dict[str, Any]:
    """The keys of a test with these findings. The first one gives its verdict."""
    verdict = findings[0].verdict if findings[0].counts else "accepted"
    return {"verdict": verdict, "reason": in_words(findings), "findings": [one.to_json() for one in findings]}


def unproven(name: str, why: Finding) -> dict[str, Any]:
    """A row of ``not_proven``."""
    return {"id": name, "reason": why.text, "finding": why.to_json()}


def not_selected(name: str, why: Finding) -> dict[str, Any]:
    """Such a row for a test that was left out."""
    return unproven(name, replace(why, headline=f"not selected: {why.headline}"))


def segment(start: float, end: float, answer: str) -> ChartedAnswers:
    """A stretch of equal answers."""
    return ChartedAnswers(
        start, end, answer, {"good": "connected", "bad": "no answer in 1.0 s"}.get(answer, "sampler late")
    )


def one_test(role: str, *, slow: str = "accepted") -> tuple[dict[str, Any], TestTimeline]:
    """A test whose guests recover one after the other; with ``slow`` the fourth is too slow, the fifth lost."""
    times = PHASES[role]
    ident = f"suites/nodes/test_power_loss.py::test_power_loss[{role}]"
    claims = []
    probes = []
    for index, vmid in enumerate(GUESTS):
        back: float | None = times[7] - 8.5 + 1.7 * index
        if slow != "accepted":
            back = {3: 262.4, 4: None}.get(index, back)
        subject = f"vm:{vmid}"
        if back is None:
            claims.append(claim(subject, None, 600.0, None, "rejected"))
            seen = [segment(-9.9, 1.0, "good"), segment(1.0, 600.0, "bad")]
        else:
            claims.append(claim(subject, back, back - 1.1, back + 1.2, "rejected" if back > 240 else "accepted"))
            seen = [segment(-9.9, 1.0, "good"), segment(1.0, back, "bad"), segment(back, 390.0, "good")]
        probes.append(ProbeTimeline(f"tcp:{subject}", subject, "tcp", tuple(seen)))
    blink = (segment(-9.9, 40.5, "good"), segment(40.5, 46.5, "unknown"), segment(46.5, 390.0, "good"))
    probes.append(ProbeTimeline("node:pve3", "node:pve3", "ssh", blink))
    claims.append(claim("cluster", 0, 0, 0, "accepted", measure="collateral_resets", unit="count", objective=0))
    findings = [missed(each) for each in claims if each["verdict"] == "rejected"]
    test = {
        "id": ident,
        "title": TITLE,
        **(ended(*findings) if findings else {"verdict": "accepted", "reason": "every claim holds", "findings": []}),
        "claims": claims,
        "phases": [
            {"name": name, "start": at, "low": at - 0.4, "high": at + 0.5, "source": source}
            for (name, source), at in zip(NAMES, times, strict=True)
        ],
    }
    expectations = (
        Expectation("pve1 is fenced", 240.0, "met", "pve1 is unknown, fenced", times[4] - 0.4, times[4] + 0.5),
        Expectation("quorum is whole", 900.0, "met", "3 of 3 votes", times[9] - 0.4, times[9] + 0.5),
    )
    roles = (("master", "pve2"), ("victim", "pve1"))
    return test, TestTimeline(ident, roles, True, tuple(probes), expectations)


def renamed(timeline: TestTimeline, more: str) -> TestTimeline:
    """The same timeline with ``more`` behind every name in it."""
    return replace(
        timeline,
        test=timeline.test + more,
        roles=tuple((role + more, node + more) for role, node in timeline.roles),
        probes=tuple(
            replace(
                probe,
                subject=probe.subject + more,
                segments=tuple(replace(segment, saw=segment.saw + more) for segment in probe.segments),
            )
            for probe in timeline.probes
        ),
        expectations=tuple(replace(each, condition=each.condition + more) for each in timeline.expectations),
    )


def run(*, rejected: bool = False, simulated: bool = True) -> tuple[dict[str, Any], list[TestTimeline], dict[str, Any]]:
    """verdict.json, timelines and environment.json of one run."""
    gate = {
        "id": "gate",
        "title": "The cluster is healthy before anything is broken",
        "verdict": "accepted",
        "reason": "all 2 readiness checks found the cluster ready",
        "findings": [],
        "claims": [],
        "phases": [],
    }
    ceph = {
        "id": "suites/storage/test_osd_loss.py",
        "title": "A lost OSD costs no acknowledged write.",
        **ended(left_out.NOT_APPLICABLE(why="the inventory has no ceph block")),
        "claims": [],
        "phases": [],
    }
    tests = [one_test("crm-master"), one_test("other-1", slow="rejected" if rejected else "accepted")]
    verdict = "rejected" if rejected else "accepted (simulated)" if simulated else "accepted"
    return (
        {
            "schema": 1,
            "run": "7f3a90c2d1",
            "site": "sim-3node",
            "simulated": simulated,
            "started": "2026-01-02T08:00:00.000000Z",
            "finished": "2026-01-02T08:41:12.400000Z",
            "verdict": verdict,
            "scope": "one-per-role",
            "gate": {
                "verdict": "accepted",
                "checks": [
                    {
                        "id": "quorate",
                        "title": "The cluster is quorate",
                        "answer": "yes",
                        "saw": "3 of 3 votes",
                        "advice": "",
                    },
                    {
                        "id": "watchdog",
                        "title": "Every node has an armed watchdog",
                        "answer": "cant_tell",
                        "saw": "no answer from pve3",
                        "advice": "Look at systemctl status watchdog-mux on pve3.",
                    },
                ],
            },
            "not_proven": [
                not_selected(
                    "suites/nodes/test_power_loss.py::test_power_loss[other-2]",
                    left_out.OUTSIDE_SCOPE(scope="one-per-role"),
                ),
            ],
            "tests": [gate, *(test for test, _ in tests), ceph],
            "levels": [],
            "campaign": {"seed": 7, "scenarios": 2, "steps": [{"step": 1, "id": tests[0][0]["id"]}]}
            if rejected
            else None,
            "left": {
                "compared": True,
                "differences": ["HA rule pin: nodes=pve1 → absent"],
                "surroundings": ["nft tables of pve1: ip mangle → nothing"],
            },
        },
        [timeline for _, timeline in tests],
        {
            "cluster": "sim3",
            "pve": {"pve1": "9.1.9", "pve2": "9.1.9", "pve3": "9.1.9"},
            "pveha": "0.1.0",
            "operator": "Jo Fischer",
            "signer": "ha-team@example.org",
            "guests": {f"vm:{vmid}": name for vmid, name in GUESTS.items()},
        },
    )


def with_record(states: dict[str, State], why: str = "") -> dict[str, Any]:
    """Return an environment.json in which the record has these states of the classic tests."""
    names = {classic.id: classic.name for classic in CLASSICS}
    needs = [AcceptanceCriterion(Kind.TEST, key, names[key], state, why) for key, state in states.items()]
    return {"completeness": Completeness(tuple(needs), (), "").to_json()}
