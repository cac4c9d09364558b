"""A bystander that reboots from inside is reported."""

from collections.abc import Iterator

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule


@rule(
    "{subject} rebooted from inside, although no fault was aimed at it",
    "Ask its owners whether they rebooted it; if not, read the guest's own log for a crash",
    since=5,
    level="warning",
    rank=8,
    watchers=("guest_processes", "vm_counters"),
)
def reboots_from_inside(test: TestFacts) -> Iterator[Breach]:
    """No guest outside the faults' reach reboots from inside.

    An update and a crash look the same from outside, so this only warns.
    """
    bystanders = scene.bystanders(test) if test.scene.nodes else {}
    rebooted = {sid: count for sid in bystanders if (count := history.reboots(test, sid))}
    if not rebooted:
        raise NoSubject
    for sid, count in rebooted.items():
        yield Breach(sid, count, "")
