"""The claims, forecasts and classic tests of a stored verdict as typed values, for page one and for the record."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any

from pytest_pveha.judge import caveats, shown_on_nodes
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.classic import ClassicOutcome
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.logbook.shape import Omitted, Shape, model
from pytest_pveha.terms import figures

Json = Mapping[str, Any]


class Outcome(StrEnum):
    """The verdict about a run, a test, a claim or a guest's forecast."""

    DIRTY = "dirty"
    REJECTED = "rejected"
    INVALID = "invalid"
    INCONCLUSIVE = "inconclusive"
    NOT_PROVEN = "not proven"
    ACCEPTED = "accepted"
    NOT_APPLICABLE = "not applicable"
    WAIVED = "waived"
    WARNING = "warning"
    IN_PART = caveats.IN_PART
    NOT_SHOWN = caveats.NOT_SHOWN
    NOT_TESTED = "not tested"
    STALE = "stale"

    @classmethod
    def of(cls, stored: str) -> Outcome:
        """Parse a verdict without the words in its parentheses. An unknown one is inconclusive."""
        try:
            return cls(stored.partition(" (")[0])
        except ValueError:
            return cls.INCONCLUSIVE

    @property
    def is_failure(self) -> bool:
        return self in (Outcome.DIRTY, Outcome.REJECTED)

    @property
    def is_left_out(self) -> bool:
        return self in (Outcome.NOT_APPLICABLE, Outcome.WAIVED)


@model
class Bounds(Shape):
    """A measured value. It lies between ``low`` and ``high``; ``censored`` means that no end was seen."""

    value: float | None = None
    low: float | None = None
    high: float | None = None
    censored: bool = False


@model
class Claim(Shape):
    """A measurement with its bounds and its objective."""

    measure: str = ""
    subject: str = ""
    value: float | None = None
    low: float | None = None
    high: float | None = None
    unit: str = ""
    censored: bool = False
    op: Omitted[str] = ""
    objective: float | None = None
    verdict: str = Outcome.INCONCLUSIVE.value
    downtime: Omitted[Bounds | None] = None
    test_guest: Omitted[bool] = False
    observed: Omitted[str] = ""
    """What its probes saw, such as ``port``. Only report.html knows this, from the journal."""

    @property
    def outcome(self) -> Outcome:
        return Outcome.of(self.verdict)

    @property
    def stored(self) -> Json:
        """Its object in verdict.json, which ``terms.figures`` puts into words."""
        return self.to_json()

    @property
    def of_test_guest(self) -> bool:
        return self.test_guest

    @property
    def figure(self) -> str:
        return figures.figure(self.stored)

    @property
    def error(self) -> str:
        return figures.error(self.stored)

    @property
    def objective_text(self) -> str:
        return figures.objective(self.stored)

    def statement(self, *, exact: bool = False) -> str:
        """Return its value, error bounds and objective in words."""
        return figures.statement(self.stored, exact=exact)

    @property
    def strain(self) -> tuple[int, float]:
        """A sort key that grows with the distance past the objective."""
        return figures.strain(self.stored)

    @property
    def felt(self) -> Claim | None:
        """How long its guest was down for its users; None if that is unknown."""
        downtime = figures.felt(self.stored)
        return Claim.from_json(downtime) if downtime else None

    @property
    def is_minimum(self) -> bool:
        return figures.direction(self.stored) == "at_least"

    @property
    def at_worst(self) -> float:
        return float("inf") if self.high is None else self.high

    def may_miss(self, limit: float) -> bool:
        """Return whether any part of the measured interval lies beyond the limit."""
        if self.is_minimum:
            return self.low is None or self.low < limit
        return self.at_worst > limit


def worst_claims(claims: Iterable[Claim]) -> list[tuple[Claim, int]]:
    """Return each measure's worst claim with the number of its claims.

    The worst one is furthest past its objective, or nearest to it. One without an end or a value is worse than any
    number.
    """
    by_measure: dict[str, list[Claim]] = {}
    for claim in claims:
        by_measure.setdefault(claim.measure, []).append(claim)
    return [(max(group, key=lambda claim: claim.strain), len(group)) for group in by_measure.values()]


@model
class Phase(Shape):
    """A moment of a recovery, in seconds after the fault. The true value lies between ``low`` and ``high``."""

    name: str = ""
    start: float = 0.0
    low: float = 0.0
    high: float = 0.0
    source: str = ""


class InTime(StrEnum):
    YES = "yes"
    NO = "no"
    MAYBE = "maybe"
    ONLY_AGENT = "agent"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Forecast:
    """A run's answer to "Would it come back?" for one guest."""

    sid: str
    name: str
    ha: bool
    outcome: Outcome
    in_time: InTime
    nodes: tuple[str, ...]
    """Where HA would start it."""
    why: str
    """Why it would or may stay down, as a clause."""
    doubt: str
    """A failure of that run that concerns the guest."""
    shown: Mapping[str, str]
    """What it needs on those nodes → whether that was seen to work."""
    boot: Timed | None
    expected: tuple[float, float] | None
    """The least and the most seconds until it would respond; None if it would stay down."""
    rto: float | None
    uses: tuple[str, ...]
    hosts: tuple[str, ...]
    settings: Mapping[str, str]
    waits: float | None
    """These four are as in ``GuestOutlook``; each is empty if the run didn't record it."""
    stored: Json = field(compare=False, repr=False)
    stale: str | None = None
    """In a record: why it no longer holds."""
    since: str | None = None
    """In a record: the oldest run that it rests on."""
    start_unseen: bool = False
    late_mounts: int = 0
    lacks_memory: int = 0
    """The bytes that its recovery node lacks, unless the guest was seen to come back there."""
    came_back_lacking: int = 0
    """The bytes that its recovery node lacked, if the guest came back there all the same."""

    @classmethod
    def from_json(cls, row: Json) -> Forecast:
        boot = Timed.from_json(row["boot"]) if row["boot"] else None
        outcome, in_time = Outcome.of(row["result"]), InTime(row["in_time"])
        if in_time is InTime.YES and boot is not None and not boot.ended:  # before 0.6, an agent's response was enough
            in_time = InTime.ONLY_AGENT
            outcome = Outcome.IN_PART if outcome is Outcome.ACCEPTED else outcome
        return cls(
            sid=row["guest"],
            name=row["name"],
            ha=row["ha"],
            outcome=outcome,
            in_time=in_time,
            nodes=tuple(row["nodes"]),
            why=row["why"],
            doubt=row["doubt"],
            shown=row["shown"],
            boot=boot,
            expected=(row["expected"][0], row["expected"][1]) if row["expected"] else None,
            rto=row["rto"],
            uses=tuple(row.get("uses", ())),
            hosts=tuple(row.get("hosts", ())),
            settings=row.get("settings", {}),
            waits=row.get("waits"),
            late_mounts=row.get("late_mounts", 0),
            start_unseen=row.get("start_unseen", False),
            lacks_memory=row.get("lacks_memory", 0),
            came_back_lacking=row.get("came_back_lacking", 0),
            stored=row,
        )

    def to_json(self) -> dict[str, Any]:
        row = {**self.stored, "result": self.outcome.value, "in_time": self.in_time.value, "shown": dict(self.shown)}
        return row | ({"since": self.since} if self.stale is None else {"stale": self.stale})

    def lacking(self, size: int) -> Forecast:
        """Return the forecast for a recovery node that lacks ``size`` bytes of memory for the guest.

        A forecast that was only partly proven becomes accepted if nothing else is missing.
        """
        if size == self.lacks_memory:
            return self
        forecast = replace(self, lacks_memory=size, stored={**self.stored, "lacks_memory": size})
        if forecast.outcome is Outcome.IN_PART and forecast.lacks_nothing:
            return replace(forecast, outcome=Outcome.ACCEPTED)
        return forecast

    @property
    def lacks_nothing(self) -> bool:
        """Whether it is in time, fits on its recovery nodes, and all that it needs was seen to work there."""
        return self.in_time is InTime.YES and not self.lacks_memory and not self.unseen

    def waiting(self, seconds: float) -> Forecast:
        """Return the forecast for a guest that may wait ``seconds`` for its start, such as behind other guests' starts.

        If that is longer than the forecast has assumed, the latest time of its return grows by the difference.
        """
        if self.waits is None or self.expected is None or seconds <= self.waits:
            return self
        earliest, latest = self.expected
        expected = earliest, round(latest + seconds - self.waits, 1)
        stored = {**self.stored, "expected": list(expected), "waits": seconds}
        return replace(self, expected=expected, waits=seconds, stored=stored)

    @property
    def latest(self) -> float | None:
        return self.expected[1] if self.expected else None

    @property
    def unseen(self) -> list[str]:
        return [need for need, outcome in self.shown.items() if outcome != shown_on_nodes.PASSED]


def forecasts_of(verdict: Json) -> list[Forecast]:
    """Return the forecasts in a verdict.json of any version."""
    answers = verdict.get("come_back") or {}
    return [Forecast.from_json(row) for row in answers.get("guests", ())]


@dataclass(frozen=True)
class ClassicTest:
    """The result of a classic test. The names of the fields are its keys in acceptance.json."""

    id: str
    name: str
    verdict: Outcome
    shown: Outcome
    note: str = ""
    claim: Claim | None = None
    """The worst figure of all nodes and guests."""
    felt: Claim | None = None
    """The whole downtime, if the claim counts only from the node's return."""
    phases: Sequence[Phase] = ()
    isolated: bool = False
    recoveries: Sequence[Claim] = ()
    """Each guest's measured recovery in the test whose phases these are."""
    caveats: tuple[Caveat, ...] = field(default=(), metadata={"stored": False})
    """What ``note`` says of an accepted test, as codes."""

    @staticmethod
    def of(result: ClassicOutcome) -> ClassicTest:
        """Convert the judge's result. Phases and recoveries come from one test, preferably that of the worst figure."""
        worst = result.worst
        with_worst = [test for test in result.tests if any(claim is worst for claim in test["claims"])]
        with_phases = [test for test in (*with_worst, *result.tests) if test.get("phases")]
        # the first of them that has the classic test's own verdict, or else the first at all
        shown_test = min(with_phases, key=lambda test: test["verdict"] != result.verdict, default={})
        claims = Claim.each(shown_test.get("claims", ()))
        return ClassicTest(
            id=result.classic.id,
            name=result.classic.name,
            verdict=Outcome.of(result.verdict),
            shown=Outcome.of(result.shown),
            note=result.note,
            caveats=result.caveats,
            claim=Claim.from_json(worst) if worst else None,
            felt=Claim.from_json(result.felt) if result.felt else None,
            phases=Phase.each(shown_test.get("phases", ())),
            isolated="isolation" in shown_test.get("means", ()),
            recoveries=[claim for claim in claims if claim.measure == "recovery_time" and claim.low is not None],
        )
