"""Planted defects of the HA manager: whom it fences, when it recovers, and where guests start again."""

from functools import partial
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.manager import Manager
lazy from pytest_pveha.sim.world.model import Guest, Node


@defect(
    "the HA manager sees the dead node as unknown and never fences it, so nothing is recovered",
    "the manager's loop hangs before fencing, or somebody disarmed it and forgot",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="not-fenced",
)
def never_fences(site: Site) -> None:
    site.replace("may_be_fenced", lambda fenced, node: False)


@defect(
    "a recovered guest cannot start anywhere but on its home node; the start fails again and again",
    "its disk, an ISO image or a passed-through device exists on that node only",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[crm-master]",
    verdict="rejected",
    finds="guests-not-started",
    naming=("local-lvm",),
    site="patient guests",
    long=True,
)
def guest_does_not_restart(site: Site) -> None:
    def refuse(error: str, guest: Guest, node: Node) -> str:
        if guest.recovered and node.name != guest.spec.node:
            return "start failed: storage 'local-lvm' has no volume of this guest on this node"
        return error

    site.replace("start_error", refuse)


@defect(
    "when one node loses power another one, not the CRM master, resets and is back within half a minute",
    "both hang on one overloaded power feed, or a corosync bug takes others down (corosync issue 705)",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[crm-master]",
    verdict="rejected",
    finds="other-node-reset",
    also=[
        Catch(
            "suites/nodes/test_idle_node.py::test_idle_node_is_lost[pve3]",
            "rejected",
            finds="other-node-reset",
            site="idle third node",
            long=True,
        )
    ],
)
def other_node_reboots_too(site: Site) -> None:
    site.on("power_lost", site.drag_down_another)


@defect(
    "when a node is fenced, the CRM fences another one in the same breath, which is back before anybody misses it",
    "its LRM lost its lock on a slow cluster file system, and got it back just before its watchdog fired",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node",
    verdict="rejected",
    finds="log-fenced",
    long=True,
)
def another_is_fenced_too(site: Site) -> None:
    def fence(victim: Node, master: Node) -> None:
        another = [node.name for node in site.nodes if node is not master and node is not victim][-1]
        site.log(master, "pve-ha-crm", f"node '{another}': state changed from 'unknown' => 'fence'")
        site.log(master, "pve-ha-crm", f"fencing: acknowledged - got agent lock for node '{another}'")

    site.on("node_fenced", fence)


@defect(
    "the manager recovers guests seconds after the membership loss, without waiting for the dead node's lock",
    "somebody shortened the lock's lifetime, or added a script that 'helps' the recovery",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node",
    verdict="rejected",
    finds="not_before_death",
    long=True,
)
def recovers_before_death(site: Site) -> None:
    def look_at_once(nodes: list[Node]) -> None:
        crms = [node.crm for node in nodes if site.world.quorate(node) and node.crm]
        if crms:
            min(crms, key=lambda crm: crm.state != "master").hurry()

    def lost(nodes: list[Node]) -> None:
        # after the rounds that the old membership held up
        site.after(0.5, partial(look_at_once, nodes), on=min(nodes, key=lambda node: node.nodeid))

    def recovered(guest: Guest, node: Node) -> None:
        if node.lrm is not None:
            node.lrm.hurry()

    site.replace("may_be_fenced", lambda fenced, node: True)
    site.replace("waits_for_lock", lambda waits, node: False)
    site.on("members_lost", lost)
    site.on("guest_recovered", recovered)


@defect(
    "the HA manager fences a lost node six and a half minutes late",
    "its master is overloaded, or waits for a cluster file system that is",
    caught_by="suites/quorum/test_partition.py::test_even_split_has_one_winner",
    verdict="rejected",
    finds="late_recoveries",
    site="quorum device",
    long=True,
)
def fences_late(site: Site) -> None:
    missed: dict[str, float] = {}

    def fence(fenced: bool, node: Node) -> bool:
        return fenced and site.now - missed.setdefault(node.name, site.now) >= 390

    site.replace("may_be_fenced", fence)


@defect(
    "nobody reaches a recovered guest for its first six minutes on another node",
    "a switch goes on sending its packets to the dead node's port: the guest's announcement is filtered",
    caught_by="suites/quorum/test_partition.py::test_even_split_has_one_winner",
    verdict="rejected",
    finds="late_recoveries",
    site="quorum device",
    long=True,
)
def switch_remembers_the_dead_node(site: Site) -> None:
    def reachable(reached: bool, guest: Guest, node: Node) -> bool:
        process = guest.processes.get(node.name)
        return reached and not (process and process.recovered and site.now - process.started_at / SECOND < 360)

    site.replace("guest_reachable", reachable)


@defect(
    "HA acts as if it had no rules",
    "the manager drops a rule that it cannot keep, and says so in its journal alone",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="rules-not-obeyed",
    naming=("pve2", "pve3"),
    site="second best node",
    long=True,
)
def rules_not_obeyed(site: Site) -> None:
    site.replace("ha_rules", lambda rules: {})


@defect(
    "all guests of a lost node are recovered to the first node that is there",
    "the scheduler cannot read the nodes' load and takes what comes first",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="node-overfull",
    site="full nodes",
    long=True,
)
def recovery_piles_up(site: Site) -> None:
    def first(node: str | None, manager: Manager, recovering: bool) -> str | None:
        return min(manager.load.nodes, default=None) if recovering else node

    site.replace("chosen_node", first)


@defect(
    "when a node is lost, a guest without HA on another one dies and is not started again",
    "it used a service on the lost node, or ran out of memory when others came",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="bystander-down",
    naming=("vm:107", "pve3"),
)
def protected_guest_dies(site: Site) -> None:
    def kill(nodes: list[Node]) -> None:
        for guest, node in _guests_on(site, nodes, ha=False)[:1]:  # nobody starts it again
            site.after(5.0, partial(site.world.kill_guest, guest.vmid, node.name), on=node)

    site.on("members_lost", kill)


@defect(
    "when a node is lost, a guest under HA on another one dies and cannot be started: its service goes to error",
    "its storage was reached through the lost node, or its disk is damaged",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="ha-gave-up",
    naming=("vm:103",),
)
def guest_given_up(site: Site) -> None:
    def give_up(guest: Guest, node: Node) -> None:
        site.world.kill_guest(guest.vmid, node.name)
        services: dict[str, Any] = site.world.pmxcfs.store.manager["service_status"]
        services[guest.sid] = {"node": node.name, "state": "error", "uid": site.world.uid()}

    def lost(nodes: list[Node]) -> None:
        for guest, node in _guests_on(site, nodes, ha=True)[:1]:
            site.after(5.0, partial(give_up, guest, node), on=node)

    site.on("members_lost", lost)


def _guests_on(site: Site, nodes: list[Node], *, ha: bool) -> list[tuple[Guest, Node]]:
    """The guests with or without HA that run on these nodes, and where."""
    guests = [guest for guest in site.guests if guest.spec.ha is ha]
    return [(guest, node) for guest in guests for node in nodes if node.name in guest.processes]


@defect(
    "each node starts one guest at a time, so that a full host's last ones come back late",
    "somebody set max_workers to 1 in datacenter.cfg, to spare a slow storage or migration network",
    caught_by="suites/guests/test_each_guest.py::test_in_its_turn_after_others[fullest]",
    verdict="rejected",
    finds="recovery_in_turn",
    site="crowded node",
    long=True,
)
def max_workers_one(site: Site) -> None:
    site.on("started", lambda: site.world.pmxcfs.store.options.update(max_workers=1))


@defect(
    "a guest whose process died is not started again: its LRM goes on calling it started",
    "a stale pid file, or a process table entry of the dead guest, is taken for the guest",
    caught_by="suites/guests/test_each_guest.py::test_killed[vm:101]",
    verdict="rejected",
    finds="guest-not-restarted",
    naming=("vm:101", "pve1"),
    also=[
        Catch(
            "suites/combined/test_during_recovery.py::test_a_guest_dies_meanwhile[other-1]",
            "rejected",
            finds="guest-not-restarted",
        ),
    ],
)
def guest_not_restarted_after_kill(site: Site) -> None:
    site.replace("death_overlooked", lambda overlooked, guest: True)


@defect(
    "no guest can be moved to another node: each try ends with an error, and it stays where it is",
    "an ISO image from a storage that the other nodes lack is still in its drive, or a device is passed through",
    caught_by="suites/guests/test_each_guest.py::test_migrated_there_and_back[vm:101]",
    verdict="rejected",
    finds="guest-not-on-node",
    naming=("vm:101", "pve2", "pve1"),
    also=[
        Catch(
            "suites/guests/test_each_guest.py::test_relocated[vm:101]",
            "rejected",
            finds="guest-not-on-node",
            naming=("vm:101",),
            long=True,
        )
    ],
)
def guest_migration_fails(site: Site) -> None:
    def refuse(error: str, guest: Guest, node: Node, target: Node) -> str:
        return f"ERROR: storage 'local-iso' is not available on node '{target.name}'"

    site.replace("migration_error", refuse)


@defect(
    "when the run begins the first HA guest is being moved to another node",
    "HA balances the nodes' load, or a colleague has just emptied one",
    caught_by="tests/proof/mutants/test_left_as_found.py",
    verdict="accepted",
)
def guest_on_its_way(site: Site) -> None:
    def send_away() -> None:
        services = site.world.pmxcfs.store.manager["service_status"]
        moving = services[min(services)]
        target = next(node.name for node in site.nodes if node.name != moving["node"])
        moving.update(state="migrate", target=target, uid=site.world.uid())

    site.on("started", send_away)
