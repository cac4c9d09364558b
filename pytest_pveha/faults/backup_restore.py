"""Restore a guest's newest backup under another number. The guest itself isn't touched."""

import re
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from math import inf

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import NotMet, ProtocolError, SiteError
from pytest_pveha.base.passes import is_planning, once_per_pass
from pytest_pveha.faults.closed_network import ClosedNetwork
from pytest_pveha.faults.fault import Act, Danger, DeadMan, Fault, Reach, Restoring, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.restore_allowed import not_restorable
from pytest_pveha.faults.safety.objections.backups import NEARFULL
from pytest_pveha.faults.safety.objections.own_machine import AGENT_ASKED, AGENT_USED
from pytest_pveha.faults.verbs import Faults, FaultScenario, dry_run, verb
from pytest_pveha.handles.backup import job_exclusions, neighbour, restored_guests
from pytest_pveha.handles.backup.backups import LOCKED, NOT_OWNER, WRONG_KEY, Backup, Backups, Contents, StorageUsage
from pytest_pveha.handles.backup.closed_network import connected_nics, leaks, links, port_of, removal_if_empty
from pytest_pveha.handles.backup.isolation import configured_memory, hazards, isolated, kept_volumes, new_volumes
from pytest_pveha.handles.backup.restored_guests import UNUSED, TaskState
from pytest_pveha.handles.cluster import next_id
from pytest_pveha.handles.cluster.cluster import BackupJob
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.guests.guest_devices import boot_settings, hardware
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import shared_lvm
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, LVM
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.storage import Restore
from pytest_pveha.logbook.kinds import BackupLine, Note
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.copies import Original, RestoredCopy, age, can_respond, has_tag, original, restore_failed
from pytest_pveha.observe.failover.memory import free_memory
from pytest_pveha.observe.failover.model import LostParts
from pytest_pveha.observe.network_ports import PortSearch
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import Offer, own_probes, read_offer
from pytest_pveha.observe.site_facts.backups import Listed, backups_with, find_own, stated_size, storage_for_copy
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.free_numbers import places, vacant
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.observe.watchers.agents import lacks_agent
from pytest_pveha.terms.boot_settings import BOOT_STORAGE
from pytest_pveha.terms.finding import Finding, carrying
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.identity import without_identity
from pytest_pveha.terms.refusals import (
    COPY_NOT_ISOLATED,
    INVENTORY_INCOMPLETE,
    NO_BACKUP,
    NO_FREE_ID,
    RESTORE_DENIED,
    SITE_CHANGING,
    SITE_UNREADABLE,
    WRONG_TARGET,
    refusal,
)
from pytest_pveha.terms.tasks import REMOVALS

COPY_LASTS = 12 * 3600.0
"""Seconds without progress after which a node removes a copy by itself."""

EARLIER = 5
"""Seconds before the plan from which on tasks count as the fault's own, because clocks differ."""

STEP = 2.0
"""Seconds between two steps of the undo."""
STEPS = 25
FREE = 120.0
"""Seconds allowed for deleting a volume."""
JOB = 60.0
"""Seconds allowed for changing a backup job, which takes two locks of the cluster."""
_DISK = re.compile(r"-disk-(?P<index>[0-9]+)(?:\.[a-z0-9]+)?$")
"""A new disk gets the lowest free index of its guest on that storage (pve-storage, Plugin.pm, get_next_vm_diskname)."""

STUB = frozenset({"memory", "lock", "digest"})
"""The only keys of a guest's configuration while a restore to it runs, or after one failed (qemu-server; seen)."""


def _no_free_vmid(observer: Observer) -> Finding | None:
    """Return a finding if every VMID of ``backup.restore.ids`` is taken; None if one is free or none is needed."""
    site = observer.site
    if site.backups is None or (block := site.backups.block.restore) is None:
        return None
    nodes = _nodes_with(site, block.storage) if block.storage else list(site.nodes.names)
    if not nodes or _first_free_vmid(observer, site.backups, block, block.storage, block.node or nodes[0]) is not None:
        return None
    return NO_FREE_ID("", "all from {} to {} are taken".format(*block.ids))


def _nodes_with(site: Site, name: str) -> list[str]:
    storage = site.storages.defined().get(name)
    return [node for node in site.nodes.names if storage is not None and storage.on(node)]


@dataclass(frozen=True, slots=True)
class GuestRestored(Fault):
    """Restore a guest's newest backup to a free number of the inventory's range, with links down and our tag.

    Blast radius: the copy, and the storage's space and bandwidth. Undo: stop and destroy the copy. It must have our tag
    or be what a failed restore left, and the task list must contain our restore. Only volumes that this restore
    created are deleted. Backup jobs for all guests that begin meanwhile exclude the copy's number until it is gone.
    The bridges of the copy's closed network, if it has one, are created and deleted with it.
    """

    kind = "guest-restored"
    family = "restore"
    danger = Danger.STORAGE
    prerequisites = Prerequisites(free_vmid=_no_free_vmid)
    undo = (
        "on its node: qm unlock NUMBER; qm stop NUMBER; delete the lines unusedN from its configuration file with an "
        "editor; qm destroy NUMBER (a container: pct); if a backup job excludes NUMBER, take it off that list; "
        "ip link del dev NAME, for each bridge whose name begins with pveha"
    )
    takes = 180.0
    hits = "sid"

    sid: str
    copy: str
    node: str
    storage: str
    volume: str
    size: int
    memory: int
    tag: str
    user: str
    since: int
    """Epoch seconds. Tasks that began earlier aren't ours."""
    settings: tuple[tuple[str, str], ...]
    """Settings that replace those of the backup: links down, no start at boot, our tag."""
    live: bool = False
    disks: int = 0
    """How many disks the restore creates. Their number owned no volume before, so they get its first names."""
    unpacked: int = 0
    """Bytes that they may take, if ``size`` is that of a compressed file."""
    jobs: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The backup jobs that must exclude the copy, each with the numbers that it excluded before."""
    stated: int = 0
    """Bytes that its thin disks take at most, if the inventory says so."""
    also_excluded: tuple[tuple[str, str], ...] = ()
    """Each job and number that we have excluded for the copies that run beside it."""
    boot_settings: tuple[tuple[str, str], ...] = ()
    """The virtual hardware in the backup, and the copy's storage. The guest may have others."""
    bridges: tuple[tuple[str, str, int, bool], ...] = ()
    """Those of its own closed network, as in ``ClosedNetwork``."""
    has_agent: bool = True
    """Whether the copy can respond inside. Otherwise nothing can read its files."""
    is_needed: bool = False
    """Whether it is restored only because another copy needs it. Nothing is proven of it then."""
    is_shared: bool = False
    """Whether other restores may run beside it."""

    @property
    def closed(self) -> ClosedNetwork:
        """The copy's own closed network. It has no bridge if the copy's links stay down."""
        return ClosedNetwork(self.node, self.bridges, forwards=False)

    @property
    def reach(self) -> Reach:
        """Nothing is lost. The copy needs space, memory, and these privileges of our API token."""
        copy_number, original_number = (GuestId.of(sid).number for sid in (self.copy, self.sid))
        privileges = {
            (f"/vms/{copy_number}", "VM.Allocate"),
            (f"/vms/{copy_number}", "VM.Config.Network"),
            (f"/vms/{copy_number}", "VM.Config.Options"),
            (f"/vms/{copy_number}", "VM.PowerMgmt"),
            (f"/vms/{original_number}", "VM.Backup"),
            (f"/storage/{self.storage}", "Datastore.AllocateSpace"),
        }
        # the inventory's figure for thin disks wins; ``unpacked`` is the size of a compressed backup's disks
        size = self.stated or max(self.size, self.unpacked)
        restoring = Restoring(self.sid, self.copy, self.node, self.storage, self.volume, size, self.memory)
        return Reach(
            frozenset(), costs_membership=False, restoring=restoring, act=Act(privileges=frozenset(privileges))
        )

    def preflight(self, observer: Observer) -> None:
        """Refuse the restore unless the copy's VMID is still free, with no configuration and no volume."""
        try:
            settings = observer.site.copies.settings(self.copy, self.node)
            volumes = self._volumes(observer)
        except SiteError as error:
            raise refusal(
                SITE_UNREADABLE, f"whether {self.copy} is free cannot be told, so nothing was made: {error}"
            ) from error
        if settings is not None or volumes or not observer.site.copies.free(_number(self.copy)):
            raise refusal(
                SITE_CHANGING,
                f"another guest or volume has just been created as {self.copy}, so nothing was restored; run the test "
                f"again, and it takes another number",
            )

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let the copy's node destroy it, also after a reboot. No other node can."""
        script = restored_guests.dead_man(self.copy, self.node, self.tag, self.user, self.since)
        for job, excluded_before in self.jobs:
            other_copies = [number for other, number in self.also_excluded if other == job]
            script += (job_exclusions.dead_man(job, excluded_before, GuestId.of(self.copy).number, other_copies),)
        script += tuple(map(removal_if_empty, self.closed.network.names.values()))
        return DeadMan.on_every(Undo(self.node, script, outlives_reboot=True))

    def inject(self, observer: Observer) -> None:
        """Exclude the copy's VMID from backup jobs that would include it, and start the restore task."""
        number = GuestId.of(self.copy).number
        for job in self._jobs(observer):
            if job_exclusions.would_take(job, number, self.node):
                self._exclude(observer, job, [*job.excluded, number])
        backup = Backup(self.volume, self.sid, 0, self.size, "", "", False)
        deadline = observer.site.clock.deadline(READ)
        upid = observer.site.copies.restore(
            self.copy, self.node, backup, self.storage, dict(self.settings), deadline, live=self.live
        )
        Note(f"{self.copy} is restored by {upid}").write_to(observer.write)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the node's cluster file system has a configuration for the copy."""
        node = observer.site.nodes[self.node]
        try:
            node.disk.read(restored_guests.config_file(self.copy, self.node))
        except ProtocolError as error:
            return no(f"{self.copy} is not there on {self.node}: {error}")
        return yes(f"{self.copy} is there on {self.node}")

    def heal(self, observer: Observer) -> None:
        """Remove the copy step by step. Then delete its bridges, and let the backup jobs include its VMID again."""
        for step in range(STEPS):
            if not self._take_undo_step(observer):
                if step == 0:  # the copy was gone already, perhaps by an undo timer
                    self._remove_devices(observer)
                self.closed.heal(observer)
                for job in self._jobs_excluding_copy(observer):
                    self._exclude(
                        observer, job, [number for number in job.excluded if number != GuestId.of(self.copy).number]
                    )
                return
            observer.site.clock.sleep(STEP)

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        """Return how much the task that destroys the copy has logged: wiping a large disk takes long."""
        return [len(observer.site.cluster.task_log(upid, self.node)) for upid in self._removals(observer)]

    def healed(self, observer: Observer) -> Answer:
        """Whether the copy and its bridges are gone, and no backup job still excludes its VMID."""
        gone = self._gone(observer)
        if gone.verdict == "yes" and (bridges := self.closed.healed(observer)).verdict != "yes":
            return bridges
        if gone.verdict == "yes" and (jobs := self._jobs_excluding_copy(observer)):
            return no(f"backup job {jobs[0].id} still excludes the number of {self.copy}")
        return gone

    def _jobs(self, observer: Observer) -> list[BackupJob]:
        """Read the present state of the backup jobs that must exclude the copy."""
        all_jobs = observer.site.cluster.backup_jobs(idle=True) if self.jobs else ()
        return [job for job in all_jobs if job.id in dict(self.jobs)]

    def _jobs_excluding_copy(self, observer: Observer) -> list[BackupJob]:
        return [job for job in self._jobs(observer) if GuestId.of(self.copy).number in job.excluded]

    def _exclude(self, observer: Observer, job: BackupJob, numbers: list[str]) -> None:
        site = observer.site
        job_exclusions.set_excluded(site.nodes[self.node], job.id, numbers, site.clock.deadline(JOB))
        Note(f"backup job {job.id} now excludes {', '.join(numbers) or 'no guest'}").write_to(observer.write)

    def _gone(self, observer: Observer) -> Answer:
        """Whether the copy, its disks and our restore are gone. Another guest under that number stays.

        ``self.copy`` is the restored guest's id, and its ``settings`` are None if no guest has that id.
        """
        site = observer.site
        settings = site.copies.settings(self.copy, self.node)
        our_restores = site.copies.restores(self.copy, self.node, self.since, user=self.user)
        if any(task.running for task in our_restores):
            return no(f"a restore to {self.copy} still runs on {self.node}")
        if settings is not None:
            if self.owns(settings, restored=bool(our_restores)):
                return no(f"{self.copy} is still there on {self.node}")
            return yes(f"what is {self.copy} on {self.node} is not ours")
        volumes = self._volumes(observer)
        if volumes and our_restores and (left := self._created_by_restore(observer, our_restores[0], volumes)):
            return no(f"{', '.join(left)} is still there; if it is the copy's, on {self.node}: pvesm free VOLUME")
        if volumes:
            return yes(f"{self.copy} is gone; {', '.join(volumes)} stays, since nothing shows that we created it")
        return yes(f"{self.copy} and its disks are gone")

    def owns(self, settings: Mapping[str, str], *, restored: bool) -> bool:
        """Whether that configuration is ours: we restored to it, and it has our tag or is a restore's stub."""
        return restored and (has_tag(settings, self.tag) or without_identity(settings).keys() <= STUB)

    def _take_undo_step(self, observer: Observer) -> bool:
        """Take one step towards removing the copy. Return False if nothing of ours is left to remove.

        The steps are: end the restore, stop the copy, unlock it, detach volumes that aren't ours, and destroy it.
        """
        site = observer.site
        deadline = observer.site.clock.deadline
        settings = site.copies.settings(self.copy, self.node)
        our_restores = site.copies.restores(self.copy, self.node, self.since, user=self.user)
        if settings is None:  # no guest has the copy's id, but a failed restore may have left a volume
            return bool(our_restores) and self._free_leftover(observer, our_restores[0])
        if not self.owns(settings, restored=bool(our_restores)):
            return False
        if self._removals(observer):  # a task already destroys it, and a second one would only fail at the lock
            return True
        running = next((task for task in our_restores if task.running), None)
        if running is not None:
            site.copies.stop_task(running.upid, self.node, deadline(READ))
        elif self.copy in observer.site.nodes[self.node].processes().ages:  # the copy runs
            if "lock" in settings:
                site.copies.unlock(self.copy, site.nodes[self.node], deadline(READ))
            site.copies.stop(self.copy, self.node, deadline(READ))
        elif "lock" in settings:
            site.copies.unlock(self.copy, site.nodes[self.node], deadline(READ))
        elif foreign_keys := self._foreign_unused_keys(observer, our_restores[0], settings):
            site.copies.forget(self.copy, site.nodes[self.node], foreign_keys, deadline(READ))
        else:
            self._deactivate(observer, [drive.volume for drive in hardware(settings).drives])
            site.copies.destroy(self.copy, self.node, deadline(READ))
        return True

    def _deactivate(self, observer: Observer, volumes: Iterable[str]) -> None:
        """Deactivate the copy's volumes on the other nodes, before this one deletes them."""
        site = observer.site
        copys_volumes = [volume for volume in volumes if f"-{_number(self.copy)}-" in volume]
        others = [node for node in site.nodes if node.name != self.node]
        for failure in shared_lvm.deactivate(site.clock, others, site.storages.defined(), copys_volumes):
            Note(failure).write_to(observer.write)

    def _remove_devices(self, observer: Observer) -> None:
        """Remove the LVM devices that the destroyed copy has left on other nodes. An undo timer cleans only its own."""
        site = observer.site
        storage = site.storages.defined().get(self.storage)
        # a device is a leftover only if no volume has the copy's VMID, and we have restored to that VMID
        if storage is None or storage.type != LVM or self._volumes(observer):
            return
        if not site.copies.restores(self.copy, self.node, self.since, user=self.user):
            return
        others = [node for node in site.nodes if node.name != self.node]
        for failure in shared_lvm.remove_devices(site.clock, others, storage, GuestId.of(self.copy).number):
            Note(failure).write_to(observer.write)

    def _removals(self, observer: Observer) -> list[str]:
        """Return the running tasks that destroy the copy."""
        tasks = observer.site.cluster.recent_tasks(self.since)
        number = GuestId.of(self.copy).number
        return [task.upid for task in tasks if task.type in REMOVALS and task.id == number and task.took is None]

    def _foreign_unused_keys(self, observer: Observer, task: TaskState, settings: Mapping[str, str]) -> list[str]:
        """Return the keys ``unusedN`` whose volumes the restore found under its number, and didn't create."""
        unused = [key for key in sorted(settings) if re.fullmatch(UNUSED, key)]
        if not unused:
            return []
        created = observer.site.copies.created(task.upid, self.node)
        return [key for key in unused if settings[key] not in created.volumes]

    def _free_leftover(self, observer: Observer, task: TaskState) -> bool:
        """Delete one volume that our failed restore created but never attached. Return whether there was one.

        Attached volumes were deleted with the copy, so a volume under such a name may be somebody else's by now.
        """
        site = observer.site
        deadline = observer.site.clock.deadline
        if task.running or task.succeeded or not (volumes := self._volumes(observer)):
            return False
        if site.copies.created(task.upid, self.node).attached:
            return False
        if ours := self._created_by_restore(observer, task, volumes):
            self._deactivate(observer, ours[:1])
            site.copies.free_volume(ours[0], site.nodes[self.node], deadline(FREE))
        return bool(ours)

    def _volumes(self, observer: Observer) -> list[str]:
        """Return the volumes with the copy's number on its storage."""
        backups = observer.site.backups
        deadline = observer.site.clock.deadline(READ)
        return sorted(backups.disks(self.storage, self.copy, self.node, deadline)) if backups else []

    def _created_by_restore(self, observer: Observer, task: TaskState, volumes: list[str]) -> list[str]:
        """Return those of the volumes that the restore created. None is ours once another guest has the number.

        The task's log names them. If it names none, we go by their names, unless the restore has failed: it then
        removes its volumes itself, if its worker isn't killed.
        """
        site = observer.site
        if not site.copies.free(_number(self.copy)):
            return []
        logged = site.copies.created(task.upid, self.node).volumes
        if logged or not (task.killed or task.succeeded):
            return [volume for volume in volumes if volume in logged]
        # the log names no volume, so count those whose index one of the backup's disks would get
        return [volume for volume in volumes if (name := _DISK.search(volume)) and int(name["index"]) < self.disks]


def _number(sid: str) -> int:
    return GuestId.of(sid).vmid


@verb
def guest_restored(
    faults: Faults, guest: Guest, *, live: bool = False, at_most: str = "12 h", connected: bool = False
) -> AbstractContextManager[RestoredCopy]:
    """Keep a copy of the guest, made from its newest backup, with its links down. It isn't started.

    Args:
        live: start it at once, while its disk is still being restored.
        connected: give it a link on a closed bridge at its start, if the consent grants `copy-network` and the
            bridge is seen to be closed. A live restore starts too early for that.
    """
    may_connect = connected and not live and faults.run.site.may_connect_copies
    return _restored(faults.run, guest, live, parse_duration(at_most), connected=may_connect)


@dry_run(
    GuestRestored.kind,
    of="guest",
    live=lambda test: test.marked("live_restore"),
    in_group=lambda test: "copy_of" in test.fixtures,
)
def planned_restore(faults: Faults, guest: Guest, live: bool, in_group: bool) -> AbstractContextManager[RestoredCopy]:
    choice = chosen(faults.run.observer, guest)
    if in_group:  # the group gives it less memory if the node then lacks the whole
        choice = replace(choice, less_memory=least_memory(choice.terms, guest.sid, choice.memory))
    return copy_of(faults.run, choice, COPY_LASTS, live=live)


@contextmanager
def _restored(
    run: FaultScenario, guest: Guest, live: bool, at_most: float, *, connected: bool
) -> Iterator[RestoredCopy]:
    with copy_of(run, chosen(run.observer, guest), at_most, live=live, connected=connected) as copy:
        yield copy


@contextmanager
def copy_of(
    run: FaultScenario,
    choice: Choice,
    at_most: float,
    *,
    live: bool = False,
    beside: Iterable[RestoredCopy] = (),
    connected: bool = False,
    is_needed: bool = False,
) -> Iterator[RestoredCopy]:
    """Start restoring the chosen backup, and yield the copy. Remove the copy at the end of the block.

    Args:
        at_most: seconds for which the copy may exist.
        beside: the copies that exist already. Backup jobs must go on excluding them.
        connected: it gets a closed network of its own, if that is possible.
        is_needed: as in ``GuestRestored``.
    """
    made: list[GuestRestored] = []
    excluded = []
    for other in beside:
        excluded += [(job, GuestId.of(other.sid).number) for job in other.excluded_from]
    lifetime = at_most if run.site.standby is None else inf  # a drill keeps its first copy for as long as it progresses

    # the session calls this with the fault's tag, and the list keeps the fault for the copy's description
    def make(tag: str) -> GuestRestored:
        fault = planned(run.observer, choice, tag, live=live, at_most=lifetime)
        bridges = _own_bridges(run.observer, choice, tag) if connected else ()
        made.append(replace(fault, also_excluded=tuple(excluded), bridges=bridges, is_needed=is_needed))
        return made[-1]

    offer = Offer()
    cards: used_servers.Cards = {}
    if run.site.standby is None and not is_planning():  # a standby can't ask the original
        offer = read_offer(run.observer, choice.guest.sid, choice.original.node)
        if choice.has_agent:
            with run.observer.tolerating(f"the copy may get other addresses than {choice.guest.sid}", SiteError):
                cards = run.site.cluster.cards(choice.guest.sid, choice.original.node)
    with run.break_with(make, GuestRestored.kind, (choice.guest.sid,), at_most, dies=False):
        copy = replace(choice.copy(made[-1]), offer=offer, cards=cards)
        if made[-1].bridges:
            copy = _connected(run.observer, copy, made[-1].closed, _known_hosts(choice))
        if not (copy.has_neighbour and offer.from_network):
            yield copy
            return
        # only now has the consent allowed the restore
        search = PortSearch(run.observer, choice.guest.sid, offer, cards)
        search.begin()
        try:
            yield replace(copy, search=search)
        finally:
            search.end()


def _own_bridges(observer: Observer, choice: Choice, tag: str) -> tuple[tuple[str, str, int, bool], ...]:
    """Return the closed bridges for a single copy; none if one of their names is taken.

    There are none either if the node lacks one of the guest's bridges. The copy's start must fail then, as the guest's
    would.
    """
    node = observer.site.nodes[choice.node]
    try:
        node_links = once_per_pass((node.name, links), partial(links, node))
    except SiteError as error:
        _note_links_down(observer, choice.copy_sid, [str(error)])
        return ()
    closed = ClosedNetwork.of(choice.node, tag, [choice.contents.settings], node_links)
    is_possible = all(real in node_links and own not in node_links for real, own in closed.network.names.items())
    return closed.bridges if is_possible else ()


def _known_hosts(choice: Choice) -> set[str]:
    """Return where the copy may answer: the addresses in its configuration, and those of its original's probes."""
    guest = choice.guest
    hosts = {probe.target for probe in own_probes([guest])}
    hosts.update(host.address for host in guest.hosts)
    return hosts | used_servers.configured(choice.contents.settings)


def _connected(observer: Observer, copy: RestoredCopy, closed: ClosedNetwork, hosts: set[str]) -> RestoredCopy:
    """Create the copy's closed network, and return the copy that will join it.

    Its links stay down if that network isn't seen to be closed, or if our program doesn't run in it.
    """
    node = observer.site.nodes[copy.node]
    network = replace(closed.network, copies=frozenset({copy.sid}))
    try:
        closed.inject(observer)
        node_links = links(node)
        if not (reasons := leaks(node, network, node_links)):
            nics = connected_nics(copy.joins_with)
            leases = {port_of(copy.sid, nic): _address_of(copy.joins_with[nic], copy.cards, hosts) for nic in nics}
            neighbour.start(node, network, leases, hosts, observer.site.clock.deadline(READ), node_links)
            return replace(copy, network=network, has_neighbour=True)
    except SiteError as error:
        reasons = [str(error)]
    _note_links_down(observer, copy.sid, reasons)
    return copy


def _address_of(nic: str, cards: used_servers.Cards, probed: Collection[str]) -> str:
    """Return the IPv4 address that the original has on the NIC with this setting; empty if it hasn't told us.

    A floating address often has a network of its own, and a probe often asks the guest's own address.
    """
    addresses = []
    for (_, mac), own in cards.items():
        if mac in nic.lower():
            addresses += [address for address in own if address.version == 4 and not address.ip.is_link_local]
    addresses.sort(key=lambda address: (address.network.prefixlen, str(address.ip) not in probed, str(address)))
    return str(addresses[0].ip) if addresses else ""


def _note_links_down(observer: Observer, sid: str, reasons: Iterable[str]) -> None:
    Note(f"the links of {sid} stay down: {'; '.join(reasons)}").write_to(observer.write)


@dataclass(frozen=True, slots=True)
class Choice:
    """What to restore, and where."""

    guest: Guest
    backup: Backup
    copy_sid: str
    node: str
    storage: str
    terms: Restore
    original: Original
    contents: Contents
    ejected: tuple[str, ...] = ()
    has_agent: bool = True
    less_memory: int = 0
    """As in ``RestoredCopy``."""
    is_shared: bool = False

    @property
    def memory(self) -> int:
        return self.less_memory or configured_memory(self.contents.settings)

    def fitted(self, site: Site) -> Choice:
        """Return the choice with the least memory that we give its copy, if its node lacks the whole."""
        least = least_memory(self.terms, self.guest.sid, self.memory)
        with suppress(SiteError):  # the safety check refuses the copy then
            free = free_memory(once_per_pass((site.cluster, free_memory), site.memory))
            if self.memory > max(least, free.get(self.node, 0)):
                return replace(self, less_memory=least)
        return self

    @property
    def unpacked(self) -> int:
        """The bytes that its disks may take, if the backup is a compressed file; otherwise 0."""
        return sum(new_volumes(self.contents.settings, self.contents.saved)) if self.backup.is_file else 0

    def size(self, site: Site) -> int:
        """Return the most bytes that the copy takes, as ``GuestRestored.reach`` has them."""
        return stated_size(site, self.guest.sid, self.storage) or max(self.backup.size, self.unpacked)

    def copy(self, fault: GuestRestored) -> RestoredCopy:
        """Describe the copy that this restore creates, with the inventory's settings for checking it."""
        guest_block = self.terms.of(self.guest.sid)
        settings = self.contents.settings
        return RestoredCopy(
            self.copy_sid,
            self.node,
            self.guest,
            fault.tag,
            fault.since,
            self.original,
            storage=fault.storage,
            file=self.guest.content_file or guest_block.checksum_file or "",
            command=guest_block.command or (),
            compared=self.terms.check_inside,
            patience=self.terms.boot_within,
            live=fault.live,
            ejected=self.ejected,
            # if only the inventory says how small the copy is, it may fill its storage no further than this
            fills_at_most=(fault.storage, NEARFULL) if fault.stated else None,
            excluded_from=tuple(job for job, _ in fault.jobs),
            joins_with=self.original.saved or {nic: settings[nic] for nic in connected_nics(settings)},
            has_agent=self.has_agent,
            saved=settings,
            less_memory=self.less_memory,
        )


def least_memory(terms: Restore, sid: str, configured: int) -> int:
    """Return the least memory that we give a guest's copy, in bytes.

    A guest with a ``command`` keeps all its memory. The command might fail with less, and so reject a good backup.
    """
    return configured if terms.of(sid).command else configured // 2


def chosen(observer: Observer, guest: Guest, planned_node: str = "") -> Choice:
    """Choose what to restore and where: the guest's newest backup, a node, and a free VMID for the copy.

    A backup on local storage is restored on its own node. Otherwise we prefer the inventory's node, then one on which
    HA would recover the guest. Writes the backup's age to the journal.

    Args:
        planned_node: the node of the copy's group; on a standby site, the one that the runbook names.

    Raises:
        PreflightRefused: there is no backup or no free VMID, or the site can't be read.
        NotMet: the cluster can't open the backup, or a standby couldn't start the guest.
    """
    site = observer.site
    if site.backups is None or (restore := site.backups.block.restore) is None:
        raise refusal(INVENTORY_INCOMPLETE, "the inventory has no block backup.restore, so nothing is restored")
    try:
        if site.standby is not None:
            return _chosen_on_standby(observer, guest, planned_node)
        original_guest = original(observer, guest)
        backups = backups_with(site, guest.sid)
        backup_node = node_with_newest(site, backups, guest.sid, original_guest.node)
        backup = newest_backup(site, backups, guest.sid, backup_node)
        note_age(observer, backup)
        guest_config = site.copies.settings(guest.sid, original_guest.node) or {}
        storage = storage_for_copy(restore, guest_config)
        nodes = site.nodes.names if restore.storage else _nodes_for_own_storage(site, guest.sid, storage)
        node = backup_node
        if backups.shared():
            node = (
                restore.node
                or planned_node
                or _usable_recovery_node(observer, backup, storage)
                or _most_free_memory(observer, nodes)
            )
        copy_sid = _id_of_copy(observer, guest, restore, storage, node)
        contents = _contents(observer, backups, backup, copy_sid, node)
        # VMIDs are reused, so the backup may be of an earlier guest with this number
        if contents.is_of_another(guest_config):
            raise SiteError(f"{backup.volume} couldn't be read at first, and is another guest's")
        has_agent = can_respond(guest.sid, contents.settings)
        if has_agent and not is_planning():  # many VMs have the option, but nobody installed the agent
            has_agent = not lacks_agent(site, guest.sid, original_guest.node)
    except SiteError as error:
        code = SITE_CHANGING if LOCKED.search(str(error)) else SITE_UNREADABLE
        raise refusal(code, f"what would be restored cannot be told, so nothing was made: {error}") from error
    return Choice(guest, backup, copy_sid, node, storage, restore, original_guest, contents, has_agent=has_agent)


def _nodes_for_own_storage(site: Site, sid: str, name: str) -> list[str]:
    """Return the nodes that have the guest's boot storage. Raises PreflightRefused if that can't take a copy."""
    storage = site.storages.defined().get(name)
    if storage is None or not storage.allocates:
        raise refusal(
            INVENTORY_INCOMPLETE,
            f"{sid} boots from a storage that takes no new disks; name one for copies in backup.restore.storage",
        )
    return [node for node in site.nodes.names if storage.on(node)]


def _chosen_on_standby(observer: Observer, guest: Guest, planned_node: str) -> Choice:
    """Choose the newest usable backup that this standby site has of the guest, and a node that can start it.

    We prefer the planned node, then the one with the most free memory among those with space. Writes the backup's age
    to the journal. Raises NotMet if the standby certainly couldn't start the guest, and SiteError if we can't tell.
    """
    takeover = Takeover(observer.site)
    if obstacle := takeover.obstacle(guest.sid):
        if obstacle.verdict != "rejected":
            raise SiteError(obstacle.text)
        raise carrying(NotMet(obstacle.text, obstacle.details), obstacle)
    saved = takeover.saved(guest.sid)
    restore_block = takeover.terms
    note_age(observer, saved.usable[0])
    nodes = takeover.nodes_for(guest.sid)
    node = planned_node
    if node not in nodes:
        with_space = [name for name in nodes if _has_space(takeover.usage(name), takeover.size(guest.sid))]
        node = _most_free_memory(observer, with_space or nodes)
    copy_sid = _id_of_copy(observer, guest, restore_block, takeover.onto, node)
    saved_guest = Original.saved_as(saved.contents.settings)
    ejected = tuple(takeover.missing_images(guest.sid, node))
    backup = saved.usable[0]
    return Choice(guest, backup, copy_sid, node, takeover.onto, restore_block, saved_guest, saved.contents, ejected)


def _has_space(usage: StorageUsage, size: int) -> bool:
    """Return whether the interlock lets a copy of that size onto the storage."""
    return usage.active and usage.used + size < NEARFULL * usage.total


def _id_of_copy(observer: Observer, guest: Guest, restore: Restore, storage: str, node: str) -> str:
    """Return the service id for the guest's copy, with the first free VMID. Raises PreflightRefused without one."""
    site = observer.site
    assert site.backups is not None
    # a plan asks this for each guest, so the answer is cached until the site may have changed
    number = once_per_pass(
        (site.cluster, _first_free_vmid, storage, node),
        partial(_first_free_vmid, observer, site.backups, restore, storage, node),
    )
    if number is None:
        first, last = restore.ids
        hint = next_id.policy(site.cluster).hint
        raise refusal(NO_FREE_ID, f"no number from {first} to {last}{hint} is free; widen backup.restore.ids")
    return str(GuestId(GuestId.of(guest.sid).kind, str(number)))


def planned(observer: Observer, choice: Choice, tag: str, *, live: bool, at_most: float = inf) -> GuestRestored:
    """Return the fault that restores the chosen backup. The copy will exist for ``at_most`` seconds.

    Raises:
        PreflightRefused: our token may not restore it, the copy would get a volume of the original, or a live restore
            would start it before it is isolated.
    """
    site = observer.site
    settings = choice.contents.settings
    _check_restore(site, choice, live=live)
    disk_sizes = new_volumes(settings, choice.contents.saved)
    offset = site.nodes[choice.node].clock_offset()
    number = GuestId.of(choice.copy_sid).number
    removed_at = site.clock.now().utc / SECOND + at_most
    jobs = [job for job in site.cluster.backup_jobs() if job_exclusions.would_take(job, number, choice.node)]
    return GuestRestored(
        sid=choice.guest.sid,
        copy=choice.copy_sid,
        node=choice.node,
        storage=choice.storage,
        volume=choice.backup.volume,
        size=choice.backup.size,
        memory=choice.memory,
        tag=tag,
        user=site.copies.user,
        since=int(site.clock.now().utc / SECOND + offset.offset - offset.error) - EARLIER,  # by the node's clock
        settings=tuple(sorted(isolated(settings, tag).items())),
        live=live,
        disks=len(disk_sizes),
        unpacked=choice.unpacked,
        jobs=tuple((job.id, job.excluded) for job in jobs if job.begins < removed_at),
        stated=stated_size(site, choice.guest.sid, choice.storage) or 0,
        boot_settings=tuple(sorted((boot_settings(settings) | {BOOT_STORAGE: choice.storage}).items())),
        has_agent=choice.has_agent,
        is_shared=choice.is_shared,
    )


def _check_restore(site: Site, choice: Choice, *, live: bool) -> None:
    """Raise PreflightRefused if the chosen restore is impossible, isn't permitted, or wouldn't isolate the copy."""
    settings = choice.contents.settings
    if GuestId.of(choice.copy_sid).is_vm and (kept := kept_volumes(settings, choice.contents.saved)):
        raise refusal(
            COPY_NOT_ISOLATED,
            f"the backup of {choice.guest.sid} is not restored, because Proxmox VE would leave the original's volume "
            f"in the copy: {'; '.join(kept)}. Correct or remove that drive, and back up again",
        )
    if live and choice.backup.is_file:
        raise refusal(
            WRONG_TARGET,
            f"{choice.backup.volume} is a vzdump file, which Proxmox VE can't restore live; remove backup.restore.live",
        )
    if live and (devices := hazards(settings)):
        raise refusal(
            COPY_NOT_ISOLATED,
            f"the backup of {choice.guest.sid} has {', '.join(devices)}: a live restore would start it with them; "
            f"it is not made",
        )
    agent_privilege = AGENT_USED if choice.guest.canary or choice.terms.runs_programs(choice.guest.sid) else AGENT_ASKED
    if why := not_restorable(site, settings, choice.copy_sid, choice.storage, agent_privilege, [choice.node]):
        raise refusal(
            RESTORE_DENIED, f"the backup of {choice.guest.sid} is not restored, which says nothing about it: {why}"
        )


def _first_free_vmid(observer: Observer, backups: Backups, restore: Restore, onto: str | None, node: str) -> int | None:
    """Return the first number of the range that no guest, HA resource, replication job or volume has.

    Only the copy's storage ``onto`` must answer. Volumes that another one hides are safe too: the undo deletes none.
    """
    site = observer.site
    disk_storages = places(site, lambda storage: storage.content & HOLDS_GUESTS, node)
    elsewhere = [place for place in disk_storages if place != (onto, node)]

    def owns_volume(number: int) -> bool:
        sid = str(GuestId.vm(number))
        if onto and backups.disks(onto, sid, node):
            return True
        for storage, name in list(elsewhere):
            try:
                if backups.disks(storage, sid, name):
                    return True
            except SiteError as error:
                # a storage that doesn't answer isn't asked again for the next number
                elsewhere.remove((storage, name))
                Note(f"the volumes of storage {storage} on {name} are unknown: {error}").write_to(observer.write)
        return False

    first, last = restore.ids
    return next(vacant(site, range(first, last + 1), owns_volume), None)


def node_with_newest(site: Site, backups: Backups, sid: str, first: str) -> str:
    """Return a node that has the guest's newest backup; ``first`` if it will do.

    In a folder that isn't shared, a backup stays on the node that made it, also when the guest moves.
    """
    if backups.shared():
        return first
    storage = site.storages.defined().get(backups.block.storage)
    names = sorted((name for name in site.nodes.names if storage and storage.on(name)), key=lambda name: name != first)
    newest_time = {
        name: max((backup.taken for backup in backups.every(name) if backup.sid == sid), default=0) for name in names
    }
    return max(names, key=lambda name: newest_time[name], default=first)


def newest_backup(site: Site, backups: Backups, sid: str, node: str) -> Backup:
    """Return the guest's newest backup that the node sees.

    Raises:
        PreflightRefused: it has none.
    """
    listed = Listed()
    if same_vmid := backups.of(sid, node):
        # VMIDs are reused, so this puts only a backup of the present guest into ``newest``
        find_own(site, listed, same_vmid, node)
    if sid in listed.newest:
        return listed.newest[sid]
    if same_vmid:
        raise refusal(NO_BACKUP, f"{same_vmid[0].volume} is another guest's, and no backup of this {sid} was found")
    raise refusal(NO_BACKUP, f"there is no backup of {sid} on {backups.block.storage}; nothing can be restored")


def note_age(observer: Observer, backup: Backup, interval: float | None = None, gap: float = 0.0) -> None:
    """Write the backup's age into the journal; ``BackupLine`` explains the other arguments."""
    least, most = age(observer, backup)
    line = BackupLine(backup.sid, backup.volume, backup.taken, least, most, backup.size, backup.verification)
    replace(line, interval=interval, gap=gap).write_to(observer.write)


def _contents(observer: Observer, backups: Backups, backup: Backup, copy_sid: str, node: str) -> Contents:
    """Return the guest's configuration in the backup. Raises NotMet for a wrong key or owner.

    If the node lacks the backup's encryption key, the result is empty, and a safety check refuses the restore later.
    """
    if backup.key and not backups.key_on(observer.site.nodes[node]):
        return Contents({})
    try:
        return backups.contents(backup, node)
    except ProtocolError as error:
        if WRONG_KEY in str(error) or NOT_OWNER in str(error):
            raise restore_failed(backup.sid, copy_sid, f"{backup.volume} can't be opened: {error}") from None
        raise


def _usable_recovery_node(observer: Observer, backup: Backup, storage: str) -> str | None:
    """Return a node on which HA would recover the guest, if one sees the backup and has room for the copy."""
    site = observer.site
    state = ClusterState.of_pass(site)
    sid = backup.sid
    backup_storage = backup.volume.partition(":")[0]
    if sid not in state.running or sid not in state.guests:
        return None
    free = free_memory(once_per_pass((site.cluster, free_memory), site.memory))
    for node in recovery_nodes(observer, state, sid):
        if node not in site.nodes.names or free.get(node, 0) < state.guests[sid].memory:
            continue
        with suppress(SiteError):  # the node lacks one of the storages
            backups = site.storages.backups(backup_storage)
            if _has_space(backups.room(storage, node), backup.size) and backups.room(backup_storage, node).active:
                return node
    return None


def recovery_nodes(observer: Observer, state: ClusterState, sid: str) -> Sequence[str]:
    """Return the nodes on which HA may start that running guest if its own node fails."""
    return observer.recovery_nodes.get(sid) or state.failover(LostParts(frozenset({state.running[sid]})))[sid].nodes


def _most_free_memory(observer: Observer, nodes: Collection[str]) -> str:
    """Return the one of these nodes with the most free memory."""
    free_by_node = {name: total - used for name, (total, used) in observer.site.memory().items() if name in nodes}
    if not free_by_node:
        raise SiteError("no node says how much memory is free")
    return max(sorted(free_by_node), key=lambda name: free_by_node[name])
