"""A test's section on Ceph's rebuild: the load over time and in each phase, and how long rebuilds take."""

from typing import Any, Final, NamedTuple

from markupsafe import Markup

from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.measures.rebuilds import BEFORE, DEGRADED, REBUILDING
from pytest_pveha.judge.rebuild_timeline import RebuildTimeline
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.kinds import LoadLine
from pytest_pveha.results.report import result_texts, svg
from pytest_pveha.terms import durations, figures, words

_PHASES: Final = {BEFORE: "Before the fault", DEGRADED: "OSD down, not yet out", REBUILDING: "During the rebuild"}


class _PhaseRow(NamedTuple):
    name: str
    length: str
    writes: str
    throughput: str
    median: str
    p99: str
    longest: str


def section(anchor: str, test: JudgedTest, rebuild: RebuildTimeline) -> dict[str, Any]:
    """Return the template's variables for a rebuild: the load, its chart, a row for each phase, and the times."""
    claims = {(claim.measure, claim.subject): claim for claim in test.claims}
    phases = [
        _PhaseRow(
            name=_PHASES[phase],
            length=durations.length(writes.seconds),
            writes=f"{writes.took.total():,}",
            throughput=f"{writes.throughput:.2f} MiB/s",
            median=_milliseconds(writes.percentile(50)),
            p99=_milliseconds(writes.percentile(99)),
            longest=_milliseconds(writes.percentile(100)),
        )
        for phase, writes in rebuild.phases
    ]
    times = []
    unmeasured = []
    for measure, subject, remark in rebuild.remarks:
        claim = claims.get((measure, subject))
        if claim is None:
            continue
        if claim.unit == "s":  # these are the rebuild's times; the other claims are about the load
            name = f"{result_texts.measure_name(measure).capitalize()} of {subject}"
            times.append({"name": name, "figure": claim.figure, "remark": words.clean(remark)})
        elif claim.low is None:
            unmeasured.append(remark)
    return {
        "load": "" if rebuild.load.why_not else _described(rebuild.load),
        "unmeasured": [words.clean(why) for why in dict.fromkeys(unmeasured)],
        "chart": _chart(anchor, rebuild, phases),
        "phases": phases,
        "times": times,
    }


def _described(load: LoadLine) -> str:
    return (
        f"{words.clean(load.node)} wrote blocks of {load.block / 1024:g} KiB to a scratch image of "
        f"{load.size / 2**20:g} MiB in pool {words.clean(load.pool)}: up to {load.rate} a second, and up to "
        f"{load.depth} at a time."
    )


def _milliseconds(measured: Measured) -> str:
    if measured.value is None:
        return f"more than {figures.quantity(measured.low, 'ms')}"
    return (
        durations.seconds(measured.value / 1000) if measured.value >= 1000 else figures.quantity(measured.value, "ms")
    )


def _chart(anchor: str, rebuild: RebuildTimeline, phases: list[_PhaseRow]) -> Markup | None:
    """Return the chart of throughput and latency over time, with the rebuild shaded; None with too few points."""
    if len(rebuild.windows) < 2:
        return None
    latencies = []
    for at, writes in rebuild.windows:
        p99 = writes.percentile(99)
        latencies.append((at, p99.value or p99.low))
    curves = (
        svg.Curve("Throughput, MiB/s", tuple((at, writes.throughput) for at, writes in rebuild.windows)),
        svg.Curve("99th-percentile latency, ms", tuple(latencies), logarithmic=True),
    )
    described = "; ".join(f"{row.name}: {row.throughput}, 99th percentile {row.p99}" for row in phases)
    band = svg.Segment(*rebuild.rebuilding, "rebuild") if rebuild.rebuilding else None
    return svg.curves(f"{anchor}-load", "The load before and during the rebuild", f"{described}.", curves, band)
