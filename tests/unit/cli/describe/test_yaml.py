"""An inventory that we write is read back as what it was, whatever its values are."""

from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.cli.describe.draft import Draft, as_inventory, by_id
from pytest_pveha.cli.describe.files import data_of
from pytest_pveha.cli.describe.yaml_text import YamlText, in_line, plain_text, scalar
from pytest_pveha.inventory.document import parse

KEYS = st.text(st.characters(min_codepoint=33, max_codepoint=126), min_size=1, max_size=12)
PLAIN = st.one_of(
    st.booleans(),
    st.integers(-(10**9), 10**9),
    st.text(st.characters(categories=("L", "N", "P", "S", "Zs")), min_size=1, max_size=30),
)
VALUES = st.recursive(
    PLAIN, lambda inner: st.one_of(st.lists(inner, max_size=4), st.dictionaries(KEYS, inner, max_size=4)), max_leaves=12
)


def read(text: str) -> Any:
    """The data of a YAML text, as inventories are read."""
    document = parse(Path("x.yml"), text.encode())
    assert document.findings == []
    return document.data


def tupled(value: Any) -> Any:
    """The value as inventories are read: with tuples for lists."""
    if isinstance(value, dict):
        return {key: tupled(item) for key, item in value.items()}
    return tuple(map(tupled, value)) if isinstance(value, list) else value


@pytest.mark.slow
@given(st.dictionaries(KEYS, VALUES, min_size=1, max_size=5))
def test_whatever_is_written_is_read_back(data: dict[str, Any]) -> None:
    """No value changes its type or loses a character."""
    assert read(plain_text(data, ["head"])) == tupled(data)
    assert read(f"all: {in_line(data)}\n") == {"all": tupled(data)}


@pytest.mark.parametrize(
    ("text", "written"),
    [
        ("9.1", '"9.1"'),
        ("0117", '"0117"'),
        ("1e5", '"1e5"'),
        ("0x1f", '"0x1f"'),
        ("on", '"on"'),
        ("~", '"~"'),
        ("a: b", '"a: b"'),
        ("a #b", '"a #b"'),
        ("192.0.2.11:8006", "192.0.2.11:8006"),
        ("10.0.0.0/24", "10.0.0.0/24"),
        ("file:keys/token", "file:keys/token"),
        ("ssh-ed25519 AAAA+/=", "ssh-ed25519 AAAA+/="),
        ("vm:101", "vm:101"),
    ],
)
def test_only_what_needs_quotes_has_them(text: str, written: str) -> None:
    """Numbers, truth values and comments in disguise are quoted; addresses and ids are not."""
    assert scalar(text) == written
    assert read(f"key: {written}") == {"key": text}


def test_notes_stand_where_they_belong() -> None:
    """A guess is behind its value, what is missing is below its block, and removing the mark fills it in."""
    draft = Draft()
    draft.put("site", "name", value="lab")
    draft.put("nodes", "pve1", "address", value="192.0.2.11")
    draft.put("nodes", "pve1", "room", value="a", guess="from a map")
    draft.lack("nodes", "pve1", line="feed: [FEED]")
    draft.put("guests", "vm:101", "tier", value="gold", guess="how much it matters")
    text = YamlText(draft).inventory(["head"])
    assert "    room: a  # guess: from a map\n    # missing: feed: [FEED]\n" in text
    assert "  - id: vm:101\n    tier: gold  # guess: how much it matters\n" in text
    assert read(text) == tupled(as_inventory(draft.data))
    assert read(text.replace("# missing: ", ""))["nodes"]["pve1"]["feed"] == ("FEED",)


def test_guests_are_found_by_their_id(tmp_path: Path) -> None:
    """Both forms of the data are the same inventory."""
    path = tmp_path / "x.yml"
    path.write_text("guests:\n  - {id: vm:101, tier: gold}\n  - {id: ct:102, tier: gold}\n")
    data = data_of(path)
    assert by_id(data) == {"guests": {"vm:101": {"tier": "gold"}, "ct:102": {"tier": "gold"}}}
    assert as_inventory(by_id(data)) == data
