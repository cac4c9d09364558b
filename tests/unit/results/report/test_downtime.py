"""Terminal and report show each guest's downtime, and the part of it that healing caused."""

from pytest_pveha.judge.stored_verdict import GuestStops, Outage
from pytest_pveha.results.report import downtime, scope
from pytest_pveha.results.report.verdict_values import read_verdict


def outage(guest, cause, low, high, observed="port"):
    about = {"test": "power_loss[other-1]", "began": "2026-03-01T02:00:00Z"}
    return {"guest": guest, "cause": cause, "low": low, "high": high, "observed": observed, **about}


VERDICT = {
    "downtime": [
        outage("vm:101", "healing", 0, None, "migration"),
        outage("ct:103", "fault", 59, 61),
        outage("vm:105", "fault", 300, None, "process"),
        outage("ct:103", "healing", 19, 21),
    ]
}


def test_the_terminal_names_the_worst_guest_first() -> None:
    assert downtime.lines(read_verdict(VERDICT)) == [
        "downtime: vm:105 at least 5 min; ct:103 80.0 s (by healing: 20.0 s); vm:101 live migration only"
    ]


def test_the_report_has_each_outage_with_its_bounds() -> None:
    table = downtime.table(read_verdict(VERDICT), {})
    uncounted = dict.fromkeys(("crashes", "restarts", "migrations"), "can't tell")
    assert table["guests"][1] == {"guest": "ct:103", **uncounted, "downtime": "80.0 s", "healing": "20.0 s"}
    lengths = [row["lasted"] for row in table["outages"]]
    assert lengths == ["at least 5 min", "59.0 s to 61.0 s", "19.0 s to 21.0 s", "not measured"]


def test_time_in_which_nobody_could_ask_a_guest_is_not_counted_as_downtime() -> None:
    assert downtime.length([Outage(low=89, high=167)]) == "1 min 29 s to 2 min 47 s"


def stops(guest, crashes, restarts, migrations, *, complete=True):
    return {"guest": guest, "crashes": crashes, "restarts": restarts, "migrations": migrations, "complete": complete}


def test_the_table_begins_with_most_crashes_and_counts_the_spared_guests() -> None:
    counted = [stops("ct:103", 2, 1, 0), stops("vm:101", 0, 0, 1), stops("vm:102", 0, 0, 0), stops("vm:105", 1, 0, 0)]
    table = downtime.table(read_verdict({**VERDICT, "stops": counted}), {})
    assert [list(row.values()) for row in (*table["guests"], table["total"])] == [
        ["ct:103", "2", "1", "0", "80.0 s", "20.0 s"],
        ["vm:105", "1", "0", "0", "at least 5 min", ""],
        ["vm:101", "0", "0", "1", "live migration only", "live migration only"],
        ["3", "1", "1", "at least 6 min 18 s", "20.0 s"],
    ]
    assert table["spared"] == 1


def test_what_was_not_watched_is_never_0() -> None:
    verdict = {"stops": [stops("vm:101", 1, 0, 0, complete=False)]}
    (row,) = downtime.table(read_verdict(verdict), {})["guests"]
    assert (row["crashes"], row["restarts"], row["downtime"]) == ("at least 1", "can't tell", "can't tell")
    (fact,) = scope.production(scope.Harm([GuestStops("vm:101", complete=False)]), {"vm:101": "mail"})
    assert fact == ("Production", "no crash seen", "We couldn't watch mail all the time.")


def test_a_verdict_of_an_earlier_version_shows_nothing() -> None:
    assert (downtime.lines(read_verdict({})), downtime.table(read_verdict({}), {})) == ([], None)
