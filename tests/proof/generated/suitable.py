"""Which tests, planted defects and regressions make sense on a generated site."""

from collections.abc import Callable

from pytest_pveha.sim.defects import DEFECTS
from tests.proof.generated.healthy_site import Site

Suits = Callable[[Site], bool]
SERVED = ("nfs", "iscsi", "san")
"""The kinds of storage that have a server."""


def takes_test_guests(site: Site) -> bool:
    """Return whether a run can create a guest that fails over. A bare LUN has no room for a new disk."""
    kinds = {storage["type"] for storage in site.simulator["storages"].values()}
    return bool(kinds & {"nfs", "san", "rbd"} or site.replicates_ha_guests)


def _any_site(site: Site) -> bool:
    return True


def _three_nodes(site: Site) -> bool:
    return len(site.nodes) >= 3


def _bmcs(site: Site) -> bool:
    return all(bmc.get("state") != "absent" for bmc in site.simulator["bmcs"])


def _quorum_device(site: Site) -> bool:
    return "quorum_device" in site.blocks


def _two_links(site: Site) -> bool:
    return site.simulator["links"] == 2


def _bond(site: Site) -> bool:
    return "bonds" in site.simulator


def _backups(site: Site) -> bool:
    return "backup" in site.blocks


def _containers(site: Site) -> bool:
    return any(guest["id"].startswith("ct:") for guest in site.kept_running)


def _policy(name: str) -> Suits:
    return lambda site: site.simulator["shutdown_policy"] == name


def _guests_on(*kinds: str) -> Suits:
    """Return the question whether an HA guest has its disks on a storage of one of these kinds."""
    return lambda site: any(site.simulator["storages"][one["storage"]]["type"] in kinds for one in site.kept_running)


def _vm_with(setting: str) -> Suits:
    return lambda site: any(setting in str(guest.get("settings")) for guest in site.running)


BOOTING_TESTS: dict[str, Suits] = {
    "suites/nodes/test_clean_reboot.py::test_clean_reboot": _any_site,
    "suites/nodes/test_clean_reboot.py::test_clean_power_off": _bmcs,
    "suites/nodes/test_failback.py::test_failback": _bmcs,
    "suites/nodes/test_hang.py::test_hang_of_one_node": _any_site,
    "suites/nodes/test_kernel_crash.py::test_kernel_crash_of_one_node": _bmcs,
    "suites/nodes/test_power_loss.py::test_power_loss_of_one_node": _bmcs,
    "suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node": _any_site,
    "suites/quorum/test_partition.py::test_minority_stops_before_majority_starts": _three_nodes,
    "suites/quorum/test_partition.py::test_node_without_device_and_peer_stops": _quorum_device,
}
"""Tests after which a node boots."""

NODE_TESTS = BOOTING_TESTS | {"suites/nodes/test_maintenance.py::test_maintenance_on_and_off": _any_site}
"""Tests that take a node away from its guests."""

TESTS: dict[str, Suits] = NODE_TESTS | {
    "suites/backup/test_restore.py::test_restored_beside_itself": _backups,
    "suites/guests/test_each_guest.py::test_killed": _any_site,
    "suites/guests/test_each_guest.py::test_migrated_there_and_back": _any_site,
    "suites/guests/test_each_guest.py::test_relocated": _any_site,
    "suites/quorum/test_bond_member.py::test_bond_member_loss": _bond,
    "suites/quorum/test_link_loss.py::test_loss_of_a_link_everywhere": _two_links,
    "suites/quorum/test_pair_cut.py::test_long_cut_between_two_nodes": _three_nodes,
    "suites/quorum/test_partition.py::test_even_split_has_one_winner": _quorum_device,
    "suites/quorum/test_partition.py::test_short_cut_resets_nobody": _three_nodes,
    "suites/quorum/test_qdevice_loss.py::test_cluster_spares_the_quorum_device": _quorum_device,
    "suites/storage/test_ceph_host_loss.py::test_ceph_survives_the_loss_of_a_host": _guests_on("rbd"),
    "suites/storage/test_osd_failure.py::test_killed_osd_comes_back": _guests_on("rbd"),
    "suites/storage/test_replication_failover.py::test_failover_to_a_replica": _guests_on("zfs"),
    "suites/storage/test_shared_storage.py::test_guests_outlast_a_silent_server": _guests_on(*SERVED),
    "suites/storage/test_shared_storage.py::test_loss_of_a_portal": _guests_on("san"),
    "suites/storage/test_shared_storage.py::test_loss_of_one_path": _guests_on("san"),
    "suites/storage/test_shared_storage.py::test_one_node_without_storage": _guests_on(*SERVED),
    "suites/upgrade/test_rolling.py::test_rolling_reboot": _any_site,
    "suites/upgrade/test_rolling.py::test_rolling_restart_of_ha": _any_site,
}

PLANTED: dict[str, Suits] = {
    # fencing and recovery
    "another-is-fenced-too": _three_nodes,
    "guest-given-up": _any_site,
    "half-alive-node": _any_site,
    "minority-keeps-quorum": _three_nodes,
    "mux-restarts-itself": _any_site,
    "never-fences": _any_site,
    "other-node-reboots-too": _three_nodes,
    "qnetd-decides-late": _quorum_device,
    "recovers-before-death": _any_site,
    "second-link-on-same-cable": _two_links,
    "watchdog-bites-late": _any_site,
    "watchdog-never-bites": _any_site,
    # guests
    "guest-migration-fails": _any_site,
    "guest-not-restarted-after-kill": _any_site,
    "guest-relapses": _any_site,
    "moved-container-dies": _containers,
    "old-node-restarts-migrated-guest": _any_site,
    "protected-guest-dies": _any_site,
    "recovered-guest-dies-again": _any_site,
    "unreachable-after-recovery": _any_site,
    # a node's return
    "returned-lrm-starts-nothing": _any_site,
    "returned-node-resets-again": _any_site,
    "returns-with-half-its-memory": _any_site,
    # planned work
    "guest-cannot-migrate": _policy("migrate"),
    "guest-lost-on-shutdown": _policy("conditional"),
    "maintenance-not-left": _any_site,
    "policy-not-obeyed": _policy("migrate"),
    "reboot-trips-watchdog": _policy("conditional"),
    "restart-kills-guests": _any_site,
    "shutdown-hangs": _policy("migrate"),
    "stays-frozen": _policy("conditional"),
    # storages and backups
    "backup-corrupt": _backups,
    "guests-give-up-on-stall": _guests_on("iscsi"),
    "ha-thrashes-in-stall": _guests_on("nfs"),
    "job-does-not-turn-round": _guests_on("zfs"),
    "nfs-stale-after-return": _guests_on("nfs"),
    "osd-flaps": _guests_on("rbd"),
    "restored-guest-does-not-boot": _backups,
    "san-path-stays-down": _guests_on("san"),
}
"""Shipped defects that name no node, guest or storage of the default site."""

REGRESSED: dict[str, Suits] = {
    "backup_with_tpm_hangs": lambda site: _backups(site) and _vm_with("tpmstate0")(site),
    "containers_cannot_be_restored": lambda site: _backups(site) and _containers(site),
    "guests_stall_after_migration": _any_site,
    "kernel_renames_nics": _any_site,
    "no_boot_from_megaraid": _vm_with("megasas"),
    "no_network_after_boot": _any_site,
    "rbd_commands_fail": _guests_on("rbd"),
    "windows_with_efi_cannot_migrate": _vm_with("tpmstate0"),
}
"""Those of ``tests/proof/mutants/regressions.py`` that need no guest with a certain number."""


def suitable(table: dict[str, Suits], site: Site) -> list[str]:
    return [name for name, suits in table.items() if suits(site)]


def catching(defect: str, site: Site) -> list[str]:
    """Return the tests that were written for that defect and suit the site."""
    tests = {catch.test.partition("[")[0] for catch in DEFECTS[defect].catches}
    return [test for test in suitable(TESTS, site) if test in tests]
