"""Remove a run's test guests, from whatever state they are in.

Each round looks at the site and takes each guest's next step. Its configuration goes last, because its mark is the
proof for everything else under its number. Nothing is purged: that would rewrite the site's backup jobs.
"""

import re
from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_pveha.base.errors import CantTell, HealFailed, NotMet, SiteError
from pytest_pveha.base.passes import no_pass, one_pass
from pytest_pveha.handles.backup.restored_guests import UNUSED
from pytest_pveha.handles.cluster.cluster import FRESH, GuestRow, Manager, RecentTask, Rules
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import shared_lvm
from pytest_pveha.handles.storage.replication import Job
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe import progress
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.provision.batches import ASKING, AT_ONCE, FOLDERS, Batch, BatchState, Command, patience
from pytest_pveha.staging.provision.own_guest import OwnGuest, volumes_in
from pytest_pveha.staging.provision.ownership import LISTING, StoredVolume, has_mark, volumes_at, volumes_on
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.identity import without_identity
from pytest_pveha.terms.tasks import BACKUP, task_type

TRIES = 5
"""How often the same step is taken before we give up on its guest."""

_NAME = re.compile(r"[:/](?:vm|subvol)-\d+-(?:disk-(?P<index>\d+)|cloudinit)(?:\.\w+)?$")
"""A new disk gets the lowest free index of its guest (pve-storage, Plugin.pm, get_next_vm_diskname)."""
_LEAVE_STUBS = ("create", "clone", "destroy")
_CLONING = "qmclone temporary file"
"""These commands write a configuration without our mark for a while, the second with this description (qemu-server
9.2.6, API2/Qemu.pm)."""


def remove(observer: Observer, guests: Sequence[OwnGuest], run_id: str) -> list[str]:
    """Remove the guests that have this run's mark, with their HA entries, jobs, replicas and backups. Idempotent.

    Returns:
        a sentence about each thing that had to be left.

    Raises:
        HealFailed: a guest or our files are still there, or the site doesn't say. The other guests are removed.
    """
    if not guests:
        return []
    removal = _Removal(observer.site, guests, run_id)
    observer.requested.update(guest.sid for guest in guests)
    gone = Condition("the test guests are removed", removal.advance, progress=removal.marks)
    try:
        try:
            wait_until(gone, patience(guests), observer, every=2.0)
        except NotMet:
            if not removal.end_stuck_tasks():
                raise
            wait_until(gone, patience(guests), observer, every=2.0)
        with no_pass():  # we try twice, and only the second error counts
            with observer.tolerating("we clean up after the test guests again", SiteError):
                return removal.finish()
            return removal.finish()
    except (NotMet, CantTell, SiteError) as error:
        why = error if isinstance(error, SiteError) else error.last_seen
        raise HealFailed(f"the test guests are not all removed: {why}") from error


@dataclass(frozen=True, slots=True)
class _Step:
    node: str
    commands: tuple[Command, ...]


@dataclass(frozen=True, slots=True)
class _ClusterView:
    """The cluster at the beginning of a round."""

    manager: Manager
    rows: Mapping[str, GuestRow]
    ha: Rules
    jobs: Sequence[Job]
    tasks: Sequence[RecentTask]
    """Those that still run."""

    @classmethod
    def at(cls, site: Site) -> _ClusterView:
        cluster = site.cluster
        if not (manager := cluster.manager()).quorate:
            raise SiteError("the cluster has no quorum")
        tasks = [task for task in cluster.recent_tasks(0) if task.took is None and not task_type(task.type).console]
        return cls(manager, cluster.guests(), cluster.ha_rules(), list(site.replication.jobs().values()), tasks)


class _Removal:
    def __init__(self, site: Site, guests: Sequence[OwnGuest], run_id: str) -> None:
        """Prepare the removal of that run's guests. ``advance`` does the work, one round at a time."""
        self._site = site
        self._guests = guests
        self._run_id = run_id
        self._nodes_to_contact = list(site.nodes.names)
        """The nodes on which earlier batches of commands must still be cancelled."""
        self._states: dict[Batch, BatchState] = {}
        """Every batch that has a folder on its node."""
        self._step_counts = Counter[_Step]()
        """How often each step was started."""
        self._awaited_tasks: dict[str, RecentTask] = {}
        """The tasks that hold up the removal in this round, by UPID."""
        self._crm_rounds: set[float] = set()
        """The CRM's timestamps that we have seen. If they don't change, HA may have no master."""
        self._listed: dict[tuple[str, str | None], list[StoredVolume]] = {}
        """The volumes that this round has listed, by storage and node. A shared storage has no node."""
        self._replication_marks = progress.Replications()
        self._meant_to_be_freed: set[str] = set()
        """The volumes that ``destroy`` should free. If it can't, it only warns (qemu-server 9.2.6, destroy_vm)."""
        self._deactivated: set[str] = set()
        """The shared LVM volumes that we have deactivated on the other nodes."""
        self._kept_devices: list[str] = []
        """A sentence about each of those deactivations that failed."""

    def advance(self, _: Observer) -> Answer:
        """Take the next step of each guest; return whether all are gone."""
        answers = [no(why) for why in self._follow_batches()]
        look = _ClusterView.at(self._site)
        self._awaited_tasks = {}
        self._listed.clear()
        for guest in self._guests:
            try:
                answers.append(self._advance(guest, look))
            except SiteError as error:
                answers.append(no(f"{guest.sid}: {error}"))
        pending = [answer for answer in answers if answer.verdict != "yes"]
        if not pending:
            return yes("all are gone")
        saw = some([answer.saw for answer in pending])
        return never(saw) if all(answer.final for answer in pending) else no(saw)

    def marks(self, observer: Observer) -> list[Hashable]:
        """Return how far our commands are, and the tasks and replications that we wait for."""
        logs = [(upid, len(self._site.cluster.task_log(upid, task.node))) for upid, task in self._awaited_tasks.items()]
        sent = self._replication_marks(observer) if any(guest.replicas for guest in self._guests) else []
        return [*self._states.items(), *self._step_counts, *logs, *sent]

    def end_stuck_tasks(self) -> bool:
        """Abort the tasks that work on a test guest alone, and have stalled. Return whether there were any."""
        stuck = [task for task in self._awaited_tasks.values() if task.id in {guest.number for guest in self._guests}]
        for task in stuck:
            path = f"/nodes/{task.node}/tasks/{task.upid}"
            self._site.nodes[task.node].act(self._site.clock.deadline(ASKING), "pvesh", "delete", path)
        return bool(stuck)

    def finish(self) -> list[str]:
        """Delete the guests' backups and our folders. Return a sentence about each thing that stays."""
        begun = {batch.guest.number: batch.guest for batch in self._states}
        left = [*self._kept_devices, *self._leftovers(begun)]
        for node in self._site.nodes:
            if folders := [batch.folder for batch in self._states if batch.node == node.name]:
                node.disk.remove(self._site.clock.deadline(ASKING), *folders)
        return left

    def _follow_batches(self) -> Iterator[str]:
        """Update the states of the batches on the nodes, and yield the error of each node that doesn't respond.

        At the first contact with a node, cancel the batches that were started there before the removal.
        """
        for node in self._site.nodes:
            batches = [Batch(guest, node.name, self._run_id) for guest in self._guests]
            try:
                if node.name in self._nodes_to_contact:
                    folder_names = node.disk.names(FOLDERS)
                    self._states |= {batch: batch.cancel(self._site) for batch in batches if batch.name in folder_names}
                    self._nodes_to_contact.remove(node.name)
                self._states |= {batch: batch.state(self._site) for batch in batches if batch in self._running}
            except SiteError as error:
                yield str(error)

    @property
    def _running(self) -> list[Batch]:
        return [batch for batch, state in self._states.items() if state.running]

    def _advance(self, guest: OwnGuest, look: _ClusterView) -> Answer:
        """Start the guest's next removal step, unless one still runs. Answer yes once it is gone, or not ours."""
        for batch in self._running:
            if batch.guest == guest:
                self._awaited_tasks |= {task.upid: task for task in look.tasks if task.id == guest.number}
                return no(f"{guest.sid} on {batch.node}: {self._states[batch]}")
        if len(self._running) >= AT_ONCE:
            return no(f"{guest.sid} waits for its turn")
        if isinstance(step := self._next(guest, look), Answer):
            return step
        batch = Batch(guest, step.node, self._run_id)
        if self._step_counts[step] >= TRIES:
            state = self._states[batch]
            return never(f"{guest.sid} on {step.node}: {'its removal has no effect' if state.done else state}")
        try:
            self._states[batch] = batch.start(self._site, step.commands)
        except SiteError:
            self._nodes_to_contact = sorted({*self._nodes_to_contact, step.node})  # it may have begun all the same
            raise
        self._step_counts[step] += 1
        return no(f"{guest.sid} is being removed")

    def _next(self, guest: OwnGuest, look: _ClusterView) -> _Step | Answer:
        """Return the next step in the guest's removal, or an answer: yes if it is gone or not ours, no if it must wait.

        The order is: delete its HA entries, wait for its tasks, delete its replication jobs, and destroy it.
        """
        row = next((row for sid, row in look.rows.items() if GuestId.of(sid).number == guest.number), None)
        if row is None:
            # ``copies.free`` says whether the VMID is unused, even by guests that are hidden from us
            if not self._site.copies.free(int(guest.number)):
                return no(f"a guest has the number {guest.number}, but our API token doesn't see it")
            return self._deleting_ha_entries(guest, guest.node, look, ours=False) or yes(f"{guest.sid} is gone")
        if (settings := self._site.copies.settings(row.sid, row.node)) is None:
            return no(f"{row.sid} has just left {row.node}")
        if row.sid != guest.sid or not (guest.is_marked(settings, self._run_id) or self._is_our_stub(guest, settings)):
            return yes(f"{row.sid} is not ours")
        if guest.sid in look.ha.resources and guest.sid in look.manager.services and self._is_masterless(look.manager):
            return no(f"{guest.sid} waits for a new CRM master")
        return (
            self._deleting_ha_entries(guest, row.node, look, ours=True)
            or self._busy(guest, row.node, settings, look)
            or self._deleting_jobs(guest, row.node, look)
            or self._destroying(guest, row.node, settings)
        )

    def _is_masterless(self, manager: Manager) -> bool:
        """Return whether the CRM's timestamp is old and hasn't changed between our calls, as after a cluster reset.

        Before pve-ha-manager 5.1.2, no CRM takes over once the last resource is deleted, so its service would stay.
        """
        self._crm_rounds.add(manager.timestamp)
        return abs(manager.silence) > FRESH and len(self._crm_rounds) == 1

    def _is_our_stub(self, guest: OwnGuest, settings: Mapping[str, str]) -> bool:
        """Whether this is an empty configuration that our own interrupted create, clone or destroy has left.

        A restore that fails leaves one too, with 128 MiB of memory (qemu-server 9.2.6, restore_vma_archive).
        """
        for key, text in without_identity(settings).items():
            if key not in ("lock", "digest") and text.strip() != _CLONING and (key, text) != ("memory", "128"):
                return False
        # the configuration is empty; it is ours if a command of ours that leaves such stubs was cut short
        interrupted: list[Command] = []
        for batch, state in self._states.items():
            if batch.guest == guest:
                interrupted += state.cut
                if "state is NOT cleaned up" in state.log:  # a failed restore logs this
                    interrupted.append(state.command)
        leave_stubs = [(guest.tool, verb) for verb in _LEAVE_STUBS]
        return any(command[:2] in leave_stubs for command in interrupted)

    def _deleting_ha_entries(self, guest: OwnGuest, node: str, look: _ClusterView, *, ours: bool) -> _Step | None:
        """Return the step that deletes the guest's HA rule, resource and group; None if nothing is to be deleted.

        An entry needs our mark in its comment, except for the resource of a guest that is ``ours``.
        """
        entries = (
            ("rules", guest.name, look.ha.rules or {}),
            ("resources", guest.sid, look.ha.resources),
            ("groups", guest.name, look.ha.groups or {}),
        )
        commands = []
        for kind, name, listed in entries:
            if name not in listed:
                continue
            if guest.mark(self._run_id) in listed[name].get("comment", "") or (ours and kind == "resources"):
                commands.append(("pvesh", "delete", f"/cluster/ha/{kind}/{name}"))
        return _Step(node, tuple(commands)) if commands else None

    def _busy(self, guest: OwnGuest, node: str, settings: Mapping[str, str], look: _ClusterView) -> Answer | None:
        """Answer no while HA or a task works on the guest; otherwise None. A backup job's task names no guest."""
        if guest.sid in look.manager.services:
            return no(f"the HA manager still has {guest.sid}")
        for task in look.tasks:
            if task.id == guest.number or (settings.get("lock"), task.type, task.node) == ("backup", BACKUP, node):
                self._awaited_tasks[task.upid] = task
                return no(f"the task {task.type} on {task.node} works on {guest.sid}")
        return None

    def _deleting_jobs(self, guest: OwnGuest, node: str, look: _ClusterView) -> _Step | Answer | None:
        """Return the next step that disables or deletes its replication jobs, a reason to wait, or None without any."""
        # by force, because Proxmox's own removal would wait behind all other jobs of the node
        if not (jobs := [job for job in look.jobs if str(job.vmid) == guest.number]):
            return None
        if enabled := [job for job in jobs if not job.disabled]:
            return _Step(node, tuple(("pvesr", "disable", job.id) for job in enabled))
        if any(job.running and str(job.vmid) == guest.number for job in self._site.replication.on(node).values()):
            return no(f"{guest.sid} is being replicated")
        return _Step(node, tuple(("pvesr", "delete", job.id, "--force=1") for job in jobs))

    def _destroying(self, guest: OwnGuest, node: str, settings: Mapping[str, str]) -> _Step | Answer:
        """Return the step that frees the guest's replicas or half-made disks, or else the one that destroys it.

        ``destroy`` wouldn't free those. Answers "never" if the guest has a volume that we didn't create.
        """
        drives = volumes_in(settings)
        in_config = [*drives.values(), *(volume for key, volume in settings.items() if re.fullmatch(UNUSED, key))]
        with_its_vmid = [volume for volume in in_config if re.search(rf"(?<!\d){guest.number}(?!\d)", volume)]
        if foreign := _not_made_by_us(guest, with_its_vmid, drives):
            return never(f"{guest.sid} has the volume {foreign[0]}, which we didn't create; reassign or delete that")
        nodes_with_disks = (guest.node, *guest.replicas) if guest.replicas else (node,)
        for holder in nodes_with_disks:
            if strays := self._strays(guest, holder, attached=in_config if holder == node else ()):
                self._deactivate(strays, holder)
                return _Step(holder, tuple(("pvesm", "free", volume) for volume in strays))
        self._meant_to_be_freed.update(with_its_vmid)
        self._deactivate(with_its_vmid, node)
        runs = guest.sid in self._site.nodes[node].processes().ages
        return _Step(node, tuple(_destroy_commands(guest, settings, runs=runs)))

    def _deactivate(self, volumes: Collection[str], holder: str) -> None:
        """Deactivate the volumes on the other nodes, once, before ``holder`` deletes them."""
        site = self._site
        new = set(volumes) - self._deactivated
        others = [node for node in site.nodes if node.name != holder]
        self._kept_devices += shared_lvm.deactivate(site.clock, others, self._defined, new)
        self._deactivated |= new

    def _strays(self, guest: OwnGuest, holder: str, attached: Collection[str]) -> list[str]:
        """Return the disks that we made for the guest on that node, apart from the attached ones.

        A round lists each storage once. If that list shows such a disk, we list again before we have it deleted.
        """

        def among(volumes: Iterable[StoredVolume]) -> list[str]:
            owned = [volume.id for volume in volumes if str(volume.owner) == guest.number]
            return [volume for volume in owned if _created(guest, volume) and volume not in attached]

        strays = []
        for storage in guest.storages:
            # a shared storage has one list for all nodes, so its key has no node
            place = storage, None if storage in self._shared_storages else holder
            if place not in self._listed or among(self._listed[place]):
                self._listed[place] = volumes_at(self._site, storage, holder)
            strays += among(self._listed[place])
        return strays

    @cached_property
    def _defined(self) -> Mapping[str, Defined]:
        return self._site.storages.defined()

    @property
    def _shared_storages(self) -> set[str]:
        return {name for name, storage in self._defined.items() if storage.shared}

    def _leftovers(self, begun: Mapping[str, OwnGuest]) -> Iterator[str]:
        """Delete the test guests' backups, and disks that ``destroy`` failed to free. Describe all that stays.

        ``begun`` has the guests that we began to make, by VMID.
        """
        if not begun:
            return
        site = self._site
        storages = {name for guest in begun.values() for name in guest.storages}
        with one_pass(site.clock):
            volumes, unread = volumes_on(site, lambda storage: storage.takes_backups or storage.name in storages)
        still_in_use = [number for number in begun if not site.copies.free(int(number))]
        for number in still_in_use:
            yield f"Guest {number} was left, because its description doesn't show that this run created it."
        for storage, error in unread.items():
            yield f"Storage {storage} may still have backups or disks of the test guests, but gives no list: {error}"
        for volume in volumes:
            if (guest := begun.get(str(volume.owner))) is None:
                continue
            if volume.is_backup:
                yield from _delete_backup(site, volume, guest.mark(self._run_id))
            elif guest.number in still_in_use:
                continue
            elif volume.id in self._meant_to_be_freed:
                yield from _free(site, volume, "disk")
            else:
                yield f"The volume {volume.id} on {volume.node} was left: nothing shows that this run created it."


def _not_made_by_us(guest: OwnGuest, volumes: Iterable[str], drives: Mapping[str, str]) -> list[str]:
    # a run that was killed before it could record the volumes has made those of the planned drives
    ours = guest.volumes or [volume for key, volume in drives.items() if key in guest.config]
    return [volume for volume in volumes if volume not in ours or not _is_on_its_storage(guest, volume)]


def _destroy_commands(guest: OwnGuest, settings: Mapping[str, str], *, runs: bool) -> Iterator[Command]:
    """Yield the commands that destroy the guest, after lifting its lock and protection and stopping it."""
    if "lock" in settings:
        yield guest.tool, "unlock", guest.number
    if settings.get("protection") == "1":
        yield guest.tool, "set", guest.number, "--protection=0"
    if runs:
        yield guest.tool, "stop", guest.number
    yield guest.tool, "destroy", guest.number


def _delete_backup(site: Site, backup: StoredVolume, mark: str) -> list[str]:
    """Delete the backup if its guest has that mark. Return a sentence if it may be ours, and stays."""
    try:
        if not has_mark(site, backup, mark):
            return []
    except SiteError as error:
        return [f"The backup {backup.id} was left, because we can't tell whether it is a test guest's: {error}"]
    return _free(site, backup, "backup")


def _free(site: Site, volume: StoredVolume, kind: str) -> list[str]:
    """Delete a test guest's disk or backup. Return a sentence if it stays."""
    try:
        site.nodes[volume.node].act(site.clock.deadline(LISTING), "pvesm", "free", volume.id)
        if volume not in volumes_at(site, volume.id.partition(":")[0], volume.node):
            return []
        why = "it is still listed"  # pvesm doesn't end with the task's status (pve-storage 9.1.7, CLI/pvesm.pm)
    except SiteError as error:
        why = str(error)
    return [f"The test guest's {kind} {volume.id} was left; delete it on its storage. Our attempt failed: {why}"]


def _created(guest: OwnGuest, volume: str) -> bool:
    """Whether a volume with the guest's number is one of its disks. One that is half made has only its usual name."""
    if guest.volumes:
        return volume in guest.volumes
    name = _NAME.search(volume)
    disks = [drive for drive in hardware(guest.config).drives if not drive.medium]
    return _is_on_its_storage(guest, volume) and name is not None and int(name["index"] or 0) < len(disks)


def _is_on_its_storage(guest: OwnGuest, volume: str) -> bool:
    return volume.partition(":")[0] in guest.storages
