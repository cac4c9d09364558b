"""Definitions of measures, and the table in which each measure registers itself."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import wraps
from typing import Any, Final, Protocol

from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.terms.finding import CODES, Code, Level, Premise
from pytest_pveha.terms.handle_arguments import takes_handles
from pytest_pveha.terms.signatures import signature

UNWATCHED: Final = "unwatched"
"""A claim's parameter that says why there is nothing to measure. Such a claim is listed and decides nothing."""


class HasSid(Protocol):
    """Anything with an HA service id and a tier of objectives, such as a guest."""

    @property
    def sid(self) -> str: ...

    @property
    def tier(self) -> str: ...


class HasName(Protocol):
    """Anything with a name, such as a node, an audit or a condition."""

    @property
    def name(self) -> str: ...


@dataclass(frozen=True, slots=True)
class Measure:
    """A measure that a suite test claims. The judge takes its value from the journal.

    Each guest is a subject of its own. Without guests ``subject`` is the only one.
    """

    measure: str = ""
    """Its name. ``Definition`` fills in this and the unit."""
    unit: str = ""
    guests: tuple[HasSid, ...] = ()
    params: dict[str, Any] = field(default_factory=dict)
    subject: str = "cluster"
    applies: bool = True
    """Whether its subject is in the inventory's scope. If not, nothing is claimed."""


MEASURES: Final[dict[str, Definition]] = {}
"""Every measure by its name in journals."""

MODULES: Final[dict[str, str]] = {}
"""Measure → the module that defines it."""


@dataclass(frozen=True, slots=True)
class Definition:
    """How a measure is judged, and the words for it in reports.

    As a decorator it registers the function that suites call, under that function's name.
    """

    judge: Callable[[TestFacts, str, Mapping[str, Any]], Measured]
    """Returns the value for one subject, by the claim's parameters. Raises Inconclusive if the journal lacks it."""
    unit: str
    above: str = ""
    """The headline of a value above its objective; see ``Code``. It may name ``{subject}``, ``{value}``,
    ``{objective}`` and the claim's parameters. One that names none of the first two follows the figures."""
    below: str = ""
    """The headline of a value below its objective, where that is a least one."""
    title: str = ""
    """The measure's name in reports, where the function's name doesn't say it."""
    remark: Callable[[TestFacts, Mapping[str, Any]], str] | None = None
    """Returns a remark for the reason, such as the kind of watchdog."""
    without_proxmox: bool = False
    """Whether it can be measured without Proxmox VE, from nodes, corosync, BMCs, processes and probes."""
    remedy: str = ""
    """What to do first if the objective is missed: a sentence for reports, without its full stop."""
    level: Level = "fail"
    """Whether a missed objective fails the test, or is a warning."""
    disproves: Premise = Premise.TESTED
    """What a missed objective disproves; see ``Code``."""

    def code(self, name: str, op: str = "") -> Code:
        """Return the code of a missed objective with that comparison. It has the measure's name."""
        headline = (self.below if op == "at_least" else self.above) or self.above or self.below
        return Code(name, headline, self.remedy, self.level, disproves=self.disproves)

    def __call__[**P](self, claimed: Callable[P, Measure]) -> Callable[P, Measure]:
        """Register the function as this measure. Return a wrapper that fills in the measure's name and unit."""
        name = claimed.__name__
        if name in MEASURES:
            raise ValueError(f"two measures have the name {name}")
        MEASURES[name] = self
        MODULES[name] = claimed.__module__
        CODES.append(self.code(name))
        first_parameter_is_guests = list(signature(claimed).parameters)[:1] == ["guests"]

        @wraps(claimed)
        def named(*args: Any, **kwargs: Any) -> Measure:
            if first_parameter_is_guests and args and hasattr(args[0], "sid"):  # a single guest becomes a list
                args = ([args[0]], *args[1:])
            return replace(claimed(*args, **kwargs), measure=name, unit=self.unit)

        return takes_handles(named)


def names(things: Iterable[HasName]) -> list[str]:
    """Return their sorted names, for a claim's parameters."""
    return sorted(thing.name for thing in things)
