"""The record in a session of the preset ``acceptance``: the gaps that its plan announces, and its PDF at the end."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import pytest

from pytest_pveha.acceptance.folder import WrittenRecord, write_record
from pytest_pveha.acceptance.model import QUICK, Status
from pytest_pveha.acceptance.requirements import evaluate
from pytest_pveha.errors import PvehaError
from pytest_pveha.hooks.conclusion import UNRECORDED
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.judge.verdict import exit_code
from pytest_pveha.results.report import terminal
from pytest_pveha.results.report.plan import gap_lines
from pytest_pveha.run.folder import given_key, reports
from pytest_pveha.run.planning.gaps import NOT_TRIED, RecordOutlook
from pytest_pveha.run.present import look
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.run_plan import Gap

REJECTS = "Until that is corrected, the record will reject the site."


def foresee_record(status: Status, foreseen: Mapping[str, Finding]) -> RecordOutlook:
    """Return what the record will still lack after the planned run, even if nothing changes or fails."""
    site, gaps = status.evidence, dict(foreseen)
    for guest in status.of(Kind.GUEST):
        answer = site.answers.get(guest.id)
        needs_no_boot = guest.way == QUICK and answer is not None and answer.forecast.boot is not None
        if needs_no_boot and guest.id in gaps and gaps[guest.id].code != NOT_TRIED.name:
            del gaps[guest.id]  # all other gaps of a guest are about timing its boot
    return outlook_of(evaluate(site, foreseen=gaps, testable=site.nodes.difference(gaps)))


def outlook_of(status: Status) -> RecordOutlook:
    lasting = [*status.unprovable, *(needed for needed in status.due if needed.way is None)]
    gaps = []
    for needed in lasting:
        why = f"{needed.why} {REJECTS}" if needed.state is State.FAILED else needed.why
        gaps.append(Gap(needed.id, needed.label, why, needed.remedy))
    can_go_on = any(needed.way is not None for needed in status.due)
    return RecordOutlook(gaps, is_begun=can_go_on and bool(status.having(State.PROVEN)))


def _needs_a_run(status: Status) -> bool:
    """Return whether the record prints a run, now or after a remedy. That replaces the run's own next step."""
    return any(needed.way or needed.retry for needed in (*status.due, *status.unprovable))


@dataclass(frozen=True, slots=True)
class FinalRecord:
    written: WrittenRecord | None
    trouble: str = ""
    """Why it couldn't be written."""

    @classmethod
    def write(cls, config: pytest.Config, inventory: InventoryFile, progress: Progress) -> FinalRecord:
        """Do what ``pveha acceptance`` does. The guests are read again, because the run has taken hours."""
        try:
            with progress.busy("reading the site, and writing the acceptance record"):
                current = load(inventory.path)
                return cls(write_record(reports(config), current, look(current), signing_key=given_key(config)))
        except PvehaError as error:
            return cls(None, str(error))

    @property
    def exit_code(self) -> int:
        return UNRECORDED if self.written is None else exit_code(self.written.status.verdict)

    @property
    def is_complete(self) -> bool:
        return self.written is not None and self.written.status.is_complete

    @property
    def asks_for_a_run(self) -> bool:
        return self.written is not None and _needs_a_run(self.written.status)

    def tell(self, progress: Progress) -> None:
        """Print what is left, the record's verdict, and last the path of its PDF."""
        progress.section("acceptance record")
        if self.written is None:
            progress.prose(f"The run is sealed, but it has no record: {self.trouble}", "red")
            progress.prose("Correct that, and run `pveha acceptance`.", "bold")
            return
        left = [needed for needed in self.written.status.requirements if not needed.is_settled]
        for line in gap_lines("left", [Gap(needed.id, needed.label, needed.why, needed.remedy) for needed in left]):
            progress.prose(line)
        for line in self.written.lines:
            progress.prose(line)
        for text, style, is_command in terminal.ending(self.written.page.summary):
            if is_command:
                progress.line(text, bold=True)
            else:
                progress.prose(text, style)
        progress.line(f"print:  {progress.path(self.written.pdf)}", bold=True)
