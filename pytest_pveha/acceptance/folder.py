"""Writes the files of a record into a new folder beside the site's runs."""

import hashlib
import json
import shutil
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.advice import next_steps
from pytest_pveha.acceptance.after_a_job import says_the_same
from pytest_pveha.acceptance.earlier_records import newest_record, record_folders, why_not_continued
from pytest_pveha.acceptance.inputs import INPUTS, RecordInputs, Writer
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.overview import list_site
from pytest_pveha.acceptance.pdf import pdf, renderer, why_incomplete
from pytest_pveha.acceptance.record_page import record_page
from pytest_pveha.acceptance.record_text import AcceptanceDocument, document
from pytest_pveha.acceptance.status import read_archive
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.base import garbage
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.logbook.evidence.manifest import MANIFEST, RECORD, RECORDS, SIGNATURE, SOURCES, digest
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.results.history.runs import Tell
from pytest_pveha.results.report import places
from pytest_pveha.results.report.html import STYLE, style, templates
from pytest_pveha.run.read_present_site import look
from pytest_pveha.run.result_files import ResultFiles

PAGE: Final = places.RECORD_PAGE
PDF: Final = places.RECORD_PDF


@dataclass(frozen=True, slots=True)
class WrittenRecord:
    folder: Path
    status: Status
    page: AcceptanceDocument
    lines: Sequence[str]
    """What the terminal says about the seal."""
    is_new: bool = True
    """False if the folder is that of an earlier record, which says the same."""

    @property
    def pdf(self) -> Path:
        return self.folder / PDF


@dataclass(frozen=True)
class ComingRecord:
    """The record that follows a run. The run's report is sealed first, links to it, and shares its look at the site."""

    inventory_path: Path
    signing_key: Path | None
    name: str = field(default_factory=lambda: record_name(LiveClock().utc()))

    @cached_property
    def inventory(self) -> InventoryFile:
        """The inventory as it is now, because the run has taken hours. Raises PvehaError."""
        return load(self.inventory_path)

    @cached_property
    def present(self) -> PresentSite:
        return look(self.inventory)


def record_name(at: datetime) -> str:
    """Return the name of a record's folder."""
    return f"{at:%Y%m%dT%H%M%SZ}"


def link_from_run(name: str) -> str:
    """Return the path from a run's folder to the page of the record with that name."""
    return f"../{RECORDS}/{name}/{PAGE}"


@garbage.paused()
def write_record(
    reports: Path,
    inventory: InventoryFile,
    present: PresentSite,
    *,
    signing_key: Path | None = None,
    accepted: Collection[str] = (),
    withdrawn: Collection[str] = (),
    tell: Tell = lambda done, of: None,
    name: str | None = None,
    only_if_changed: bool = False,
) -> WrittenRecord:
    """Write and seal the record of the runs in ``reports/SITE``, and link the page of all sites to it.

    Args:
        name: of its folder, if a run's report already links to it.
        only_if_changed: return the newest record instead, if that has the same state.

    Raises:
        EvidenceError: the site has no intact run.
        UsageError: the record can't be signed or written, or an accepted or withdrawn name is unknown.
    """
    files = ResultFiles(inventory, reports, signing_key, "")
    site = reports / inventory.name
    try:
        key = files.fingerprint()
        signer = files.signer()
    except (EvidenceError, OSError) as error:
        raise UsageError(f"no record was written, because it can't be signed: {error}") from None
    try:
        now = LiveClock().utc()
        archive, present = read_archive(reports, inventory, present, tell, every_run=True)
        writer = Writer.here(key, signer, renderer())
        earlier = newest_record(reports, inventory)
        unusable = [] if earlier else record_folders(site)[-1:]
        inputs = RecordInputs.of(
            inventory, archive, present, now, writer, accepted=accepted, withdrawn=withdrawn, earlier=earlier
        )
        status = inputs.status(archive)
        inputs = replace(inputs, advice=next_steps(reports, status, signing_key, present.repairs))
        record = inputs.record(status)
        if only_if_changed and earlier and says_the_same(site / RECORDS / earlier.folder / RECORD, dumped(record)):
            page = document(record, grouped=True)
            lines = list_site(reports, inventory, status)
            return WrittenRecord(site / RECORDS / earlier.folder, status, page, lines, is_new=False)
        with _written(site, {INPUTS: inputs.dump(), **rendered(site, record)}, name or record_name(now)) as folder:
            lines = files.seal_folder(folder)
            if key and not (folder / SIGNATURE).is_file():  # page one says that it is signed
                raise UsageError(f"no record was written. {lines[0]}")
    except OSError as error:
        raise UsageError(f"no record was written: {error.filename or site}: {error.strerror}") from None
    lines += [why_not_continued(old) for old in unusable]
    page = document(record, grouped=True)
    if garbled := why_incomplete(page):
        lines.append(f"warning: {garbled}")
    lines += list_site(reports, inventory, status)
    return WrittenRecord(folder, status, page, lines)


@contextmanager
def _written(site: Path, files: Mapping[str, bytes], stamp: str) -> Iterator[Path]:
    """Yield the new folder with its files, to be sealed. An error removes it, so that nobody prints half a record."""
    (site / RECORDS).mkdir(mode=0o700, exist_ok=True)
    same_name_count = len(list((site / RECORDS).glob(f"{stamp}*")))
    folder = site / RECORDS / (f"{stamp}-{same_name_count + 1}" if same_name_count else stamp)
    folder.mkdir(mode=0o700)
    try:
        for name, content in files.items():
            write_whole(folder / name, content, 0o600)
        yield folder
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise


def dumped(record: Record) -> bytes:
    """Return the content of acceptance.json."""
    return (json.dumps(record.to_json(), indent=2, ensure_ascii=False) + "\n").encode("utf-8", "replace")


def rendered(site: Path, record: Record) -> dict[str, bytes]:
    """Return file name → content for the record's folder: JSON, page, style, PDF, and the sources' checksums."""
    content = dumped(record)
    footer = f"SHA-256 of {RECORD}: {hashlib.sha256(content).hexdigest()}"  # ties the paper to the sealed folder
    sources = sorted({run.folder for run in record.runs} | {outage.folder for outage in record.incidents})
    sums = "".join(f"{digest(site / name / MANIFEST)}  ../../{name}/{MANIFEST}\n" for name in sources)
    return {
        RECORD: content,
        PAGE: record_page(site, record, footer).encode("utf-8", "replace"),
        STYLE: (style() + templates().get_template("acceptance.css").render()).encode(),
        PDF: pdf(document(record, grouped=True), footer),
        SOURCES: sums.encode("utf-8", "replace"),
    }
