"""Find the nodes, guests and topics that an alert mentions."""

from __future__ import annotations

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

_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
"""Splits ``CephOSDDown`` and ``corosync_ring0`` too."""


def topics_in(text: str) -> list[str]:
    """Return the topics that the text mentions."""
    words = {word.lower() for word in _WORD.findall(text)}
    return [topic for topic, known in TOPICS.items() if words.intersection(known)]


class Names:
    """Finds the parts of a site in texts. A name that several parts share says nothing, and is ignored."""

    def __init__(self, names: Mapping[str, Iterable[str]]) -> None:
        """``names`` has each part with all that it is called."""
        pairs = {(name.lower(), subject) for subject, called in names.items() for name in called}
        uses = Counter(name for name, _ in pairs)
        self._subjects = {name: subject for name, subject in pairs if uses[name] == 1}
        longest_first = "|".join(map(re.escape, sorted(self._subjects, key=len, reverse=True))) or "(?!)"
        self._pattern = re.compile(rf"(?<![\w.-])(?:{longest_first})(?![\w-])")

    def subjects_in(self, text: str) -> list[str]:
        """Return the parts that the text names: ``pve1.example.org`` names pve1, ``pve10`` and ``pve1-bmc`` don't."""
        return sorted({self._subjects[name] for name in self._pattern.findall(text.lower())})
