"""The journal's page says all that the code does."""

import re
from pathlib import Path

import pytest

from pytest_pveha import api
from pytest_pveha.judge.measures.harm import RESET_AUDITS
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.stored_tests import PHASES
from pytest_pveha.logbook.kinds import KINDS

GUIDE = Path(__file__).parents[3] / "contributing"
JOURNAL = (GUIDE / "journal.md").read_text(encoding="utf-8")
METHOD = (GUIDE / "judging.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("kind", sorted(KINDS))
def test_every_kind_and_field_is_documented(kind: str) -> None:
    """Each kind has a row that names each of its fields."""
    (row,) = (line for line in JOURNAL.splitlines() if line.startswith(f"| `{kind}` |"))
    assert KINDS[kind].required() <= set(re.findall(r"`(\w+)`", row))


def test_control_kinds_are_documented() -> None:
    """The list in the page is the list in the code."""
    said = JOURNAL[JOURNAL.index("*Control kinds*") : JOURNAL.index("One process writes")]
    assert set(re.findall(r"`([\w.]+)`", said)) == {kind for kind, model in KINDS.items() if model.CONTROL}


def test_measures_phases_and_audits_are_documented() -> None:
    """A page or a docstring defines every measure. The pages have every phase, and the audits that count."""
    assert [name for name in MEASURES if f"**`{name}`**" not in METHOD and not getattr(api, name).__doc__] == []
    assert all(f"*{name}*" in METHOD for name in PHASES)
    assert all(f"`{audit}`" in JOURNAL for audit in RESET_AUDITS)
