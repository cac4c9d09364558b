"""The version of the rules by which a run was judged; the journal's first line names it."""

import json
from pathlib import Path
from typing import Final

from pytest_pveha.base.errors import EvidenceError

RULES: Final = 13
"""The version of the rules by which this version of pytest-pveha turns a journal into verdict.json.

contributing/journal.md says when to raise it.
"""

UNNUMBERED: Final = 1
"""The version of journals that name none, since they are older than the numbers."""


def rules_of(journal: Path) -> int:
    """Return the version of the rules that the journal's first line names.

    Raises:
        EvidenceError: there is no such line, or it names no valid version.
    """
    try:
        with journal.open(encoding="utf-8") as stream:
            rules = json.loads(stream.readline())["data"].get("rules", UNNUMBERED)
    except (OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise EvidenceError(
            f"{journal}:1: the first line does not say by which rules the run was judged ({error})"
        ) from None
    if not isinstance(rules, int) or isinstance(rules, bool) or rules < UNNUMBERED:
        raise EvidenceError(f"{journal}:1: rules {rules!r} is no version of the rules for judging")
    return rules


def other_rules(rules: int) -> str:
    """Return why a run under these rules may get another verdict today; empty if the rules are today's."""
    return "" if rules == RULES else f"made under rules {rules} for judging, and this version judges by rules {RULES}"
