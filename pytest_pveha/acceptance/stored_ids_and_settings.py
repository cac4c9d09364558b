"""The test ids and settings of stored runs as typed values. ``sealed_runs.py`` has their results."""

from collections.abc import Mapping
from dataclasses import field
from functools import cache
from typing import Any, Final, NamedTuple

from pytest_pveha.judge.records import text
from pytest_pveha.logbook import kinds
from pytest_pveha.logbook.json_models import Shape, model
from pytest_pveha.terms.configuration import UNKNOWN, Topic
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.ha_defaults import without_defaults
from pytest_pveha.terms.pytest_ids import PACKAGE, plain
from pytest_pveha.terms.requests import NODE, OPTION, POOL

Json = Mapping[str, Any]


@cache
def same_id(test: str) -> str:
    """Return the id that a test has in a clone, in an installation and in a campaign alike."""
    return plain(test).removeprefix(PACKAGE)


class ListedTest(NamedTuple):
    """A test in one of the lists with which a journal begins."""

    id: str
    title: str
    reason: str
    finding: Finding | None
    """Why the run left it out; None if it was selected."""

    @classmethod
    def of(cls, row: kinds.ListedTest) -> ListedTest:
        return cls(same_id(row.id), row.title, row.reason or "", row.finding)

    @property
    def code(self) -> str:
        return self.finding.code if self.finding else ""

    @property
    def missing_block(self) -> str:
        """The block of the inventory for whose absence it was left out; empty for any other reason."""
        return text(self.finding.fields.get("block")) if self.finding else ""


@model
class FoundSite(Shape):
    """What the rules read of the snapshot with which a run begins."""

    nodes: Mapping[str, Any] = field(default_factory=dict)
    guests: Mapping[str, str] = field(default_factory=dict)
    """Id → its state and its node, such as ``running@pve1``."""
    settings: Mapping[str, Any] = field(default_factory=dict)
    configuration: Mapping[str, Any] = field(default_factory=dict)


class Setting(NamedTuple):
    topic: Topic
    subject: str = ""

    def __str__(self) -> str:
        return f"{self.topic} {self.subject}".rstrip()


_OPTIONS: Final = {
    Topic.SHUTDOWN_POLICY: ("ha", "shutdown_policy="),
    Topic.SCHEDULER: ("crs", "ha="),
    Topic.MIGRATION: ("migration", ""),
    Topic.FENCING: ("fencing", ""),
    Topic.WORKERS: ("max_workers", ""),
}
"""Topic → the datacenter option, and how its relevant parts begin."""
_NODE_FILES: Final = {"/etc/default/pve-ha-manager": Topic.WATCHDOG, "/etc/network/interfaces": Topic.NETWORK}


def settings_of(settings: Mapping[str, str], configuration: Mapping[str, Mapping[str, str]]) -> dict[Setting, str]:
    """Return the value or digest of each setting that a snapshot has read. A default is empty.

    ``settings`` has the cluster's options, of which ``_OPTIONS`` picks the parts with a prefix. ``configuration`` has
    the items of each file, node and pool.
    """
    values = {}
    for topic, (option, prefix) in _OPTIONS.items():
        value = settings.get(OPTION + option, UNKNOWN)
        if value != UNKNOWN:
            parts = [part for part in without_defaults(OPTION + option, value) if part.startswith(prefix)]
            values[Setting(topic)] = " ".join(sorted(parts)).removeprefix(prefix)
    for part, items in configuration.items():
        if part in (Topic.COROSYNC, Topic.CEPH) and "" in items:  # the empty key has the digest of the whole file
            values[Setting(Topic(part))] = str(items[""])
        elif part.startswith(NODE):
            for path in sorted(_NODE_FILES.keys() & items.keys()):
                values[Setting(_NODE_FILES[path], part.removeprefix(NODE))] = str(items[path])
        elif part.startswith(POOL):
            values[Setting(Topic.CEPH_POOL, part.removeprefix(POOL))] = str(sorted(items.items()))
    for section, digest in configuration.get("storage.cfg", {}).items():
        values[Setting(Topic.STORAGE, section.partition(": ")[2])] = str(digest)
    return values
