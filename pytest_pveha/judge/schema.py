"""The JSON Schema of verdict.json, for programs that read it without this package."""

from __future__ import annotations

from itertools import combinations
from typing import Any, get_args

from pytest_pveha.judge.forecasts import Result
from pytest_pveha.judge.guest_outages import CAUSES
from pytest_pveha.judge.measured import Comparison
from pytest_pveha.judge.phases import NAMES
from pytest_pveha.judge.verdict import SCHEMA
from pytest_pveha.terms.finding import LEVELS
from pytest_pveha.terms.price import STOPS
from pytest_pveha.terms.updates import CLEAN, RESET, UNKNOWN
from pytest_pveha.terms.verdicts import QUALIFIERS, UNCOUNTED, WORST_FIRST

_TEXT: dict[str, Any] = {"type": "string"}
_TEXTS: dict[str, Any] = {"type": "array", "items": _TEXT}
_NUMBER: dict[str, Any] = {"type": "number"}
_MAYBE_NUMBER: dict[str, Any] = {"type": ["number", "null"]}
_MOMENT: dict[str, Any] = {"type": ["string", "null"], "format": "date-time"}


def verdict_schema() -> dict[str, Any]:
    """Return the JSON Schema (2020-12) of verdict.json, schema 1. Later versions may add keys, and remove none."""
    accepted = ["accepted"]
    for count in (1, 2, 3, 4):  # with qualifiers, such as "accepted (partial, simulated)"
        accepted += [f"accepted ({', '.join(some)})" for some in combinations(QUALIFIERS, count)]
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "pytest-pveha verdict",
        "description": "What one run proved. Durations in seconds; value is null when censored or not measured.",
        **_object(
            {
                "schema": {"const": SCHEMA},
                "run": _TEXT,
                "site": _TEXT,
                "simulated": {"type": "boolean"},
                "started": _MOMENT,
                "finished": _MOMENT,
                "verdict": {"enum": [*accepted, *(word for word in WORST_FIRST if word != "accepted")]},
                "scope": _TEXT,
                "gate": _object(
                    {
                        "verdict": {"enum": ["accepted", "rejected", "inconclusive", "not proven", "not applicable"]},
                        "checks": {"type": "array", "items": {"type": "object"}},
                    }
                ),
                "not_proven": {
                    "type": "array",
                    "items": _object({"id": _TEXT, "reason": _TEXT, "finding": _finding()}, optional=("finding",)),
                },
                "tests": {"type": "array", "items": _test()},
                "requirements": {"type": "array", "items": _requirement()},
                "coverage": _coverage(),
                "restores": _restores(),
                "nodes": {"type": "object", "additionalProperties": {"enum": [*WORST_FIRST]}},
                "downtime": {"type": "array", "items": _outage()},
                "stalls": {"type": "array", "items": _stall()},
                "stops": {"type": "array", "items": _stops()},
                "production": _object({"mode": _TEXT, "test_guests": _TEXTS, "forecast": {"type": "object"}}),
                "come_back": _object(
                    {"failovers": {"type": "object"}, "guests": {"type": "array", "items": _answer()}}
                ),
                "left": _object(
                    {
                        "compared": {"type": "boolean"},
                        "differences": _TEXTS,
                        "surroundings": _TEXTS,
                        "by_others": _TEXTS,
                    },
                    optional=("by_others",),
                ),
                "levels": {"type": "array", "items": _object(dict.fromkeys(("code", "level", "reason"), _TEXT))},
                "time": _time(),
                "alerts": _alerts(),
                "campaign": _campaign(),
                "update": _update(),
                "updated_nodes": {"type": "array", "items": _updated_node()},
                "updated_software": {"type": "object"},
                "approval": {
                    **_object({"approved_by": _TEXT, "key": _TEXT, "plan_digest": _TEXT}),
                    "type": ["object", "null"],
                },
            },
            closed=False,
            optional=(
                "update",
                "updated_nodes",
                "updated_software",
                "alerts",
                "levels",
                "restores",
                "nodes",
                "downtime",
                "stalls",
                "stops",
                "production",
                "come_back",
            ),
        ),
    }


def _answer() -> dict[str, Any]:
    """Return the schema of the forecast of whether one guest would come back after its node's loss."""
    return _object(
        {
            **dict.fromkeys(("guest", "name", "why", "doubt", "result"), _TEXT),
            "ha": {"type": "boolean"},
            "nodes": _TEXTS,
            "shown": {"type": "object"},
            "boot": {"type": ["object", "null"]},
            "expected": {"type": ["array", "null"], "items": _NUMBER},
            "rto": _MAYBE_NUMBER,
            "in_time": {"enum": ["yes", "no", "maybe", "agent", "unknown"]},
            "uses": _TEXTS,
            "settings": {"type": "object"},
            "hosts": _TEXTS,
            "waits": _NUMBER,
            "late_mounts": _NUMBER,
            "start_unseen": {"type": "boolean"},
            "lacks_memory": _NUMBER,
            "came_back_lacking": _NUMBER,
        },
        optional=(
            "uses",
            "settings",
            "hosts",
            "waits",
            "late_mounts",
            "start_unseen",
            "lacks_memory",
            "came_back_lacking",
        ),
    )


def _requirement() -> dict[str, Any]:
    verdict = {"enum": [*WORST_FIRST, "not applicable", "warning"]}
    tests = {"type": "array", "items": _object({"id": _TEXT, "verdict": {"enum": [*WORST_FIRST, *UNCOUNTED]}})}
    keys = {"id": _TEXT, "question": _TEXT, "verdict": verdict, "reason": _TEXT, "tests": tests, "left_out": _TEXTS}
    return _object(keys, optional=("left_out",))


def _finding() -> dict[str, Any]:
    """Return the schema of one finding in verdict.json."""
    return _object(
        {
            **dict.fromkeys(("code", "subject", "headline", "details", "remedy"), _TEXT),
            "level": {"enum": list(LEVELS)},
            "verdict": {"enum": [*WORST_FIRST[:-1], *UNCOUNTED]},
            "fields": {"type": "object"},
        }
    )


def _alerts() -> dict[str, Any]:
    """Return the schema of whether each fault raised an alert in time."""
    fault = {
        **dict.fromkeys(("test", "fault", "subject", "result"), _TEXT),
        "verdict": {"enum": ["accepted", "rejected", "inconclusive", "not proven", "not applicable", "warning"]},
        "alert": {"type": ["string", "null"]},
        "silenced": {"type": "boolean"},
        **dict.fromkeys(("low", "high"), _MAYBE_NUMBER),
        "finding": {**_finding(), "type": ["object", "null"]},
    }
    return _object({"source": _TEXT, "within": _NUMBER, "faults": {"type": "array", "items": _object(fault)}})


def _coverage() -> dict[str, Any]:
    """Return the schema of the coverage map. A cell is a fault on a node or guest; ``here`` is this run's verdict."""
    here = {"enum": [*WORST_FIRST, None]}
    cell = _object(
        {
            **dict.fromkeys(("fault", "role", "subject"), _TEXT),
            "proven": _MOMENT,
            "run": {"type": ["string", "null"]},
            "age": _MAYBE_NUMBER,
            "here": here,
        }
    )
    return _object(
        {
            "proven": {"type": "integer"},
            "of": {"type": "integer"},
            "cells": {"type": "array", "items": cell},
            "uncounted": {"type": "array", "items": _object({"run": _TEXT, "reason": _TEXT})},
        }
    )


def _outage() -> dict[str, Any]:
    texts = dict.fromkeys(("guest", "test", "observed"), _TEXT)
    cause = {"cause": {"enum": list(CAUSES)}, "by_others": {"type": "boolean"}}
    return _object({**texts, **cause, "began": _MOMENT, "low": _NUMBER, "high": _MAYBE_NUMBER}, optional=("by_others",))


def _stall() -> dict[str, Any]:
    texts = dict.fromkeys(("test", "observed"), _TEXT)
    return _object({**texts, "began": _MOMENT, "low": _NUMBER, "high": _MAYBE_NUMBER, "cut_off": _TEXTS})


def _stops() -> dict[str, Any]:
    """Return the schema of how often one guest crashed, restarted and migrated."""
    counts = {key: {"type": "integer"} for key in (*STOPS, "silences")}
    by_others = _object({key: {"type": "integer"} for key in STOPS}, optional=STOPS)
    return _object(
        {
            "guest": _TEXT,
            **counts,
            "complete": {"type": "boolean"},
            "unseen": {"type": "boolean"},
            "by_others": by_others,
        },
        optional=("silences", "unseen", "by_others"),
    )


def _restores() -> dict[str, Any]:
    """Return the schema of each guest's last restore, and of the restores of whole tiers."""
    verdict, count = {"enum": [*WORST_FIRST, *UNCOUNTED, None]}, {"type": "integer"}
    guest = {"guest": _TEXT, "proven": _MOMENT, "run": {"type": ["string", "null"]}, "seconds": _MAYBE_NUMBER}
    tier = {
        "tier": _TEXT,
        "verdict": verdict,
        "order": _TEXTS,
        "seconds": _MAYBE_NUMBER,
        "bytes_per_second": _MAYBE_NUMBER,
        "estimate": _object({"guests": count, "seconds": _MAYBE_NUMBER}),
        "without_backup": count,
    }
    rows = {"guests": _object({**guest, "here": verdict}), "tiers": _object(tier)}
    return _object({key: {"type": "array", "items": row} for key, row in rows.items()})


def _campaign() -> dict[str, Any]:
    steps = {"type": "array", "items": _object({"step": {"type": "integer"}, "id": _TEXT})}
    campaign = _object({"seed": {"type": "integer"}, "scenarios": {"type": "integer"}, "steps": steps})
    return {**campaign, "type": ["object", "null"]}


def _update() -> dict[str, Any]:
    """Return the schema of a watched update: its command's result, the nodes' reboots and the guests' moves."""
    whole = {"type": ["integer", "null"]}
    reboot = {"at": _MOMENT, "node": _TEXT, "role": _TEXT, "low": _NUMBER, "high": _NUMBER}
    move = {"at": _MOMENT, **dict.fromkeys(("guest", "from", "to"), _TEXT), "seconds": whole}
    rows = {
        "reboots": _object({**reboot, "shutdown": {"enum": [CLEAN, RESET, UNKNOWN]}}),
        "moves": _object({**move, "how": {"enum": ["migration", "failed migration", "no task"]}}),
    }
    lists = {name: {"type": "array", "items": row} for name, row in rows.items()}
    return _object({"program": _TEXT, "exit_code": whole, **lists})


def _updated_node() -> dict[str, Any]:
    versions = {"type": ["object", "null"], "additionalProperties": _TEXT}
    row = {"node": _TEXT, "state": _TEXT, "before": versions, "after": versions, "proof": _TEXTS, "untried": _TEXTS}
    return _object(row, optional=("proof", "untried"))


def _time() -> dict[str, Any]:
    spent = dict.fromkeys(("seconds", "waited_for_site", "watched", "tool_added"), _NUMBER)
    time = _object({**spent, "tool_added_percent": _MAYBE_NUMBER})
    return {**time, "type": ["object", "null"]}


def _forecast() -> dict[str, Any]:
    """Return the schema of one fault's forecast, with what was then seen of each guest."""
    result = {"enum": list(get_args(Result))}
    bounds = {"type": ["array", "null"], "items": _MAYBE_NUMBER, "minItems": 2, "maxItems": 2}
    guest = {
        "guest": _TEXT,
        "nodes": _TEXTS,
        "node": _TEXT,
        **dict.fromkeys(("starts", "started", "responds", "responded"), bounds),
        "why_unchecked": _TEXT,
        "result": result,
    }
    guests = {"type": "array", "items": _object(guest)}
    return _object({"fault": _TEXT, "lost": _TEXTS, "result": result, "guests": guests})


def _test() -> dict[str, Any]:
    """Return the schema of one test in verdict.json, with its claims, phases and findings."""
    return _object(
        {
            "id": _TEXT,
            "title": _TEXT,
            "verdict": {"enum": [*WORST_FIRST, *UNCOUNTED]},
            "reason": _TEXT,
            "findings": {"type": "array", "items": _finding()},
            "claims": {
                "type": "array",
                "items": _object(
                    {
                        "measure": _TEXT,
                        "subject": _TEXT,
                        "value": _MAYBE_NUMBER,
                        "low": _MAYBE_NUMBER,
                        "high": _MAYBE_NUMBER,
                        "unit": _TEXT,
                        "censored": {"type": "boolean"},
                        "test_guest": {"type": "boolean"},
                        "op": _TEXT,
                        "objective": _MAYBE_NUMBER,
                        "verdict": {"enum": list(get_args(Comparison))},
                        "downtime": _object(
                            {
                                "value": _MAYBE_NUMBER,
                                "low": _MAYBE_NUMBER,
                                "high": _MAYBE_NUMBER,
                                "censored": {"type": "boolean"},
                            }
                        ),
                    },
                    optional=("downtime", "test_guest"),
                ),
            },
            "repaired": {"type": "array", "items": _TEXT},
            "means": {"type": "array", "items": _TEXT},
            "stand_in": {"type": "boolean"},
            "notes": _TEXTS,
            "without_fault": {"type": "boolean"},
            "content_checked": {"type": "boolean"},
            "content_checks": _TEXTS,
            "takeovers": {"type": "array", "items": {"type": "object"}},
            "forecasts": {"type": "array", "items": _forecast()},
            "phases": {
                "type": "array",
                "items": _object(
                    {"name": {"enum": list(NAMES)}, "start": _NUMBER, "low": _NUMBER, "high": _NUMBER, "source": _TEXT}
                ),
            },
        },
        optional=(
            "repaired",
            "findings",
            "means",
            "forecasts",
            "content_checked",
            "content_checks",
            "takeovers",
            "stand_in",
            "notes",
            "without_fault",
        ),
    )


def _object(properties: dict[str, Any], *, closed: bool = True, optional: tuple[str, ...] = ()) -> dict[str, Any]:
    """Return an object's schema. A key that the verdicts of a released version lack must be ``optional``."""
    return {
        "type": "object",
        "properties": properties,
        "required": sorted(properties.keys() - set(optional)),
        "additionalProperties": not closed,
    }
