"""The part of an inventory that an acceptance record seals: what its rules read, and nothing that may hold a secret.

A command, a URL or a driver's option may contain a password, so the facts only say that there is one. They keep the
inventory's own form, because a key that is set may mean something else than its default.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from pytest_pveha.inventory.document import Document
from pytest_pveha.inventory.load import InventoryFile
from pytest_pveha.inventory.model import Inventory
from pytest_pveha.inventory.responsibility import Consent

_WITHHELD: Final = "withheld"


@dataclass(frozen=True, slots=True)
class _Instead:
    """The value that the facts have in place of the inventory's."""

    value: object


def _whole(*keys: str) -> dict[str, bool]:
    return dict.fromkeys(keys, True)


_EACH: Final = "*"
_COMMAND: Final = _Instead([_WITHHELD])
_TEXT: Final = _Instead(_WITHHELD)
_OPERATOR: Final = _Instead({"who": _WITHHELD})
_PROBE: Final = {
    **_whole("agent", "process"),
    "tcp": _whole("port"),
    "icmp": {"host": _TEXT},
    "http": {"url": _Instead(f"http://{_WITHHELD}")},
    "command": {"run": _COMMAND},
}
_RESTORE: Final = {
    **_whole("ids", "storage", "node", "live", "checksum_file", "required", "check_inside", "budget", "whole_tiers"),
    "guests": {_EACH: {**_whole("checksum_file", "data_size", "needs"), "command": _COMMAND}},
}
KEPT: Final[Mapping[str, Any]] = {
    **_whole("find_guests", "objectives", "production", "ceph", "standby", "replication", "waivers", "levels", "feeds"),
    "site": _whole("name", "version"),
    "cluster": _whole("name", "proxmox", "restarts_after_panic"),
    "nodes": {
        _EACH: {
            **_whole("room", "feed"),
            "bmc": _Instead({}),
            "pdu": _Instead({"on": [_WITHHELD], "off": [_WITHHELD]}),
            "operator": _OPERATOR,
        }
    },
    "networks": {_EACH: _whole("switch")},
    "switches": {_EACH: {"operator": _OPERATOR}},
    "guests": {
        **_whole("id", "name", "found_as", "tier", "ha", "starts_alone", "preferred_node", "canary"),
        "probes": _PROBE,
    },
    "test_guests": _whole("ids", "template", "bridge"),
    "services": {_EACH: {**_whole("members", "needs", "rto"), "probes": _PROBE}},
    "backup": {**_whole("storage", "tiers", "max_age"), "restore": _RESTORE},
    "storages": {
        _EACH: {
            **_whole("redundant", "healthy_within"),
            "healthy": _COMMAND,
            "failover": {**_whole("outage"), "command": _COMMAND, "back": _COMMAND, "operator": _OPERATOR},
        }
    },
    "quorum_device": {**_whole("algorithm", "room", "switch"), "host": _TEXT},
    "alerts": _whole("expect"),
    "organisation": {**_whole("acknowledged_by", "acknowledged_on", "on_call", "revalidate_every"), "runbook": _TEXT},
    "consent": {**_whole(*Consent.model_fields), "approval": {"file": _TEXT, "allowed_signers": _TEXT}},
    "evidence": {**_whole("signer", "operator", "approver"), "timestamp": {**_whole("url"), "ca": _TEXT}},
    "simulator": {**_whole("pdus", "without_pdu", "operator"), "bmcs": _whole("node", "state")},
}
"""Key → what the facts keep of it; for a list, of each entry. They lack all other keys, so no rule can read those."""


def facts_of(inventory: InventoryFile) -> dict[str, Any]:
    """Return the inventory's facts as JSON."""
    facts: dict[str, Any] = _kept(inventory.data, KEPT)
    return facts


def from_facts(facts: Mapping[str, Any], path: Path, sha256: str, drills: Mapping[str, str]) -> InventoryFile:
    """Return the site that the facts describe. It can't be reached. Raises ValueError if they are no inventory.

    Args:
        path: the inventory's path, for messages.
        sha256: the checksum of the whole inventory.
        drills: as ``InventoryFile.sealed_drills``.
    """
    document = Document(path, sha256, with_tuples(facts))
    model = Inventory.model_validate(document.data)
    return InventoryFile(path, sha256, model, document, sealed_drills=drills).with_found(None)


def _kept(value: Any, kept: Any) -> Any:
    if kept is True:
        return value
    if isinstance(kept, _Instead):
        return kept.value
    if isinstance(value, tuple):
        return [_kept(entry, kept) for entry in value]
    if _EACH in kept:
        return {name: _kept(block, kept[_EACH]) for name, block in value.items()}
    return {key: _kept(value[key], kept[key]) for key in value if key in kept}


def with_tuples(value: Any) -> Any:
    """Return JSON data with tuples for its lists, as the models want it."""
    if isinstance(value, Mapping):
        return {key: with_tuples(entry) for key, entry in value.items()}
    return tuple(map(with_tuples, value)) if isinstance(value, list) else value
