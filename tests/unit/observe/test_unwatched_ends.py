"""A guest's counts aren't complete if its process has ended while no test or move was watching."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.guest_history import ends
from pytest_pveha.judge.guest_outages import broken_tests
from pytest_pveha.judge.guest_stops import guest_stops
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.logbook.kinds import AuditLine
from pytest_pveha.observe.watchers.guest_processes import GuestProcesses
from pytest_pveha.terms.move_harm import CRASHED
from tests.corpus import journals
from tests.support.provision_kit import Played

CONTAINER = {"vmid": 101, "name": "dns", "node": "pve1", "kind": "ct"}


@pytest.mark.parametrize(
    ("step", "unwatched"), [(0, {"ct:101"}), (1, set()), (2, {"ct:101"}), (3, set()), (4, {"ct:101"}), (None, set())]
)
def test_only_an_end_before_between_or_after_the_watches_is_unwatched(monkeypatch, step, unwatched):
    monkeypatch.setattr(GuestProcesses, "_loop", lambda self: None)
    played = Played(guests=[CONTAINER, {"vmid": 102, "name": "web", "node": "pve2"}])

    def time_passes(number):
        played.gate.play(5)
        if number == step:
            played.world.guest_acts.reboot(played.world.guests[101], played.world.nodes["pve1"])
        played.gate.play(5)

    for number in (0, 2):
        time_passes(number)
        watcher = GuestProcesses(played.observer, played.site.nodes)
        for node in played.site.nodes:
            watcher._ask(node)
        time_passes(number + 1)
        watcher.stop()
    time_passes(4)
    assert played.observer.unwatched_ends.until_now() == unwatched


def complete(facts):
    return {row.guest for row in guest_stops(facts) if row.complete}


def test_the_counts_of_such_a_guest_are_incomplete():
    facts = gather(journals.journal("defects/slow-recovery"))
    before = complete(facts)
    facts.left = replace(facts.left, unwatched_ends=[min(before)])
    assert complete(facts) == before - {min(before)}


def test_so_are_those_of_a_guest_that_ends_in_a_test_at_whose_beginning_it_was_off():
    facts = gather(journals.journal("defects/slow-recovery"))
    before = complete(facts)
    first = next(iter(broken_tests(facts).values()))
    ended = {sid for sid in before if ends(first, sid)}
    opened_first = replace(first, id="off", event=None, scene=replace(first.scene, guests={}))
    facts.tests = {"off": opened_first, **facts.tests}  # a test is opened before the evacuation that it needs
    assert ended
    assert complete(facts) == before - ended


def test_a_crash_that_is_noticed_later_does_not_complete_them():
    """Nobody has seen how often the guest stopped, nor for how long."""
    facts = gather(journals.journal("defects/slow-recovery"))
    sid = min(complete(facts))
    facts.left = replace(facts.left, unwatched_ends=[sid])
    crashes = [CRASHED(sid), CRASHED(sid)]
    next(iter(broken_tests(facts).values())).audits.append(AuditLine("moves", "no", findings=crashes))
    assert sid not in complete(facts)
