"""The folder that a job leaves for its scheduler: status, mail, JUnit file, and a copy of the pages."""

import html
import os
import re
import shutil
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.logbook.evidence.manifest import is_plain_file
from pytest_pveha.logbook.evidence.verify import sources_of
from pytest_pveha.results.report import junit
from pytest_pveha.results.report.job_words import JobStatus, JobWords

_STATUS: Final = "status"
_PAGES: Final = "pages"
_FOR_A_BROWSER: Final = (".html", ".css", ".svg", ".pdf")
"""Only such files are copied, so journals, keys and the inventory stay out, whatever links to them."""
_PAGES_OF_SOURCES: Final = ("report.html", "incident.html")
_LINK: Final = re.compile(r'\b(?:href|src)="([^"#][^"]*)"')


@dataclass(frozen=True, slots=True)
class JobFolder:
    path: Path

    def begin(self, words: JobWords) -> None:
        """Replace all that an earlier job has left. Raises UsageError if the folder can't be written, or isn't ours."""
        try:
            if not self._is_ours():
                raise UsageError(f"{self.path} has other files than a job's, so nothing was started. Name a new folder")
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._write(_STATUS, f"{words.status}\n".encode())  # first, because the earlier one may be stable
            self.write(words)
            self._remove_pages()
        except OSError as error:
            raise UsageError(f"{self.path} cannot be written, so nothing was started: {error.strerror}") from None

    def write(self, words: JobWords, junit_of_run: bytes = b"") -> None:
        """Write the mail, the JUnit file, and last the status. Raises OSError."""
        failure = None if words.status is JobStatus.STABLE else words.subject
        self._write("junit.xml", junit.of_job(junit_of_run, failure))
        self._write("mail.txt", words.mail.encode("utf-8", "replace"))
        self._write("subject.txt", f"{words.subject}\n".encode("utf-8", "replace"))
        self._write(_STATUS, f"{words.status}\n".encode())

    def copy_pages(self, reports: Path, pages: Iterable[Path]) -> None:
        """Copy these pages below ``reports``, and all to which their links lead, in the same layout. Raises OSError."""
        try:
            for name in _with_linked_files(reports, pages):
                copy = self.path / _PAGES / name
                copy.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                shutil.copy(reports / name, copy)
        except OSError:
            with suppress(OSError):  # the mail may need their room
                self._remove_pages()
            raise

    def _is_ours(self) -> bool:
        """Return whether the folder is new, empty, or that of an earlier job."""
        status = self.path / _STATUS
        if is_plain_file(status):
            return status.read_text(encoding="utf-8", errors="replace").strip() in JobStatus
        return not self.path.exists() or not any(self.path.iterdir())

    def _remove_pages(self) -> None:
        with suppress(FileNotFoundError):
            shutil.rmtree(self.path / _PAGES)

    def _write(self, name: str, content: bytes) -> None:
        write_whole(self.path / name, content, 0o600)


def pages_cited_by(record: Path) -> Iterator[Path]:
    """Yield where the pages of the runs and outages are on which the record in that folder rests."""
    site = record.parents[1]
    for source in sources_of(record):
        yield from (site / source / page for page in _PAGES_OF_SOURCES)


def _with_linked_files(reports: Path, pages: Iterable[Path]) -> set[Path]:
    """Return the paths from ``reports`` of the pages that exist, and of all that can be reached from them."""
    found: set[Path] = set()
    waiting = list(pages)
    while waiting:
        name = Path(os.path.relpath(waiting.pop(), reports))
        path = reports / name
        if name in found or ".." in name.parts or name.suffix not in _FOR_A_BROWSER or not is_plain_file(path):
            continue
        found.add(name)
        if name.suffix == ".html":
            waiting += _linked_by(path)
    return found


def _linked_by(page: Path) -> Iterator[Path]:
    for link in set(_LINK.findall(page.read_text(encoding="utf-8", errors="replace"))):
        address = urlsplit(html.unescape(link))
        if not address.scheme and not address.netloc:
            yield page.parent / unquote(address.path)
