"""Which guests move where, which are shut down, and when a node isn't emptied at all."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import PreflightRefused, Unreachable
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.cluster.migration_preconditions import Preconditions
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.site_facts import move_facts
from pytest_pveha.readiness.aligned_versions import _processors
from pytest_pveha.readiness.host_settings import pending_changes
from pytest_pveha.readiness.way_home import way_home
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.plan import live_scene
from pytest_pveha.run.planning.trials import risks_of
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.sim.world.network import OUTSIDE
from pytest_pveha.staging.provision.own_guest import OwnGuest
from tests.support.api_kit import FIRST
from tests.support.fake_site import state
from tests.support.moves_kit import GIB, Moving, guest

ISO = "local:iso/installer.iso"
LOCAL = guest(storage="local-lvm")
CONTAINER = guest(kind="ct")
STUCK = ["guest-must-not-stop"]
PRIVATE = "virtio=BC:24:11:00:01:01,bridge=vmbr1"


@pytest.fixture
def site(tmp_path: Path) -> Moving:
    return Moving(tmp_path)


def moves(site: Moving) -> dict[str, str]:
    return dict(site.evacuations().of("pve1").moves)


def shutdowns(site: Moving) -> dict[str, str]:
    return dict(site.evacuations().of("pve1").shutdowns)


# --- where a guest can go


@pytest.mark.parametrize(
    ("gib", "busy", "targets"),
    [(8, 1.0, {"pve2"}), (13, 1.0, {"pve2", "pve3"}), (8, 3.0, {"pve2", "pve3"})],
    ids=["one suffices", "it would be nearly full", "its processors would be too busy"],
)
def test_a_node_is_emptied_onto_as_few_others_as_carry_it_easily(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, gib: int, busy: float, targets: set[str]
) -> None:
    """Each node has 64 GiB and 8 processors."""
    site = Moving(tmp_path, *(guest(vmid, memory_bytes=gib * GIB) for vmid in range(110, 114)))
    loads = {name: replace(load, busy=busy) for name, load in site.site.cluster.loads().items()}
    rows = {sid: replace(row, busy=busy / 4) for sid, row in site.site.cluster.guests().items()}
    monkeypatch.setattr(Cluster, "loads", lambda *_: loads)
    monkeypatch.setattr(Cluster, "guests", lambda *_: rows)
    assert set(moves(site).values()) == targets


@pytest.mark.parametrize(("gib", "target"), [(8, "pve3"), (11, "pve2")], ids=["it suffices", "it needs a second"])
def test_a_preferred_target_wins_unless_that_takes_more_targets(tmp_path: Path, gib: int, target: str) -> None:
    """pve2 has more free memory than pve3."""
    leaving = [guest(vmid, memory_bytes=gib * GIB) for vmid in range(110, 114)]
    site = Moving(tmp_path, *leaving, guest(120, node="pve3", memory_bytes=8 * GIB))
    assert set(site.evacuations(preferred={"pve3"}).of("pve1").moves.values()) == {target}


def test_only_a_guest_that_cannot_follow_the_others_goes_to_a_further_node(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(), guest(111), guest(112))
    site.replace("bridges", lambda bridges, node: bridges if node.name == "pve2" else [*bridges, "vmbr1"])
    site.configure(111, net1=PRIVATE)
    assert moves(site) == {"vm:110": "pve2", "vm:111": "pve3", "vm:112": "pve2"}


@pytest.mark.parametrize(
    ("settings", "target"),
    [
        ({"cpu": "host"}, "pve3"),
        ({"cpu": "cputype=max"}, "pve3"),
        ({"args": "-cpu 'host,kvm=off'"}, "pve3"),
        ({"cpu": "x86-64-v2-AES"}, "pve2"),
    ],
)
def test_a_vm_with_its_nodes_cpu_goes_to_an_equal_one(site: Moving, settings, target: str) -> None:
    site.configure(**settings)
    site.older_cpu("pve2")
    assert moves(site) == {"vm:110": target}


def test_a_better_cpu_is_no_target_because_the_way_back_kills(site: Moving) -> None:
    site.configure(cpu="host")
    site.older_cpu("pve1")
    assert list(shutdowns(site)) == ["vm:110"]
    assert (site.migrate("pve2"), site.migrate("pve1")) == (["pve2"], [])


def test_the_running_cpu_counts_for_moves_and_checks_also_without_ha(site: Moving) -> None:
    site.configure(cpu="host")
    site.replace("pending_changes", lambda changes, one: {"cpu": "kvm64"})
    site.older_cpu("pve2")
    assert moves(site) == {"vm:110": "pve3"}
    for check in (_processors, pending_changes):
        assert [(one.subject, one.level) for one in check.ask(site.observer).findings] == [("vm:110", "warning")]


def test_a_vm_avoids_a_qemu_without_its_machine_type(site: Moving) -> None:
    site.older_qemu("pve2")
    assert moves(site) == {"vm:110": "pve3"}
    assert site.migrate("pve2") == ["pve1"]


def test_a_vm_that_booted_on_the_older_qemu_may_go_there(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(node="pve2"))
    site.older_qemu("pve2")
    assert site.migrate("pve1") == ["pve1"]
    assert moves(site) == {"vm:110": "pve2"}


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"ide3": "cdrom,media=cdrom"}, "eject"),
        ({"ide2": f"{ISO},media=cdrom"}, "eject"),
        ({"vga": "std,clipboard=vnc"}, "clipboard"),
        ({"ivshmem": "size=32"}, "ivshmem"),
        ({"amd-sev": "type=std"}, "amd-sev"),
    ],
)
def test_what_proxmox_refuses_is_known_even_without_its_answer(tmp_path: Path, settings, named: str) -> None:
    site = Moving(tmp_path, version="8.4.1")
    site.configure(**settings)
    site.replace("file", lambda text, node, path: "Y" if "sev" in path else text)
    iso = {"volid": ISO, "format": "iso", "content": "iso", "size": 1}
    site.replace("storage_volumes", lambda volumes, storage, node: [*volumes, iso])
    assert site.site.cluster.preconditions("vm:110", "pve1") != Preconditions()
    state(site.site.cluster, preconditions=Preconditions())
    assert named in shutdowns(site)["vm:110"]
    assert site.migrate("pve2") == ["pve1"]


@pytest.mark.parametrize(
    "settings",
    [{"vga": "std,clipboard=vnc"}, {"ide2": "local-lvm:vm-110-cloudinit,media=cdrom"}, {"usb0": "spice"}],
)
def test_what_migrates_on_version_9_is_not_shut_down(site: Moving, settings) -> None:
    site.configure(**settings)
    assert moves(site) == {"vm:110": "pve2"}
    assert site.migrate("pve2") == ["pve2"]


def test_a_snapshot_with_a_local_medium_forbids_the_migration(site: Moving) -> None:
    site.replace("guest_snapshots", lambda snapshots, one: {"installed": {"ide2": f"{ISO},media=cdrom"}})
    assert "snapshot installed" in shutdowns(site)["vm:110"]
    assert site.migrate("pve2") == ["pve1"]


def test_a_detached_local_disk_is_not_copied_and_the_check_names_it(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(), guest(101, ha=True))
    site.configure(unused0="local-lvm:vm-110-disk-1")
    assert "unused0" in shutdowns(site)["vm:110"]
    found = [(one.code, one.subject, one.level) for one in way_home.ask(site.observer).findings]
    assert found == [("cannot-migrate", "vm:110", "warning")]


@pytest.mark.parametrize(
    ("answer", "targets"),
    [
        (Preconditions(closed={"pve2": "a new reason"}), ["pve3"]),
        (Preconditions(local_resources=("new-device0",)), []),
        (Preconditions(local_volumes=("hidden:vm-110-disk-1",)), []),
    ],
)
def test_proxmoxs_answer_counts_where_we_see_no_reason(site: Moving, answer, targets) -> None:
    state(site.site.cluster, preconditions=answer)
    assert list(moves(site).values()) == targets


def test_a_container_moves_although_version_8_has_no_answer_about_it(tmp_path: Path) -> None:
    assert moves(Moving(tmp_path, CONTAINER, version="8.4.1")) == {"ct:110": "pve2"}


@pytest.mark.parametrize("question", ["hardware", "preconditions"])
def test_a_fact_that_cannot_be_read_shuts_nothing_down(site: Moving, question: str) -> None:
    state(site.site.cluster, **{question: Unreachable("timed out")})
    assert (site.refusals(), shutdowns(site)) == (["moves-unknown"], {})


def test_guests_on_a_bridge_without_a_port_move_together(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(), guest(111), guest(112, memory_bytes=50 * GIB))
    site.replace("bridges", lambda bridges, node: [*bridges, "vmbr1"])
    site.configure(110, net1=PRIVATE)
    site.configure(111, net1=PRIVATE)
    assert moves(site) == {"vm:110": "pve3", "vm:111": "pve3", "vm:112": "pve2"}
    assert site.evacuations().of("pve1").together == (("vm:110", "vm:111"),)


BEHIND_NAT = {"net0": PRIVATE, "ipconfig0": "ip=10.10.0.5/24,gw=10.10.0.1"}


@pytest.mark.parametrize("settings", [BEHIND_NAT, {"net0": PRIVATE}], ids=["known gateway", "unknown gateway"])
def test_an_ha_guest_behind_its_node_goes_only_where_that_nodes_address_is(tmp_path: Path, settings) -> None:
    site = Moving(tmp_path, guest(ha=True), nat_bridges=["vmbr1"])
    site.configure(**settings)
    site.replace("gateway_address", lambda address, node: "10.10.0.2" if node.name == "pve2" else address)
    assert moves(site) == {"vm:110": "pve3"}
    (risk,) = risks_of(site.site, Staging(emptied=(site.evacuations().of("pve1"),)))
    assert "vm:110" in risk


@pytest.mark.parametrize(
    ("nat", "own", "neighbour", "routed"),
    [
        (True, {"net0": PRIVATE}, {}, ["vmbr1"]),
        (False, BEHIND_NAT, {}, ["vmbr1"]),
        (False, BEHIND_NAT, {"net1": PRIVATE}, []),
        (False, {"net0": PRIVATE}, {}, []),
        (False, {"ipconfig0": "gw=10.99.0.254"}, {}, []),
    ],
    ids=["the node has an address", "nobody else is the gateway", "a guest is the router", "isolated", "bridged"],
)
def test_a_guest_without_ha_stays_if_its_node_routes_for_it(tmp_path: Path, nat, own, neighbour, routed) -> None:
    site = Moving(tmp_path, guest(), guest(111), nat_bridges=["vmbr1"] * nat)
    site.replace("bridges", lambda bridges, node: [*bridges, "vmbr1"])
    site.configure(110, **own)
    site.configure(111, **neighbour)
    assert ("vm:110" in moves(site)) == (not routed)
    assert [bridge for bridge in ("vmbr0", "vmbr1") if bridge in shutdowns(site).get("vm:110", "")] == routed


def test_the_cache_of_zfs_leaves_room_for_guests(tmp_path: Path) -> None:
    site = Moving(tmp_path, arc_max_bytes=1024 * GIB)
    total, used = site.site.cluster.memory()["pve2"]
    assert (total - used, moves(site)) == (GIB, {"vm:110": "pve2"})
    assert site.site.memory()["pve2"] == (total, 2 * GIB + total // 32)


def test_a_small_cache_on_a_nearly_empty_node_counts_as_free_too(tmp_path: Path) -> None:
    """Otherwise a shutdown that makes room would take the cache out of the sum on which the plan relied."""
    site = Moving(tmp_path, arc_max_bytes=4 * GIB)
    total, used = site.site.cluster.memory()["pve2"]
    assert total // 32 + 2 * GIB < used < total / 10
    assert site.site.memory()["pve2"] == (total, 2 * GIB + total // 32)


def test_a_token_alone_finds_the_cache_in_the_statistics(tmp_path: Path) -> None:
    site = Moving(tmp_path, arc_max_bytes=1024 * GIB).site
    no_shell = cast("Any", SimpleNamespace(exists=False))
    without_shells = Nodes(Node(name, no_shell, None, site.clock, ()) for name in site.nodes.names)
    assert replace(site, nodes=without_shells).memory() == site.memory()


def test_the_cache_of_a_node_that_does_not_tell_counts_as_used(tmp_path: Path) -> None:
    site = Moving(tmp_path, arc_max_bytes=1024 * GIB)
    state(site.site.nodes["pve2"], command=Unreachable("timed out"))
    assert site.site.memory()["pve2"] == site.site.cluster.memory()["pve2"]


def test_test_guests_need_amd64(site: Moving) -> None:
    site.replace("architecture", lambda machine, node: "aarch64")
    with pytest.raises(PreflightRefused, match="test guests need amd64, but pve1 is arm64"):
        site.lay_out("pve1")


def test_an_isolated_guest_is_not_let_out_by_a_bridge_of_the_same_name(site: Moving) -> None:
    site.replace("uplink", lambda plugged_in, node: node.name == "pve2")
    assert moves(site) == {"vm:110": "pve3"}


def test_members_of_a_service_share_a_node_only_if_they_must(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(), guest(111, "pve2"), guest(112, "pve3", memory_bytes=16 * GIB))
    assert moves(site) == {"vm:110": "pve2"}
    site.blocks["guests"] = [{"id": sid, "tier": "gold", "ha": False} for sid in ("vm:110", "vm:111")]
    site.blocks["services"] = {"dns": {"members": ["vm:110", "vm:111"], "rto": "30 s"}}
    assert (moves(site), site.evacuations().of("pve1").crowded) == ({"vm:110": "pve3"}, ())
    site.consent(never_touch={"nodes": ["pve3"]})
    assert (moves(site), site.evacuations().of("pve1").crowded) == ({"vm:110": "pve2"}, ("vm:110",))


def test_a_stopped_ha_guest_on_a_local_disk_is_kept_and_needs_consent(tmp_path: Path) -> None:
    stopped = {"ha": True, "state": "stopped"}
    site = Moving(tmp_path, LOCAL | stopped, guest(111) | stopped)
    assert (site.evacuations().of("pve1").kept, site.refusals()) == (("vm:110",), [])
    site.consent(bystanders=[])
    assert site.refusals() == ["moves-not-granted"]


def test_a_lock_refuses_its_node_unless_a_task_holds_it(site: Moving) -> None:
    site.world.guests[110].lock = "backup"
    assert (site.refusals(), site.refusals("pve2")) == (["stale-lock"], [])
    assert site.migrate("pve2") == ["pve1"]
    site.world.open_task(site.world.nodes["pve1"], "vzdump", "", "root@pam")
    assert (site.refusals(), moves(site)) == ([], {"vm:110": "pve2"})


# --- which guests never stop


@pytest.mark.parametrize(
    "settings",
    [
        {"ide2": f"{ISO},media=cdrom"},
        {"scsi1": "/dev/disk/by-id/unplugged"},
        {"hookscript": "local:snippets/deleted.sh"},
        {"net1": PRIVATE},
    ],
)
def test_a_guest_that_could_not_start_again_is_never_stopped(site: Moving, settings) -> None:
    site.configure(**settings)
    site.consent(clean_stops=["vm:110"])
    assert (site.refusals(), site.evacuations().of("pve1").guests) == (STUCK, [])


@pytest.mark.parametrize(("one", "refusals"), [(LOCAL, STUCK), (CONTAINER, STUCK), (guest(), [])])
def test_a_guest_with_pending_changes_is_never_restarted(tmp_path: Path, one, refusals) -> None:
    site = Moving(tmp_path, one)
    site.replace("pending_changes", lambda changes, _: {"memory": "64"})
    assert site.refusals() == refusals


def name_servers(site: Moving, *addresses: str) -> None:
    text = "".join(f"nameserver {address}\n" for address in addresses)
    site.replace("file", lambda old, node, path: text if path == "/etc/resolv.conf" else old)


@pytest.mark.parametrize(
    ("address", "refusals"),
    [("10.99.0.1", STUCK), ("10.99.0.2", STUCK), ("10.99.0.3", STUCK), (OUTSIDE, STUCK), ("10.99.0.5", STUCK),
     ("10.99.0.6", [])],
    ids=["gateway", "name server", "storage", "VPN", "quorum device", "nothing"],
)  # fmt: skip
def test_a_guest_that_the_nodes_or_the_runner_need_is_never_shut_down(tmp_path: Path, address: str, refusals) -> None:
    site = Moving(tmp_path, LOCAL, storages=[{"name": "nas", "kind": "nfs", "server": "10.99.0.3"}])
    name_servers(site, "10.99.0.2")
    site.site = replace(site.site, layout=replace(site.site.layout, device="10.99.0.5"))
    site.configure(ipconfig0=f"ip={address}/16")
    assert site.refusals() == refusals


@pytest.mark.parametrize(("node", "refusals"), [("pve1", STUCK * 2), ("pve2", [])])
def test_one_of_two_name_servers_may_stop_and_is_known_by_its_mac(tmp_path: Path, node: str, refusals) -> None:
    site = Moving(tmp_path, LOCAL | {"agent": False}, guest(111, node, storage="local-lvm", agent=False))
    name_servers(site, *map(site.world.network.guest_address, (110, 111)))
    assert site.refusals() == refusals


def test_a_gateway_with_a_nic_of_its_own_is_known_by_its_agent(site: Moving) -> None:
    site.configure(hostpci0="0000:03:00.0")
    state(site.site.cluster, reported_addresses=frozenset({"10.99.0.1"}))
    assert site.refusals() == STUCK


def test_a_container_may_move_as_the_gateway_but_not_as_the_runner(tmp_path: Path, monkeypatch) -> None:
    site = Moving(tmp_path, CONTAINER)
    site.configure(net0="name=eth0,bridge=vmbr0,hwaddr=BC:24:11:00:00:6E,ip=10.99.0.1/16")
    assert (site.refusals(), moves(site)) == ([], {"ct:110": "pve2"})
    monkeypatch.setattr(move_facts, "own_marks", lambda: frozenset({"bc:24:11:00:00:6e"}))
    assert (site.refusals(), moves(site)) == (STUCK, {})


# --- consent and room


@pytest.mark.parametrize(
    ("one", "consent", "refusals"),
    [
        (guest(), {"bystanders": ["vm:110"]}, []),
        (guest(), {"bystanders": []}, ["moves-not-granted"]),
        (guest(), {"never_touch": {"guests": ["vm:110"]}}, ["moves-not-granted"]),
        (LOCAL, {}, ["clean-stops-not-granted"]),
        (LOCAL, {"clean_stops": ["vm:110"]}, []),
        (LOCAL, {"clean_stops": ["vm:110"], "never_touch": {"guests": ["vm:110"]}}, ["moves-not-granted"]),
        (CONTAINER, {"clean_stops": ["ct:111"]}, ["clean-stops-not-granted"]),
        (CONTAINER, {"clean_stops": ["ct:110"]}, []),
    ],
)
def test_each_move_and_stop_needs_consent(tmp_path: Path, one, consent, refusals) -> None:
    site = Moving(tmp_path, one)
    site.consent(**consent)
    assert site.refusals() == refusals


def test_no_guest_moves_to_a_node_that_must_not_be_touched(site: Moving) -> None:
    site.consent(never_touch={"nodes": ["pve2"]})
    assert moves(site) == {"vm:110": "pve3"}


def test_targets_keep_room_for_visiting_test_guests_and_for_their_own(site: Moving) -> None:
    total, _ = site.site.cluster.memory()["pve2"]
    visitor = OwnGuest("vm:9100", "test", "pve1", "shared", memory=total)
    assert site.refusals(own=[visitor]) == ["no-room-to-evacuate"]
    assert site.evacuations([replace(visitor, node="pve2")]).of("pve1").moves == {"vm:110": "pve3"}


# --- tests that move a guest, and test guests


def test_a_test_moves_its_guest_only_where_it_survives(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(101, ha=True))
    site.configure(101, cpu="host")
    site.older_cpu("pve2")
    guests = SiteGuests(site.site, [FIRST])
    assert guests.other_node_for(FIRST).name == "pve3"
    assert [node.name for node in guests.untried_nodes_for(FIRST)] == ["pve3"]


def test_a_sites_own_test_is_refused_a_move_that_would_kill_its_guest(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(101, ha=True))
    site.configure(101, cpu="host")
    site.older_cpu("pve2")
    GuestMoved("vm:101", "pve1", "pve3", alive=True).preflight(site.observer)
    with pytest.raises(PreflightRefused, match="avx2"):
        GuestMoved("vm:101", "pve1", "pve2", alive=True).preflight(site.observer)


def test_a_vm_that_cannot_migrate_live_is_only_relocated(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(101, ha=True))
    site.configure(101, ivshmem="size=32")
    guests = SiteGuests(site.site, [FIRST])
    assert guests.other_node_for(FIRST).name == "pve2"
    with pytest.raises(pytest.skip.Exception, match=r"not proven.*ivshmem"):
        guests.untried_nodes_for(FIRST)


def test_a_test_does_not_part_guests_on_a_bridge_without_a_port(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(101, ha=True), guest())
    site.replace("bridges", lambda bridges, node: [*bridges, "vmbr1"])
    site.configure(101, net1=PRIVATE)
    site.configure(110, net1=PRIVATE)
    with pytest.raises(pytest.skip.Exception, match="vm:110"):
        SiteGuests(site.site, [FIRST]).other_node_for(FIRST)


def test_test_guests_get_the_newest_machine_type_that_all_nodes_have(site: Moving) -> None:
    assert site.lay_out("pve1")[0].settings["machine"] == "pc-i440fx-10.1"
    site.older_qemu("pve2")
    assert {one.settings["machine"] for one in site.lay_out()} == {"pc-i440fx-10.0+pve1"}


def test_clones_of_a_template_get_a_cpu_and_a_machine_type_that_all_nodes_have(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(template=True, state="stopped"), block={"template": "vm:110"})
    site.configure(cpu="host", machine="q35")
    site.replace("processor_flags", lambda flags, node: f"{flags} ssse3 sse4_1 sse4_2 popcnt")
    site.older_cpu("pve2")
    site.older_qemu("pve2")
    config = site.lay_out("pve1")[0].config
    assert (config["cpu"], config["machine"]) == ("x86-64-v2-AES", "pc-q35-10.0+pve1")


@pytest.mark.parametrize(
    ("configured", "gib", "refusals"),
    [
        (60, {"VmRSS": 30}, []),
        (60, {"VmRSS": 50}, ["no-room-to-evacuate"]),  # it would fit without the margin
        (60, {"VmRSS": 30, "VmSwap": 20}, ["no-room-to-evacuate"]),
        (60, {"VmRSS": 1, "HugetlbPages": 60}, ["no-room-to-evacuate"]),
        (100, {"VmRSS": 30}, ["no-room-to-evacuate"]),  # it is larger than a node
        (60, {}, ["moves-unknown"]),
        (40, {}, []),
    ],
)
def test_a_vm_needs_the_memory_that_its_process_holds(tmp_path: Path, configured, gib, refusals) -> None:
    site = Moving(tmp_path, guest(memory_bytes=configured << 30, used_bytes=1 << 30))
    status = "".join(f"{name}:\t{size << 20} kB\n" for name, size in gib.items())
    site.replace("file", lambda text, node, path: status if path.endswith("/status") else text)
    assert site.refusals() == refusals


def test_the_plan_has_a_guest_that_ha_runs_although_the_clusters_list_calls_it_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Moving(tmp_path, guest(kind="ct", ha=True))
    stale = {sid: replace(row, status="stopped") for sid, row in site.site.cluster.guests().items()}
    monkeypatch.setattr(type(site.site.cluster), "guests", lambda cluster, deadline=None: stale)
    assert [placed.id for placed in live_scene(site.site).guests] == list(moves(site)) == ["ct:110"]


def test_a_vm_with_cloud_init_changes_must_not_stop(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(storage="local-lvm"))
    site.configure(ide2="local-lvm:vm-110-cloudinit,media=cdrom", ciuser="anna")
    assert site.refusals() == []
    site.replace("cloud_init_image", lambda old, one: {"ciuser": "ben"})
    assert site.refusals() == ["guest-must-not-stop"]
