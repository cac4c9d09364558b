"""The table of removals fits today's code and tests, and only a failed quick test counts as noticing one."""

import ast
import shutil
from dataclasses import replace
from functools import cache
from itertools import zip_longest
from pathlib import Path

import pytest

from tests.proof.safeguards import forks, outcomes
from tests.proof.safeguards.table import ROOT, Removal, removals
from tests.proof.safeguards.tree import Tree
from tests.proof.safeguards.trying import try_removals

each_removal = pytest.mark.parametrize("removal", removals(), ids=lambda removal: removal.name)


@cache
def statements_of(text: str) -> list[ast.stmt]:
    return ast.parse(text).body


@each_removal
def test_the_old_text_occurs_once_and_its_replacement_changes_the_code(removal: Removal) -> None:
    text = (ROOT / removal.file).read_text(encoding="utf-8")
    changed = ast.parse(removal.applied_to(text)).body
    original = statements_of(text)
    # Dumping is slow, so begin at the change.
    line = text.count("\n", 0, text.index(removal.old))
    after = slice(sum(statement.end_lineno < line for statement in original), None)
    assert any(
        None in pair or ast.dump(pair[0]) != ast.dump(pair[1]) for pair in zip_longest(original[after], changed[after])
    )


@each_removal
def test_the_named_test_exists(removal: Removal) -> None:
    file, _, function = removal.test.partition("::")
    assert f"\ndef {function}(" in (ROOT / file).read_text(encoding="utf-8")


PRODUCT = """\
def may_break(consent):
    return consent == "given"

BY_DEFAULT = may_break("")
"""
TESTS = """\
import pytest
from product import BY_DEFAULT, may_break

def test_refuses():
    assert not may_break("")

def test_refuses_by_default():
    assert not BY_DEFAULT

def test_allows():
    assert may_break("given")

def test_fails():
    assert may_break("")

@pytest.mark.slow
def test_refuses_slowly():
    assert not may_break("")
"""
REMOVAL = Removal("consent", "It breaks.", "product.py", 'consent == "given"', "True", "test_it.py::test_refuses")


@pytest.fixture
def tree(tmp_path: Path, cold: None) -> Tree:
    """A product with one safeguard, and its tests."""
    root = tmp_path / "tree"
    (root / "tests" / "proof" / "safeguards").mkdir(parents=True)
    for plugin in (forks, outcomes):
        shutil.copy(plugin.__file__, root / "tests" / "proof" / "safeguards")
    (root / "pytest.ini").write_text("[pytest]\nmarkers = slow\naddopts = --disable-plugin-autoload -p timeout\n")
    (root / "product.py").write_text(PRODUCT)
    (root / "test_it.py").write_text(TESTS)
    return Tree(root)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changed", "said"),
    [
        ({}, "noticed"),
        ({"test": "test_it.py::test_refuses_by_default"}, "noticed"),
        ({"test": "test_it.py::test_missing"}, "These tests don't pass"),
        ({"test": "test_it.py::test_allows"}, "UNNOTICED"),
        ({"new": "unknown_name"}, "BROKEN"),
        ({"new": "True\nimport unknown_module"}, "BROKEN"),
        ({"test": "test_it.py::test_fails"}, "These tests don't pass"),
        ({"test": "test_it.py::test_refuses_slowly"}, "These tests don't pass"),
    ],
)
def test_only_a_quick_test_that_passed_and_now_fails_counts(
    tree: Tree, capsys: pytest.CaptureFixture[str], changed: dict[str, str], said: str
) -> None:
    assert try_removals(tree, [replace(REMOVAL, **changed)]) == (said == "noticed")
    assert any(line.startswith(said) for line in capsys.readouterr().out.splitlines())
    assert (tree.root / "product.py").read_text() == PRODUCT


@pytest.mark.slow
def test_a_function_loses_its_safeguard_without_a_new_interpreter(tree: Tree, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(Tree, "run")
    assert try_removals(tree, [REMOVAL])


@pytest.mark.slow
def test_removals_dont_see_each_other(tree: Tree, capsys: pytest.CaptureFixture[str]) -> None:
    harmless = replace(REMOVAL, name="harmless", new='"given" == consent')
    assert not try_removals(tree, [REMOVAL, harmless])
    said = capsys.readouterr().out
    assert "noticed    consent" in said
    assert "UNNOTICED  harmless" in said
