"""The ends of guests that the nodes' journals tell of. They show processes that lived between two process tables."""

import re
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.audits import Scene
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import seen_name

_ENDS = {
    "qmeventd": ("vm", re.compile(r"Starting cleanup for (\d+)")),
    "systemd": ("ct", re.compile(r"pve-container@(\d+)\.service: (?:Deactivated successfully|Main process exited).*")),
}
"""Program → the line that it writes whenever a guest's process has ended (qemu-server, CLI/qm.pm, cleanup)."""

LATE = 5 * SECOND
"""Nanoseconds that ``qm`` may need to start and write that line."""


def note_guest_ends(scene: Scene) -> None:
    """Record each end of a guest's process that a node logged. The audit ``bad_news`` reports unreadable journals."""
    observer = scene.observer
    now = observer.site.clock.now()
    for node in observer.site.nodes:
        with suppress(SiteError):
            for line in scene.journal(node):
                kind, pattern = _ENDS.get(line.unit, ("", None))
                if pattern is not None and (match := pattern.fullmatch(line.text)):
                    logged_at = now.mono + round(line.at * SECOND) - now.utc
                    what = seen_name("ended", str(GuestId(kind, match[1])), node.name)
                    Seen(what, None, "ended", logged_at - LATE, logged_at, "journal").write_to(observer.write)
