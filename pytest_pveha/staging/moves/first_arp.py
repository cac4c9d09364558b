"""Hear by its first ARP packet that a VM which we have shut down is up again, if nothing else shows that."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pytest_pveha.base.clock import READ, Deadline
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles import programs
from pytest_pveha.handles.backup.closed_network import connected_nics, port_of
from pytest_pveha.handles.waiting_program import WaitingProgram
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.liveness import LivenessProbes
from pytest_pveha.staging.moves.open_offers import keep_open, new_line, running_again, settle
from pytest_pveha.staging.moves.restarts import OVERDUE, PATIENCE
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.move_harm import UNHEARD

PROGRAM: Final = WaitingProgram("the program that waits for an ARP packet", programs.joined("first_arp.py"))
LISTENS: Final = 3600.0
"""Seconds after which the program ends by itself. The VM's shutdown and migration count."""


def shows_its_boot(observer: Observer, sid: str, node: str, probes: LivenessProbes) -> bool:
    """Return whether we may see the VM come back from a restart, by these probes or by its ports. Raises SiteError.

    Ports don't stand in for an agent or a probe that has stopped responding, because that VM may be ill.
    """
    if probes.ways:
        return True
    guests = observer.site.guests
    return sid in guests.sids and guests[sid].shows_only_its_process and bool(_ports(observer, sid, node))


def _ports(observer: Observer, sid: str, node: str) -> list[str]:
    return [port_of(sid, nic) for nic in connected_nics(observer.site.copies.settings(sid, node) or {})]


class FirstArp:
    """Listens on the node on which the VM will start, or runs.

    Args:
        name: that of a program which listens already.
    """

    def __init__(self, observer: Observer, sid: str, node: str, name: str = "") -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._sid = sid
        self._node = observer.site.nodes[node]
        self._name = name or f"pveha-arp-{sid}-{self._clock.now().mono}"

    def listen(self) -> bool:
        """Start the program, record that we wait for the VM, and return whether the program runs."""
        with self._observer.tolerating(f"we can't listen for the boot of {self._sid}", SiteError):
            ports = _ports(self._observer, self._sid, self._node.name)
            PROGRAM.start(self._node, self._clock.deadline(READ), name=self._name, nics=ports, seconds=LISTENS)
            line = self._observer.open_offers.get(self._sid) or new_line(self._observer, self._sid)
            keep_open(self._observer, replace(line, listener=(self._node.name, self._name)))
            return True
        return False

    def wait(self, patience: float) -> None:
        """Wait for the packet. Silence is only a warning, because a healthy VM may have nothing to send."""
        try:
            wait_until(Condition(f"{self._sid} sends an ARP packet", lambda _: self.ask()), patience, self._observer)
        except NotMet, CantTell:
            settle(self._observer, self._sid, UNHEARD(self._sid))
        else:
            settle(self._observer, self._sid)

    def ask(self) -> Answer:
        """Return whether the packet has come. Raises SiteError, also if the program has ended."""
        report = PROGRAM.report(self._node, self._clock.deadline(READ), name=self._name)
        if not report.values:
            return no("it has sent none")
        return yes(f"it has the address {report.word('address')}")


def before_shutdown(observer: Observer, sid: str, node: str, probes: LivenessProbes) -> None:
    """Record that we must hear the VM after its next start, if nothing else would show its boot."""
    if probes.ways or not GuestId.of(sid).is_vm or sid in observer.open_offers:
        return
    with observer.tolerating(f"we won't listen for the boot of {sid}", SiteError):
        if _ports(observer, sid, node):
            keep_open(observer, new_line(observer, sid))


def before_start(observer: Observer, sids: Iterable[str]) -> None:
    """Listen for those of these guests that we must hear, because a VM may be quiet after its first packets."""
    cluster = observer.site.cluster
    for sid in sorted(_awaited(observer).intersection(sids)):
        with observer.tolerating(f"we listen for {sid} after its start", SiteError):
            row = cluster.guests().get(sid)
            if row is not None and cluster.guest_status(sid, row.node) == "stopped":
                FirstArp(observer, sid, row.node).listen()


def hear_restarted(observer: Observer) -> None:
    """Wait for a packet of each VM that runs again and wasn't heard yet. Name those that stay silent."""
    listeners = []
    for sid in sorted(_awaited(observer)):
        with observer.tolerating(f"we can't listen for {sid} yet", SiteError):
            if listener := _listener(observer, sid):
                listeners.append(listener)
    for first_arp, given_up in listeners:
        first_arp.wait(max(given_up.remaining(), OVERDUE))


def _awaited(observer: Observer) -> set[str]:
    return {sid for sid, line in observer.open_offers.items() if line.offered is None}


def _listener(observer: Observer, sid: str) -> tuple[FirstArp, Deadline] | None:
    """Return the program to ask about a VM that runs again, and until when. Raises SiteError.

    If the first program has ended or is on another node, a new one waits for any later packet.
    """
    line = observer.open_offers[sid]
    clock = observer.site.clock
    running = running_again(observer, line)
    if running is None:
        return None
    node, uptime = running
    if line.listener is not None and line.listener[0] in observer.site.nodes.names:
        former_node, name = line.listener
        former = FirstArp(observer, sid, former_node, name)
        with observer.tolerating(f"we listen for {sid} anew", SiteError):
            if former.ask().verdict == "yes":
                settle(observer, sid)
                return None
            if former_node == node:
                return former, clock.deadline(max(PATIENCE - uptime, 0.0))
    first_arp = FirstArp(observer, sid, node)
    return (first_arp, clock.deadline(PATIENCE)) if first_arp.listen() else None
