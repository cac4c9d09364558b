"""The incident that conditions are about: since when journals count, and when the fault was injected."""

from pytest_pveha.base.clock import SECOND, Clock

Moments = tuple[float, int]
"""``since`` and ``broken_at`` of an incident."""


class FaultTimes:
    """The latest fault. When a fault that was injected inside of another is over, the outer one is the incident."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.since = clock.now().utc / SECOND
        """When the incident began (epoch seconds): conditions read journals from here on."""
        self.broken_at = 0
        """When the fault was injected (mono ns)."""
        self.in_force = False
        """Whether anything is broken now."""
        self.coming: dict[str, str] = {}
        """The name of a fault that is permitted and not yet injected → the fault in words."""
        self.settles = 0.0
        """Seconds in which the site's corosync notices a lost node; read before each fault."""

    def begin(self) -> Moments:
        """A new incident begins now. Returns the one before it, for ``resume``."""
        before = self.since, self.broken_at
        self.since = self._clock.now().utc / SECOND
        return before

    def inject(self) -> int:
        """The fault is being injected now (mono ns, returned)."""
        self.broken_at = self._clock.now().mono
        return self.broken_at

    def resume(self, before: Moments) -> None:
        """The inner fault is over, and the outer one still in force."""
        self.since, self.broken_at = before
