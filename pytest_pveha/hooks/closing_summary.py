"""What the terminal says at the end of a run: what is proven, how the site was left, and what to type next."""

import contextlib
import os
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.acceptance.advice import Standing, standing_after_run
from pytest_pveha.acceptance.earlier_records import record_folders
from pytest_pveha.acceptance.folder import ComingRecord, link_from_run
from pytest_pveha.acceptance.overview import list_open_run
from pytest_pveha.base.errors import PvehaError, printable
from pytest_pveha.faults import update_command
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.inventory.one_off import original_of
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.updated_versions import NODES_LEFT
from pytest_pveha.logbook.journal import of_kind, read
from pytest_pveha.logbook.kinds import FaultInject, NodeUpdate, RunClose
from pytest_pveha.logbook.open_runs import open_changes, open_faults
from pytest_pveha.results.report import last_screen, terminal
from pytest_pveha.results.report.last_screen import Need, Part
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import Summary, summarise
from pytest_pveha.results.report.terminal import Styled, by_hand
from pytest_pveha.results.report.verbose import detail_lines
from pytest_pveha.run.planning.estimate import Estimate
from pytest_pveha.run.result_files import ResultFiles
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection import remaining_tests
from pytest_pveha.staging.moves import rebalancing
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import NextStep, State
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import as_range
from pytest_pveha.terms.expectations import REBOOT_ENDS
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.refusals import RESTORE_DENIED
from pytest_pveha.terms.updates import FINISHED, TO_REPAIR, WATCH, has_another_kernel

FAILED = 1
"""Exit code: a test that has no verdict failed, or the consent does not cover a plan."""
CANT_TELL = 6
"""Exit code: we haven't heard a VM since our restart."""
DIRTY = 7
"""Exit code: the site was not healed."""
UNRECORDED = 8
"""Exit code: the record is incomplete, for its disk is full or read-only."""


SUMMARY = pytest.StashKey[Summary]()
"""Page one of the run, once it is judged."""


def outlook(
    progress: Progress, run: Run, verdict: Verdict, arguments: Sequence[str], record: ComingRecord | None, nights: int
) -> dict[str, Any]:
    """Return for environment.json how complete the site's acceptance is with this run, and what to do next.

    Args:
        arguments: pytest's command line.
        record: the acceptance record that the session writes next, if any. It names the next steps itself.
        nights: how many more the run's own rest takes. They don't count while anything in the record has failed.
    """
    completeness = None
    answer = None
    regression = ""
    if run.asked.destructive and (not run.declared.updating or record or _has_outdated_record(run, verdict)):
        # the completeness is only advice, so an error in it must not spoil this run's record
        with contextlib.suppress(OSError, ValueError, LookupError, TypeError, PvehaError):
            completeness, answer, regression = _standing(progress, run, record)
    steps = _how_to_continue(run, verdict, arguments, progress.path(run.folder))
    if _is_updating(run, verdict):  # its command isn't stored, because it may hold a secret
        steps.append(NextStep("Continue the update: repeat its command with --continue.", ()))
    elif words.word(verdict.verdict) == "accepted" and run.asked.destructive and record is None:
        if completeness:
            steps += [step for step in completeness.steps if step.is_ours][:1]
        steps.append(_how_to_sign(run, arguments))
    if completeness is None or any(needed.state is State.FAILED for needed in completeness.requirements):
        nights = 0
    return {
        "completeness": completeness and completeness.to_json(),
        "next": [asdict(step) for step in steps],
        "record": record and link_from_run(record.name),
        "answer": answer and asdict(answer),
        "regression": regression,
        "nights_left": nights,
    }


def _standing(progress: Progress, run: Run, record: ComingRecord | None) -> Standing:
    """Return how far the acceptance has come. The owner's answer is that of the record that follows, if one does."""
    if record is None:  # advice for the inventory of a single crash would lead to further crashes
        return standing_after_run(run.folder, original_of(run.declared))._replace(answer=None)
    with progress.busy("reading the cluster for the acceptance record"):
        return standing_after_run(run.folder, record.inventory, record.present, record.signing_key)


def conclude(
    progress: Progress, run: Run, verdict: Verdict, estimate: Estimate, sealed: Sequence[str], stored: StoredRun
) -> None:
    """Print the warnings and gaps, and then a summary that fits a screen. The last line is the verdict.

    Args:
        sealed: how the evidence was sealed.
    """
    summary = summarise(stored)
    parts = [Part(Need.ALWAYS, [Styled(terminal.heading(stored))])]
    parts += [*last_screen.measured(summary), *last_screen.causes(summary)]
    parts += [*_evidence(progress, run, sealed), *last_screen.lost_services(stored)]
    parts += [*last_screen.nights_left(stored), *last_screen.notices(stored)]
    parts.append(Part(Need.ALWAYS, list(_about_the_site(run, verdict))))
    # an unfinished update has its own advice above
    omits_steps = _is_updating(run, verdict) or (progress.quiet and verdict.exit_code == 0)
    if not omits_steps:
        parts += last_screen.steps(summary.steps)
    parts += [*last_screen.answer(summary), Part(Need.ALWAYS, [last_screen.verdict(summary, summary)])]
    screen = last_screen.whole(parts) if progress.verbose else last_screen.fitted(parts)
    tell_notes(progress, stored, estimate, screen.left_out)
    progress.section("results")
    progress.show(screen.shown)


def tell_notes(progress: Progress, stored: StoredRun, estimate: Estimate, more: Sequence[Styled] = ()) -> None:
    """Print what comes before the summary; with ``-v``, each test too."""
    lines: list[Styled] = []
    if progress.verbose:
        lines += map(Styled, detail_lines(stored.verdict))
        if estimate.seconds and stored.verdict.time is not None:
            lines.append(Styled(f"estimated {as_range(estimate.seconds)}, took {length(stored.verdict.time.seconds)}"))
    lines += [*terminal.notes(stored, brief=not progress.verbose), *more]
    if lines:
        progress.section("notes")
        progress.show(lines)


def _evidence(progress: Progress, run: Run, sealed: Sequence[str]) -> list[Part]:
    """Return the path of the run's report, and how its folder was sealed."""
    folder = progress.path(run.folder)
    seals = [line.replace(shell_word(run.folder), shell_word(folder)) for line in sealed]
    return last_screen.each(Need.ALWAYS, [f"report:  {folder / 'report.html'}", *seals])


def _about_the_site(run: Run, verdict: Verdict) -> Iterator[Styled]:
    """Yield how a dirty or interrupted run left the site, and how to finish an update."""
    if verdict.verdict == "dirty":
        for line in by_hand(read(run.folder / "journal.jsonl"), str(run.declared.path)):
            yield Styled(line, "red", is_command=True)
    elif _exit_reason(run) != "finished":
        yield site_afterwards(run, verdict)
    if run.declared.updating:
        for line in _how_to_finish_update(run, verdict):
            yield Styled(line, "bold", is_command=True)


def _exit_reason(run: Run) -> str:
    return next((close.exit_reason for _, close in of_kind(run.journal.lines, RunClose)), "")


def site_afterwards(run: Run, verdict: Verdict) -> Styled:
    """Return a line that says whether the site is healed. That needs every undo recorded, and a final comparison."""
    lines = run.journal.lines
    inventory = shell_word(run.declared.path)
    remains = [f"the fault {fault.fault} isn't undone" for fault in open_faults(lines)]
    remains += [change.what for change in open_changes(lines)]
    remains += verdict.left.differences
    if run.declared.updating and verdict.updated_nodes and remains:
        advice = ""  # the commands for the update follow
    elif run.registered:  # `pveha heal` still has something to do for this run
        advice = f" Run `pveha heal {inventory}`."
    else:
        advice = f" Run `pveha check {inventory}`."
    if remains:
        return Styled(f"The cluster is NOT as it was found: {words.sentence(some(remains))}{advice}", "red")
    if run.observer.lost_offers:
        return Styled(f"The cluster is NOT as it was found: our restart has left a service down.{advice}", "red")
    if run.dirty or run.registered or not verdict.left.compared:
        return Styled(
            f"We can't tell whether the cluster is healed, because the run couldn't confirm it.{advice}", "red"
        )
    if verdict.unheard:
        return Styled("Nothing is left to undo, but we can't tell whether every guest is back.", "red")
    checked = "The run has read the nodes and guests again, and they are as it found them"
    checked += ", apart from what others have changed." if verdict.left.by_others else "."
    if any(line.kind == FaultInject.KIND for line in lines):
        return Styled(f"The cluster is healed. {checked}", "green")
    return Styled(f"Nothing needs healing. {checked}", "green")


def _is_updating(run: Run, verdict: Verdict) -> bool:
    """Return whether nodes still wait for their update."""
    return any(row.state not in FINISHED for row in verdict.updated_nodes if row.node not in run.declared.never_touch)


def has_finished_update(run: Run, verdict: Verdict) -> bool:
    return bool(verdict.updated_nodes) and not _is_updating(run, verdict)


def _has_outdated_record(run: Run, verdict: Verdict) -> bool:
    """Return whether the update is finished, on a cluster that has had an acceptance record."""
    return has_finished_update(run, verdict) and bool(record_folders(run.folder.parent))


def _how_to_sign(run: Run, arguments: Sequence[str]) -> NextStep:
    """Return the step with the command ``pveha acceptance``, for this run's inventory, reports and key."""

    def short(path: Path) -> str:
        return shell_word(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)

    words = ["pveha acceptance", short(original_of(run.declared).path)]
    reports = run.folder.parents[1]
    if reports != Path("reports").absolute():
        words += ["--reports", short(reports)]
    words += [shell_word(word) for word in arguments if word.startswith("--pveha-signing-key=")]
    return NextStep("Write the acceptance record, to sign it:", (" ".join(words),))


def _how_to_continue(run: Run, verdict: Verdict, arguments: Sequence[str], folder: Path) -> list[NextStep]:
    """Return the step that continues with the selected tests that weren't accepted; nothing if there are none."""
    selected = {row["id"] for row in run.asked.selected}
    open_verdicts = {test: word for test, word in remaining_tests.left(verdict.to_json()).items() if test in selected}
    for test in verdict.tests:
        if any(finding.code == RESTORE_DENIED.name for finding in test.findings):  # it would only be refused again
            open_verdicts.pop(test.id, None)
    if run.declared.updating or run.asked.draw is not None or not open_verdicts:  # ``draw`` is a random campaign
        return []
    tests = f"the {len(open_verdicts)} tests that are" if len(open_verdicts) > 1 else "the test that is"
    begin = "After the fix, continue" if "rejected" in open_verdicts.values() else "Continue"
    return [NextStep(f"{begin} with {tests} left:", (remaining_tests.command(arguments, folder),))]


def register_unsealed(progress: Progress, run: Run, files: ResultFiles, arguments: Sequence[str]) -> None:
    """Register a destructive run, so that ``pveha heal`` can seal it after a crash."""
    if run.asked.destructive:
        for line in list_open_run(files.root, run.declared, run.folder):
            progress.prose(line, "yellow")
    if not run.asked.destructive or run.asked.scope == WATCH:
        return
    steps = []
    if run.declared.updating:
        steps.append(NextStep("If the update isn't finished yet, continue it:", (_command_to_continue_update(),)))
    elif run.asked.draw is None:
        command = remaining_tests.command(arguments, progress.path(run.folder))
        steps.append(NextStep("Continue with the tests that are left:", (command,)))
    try:
        files.register(run, steps, [_how_to_sign(run, arguments)])
    except (OSError, PvehaError) as error:
        progress.prose(f"warning: a crash would lose the tests that this run has finished: {error}", "yellow")


def _command_to_continue_update() -> str:
    """Return the ``pveha update`` that the user typed, with ``--continue`` and without the choice of nodes."""
    typed = [word for word in shlex.split(os.environ.get(remaining_tests.TYPED, "")) if not word.startswith("--node=")]
    return shlex.join([*typed, "--continue", "--", *update_command.typed()])


def _how_to_finish_update(run: Run, verdict: Verdict) -> list[str]:
    """Return the advice after an update: how to repair a node, to continue, or to bring production back.

    Nodes are ``distrusted`` while the update keeps production off them, because they haven't passed their checks.
    """
    codes = {finding.code for test in verdict.tests for finding in test.findings}
    lines = []
    for row in verdict.updated_nodes:
        if row.state in TO_REPAIR and row.node not in run.declared.never_touch:
            lines += how_to_boot_old_kernel(row, stayed_down=REBOOT_ENDS in codes)
    if rebalancing.is_left_off(run.journal.lines):
        lines.append(f"{rebalancing.STAYS_OFF}.")
    if _is_updating(run, verdict):
        when = "after the repair" if _needs_a_repair(verdict) else "with the other nodes"
        lines += [f"to continue the update {when}:", f"  {printable(_command_to_continue_update())}"]
    if run.stage.servicing.distrusted:
        lines += [
            "to bring production back without a proof:",
            f"  pveha heal {shell_word(run.declared.path)} --release",
        ]
        if run.site.kept_out:
            lines.append(f"Repair {run.site.kept_out} soon. It stays in maintenance, so HA recovers no guest to it.")
        else:
            lines.append("Repair that node soon. If another node fails, HA may still recover guests to it.")
    return lines


def _needs_a_repair(verdict: Verdict) -> bool:
    """Return whether anything but the end of its window has kept the update from being accepted."""
    is_out_of_time = any(part.finding and part.finding.code == NODES_LEFT.name for part in verdict.not_proven)
    if is_out_of_time:
        return verdict.verdict != "not proven"
    return verdict.exit_code != 0


def how_to_boot_old_kernel(row: NodeUpdate, *, stayed_down: bool) -> list[str]:
    """Return the way back to the node's earlier kernel; nothing if the node is known to have got no other.

    Args:
        stayed_down: the node didn't return from its reboot, so nobody knows which kernel it has tried.
    """
    if not (old := printable((row.before or {}).get("kernel", ""))):
        return []
    if row.before and row.after and not stayed_down and not has_another_kernel(row.before, row.after):
        return []
    return [
        f"if a new kernel is the cause, choose {old} in the boot menu of {row.node}, or type there:",
        f"  proxmox-boot-tool kernel pin {shell_word(old)} && reboot",
    ]


def conclude_incomplete(
    progress: Progress, run: Run, verdict: Verdict | None, why: str, *, heal_seals: bool = False
) -> int:
    """Print why the record is incomplete, how the site was left, and what to type. Return the exit code.

    The record is incomplete if a file of the run's evidence couldn't be written, such as on a full disk.

    Args:
        verdict: None if the run could not be judged.
        heal_seals: ``pveha heal`` can judge and seal it.
    """
    dirty = run.dirty or (verdict is not None and verdict.verdict == "dirty")
    progress.line("")  # pytest may not have printed its own summary
    progress.section("no verdict" if verdict is None else "results")
    if verdict is not None:
        names = {guest.id: guest.name for guest in run.declared.model.guests if guest.name}
        for line in terminal.summary_lines(StoredRun.read(verdict.to_json(), {"guests": names, "next": []})):
            progress.prose(line)
    lines = [f"THE RECORD IS INCOMPLETE: {why}"]
    if dirty:
        lines += by_hand(read(run.folder / "journal.jsonl", tolerant_tail=True), str(run.declared.path))
    else:
        lines.append("The cluster is as it was found: whatever was broken has been healed. Make room there, then type:")
        if run.registered or heal_seals:
            lines.append(f"  pveha heal --inventory {shell_word(run.declared.path)}   (completes the record)")
    if not heal_seals:
        lines.append(
            f"  pveha judge {shell_word(run.folder)}   (writes the verdict and the report, where they are missing)"
        )
    for line in lines:
        progress.line(line, red=True, bold=True)
    return DIRTY if dirty else UNRECORDED
