"""Planted defects of membership: corosync's links and tokens, the quorum device, bonds, and nodes that are cut off."""

from functools import partial

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node

_READY = "suites/readiness/test_readiness.py::test_site_is_ready"


@defect(
    "whoever is cut off goes on calling itself quorate",
    "`last_man_standing` without `wait_for_all`, or a script that types `pvecm expected 1` when nodes are missing",
    caught_by="suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
    verdict="rejected",
    finds="minority-quorate",
    also=[
        Catch(
            "suites/quorum/test_pair_cut.py::test_long_cut_between_two_nodes",
            "rejected",
            finds="no-single-winner",
            long=True,
        ),
        Catch(
            "suites/quorum/test_partition.py::test_one_way_cut_is_a_cut[other-1-in]",
            "rejected",
            finds="minority-quorate",
            long=True,
        ),
        Catch(
            "suites/stretched/test_tiebreaker_sees_one_side.py::test_tiebreaker_sees_one_side[other-room]",
            "rejected",
            finds="minority-quorate",
            site="two rooms",
            long=True,
        ),
    ],
)
def minority_keeps_quorum(site: Site) -> None:
    site.replace("quorate", lambda quorate, node: bool(node.members))


@defect(
    "a node that boots without quorum starts the HA guests that it believes to be its own",
    "a script in rc.local that 'helps' after a power failure",
    caught_by="suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
    verdict="rejected",
    finds="overlaps",
    long=True,
)
def starts_without_quorum(site: Site) -> None:
    def start(node: Node) -> None:
        if site.world.quorate(node):
            return
        for vmid, home in site.world.pmxcfs.places(node).items():
            guest = site.world.guests[vmid]
            if home == node.name and guest.spec.ha and node.name not in guest.processes:
                site.world.guest_acts.run(guest, node)
                site.after(200.0, partial(stop, guest, node), on=node)

    def stop(guest: Guest, node: Node) -> None:
        site.world.guest_acts.gone(guest, node.name, "stopped")

    site.on("guests_started_at_boot", start)


@defect(
    "the cluster's file system can be written on a node without quorum",
    "pmxcfs was started with -l (local mode) and forgotten",
    caught_by="suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
    verdict="rejected",
    finds="writable-without-quorum",
    naming=("/etc/pve",),
)
def writable_without_quorum(site: Site) -> None:
    site.replace("cluster_files_writable", lambda writable, node: True)


@defect(
    "when nodes are cut off, another node, not the CRM master, loses the others for half a minute",
    "its corosync hangs on the switch of those cut off, or a broadcast storm drowns it",
    caught_by="suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[others-2]",
    verdict="rejected",
    finds="other-node-lost",
    site="five nodes with a stranger",
    long=True,
)
def cut_takes_more(site: Site) -> None:
    dragging = False

    def begin() -> None:
        nonlocal dragging
        if not dragging:
            dragging = True
            site.after(1.0, drag)

    def drag() -> None:
        nonlocal dragging
        largest = max((site.world.corosync.reachable(node) for node in site.nodes), key=len)
        others = [node for node in largest if node.crm_state != "master"]
        if len(largest) < len(site.nodes) and others:
            site.cut_network(others[-1], seconds=30.0)
        dragging = False

    site.on("members_missed", begin)


@defect(
    "a node that was cut off comes back, and is lost twice more",
    "a bond or a spanning tree that needs half a minute to settle",
    caught_by="suites/quorum/test_partition.py::test_short_cut_resets_nobody[other-1]",
    verdict="rejected",
    finds="rejoins",
    long=True,
    also=[
        Catch(
            "suites/quorum/test_pair_cut.py::test_cut_that_the_token_does_not_need",
            "rejected",
            finds="membership_changes",
            site="five nodes",
            long=True,
        )
    ],
)
def rejoin_flaps(site: Site) -> None:
    def flap(node: Node) -> None:
        for seconds in (11.0, 33.0):
            site.after(seconds, lambda: site.cut_network(node, seconds=11.0))

    site.on("filters_gone", flap)


@defect(
    "corosync's token takes 22.5 s, as on thirty-two nodes with the coefficient of older clusters",
    "a cluster made before pve-cluster 9.1 has grown, and its token_coefficient is still 650",
    caught_by="suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]",
    verdict="not proven",
    finds="membership-too-slow",
    naming=("totem.token_coefficient",),
)
def token_of_a_large_cluster(site: Site) -> None:
    site.replace("corosync_token", lambda seconds: 22.5)


@defect(
    "a CRM master that loses quorum keeps its watchdog and does not feed it: its node resets, guests or not",
    "a version of the HA manager that forgets to close it, or a wrapper of the site's own around the daemon",
    caught_by="suites/quorum/test_partition.py::test_idle_minority_is_left_alone[crm-master]",
    verdict="rejected",
    finds="collateral_resets",
    site="idle third node",
    long=True,
)
def idle_master_resets(site: Site) -> None:
    site.on("master_lost_quorum", lambda node, pid: node.watchdog.neglect(pid))


@defect(
    "the quorum device decides 38 s after a membership has formed",
    "qnetd is overloaded or far away, and somebody raised sync_timeout",
    caught_by="suites/quorum/test_partition.py::test_even_split_has_one_winner",
    verdict="rejected",
    finds="both_quorate",
    site="quorum device",
    long=True,
)
def qnetd_decides_late(site: Site) -> None:
    site.replace("device_delay", lambda seconds: 38.0)


@defect(
    "when the rooms are cut from each other, each calls itself quorate",
    "the quorum device votes for whoever asks: two of them run with one name",
    caught_by="suites/stretched/test_intersite_cut.py::test_intersite_cut",
    verdict="rejected",
    finds="no-single-winner",
    naming=("pve1", "pve2", "pve3", "pve4"),
    site="two rooms",
    long=True,
)
def room_cut_starts_both(site: Site) -> None:
    def vote(votes: int, node: Node) -> int:
        device = site.world.corosync.device
        return device.votes if device.state(node) == "Connected" else votes

    site.replace("device_votes", vote)


@defect(
    "when corosync's first link is lost, the others are too",
    "both links are VLANs of one cable or one switch",
    caught_by="suites/quorum/test_link_loss.py::test_loss_of_a_link_everywhere[0]",
    verdict="rejected",
    finds="other-node-lost",
    site="two links",
    long=True,
    also=[
        Catch(
            "suites/quorum/test_link_loss.py::test_loss_of_a_link_of_one_node[pve1-0]",
            "rejected",
            finds="other-node-lost",
            site="two links",
            long=True,
        )
    ],
)
def second_link_on_same_cable(site: Site) -> None:
    def up(link_up: bool, node: Node, other: Node, link: int) -> bool:
        return link_up and (link == 0 or site.world.network.link_up(node, other, 0))

    site.replace("corosync_link_up", up)


@defect(
    "the last node's second corosync link is down, which nobody notices while the first one is up",
    "a cable was pulled or a switch port shut, and no alarm hangs on it",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="links",
    naming=("pve1", "pve3", "pve2"),
    site="two links",
)
def ring_link_dead(site: Site) -> None:
    def up(link_up: bool, node: Node, other: Node, link: int) -> bool:
        return link_up and not (link and site.last_node in (node, other))

    site.replace("corosync_link_up", up)


@defect(
    "the last card of every bond has a link, and nothing passes over it",
    "its port of the switch was never put into the networks' VLANs, or hangs on another switch without them",
    caught_by="suites/quorum/test_bond_member.py::test_bond_member_loss[crm-master]",
    verdict="rejected",
    finds="downtime",
    site="bonded guests",
)
def bond_member_in_wrong_vlan(site: Site) -> None:
    site.replace("bond_member_carries", lambda carries, bond, member: member != bond.members[-1])


@defect(
    "bonds ask their switch to speak every 30 s: one that dies with its lights on is missed after 90 s",
    "it is the default of Linux and of most switches",
    caught_by="suites/readiness/test_bonds.py::test_bonds[lacp-rate]",
    verdict="accepted",
    finds="lacp-rate",
    naming=("pve1", "bond1", "pve2", "pve3"),
    site="bonds",
)
def lacp_slow(site: Site) -> None:
    site.replace("lacp_slow", lambda slow, bond: True)


@defect(
    "the quorum device is connected and casts no vote",
    "the nodes' qdevice and qnetd disagree on the algorithm after an upgrade",
    caught_by="suites/quorum/test_qdevice_loss.py::test_cluster_spares_the_quorum_device",
    verdict="not proven",
    finds="quorum-device-vote",
    naming=("pve1",),
    site="quorum device",
)
def qdevice_not_voting(site: Site) -> None:
    site.replace("device_votes", lambda votes, node: 0)


@defect(
    "on the last node the quorum device's daemon runs, and is not enabled: after a reset the node lacks its vote",
    "it was disabled and stopped for work, and only started again",
    caught_by=f"{_READY}[daemons]",
    verdict="rejected",
    finds="daemon-not-enabled",
    naming=("corosync-qdevice", "pve2"),
    site="quorum device",
)
def qdevice_not_enabled(site: Site) -> None:
    site.on("started", lambda: site.world.systemd.disable(site.last_node, "corosync-qdevice.service"))


def _resets_without_quorum(site: Site, seconds: float) -> None:
    """A script of the site's own resets a node that has had no quorum for so long."""

    def reset(node: Node) -> None:
        if not site.world.quorate(node):
            site.reset(node, "script")

    site.on("quorum_lost", lambda node: site.after(seconds, lambda: reset(node), on=node))


@defect(
    "a node resets itself 30 s after it lost quorum, long before its watchdog would",
    "a script of the site's own, or a vendor's cluster agent, that has its own idea of quorum",
    caught_by="suites/quorum/test_quorum_loss.py::test_long_loss_of_quorum_resets_the_site",
    verdict="rejected",
    finds="starved_for",
    long=True,
)
def reset_before_its_time(site: Site) -> None:
    _resets_without_quorum(site, 30.0)


@defect(
    "a node resets itself 10 s after it lost quorum",
    "a script of the site's own that 'fences' faster than the watchdog",
    caught_by="suites/quorum/test_quorum_loss.py::test_short_loss_of_quorum_resets_nobody",
    verdict="rejected",
    finds="other-node-reset",
    long=True,
    also=[
        Catch(
            "suites/quorum/test_pair_cut.py::test_short_cut_between_two_nodes",
            "rejected",
            finds="other-node-reset",
            long=True,
        )
    ],
)
def short_loss_resets(site: Site) -> None:
    _resets_without_quorum(site, 10.0)


@defect(
    "a node's timer is armed, says so, and never elapses: an undo timer that would undo nothing",
    "systemd hangs, or somebody masked what the timer starts",
    caught_by="tests/simulated/sim/test_node_units.py",
    verdict="dirty",
    also=[
        Catch(
            "suites/quorum/test_quorum_loss.py::test_short_loss_of_quorum_resets_nobody",
            "not proven",
            finds="undo-not-assured",
            naming=("pve1", "pve2", "pve3"),
            long=True,
        ),
    ],
)
def timers_never_fire(site: Site) -> None:
    site.replace("timer_fires", lambda fires, node, timer: False)


@defect(
    "both corosync links of the last node go over one network card",
    "the second link was added as a VLAN, for want of a free port",
    caught_by="tests/proof/mutants/test_missing_redundancy.py",
    verdict="not proven",
)
def links_on_one_card(site: Site) -> None:
    site.replace("corosync_card", lambda card, node, link: "enp1s0" if node is site.last_node else card)


@defect(
    "a node that is back from a power loss doesn't reach the CRM master, though the other node reaches both",
    "a switch keeps the node's old port in its table",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="dirty",
    finds="site-dirty",
    long=True,
)
def pair_apart_after_return(site: Site) -> None:
    def reaches(up: bool, node: Node, other: Node, link: int) -> bool:
        return up and not (node.life != other.life and "master" in (node.crm_state, other.crm_state))

    site.replace("corosync_link_up", reaches)


@defect(
    "in an even split, a guest on the winning half doesn't answer for twenty seconds",
    "its gateway is a guest of the other half, and the standby takes over late",
    caught_by="suites/quorum/test_partition.py::test_even_split_has_one_winner",
    verdict="rejected",
    finds="bystander-outage",
    site="quorum device",
    long=True,
)
def winner_of_a_split_is_silent(site: Site) -> None:
    until: dict[str, float] = {}

    def lost(loser: Node) -> None:
        until.setdefault(site.after_node(loser).name, site.now + 20)
        site.after(20.0, lambda: None)

    site.on("node_lost", lost)
    site.replace("guest_reachable", lambda reached, guest, node: reached and site.now >= until.get(node.name, 0))


@defect(
    "when the last node has lost the quorum device, its corosync is restarted",
    "a rule of the site's monitoring 'repairs' a missing vote with `systemctl restart corosync`",
    caught_by="suites/quorum/test_qdevice_loss.py::test_cluster_spares_the_quorum_device",
    verdict="rejected",
    finds="other-node-lost",
    naming=("pve2",),
    site="quorum device",
    long=True,
    also=[
        Catch(
            "suites/stretched/test_tiebreaker_loss.py::test_tiebreaker_loss",
            "rejected",
            finds="other-node-lost",
            naming=("pve4",),
            site="two rooms",
            long=True,
        )
    ],
)
def corosync_restarted_without_device(site: Site) -> None:
    node = site.last_node
    states = []

    def look() -> None:
        states.append(site.world.corosync.device.state(node))
        if states[-2:] == ["Connected", "Connecting"]:
            site.world.systemd.stop(node, "corosync.service")
            site.after(5.0, lambda: site.world.systemd.start(node, "corosync.service"), on=node)

    site.every(15.0, look)
