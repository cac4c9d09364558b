"""Heal everything that earlier runs left on a site, for ``pveha heal`` and for the supervisor.

This machine's register and the copies on the nodes tell what is left. The copies suffice to heal a run of another
machine, or one whose folder is gone.
"""

import os
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Protocol
from urllib.parse import quote

from pytest_pveha.base import linux
from pytest_pveha.base.clock import Clock, LiveClock
from pytest_pveha.base.errors import EvidenceError, HealFailed, PvehaError, SiteBusy, SiteError
from pytest_pveha.base.extensions import load_usable
from pytest_pveha.base.sealed_folders import CHANGES
from pytest_pveha.faults.safety.dead_man import STORE, DeadMen
from pytest_pveha.faults.safety.runs_on_nodes import RunOnNodes, remembered
from pytest_pveha.handles.change_log import ChangeLog
from pytest_pveha.handles.cluster.cluster_lease import (
    HALF_MADE,
    RUNS_FOR,
    UNKNOWN,
    LeaseHolder,
    break_lease,
    lease_holder,
    seconds_left,
)
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.guests.canary import sweep
from pytest_pveha.handles.sim_client.process import attach
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import timed_reads
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.logbook.journal import Journal, read
from pytest_pveha.logbook.kinds import (
    ChangeLine,
    FaultPlan,
    Note,
    OfferLine,
    ProductionLine,
    RunOpen,
    SnapshotLine,
    StageLine,
    Trial,
)
from pytest_pveha.logbook.later_heals import changes_of_heals, read_with_heals
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import OpenRuns, open_runs, unheard
from pytest_pveha.logbook.operator_questions import OperatorInbox
from pytest_pveha.logbook.private_files import state_home
from pytest_pveha.logbook.supervisor_log import take
from pytest_pveha.logbook.upgrade.register import adopt_simulated_runs
from pytest_pveha.observe.site_facts.renewals import unknown_certificates
from pytest_pveha.staging.healing.heal_run import heal, run_id
from pytest_pveha.terms.finding import Finding, in_words

Tell = Callable[[str], None]

CLOCKS_DIFFER = 30.0
"""Seconds by which a node's clock may have been changed since a lease was renewed."""

SWEEP = 10.0
"""Seconds allowed for removing a run's files from one guest."""


class Evidence(Protocol):
    """Completes the evidence of crashed runs once their site is healed."""

    def close(self, inventory: InventoryFile, site: Site | None) -> None:
        """Do what needs the site. It is None if a simulated one is gone."""

    def seal(self, inventory: InventoryFile) -> None:
        """Do the rest. The heal writes nothing more into the runs' folders."""


def heal_site(
    inventory: Path,
    *,
    by: str,
    tell: Tell,
    only: Path | None = None,
    raw: bytes | None = None,
    accept: bool = False,
    release: bool = False,
    evidence: Evidence | None = None,
    doubt: Callable[[Finding], None] = lambda finding: None,
) -> int:
    """Heal what earlier runs left on this site; return the number of runs that had left something.

    Args:
        by: who heals, for the journal.
        tell: receives a line for each step.
        only: heal only the run of this folder.
        raw: the inventory's text when the run began, in case the file has changed.
        accept: accept the differences from the original snapshot that remain when every fault is undone.
        release: let production return to a node that isn't proven after its update.
        doubt: receives the warning about each restarted VM that we haven't heard since.

    Raises:
        SiteBusy: a run still uses the site.
        HealFailed: an undo failed; the message says what the operator must do.
    """
    declared = load(inventory, raw)
    load_usable(tell)
    runs = open_runs(declared.key, os.environ)
    lease = Lease(declared.key)
    if only is None:
        take(lease, runs)
    else:
        lease.take(wait=True)
    try:
        if declared.simulated and only is None:
            adopt_simulated_runs(declared.name, runs)
        run_dirs = [path for path in runs.list() if only is None or path == only.resolve()]
        with _connected(declared) as site:
            if site is None:  # the faults ended with the simulated site
                for path in run_dirs:
                    tell(f"{path}: its simulated cluster is gone; nothing is left to heal")
                    runs.remove(path)
                healed = len(run_dirs)
            else:
                with _logged_changes(declared, site, run_dirs if only is None else [only], by, tell) as change_log:
                    healed = _heal(
                        declared,
                        site,
                        runs,
                        run_dirs,
                        change_log,
                        by=by,
                        tell=tell,
                        elsewhere=only is None,
                        dead=only,
                        accept=accept,
                        release=release,
                    )
                for path in run_dirs:
                    for warning in unheard(read_with_heals(path)):
                        doubt(warning)
            if evidence is not None:
                evidence.close(declared, site)
        if evidence is not None:
            evidence.seal(declared)
        return healed
    finally:
        lease.give_back()


@contextmanager
def _connected(declared: InventoryFile) -> Iterator[Site | None]:
    """Yield the site's handles; None if it is simulated, and no longer runs."""
    with ExitStack() as connections:
        clock: Clock = LiveClock()
        if declared.simulated:
            embedded = attach(declared)
            if embedded is None:
                yield None
                return
            declared = embedded.inventory
            clock = connections.enter_context(closing(embedded.clock()))
        yield connections.enter_context(closing(connect(declared, clock)))


@contextmanager
def _logged_changes(declared: InventoryFile, site: Site, runs: list[Path], by: str, tell: Tell) -> Iterator[ChangeLog]:
    """Yield a log that lists the heal's changes in these runs' folders. Print its warnings at the end."""
    change_log = ChangeLog(site, by)
    try:
        for path in runs:
            if path.exists():
                change_log.write_to(changes_of_heals(path))
        yield change_log
    finally:
        if change_log.lacks_file:  # we only removed a lease or files, and have no folder of their run
            change_log.write_to(state_home(os.environ) / f"{declared.name}.{CHANGES}")
        for warning in change_log.close():
            tell(warning)
        for warning in unknown_certificates(site):
            tell(f"warning: {warning}")


def _heal(
    declared: InventoryFile,
    site: Site,
    runs: OpenRuns,
    run_dirs: list[Path],
    change_log: ChangeLog,
    *,
    by: str,
    tell: Tell,
    elsewhere: bool,
    accept: bool = False,
    release: bool = False,
    dead: Path | None = None,
) -> int:
    """Heal the runs in ``run_dirs``, and release the cluster's lease. Return how many runs had left anything.

    Args:
        elsewhere: also heal the runs that only the nodes know, such as those of other machines.
        dead: the folder of a run that is known to have ended, so that its lease may be released.
    """
    harmless_runs = 0
    if elsewhere:
        for on_nodes in _known_only_to_nodes(site, run_dirs):
            if path := _take_over(declared, site, runs, on_nodes, change_log, by=by, tell=tell):
                run_dirs.append(path)
            else:
                harmless_runs += 1
    for index, path in enumerate(run_dirs):
        run_dirs[index] = _rebuilt_if_deleted(declared, site, runs, path, change_log, by=by, tell=tell)
    failed: list[PvehaError] = []
    for path in run_dirs:
        try:
            _heal_run(declared, site, runs, path, by=by, tell=tell, accept=accept, release=release)
        except (HealFailed, EvidenceError) as error:  # the other runs are healed all the same
            failed.append(error)
    ended = {_id_of(path) for path in run_dirs}
    if dead:
        ended.add(_id_of(dead))
    if failed:
        # the register and the nodes' copies keep new runs out, but `pveha update --continue` must get in
        with suppress(SiteError):
            _release(site, ended, tell, others=False)
        raise HealFailed("; ".join(map(str, failed))) if len(failed) > 1 else failed[0]
    healed = len(run_dirs) + harmless_runs
    if healed:
        _sweep(site, tell)
    released = _release(site, ended, tell, others=elsewhere)
    return healed or int(released)  # a run that has left only its lease counts, too


def _rebuilt_if_deleted(
    declared: InventoryFile, site: Site, runs: OpenRuns, path: Path, change_log: ChangeLog, *, by: str, tell: Tell
) -> Path:
    """Return the folder to heal the run from: its own, or if that was deleted, a new one from the nodes' copies."""
    copies = _copies_of_deleted_run(site, path)
    if not copies:
        return path
    rebuilt = _rebuild_folder(declared, site, copies, by)
    tell(f"{path} has been deleted, so we heal from the nodes' copies: {rebuilt}")
    runs.add(rebuilt)
    if rebuilt.resolve() != path:
        runs.remove(path)
    change_log.write_to(changes_of_heals(rebuilt))
    _recall_questions(copies, tell)
    return rebuilt


def _known_only_to_nodes(site: Site, left: list[Path]) -> list[RunOnNodes]:
    """Return the runs that the nodes remember, apart from those in ``left``. Raises SiteBusy if a run may be alive."""
    ours = {_id_of(path) for path in left}
    others = [copies for run, copies in sorted(remembered(site).items()) if run not in ours]
    if left or others:
        _refuse_living(site, ours)
    return others


def _take_over(
    declared: InventoryFile,
    site: Site,
    runs: OpenRuns,
    copies: RunOnNodes,
    change_log: ChangeLog,
    *,
    by: str,
    tell: Tell,
) -> Path | None:
    """Register a run from the nodes' copies, and return its folder. If it broke nothing, only remove those copies."""
    if copies.unreadable:
        raise HealFailed(
            f"the nodes remember run {copies.run} and what it broke ({', '.join(sorted(copies.unreadable))}), and "
            f"no copy of how to undo it can be read: look into {STORE}/{copies.run} there, heal it by hand, "
            f"then remove that folder on every node"
        )
    if not copies.plans and "found" not in copies.about:  # the nodes may hold a request to stop, for example
        DeadMen(site, copies.run).clear()
        tell(f"the nodes remember run {copies.run}, which broke nothing, so we only remove what it left")
        return None
    path = _rebuild_folder(declared, site, copies, by)
    tell(f"the nodes remember run {copies.run} of {copies.about.get('host', 'an unknown machine')}: {path}")
    runs.add(path)
    change_log.write_to(changes_of_heals(path))
    _recall_questions(copies, tell)
    return path


def _copies_of_deleted_run(site: Site, run_dir: Path) -> RunOnNodes | None:
    """Return the nodes' copies of a run whose journal is gone, as with a wiped Jenkins workspace.

    Returns None if the journal exists, or if the copies don't suffice to heal the run.
    """
    if (run_dir / "journal.jsonl").exists():
        return None
    copies = remembered(site).get(_id_of(run_dir))
    if copies is None or copies.unreadable or "found" not in copies.about:
        return None
    return copies


def _release(site: Site, ended: set[str], tell: Tell, *, others: bool) -> bool:
    """Release the cluster's lease if its run has ended; return whether there was one to release.

    A run takes the lease before its first fault, so a killed run may have left nothing else.

    Args:
        ended: runs that are known to have ended.
        others: also release the lease of any other run that is found dead. A run that may be alive keeps it.
    """
    holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
    if holder == UNKNOWN and others:  # a run may be taking it right now
        site.clock.sleep(HALF_MADE)
        holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
    if holder is None or not (others or holder.run in ended):
        return False
    if holder.run not in ended:
        if seconds := may_live(site, holder):
            tell(
                f"{holder} has this cluster for {seconds} s more and may still be running, so no other run can "
                f"begin: wait until it has ended, end it with `pveha stop`, or, if that machine is dead, "
                "`pveha lease INVENTORY --break`"
            )
            return False
        tell(f"{holder} has ended, but still held this cluster. We released it, so the next run can begin")
    break_lease(site.lease_on, site.clock, site.lease_folder)
    return True


def _heal_run(
    declared: InventoryFile, site: Site, runs: OpenRuns, path: Path, *, by: str, tell: Tell, accept: bool, release: bool
) -> None:
    """Heal that run, and report it. Raises HealFailed or EvidenceError if that fails."""
    if not (path / "journal.jsonl").exists():
        raise EvidenceError(f"{path}: the run's journal is gone; look at the cluster, then remove its register")
    heal(
        path,
        site,
        runs,
        by=by,
        within=declared.model.objectives.settle,
        tell=tell,
        accept=accept,
        release=release,
        never_touch=declared.never_touch,
    )
    if warnings := unheard(read_with_heals(path)):
        tell(f"{path}: healed, but {in_words(warnings, len(warnings))}")
    else:
        tell(f"{path}: healed, the cluster is as it {'is meant to be' if accept else 'was found'}")


def _recall_questions(copies: RunOnNodes, tell: Tell) -> None:
    """Copy the questions that the run put to operators into this machine's inbox, and print the unsettled ones."""
    inbox = OperatorInbox(copies.run)
    for step, asked in sorted(copies.asked.items()):
        inbox.recall(step, asked.text, asked.who, asked.settled, asked.said)
        if asked.settled:
            continue
        answer = (
            f"{asked.said.user} said {asked.said.word}"
            if asked.said
            else "no answer is known: an operator may still do it"
        )
        tell(f"run {copies.run} asked {asked.who} ({step}): {asked.text} {answer}")


def _sweep(site: Site, tell: Tell) -> None:
    """End the nodes' timed storage reads, and remove our files from all canaries. Both also end by themselves."""
    if site.served:
        site.nodes.tried(lambda node: timed_reads.stop(node, site.clock.deadline(SWEEP)))
    for guest in site.guests.canaries:
        try:
            node = site.cluster.guests(site.clock.deadline(SWEEP))[guest.sid].node
            sweep(site.inside(guest.sid, node), guest.canary_folder, site.clock.deadline(SWEEP))
        except (SiteError, KeyError) as error:
            tell(f"our test files may remain in {guest.sid} until the next run removes them: {error}")


def _id_of(path: Path) -> str:
    try:
        return run_id(path, read(path / "journal.jsonl", tolerant_tail=True))
    except EvidenceError:
        return path.name.rpartition("-")[2]


def _refuse_living(site: Site, ours: set[str]) -> None:
    """Raise SiteBusy if a run that isn't ours may be alive on this cluster, even between two of its faults.

    Healing would remove its rules and dead-men, and move its guests.
    """
    holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
    if holder is None or holder.run in ours:
        return
    if left := may_live(site, holder):
        raise SiteBusy(
            f"{holder} has this cluster for {left} s more and may still be running: end it with `pveha stop`, or, "
            f"if that machine is dead, break its lock with `pveha lease INVENTORY --break` and heal again"
        )


def may_live(site: Site, holder: LeaseHolder) -> int:
    """Return the seconds left on the lease of a run that may be alive; 0 if the run is dead or lost its lease."""
    left = seconds_left(holder, site.lease_on, site.clock)
    if left <= 0:
        return 0
    if holder.host != socket.gethostname():
        return left
    if not linux.is_running(holder.pid):
        return 0
    renewed_ago = RUNS_FOR - left
    # a process that began after the last renewal isn't the holder, but has only got the same pid
    if not site.simulated and _age(holder.pid) < renewed_ago - CLOCKS_DIFFER:
        return 0
    return left


def _age(pid: int) -> float:
    """Return the seconds since that process began (proc(5): field 22 of stat, in ticks since boot)."""
    try:
        began = int(linux.process_status(pid)[19])
        return float(Path("/proc/uptime").read_text().split()[0]) - began / os.sysconf("SC_CLK_TCK")
    except OSError, IndexError, ValueError:
        return float("inf")


def _rebuild_folder(declared: InventoryFile, site: Site, on_nodes: RunOnNodes, by: str) -> Path:
    """Create a run folder from the nodes' copies, with enough of a journal to heal from."""
    folder = state_home(os.environ) / "elsewhere" / quote(declared.name, safe="").replace(".", "%2E") / on_nodes.run
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    path = folder / "journal.jsonl"
    if path.exists():  # left by an earlier attempt; the nodes' present copies count
        path.rename(path.with_name(f"journal-{site.clock.now().utc}.jsonl"))
    with Journal(path, site.clock, by=by) as journal:
        # the nodes know no more than this about the run's opening
        journal.write(RunOpen.KIND, {"run": on_nodes.run, "site": declared.name, "simulated": declared.simulated})
        if "found" in on_nodes.about:
            snapshot = on_nodes.about["found"]
            SnapshotLine("found", snapshot).write_to(journal.write)
            requested = snapshot.get("wanted") if isinstance(snapshot, dict) else None
            text = "what this run asked of HA is not known here, so whatever is asked for counts as its doing"
            Note(text, requested=sorted(requested or ())).write_to(journal.write)
        if (granted := on_nodes.about.get("granted_restarts")) is not None:
            ProductionLine(granted_restarts=granted).write_to(journal.write)
        for result in on_nodes.about.get("passed_networks", ()):
            journal.write(Trial.KIND, result)
        for loss in on_nodes.about.get("lost_services", ()):
            journal.write(OfferLine.KIND, loss)
        if "stage" in on_nodes.about:
            journal.write(StageLine.KIND, on_nodes.about["stage"])
        if on_nodes.changes:  # copies of the open changes, by the time of writing; the newest counts
            for change in on_nodes.changes[max(on_nodes.changes)]:
                journal.write(ChangeLine.KIND, change)
        for name, plan in sorted(on_nodes.plans.items()):
            journal.write(FaultPlan.KIND, {**plan, "fault": name})
    return folder
