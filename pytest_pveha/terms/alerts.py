"""Find the nodes, guests and topics that an alert mentions."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

DEVICE: Final = "quorum device"
"""The subject of an alert that names the quorum device's host."""

TOPICS: Final = {
    "link": ("corosync", "knet", "ring", "link", "links", "switch"),
    "quorum": ("qdevice", "qnetd", "quorum", "quorate", "vote", "votes"),
    "bond": ("bond", "bonding", "lacp", "interface", "nic", "link"),
    "ceph": ("ceph", "osd", "osds"),
    "storage": ("storage", "nfs", "iscsi", "mount", "multipath"),
}
"""Keywords for each topic. They tell an alert about a node's link from one about its load, for example."""

UPKEEP: Final = "upkeep"
"""Marks an alert whose name is about space, load or chores, and not about a failure."""
WHOLE: Final = "whole cluster"
"""Marks an alert whose name is about the cluster, so a node in it may only be the one that was asked."""
ONE_STORAGE: Final = "one storage"
"""Marks an alert that names its storage in a label, as prometheus-pve-exporter does."""

_UPKEEP: Final = frozenset(
    {
        "space",
        "full",
        "nearfull",
        "filling",
        "inodes",
        "quota",
        "capacity",
        "usage",
        "used",
        "utilization",
        "cpu",
        "load",
    }
    | {"memory", "swap", "temperature", "certificate", "backup", "backups", "updates", "subscription", "scrubbed"}
)
_FAILURES: Final = frozenset({"down", "unreachable", "unavailable", "lost", "offline", "degraded"})
_WHOLE: Final = frozenset({"cluster", "nodes", "hosts", "members", "quorum", "quorate", "ceph"})
_ONE: Final = frozenset({"node", "host", "member", "osd"})
_STORAGE: Final = re.compile(r"\bstorage(?:/[\w.-]+/|=)\w")
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
"""Splits ``CephOSDDown`` and ``corosync_ring0`` too."""


def topics_in(name: str, text: str) -> list[str]:
    """Return the ``TOPICS`` whose keywords are in an alert's text, and the marks that apply, such as ``UPKEEP``."""
    name_words, text_words = ({word.lower() for word in _WORD.findall(part)} for part in (name, text))
    applies = {topic: bool(text_words.intersection(keywords)) for topic, keywords in TOPICS.items()}
    # UPKEEP: about space, load or chores, and no failure. WHOLE: about the cluster, and not about one node
    applies[UPKEEP] = bool(name_words & _UPKEEP) and not name_words & _FAILURES
    applies[WHOLE] = bool(name_words & _WHOLE) and not name_words & _ONE
    applies[ONE_STORAGE] = _STORAGE.search(text) is not None
    return [topic for topic, does_apply in applies.items() if does_apply]


class NameFinder:
    """Finds the parts of a site in texts. A name that several parts share says nothing, and is ignored."""

    def __init__(self, names: Mapping[str, Iterable[str]]) -> None:
        """Build the pattern of all unique names. ``names`` maps each part of the site to all its names."""
        pairs = {(name.lower(), subject) for subject, called in names.items() for name in called}
        uses = Counter(name for name, _ in pairs)
        self._subjects = {name: subject for name, subject in pairs if uses[name] == 1}
        # without any name, ``(?!)`` matches nothing
        longest_first = "|".join(map(re.escape, sorted(self._subjects, key=len, reverse=True))) or "(?!)"
        self._pattern = re.compile(rf"(?<![\w.-])(?:{longest_first})(?![\w-])")

    def subjects_in(self, text: str) -> list[str]:
        """Return the parts that the text names: ``pve1.example.org`` names pve1, ``pve10`` and ``pve1-bmc`` don't."""
        return sorted({self._subjects[name] for name in self._pattern.findall(text.lower())})
