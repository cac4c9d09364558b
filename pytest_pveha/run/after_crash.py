"""Close, judge and seal the runs that a crash has cut off, once their site is healed. Each step can be repeated."""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError, HealFailed
from pytest_pveha.base.sealed_folders import JOURNAL, is_sealed
from pytest_pveha.handles.cluster.cluster_lease import lease_holder
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.crash import CRASHED, is_by_healer
from pytest_pveha.judge.own_measures import lacking
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.evidence.manifest import digest
from pytest_pveha.logbook.journal import Journal, Line, of_kind, read
from pytest_pveha.logbook.kinds import GateLine, RunClose, SnapshotLine
from pytest_pveha.logbook.open_runs import open_runs, unheard
from pytest_pveha.logbook.rules_version import other_rules, rules_of
from pytest_pveha.logbook.unsealed import UnsealedRun, UnsealedRuns
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import at_the_end
from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.readiness.after_each_test import RepeatedChecks
from pytest_pveha.results.report.files import environment_of
from pytest_pveha.run import closing, run_list
from pytest_pveha.run.plan import canonical, parse
from pytest_pveha.run.result_files import ResultFiles
from pytest_pveha.run.site_states import running_guests
from pytest_pveha.run.unchecked_tests import unchecked_tests
from pytest_pveha.staging.healing.heal_run import requested_of_ha, site_as_found
from pytest_pveha.staging.healing.lost_services import require_services_back
from pytest_pveha.staging.healing.since_the_run import recall
from pytest_pveha.staging.moves.late_comparison import compare_restarted
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.verdicts import UNCOUNTED


class CrashedRuns:
    """Completes the evidence of a site's crashed runs.

    Args:
        by: who heals, for the journal.
        list_site: updates the overview in a folder of reports, and returns what went wrong.
        only: the supervisor's own run. Its entry stays, so that ``pveha heal`` can print how to go on.
        unsigned: seal a run without a signature if its key can't sign.
        accept: accept the loss of the services that a run's restarts have left down.
    """

    def __init__(
        self,
        by: str,
        tell: Callable[[str], None],
        *,
        list_site: Callable[[Path, InventoryFile], Sequence[str]] = lambda reports, inventory: (),
        only: Path | None = None,
        unsigned: bool = False,
        accept: bool = False,
    ) -> None:
        """Prepare to seal all crashed runs, or ``only`` that folder. ``by`` names the healer, and ``tell`` prints."""
        self._by = by
        self._tell = tell
        self._list_site = list_site
        self._only = only
        self._unsigned = unsigned
        self._accept = accept
        self.sealed: list[Path] = []
        """The folders that this heal has sealed."""
        self.doubts: list[Finding] = []
        """The warnings about VMs that those runs have restarted, and that we haven't heard since."""

    def close(self, inventory: InventoryFile, site: Site | None) -> None:
        """Make each crashed run's final checks, and end its journal. ``site`` is None if a simulated one is gone.

        Raises:
            SiteError: the site can't be read.
            EvidenceError: the journal can't be written.
            HealFailed: a guest lacks a service since its restart.
        """
        for run in self._runs(inventory):
            if is_sealed(run.folder):
                continue
            try:
                lines = read(run.folder / JOURNAL, tolerant_tail=True)
                obstacle = other_rules(rules_of(run.folder / JOURNAL))
            except EvidenceError as error:
                self._give_up(inventory, run, str(error))
                continue
            if obstacle:
                self._give_up(inventory, run, f"it was {obstacle}")
            elif _is_closed(lines):
                continue
            elif site is None:
                self._give_up(inventory, run, "its simulated cluster is gone, so nothing can be compared")
            elif holder := lease_holder(site.lease_on, site.clock, site.lease_folder):
                self._tell(f"{run.folder} isn't sealed yet, because {holder} has the cluster. Heal again afterwards")
            else:
                self._close_journal(inventory, site, run, lines)

    def seal(self, inventory: InventoryFile) -> None:
        """Judge and seal each run whose journal is closed, and say how to go on. Raises Unrecorded."""
        register = UnsealedRuns(inventory.key)
        for run in self._runs(inventory):
            if is_sealed(run.folder):
                self._tell(f"{run.folder} was cut off, and is already healed and sealed. See its report.html")
            else:
                self._seal(inventory, run)
            self._update_overview(inventory, run)
            if not is_sealed(run.folder):
                continue
            if self._only is None:
                self._print_next_steps(run)
                register.remove(run.folder)
            else:  # the supervisor has sealed it, so the next `pveha heal` must still tell a person
                register.keep_untold(run.folder)

    def _runs(self, inventory: InventoryFile) -> list[UnsealedRun]:
        runs = UnsealedRuns(inventory.key).abandoned()
        return [run for run in runs if self._only is None or run.folder == self._only.resolve()]

    def _give_up(self, inventory: InventoryFile, run: UnsealedRun, why: str) -> None:
        self._tell(f"{run.folder} can't be sealed, so its tests must be repeated: {why}")
        UnsealedRuns(inventory.key).remove(run.folder)
        self._update_overview(inventory, run)

    def _update_overview(self, inventory: InventoryFile, run: UnsealedRun) -> None:
        for line in self._list_site(run.folder.parents[1], inventory):
            self._tell(line)

    def _close_journal(self, inventory: InventoryFile, site: Site, run: UnsealedRun, lines: list[Line]) -> None:
        """Append the run's final checks, if it never made them, and the line that closes it as crashed."""
        by_the_run = [line for line in lines if not is_by_healer(line)]
        why = f"it crashed or its disk was full, and {self._healer} judged its finished tests afterwards"
        with Journal.reopen(run.folder / JOURNAL, site.clock, by=self._by) as journal:
            if not any(snapshot.as_ == "left" for _, snapshot in of_kind(by_the_run, SnapshotLine)):
                self._tell(f"{run.folder}: making up for the checks at the end of the run")
                observer = Observer(site, journal.write, requested=requested_of_ha(lines))
                # the new observer must know what the run found, and what other people did meanwhile
                recall(observer, lines)
                last_look = _last_look(inventory, observer, lines)
                try:
                    require_services_back(observer, accept=self._accept)
                except HealFailed:  # the run may have left the register before its comparison
                    open_runs(inventory.key, os.environ).add(run.folder)
                    raise
                last_look.write_to(journal.write)
            unchecked = unchecked_tests(by_the_run, run.plan.get("tests", ()))
            RunClose(CRASHED, why=why, unchecked=unchecked or None).write_to(journal.write)

    @property
    def _healer(self) -> str:
        return "“pveha heal”" if self._only is None else "its supervisor"

    def _seal(self, inventory: InventoryFile, run: UnsealedRun) -> None:
        """Judge the run, write its reports and seal it. If its measures or its key are missing, only say so."""
        folder = run.folder
        lines = read(folder / JOURNAL, tolerant_tail=True)
        if not _is_closed(lines):
            return
        if missing := lacking(lines):
            self._tell(f"{folder} isn't sealed yet: {missing}. Then heal again")
            return
        files = ResultFiles(inventory, folder.parents[1], _signing_key(run, inventory), typed="")
        if not self._unsigned and (trouble := files.why_unsigned()):
            self._tell(f"{folder} isn't sealed yet, so its tests don't count: {trouble}")
            self._tell("Make the key usable, and heal again. `pveha heal --accept` seals the run without a signature")
            return

        verdict = judge(lines)
        environment = {**run.environment, "next": [asdict(step) for step in _next_steps(run, verdict)]}
        if not is_by_healer(lines[-1]):  # the run had come to its end, and may have written more
            environment |= environment_of(folder, ())
        environment |= {"signer": files.signer(), "written": LiveClock().now().iso(), "sealed_by": self._by}
        files.plan = parse(canonical(run.plan), "plan.json") if run.plan else None
        files.write_again(folder, lines, verdict, environment)
        with suppress(OSError):  # that list only tells of runs whose folder is missing
            listed = run_list.ListedRun(verdict.run, folder.name, verdict.verdict, digest(folder / JOURNAL))
            run_list.add_on_this_machine(inventory, listed)

        for line in _results(run, verdict):
            self._tell(line)
        if self._only is not None:  # the supervisor's log is in the folder, and ends with the seal
            self._print_next_steps(run)
        for line in files.seal_run(folder):
            self._tell(line)
        if is_sealed(folder):
            self.sealed.append(folder)

    def _print_next_steps(self, run: UnsealedRun) -> None:
        with suppress(EvidenceError):  # `pveha verify` tells of a damaged journal
            for warning in unheard(read(run.folder / JOURNAL, tolerant_tail=True)):
                self._tell(f"warning: {warning.text}. {warning.remedy}")
                self.doubts.append(warning)
        steps = environment_of(run.folder, ()).get("next") or ()
        for step in steps:
            self._tell(f"next: {step['text']}")
            for command in step["commands"]:
                self._tell(f"  {_from_anywhere(command, run.working_directory)}")


def _signing_key(run: UnsealedRun, inventory: InventoryFile) -> Path | None:
    """Return the key that the run was given; None if the inventory's key is to sign."""
    key = run.signing_key
    if key is not None and not key.exists() and inventory.model.evidence.signing_key is not None:
        return None  # Jenkins deletes its copy of a key when the step ends
    return key


def _is_closed(lines: Sequence[Line]) -> bool:
    return any(line.kind == RunClose.KIND for line in lines)


def _last_look(inventory: InventoryFile, observer: Observer, lines: list[Line]) -> SnapshotLine:
    """Repeat the readiness checks, and compare the site, as the end of a run does. Raises SiteError.

    A guest that is elsewhere or a node that is off is no longer the run's doing, because the site has been healed.
    """
    found = site_as_found(lines)
    if found is None:
        return SnapshotLine("left")
    cluster = observer.site.cluster.membership().cluster
    if cluster and cluster != found.cluster:
        raise HealFailed(f"that run tested cluster {found.cluster}, not {cluster}; heal with the run's own inventory")
    has_changed_site = closing.has_changed_site(lines)
    checks = closing.FinalChecks()
    if has_changed_site:
        checks = closing.ask_again(RepeatedChecks(observer, inventory.levels, recorded=_gate(lines)), patient=True)
    compare_restarted(observer)
    left = take_with_retries(observer, settings_too=True)
    comparison = at_the_end.compare(observer, found, left, hit=closing.blamed_nodes(lines))
    # the site was healed before, so a guest that is elsewhere now doesn't make it dirty
    comparison = replace(comparison, unhealed=[], unexplained=[*comparison.unhealed, *comparison.unexplained])
    if not has_changed_site:
        comparison = closing.as_work_of_others(comparison)
    comparison, late_losses = closing.sort_losses(comparison, lines, inventory.levels)
    line = closing.compared_line(left, comparison, leftovers=[], checks=checks)
    findings = [*late_losses, *closing.final_warnings(comparison, leftovers=())]
    return replace(line, findings=findings, unwatched_ends=sorted(running_guests(found)))  # nobody counted their stops


def _gate(lines: Sequence[Line]) -> dict[str, list[Finding]]:
    """Return check id → its findings at the run's first gate, before any fault."""
    findings: dict[str, list[Finding]] = {}
    for _, gate in of_kind(lines, GateLine):
        for check in (*gate.checks, *gate.others):
            findings.setdefault(check.id, []).extend(check.findings)
        break
    return findings


def _unaccepted(verdict: Verdict) -> list[str]:
    """Return the verdicts of the tests that count and weren't accepted."""
    return [test.verdict for test in verdict.tests if "::" in test.id and test.verdict not in ("accepted", *UNCOUNTED)]


def _next_steps(run: UnsealedRun, verdict: Verdict) -> Sequence[NextStep]:
    steps = run.rest if _unaccepted(verdict) else run.signing
    if verdict.verdict == "rejected":
        return [replace(step, text=f"Correct what has failed. {step.text}") for step in steps]
    return steps


def _results(run: UnsealedRun, verdict: Verdict) -> list[str]:
    """Return the lines that tell a crashed run's verdict, how many of its tests count, and which have failed."""
    # only pytest's tests have "::" in their id; the other entries are steps of the run
    passed = [test for test in verdict.tests if "::" in test.id and test.verdict == "accepted"]
    lines = [
        f"{run.folder} was cut off by a crash or a full disk, so we have judged it now: {verdict.verdict}",
        f"tests that passed before, and count: {len(passed)}; tests that are left: {len(_unaccepted(verdict))}",
    ]
    for test in verdict.tests:
        if test.verdict in ("rejected", "dirty"):
            lines.append(f"{test.verdict}: {test.id}: {test.reason}")
    return lines


def _from_anywhere(command: str, directory: Path) -> str:
    """The run's command names its files relative to the folder in which it was typed."""
    with suppress(OSError):
        if Path.cwd() == directory:
            return command
    return f"cd {shell_word(directory)} && {command}"
