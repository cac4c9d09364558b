"""Time the boot of a restarted VM that has neither an agent nor a probe, by the first ARP packet that it sends."""

from __future__ import annotations

from typing import Final

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles import programs
from pytest_pveha.handles.backup.closed_network import connected_nics, port_of
from pytest_pveha.handles.waiting_program import WaitingProgram
from pytest_pveha.logbook.kinds import AuditLine, Seen
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.liveness import LivenessProbes
from pytest_pveha.staging.moves.restarts import PATIENCE
from pytest_pveha.terms.move_harm import AUDIT, UNHEARD

PROGRAM: Final = WaitingProgram("the program that waits for an ARP packet", programs.text("first_arp.py"))
LISTENS: Final = 3600.0
"""Seconds after which the program ends by itself. The VM's shutdown and migration count."""


def shows_its_boot(observer: Observer, sid: str, node: str, probes: LivenessProbes) -> bool:
    """Return whether we would see the VM come back from a restart, by these probes or by ARP. Raises SiteError.

    ARP doesn't stand in for an agent or a probe that has stopped responding, because that VM may be ill.
    """
    if probes.ways:
        return True
    guests = observer.site.guests
    return sid in guests.sids and guests[sid].shows_only_its_process and bool(_ports(observer, sid, node))


def _ports(observer: Observer, sid: str, node: str) -> list[str]:
    return [port_of(sid, nic) for nic in connected_nics(observer.site.copies.settings(sid, node) or {})]


class FirstArp:
    """Listens on the node on which the VM will start."""

    def __init__(self, observer: Observer, sid: str, node: str) -> None:
        self._observer, self._clock = observer, observer.site.clock
        self._sid, self._node = sid, observer.site.nodes[node]
        self._since = self._clock.now().mono
        self._name = f"pveha-arp-{sid}-{self._since}"

    def listen(self, present_node: str) -> bool:
        """Start the program before the VM is shut down, and return whether it runs."""
        with self._observer.tolerating(f"{self._sid} migrates live, because we wouldn't see it boot", SiteError):
            ports = _ports(self._observer, self._sid, present_node)
            PROGRAM.start(self._node, self._clock.deadline(READ), name=self._name, nics=ports, seconds=LISTENS)
            return True
        return False

    def wait(self) -> bool:
        """Wait for the packet, record its time, and return whether it came.

        Silence is only a warning, because a healthy VM may have nothing to send.
        """
        try:
            wait_until(Condition(f"{self._sid} sends an ARP packet", lambda _: self._ask()), PATIENCE, self._observer)
        except (NotMet, CantTell):
            unheard = UNHEARD(self._sid)
            AuditLine(AUDIT, "no", unheard.text, (unheard,)).write_to(self._observer.write)
            self._observer.tell("", unheard.text)
            return False
        return True

    def _ask(self) -> Answer:
        asked = self._clock.now().mono
        report = PROGRAM.report(self._node, self._clock.deadline(READ), name=self._name)
        if not report.values:
            return no("it has sent none")
        age, what = round(report.number("age") * SECOND), f"responds/{self._sid}"
        Seen(what, None, "no", self._since, self._since, "move").write_to(self._observer.write)
        Seen(what, "no", "yes", asked - age, self._clock.now().mono - age, "move").write_to(self._observer.write)
        return yes(f"it has the address {report.word('address')}")
