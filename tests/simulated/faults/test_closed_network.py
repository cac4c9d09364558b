"""No copy starts unless its node's kernel shows that each of its NICs is on a closed bridge."""

from dataclasses import replace

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.backup_restore import chosen, planned
from pytest_pveha.faults.closed_network import ClosedNetwork, closed_network
from pytest_pveha.handles.backup import job_exclusions
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.backup.closed_network import ClosedBridges, joined
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.copies import keep_apart, plugged_in, restored
from pytest_pveha.readiness.booted_copies import await_boot
from pytest_pveha.sim.world import bridges
from pytest_pveha.terms.finding import carried_by
from tests.support.lasting_site import wait
from tests.support.servers_kit import PlayingGate, shell
from tests.support.standby_kit import Standby
from tests.support.standby_site import BLOCKS

BRIDGE = "pveha0a1b2cn0"
NETWORK = ClosedNetwork("pve1", ((BRIDGE, "vmbr0", 1500, True),))


def restore(standby, sid="vm:101"):
    NETWORK.inject(standby.observer)
    choice = chosen(standby.observer, Guest(sid, "gold", None, ()))
    fault = planned(standby.observer, choice, "pveha-test-1", live=False)
    fault.inject(standby.observer)
    wait(standby.world, 60)
    return replace(choice.copy(fault), since=0, network=replace(NETWORK.network, copies=frozenset({fault.copy})))


def start(standby, copy):
    keep_apart(standby.observer, copy)
    return shell(PlayingGate(standby.world), "qm start 9000")


def added(standby):
    return bridges.added(standby.world, standby.world.nodes["pve1"])


def refused(action, *arguments):
    with pytest.raises(PreflightRefused) as caught:
        action(*arguments)
    return carried_by(caught.value)[0].code


@pytest.mark.parametrize(("sid", "name"), [("vm:101", "name"), ("ct:102", "hostname")])
def test_a_copy_keeps_its_name_mac_and_vlan_on_the_closed_bridge(sid, name):
    standby = Standby(first_site=[{"id": sid, "vlan": 20, "settings": {"onboot": "1"}}])
    copy = restore(standby, sid)
    assert bridges.nics(standby.world, standby.world.guests[9000]) == {}
    assert plugged_in(copy).ask(standby.observer).verdict == "no"
    assert start(standby, copy).status == 0
    saved = standby.backups(sid)[0].config
    now = standby.world.guests[9000].config
    assert (now["net0"], now[name], now["onboot"]) == (saved["net0"].replace("vmbr0", BRIDGE), saved[name], "0")
    assert plugged_in(copy).ask(standby.observer).verdict == "yes"


@pytest.mark.parametrize(
    "opening",
    [
        {"uplinks": ["eno2"]},
        {"uplinks": ["tap103i0"]},
        {"arp": True},
        {"switches": {"rp_filter": "0", "disable_ipv6": "1"}},
        {"switches": {"rp_filter": "1", "disable_ipv6": "0"}},
    ],
)
def test_no_copy_starts_on_a_bridge_that_isnt_closed(opening):
    standby = Standby()
    copy = restore(standby)
    added(standby)[BRIDGE] = replace(added(standby)[BRIDGE], **opening)
    assert refused(start, standby, copy) == "restore-not-isolated"


@pytest.mark.parametrize("nic", ["virtio=BC:24:11:00:00:07,bridge=vmbr0", "virtio=BC:24:11:00:00:07"])
def test_no_copy_starts_with_a_further_nic(nic):
    standby = Standby()
    copy = restore(standby)
    standby.world.guests[9000].config["net1"] = nic
    assert refused(start, standby, copy) == "restore-not-isolated"


def test_no_copy_starts_when_the_bridge_is_gone():
    standby = Standby()
    copy = restore(standby)
    assert NETWORK.healed(standby.observer).verdict == "no"
    NETWORK.heal(standby.observer)
    NETWORK.heal(standby.observer)
    assert NETWORK.healed(standby.observer).verdict == "yes"
    assert refused(start, standby, copy) == "restore-not-isolated"


def test_a_link_with_our_name_is_never_adopted():
    standby = Standby()
    added(standby)[BRIDGE] = bridges.Bridge()
    assert refused(NETWORK.preflight, standby.observer) == "left-over"


def test_only_nics_that_were_connected_join_and_without_a_firewall_bridge():
    saved = {
        "net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0,firewall=1,trunks=2;3",
        "net1": "virtio=BC:24:11:00:00:02,bridge=vmbr0,link_down=1",
        "net2": "virtio=BC:24:11:00:00:03",
    }
    network = ClosedBridges("pve1", {"vmbr0": BRIDGE})
    assert joined(saved, network) == {"net0": f"virtio=BC:24:11:00:00:01,bridge={BRIDGE},trunks=2;3"}


def test_the_last_copys_dead_man_takes_all_copies_out_of_a_backup_job():
    assert job_exclusions.dead_man("daily", ["130", "9000"], "9001", ["9000"]).endswith("--exclude=130")


@pytest.mark.parametrize(
    ("seconds", "units", "code"),
    [
        (0, [], "standby-boot-unfinished"),
        (60, [], None),
        (60, ["sys-kernel-config.mount", "systemd-networkd-wait-online.service"], None),
        (60, ["named.service"], "standby-units-failed"),
    ],
)
def test_a_containers_shell_isnt_its_boot(seconds, units, code):
    standby = Standby()
    standby.world.points.replace("failed_units", lambda usual, guest: units)
    copy = replace(restore(standby, "ct:102"), patience=0.0)
    start(standby, copy)
    wait(standby.world, seconds)
    finding = await_boot(standby.observer, copy).finding
    assert (finding and finding.code) == code


def test_an_agent_that_runs_no_programs_isnt_told_to_run_a_command():
    standby = Standby(first_site=[{"id": "vm:101", "guest_exec": False}])
    copy = restore(standby)
    start(standby, copy)
    wait(standby.world, 60)
    assert await_boot(standby.observer, copy).finding.code == "agent-runs-no-programs"


def test_a_restore_with_a_stated_size_ends_before_the_storage_is_full():
    terms = BLOCKS["backup"]["restore"] | {"guests": {"vm:101": {"data_size": "1 GiB"}}}
    standby = Standby({"backup": {"storage": "offsite", "restore": terms}})
    condition = restored(restore(standby))
    assert condition.ask(standby.observer).verdict == "yes"
    standby.world.points.replace("storage_used", lambda used, storage, node, total: total * 86 // 100)
    assert refused(condition.ask, standby.observer) == "restore-filled-storage"


def test_a_backup_that_a_sync_has_locked_isnt_called_broken():
    standby = Standby()
    standby.world.points.replace("restore_error", lambda usual, guest: "snapshot - locked by another operation")
    assert refused(restored(restore(standby)).ask, standby.observer) == "site-changing"


def test_there_is_no_closed_network_without_a_guest_for_the_consent():
    assert refused(closed_network, None, None, {}) == "test-incomplete"


@pytest.mark.parametrize(("kind", "gibibytes"), [("lvmthin", 90), ("lvm", 2048), ("zfspool", 2048)])
def test_the_interlock_gets_the_stated_size_only_on_a_thin_storage(monkeypatch, kind, gibibytes):
    terms = BLOCKS["backup"]["restore"] | {"guests": {"vm:101": {"data_size": "90 GiB"}}}
    standby = Standby({"backup": {"storage": "offsite", "restore": terms}})
    standby.backups("vm:101")[0].size = 2048 * 2**30
    choice = chosen(standby.observer, Guest("vm:101", "gold", None, ()))
    monkeypatch.setattr(Backups, "storage", lambda backups: {"type": kind})
    assert planned(standby.observer, choice, "pveha-test-1", live=False).reach.restoring.size == gibibytes * 2**30
