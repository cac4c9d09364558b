"""YAML ends a text at `` #``, but people write numbers that way. No such text is cut without a word."""

from pathlib import Path

import pytest

from pytest_pveha.base.errors import InventoryError
from pytest_pveha.inventory import InventoryFile, load
from tests.support.inventory_texts import CONSENT, REAL


def changed(old: str, new: str) -> InventoryFile:
    text = REAL + CONSENT
    assert old in text
    return load(Path("site.yml"), text.replace(old, new, 1).encode())


@pytest.mark.parametrize(
    ("old", "new", "correction"),
    [
        ("CHG-1", "RT #4711", 'ticket: "RT #4711"'),
        ("CHG-1", "RT #4711 and #12  # the change ticket", 'ticket: "RT #4711 and #12"  # the change ticket'),
        ("CHG-1", "Jira #OPS-12", 'ticket: "Jira #OPS-12"'),
        ("CHG-1", "#4711", '"#4711" in quotes'),
        ("boss", "Change board #2", 'granted_by: "Change board #2"'),
        ("  pve2:\n", "  pve2:\n    room: Hall #2\n", 'room: "Hall #2"'),
        ("  pve2:\n", "  pve2:\n    feed: UPS #2\n", 'reads only "UPS"'),
    ],
)
def test_a_text_with_a_number_needs_quotes(old: str, new: str, correction: str) -> None:
    with pytest.raises(InventoryError) as caught:
        changed(old, new)
    assert correction in str(caught.value)


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("CHG-1 # 2nd attempt", "CHG-1"),
        ("CHG-1 #approved", "CHG-1"),
        ("CHG-1    #2nd attempt", "CHG-1"),
        ('"RT #4711" #2', "RT #4711"),
        ("RT#4711", "RT#4711"),
    ],
)
def test_an_ordinary_comment_stays_one(written: str, meant: str) -> None:
    consent = changed("CHG-1", written).model.consent
    assert consent is not None
    assert consent.ticket == meant


@pytest.mark.parametrize(
    "value", ["address: 192.0.2.11", "tier: gold", "cluster: prod1", "env:TOKEN", "ca.pem", "04:00:00Z"]
)
def test_a_value_that_cannot_have_a_hash_may_have_any_comment(value: str) -> None:
    assert changed(value, f"{value} #1st").model == changed(value, value).model


def test_a_word_of_a_fixed_choice_may_have_any_comment() -> None:
    assert changed("[power]", "\n    - power #1st").model == changed("[power]", "[power]").model
