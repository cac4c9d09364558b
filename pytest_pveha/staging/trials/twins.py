"""Boot and migrate test guests that resemble production, and tell the site's failures from our own limits.

Each step takes several guests side by side. Sources: qemu-server 9.2.6 (CLI/qm.pm, QemuServer/OVMF.pm) and
pve-container 6.1.10 (CLI/pct.pm).
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pytest_pveha.errors import CantTell, NotMet, SiteError, Unreachable
from pytest_pveha.handles.guests.agent import AgentAway
from pytest_pveha.handles.guests.guest_system import run_program
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.record.kinds import Trial
from pytest_pveha.staging.provision import creation
from pytest_pveha.staging.provision.batches import ASKING, Batch, BatchState, Command, flags
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.staging.trials.bench import Bench, boot_limit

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
        """Return what the end of a batch says about the site."""
        if state.done:
            return PASSED
        if _BUSY.search(state.log) or not state.command:
            return cls(Trial.UNKNOWN, str(state))
        if state.running:
            return cls(Trial.FAILED, f"it makes no progress: {state}")
        return cls(Trial.UNKNOWN if state.command in state.cut else Trial.FAILED, str(state))


PASSED: Final = StepResult(Trial.PASSED)


@dataclass(eq=False, slots=True)
class Twin:
    """A test guest during a trial."""

    guest: OwnGuest
    node: str
    works: bool = False
    has_booted: bool = False
    replication: StepResult | None = None

    def command(self, verb: str, *more: str) -> Command:
        return self.guest.tool, verb, self.guest.number, *more


def attempt(bench: Bench, goal: str, work: Mapping[Twin, Sequence[Command]]) -> dict[Twin, StepResult]:
    """Run each guest's commands on its node, and note where it is afterwards."""
    twins = {Batch(twin.guest, twin.node, bench.run_id): twin for twin in work}
    states = bench.run(goal, {batch: work[twin] for batch, twin in twins.items()})
    for twin in work:
        if any("migrate" in command for command in work[twin]):
            if (row := bench.site.cluster.guests().get(twin.guest.sid)) is None:
                raise SiteError(f"the cluster doesn't list the test guest {twin.guest.sid}")
            twin.node = row.node
    return dict.fromkeys(work, PASSED) | {twins[batch]: StepResult.of(state) for batch, state in states.items()}


def passing(results: Mapping[Twin, StepResult]) -> list[Twin]:
    return [twin for twin, result in results.items() if result == PASSED]


def boot(bench: Bench, targets: Mapping[Twin, str]) -> dict[Twin, StepResult]:
    """Start each guest anew on its target, and see that it writes to its disk."""
    results = _room(bench, targets)
    preparing = {twin: _stopped_on(bench, twin, targets[twin]) for twin in passing(results)}
    results |= attempt(bench, "the test guests are stopped on their next nodes", preparing)
    equipping = {twin: _with_drives(bench, twin) for twin in passing(results)}
    results |= attempt(bench, "the test guests have their devices", equipping)
    for twin, result in results.items():
        twin.works = False
        if result != PASSED and not _NO_FIRMWARE.search(result.detail):  # a failover needs none of these steps
            results[twin] = StepResult(Trial.UNKNOWN, result.detail)
    results |= attempt(bench, "the test guests start", {twin: [twin.command("start")] for twin in passing(results)})
    for twin in passing(results):
        results[twin] = writes(bench, twin)
        twin.has_booted |= twin.works
        if not (twin.has_booted or bench.our_disk_boots):
            results[twin] = StepResult(Trial.UNKNOWN, f"our disk has never booted on this site: {results[twin].detail}")
    return results


def migrate(bench: Bench, targets: Mapping[Twin, str]) -> dict[Twin, StepResult]:
    """Migrate each VM live, and see that it writes afterwards without having booted again."""
    results = _room(bench, targets)
    results |= {twin: _replicate(bench, twin) for twin in passing(results)}
    boots = {twin: _boot_id(bench, twin) for twin in passing(results)}
    if not boots:
        return results
    work = {twin: [twin.command("migrate", targets[twin], "--online=1", "--with-local-disks=1")] for twin in boots}
    results |= attempt(bench, "the test guests have migrated", work)
    bench.site.clock.sleep(SETTLES)
    for twin in passing(results):
        results[twin] = writes(bench, twin)
        if twin.works and _boot_id(bench, twin) != boots[twin]:
            results[twin] = StepResult(Trial.FAILED, f"{twin.guest.sid} has booted again")
    return results


def writes(bench: Bench, twin: Twin) -> StepResult:
    """Wait until the guest has written to its disk."""
    sid = twin.guest.sid

    def ask(observer: Observer) -> Answer:
        inside = observer.site.inside(sid, twin.node)
        try:
            inside.ping()
            try:
                error = creation.write_content(observer.site, sid, twin.node)
            except Unreachable:
                inside.ping()  # raises if it is the node that we can't reach
                error = "the write doesn't end"
        except AgentAway as away:
            return no(f"{sid} doesn't respond: {away}")
        return no(f"{sid} can't write to its disk: {error}") if error else yes(f"{sid} writes")

    twin.works = False
    try:
        wait_until(Condition(f"{sid} writes on {twin.node}", ask), boot_limit(twin.guest), bench.observer)
    except NotMet as error:
        return StepResult(Trial.FAILED, error.last_seen)
    except CantTell as error:
        return StepResult(Trial.UNKNOWN, error.last_seen)
    twin.works = True
    return PASSED


def _room(bench: Bench, targets: Mapping[Twin, str]) -> dict[Twin, StepResult]:
    arriving = {twin: replace(twin.guest, node=node) for twin, node in targets.items() if node != twin.node}
    full = bench.without_room(list(arriving.values()))
    unknown = {twin: StepResult(Trial.UNKNOWN, full[twin.guest.sid]) for twin in arriving if twin.guest.sid in full}
    return dict.fromkeys(targets, PASSED) | unknown


def _replicate(bench: Bench, twin: Twin) -> StepResult:
    """Give the guest its planned replicas, once. Whether the site's replication works, the readiness checks judge."""
    guest = twin.guest
    if guest.replicas and twin.replication is None:
        others = tuple(node for node in (guest.node, *guest.replicas) if node != twin.node)
        batch = Batch(replace(guest, node=twin.node, replicas=others), twin.node, bench.run_id)
        try:
            creation.replicate(bench.observer, [batch])
            twin.replication = PASSED
        except (NotMet, CantTell) as error:
            twin.replication = StepResult(Trial.UNKNOWN, error.last_seen)
    return twin.replication or PASSED


def _stopped_on(bench: Bench, twin: Twin, node: str) -> list[Command]:
    commands = []
    if twin.guest.sid in bench.site.nodes[twin.node].running_guests():
        commands.append(twin.command("stop"))
    if node != twin.node:
        commands.append(twin.command("migrate", node))
    return commands


def _with_drives(bench: Bench, twin: Twin) -> list[Command]:
    """They are added this late so that a node without OVMF's files is named, and the next node is still tried."""
    if twin.has_booted or not twin.guest.extra_drives:
        return []
    present = bench.site.copies.settings(twin.guest.sid, twin.node) or {}
    lacking = {key: drive for key, drive in twin.guest.extra_drives.items() if key not in present}
    return [twin.command("set", *flags(lacking))] if lacking else []


def _boot_id(bench: Bench, twin: Twin) -> str:
    inside, deadline = bench.site.inside(twin.guest.sid, twin.node), bench.site.clock.deadline(ASKING)
    return run_program(inside, deadline, "cat", "/proc/sys/kernel/random/boot_id").out
