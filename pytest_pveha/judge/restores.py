"""Each guest's last proven restore, and how long whole tiers took, on sites that ask for complete restores."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.measures.restores import restore_time, tier_restore, tier_restore_time
from pytest_pveha.judge.one_test import TestVerdict
from pytest_pveha.judge.records import RunFacts, strings
from pytest_pveha.record.kinds import LastRestore
from pytest_pveha.terms.verdicts import WORST_FIRST


def restores(tests: Sequence[TestVerdict], facts: RunFacts) -> dict[str, Any] | None:
    """Return the object ``restores`` of verdict.json; None if the journal lists no guests for it."""
    if facts.history is None or facts.history.restores is None:
        return None
    last = {row.guest: row for row in facts.history.restores}
    now = [
        LastRestore(claim.subject, facts.finished or "", facts.opened.run, claim.measured.value)
        for test in tests
        for claim in test.claims
        if test.verdict == "accepted" and claim.measure == restore_time.__name__ and claim.measured
    ]
    last |= {row.guest: row for row in sorted(now, key=lambda row: row.seconds or 0)}
    here: dict[str, list[str]] = {}
    for test in tests:
        if test.id in facts.tests and test.verdict in WORST_FIRST:
            for fault in facts.tests[test.id].faults:
                here.setdefault(fault.restores, []).append(test.verdict)
    guests = [
        {
            "guest": sid,
            "proven": row.at or None,
            "run": row.run or None,
            "seconds": row.seconds,
            "here": min(here.get(sid, ()), key=WORST_FIRST.index, default=None),
        }
        for sid, row in last.items()
    ]
    return {"guests": guests, "tiers": list(_tiers(tests, facts))}


def _tiers(tests: Sequence[TestVerdict], facts: RunFacts) -> Iterator[dict[str, Any]]:
    for test in tests:
        for claim in facts.tests[test.id].claims if test.id in facts.tests else ():
            if claim.measure != tier_restore_time.__name__:
                continue
            with suppress(Inconclusive):  # the test's own findings say why
                tier = tier_restore(facts.tests[test.id], claim.params)
                yield {
                    "tier": claim.subject,
                    "verdict": test.verdict,
                    "order": list(strings(claim.params.get("guests"))),
                    "seconds": tier.took.value,
                    "bytes_per_second": tier.throughput,
                    "estimate": {"guests": tier.guests + tier.others, "seconds": tier.estimate},
                    "without_backup": tier.unsaved,
                }
