"""What colleagues and defects do to a site between two commands. All of this runs in the site's process.

A change is a generator: it does its work, yields, and undoes it. It gets one of the guests with a promised RTO.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from pathlib import Path
from typing import Any
from unittest.mock import patch

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import GIB
from pytest_pveha.sim.world.configs import config_of, new_uuid, rewrite
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.pbs import DAY
from pytest_pveha.sim.world.rules import NODE
from pytest_pveha.sim.world.world import World
from tests.proof.generated.histories.sites import SITES, WITHOUT_HA
from tests.support.lasting_site import SITE, skip_days, wait

UPDATES = "updates-of-{node}"
"""This file in the site's folder has a line for each update of the node."""
_OTHER_HARDWARE = {"vm": ("machine", "q35"), "ct": ("features", "fuse=1")}
_RESTORE = "suites/backup/test_restore.py::test_restored_beside_itself"
_SETTLES = 600
"""Seconds within which HA has done all that a change calls for."""


class Sort(Enum):
    HARMLESS = auto()
    """A complete record must stay complete."""
    NEWS = auto()
    """The site stays healthy, but may need new proofs."""
    DEFECT = auto()
    """A check can read it."""
    HIDDEN = auto()
    """A defect that no check can read. The record may overlook only these, and only until a run has met them."""


@dataclass(frozen=True)
class Change:
    sort: Sort
    sites: tuple[str, ...]
    part: str
    """What it changes. Two changes of the same part are never in force together."""
    in_force: Callable[[World, Guest], AbstractContextManager[None]]
    spares_failover: bool = False
    """Whether proven nodes and guests must stay proven."""


CHANGES: dict[str, Change] = {}
_undos: dict[str, ExitStack] = {}


def change(
    sort: Sort, part: str, sites: tuple[str, ...] = tuple(SITES), *, spares_failover: bool = False
) -> Callable[[Callable], None]:
    def register(function: Callable) -> None:
        CHANGES[function.__name__] = Change(sort, sites, part, contextmanager(function), spares_failover)

    return register


def begin(world: World, name: str, guest: str) -> None:
    _undos[name] = ExitStack()
    with as_actor(world, name):
        _undos[name].enter_context(CHANGES[name].in_force(world, world.guest_of(guest)))
    wait(world, _SETTLES)


def end(world: World, name: str) -> None:
    with as_actor(world, name):
        _undos.pop(name).close()
    wait(world, _SETTLES)


def prepare(world: World) -> None:
    """Let the nodes take updates. HA fences pve2 later than the others, so that the nodes' times differ."""
    take_updates(world)
    world.points.replace("may_be_fenced", _fencing_after(world, 150, ["pve2"]))


def take_updates(world: World) -> None:
    """Let each update of a node bring the next patch level of pve-manager."""

    def version(first: str, node: Node) -> str:
        release, _, patch_level = first.rpartition(".")
        return f"{release}.{int(patch_level) + updates_of(node)}"

    for node in world.nodes:
        Path(UPDATES.format(node=node)).touch()
    world.points.replace("node_version", version)


def updates_of(node: Node) -> int:
    return len(Path(UPDATES.format(node=node.name)).read_text().splitlines())


def _tell_update(world: World, part: str) -> None:
    for node in world.nodes:
        world.witness.write("software_is", {"node": node, "part": part, "version": str(world.timeline.now)})


def upgrade(world: World) -> None:
    """Update all nodes without this tool."""
    for node in world.nodes.values():
        with Path(UPDATES.format(node=node.name)).open("a") as file:
            file.write("\n")
        world.version_of(node)


def pass_days(world: World, days: int) -> None:
    """Let days pass, with a backup in the last night."""
    skip_days(world, days)
    back_up(world)


def reuse_number(world: World, sid: str) -> str:
    """Let another VM have that number, with the same hardware and on the same node. Return that node."""
    guest = world.guest_of(sid)
    node = world.nodes[guest.config_node]
    with as_actor(world, "reuse_number"):
        for task in ("qmdestroy", "qmcreate"):
            world.close_task(world.open_task(node, task, str(guest.vmid), "root@pam"), "OK")
        rewrite(world, guest, {"smbios1": f"uuid={new_uuid(world)}"}, ())
        world.truth("number_reused", {"vmid": guest.vmid})
    back_up(world)
    wait(world, _SETTLES)
    return node.name


def let_token_expire(world: World, days: int) -> None:
    expiry = int(world.utc()) + days * DAY
    world.points.replace("token_expires", lambda earlier: expiry)


def back_up(world: World) -> None:
    for guest in world.guests.values() if world.pbs.answering else ():
        world.pbs.add(guest, config_of(world, guest), int(world.utc()) - 60)


@contextmanager
def as_actor(world: World, name: str) -> Iterator[None]:
    with patch.object(world.points, "defect", name):
        yield
        world.witness.look()


@contextmanager
def answered(world: World, point: str, function: Callable[..., Any]) -> Iterator[None]:
    is_in_force = True
    world.points.replace(point, lambda own, *given: function(own, *given) if is_in_force else own)
    yield
    is_in_force = False


@contextmanager
def _configured(world: World, guest: Guest, key: str, value: str) -> Iterator[None]:
    old = config_of(world, guest).get(key)
    rewrite(world, guest, {key: value}, ())
    yield
    rewrite(world, guest, {} if old is None else {key: old}, [key])


@contextmanager
def _promised_rto(rto: str) -> Iterator[None]:
    def swap(new: str) -> str:
        inventory = json.loads(Path(SITE).read_text())
        tier = inventory["objectives"]["tiers"]["gold"]
        old = tier["rto"]
        tier["rto"] = new
        Path(SITE).write_text(json.dumps(inventory, indent=1))
        return old

    old = swap(rto)
    yield
    swap(old)


@contextmanager
def _in_inventory(key: str, value: object, *path: str) -> Iterator[None]:
    """Add a key to the inventory's block at that path."""

    def edit(apply: Callable[[dict[str, Any]], object]) -> None:
        inventory = block = json.loads(Path(SITE).read_text())
        for name in path:
            block = block[name]
        apply(block)
        Path(SITE).write_text(json.dumps(inventory, indent=1))

    edit(lambda block: block.update({key: value}))
    yield
    edit(lambda block: block.pop(key))


def _waived_restore(world: World, sid: str, days: int) -> AbstractContextManager[None]:
    expires = datetime.fromtimestamp(world.utc(), UTC).date() + timedelta(days=days)
    waiver = {"test": f"{_RESTORE}[{sid}]", "reason": "no room", "owner": "Operations", "expires": str(expires)}
    return _in_inventory("waivers", [waiver])


@contextmanager
def updated(world: World, package: str) -> Iterator[None]:
    """Update the package on all nodes, and at the end once more: that version has the correction."""

    def update() -> None:
        world.points.replace("package_versions", lambda old, node: old | {package: f"{old[package]}+1"})
        _tell_update(world, package)

    update()
    yield
    update()


def _other_hardware(world: World, guest: Guest) -> AbstractContextManager[None]:
    return _configured(world, guest, *_OTHER_HARDWARE[guest.kind])


def _fencing_after(world: World, seconds: float, nodes: list[str]) -> Callable[[bool, Node], bool]:
    lost: dict[str, int] = {}
    world.points.on("power_lost", lambda node: lost.update({node.name: world.timeline.now}))

    def may_be_fenced(usually: bool, node: Node) -> bool:
        if node.name not in nodes or node.name not in lost:
            return usually
        return usually and world.timeline.now - lost[node.name] >= seconds * SECOND

    return may_be_fenced


def _other_nodes(world: World, guest: Guest) -> list[Node]:
    return [node for node in world.nodes.values() if node.name != guest.config_node]


# harmless changes


@change(Sort.HARMLESS, "notes")
def notes_are_edited(world, guest):
    world.pmxcfs.store.options["description"] = "Call Anna first."
    with _configured(world, guest, "description", "the shop"):
        yield
    del world.pmxcfs.store.options["description"]


@change(Sort.HARMLESS, "notes")
def guest_gets_a_tag_and_a_snapshot(world, guest):
    with _configured(world, guest, "tags", "shop"), _configured(world, guest, "parent", "before-update"):
        yield


@change(Sort.HARMLESS, "rto")
def rto_is_relaxed(world, guest):
    with _promised_rto("9 min"):
        yield


@change(Sort.HARMLESS, "other guest")
def other_guest_grows(world, guest):
    with _configured(world, world.guest_of(WITHOUT_HA), "cores", "4"):
        yield


@change(Sort.HARMLESS, "budget")
def restores_get_a_budget(world, guest):
    with _in_inventory("budget", "1 min", "backup", "restore"):
        yield


@change(Sort.HARMLESS, "waivers")
def expired_waiver_is_left(world, guest):
    with _waived_restore(world, guest.sid, days=-30):
        yield


@change(Sort.HARMLESS, "waivers")
def restore_of_the_container_is_waived(world, guest):
    with _waived_restore(world, "ct:102", days=25):
        yield


def start_backup(world: World, sid: str) -> None:
    """Lock the guest for a backup of five minutes."""
    guest = world.guest_of(sid)
    task = world.open_task(world.nodes[guest.config_node], "vzdump", "", "root@pam")
    guest.lock = "backup"

    def finish() -> None:
        guest.lock = ""
        world.close_task(task, "OK")

    world.timeline.after(300, finish, "the backup ends")


# news


@change(Sort.NEWS, "other guest")
def guest_joins_ha(world, guest):
    world.pmxcfs.store.resources[WITHOUT_HA] = {"sid": WITHOUT_HA, "state": "started", "type": "vm"}
    yield
    del world.pmxcfs.store.resources[WITHOUT_HA]


@change(Sort.NEWS, "place", ("office", "pair"))
def guest_moves(world, guest):
    home = guest.config_node
    world.crm_command(home, f"relocate {guest.sid} {_other_nodes(world, guest)[-1].name}")
    yield
    world.crm_command(home, f"relocate {guest.sid} {home}")


@change(Sort.NEWS, "network")
def guest_gets_a_vlan(world, guest):
    with _configured(world, guest, "net0", config_of(world, guest)["net0"] + ",tag=30"):
        yield


@change(Sort.NEWS, "hardware")
def guest_gets_other_hardware(world, guest):
    with _other_hardware(world, guest):
        back_up(world)
        yield
    back_up(world)


@change(Sort.NEWS, "packages", spares_failover=True)
def sshd_is_updated(world, guest):
    with updated(world, "openssh-server"):
        yield


@change(Sort.NEWS, "packages")
def corosync_is_updated(world, guest):
    with updated(world, "corosync"):
        yield


# regressions that updates have had. No check can read them, so the update must reopen the proofs that they break


@change(Sort.DEFECT, "packages")
def new_firmware_boots_no_vm(world, guest):
    homes = {other.vmid: other.config_node for other in world.guests.values()}

    def start_error(usually, other, node):
        return "the VM doesn't boot" if other.kind == "vm" and node.name != homes.get(other.vmid) else usually

    with updated(world, "pve-edk2-firmware"), answered(world, "start_error", start_error):
        yield


@change(Sort.DEFECT, "packages")
def update_breaks_restores(world, guest):
    with updated(world, "pve-container"), answered(world, "restore_error", lambda *_: "the archive can't be read"):
        yield


@change(Sort.DEFECT, "packages")
def update_breaks_backups(world, guest):
    """The old backups stay readable, so only the backup of a test guest fails."""
    with updated(world, "pve-container"), answered(world, "backup_error", lambda *_: "the snapshot can't be made"):
        yield


@change(Sort.DEFECT, "packages")
def update_breaks_migrations(world, guest):
    with updated(world, "qemu-server"), answered(world, "migration_error", lambda *_: "ERROR: migration aborted"):
        yield


@change(Sort.DEFECT, "packages")
def update_breaks_the_guests_network(world, guest):
    homes = {other.vmid: other.config_node for other in world.guests.values()}

    def is_reachable(usually, other, node):
        return usually and node.name == homes.get(other.vmid)

    with updated(world, "ifupdown2"), answered(world, "guest_reachable", is_reachable):
        yield


# defects that a check can read


@change(Sort.DEFECT, "hardware")
def new_hardware_starts_only_at_home(world, guest):
    """No check can read that, but no run has tried this hardware. The backups still have the old one."""
    home = guest.config_node
    (key, value) = _OTHER_HARDWARE[guest.kind]

    def start_error(usually, other, node):
        fails = node.name != home and config_of(world, other).get(key) == value
        return "the node doesn't support this hardware" if fails else usually

    with _other_hardware(world, guest), answered(world, "start_error", start_error):
        yield
    back_up(world)


@change(Sort.DEFECT, "place")
def ha_is_disarmed(world, guest):
    world.crm_command("pve1", "disarm-ha freeze")
    yield
    world.crm_command("pve1", "arm-ha")


@change(Sort.DEFECT, "place")
def guest_is_ignored(world, guest):
    world.pmxcfs.store.resources[guest.sid]["state"] = "ignored"
    yield
    world.pmxcfs.store.resources[guest.sid]["state"] = "started"


@change(Sort.DEFECT, "place")
def guest_leaves_ha(world, guest):
    resource = world.pmxcfs.store.resources.pop(guest.sid)
    yield
    world.pmxcfs.store.resources[guest.sid] = resource


@change(Sort.DEFECT, "place")
def rule_pins_guest(world, guest):
    world.add_rule("pve1", NODE, "pinned", {"resources": guest.sid, "nodes": guest.config_node, "strict": "1"})
    yield
    world.remove_rule("pve1", "pinned")


@change(Sort.DEFECT, "place", ("office", "unspared"))
def disk_becomes_local(world, guest):
    key = "scsi0" if guest.kind == "vm" else "rootfs"
    shared, volume = config_of(world, guest)[key].split(":", 1)
    with _configured(world, guest, key, f"local-lvm:{volume}"):
        guest.spec = replace(guest.spec, storage="local-lvm")
        guest.disk_node = guest.config_node
        yield
        guest.spec = replace(guest.spec, storage=shared)


@change(Sort.DEFECT, "place", ("office", "unspared"))
def storage_fails_elsewhere(world, guest):
    home = guest.config_node

    def is_active(usually, storage, node):
        return usually and (storage.name != "nas" or node.name == home)

    with answered(world, "storage_active", is_active):
        yield


@change(Sort.DEFECT, "place")
def memory_shrinks_elsewhere(world, guest):
    vm = world.guest_of("vm:101")
    home = vm.config_node
    too_little = min(GIB, vm.spec.memory_bytes // 2)
    with answered(world, "node_memory", lambda size, node: size if node.name == home else too_little):
        yield


@change(Sort.DEFECT, "place")
def lrms_are_stopped_elsewhere(world, guest):
    others = _other_nodes(world, guest)
    for node in others:
        world.systemd.stop(node, "pve-ha-lrm.service")
    yield
    for node in others:
        world.systemd.start(node, "pve-ha-lrm.service")


@change(Sort.DEFECT, "maintenance", ("office",))
def third_node_is_off(world, guest):
    world.mains("pve3", False)
    yield
    world.mains("pve3", True)


@change(Sort.DEFECT, "maintenance", ("office",))
def maintenance_is_forgotten(world, guest):
    world.crm_command("pve1", "enable-node-maintenance pve3")
    yield
    world.crm_command("pve1", "disable-node-maintenance pve3")


@change(Sort.DEFECT, "place", ("pair",))
def replica_is_deleted(world, guest):
    replication = world.replication
    job = replication.jobs.pop(f"{guest.vmid}-0")
    del replication.copies[guest.vmid, job.target]
    yield
    job.states.clear()
    replication.add(job)


@change(Sort.DEFECT, "network")
def vlan_is_missing_elsewhere(world, guest):
    """No check can read the switch, but the guest's new VLAN is one that no run has tried."""
    home = guest.config_node

    def is_reachable(usually, other, node):
        return usually and (node.name == home or "tag=40" not in config_of(world, other).get("net0", ""))

    tagged = config_of(world, guest)["net0"] + ",tag=40"
    with _configured(world, guest, "net0", tagged), answered(world, "guest_reachable", is_reachable):
        yield


@change(Sort.DEFECT, "network")
def uplinks_are_unplugged_elsewhere(world, guest):
    home = guest.config_node
    with (
        answered(world, "uplink", lambda has_link, node: has_link and node.name == home),
        answered(world, "guest_reachable", lambda usually, other, node: usually and node.name == home),
    ):
        yield


@change(Sort.DEFECT, "votes", ("pair", "unspared"))
def quorum_device_dies(world, guest):
    world.corosync.device.switch(up=False)
    yield
    world.corosync.device.switch(up=True)


@change(Sort.DEFECT, "votes")
def votes_are_lowered(world, guest):
    world.corosync.expected_votes -= 1
    yield
    world.corosync.expected_votes += 1


@change(Sort.DEFECT, "policy")
def policy_becomes_freeze(world, guest):
    world.pmxcfs.store.options["ha"] = {"shutdown_policy": "freeze"}
    yield
    world.pmxcfs.store.options["ha"] = {"shutdown_policy": "migrate"}


@change(Sort.DEFECT, "backups")
def backup_server_dies(world, guest):
    world.pbs.go()
    yield
    world.pbs.up = True
    back_up(world)


@change(Sort.DEFECT, "rto")
def rto_is_too_tight(world, guest):
    with _promised_rto("2 min"):
        yield


# The complete list of defects that no check can read


@change(Sort.HIDDEN, "fencing")
def fencing_is_late(world, guest):
    with answered(world, "may_be_fenced", _fencing_after(world, 380, list(world.nodes))):
        yield


@change(Sort.HIDDEN, "fencing")
def recovered_guests_boot_slowly(world, guest):
    with answered(world, "boot_seconds", lambda seconds, other, process: seconds + 620 * process.recovered):
        yield
