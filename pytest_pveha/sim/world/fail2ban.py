"""fail2ban's jail sshd in the mode ``aggressive``, with the limits that ProxMenux installs.

That mode counts each connection that ends without a login (fail2ban 1.0.2, filter.d/sshd.conf).
A ban outlasts a reboot.
"""

from pytest_pveha.base.clock import SECOND
lazy from pytest_pveha.sim.world.core import Core

_MAX_RETRY = 2
_FIND_TIME = 3600 * SECOND
_BAN_TIME = 9 * 3600 * SECOND


class Fail2ban:
    """The jails of all nodes. Their only client is the test machine."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self._failures: dict[str, list[int]] = {}
        self._banned_until: dict[str, int] = {}

    def count(self, node: str) -> None:
        """Count a connection to the node that ended without a login."""
        now = self._world.timeline.now
        recent = [moment for moment in self._failures.get(node, ()) if moment > now - _FIND_TIME]
        self._failures[node] = [*recent, now]
        if len(self._failures[node]) >= _MAX_RETRY and not self.bans(node):
            self._banned_until[node] = now + _BAN_TIME
            self._world.truth("banned", {"node": node})

    def bans(self, node: str) -> bool:
        """Return whether the node rejects the client's SSH connections now."""
        return node in self._banned_until and self._world.timeline.now < self._banned_until[node]
