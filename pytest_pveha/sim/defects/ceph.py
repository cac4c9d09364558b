"""Planted defects of Ceph; a site needs a `ceph` block for them."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.ceph import Ceph
lazy from pytest_pveha.sim.world.ceph.model import Group, Osd
lazy from pytest_pveha.sim.world.model import Node

_REBUILT = "suites/storage/test_osd_failure.py::test_lost_osd_is_rebuilt[other-1]"


def _once_it_runs(site: Site, act: Callable[[Ceph], None]) -> None:
    """Change a Ceph that has been running for days."""

    def started() -> None:
        if site.world.ceph is not None:
            act(site.world.ceph)

    site.on("started", started)


@defect(
    "every pool serves with a single copy left: what is acknowledged then is lost with it (with a `ceph` block)",
    "somebody set min_size to 1 to get through an outage, and left it",
    caught_by="suites/storage/test_ceph_host_loss.py::test_ceph_survives_the_loss_of_a_host[other-1]",
    verdict="not proven",
    finds="ceph-copies",
    naming=("min_size", "ceph-vm"),
    site="ceph for guests",
)
def pool_min_size_one(site: Site) -> None:
    site.replace("pool_min_size", lambda copies, pool: 1)


@defect(
    "copies of the same data lie on OSDs of one host: its loss stops them (with a `ceph` block)",
    "the CRUSH rule was made when there was one host, and keeps OSDs apart, not hosts",
    caught_by="suites/storage/test_ceph_host_loss.py::test_ceph_survives_the_loss_of_a_host[other-1]",
    verdict="not proven",
    finds="ceph-not-ok-to-stop",
    naming=("0, 1",),
    site="ceph for guests",
)
def copies_share_a_host(site: Site) -> None:
    site.replace("failure_domain", lambda domain, pool: "osd")


@defect(
    "the last node's card on Ceph's cluster network is down (with a `ceph` block)",
    "a cable that was pulled with another one; nothing but Ceph's OSDs uses it",
    caught_by="suites/storage/test_ceph_network.py::test_network_of_one_host[other-1-cluster]",
    verdict="not proven",
    finds="ceph-whole",
    naming=("OSD_DOWN",),
    site="ceph for guests",
)
def ceph_cluster_network_dead(site: Site) -> None:
    def unplug(ceph: Ceph) -> None:
        host = max(ceph.crush.hosts())
        ceph.network.unplugged.add((host, "cluster"))
        ceph.network.set_link(host, "cluster", False)
        ceph.osd_map.down([ceph.osds[osd] for osd in ceph.crush.hosts()[host]])  # long ago

    _once_it_runs(site, unplug)


@defect(
    "one OSD is down, so placement groups lack a copy (with a `ceph` block)",
    "a disk died and waits for its replacement",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="ceph-whole",
    naming=("active+undersized+degraded",),
    site="ceph",
)
def ceph_degraded(site: Site) -> None:
    def lose_a_disk(ceph: Ceph) -> None:
        osd = ceph.osds[0]
        unit = ceph.node(osd).units[osd.unit]
        osd.flags.add("noout")
        ceph.failed.add(osd.number)
        unit.active = False
        unit.failed = True
        ceph.osd_map.down([osd])
        ceph.groups.peer_at_once()
        ceph.digest.begin()

    _once_it_runs(site, lose_a_disk)


@defect(
    "the flag noout is set (with a `ceph` block)",
    "somebody set it before a reboot and forgot it",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="ceph-flags",
    naming=("noout",),
    site="ceph",
)
def ceph_flag_forgotten(site: Site) -> None:
    _once_it_runs(site, lambda ceph: ceph.flags.add("noout"))


@defect(
    "what was on a lost OSD is never rebuilt elsewhere: backfills wait for ever (with a `ceph` block)",
    "osd_max_backfills was set to 0 during a migration, or the mClock scheduler gives recovery nothing",
    caught_by=_REBUILT,
    verdict="rejected",
    finds="rebuild-stalled",
    site="ceph for guests",
    long=True,
    also=[
        Catch(
            "suites/storage/test_osd_failure.py::test_rebuild_starts[other-1]",
            "rejected",
            site="ceph for guests",
            finds="rebuild-stalled",
        )
    ],
)
def recovery_never_ends(site: Site) -> None:
    site.replace("backfills", lambda backfills: False)


@defect(
    "a lost OSD is rebuilt at a fiftieth of the speed (with a `ceph` block)",
    "recovery was throttled for the clients' sake, or the cluster network fell back to 100 Mbit/s",
    caught_by=_REBUILT,
    verdict="rejected",
    finds="rebuild_time",
    site="ceph with objectives",
    long=True,
)
def rebuild_too_slow(site: Site) -> None:
    site.replace("recovery_speed", lambda speed: speed * 0.02)


@defect(
    "while copies are made again each write of a client takes a quarter of a second longer (with a `ceph` block)",
    "osd_max_backfills was raised, or the mClock profile set to high_recovery_ops, to get through a migration",
    caught_by=_REBUILT,
    verdict="accepted",
    finds="rebuild_slowdown",
    site="ceph for guests",
    long=True,
    also=[Catch(_REBUILT, "accepted", site="ceph", long=True, finds="load_slowdown")],
)
def rebuild_starves_clients(site: Site) -> None:
    site.replace("rebuild_burden", lambda seconds: seconds * 20)


@defect(
    "while copies are made again, two of a hundred writes take 0.4 s (with a `ceph` block)",
    "one slow disk that takes part in the rebuild; the mean hardly shows it",
    caught_by=_REBUILT,
    verdict="rejected",
    finds="load_latency",
    site="ceph with objectives",
    long=True,
)
def rebuild_delays_some_writes(site: Site) -> None:
    site.replace("load_write_times", lambda times, rebuilding: [*times[:-1], (0.02, 0.4)] if rebuilding else times)


@defect(
    "a lost OSD is rebuilt at a third of the speed (with a `ceph` block)",
    "recovery was throttled during a busy week, and stayed so",
    caught_by=_REBUILT,
    verdict="rejected",
    finds="rebuild_time",
    site="ceph with objectives",
    long=True,
)
def rebuild_throttled(site: Site) -> None:
    site.replace("recovery_speed", lambda speed: speed / 3)


@defect(
    "Ceph has grown to five times the data for which its objectives were written (with a `ceph` block)",
    "guests were added for years, and nobody thought of the time that a rebuild takes",
    caught_by=_REBUILT,
    verdict="accepted",
    finds="host_rebuild_time",
    naming=("an estimate",),
    site="ceph with objectives",
    long=True,
)
def ceph_outgrew_its_objectives(site: Site) -> None:
    def grow(ceph: Ceph) -> None:
        for group in (group for pool in ceph.pools.values() for group in pool.groups):
            group.bytes *= 5
        for osd in ceph.osds.values():
            osd.used *= 5

    _once_it_runs(site, grow)


@defect(
    "a client keeps the scratch image open, so it can't be removed (with a `ceph` block)",
    "a backup or mirroring tool that opens every new image of the pool",
    caught_by=_REBUILT,
    verdict="dirty",
    finds="not-healed",
    naming=("ceph-load",),
    site="ceph with objectives",
    long=True,
)
def scratch_image_stays(site: Site) -> None:
    site.replace("image_watched", lambda watched: True)


@defect(
    "the last OSD of each host is so full that it cannot take what its neighbour has (with a `ceph` block)",
    "a replacement disk that is smaller than the others, and no warning before 85 %",
    caught_by=_REBUILT,
    verdict="not proven",
    finds="ceph-rebuild-too-big",
    site="ceph for guests",
)
def survivor_nearly_full(site: Site) -> None:
    def shrink(ceph: Ceph) -> None:
        for osds in ceph.crush.hosts().values():
            last = ceph.osds[osds[-1]]
            last.bytes = round(last.used / 0.82)

    site.on("ceph_starts", shrink)


@defect(
    "an OSD that was started again dies 20 s later, five times (with a `ceph` block)",
    "a damaged disk that is read only after a while, or too little memory for its recovery",
    caught_by=_REBUILT,
    verdict="rejected",
    finds="flaps",
    site="ceph for guests",
    long=True,
    also=[
        Catch(
            "suites/storage/test_osd_failure.py::test_killed_osd_comes_back[other-1]",
            "rejected",
            finds="flaps",
            site="ceph for guests",
            long=True,
        )
    ],
)
def osd_flaps(site: Site) -> None:
    crashes: Counter[int] = Counter()

    def flap(node: Node, osd: Osd) -> None:
        ceph = site.world.ceph
        if ceph is not None and crashes[osd.number] < 5:
            crashes[osd.number] += 1
            site.after(20.0, lambda: ceph.units.crash(osd.number), on=node)

    site.on("osd_started", flap)


@defect(
    "when a node is lost, another node's OSDs crash for five minutes: data is not served (with a `ceph` block)",
    "they ran out of memory in recovery, and start again much later",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="rejected",
    finds="ceph-stopped-serving",
    site="ceph",
    long=True,
    also=[
        Catch(
            "suites/storage/test_ceph_host_loss.py::test_ceph_survives_the_loss_of_a_host[other-1]",
            "rejected",
            finds="ceph-stopped-serving",
            site="ceph",
            long=True,
        )
    ],
)
def osd_fails_too(site: Site) -> None:
    def crash(nodes: list[Node]) -> None:
        if (ceph := site.world.ceph) is None:
            return
        for osd in ceph.crush.hosts()[nodes[0].name]:
            # by then the lost OSDs have been missed, and the others make up for them
            site.after(30.0, partial(ceph.fail, osd))
            site.after(330.0, partial(ceph.repair, osd))

    site.on("members_lost", crash)


@defect(
    (
        "OSDs that are cut off the cluster network say over the public one that they are there, again and again, "
        "and each time writes stall until they are missed (with a `ceph` block)"
    ),
    "osd_heartbeat_min_healthy_ratio was set to 0 to get OSDs up during an outage, and left so",
    caught_by="suites/storage/test_ceph_network.py::test_network_of_one_host[other-1-cluster]",
    verdict="rejected",
    finds="flaps",
    site="ceph for guests",
    long=True,
)
def cut_osds_flap(site: Site) -> None:
    site.replace("osd_healthy", lambda healthy, osd: True)


@defect(
    (
        "placement groups of which two copies are gone do not find themselves until one is back, though enough "
        "are left (with a `ceph` block)"
    ),
    "an OSD with a damaged log, which is asked only once the others are gone; one loss at a time is survived",
    caught_by="suites/storage/test_maintenance_plus_loss.py::test_loss_while_a_node_is_off_for_work[other-1]",
    verdict="rejected",
    finds="ceph-stopped-serving",
    site="four copies",
)
def second_loss_hangs(site: Site) -> None:
    def peers(group_peers: bool, group: Group) -> bool:
        return group_peers and len(group.acting) > group.pool.size - 2

    site.replace("group_peers", peers)


@defect(
    ("OSDs that are silent are waited for ten times as long, and nothing is written meanwhile (with a `ceph` block)"),
    "osd_heartbeat_grace was raised to quieten flapping OSDs",
    caught_by="suites/storage/test_ceph_network.py::test_network_of_one_host[other-1-cluster]",
    verdict="rejected",
    finds="osd-not-down",
    site="ceph for guests",
)
def osd_grace_too_long(site: Site) -> None:
    site.replace("heartbeat_grace", lambda seconds: seconds * 10)


@defect(
    "there are two mons: the loss of either stops all changes of Ceph (with a `ceph` block)",
    "the third was removed with its node, and never made anew",
    caught_by="suites/readiness/test_ceph_readiness.py::test_ceph_is_ready[ceph-mons]",
    verdict="rejected",
    finds="ceph-mons",
    site="ceph for guests",
)
def two_mons_only(site: Site) -> None:
    site.replace("mons", lambda mons: 2)


@defect(
    "a node that has booted does not start its mon: Ceph serves on, with one less to lose (with a `ceph` block)",
    "its unit was started by hand once, and never enabled",
    caught_by="tests/proof/mutants/test_left_as_found.py",
    verdict="dirty",
)
def mon_stays_away(site: Site) -> None:
    site.replace("ceph_starts_at_boot", lambda starts, node, kind: starts and kind != "ceph-mon")


@defect(
    "when the rooms are cut from each other, corosync goes on in one and Ceph in the other",
    "each has an arbiter of its own, and the mons of the other room score better, or are of lower ranks",
    caught_by="suites/stretched/test_intersite_cut.py::test_intersite_cut",
    verdict="rejected",
    finds="arbiters-disagree",
    naming=("pve1", "pve2", "pve3", "pve4"),
    site="two rooms with ceph",
    long=True,
)
def arbiters_disagree(site: Site) -> None:
    site.replace("mon_order", lambda mons: mons[::-1])


@defect(
    "Ceph calls itself HEALTH_OK while placement groups are not served (with a `ceph` block)",
    "somebody muted the checks during an outage, with --sticky",
    caught_by="suites/storage/test_ceph_network.py::test_network_of_one_host[other-1-public]",
    verdict="rejected",
    finds="silent_health",
    site="ceph for guests",
)
def health_muted(site: Site) -> None:
    def mute(ceph: Ceph) -> None:
        lost = ["MON_DOWN", "OSD_DOWN", "OSD_HOST_DOWN", "OSD_ROOM_DOWN", "OSD_DATACENTER_DOWN"]
        slow = ["OSD_SLOW_PING_TIME_BACK", "OSD_SLOW_PING_TIME_FRONT", "SLOW_OPS"]
        ceph.muted = dict.fromkeys([*lost, *slow, "PG_AVAILABILITY", "PG_DEGRADED"], True)

    site.on("ceph_starts", mute)


@defect(
    "the cable of Ceph's mesh between the last two nodes is dead, so they talk through the first (with `ceph.mesh`)",
    "the routing daemon has found the detour, and Ceph stays healthy, so nobody has noticed",
    caught_by="suites/readiness/test_interlock.py::test_interlock_allows_the_loss_of_each_node",
    verdict="not proven",
    finds="ceph-link-missing",
    naming=("pve1", "pve2", "pve3"),
    site="ceph on a mesh",
)
def mesh_cable_dead(site: Site) -> None:
    def unplug(ceph: Ceph) -> None:
        if ceph.spec.mesh:
            ceph.network.dead_cables.add(frozenset(node.name for node in site.nodes[-2:]))

    _once_it_runs(site, unplug)
