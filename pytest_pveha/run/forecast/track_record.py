"""What earlier runs add to a forecast: the site's own times, and how often forecasts held."""

from dataclasses import dataclass
from typing import Final

from pytest_pveha.results.history import History, HistoryEntry
from pytest_pveha.results.history.samples import FENCING, GUEST_START, START_BY_HA, Sample
from pytest_pveha.run.forecast.timing import MeasuredTimes, Span

RECENT: Final = 5
"""How many of the newest measurements of a boot or start count."""
LAST: Final = 20
"""How many of the newest forecasts the track record counts."""


@dataclass(frozen=True, slots=True)
class TrackRecord:
    """The newest forecasts that a run has checked."""

    held: int
    checked: int

    @property
    def sentence(self) -> str:
        """How many of the forecasts that runs have checked on this site came true, in words."""
        if not self.checked:
            return "No run has checked a forecast on this cluster yet."
        if self.checked == 1:
            return f"The only forecast that a run has checked {'held' if self.held else 'missed'}."
        if self.held == self.checked:
            return f"The last {self.held} of {self.checked} forecasts held."
        return f"Of the last {self.checked} forecasts, {self.held} held."


def _runs(history: History) -> list[HistoryEntry]:
    return sorted((*history.entries, *history.killed), key=lambda entry: entry.folder)


def track_record(history: History) -> TrackRecord:
    results = [held for entry in _runs(history) for held in entry.forecasts][-LAST:]
    return TrackRecord(sum(results), len(results))


def measured(history: History) -> MeasuredTimes:
    """Return each guest's recent boot times after a fence, and HA's slowest recent start, from earlier runs.

    A boot counts only if its event had a fence, so boots after a migration or a clean reboot don't.
    """
    boots: dict[str, list[Sample]] = {}
    starts: list[float] = []
    for entry in _runs(history):
        events_with_fence = {sample.event for sample in entry.samples if sample.of == FENCING}
        for sample in entry.samples:
            if sample.of == GUEST_START and sample.event in events_with_fence:
                boots.setdefault(sample.subject, []).append(sample)
            elif sample.of == START_BY_HA:
                starts.append(sample.high)
    spans = {sid: _span(samples[-RECENT:]) for sid, samples in boots.items()}
    return MeasuredTimes(spans, max(starts[-RECENT:], default=0.0))


def _span(samples: list[Sample]) -> Span:
    return min(sample.low for sample in samples), max(sample.high for sample in samples)
