"""Planted defects that no test asks about: the rules for every test must notice them."""

from functools import partial
from http import HTTPStatus

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


def _run_twice(site: Site, guest: Guest, node: Node, seconds: float) -> None:
    """Start the guest's process on that node as well, for so long."""
    if node.name in guest.processes or not guest.processes:
        return
    site.world.guest_acts.run(guest, node)
    site.after(seconds, partial(site.world.guest_acts.gone, guest, node.name, "stopped"), on=node)


@defect(
    "a node that returns starts a guest that was recovered from it, for a minute and a half, on the same disk",
    "a start script of its own, or a stale list of guests to start at boot",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="runs_on_two_nodes",
)
def returned_node_starts_its_guest_too(site: Site) -> None:
    lost: dict[str, list[Guest]] = {}

    def started() -> None:
        for node in site.nodes:
            lost[node.name] = [guest for guest in site.guests_on(node) if guest.spec.ha]

    def start(node: Node) -> None:
        for guest in lost.get(node.name, ())[-1:]:
            site.after(30.0, partial(_run_twice, site, guest, node, 90.0), on=node)

    site.on("started", started)
    site.on("node_joined", start)


@defect(
    "when a node is lost, a neighbour also starts a guest that runs on another living node, for two minutes",
    "a second cluster manager, or a monitoring script that restarts what it does not see",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="runs_on_two_nodes",
)
def neighbour_starts_a_living_guest(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        for node in nodes[-1:]:
            for guest in [guest for guest in site.guests_on(node) if guest.spec.ha][-1:]:
                site.after(20.0, partial(_run_twice, site, guest, nodes[0], 120.0), on=nodes[0])

    site.on("members_lost", lost)


@defect(
    "soon after a guest was migrated its old node starts it again, for half a minute",
    "the old node's service manager watches the guest's process, and takes the migration for a crash",
    caught_by="suites/nodes/test_maintenance.py::test_maintenance_on_and_off[other-1]",
    verdict="rejected",
    finds="runs_on_two_nodes",
)
def old_node_restarts_migrated_guest(site: Site) -> None:
    def refuse(error: str, guest: Guest, node: Node, target: Node) -> str:
        site.after(20.0, partial(_run_twice, site, guest, node, 30.0), on=node)
        return error

    site.replace("migration_error", refuse)


@defect(
    "when a node is fenced, another one also starts a guest without HA, for a minute and a half",
    "a failover script of the site's own, which takes the guest's node for the lost one",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="runs_on_two_nodes",
    long=True,
)
def stranger_runs_twice(site: Site) -> None:
    def fenced(victim: Node, master: Node) -> None:
        living = [node for node in site.nodes if node.running]
        if found := _bystander(site, living, ha=False):
            _run_twice(site, found[0], next(node for node in living if node is not found[1]), 90.0)

    site.on("node_fenced", fenced)


@defect(
    "a recovered guest's process dies three minutes after its start, and HA starts it again at once",
    "it runs out of memory on its new node, or its disk returns errors under load",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="guest-restarted-again",
)
def recovered_guest_dies_again(site: Site) -> None:
    def started(guest: Guest, node: Node, seconds: float) -> None:
        if guest.processes[node.name].recovered:
            site.after(180.0, partial(site.world.kill_guest, guest.vmid, node.name), on=node)

    site.on("guest_started", started)


@defect(
    "a VM without HA that its node starts after a clean reboot dies twenty seconds later, and is started again",
    "its storage isn't ready yet, and a script restarts whatever has stopped",
    caught_by="suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]",
    verdict="rejected",
    finds="guest-restarted-again",
    naming=("vm:107",),
    site="stranger on the first node",
    long=True,
)
def dies_after_its_start_at_boot(site: Site) -> None:
    died: list[Guest] = []

    def started(guest: Guest, node: Node, seconds: float) -> None:
        if not guest.spec.ha and node.life and not died:
            died.append(guest)
            site.after(20.0, partial(site.kill_guest, guest))
            site.after(22.0, partial(site.world.guest_acts.run, guest, node))

    site.on("guest_started", started)


@defect(
    "a recovered application answers for two minutes, and then not for forty seconds",
    "its address is taken by another machine for a while, or its caches are rebuilt",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="guest-down-again",
)
def recovered_guest_pauses(site: Site) -> None:
    def pause(guest: Guest, node: Node, seconds: float) -> None:
        process = guest.processes[node.name]
        acts = site.world.guest_acts
        if process.recovered:
            site.after(seconds + 120.0, partial(acts.fall_silent, guest, process))
            site.after(seconds + 160.0, partial(acts.answer, guest, process))

    site.on("guest_started", pause)


@defect(
    "after its migration home, a VM doesn't answer for forty seconds",
    "a switch ignores its announcement, and sends to the old port until that entry expires",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="guest-down-again",
    long=True,
)
def silent_on_the_way_home(site: Site) -> None:
    def wait_for(guest: Guest) -> None:
        if (process := guest.processes.get(guest.spec.node)) is None:
            site.after(1.0, partial(wait_for, guest))
            return
        site.world.guest_acts.fall_silent(guest, process)
        site.after(40.0, partial(site.world.guest_acts.answer, guest, process))

    site.on("guest_recovered", lambda guest, node: wait_for(guest))


@defect(
    "three minutes after its start a recovered application answers with errors for forty seconds; its port stays open",
    "its connections to a database on the lost node time out",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="guest-down-again",
    site="web pages",
    long=True,
)
def recovered_page_fails_again(site: Site) -> None:
    recovered: dict[str, float] = {}
    site.on("guest_recovered", lambda guest, node: recovered.update({guest.sid: site.now}))

    def status(usual: HTTPStatus, guest: Guest) -> HTTPStatus:
        return HTTPStatus.BAD_GATEWAY if 180 <= site.now - recovered.get(guest.sid, site.now) < 220 else usual

    site.replace("http_status", status)


@defect(
    "a recovered guest is not reached for six seconds of each minute, six times",
    "two switch ports take turns in claiming its address",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="guest-down-again",
    long=True,
)
def recovered_guest_flaps(site: Site) -> None:
    def flap(guest: Guest, node: Node, seconds: float) -> None:
        process = guest.processes[node.name]
        acts = site.world.guest_acts
        for minute in range(1, 7) if process.recovered else ():
            site.after(seconds + 60.0 * minute, partial(acts.fall_silent, guest, process))
            site.after(seconds + 60.0 * minute + 6, partial(acts.answer, guest, process))

    site.on("guest_started", flap)


@defect(
    "a recovered guest is migrated to another node and back before it goes home",
    "a load balancer of the site's own disagrees with HA",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="guest-moved-too-often",
    long=True,
)
def recovered_guest_wanders(site: Site) -> None:
    def recovered(guest: Guest, node: Node) -> None:
        other = next(other for other in site.nodes if other.running and other is not node)
        for seconds, target in ((120.0, other), (240.0, node)):
            site.after(seconds, partial(site.world.crm_command, node.name, f"migrate {guest.sid} {target.name}"))

    site.on("guest_recovered", recovered)


@defect(
    "a container dies a minute after it was moved, and HA starts it again at once",
    "its new node has less memory to spare",
    caught_by="suites/nodes/test_maintenance.py::test_maintenance_on_and_off[other-1]",
    verdict="rejected",
    finds="guest-restarted-again",
    site="containers",
    long=True,
)
def moved_container_dies(site: Site) -> None:
    died: set[str] = set()

    def started(guest: Guest, node: Node, seconds: float) -> None:
        is_moved = guest.sid in site.world.pmxcfs.store.resources and node.name != guest.spec.node
        if guest.kind == "ct" and is_moved and not died:
            died.add(guest.sid)
            site.after(60.0, partial(site.world.kill_guest, guest.vmid, node.name), on=node)

    site.on("guest_started", started)


@defect(
    "a node that was lost and is back resets once more, two minutes later",
    "its hardware watchdog was armed by the firmware, or the fault that killed it is still there",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="node-reset-again",
)
def returned_node_resets_again(site: Site) -> None:
    again: set[str] = set()

    def joined(node: Node) -> None:
        if node.name not in again:
            again.add(node.name)
            site.after(120.0, partial(site.reset, node, "once more", 30.0), on=node)

    site.on("node_joined", joined)


def _bystander(site: Site, nodes: list[Node], *, ha: bool) -> tuple[Guest, Node] | None:
    """The last guest with or without HA on the last of these nodes that runs one."""
    for node in reversed(nodes):
        for guest in reversed(site.guests_on(node)):
            if guest.spec.ha is ha:
                return guest, node
    return None


@defect(
    "when a node is lost, a guest under HA on another one dies, and is started again at once",
    "the recovered guests take its memory, and the kernel ends the largest process",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="bystander-restarted",
)
def bystander_is_restarted(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        if found := _bystander(site, nodes, ha=True):
            guest, node = found
            site.after(15.0, partial(site.world.kill_guest, guest.vmid, node.name), on=node)

    site.on("members_lost", lost)


@defect(
    "when a node is lost, a guest without HA on another one is restarted within three seconds",
    "a script restarts what it cannot ask through the lost node",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="bystander-restarted",
)
def stranger_is_restarted(site: Site) -> None:
    site.on("members_lost", lambda nodes: _restart_stranger(site, nodes, 12.0))


def _restart_stranger(site: Site, nodes: list[Node], seconds: float) -> None:
    """Restart a guest without HA on these nodes, so much later."""

    def restart(guest: Guest, node: Node) -> None:
        site.world.guest_acts.gone(guest, node.name, "killed")
        site.after(3.0, partial(site.world.guest_acts.run, guest, node), on=node)

    if found := _bystander(site, nodes, ha=False):
        site.after(seconds, partial(restart, *found), on=found[1])


@defect(
    "four minutes after a node's return, a guest without HA on another one is restarted",
    "a configuration manager applies its settings anew once all nodes answer again",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="bystander-restarted",
    long=True,
)
def stranger_is_restarted_late(site: Site) -> None:
    site.on("node_joined", lambda node: _restart_stranger(site, site.nodes, 240.0))


@defect(
    "when a lost corosync link returns, a guest without HA is restarted",
    "a script restarts it whenever a network card comes up",
    caught_by="suites/quorum/test_link_loss.py::test_loss_of_a_link_everywhere[0]",
    verdict="rejected",
    finds="bystander-restarted",
    site="two links",
    long=True,
)
def stranger_is_restarted_with_a_link(site: Site) -> None:
    site.on("filters_gone", lambda node: _restart_stranger(site, site.nodes, 5.0))


@defect(
    "a minute after a short backup job has ended, the loss of a node restarts a guest on the node of that job",
    "the job has nothing to do with it",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="bystander-restarted",
    long=True,
)
def stranger_is_restarted_after_a_backup(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        task = site.world.open_task(nodes[-1], "vzdump", "", "root@pam")
        site.after(5.0, partial(site.world.close_task, task, "OK"))
        _restart_stranger(site, nodes, 65.0)

    site.on("members_lost", lost)


@defect(
    "when a node is lost, a guest on another one is not reached for a minute",
    "a switch forgets its address while the network is arranged anew",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="bystander-outage",
)
def bystander_is_silent(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        if found := _bystander(site, nodes, ha=True):
            process = found[0].processes[found[1].name]
            acts = site.world.guest_acts
            site.after(5.0, partial(acts.fall_silent, found[0], process))
            site.after(65.0, partial(acts.answer, found[0], process))

    site.on("members_lost", lost)


@defect(
    "once a node was lost, a guest on another one takes 60 ms for an answer that took less than one, for good",
    "the recovered guests take the processors that it shares with them",
    caught_by=POWER_LOSS,
    verdict="accepted",
    finds="bystander-responds-slower",
)
def bystander_is_slower(site: Site) -> None:
    slow: set[str] = set()

    def lost(nodes: list[Node]) -> None:
        if found := _bystander(site, nodes, ha=True):
            slow.add(found[0].sid)

    site.on("members_lost", lost)
    site.replace("answer_seconds", lambda seconds, guest: seconds + (0.06 if guest.sid in slow else 0.0))


@defect(
    "while a node is off, guests take 400 ms for an answer",
    "each answer waits for a name server on that node first",
    caught_by=POWER_LOSS,
    verdict="accepted",
    finds="bystander-responds-slower",
    long=True,
)
def bystanders_are_slow_meanwhile(site: Site) -> None:
    site.replace("answer_seconds", lambda seconds, guest: seconds + 0.4 * any(not node.running for node in site.nodes))


@defect(
    "once a guest was killed, a guest on another node answers in 400 ms",
    "the dump of the killed guest's memory fills the network that both use",
    caught_by="suites/guests/test_each_guest.py::test_killed[vm:101]",
    verdict="accepted",
    finds="bystander-responds-slower",
    naming=("vm:106",),
    long=True,
)
def unwatched_bystander_slows_down(site: Site) -> None:
    killed: list[Guest] = []
    site.every(1, lambda: killed.extend(guest for guest in site.ha_guests if not guest.processes))
    site.replace("answer_seconds", lambda seconds, guest: 0.4 if killed and guest.vmid == 106 else seconds)


@defect(
    "a node that boots starts a guest that was recovered from it, for twelve seconds, before it joins the cluster",
    "a unit of its own starts the guest, and a later one stops it",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="runs_on_two_nodes",
    long=True,
)
def booting_node_starts_its_guest_briefly(site: Site) -> None:
    def start(node: Node) -> None:
        guest = next(guest for guest in site.ha_guests if guest.spec.node == node.name)
        site.after(2, partial(_run_twice, site, guest, node, 12), on=node)

    site.on("node_booted", start)


@defect(
    "while a guest migrates, the writes of a guest on another node hang for 90 seconds",
    "migrations and storage share one network",
    caught_by="suites/guests/test_each_guest.py::test_migrated_there_and_back[vm:101]",
    verdict="rejected",
    finds="bystander-stalled",
    naming=("vm:103",),
    long=True,
)
def migration_stalls_a_bystander(site: Site) -> None:
    stalls: list[tuple[int, int]] = []

    def look() -> None:
        if not stalls and any(guest.spec.node not in guest.processes for guest in site.ha_guests):
            stalls.append((site.world.timeline.now, site.world.timeline.now + 90 * SECOND))

    site.every(1, look)
    site.replace("write_stalls", lambda usual, guest, process: [*usual, *stalls] if guest.vmid == 103 else usual)


@defect(
    "guests lose their last twenty seconds of acknowledged writes when a watchdog resets their node",
    "a RAID controller without a battery caches them",
    caught_by="suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node[other-1-watchdog-mux]",
    verdict="rejected",
    finds="forgotten_writes",
    long=True,
)
def writes_lost_at_a_reset(site: Site) -> None:
    site.replace("forgotten_seconds", lambda seconds, guest: 20.0)


@defect(
    "when a node is lost, a container on another one is killed, and runs again at once without any task",
    "a watchdog script of the site kills and starts what it cannot reach",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="log-container-killed",
    naming=("pve-container@106.service",),
    site="containers",
    long=True,
)
def container_killed_and_started(site: Site) -> None:
    def bounce() -> None:
        guest = site.world.guests[106]
        site.kill_guest(guest)
        site.world.guest_acts.run(guest, site.last_node)

    site.on("node_lost", lambda node: site.after(20, bounce))


@defect(
    "while a guest migrates home, a third node runs it as well",
    "a monitoring script starts what it doesn't find where it was",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="third-node-ran-guest",
    naming=("pve1",),
    long=True,
)
def third_node_during_a_migration(site: Site) -> None:
    def begins(error: str, guest: Guest, node: Node, target: Node) -> str:
        _run_twice(site, guest, next(other for other in site.nodes if other not in (node, target)), 15.0)
        return error

    site.replace("migration_error", begins)


@defect(
    "the first time that two nodes can't reach each other, a guest is silent for twelve seconds",
    "its firewall's state is synchronised between these nodes, and it waits for a timeout once",
    caught_by="suites/quorum/test_pair_cut.py::test_short_cut_between_two_nodes",
    verdict="rejected",
    finds="downtime",
    naming=("vm:106",),
    long=True,
)
def silent_in_the_trial_of_a_cut(site: Site) -> None:
    cut: list[float] = []

    def reached(there: bool, guest: Guest, node: Node) -> bool:
        if not cut and not all(map(site.world.quorate, site.nodes)) and guest.answering:
            cut.append(site.now)
        return there and not (guest.vmid == 106 and cut and site.now < cut[0] + 12)

    site.on("started", lambda: site.replace("guest_reachable", reached))
    site.every(1.0, lambda: None)


@defect(
    "a guest whose network is down for two pings in a row is killed, and HA starts it again",
    "a script on the nodes pings the guests, and stops those that don't answer",
    caught_by="suites/guests/test_each_guest.py::test_without_its_network[vm:101]",
    verdict="rejected",
    finds="guest-not-left-alone",
    naming=("vm:101",),
    long=True,
)
def ping_script_kills_guests(site: Site) -> None:
    missed: set[int] = set()

    def ping() -> None:
        nonlocal missed
        cut = {guest.vmid for guest in site.guests for process in guest.processes.values() if not process.link_up}
        for vmid in sorted(cut & missed):
            site.kill_guest(site.world.guests[vmid])
        missed = cut

    site.every(10.0, ping)
