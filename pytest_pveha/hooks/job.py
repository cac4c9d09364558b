"""``pveha run --job-folder``: after any session, bring the record up to date, and leave status, mail, JUnit and pages.

The folder is true at each moment, because a killed job can't correct it.
"""

import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import pytest

from pytest_pveha.acceptance.earlier_records import record_folders
from pytest_pveha.acceptance.folder import PAGE, write_record
from pytest_pveha.acceptance.new_outages import search_journals
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.hooks.acceptance_record import FinalRecord
from pytest_pveha.hooks.closing_summary import UNRECORDED
from pytest_pveha.inventory import load
from pytest_pveha.results.overview.index import INDEX
from pytest_pveha.results.report import job_words
from pytest_pveha.results.report.job_folder import JobFolder, pages_cited_by
from pytest_pveha.results.report.job_words import ACCEPTED, EndedJob
from pytest_pveha.results.report.stored_run import Notice, StoredRun
from pytest_pveha.run.folder import given_key, reports
from pytest_pveha.run.read_present_site import look_between_runs
from pytest_pveha.run.selection.suite_test import INVENTORY
from pytest_pveha.terms import words

_OPTION: Final = "--pveha-job-folder"
_WITHOUT_RECORD: Final = (
    pytest.ExitCode.INTERRUPTED,
    pytest.ExitCode.INTERNAL_ERROR,
    pytest.ExitCode.USAGE_ERROR,
    UNRECORDED,
)
"""After these exit codes, somebody waits for the job's end, or the record would meet the same obstacle."""


@dataclass(slots=True)
class SessionEnd:
    """What a session tells the job around it."""

    why: str = ""
    """Why no run was opened, or why it couldn't be sealed; with the advice."""
    folder: Path | None = None
    """The run's, once it is open."""
    run: StoredRun | None = None
    notices: Sequence[Notice] = ()
    record: FinalRecord | None = None


SESSION_END = pytest.StashKey[SessionEnd]()


def before_the_run(config: pytest.Config) -> None:
    """Let a job's folder say that the cluster may need a heal. Raises UsageError if that fails."""
    if config.getoption(_OPTION, None):
        Job(config).announce_run()


class Job:
    def __init__(self, config: pytest.Config) -> None:
        here = config.invocation_params.dir
        self._config = config
        self._inventory = here / config.getoption("--pveha-inventory")
        self._folder = JobFolder(here / Path(config.getoption(_OPTION)).expanduser())
        self._end = config.stash.setdefault(SESSION_END, SessionEnd())

    def announce_run(self) -> None:
        self._folder.begin(job_words.unfinished(self._inventory))

    def finish(self, exit_code: int, refusal: str) -> int:
        """Write the record unless the run has, and then the folder. Return the job's exit code.

        Args:
            refusal: the message of a usage error that has ended the session.
        """
        end = self._end
        record = end.record
        if record is None and exit_code not in _WITHOUT_RECORD:
            record = self._renew_record()
        if exit_code in ACCEPTED and record is not None:
            exit_code = record.exit_code or exit_code
        job = EndedJob(
            self._inventory,
            int(exit_code),
            has_run=end.folder is not None,
            why=words.as_sentence(refusal) or end.why,
            run=end.run,
            summary_md=self._file_of_run("summary.md").decode("utf-8", "replace"),
            notices=end.notices,
            record=record.written.page.summary if record and record.written else None,
            trouble=record.trouble if record else "",
        )
        try:
            self._folder.copy_pages(reports(self._config), self._pages())
        except OSError as error:
            job = _with_trouble(job, f"the pages can't be copied to {self._folder.path}: {error.strerror}")
        try:
            self._folder.write(job_words.job_words(job), self._file_of_run("junit.xml"))
        except OSError as error:
            job = _with_trouble(job, f"the folder {self._folder.path} can't be written: {error.strerror}")
        self._tell(job)
        return job.exit_code

    def _renew_record(self) -> FinalRecord:
        """Do what ``pveha acceptance`` does, but keep the newest record if a new one would say the same."""
        folder = reports(self._config)
        key = given_key(self._config)
        try:
            inventory = load(self._inventory)
            present = look_between_runs(inventory)
            if present.is_live:
                search_journals(folder, inventory, key)
            return FinalRecord(write_record(folder, inventory, present, signing_key=key, only_if_changed=True))
        except PvehaError as error:
            return FinalRecord(None, f"the job has no acceptance record: {error}")

    def _pages(self) -> Iterator[Path]:
        """Yield the page of all sites, this run's report, the newest record, and the reports that it cites."""
        yield reports(self._config) / INDEX
        if self._end.folder is not None:
            yield self._end.folder / "report.html"
        inventory = self._config.stash.get(INVENTORY, None)
        if inventory is None:
            return
        for record in record_folders(reports(self._config) / inventory.name)[-1:]:
            yield record / PAGE
            yield from pages_cited_by(record)

    def _file_of_run(self, name: str) -> bytes:
        """Return the content of a file in the run's folder; empty if there is none."""
        with suppress(OSError):
            if self._end.folder is not None:
                return (self._end.folder / name).read_bytes()
        return b""

    def _tell(self, job: EndedJob) -> None:
        """Print the record's end unless the session has, and last the mail's subject."""
        lines = []
        if job.record is not None and self._end.record is None:
            lines += ["The acceptance record says:", *job_words.about_the_record(job.record)]
        said = job_words.job_words(job)
        lines.append(f"job {said.status}: {said.subject}")
        with suppress(OSError):  # nobody reads the output any more
            sys.stdout.write("".join(f"{line}\n" for line in lines))
            sys.stdout.flush()


def _with_trouble(job: EndedJob, trouble: str) -> EndedJob:
    exit_code = UNRECORDED if job.exit_code in ACCEPTED else job.exit_code
    return replace(job, exit_code=exit_code, trouble=words.joined(words.as_sentence(job.trouble), trouble))
