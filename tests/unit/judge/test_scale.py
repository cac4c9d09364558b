"""Judging takes time in proportion to the journal, however many guests a site has."""

from collections.abc import Iterator

from pytest_pveha.judge import claims
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.phases import phases
from pytest_pveha.judge.records import TestFacts
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, claim, samples, seen

OF_EACH = ("recovery_time", "downtime", "not_before_death", "overlaps", "restarts", "ha_acts", "moves", "time_away")
"""Measures that are claimed of every guest."""


class Counted[T](list[T]):
    """A list that counts how often somebody went through it."""

    passes = 0

    def __iter__(self) -> Iterator[T]:
        self.passes += 1
        return super().__iter__()


def site(guests: int) -> TestFacts:
    """A node is lost with so many guests, which come back elsewhere."""
    entries = [entry for entry in accepted_run() if "vm:101" not in str(entry.data)]
    entries += [samples(f"inside:{node}", "good", -20, 500, subject=f"node:{node}:inside") for node in ("pve1", "pve2")]
    for sid in (f"vm:{number}" for number in range(101, 101 + guests)):
        entries += [
            Entry("watch", {"probe": f"tcp:{sid}", "subject": sid, "what": "tcp", "period_ms": 1000}, TEST),
            samples(f"tcp:{sid}", "good", -30, -0.1),
            samples(f"tcp:{sid}", "bad", 0, 147),
            samples(f"tcp:{sid}", "good", 147.1, 500),
            seen(f"service/{sid}", "started@pve1", "fence@pve1", 66, 67),
            seen(f"service/{sid}", "fence@pve1", "started@pve2", 126, 127),
            seen(f"process_start/{sid}@pve2", None, "started", 126.5, 128),
            *(claim(each, sid, "at_most", 300, node="pve1", nodes=["pve1", "pve2"]) for each in OF_EACH),
        ]
    return gather(chained(entries)).tests[TEST]


def passes(guests: int) -> tuple[int, int]:
    """How often all that was seen, and all that was sampled, is gone through to judge so many guests."""
    test = site(guests)
    observed = Counted(test.seen)
    sampled = Counted(test.runs)
    test.seen = observed
    test.runs = sampled
    verdicts = [claims.evaluate(test, each).verdict for each in test.claims]
    assert "accepted" in verdicts
    assert "running" in {phase.name for phase in phases(test)}
    return observed.passes, sampled.passes


def test_everything_that_was_seen_is_gone_through_as_often_for_many_guests_as_for_few() -> None:
    """A pass for each guest would make a thousand guests take a thousand times as long as one of the same journal."""
    assert passes(40) == passes(4)
