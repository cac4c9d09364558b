"""The facts that a record seals have what its rules read, and nothing that may hold a secret."""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, get_args, get_origin, get_type_hints

import pytest

from pytest_pveha.inventory import Inventory, InventoryFile, SecretRef, load
from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.driver import Bmc, Pdu
from pytest_pveha.inventory.load import described
from pytest_pveha.inventory.objectives import as_json, drills
from pytest_pveha.inventory.power import controls
from pytest_pveha.inventory.sealed_facts import KEPT, facts_of, from_facts
from pytest_pveha.inventory.values import Url, Word

ROOT = Path(__file__).parents[3]
SECRET = "s3cr3t"
COMMAND = ["check", f"--password={SECRET}"]
PROBES = [{"http": {"url": f"https://shop.example/?token={SECRET}", "contains": SECRET}}, {"command": {"run": COMMAND}}]
OPERATOR = {"who": "Ann", "page": COMMAND}
NODES = {
    "pve1": {"bmc": {"driver": "fence_agent", "agent": "fence_apc_snmp", "options": {"snmp_version": SECRET}}},
    "pve2": {"pdu": {"on": COMMAND, "off": COMMAND, "status": COMMAND}, "operator": OPERATOR},
}
BLOCKS = {
    "site": {"name": "lab", "notify": COMMAND},
    "cluster": {"name": "lab", "api": {"token_secret": f"cmd:echo {SECRET}"}},
    "nodes": NODES,
    "switches": {"a": {"operator": OPERATOR}},
    "guests": [{"id": "vm:101", "tier": "gold", "probes": PROBES}],
    "services": {"shop": {"members": ["vm:101", "vm:102"], "rto": "1 min", "probes": PROBES}},
    "objectives": {"tiers": {"gold": {"rto": "5 min"}}},
    "backup": {
        "storage": "pbs",
        "restore": {"ids": [900, 901], "storage": "zfs", "guests": {"vm:101": {"command": COMMAND}}},
    },
    "standby": {"guests": {"vm:101": {"tier": "gold"}}},
    "storages": {"nas": {"healthy": COMMAND, "failover": {"command": COMMAND, "back": COMMAND, "operator": OPERATOR}}},
    "alerts": {"command": COMMAND, "alertmanager": {"url": f"https://alerts.example/{SECRET}"}},
    "evidence": {"signing_key": f"cmd:echo {SECRET}", "signer": "ha@example.org"},
}


def assert_rules_read_the_same(inventory: InventoryFile) -> None:
    facts = json.loads(json.dumps(facts_of(inventory)))
    sealed = from_facts(facts, inventory.path, inventory.sha256, drills(inventory))
    assert as_json(sealed) == as_json(inventory)
    assert controls(sealed.model) == controls(inventory.model)
    assert sealed.model.served.keys() == inventory.model.served.keys()
    for name in ("levels", "never_touch", "may_restart", "simulated", "lacks_guests"):
        assert getattr(sealed, name) == getattr(inventory, name)
    assert facts_of(sealed) == facts_of(inventory)


def test_no_secret_is_kept() -> None:
    inventory = described(BLOCKS)
    assert SECRET not in json.dumps(facts_of(inventory))
    assert_rules_read_the_same(inventory)


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(ROOT.glob("inventories/*.yml")), ids=lambda path: path.name)
def test_the_rules_read_the_same_in_the_facts(path: Path) -> None:
    assert_rules_read_the_same(load(path))


def kept_as_written(annotation: Any, kept: Any, path: str) -> Iterator[tuple[str, Any]]:
    """Yield the path and the type of each part of that type which the facts keep as it is."""
    if isinstance(annotation, type) and issubclass(annotation, Block):
        for name, hint in get_type_hints(annotation, include_extras=True).items():
            if name in annotation.model_fields and (kept is True or name in kept):
                of_key = kept is True or kept[name]
                if of_key is True or isinstance(of_key, dict):
                    yield from kept_as_written(hint, of_key, f"{path}.{name}")
        return
    if kept is True:
        yield path, annotation
    if get_origin(annotation) in (dict, Mapping) and kept is not True:
        kept = kept["*"]
    for part in get_args(annotation):
        yield from kept_as_written(part, kept, path)


def test_no_key_that_is_kept_can_hold_a_command_an_address_with_a_token_or_a_secret() -> None:
    risky = {path for path, kind in kept_as_written(Inventory, KEPT, "") if kind in (Word, Url, SecretRef, Bmc, Pdu)}
    assert risky == {".evidence.timestamp.url"}  # each run and each record names it, for `pveha timestamp`
