"""Test guests that resemble production: what they show, what they can't, and that nothing of them stays."""

import json
import re
from dataclasses import replace
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.guests.guest_devices import option
from pytest_pveha.handles.nodes import software
from pytest_pveha.inventory import load
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.planning.trials import without_needless
from pytest_pveha.run.preparation import Stage
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.staging.moves.changes import left_in
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import remove_test_guests
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE, OwnGuest, volumes_in
from pytest_pveha.staging.trials import backup
from pytest_pveha.staging.trials.backup import BackupTrial
from pytest_pveha.staging.trials.baseline import still_required
from pytest_pveha.staging.trials.frames import NetworkTrial
from pytest_pveha.staging.trials.hardware import SIDE_BY_SIDE, HardwareTrial
from pytest_pveha.staging.trials.hardware_kinds import kind_of
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial_run import TrialRun
from tests.simulated.staging.moves.night_kit import INVENTORY
from tests.support.provision_kit import RUN, ZFS, Played

NODES = ("pve1", "pve2", "pve3")
NAS = {"name": "nas", "kind": "nfs", "server": "10.9.0.1"}
VAULT = {"name": "vault", "kind": "nfs", "server": "10.9.0.2"}
CHAIN = {"name": "san", "kind": "san", "fibre": True, "volume_chain": True}
CONTAINER = {"rootfs": "nas:subvol-1-disk-0,size=8G", "features": "nesting=1"}
UEFI = {"bios": "ovmf", "machine": "q35", "scsihw": "virtio-scsi-single", "efidisk0": "nas:vm-1-disk-1,efitype=4m"}
WINDOWS = UEFI | {
    "ostype": "win11",
    "tpmstate0": "nas:vm-1-disk-2,version=v2.0",
    "scsi1": "nas:vm-1-disk-3,iothread=1",
    "ide0": "nas:vm-1-cloudinit,media=cdrom",
}
TPM_ELSEWHERE = {"tpmstate0": "vault:vm-1-disk-2,version=v2.0"}


class Tried:
    """A site whose guests 101, 102 and so on have these settings."""

    def __init__(self, *configs, storage="nas", ha=True, updating=False, **spec):
        self.updating = updating
        self.settings = settings = dict(enumerate(configs, 101))
        guests = [
            {"vmid": vmid, "name": "g", "node": "pve1", "kind": "ct" if "rootfs" in own else "vm", "storage": storage}
            for vmid, own in settings.items()
        ]
        self.played = Played(
            guests=[guest | {"ha": ha, "node": settings[guest["vmid"]].pop("node", "pve1")} for guest in guests],
            storages=[CHAIN] if storage == "san" else [NAS, ZFS, VAULT],
            backup={"storage": "pbs1"},
            **spec,
        )
        self.world, self.sim, self.lines = self.played.world, Site(self.played.world), []
        self.sim.replace("guest_config", lambda own, guest: own | settings.get(guest.vmid, {}))
        self.site = replace(self.played.site, backups=SimpleNamespace(block=SimpleNamespace(storage="pbs1")))
        self.observer = Observer(self.site, lambda kind, data: self.lines.append(SimpleNamespace(kind=kind, data=data)))
        self.changes = OpenChanges(self.observer, DeadMen(self.site, RUN))
        self.changes.dead_men.keep_changes([])  # the folder for that outlasts a trial

    def config(self, guest):
        return config_of(self.world, guest)

    def plan(self, kind=HardwareTrial, never_touch=()):
        return kind.plan(TrialSurvey(self.site, never_touch, updating=self.updating))

    def leave_vmids(self, count):
        first = self.site.test_guests.ids[0]
        self.site = replace(self.site, test_guests=OwnGuests(ids=(first, first + count - 1)))
        self.observer.site = self.site

    def started_guests(self):
        """Return a list that gets the configuration of each guest that starts."""
        configs = []
        self.sim.on("guest_started", lambda guest, node, seconds: configs.append(self.config(guest)))
        return configs

    def prove(self, kind=HardwareTrial, node=None, blocks=None):
        inventory = load(Path("unit.yml"), json.dumps(INVENTORY | (blocks or {})).encode())
        inventory = replace(inventory, updating=self.updating)
        staging = Staging(trials=(self.plan(kind),))
        journal = SimpleNamespace(test=None, lines=self.lines)
        self.stage = Stage(inventory, staging, self.changes, journal, lambda: None, lambda *_: None)
        before = self.played.contents()
        results = self.stage.run_trials(node)
        assert self.played.contents() == before
        assert not self.changes
        return results


def where(results, what, outcome):
    return [
        (one.peer, one.node) if one.peer else one.node for one in results if (one.what, one.outcome) == (what, outcome)
    ]


def test_trial_guest_has_the_hardware_and_boots_and_migrates_on_each_node():
    tried = Tried(WINDOWS)
    booted = {}
    tried.sim.on("guest_started", lambda guest, node, seconds: booted.update({node.name: tried.config(guest)}))
    results = tried.prove()
    assert where(results, "hardware", Trial.PASSED) == [*booted] == [*NODES]
    assert where(results, "migration", Trial.PASSED) == [("pve1", "pve2"), ("pve2", "pve3"), ("pve3", "pve1")]
    config = booted["pve3"]
    assert (config["bios"], config["machine"], config["ostype"]) == ("ovmf", "q35", "win11")
    options = {"efidisk0": "efitype=4m", "tpmstate0": "version=v2.0", "scsi0": "iothread=1", "ide2": "cloudinit"}
    assert [key for key, option in options.items() if option not in config[key]] == []


@pytest.mark.parametrize(("ending", "machine", "disk_format"), [("", "9.0", "raw"), (".qcow2", "10.0", "qcow2")])
def test_trial_guest_has_the_disk_format_that_suits_its_machine_type(ending, machine, disk_format):
    drives = {"sata0": f"san:vm-1-disk-0{ending},size=8G", "ide0": f"san:vm-1-cloudinit{ending},media=cdrom"}
    tried = Tried({"machine": f"pc-q35-{machine}", "boot": "order=sata0", **drives}, storage="san")
    started = tried.started_guests()
    assert where(tried.prove(), "hardware", Trial.PASSED) == [*NODES]
    assert [option(started[0], key, "format") for key in ("sata0", "ide2")] == [disk_format, disk_format]


def test_a_volume_chains_default_format_needs_a_new_machine_type(monkeypatch):
    monkeypatch.setattr(OwnGuest, "drive_options", "backup=0")
    assert where(Tried({"machine": "pc-q35-9.0"}, storage="san").prove(), "hardware", Trial.FAILED)


def test_trial_guest_follows_the_replicas_of_its_guest():
    tried = Tried({}, storage="tank", replication=[{"guest": "vm:101", "target": "pve3"}])
    assert where(tried.prove(), "migration", Trial.PASSED) == [("pve1", "pve3"), ("pve3", "pve1")]


def with_two_replicated_disks():
    jobs = [{"guest": "vm:101", "target": node} for node in NODES[1:]]
    return Tried({"scsi1": "tank:vm-101-disk-1"}, storage="tank", replication=jobs)


def test_trial_guest_migrates_with_several_replicated_disks_like_its_guest():
    tried = with_two_replicated_disks()
    seen = []

    def note(guest, node, target):
        jobs = [job for job in tried.world.replication.jobs.values() if job.guest is guest]
        seen.append((len(volumes_in(tried.config(guest))), len(jobs)))

    tried.sim.on("guest_migrated", note)
    assert {one.outcome for one in tried.prove()} == {Trial.PASSED}
    assert seen == [(2, 2)] * 3


def test_trial_guest_that_cannot_be_replicated_fails_nothing():
    tried = with_two_replicated_disks()
    tried.sim.replace("replication_error", lambda *_: "out of space")
    assert (where(tried.prove(node="pve2"), "migration", Trial.UNKNOWN), tried.stage.harm) == ([("pve1", "pve2")], "")


def test_guest_whose_features_others_have_gets_no_trial_guest():
    models = Tried(WINDOWS, UEFI | {"ostype": "win11"}, {}, {}, CONTAINER).plan().models
    assert [model.guests["pve2"] for model in models] == [["vm:101", "vm:102"], ["ct:105"], ["vm:103", "vm:104"]]


def test_every_kind_gets_a_trial_guest_also_without_ha():
    plan = Tried(*({"cpu": f"custom-{number}"} for number in range(SIDE_BY_SIDE + 1)), ha=False).plan()
    assert ([[*model.guests] for model in plan.models], plan.remains) == ([[*NODES]] * (SIDE_BY_SIDE + 1), ())
    assert plan.seconds("pve1") > replace(plan, models=plan.models[:1]).seconds("pve1")


def test_trial_guest_has_each_nic_model_and_is_never_connected():
    nics = {"net0": "bridge=vmbr0,tag=5,firewall=1,queues=8,virtio=BC:24:11:00:00:01", "net1": "vmxnet3,bridge=vmbr0"}
    tried = Tried(nics, CONTAINER)
    started = tried.started_guests()
    assert {one.outcome for one in tried.prove(node="pve1")} == {Trial.PASSED}
    seen = {re.sub(r"=BC[^,]+", "", text) for config in started for key, text in config.items() if key[:3] == "net"}
    assert seen == {
        "virtio,bridge=vmbr0,link_down=1,queues=2",
        "vmxnet3,link_down=1",
        "name=eth0,bridge=vmbr0,link_down=1",
    }


def test_trial_guest_gets_no_bridge_whose_mtu_would_fail_its_migration():
    tried = Tried({})
    tried.sim.replace("bridge_mtu", lambda mtu, node: 9000 if node.name == "pve1" else mtu)
    plan = tried.plan()
    assert (plan.models[0].bridge, [one.subject for one in plan.remains]) == ("", ["the bridged NIC of vm:101"])


def test_trial_guest_of_guests_that_cannot_leave_boots_on_their_nodes_without_migrating():
    tried = Tried({}, {"node": "pve2"}, storage="tank", ha=False)
    assert [(one.what, one.node, one.outcome, one.guests) for one in tried.prove()] == [
        ("hardware", "pve1", "passed", ["vm:101"]),
        ("hardware", "pve2", "passed", ["vm:102"]),
    ]


def test_trial_guest_has_its_small_drives_on_their_own_storages():
    tried = Tried(WINDOWS | {"tpmstate0": "tank:vm-1-disk-2,version=v2.0", "ide0": "tank:vm-1-cloudinit,media=cdrom"})
    started = tried.started_guests()
    assert [one.outcome for one in tried.prove(node="pve1")] == [Trial.PASSED]
    storages = {key: volume.partition(":")[0] for key, volume in volumes_in(started[0]).items()}
    assert storages == {"scsi0": "nas", "efidisk0": "nas", "tpmstate0": "tank", "ide2": "tank"}


def test_storage_of_a_further_disk_is_named():
    (gap,) = Tried({"scsi1": "tank:vm-101-disk-1"}).plan().remains
    assert gap.subject == "the disks on tank of vm:101"


@pytest.mark.parametrize(("kind", "vmids"), [(HardwareTrial, 1), (BackupTrial, 2)])
def test_trial_guests_take_turns_if_vmids_are_short(kind, vmids):
    tried = Tried({}, CONTAINER)
    tried.leave_vmids(vmids)
    results = tried.prove(kind, "pve1")
    assert {(one.outcome, *one.guests) for one in results} == {("passed", "vm:101"), ("passed", "ct:102")}


@pytest.mark.slow
@pytest.mark.parametrize("kind", [HardwareTrial, BackupTrial])
def test_what_has_passed_is_tried_again_although_another_kind_now_covers_it(kind):
    tried = Tried({"scsihw": "virtio-scsi-single"}, {"scsihw": "virtio-scsi-single"})
    before = {(one.what, one.subject) for one in tried.prove(kind, "pve2")}
    tried.settings[102] = {"scsihw": "virtio-scsi-single", "scsi1": "nas:vm-102-disk-1,iothread=1"}
    assert before < {(one.what, one.subject) for one in tried.prove(kind, "pve2") if one.outcome == Trial.PASSED}


def test_only_what_no_guest_has_any_more_is_no_longer_required():
    tried = Tried(UEFI, {}, {"cpu": "host", "net0": "virtio,bridge=vmbr0,tag=7"})
    subjects = [*(str(model.kind) for model in tried.plan().models), "vmbr0", "vmbr0 VLAN 7"]
    results = [Trial("any", subject, "pve1", Trial.PASSED) for subject in subjects]
    tried.sim.kill_guest(tried.world.guests[101])
    del tried.settings[103]
    kept = [one.subject for one in still_required(tried.site, results)]
    assert kept == [subject for subject in subjects if "host" not in subject and "VLAN" not in subject]


@pytest.mark.parametrize(
    ("config", "part", "value"),
    [
        ({"args": "-cpu host,+vmx", "cpu": "kvm64,flags=+hv-evmcs"}, "cpu", "host"),
        ({"cpu": "flags=+aes,cputype=kvm64"}, "cpu", "kvm64,flags=+aes"),
        (UEFI | {"scsihw": "pvscsi"}, "controller", "pvscsi"),
        ({"scsi0": "size=8G,file=tank:vm-1-disk-0"}, "storage", "tank"),
    ],
)
def test_kind_is_what_the_vm_runs_with(config, part, value):
    assert getattr(kind_of({"scsi0": "nas:vm-1-disk-0"} | config), part) == value


@pytest.mark.parametrize(
    ("config", "without", "count"),
    [
        (UEFI, ["uefi"], 0),
        ({"scsihw": "megasas"}, ["megaraid_sas"], 0),
        ({"scsihw": "lsi53c810"}, [], 0),
        (UEFI | {"scsihw": "lsi"}, [], 1),
        ({"cpu": "host"}, ["kvm"], 0),
        ({"cpu": "kvm32"}, [], 0),
        ({"args": "-cpu Skylake-Server,-hle,-rtm"}, [], 0),
        ({"args": "-cpu host,+vmx"}, [], 1),
        ({"arch": "aarch64"}, [], 0),
        (UEFI | {"efidisk0": "nas:vm-1-disk-1,efitype=4m,pre-enrolled-keys=1"}, [], 1),
    ],
)
def test_limit_of_our_disk_is_named_and_not_tried(config, without, count):
    tried = Tried(config)
    tried.sim.replace("disk_built_without", lambda none, node: without if node.name == "pve3" else none)
    plan = tried.plan()
    assert (len(plan.models), [(one.outcome, one.guests) for one in plan.remains]) == (count, [("unknown", ["vm:101"])])


def test_nodes_of_another_architecture_get_no_trial_guest():
    tried = Tried({}, CONTAINER)
    tried.sim.replace("architecture", lambda machine, node: "aarch64")
    plan = tried.plan()
    assert (plan.models, [one.guests for one in plan.remains]) == ((), [["ct:102", "vm:101"]])
    assert plan.risks == ["No test guest has all the hardware of ct:102, vm:101."]


def test_trial_guest_stays_off_protected_nodes_and_those_that_lack_its_cpu():
    tried = Tried({"cpu": "Haswell"})
    tried.sim.replace("processor_flags", lambda flags, node: "pni" if node.name == "pve3" else flags)
    assert [*tried.plan(never_touch={"pve2"}).models[0].guests] == ["pve1"]


@pytest.mark.parametrize("config", [UEFI, CONTAINER], ids=["vm", "ct"])
def test_node_that_cannot_start_the_trial_guest_is_named_and_nothing_moves(config):
    tried = Tried(config)
    tried.sim.replace("start_error", lambda why, guest, node: "it is broken" if node.name == "pve2" else why)
    results = tried.prove()
    assert (where(results, "hardware", "failed"), where(results, "hardware", "passed")) == (["pve2"], ["pve1", "pve3"])
    with pytest.raises(PreflightRefused, match=r"the hardware trial failed on pve2 \([^:]+\)$"):
        tried.stage.empty("pve1")
    assert "it is broken" in tried.stage.harm


def test_failed_hardware_trial_cancels_no_restore():
    tried = Tried(CONTAINER)
    tried.sim.replace("start_error", lambda why, guest, node: "it is broken")
    assert where(tried.prove(node="pve2"), "hardware", "failed") == ["pve2"]
    tried.stage._creation_begun = True
    tried.stage.create_guests(only_restores=True)
    with pytest.raises(PreflightRefused):
        tried.stage.create_guests()


@pytest.mark.parametrize("updating", [False, True])
def test_failed_backup_trial_stops_only_an_update(updating):
    tried = Tried({}, updating=updating)
    tried.sim.replace("backup_error", lambda why, guest: "lvcreate is missing")
    assert where(tried.prove(BackupTrial, "pve2"), "backup", "failed") == ["pve2"]
    assert bool(tried.stage.harm) == updating


def test_earlier_trial_counts_only_for_the_hardware_and_the_nodes_that_it_has_shown():
    tried = Tried({})
    trial = tried.plan()
    results = tried.prove()
    assert trial.is_shown_by(results)
    assert not trial.is_shown_by([result for result in results if result.node != "pve3"])
    assert not trial.is_shown_by([result for result in results if result.what != "migration"])
    assert not Tried({}, UEFI).plan().is_shown_by(results)


@pytest.mark.parametrize(
    ("passed", "only_restores", "remaining", "has_guests"),
    [
        ("network hardware backup", False, "network", True),
        ("network hardware", True, "backup", False),
        ("network backup", True, "hardware", True),
        ("", True, "network hardware backup", True),
    ],
)
def test_next_run_has_only_the_trials_and_test_guests_that_it_needs(passed, only_restores, remaining, has_guests):
    trials = (NetworkTrial(()), HardwareTrial((), ()), BackupTrial("pbs1", (), frozenset()))
    earlier = {f"{name}_trial[all]": [Trial(name, "", "pve1", Trial.PASSED)] for name in passed.split()}
    planned = Staging((OwnGuest("vm:9100", "g", "pve1", "nas"),), trials=trials)
    staging = without_needless(planned, earlier, only_restores=only_restores)
    assert ([trial.name for trial in staging.trials], bool(staging.guests)) == (remaining.split(), has_guests)
    assert staging.trial_seconds == sum(trial.seconds() for trial in staging.trials)


def test_restores_without_granted_trials_need_no_test_guest():
    planned = Staging((OwnGuest("vm:9100", "g", "pve1", "nas"),), ungranted_trials=(HardwareTrial((), ()),))
    assert not without_needless(planned, {}, only_restores=True).creates_guests


def test_failure_that_the_site_has_lowered_stops_nothing():
    tried = Tried(CONTAINER)
    tried.sim.replace("start_error", lambda why, guest, node: "it is broken")
    levels = {"hardware-trial-failed": {"level": "warning", "reason": "It is known."}}
    (result,) = tried.prove(node="pve2", blocks={"levels": levels})
    assert (result.outcome, tried.stage.harm) == ("failed", "")


def test_lock_of_somebody_else_fails_nothing():
    tried = Tried(CONTAINER)
    tried.sim.replace("start_error", lambda why, guest, node: "CT is locked (backup)")
    assert ([one.outcome for one in tried.prove(node="pve2")], tried.stage.harm) == (["unknown"], "")


@pytest.mark.parametrize(("disk_boots", "outcome"), [(True, "failed"), (False, "unknown")])
def test_silent_trial_guest_counts_only_if_our_disk_is_known_to_boot(monkeypatch, disk_boots, outcome):
    monkeypatch.setattr(TrialRun, "our_disk_boots", disk_boots)
    tried = Tried(UEFI)
    tried.sim.replace("guest_boots", lambda boots, guest: False)
    assert where(tried.prove(node="pve2"), "hardware", outcome) == ["pve2"]


def test_full_node_is_left_out():
    tried = Tried({})
    tried.sim.replace("node_memory", lambda total, node: 2**29 if node.name == "pve2" else total)
    results = tried.prove()
    assert (where(results, "hardware", "unknown"), tried.stage.harm) == (["pve2"], "")


@pytest.mark.parametrize(
    ("node", "routes"), [(None, [("pve2", "pve3"), ("pve3", "pve1")]), ("pve2", [("pve3", "pve2")])]
)
def test_trial_guest_never_migrates_to_older_software(monkeypatch, node, routes):
    tried = Tried({})
    monkeypatch.setattr(tried.world, "version_of", lambda one: "9.2.1" if one.name == "pve1" else "9.1.9")
    assert [(one.peer, one.node) for one in tried.prove(node=node) if one.peer] == routes


@pytest.mark.slow
def test_the_proof_of_a_node_with_its_previous_kernel_has_a_migration(monkeypatch):
    kernels = {"pve1": (6, 17), "pve2": (6, 17), "pve3": (6, 14)}
    monkeypatch.setattr(software, "for_migrations", lambda node: [(10, 1), (9, 1), (9, 1), kernels[node.name]])
    assert where(Tried({}).prove(node="pve3"), "migration", "passed") == [("pve1", "pve3")]


def test_trial_guest_with_the_nodes_cpu_boots_on_an_unequal_node_without_migrating():
    tried = Tried({"cpu": "host"})
    tried.sim.replace("processor_flags", lambda flags, node: "pni" if node.name == "pve3" else flags)
    assert [(one.what, one.outcome) for one in tried.prove(node="pve3")] == [("hardware", "passed")]


def test_backup_takes_tpm_iothread_and_a_container():
    tried = Tried({}, WINDOWS, CONTAINER)
    saved = []
    tried.sim.on("guest_backed_up", lambda guest: saved.append((bool(guest.processes), tried.config(guest))))
    results = tried.prove(BackupTrial)
    assert [(one.outcome, one.guests) for one in results] == [("passed", ["vm:101", "vm:102"]), ("passed", ["ct:103"])]
    running, config = saved[0]
    assert (running, "tpmstate0" in config, "iothread=1" in config["scsi0"]) == (True, True, True)


@pytest.mark.parametrize("seconds", [1, 90])
def test_a_backup_server_that_is_away_fails_no_trial(monkeypatch, seconds):
    tried = Tried({})
    usual = BackupTrial._back_up

    def back_up(*arguments):
        tried.sim.world.pbs.go()
        result = usual(*arguments)
        tried.sim.world.pbs.up = seconds == 1
        tried.sim.after(seconds, lambda: setattr(tried.sim.world.pbs, "up", True))
        return result

    monkeypatch.setattr(BackupTrial, "_back_up", back_up)
    assert [result.outcome for result in tried.prove(BackupTrial)] == ["unknown"]


def test_the_content_of_a_test_guest_lies_where_vzdump_saves_it():
    assert not CONTENT_FILE.startswith(("/tmp/", "/var/tmp/", "/var/run/"))  # vzdump(1), --stdexcludes


def test_a_copy_that_cannot_be_read_hides_no_other_result(monkeypatch):
    usual = backup._content

    def content(trial_run, tested):
        if tested.guest.is_vm and not tested.has_booted:
            raise SiteError("sha256sum failed")
        return usual(trial_run, tested)

    monkeypatch.setattr(backup, "_content", content)
    outcomes = {one.guests[0]: one.outcome for one in Tried({}, CONTAINER).prove(BackupTrial)}
    assert outcomes == {"vm:101": "unknown", "ct:102": "passed"}


def test_a_disk_that_outlives_its_test_guest_is_freed(monkeypatch):
    tried = Tried({})
    restores = tried.world.restores
    usual = restores._destroyed
    before = dict(restores.volumes)

    def keeping_disks(*given):
        disks = dict(restores.volumes)
        usual(*given)
        restores.volumes.update(disks)

    monkeypatch.setattr(restores, "_destroyed", keeping_disks)
    tried.prove()
    assert restores.volumes == before


def _cannot_write_afterwards(tried):
    tried.sim.on("guest_backed_up", lambda _: tried.sim.replace("guest_disk_error", lambda *_: "I/O error"))


def _changed(**damage):
    def change(tried):
        snapshots = tried.world.pbs.snapshots
        snapshots[-1] = replace(snapshots[-1], **damage)

    return lambda tried: tried.sim.on("guest_backed_up", lambda _: change(tried))


BACKUP_DEFECTS = {
    "QMP failed": lambda tried: tried.sim.replace("backup_error", lambda *_: "QMP failed"),
    "no progress": lambda tried: tried.sim.replace("backup_seconds", lambda *_: 86400.0),
    "I/O error": _cannot_write_afterwards,
    "pbs-restore": _changed(corrupt=True),
    "another content": _changed(content="vm:1"),
}


@pytest.mark.parametrize("cause", BACKUP_DEFECTS)
def test_broken_backup_fails_and_leaves_nothing(cause):
    tried = Tried(WINDOWS)
    BACKUP_DEFECTS[cause](tried)
    (result,) = tried.prove(BackupTrial)
    assert result.outcome == "failed"
    assert cause in result.detail


class Killed(BaseException):
    pass


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "replicated"), [(HardwareTrial, False), (HardwareTrial, True), (BackupTrial, False)])
def test_killed_trial_is_healed_from_the_journal(kind, replicated):
    for acts in count(1, 9):
        tried = with_two_replicated_disks() if replicated else Tried(WINDOWS | TPM_ELSEWHERE, CONTAINER)
        left = iter(range(acts))

        def act(left=left):
            if next(left, None) is None:
                raise Killed

        before = tried.played.contents()
        tried.played.after_act = act
        try:
            tried.prove(kind, "pve2")
            break
        except Killed:
            tried.played.after_act = lambda: None
        assert remove_test_guests(OpenChanges(tried.observer, DeadMen(tried.site, RUN), left_in(tried.lines))) == []
        assert tried.played.contents() == before, acts
    assert acts > 20


def with_a_local_disk_on_the_last_node(*, updating=True):
    return Tried({"scsihw": "megasas", "node": "pve3"}, storage="tank", ha=False, updating=updating)


@pytest.mark.parametrize("storage_nodes", [(), ("pve3",)], ids=["same storage", "other storage"])
def test_update_tries_the_hardware_of_a_local_vm_on_its_first_node(storage_nodes):
    tried = with_a_local_disk_on_the_last_node()
    tried.sim.replace("storage_nodes", lambda nodes, storage: storage_nodes if storage.name == "tank" else nodes)
    baseline = tried.prove()
    assert sorted(where(baseline, "hardware", Trial.PASSED)) == [*NODES]
    assert still_required(tried.site, baseline) == baseline
    tried.sim.replace("guest_boots", lambda boots, guest: False)
    with patch.object(TrialRun, "our_disk_boots", True):
        (result,) = tried.prove(node="pve1")
    assert (result.outcome, result.node, [*result.guests]) == (Trial.FAILED, "pve1", ["vm:101"])


def test_hardware_that_never_booted_on_a_node_without_such_a_guest_fails_nothing():
    tried = with_a_local_disk_on_the_last_node()
    tried.sim.replace("guest_boots", lambda boots, guest: False)
    with patch.object(TrialRun, "our_disk_boots", True):
        assert [result.outcome for result in tried.prove(node="pve1")] == [Trial.UNKNOWN]


def test_only_an_update_adds_trial_guests_and_only_for_untried_hardware():
    assert [[*model.guests] for model in with_a_local_disk_on_the_last_node(updating=False).plan().models] == [["pve3"]]
    assert Tried(WINDOWS, updating=True).plan() == Tried(WINDOWS).plan()
