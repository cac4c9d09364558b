"""Running test guests are backed up, write on afterwards, and come back from those backups with their data.

Sources: ``create_vm`` in qemu-server 9.2.6 (API2/Qemu.pm) and in pve-container 6.1.10 (API2/LXC.pm).
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guests.guest_system import checksum
from pytest_pveha.record.kinds import Trial
from pytest_pveha.staging.provision import creation
from pytest_pveha.staging.provision.batches import ASKING, Command, flags
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE
from pytest_pveha.staging.provision.ownership import StoredVolume, has_mark, volumes_at
from pytest_pveha.staging.trials import twins
from pytest_pveha.staging.trials.baseline import passed_on
from pytest_pveha.staging.trials.bench import Bench
from pytest_pveha.staging.trials.hardware_kinds import Kind, VmKind, fewest
from pytest_pveha.staging.trials.originals import ProductionGuest, has_storages, kinds_in_use, originals
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.twins import PASSED, StepResult, Twin
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import GUEST_TRIALS

AROUND, PER_GUEST = 45.0, 10.0
"""Seconds in which the guests and their copies are made, booted and removed, and for each backup."""

_WITH_SNAPSHOTS: Final = ("rbd", "zfspool", "lvmthin")
"""On other storages, vzdump copies a running container with rsync. That needs settings which only its job may have."""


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

    storage: str
    originals: tuple[ProductionGuest, ...]
    nodes: frozenset[str]
    """Those on which that storage is active."""

    @classmethod
    def plan(cls, survey: TrialSurvey) -> Self | None:
        if survey.site.backups is None:
            return None
        found, _ = originals(survey, survey.production)
        storage = survey.site.backups.block.storage
        return cls(storage, tuple(found), frozenset(node for node in survey.nodes if storage in survey.active(node)))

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
        return AROUND + PER_GUEST * len(_kinds([one for one in self.originals if node in (None, *one.nodes)]))

    def run(self, bench: Bench, node: str | None) -> Iterator[Trial]:
        survey = bench.survey
        able = [name for name in survey.nodes if node in (None, name) and self.storage in survey.active(name)]
        if not able:
            yield Trial(self.name, self.storage, node or "", Trial.UNKNOWN, (), "that storage isn't active")
            return
        able.sort(key=lambda name: -len([one for one in self.originals if name in one.nodes]))
        node = max(able, key=survey.versions.__getitem__)
        before = self._listed(bench, node)
        saved = {str(volume.owner) for volume in before}
        here = [one for one in self.originals if node in one.nodes and GuestId.of(one.sid).number in saved]
        kinds = _kinds(here, _passed_before(bench, node)) or [VmKind(survey.first_storage(node))]
        while kinds:
            group = _next_group(bench, node, kinds)
            kinds = kinds[len(group) :]
            for twin, result in self._try(bench, group, before):
                guests = [one.sid for one in here if one.kind.backup_features <= group[twin].backup_features]
                yield Trial(self.name, str(group[twin]), node, result.outcome, guests, result.detail)
            if kinds:
                bench.clear()
                before = self._listed(bench, node)

    def _try(
        self, bench: Bench, group: Mapping[Twin, Kind], before: set[StoredVolume]
    ) -> Iterator[tuple[Twin, StepResult]]:
        absent = bench.create([twin.guest for twin in group])
        boots = twins.boot(bench, {twin: twin.node for twin in group if twin.guest.sid not in absent})
        backups: dict[Twin, _Backup] = {}
        for twin in group:  # a node makes one backup at a time
            if not twin.works:
                yield twin, StepResult(Trial.UNKNOWN, absent.get(twin.guest.sid) or boots[twin].detail)
                continue
            content = _content(bench, twin)
            if (result := self._back_up(bench, twin)) != PASSED:
                yield twin, result
                continue
            new = [one for one in self._listed(bench, twin.node) - before if str(one.owner) == twin.guest.number]
            if len(new) == 1 and has_mark(bench.site, new[0], twin.guest.mark(bench.run_id)):
                backups[twin] = _Backup(group[twin], new[0].id, content)
            else:
                yield twin, StepResult(Trial.UNKNOWN, f"we can't tell which backup on {self.storage} is the new one")
        if backups:
            yield from _restore(bench, backups)

    def _back_up(self, bench: Bench, twin: Twin) -> StepResult:
        guest = twin.guest
        live = guest.is_vm or bench.site.storages.defined()[guest.storage].type in _WITH_SNAPSHOTS
        commands = creation.backing_up(bench.site, guest, twin.node, self.storage, bench.run_id, live=live)
        if (made := twins.attempt(bench, f"{guest.sid} is backed up", {twin: commands})[twin]) != PASSED:
            return made
        creation.note_backup(bench.observer, guest, self.storage)
        if (after := twins.writes(bench, twin)) != PASSED:
            return StepResult(after.outcome, f"after its backup, {after.detail}")
        return PASSED

    def _listed(self, bench: Bench, node: str) -> set[StoredVolume]:
        return {volume for volume in volumes_at(bench.site, self.storage, node) if volume.is_backup}


def _kinds(found: Sequence[ProductionGuest], given: Sequence[Kind] = ()) -> list[Kind]:
    """Return the given kinds, and a few more for what those lack."""
    offers = {one.kind.for_backup: one.kind.backup_features for one in found}
    lacking = set[Hashable]().union(*offers.values()).difference(*(kind.backup_features for kind in given))
    return [*given, *fewest(offers, lacking)]


def _passed_before(bench: Bench, node: str) -> list[Kind]:
    """Return the kinds that have passed on the node, and that production still has."""
    subjects = sorted(passed_on(bench.earlier, BackupTrial.name, node))
    kinds = [kinds_in_use(bench.survey).get(subject) for subject in subjects]
    return [kind for kind in kinds if kind and has_storages(bench.survey, kind, node)]


def _next_group(bench: Bench, node: str, kinds: Sequence[Kind]) -> dict[Twin, Kind]:
    """Return guests of the first kinds: as many as fit, and at least one. The copy of each needs a VMID too."""
    storages = [kind.storage for kind in kinds] * 2
    plain = bench.survey.plain_guests([node] * len(storages), storages, least=2)
    guests = [kind.twin(guest) for kind, guest in zip(kinds, plain[: len(plain) // 2], strict=False)]
    while len(guests) > 1 and bench.without_room(guests):
        guests.pop()
    return {Twin(guest, node): kind for guest, kind in zip(guests, kinds, strict=False)}


def _restore(bench: Bench, backups: Mapping[Twin, _Backup]) -> Iterator[tuple[Twin, StepResult]]:
    """Restore each guest under a new number. The copies take the memory of the originals."""
    twins.attempt(bench, "the test guests are stopped", {twin: [twin.command("stop")] for twin in backups})
    plain = bench.survey.plain_guests([twin.node for twin in backups], [twin.guest.storage for twin in backups])
    copies = {Twin(backups[twin].kind.twin(guest), twin.node): twin for twin, guest in zip(backups, plain, strict=True)}
    bench.reserve([copy.guest for copy in copies])
    work = {
        copy: [_restoring(copy, backups[twin].volume, bench.run_id), copy.command("start")]
        for copy, twin in copies.items()
    }
    for copy, result in twins.attempt(bench, "the test guests are restored", work).items():
        twin = copies[copy]
        yield twin, _compared(bench, copy, backups[twin].content) if result == PASSED else result


def _compared(bench: Bench, copy: Twin, content: str) -> StepResult:
    if why := bench.silence(copy.guest, copy.node):
        return StepResult(Trial.FAILED, f"after its restore, {why}")
    try:
        restored = _content(bench, copy)
    except SiteError as error:
        return StepResult(Trial.UNKNOWN, f"its restored {CONTENT_FILE} can't be read: {error}")
    if restored != content:
        return StepResult(Trial.FAILED, f"its restored {CONTENT_FILE} has another content")
    return PASSED


def _restoring(copy: Twin, backup: str, run_id: str) -> Command:
    guest = copy.guest
    options = {"storage": guest.storage, "unique": "1", "description": guest.mark(run_id)}
    if guest.is_vm:
        return copy.command("create", *flags({"archive": backup, "name": guest.name, **options}))
    return copy.command("create", backup, *flags({"restore": "1", "hostname": guest.name, **options}))


def _content(bench: Bench, twin: Twin) -> str:
    inside = bench.site.inside(twin.guest.sid, twin.node)
    return checksum(inside, CONTENT_FILE, bench.site.clock.deadline(ASKING), windows=False)
