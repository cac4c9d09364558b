"""Whether a guest's database has kept the writes that it had committed before a fault."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, counted
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.registry import Definition, HasSid, Measure
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement

RECENT: Final = 5
"""Most seconds between the last commit and the fault. Caches lose only recent writes."""


def judge_lost_commits(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many confirmed writes were missing afterwards. None counts only if the fault hit a busy database."""
    line = next((line for line in test.commits if line.guest == subject), None)
    if line is None:
        raise Inconclusive(f"nothing was written into {subject}; that needs the mark commits, and it as `guest`")
    if not line.confirmed:
        raise Inconclusive(f"nothing was written into {subject}: {line.trouble}")
    if line.lost is None:
        raise Inconclusive(f"the commits of {subject} couldn't be read back: {line.trouble}")
    details = f"of {line.confirmed} that were committed"
    if line.lost:
        return replace(counted(line.lost, line.lost), about=f"{details}, the first being number {line.first_lost}")

    fault, _, _ = effect_of(test)
    guest = test.scene.guests.get(subject)
    if guest is None or Placement.of(guest.was).node not in (*fault.of, *fault.down):
        raise Inconclusive(f"{subject} didn't run on the node that failed")
    if begin_of(test) - line.last > RECENT * SECOND:
        raise Inconclusive(f"{subject} confirmed no write in the last {RECENT} s before the fault")
    return replace(counted(0, 0), about=details)


@Definition(
    judge_lost_commits,
    "count",
    above="the database in {subject} lost {value} of the writes that it had committed",
    remedy="Check that the database syncs each commit, and the cache mode of its disk. A replica lacks the last writes",
    disproves=Premise.GUEST,
)
def lost_commits(guests: Iterable[HasSid]) -> Measure:
    """How many committed writes each guest's database has lost. Needs the mark ``commits``."""
    return Measure(guests=tuple(guests))
