"""End a cut if a node behind it gives itself quorum. Only that node's own corosync shows it."""

from collections.abc import Iterator
from contextlib import contextmanager

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HarmSeen, SiteError
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.life import CONNECT_TIMEOUT
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.quorum import GLANCE
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.terms.finding import Premise, carrying, define
from pytest_pveha.terms.placement import seen_name

QUORATE_ALONE = define(
    "isolated-node-quorate",
    "{subject} was quorate although it was cut off, so it could start guests that run on other nodes",
    "Remove the unit or cron job on {subject} that runs “pvecm expected”, and check the votes in corosync.conf",
    ends_test=True,
    disproves=Premise.FENCING,
)

EVERY = 3 * SECOND
"""Nanoseconds between two questions to a node."""


@contextmanager
def without_quorum(observer: Observer, minority: Nodes, *, is_witnessed: bool = False) -> Iterator[None]:
    """While open, a look at the site raises HarmSeen if one of these nodes is quorate without the others.

    Args:
        is_witnessed: the test times their quorum itself. A node is then asked only once it seems to have regained it.
    """
    guards = [QuorumGuard(observer, node, len(minority), is_witnessed=is_witnessed) for node in minority]
    for guard in guards:
        observer.add_listener(guard, first=True)
    try:
        yield
    finally:
        for guard in guards:
            observer.remove_listener(guard)


class QuorumGuard:
    """Watches one node of a minority of that size."""

    def __init__(self, observer: Observer, node: Node, size: int, *, is_witnessed: bool = False) -> None:
        self._observer = observer
        self._node = node
        self._size = size
        """How many nodes are cut off together. A node that counts more has rejoined the others."""
        self._is_witnessed = is_witnessed
        """Whether the test polls the node's quorum itself, so that we needn't ask until it has regained it."""
        self._due = 0
        """When to ask the node again (mono ns)."""
        self._has_lost_quorum = False
        self._was_quorate = False
        """Whether its last answer was that it is quorate without the others."""

    def __call__(self, view: View) -> None:
        """Raise HarmSeen if the cut-off node says twice in a row that it is quorate without the other nodes.

        A single answer may mix an old membership with a new one.
        """
        if not self._was_quorate and not self._is_due():
            return
        votes = self._votes()
        self._due = self._observer.site.clock.now().mono + EVERY
        # No harm if it counts more nodes than were cut off with it (``_size``), or still has the quorum device's vote,
        # which stays until that connection has timed out.
        if votes is None or not votes.quorate or votes.nodes > self._size or votes.device:
            self._was_quorate = False
            return
        if self._was_quorate:
            finding = QUORATE_ALONE(self._node.name, f"it has {votes.total} of {votes.expected} expected votes")
            raise carrying(HarmSeen(finding.text), finding)
        self._was_quorate = True

    def _is_due(self) -> bool:
        """Whether to ask the node now. If the test polls it too, ask only once it has lost and regained quorum."""
        if self._is_witnessed:
            seen = self._observer.last(seen_name("quorate", node=self._node.name))
            self._has_lost_quorum |= seen == "no"
            if not self._has_lost_quorum or seen != "yes":
                return False
        return self._observer.site.clock.now().mono >= self._due

    def _votes(self) -> corosync.Quorum | None:
        """Return the node's own quorum state; None if it is silent. Probe first: SSH to a dead node would delay us."""
        clock = self._observer.site.clock
        if not responding(clock, self._node, CONNECT_TIMEOUT):
            return None
        try:
            return corosync.quorum(self._node, clock.deadline(GLANCE))
        except SiteError:
            return None
