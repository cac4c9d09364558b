"""Whether enough votes would be left, and how long the rest needs to form a new membership."""

from collections.abc import Mapping
from functools import cached_property

from pytest_pveha.base.clock import READ
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.survey import CONFIG, FaultSurvey
from pytest_pveha.faults.safety.objections.words import only
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import Totem
from pytest_pveha.handles.node import VOTES, Node, Votes

TWO_NODE = "2Node"
"""The flag of ``two_node`` in corosync.conf (corosync-quorumtool(8))."""

MEMBERSHIP_LIMIT = 50.0
"""Seconds within which a new membership must stand: watchdogs bite at 60 (pve-ha-manager watchdog-mux.c), and
losing one node has reset a whole cluster whose token took longer (corosync issue 705)."""

MEMBERSHIP_EXTRA = 10.0
"""Seconds besides token and consensus."""

_SHARED_CONFIG = "/etc/pve/corosync.conf"

QDEVICE_WAIT = 30.0
"""Seconds that votequorum waits for a qdevice that does not answer (corosync-qdevice, sync_timeout)."""


class VoteSurvey(FaultSurvey):
    """What corosync is configured to do, and what it does."""

    @cached_property
    def votes(self) -> Mapping[str, int]:
        """Each node's votes as configured."""
        return self.site.cluster.votes(self.deadline())

    @cached_property
    def counted(self) -> Mapping[str, Votes]:
        """What each node's own corosync counts. On busy nodes, pvecm may need longer than the first reading allows."""

        def patiently(node: Node) -> Votes:
            return node.ask(self.site.clock.deadline(3 * READ), VOTES)

        return self.readings(VOTES) or self.ask_each(self.members(), patiently)

    @cached_property
    def quorate(self) -> bool:
        return self.membership.quorate

    @cached_property
    def totem(self) -> Totem:
        return self.site.cluster.totem(self.deadline(), len(self.votes))

    @cached_property
    def device_votes(self) -> int:
        """Votes of the quorum device; none where no device is in scope."""
        if self.terms.qdevice is None:
            return 0
        return corosync.device_votes(self.terms.qdevice, sum(self.votes.values()))

    @cached_property
    def qdevice_connected(self) -> bool | None:
        """Whether the quorum device votes now; None where none is in scope."""
        return self.site.cluster.qdevice_connected(self.deadline()) if self.terms.qdevice else None

    @cached_property
    def configs(self) -> Mapping[str, str]:
        """The corosync.conf that each node's daemon reads."""
        return self.readings(CONFIG)

    @cached_property
    def shared_config(self) -> str | None:
        """The cluster's own copy of corosync.conf; without Proxmox, which has none, that of the first node."""
        if not self.proxmox:
            return next(iter(self.configs.values()), None)
        return self.ask_first(self.members(), lambda node: node.command(self.deadline(), "cat", _SHARED_CONFIG))


VOTES_UNKNOWN = objection(
    "votes-unknown",
    "no node reports its votes, so we can't tell whether the rest would stay quorate",
    "Check that `{command}` works over SSH on the nodes, and returns quickly",
    ObjectionKind.UNKNOWN,
)
NOT_QUORATE = objection(
    "not-quorate-now",
    "the cluster isn't quorate: it has {present} of {expected} votes",
    "Bring back the nodes that `pvecm status` misses",
)
DEVICE_NEEDED = objection(
    "quorum-device-needed",
    "without the quorum device the cluster would lose quorum: {left} votes would be left, and it takes {needed}",
    "Bring back the nodes that `pvecm status` misses",
)
TOO_FEW = objection(
    "votes-too-few",
    "without {nodes} the other nodes would lose quorum and reset themselves",
    "Bring back missing nodes, or add a quorum device with `pvecm qdevice setup`",
)


def enough(survey: VoteSurvey, reach: Reach) -> Objections:
    """Object unless the cluster is quorate now, and keeps enough votes without the victims."""
    # ``intended``: the test is about losing quorum. ``quorum.device``: the fault takes the quorum device away.
    if reach.quorum.intended or _undescribed_device(survey):  # ``override`` objects to such a device
        return
    if not survey.counted:
        yield VOTES_UNKNOWN(command="pvecm status" if survey.proxmox else "corosync-quorumtool -s")
        return
    present = _present(survey)
    needed = _needed(survey)
    expected = _expected(survey)
    lost_device_votes = survey.device_votes if reach.quorum.device and survey.qdevice_connected else 0
    left = present - lost_device_votes - sum(survey.votes.get(node, 0) for node in reach.nodes & survey.online)
    if not survey.quorate:
        yield NOT_QUORATE(present=present, expected=expected)
    elif reach.quorum.device and present - lost_device_votes < needed:
        yield DEVICE_NEEDED(left=present - lost_device_votes, needed=needed)
    elif left < needed:
        figures = f"{left} of {expected} votes would be left, and quorum takes {needed}"
        yield TOO_FEW(only(reach.nodes), figures, nodes=sorted(reach.nodes), left=left, needed=needed)


TWO_NODE_LEFT_ON = objection(
    "two-node-left-on",
    "corosync.conf still says `two_node` with {count} nodes, so after an outage none is quorate until all are back",
    "Remove that line from /etc/pve/corosync.conf, and raise config_version",
)
SPLIT_BRAIN = objection(
    "two-node-split",
    "in two-node mode both nodes stay quorate when they are cut apart, and both would run the guests",
    "Replace `two_node` by a quorum device (`pvecm qdevice setup`)",
)


def two_halves(survey: VoteSurvey, reach: Reach) -> Objections:
    """Object to two-node mode if it is left on in a larger cluster, or if the fault splits the two nodes."""
    if len(survey.votes) > 2 and any(TWO_NODE in votes.flags for votes in survey.counted.values()):
        yield TWO_NODE_LEFT_ON(count=len(survey.votes))
    elif _two_node(survey) and reach.quorum.splits:
        yield SPLIT_BRAIN()


DEVICE_UNDESCRIBED = objection(
    "quorum-device-undescribed",
    "a quorum device votes in this cluster, but the inventory doesn't describe it",
    "Add the block quorum_device to the inventory",
)
OVERRIDDEN = objection(
    "expected-votes-overridden",
    "{subject} expects {expected} votes, but {configured} are configured",
    "If nobody is changing the cluster now, type `pvecm expected {configured}`",
)


def override(survey: VoteSurvey, reach: Reach) -> Objections:
    """Object if a node expects other votes than are configured: by ``pvecm expected``, or for an unknown device."""
    configured = _configured(survey)
    wrong = {node: votes.expected for node, votes in sorted(survey.counted.items()) if votes.expected != configured}
    if wrong and _undescribed_device(survey):
        yield DEVICE_UNDESCRIBED()
    else:
        yield from (OVERRIDDEN(node, expected=votes, configured=configured) for node, votes in wrong.items())


SHARED_UNKNOWN = objection(
    "cluster-corosync-conf-unknown",
    "the cluster's corosync.conf could not be read, so we can't compare the nodes' copies",
    "Repair SSH to the nodes",
    ObjectionKind.UNKNOWN,
)
CONFIG_UNKNOWN = objection(
    "node-corosync-conf-unknown",
    "the corosync.conf of {subject} could not be read",
    "Repair SSH to {subject}",
    ObjectionKind.UNKNOWN,
)
CONFIG_DIFFERS = objection(
    "corosync-conf-differs",
    "the corosync.conf of {subject} differs from the cluster's, so the node might not rejoin",
    "Copy /etc/pve/corosync.conf to /etc/corosync/ on {subject}, and type `corosync-cfgtool -R`",
)


def config(survey: VoteSurvey, reach: Reach) -> Objections:
    """Object to each member whose corosync.conf differs from the cluster's, or can't be read."""
    if survey.shared_config is None:
        yield SHARED_UNKNOWN()
        return
    for node in sorted(survey.online):
        if node not in survey.configs:
            yield CONFIG_UNKNOWN(node)
        elif survey.configs[node] != survey.shared_config:
            yield CONFIG_DIFFERS(node)


SLOW_MEMBERSHIP = objection(
    "membership-too-slow",
    "corosync needs up to {seconds:.1f} s to form a new membership, so the loss of one node could reset all others",
    "Lower {setting} in corosync.conf until that takes less than {limit:g} s",
)


def membership_time(survey: VoteSurvey, reach: Reach) -> Objections:
    """Object if corosync would need so long for a new membership that the survivors' watchdogs could fire."""
    if not reach.costs_membership:
        return
    ring = corosync.Ring.of(survey.totem)
    device_wait = QDEVICE_WAIT if survey.device_votes and not survey.qdevice_connected else 0.0
    needed = ring.token + ring.consensus + MEMBERSHIP_EXTRA + device_wait
    if needed < MEMBERSHIP_LIMIT:
        return
    qdevice = f" + {device_wait:g} s for the quorum device, which isn't connected" if device_wait else ""
    figures = f"token {ring.token:g} s + consensus {ring.consensus:g} s + {MEMBERSHIP_EXTRA:g} s{qdevice}"
    setting = "totem.token_coefficient" if ring.agreement is None else "totem.token or totem.consensus"
    yield SLOW_MEMBERSHIP("", figures, seconds=round(needed, 1), limit=MEMBERSHIP_LIMIT, setting=setting)


CUT_TOO_LONG = objection(
    "cut-outlasts-watchdog",
    "a cut of {seconds:.1f} s is meant to reset no node, but a watchdog might fire before the nodes have rejoined",
    "Shorten the cut, or lower totem.token in corosync.conf",
)


def brief(survey: VoteSurvey, reach: Reach) -> Objections:
    """Object to a short cut if a watchdog could fire before the nodes have undone it and rejoined."""
    ring = corosync.Ring.of(survey.totem)
    if reach.act.undone_by and not ring.harmless(reach.act.undone_by):
        figures = (
            f"rejoining takes up to {ring.consensus + ring.rejoins:.1f} s, and a watchdog may fire "
            f"{corosync.WATCHDOG_GIVES_UP:g} s after the cut"
        )
        yield CUT_TOO_LONG("", figures, seconds=reach.act.undone_by)


def _present(survey: VoteSurvey) -> int:
    here = sum(votes for node, votes in survey.votes.items() if node in survey.online)
    return here + (survey.device_votes if survey.qdevice_connected else 0)


def _expected(survey: VoteSurvey) -> int:
    return max([_configured(survey), *(votes.expected for votes in survey.counted.values())])


def _configured(survey: VoteSurvey) -> int:
    return sum(survey.votes.values()) + survey.device_votes


def _needed(survey: VoteSurvey) -> int:
    """Return the quorum: more than half of the expected votes; in two-node mode, one (votequorum(5))."""
    if _two_node(survey):
        return 1
    quorums = [votes.quorum for votes in survey.counted.values() if votes.quorum is not None]
    return max([_expected(survey) // 2 + 1, *quorums])


def _two_node(survey: VoteSurvey) -> bool:
    """Whether one vote is enough. The flag alone does not say so: with three nodes corosync 3.1.7 shows ``2Node``, and
    needs two votes."""
    return bool(survey.counted) and all(
        TWO_NODE in votes.flags and votes.quorum == 1 for votes in survey.counted.values()
    )


def _undescribed_device(survey: VoteSurvey) -> bool:
    """Whether a quorum device votes that is not in the inventory. Then the votes that are left cannot be counted."""
    return not survey.device_votes and any("Qdevice" in votes.flags for votes in survey.counted.values())
