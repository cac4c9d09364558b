"""Which fault raised an alert, and when: in one sentence, and as a table."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from pytest_pveha.results.report import badges, words
from pytest_pveha.terms import durations

_ORDER: Final = ("rejected", "inconclusive", "warning", "not proven", "accepted", "not applicable")
_MOST_ROWS: Final = 100


def _worst_first(alerts: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return sorted(alerts["faults"], key=lambda row: (_ORDER.index(row["verdict"]), -(row["high"] or 0)))


def told(verdict: Mapping[str, Any]) -> str:
    """Return the worst result of each kind of fault that needs an alert; empty if the run has none."""
    kinds: dict[str, list[Mapping[str, Any]]] = {}
    for row in _worst_first(verdict.get("alerts") or {"faults": ()}):
        if row["verdict"] != "not applicable":
            kinds.setdefault(row["fault"].replace("-", " "), []).append(row)
    results = [
        f"{kind}: {rows[0]['result']}" + f", the worst of {len(rows)}" * (len(rows) > 1) for kind, rows in kinds.items()
    ]
    return "; ".join(results) + f" (objective: {durations.limit(verdict['alerts']['within'])})" if results else ""


def table(verdict: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the template's variables; None if no fault has a result."""
    alerts = verdict.get("alerts")
    if not alerts or not alerts["faults"]:
        return None
    return {
        "source": alerts["source"],
        "within": durations.limit(alerts["within"]),
        "rows": [
            {
                "fault": row["fault"].replace("-", " "),
                "test": words.scenario(row["test"]),
                "subject": words.short(words.named(row["subject"], names), 60),
                "result": row["result"],
                "bounds": ""
                if row["high"] is None
                else f"{durations.tenth(row['low'])} to {durations.seconds(row['high'])}",
                "alert": (row["alert"] or "") + " (silenced)" * row["silenced"],
                "details": words.named((row["finding"] or {}).get("details", ""), names),
                "verdict": badges.answer(row["verdict"]),
            }
            for row in _worst_first(alerts)[:_MOST_ROWS]
        ],
        "more": max(0, len(alerts["faults"]) - _MOST_ROWS),
    }
