"""Test guests are created, fail over, are backed up and removed; by the simulator's own record."""

from contextlib import suppress
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed, PreflightRefused
from pytest_pveha.faults.backup_restore import chosen, planned
from pytest_pveha.handles.cluster.ha_homes import keepable
from pytest_pveha.handles.guests.canary import Canary, parse
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.storage import shared_lvm
from pytest_pveha.observe.condition import wait_until
from pytest_pveha.observe.copies import answers_inside, restored
from pytest_pveha.readiness.copies import same_content
from pytest_pveha.run.planning.token_roles import RESTORES, RUNS
from pytest_pveha.sim.world import backup_job
from pytest_pveha.staging.provision.creation import back_up, create
from pytest_pveha.staging.provision.layout import OwnGuest, lay_out
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE
from pytest_pveha.staging.provision.removal import remove
from pytest_pveha.terms.finding import carried_by
from tests.support import fake_site, site_kit
from tests.support.provision_kit import RUN, ZFS, Played
from tests.support.servers_kit import told

TEMPLATE = {"vmid": 900, "name": "base", "node": "pve3", "ha": False, "onboot": False, "template": True}
TEMPLATE |= {"state": "stopped", "disk_bytes": 1 << 30}
SITES: dict[str, dict[str, Any]] = {
    "populated": {},
    "empty": {"guests": []},
    "9.3": {"guests": [], "version": "9.3.1"},
    "vm template": {"block": {"template": "vm:900"}, "guests": [TEMPLATE]},
    "container template": {"block": {"template": "ct:900"}, "guests": [{**TEMPLATE, "kind": "ct"}]},
}


class Killed(BaseException):
    """The run's process is gone."""


def site(name: str = "populated", **more: Any) -> Played:
    return Played(**{"storages": [ZFS], "backup": {"storage": "pbs1"}, **SITES[name], **more})


def created(played: Played, *nodes: str) -> tuple[OwnGuest, ...]:
    guests = played.lay_out(*nodes)
    create(played.observer, guests, RUN)
    return guests


@pytest.mark.parametrize("deactivates", [True, False])
def test_a_rebooted_node_keeps_no_device_on_shared_lvm(monkeypatch: pytest.MonkeyPatch, deactivates: bool) -> None:
    """Version 8 activates all volumes at a boot, and then can't activate a new one with an old name."""
    san = {"name": "san", "kind": "san", "fibre": True}
    web = {"vmid": 101, "name": "web", "node": "pve1", "storage": "san"}
    played = site(version="8.4.21", storages=[san], guests=[web])
    if not deactivates:
        monkeypatch.setattr(shared_lvm, "deactivate", lambda *_: [])
    guests = created(played, "pve1")
    world = played.world
    rebooted = played.world.nodes["pve2"]
    world.points.tell("node_booted", rebooted)
    assert remove(played.observer, guests, RUN) == []
    refusal = world.storages.lvm.refusal(world.storages["san"].spec, rebooted, int(guests[0].number))
    assert (refusal is None) is deactivates


@pytest.mark.slow
@pytest.mark.parametrize("name", SITES)
def test_guests_are_canaries_that_fail_over_and_leave_nothing(name: str) -> None:
    played = site(name)
    world = played.world
    before = played.contents()
    guests = created(played)
    assert guests[0].template or world.timeline.now < 120 * SECOND
    assert [list(world.guest_of(guest.sid).processes) for guest in guests] == [[guest.node] for guest in guests]
    assert all("net0" not in world.guest_of(guest.sid).config for guest in guests)
    (disk,) = played.site.cluster.hardware(guests[0].sid, "pve1").drives
    assert disk.backed_up == hardware(guests[0].config).drives[0].backed_up == (not guests[0].is_vm)
    canary = Canary(played.site.inside(guests[0].sid, "pve1"), "/var/tmp", RUN)
    canary.start(played.site.clock.deadline(10))
    played.gate.play(2)
    assert parse(canary.tail(played.site.clock.deadline(10), 0)[1])

    played.gate.kill("pve1")
    played.gate.until(lambda: all(world.guest_of(guest.sid).answering for guest in guests))
    played.gate.revive("pve1")
    played.gate.play(300)
    back_up(played.observer, guests[0], "pbs1", RUN)
    assert (world.pbs.snapshots[-1].vmid, len(world.pbs.snapshots[-1].saved)) == (9100, 1)

    assert remove(played.observer, guests, RUN) == []
    assert played.contents() == before
    assert not world.restores.purged
    played.after_act = lambda: pytest.fail("a second removal changed something")
    assert remove(played.observer, guests, RUN) == []


def test_on_bare_luns_a_guest_without_a_disk_fails_over_and_leaves_nothing() -> None:
    played = Played(storages=[{"name": "luns", "kind": "iscsi", "server": "10.99.8.8"}])
    played.site.guests = Guests([fake_site.guest("vm:101")])
    world = played.world
    before = played.contents()
    (guest,) = created(played, "pve1")
    devices = played.site.cluster.hardware(guest.sid, "pve1")
    assert (devices.drives, len(devices.all_paths), guest.entry("gold").canary) == ((), 2, False)
    assert all(files.find(needed.path) for needed in devices.all_paths for files in world.files.values())

    played.gate.kill("pve1")
    played.gate.until(lambda: world.guest_of(guest.sid).answering)
    played.gate.revive("pve1")
    played.gate.play(300)
    assert remove(played.observer, [guest], RUN) == []
    assert played.contents() == before


@pytest.mark.parametrize("defects", [[], ["writes-acknowledged-too-early"]])
def test_planted_defect_of_the_storage_loses_its_writes(defects: list[str]) -> None:
    played = site("empty", storages=[], defects=defects)
    (guest,), deadline = created(played, "pve1"), played.site.clock.deadline(600)
    canary = Canary(played.site.inside(guest.sid, "pve1"), "/var/tmp", RUN)
    canary.start(deadline)
    played.gate.play(20)
    written = parse(canary.tail(deadline, 0)[1])[-2]
    played.world.kill_guest(9100, "pve1")
    played.gate.until(lambda: played.world.guests[9100].answering)
    assert (written not in parse(canary.tail(deadline, 0)[1])) == bool(defects)


@pytest.mark.parametrize("version", ["8.4.1", "9.1.9"])
def test_guest_is_kept_on_the_nodes_that_have_its_storage(version: str) -> None:
    played = site(version=version)
    before = played.contents()
    guest = replace(played.lay_out("pve1")[0], only_on=("pve1", "pve3"))
    create(played.observer, [guest], RUN)
    assert played.site.cluster.ha_rules().candidates() == {guest.sid: {"pve1", "pve3"}}
    assert remove(played.observer, [guest], RUN) == []
    assert played.contents() == before


@pytest.mark.parametrize("version", ["8.4.1", "9.1.9"])
def test_guest_fails_back_and_can_be_moved_if_a_test_needs_that(version: str) -> None:
    played = site("empty", storages=[], version=version)
    before, (first, second), nodes = played.contents(), played.lay_out("pve1", "pve2"), played.site.nodes.names
    create(played.observer, [first, second], RUN, to_move=[second.sid])
    assert keepable(played.site.cluster.ha_rules(), nodes, second.sid) == {*nodes}
    played.gate.kill("pve1")
    played.gate.until(lambda: played.world.guest_of(first.sid).answering)
    played.gate.revive("pve1")
    played.gate.play(300)
    assert list(played.world.guest_of(first.sid).processes) == ["pve1"]
    assert remove(played.observer, [first, second], RUN) == []
    assert played.contents() == before


def test_last_ha_guest_is_removed_right_after_a_reset_of_version_8() -> None:
    played = site("empty", storages=[], version="8.4.1")
    before = played.contents()
    guests = created(played, "pve1")
    for node in played.world.nodes.values():
        played.world.power.reset_now(node, "a test")
    played.gate.until(lambda: all(node.api_up and played.world.quorate(node) for node in played.world.nodes.values()))
    assert played.site.cluster.manager().silence > 60
    assert remove(played.observer, guests, RUN) == []
    assert played.contents() == before


def interrupted_at(step: int, name: str, *, reset: bool) -> bool:
    """Kill the run after so many requests to the nodes, and remove its guest. Return False if it had ended before."""
    played = site(name)
    before = played.contents()
    guests = played.lay_out("pve1")[1:]
    acts = count(1)

    def kill() -> None:
        if next(acts) == step:
            raise Killed

    played.after_act = kill
    with suppress(Killed):
        create(played.observer, guests, RUN)
        back_up(played.observer, guests[0], "pbs1", RUN)
        remove(played.observer, guests, RUN)
        return False
    if reset:
        guest = played.world.guests.get(int(guests[0].number))
        played.world.reset(played.world.nodes[guest.config_node if guest else "pve1"], "test")
        played.gate.play(200)
    assert remove(played.observer, guests, RUN) == [], step
    played.gate.play(70)
    assert played.contents() == before, step
    return True


KILLED_ON = [(name, reset) for name in list(SITES)[1:] for reset in (False, True)]


@pytest.mark.parametrize(
    ("name", "reset", "stride"),
    [
        ("empty", False, 7),
        pytest.param("empty", False, 1, marks=pytest.mark.slow),
        *(pytest.param(name, reset, 5, marks=pytest.mark.slow) for name, reset in KILLED_ON[1:]),
        # the same with the steps between
        *(pytest.param(name, reset, 1, marks=pytest.mark.night) for name, reset in KILLED_ON[1:]),
    ],
)
def test_kill_after_any_step_is_healed(name: str, reset: bool, stride: int) -> None:
    """Also if the guest's node is reset at that moment, in the middle of a command."""
    assert next(step for step in count(1, stride) if not interrupted_at(step, name, reset=reset)) > 30


def test_guest_in_error_with_a_lock_and_protection_is_removed() -> None:
    played = site(storages=[])
    world = played.world
    before = played.contents()
    guests = created(played, "pve1")
    told(played.gate, "qm set 9100 --protection 1")
    world.guests[9100].start_failures = 99
    world.kill_guest(9100, "pve1")
    played.gate.until(lambda: world.pmxcfs.store.manager["service_status"]["vm:9100"]["state"] == "error")
    world.guests[9100].lock = "migrate"
    assert remove(played.observer, guests, RUN) == []
    assert played.contents() == before


def test_backup_job_is_not_interrupted() -> None:
    played = site("empty", storages=[])
    guests = created(played, "pve1")
    backup_job.schedule(played.world, 0)
    played.gate.play(1)
    remove(played.observer, guests, RUN)
    tasks = {task.type: task for task in played.site.cluster.recent_tasks(0) if task.node == "pve1"}
    assert tasks["qmstop"].began >= tasks["vzdump"].began + backup_job.EACH


def test_guests_and_backups_of_another_run_stay() -> None:
    played = site()
    guests = created(played, "pve1")
    back_up(played.observer, guests[0], "pbs1", RUN)
    before = played.contents()
    with pytest.raises(PreflightRefused) as refused:
        create(played.observer, guests, "ffffffff")
    assert carried_by(refused.value)[0].code == "site-changing"
    assert remove(played.observer, guests, "ffffffff") == []
    assert played.contents() == before


def test_guest_that_took_our_number_in_the_last_moment_stays() -> None:
    played = site(storages=[])
    played.after_act = lambda: 9100 in played.world.guests or told(played.gate, "qm create 9100", "pve2")
    guests = played.lay_out("pve1")
    with pytest.raises(PreflightRefused, match="already exists") as refused:
        create(played.observer, guests, RUN)
    assert carried_by(refused.value)[0].code == "test-guests-not-created"
    played.after_act = lambda: None
    played.world.guests[9100].config = {"lock": "create"}
    assert len(remove(played.observer, guests, RUN)) == 1
    assert 9100 in played.world.guests


def test_what_we_may_not_delete_is_named() -> None:
    played = site(storages=[])
    world = played.world
    guests = created(played, "pve1")
    back_up(played.observer, guests[0], "pbs1", RUN)
    world.pbs.snapshots[-1].protected = True
    world.restores.volumes["shared:vm-9100-disk-1"] = ("shared", 9100, 1 << 30)
    volume, backup = remove(played.observer, guests, RUN)
    assert world.pbs.snapshots[-1].name in backup
    assert "shared:vm-9100-disk-1" in volume
    assert (list(world.restores.volumes), 9100 in world.guests) == (["shared:vm-9100-disk-1"], False)


def test_guest_with_a_disk_of_somebody_else_stays_and_the_others_go() -> None:
    played = site(storages=[])
    guests = created(played)
    told(played.gate, "qm set 9100 --unused0 local-lvm:vm-9100-disk-0")
    with pytest.raises(HealFailed, match="local-lvm:vm-9100-disk-0"):
        remove(played.observer, guests, RUN)
    assert played.world.restores.made == {9100}


@pytest.mark.slow
def test_removal_fails_while_a_replica_is_out_of_reach_and_ends_later() -> None:
    played = site("empty")
    before = played.contents()
    guests = created(played, "pve1")
    played.gate.kill("pve3")
    with pytest.raises(HealFailed, match="pve3"):
        remove(played.observer, guests, RUN)
    played.gate.revive("pve3")
    assert remove(played.observer, guests, RUN) == []
    assert played.contents() == before


def test_first_replication_waits_behind_a_long_job_of_the_site() -> None:
    guest = {"vmid": 101, "name": "db", "node": "pve1", "storage": "tank"}
    played = site(guests=[guest], replication=[{"guest": "vm:101", "target": "pve2", "seconds": 200}])
    played.world.replication.run_alone(played.world.replication.jobs["101-0"], played.world.nodes["pve1"])
    created(played, "pve1")
    assert {(9100, "pve2"), (9100, "pve3")} <= played.world.replication.copies.keys()


@pytest.mark.slow
def test_backup_on_an_empty_site_is_restored_with_its_content(monkeypatch: pytest.MonkeyPatch) -> None:
    """Over real SSH and HTTPS, with the documented roles."""
    restore = {"ids": [9000, 9009], "storage": "local-lvm", "checksum_file": CONTENT_FILE}
    blocks = {"guests": [], "test_guests": {"ids": [9100, 9139]}, "backup": {"storage": "pbs1", "restore": restore}}
    with site_kit.site(monkeypatch, blocks, guests=[], token_acl={"/": [*RUNS, *RESTORES]}) as observer:
        handles = observer.site
        guests = lay_out(handles, handles.nodes.names)
        create(observer, guests, RUN)
        back_up(observer, guests[0], "pbs1", RUN)
        choice = chosen(observer, Guest(guests[0].sid, "gold", None, (), canary=True))
        fault = planned(observer, choice, f"pveha-{RUN}-guest-restored-1", live=False)
        copy = choice.copy(fault)
        fault.inject(observer)
        wait_until(restored(copy), 60, observer)
        handles.copies.start(copy.sid, copy.node, handles.clock.deadline(10))
        wait_until(answers_inside(copy), 60, observer)
        assert same_content(copy).ask(observer).verdict == "yes"
        fault.heal(observer)
        assert remove(observer, guests, RUN) == []
        assert (handles.cluster.guests(), handles.backups.every("pve1")) == ({}, ())
