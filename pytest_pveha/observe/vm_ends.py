"""The ends of VMs that the nodes' journals tell of. They show processes that lived between two process tables."""

from __future__ import annotations

import re
from contextlib import suppress

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.observe.audits import Scene

_CLEANUP = re.compile(r"Starting cleanup for (\d+)")
"""Written whenever a QEMU has ended, for whatever reason (qemu-server, CLI/qm.pm, cleanup)."""

LATE = 5 * SECOND
"""Nanoseconds that ``qm`` may need to start and write that line."""


def note_vm_ends(scene: Scene) -> None:
    """Write each end. A journal that can't be read is left to the audit ``bad_news``."""
    observer = scene.observer
    now = observer.site.clock.now()
    for node in observer.site.nodes:
        with suppress(SiteError):
            for line in scene.journal(node):
                if line.unit == "qmeventd" and (match := _CLEANUP.fullmatch(line.text)):
                    at = now.mono + round(line.at * SECOND) - now.utc
                    what = {"what": f"ended/vm:{match[1]}@{node.name}", "old": None, "new": "ended"}
                    observer.write("seen", {**what, "low": at - LATE, "high": at, "source": "journal"})
