"""Ask the QEMU of every VM during a test: whether it is paused, rebooted from inside, or has failed disk requests.

A task of its own asks the nodes, so that no wait of the test takes longer.
"""

import threading
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.vm_counts import Counts
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer, note_unobserved
from pytest_pveha.observe.watchers.registry import Watchers, watcher
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId

EVERY = 30
"""Seconds between two readings. Each makes a node ask all its QEMUs, as pvestatd does every ten seconds."""

SLACK = 2
"""Seconds by which the age of a QEMU may be too low: it is counted in whole seconds, by its node's clock."""

HALTED = ("paused", "io-error", "internal-error", "guest-panicked")
"""States in which a QEMU runs no processor, and that no guest chooses (QEMU, qapi/run-state.json)."""

REQUESTS_FAILED: Final = define(
    "disk-requests-failed",
    "{count} disk requests of {subject} failed on {node}",
    "Check the paths from {node} to the storage. If the guest is yours, also check its file systems",
)


@dataclass(slots=True)
class _Qemu:
    """What is known of one QEMU process."""

    failed_before: int | None
    """Failed disk requests before the test; None if that is unknown."""
    read_at: int
    """When it was last read (mono ns)."""
    age: int = 0
    page_faults: int = 0
    halted: str = ""


class VmCounters:
    """Asks from its creation to ``stop``."""

    def __init__(self, observer: Observer, watched: Iterable[str] = ()) -> None:
        """Read the counters. Guests in ``watched`` are listed as not proven if theirs can't be compared."""
        self._observer = observer
        self._clock = observer.site.clock
        self._watched = tuple(watched) if observer.site.cluster.proxmox else ()
        self._since = self._clock.now().mono
        self._qemus: dict[tuple[str, str], _Qemu] = {}
        """VM and node → the last counters of its QEMU process there."""
        self._failed: dict[str, Finding] = {}
        """VM → the finding that its disk requests have failed during the test."""
        self._counted: set[str] = set()
        """VMs whose failed requests could be compared at the last reading."""
        self._lock = threading.Lock()
        self._over = False
        self._read()
        self._task = self._clock.spawn("vm-counters", self._loop)

    def failed(self) -> list[Finding]:
        """Return a finding for each VM whose disk requests have failed during the test.

        The counts are lost when a QEMU process ends, so call this before guests move.
        """
        self._read()
        with self._lock:
            return list(self._failed.values())

    def stop(self) -> None:
        """Ask a last time, and write whose failed disk requests are unknown."""
        self._over = True
        self._task.wake()
        self._task.join()
        self._counted.clear()
        self._read()
        if unknown := sorted({sid for sid in self._watched if GuestId.of(sid).is_vm} - self._counted):
            why = f"QEMU didn't report them for {', '.join(unknown)}"
            note_unobserved(self._observer, "no disk request of a VM fails", why)

    def _loop(self) -> None:
        while not self._over:
            self._clock.sleep(EVERY)
            if not self._over:
                self._read()

    def _read(self) -> None:
        """Read the VMs of all nodes that answer. Nodes that were last seen offline aren't asked."""
        site = self._observer.site
        for name in site.nodes.names if site.cluster.proxmox else ():
            if self._observer.last(f"membership/{name}") != "offline":
                with suppress(SiteError):
                    asked = self._clock.now().mono
                    vms = site.cluster.vm_counts(name)
                    with self._lock:
                        for sid, counts in vms.items():
                            self._note(sid, name, counts, asked)

    def _note(self, sid: str, node: str, counts: Counts, asked: int) -> None:
        """Compare a VM's counters with its last ones, and record failed requests, a reboot inside the VM, or a halt."""
        now = self._clock.now().mono
        qemu = self._qemus.get((sid, node))
        if qemu is None:
            qemu = self._first_seen(counts, asked)
        elif qemu.read_at > asked:  # the other thread has a newer answer
            return
        elif counts.age < qemu.age + (asked - qemu.read_at) / SECOND - SLACK:  # too young to be the same process
            qemu = _Qemu(failed_before=0, read_at=asked)
        self._qemus[sid, node] = qemu
        if counts.failed is not None and qemu.failed_before is not None:
            self._counted.add(sid)
            if (failed := counts.failed - qemu.failed_before) > 0:
                self._failed[sid] = REQUESTS_FAILED(sid, count=failed, node=node)
        if counts.page_faults is not None:
            if counts.page_faults < qemu.page_faults:  # the guest's kernel counts from 0 after a reboot
                self._write(f"reboots/{sid}", "rebooted", qemu.read_at, now, "balloon driver")
            qemu.page_faults = counts.page_faults
        if counts.state in HALTED and counts.state != qemu.halted:
            self._write(f"halts/{sid}", counts.state, qemu.read_at, now, "QEMU")
        qemu.read_at, qemu.age, qemu.halted = now, counts.age, counts.state

    def _first_seen(self, counts: Counts, asked: int) -> _Qemu:
        """Return the baseline of a new QEMU. If it is older than the test, its failures and halt aren't the test's."""
        if counts.age < (asked - self._since) / SECOND - SLACK:
            return _Qemu(failed_before=0, read_at=asked)
        return _Qemu(counts.failed, read_at=asked, halted=counts.state if counts.state in HALTED else "")

    def _write(self, what: str, new: str, low: int, high: int, source: str) -> None:
        Seen(what, None, new, low, high, source).write_to(self._observer.write)


@watcher
def vm_counters(watchers: Watchers) -> VmCounters:
    """Write ``halts/SID`` and ``reboots/SID``."""
    return VmCounters(watchers.observer, watchers.running)
