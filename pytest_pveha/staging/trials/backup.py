"""Running test guests are backed up, write on afterwards, and come back from those backups with their data.

Sources: ``create_vm`` in qemu-server 9.2.6 (API2/Qemu.pm) and in pve-container 6.1.10 (API2/LXC.pm).
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest_system import checksum
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.provision import creation
from pytest_pveha.staging.provision.batches import ASKING, Command, flags
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE
from pytest_pveha.staging.provision.ownership import StoredVolume, has_mark, volumes_at
from pytest_pveha.staging.trials import guest_steps
from pytest_pveha.staging.trials.baseline import passed_on
from pytest_pveha.staging.trials.guest_steps import PASSED, StepResult, TrialGuest
from pytest_pveha.staging.trials.hardware_kinds import Kind, VmKind, fewest
from pytest_pveha.staging.trials.originals import ProductionGuest, has_storages, kinds_in_use, originals
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import TrialRun
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import GUEST_TRIALS

AROUND = 45.0
PER_GUEST = 10.0
"""Seconds in which the guests and their copies are made, booted and removed, and for each backup."""

_WITH_SNAPSHOTS: Final = ("rbd", "zfspool", "lvmthin")
"""On other storages, vzdump copies a running container with rsync. That needs settings which only its job may have."""
_NOT_REACHED: Final = ("could not activate storage '{}'", "error fetching datastores")
"""Errors of a storage that is away (pve-manager 9.2, VZDump.pm; pve-storage 9.1.7, PBSPlugin.pm, activate_storage)."""


class _Backup(NamedTuple):
    kind: Kind
    volume: str
    content: str
    """The checksum of ``CONTENT_FILE`` in it."""


@dataclass(frozen=True)
class BackupTrial(PlannedTrial):
    name = "backup"
    title = "A running test guest is backed up, writes on afterwards, and is restored with its data."
    consent = GUEST_TRIALS
    rank = 3
    guards_faults = False

    storage: str
    originals: tuple[ProductionGuest, ...]
    nodes: frozenset[str]
    """Those on which that storage is active."""

    @classmethod
    def plan(cls, survey: TrialSurvey) -> Self | None:
        """Plan the trial for the production guests that a test guest can resemble; None if the site has no backups."""
        if survey.site.backups is None:
            return None
        production, _ = originals(survey, survey.production)
        storage = survey.site.backups.block.storage
        return cls(
            storage, tuple(production), frozenset(node for node in survey.nodes if storage in survey.active(node))
        )

    @property
    def announcement(self) -> list[str]:
        return [f"trial: running test guests are backed up to {self.storage} and restored; those backups are deleted"]

    @property
    def vmids(self) -> int:
        """One for a guest, and one for its restored copy."""
        return 2

    def seconds(self, node: str | None = None) -> float:
        if node not in (None, *self.nodes):
            return 0.0
        guests = self.originals if node is None else self._originals_on(node)
        return AROUND + PER_GUEST * len(_kinds(guests))

    def run(self, trial_run: TrialRun, node: str | None) -> Iterator[Trial]:
        """Back up and restore test guests of production's kinds, in groups that fit, and yield a result for each kind.

        Without a node, use the one with the newest software. Only production guests that have a backup count.
        """
        survey = trial_run.survey
        candidates = [name for name in survey.nodes if node in (None, name) and self.storage in survey.active(name)]
        if not candidates:
            raise SiteError(f"storage {self.storage} isn't active")
        node = max(candidates, key=lambda name: (survey.versions[name], len(self._originals_on(name))))
        old_backups = self._listed(trial_run, node)
        backed_up_vmids = {str(volume.owner) for volume in old_backups}
        production = [
            original for original in self._originals_on(node) if GuestId.of(original.sid).number in backed_up_vmids
        ]
        kinds = _kinds(production, _passed_before(trial_run, node)) or [VmKind(survey.first_storage(node))]
        while kinds:
            group = _next_group(trial_run, node, kinds)
            kinds = kinds[len(group) :]
            for tested, result in self._try(trial_run, group, old_backups):
                features = group[tested].backup_features
                guests = [original.sid for original in production if original.kind.backup_features <= features]
                outcome, detail = self._unless_storage_is_away(trial_run, node, result)
                yield Trial(self.name, str(group[tested]), node, outcome, guests, detail)
            if kinds:
                trial_run.clear()
                old_backups = self._listed(trial_run, node)

    def _unless_storage_is_away(self, trial_run: TrialRun, node: str, result: StepResult) -> StepResult:
        """Return "unknown" for a failure during an outage of the storage. That says nothing about the node."""
        if result.outcome != Trial.FAILED:
            return result
        unknown = StepResult(Trial.UNKNOWN, f"storage {self.storage} didn't respond: {result.detail}")
        if any(error.format(self.storage) in result.detail for error in _NOT_REACHED):  # it may be back by now
            return unknown
        try:
            self._listed(trial_run, node)
        except SiteError:
            return unknown
        return result

    def _originals_on(self, node: str) -> list[ProductionGuest]:
        return [original for original in self.originals if node in original.nodes]

    def _try(
        self, trial_run: TrialRun, group: Mapping[TrialGuest, Kind], old_backups: set[StoredVolume]
    ) -> Iterator[tuple[TrialGuest, StepResult]]:
        """Create, boot, back up and restore these guests, and yield each one's result."""
        not_created = trial_run.create([tested.guest for tested in group])
        boots = guest_steps.boot(
            trial_run, {tested: tested.node for tested in group if tested.guest.sid not in not_created}
        )
        backups: dict[TrialGuest, _Backup] = {}
        for tested in group:  # a node makes one backup at a time
            if not tested.works:
                yield tested, StepResult(Trial.UNKNOWN, not_created.get(tested.guest.sid) or boots[tested].detail)
                continue
            content = _content(trial_run, tested)
            if (result := self._back_up(trial_run, tested)) != PASSED:
                yield tested, result
                continue
            if volume := self._new_backup(trial_run, tested, old_backups):
                backups[tested] = _Backup(group[tested], volume.id, content)
            else:
                yield tested, StepResult(Trial.UNKNOWN, f"we can't tell which backup on {self.storage} is the new one")
        if backups:
            yield from _restore(trial_run, backups)

    def _new_backup(
        self, trial_run: TrialRun, tested: TrialGuest, old_backups: set[StoredVolume]
    ) -> StoredVolume | None:
        """Return the guest's backup that isn't among the old ones; None unless there is just one, with our mark."""
        added = self._listed(trial_run, tested.node) - old_backups
        new = [volume for volume in added if str(volume.owner) == tested.guest.number]
        if len(new) == 1 and has_mark(trial_run.site, new[0], tested.guest.mark(trial_run.run_id)):
            return new[0]
        return None

    def _back_up(self, trial_run: TrialRun, tested: TrialGuest) -> StepResult:
        """Back the guest up, live if its storage allows that, and check that it still writes afterwards."""
        guest = tested.guest
        live = guest.is_vm or trial_run.site.storages.defined()[guest.storage].type in _WITH_SNAPSHOTS
        commands = creation.backing_up(trial_run.site, guest, tested.node, self.storage, trial_run.run_id, live=live)
        if (made := guest_steps.attempt(trial_run, f"{guest.sid} is backed up", {tested: commands})[tested]) != PASSED:
            return made
        creation.note_backup(trial_run.observer, guest, self.storage)
        if (after := guest_steps.writes(trial_run, tested)) != PASSED:
            return StepResult(after.outcome, f"after its backup, {after.detail}")
        return PASSED

    def _listed(self, trial_run: TrialRun, node: str) -> set[StoredVolume]:
        return {volume for volume in volumes_at(trial_run.site, self.storage, node) if volume.is_backup}


def _kinds(production: Sequence[ProductionGuest], given: Sequence[Kind] = ()) -> list[Kind]:
    """Return ``given``, and as few kinds of these guests as cover the backup features that ``given`` lacks."""
    features_by_kind = {original.kind.for_backup: original.kind.backup_features for original in production}
    lacking = set[Hashable]().union(*features_by_kind.values()).difference(*(kind.backup_features for kind in given))
    return [*given, *fewest(features_by_kind, lacking)]


def _passed_before(trial_run: TrialRun, node: str) -> list[Kind]:
    """Return the kinds that have passed on the node, and that production still has."""
    subjects = sorted(passed_on(trial_run.earlier, BackupTrial.name, node))
    kinds = [kinds_in_use(trial_run.survey).get(subject) for subject in subjects]
    return [kind for kind in kinds if kind and has_storages(trial_run.survey, kind, node)]


def _next_group(trial_run: TrialRun, node: str, kinds: Sequence[Kind]) -> dict[TrialGuest, Kind]:
    """Return a test guest for each of the first kinds: as many as have room and VMIDs, and at least one."""
    storages = [kind.storage for kind in kinds] * 2  # the restored copy of each needs a VMID too
    plain = trial_run.survey.plain_guests([node] * len(storages), storages, least=2)
    guests = [kind.applied_to(guest) for kind, guest in zip(kinds, plain[: len(plain) // 2], strict=False)]
    while len(guests) > 1 and trial_run.without_room(guests):
        guests.pop()
    return {TrialGuest(guest, node): kind for guest, kind in zip(guests, kinds, strict=False)}


def _restore(trial_run: TrialRun, backups: Mapping[TrialGuest, _Backup]) -> Iterator[tuple[TrialGuest, StepResult]]:
    """Stop the guests to free their memory, restore each backup under a new VMID, and yield whether it has its data."""
    guest_steps.attempt(
        trial_run, "the test guests are stopped", {tested: [tested.command("stop")] for tested in backups}
    )
    plain = trial_run.survey.plain_guests(
        [tested.node for tested in backups], [tested.guest.storage for tested in backups]
    )
    original_of = {}
    commands = {}
    for tested, guest in zip(backups, plain, strict=True):
        copy = TrialGuest(backups[tested].kind.applied_to(guest), tested.node)
        original_of[copy] = tested
        commands[copy] = [_restoring(copy, backups[tested].volume, trial_run.run_id), copy.command("start")]
    trial_run.reserve([copy.guest for copy in original_of])
    for copy, result in guest_steps.attempt(trial_run, "the test guests are restored", commands).items():
        tested = original_of[copy]
        yield tested, _compared(trial_run, copy, backups[tested].content) if result == PASSED else result


def _compared(trial_run: TrialRun, copy: TrialGuest, expected: str) -> StepResult:
    """Return whether the restored copy responds, and its ``CONTENT_FILE`` has the checksum ``expected``."""
    if why := trial_run.silence(copy.guest, copy.node):
        return StepResult(Trial.FAILED, f"after its restore, {why}")
    try:
        restored = _content(trial_run, copy)
    except SiteError as error:
        return StepResult(Trial.UNKNOWN, f"its restored {CONTENT_FILE} can't be read: {error}")
    if restored != expected:
        return StepResult(Trial.FAILED, f"its restored {CONTENT_FILE} has another content")
    return PASSED


def _restoring(copy: TrialGuest, backup: str, run_id: str) -> Command:
    guest = copy.guest
    options = {"storage": guest.storage, "unique": "1", "description": guest.mark(run_id)}
    if guest.is_vm:
        return copy.command("create", *flags({"archive": backup, "name": guest.name, **options}))
    return copy.command("create", backup, *flags({"restore": "1", "hostname": guest.name, **options}))


def _content(trial_run: TrialRun, tested: TrialGuest) -> str:
    inside = trial_run.site.inside(tested.guest.sid, tested.node)
    return checksum(inside, CONTENT_FILE, trial_run.site.clock.deadline(ASKING), windows=False)
