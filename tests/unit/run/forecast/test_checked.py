"""The judge compares a forecast with the journal; report and history keep the result."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.history import History, HistoryEntry
from pytest_pveha.results.history.entry import entry
from pytest_pveha.results.report import forecasts
from pytest_pveha.results.report.verdict_values import read_test
from pytest_pveha.run.forecast.track_record import TrackRecord, measured, track_record
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, seen
from tests.support.verdict_schema import validate_verdict

RIGHT = {"nodes": ["pve2"], "starts": [120, 155], "responds": [135, 190]}


def journal(*more: Entry, without: str = "\0", **forecast: Any) -> list[Entry]:
    """Return a run in which vm:101 starts on pve2 after 127 s and responds after 147 s, with that forecast."""
    line = Entry("forecast", {"fault": "power-cut-1", "lost": ["pve1"], "guests": {"vm:101": RIGHT | forecast}}, TEST)
    entries = [one for one in accepted_run() if not one.data.get("what", "").startswith(without)]
    at = next(index for index, one in enumerate(entries) if one.kind == "fault.plan")
    return [*entries[:at], line, *entries[at:-3], *more, *entries[-3:]]


def verdict(entries: list[Entry]) -> dict[str, Any]:
    return judge(chained(entries)).to_json()


def outcome(entries: list[Entry]) -> tuple[str, str, list[tuple[str, str]]]:
    test = verdict(entries)["tests"][-1]
    return test["verdict"], test["forecasts"][0]["result"], [(one["code"], one["level"]) for one in test["findings"]]


@pytest.mark.parametrize("forecast", [{}, {"nodes": ["pve2", "pve3"]}, {"responds": None}])
def test_forecast_that_contains_the_measurement_holds(forecast: dict[str, Any]) -> None:
    assert outcome(journal(**forecast)) == ("accepted", "held", [])


@pytest.mark.parametrize(
    "forecast",
    [{"nodes": ["pve3"]}, {"starts": [170, 205]}, {"responds": [125, 140]}, {"nodes": [], "starts": None}],
)
def test_miss_is_only_a_warning(forecast: dict[str, Any]) -> None:
    assert outcome(journal(**forecast)) == ("accepted", "missed", [("forecast-missed", "warning")])


def test_what_was_not_measured_neither_holds_nor_misses() -> None:
    assert outcome(journal(without="service/", nodes=["pve3"]))[1] == "not checked"
    assert outcome(journal(without="process_start/", starts=[170, 205], responds=None))[1] == "not checked"


def test_forecast_is_void_once_the_lost_node_is_back() -> None:
    back = seen("membership/pve1", "offline", "online", 100, 101)
    assert outcome(journal(back, nodes=["pve3"])) == ("accepted", "not checked", [])


def test_guest_that_waits_on_its_lost_node_beyond_the_forecast_is_a_miss() -> None:
    back = seen("membership/pve1", "offline", "online", 100, 101)
    assert outcome(journal(back, starts=[60, 90]))[1] == "missed"


def test_verdict_and_report_have_both_side_by_side() -> None:
    whole = verdict(journal())
    validate_verdict(whole)
    (row,) = forecasts.rows(read_test(whole["tests"][-1]), {"vm:101": "erp"})
    assert (row["guest"], row["forecast"], row["measured"]) == (
        "erp",
        "starts on pve2 after 2 min to 2 min 35 s, responds after 2 min 15 s to 3 min 10 s",
        "started on pve2 after 2 min 7 s, responded after 2 min 27 s",
    )


def run(entries: list[Entry]) -> HistoryEntry:
    return entry("folder", chained(entries), Verdict.from_json(verdict(entries)))


def test_history_counts_checked_forecasts_and_learns_the_boot() -> None:
    runs = (run(journal()), run(journal(nodes=["pve3"])), run(journal(without="service/")), run(accepted_run()))
    assert track_record(History(entries=runs)) == TrackRecord(held=1, checked=2)
    assert measured(History(entries=runs)).boots["vm:101"] == pytest.approx((19, 20.6), abs=0.1)


def test_stored_run_from_before_forecasts_is_read() -> None:
    newer = run(journal())
    stored = newer.to_json()
    assert HistoryEntry.from_json(stored) == newer
    del stored["forecasts"]
    assert HistoryEntry.from_json(stored) == replace(newer, forecasts=())
