"""Find reboots from inside and failed disk requests of all VMs during a test, by QEMU's counters."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.vm_counts import Counts
from pytest_pveha.observe.answer import Answer, no
from pytest_pveha.observe.observer import READ, Observer

SLACK = 2
"""Seconds by which the age of a QEMU may be too low: it is counted in whole seconds, by its node's clock."""


class VmCounters:
    """Compares the counters with those at its creation."""

    def __init__(self, observer: Observer, watched: Iterable[str] = ()) -> None:
        """Read the counters. Guests in ``watched`` are listed as not proven if theirs can't be compared."""
        self._observer = observer
        self._watched = tuple(watched) if observer.site.cluster.proxmox else ()
        self._before = {sid: (node, counts) for sid, node, counts in self._read()}
        self._since = observer.site.clock.now().mono
        self._failed: dict[str, Answer] = {}

    def failed(self) -> dict[str, Answer]:
        """Return the VMs whose disk requests have failed during the test, as far as this and earlier calls saw.

        The counts are lost when a QEMU process ends, so call this before guests move.
        """
        for sid, node, counts, before in self._compared():
            if before is not None and before.failed is None:
                continue
            if (failed := (counts.failed or 0) - ((before and before.failed) or 0)) > 0:
                self._failed[sid] = no(f"{failed} requests to its disks have failed on {node}")
        return dict(self._failed)

    def stop(self) -> None:
        """Write which VMs have rebooted from inside, and whose failed disk requests are unknown."""
        now = self._observer.site.clock.now().mono
        compared = list(self._compared())
        known = {
            sid
            for sid, _, counts, before in compared
            if counts.failed is not None and (before is None or before.failed is not None)
        }
        if unknown := sorted({sid for sid in self._watched if sid.startswith("vm:")} - known):
            saw = f"not observed: QEMU didn't report them for {', '.join(unknown)}"
            line = {"condition": "no disk request of a VM fails", "within": 0.0, "low": None, "high": None}
            self._observer.write("expect", {**line, "outcome": "not_there", "saw": saw})
        for sid, _, counts, before in compared:
            if before is not None and counts.page_faults is not None and counts.page_faults < (before.page_faults or 0):
                what = {"what": f"reboots/{sid}", "old": None, "new": "rebooted", "low": self._since, "high": now}
                self._observer.write("seen", {**what, "source": "balloon driver"})

    def _compared(self) -> Iterator[tuple[str, str, Counts, Counts | None]]:
        """Yield each VM, its node, its counts, and the earlier counts of the same QEMU; None if the QEMU is new."""
        passed = (self._observer.site.clock.now().mono - self._since) / SECOND
        for sid, node, counts in self._read():
            if counts.age < passed - SLACK:
                yield sid, node, counts, None
            elif sid in self._before and self._before[sid][0] == node:
                yield sid, node, counts, self._before[sid][1]

    def _read(self) -> Iterator[tuple[str, str, Counts]]:
        """Yield the VMs of all nodes that answer. Nodes that were last seen offline aren't asked."""
        site = self._observer.site
        for name in site.nodes.names if site.cluster.proxmox else ():
            if self._observer.last(f"membership/{name}") != "offline":
                with suppress(SiteError):
                    for sid, counts in site.cluster.vm_counts(name, site.clock.deadline(READ)).items():
                        yield sid, name, counts
