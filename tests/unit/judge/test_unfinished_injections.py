"""A signal or a lost answer may end an injection that works all the same. What it costs the guests is reported."""

from dataclasses import replace

from pytest_pveha.judge.guest_outages import guest_outages
from pytest_pveha.judge.guest_stops import guest_stops
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.logbook.kinds import FaultEffect, FaultInject, Note
from tests.corpus import journals


def test_crashes_and_outages_count_without_the_line_of_the_injection():
    lines = journals.journal("defects/slow-recovery")
    unwritten = (FaultInject.KIND, FaultEffect.KIND)
    whole = gather(lines)
    cut = gather([replace(line, kind=Note.KIND, data={}) if line.kind in unwritten else line for line in lines])
    assert any(row.crashes for row in guest_stops(whole))
    assert guest_stops(cut) == guest_stops(whole)
    assert {row.cause for row in guest_outages(cut)} == {row.cause for row in guest_outages(whole)} >= {"fault"}
