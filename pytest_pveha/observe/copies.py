"""A guest that is restored from a backup beside the original: conditions of the restore, and how it is kept apart."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import NoReturn

from pytest_pveha.base.clock import READ, SECOND, Deadline, Instant
from pytest_pveha.base.errors import NotMet, PreflightRefused, SiteError
from pytest_pveha.base.passes import is_planning, once_per_pass
from pytest_pveha.handles.backup import neighbour
from pytest_pveha.handles.backup.backups import LOCKED, Backup
from pytest_pveha.handles.backup.closed_network import ClosedBridges, connected_nics, joined, leaks, port_of, unplugged
from pytest_pveha.handles.backup.isolation import (
    EMPTY_DRIVE,
    addresses,
    foreign_volumes,
    hazards,
    lost_settings,
    open_links,
    own_name,
    with_memory,
)
from pytest_pveha.handles.backup.restored_guests import TaskState
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.agent import NO_AGENT, AgentAway
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.guests.guest_devices import has_agent
from pytest_pveha.handles.network.used_servers import Cards
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, yes
from pytest_pveha.observe.changing_ports import awaited_ports, sweeps_for
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.network_ports import PortSearch
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import Offer
from pytest_pveha.terms.expectations import COPY_BOOTS, COPY_RUNS
from pytest_pveha.terms.finding import carrying, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.refusals import (
    COPY_ENDED,
    COPY_NOT_ISOLATED,
    COPY_SILENT,
    RESTORE_DENIED,
    SITE_CHANGING,
    STORAGE_FILLED,
    refusal,
)
from pytest_pveha.terms.startup import start_delay
from pytest_pveha.terms.tasks import STARTS

_REFUSED = frozenset({"lxc"})

ONE_PER_CENT = 3600.0
"""Seconds without a new line after which a VM's restore has stalled. It logs each per cent of a disk."""
UNSEEN_RESTORE = 24 * 3600.0
"""Seconds for a container's restore, which logs nothing until it ends (pve-container 6.1.10, LXC/Create.pm)."""
BOOTS = 1200.0
"""Seconds for the boot of a copy. Without other machines, its services may each wait for their own timeout."""
CHANGES = 60.0
"""Seconds allowed for changing a copy's configuration on a busy node."""
BOOT_WRITES = 100
"""Write requests from which on a system may have booted. Firmware and boot loader make only a few."""


@dataclass(frozen=True, slots=True)
class Original:
    """The guest before its copy was made."""

    node: str
    process: int
    seen: float = 0.0
    """When it had that process (epoch seconds)."""
    saved: Mapping[str, str] | None = None
    """Its configuration in the backup, if it runs at another site. Nothing else is known of it then."""

    @classmethod
    def saved_as(cls, settings: Mapping[str, str]) -> Original:
        """Return a guest of another site."""
        return cls("", 0, saved=settings)


@dataclass(frozen=True, slots=True)
class RestoredCopy:
    """A copy that is being restored, or was."""

    sid: str
    node: str
    of: Guest
    tag: str
    since: int
    original: Original
    storage: str = field(default="", kw_only=True)
    file: str = ""
    """A file whose checksum identifies the guest; empty if the inventory has none."""
    command: tuple[str, ...] = ()
    """The site's program that succeeds in the copy if its application works."""
    compared: bool = False
    """Whether a check of its own compares its units and ports with the original's."""
    offer: Offer = field(default_factory=Offer, kw_only=True)
    """What the original offered before the restore."""
    search: PortSearch | None = field(default=None, kw_only=True)
    """The scan of the original's ports, if we can't run programs in it."""
    patience: float = 0.0
    """Seconds that each of these checks waits."""
    live: bool = False
    """Whether it starts during its restore, which may still fail then."""
    ejected: tuple[str, ...] = ()
    """The CD drives that are emptied before its start, because the node lacks their images."""
    network: ClosedBridges | None = None
    """The closed network that it joins at its start. Without one, its links stay down."""
    fills_at_most: tuple[str, float] | None = None
    """Its storage, and the share of it at which the restore is stopped. Only for disks that may not fit."""
    excluded_from: tuple[str, ...] = ()
    """The backup jobs that we have told to leave it out."""
    joins_with: Mapping[str, str] = field(default_factory=dict)
    """The settings of its backup that it gets back in a closed network."""
    has_neighbour: bool = False
    """Whether it is alone in that network, with our program that tries its ports."""
    has_agent: bool = True
    """Whether an agent or a container's shell will respond in it, as far as we know."""
    saved: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    """The configuration in its backup."""
    cards: Cards = field(default_factory=dict, kw_only=True)
    """The addresses that the original had before the restore."""
    less_memory: int = field(default=0, kw_only=True)
    """The bytes that it gets instead of its original's memory, or 0."""

    @property
    def delay(self) -> int:
        """Seconds for which the next guest waits after the start of this one, if it is another site's."""
        return start_delay((self.original.saved or {}).get("startup", ""))


def original(observer: Observer, guest: Guest) -> Original:
    """Return the node and pid of a guest before its backup is restored beside it.

    While a run is only planned, the pid isn't read, and is 0. Raises SiteError, also if the guest doesn't run.
    """
    site = observer.site
    rows = site.cluster.guests()
    if guest.sid not in rows:
        raise SiteError(f"{guest.sid} is not there")
    node = rows[guest.sid].node
    seen = site.clock.now().utc / SECOND
    if is_planning() and guest.sid in _running_on(site.nodes[node]):  # one cached read for all its guests
        return Original(node, 0, seen)
    return Original(node, guest_process.pid(site.nodes[node], guest.sid), seen)


def _running_on(node: Node) -> Collection[str]:
    return once_per_pass((node.name, _running_on), lambda: node.processes().ages)


def node_of_original(observer: Observer, copy: RestoredCopy) -> str:
    """Return the node that has the original now. Somebody may have migrated it since the restore began."""
    row = observer.site.cluster.guests().get(copy.of.sid)
    return row.node if row else copy.original.node


def age(observer: Observer, backup: Backup) -> tuple[float, float]:
    """Return the least and the greatest possible age of the backup, in seconds.

    Any node's clock may have stamped the backup, and the stamp is rounded down to whole seconds.
    """
    site = observer.site
    clock = observer.site.clock
    asked: Instant = clock.now()
    offsets = once_per_pass((site.nodes, age), lambda: [node.clock_offset() for node in site.nodes])
    answered = clock.now()
    lowest_offset = min(offset.offset - offset.error for offset in offsets)
    highest_offset = max(offset.offset + offset.error for offset in offsets)
    return asked.utc / 1e9 - (backup.taken + 1 - lowest_offset), answered.utc / 1e9 - (backup.taken - highest_offset)


_NOT_ALLOWED = re.compile(r"Permission check failed|only root can set|only possible for root")
"""A restore that lacks a privilege ends so (pve-access-control, RPCEnvironment.pm; qemu-server, QemuServer.pm,
check_mapping_access; pve-container, API2/LXC.pm)."""
_AFTERMATH = re.compile(r"^TASK|^temporary volume |^unable to cleanup |successfully removed|NOT cleaned up")
"""Lines that follow the cause in a failed restore's log (qemu-server 9.2.6, restore_destroy_volumes)."""
_NO_CAUSE = re.compile(r"command '.*' failed: exit code|^live-restore failed")
"""A restore that ends so has its cause only in its log."""
_PREAMBLE = re.compile(r"^(?:restore failed|Error: error extracting archive - [^:]*): ")
_ELAPSED = re.compile(r"(?<=%\)) in .*")
"""A live restore logs a line every second, also when only this part changes (QemuServer/BlockJob.pm, monitor)."""

# --- conditions ------------------------------------------------------------------------------------------------------


RESTORE_FAILED = define(
    "restore-failed",
    "the restore of {subject} to {copy} failed",
    "Read the restore's task log, and verify the backup",
    ends_test=True,
)


def _restore_task_or_raise(observer: Observer, copy: RestoredCopy) -> TaskState | None:
    """Return the restore's task; None if it has none yet.

    If the task has failed, raise NotMet. If a lock or our token's rights caused that, raise PreflightRefused instead.
    """
    copies = observer.site.copies
    task = next(iter(copies.restores(copy.sid, copy.node, copy.since)), None)
    if task is None or task.running or task.succeeded:
        return task
    log = copies.log(task.upid, copy.node)
    # the cause is the last line before those about the cleanup
    cause = next((line for line in reversed(log) if line and not _AFTERMATH.search(line)), "")
    if LOCKED.search(f"{task.ended} {cause}"):
        raise refusal(SITE_CHANGING, f"a sync or another job has locked the backup of {copy.of.sid}: {cause[:200]}")
    if _NOT_ALLOWED.search(f"{task.ended} {cause}"):
        raise refusal(
            RESTORE_DENIED,
            f"PVE refused the restore to {copy.sid} to our API token, which says nothing about the backup: "
            f"{task.ended[:200]}: {cause[:200]}",
        )
    ended = "" if cause and _NO_CAUSE.search(task.ended) else f"{task.ended[:200]}: "
    raise restore_failed(copy.of.sid, copy.sid, ended + _PREAMBLE.sub("", cause)[:300])


def _refuse_if_full(observer: Observer, copy: RestoredCopy) -> None:
    """Raise PreflightRefused if the copy has filled its storage as far as it may, or if we can't see that."""
    if copy.fills_at_most is None:
        return
    storage, share = copy.fills_at_most
    stopped = f"the restore of {copy.of.sid} was stopped"
    try:
        usage = observer.site.storages.backups(storage).room(storage, copy.node)
    except SiteError as error:
        raise refusal(STORAGE_FILLED, f"{stopped}, because we can't see how full {storage} is: {error}") from error
    if usage.used >= share * usage.total:
        raise refusal(STORAGE_FILLED, f"{stopped}, because storage {storage} is {share:.0%} full")


def restore_failed(sid: str, copy: str, why: str) -> NotMet:
    """Return the error that ends the test of a guest whose backup can't be restored."""
    failed = RESTORE_FAILED(sid, why, copy=copy)
    return carrying(NotMet(failed.text, failed.details), failed)


@expectation(
    "restore-unfinished",
    "the restore did not end within {within:duration}",
    "Read the restore's task log, and check the speed of the backup server and the target storage",
)
def restored(copy: RestoredCopy) -> Condition:
    """The restore has ended well.

    If it has failed, waiting ends at once with NotMet; if our API token may not restore, with PreflightRefused.
    """

    def ask(observer: Observer) -> Answer:
        if (task := _restore_task_or_raise(observer, copy)) is None:
            return no(f"no restore to {copy.sid} is there on {copy.node}")
        _refuse_if_full(observer, copy)
        if task.succeeded:
            return yes(f"the restore to {copy.sid} ended {task.ended}")
        last_line = next(filter(None, reversed(observer.site.copies.log(task.upid, copy.node))), "")
        return no(f"the restore to {copy.sid} runs: {last_line[:100]}")

    # the progress mark; a live restore repeats its line every second with another elapsed time, which is no progress
    def distinct_log_lines(observer: Observer) -> list[int]:
        copies = observer.site.copies
        logs = (copies.log(task.upid, copy.node) for task in copies.restores(copy.sid, copy.node, copy.since)[:1])
        return [len({_ELAPSED.sub("", line) for line in log}) for log in logs]

    # a VM's restore logs each per cent, and a container's logs nothing until it ends
    limit = ONE_PER_CENT if GuestId.of(copy.sid).is_vm else UNSEEN_RESTORE
    return Condition(f"{copy.of.sid} is restored", ask, limit=limit, progress=distinct_log_lines)


@expectation(
    "copy-locked",
    "the restored guest was still locked after {within:duration}",
    "Read the restore's task log: a restore that ends well removes its lock",
)
def unlocked(copy: RestoredCopy) -> Condition:
    """The copy is not locked, so that it can be started."""

    def ask(observer: Observer) -> Answer:
        settings = observer.site.copies.settings(copy.sid, copy.node)
        if settings is None:
            return no(f"{copy.sid} is not there")
        lock = settings.get("lock", "")
        return no(f"{copy.sid} is locked ({lock})") if lock else yes(f"{copy.sid} is not locked")

    return Condition(f"the copy of {copy.of.sid} is not locked", ask, limit=limits.ASKING)


@expectation(COPY_RUNS, "the restored guest did not start within {within:duration}", "Read the log of its start task")
def runs(copy: RestoredCopy) -> Condition:
    """The copy's process runs."""

    def ask(observer: Observer) -> Answer:
        ages = observer.site.nodes[copy.node].processes().ages
        if copy.sid in ages:
            return yes(f"{copy.sid} runs on {copy.node}")
        if copy.live:  # a live restore starts the copy, so its failure ends the wait
            _restore_task_or_raise(observer, copy)
        _refuse_if_ended(observer, copy)
        return no(f"no process of {copy.sid} on {copy.node}")

    return Condition(f"the copy of {copy.of.sid} runs", ask, limit=2 * progress.STALLED, progress=progress.migrations)


def stopped(copy: RestoredCopy) -> Condition:
    """The copy has no process."""

    def ask(observer: Observer) -> Answer:
        if copy.sid in observer.site.nodes[copy.node].processes().ages:
            return no(f"{copy.sid} still runs on {copy.node}")
        return yes(f"no process of {copy.sid} on {copy.node}")

    return Condition(f"the copy of {copy.of.sid} has stopped", ask, limit=progress.STALLED)


def _refuse_if_ended(observer: Observer, copy: RestoredCopy) -> None:
    """Raise PreflightRefused if a container that has lost settings in its restore has ended, or failed to start."""
    if not GuestId.of(copy.sid).is_container or not (lost := differences(observer, copy)):
        return
    site = observer.site
    starts = [task for task in site.cluster.guest_tasks(copy.sid, copy.node, copy.since) if task.type in STARTS]
    was_started = bool(starts) and all(task.took is not None for task in starts)
    if was_started and copy.sid not in site.nodes[copy.node].processes().ages:
        ended = COPY_ENDED(copy.of.sid, settings=lost)
        raise carrying(PreflightRefused(ended.text), ended)


def differences(observer: Observer, copy: RestoredCopy) -> list[str]:
    """Return the settings of the backup that the copy lacks, although we didn't intend that."""
    return lost_settings(copy.saved, settings_of(observer, copy)) if copy.saved else []


def started(copy: RestoredCopy, upid: str) -> Condition:
    """The copy's process runs. The wait ends early if the start task ``upid`` fails."""
    running = runs(copy)

    def ask(observer: Observer) -> Answer:
        answer = running.ask(observer)
        if answer.verdict == "no":
            for line in observer.site.copies.log(upid, copy.node):
                # ``runs`` refuses the test of a copy that lacks settings, once the task has ended
                if line.startswith("TASK ERROR: ") and not differences(observer, copy):
                    return never(line.removeprefix("TASK ERROR: "))
        return answer

    return replace(running, ask=ask)


@expectation(
    COPY_BOOTS,
    "the restored guest did not boot within {within:duration}",
    "Check that the backup has the boot disk, and that the guest runs the QEMU guest agent",
)
def answers_inside(copy: RestoredCopy) -> Condition:
    """The copy's agent answers, or a container's shell. A VM without an agent answers in its closed network."""
    name = f"the copy of {copy.of.sid} responds inside"
    if copy.has_neighbour and not copy.has_agent:
        return _answers_in_network(name, copy)

    def ask(observer: Observer) -> Answer:
        try:
            observer.site.inside(copy.sid, copy.node).ping()
        except AgentAway as away:
            if copy.live:  # a live restore may still fail during the boot, which ends the wait
                _restore_task_or_raise(observer, copy)
            _refuse_if_ended(observer, copy)
            if not copy.has_agent:
                return cant_tell(f"{copy.sid} has no guest agent, and its links are down")
            return cant_tell(str(away)) if NO_AGENT in str(away) else no(f"{copy.sid} doesn't respond: {away.reason}")
        return yes(f"{copy.sid} responds inside")

    return Condition(name, ask, limit=BOOTS if copy.has_agent else limits.ASKING)


def _answers_in_network(name: str, copy: RestoredCopy) -> Condition:
    """The copy's system answers. If it stays silent, the test is refused: we may only have missed its address."""
    patience: Deadline | None = None

    def ask(observer: Observer) -> Answer:
        nonlocal patience
        patience = patience or observer.site.clock.deadline(copy.patience)
        heard = heard_from(observer, copy, copy.offer.ports)
        if heard.shows_system:
            return yes(f"{copy.sid} responds at {', '.join(heard.addresses)} in its closed network")
        if patience.expired():
            _refuse_silent(copy)
        return cant_tell(f"{copy.sid} doesn't respond in its closed network")

    return Condition(name, ask, limit=copy.patience + limits.ASKING)


def _refuse_silent(copy: RestoredCopy) -> NoReturn:
    silence = COPY_SILENT(copy.of.sid, had_probe=copy.of.on_network)
    raise carrying(PreflightRefused(silence.text), silence)


def heard_from(observer: Observer, copy: RestoredCopy, wanted: Collection[int]) -> neighbour.Heard:
    """Return what a copy answers in its own closed network. All ports of an offer from the network are wanted."""
    assert copy.has_neighbour
    assert copy.network is not None
    node = observer.site.nodes[copy.node]
    deadline = observer.site.clock.deadline(READ)
    offer = copy.offer
    if offer.from_network:
        return neighbour.heard(node, copy.network, awaited_ports(offer), deadline, swept=sweeps_for(offer))
    return neighbour.heard(node, copy.network, wanted, deadline, offer.held_by_systemd)


def with_found_ports(observer: Observer, copy: RestoredCopy) -> RestoredCopy:
    """Return the copy with the offer of its finished search, and tell its neighbour the original's addresses."""
    search = copy.search
    assert search is not None
    assert copy.network is not None
    leases = {} if copy.cards else {port_of(copy.sid, nic): address for nic, address in search.leases.items()}
    with observer.tolerating(f"the copy may get other addresses than {copy.of.sid}", SiteError):
        node = observer.site.nodes[copy.node]
        neighbour.expect(node, copy.network, search.addresses, leases, observer.site.clock.deadline(READ))
    return replace(copy, offer=search.offer, search=None)


def can_respond(sid: str, settings: Mapping[str, str]) -> bool:
    """Return whether anything reaches an isolated copy of the guest with this configuration."""
    return GuestId.of(sid).is_container or has_agent(settings)


def comes_up(copy: RestoredCopy) -> Condition:
    """The copy of another site's guest responds inside. Of a VM without an agent, only the process can be seen."""
    if not can_respond(copy.sid, copy.original.saved or {}):
        return runs(copy)
    inside = answers_inside(copy)

    def ask(observer: Observer) -> Answer:
        answer = inside.ask(observer)
        if answer.verdict == "no" and _works_without_agent(observer, copy):
            return cant_tell(
                f"{copy.sid} writes to its disks, but no agent responds; at the first site, install the QEMU guest "
                f"agent in {copy.of.sid}, or switch it off in the VM's options"
            )
        return answer

    return replace(inside, ask=ask)


def _works_without_agent(observer: Observer, copy: RestoredCopy) -> bool:
    """Return whether a system seems to run in a VM whose agent is overdue. No original shows whether it has one."""
    if not GuestId.of(copy.sid).is_vm:
        return False
    counts = observer.site.cluster.vm_counts(copy.node).get(copy.sid)
    return counts is not None and counts.age > BOOTS / 2 and counts.writes >= BOOT_WRITES


# --- kept apart ------------------------------------------------------------------------------------------------------


def keep_apart(observer: Observer, copy: RestoredCopy) -> None:
    """Isolate the copy before its start: remove risky settings, empty CD drives, and join the closed network if any.

    Raises:
        PreflightRefused: the copy could still disturb other machines, so it must not be started.
    """
    site = observer.site
    deadline = observer.site.clock.deadline
    settings = settings_of(observer, copy)
    if risky_keys := hazards(settings):
        if irremovable := [key for key in risky_keys if key.partition(".")[0] in _REFUSED]:
            raise refusal(
                COPY_NOT_ISOLATED,
                f"{copy.sid} has {', '.join(irremovable)}, which no tool takes away; it is not started",
            )
        site.copies.drop(copy.sid, site.nodes[copy.node], tuple(risky_keys), deadline(READ))
        settings = settings_of(observer, copy)
    changes = dict.fromkeys(copy.ejected, EMPTY_DRIVE) | own_name(copy.saved)
    if copy.less_memory:
        changes |= with_memory(settings, copy.less_memory)
    if copy.network is not None:
        changes |= joined(copy.joins_with, copy.network)
    if changes:
        site.copies.change(copy.sid, site.nodes[copy.node], changes, deadline(CHANGES))
        settings = settings_of(observer, copy)
    if trouble := reaches(observer, copy, settings):
        raise refusal(
            COPY_NOT_ISOLATED, f"{copy.sid} is not started, for it would not be kept apart: {'; '.join(trouble)}"
        )


@expectation(
    "copy-unplugged",
    "the restored guest's NICs were not on the closed bridges after {within:duration}",
    "Read the log of its start task, and find out what else changes the node's bridges",
)
def plugged_in(copy: RestoredCopy) -> Condition:
    """The node's kernel shows each connected NIC of the running copy on a closed bridge."""

    def ask(observer: Observer) -> Answer:
        assert copy.network is not None
        nics = connected_nics(copy.joins_with)
        if missing := unplugged(observer.site.nodes[copy.node], copy.sid, nics, copy.network):
            return no(f"{', '.join(missing)} of {copy.sid} is on no closed bridge")
        return yes(f"each connected NIC of {copy.sid} is on a closed bridge")

    return Condition(f"the copy of {copy.of.sid} is in the closed network", ask, limit=CHANGES)


def reaches(observer: Observer, copy: RestoredCopy, settings: Mapping[str, str]) -> list[str]:
    """Return each way in which the restored copy could disturb its original or other machines; empty if none."""
    site = observer.site
    if (original_settings := copy.original.saved) is None:
        original_settings = site.copies.settings(copy.of.sid, node_of_original(observer, copy)) or {}
    reasons = []
    if copy.network is not None and copy.network.node == copy.node:
        reasons += leaks(site.nodes[copy.node], copy.network)
        closed_nics = [
            key for key, nic in connected_nics(settings).items() if nic["bridge"] in copy.network.names.values()
        ]
        settings = {key: value for key, value in settings.items() if key not in closed_nics}  # those may be up
    reasons += [f"{card} is up" for card in open_links(settings)]
    reasons += [f"{key} is set" for key in hazards(settings)]
    reasons += [
        f"{key} ({volume}) isn't its own volume" for key, volume in _foreign_drives(observer, copy, settings).items()
    ]
    if settings.get("onboot", "0") != "0":
        reasons.append(f"it starts at boot ({settings['onboot']})")
    reasons += [
        f"the address {mac} is the original's" for mac in sorted(addresses(settings) & addresses(original_settings))
    ]
    if not has_tag(settings, copy.tag):
        reasons.append(f"our tag is not on it ({settings.get('tags', 'none')})")
    if "smbios1" in settings and settings["smbios1"] == original_settings.get("smbios1"):
        reasons.append("its UUID is the original's")
    if copy.sid in site.cluster.ha_rules().resources:
        reasons.append("HA manages it")
    return reasons


def _foreign_drives(observer: Observer, copy: RestoredCopy, settings: Mapping[str, str]) -> dict[str, str]:
    """Return key and volume of the drives that don't belong to the copy.

    Some storage plugins name volumes in their own way, so the storage has the last word.
    """
    site = observer.site
    drives = foreign_volumes(settings, copy.sid)
    if not drives or site.backups is None or not copy.storage:
        return drives
    own_volumes = site.backups.disks(copy.storage, copy.sid, copy.node)
    return {key: volume for key, volume in drives.items() if volume not in own_volumes}


def has_tag(settings: Mapping[str, str], tag: str) -> bool:
    return tag in re.split(r"[;, ]", settings.get("tags", ""))


def settings_of(observer: Observer, copy: RestoredCopy) -> dict[str, str]:
    """Return the copy's configuration."""
    settings = observer.site.copies.settings(copy.sid, copy.node)
    if settings is None:
        raise SiteError(f"{copy.sid} is not there on {copy.node}")
    return settings
