"""Terminal and report show each guest's downtime, and the part of it that healing caused."""

from __future__ import annotations

from pytest_pveha.report import downtime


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
    assert downtime.lines(VERDICT) == [
        "downtime: vm:105 at least 5 min; ct:103 80.0 s (by healing: 20.0 s); vm:101 live migration only"
    ]


def test_the_report_has_each_outage_with_its_bounds() -> None:
    table = downtime.table(VERDICT, {})
    assert table["guests"][1] == {"guest": "ct:103", "times": 2, "fault": "60.0 s", "healing": "20.0 s", "other": ""}
    lengths = [row["lasted"] for row in table["outages"]]
    assert lengths == ["at least 5 min", "59.0 s to 61.0 s", "19.0 s to 21.0 s", "not measured"]


def test_a_verdict_of_an_earlier_version_shows_nothing() -> None:
    assert (downtime.lines({}), downtime.table({}, {})) == ([], None)
