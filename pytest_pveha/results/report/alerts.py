"""Which fault raised an alert, and when: in one sentence, and as a table."""

from collections.abc import Mapping
from typing import Any, Final

from pytest_pveha.judge.stored_verdict import AlertedFault, Alerts
from pytest_pveha.results.report import badges
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.grouping import grouped

_ORDER: Final = ("rejected", "inconclusive", "warning", "not proven", "accepted", "not applicable")
_MOST_ROWS: Final = 100


def told(alerts: Alerts | None) -> str:
    """Return one line with the worst alert result for each kind of fault; empty if no fault needs an alert."""
    if alerts is None:
        return ""
    needed = [fault for fault in _worst_first(alerts) if fault.verdict != "not applicable"]
    results = []
    for kind, faults in grouped(needed, _kind).items():
        among = f", the worst of {len(faults)}" if len(faults) > 1 else ""
        results.append(f"{kind}: {faults[0].result}{among}")
    if not results:
        return ""
    return f"{'; '.join(results)} (objective: {durations.limit(alerts.within)})"


def table(alerts: Alerts | None, names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the template's variables; None if no fault has a result."""
    if alerts is None or not alerts.faults:
        return None
    return {
        "source": alerts.source,
        "within": durations.limit(alerts.within),
        "rows": [_row(fault, names) for fault in _worst_first(alerts)[:_MOST_ROWS]],
        "more": max(0, len(alerts.faults) - _MOST_ROWS),
    }


def _worst_first(alerts: Alerts) -> list[AlertedFault]:
    return sorted(alerts.faults, key=lambda fault: (_ORDER.index(fault.verdict), -(fault.high or 0)))


def _kind(fault: AlertedFault) -> str:
    return fault.fault.replace("-", " ")


def _row(fault: AlertedFault, names: Mapping[str, str]) -> dict[str, Any]:
    """Return the cells of one fault: its test, its alert, and the bounds of that alert's delay."""
    bounds = ""
    if fault.low is not None and fault.high is not None:
        bounds = f"{durations.tenth(fault.low)} to {durations.seconds(fault.high)}"
    alert = fault.alert or ""
    if fault.silenced:
        alert += " (silenced)"
    return {
        "fault": _kind(fault),
        "test": words.scenario(fault.test),
        "subject": words.short(words.named(fault.subject, names), 60),
        "result": fault.result,
        "bounds": bounds,
        "alert": alert,
        "details": words.named(fault.finding.details, names) if fault.finding else "",
        "verdict": badges.answer(fault.verdict),
    }
