"""Outages as JSON, and as a sealed folder beside the site's runs."""

import json
from datetime import UTC, datetime
from itertools import chain
from math import isfinite
from pathlib import Path
from typing import Any

from pytest_pveha import __version__
from pytest_pveha.base.errors import UsageError, printable
from pytest_pveha.incident import text
from pytest_pveha.incident.boots import AT, Bounds
from pytest_pveha.incident.guests import Restart
from pytest_pveha.incident.losses import NodeLoss
from pytest_pveha.incident.outages import Incident, OutageStep
from pytest_pveha.incident.page import page
from pytest_pveha.incident.unrelated_errors import LoggedTrouble
from pytest_pveha.logbook.evidence.manifest import INCIDENT, INCIDENTS, write_durably
from pytest_pveha.run.result_files import ResultFiles

PAGE = "incident.html"


def to_json(result: Incident) -> dict[str, Any]:
    journals = result.journals
    return {
        "format": 1,
        "pveha": __version__,
        "site": result.site,
        "cluster": result.cluster,
        "simulated": result.simulated,
        "at": _utc(result.at),
        "since": _utc(result.since),
        "journals": {node: _moments(journals.reach(node)) for node in journals.boots} | dict.fromkeys(journals.missing),
        "verdict": result.verdict,
        "notes": text.notes(result),
        "outages": [
            {
                "at": _utc(outage.began.high),
                "began": _moments(outage.began),
                "headline": outage.headline,
                "planned": outage.planned,
                "by_test": outage.by_test,
                "death": outage.death,
                "nodes": list(map(_loss, outage.losses)),
                "guests": list(map(_guest, outage.guests)),
                "before": list(map(_step, outage.before)),
                "chain": list(map(_step, outage.chain)),
            }
            for outage in result.outages
        ],
        "brief": list(map(_loss, result.brief)),
        "troubles": list(map(_trouble, result.troubles)),
    }


def keep(result: Incident, evidence: ResultFiles) -> list[str]:
    """Write the result as JSON, page and log lines into a new sealed folder. Return lines for the terminal.

    Raises UsageError if the folder can't be written.
    """
    parent = evidence.root / result.site / INCIDENTS
    boots = chain.from_iterable(result.journals.boots.values())
    events = sorted(chain.from_iterable(boot.events for boot in boots), key=AT)
    lines = (printable(f"{_utc(event.at)} {event.node} {event.unit}: {event.text}") + "\n" for event in events)
    try:
        folder = _unused_folder(parent, f"{datetime.fromtimestamp(result.at, UTC):%Y%m%dT%H%M%SZ}")
        folder.mkdir(mode=0o700, parents=True)
        write_durably(folder / INCIDENT, json.dumps(to_json(result) | {"signer": evidence.signer()}, indent=1) + "\n")
        write_durably(folder / PAGE, page(result))
        write_durably(folder / "lines.txt", "".join(lines))
        return [f"page: {folder / PAGE}", *evidence.seal_folder(folder)]
    except OSError as error:
        raise UsageError(f"{error.filename or parent}: cannot be written: {error.strerror}") from None


def _unused_folder(parent: Path, name: str) -> Path:
    """Return the first of NAME, NAME-2, NAME-3 and so on that doesn't exist."""
    folder = parent / name
    number = 1
    while folder.exists():
        number += 1
        folder = parent / f"{name}-{number}"
    return folder


def _utc(at: float) -> str | None:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%S.%f}"[:-5] + "Z" if isfinite(at) else None


def _moments(bounds: Bounds | None) -> list[str | None] | None:
    return None if bounds is None else list(map(_utc, bounds))


def _seconds(bounds: Bounds | None) -> list[float | None] | None:
    return None if bounds is None else [round(edge, 1) if isfinite(edge) else None for edge in bounds]


def _loss(loss: NodeLoss) -> dict[str, Any]:
    return {
        "node": loss.node,
        "kind": loss.kind,
        "cause": loss.cause and loss.cause.name,
        "began": _moments(loss.began),
        "stopped": _moments(loss.stopped),
        "fenced": loss.fenced and _utc(loss.fenced.at),
        "booted": _utc(loss.booted),
        "back": _utc(loss.back),
        "bmc": loss.bmc,
    }


def _guest(guest: Restart) -> dict[str, Any]:
    return {
        "sid": guest.sid,
        "name": guest.name,
        "ran": guest.ran or None,
        "from": guest.source,
        "to": guest.target,
        "stopped": _moments(guest.stopped),
        "started": _moments(guest.started),
        "after": _seconds(guest.after),
        "down": _seconds(guest.down),
        "rto": guest.rto,
        "rto_missed": guest.rto_missed or None,
        "forecast": guest.forecast,
        "forecast_held": guest.forecast_held,
    }


def _trouble(trouble: LoggedTrouble) -> dict[str, Any]:
    """Return the trouble as JSON: its first line like a step of an outage, with its count and its last time."""
    return _step(text.as_step(trouble)) | {
        "kind": trouble.first.kind,
        "last": _utc(trouble.last.at),
        "count": trouble.count,
        "grave": trouble.grave,
        "open_end": trouble.open_end,
    }


def _step(step: OutageStep) -> dict[str, Any]:
    line = step.line
    return {"at": _utc(line.at), "node": line.node, "what": step.says, "line": f"{line.unit}: {line.text}"}
