"""A consent for one scope allows no scope that breaks more."""

from pathlib import Path

import pytest

from pytest_pveha.inventory.consent import purpose_refusal
from pytest_pveha.terms.purposes import NIGHT, SCOPES, includes_scope
from tests.support.moves_kit import Moving


@pytest.mark.parametrize(
    ("granted", "allowed"),
    [
        ("one-per-role", ["one-per-role"]),
        ("covering", ["one-per-role", "covering"]),
        ("one-per-room", ["one-per-role", "one-per-room"]),
        ("all", list(SCOPES)),
    ],
)
def test_one_node_per_room_is_not_every_node(tmp_path: Path, granted: str, allowed: list[str]) -> None:
    site = Moving(tmp_path)
    site.consent(purpose=NIGHT, scope=granted)
    inventory = site.inventory()
    assert [scope for scope in SCOPES if purpose_refusal(inventory, NIGHT, scope) is None] == allowed


def test_single_nodes_are_not_several_at_once() -> None:
    assert [scope for scope in SCOPES if includes_scope(scope, "one-per-role", cuts_off_several=True)] == [
        scope for scope in SCOPES if scope != "covering"
    ]
