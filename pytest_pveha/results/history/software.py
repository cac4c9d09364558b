"""The software versions of a site's nodes. A version that all nodes share is listed once."""

from collections.abc import Mapping
from typing import Any, Final

from pytest_pveha.judge.records import mapping, text
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.watched_packages import ALL_LINKS, CEPH_DAEMONS, NICS

PROXMOX: Final = "Proxmox VE"
PACKAGE: Final = "package "
_PARTS: Final = ("kernel", "firmware", "watchdog", NICS, ALL_LINKS, CEPH_DAEMONS)


def software_of(opened: Mapping[str, Any]) -> dict[str, str]:
    """Return part → its version, from a journal's first line. If nodes differ, each version has its nodes."""
    # part → node → version
    parts: dict[str, dict[str, str]] = {
        PROXMOX: {node: text(version) for node, version in mapping(opened.get("pve")).items()}
    }
    for node, content in mapping(opened.get("software")).items():
        about = mapping(content)
        for name in _PARTS:
            if value := text(about.get(name)):
                parts.setdefault(name, {})[node] = value
        for name, version in mapping(about.get("packages")).items():
            parts.setdefault(f"{PACKAGE}{name}", {})[node] = text(version)
    return {part: _in_words(nodes) for part, nodes in sorted(parts.items()) if any(nodes.values())}


def _in_words(nodes: Mapping[str, str]) -> str:
    by_value = grouped(sorted(nodes), lambda node: nodes[node])
    if len(by_value) == 1:
        return next(iter(by_value))
    return "; ".join(f"{value} on {', '.join(names)}" for value, names in sorted(by_value.items()))
