"""The ends of guests that the nodes' journals tell of. They show processes that lived between two process tables."""

from __future__ import annotations

import re
from contextlib import suppress

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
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
    """Write each end. A journal that can't be read is left to the audit ``bad_news``."""
    observer = scene.observer
    now = observer.site.clock.now()
    for node in observer.site.nodes:
        with suppress(SiteError):
            for line in scene.journal(node):
                kind, words = _ENDS.get(line.unit, ("", None))
                if words is not None and (match := words.fullmatch(line.text)):
                    at = now.mono + round(line.at * SECOND) - now.utc
                    what = seen_name("ended", str(GuestId(kind, match[1])), node.name)
                    Seen(what, None, "ended", at - LATE, at, "journal").write_to(observer.write)
