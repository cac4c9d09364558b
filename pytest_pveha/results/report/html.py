"""report.html: one page on what was proven, what was not, and how to check it.

This module prepares everything that the template shows, from verdict.json, the journal's timelines and
environment.json. It reads no clock, network or other file, so the same input gives the same bytes.

The style is in report.css beside the page, since Jenkins' content security policy allows no other. The page has a copy
of it for readers who get report.html alone.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, Final

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from pytest_pveha.judge.outages import OUTAGE_MEASURES
from pytest_pveha.judge.timeline import TestTimeline
from pytest_pveha.record.evidence.manifest import AUTHORITY, TIMESTAMP, UNLISTED
from pytest_pveha.record.evidence.sshsig import NAMESPACE
from pytest_pveha.record.kinds import GateCheck
from pytest_pveha.results.report import (
    alerts,
    come_back,
    compared,
    controls,
    coverage,
    downtime,
    restores,
    results,
    scenarios,
    scope,
    stalls,
    words,
)
from pytest_pveha.results.report.badges import WARNING, answer, badge, of_test
from pytest_pveha.results.report.findings import findings
from pytest_pveha.results.report.first_screen import bar, stage, trend
from pytest_pveha.results.report.gaps import gaps
from pytest_pveha.results.report.glossary import GLOSSARY
from pytest_pveha.results.report.key_figures import key_figures
from pytest_pveha.results.report.single_test import details, has_details
from pytest_pveha.results.report.statements import statements
from pytest_pveha.results.report.summary import COVERS, NEXT, NOTHING_NEXT, summarise
from pytest_pveha.results.report.warnings import warnings
from pytest_pveha.results.report.watched_update import steps, updated_nodes
from pytest_pveha.terms import durations
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import GATE, RUN, UNCOUNTED, is_test

STYLE: Final = "report.css"
"""The name of the style's file beside the page."""

_MOST_DETAILS: Final = 12
"""How many runs of a scenario have their details in the page: the worst ones."""
_MOST_OPEN: Final = 3
"""How many findings have the details of a test open from the start, also on paper."""
_LONGEST_WHY: Final = 300
"""Characters of the reason for a statement's result. The findings have the whole reasons."""
_MOST_NAMES: Final = 20
"""How many names a list has before it only counts."""

_PROBED: Final = (*OUTAGE_MEASURES, "service_downtime")
"""The measures that end when probes get good answers."""


def render(verdict: Mapping[str, Any], timelines: Sequence[TestTimeline], environment: Mapping[str, Any]) -> str:
    """Return the page for one run.

    Args:
        verdict: verdict.json.
        timelines: the data of the charts, by ``judge.timeline``; a test may lack one.
        environment: environment.json; shown where present: ``cluster`` (name), ``versions`` (node → version),
            ``pveha``, ``python``, ``operator``, ``approver``, ``signer`` (who seals it; absent when nobody signs),
            ``guests`` (subject → the name people use), ``inventory``, ``findings`` and ``timestamp_authority``.
            ``pveha report`` adds ``rendered_again`` (when, and from what) and ``controls`` (the framework to show, see
            ``report.controls``).
    """
    page = templates().get_template("report.html.j2")
    return page.render(_Page(words.clean(verdict), timelines, words.clean(environment)).context())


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
    environment.globals |= {"badge_of": badge, "bar_of": bar, "stage_of": stage}
    environment.globals |= {"COVERS": COVERS, "NEXT": NEXT, "NOTHING_NEXT": NOTHING_NEXT}
    return environment


class _Page:
    """Turns the three inputs into the template's variables."""

    def __init__(self, verdict: dict[str, Any], timelines: Sequence[TestTimeline], environment: dict[str, Any]) -> None:
        self._verdict = verdict
        self._timelines = {words.clean(timeline.test): timeline for timeline in timelines}
        for test in verdict["tests"]:
            observed = self._timelines[test["id"]].observed if test["id"] in self._timelines else {}
            for claim in (claim for claim in test["claims"] if claim["measure"] in _PROBED):
                claim["observed"] = observed.get(claim["subject"], "")
        self._environment = environment
        self._names: dict[str, str] = dict(environment.get("guests") or {})
        for sid in (verdict.get("production") or {}).get("test_guests", ()):
            self._names[sid] = f"test guest {sid}"

    def context(self) -> dict[str, Any]:
        verdict = self._verdict
        tests = [test for test in verdict["tests"] if test["id"] != GATE]
        ran = [test for test in tests if self._ran(test)]
        rows = [test for test in ran if is_test(test["id"]) and not _is_passed_check(test)]
        detailed = self._detailed(ran)
        anchors = {test["id"]: f"test-{number}" for number, test in enumerate(detailed, start=1)}
        found: list[dict[str, Any]] = [
            {"finding": finding, "anchors": [anchors[test] for test in finding.tests if test in anchors]}
            for finding in findings(verdict, self._environment)
        ]
        return {
            "style": Markup(style()),
            "first": summarise(verdict, self._environment),
            "watched": verdict["scope"] == WATCH,
            "moves": steps(verdict, self._names),
            "key_figures": key_figures(verdict, self._environment),
            "since": compared.since(self._environment.get("comparison"), verdict["verdict"]),
            "gaps": gaps(verdict),
            "guest_changes": verdict.get("guest_changes", ()),
            "steps": [_listed(test, anchors) for test in ran if not is_test(test["id"])],
            "updated_nodes": updated_nodes(verdict),
            "compared": compared.table(self._environment.get("comparison")),
            "trend_of": trend,
            "simulated": verdict["simulated"],
            "site": verdict["site"] or "unknown site",
            "run": verdict["run"],
            "scenarios": scenarios.table(rows, self._timelines, anchors, self._names) if ran else None,
            "checks": [_listed(test, anchors) for test in ran if _is_passed_check(test)],
            "findings": found,
            "alerts": alerts.table(verdict, self._names),
            "tests": [
                details(anchors[test["id"]], test, self._timelines.get(test["id"]), self._names) for test in detailed
            ],
            "opened": [
                each["anchors"][0] for each in found if each["anchors"] and each["finding"].badge.css != "warning"
            ][:_MOST_OPEN],
            "without_details": len(ran) - len(detailed),
            "untested": self._untested(tests, ran),
            "repaired": self._repaired(tests),
            "statements": self._statements(anchors),
            "controls": []
            if verdict["scope"] == WATCH
            else controls.supported(verdict, self._environment.get("controls")),
            "coverage": self._coverage(),
            "stalls": [stalls.in_words(row) for row in verdict.get("stalls", ())],
            "downtime": downtime.table(verdict, self._names),
            "come_back": come_back.section(verdict, self._names, scope.requirements(verdict, self._environment)),
            "restores": restores.table(verdict, self._names),
            "facts": self._facts(),
            "gate": self._gate(),
            "levels": verdict["levels"],
            "left": self._left(),
            "glossary": GLOSSARY,
            "signer": self._environment.get("signer"),
            "rendered_again": self._environment.get("rendered_again"),
            "commands": verification_commands(
                self._environment.get("signer"), stamped=bool(self._environment.get("timestamp_authority"))
            ),
        }

    def _ran(self, test: Mapping[str, Any]) -> bool:
        """Return whether the test belongs into the table of scenarios: it was begun, or it has a verdict of its own."""
        verdict = words.word(test["verdict"])
        return verdict not in UNCOUNTED and (
            verdict != "not proven" or has_details(test, self._timelines.get(test["id"]))
        )

    def _detailed(self, ran: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
        """Return the tests whose details are in the page, in the order of the run."""
        groups = scenarios.by_function(test for test in ran if has_details(test, self._timelines.get(test["id"])))
        chosen = {test["id"] for group in groups.values() for test in group[:_MOST_DETAILS]}
        return [test for test in ran if test["id"] in chosen]

    def _untested(self, tests: Sequence[Mapping[str, Any]], ran: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
        """Return what was not put to the test, by its reason."""
        shown = {test["id"] for test in ran}
        rows = [
            (words.word(test["verdict"]), test["reason"], "test", test["title"] or test["id"])
            for test in tests
            if test["id"] not in shown
        ]
        known = {RUN, *(test["id"] for test in tests)}
        rows += [
            ("not proven", item["reason"], "test" if "::" in item["id"] else "result", words.measure(item["id"]))
            for item in self._verdict["not_proven"]
            if item["id"] not in known
        ]
        reasons: dict[tuple[str, str, str], list[str]] = {}
        for verdict, reason, kind, name in rows:
            reasons.setdefault((verdict, reason or "no reason was given", kind), []).append(name)
        return [
            {
                "verdict": badge(verdict),
                "reason": words.named(reason, self._names),
                "number": f"{len(names)} {kind}{'' if len(names) == 1 else 's'}",
                "names": abridged(dict.fromkeys(names), _MOST_NAMES),
            }
            for (verdict, reason, kind), names in sorted(reasons.items(), key=lambda item: item[0][0] != "not proven")
        ]

    def _repaired(self, tests: Sequence[Mapping[str, Any]]) -> list[tuple[str, int]]:
        """Return what the run repaired itself, with the number of tests after which it did."""
        repairs = [repair for test in tests for repair in test.get("repaired") or ()]
        return [(repair, repairs.count(repair)) for repair in dict.fromkeys(repairs)]

    def _facts(self) -> list[tuple[str, str]]:
        verdict, known = self._verdict, self._environment
        versions: dict[str, list[str]] = {}
        for node, version in sorted((known.get("versions") or {}).items()):
            versions.setdefault(str(version), []).append(node)
        took = words.between(verdict["started"], verdict["finished"])
        facts = [
            ("Site", verdict["site"] + (" (simulated)" if verdict["simulated"] else "")),
            ("Cluster", known.get("cluster")),
            (
                "Proxmox VE",
                "; ".join(f"{version} on {abridged(nodes, _MOST_NAMES)}" for version, nodes in versions.items()),
            ),
            ("Started", words.moment(verdict["started"])),
            ("Finished", words.moment(verdict["finished"])),
            ("Took", durations.duration(took) if took is not None else None),
            ("Scope", str(verdict["scope"])),
            ("Campaign", _drawn(verdict.get("campaign"))),
            ("Run", verdict["run"]),
            ("Stored verdict", verdict["verdict"]),
            ("Operator", known.get("operator")),
            ("Approver", known.get("approver")),
            ("Second signature", _second(verdict.get("approval"))),
            ("Signer", known.get("signer") or "not signed"),
            ("Made by", f"pytest-pveha {known['pveha']}" if known.get("pveha") else "pytest-pveha"),
            ("Rendered again", known.get("rendered_again")),
        ]
        return [(name, str(value)) for name, value in facts if value]

    def _statements(self, anchors: Mapping[str, str]) -> list[dict[str, Any]]:
        """Return the statements, each with its tests."""
        return [
            {
                "text": row.text,
                "badge": badge(row.word),
                "folded": not row.tested,
                "note": row.note,
                "reason": words.short(words.named(row.reason, self._names), _LONGEST_WHY),
                "tests": [_listed(test, anchors) for test in row.tests[:_MOST_NAMES]],
                "number": len(row.tests),
            }
            for row in statements(self._verdict)
        ]

    def _coverage(self) -> dict[str, Any] | None:
        """Return the coverage map; None if it is empty."""
        coverage_map = self._verdict.get("coverage")
        if not coverage_map or not coverage_map["cells"]:
            return None
        return {
            "told": coverage.told(coverage_map),
            "rows": [
                {
                    "fault": row.fault.replace("-", " "),
                    "role": row.role,
                    "proven": abridged(row.proven, _MOST_NAMES),
                    "never": abridged(row.never, _MOST_NAMES),
                }
                for row in coverage.rows(coverage_map)
            ],
            "uncounted": coverage_map["uncounted"],
        }

    def _gate(self) -> dict[str, Any]:
        gate = self._verdict["gate"]
        warned = {one.code for one in warnings(self._verdict, {}) if GATE in one.tests}
        return {
            "verdict": badge(gate["verdict"]),
            "checks": [
                {
                    "title": check.get("title", check.get("id", "")),
                    "badge": WARNING if _only_warns(check, warned) else answer(str(check.get("answer", ""))),
                    "saw": str(check.get("saw", "")),
                    "advice": check.get("advice", "") if check.get("answer") != "yes" else "",
                }
                for check in gate["checks"]
            ],
        }

    def _left(self) -> dict[str, Any]:
        """Return how the site was left. An old verdict doesn't say it, which counts as not compared."""
        left = self._verdict.get("left") or {"compared": False, "differences": [], "surroundings": []}
        return {**left, "badge": answer(("no" if left["differences"] else "yes") if left["compared"] else "cant_tell")}


def _listed(test: Mapping[str, Any], anchors: Mapping[str, str]) -> dict[str, Any]:
    """Return a test for a list that links to its details."""
    name = test["id"]
    return {
        "badge": of_test(test),
        "title": test["title"] or name,
        "role": results.target(name),
        "anchor": anchors.get(name, ""),
    }


def _is_passed_check(test: Mapping[str, Any]) -> bool:
    """Return whether it is one of our readiness tests, and accepted. Dozens of them would hide the scenarios."""
    return test["verdict"] == "accepted" and "/suites/readiness/" in f"/{test['id']}"


def _only_warns(check: Mapping[str, Any], warned: set[str]) -> bool:
    codes = {finding.code for finding in GateCheck.from_json(check).findings}
    return bool(codes) and codes <= warned


def _second(approval: Mapping[str, Any] | None) -> str | None:
    """Return who gave the second signature, with the key and the plan; None if nobody did."""
    if not approval:
        return None
    return f"{approval['approved_by']}, key {approval['key']}, under the plan {approval['plan_digest']}"


def _drawn(campaign: Mapping[str, Any] | None) -> str | None:
    """Return the options that repeat the draw of the tests; None if they weren't drawn."""
    if not campaign:
        return None
    alone = [row["step"] for row in campaign["steps"]] if len(campaign["steps"]) < campaign["scenarios"] else []
    return words.drawn(campaign) + (f", of which only step {', '.join(map(str, alone))}" if alone else "")


def verification_commands(signer: str | None, *, stamped: bool = False) -> list[tuple[str, str]]:
    """Return an auditor's commands, each with its purpose. Only the last one needs pytest-pveha."""
    commands = []
    if signer is not None:
        commands.append(
            (
                "Who sealed this folder, and that the list of files is theirs:",
                f"ssh-keygen -Y verify -f allowed_signers -I {shlex.quote(signer)} -n {NAMESPACE} "
                "-s MANIFEST.sig < MANIFEST",
            )
        )
    if stamped:
        commands.append(
            (
                "That the authority confirmed the time (get its certificates from the authority itself):",
                f"openssl ts -verify -data MANIFEST -in {TIMESTAMP} -CAfile {AUTHORITY}",
            )
        )
    return [
        *commands,
        ("That every listed file is as sealed:", "sha256sum --strict --quiet -c MANIFEST"),
        (
            "That no other file is there (prints nothing):",
            f"find . ! -type d {' '.join(f'! -path ./{name}' for name in sorted(UNLISTED))} | cut -c3- "
            "| LC_ALL=C sort | diff - <(cut -c67- MANIFEST)",
        ),
        ("All of it, and that the journal gives this verdict again:", "pveha verify ."),
    ]
