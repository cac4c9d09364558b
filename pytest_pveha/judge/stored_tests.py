"""The tests in verdict.json, with their claims, phases and forecasts. ``stored_verdict.py`` has the rest."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Final, Literal, get_args

from pytest_pveha.judge.measured import Comparison
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.logbook.shape import AnyObject, Later, Omitted, Published, Shape, Unwritten, model
from pytest_pveha.terms import figures
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import UNCOUNTED, WORST_FIRST

CANT_TELL: Final = "inconclusive"
"""The default of every verdict."""

PHASES: Final = (
    "fault", "membership lost", "node unknown", "fence", "acknowledged", "recovery", "start", "running", "agent",
    "application", "node back", "quorum whole",
)  # fmt: skip
"""Every phase, in order."""

ForecastResult = Literal["held", "missed", "not checked"]

VerdictOfTest = Annotated[str, Published(enum=[*WORST_FIRST, *UNCOUNTED])]
_RESULTS: Final = Published(enum=list(get_args(ForecastResult)))
_PAIR: Final = Published(type=["array", "null"], items={"type": ["number", "null"]}, minItems=2, maxItems=2)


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
    op: str = ""
    objective: float | None = None
    verdict: Annotated[str, Published(enum=list(get_args(Comparison)))] = CANT_TELL
    downtime: Omitted[Bounds | None] = None
    """How long the guest was down for its users, if the claim's own time counts from another moment."""
    test_guest: Omitted[bool] = False
    """Whether the subject is one of the run's test guests, and no guest of the site."""
    findings: Unwritten[Sequence[Finding]] = ()
    """Why it isn't accepted. Only the judge knows this."""
    observed: Unwritten[str] = ""
    """What its probes saw, such as ``port``. Only report.html knows this, from the journal."""

    @property
    def figure(self) -> str:
        return figures.figure(self)

    @property
    def error(self) -> str:
        return figures.error(self)

    @property
    def objective_text(self) -> str:
        return figures.objective(self)

    def statement(self, *, exact: bool = False) -> str:
        """Return its value, error bounds and objective in words."""
        return figures.statement(self, exact=exact)

    @property
    def strain(self) -> tuple[int, float]:
        """A sort key that grows with the distance past the objective."""
        return figures.strain(self)

    @property
    def felt(self) -> Claim | None:
        """How long its guest was down for its users; None if that is unknown."""
        down = self if self.measure == "downtime" else self.downtime
        if down is None or down.low is None:
            return None
        measured = replace(self, value=down.value, low=down.low, high=down.high, censored=down.censored)
        return replace(measured, measure="downtime", op="at_most", objective=None)

    @property
    def is_minimum(self) -> bool:
        return figures.direction(self) == "at_least"

    @property
    def at_worst(self) -> float:
        return float("inf") if self.high is None else self.high

    def may_miss(self, limit: float) -> bool:
        """Return whether any part of the measured interval lies beyond the limit."""
        if self.is_minimum:
            return self.low is None or self.low < limit
        return self.at_worst > limit


@model
class Phase(Shape):
    """A phase began ``start`` seconds after the fault took effect; the true value is between ``low`` and ``high``."""

    name: Annotated[str, Published(enum=list(PHASES))] = ""
    start: float = 0.0
    low: float = 0.0
    high: float = 0.0
    source: str = ""


@model
class GuestForecast(Shape):
    """What was forecast for a guest before a fault, and what was measured.

    Pairs are bounds in seconds since the fault took effect. Without the second, the event wasn't seen to happen.
    """

    guest: str = ""
    nodes: Sequence[str] = ()
    starts: Annotated[tuple[float, float] | None, _PAIR] = None
    responds: Annotated[tuple[float, float] | None, _PAIR] = None
    node: str = ""
    started: Annotated[tuple[float, float | None] | None, _PAIR] = None
    responded: Annotated[tuple[float, float | None] | None, _PAIR] = None
    why_unchecked: str = ""
    result: Annotated[str, _RESULTS] = "not checked"


@model
class FaultForecast(Shape):
    """The forecast for one fault, beside the measurements."""

    fault: str = ""
    lost: Sequence[str] = ()
    guests: Sequence[GuestForecast] = ()
    result: Annotated[str, _RESULTS] = "not checked"


@model
class JudgedTest(Shape):
    """A test, a step such as ``return[pve1]``, or a check of the whole run."""

    id: str = ""
    title: str = ""
    verdict: VerdictOfTest = CANT_TELL
    reason: str = ""
    findings: Later[Sequence[Finding]] = ()
    """Its findings, causes first. ``reason`` quotes the first findings that have the test's verdict."""
    claims: Sequence[Claim] = ()
    phases: Sequence[Phase] = ()
    repaired: Later[Sequence[str]] = ()
    """What the run put right after the test, since the cluster didn't."""
    means: Omitted[Sequence[str]] = ()
    """How its nodes were lost, if by a power cut or its stand-in: ``bmc``, ``pdu``, ``operator`` or ``isolation``."""
    stand_in: Omitted[bool] = False
    """Whether it is a site's own test that measured a test guest instead of an application."""
    notes: Omitted[Sequence[str]] = ()
    """What a site's own test didn't show of production guests, whatever its title promises."""
    without_fault: Omitted[bool] = False
    """Whether it is dirty, although it injected no fault and rejected nothing. It then says nothing about its fault."""
    content_checked: Omitted[bool] = False
    """Whether the test checked the data of each restored guest."""
    content_checks: Omitted[Sequence[str]] = ()
    """What those checks saw."""
    without_agent: Omitted[bool] = False
    """Whether it restored only VMs without a guest agent, whose data no check can read."""
    takeovers: Omitted[Sequence[AnyObject[TakeoverTurn]]] = ()
    forecasts: Omitted[Sequence[FaultForecast]] = ()

    @property
    def counts(self) -> bool:
        return self.verdict not in UNCOUNTED

    @property
    def is_accepted(self) -> bool:
        return self.verdict == "accepted"

    @property
    def heading(self) -> str:
        return self.title or self.id

    @property
    def warnings(self) -> list[Finding]:
        return [finding for finding in self.findings if not finding.counts]

    @property
    def cause(self) -> Finding | None:
        """The finding that gives it its verdict, and that caused the others."""
        for finding in self.findings:
            if finding.counts and finding.verdict == self.verdict:
                return finding
        return None

    def claims_of(self, *measures: str) -> list[Claim]:
        return [claim for claim in self.claims if claim.measure in measures]
