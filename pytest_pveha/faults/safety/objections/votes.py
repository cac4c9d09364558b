"""Whether enough votes would be left, and how long the rest needs to form a new membership."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.survey import CONFIG, Survey
from pytest_pveha.faults.safety.objections.words import listed
from pytest_pveha.handles import corosync
from pytest_pveha.handles.cluster import Totem
from pytest_pveha.handles.node import VOTES, Votes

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


class VoteSurvey(Survey):
    """What corosync is configured to do, and what it does."""

    @cached_property
    def votes(self) -> Mapping[str, int]:
        """Each node's votes as configured."""
        return self.site.cluster.votes(self.deadline())

    @cached_property
    def counted(self) -> Mapping[str, Votes]:
        """What each node's own corosync counts."""
        return self.readings(VOTES)

    @cached_property
    def quorate(self) -> bool:
        return self.membership.quorate

    @cached_property
    def totem(self) -> Totem:
        return self.site.cluster.totem(self.deadline(), len(self.votes))

    @cached_property
    def device_votes(self) -> int:
        """Votes of the quorum device: one with ffsplit, with lms one less than all nodes have together
        (corosync-qdevice(8)); none where no device is in scope."""
        if self.terms.qdevice is None:
            return 0
        return 1 if self.terms.qdevice == "ffsplit" else sum(self.votes.values()) - 1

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


def enough(survey: VoteSurvey, reach: Reach) -> str | None:
    if reach.quorum.intended or _undescribed_device(survey):
        return None
    if not survey.counted:
        asked = "pvecm status" if survey.proxmox else "corosync-quorumtool -s"
        return (
            f"votes: no node says what it counts, so it cannot be told what would be left; does `{asked}` fail there, "
            f"or take too long?"
        )
    if not survey.quorate:
        return f"the cluster is not quorate now ({_present(survey)} of {_expected(survey)} votes)"
    held = [node for node in reach.nodes if node in survey.online]
    lost = sum(survey.votes.get(node, 0) for node in held)
    present, needed = _present(survey), _needed(survey)
    if reach.quorum.device:
        present -= survey.device_votes if survey.qdevice_connected else 0
        if present < needed:
            return f"votes: {present} are left without the quorum device's, and {needed} are needed"
    if present - lost >= needed:
        return None
    return (
        f"votes: {present} present − {lost} of {listed(reach.nodes)} = {present - lost}, "
        f"and {needed} of {_expected(survey)} are needed: the rest would lose quorum and reset itself"
    )


def two_halves(survey: VoteSurvey, reach: Reach) -> str | None:
    if len(survey.votes) > 2 and any(TWO_NODE in votes.flags for votes in survey.counted.values()):
        return (
            f"votes: corosync.conf still says `two_node`, and there are {len(survey.votes)} nodes: after an outage "
            f"of all, none is quorate before every one is back; remove that line, and count up config_version"
        )
    if not (_two_node(survey) and reach.quorum.splits):
        return None
    return (
        "votes: in two-node mode each half stays quorate by itself when they are cut from each other, and both would "
        "run the guests; give the cluster a quorum device instead"
    )


def override(survey: VoteSurvey, reach: Reach) -> str | None:
    wrong = {node: votes.expected for node, votes in survey.counted.items() if votes.expected != _configured(survey)}
    if not wrong:
        return None
    if _undescribed_device(survey):
        return "votes: a quorum device votes on this cluster, and the inventory has no `quorum_device`; describe it"
    expected = ", ".join(f"{node} expects {votes}" for node, votes in sorted(wrong.items()))
    return (
        f"votes: {expected}, and {_configured(survey)} are configured: somebody typed `pvecm expected`, or a change is "
        f"not finished; type `pvecm expected {_configured(survey)}`"
    )


def config(survey: VoteSurvey, reach: Reach) -> str | None:
    if survey.shared_config is None:
        return "corosync.conf: the cluster's copy could not be read, so it cannot be told whether the nodes' are equal"
    unread = sorted(survey.online - survey.configs.keys())
    if unread:
        return f"corosync.conf: that of {', '.join(unread)} could not be read; repair SSH to it"
    other = sorted(node for node in survey.online if survey.configs[node] != survey.shared_config)
    if not other:
        return None
    return (
        f"corosync.conf: that of {', '.join(other)} is not the cluster's (/etc/pve/corosync.conf): the rings may not "
        f"form again; copy it there and reload corosync"
    )


def membership_time(survey: VoteSurvey, reach: Reach) -> str | None:
    if not reach.costs_membership:
        return None
    ring = corosync.Ring.of(survey.totem)
    waits = QDEVICE_WAIT if survey.device_votes and not survey.qdevice_connected else 0.0
    needed = ring.token + ring.consensus + MEMBERSHIP_EXTRA + waits
    if needed < MEMBERSHIP_LIMIT:
        return None
    qdevice = f" + {waits:g} s (a qdevice is configured and not connected)" if waits else ""
    rounds, lower = f"{1 + corosync.CONSENSUS:g} × token {ring.token:g} s", "totem.token_coefficient"
    if ring.agreement is not None:
        rounds, lower = (
            f"token {ring.token:g} s + totem.consensus {ring.consensus:g} s",
            "totem.token or totem.consensus",
        )
    return (
        f"membership: {rounds} + {MEMBERSHIP_EXTRA:g} s{qdevice} = {needed:.1f} s, not below {MEMBERSHIP_LIMIT:g} s: "
        f"one node's loss could let every watchdog expire; lower {lower}"
    )


def brief(survey: VoteSurvey, reach: Reach) -> str | None:
    """A cut that is to reset no node must end before the first watchdog expires, even if only the nodes undo it."""
    ring = corosync.Ring.of(survey.totem)
    if not reach.act.undone_by or ring.harmless(reach.act.undone_by):
        return None
    return (
        f"watchdogs: the nodes undo this cut after {reach.act.undone_by:.1f} s, and are one ring again up to "
        f"{ring.consensus + corosync.REJOIN:.1f} s later; a watchdog may bite "
        f"{corosync.WATCHDOG_GIVES_UP:g} s after the cut"
    )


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
