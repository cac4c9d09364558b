"""Who was a member of the cluster and had quorum, and when, as the journals show it."""

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import inf

from pytest_pveha.incident.boots import AT, SLACK, Bounds, LogEvent, NodeLogs, around, between
from pytest_pveha.terms.ha_timers import RECOVERED, ROUND

NOTICED = 60.0
"""The most seconds that corosync takes to drop a node, if no line has its timeout: the default for 32 nodes is 50."""
DECISIONS = ("recovered", "kept", "no-node")
"""What HA does with a fenced node's guest. The groups are the guest and that node."""


@dataclass(slots=True)
class Absence:
    """A time in which a node was out of the cluster, by one journal."""

    node: str
    line: LogEvent
    began: Bounds
    certain: bool = True
    """False if the witness had no quorum, so that it may be the one that was cut off."""
    announced: bool = False
    """Whether the node's corosync said that it leaves."""
    until: float = inf


class Members:
    """The journals as one history."""

    def __init__(self, journals: NodeLogs) -> None:
        """Merge the nodes' journals, and find out when each node had quorum or was out of the cluster."""
        self.journals = journals
        self.own = {
            node: sorted((event for boot in boots for event in boot.events), key=AT)
            for node, boots in journals.boots.items()
        }
        self.events = sorted((event for own in self.own.values() for event in own), key=AT)
        """The known lines of all nodes in order of time; ``own`` has them by node."""
        self._quorum = {node: sorted(self._changes(node), key=lambda change: change[0]) for node in self.own}
        """Node → its changes of quorum, each as the moment and whether it has quorum afterwards."""
        self._names = self._named()
        """Corosync's node id → the node's name."""
        self.absences: dict[str, list[Absence]] = defaultdict(list)
        """Node → the times in which it was out of the cluster, oldest first."""
        for absence in self._absences():
            self.absences[absence.node].append(absence)
        self.nodes = self._all_nodes()

    def _all_nodes(self) -> list[str]:
        """Return the nodes that have a journal or an absence. If corosync lists more than that, add its members."""
        absent = {node for node, absences in self.absences.items() if absences}
        nodes = {*self.own, *self.journals.missing, *absent}
        listed_ids: set[str] = set()
        for event in between(self.events, -inf, inf, "members"):
            listed_ids.update(event.present)
        if len(listed_ids) > len(nodes):
            nodes.update(map(self.name, listed_ids))
        return sorted(nodes)

    def name(self, node_id: str) -> str:
        return self._names.get(node_id, f"node id {node_id}")

    def quorate(self, node: str, at: float) -> bool:
        """Return False if the node's journal shows that it had no quorum then."""
        changes = self._quorum[node]
        place = bisect_right(changes, (at, True))
        if place == 0:
            return True
        _, has_quorum = changes[place - 1]
        return has_quorum

    def _changes(self, node: str) -> Iterator[tuple[float, bool]]:
        """Yield each moment at which the node's quorum may have changed, and whether it had quorum from then on."""
        for boot in self.journals.boots[node]:
            lines = boot.of("quorate", "quorum-lost")
            gains_quorum_first = bool(lines) and (lines[0].kind, lines[0].unit) == ("quorate", "corosync")
            yield boot.first, not (boot.fresh or gains_quorum_first)
            yield from ((line.at, line.kind == "quorate") for line in lines)

    def _named(self) -> dict[str, str]:
        """Return the node of each id. Corosync logs only ids, and HA only names, so we match them by elimination."""
        names = dict(self.journals.ids)
        candidates = self._candidate_ids()
        while True:
            for node, ids in candidates:
                unnamed = ids - names.keys()
                if node not in names.values() and len(unnamed) == 1:
                    names[unnamed.pop()] = node
                    break
            else:
                return names

    def _candidate_ids(self) -> list[tuple[str, set[str]]]:
        """Return clues to the nodes' corosync ids: pairs of a node and the ids that it may have.

        There are three kinds: the ids in all the node's own member lists, those that a witness misses when its HA
        misses the node, and those that left while the node rebooted.
        """
        candidates = [(node, _own_ids(events)) for node, events in self.own.items()]
        missed_ids: dict[str, set[str]] = defaultdict(set)  # by witness; a ``ring`` line is a new membership
        for event in self.events:
            if event.kind == "ring":
                missed_ids[event.node] = (missed_ids[event.node] | set(event.left)) - set(event.present)
            elif event.kind in ("offline", "fenced"):
                candidates.append((event.about[0], missed_ids[event.node]))
            elif event.kind == "recovered":
                candidates.append((event.about[1], missed_ids[event.node]))
        for node, boots in self.journals.boots.items():  # a paste may end before corosync starts
            for ended, next_boot in pairwise(boots):
                left: set[str] = set()
                for ring in between(self.events, ended.last - NOTICED, next_boot.first, "ring"):
                    if ring.node != node:
                        left.update(ring.left)
                candidates.append((node, left))
        return candidates

    def _absences(self) -> Iterator[Absence]:
        """Yield each absence at its first line. Later lines set its ``until`` and ``certain``."""
        # the absences that haven't ended, by the absent node and its witness
        pending: dict[tuple[str, str], Absence] = {}
        for event in self.events:
            for absence in self._begun(event, {node for node, _ in pending}):
                if pending.setdefault((absence.node, event.node), absence) is absence:
                    yield absence
            if event.kind in ("offline", "fenced") and (confirmed := pending.get((event.about[0], event.node))):
                confirmed.certain = True  # the witness has quorum again, and still misses the node
            for key in [key for key, absence in pending.items() if self._ends(absence, event)]:
                pending.pop(key).until = event.at

    def _begun(self, event: LogEvent, absent: set[str]) -> Iterator[Absence]:
        """Yield the absences that begin with this line. ``absent`` has the nodes that are known to be out.

        A node's own loss of quorum and corosync's new membership (``ring``) date an absence. A line of HA begins one
        only if these were missed, and doesn't tell since when.
        """
        if event.kind == "quorum-lost":
            yield Absence(event.node, event, self._began(event))
        elif event.kind == "ring" and event.left:
            yield from self._left_the_ring(event)
        elif event.kind in ("offline", "fenced") and event.about[0] not in absent:
            node = event.about[0]
            late = RECOVERED if event.kind == "fenced" else ROUND  # HA may still speak of an absence that is over
            earlier = self.absences.get(node)
            if not earlier or earlier[-1].until <= event.at - late:
                yield Absence(node, event, around(-inf, event.at))
        elif event.kind in DECISIONS and not self.absences.get(event.about[1]):  # the text begins after the fence
            yield Absence(event.about[1], event, around(-inf, event.at))

    def _left_the_ring(self, ring: LogEvent) -> Iterator[Absence]:
        """Yield an absence for each node that corosync's new membership has lost.

        It is ``certain`` if the witness keeps its quorum, and ``announced`` if the node said that it leaves.
        """
        own = self.own[ring.node]
        # with a quorum device, the votes are counted up to half a minute later
        counted = next(iter(between(own, ring.at, ring.at + NOTICED, "members")), ring)
        certain = self.quorate(ring.node, counted.at + SLACK)
        silent_ids = "".join(line.about[0] for line in between(own, ring.at, ring.at + SLACK, "vanished")).split()
        # a late token just before means that nobody left on purpose
        timed_out = between(own, ring.at - 10, ring.at, "token")
        for node_id in ring.left:
            announced = node_id not in silent_ids and not timed_out
            began = around(ring.at, ring.at) if announced else self._began(ring)
            yield Absence(self.name(node_id), ring, began, certain, announced)

    def _ends(self, absence: Absence, event: LogEvent) -> bool:
        """Return whether this line shows that the absent node is back."""
        if event.kind == "quorate":
            return event.node == absence.node and event.at >= absence.line.at
        if event.kind == "online":
            return event.about[0] == absence.node
        # only corosync's lists of members are left to show it
        if event.kind not in ("ring", "members") or absence.node not in map(self.name, event.present):
            return False
        if event.node == absence.node:  # a node always lists itself
            return False
        if event.node == absence.line.node:  # the witness that missed it sees it again
            return True
        # a third node's list counts only if it is clearly later, and that node has quorum
        return event.at > absence.line.at + SLACK and self.quorate(event.node, event.at + SLACK)

    def _began(self, noticed: LogEvent) -> Bounds:
        """Return when the contact was lost that this line reports.

        Corosync warns "Token has not been received in N ms". Only its warnings since the last join of a node count.
        Without one, the loss began after the last sign of quorum, or at most ``NOTICED`` seconds before the line.
        """
        lines = between(self.own[noticed.node], noticed.at - NOTICED, noticed.at, "token", "ring", "quorate")
        joins = [line.at for line in lines if line.kind == "ring" and line.present and line.at < noticed.at]
        last_join = max(joins, default=-inf)
        tokens = [line for line in lines if line.kind == "token" and line.at > last_join]
        if not tokens:
            seen_well = [line.at - ROUND for line in lines if line.kind == "quorate"]
            return around(max(seen_well, default=noticed.at - NOTICED), noticed.at)
        token_missing_since = min(line.at - int(line.about[0]) / 1000 for line in tokens)
        is_single_loss = noticed.kind != "ring" or len(noticed.left) == 1  # a second node may have failed later
        return around(token_missing_since, tokens[-1].at if is_single_loss else noticed.at)


def _own_ids(events: Sequence[LogEvent]) -> set[str]:
    """Return the ids that a node may have: it is in all its lists of members, and never loses itself."""
    lists = {event.about for event in events if event.kind == "members"}
    # a line has the number of members and their ids; if these disagree, the list is incomplete
    complete_lists = [set(ids.split()) for count, ids in lists if str(len(ids.split())) == count]
    # a link that goes down leads to another node
    peers: set[str] = set()
    for event in between(events, -inf, inf, "link-down"):
        peers.update(re.findall(r"host: (\d+)", event.text))
    return set.intersection(*complete_lists) - peers if complete_lists else set()
