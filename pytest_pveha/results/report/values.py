"""A stored verdict as page one and the record read it: printable, and with its forecasts and classic tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from pytest_pveha.judge import shown_on_nodes
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.classic import ClassicOutcome
from pytest_pveha.judge.stored_come_back import GuestComeBack, InTime
from pytest_pveha.judge.stored_tests import Claim, JudgedTest, Phase
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.terms import words
from pytest_pveha.terms.verdicts import Outcome

Json = Mapping[str, Any]


def read_verdict(stored: Json) -> Verdict:
    """Return the content of a verdict.json of any version, with printable texts."""
    return Verdict.from_json(words.clean(stored))


def read_test(stored: Json) -> JudgedTest:
    """Return a test of verdict.json with printable texts."""
    return JudgedTest.from_json(words.clean(stored))


def worst_claims(claims: Iterable[Claim]) -> list[tuple[Claim, int]]:
    """Return each measure's worst claim with the number of its claims.

    The worst one is furthest past its objective, or nearest to it. One without an end or a value is worse than any
    number.
    """
    by_measure: dict[str, list[Claim]] = {}
    for claim in claims:
        by_measure.setdefault(claim.measure, []).append(claim)
    return [(max(group, key=lambda claim: claim.strain), len(group)) for group in by_measure.values()]


@dataclass(frozen=True, slots=True)
class Forecast:
    """A run's answer to "Would it come back?" for one guest, which a record may restate. See ``GuestComeBack``."""

    sid: str
    name: str
    ha: bool
    outcome: Outcome
    in_time: InTime
    nodes: tuple[str, ...]
    why: str
    doubt: str
    shown: Mapping[str, str]
    boot: Timed | None
    expected: tuple[float, float] | None
    rto: float | None
    uses: tuple[str, ...]
    hosts: tuple[str, ...]
    settings: Mapping[str, str]
    waits: float | None
    stored: Json = field(compare=False, repr=False)
    stale: str | None = None
    """In a record: why it no longer holds."""
    since: str | None = None
    """In a record: the oldest run that it rests on."""
    start_unseen: bool = False
    late_mounts: int = 0
    lacks_memory: int = 0
    came_back_lacking: int = 0

    @classmethod
    def from_json(cls, stored: Json) -> Forecast:
        row = GuestComeBack.from_json(stored)
        outcome, in_time = Outcome.of(row.result), InTime(row.in_time)
        # before 0.6, an agent's response was enough
        if in_time is InTime.YES and row.boot is not None and not row.boot.ended:
            in_time = InTime.ONLY_AGENT
            outcome = Outcome.IN_PART if outcome is Outcome.ACCEPTED else outcome
        return cls(
            sid=row.guest,
            name=row.name,
            ha=row.ha,
            outcome=outcome,
            in_time=in_time,
            nodes=tuple(row.nodes),
            why=row.why,
            doubt=row.doubt,
            shown=row.shown,
            boot=row.boot,
            expected=(row.expected[0], row.expected[1]) if row.expected else None,
            rto=row.rto,
            uses=tuple(row.uses),
            hosts=tuple(row.hosts),
            settings=row.settings or {},
            waits=row.waits,
            late_mounts=row.late_mounts,
            start_unseen=row.start_unseen,
            lacks_memory=row.lacks_memory,
            came_back_lacking=row.came_back_lacking,
            stored=stored,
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
        with_worst = [test for test in result.tests if any(claim is worst for claim in test.claims)]
        with_phases = [test for test in (*with_worst, *result.tests) if test.phases]
        # the first of them that has the classic test's own verdict, or else the first at all
        shown_test = min(with_phases, key=lambda test: test.verdict != result.verdict, default=JudgedTest())
        claims = shown_test.claims_of("recovery_time")
        return ClassicTest(
            id=result.classic.id,
            name=result.classic.name,
            verdict=Outcome.of(result.verdict),
            shown=Outcome.of(result.shown),
            note=result.note,
            caveats=result.caveats,
            claim=worst,
            felt=result.felt,
            phases=shown_test.phases,
            isolated="isolation" in shown_test.means,
            recoveries=[claim for claim in claims if claim.low is not None],
        )
