"""Planted defects of nodes that go down, rest, are updated and come back in good order."""

from dataclasses import replace
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, GuestProcess, Node


@defect(
    "the last node runs an older Proxmox VE than the others",
    "its update failed half-way, or its repository is not the others'",
    caught_by="suites/upgrade/test_rolling.py::test_rolling_restart_of_ha",
    verdict="rejected",
    finds="versions-differ-afterwards",
    naming=("pve3",),
    also=[
        Catch(
            "suites/readiness/test_readiness.py::test_nodes_are_as_they_are_meant[versions]",
            "accepted",
            finds="versions",
            naming=("pve3",),
            site="all storages",
        ),
    ],
)
def node_left_behind(site: Site) -> None:
    def older(version: str, node: Node) -> str:
        release = ".".join(version.split(".")[:2])
        return f"{release}.0" if node is site.last_node else version

    site.replace("node_version", older)


@defect(
    "when a node's LRM is restarted, the processes of its guests die with it",
    "somebody changed how the unit is killed, and systemd takes its whole control group",
    caught_by="suites/upgrade/test_rolling.py::test_rolling_restart_of_ha",
    verdict="rejected",
    finds="bystander-down",
)
def restart_kills_guests(site: Site) -> None:
    def kill(node: Node, unit: str) -> None:
        if unit == "pve-ha-lrm":
            for guest in site.guests_on(node):
                site.world.kill_guest(guest.vmid, node.name)

    site.on("unit_stops", kill)


@defect(
    "when a node's LRM is restarted, its new process feeds the watchdog a moment before it would have fired",
    "the disk is so slow that the daemon takes most of a minute to start",
    caught_by="suites/upgrade/test_rolling.py::test_rolling_restart_of_ha",
    verdict="accepted",
    finds="log-watchdog-near-miss",
    naming=("pve1", "watchdog-mux"),
)
def watchdog_nearly_fires(site: Site) -> None:
    def complain(node: Node, unit: str) -> None:
        if unit == "pve-ha-lrm":
            for text in ("watchdog is about to expire", "watchdog was updated before expiring"):
                site.log(node, "watchdog-mux", f"client (PID {node.units[unit].pid}) {text}")

    site.on("unit_started", complain)


@defect(
    "a node is back from a clean reboot, and for a quarter of an hour HA leaves its guests frozen and stopped",
    "its LRM came up with the old status file, or waits for storage that is slow to appear",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="guests-not-started",
    site="conditional shutdown",
    long=True,
)
def stays_frozen(site: Site) -> None:
    site.replace("thaws_services", lambda thaws, node: thaws and site.uptime(node) >= 900)


@defect(
    "the first VM under HA of each node cannot move while it runs: under `migrate` its node never goes down",
    "a passed-through device, a local ISO image or a CPU type that the other nodes lack",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="loss-not-noticed",
    site="migrating shutdown",
    long=True,
)
def guest_cannot_migrate(site: Site) -> None:
    first: dict[str, Guest] = {}
    for guest in site.ha_guests:
        if guest.kind == "vm":
            first.setdefault(guest.spec.node, guest)

    def refuse(error: str, guest: Guest, node: Node, target: Node) -> str:
        if guest in first.values() and node.name in guest.processes:
            return "ERROR: migration aborted: can't migrate running VM which uses local devices: hostpci0"
        return error

    site.replace("migration_error", refuse)


@defect(
    "when a node goes down in good order, its first guest is asked to be stopped, and nobody asks to start it",
    "a script for the UPS or the backup shuts guests down through PVE, which remembers it as a wish",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="taken-out-of-ha",
    site="conditional shutdown",
    long=True,
)
def guest_lost_on_shutdown(site: Site) -> None:
    def stop(node: Node) -> None:
        for guest in [guest for guest in site.guests_on(node) if guest.spec.ha][:1]:
            site.world.pmxcfs.store.resources[guest.sid]["state"] = "stopped"

    site.on("node_shuts_down", stop)


@defect(
    "a node that goes down in good order hangs for twelve minutes before it leaves the cluster",
    "a network file system whose server is gone cannot be unmounted, and systemd waits",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="loss-not-noticed",
    site="migrating shutdown",
    long=True,
)
def shutdown_hangs(site: Site) -> None:
    site.replace("shutdown_delay", lambda delay, node: 720.0)


@defect(
    "when a node goes down in good order, all guests' writes hang for 90 seconds, though they answer",
    "the node serves storage, too, and the others wait for it in vain before they go on without it",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="write_stall",
    site="migrating shutdown",
    also=[Catch("suites/upgrade/test_rolling.py::test_rolling_reboot", "rejected", finds="write_stall", long=True)],
)
def storage_hangs_at_shutdown(site: Site) -> None:
    hung: list[tuple[int, int | None]] = []

    def goes_down(node: Node) -> None:
        began = site.world.timeline.now
        hung.append((began, began + 90 * SECOND))

    site.on("node_shuts_down", goes_down)
    site.replace("write_stalls", lambda stalls, guest, process: [*stalls, *hung])


@defect(
    "when an LRM is restarted, all guests' writes hang for 90 seconds, though they answer",
    "a drop-in makes the storage's client a part of that unit, so that both restart together",
    caught_by="suites/upgrade/test_rolling.py::test_rolling_restart_of_ha",
    verdict="rejected",
    finds="write_stall",
    long=True,
)
def storage_hangs_with_the_lrm(site: Site) -> None:
    hung: list[tuple[int, int | None]] = []

    def stops(node: Node, unit: str) -> None:
        if unit == "pve-ha-lrm" and not hung:
            hung.append((site.world.timeline.now, site.world.timeline.now + 90 * SECOND))

    site.on("unit_stops", stops)
    site.replace("write_stalls", lambda stalls, guest, process: [*stalls, *hung])


@defect(
    "after a live migration a guest's writes hang for 90 seconds, though it answers",
    "the node that it left goes on holding the lock of its disk image",
    caught_by="suites/nodes/test_maintenance.py::test_maintenance_on_and_off[other-1]",
    verdict="rejected",
    finds="write_stall",
    long=True,
)
def storage_hangs_after_migration(site: Site) -> None:
    def hang(stalls: list[tuple[int, int | None]], guest: Guest, process: GuestProcess) -> list[tuple[int, int | None]]:
        began = process.started_at
        return [*stalls, (began, began + 90 * SECOND)] if process.booted_at < began else stalls

    site.replace("write_stalls", hang)


@defect(
    "the LRM is killed two seconds after it was asked to stop: its watchdog resets the node on its way down",
    "somebody shortened the unit's stop timeout in a drop-in, to make reboots faster",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="reset-during-shutdown",
    site="conditional shutdown",
)
def reboot_trips_watchdog(site: Site) -> None:
    def kill(node: Node, unit: str) -> None:
        if unit == "pve-ha-lrm" and node.going_down is not None:
            site.after(2.0, lambda: site.world.systemd.daemons.signal(node, unit, "KILL"), on=node)

    site.on("unit_stops", kill)


@defect(
    "whatever the shutdown policy says, LRMs act as under `conditional`: guests stop and do not move",
    "the LRMs run a version that does not know the policy; the package was updated and they were not restarted",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="guests-not-started",
    site="migrating shutdown",
    long=True,
    also=[
        Catch(
            "suites/nodes/test_clean_reboot.py::test_clean_power_off[other-1]",
            "rejected",
            finds="fenced-needlessly",
            site="migrating shutdown",
            long=True,
        ),
        Catch(
            "suites/nodes/test_clean_reboot.py::test_guests_move_before_a_reboot[other-1]",
            "rejected",
            finds="not_moved",
            site="migrating shutdown",
            long=True,
        ),
    ],
)
def policy_not_obeyed(site: Site) -> None:
    site.replace("shutdown_policy", lambda policy, node: "conditional")


@defect(
    "while a node is in maintenance no lost node is fenced",
    "whoever patched the manager for planned work forgot that others may fail meanwhile",
    caught_by="suites/nodes/test_maintenance.py::test_loss_while_another_node_is_off[other-1]",
    verdict="rejected",
    finds="not-fenced",
    site="five nodes",
    long=True,
)
def maintenance_blocks_fencing(site: Site) -> None:
    def wait(fenced: bool, node: Node) -> bool:
        return fenced and "maintenance" not in site.world.pmxcfs.store.manager["node_status"].values()

    site.replace("may_be_fenced", wait)


@defect(
    "a node that is called back from maintenance stays in it for five minutes",
    "its LRM hangs on something else and reads its requests late",
    caught_by="suites/nodes/test_maintenance.py::test_maintenance_on_and_off[other-1]",
    verdict="rejected",
    finds="time_to_leave",
)
def maintenance_not_left(site: Site) -> None:
    called_back: dict[str, float] = {}

    def leave(leaves: bool, node: Node) -> bool:
        return leaves and site.now - called_back.setdefault(node.name, site.now) >= 300

    site.replace("leaves_maintenance", leave)


@defect(
    "guests that a rule keeps on one node are recovered to different ones",
    "the manager dropped the rule as one that it cannot keep, which it says once and nobody reads",
    caught_by="suites/nodes/test_failback.py::test_failback[other-1]",
    verdict="rejected",
    finds="parted",
    site="pairs",
    long=True,
)
def pair_parted(site: Site) -> None:
    managers = set()

    def part(rules: Any, manager: object, recovering: bool) -> Any:
        if recovering:
            managers.add(manager)
        if manager not in managers:
            return rules
        return replace(rules, together={}, apart=rules.together if recovering else rules.apart)

    site.replace("placement_rules", part)


@defect(
    "guests go back to a better node though failback is off for them",
    "the flag was lost when groups were migrated to rules",
    caught_by="suites/nodes/test_failback.py::test_failback[other-1]",
    verdict="rejected",
    finds="misplaced",
    site="guests that stay",
)
def nofailback_ignored(site: Site) -> None:
    site.replace("failback", lambda failback, sid: True)


@defect(
    "after a node is back its first guest is sent away again, once a minute, four times, and HA brings it back",
    "somebody's balancing script and an HA rule want different things",
    caught_by="suites/nodes/test_failback.py::test_failback[other-1]",
    verdict="rejected",
    finds="moves",
    site="guests at home",
    long=True,
)
def guest_to_and_fro(site: Site) -> None:
    def balance(node: Node) -> None:
        other = next(other for other in site.nodes if other.running and other is not node)
        for guest in [guest for guest in site.guests_on(node) if guest.spec.ha][:1]:
            site.world.crm_command(other.name, f"migrate {guest.sid} {other.name}")

    def back(node: Node) -> None:
        for minute in (1, 2, 3, 4):
            site.after(60.0 * minute, lambda: balance(node), on=node)

    site.on("node_booted", back)


@defect(
    "only the last node runs Proxmox VE 9.3: a guest that migrates there can't return",
    "the upgrade was tried on one node first",
    caught_by="suites/readiness/test_readiness.py::test_site_is_ready[one-way-migration]",
    verdict="inconclusive",
    finds="one-way-migration",
    naming=("vm:101", "pve3"),
)
def half_upgraded(site: Site) -> None:
    site.replace("node_version", lambda version, node: "9.3.1" if node is site.last_node else version)
