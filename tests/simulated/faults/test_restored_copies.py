"""Restores on an in-process simulated cluster: which volumes the copy gets, and which its undo may delete."""

from dataclasses import asdict
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import NotMet, PreflightRefused, ProtocolError
from pytest_pveha.faults.backup_restore import GuestRestored, chosen, planned
from pytest_pveha.faults.catalogue import from_plan
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.guests.guest_devices import boot_settings
from pytest_pveha.handles.node import ClockOffset, Node, Processes
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.handles.wire.pve_api import PveApi, Reply
from pytest_pveha.inventory.storage import Backup, Restore
from pytest_pveha.observe.copies import Original, RestoredCopy, keep_apart
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.run.planning.token_roles import RESTORES, RUNS
from pytest_pveha.sim.world import backup_job
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.terms.boot_settings import changed_settings
from tests.support.api_kit import CLOCK, PlayedApi, observer_of
from tests.support.fake_site import NOW, fake_api, fake_node, reply, state
from tests.support.servers_kit import PlayingGate, shell, small_site, told

TAG = "pveha-0a1b2c3d-guest-restored-1"
VM, CT = (Guest(sid, "gold", None, ()) for sid in ("vm:101", "ct:102"))
GUESTS = [{"vmid": 101, "name": "web", "node": "pve1"}, {"vmid": 102, "name": "dns", "node": "pve2", "kind": "ct"}]
ORIGINAL = Original("pve1", 1)
ROLES = [("/", [*RUNS, *RESTORES])]
UNDO_KEYS = ("sid", "copy", "node", "storage", "volume", "size", "memory", "tag", "user", "since", "settings", "live")
"""The fields that every release's undo records have."""


class Api(PlayedApi):
    """The API with its calls that change something."""

    def post(self, path: str, /, *, deadline: object, **params: Any) -> Reply:
        return self._ask("POST", path, _numbers(params))

    def delete(self, path: str, /, *, deadline: object, **params: Any) -> Reply:
        return self._ask("DELETE", path, _numbers(params))


def _numbers(params: dict[str, Any]) -> dict[str, Any]:
    return {name: int(value) if isinstance(value, bool) else value for name, value in params.items()}


def node_of(gate: PlayingGate, name: str) -> Node:
    def act(*words: str) -> str:
        if (done := shell(gate, quote(*words), name)).status:
            raise ProtocolError(done.err)
        return ""

    def processes() -> Processes:
        return Processes(
            {one.sid: 1 for one in gate.world.guests.values() if name in one.processes}, "a boot", NOW, NOW
        )

    def command(deadline: object, *words: str) -> str:
        return told(gate, quote(*words), name)

    return fake_node(name, act=act, command=command, processes=processes, clock_offset=ClockOffset(0.0, 0.1))


class Lab:
    """A VM and a container with backups. Copies go to local-lvm of pve1. The token has the documented roles."""

    def __init__(
        self, version: str = "9.1.9", node: str | None = "pve1", onto: str | None = "local-lvm", **backup: Any
    ) -> None:
        self.world = small_site(guests=GUESTS, backup={"storage": "pbs1", **backup}, token_acl=ROLES, version=version)
        self.gate = PlayingGate(self.world)
        self.volumes = self.world.restores.volumes
        api = cast("PveApi", Api(self.world))
        terms = Restore(ids=(9000, 9009), storage=onto, node=node)
        nodes = [node_of(self.gate, name) for name in self.world.nodes]
        backups = Backups(api, Backup(storage="pbs1", restore=terms))
        self.observer = observer_of(self.world, VM, CT, api=api, nodes=nodes, backups=backups)
        state(self.observer.site.clock, sleep=lambda seconds: self.gate.play(seconds))

    def plant(self, storage: str, node: str = "pve1", number: int = 9000) -> str:
        """Somebody else creates a volume with that number."""
        return self.world.restores.allocate(storage, self.world.nodes[node], number, 1 << 30)

    def plan(self, guest: Guest = VM, *, live: bool = False) -> GuestRestored:
        return planned(self.observer, chosen(self.observer, guest), TAG, live=live)

    def restore(self, guest: Guest = VM, seconds: float = 90.0, *, live: bool = False) -> GuestRestored:
        fault = self.plan(guest, live=live)
        fault.preflight(self.observer)
        fault.inject(self.observer)
        self.gate.play(seconds)
        return fault

    def heal(self, fault: GuestRestored) -> None:
        fault.heal(self.observer)
        assert fault.healed(self.observer).verdict == "yes"
        assert 9000 not in self.world.guests

    def dead_man(self, fault: GuestRestored) -> None:
        for line in fault.dead_man(self.observer, "").undos[0].script:
            shell(self.gate, line)
        assert 9000 not in self.world.guests

    def may_start(self, fault: GuestRestored, guest: Guest) -> None:
        node = self.world.guests[int(guest.sid[3:])].config_node
        keep_apart(self.observer, RestoredCopy(fault.copy, "pve1", guest, TAG, 0, Original(node, 1)))


@pytest.fixture(autouse=True)
def _original(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_pveha.faults.backup_restore.original", lambda observer, guest: ORIGINAL)


def with_fewest_fields(fault: GuestRestored) -> GuestRestored:
    return cast("GuestRestored", from_plan("GuestRestored", {key: asdict(fault)[key] for key in UNDO_KEYS}))


def test_a_number_that_owns_a_volume_anywhere_is_skipped() -> None:
    """On the copy's storage, on a shared one, and on another node's own."""
    lab = Lab()
    planted = {lab.plant("local-lvm"), lab.plant("shared", number=9001), lab.plant("local-lvm", "pve3", 9002)}
    fault = lab.restore()
    assert fault.copy == "vm:9003"
    lab.heal(fault)
    assert lab.volumes.keys() == planted


def test_a_volume_that_appears_before_the_restore_refuses_it() -> None:
    """The restore's disks would no longer have the number's first names."""
    lab = Lab()
    fault = lab.plan()
    lab.plant("local-lvm")
    with pytest.raises(PreflightRefused, match="has just been created"):
        fault.preflight(lab.observer)


@pytest.mark.parametrize("by", ["run", "dead-man", "old record"])
@pytest.mark.parametrize(("guest", "live"), [(VM, False), (VM, True), (CT, False)])
def test_volumes_of_others_outlive_the_copy(guest: Guest, live: bool, by: str) -> None:
    """Also those that the restore attached to the copy as unused. The backup jobs aren't rewritten either."""
    lab = Lab()
    fault = lab.plan(guest, live=live)
    planted = {lab.plant("shared"), lab.plant("local-lvm")}
    fault.inject(lab.observer)
    lab.gate.play(90)
    assert ("unused1" in config_of(lab.world, lab.world.guests[9000])) is (guest is VM)
    if by == "dead-man":
        lab.dead_man(fault)
    else:
        fault = with_fewest_fields(fault) if by == "old record" else fault
        fault.heal(lab.observer)
    assert lab.volumes.keys() == planted
    assert 9000 not in lab.world.guests
    assert not lab.world.restores.purged
    with_fewest_fields(fault).heal(lab.observer)
    assert with_fewest_fields(fault).healed(lab.observer).verdict == "yes"


@pytest.mark.parametrize("dead_man", [False, True])
@pytest.mark.parametrize("guest", [VM, CT])
@pytest.mark.parametrize("version", ["9.1.9", "9.3.1"])
def test_only_the_disks_of_a_killed_restore_are_freed(guest: Guest, dead_man: bool, version: str) -> None:
    """No configuration names them. A VM's are in the task's log; a container's have the number's first names."""
    lab = Lab(version)
    fault = lab.restore(guest, 5)
    planted = {
        lab.plant("shared"),
        lab.world.restores.allocate("local-lvm", lab.world.nodes["pve1"], 9000, 1, guest.sid[:2]),
    }
    if dead_man:
        lab.world.restores.kill(lab.world.nodes["pve1"].tasks[-1])
        lab.dead_man(fault)
    lab.heal(fault)
    assert lab.volumes.keys() == planted


@pytest.mark.parametrize("guest", [VM, CT])
def test_an_undo_timer_waits_for_a_restore_that_still_runs(guest: Guest) -> None:
    lab = Lab()
    fault = lab.restore(guest, 5)
    script = "\n".join(fault.dead_man(lab.observer, "").undos[0].script)
    files = lab.world.files["pve1"]
    files.write(f"/etc/systemd/system/{TAG}.timer", "[Timer]\nOnActiveSec=300\nAccuracySec=100ms\n")
    files.write(f"/etc/systemd/system/{TAG}.service", "[Service]\nType=oneshot\nExecStart=/bin/sh /var/lib/undo\n")
    files.write("/var/lib/undo", script)
    told(lab.gate, "sh /var/lib/undo", "pve1")
    assert 9000 in lab.world.guests
    lab.gate.play(360)
    assert 9000 not in lab.world.guests


@pytest.mark.parametrize("corrupt", [False, True])
def test_a_name_that_is_used_again_is_not_freed(corrupt: bool) -> None:
    """Once our disk is gone, with the copy or by the failed restore, another cluster may create one of that name."""
    lab = Lab()
    lab.world.pbs.snapshots[0].corrupt = corrupt
    fault = lab.restore()
    lab.heal(fault)
    theirs = lab.plant("local-lvm")
    fault.heal(lab.observer)
    assert lab.volumes.keys() == {theirs}


@pytest.mark.parametrize("live", [False, True])
@pytest.mark.parametrize(
    "drive",
    [
        {"scsi0": "shared:vm-101-disk-0,product=Virtual disk,size=8G"},
        {"scsi1": "shared:vm-101-disk-1,backup=0,product=Virtual disk"},
        {"efidisk0": "shared:vm-101-disk-1,size=4M"},
    ],
)
def test_a_backup_whose_copy_would_keep_a_volume_is_refused(drive: dict[str, str], live: bool) -> None:
    """Beforehand, since a live restore starts the copy before anybody can look at it."""
    with pytest.raises(PreflightRefused, match=rf"{next(iter(drive))} \(shared:vm-101-disk-"):
        Lab(extra_config=drive).plan(live=live)


def test_drives_that_a_restore_handles_are_no_reason_to_refuse() -> None:
    """One that is left out, a second one that was saved, an installation CD, and an empty CD drive."""
    drives = {"scsi1": "shared:vm-101-disk-1,backup=0", "virtio0": "/dev/disk/by-id/ata-1,size=1G"}
    lab = Lab(extra_config=drives | {"ide0": "none,media=cdrom", "ide2": "local:iso/Windows Server.iso,media=cdrom"})
    lab.may_start(lab.restore(), VM)


def test_a_copy_with_a_volume_of_the_original_is_not_started() -> None:
    """The undo then frees only the restored disk, and the original keeps its own."""
    lab = Lab()
    fault = lab.plan()
    theirs = lab.plant("shared", number=101)
    lab.world.pbs.snapshots[0].config["scsi0"] = f"{theirs},product=Virtual disk"
    fault.inject(lab.observer)
    lab.gate.play(90)
    with pytest.raises(PreflightRefused, match=rf"scsi0 \({theirs}\) isn't its own"):
        lab.may_start(fault, VM)
    lab.heal(with_fewest_fields(fault))
    assert lab.volumes.keys() == {theirs}


def test_a_container_with_a_nic_is_restored_with_its_link_down() -> None:
    """So it may start."""
    lab = Lab()
    lab.may_start(lab.restore(CT), CT)


def test_an_unfinished_snapshot_is_no_backup() -> None:
    """The one before it is restored."""
    lab = Lab()
    lab.world.pbs.snapshots[0].finished = False
    assert lab.plan().volume.endswith(lab.world.pbs.snapshots[1].name)


def test_vzdump_files_are_backups() -> None:
    """As pve-manager 9.2.11 lists them; a file under another name doesn't tell its age."""
    name = "backup:backup/vzdump-lxc-105-2026_12_26-13_47_{}.tar.zst"
    row = {"content": "backup", "vmid": 105, "subtype": "lxc", "format": "tar.zst", "size": 1111717}
    rows = [
        {**row, "volid": name.format(38), "ctime": 1798292858},
        {**row, "volid": name.format(54), "ctime": 1798292874},
        {**row, "volid": "backup:backup/vzdump-lxc-105-before-upgrade.tar.zst", "ctime": 1798299999},
    ]
    api = fake_api(get=reply(rows))
    found = Backups(cast("PveApi", api), Backup(storage="backup")).every("pve1", CLOCK.deadline(5))
    assert [(backup.sid, backup.volume) for backup in found] == [("ct:105", name.format(end)) for end in (54, 38)]


@pytest.mark.parametrize("guest", [VM, CT])
def test_a_vzdump_file_is_restored(guest: Guest) -> None:
    """And its copy is removed again."""
    lab = Lab(files=True)
    fault = lab.restore(guest)
    lab.may_start(fault, guest)
    lab.heal(fault)
    assert lab.volumes == {}


def test_a_vzdump_file_needs_the_room_of_its_disks() -> None:
    """Its own size is that of compressed data."""
    lab = Lab(files=True)
    restoring = lab.plan().reach.restoring
    assert restoring is not None
    assert restoring.size == lab.world.guests[101].spec.disk_bytes


def test_a_vzdump_file_is_not_restored_live() -> None:
    """Proxmox VE would fail the restore, which says nothing about the backup."""
    with pytest.raises(PreflightRefused, match="can't restore live"):
        Lab(files=True).plan(live=True)


@pytest.mark.parametrize(
    ("name", "warnings"),
    [
        ("backups-recent", []),
        ("ha-guests-backed-up", []),
        ("backups-verified", ["backups-unverifiable"]),
        ("backup-server-outside", ["backup-place-unknown"]),
    ],
)
def test_vzdump_files_fail_no_check(name: str, warnings: list[str]) -> None:
    """What only a backup server can show is a warning."""
    (check,) = (check for check in checks_about("backups") if check.name == name)
    found = check.ask(Lab(files=True).observer).found(check.code, check.title)
    assert [(one.code, one.level) for one in found] == [(code, "warning") for code in warnings]


def test_a_backup_on_another_storage_is_restored() -> None:
    lab = Lab(others={"other": [101]})
    fault = lab.restore()
    assert fault.volume.startswith("other:")
    lab.may_start(fault, VM)
    lab.heal(fault)


@pytest.mark.parametrize("undo", [Lab.heal, Lab.dead_man])
@pytest.mark.parametrize("before", [{}, {backup_job.NAME: "102,177"}])
def test_a_job_for_all_guests_leaves_the_copy_out_until_it_is_gone(undo: Any, before: dict[str, str]) -> None:
    lab = Lab()
    lab.world.excluded_from |= before
    backup_job.schedule(lab.world, 200)
    fault = lab.restore(seconds=200 + 1.5 * backup_job.EACH)  # the copy would be its node's second guest
    assert lab.world.guests[9000].lock == ""
    undo(lab, fault)
    assert lab.world.excluded_from == before


def test_what_others_exclude_meanwhile_stays_excluded() -> None:
    lab = Lab()
    backup_job.schedule(lab.world, 3600)
    fault = lab.restore()
    lab.world.excluded_from[backup_job.NAME] += ",102"
    lab.dead_man(fault)
    assert fault.healed(lab.observer).verdict == "no"
    lab.heal(fault)
    assert lab.world.excluded_from == {backup_job.NAME: "102"}


@pytest.mark.parametrize(("begins", "excluded"), [(7200, ""), (60, "9000")])
def test_a_job_that_cannot_take_the_copy_is_not_changed(begins: int, excluded: str) -> None:
    lab = Lab()
    backup_job.schedule(lab.world, begins)
    lab.world.excluded_from[backup_job.NAME] = excluded
    assert planned(lab.observer, chosen(lab.observer, VM), TAG, live=False, at_most=3600).jobs == ()


def test_another_guests_backup_with_the_same_number_is_not_restored() -> None:
    lab = Lab()
    newest, own, oldest = lab.world.pbs.snapshots[:3]
    newest.config = {"smbios1": "uuid=of-another-cluster"}
    assert lab.plan().volume.endswith(own.name)
    own.config = oldest.config = newest.config
    with pytest.raises(PreflightRefused, match="is another guest's"):
        lab.plan()


@pytest.mark.parametrize(("volume", "changed"), [("disk-0", []), ("disk-1", ["boot volume"])])
def test_a_backup_has_the_present_hardware_until_the_guest_boots_from_another_volume(volume: str, changed: Any) -> None:
    lab = Lab(onto=None)
    lab.world.points.replace("guest_drives", lambda drives, guest: {"scsi0": drives["scsi0"].replace("disk-0", volume)})
    present = lab.observer.site.cluster.hardware(VM.sid, lab.world.guests[101].config_node).config
    assert changed_settings(dict(lab.plan().boot_settings), boot_settings(present)) == changed


@pytest.mark.parametrize(("onto", "storage"), [(None, "shared"), ("local-lvm", "local-lvm")])
def test_a_copy_goes_to_its_guests_storage_unless_the_inventory_names_one(onto: str | None, storage: str) -> None:
    lab = Lab(onto=onto)
    before = set(lab.volumes)
    fault = lab.restore()
    assert {volume.partition(":")[0] for volume in lab.volumes.keys() - before} == {storage}
    fault.heal(lab.observer)
    assert set(lab.volumes) == before


def test_a_guest_whose_storage_takes_no_new_disks_gets_no_copy_there(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Defined, "allocates", False)
    with pytest.raises(PreflightRefused, match=r"name one for copies in backup\.restore\.storage"):
        Lab(onto=None).plan()


def test_a_new_key_does_not_replace_the_lost_one() -> None:
    lab = Lab(encrypted=True)
    for node in lab.observer.site.nodes:
        state(node, command="255")
    check = REGISTERED["backups"]["restore-key"]
    assert check.ask(lab.observer).verdict == "yes"
    lab.world.pbs.snapshots[0].fingerprint = "00:11:22:33:44:55:66:77"
    assert check.ask(lab.observer).verdict == "no"
    with pytest.raises(NotMet, match="wrong key"):
        lab.plan()


@pytest.mark.parametrize(("free", "node"), [(30, "pve3"), (1, "pve2")])
def test_the_copy_goes_to_the_recovery_node_if_it_fits(monkeypatch: pytest.MonkeyPatch, free: int, node: str) -> None:
    lab = Lab(node=None)
    used = {"pve1": 8, "pve2": 4, "pve3": 64 - free}
    memory = {name: (64 << 30, gib << 30) for name, gib in used.items()}
    monkeypatch.setattr(type(lab.observer.site), "memory", lambda *_: memory)
    assert lab.plan().node == node


def test_the_copy_goes_where_the_runs_forecast_would_recover_the_guest(monkeypatch: pytest.MonkeyPatch) -> None:
    """Test guests can tip HA's scheduler, and the record asks about the cluster without them."""
    lab = Lab(node=None)
    memory = {name: (64 << 30, gib << 30) for name, gib in {"pve1": 8, "pve2": 34, "pve3": 4}.items()}
    monkeypatch.setattr(type(lab.observer.site), "memory", lambda *_: memory)
    assert lab.plan().node == "pve3"
    lab.observer.recovery_nodes = dict.fromkeys(lab.observer.site.guests.sids, ("pve2",))
    assert lab.plan().node == "pve2"
