"""The line that describes the site before a test's first fault."""

from collections.abc import Mapping, Sequence
from dataclasses import field

from pytest_pveha.logbook.json_models import Omitted, Shape, model
from pytest_pveha.logbook.kinds.base import LineData


@model
class SceneGuest(Shape):
    """A guest before the first fault, with its objectives in seconds."""

    was: str = ""
    """Its ``Placement``."""
    ha: bool = False
    rto: float | None = None
    stall: float | None = None
    """How long its writes may stall; None on a site without Ceph."""


@model
class SceneCanary(Shape):
    """A canary's objectives in seconds."""

    stall: float | None = None
    rpo: float | None = None
    ceph: Omitted[bool | None] = None
    """Whether a disk of it may lie on Ceph."""


@model
class SceneService(Shape):
    """A service that its members provide while ``needs`` of them run, with its objective in seconds."""

    members: Sequence[str] = ()
    needs: int = 0
    rto: float | None = None


@model
class SceneLine(LineData):
    """The site right before the test's first fault, for the rules of every test."""

    KIND = "scene"

    nodes: Sequence[str] = ()
    guests: Mapping[str, SceneGuest] = field(default_factory=dict)
    canaries: Mapping[str, SceneCanary] = field(default_factory=dict)
    slowdown: float | None = None
    slowdown_is_default: Omitted[bool | None] = None
    settle: float | None = None
    audits: Sequence[str] = ()
    services: Omitted[Mapping[str, SceneService] | None] = None
    """By the subject of their probes, ``service:NAME``."""

    def guest(self, sid: str) -> SceneGuest:
        """Return what is known about the guest, which may be nothing."""
        return self.guests.get(sid) or SceneGuest()

    def canary(self, sid: str) -> SceneCanary:
        """Return the canary's objectives; another guest has none."""
        return self.canaries.get(sid) or SceneCanary()
