"""Marks the results of test guests, so that nobody takes them for those of an application."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from pytest_pveha.judge.records import TestFacts

NOTE: Final = "This was measured on a test guest, not on your application."

_BUILT_IN: Final = re.compile(r"(^|/)suites/\w+/\w+\.py::")
_QUOTE_OR_GUEST: Final = re.compile(r"`[^`]*`|“[^”]*”|(?<![^\s(])(?:(?:test )?guest )?(?P<sid>(?:vm|ct):\d+)\b")


def labelled(text: str, test_guests: Collection[str]) -> str:
    """Return the text with "test guest" before each test guest's id. Quoted commands and log lines don't change."""

    def label(match: re.Match[str]) -> str:
        if match["sid"] in test_guests:
            return f"test guest {match['sid']}"
        return match[0]

    return _QUOTE_OR_GUEST.sub(label, text)


def needs_note(test: TestFacts, test_guests: Collection[str]) -> bool:
    """Return whether a site's own test has claimed a measure for test guests only.

    Its docstring may promise something about an application. The built-in tests make promises about the cluster.
    """
    if "::" not in test.id or _BUILT_IN.search(test.id):
        return False
    of_test_guests = {claim.measure for claim in test.claims if claim.subject in test_guests}
    of_production = {claim.measure for claim in test.claims if claim.subject not in test_guests}
    return bool(of_test_guests - of_production)
