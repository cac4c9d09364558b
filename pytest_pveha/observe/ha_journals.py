"""Search the systemd journals of HA's daemons: the CRM's for fences, and the LRM's for failed starts and moves."""

import re

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.witness import WITNESS_TIMEOUT
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import TYPES, starts_or_moves

REREAD = 30 * SECOND
"""Nanoseconds after which a journal is read again for why a guest does not start. The LRM tries every ten seconds."""

CLOCK_TOLERANCE = 5.0
"""Seconds a node's clock may differ from ours. Beyond that a line that is missing in its journal proves nothing."""

_TASK_ENDED = re.compile(rf"end task UPID:[^ ]*:(?:{'|'.join(filter(starts_or_moves, TYPES))}):(\d+):[^ ]*: (.*)$")
"""The end of a start or a move in the LRM's journal (wording: pve-common RESTEnvironment.pm, recorded on PVE 9.1.9; on
9.2 a move that failed ends with ``migration aborted``)."""


def find_in_journals(observer: Observer, nodes: Nodes, text: str) -> Answer:
    """Say whether any of these nodes' CRMs has logged the text since the present fault began.

    Without a match, the answer is "can't tell" if a journal is unreadable or its node's clock is wrong. Offline nodes
    are read last and with a short timeout, because the run observes nothing else while waiting for a dead node.
    """
    problems = []
    offline = {node.name for node in nodes if observer.last(f"membership/{node.name}") == "offline"}
    for node in sorted(nodes, key=lambda node: node.name in offline):
        timeout = WITNESS_TIMEOUT if node.name in offline else READ
        deadline = observer.site.clock.deadline(timeout)
        try:
            for line in node.journal(observer.incident.since, ("pve-ha-crm",), deadline):
                if text in line.text:
                    return yes(f"{node.name}: {text}")
            clock = node.clock_offset()
        except SiteError as error:
            problems.append(str(error))
            continue
        if abs(clock.offset) - clock.error > CLOCK_TOLERANCE:
            problems.append(
                f"the clock of {node.name} is {clock.offset:+.0f} s off ours, so its journal was not read where it "
                f"should be"
            )
    if problems:
        return cant_tell("; ".join(problems))
    return no(f"no journal says {text!r}")


class HaRefusals:
    """Finds in the LRM's journal why guests don't start or move."""

    def __init__(self) -> None:
        self._read_at: dict[str, int] = {}
        self._last_status_by_vmid: dict[str, str] = {}

    def of(self, observer: Observer, node: Node, sids: list[str]) -> str:
        """Return a clause with the errors of the LRM's last tasks for these guests; empty if no error is known."""
        try:
            self._refresh(observer, node)
        except SiteError:
            return ""
        errors = []
        for sid in sids:
            status = self._last_status_by_vmid.get(GuestId.of(sid).number, "OK")
            if status != "OK" and status not in errors:
                errors.append(status)
        if not errors:
            return ""
        return f", where its last task ended with “{', '.join(errors)}”"

    def _refresh(self, observer: Observer, node: Node) -> None:
        """Read the results of starts and moves from the node's LRM journal, at most once in ``REREAD``."""
        now = observer.site.clock.now().mono
        if node.name in self._read_at and now - self._read_at[node.name] < REREAD:
            return
        self._read_at[node.name] = now
        for line in node.journal(observer.incident.since, ("pve-ha-lrm",)):
            match = _TASK_ENDED.search(line.text)
            if match:
                vmid, status = match.groups()
                self._last_status_by_vmid[vmid] = status
