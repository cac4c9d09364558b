"""report.html: one page on what was tested, with which result, and how to check it.

This module prepares everything that the template shows, from verdict.json, the journal's timelines and
environment.json. It reads no clock, network or other file, so the same input gives the same bytes.

The style is in report.css beside the page, since Jenkins' content security policy allows no other. The page has a copy
of it for readers who get report.html alone.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from pytest_pveha.judge import display_names
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.judge.outages import OUTAGE_MEASURES
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import SiteAtEnd, Verdict
from pytest_pveha.judge.timeline import TestTimeline
from pytest_pveha.logbook.evidence.manifest import AUTHORITY, TIMESTAMP, UNLISTED
from pytest_pveha.logbook.evidence.sshsig import NAMESPACE
from pytest_pveha.logbook.kinds import RecordedApproval
from pytest_pveha.results.report import (
    alerts,
    come_back,
    comparison_text,
    controls,
    downtime,
    places,
    restores,
    result_texts,
    scenarios,
    scope,
    stalls,
)
from pytest_pveha.results.report.badges import WARNING, answer, badge, for_a_test, of_test
from pytest_pveha.results.report.findings import findings
from pytest_pveha.results.report.glossary import GLOSSARY
from pytest_pveha.results.report.guest_time import KEY
from pytest_pveha.results.report.key_figures import key_figures
from pytest_pveha.results.report.not_attempted import gaps
from pytest_pveha.results.report.page_one_svg import bar, failover, time_bar
from pytest_pveha.results.report.single_test import details, has_details
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import COVERS, NEXT, NOTHING_NEXT, summarise
from pytest_pveha.results.report.trend_chart import trend_chart
from pytest_pveha.results.report.watched_update import steps, updated_nodes
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.left_out import UNASKED
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.verdicts import GATE, RUN, is_test

STYLE: Final = "report.css"
"""The name of the style's file beside the page."""

_MOST_OPEN: Final = 3
"""How many findings have the details of a test open from the start, also on paper."""
_MOST_NAMES: Final = 20
"""How many names a list has before it only counts."""

_PROBED: Final = (*OUTAGE_MEASURES, "service_downtime")
"""The measures that end when probes get good answers."""

VERIFY = "pveha verify . --fingerprint FINGERPRINT"
"""The reader gets the fingerprint from the signer, because a forger would put another one into the page."""
CHECK_SIGNATURE = f"ssh-keygen -Y check-novalidate -n {NAMESPACE} -s MANIFEST.sig < MANIFEST | grep -F FINGERPRINT"


def render(run: StoredRun, timelines: Sequence[TestTimeline]) -> str:
    """Return the page for one run. ``timelines`` are the data of the charts; a test may lack one."""
    page = templates().get_template("report.html.j2")
    return page.render(_Page(run, timelines).context())


@cache
def style() -> str:
    """Return the content of report.css. It is the same for every run."""
    return templates().get_template(STYLE).render(filters=scenarios.filters())


@cache
def templates() -> Environment:
    """Return the page's templates. They are loaded once, since loading takes longer than rendering."""
    environment = Environment(
        loader=FileSystemLoader(Path(__file__).with_name("templates")),
        autoescape=True,
        # escapes every text that the template writes, wherever it comes from
        finalize=lambda value: words.clean(value) if type(value) is str else value,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.globals |= {"badge_of": badge, "badge_of_test": for_a_test}
    environment.globals |= {"bar_of": bar, "failover_of": failover, "trend_of": trend_chart}
    environment.globals |= {"time_bar_of": time_bar, "BAR_KEY": KEY}
    environment.globals |= {"COVERS": COVERS, "NEXT": NEXT, "NOTHING_NEXT": NOTHING_NEXT}
    return environment


class _Page:
    """Turns the run and its timelines into the template's variables."""

    def __init__(self, run: StoredRun, timelines: Sequence[TestTimeline]) -> None:
        self._timelines = {words.clean(timeline.test): timeline for timeline in timelines}
        """A test's id → its timeline."""
        tests = [_with_observations(test, self._timelines.get(test.id)) for test in run.verdict.tests]
        self._verdict = replace(run.verdict, tests=tests)
        self._run = replace(run, verdict=self._verdict)
        self._environment = run.environment
        self._names = dict(run.environment.guests)
        """A guest's id → what the report calls it."""
        for sid in run.verdict.production.test_guests:
            self._names[sid] = f"test guest {sid}"

    def context(self) -> dict[str, Any]:
        """Return all variables of report.html.j2."""
        run = self._run
        verdict = self._verdict
        environment = self._environment
        return {
            **self._about_tests(),
            "style": Markup(style()),
            "first": summarise(run),
            "index": "" if environment.rendered_again else f"../{places.INDEX}",
            "watched": verdict.is_watched,
            "moves": steps(verdict, self._names),
            "key_figures": key_figures(run),
            "since": comparison_text.since(environment.comparison, verdict.verdict),
            "gaps": gaps(verdict),
            "guest_changes": verdict.guest_changes,
            "updated_nodes": updated_nodes(verdict),
            "compared": comparison_text.table(environment.comparison),
            "simulated": verdict.simulated,
            "site": verdict.site or "unknown cluster",
            "run": verdict.run,
            "alerts": alerts.table(verdict.alerts, self._names),
            "repaired": list(verdict.repairs.items()),
            "controls": controls.supported(environment.scenarios, environment.controls),
            "controls_from": environment.scenarios_from,
            "stalls": [stalls.in_words(stall) for stall in verdict.stalls],
            "downtime": downtime.table(verdict, self._names),
            "restores": restores.table(verdict.restores, self._names),
            "facts": self._facts(),
            "gate": _gate(verdict),
            "levels": verdict.levels,
            "left": _left(verdict.left),
            "glossary": GLOSSARY,
            "signer": environment.signer,
            "rendered_again": environment.rendered_again,
            "commands": verification_commands(environment.signer, stamped=bool(environment.timestamp_authority)),
        }

    def _about_tests(self) -> dict[str, Any]:
        """Return the variables of the sections that list tests, and link to their details."""
        tests = [test for test in self._verdict.tests if test.id != GATE]
        ran = [test for test in tests if self._ran(test)]
        scenario_tests = [test for test in ran if is_test(test.id) and not _is_passed_check(test)]
        detailed = self._detailed(ran)
        anchors = _places_of(detailed)
        return {
            **self._about_findings(anchors),
            "steps": [_listed(test, anchors) for test in ran if not is_test(test.id)],
            "scenarios": scenarios.table(scenario_tests, self._timelines, anchors, self._names) if ran else None,
            "checks": [_listed(test, anchors) for test in ran if _is_passed_check(test)],
            "tests": [self._details(test, anchors[test.id]) for test in detailed],
            "classic_places": _classic_places(detailed, anchors),
            "come_back": self._come_back(detailed, anchors),
            "nodes": self._nodes(detailed, anchors),
            "without_details": len(ran) - len(detailed),
            "untested": self._untested(tests, ran),
        }

    def _details(self, test: JudgedTest, anchor: str) -> dict[str, Any]:
        timeline = self._timelines.get(test.id)
        moment = timeline.began if timeline else ""
        began = moment and words.on_site_clock(moment, simulated=self._verdict.simulated)
        return details(anchor, test, timeline, self._names) | {"began": began}

    def _come_back(self, detailed: Sequence[JudgedTest], anchors: Mapping[str, str]) -> dict[str, Any] | None:
        """Return the guests' forecasts, each with the tests that have timed that guest."""
        section = come_back.section(self._run, self._names, scope.requirements(self._run))
        if section is None:
            return None
        tests_of: dict[str, list[JudgedTest]] = {}
        for test in detailed:
            for sid in scenarios.timed_guests(test):
                tests_of.setdefault(sid, []).append(test)
        guests = []
        for sid, row in section.rows.items():
            tests = [self._link(test, anchors) for test in tests_of.get(sid, ())[:_MOST_NAMES]]
            guests.append({"row": row, "place": places.of_guest(sid), "tests": tests})
        return {"note": section.note, "guests": guests}

    def _link(self, test: JudgedTest, anchors: Mapping[str, str]) -> dict[str, str]:
        name = scenarios.name_of(test) if is_test(test.id) else words.capital(display_names.name(test.id))
        return {"name": name, "anchor": anchors[test.id]}

    def _nodes(self, detailed: Sequence[JudgedTest], anchors: Mapping[str, str]) -> list[dict[str, Any]]:
        """Return each node's result, with the tests that hit it; nothing if the run hit none."""
        tests_of: dict[str, list[JudgedTest]] = {node: [] for node in self._verdict.nodes}
        for test in detailed:
            timeline = self._timelines.get(test.id)
            for node in tests_of.keys() & scenarios.nodes_hit(timeline.broken if timeline else ()):
                tests_of[node].append(test)
        rows = []
        for node, result in self._verdict.nodes.items():
            tests = [self._link(test, anchors) for test in tests_of[node][:_MOST_NAMES]]
            about = {"name": node, "place": places.of_node(node), "is_in_record": result in ("accepted", "rejected")}
            rows.append(about | {"badge": for_a_test(result), "tests": tests})
        return rows if any(tests_of.values()) else []

    def _about_findings(self, anchors: dict[str, str]) -> dict[str, Any]:
        """Return the findings with links to their tests, and the tests whose details are open at first."""
        linked = []
        opened = []
        for finding in findings(self._run):
            test_anchors = [anchors[test] for test in finding.tests if test in anchors]
            linked.append({"finding": finding, "anchors": test_anchors, "place": places.of_warning(finding.code)})
            if test_anchors and finding.badge != WARNING:
                opened.append(test_anchors[0])
        return {"findings": linked, "opened": opened[:_MOST_OPEN]}

    def _ran(self, test: JudgedTest) -> bool:
        """Return whether the test belongs into the table of scenarios: it was begun, or it has a verdict of its own."""
        if test.verdict == "not proven":
            return has_details(test, self._timelines.get(test.id))
        return test.counts

    def _detailed(self, ran: Sequence[JudgedTest]) -> list[JudgedTest]:
        """Return the tests whose details are in the page, in the order of the run."""
        with_details = [test for test in ran if has_details(test, self._timelines.get(test.id))]
        chosen: set[str] = set()
        for worst_first in scenarios.by_function(with_details).values():
            chosen.update(test.id for test in worst_first[: scenarios.MOST_RUNS])
        return [test for test in ran if test.id in chosen]

    def _untested(self, tests: Sequence[JudgedTest], ran: Sequence[JudgedTest]) -> list[dict[str, Any]]:
        """Return the table's rows for the tests that didn't run and the missing results, one row for each reason."""
        ran_ids = {test.id for test in ran}
        listed_ids = {RUN, *(test.id for test in tests)}
        by_reason: dict[_Untested, list[str]] = {}
        for test in tests:
            if test.id not in ran_ids:
                by_reason.setdefault(_Untested(test.verdict, test.reason, "test"), []).append(test.heading)
        for item in self._verdict.not_proven:
            if item.id not in listed_ids and item.code not in UNASKED:
                kind = "test" if "::" in item.id else "result"
                by_reason.setdefault(_Untested("not proven", item.reason, kind), []).append(
                    result_texts.measure_name(item.id)
                )
        rows = []
        for why in sorted(by_reason, key=lambda why: why.verdict != "not proven"):
            rows.append(
                {
                    "verdict": badge(why.verdict),
                    "reason": words.named(why.reason or "no reason was given", self._names),
                    "number": counted(len(by_reason[why]), why.kind),
                    "names": abridged(dict.fromkeys(by_reason[why]), _MOST_NAMES),
                }
            )
        return rows

    def _facts(self) -> list[tuple[str, str]]:
        """Return the rows of the table about the run, as label and value. Empty ones are left out."""
        verdict = self._verdict
        environment = self._environment
        facts = {
            "Site": f"{verdict.site} (simulated)" if verdict.simulated else verdict.site,
            "Cluster": environment.cluster,
            "Proxmox VE": _versions(environment.versions),
            "Started": words.on_site_clock(verdict.started, simulated=verdict.simulated),
            "Finished": words.on_site_clock(verdict.finished, simulated=verdict.simulated),
            "Took": "" if verdict.seconds is None else durations.duration(verdict.seconds),
            "Scope": verdict.scope,
            "Campaign": _drawn(verdict),
            "Run": verdict.run,
            "Stored verdict": verdict.verdict,
            "Operator": environment.operator,
            "Approver": environment.approver,
            "Second signature": _second_signature(verdict.approval),
            "Signer": environment.signer or "not signed",
            "Made by": f"pytest-pveha {environment.pveha}".rstrip(),
            "Rendered again": environment.rendered_again,
        }
        return [(name, value) for name, value in facts.items() if value]


class _Untested(NamedTuple):
    verdict: str
    reason: str
    kind: str
    """``test`` or ``result``."""


def _places_of(tests: Sequence[JudgedTest]) -> dict[str, str]:
    """Return the place of each test's details. A campaign may repeat a test, and the record cites its last turn."""
    anchors: dict[str, str] = {}
    for place, same in grouped(tests, lambda test: places.of_test(test.id)).items():
        *earlier, last = same
        anchors |= {test.id: f"{place}-turn-{number}" for number, test in enumerate(earlier, start=1)}
        anchors[last.id] = place
    return anchors


def _classic_places(tests: Sequence[JudgedTest], anchors: Mapping[str, str]) -> dict[str, str]:
    """Return each classic test's name with a link to its test that failed, or else to that of its worst figure."""
    links = {}
    for classic in CLASSICS:
        ran = classic.ran_among(tests)
        worst = classic.worst_figure(ran)
        failed = [test for test in ran if not test.is_accepted]
        if shown := [*failed, *(test for test in ran if worst in test.claims), *ran]:
            links[classic.name] = f"#{anchors[shown[0].id]}"
    return links


def _with_observations(test: JudgedTest, timeline: TestTimeline | None) -> JudgedTest:
    """Return the test with claims that say what their probes saw."""
    if timeline is None:
        return test
    claims = []
    for claim in test.claims:
        observed = timeline.observed.get(claim.subject, "") if claim.measure in _PROBED else ""
        claims.append(replace(claim, observed=observed))
    return replace(test, claims=claims)


def _versions(of_nodes: Mapping[str, str]) -> str:
    nodes_with = grouped(sorted(of_nodes), lambda node: of_nodes[node])
    return "; ".join(f"{version} on {abridged(nodes, _MOST_NAMES)}" for version, nodes in nodes_with.items())


def _gate(verdict: Verdict) -> dict[str, Any]:
    """Return the template's variables for the readiness checks. One that only warned gets the warning's badge."""
    warning_codes = {finding.code for finding in verdict.gate_findings if not finding.counts}
    checks = []
    for check in verdict.gate.checks:
        codes = {finding.code for finding in check.findings}
        # a check only warned if it has findings, and none of them counts against the verdict
        result = WARNING if codes and codes <= warning_codes else answer(check.answer)
        advice = "" if check.answer == "yes" else check.advice
        checks.append({"title": check.title or check.id, "badge": result, "saw": check.saw, "advice": advice})
    return {"verdict": for_a_test(verdict.gate.verdict), "checks": checks}


def _left(left: SiteAtEnd) -> dict[str, Any]:
    """Return how the site was left. An old verdict doesn't say it, which counts as not compared."""
    is_unchanged = "cant_tell"
    if left.compared:
        is_unchanged = "no" if left.differences else "yes"
    return {
        "compared": left.compared,
        "differences": list(left.differences),
        "surroundings": list(left.surroundings),
        "badge": answer(is_unchanged),
    }


def _listed(test: JudgedTest, anchors: Mapping[str, str]) -> dict[str, Any]:
    """Return a test for a list that links to its details."""
    role = display_names.target(test.id)
    anchor = anchors.get(test.id, "")
    return {
        "badge": of_test(test),
        "title": test.heading,
        "role": role,
        "anchor": anchor,
        "place": places.of_test(test.id),
    }


def _is_passed_check(test: JudgedTest) -> bool:
    """Return whether it is one of our readiness tests, and accepted. Dozens of them would hide the scenarios."""
    return test.is_accepted and "/suites/readiness/" in f"/{test.id}"


def _second_signature(approval: RecordedApproval | None) -> str:
    if approval is None:
        return ""
    return f"{approval.approved_by}, key {approval.key}, under the plan {approval.plan_digest}"


def _drawn(verdict: Verdict) -> str:
    """Return the options that repeat the draw of the tests; empty if they weren't drawn."""
    campaign = verdict.campaign
    if campaign is None or not 0 < len(campaign.steps) < (campaign.scenarios or 0):
        return verdict.campaign_options
    return f"{verdict.campaign_options}, of which only step {', '.join(str(drawn.step) for drawn in campaign.steps)}"


def verification_commands(signer: str | None, *, stamped: bool = False) -> list[tuple[str, str]]:
    """Return an auditor's commands, each with its purpose."""
    commands = []
    if signer is not None:
        commands.append(("That the signer's key has sealed the list of files (prints “Good”):", CHECK_SIGNATURE))
    if stamped:
        commands.append(
            (
                "That the authority confirmed the time (get its certificates from the authority itself):",
                f"openssl ts -verify -data MANIFEST -in {TIMESTAMP} -CAfile {AUTHORITY}",
            )
        )
    commands += [
        ("That every listed file is as sealed:", "sha256sum --strict --quiet -c MANIFEST"),
        (
            "That no other file is there (prints nothing):",
            f"find . ! -type d {' '.join(f'! -path ./{name}' for name in sorted(UNLISTED))} | cut -c3- "
            "| LC_ALL=C sort | diff - <(cut -c67- MANIFEST)",
        ),
    ]
    if signer is not None:
        commands.append(("With pytest-pveha, all of it, and that the journal gives this verdict again:", VERIFY))
    return commands
