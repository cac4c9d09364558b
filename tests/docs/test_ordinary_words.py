"""Users read ordinary words: in the manual, also in its generated pages, and in every text of the package."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.judge.rules import RULES
from pytest_pveha.results.report import result_texts

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "pytest_pveha"
INTERNAL = re.compile(
    r"\b(?:dead-m[ae]n|interlocks?|bystanders?|leases?|scope covering|beside (?:itself|themselves))\b", re.IGNORECASE
)
"""Write instead: undo timer, safety check, other guest, lock, every node once, test restore."""
KEPT = re.compile(
    r"""
    `[^`\n]*` | \]\([^)]*\)                # code, and a link's address
    | pveha[ -]lease | \[lease\]           # the command
    | --(?:pveha-)?scope\ covering
    | \.(?:lease|bystanders) | bystanders: # files and keys
    | \w*[-_/](?:interlock|bystander)\S* | bystander-\S+  # ids and codes
    """,
    re.VERBOSE,
)
NOT_FOR_USERS = (PACKAGE / "handles" / "programs", PACKAGE / "sim" / "servers" / "commands")
"""Programs for the nodes, and their simulation. A load's lease there is no lock."""


def internal_words(text: str) -> list[str]:
    text = re.sub(r"^```.*?^```", "", text, flags=re.MULTILINE | re.DOTALL)
    return INTERNAL.findall(KEPT.sub("", text.replace("DHCP lease", "")))


def texts_of(source: str) -> Iterator[str]:
    """Yield the strings that have several words, except docstrings."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if node in docstrings or not isinstance(node, ast.Constant):
            continue
        if isinstance(node.value, str) and " " in node.value:
            yield node.value


def test_no_page_has_an_internal_word() -> None:
    pages = {ROOT / "README.md", ROOT / "SECURITY.md", *(ROOT / "docs").rglob("*.md")}
    assert ROOT / "docs" / "reference" / "cli.md" in pages
    found = {page.name: internal_words(page.read_text(encoding="utf-8")) for page in pages}
    assert {name: hits for name, hits in found.items() if hits} == {}


def test_no_message_or_template_has_an_internal_word() -> None:
    found = []
    for path in [*PACKAGE.rglob("*.py"), *PACKAGE.rglob("*.j2"), *(ROOT / "suites").rglob("*.py")]:
        source = path.read_text(encoding="utf-8")
        if path.parent in NOT_FOR_USERS or not INTERNAL.search(source):
            continue
        texts = texts_of(source) if path.suffix == ".py" else [source]
        found += [f"{path.name}: {text}" for text in texts if internal_words(text)]
    assert found == []


def test_no_rule_is_shown_with_an_internal_word() -> None:
    assert "harm_to_bystanders" in RULES
    assert [name for name in RULES if internal_words(result_texts.measure_name(name))] == []


@pytest.mark.parametrize(
    ("source", "found"),
    [
        ('say(f"the interlock refuses {fault}")', ["interlock"]),
        ('say("no dead-man would undo it, and the lease is lost")', ["dead-man", "lease"]),
        ('say("please add it to consent.bystanders, or run pveha lease --break")', []),
        ('"""The interlock is a word for contributors."""\ncode = "interlock"', []),
    ],
)
def test_messages_are_searched_but_keys_and_docstrings_are_not(source: str, found: list[str]) -> None:
    assert [word for text in texts_of(source) for word in internal_words(text)] == found
