"""The inventories that the released manual shows still load, and its keys keep their choices and defaults."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
from manual import BLOCKS, FILES, PAGES, Block, block_with
from ruamel.yaml import YAML

from pytest_pveha.inventory import load
from tests.docs.test_inventory_pages import FIELDS, ROW, blocks, choices, read

CHANGELOG = Path(__file__).parents[2] / "CHANGELOG.md"

SCREEN = block_with("now: power cut")
EXAMPLES = [block for block in BLOCKS if re.match(r"[a-z_]+:\s", block.text) and block.text != SCREEN]
"""Whole inventories, and parts that the reader adds to one."""

CHANGED_ON_PURPOSE = {
    "consent.production": "write `production: once` or `all` into both inventory and consent",
    "consent.purpose": "Add `purpose: acceptance`, `night` or `update`",
    "consent.after_first_loss": "`after_first_loss: ask` to keep that question",
}
"""A key with another default → the words of its upgrade step in the changelog."""


def parsed(text: str) -> dict[str, Any]:
    return YAML(typ="safe", pure=True).load(text)


def merged(inventory: dict[str, Any], part: dict[str, Any]) -> dict[str, Any]:
    result = dict(inventory)
    for key, value in part.items():
        if isinstance(value, dict) and key in inventory:
            result[key] = merged(inventory[key], value)
        else:
            result[key] = value
    return result


def completed(example: Block) -> str:
    """Return the example as a whole inventory: a part goes into the minimal one, with the guests that it names."""
    part = parsed(example.text)
    if "site" in part:
        return example.text
    inventory = parsed(FILES["inventories/example-minimal.yml"])
    inventory["objectives"]["tiers"]["silver"] = {"rto": "20 min"}
    if "standby" in part:
        del inventory["test_guests"]
        del inventory["production"]
    else:
        guest = {"tier": "gold", "probes": [{"tcp": {"host": "192.0.2.21", "port": 443}}]}
        inventory["guests"] = [guest | {"id": f"vm:{vmid}"} for vmid in (103, 111, 112, 113)]
    if "alerts" in part:  # the page's second example adds to its first
        inventory = merged(inventory, parsed(block_with("alertmanager: {url:")))
    if "probes" in part:
        inventory["guests"][0] |= part
        part = {}
    return json.dumps(merged(inventory, part))


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda block: f"{Path(block.page).stem}-{block.text.split(':')[0]}")
def test_an_example_loads(example: Block, tmp_path: Path) -> None:
    assert load(tmp_path / "site.yml", completed(example).encode()).model.nodes


@pytest.mark.parametrize("path", [path for path in FILES if path.endswith(".yml")])
def test_an_inventory_that_it_links_to_loads(path: str, tmp_path: Path) -> None:
    assert load(tmp_path / "site.yml", FILES[path].encode()).model.nodes


def documented_keys() -> dict[str, tuple[str, str]]:
    """Return the cells with each key's values and its default."""
    sections = blocks(PAGES["docs/reference/inventory.md"]) | {"simulator": PAGES["docs/reference/simulator.md"]}
    found = {}
    for block, text in sections.items():
        for key, values, default, _ in ROW.findall(text):
            found[f"{block}.{key}"] = (values, default)
    return found


KEYS = documented_keys()


def test_the_keys_exist_with_their_choices() -> None:
    assert len(KEYS) > 200
    assert KEYS.keys() - FIELDS.keys() == set()
    for key, (values, _) in KEYS.items():
        if today := choices(FIELDS[key].annotation):
            assert set(re.findall(r"`([^`]+)`", values)) <= today, key


def has_other_default(key: str) -> bool:
    field = FIELDS[key]
    default = KEYS[key][1].strip("`")
    if default == "required":
        return False
    if field.is_required():
        return True
    return isinstance(field.default, str | int | float) and read(field, default) != field.default


def test_a_default_changes_only_with_an_upgrade_step() -> None:
    assert {key for key in KEYS if has_other_default(key)} == CHANGED_ON_PURPOSE.keys()
    changes = CHANGELOG.read_text(encoding="utf-8")
    assert [step for step in CHANGED_ON_PURPOSE.values() if step not in changes] == []
