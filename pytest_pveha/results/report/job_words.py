"""What a job tells a person: its notices, its status, and the subject and text of its mail.

``notices`` is the one place for what needs a person although the run is accepted. A run stores them, and its exit code,
last screen, summary.md, page one and JUnit read them from there. ``job_words`` sums up any ending for the job's folder.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

from pytest_pveha.base.errors import printable
from pytest_pveha.results.report import last_screen, terminal
from pytest_pveha.results.report.comparison_text import since
from pytest_pveha.results.report.stored_run import Notice, StoredRun
from pytest_pveha.results.report.summary import Summary, summarise
from pytest_pveha.terms import verdicts, words
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.verdicts import Outcome

REGRESSION: Final = 9
"""Exit code with ``--pveha-fail-on regression``: accepted, but worse than before."""
WARNED: Final = 10
"""Exit code: accepted, but ``--pveha-fail-on`` names one of its warnings."""
ACCEPTED: Final = (0, REGRESSION, WARNED)
"""The exit codes of a session that has nothing against the cluster."""

_DIRTY: Final = verdicts.exit_code(Outcome.DIRTY)
_NOT_PROVEN: Final = verdicts.exit_code(Outcome.NOT_PROVEN)
_LONGEST_HEADLINE: Final = 200


def notices(
    fails_on: Collection[str], renewals: Sequence[str], run: StoredRun | None = None, regression: str = ""
) -> list[Notice]:
    """Return what needs a person, whatever the verdict says. The first one with an exit code gives it to the session.

    Args:
        fails_on: the values of ``--pveha-fail-on``.
        renewals: the warnings about token, consent and certificates.
        run: None if nothing was due.
        regression: what the record says about worse figures, if nothing was due. A run has stored that.
    """
    found = []
    if run is not None:
        regression = _regression(run) if run.verdict.is_accepted else ""
    if regression:
        found.append(Notice(Notice.REGRESSION, regression, REGRESSION if Notice.REGRESSION in fails_on else 0))
    if run is not None and run.verdict.is_accepted and run.verdict.warnings and Notice.WARNING in fails_on:
        text = "the report has a warning, and --pveha-fail-on warning allows none"
        found.append(Notice(Notice.WARNING, text, WARNED))
    renewal_code = WARNED if Notice.RENEWAL in fails_on else 0
    return [*found, *(Notice(Notice.RENEWAL, words.clean(text), renewal_code) for text in renewals)]


def _regression(run: StoredRun) -> str:
    """Return the record's words. Without them, the run may still be worse than one that a person has chosen."""
    environment = run.environment
    compared = since(environment.comparison, run.verdict.verdict, environment.guests)
    if environment.regression or compared is None or compared.state != "worse":
        return environment.regression
    return f"{compared.sentence}. {compared.changes}"


def exit_code_of(found: Sequence[Notice]) -> int:
    """Return the exit code of a session that has nothing but these notices against it."""
    return next((notice.exit_code for notice in found if notice.exit_code), 0)


class JobStatus(StrEnum):
    STABLE = "stable"
    UNSTABLE = "unstable"
    """Nothing has failed, but a person should know something."""
    FAILED = "failed"
    UNFINISHED = "unfinished"
    """The run is under way, or was killed. Only then may a fault be active without anybody having said so."""


@dataclass(frozen=True, slots=True)
class JobWords:
    inventory: Path
    status: JobStatus
    headline: str
    paragraphs: Sequence[str] = ()

    @property
    def subject(self) -> str:
        """One line."""
        headline = words.short(self.headline.partition("\n")[0], _LONGEST_HEADLINE)
        return printable(f"HA test of {self.inventory.name}: {headline}").replace("\n", " ")

    @property
    def mail(self) -> str:
        return printable("\n\n".join(text.rstrip() for text in (self.headline, *self.paragraphs) if text) + "\n")


def not_begun(inventory: Path) -> JobWords:
    """Return the words that stay if the job dies before it opens a run."""
    headline = "The job has ended before its first test, and nothing was touched."
    return JobWords(inventory, JobStatus.FAILED, headline, ["Its log says why."])


def unfinished(inventory: Path) -> JobWords:
    """Return the words that stay if the job dies during its run."""
    headline = "The job didn't finish, so THE CLUSTER MAY NOT BE HEALED."
    return JobWords(inventory, JobStatus.UNFINISHED, headline, [_how_to_heal(inventory)])


@dataclass(frozen=True, slots=True)
class EndedJob:
    inventory: Path
    exit_code: int
    has_run: bool = False
    why: str = ""
    """Why no run was opened, or why it couldn't be sealed; with the advice."""
    run: StoredRun | None = None
    summary_md: str = ""
    notices: Sequence[Notice] = ()
    record: Summary | None = None
    """Page one of the cluster's record, as it is now."""
    trouble: str = ""
    """Why the record or the pages couldn't be written."""


def job_words(job: EndedJob) -> JobWords:
    """Return the status and the words of a job that has come to its end."""
    status, headline = _failure(job) or _success(job)
    paragraphs = [_how_to_heal(job.inventory)] if job.exit_code == _DIRTY else []
    paragraphs += [text for text in (words.as_sentence(job.trouble), job.why) if text.strip() not in headline]
    if not job.summary_md:  # which has the notices
        paragraphs += [notice.sentence for notice in job.notices if notice.sentence not in headline]
    paragraphs.append(job.summary_md)
    has_own_record = job.run is not None and bool(job.run.environment.record)
    if job.record is not None and not has_own_record:
        paragraphs.append("\n".join(["The acceptance record says:", *about_the_record(job.record)]))
    return JobWords(job.inventory, status, headline, paragraphs)


def about_the_record(record: Summary) -> list[str]:
    """Return the record's verdict, after what it still needs."""
    return [line.text for line in terminal.ending(record)]


def _failure(job: EndedJob) -> tuple[JobStatus, str] | None:
    if job.exit_code in ACCEPTED:
        return None
    nights = job.run.environment.nights_left if job.run else 0
    if nights and job.exit_code == _NOT_PROVEN and not job.trouble:
        return JobStatus.UNSTABLE, f"Nothing has failed, and the acceptance needs {counted(nights, 'more night')}."
    return JobStatus.FAILED, _why_it_failed(job)


def _why_it_failed(job: EndedJob) -> str:
    """Return the gravest reason: the run's, and then the record's."""
    summary = summarise(job.run) if job.run else None
    if job.exit_code == _DIRTY:
        return words.joined("THE CLUSTER IS NOT HEALED.", _main_cause(summary) if summary else "")
    if job.why:
        return job.why if job.has_run else f"No test ran. {job.why}"
    if job.run is not None and summary is not None:
        if Outcome.of(job.run.verdict.verdict) is Outcome.REJECTED:
            return f"REJECTED. {_main_cause(summary)}"
        if not job.run.verdict.is_accepted:
            return summary.headline
        if silent_guests := last_screen.lost_services(job.run):
            return silent_guests[0].lines[0].text
    if job.trouble:
        return words.as_sentence(job.trouble)
    if job.record is not None and verdicts.exit_code(job.record.verdict) == job.exit_code:
        return words.joined("The cluster has no valid record.", job.record.sentence, job.record.acceptance)
    return f"pytest has ended with exit code {job.exit_code}. The job's log says why."


def _main_cause(summary: Summary) -> str:
    return summary.causes[0].sentence if summary.causes else summary.sentence


def _success(job: EndedJob) -> tuple[JobStatus, str]:
    beginning = "The run is accepted" if job.has_run else "Nothing was due"
    if notice := next((notice for notice in job.notices if notice.exit_code), None):
        return JobStatus.UNSTABLE, f"{beginning}, but please act. {notice.sentence}"
    return JobStatus.STABLE, f"{beginning}, and the record is valid."


def _how_to_heal(inventory: Path) -> str:
    return f"This undoes every fault that is still active:\n\n    pveha heal {shell_word(inventory)}"
