"""What a run didn't try to prove. It is no mark against the run, so it comes after page one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from pytest_pveha.judge.tested_nodes import NO_TURN
from pytest_pveha.results.report import words
from pytest_pveha.terms import left_out
from pytest_pveha.terms.updates import is_steered
from pytest_pveha.terms.verdicts import RUN, UNCOUNTED


def gaps(verdict: Mapping[str, Any]) -> list[str]:
    """Return each gap with the way to close it, the most important first."""
    return [" ".join(words.sentence(words.capital(text)) for text in pair if text) for pair in _gaps(verdict)]


def _gaps(verdict: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    tests = [test for test in verdict["tests"] if test["verdict"] not in UNCOUNTED]
    told = {RUN, *(test["id"] for test in tests)}
    unselected: Counter[tuple[str, str]] = Counter()
    ungranted, unseen = set(), []
    for item in (item for item in verdict["not_proven"] if item["id"] not in told):
        finding = item["finding"]
        if item["id"] == NO_TURN:
            yield f"A node was passed over: {item['reason']}", finding["remedy"]
        elif finding["code"] in left_out.NOT_SELECTED:
            unselected[item["reason"], finding["remedy"]] += 1
        elif finding["code"] == left_out.NOT_GRANTED.name:
            ungranted.add(finding["fields"]["kind"])
        else:
            unseen.append(item["id"])
    if not is_steered(verdict):  # an update selects its tests itself
        yield from ((f"{words.count(count, 'test')} {why}", remedy) for (why, remedy), count in unselected.items())
        reset = left_out.RESET_NOT_GRANTED
        if any(reset.name in row.get("left_out", ()) for row in verdict.get("requirements") or ()):
            yield "Tests that may reset the whole site didn't run", reset.remedy
    if ungranted:
        yield f"Trials that the consent doesn't grant: {', '.join(sorted(ungranted))}", left_out.NOT_GRANTED.remedy
    if unseen:
        measured = {claim["measure"] for test in tests for claim in test["claims"] if claim["verdict"] != "not proven"}
        kinds = [words.measure(name) + " (in some tests)" * (name in measured) for name in unseen]
        named = dict.fromkeys(words.GUEST.sub("a guest", kind) for kind in kinds)
        yield words.short(f"Not measured: {'; '.join(named)}"), ""
