"""Each guest's last proven restore, and the time for whole tiers, in words."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_pveha.judge.measures.restores import MIB
from pytest_pveha.results.report import words
from pytest_pveha.results.report.badges import badge
from pytest_pveha.terms import durations


def table(verdict: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the report's section, with the oldest proof first; None if the verdict lists no restores."""
    if not (restores := verdict.get("restores")):
        return None
    return {
        "told": _proven(restores),
        "rows": [
            {
                "guest": words.named(row["guest"], names),
                "proven": words.moment(row["proven"]) if row["proven"] else "never",
                "took": "" if row["seconds"] is None else durations.duration(row["seconds"]),
                "run": row["run"] or "",
                "here": row["here"] and badge(row["here"]),
            }
            for row in sorted(restores["guests"], key=lambda row: row["proven"] or "")
        ],
        "tiers": [
            {
                "badge": badge(tier["verdict"]),
                "told": words.capital(_tier(tier)),
                "order": words.named(", ".join(tier["order"]), names),
            }
            for tier in restores["tiers"]
        ],
    }


def lines(verdict: Mapping[str, Any]) -> list[str]:
    """Return the lines for the terminal."""
    if not (restores := verdict.get("restores")):
        return []
    return [f"restores: {_proven(restores)}", *(f"  {words.clean(_tier(tier))}" for tier in restores["tiers"])]


def _proven(restores: Mapping[str, Any]) -> str:
    guests = restores["guests"]
    return f"{sum(row['proven'] is not None for row in guests)} of {len(guests)} guests have a proven restore"


def _tier(tier: Mapping[str, Any]) -> str:
    if tier["seconds"] is None:
        return f"tier {tier['tier']} was not restored completely"
    text = f"tier {tier['tier']} took {durations.duration(tier['seconds'])}"
    if (estimate := tier["estimate"])["seconds"] is None:
        return text
    unsaved = f"; guests without a backup: {tier['without_backup']}" if tier["without_backup"] else ""
    return (
        f"{text} at {tier['bytes_per_second'] / MIB:.1f} MiB/s. Estimate, not measured: all {estimate['guests']} "
        f"guests would take {durations.duration(estimate['seconds'])}, one after the other{unsaved}"
    )
