"""The data of the report's section on Ceph's rebuild: the load's writes over time, and in each phase."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.claims import evaluate
from pytest_pveha.judge.measures import rebuilds
from pytest_pveha.judge.measures.rebuilds import BEFORE, DEGRADED, REBUILDING, Writes, rebuild_of, writes_in
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.registry import MODULES
from pytest_pveha.logbook.kinds import LoadLine


@dataclass(frozen=True, slots=True)
class RebuildTimeline:
    """A rebuild under load. Times are seconds since the fault."""

    load: LoadLine
    windows: tuple[tuple[float, Writes], ...]
    """Each window's writes, with its middle."""
    phases: tuple[tuple[str, Writes], ...]
    rebuilding: tuple[float, float] | None
    remarks: tuple[tuple[str, str, str], ...]
    """For each claim about the rebuild: its measure, its subject, and how its value came about or why it has none."""


def rebuild_timeline(test: TestFacts, zero: int) -> RebuildTimeline | None:
    """Return the chart data of the test's rebuild, in seconds since ``zero`` (mono ns); None without a load."""
    if test.load is None:
        return None
    windows = []
    for window in test.load_windows:
        middle = (window.since + window.until) / 2
        windows.append(((middle - zero) / SECOND, Writes.of([window], test.load.block)))
    # a phase or a rebuild that wasn't seen is left out of the chart
    phases = []
    for phase in (BEFORE, DEGRADED, REBUILDING):
        with suppress(Inconclusive):
            phases.append((phase, writes_in(test, phase)))
    rebuilding = None
    with suppress(Inconclusive):
        rebuild = rebuild_of(test)
        begin = sum(rebuild.begin) / 2
        end = sum(rebuild.end) / 2 if rebuild.end else rebuild.healed
        rebuilding = (begin - zero) / SECOND, (end - zero) / SECOND
    return RebuildTimeline(test.load, tuple(windows), tuple(phases), rebuilding, tuple(_remarks(test)))


def _remarks(test: TestFacts) -> Iterator[tuple[str, str, str]]:
    for claim in test.claims:
        if MODULES.get(claim.measure) == rebuilds.__name__:
            result = evaluate(test, claim)
            remark = result.measured.about if result.measured else result.findings[0].text
            yield result.measure, result.subject, remark
