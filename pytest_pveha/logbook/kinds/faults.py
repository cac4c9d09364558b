"""Lines about one fault, from its plan to its close."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from pytest_pveha.logbook.json_models import Omitted, Shape, model
from pytest_pveha.logbook.kinds.base import LineData


@model
class FaultLine(LineData):
    """A line about the fault with this id."""

    CONTROL = True

    fault: str = ""


@model
class AlertTarget(Shape):
    """Which alerts are about a fault, on a site that checks its alerts."""

    subjects: Sequence[str] = ()
    """An alert that names one of these counts."""
    nodes: Sequence[str] = ()
    """One that names one of these counts if it also has the ``topic``; see ``terms.alerts``."""
    topic: str = ""
    alerts: Sequence[str] = ()
    """The names of the only alerts that count, if the inventory has them."""
    needed: bool = True
    lasts: float | None = None
    """Seconds after which the site may have undone the fault by itself."""


@model
class AboutFault(Shape):
    """What the judge needs to know about a fault; ``judge.records.FaultRecord`` explains the fields."""

    proves: str = ""
    of: Sequence[str] = ()
    down: Omitted[Sequence[str] | None] = None
    hung: Sequence[str] = ()
    bites_when_seen: bool = False
    ends_feeding: bool = False
    restores: str | None = None
    means: Omitted[str] = ""
    alert: Omitted[AlertTarget | None] = None
    background: Omitted[bool] = False


@model
class FaultPlan(FaultLine):
    """A fault is about to be injected. The line suffices to heal it."""

    KIND = "fault.plan"

    type: str = ""
    params: Mapping[str, Any] = field(default_factory=dict)
    undo: Mapping[str, Any] = field(default_factory=dict)
    """``by_hand`` has what a person types."""
    trial: bool = False
    """Whether this is the short cut before the real one."""
    unattended: bool = False
    """Whether the nodes undo it themselves."""
    package: Omitted[str] = ""
    about: Omitted[AboutFault | None] = None
    boots: Omitted[Mapping[str, float] | None] = None
    """Seconds that the nodes it may take down need to boot, as far as that is known."""
    left_down: Omitted[Sequence[str] | None] = None
    """The guests that stay down until it is healed, with the consent's leave."""


@model
class FaultArm(FaultLine):
    """These nodes undo the fault themselves after so many seconds."""

    KIND = "fault.arm"

    nodes: Sequence[str] = ()
    seconds: float | None = None
    outlives_reboot: bool = False


@model
class FaultInject(FaultLine):
    """The fault was injected between these moments."""

    KIND = "fault.inject"

    before: int | None = None
    after: int | None = None


@model
class FaultEffect(FaultLine):
    """Whether the fault took effect, and between which moments."""

    KIND = "fault.effect"

    answer: str = ""
    saw: str = ""
    low: int | None = None
    high: int | None = None


@model
class FaultHeal(FaultLine):
    """The fault's undo begins."""

    KIND = "fault.heal"


@model
class FaultHealed(FaultLine):
    """Whether the undo was observed."""

    KIND = "fault.healed"

    answer: str = ""
    saw: str = ""


@model
class FaultFired(FaultLine):
    """Nodes undid the fault by themselves between these moments; None if a moment is unknown."""

    KIND = "fault.fired"

    nodes: Sequence[str] = ()
    low: int | None = None
    high: int | None = None


@model
class FaultClose(FaultLine):
    """The fault is healed, not_healed or not_injected."""

    KIND = "fault.close"

    outcome: str = ""


SWITCHED_POWER: Final = frozenset({"bmc", "fence-agent", "pdu", "bmc+pdu"})
"""The ``means`` of faults that stay open while their nodes boot. A dead-man that acts meanwhile only repeats us."""
