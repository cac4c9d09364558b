"""Compares a site's versions and its configuration at two moments."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from pytest_pveha.judge.records import mapping, text
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.history.software import PACKAGE, software_of
from pytest_pveha.terms.configuration import Configured, changes, in_words
from pytest_pveha.terms.ha_defaults import same_setting
from pytest_pveha.terms.requests import GROUP, POOL, RESOURCE, RULE
from pytest_pveha.terms.versions import version_numbers
from pytest_pveha.terms.watched_packages import ALL_LINKS, NIC_NAME, NICS, REOPENS_ONLY, Proofs, not_asked

_FILES: Final = ("corosync.conf", "ceph.conf", "datacenter.cfg", "storage.cfg", "replication.cfg")
_OF_ONE_NODE: Final = ("firmware", "watchdog", NICS, "hardware")


@dataclass(frozen=True, slots=True)
class SiteState:
    """A site's configuration, as a snapshot has it."""

    configuration: Configured = field(default_factory=dict)
    settings: Mapping[str, str] = field(default_factory=dict)


def differences(then: SiteState, now: SiteState) -> list[str]:
    """Return the changes of the cluster's configuration, in words. What wasn't read both times isn't compared."""
    descriptions = []
    for change in changes(then.configuration, now.configuration):
        if change.subject in _FILES or change.subject.startswith(POOL):
            descriptions.append(in_words(change))
    if not then.settings or not now.settings:
        return descriptions
    for name in sorted({*then.settings, *now.settings}):
        old = then.settings.get(name)
        new = now.settings.get(name)
        if not name.startswith((RESOURCE, RULE, GROUP)) or same_setting(name, old, new):
            continue
        if old is None:
            descriptions.append(f"{name} is new")
        elif new is None:
            descriptions.append(f"{name} is gone")
        else:
            descriptions.append(f"{name} differs")
    return descriptions


@dataclass(frozen=True, slots=True)
class NodeVersions:
    """What one node runs, and on what. What wasn't read is empty."""

    pve: str
    kernel: str
    packages: Mapping[str, Any]
    """Those that a failover depends on."""
    own_parts: Mapping[str, str]
    """What no other node can stand for, such as its firmware."""
    links: Collection[str]
    """The names of its NICs, or else those of ``ALL_LINKS``."""

    def has_software_of(self, other: NodeVersions) -> bool:
        """Return whether this node is known to have each of the other's versions. It may have more packages.

        A package that we didn't watch yet when this node was read isn't compared.
        """
        is_known = other.pve not in ("", "unknown") and bool(other.kernel and other.packages)
        is_same = (self.pve, self.kernel) == (other.pve, other.kernel)
        differing = {name for name, version in other.packages.items() if self.packages.get(name) != version}
        return is_known and is_same and differing == not_asked(differing, self.packages)

    def has_hardware_of(self, other: NodeVersions) -> bool:
        """Return whether both are known to have the same hardware, and use the same watchdog."""
        is_same = all(self.own_parts[part] == other.own_parts[part] for part in ("hardware", "watchdog"))
        return is_same and bool(self.own_parts["hardware"])

    def own_changes_since(self, earlier: NodeVersions) -> list[str]:
        """Return the names of its own parts that have changed. What wasn't read both times isn't compared."""
        changed = []
        for part, now in self.own_parts.items():
            if now and earlier.own_parts[part] not in ("", now):
                changed.append(part)
        # If the earlier run has mixed NICs and bridges, only a name that is certainly a NIC's can be missed.
        gone = filter(NIC_NAME.fullmatch, set(earlier.links).difference(self.links))
        if self.links and any(gone) and NICS not in changed:
            changed.append(NICS)
        return changed


@dataclass(frozen=True, slots=True)
class Versions:
    """Each node's version of Proxmox VE, and its other software."""

    pve: Mapping[str, Any] = field(default_factory=dict)
    software: Mapping[str, Any] = field(default_factory=dict)

    def updated_by(self, newer: Versions, nodes: Collection[str]) -> Versions:
        """Return a copy with the newer versions of these nodes, as far as those are known."""
        pve = _known(newer.pve, nodes)
        software = _known(newer.software, nodes)
        return Versions({**self.pve, **pve}, {**self.software, **software})

    def of_node(self, node: str) -> NodeVersions:
        parts = mapping(self.software.get(node))
        packages = mapping(parts.get("packages"))
        return NodeVersions(
            pve=text(self.pve.get(node)),
            kernel=text(parts.get("kernel")),
            packages={name: version for name, version in packages.items() if Proofs.FAILOVER & _reopened_by(name)},
            own_parts={part: text(parts.get(part)) for part in _OF_ONE_NODE},
            links=text(parts.get(NICS) or parts.get(ALL_LINKS)).split(),
        )

    def by_part(self) -> dict[str, str]:
        return software_of({"pve": self.pve, "software": self.software})

    def updates_since(self, earlier: Versions, proofs: Proofs = Proofs.ALL) -> list[str]:
        """Return the updates that make any of these proofs stale, in words. Unread versions aren't compared."""
        present = Versions(_known(self.pve, earlier.pve), _known(self.software, earlier.software)).by_part()
        relevant = {part: version for part, version in present.items() if proofs & _reopened_by(part)}
        then = {}
        now = {}
        for part, old in earlier.by_part().items():
            new = relevant.get(part, old)  # any other part counts as unchanged
            if "unknown" not in old and "unknown" not in new:
                then[part] = old
                now[part] = new
        return updates(then, now)


def _reopened_by(part: str) -> Proofs:
    return REOPENS_ONLY.get(part.removeprefix(PACKAGE), Proofs.ALL)


def _known(by_node: Mapping[str, Any], nodes: Iterable[str]) -> dict[str, Any]:
    return {node: by_node[node] for node in nodes if by_node.get(node, "unknown") != "unknown"}


def is_older(version: str, than: str) -> bool:
    """Return whether the version is known, and older."""
    numbers = version_numbers(version)
    return bool(numbers) and numbers < version_numbers(than)
