"""Heal what a killed run left: its open faults, then the site as found. Idempotent."""

from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from pytest_pveha.base.errors import EvidenceError, HealFailed, Interrupted, PvehaError, SiteError
from pytest_pveha.faults.catalogue import from_plan, healing_class
from pytest_pveha.faults.fault import Danger
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.heal_fault import heal as heal_fault
from pytest_pveha.faults.safety.heal_fault import record_fired
from pytest_pveha.faults.shell_fault import TYPE_PREFIX
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine, FaultPlan, NodeUpdate, Note, RunOpen, SnapshotLine, StageLine
from pytest_pveha.logbook.later_heals import open_for_healing, read_with_heals
from pytest_pveha.logbook.open_runs import OpenFault, OpenRuns, open_faults, waits_for_proof
from pytest_pveha.logbook.operator_questions import OperatorInbox
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.questions import Contact
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.staging.healing.direct_undos import open_undos, undo_all
from pytest_pveha.staging.healing.failure_message import failure_message
from pytest_pveha.staging.healing.home_trial import HomeTrial
from pytest_pveha.staging.healing.lost_services import require_services_back
from pytest_pveha.staging.healing.since_the_run import recall
from pytest_pveha.staging.healing.site_as_found import accepted, heal_site
from pytest_pveha.staging.moves.changes import Unproven, left_in, name_of
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves
from pytest_pveha.staging.moves.late_comparison import compare_restarted
from pytest_pveha.staging.moves.maintenance import keep_unproven_out
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import remove_test_guests, require_undone, restore_production
from pytest_pveha.terms.finding import some

_FINISH_UPDATE = " To finish the update instead, run `pveha update --continue` with its command."


def heal(
    run_dir: Path,
    site: Site,
    runs: OpenRuns,
    *,
    by: str,
    within: float,
    tell: Callable[[str], None],
    accept: bool = False,
    release: bool = False,
    never_touch: Collection[str] = (),
) -> None:
    """Heal the run's faults, the most dangerous first, then the site. Clean up the nodes and the register.

    If one fault can't be healed, or the journal can't be written, heals the others all the same.

    Args:
        within: seconds until the site must be as found.
        tell: gets a text for each step.
        accept: accept what still differs from the site as found after all faults are healed.
        release: let production return to a node that isn't proven after its update.
        never_touch: the nodes on which no test guest may run.

    Raises:
        HealFailed: a fault couldn't be healed, or this is another cluster. The register keeps the run.
        EvidenceError: the journal can't be read; or all was healed, but the journal couldn't be written.
    """
    if not (accept or release):
        _refuse_while_unproven(read_with_heals(run_dir))
    with _journal_writer(run_dir, site, by) as write_line:
        lines = read_with_heals(run_dir)
        released: set[str] = set()
        if release:  # close those changes, so that nothing keeps production off their nodes
            for change in left_in(lines):
                if isinstance(change, Unproven):
                    released.add(change.node)
                    write_line(ChangeLine.KIND, ChangeLine(name_of(change), ChangeLine.THEIRS).to_json(), None)
            lines = read_with_heals(run_dir)
        # the heal's lines belong to this test
        test = next((fault.test for fault in reversed(open_faults(lines)) if fault.test), None)
        dead_men = DeadMen(site, run_id(run_dir, lines))
        observer = Observer(
            site,
            lambda kind, data: write_line(kind, data, test),
            _without_repeats(tell),
            contact=Contact(OperatorInbox(dead_men.run), keep=dead_men.asked),
            requested=requested_of_ha(lines),
        )
        for _, plan in of_kind(lines, FaultPlan):
            observer.boot_seconds.update(plan.boots or {})
        recall(observer, lines)
        is_healed = False
        try:
            with observer.deferring_journal_errors():
                trial = HomeTrial(lines, never_touch, trusted=released)
                _heal_all(observer, dead_men, run_dir, lines, trial, within=within, tell=tell, accept=accept)
                is_healed = True
        except EvidenceError as error:
            if not is_healed:
                raise
            raise EvidenceError(
                f"the cluster is as it was found, and that could not be written down ({error}); make room there, then "
                f"`pveha heal` again"
            ) from error
    runs.remove(run_dir)


def _refuse_while_unproven(lines: list[Line]) -> None:
    """Raise HealFailed if the run's only open changes keep production off a node that isn't proven after its update.

    The message adds what else differed from the site as found when the run ended.
    """
    if node := waits_for_proof(lines):
        why = f"{Unproven(node)}, so production stays on the other nodes. {Unproven(node).by_hand}"
        rows = (row for _, snapshot in of_kind(lines, SnapshotLine) for row in snapshot.differences or ())
        differences = [row for row in rows if not row.startswith(str(Unproven(node)))]
        raise HealFailed(f"{why}. At the run's end: {some(differences, 12)}" if differences else why)


@contextmanager
def _journal_writer(
    run_dir: Path, site: Site, by: str
) -> Iterator[Callable[[str, dict[str, Any], str | None], object]]:
    """Yield the function that writes the heal's journal lines.

    If the journal can't be opened, each call of that function raises the error, so that the heal still takes place.
    """
    try:
        journal = open_for_healing(run_dir, site.clock, by=by)
    except EvidenceError as error:
        refused = error

        def refuse(kind: str, data: dict[str, Any], test: str | None) -> object:
            raise refused

        yield refuse
        return
    with journal:
        yield journal.write


def _heal_all(
    observer: Observer,
    dead_men: DeadMen,
    run_dir: Path,
    lines: list[Line],
    trial: HomeTrial,
    *,
    within: float,
    tell: Callable[[str], None],
    accept: bool,
) -> None:
    """Undo the run's faults, direct changes and moves, wait until the site is as found, and clean up the nodes.

    A failed undo doesn't stop the other undos. It raises HealFailed afterwards, instead of that wait.
    """
    _refuse_another_cluster(run_dir, observer, lines)
    failed = _heal_faults(observer, dead_men, lines, tell)
    try:
        undo_all(observer, open_undos(lines))
    except HealFailed as error:
        failed.append(error)
    try:
        changes = OpenChanges(observer, dead_men, left_in(lines))
        with closing(changes.timers):
            _undo_changes(changes, lines, trial, within=0.0 if failed else within, accept=accept, unhealed=bool(failed))
    except HealFailed as error:
        failed.append(error)
    if failed:
        raise _failure(failed, observer, lines) from failed[0]
    found = site_as_found(lines)
    if found is None:
        raise HealFailed(f"{run_dir}: its journal has no snapshot of the cluster as found; compare by hand")
    try:
        if accept:
            found, rows = accepted(observer, found, within)
            for row in rows:
                tell(f"accepted: {row}")
                Note(f"accepted by `pveha heal --accept`: {row}").write_to(observer.write)
        heal_site(observer, found, within, final=True)
    except HealFailed as error:
        raise _failure([error], observer, lines) from error
    compare_restarted(observer)
    require_services_back(observer, accept=accept)
    for name, fired in dead_men.clear().items():
        record_fired(observer.write, name, fired)
    observer.questions.clear()
    Note("the site is as it was found again", healed=True).write_to(observer.write)


def _heal_faults(
    observer: Observer, dead_men: DeadMen, lines: list[Line], tell: Callable[[str], None]
) -> list[Exception]:
    """Heal the journal's open faults, the most dangerous first. Return the errors of those that stay open."""
    failed = []
    for fault in by_danger(open_faults(lines)):
        tell(f"healing {fault.fault} ({described(fault)}), which was {fault.state}")
        try:
            heal_fault(from_plan(fault.type, fault.params, fault.package), fault.fault, observer, dead_men)
        except Interrupted:
            raise
        except Exception as error:  # the other faults are as urgent, whatever went wrong
            tell(f"{fault.fault} is NOT healed: {_named(error)}")
            observer.tolerate(f"{fault.fault} stays open, and we heal the other faults", error)
            failed.append(error)
    return failed


def _undo_changes(
    changes: OpenChanges, lines: list[Line], trial: HomeTrial, *, within: float, accept: bool, unhealed: bool
) -> None:
    """Restore production and remove the test guests. Raises HealFailed if a change stays open.

    Args:
        within: seconds to wait for a node that is offline.
        accept: leave the guests where they are.
        unhealed: a fault is still open, so no guest may migrate.
    """
    observer = changes.observer
    if not changes:
        return
    observer.tell("bringing production guests home, and removing the test guests", "")
    changes.timers.keep_waiting()  # renew the nodes' undo timers, so that they don't act while we do
    if any(of_kind(lines, StageLine)):  # version 0.2 kept all changes in one line; give each its own
        for line in (*changes.lines, StageLine()):
            line.write_to(observer.write)
    restore_production(
        GuardedMoves(changes, {}),
        within,
        accept=accept,
        barred="a fault isn't healed" if unhealed else "",
        try_home=partial(trial.objection, changes),
    )
    for left in remove_test_guests(changes):
        observer.tell(left, "")
    keep_unproven_out(changes)
    if changes and not unhealed and all(line.down_since is None for line in changes.lines):
        compare_restarted(observer)  # the heal will fail, but no guest is down and waits for people
    is_update = any(of_kind(lines, NodeUpdate)) and not (unhealed or changes.of(Unproven))
    require_undone(changes, more_advice=_FINISH_UPDATE if is_update else "")


def _failure(errors: list[Exception], observer: Observer, lines: list[Line]) -> HealFailed:
    """Return one error that tells of these errors, and of the guests that are down or away."""
    found = None
    with suppress(EvidenceError):  # a damaged snapshot must not hide the errors
        found = site_as_found(lines)
    return HealFailed(failure_message([_named(error) for error in errors], observer, found))


def _named(error: Exception) -> str:
    """Return the error's text, with its class if it isn't a PvehaError."""
    return str(error) if isinstance(error, PvehaError) else f"{type(error).__name__}: {error}"


def _refuse_another_cluster(run_dir: Path, observer: Observer, lines: list[Line]) -> None:
    """Raise HealFailed if this isn't the run's cluster. A cluster that doesn't answer is healed all the same."""
    name = next((snapshot.site.get("cluster") for _, snapshot in of_kind(lines, SnapshotLine)), None)
    try:
        now = observer.site.cluster.membership().cluster
    except SiteError as error:
        observer.tolerate("we heal without having confirmed the cluster's name", error)
        return
    if name and now and name != now:
        raise HealFailed(
            f"{run_dir}: that run broke cluster {name}, and this inventory reaches cluster {now}, where nothing was "
            f"touched; heal with the inventory with which it ran"
        )


def run_id(run_dir: Path, lines: list[Line]) -> str:
    """Return the run's id from its journal or, without one, its folder's name."""
    opened = next((opened.run for _, opened in of_kind(lines, RunOpen)), "")
    return opened or run_dir.name.rpartition("-")[2]


def by_danger(faults: list[OpenFault]) -> list[OpenFault]:
    """Sort faults in the order of healing: the most dangerous first, and inner faults before outer ones."""
    kinds = {fault.type: healing_class(fault.type) for fault in faults}
    danger = {name: Danger.FILES if kind is None else kind.danger for name, kind in kinds.items()}
    return sorted(reversed(faults), key=lambda fault: danger[fault.type])


def _without_repeats(tell: Callable[[str], None]) -> Callable[[str, str], None]:
    """Return a function that tells what we wait for and see, without repeating itself."""
    last = ""

    def say(waiting_for: str, saw: str) -> None:
        nonlocal last
        text = ": ".join(filter(None, (waiting_for, saw)))
        if text != last:
            last = text
            tell(text)

    return say


def requested_of_ha(lines: list[Line]) -> set[str]:
    """Return the HA services that the run, or an earlier ``pveha heal``, asked HA to start, stop or disable."""
    return {sid for _, note in of_kind(lines, Note) for sid in note.requested or ()}


def site_as_found(lines: list[Line]) -> Snapshot | None:
    """Return the state to which that journal's run must restore the site."""
    for _, snapshot in of_kind(reversed(lines), SnapshotLine):  # a run records the site again if it has changed
        if snapshot.as_ == "found":
            try:
                return Snapshot.from_json(dict(snapshot.site))
            except (KeyError, TypeError, ValueError, AttributeError) as error:
                raise EvidenceError(f"the snapshot in the journal cannot be used: {error}") from error
    return None


def described(fault: OpenFault) -> str:
    """Return what the fault is, for the line that announces its healing."""
    if fault.type.startswith(TYPE_PREFIX):
        return f"on {fault.params.get('node')}, with `{fault.params.get('undo_command')}`"
    targets = {key: value for key, value in fault.params.items() if key in ("node", "sid", "copy")}
    return f"{fault.type} of {targets or fault.params}"
