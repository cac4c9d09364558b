"""The real outages that a job or ``pveha incident`` has sealed."""

import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from pytest_pveha.acceptance.sealed_runs import MissingRun, SourceRun
from pytest_pveha.acceptance.stored_record import GuestRestart, Incident
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.evidence.manifest import INCIDENT, INCIDENTS, MANIFEST, check_sealed_files
from pytest_pveha.results.overview.site import DeclaredSite
lazy from pytest_pveha.logbook.evidence.verify import verify_run

_SAME: Final = 60.0
"""Seconds by which two analyses may differ about the beginning of one outage."""
_SHUTDOWNS: Final = ("reboot", "shutdown", "unfinished-shutdown", "left")
"""The kinds of a node's loss that begin with somebody's command, unless the loss has a cause."""
_GUESTS_RUN_ON: Final = ("ha-daemon", "watchdog")
"""The kinds that count from a minute before the node stops."""
_CRASHES: Final = ("no-trace", "power-off", "kernel-crash", "self-fenced", "stopped-without-quorum")
"""The kinds that surely aren't a shutdown, and take the guests along."""
_SEARCH: Final = ".last-search.json"


def read_incidents(
    reports: Path, site: DeclaredSite, runs: Sequence[SourceRun]
) -> tuple[list[Incident], list[MissingRun]]:
    """Return the outages, newest first and each by the analysis that shows most, and the unusable folders."""
    return read_analyses(analyses_in(reports / site.site), site, runs)


def analyses_in(site_folder: Path) -> list[Path]:
    """Return the folders of the site's analyses. A writer that was killed before the seal wrote none."""
    return [folder for folder in (site_folder / INCIDENTS).glob("[!.]*/") if os.path.lexists(folder / MANIFEST)]


def read_analyses(
    folders: Sequence[Path], site: DeclaredSite, runs: Sequence[SourceRun]
) -> tuple[list[Incident], list[MissingRun]]:
    """Return what ``read_incidents`` does, for only these folders."""
    outages: list[Incident] = []
    gaps = []
    for folder in sorted(folders, reverse=True):
        try:
            added = [row for row in _outages(folder, site, runs) if adds_to(outages, row)]
            outages = [old for old in outages if not any(_same(row, old) for row in added)] + added
        except EvidenceError as error:
            gaps.append(MissingRun(f"{INCIDENTS}/{folder.name}", str(error)))
        except (OSError, ValueError, LookupError, TypeError) as error:
            gaps.append(MissingRun(f"{INCIDENTS}/{folder.name}", f"cannot be read ({error})"))
    return sorted(outages, key=lambda outage: datetime.fromisoformat(outage.at), reverse=True), gaps


def _outages(folder: Path, site: DeclaredSite, runs: Sequence[SourceRun]) -> list[Incident]:
    """Return the outages of one analysis. Raises EvidenceError if it was changed, or is about another site."""
    if findings := verify_run(folder, rejudge=None, check_files=check_sealed_files).findings:
        raise EvidenceError(f"changed since it was sealed: {findings[0]}")
    content = json.loads((folder / INCIDENT).read_bytes())
    if (content["site"], content["cluster"], content["simulated"]) != (site.site, site.cluster, site.simulated):
        raise EvidenceError("it is about another cluster")
    return [outage_row(outage, f"{INCIDENTS}/{folder.name}", runs) for outage in content["outages"]]


def outage_row(outage: Mapping[str, Any], folder: str, runs: Sequence[SourceRun]) -> Incident:
    """Return an outage of the incident.json in that folder as the record has it."""
    losses = outage["nodes"]
    was_shut_down = bool(losses) and all(loss.get("kind") in _SHUTDOWNS and not loss["cause"] for loss in losses)
    failed_nodes = set()
    for loss in losses:
        # a node that returns before its fence starts its guests itself
        has_failed_alone = len(losses) == 1 and loss.get("kind") in _CRASHES
        if has_failed_alone or (loss.get("fenced") and loss["kind"] not in _GUESTS_RUN_ON):
            failed_nodes.add(loss["node"])
    restarts = []
    for guest in outage["guests"]:
        if guest.get("ran") and guest["rto"] is not None:
            at_least, at_most = guest["after"]
            restarts.append(GuestRestart(guest["sid"], at_least or 0.0, at_most, guest["from"] in failed_nodes))
    return Incident(
        at=_moment(outage).isoformat(),
        headline=outage["headline"],
        planned=outage["planned"] or was_shut_down or outage.get("by_test", False),
        nodes=sorted(loss["node"] for loss in losses),
        rto_missed=[guest["sid"] for guest in outage["guests"] if guest["rto_missed"]],
        during_run=next((run.id for run in runs if _caused(run, outage)), None),
        folder=folder,
        restarts=restarts,
    )


def _caused(run: SourceRun, outage: Mapping[str, Any]) -> bool:
    """Return whether the outage began during a run that injected faults."""
    if not run.entry.targets or run.verdict.started is None:
        return False
    return datetime.fromisoformat(run.verdict.started) <= _moment(outage) <= run.finished


def adds_to(known: Sequence[Incident], outage: Incident) -> bool:
    """Return whether the outage is none of the known ones, or its analysis shows more."""
    return all(_extent(outage) > _extent(other) for other in known if _same(outage, other))


def _extent(outage: Incident) -> tuple[int, ...]:
    """Return how much an analysis shows. One that lacked journals, or came too early, shows less."""
    seconds = [int(guest.at_least) for guest in outage.restarts if guest.at_most is not None]
    return outage.is_unplanned, len(outage.rto_missed), len(seconds), sum(seconds), len(outage.nodes)


def _same(first: Incident, second: Incident) -> bool:
    apart = datetime.fromisoformat(first.at) - datetime.fromisoformat(second.at)
    if abs(apart.total_seconds()) > _SAME:
        return False
    # without a lost node, the headline names the guest that died
    return not set(first.nodes).isdisjoint(second.nodes) or first.headline == second.headline


def _moment(outage: Mapping[str, Any]) -> datetime:
    return datetime.fromisoformat(outage["at"])


@dataclass(frozen=True, slots=True)
class JournalSearch:
    """How far the nodes' journals were searched for outages. Without this note, a search only has more to read."""

    until: float = 0.0
    """Every outage before then (epoch s) is sealed; 0 if that is unknown."""
    unread: str = ""
    """Why the last search couldn't read them all."""
    analyses: Sequence[str] = ()
    """The folders that have those outages."""

    @classmethod
    def last(cls, reports: Path, inventory: InventoryFile) -> JournalSearch:
        with suppress(OSError, ValueError, LookupError, TypeError, RecursionError):
            content = json.loads((reports / inventory.name / _SEARCH).read_bytes())
            if (content["cluster"], content["simulated"]) == (inventory.model.cluster.name, inventory.simulated):
                return cls(float(content["until"]), str(content["unread"]), list(content["analyses"]))
        return cls()

    def store(self, reports: Path, inventory: InventoryFile) -> None:
        content = {"cluster": inventory.model.cluster.name, "simulated": inventory.simulated, **asdict(self)}
        with suppress(OSError):  # an archive of runs may be read-only
            write_whole(reports / inventory.name / _SEARCH, json.dumps(content).encode(), 0o600)

    @property
    def warning(self) -> str:
        if not self.unread:
            return ""
        return f"A real outage may have gone unnoticed, because the journals couldn't all be read ({self.unread})"
