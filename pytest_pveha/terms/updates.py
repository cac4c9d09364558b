"""The terms of updates: those that a run only watches, and those that ``pveha update`` steers."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

WATCH: Final = "watch"
"""The scope of a run that only watches."""
UPDATE: Final = "update"
"""The id of its only test, and that test's name in ``objectives.scenarios``."""

CLEAN: Final = "clean"
RESET: Final = "reset"
UNKNOWN: Final = "unknown"
"""How a node went down: the values of ``shutdown/NODE``."""

STEPS: Final = "upgrade/update_steps.py"
"""The file of the suites that only ``pveha update`` runs."""
COMMAND: Final = "PVEHA_UPDATE_COMMAND"
"""The variable in which ``pveha update`` tells pytest the user's command, as JSON."""
PLACEHOLDER: Final = r"\{(node|address)\}"

FIRST, EVERY, NONE = FENCES = "first", "every", "none"
"""Which of the updated nodes are fenced."""
WAIT: Final = "10 min"
"""How long production is watched on the first updated node, unless the user says otherwise."""
USUAL_COMMAND: Final = 600.0
"""Seconds that a window and a guest's downtime allow for the user's command on one node."""

WAITING = "waiting"
CURRENT = "current"
UNPROVEN = "unproven"
PROVEN = "proven"
DONE = "done"
HARMFUL = "harmful"
STATES: Final = {
    WAITING: "not updated",
    CURRENT: "skipped, because nothing was due",
    UNPROVEN: "not proven, so production stays away",
    PROVEN: "updated and proven, but production isn't back",
    DONE: "updated and proven",
    HARMFUL: "not proven, because a guest, a storage or a service failed on it after its proof",
}
"""How far a steered update has come on a node, in words."""
FINISHED: Final = (DONE, CURRENT)
"""The states in which ``--continue`` skips a node."""
TO_REPAIR: Final = (UNPROVEN, HARMFUL)
MAIN_PARTS: Final = ("pve-manager", "kernel")
"""The versions that a node's row names even if they haven't changed."""
_KERNEL: Final = re.compile(r"kernel$|(proxmox|pve)-kernel-\d|linux-image-")
"""The running kernel among a node's versions, and the packages that install one."""


@dataclass(frozen=True, slots=True)
class RecordNeeds:
    """What the record needs so that it lasts until the next update, besides the classic tests."""

    master_turns: Sequence[str] = ()
    """The nodes, by whose turn it is to be lost as CRM master."""
    stands_for: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """Node → the nodes that need no loss of their own if it is lost on the new software."""
    restores: frozenset[str] = frozenset()
    """The guests that need a restore."""
    lasting_boots: frozenset[str] = frozenset()
    """The guests whose boot needn't be timed again."""
    is_worst_case: bool = False
    """Whether this assumes the most expensive update. A standing consent must cover that one too."""

    def at_worst(self, guests: Iterable[str]) -> RecordNeeds:
        """Return the needs if every node must be lost, and each of these guests' boots must be timed."""
        return RecordNeeds(self.master_turns, restores=frozenset(guests), is_worst_case=True)


def has_another_kernel(before: Mapping[str, str], after: Mapping[str, str]) -> bool:
    """Return whether a node runs or has installed another kernel, going by its versions around an update."""
    return any(_KERNEL.match(part) and version not in ("", before.get(part)) for part, version in after.items())
