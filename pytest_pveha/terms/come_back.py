"""The findings about whether production guests would come back."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.sizes import gib

QUESTION: Final = "Would it come back?"
ONLY_AGENT: Final = "Its boot was timed only until its guest agent or its address responded. It may need longer."

_FASTER: Final = "Shorten the boot of {subject} and measure that again, or agree on a longer RTO"
SHORTER_WAITS: Final = (
    "Look for slow start tasks of that node's guests: the longest of each guest's last three counts, also that of a "
    "live migration. Otherwise raise `max_workers`, give containers fewer disks to mount, or agree on a longer RTO in "
    "`objectives.tiers`"
)
"""The remedy for a guest that waits longer for its start than it boots."""
NO_FAILBACK: Final = (
    "When {node} returns, HA stops the container again to take it there. Switch that off with `ha-manager set "
    "{subject} --failback 0`, or with its group's `nofailback` on Proxmox VE 8. Or agree on a longer RTO in "
    "`objectives.tiers`"
)
KEEP_OFF: Final = (
    "HA needs two minutes more if {node}, which has the lowest node id, restarts before it is fenced. Keep the guest "
    "off {node} with a strict HA rule, or agree on a longer RTO in `objectives.tiers`"
)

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


def may_lack_memory(sid: str, nodes: Sequence[str], size: int) -> Finding:
    """Return why we can't tell whether the guest starts on these nodes, which lack ``size`` bytes."""
    return MAY_LACK_MEMORY(sid, nodes=" or ".join(nodes), size=gib(max(size, 2**30 // 10)))
