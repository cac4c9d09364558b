"""Reads the record that a new one continues."""

import re
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from pytest_pveha.acceptance.comparison import seconds_by_term
from pytest_pveha.acceptance.concessions import conceded
from pytest_pveha.acceptance.stored_ids_and_settings import Json
from pytest_pveha.acceptance.stored_record import AcceptedFigures, AcceptedGap, EarlierRecord, SignedTimes
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.stored_come_back import TimeTerm
from pytest_pveha.logbook.evidence.manifest import (
    ALLOWED_SIGNERS,
    MANIFEST,
    RECORD,
    RECORDS,
    SIGNATURE,
    check_sealed_files,
    digest,
    is_plain_file,
)
from pytest_pveha.logbook.stored_files import stored_record
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.verdicts import Outcome
lazy from pytest_pveha.logbook.evidence import sshsig

RECORD_NAME: Final = re.compile(r"(\d{8}T\d{6}Z)(?:-(\d+))?")


def record_folders(site: Path) -> list[Path]:
    """Return the folders of the site's records, oldest first. A writer that was killed before the seal wrote none."""
    folders = {}
    for folder in (site / RECORDS).glob("*"):
        if (name := RECORD_NAME.fullmatch(folder.name)) and is_plain_file(folder / MANIFEST):
            folders[name[1], int(name[2] or 1)] = folder
    return [folders[key] for key in sorted(folders)]


def newest_record(reports: Path, inventory: InventoryFile) -> EarlierRecord | None:
    """Return the site's newest record; None if there is none, or if it isn't intact.

    No older one stands in for a damaged record, because that may have withdrawn an exception.
    """
    folders = record_folders(reports / inventory.name)
    return read_record(folders[-1], inventory) if folders else None


def scenarios_in(folder: Path, run: str) -> list[Any]:
    """Return the record's rows about the scenarios; none unless it is intact, and has the run with that folder."""
    with suppress(OSError, ValueError, LookupError, TypeError, RecursionError, EvidenceError):
        if check_sealed_files(folder):
            return []
        content = stored_record(folder)
        if any(row["folder"] == run for row in content["runs"]):
            return list(content["scenarios"])
    return []


def read_record(folder: Path, inventory: InventoryFile) -> EarlierRecord | None:
    """Return what a later record takes from this one; None unless it is intact, and of the inventory's cluster."""
    with suppress(OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError, EvidenceError):
        if check_sealed_files(folder):
            return None
        content = stored_record(folder)
        if (content["cluster"], content["simulated"]) != (inventory.model.cluster.name, inventory.simulated):
            return None
        exceptions = tuple(map(AcceptedGap.from_json, content["exceptions"]))
        comparison = content.get("comparison") or {"before": None, "figures": (), "accepted": ()}
        is_worse = any(row["state"] == "worse" for row in comparison["figures"])
        if (exceptions or comparison["accepted"]) and content["key"]:
            _check_signature(folder)
        return EarlierRecord(
            folder=folder.name,
            sha256=digest(folder / RECORD),
            last_run=content["runs"][-1]["folder"],
            exceptions=exceptions,
            software=content["software"],
            states={row["id"]: row["state"] for row in content["completeness"]["requirements"]},
            concessions=conceded(content.get("relaxed", ()), content.get("lowered", ())),
            signed=None if is_worse else _signed_times(folder, content),
            before=SignedTimes(**comparison["before"]) if comparison["before"] else None,
            accepted_figures=tuple(AcceptedFigures(**decision) for decision in comparison["accepted"]),
        )
    return None


def _signed_times(folder: Path, content: Json) -> SignedTimes | None:
    """Return what the record promises; None unless it is accepted. Rows before version 0.9 have no terms."""
    if Outcome.of(content["verdict"]) is not Outcome.ACCEPTED:
        return None
    proven = {row["id"] for row in content["completeness"]["requirements"] if row["state"] == State.PROVEN}
    terms = {}
    for row in content["come_back"]["guests"] if content.get("come_back") else ():
        if row["guest"] in proven and row.get("terms"):
            terms[row["guest"]] = seconds_by_term(TimeTerm.each(row["terms"]))
    return SignedTimes(folder.name, content["runs"][-1]["folder"], content["software"], terms)


def why_not_continued(folder: Path) -> str:
    """Return the line for the terminal about a newest record that ``read_record`` can't use."""
    with suppress(OSError, ValueError, TypeError, RecursionError):
        if not check_sealed_files(folder) and "completeness" not in stored_record(folder):
            return f"The record {folder} is too old to be continued, so this one begins anew."
    return f"NOT CONTINUED: {folder} is no intact record of this cluster, so no exception lasts"


def _check_signature(folder: Path) -> None:
    """Raise OSError or EvidenceError unless the folder's signature fits its manifest."""
    signature, allowed = ((folder / name).read_text(encoding="utf-8") for name in (SIGNATURE, ALLOWED_SIGNERS))
    sshsig.signers((folder / MANIFEST).read_bytes(), signature, allowed)
