"""The record in a session of the preset ``acceptance``: the gaps that its plan announces, and its PDF at the end."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import pytest

from pytest_pveha.acceptance.after_a_job import mark_end_of_job
from pytest_pveha.acceptance.folder import ComingRecord, WrittenRecord, write_record
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.proving.shared_software import shared_software
from pytest_pveha.acceptance.proving.watchdogs import lacks_reset
from pytest_pveha.acceptance.proving_runs import QUICK_RUN, with_proving_runs
from pytest_pveha.acceptance.repairs import repairs
from pytest_pveha.acceptance.requirements import evaluate
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.hooks.closing_summary import UNRECORDED
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.results.report import last_screen
from pytest_pveha.results.report.last_screen import Need, Part
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.terminal import Styled
from pytest_pveha.run.folder import reports
from pytest_pveha.run.planning.gaps import RecordOutlook
from pytest_pveha.run.planning.limits import short_rtos
from pytest_pveha.run.planning.unseen_needs import NOT_TRIED
from pytest_pveha.run.run import Run
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.run_plan import Gap
from pytest_pveha.terms.verdicts import exit_code

REJECTS = "Until that is corrected, the record will reject the cluster."


def foresee_record(status: Status, foreseen: Mapping[str, Finding], tried: Collection[str] = ()) -> RecordOutlook:
    """Return what the record will still lack after the planned run, even if nothing changes or fails.

    ``foreseen`` maps a requirement's id to why the plan can't prove it. Test guests try the nodes in ``tried``.
    """
    site = status.evidence
    gaps = dict(foreseen)
    for guest in with_proving_runs(status).of(Kind.GUEST):
        answer = site.answers.get(guest.id)
        any_run_proves_it = guest.proving_run == QUICK_RUN
        has_boot_time = any_run_proves_it and answer is not None and answer.forecast.boot is not None
        # NOT_TRIED stays a gap: it is about what the guest needs on its recovery node, and not about its boot
        if has_boot_time and guest.id in gaps and gaps[guest.id].code != NOT_TRIED.name:
            del gaps[guest.id]  # the plan can't time its boot, but an earlier run has
        if lack := site.lack_of_memory(guest.id) or site.late_before_its_boot(guest.id):
            gaps.setdefault(guest.id, lack)
    lost = sorted(site.nodes.difference(gaps))
    for node in gaps.keys() & tried:
        software = shared_software(site, node)
        if software and software.would_follow_from(lost) and not lacks_reset(site, node):
            del gaps[node]  # the run can't empty it, but another node stands for it
    gaps = short_rtos(site.inventory) | gaps
    return outlook_of(evaluate(site, foreseen=gaps, testable=site.nodes.difference(gaps)))


def outlook_of(status: Status) -> RecordOutlook:
    """Return the gaps that no run can close, whether the acceptance is under way, and whether it will reject.

    A due requirement without a proving run waits for a person.
    """
    status = with_proving_runs(status)
    beyond_any_run = [*status.unprovable, *(needed for needed in status.due if needed.proving_run is None)]
    gaps = []
    for needed in beyond_any_run:
        why = f"{needed.why} {REJECTS}" if needed.state is State.FAILED else needed.why
        gaps.append(Gap(needed.id, needed.label, why, needed.remedy))
    will_reject = any(needed.state is State.FAILED for needed in beyond_any_run)
    can_go_on = any(needed.proving_run is not None for needed in status.due)
    is_begun = can_go_on and bool(status.having(State.PROVEN))
    proven = {}
    for needed in status.requirements:
        if needed.kind is not Kind.OTHER and (needed.since or needed.proving_run):
            proven[needed.id] = needed.label
    to_repair = repairs(status, status.evidence.present.repairs)
    return RecordOutlook(gaps, is_begun=is_begun, will_reject=will_reject, proven=proven, repairs=to_repair)


def lacks(status: Status) -> list[str]:
    """Return sentences on what keeps the record from being complete, with the first remedy; none if it is complete."""
    unsettled = [needed for needed in status.requirements if not needed.is_settled]
    if not unsettled:
        return []
    return [
        f"The acceptance record is incomplete, because it lacks {listed([needed.label for needed in unsettled])}.",
        f"{unsettled[0].name}: {unsettled[0].explanation}",
        "`pveha acceptance` prints the commands that complete it.",
    ]


def _needs_a_run(status: Status) -> bool:
    """Return whether the record prints a run, now or after a remedy. That replaces the run's own next step."""
    status = with_proving_runs(status)
    return any(needed.proving_run or needed.retry for needed in (*status.due, *status.unprovable))


@dataclass(frozen=True, slots=True)
class FinalRecord:
    written: WrittenRecord | None
    trouble: str = ""
    """Why it couldn't be written."""

    @classmethod
    def write(cls, config: pytest.Config, coming: ComingRecord, progress: Progress) -> FinalRecord:
        """Do what ``pveha acceptance`` does."""
        try:
            with progress.busy("writing the acceptance record"):
                folder = reports(config)
                key = coming.signing_key
                written = write_record(folder, coming.inventory, coming.present, signing_key=key, name=coming.name)
        except PvehaError as error:
            return cls(None, str(error))
        if config.option.pveha_if_due:
            mark_end_of_job(folder / coming.inventory.name)
        return cls(written)

    @property
    def exit_code(self) -> int:
        return UNRECORDED if self.written is None else exit_code(self.written.status.verdict)

    def tell_trouble(self, progress: Progress) -> None:
        progress.section("acceptance record")
        progress.prose(f"The run is sealed, but it has no record: {self.trouble}", "red")
        progress.prose("Correct that, and run `pveha acceptance`.", "bold")


def conclude_with_record(
    progress: Progress, run: Run, stored: StoredRun, sealed: Sequence[str], record: WrittenRecord
) -> None:
    """Print one screen for run and record. It ends with the verdict, and the PDF or a failed run's report."""
    report = Styled(f"report:  {progress.path(run.folder) / 'report.html'}", is_command=True)
    pdf = Styled(f"print:  {progress.path(record.pdf)}", is_command=True)
    other_file = Part(Need.NOTES, [report])
    main_file = pdf
    if not stored.verdict.is_accepted:
        other_file = Part(Need.ALWAYS, [pdf])
        main_file = report
    parts = last_screen.of_acceptance(
        stored,
        record.page.summary,
        evidence=[other_file, *_seals(progress, sealed, record)],
        asks_for_a_run=_needs_a_run(record.status),
    )
    parts.append(Part(Need.ALWAYS, [main_file._replace(style="bold")]))
    screen = last_screen.whole(parts) if progress.verbose else last_screen.fitted(parts)
    repair_steps = [step for step in record.page.summary.steps if not step.is_ours]
    all_repairs = last_screen.whole(last_screen.steps(repair_steps)).shown
    if not set(all_repairs).isdisjoint(screen.left_out):  # the last screen is too small for the list
        progress.section("all repairs")
        progress.show(all_repairs)
    progress.section("acceptance record")
    progress.show(screen.shown)


def _seals(progress: Progress, sealed: Sequence[str], record: WrittenRecord) -> list[Part]:
    """Return how the record was sealed. A missing seal or signature has priority."""
    folder = shell_word(progress.path(record.folder))
    lines = [line.replace(shell_word(record.folder), folder) for line in record.lines]
    troubles = dict.fromkeys(line for line in (*sealed, *lines) if line.startswith("NOT "))  # such as NOT SIGNED
    return [
        *last_screen.each(Need.TO_ACT, troubles, "yellow"),
        *last_screen.each(Need.CONTEXT, [line for line in lines if line not in troubles]),
    ]
