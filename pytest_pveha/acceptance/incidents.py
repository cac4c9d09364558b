"""The real outages that ``pveha incident`` has sealed."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from pytest_pveha.acceptance.rows import Incident
from pytest_pveha.acceptance.sealed_runs import MissingRun, SourceRun
from pytest_pveha.errors import EvidenceError
from pytest_pveha.logbook.evidence.manifest import INCIDENT, INCIDENTS
from pytest_pveha.logbook.evidence.verify import verify_run
from pytest_pveha.results.overview.site import DeclaredSite

_SAME: Final = 60.0
"""Seconds by which two analyses may differ about the beginning of one outage."""


def read_incidents(
    reports: Path, site: DeclaredSite, runs: Sequence[SourceRun]
) -> tuple[list[Incident], list[MissingRun]]:
    """Return the outages, newest first and each by its newest analysis, and the folders that can't be used."""
    return read_analyses(analyses_in(reports / site.site), site, runs)


def analyses_in(site_folder: Path) -> list[Path]:
    return list((site_folder / INCIDENTS).glob("[!.]*/"))


def read_analyses(
    folders: Sequence[Path], site: DeclaredSite, runs: Sequence[SourceRun]
) -> tuple[list[Incident], list[MissingRun]]:
    """Return what ``read_incidents`` does, for only these folders."""
    outages: list[Incident] = []
    gaps = []
    for folder in sorted(folders, reverse=True):
        try:
            outages += [row for row in _outages(folder, site, runs) if not any(_same(row, old) for old in outages)]
        except EvidenceError as error:
            gaps.append(MissingRun(f"{INCIDENTS}/{folder.name}", str(error)))
        except (OSError, ValueError, LookupError, TypeError) as error:
            gaps.append(MissingRun(f"{INCIDENTS}/{folder.name}", f"cannot be read ({error})"))
    return sorted(outages, key=lambda outage: datetime.fromisoformat(outage.at), reverse=True), gaps


def _outages(folder: Path, site: DeclaredSite, runs: Sequence[SourceRun]) -> list[Incident]:
    """Return the outages of one analysis. Raises EvidenceError if it was changed, or is about another site."""
    if findings := verify_run(folder, rejudge=None).findings:
        raise EvidenceError(f"changed since it was sealed: {findings[0]}")
    content = json.loads((folder / INCIDENT).read_bytes())
    if (content["site"], content["cluster"], content["simulated"]) != (site.site, site.cluster, site.simulated):
        raise EvidenceError("it is about another site")
    return [
        Incident(
            at=_moment(outage).isoformat(),
            headline=outage["headline"],
            planned=outage["planned"],
            nodes=sorted(node["node"] for node in outage["nodes"]),
            rto_missed=[guest["sid"] for guest in outage["guests"] if guest["rto_missed"]],
            during_run=next((run.id for run in runs if _caused(run, outage)), None),
            folder=f"{INCIDENTS}/{folder.name}",
        )
        for outage in content["outages"]
    ]


def _caused(run: SourceRun, outage: Mapping[str, Any]) -> bool:
    """Return whether the outage began during a run that injected faults."""
    if not run.entry.targets:
        return False
    return _moment(run.verdict, "started") <= _moment(outage) <= _moment(run.verdict, "finished")


def _same(first: Incident, second: Incident) -> bool:
    apart = datetime.fromisoformat(first.at) - datetime.fromisoformat(second.at)
    return first.nodes == second.nodes and abs(apart.total_seconds()) <= _SAME


def _moment(row: Mapping[str, Any], key: str = "at") -> datetime:
    return datetime.fromisoformat(row[key])
