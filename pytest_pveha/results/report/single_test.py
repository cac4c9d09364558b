"""The details of one test: its figures, where the time went, who answered when, and what was expected on the way.

A chart or table shows the worst guests of a large site, and the page counts the others.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from markupsafe import Markup

from pytest_pveha.judge import display_names
from pytest_pveha.judge.classic import classic_of
from pytest_pveha.judge.stored_tests import Claim, JudgedTest, Phase
from pytest_pveha.judge.timeline import ProbeTimeline, TestTimeline
from pytest_pveha.results.report import badges, forecasts, margins, rebuild, result_texts, scenarios, svg
from pytest_pveha.results.report.fence_path_table import matrix
from pytest_pveha.results.report.timeline import AnswerGap, gaps, worst_probes
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.verdicts import is_test

_ANSWERING: Final = "application"
"""The phase at whose begin everything that was watched answers again."""
_LABELS: Final = {"start": "HA starts the guest", "running": "guest's boot", _ANSWERING: "guests respond"}
"""Names for the moments whose stored names say too little."""
_DURING: Final = {
    "fault": "fault takes hold",
    "membership lost": "HA notices the loss",
    "node unknown": "HA waits for the node",
    "fence": "HA fences the node",
    "acknowledged": "HA recovers guests",
    "recovery": "HA picks new nodes",
    "start": "HA starts the guests",
    "running": "guests boot",
    "agent": "applications start",
    _ANSWERING: "after the recovery",
    "node back": "node rejoins",
}
"""What happens from each moment until the next. A bar is named by that, and not by the moment at which it begins."""
_REPORTED: Final = badges.Badge("no objective", "·", "other")
_MOST_DRAWN: Final = 16
"""How many bars or lanes a chart has."""
_MOST_ROWS: Final = 40
"""How many rows a table has."""


class _OutageRow(NamedTuple):
    subject: str
    start: str
    end: str
    text: str
    kind: str


def has_details(test: JudgedTest, timeline: TestTimeline | None) -> bool:
    """Return whether anything was measured or watched in the test."""
    return bool(test.claims or test.phases or (timeline and (timeline.probes or timeline.paths)))


def details(anchor: str, test: JudgedTest, timeline: TestTimeline | None, names: Mapping[str, str]) -> dict[str, Any]:
    """Return the template's variables for one test.

    Args:
        anchor: the id of its place in the page.
        names: the names that people use for guests, by id.
    """
    return _Test(anchor, test, timeline, names).context()


class _Test:
    def __init__(self, anchor: str, test: JudgedTest, timeline: TestTimeline | None, names: Mapping[str, str]) -> None:
        self._anchor = anchor
        self._test = test
        self._timeline = timeline
        self._names = names

    def context(self) -> dict[str, Any]:
        """Return the template's variables for the test. A key ``more_…`` counts the rows that its table leaves out."""
        test = self._test
        timeline = self._timeline
        claims = margins.worst(test.claims, _MOST_ROWS)
        outages = self._outages()
        forecast = forecasts.rows(test, self._names)
        accepted = test.is_accepted and not test.findings
        reason = words.named(test.reason, self._names)
        return {
            "anchor": self._anchor,
            "id": test.id,
            "title": test.heading,
            "role": display_names.target(test.id),
            "verdict": badges.of_test(test),
            "reason": words.joined(_what_holds(test), result_texts.caveat(test)) if accepted else reason,
            "name": shown.name if (shown := classic_of(test.scenario)) else "",
            "where": scenarios.where(timeline.broken, self._names) if timeline else "",
            "is_in_record": is_test(test.id) and test.verdict in ("accepted", "rejected"),
            "roles": words.clean(timeline.roles) if timeline else [],
            "repaired": test.repaired,
            "means": result_texts.means_in_words(test),
            "has_fault": timeline is None or timeline.has_fault,
            "zero": self._time_origin(),
            "claims": self._claim_rows(claims),
            "more_claims": len(test.claims) - len(claims),
            "claims_charts": self._claims_charts(),
            "rebuild": rebuild.section(self._anchor, test, timeline.rebuild) if timeline and timeline.rebuild else None,
            "forecast": forecast[:_MOST_ROWS],
            "more_forecast": max(0, len(forecast) - _MOST_ROWS),
            "phases": self._phases(),
            "phases_chart": self._phases_chart(),
            "lanes_chart": self._lanes_chart(),
            "more_lanes": max(0, self._probe_count() - _MOST_DRAWN),
            "outages": outages[:_MOST_ROWS],
            "more_outages": len(outages) - len(outages[:_MOST_ROWS]),
            "watched": self._probe_count(),
            "expectations": self._expectations(),
            "paths": matrix(timeline.paths) if timeline else None,
        }

    def _time_origin(self) -> str:
        return "the fault" if self._timeline is None or self._timeline.has_fault else "the beginning of the test"

    # --- its figures

    def _claim_rows(self, claims: Sequence[Claim]) -> list[dict[str, Any]]:
        """Return the claims' rows. Those that read the same, as those of a test's audits do, share one."""
        rows = []
        for alike in grouped(map(self._claim, claims), lambda row: tuple(map(str, row.values()))).values():
            row = alike[0]
            rows.append(row | {"measure": f"{row['measure']} ({len(alike)} claims)"} if len(alike) > 1 else row)
        return rows

    def _claim(self, claim: Claim) -> dict[str, Any]:
        """Return the cells of one claim. A value without an objective gets a badge that says it is only reported."""
        return {
            "measure": result_texts.measure_name(claim.measure),
            "subject": result_texts.subject_name(claim, self._names),
            "observed": claim.observed,
            "figure": claim.figure,
            "error": claim.error,
            "objective": claim.objective_text,
            "verdict": _REPORTED if _only_reported(claim) else badges.answer(claim.verdict),
        }

    def _claims_charts(self) -> list[dict[str, Any]]:
        """Return a chart for each measure in seconds. Each has its own axis."""
        timed = [claim for claim in self._test.claims if claim.unit == "s" and claim.low is not None]
        by_measure = grouped((claim for claim in timed if not _only_reported(claim)), lambda claim: claim.measure)
        return [self._claims_chart(number, claims) for number, claims in enumerate(by_measure.values(), start=1)]

    def _claims_chart(self, number: int, claims: Sequence[Claim]) -> dict[str, Any]:
        """Return the chart of one measure's claims, only the worst of many. ``number`` makes its id unique."""
        bars = []
        described = []
        for claim in margins.worst(claims, _MOST_DRAWN):
            name = result_texts.subject_name(claim, self._names)
            result = badges.answer(claim.verdict).text
            low = claim.low or 0.0
            bars.append(
                svg.ValueBar(name, claim.value, low, claim.high, claim.objective, claim.verdict, claim.is_minimum)
            )
            described.append(f"{name}: {claim.figure}, objective {claim.objective_text}, {result}")
        title = f"{result_texts.measure_name(claims[0].measure).capitalize()} against its objective"
        drawing = svg.bars(f"{self._anchor}-claims-{number}", title, f"{'; '.join(described)}.", bars)
        return {"name": title, "drawing": drawing, "more": len(claims) - len(bars)}

    # --- where the time went

    def _phases(self) -> list[dict[str, str]]:
        """Return a numbered table row for each phase."""
        return [
            {
                "number": str(number),
                "name": _during(phase, is_last=number == len(self._test.phases)),
                "moment": _label(phase),
                "start": durations.duration(phase.start),
                "bounds": _span(phase.low, phase.high),
                "source": phase.source,
            }
            for number, phase in enumerate(self._phases_in_order(), start=1)
        ]

    def _phases_in_order(self) -> list[Phase]:
        """Return the phases sorted by their begin. Those that began together stay in the judge's order."""
        return sorted(self._test.phases, key=lambda phase: phase.start)

    def _phases_chart(self) -> Markup | None:
        """Return the chart with a bar from each phase to the next; None with fewer than two phases."""
        phases = self._phases_in_order()
        if len(phases) < 2:
            return None
        ends = [*(phase.start for phase in phases[1:]), None]
        names = [phase.name for phase in phases]
        answering = names.index(_ANSWERING) if _ANSWERING in names else len(names)
        rows = []
        for index, (phase, end) in enumerate(zip(phases, ends, strict=True)):
            label = _during(phase, is_last=end is None)
            rows.append(svg.PhaseBar(index + 1, label, phase.start, end, calm=index >= answering))
        described = "; ".join(f"{_label(phase)} at {durations.duration(phase.start)}" for phase in phases)
        title = f"Phases of recovery: {self._test.title}"
        return svg.steps(f"{self._anchor}-phases", title, f"{described} after the fault.", rows)

    # --- who answered when

    def _probe_count(self) -> int:
        return sum(bool(probe.segments) for probe in self._timeline.probes) if self._timeline else 0

    def _shown_probes(self) -> Sequence[ProbeTimeline]:
        return worst_probes(self._timeline.probes, _MOST_DRAWN) if self._timeline else ()

    def _lanes_chart(self) -> Markup | None:
        """Return the chart of each probe's responses over time, with the phases as marks; None without probes."""
        if not self._probe_count() or self._timeline is None:
            return None
        rows = [
            svg.Lane(
                self._lane_name(probe),
                tuple(svg.Segment(part.start, part.end, part.answer) for part in probe.segments),
            )
            for probe in self._shown_probes()
        ]
        marks = [
            svg.Mark(number, phase.start, _label(phase))
            for number, phase in enumerate(self._phases_in_order(), start=1)
        ]
        shown = self._outages()[:_MOST_ROWS]
        described = "; ".join(f"{outage.subject}: {outage.text}" for outage in shown)
        return svg.lanes(
            f"{self._anchor}-lanes",
            f"Who responded when: {self._test.title}",
            f"{described or 'Every probe answered throughout'}. Times are counted from {self._time_origin()}.",
            rows,
            marks,
            fault=self._timeline.has_fault,
        )

    def _lane_name(self, probe: ProbeTimeline) -> str:
        probes = self._timeline.probes if self._timeline else ()
        several = sum(other.subject == probe.subject for other in probes) > 1
        subject = words.clean(probe.subject)
        name = self._names.get(subject, subject)
        return f"{name} {words.clean(probe.what or probe.probe)}" if several else name

    def _outages(self) -> list[_OutageRow]:
        """Return a table row for each time in which a shown probe had no good response."""
        rows = []
        for probe in self._shown_probes():
            for gap in gaps(probe):
                end = f"not by {durations.duration(gap.last)}" if gap.end is None else durations.duration(gap.end)
                kind = ("" if gap.known else "unknown: ") + (words.clean(gap.saw) or "no good response")
                start = durations.duration(gap.start)
                rows.append(_OutageRow(self._lane_name(probe), start, end, _gap_text(gap), kind))
        return rows

    # --- what was expected

    def _expectations(self) -> list[dict[str, Any]]:
        """Return a table row for each condition that the test waited for."""
        return [
            {
                "condition": words.clean(expected.condition),
                "within": durations.limit(expected.within) if expected.within is not None else "",
                "badge": badges.answer(expected.outcome),
                "at": _span(expected.low, expected.high),
                "saw": words.clean(expected.saw),
            }
            for expected in (self._timeline.expectations if self._timeline else ())
        ]


def _label(phase: Phase) -> str:
    return _LABELS.get(phase.name, phase.name)


def _during(phase: Phase, *, is_last: bool) -> str:
    """Return what chart and table call the time that begins with that moment."""
    return _label(phase) if is_last else _DURING.get(phase.name, phase.name)


def _what_holds(test: JudgedTest) -> str:
    held = sum(claim.verdict == "accepted" for claim in test.claims)
    if held == len(test.claims):
        return f"All {held} claims hold."
    return f"{held} of {len(test.claims)} claims hold, and the others weren't measured or don't apply."


def _only_reported(claim: Claim) -> bool:
    return claim.verdict == "accepted" and claim.objective is None and claim.op != "none"


def _gap_text(gap: AnswerGap) -> str:
    kind = "no good response" if gap.known else "unknown"
    end = f"to {durations.duration(gap.end)}" if gap.end is not None else "and not back while watched"
    return f"{kind} from {durations.duration(gap.start)} {end}"


def _span(low: float | None, high: float | None) -> str:
    """Return two moments as a span; as one if they read the same."""
    if low is None or high is None:
        return ""
    first = durations.duration(low)
    last = durations.duration(high)
    return first if first == last else f"{first} to {last}"
