"""When the services of a production guest were back after its crash. Its probes may respond long before.

Method: contributing/judging.md, "Time to recover".
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import zip_longest
from typing import NamedTuple

from pytest_pveha.judge.guest_history import starts, stayed_put
from pytest_pveha.judge.intervals import Span, ValuePeriod
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import NEVER, BootLine


class ServicesBack(NamedTuple):
    """One crash of a guest whose services we knew."""

    between: Span
    """From before its fault until the next fault that may have crashed the guest."""
    bounds: Span
    """When its services were back. They end at ``NEVER`` if one stayed missing, or if we didn't see that."""


def services_back(test: TestFacts, sid: str) -> list[ServicesBack]:
    """Return the guest's crashes in the order of time. One that it survived in its first process doesn't count."""
    begins = [line.since for line in test.crashes if line.guest == sid and line.compared]
    if not begins or sid in stayed_put(test):
        return []
    boots = [line for line in test.boots if line.guest == sid and line.after_crash]
    crashes = []
    for begin, following in zip_longest(begins, begins[1:]):
        end = following or NEVER
        boot = next((line for line in boots if begin <= line.at < end), None)
        earliest, latest = _bounds(boot)
        # after a second start, as for a failback, we can't tell whether it has served for a moment before
        has_started_twice = sum(begin <= low < earliest for low, _ in starts(test, sid)) > 1
        crashes.append(ServicesBack((begin, end), (0 if has_started_twice else earliest, latest)))
    return crashes


def _bounds(boot: BootLine | None) -> Span:
    if boot is None:
        return 0, NEVER
    lacks_a_service = boot.services is not None and bool(boot.services.missing)
    return boot.closed_at, boot.at if boot.ended and not lacks_a_service else NEVER


def were_seen_back(test: TestFacts, sid: str) -> bool:
    """Return whether the guest has crashed, and we saw its services return each time."""
    crashes = services_back(test, sid)
    return bool(crashes) and all(crash.bounds[1] < NEVER for crash in crashes)


def until_services(test: TestFacts, sid: str, outages: Sequence[ValuePeriod]) -> list[ValuePeriod]:
    """Return the guest's outages in their order. The longest after each crash ends only with its services."""
    extended = list(outages)
    for crash in services_back(test, sid):
        since, until = crash.between
        places = [place for place, outage in enumerate(outages) if since <= outage.begin[1] < until]
        if not places:
            continue
        longest = max(places, key=lambda place: outages[place].shortest)
        earliest, latest = map(max, outages[longest].end, crash.bounds, strict=True)
        extended[longest] = replace(outages[longest], end=(earliest, latest))
    return extended
