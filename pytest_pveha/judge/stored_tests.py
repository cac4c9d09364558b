"""The tests in verdict.json, with their claims, phases and forecasts. ``stored_verdict.py`` has the rest."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Final, Literal, get_args

from pytest_pveha.judge.measured import Comparison
from pytest_pveha.logbook.json_models import AnyObject, Later, Omitted, Published, Shape, Unwritten, model
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.terms import durations
from pytest_pveha.terms.figures import error_bounds, quantity, span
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
_OPERATORS: Final = {"at_most": "at most ", "at_least": "at least ", "": ""}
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
        return self._figure()

    @property
    def objective_text(self) -> str:
        return self._objective()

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
        return self._direction == "at_least"

    @property
    def at_worst(self) -> float:
        return float("inf") if self.high is None else self.high

    def may_miss(self, limit: float) -> bool:
        """Return whether any part of the measured interval lies beyond the limit."""
        if self.is_minimum:
            return self.low is None or self.low < limit
        return self.at_worst > limit

    @property
    def _direction(self) -> str:
        """``at_most`` or ``at_least``, whichever the objective demands; empty if that is unknown.

        verdict.json may lack it, but an accepted or rejected interval nearly always implies it.
        """
        low = self.low
        high = self.high
        limit = self.objective
        if self.op == "none":  # that means at most 0
            return "at_most"
        if self.op:
            return self.op if self.op in _OPERATORS else ""
        if limit is None or low is None or self.verdict not in {"accepted", "rejected"}:
            return ""
        if self.verdict == "accepted":
            fits_at_most = high is not None and high <= limit
            fits_at_least = low >= limit
        else:
            fits_at_most = low > limit
            fits_at_least = high is not None and high < limit
        if fits_at_most == fits_at_least:
            return ""
        return "at_most" if fits_at_most else "at_least"

    @property
    def strain(self) -> tuple[int, float]:
        """A key that sorts the worst claim last.

        The verdict decides first, and then the value's share of its objective, or its shortfall if the objective is a
        minimum. A missing value is worst.
        """
        rank = {"accepted": 0, "rejected": 2}.get(self.verdict, 1)
        low = self.low
        high = self.high
        limit = self.objective
        if low is None or (high is None and self.verdict != "accepted"):
            return rank, float("inf")
        if self._direction == "at_least":
            return rank, (limit or 0.0) - low
        worst_value = low if high is None else high
        return rank, worst_value / limit if limit else worst_value

    def _figure(self, *, exact: bool = False) -> str:
        """Return the measured value: ``2 min 37 s``, ``more than 10 min``, ``0 to 2``, or ``unknown``."""
        value = self.value
        low = self.low
        high = self.high
        unit = self.unit
        limit = self.objective
        if not exact and low is not None and high is not None and self._is_wide:
            return durations.between(low, high)
        if value is not None:
            # a value that missed its objective must not be rounded to it
            would_look_equal = (
                self.verdict != "accepted" and limit is not None and quantity(value, unit) == quantity(limit, unit)
            )
            return quantity(value, unit, exact=exact or would_look_equal)
        if low is None:
            return "unknown"
        if high is None:
            return f"{'more than' if self.censored else 'at least'} {quantity(low, unit, exact=exact)}"
        return span(low, high, unit, exact=exact)

    @property
    def _is_wide(self) -> bool:
        """Whether the value is only a point between distant bounds. A value of 0 means that no outage was seen."""
        if self.unit != "s" or not self.value or self.low is None or self.high is None:
            return False
        return durations.is_wide(self.low, self.high)

    @property
    def error(self) -> str:
        """The error bounds: ``± 0.3 s``, ``0.0 s to 1.0 s``; empty if the value is exact, unknown or a range."""
        if self._is_wide:
            return ""
        return error_bounds(self.value, self.low, self.high, self.unit)

    def _objective(self, *, exact: bool = False) -> str:
        """Return the objective: ``at most 5 min``, ``none``, ``not set``."""
        limit = self.objective
        unit = self.unit
        if self.op == "none":
            return "none"
        if limit is None:
            return "not set"
        text = durations.limit(limit) if unit == "s" and not exact else f"{limit:g} {unit}".removesuffix(" count")
        return f"{_OPERATORS[self._direction]}{text}"

    def statement(self, *, exact: bool = False) -> str:
        """Return value, error bounds and objective: ``2 min 17 s (± 1.1 s), objective at most 4 min``.

        With ``exact``, durations stay in seconds, which programs read in JUnit.
        """
        limit = "none allowed" if self.op == "none" else f"objective {self._objective(exact=exact)}"
        bounds = error_bounds(self.value, self.low, self.high, self.unit, exact=True) if exact else self.error
        return f"{self._figure(exact=exact)}{f' ({bounds})' if bounds else ''}, {limit}"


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
    scenario: Omitted[str] = ""
    """What its mark ``scenario`` names, such as ``watchdog/killed``."""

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
