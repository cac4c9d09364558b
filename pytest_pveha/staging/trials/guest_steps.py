"""Boot and migrate test guests that resemble production, and tell the site's failures from our own limits.

Each step takes several guests side by side. Sources: qemu-server 9.2.6 (CLI/qm.pm, QemuServer/OVMF.pm) and
pve-container 6.1.10 (CLI/pct.pm).
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pytest_pveha.base.errors import CantTell, NotMet, SiteError, Unreachable
from pytest_pveha.handles.guests.agent import AgentAway
from pytest_pveha.handles.guests.guest_system import run_program
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.provision import creation
from pytest_pveha.staging.provision.batches import ASKING, Batch, BatchState, Command, flags
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.staging.trials.trial_run import TrialRun, boot_limit

SETTLES: Final = 5.0
"""Seconds for which a guest runs after a migration before we look at it."""

_BUSY = re.compile(r"is locked \(|can't (?:acquire )?lock|cfs-lock|no quorum|Cannot allocate memory")
"""Proxmox's errors that tell of other work or of a full node, and not of the guest's hardware."""
_NO_FIRMWARE = re.compile(r"EFI (?:base|vars) image .* not found")


class StepResult(NamedTuple):
    outcome: str
    detail: str = ""

    @classmethod
    def of(cls, state: BatchState) -> StepResult:
        """Return the result of a batch of commands: failed if one stalled, or ended with an error of its own.

        It is unknown if other work was in the way, if no command began, or if the last one was cut short.
        """
        if state.done:
            return PASSED
        if _BUSY.search(state.log) or not state.command:
            return cls(Trial.UNKNOWN, str(state))
        if state.running:
            return cls(Trial.FAILED, f"it makes no progress: {state}")
        return cls(Trial.UNKNOWN if state.command in state.cut else Trial.FAILED, str(state))


PASSED: Final = StepResult(Trial.PASSED)


@dataclass(eq=False, slots=True)
class TrialGuest:
    """A test guest during a trial."""

    guest: OwnGuest
    node: str
    works: bool = False
    has_booted: bool = False
    replication: StepResult | None = None

    def command(self, verb: str, *more: str) -> Command:
        return self.guest.tool, verb, self.guest.number, *more


def attempt(
    trial_run: TrialRun, goal: str, work: Mapping[TrialGuest, Sequence[Command]]
) -> dict[TrialGuest, StepResult]:
    """Run each guest's commands on its node, and return their results. After a migration, update ``tested.node``."""
    by_batch = {Batch(tested.guest, tested.node, trial_run.run_id): tested for tested in work}
    states = trial_run.run(goal, {batch: work[tested] for batch, tested in by_batch.items()})
    for tested in work:
        if any("migrate" in command for command in work[tested]):
            if (row := trial_run.site.cluster.guests().get(tested.guest.sid)) is None:
                raise SiteError(f"the cluster doesn't list the test guest {tested.guest.sid}")
            tested.node = row.node
    return dict.fromkeys(work, PASSED) | {by_batch[batch]: StepResult.of(state) for batch, state in states.items()}


def passing(results: Mapping[TrialGuest, StepResult]) -> list[TrialGuest]:
    return [tested for tested, result in results.items() if result == PASSED]


def boot(trial_run: TrialRun, targets: Mapping[TrialGuest, str]) -> dict[TrialGuest, StepResult]:
    """Stop each guest, move it to its target, add its drives, start it, and check that it writes to its disk.

    A failure before the start, or of a disk that has never booted on this site, only gives "unknown".
    """
    results = _check_room(trial_run, targets)
    preparing = {tested: _stopped_on(trial_run, tested, targets[tested]) for tested in passing(results)}
    results |= attempt(trial_run, "the test guests are stopped on their next nodes", preparing)
    equipping = {tested: _with_drives(trial_run, tested) for tested in passing(results)}
    results |= attempt(trial_run, "the test guests have their devices", equipping)
    for tested, result in results.items():
        tested.works = False
        # a failover needs none of the steps so far, but it would miss the UEFI firmware too
        if result != PASSED and not _NO_FIRMWARE.search(result.detail):
            results[tested] = StepResult(Trial.UNKNOWN, result.detail)
    results |= attempt(
        trial_run, "the test guests start", {tested: [tested.command("start")] for tested in passing(results)}
    )
    for tested in passing(results):
        results[tested] = writes(trial_run, tested)
        tested.has_booted |= tested.works
        if not (tested.has_booted or trial_run.our_disk_boots):
            results[tested] = StepResult(
                Trial.UNKNOWN, f"our disk has never booted on this cluster: {results[tested].detail}"
            )
    return results


def migrate(trial_run: TrialRun, targets: Mapping[TrialGuest, str]) -> dict[TrialGuest, StepResult]:
    """Migrate each VM live, and see that it writes afterwards without having booted again."""
    results = _check_room(trial_run, targets)
    results |= {tested: _replicate(trial_run, tested) for tested in passing(results)}
    boot_ids = {tested: _boot_id(trial_run, tested) for tested in passing(results)}
    if not boot_ids:
        return results
    work = {
        tested: [tested.command("migrate", targets[tested], "--online=1", "--with-local-disks=1")]
        for tested in boot_ids
    }
    results |= attempt(trial_run, "the test guests have migrated", work)
    trial_run.site.clock.sleep(SETTLES)
    for tested in passing(results):
        results[tested] = writes(trial_run, tested)
        if tested.works and _boot_id(trial_run, tested) != boot_ids[tested]:
            results[tested] = StepResult(Trial.FAILED, f"{tested.guest.sid} has booted again")
    return results


def writes(trial_run: TrialRun, tested: TrialGuest) -> StepResult:
    """Wait until the guest has written to its disk. Set ``tested.works``, and return the result."""
    sid = tested.guest.sid

    def ask(observer: Observer) -> Answer:
        inside = observer.site.inside(sid, tested.node)
        try:
            inside.ping()
            try:
                error = creation.write_content(observer.site, sid, tested.node)
            except Unreachable:
                inside.ping()  # raises if it is the node that we can't reach
                error = "the write doesn't end"
        except AgentAway as away:
            return no(f"{sid} doesn't respond: {away.reason}")
        return no(f"{sid} can't write to its disk: {error}") if error else yes(f"{sid} writes")

    tested.works = False
    try:
        wait_until(Condition(f"{sid} writes on {tested.node}", ask), boot_limit(tested.guest), trial_run.observer)
    except NotMet as error:
        return StepResult(Trial.FAILED, error.last_seen)
    except CantTell as error:
        return StepResult(Trial.UNKNOWN, error.last_seen)
    tested.works = True
    return PASSED


def _check_room(trial_run: TrialRun, targets: Mapping[TrialGuest, str]) -> dict[TrialGuest, StepResult]:
    """Return "unknown" for each guest whose new node lacks the room for it, and "passed" for the others."""
    arriving = {tested: replace(tested.guest, node=node) for tested, node in targets.items() if node != tested.node}
    full = trial_run.without_room(list(arriving.values()))
    results = dict.fromkeys(targets, PASSED)
    for tested in arriving:
        if tested.guest.sid in full:
            results[tested] = StepResult(Trial.UNKNOWN, full[tested.guest.sid])
    return results


def _replicate(trial_run: TrialRun, tested: TrialGuest) -> StepResult:
    """Create the guest's planned replicas, once. A failure is "unknown": the readiness checks judge replication."""
    guest = tested.guest
    if guest.replicas and tested.replication is None:
        others = tuple(node for node in (guest.node, *guest.replicas) if node != tested.node)
        batch = Batch(replace(guest, node=tested.node, replicas=others), tested.node, trial_run.run_id)
        try:
            creation.replicate(trial_run.observer, [batch])
            tested.replication = PASSED
        except (NotMet, CantTell) as error:
            tested.replication = StepResult(Trial.UNKNOWN, error.last_seen)
    return tested.replication or PASSED


def _stopped_on(trial_run: TrialRun, tested: TrialGuest, node: str) -> list[Command]:
    commands = []
    if tested.guest.sid in trial_run.site.nodes[tested.node].running_guests():
        commands.append(tested.command("stop"))
    if node != tested.node:
        commands.append(tested.command("migrate", node))
    return commands


def _with_drives(trial_run: TrialRun, tested: TrialGuest) -> list[Command]:
    """Return the command that adds missing drives. They come this late so that a lack of OVMF fails only one node."""
    if tested.has_booted or not tested.guest.extra_drives:
        return []
    present = trial_run.site.copies.settings(tested.guest.sid, tested.node) or {}
    lacking = {key: drive for key, drive in tested.guest.extra_drives.items() if key not in present}
    return [tested.command("set", *flags(lacking))] if lacking else []


def _boot_id(trial_run: TrialRun, tested: TrialGuest) -> str:
    inside = trial_run.site.inside(tested.guest.sid, tested.node)
    deadline = trial_run.site.clock.deadline(ASKING)
    return run_program(inside, deadline, "cat", "/proc/sys/kernel/random/boot_id").out
