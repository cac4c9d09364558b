"""Faults that are not known to be healed, in one journal and in all runs against a site."""

import contextlib
import hashlib
import json
import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from pytest_pveha.base.errors import EvidenceError, Unrecorded
from pytest_pveha.base.whole_files import sync_folder, write_whole
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import (
    AuditLine,
    ChangeLine,
    FaultClose,
    FaultEffect,
    FaultHeal,
    FaultHealed,
    FaultInject,
    FaultLine,
    FaultPlan,
    OfferLine,
)
from pytest_pveha.logbook.private_files import private_directory, state_home
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.move_harm import LEFT_DOWN, UNHEARD

_STATES: Final = {
    FaultInject.KIND: "injected",
    FaultEffect.KIND: "effective",
    FaultHeal.KIND: "healing",
    FaultHealed.KIND: "healed",
    FaultClose.KIND: "not_healed",
}


@dataclass(frozen=True, slots=True)
class OpenFault:
    """A fault that was planned, and not closed as healed or as not injected. It must be healed, whatever its state.

    ``state`` is the last one in the journal: planned, injected, effective, healing, healed (seen, not yet closed),
    not_healed. A planned fault may have been injected already: the journal's line follows the act.
    """

    fault: str
    type: str
    params: dict[str, Any]
    undo: dict[str, Any]
    state: str
    test: str | None = None
    package: str = ""
    """The name and version of the package that has the fault, where that is not ours."""


def open_faults(lines: Iterable[Line]) -> list[OpenFault]:
    """Return the faults that are still open after these lines, in the order in which they were planned."""
    faults: dict[str, OpenFault] = {}
    for line in lines:
        if line.kind != FaultPlan.KIND and line.kind not in _STATES:
            continue
        fault_id = FaultLine.from_json(line.data).fault
        if not fault_id:
            continue
        if line.kind == FaultPlan.KIND:
            faults.pop(fault_id, None)  # a fault that is planned again moves to the end
            faults[fault_id] = _planned(FaultPlan.from_json(line.data), line.test)
        elif line.kind == FaultClose.KIND and FaultClose.from_json(line.data).outcome in ("healed", "not_injected"):
            faults.pop(fault_id, None)
        elif fault_id in faults:
            faults[fault_id] = replace(faults[fault_id], state=_STATES[line.kind])
    return list(faults.values())


def open_changes(lines: Iterable[Line]) -> list[ChangeLine]:
    """Return the changes that aren't undone after these lines. Those that keep a guest down come first."""
    last = {change.change: change for _, change in of_kind(lines, ChangeLine)}
    ended = (ChangeLine.UNDONE, ChangeLine.THEIRS, ChangeLine.ACCEPTED)
    return sorted(
        (latest for latest in last.values() if latest.state not in ended), key=lambda latest: latest.down_since is None
    )


def open_offers(lines: Iterable[Line]) -> dict[str, OfferLine]:
    """Return the guests that were to be stopped, and aren't compared after these lines."""
    last = {offer.guest: offer for _, offer in of_kind(lines, OfferLine) if not offer.loss_is_over}
    return {sid: offer for sid, offer in last.items() if not offer.settled}


def lost_offers(lines: Iterable[Line]) -> list[OfferLine]:
    """Return the comparisons that have found a service missing, unless it runs again or a person has accepted that."""
    losses: list[OfferLine] = []
    for _, offer in of_kind(lines, OfferLine):
        if offer.loss_is_over:
            losses = [loss for loss in losses if loss.guest != offer.guest]
        elif offer.settled and offer.lost is not None:
            losses.append(offer)
    return losses


def unheard(lines: Iterable[Line]) -> list[Finding]:
    """Return the warnings about VMs that we haven't heard since our restart."""
    return [finding for finding in left_down(lines) if finding.code == UNHEARD.name]


def left_down(lines: Iterable[Line]) -> list[Finding]:
    """Return the warnings about guests that came back without a service, or weren't heard again."""
    warnings = []
    for _, audit in of_kind(lines, AuditLine):
        warnings += [finding for finding in audit.findings if finding.code in LEFT_DOWN]
    return warnings


def waits_for_proof(lines: Sequence[Line]) -> str:
    """Return the unproven node from which an update keeps production away; empty if it has left anything else."""
    return "" if open_faults(lines) else awaited_node(open_changes(lines))


def awaited_node(changes: Sequence[ChangeLine]) -> str:
    """Return the updated node that is kept empty until it passes its tests, if all open changes serve that; else empty.

    One change must mark the node as ``Unproven``. The others may be moves of its guests to other nodes, its maintenance
    mode, and settings that keep HA from moving guests back.
    """
    # the node that each change is about: a moved guest's home, or the node that a mode or setting protects
    nodes = set()
    for change in changes:
        params = change.params or {}
        if change.type == "Moved":
            nodes.add(str(params.get("home")))
        elif change.type in ("Unproven", "Maintained") or params.get("protects"):
            nodes.add(str(params.get("node")))
        else:
            return ""
    is_unproven = any(change.type == "Unproven" for change in changes)
    return nodes.pop() if is_unproven and len(nodes) == 1 else ""


def _planned(plan: FaultPlan, test: str | None) -> OpenFault:
    return OpenFault(plan.fault, plan.type, dict(plan.params), dict(plan.undo), "planned", test, plan.package)


class OpenRuns:
    """The register of runs that may have open faults: a small file for each run, written before its first fault."""

    def __init__(self, state_dir: Path) -> None:
        """``state_dir`` belongs to this site alone; see ``open_runs``."""
        self.state_dir = state_dir

    def add(self, run_dir: Path) -> None:
        """Register this run, so that the next run and ``pveha heal`` find it from any working directory. Idempotent."""
        content = json.dumps({"run_dir": str(run_dir.resolve())}) + "\n"
        try:
            private_directory(self.state_dir)
            write_whole(self._entry(run_dir), content.encode(), 0o600)
            sync_folder(self.state_dir)
        except OSError as error:
            raise Unrecorded(
                f"{self.state_dir}: cannot register the run ({error.strerror}), so it may break nothing: make the "
                "directory writable, or set PVEHA_STATE to another one"
            ) from error

    def remove(self, run_dir: Path) -> None:
        """Remove this run from the register: it has no open faults. Idempotent."""
        with contextlib.suppress(FileNotFoundError):
            self._entry(run_dir).unlink()
            sync_folder(self.state_dir)

    def list(self) -> list[Path]:
        """Return the sorted paths of the registered run folders. A folder may have been deleted."""
        if not self.state_dir.is_dir():
            return []
        return sorted(_run_dir(entry) for entry in self.state_dir.glob("*.json"))

    def _entry(self, run_dir: Path) -> Path:
        name = hashlib.sha256(os.fsencode(run_dir.resolve())).hexdigest()[:16]
        return self.state_dir / f"{name}.json"


def open_runs(site: str, environ: Mapping[str, str]) -> OpenRuns:
    """Return this user's register for that site, below ``state_home``."""
    return OpenRuns(state_home(environ) / "open" / quote(site, safe="").replace(".", "%2E"))


def _run_dir(entry: Path) -> Path:
    try:
        value = json.loads(entry.read_text(encoding="utf-8"))
        return Path(value["run_dir"])
    except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
        raise EvidenceError(
            f"{entry}: cannot be read ({error}); it names a run that may have left a fault: "
            "look for it under reports/, heal it, then remove this file"
        ) from error
