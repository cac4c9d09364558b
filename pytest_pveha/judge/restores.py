"""Each guest's last proven restore, and how long whole tiers took, on sites that ask for complete restores."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measures.restores import restore_time, tier_restore, tier_restore_time
from pytest_pveha.judge.records import RunFacts, strings
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import GuestRestore, Restores, TierEstimate, TierRestore
from pytest_pveha.logbook.kinds import LastRestore
from pytest_pveha.terms.verdicts import WORST_FIRST, worst


def restores(tests: Sequence[JudgedTest], facts: RunFacts) -> Restores | None:
    """Return the object ``restores`` of verdict.json; None if the journal lists no guests for it."""
    if facts.history is None or facts.history.restores is None:
        return None
    last_restores = {}
    for restore in [*facts.history.restores, *_proven_now(tests, facts)]:
        last_restores[restore.guest] = restore
    verdicts = _verdicts_by_guest(tests, facts)
    guests = []
    for sid, restore in last_restores.items():
        here = worst(verdicts[sid]) if sid in verdicts else None
        guests.append(GuestRestore(sid, restore.at or None, restore.run or None, restore.seconds, here))
    return Restores(guests, list(_tiers(tests, facts)))


def _proven_now(tests: Sequence[JudgedTest], facts: RunFacts) -> list[LastRestore]:
    """Return the restores of this run's accepted tests, the slowest last."""
    proven = []
    for test in tests:
        for claim in test.claims:
            if test.verdict == "accepted" and claim.measure == restore_time.__name__ and claim.low is not None:
                proven.append(LastRestore(claim.subject, facts.finished or "", facts.opened.run, claim.value))
    return sorted(proven, key=lambda restore: restore.seconds or 0)


def _verdicts_by_guest(tests: Sequence[JudgedTest], facts: RunFacts) -> dict[str, list[str]]:
    """Return the verdicts of the tests that restored each guest."""
    verdicts: dict[str, list[str]] = {}
    for test in tests:
        if test.id in facts.tests and test.verdict in WORST_FIRST:
            for fault in facts.tests[test.id].faults:
                verdicts.setdefault(fault.restores, []).append(test.verdict)
    return verdicts


def _tiers(tests: Sequence[JudgedTest], facts: RunFacts) -> Iterator[TierRestore]:
    """Yield a row for each tier whose guests were all restored and timed."""
    for test in tests:
        if test.id not in facts.tests or facts.tests[test.id].stood_still:
            continue
        for claim in facts.tests[test.id].claims:
            if claim.measure != tier_restore_time.__name__:
                continue
            with suppress(Inconclusive):  # the test's own findings say why
                tier = tier_restore(facts.tests[test.id], claim.params)
                yield TierRestore(
                    tier=claim.subject,
                    verdict=test.verdict,
                    order=strings(claim.params.get("guests")),
                    seconds=tier.took.value,
                    bytes_per_second=tier.throughput,
                    estimate=TierEstimate(tier.guests + tier.others, tier.estimate),
                    without_backup=tier.unsaved,
                )
