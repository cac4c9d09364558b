"""A journal names the rules for judging under which its run was made."""

import json
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.journal import Journal
from pytest_pveha.logbook.rules_version import RULES, other_rules, rules_of


def test_a_new_journal_names_todays_rules(tmp_path: Path) -> None:
    """Whoever opens a run need not think of it, and cannot say otherwise."""
    with Journal(tmp_path / "journal.jsonl", LiveClock()) as journal:
        journal.write("run.open", {"run": "r1", "rules": 0})
        assert "rules" not in journal.write("note", {"text": "on it goes"}).data
    assert rules_of(tmp_path / "journal.jsonl") == RULES
    assert other_rules(RULES) == ""


@pytest.mark.parametrize(("opened", "rules"), [({}, 1), ({"rules": 1}, 1), ({"rules": 99}, 99)])
def test_a_journal_of_another_version_is_known_by_its_rules(tmp_path: Path, opened: object, rules: int) -> None:
    """The first ones had no number; a later version's are named as well."""
    path = tmp_path / "journal.jsonl"
    path.write_text(json.dumps({"data": opened}) + "\n")
    assert rules_of(path) == rules
    assert other_rules(rules) == f"made under rules {rules} for judging, and this version judges by rules {RULES}"


@pytest.mark.parametrize(
    "line", ['{"data":{"rules":0}}', '{"data":{"rules":"2"}}', '{"data":[]}', "{}", "", "[" * 99999]
)
def test_what_names_no_rules_is_refused(tmp_path: Path, line: str) -> None:
    """Nothing that a journal's first line may hold passes for older rules, which excuse another verdict."""
    path = tmp_path / "journal.jsonl"
    path.write_text(line)
    with pytest.raises(EvidenceError, match=r"journal\.jsonl:1: "):
        rules_of(path)
