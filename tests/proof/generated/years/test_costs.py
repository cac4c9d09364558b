"""The costs of a year come from the simulator's record. These records are written by hand."""

from dataclasses import replace

import pytest

from tests.oracle.forgery import Records, utc
from tests.oracle.signed_record import DAY, Record
from tests.oracle.truth import Spell, Truth
from tests.proof.generated.years.costs import NEW_EXCEPTION, Cost, cost_of

AT_THE_LIMIT = Cost(16, 0, 240, 0, 0, 50, [NEW_EXCEPTION])


def record(day: float, until: str = "1970-04-01", *, is_complete: bool = True) -> Record:
    return Record({"at": utc(day * DAY), "completeness": {"complete": is_complete, "until": until}}, 0)


def test_only_sudden_losses_and_moves_of_production_count(tmp_path):
    past = Records(tmp_path)
    for moment, why in ((5, "power off"), (20, "power off"), (30, "watchdog"), (40, "reboot")):
        past.event(moment, "dead", node="pve1", why=why)
    past.event(45, "guest_added", guest="vm:777")
    for moment, guest in ((50, "vm:101"), (51, "vm:777"), (52, "vm:9100"), (110, "vm:101")):
        past.event(moment, "guest_migrated", guest=guest)
    for moment, why in ((60, "shutdown"), (61, "migrated"), (300, "stopped")):
        past.event(moment, "guest_process_stop", guest="vm:101", why=why)
    cost = cost_of(Truth(past.truth), Spell(10, 400), [Spell(10, 90)], [Spell(100, 200)], [record(0)], [])
    assert cost == Cost(1, 1, 2, migrations_of_updates=1, restarts=1, days_without_record=0, chores=())


@pytest.mark.parametrize(
    ("records", "days"),
    [
        ([record(0)], 7),
        ([record(0), record(6.9)], 4),
        ([record(0), record(2.9)], 0),
        ([record(0), record(2.9, is_complete=False), record(4.9)], 2),
        ([record(0), record(2.9, until="1970-01-08")], 2),
    ],
)
def test_a_record_is_valid_while_it_is_complete_and_until_an_update_or_its_last_day(tmp_path, records, days):
    past = Records(tmp_path)
    past.event(2.8 * DAY, "version_is", node="pve1", version="9.1.10")
    assert cost_of(Truth(past.truth), Spell(0, 10 * DAY), [], [], records, []).days_without_record == days


@pytest.mark.parametrize(
    ("changed", "uses_update", "missed"),
    [
        ({}, False, 0),
        ({}, True, 2),
        ({"migrations": 0, "days_without_record": 0}, True, 0),
        ({"power_cuts": 17}, False, 1),
        ({"migrations": 241}, False, 1),
        ({"chores": ["look into exit code 6"]}, False, 1),
    ],
)
def test_each_goal_can_be_missed(changed, uses_update, missed):
    assert len(list(replace(AT_THE_LIMIT, **changed).missed_goals(uses_update=uses_update))) == missed
