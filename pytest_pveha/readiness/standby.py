"""Checks of a standby for one tier: its backups arrive, and its guests could all run here at once."""

from collections.abc import Collection, Iterator, Mapping
from itertools import chain, pairwise

from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.handles.backup.isolation import configured_memory, ties
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import LVM, Defined
from pytest_pveha.inventory.standby import SCENARIO
from pytest_pveha.inventory.workload import Objectives
from pytest_pveha.observe.answer import Answer, unless, wrong, yes
from pytest_pveha.observe.copies import can_respond
from pytest_pveha.observe.failover.memory import Unplaced, free_memory, never_placed, unplaced
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.standby import LACKING, Takeover
from pytest_pveha.readiness.check import Check
from pytest_pveha.terms.backup_gaps import RPO_UNPROVEN, WEEK
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.sizes import gib

SYNC_STOPPED = define(
    "standby-sync-stopped",
    "the sync to storage {subject} has stopped: its newest backup is {age:duration} old, and the RPO is {rpo:duration}",
    "Read the log of the sync job on the standby's backup server. If that job works, the first site makes no backups",
)
TOO_OLD = define(
    "standby-backup-old",
    "the newest usable backup of {subject} on the standby is {age:duration} old, and its RPO is {rpo:duration}",
    "Check that the first site backs it up, and that the sync job's filter includes it. If it was retired, remove it "
    "from `standby.guests`",
)
STOPPED = define(
    "standby-backups-stopped",
    "the backups of {subject} seem to have stopped: the newest is {age:duration} old",
    "Check its backup job at the first site, and the sync job, before it misses its RPO",
    "warning",
)
GAP = define(
    "standby-backup-gap",
    "in the last week, two backups of {subject} were {gap:duration} apart, and its RPO is {rpo:duration}",
    "Look for a backup or sync that failed then, or for days that the job's schedule leaves out",
    "warning",
)
DAMAGED = define(
    "standby-backup-damaged",
    "the newest backup of {subject} failed its verification, so an older one counts",
    "Check the disks of both backup servers, and make a new backup of {subject}",
    "warning",
)
UNLISTED = define(
    "standby-guests-unlisted",
    "backups of {guests} arrive on the standby, and no drill takes them over",
    "Add them to `standby.guests`, or to `standby.left_out`",
    "warning",
)
BOOT_UNSEEN = define(
    "standby-boot-unseen",
    "{subject} has no QEMU guest agent, so a drill only sees its process start",
    "Install the agent in it at the first site, and switch it on in the VM's options",
    "warning",
)
DISK_LEFT_OUT = define(
    "standby-disk-left-out",
    "the backup of {subject} leaves out {disks}, so the standby doesn't have that data",
    "Set `backup=1` on the disk at the first site. A container's mount points are left out by default, and folders of "
    "the node always",
    "warning",
)
TIED = define(
    "standby-guest-tied",
    "{subject} uses something of its node at the first site ({keys}), and no drill starts it with that",
    "Write into the runbook what it gets on the standby instead",
    "warning",
)
IMAGE_LEFT_OUT = define(
    "standby-image-left-out",
    "the standby lacks {images}, so drill and runbook start {subject} with an empty CD drive",
    "Eject the image at the first site. If the guest needs it, copy it to the standby",
    "warning",
)
OTHER_NAME = define(
    "standby-other-name",
    "the newest backup of {subject} is of a guest named {name}, so the first site may have reused its VMID",
    "If it is the guest that you mean, write that name into `standby.guests`. Otherwise list the right guest there",
    "warning",
)
NO_MEMORY = define(
    "standby-too-little-memory",
    "the standby has too little memory to run tier {subject} at once",
    "Add memory, or take over fewer guests. The standby's own guests count as long as they run",
)
TIGHT = define(
    "standby-memory-tight",
    "tier {subject} fits into the standby's memory only if its guests don't use all of theirs",
    "Add memory, or decide in the runbook which guests get less",
    "warning",
)
NO_SPACE = define(
    "standby-too-little-space",
    "storage {storage} has too little space for all guests of tier {subject}",
    "Add space, or name a larger storage in `backup.restore.storage`",
)
_THIN = "Add space. If the guests' disks are mostly empty, give the large ones a `data_size` in `backup.restore.guests`"


def checks_of(site: Site, objectives: Objectives, tier: str, without: Collection[str] = ()) -> list[Check]:
    """Return the checks of that tier. They share one look at the site, which the first of them takes."""
    takeover = Takeover(site)
    return [*checks_of_backups(takeover, objectives, tier), *checks_of_room(takeover, objectives, tier, without)]


def checks_of_backups(takeover: Takeover, objectives: Objectives, tier: str) -> list[Check]:
    """Return the checks that the tier's backups arrive, and that the standby has what each guest needs."""
    asked = _Tier(takeover, objectives, tier)
    return [
        Check.of(TOO_OLD, "Backups arrive", f"Tier {tier} now has backups no older than its RPO", asked.arrives),
        Check.of(LACKING, "Guests can start", f"The standby can restore and start tier {tier}", asked.can_start),
    ]


def checks_of_room(takeover: Takeover, objectives: Objectives, tier: str, without: Collection[str] = ()) -> list[Check]:
    """Return the checks that calculate whether the tier fits beside the guests before it, apart from ``without``."""
    asked = _Tier(takeover, objectives, tier, without)
    return [
        Check.of(NO_MEMORY, "Standby's memory", f"The standby has the memory for tier {tier}", asked.has_memory),
        Check.of(NO_SPACE, "Standby's space", f"The standby has the disk space for tier {tier}", asked.has_space),
    ]


class _Tier:
    """The questions about one tier's takeover. Each public method is the ``ask`` of a check."""

    def __init__(self, takeover: Takeover, objectives: Objectives, name: str, without: Collection[str] = ()) -> None:
        """Note the tier's guests, its RPO, and all guests that start no later than it, except those in ``without``."""
        self._takeover = takeover
        self._name = name
        self._sids = takeover.block.of_tier(name)
        promised = objectives.tier(name, SCENARIO)
        self._rpo = promised.rpo
        ranks = takeover.block.ranks(objectives)
        last = max(ranks[sid] for sid in self._sids)
        self._running_by_then = [sid for sid, rank in ranks.items() if rank <= last and sid not in without]
        """The guests that run when the last one of this tier does."""

    # --- the backups

    def arrives(self, _: Observer) -> Answer:
        """Each guest has a backup within its RPO. If all backups on a storage are too old, its sync is blamed."""
        takeover = self._takeover
        findings: list[Finding] = []
        for storage in dict.fromkeys(takeover.source(sid) for sid in self._sids):
            on_storage = [sid for sid in takeover.block.guests if takeover.source(sid) == storage]
            age_of_newest = self._age_of_newest(on_storage)
            if len(on_storage) > 1 and age_of_newest is not None and age_of_newest > self._rpo:
                findings.append(SYNC_STOPPED(storage.name, age=round(age_of_newest), rpo=self._rpo))
            else:
                for sid in self._sids:
                    if sid in on_storage:
                        findings += self._of_backups(sid)
            findings += self._unlisted(storage)
        return unless(findings, yes(f"{counted(len(self._sids), 'guest')}, each with a recent backup"))

    def _age_of_newest(self, sids: Collection[str]) -> float | None:
        """Return the age of the newest backup of any of these guests, damaged or not; None if they have none."""
        backups = []
        for sid in sids:
            saved = self._takeover.saved(sid)
            backups += [*saved.damaged, *saved.usable]
        return min((self._takeover.age(backup) for backup in backups), default=None)

    def _of_backups(self, sid: str) -> Iterator[Finding]:
        """Yield what is wrong with the age of the guest's newest backup, and with the gaps between its backups."""
        saved = self._takeover.saved(sid)
        if not saved.usable:
            if saved.obstacle:
                yield saved.obstacle
            return
        if saved.damaged:
            yield DAMAGED(sid, saved.damaged[0].volume)
        ages = [self._takeover.age(backup) for backup in saved.usable]
        age_of_newest = ages[0]
        longest_recent_gap = max((older - newer for newer, older in pairwise(ages) if newer < WEEK), default=0.0)
        if age_of_newest > self._rpo:
            yield TOO_OLD(sid, age=round(age_of_newest), rpo=self._rpo)
        elif longest_recent_gap and age_of_newest > 2 * longest_recent_gap:
            yield STOPPED(sid, age=round(age_of_newest))
        # the most time between two regular backups, and the longest gap that pruning can't explain
        interval, gap = self._takeover.gaps(sid)
        if gap > self._rpo:
            yield GAP(sid, gap=round(gap), rpo=self._rpo)
        elif age_of_newest <= self._rpo and (interval is None or interval > self._rpo):
            yield RPO_UNPROVEN(sid, rpo=self._rpo)

    def _unlisted(self, storage: Defined) -> list[Finding]:
        """Return a warning if the storage got backups in the last week of guests that the inventory doesn't name."""
        takeover = self._takeover
        try:
            backups = takeover.site.storages.backups_on(storage, takeover.readers(storage), ())
        except Unreachable:  # pveproxy gives up on a large datastore, and this is only a warning
            return []
        known = {*takeover.block.guests, *takeover.block.left_out, *takeover.site.cluster.guests()}
        unlisted = {backup.sid for backup in backups if takeover.age(backup) < WEEK} - known
        return [UNLISTED(guests=sorted(unlisted))] if unlisted else []

    def can_start(self, _: Observer) -> Answer:
        found = [finding for sid in self._sids for finding in self._of_start(sid)]
        return unless(found, yes("the standby can read each backup, and has each guest's bridges and CPU type"))

    def _of_start(self, sid: str) -> Iterator[Finding]:
        """Yield why the guest can't start on the standby, or else what it would lack there."""
        if obstacle := self._takeover.obstacle(sid):
            yield obstacle
            return
        contents = self._takeover.saved(sid).contents
        settings = contents.settings
        name = self._takeover.block.guests[sid].name
        if name and contents.name and name != contents.name:
            yield OTHER_NAME(sid, name=contents.name)
        if not can_respond(sid, settings):
            yield BOOT_UNSEEN(sid)
        if disks := [drive.key for drive in hardware(settings).drives if not (drive.backed_up or drive.medium)]:
            yield DISK_LEFT_OUT(sid, disks=disks)
        if keys := ties(settings):
            yield TIED(sid, keys=keys)
        if images := self._takeover.missing_images(sid, self._takeover.nodes_for(sid)[0]):
            yield IMAGE_LEFT_OUT(sid, images=sorted(images.values()))

    # --- room for all at once

    def _places(self) -> dict[str, list[str]]:
        """Return the possible nodes of each guest up to this tier. Another check reports those that can't start."""
        takeover = self._takeover
        return {sid: takeover.nodes_for(sid) for sid in self._running_by_then if not takeover.obstacle(sid)}

    def _figures(self, needed: Mapping[str, int], free: int) -> str:
        return f"it and the guests before it need {gib(sum(needed.values()))}, and {gib(free)} are free"

    def has_memory(self, _: Observer) -> Answer:
        """The guests must fit with the least memory that they need, and should fit with all that they may use."""
        places = self._places()
        usable_nodes = set(chain(*places.values()))
        memory = {node: figures for node, figures in self._takeover.site.memory().items() if node in usable_nodes}
        free = {node: total - used for node, (total, used) in memory.items()}
        configured = {}
        least = {}
        for sid in places:
            settings = self._takeover.saved(sid).contents.settings
            configured[sid] = configured_memory(settings)
            if GuestId.of(sid).is_vm:  # a container's memory is only a limit
                least[sid] = hardware(settings).balloon or configured[sid]

        figures = self._figures(configured, sum(free.values()))
        if without_room := _surely_without_room(least, free, places):
            sids = ", ".join(guest.sid for guest in without_room)
            return wrong(NO_MEMORY(self._name, f"{figures}; no node has room for {sids}"))
        if unplaced(configured, free_memory(memory), places):
            return wrong(TIGHT(self._name, figures))
        return yes(figures)

    def has_space(self, _: Observer) -> Answer:
        """The guests' disks must fit on the target storage. If that depends on thin provisioning, we can't tell."""
        takeover = self._takeover
        nodes_by_guest = self._places()
        storage = takeover.storage(takeover.onto)
        nodes = sorted(set(chain(*nodes_by_guest.values())))
        allowed: dict[str, list[str]] | None = nodes_by_guest
        if storage.shared:  # all nodes show the same space, and every guest can use it
            nodes = nodes[:1]
            allowed = None
        free = {node: takeover.free_space(node) for node in nodes}
        needed = {sid: takeover.size(sid) for sid in nodes_by_guest}
        figures = self._figures(needed, sum(free.values()))
        if not unplaced(needed, free, allowed):
            return yes(figures)
        if inactive := [node for node in free if not takeover.usage(node).active]:
            raise SiteError(f"storage {storage.name} isn't active on {', '.join(inactive)}; see `pvesm status` there")
        # only a lack of the space that the storage reserves is certain
        if _surely_without_room(self._reserved(storage, needed), free, allowed):
            return wrong(NO_SPACE(self._name, figures, storage=storage.name))
        headline = f"tier {self._name} fits on storage {storage.name} only if thin provisioning saves enough"
        return wrong(NO_SPACE.unknown(headline, self._name, figures).advising(_THIN))

    def _reserved(self, storage: Defined, sizes: Mapping[str, int]) -> Mapping[str, int]:
        """Return the sizes of those guests whose whole disks the storage reserves.

        LVM does so for all. ZFS does so for VMs, unless the storage is sparse (pve-storage 9.1.7, ZFSPoolPlugin.pm).
        """
        if storage.type == LVM:
            return sizes
        if storage.replicable:  # it is on ZFS
            settings = self._takeover.site.storages.backups(storage.name).storage()
            if settings.get("sparse", "0") == "0":
                return {sid: size for sid, size in sizes.items() if GuestId.of(sid).is_vm}
        return {}


def _surely_without_room(
    sizes: Mapping[str, int], room: Mapping[str, int], allowed: Mapping[str, list[str]] | None
) -> list[Unplaced]:
    """Return the guests that a placement leaves without room, but only if no placement could have room for all.

    ``sizes`` has each guest's bytes, ``room`` each node's free bytes, and ``allowed`` each guest's nodes.
    """
    # a guest can't use the leftovers of two nodes, so counting whole slots can already prove a lack
    for size in set(sizes.values()) - {0}:
        guests_this_large = sum(other >= size for other in sizes.values())
        slots_this_large = sum(max(0, free) // size for free in room.values())
        if guests_this_large > slots_this_large:
            return unplaced(sizes, room, allowed)
    return never_placed(sizes, room, allowed)
