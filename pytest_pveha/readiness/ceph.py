"""Checks of Ceph.

Blocking checks find states that would put data at risk or make every measurement worthless. The others find broken
promises, or warn of losses that would hurt more than necessary. The interlock checks separately, before each fault,
whether Ceph would survive it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_network

from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.ceph.maps import OsdMap, Pool
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, told_by
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, Prediction, without
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check, check
from pytest_pveha.terms.finding import define

WHOLE = "ceph-whole"
ONLY_REBALANCES = "only_rebalances"
"""The field of that check's finding which says that Ceph lacks nothing."""
_REBALANCES = "Ceph has all its copies, but tests must wait until it has moved its data and every OSD is in"

STOPPING = frozenset(
    {"noout", "noin", "nodown", "noup", "norecover", "nobackfill", "norebalance", "pause", "pauserd", "pausewr"}
)
"""Flags that keep Ceph from recovering, or from noticing a loss (ceph(8), osd set)."""

SERIOUS = frozenset(
    {
        "OSD_DOWN", "OSD_HOST_DOWN", "OSD_FULL", "OSD_BACKFILLFULL", "OSD_SCRUB_ERRORS", "OSD_FLAPPING",
        "PG_AVAILABILITY", "PG_DEGRADED", "PG_DAMAGED", "PG_RECOVERY_FULL", "PG_BACKFILL_FULL", "OBJECT_UNFOUND",
        "POOL_FULL", "POOL_BACKFILLFULL", "SLOW_OPS", "MON_DOWN", "MON_DISK_CRIT", "MGR_DOWN", "DEGRADED_STRETCH_MODE",
        "OSD_FLAGS",
    }
)  # fmt: skip
"""Health checks about the present state of data, OSDs, mons or networks (Ceph's documentation, Health Checks).

The others are reported but don't block: last week's crash, a late scrub, ``BLUESTORE_SLOW_OP_ALERT``. That one stays
for 24 hours after a single slow operation (Ceph 19.2, bluestore_slow_ops_warn_lifetime and …_threshold), and Proxmox VE
itself restarts OSDs despite it (pve-manager 9.2.11, PVE/Ceph/Services.pm, BENIGN_HEALTH_CHECKS). SLOW_OPS reports
operations that are blocked now.

Slow heartbeats (``OSD_SLOW_PING_TIME_*``) only warn too. Ceph reports them while the average over 1, 5 or 15 minutes
is above a second (mon/PGMap.cc), so the bad minute of a fault keeps them for up to 15 minutes after the recovery.
"""

NO_DANGER = frozenset({"OSD_UNREACHABLE", "MGR_MODULE_ERROR"})
"""Errors (HEALTH_ERR) that don't concern the present state of data, OSDs or mons, and so don't block.

* OSD_UNREACHABLE: an OSD that is up has an address outside of ``public_network``. Ceph 19.2.0 and 19.2.1 report it for
every OSD on IPv6, because they only compare IPv4 (common/pick_address.cc, is_addr_in_subnet; fixed in 19.2.2).
* MGR_MODULE_ERROR: a module of the manager failed once; the manager itself keeps running (Ceph's documentation).
"""

_OLD_KEYS = "AUTH_INSECURE_"
"""Prefix of the checks that ask for newer keys. Since 19.2.6 and 20.2.4 two of them are errors on each cluster that was
set up earlier, until its keys are changed (CVE-2025-30156)."""

_OUTLASTING = re.compile(r"RECENT_\w*CRASH|PG_NOT_\w*SCRUBBED|\w+_ALERT|TOO_MANY_PGS|POOL_TOO_(?:FEW|MANY)_PGS")
"""Health checks that needn't be gone after a test: they stay for a day or longer, depend on the date, or are left to
the autoscaler (Ceph's documentation, Health Checks)."""

UNEVEN = 1.2
"""Maximum ratio between the disks of the largest and the smallest host."""

MONS_TOGETHER = define(
    "ceph-mons-together",
    "several Ceph monitors run on one host, so they fail together",
    "Create a monitor on another host with `pveceph mon create`, then remove one here with `pveceph mon destroy ID`",
    "warning",
)
STAYS_IN = define(
    "ceph-stays-in",
    "Ceph wouldn't start to rebuild by itself after the loss of {domain}",
    "After such a loss, mark its OSDs out with `ceph osd out ID`, or change `mon_osd_down_out_subtree_limit` and "
    "`mon_osd_min_in_ratio`",
    "warning",
)
DOMAIN = define(
    "ceph-failure-domain",
    "Ceph would stop serving data after a failure that it should survive according to the inventory",
    "Give the pool a CRUSH rule with that failure domain (`ceph osd pool set POOL crush_rule RULE`), or correct "
    "`ceph.failure_domain` in the inventory",
)
ONE_NETWORK = define(
    "ceph-networks",
    "Ceph's rebuilds share one network with the guests' disk traffic, and may slow it down",
    "Set `cluster_network` in /etc/pve/ceph.conf to a second network, unless the present one has bandwidth for both",
    "warning",
)
OTHER_ADDRESSES = define(
    "ceph-addresses",
    "Ceph doesn't use the networks that the inventory names",
    "Compare `public_network` and `cluster_network` in /etc/pve/ceph.conf with `networks:` in the inventory, and "
    "correct one of them",
    "warning",
)
SHARED_SWITCH = define(
    "ceph-shared-switch",
    "Ceph's and the guests' networks share switches, so one switch problem can affect both",
    "Give each network its own switches, or make sure that the shared ones are a redundant pair with enough bandwidth",
    "warning",
)


@check(
    WHOLE,
    "Ceph is healthy",
    "Fix what `ceph health detail` shows, and wait until all placement groups are active+clean",
    short="Ceph health",
    headline="Ceph is degraded, so another failure could stop guests or lose data",
    blocks=True,
    about="ceph",
    again=300.0,
    needs_every_node=True,
)
def _whole(observer: Observer) -> Answer:
    """All placement groups are active+clean, and all OSDs and mons are available."""
    status, whole = ceph_map.settled(observer)
    bad = []
    if whole.verdict == "cant_tell":
        return whole
    if whole.verdict == "no":
        bad.append(whole.saw)
    if status.osds_up < status.osds or status.osds_in < status.osds:
        bad.append(f"{status.osds_up} up and {status.osds_in} in of {status.osds} OSDs")
    bad += _serious_problems(status)
    if bad and only_rebalances(status):
        saw = "; ".join(bad)
        finding = replace(_whole.code("", saw), headline=_REBALANCES, fields={ONLY_REBALANCES: True})
        return Answer("no", saw, findings=(finding,))
    health = " ".join((status.health, *status.checks))
    return no("; ".join(bad)) if bad else yes(f"{health}; {status.in_words}; {status.osds} OSDs, {status.mons} mons")


def _serious_problems(status: CephStatus) -> list[str]:
    bad = []
    if len(status.quorum) < status.mons:
        bad.append(f"{len(status.quorum)} of {status.mons} mons in quorum")
    serious = SERIOUS | {name for name in status.errors - NO_DANGER if not name.startswith(_OLD_KEYS)}
    bad += [f"{name}: {status.messages.get(name, '')}" for name in status.checks if name in serious]
    if status.health == "HEALTH_ERR" and not status.errors:
        bad.append("HEALTH_ERR without a reason")
    return bad


def only_rebalances(status: CephStatus) -> bool:
    """Return whether Ceph moves data or has drained an OSD, and lacks nothing. That delays a test, but is no defect."""
    if status.osds_up < status.osds or _serious_problems(status):
        return False
    return status.has_all_copies and (not status.clean or status.osds_in < status.osds)


@check(
    "ceph-flags",
    "No flag keeps Ceph from recovering",
    "If the maintenance that needed it is over, run `ceph osd unset FLAG`",
    short="Ceph flags",
    headline="a flag keeps Ceph from recovering after a failure",
    blocks=True,
    about="ceph",
)
def _flags(observer: Observer) -> Answer:
    """A forgotten flag makes every loss last, and hides it."""
    flags = sorted(observer.site.ceph.flags() & STOPPING)
    return no(f"{', '.join(flags)} is set") if flags else yes("no flag keeps it from recovering")


@check(
    "ceph-copies",
    "No pool accepts writes without redundancy",
    "Raise the pool's `min_size` with `ceph osd pool set`; `ceph osd pool ls detail` shows each pool's settings",
    short="Ceph pool redundancy",
    headline="a Ceph pool accepts writes without redundancy, so a failure can lose data",
    blocks=True,
    about="ceph",
)
def _copies(observer: Observer) -> Answer:
    """If a pool accepts writes without redundancy, the next failure loses acknowledged data. No test may cause that."""
    pools = _osd_map(observer).pools
    if not pools:
        return cant_tell("Ceph lists no pool")
    bad = [_risk(pool) for pool in pools.values() if pool.min_size <= pool.needed]
    return no("; ".join(bad)) if bad else yes("; ".join(_promise(pool) for pool in pools.values()))


def _risk(pool: Pool) -> str:
    """Say what is wrong with a pool that accepts writes without redundancy, and what helps."""
    safe, spare = pool.needed + 1, pool.size - pool.needed
    raise_it = f"`ceph osd pool set {pool.name} min_size {safe}`"
    if not pool.erasure:
        more = f"`ceph osd pool set {pool.name} size 3` and " if spare < 2 else ""
        return f"{pool.name}: size {pool.size}, min_size {pool.min_size}; run {more}{raise_it}"
    what = f"{pool.name} is erasure-coded {pool.needed}+{spare} with min_size {pool.min_size}"
    if spare >= 2:
        return f"{what}, so it accepts writes with no chunk to spare; run {raise_it}"
    return (
        f"{what}: after one failure it accepts writes with no chunk to spare, and with min_size {safe} one failure "
        f"would stop it. A pool's profile can't be changed, so move its data to a pool with at least 2 coding chunks "
        f"({pool.needed}+2 needs {pool.needed + 2} failure domains) or with 3 replicas"
    )


def _promise(pool: Pool) -> str:
    return f"{pool.name} {pool.size}/{pool.min_size}"


@check(
    "ceph-mons",
    "There are at least three mons, each on its own host",
    "Run `pveceph mon create` until three different hosts have a monitor",
    short="Ceph monitors",
    headline="the loss of one host would stop Ceph, because too few monitors would be left",
    about="ceph",
    again=60.0,
    needs_every_node=True,
)
def _mon_hosts(observer: Observer) -> Answer:
    """If two mons share a host, its loss may stop Ceph, whatever the pools promise."""
    placed = observer.site.ceph.daemons(observer.site.nodes.names).mons
    if not placed:
        return cant_tell("Ceph lists no mon")
    count = sum(len(mons) for mons in placed.values())
    spread = "mons: " + ", ".join(f"{len(mons)} on {host}" for host, mons in sorted(placed.items()))
    most = max(len(mons) for mons in placed.values())
    if count - most <= count // 2:
        return no(spread)
    if most > 1:
        return wrong(MONS_TOGETHER("", spread))
    return yes(f"{count} mons, each on its own host: {', '.join(sorted(placed))}")


@check(
    "ceph-managers",
    "Another manager stands by",
    "Run `pveceph mgr create` on another host",
    short="Standby Ceph manager",
    headline="Ceph has no standby manager, so its status would freeze if the active one fails",
    level="warning",
    about="ceph",
    again=120.0,
    needs_every_node=True,
)
def _managers(observer: Observer) -> Answer:
    """Without a manager, Ceph's status stops changing and may look healthy for ever."""
    standbys = ceph_map.status(observer).standbys
    if standbys is None:
        return cant_tell("Ceph doesn't list its managers")
    return yes(f"{standbys} stand by") if standbys else no("there is at most one manager")


def _present_complaints(observer: Observer) -> Answer:
    """Ceph reports no problem, apart from warnings that stay for a day or longer.

    Its flags are left to the audit ``settings``, which knows whether a colleague set them.
    """
    status = ceph_map.status(observer)
    names = [name for name in status.checks if name != "OSDMAP_FLAGS" and not _OUTLASTING.fullmatch(name)]
    return no("; ".join(f"{name}: {status.messages.get(name, '')}" for name in names)) if names else yes(status.health)


@check(
    "ceph-complaints",
    "Ceph reports no problem",
    "Read `ceph health detail`, and fix what it names. A warning of slow heartbeats stays for up to 15 minutes after "
    "its cause has ended",
    short="Ceph warnings",
    headline="Ceph reports a problem",
    level="warning",
    about="ceph",
    again=600.0,
    ask_again=_present_complaints,
    needs_every_node=True,
)
def _complaints(observer: Observer) -> Answer:
    """Ceph reports no problem, not even one that doesn't block tests: clocks and disks of mons, flags, late scrubs,
    quotas, crashes. Such warnings stay for so long that operators stop noticing them."""
    status = ceph_map.status(observer)
    complaints = "; ".join(f"{name}: {status.messages.get(name, '')}" for name in status.checks)
    return no(complaints) if complaints or status.health != "HEALTH_OK" else yes(status.health)


@check(
    "ceph-mutes",
    "No health check is muted",
    "If the reason for muting it is gone, run `ceph health unmute CODE`",
    short="Muted Ceph checks",
    headline="a Ceph health check is muted, which can hide the next outage",
    level="warning",
    about="ceph",
    again=60.0,
)
def _mutes(observer: Observer) -> Answer:
    """A muted check hides the next outage: health stays OK."""
    muted = ceph_map.status(observer).muted
    return no(f"{', '.join(muted)}: muted") if muted else yes("no health check is muted")


@check(
    "ceph-room",
    "No OSD would be near full without the largest failure domain",
    "Add OSDs, or delete unused disks and snapshots; `ceph osd df tree` shows how full each OSD is",
    short="Ceph free space",
    headline="Ceph is nearly full, or would be after rebuilding from a failure",
    level="warning",
    about="ceph",
    again=60.0,
    needs_every_node=True,
)
def _room(observer: Observer) -> Answer:
    """After the loss of the largest failure domain and the recovery from it, every OSD is below the nearfull ratio."""
    maps = ceph_map.read(observer)
    now = max((room.used / room.total for room in maps.rooms.values() if room.total), default=None)
    if now is None:
        return cant_tell("Ceph doesn't report how full its OSDs are")
    then = {name: without(maps, osds).fullest for _, name, osds in _largest(maps)}
    worst = max(then, key=lambda name: then[name], default="")
    words = f"the fullest OSD is at {now:.0%}" + (f", and at {then[worst]:.0%} without {worst}" if worst else "")
    limit = maps.osd_map.nearfull
    return no(f"{words}: not below {limit:.0%}") if max([now, *then.values()]) >= limit else yes(words)


def _largest(maps: CephMap) -> list[tuple[str, str, frozenset[int]]]:
    """Return each failure domain type of the rules, with the fullest one (``host pve1``) and its OSDs."""
    kinds = sorted({rule.failure_domain for rule in maps.rules.values()} - {"osd"})
    return [(kind, f"{kind} {domain[0]}", domain[1]) for kind in kinds if (domain := maps.largest(kind)) is not None]


@check(
    "ceph-spare-place",
    "Ceph recovers by itself from the loss of its largest failure domain",
    "Add one more host (or rack, or room) with OSDs than the pools have replicas. Until then, repair a failed one "
    "quickly, because Ceph stays degraded meanwhile",
    short="Ceph spare host",
    headline="Ceph has no spare {kind}, so it can't rebuild while one is down",
    level="warning",
    about="ceph",
    again=60.0,
    needs_every_node=True,
)
def _spare_place(observer: Observer) -> Answer:
    """With only as many hosts as copies, Ceph can't recover from a host's loss, and the next failure is worse."""
    maps = ceph_map.read(observer)
    largest = _largest(maps)
    for kind, name, osds in largest:
        loss = without(maps, osds)
        if loss.no_place:
            details = f"without {name}, {_undersized(loss)}"
            return wrong(_spare_place.code("", details, kind=kind))
        if loss.stays_in:
            return wrong(STAYS_IN("", f"{len(loss.stays_in)} of its OSDs would not be marked out", domain=name))
    if not largest:
        return cant_tell("no rule's failure domain has OSDs")
    return yes(f"without {', '.join(name for _, name, _ in largest)} Ceph has a place for all copies")


def _undersized(loss: Prediction) -> str:
    return "one pool stays undersized" if len(loss.no_place) == 1 else f"{len(loss.no_place)} pools stay undersized"


@check(
    "ceph-one-osd",
    "Ceph recovers by itself from the loss of any OSD",
    "Add OSDs to each host, so that its other disks can take the data of a failed one",
    short="Ceph spare OSD",
    headline="Ceph couldn't rebuild by itself after the failure of one disk",
    level="warning",
    about="ceph",
    needs_every_node=True,
)
def _one_osd(observer: Observer) -> Answer:
    maps = ceph_map.read(observer)
    for osd in sorted(maps.up):
        loss = without(maps, [osd])
        if loss.no_place or loss.stays_in:
            why = _undersized(loss) if loss.no_place else "Ceph would not mark it out"
            return no(f"without osd.{osd} of {maps.places[osd].host}, {why}")
        if loss.fullest >= maps.osd_map.backfillfull:
            return no(f"without osd.{osd} its rebuild would fill an OSD to {loss.fullest:.0%}")
    return yes(f"any one of {len(maps.up)} OSDs") if maps.up else cant_tell("Ceph lists no OSD")


@check(
    "ceph-even",
    "The hosts have about the same disk capacity",
    "Add or move disks until all hosts have about the same weight in `ceph osd df tree`",
    short="Ceph host balance",
    headline="Ceph's hosts differ much in capacity, so the smallest limits the usable space",
    level="warning",
    about="ceph",
)
def _even(observer: Observer) -> Answer:
    maps = ceph_map.read(observer)
    sizes = {host: sum(maps.places[osd].weight for osd in osds) for host, osds in maps.domains("host").items() if osds}
    if not sizes:
        return cant_tell("Ceph lists no host with OSDs")
    counts = ", ".join(f"{host} {len(maps.osds_of('host', host))}" for host in sizes)
    if max(sizes.values()) > UNEVEN * min(sizes.values()):
        most, least = max(sizes, key=lambda host: sizes[host]), min(sizes, key=lambda host: sizes[host])
        return no(f"{most} holds {sizes[most] / max(sizes[least], 1e-9):.1f} times as much as {least} (OSDs: {counts})")
    return yes(f"OSDs: {counts}")


def failure_domain(inventory: InventoryFile) -> Check:
    """Return the check that Ceph survives the loss of one failure domain as declared in the inventory."""
    promised = inventory.model.ceph.failure_domain if inventory.model.ceph is not None else "host"

    def ask(observer: Observer) -> Answer:
        maps = ceph_map.read(observer)
        domains = maps.domains(promised)
        if not domains and promised == "room":  # CRUSH may call the inventory's rooms datacenters
            hosts = maps.domains("host")
            for room, nodes in observer.site.layout.rooms.items():
                domains[room] = frozenset(osd for node in nodes for osd in hosts.get(node, ()))
            if set().union(*domains.values()) != set().union(*hosts.values()):
                domains = {}
        bad, rules, unsure = [], [], ""
        for pool in maps.osd_map.pools.values():
            rule = maps.rules.get(pool.rule)
            if rule is None:
                return cant_tell(f"pool {pool.name}: Ceph doesn't list its rule {pool.rule}")
            together = _together(maps, pool, promised, domains)
            short = any(pg.pool == pool.id and "undersized" in pg.state for pg in maps.pgs)
            if together and short and rule.failure_domain == promised and maps.osd_map.osds.keys() - maps.up:
                unsure = f"pool {pool.name} has a rule by {promised}, but lacks copies while OSDs are down"
            elif together:
                bad.append(f"pool {pool.name} (rule {rule.name}, by {rule.failure_domain}): {together}")
            rules.append(f"{pool.name} by {rule.failure_domain}")
        if unsure and not bad:
            return cant_tell(unsure)
        return no("; ".join(bad)) if bad else yes("; ".join(rules)) if rules else cant_tell("Ceph lists no pool")

    title = f"The loss of one {promised} leaves every placement group served, as the inventory promises"
    return Check.of(DOMAIN, "Ceph failure domain", title, ask)


def _together(maps: CephMap, pool: Pool, kind: str, domains: Mapping[str, frozenset[int]]) -> str:
    """Return whose loss alone would stop that pool; empty if no single loss would."""
    if not domains:
        return f"no OSD stands in a {kind}"
    for name, osds in domains.items():
        dead = [pg for pg in maps.pgs if pg.pool == pool.id and len(set(pg.acting) - osds) < pool.min_size]
        if dead:
            why = f", as under any rule: min_size is {pool.min_size} of {pool.size}" * (pool.min_size == pool.size)
            return f"without {kind} {name} {len(dead)} placement groups would serve nothing{why}"
    return ""


def networks(inventory: InventoryFile) -> Check:
    """Return the check that Ceph's two networks and the guests' are separate, including their switches if declared."""
    declared = inventory.model.networks

    def ask(observer: Observer) -> Answer:
        osds = [osd for osd in _osd_map(observer).osds.values() if osd.public and osd.back]
        if not osds:
            return cant_tell("Ceph lists no addresses of OSDs")
        found, elsewhere = [], []
        if same := sorted(f"osd.{osd.id}" for osd in osds if osd.public == osd.back):
            found.append(ONE_NETWORK("", f"{', '.join(same)} use one address for clients and for each other"))
        for kind, at in (("ceph_public", "public"), ("ceph_cluster", "back")):
            block = declared.get(kind)
            if block is not None and block.cidr is not None:
                inside = ip_network(str(block.cidr), strict=False)
                other = [osd for osd in osds if ip_address(getattr(osd, at)) not in inside]
                elsewhere += [f"osd.{osd.id} is at {getattr(osd, at)}, and {kind} is {block.cidr}" for osd in other[:2]]
        switches = {name: set(declared[name].switch) for name in _APART if name in declared and declared[name].switch}
        shared = [
            f"{network} and {other} go through {', '.join(sorted(switches[network] & switches[other]))}"
            for number, network in enumerate(sorted(switches))
            for other in sorted(switches)[number + 1 :]
            if switches[network] & switches[other]
        ]
        silent = sorted(set(_APART) - switches.keys())
        note = f"; which switch {', '.join(silent)} uses is not declared" if silent else ", and separate switches"
        found += [OTHER_ADDRESSES("", "; ".join(elsewhere))] if elsewhere else []
        found += [SHARED_SWITCH("", "; ".join(shared))] if shared else []
        return unless(found, yes(f"public and cluster network have separate addresses{note}"))

    return Check.of(ONE_NETWORK, "Ceph networks", "Ceph's networks and the guests' are separate", ask)


_APART = ("ceph_public", "ceph_cluster", "guest")


def _osd_map(observer: Observer) -> OsdMap:
    return told_by(observer, lambda node: shell.osd_map(node, observer.site.clock.deadline(ASK)))


# Copies of the first release's suites import these names.
BLOCKERS = (_whole, _flags, _copies)
FINDINGS = (_mon_hosts, _managers, _complaints, _mutes, _room, _spare_place, _one_osd, _even)
