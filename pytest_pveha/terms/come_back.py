"""The findings about whether production guests would come back."""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.sizes import gib

QUESTION: Final = "Would it come back?"


class Term(StrEnum):
    """The parts of the time within which a guest is back, in the order in which they pass. Records store the values."""

    FAILOVER = "failover"
    """HA's wait, until it starts the first guest of the lost node."""
    LOCK = "lock"
    """What the node with the lowest id adds if it restarts before its fence."""
    QUEUE = "queue"
    """The wait for a free worker, and a slow start task."""
    MOUNT = "mount"
    """The wait for the disks of a crashed container."""
    BOOT = "boot"
    OTHER_BOOTS = "other boots"
    """What other guests' boots may add, beyond those among which it was timed."""
    CRASH = "crash"
    """What its return from a real crash has needed beyond these."""
    RESUME = "resume"
    """From the return of the guests that it needs until its own."""
    FAILBACK = "failback"
    """A container's stop and its second boot, when its node returns."""


_FASTER: Final = "Shorten the boot of {subject} and measure that again, or agree on a longer RTO"
_OR_LONGER_RTO: Final = "Or agree on a longer RTO in `objectives.tiers`"
SHORTER: Final = {
    Term.LOCK: "HA needs {time} more if {node}, which has the lowest node id, restarts before it is fenced. Keep "
    f"{{guest}} off {{node}} with a strict HA rule. {_OR_LONGER_RTO}",
    Term.QUEUE: "Start tasks delay {guest} by {time}. Raise `max_workers`, or look for slow ones of its node's guests: "
    f"the longest of each guest's last three counts, also that of a live migration. {_OR_LONGER_RTO}",
    Term.MOUNT: f"After a crash, {{guest}} needs {{time}} to mount its disks. Give it fewer disks. {_OR_LONGER_RTO}",
    Term.BOOT: f"The boot of {{guest}} takes {{time}}. Shorten that boot, and measure it again. {_OR_LONGER_RTO}",
    Term.OTHER_BOOTS: "Other guests may slow the boot of {guest} by {time}. Move some of them off its node. "
    f"{_OR_LONGER_RTO}",
    Term.CRASH: "After its real crash, {guest} needed {time} more than we can explain. Find the cause in that run's "
    f"report, correct it, and cut its node's power again with `--production once`. {_OR_LONGER_RTO}",
    Term.RESUME: "Once the guests that it needs are back, {guest} takes {time} to resume. Make its service retry more "
    f"often, and back it up again. {_OR_LONGER_RTO}",
    Term.FAILBACK: "When {home} returns, HA stops {guest} again to take it there, which adds {time}. Switch that off "
    "with `ha-manager set {guest} --failback 0`, or with its group's `nofailback` on Proxmox VE 8. "
    f"{_OR_LONGER_RTO}",
}
"""The remedy for a late guest, by the largest term that its owner can change."""
ONLY_LONGER_RTO: Final = "HA itself may need {time} until the boot begins. Agree on a longer RTO in `objectives.tiers`"
WAITS_FOR: Final = "It is back no sooner than {guests}."
WITH_SHARE: Final = "{guest} ({time} of its time)"

WOULD_MISS_RTO: Final = define(
    "would-miss-rto",
    "{subject} would miss its RTO of {rto:duration}, because its recovery would take at least {least:duration}",
    _FASTER,
)
MAY_MISS_RTO: Final = define(
    "may-miss-rto",
    "{subject} may miss its RTO of {rto:duration}, because its recovery can take {latest:duration}",
    _FASTER,
    "warning",
)
MAY_LACK_MEMORY: Final = define(
    "may-lack-memory",
    "it may stay down, because {nodes} lacks {size} of free memory for the guests that HA would start there",
    "Add memory there, shrink or stop guests, or give it an HA rule that prefers a node with room",
    "unknown",
)
PROCESS_ONLY: Final = define(
    "process-only",
    "only the process of {subject} is observed, so nobody measures when it responds again",
    "Install the QEMU guest agent and add the probe `agent: true`, or add a probe of a port that this machine reaches",
    "warning",
)
NOTHING_UNDER_HA: Final = define(
    "nothing-under-ha",
    "no production guest is under HA, so none would restart on another node",
    "Add the guests that must survive their node with “ha-manager add”",
    "warning",
)


def how_to_vouch(sid: str) -> str:
    """Return the remedy for a guest that we only saw restart beside running guests."""
    line = f'`- {{id: "{sid}", starts_alone: true}}`'
    return f"If its services start without other guests, say so under `guests` in the inventory: {line}"


def may_lack_memory(sid: str, nodes: Sequence[str], size: int) -> Finding:
    """Return why we can't tell whether the guest starts on these nodes, which lack ``size`` bytes."""
    return MAY_LACK_MEMORY(sid, nodes=" or ".join(nodes), size=gib(max(size, 2**30 // 10)))
