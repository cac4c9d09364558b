"""The past of a run that another process heals. People may have worked on the site for days since."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_pveha.terms.tasks import PveTask


@dataclass(frozen=True, slots=True)
class HealedRun:
    """From when on a task may be a colleague's work that must stay. All times are epoch seconds."""

    found_at: float
    """When the run found the site."""
    faults_began: float
    """When the faults of its last test began. They may have undone any earlier migration."""
    requested_at: Mapping[str, float] = field(default_factory=dict)
    """Guest → when a test last asked HA to start, stop or disable it."""
    tasks: dict[str, list[PveTask]] = field(default_factory=dict)
    """Node → its tasks since the run found the site, once they have been read."""
