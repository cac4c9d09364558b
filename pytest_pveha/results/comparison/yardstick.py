"""What is usual for each figure of a site, and which figures have become worse and stayed so.

Runs, records and ``pveha compare`` all ask this one class. Method: contributing/judging.md, "Comparing runs".
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from pytest_pveha.results.comparison.noise import TIMERS, TOLERANCES, WORST_FIRST, State, has_recovered, state_of
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.figures import DOWNTIME, Figure, typical, with_alike_test_guests
from pytest_pveha.results.history.samples import Sample
from pytest_pveha.results.report.stored_run import ComparedFigure
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.verdicts import Outcome

RECENT: Final = 5
"""How many runs show what is usual for a figure."""

_NOT_COMPARED: Final = ("backup_age", "data_loss", "lost_span", "older_than_told", "worst_lost_span", "worst_loss")
"""These measures depend on when the last copy was made."""


class Measurement(NamedTuple):
    figure: Figure
    run: HistoryEntry
    counts: bool = True
    """Whether it can be a regression. Other measures depend on which guests an event hit, or on their load."""

    @property
    def sample(self) -> Sample:
        return self.figure.sample


class Compared(NamedTuple):
    state: State
    now: Measurement
    """If it is "missing", this is its last one."""
    before: Measurement | None = None
    """The newest usual one."""


class Yardstick:
    """Takes a site's runs, oldest first. A worse figure never becomes usual unless somebody accepts it."""

    def __init__(self) -> None:
        self._usual: dict[tuple[str, str, str], list[Measurement]] = {}
        self._newest: dict[tuple[str, str, str], Compared] = {}
        self._identities: dict[str, str] = {}

    @classmethod
    def of(cls, runs: Iterable[HistoryEntry], accepted: Collection[str] = ()) -> Yardstick:
        """Return it after these runs. ``accepted`` has the folders of those after which a person has accepted all."""
        yardstick = cls()
        decisions = sorted(accepted, reverse=True)
        for run in runs:
            while decisions and decisions[-1] < run.folder:
                decisions.pop()
                yardstick.accept()
            yardstick.add(run)
        if decisions:
            yardstick.accept()
        return yardstick

    @property
    def newest(self) -> list[Compared]:
        """The last word on each figure that counts."""
        return [compared for compared in self._newest.values() if compared.now.counts]

    @property
    def worse(self) -> list[Compared]:
        return [compared for compared in self._newest.values() if compared.state == "worse"]

    @property
    def runs(self) -> int:
        """How many runs show what is usual."""
        folders = set[str]()
        for usual in self._usual.values():
            folders.update(measurement.run.folder for measurement in usual)
        return len(folders)

    def add(self, run: HistoryEntry, *, is_trusted: bool = False) -> list[Compared]:
        """Compare the run's figures, and remember them. Those of a failed run become usual only if it is trusted."""
        self._forget_former_guests(run)
        may_be_usual = is_trusted or not Outcome.of(run.past.verdict).is_failure
        return [self._add(measurement, may_be_usual=may_be_usual) for measurement in measurements(run)]

    def accept(self) -> None:
        """Make the worse figures the usual ones."""
        for compared in self.worse:
            key = compared.now.figure.key
            self._usual[key] = [compared.now]
            self._newest[key] = Compared("new", compared.now)

    def _add(self, now: Measurement, *, may_be_usual: bool) -> Compared:
        key = now.figure.key
        usual = self._usual.get(key, [])
        last = self._newest.get(key)
        slow = last.now.figure if last and last.state == "worse" else None
        alike = [earlier for earlier in usual if earlier.figure.setup == now.figure.setup]
        compared = _compared(now, usual if slow else alike)  # another setup excuses no earlier regression
        if slow and compared.state != "worse" and not has_recovered(now.figure, slow, [old.figure for old in usual]):
            return compared._replace(state="watch")
        self._newest[key] = compared
        if compared.state == "better" and compared.before and compared.before.run.software != now.run.software:
            # otherwise the slow times before this update would excuse the next one
            alike = [earlier for earlier in alike if _may_be_of_another_node(earlier, now)]
        if may_be_usual and compared.state != "worse":
            self._usual[key] = [*alike, now][-RECENT:]
        return compared

    def _forget_former_guests(self, run: HistoryEntry) -> None:
        former = {sid for sid, now in run.identities.items() if is_replaced(self._identities.get(sid, ""), now)}
        self._identities |= run.identities
        for key, compared in list(self._newest.items()) if former else ():
            if compared.now.sample.subject in former:
                del self._newest[key]
                self._usual.pop(key, None)


def _may_be_of_another_node(earlier: Measurement, now: Measurement) -> bool:
    """Return whether it is a phase of HA, and the newer run hasn't lost all nodes that the earlier one did."""
    return (now.sample.of, now.sample.subject) in TIMERS and not _lost_nodes(earlier.run) <= _lost_nodes(now.run)


def _lost_nodes(run: HistoryEntry) -> set[str]:
    return {node for node, verdict in run.nodes.items() if verdict == Outcome.ACCEPTED}


def _compared(now: Measurement, usual: Sequence[Measurement]) -> Compared:
    if not usual:
        return Compared("new", now)
    state = state_of(now.figure, [earlier.figure for earlier in usual])
    return Compared("watch" if state == "worse" and not now.counts else state, now, usual[-1])


def measurements(run: HistoryEntry) -> Iterator[Measurement]:
    """Yield the run's figures, and then its other samples."""
    yield from (Measurement(figure, run) for figure in run.figures)
    counted = {(figure.sample.of, figure.sample.subject) for figure in run.figures}
    others = [with_alike_test_guests(Figure(sample, _conditions(sample)), run.test_guests) for sample in run.samples]
    for figure in typical(others):
        if (figure.sample.of, figure.sample.subject) not in counted and figure.sample.of not in _NOT_COMPARED:
            yield Measurement(figure, run, counts=False)


def _conditions(sample: Sample) -> str:
    """A guest's downtime depends on the test, and on whether its node was the one to fall in that run."""
    if sample.of == DOWNTIME:
        return f"{sample.event} {'down' if sample.low else 'spared'}"
    return f"of {sample.fault}"


def rows(all_compared: Sequence[Compared]) -> list[ComparedFigure]:
    """Return a row for each phase or measure and state, the worst first. It has the values of its greatest change."""
    were_compared = {_name(compared) for compared in all_compared if compared.before}
    shown = [compared for compared in all_compared if compared.before or _name(compared) not in were_compared]
    groups = grouped(sorted(shown, key=_rank), lambda compared: (compared.state, compared.now.sample.of))
    return [_row(group) for group in groups.values()]


def _name(compared: Compared) -> tuple[str, str]:
    sample = compared.now.sample
    return sample.of, sample.subject if compared.now.counts else ""


def _rank(compared: Compared) -> tuple[int, bool, int, str, float, tuple[str, str, str]]:
    sample = compared.now.sample
    place = [*TOLERANCES, sample.of].index(sample.of)
    change = abs(sample.value - compared.before.sample.value) if compared.before else 0.0
    key = compared.now.figure.key
    return WORST_FIRST.index(compared.state), not compared.now.counts, place, sample.of, -change, key


def _row(group: Sequence[Compared]) -> ComparedFigure:
    state, now, before = group[0]
    sample = now.sample
    subjects = tuple(dict.fromkeys(other.now.sample.subject for other in group if other.now.counts))
    if state == "missing":
        return ComparedFigure(sample.of, state, sample.unit, before=sample.value, subjects=subjects)
    earlier = before.sample.value if before else None
    percent = round(100 * (sample.value / earlier - 1)) if earlier else None
    return ComparedFigure(sample.of, state, sample.unit, earlier, sample.value, percent, subjects)
