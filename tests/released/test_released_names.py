"""What users of earlier versions call by name is there, and takes what it took."""

from __future__ import annotations

from pathlib import Path

import pytest
from interface import imports, interface, lost, still_taken, vocabulary
from releases import of

import pytest_pveha

GIVEN_UP: dict[str, str] = {
    "commands/verify/--signed is gone": "no page showed it, and only a signed folder is verified now",
    "foresight": "a module of the package, which architecture.md named",
    "hooks": "a module of the package, which architecture.md named",
    "verdict/tests[].repaired/required was True and is False": "every verdict still has it, but those of 24db915 don't",
    "destroy-unreferenced-disks": "a parameter of Proxmox VE that we sent, and no user gave",
    "CARD": "a placeholder in the description of a command",
    "Age": "a word in the heading of a standby's column, which now also covers the backups' interval",
    "Further": "a word in the heading of the record's list of unselected tests, which is now one line",
    "along": "a word in an example's docstring",
    "my-site": "the name of the example inventory, which is now prod.yml",
    "test_loss_of_one_path": "still a test in suites/, but the package itself names it no more",
    "purge": "a parameter of Proxmox VE that we sent, and no user gave",
    "inventory/guests[].tier/required was True and is False": "it is still required without find_guests",
    "inventory/production/default was 'all' and is 'spare'": "a crash must be written; the changelog has the step",
    "inventory/consent.production/default was None and is 'spare'": "a crash must be written in the consent too",
    "inventory/consent.purpose/default was None and is 'quick'": "a consent that says less must not grant more",
    "inventory/consent.after_first_loss/default was None and is 'continue'": "a plan proposes ask for crashes",
    "inventory/guests[].tier/default was None and is ''": "every earlier inventory names the tier",
}
"""A name that is gone on purpose, as the message has it → why no user misses it."""


def test_every_name_is_there(release: Path, pytestconfig: pytest.Config) -> None:
    """Fixtures, their members, measures, conditions, marks, options, commands, keys, kinds, fields, words and codes."""
    then = of(release, "interface.json")
    gone = [each for each in lost(then, interface(pytestconfig)) if each not in GIVEN_UP]
    assert not gone, "users of that version miss:\n" + "\n".join(gone)


def test_every_import_works(release: Path) -> None:
    """What its suites and its pages import is in the same module, and takes the same arguments."""
    then = of(release, "imports.json")
    assert list(lost(then, dict(imports(then)))) == []


@pytest.mark.slow
def test_every_documented_word_is_known(release: Path) -> None:
    """Whatever its pages printed as code, and the program knew, it still knows: a net under the test above."""
    words = (release / "words.txt").read_text(encoding="utf-8").split()
    known = vocabulary(Path(pytest_pveha.__file__).parent)
    gone = [word for word in words if word not in known and word not in GIVEN_UP]
    assert not gone, "these words stood in that version's pages, and mean nothing now:\n" + "\n".join(gone)


@pytest.mark.parametrize(
    ("old", "new", "same"),
    [
        ("(node)", "(node, *, brief=False)", True),
        ("(node)", "(nodes)", False),
        ("(node)", "(node, card)", False),
        ("(one, other)", "(other, one)", False),
        ("(*, at_most='45 min')", "(*, at_most='3 min')", False),
        ("(*, at_most='45 min')", "(*, at_most)", False),
        ("(*, within)", "(*, within='5 min')", True),
        ("(*nodes)", "(nodes)", False),
        ("(guest, to, *, alive=True)", "(guest, to, alive=True)", True),
    ],
)
def test_a_call_that_is_not_taken_any_more_is_seen(old: str, new: str, same: bool) -> None:
    """More may be given than before, and nothing else may be different."""
    assert still_taken(old, new) == same


def test_what_is_lost_is_named() -> None:
    """A key, a word of a list, another default and another signature; what came in addition is no loss."""
    then = {"a": {"b": 1, "c": ["x", "y"]}, "f": "(node)", "g": None}
    now = {"a": {"b": 2, "c": ["y", "z"], "new": 1}, "f": "(nodes)", "h": None}
    assert list(lost(then, now)) == [
        "a/b was 1 and is 2",
        "a/c/x is gone",
        "f(node) is now (nodes)",
        "g is gone",
    ]
    assert list(lost(then, then)) == []
