"""Checks of Ceph.

Blocking checks find states that would put data at risk or make every measurement worthless. The others find broken
promises, or warn of losses that would hurt more than necessary. The interlock checks separately, before each fault,
whether Ceph would survive it.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_network
from itertools import chain, combinations
from typing import NamedTuple

from pytest_pveha.handles.ceph.maps import Osd, Pool
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_map import read_osd_map
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, Prediction, without
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check, check
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.repairs import command, with_repair
from pytest_pveha.terms.verdicts import ONLY_REBALANCES

WHOLE = "ceph-whole"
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
    status, settled = ceph_map.settled(observer)
    if settled.verdict == "cant_tell":
        return settled
    problems = []
    if settled.verdict == "no":
        problems.append(settled.saw)
    if status.osds_up < status.osds or status.osds_in < status.osds:
        problems.append(f"{status.osds_up} up and {status.osds_in} in of {status.osds} OSDs")
    problems += _serious_problems(status)
    if not problems:
        health = " ".join((status.health, *status.checks))
        return yes(f"{health}; {status.in_words}; {status.osds} OSDs, {status.mons} mons")
    saw = "; ".join(problems)
    if only_rebalances(status):
        finding = replace(_whole.code("", saw), headline=_REBALANCES, fields={ONLY_REBALANCES: True})
        return Answer("no", saw, findings=(finding,))
    return no(saw)


def _serious_problems(status: CephStatus) -> list[str]:
    """Return a sentence for each thing that puts data at risk now: missing mons, and serious health checks."""
    problems = []
    if len(status.quorum) < status.mons:
        problems.append(f"{len(status.quorum)} of {status.mons} mons in quorum")
    # an error about insecure old keys puts no data at risk
    dangerous_errors = {name for name in status.errors - NO_DANGER if not name.startswith(_OLD_KEYS)}
    serious = SERIOUS | dangerous_errors
    problems += [f"{name}: {status.messages.get(name, '')}" for name in status.checks if name in serious]
    if status.health == "HEALTH_ERR" and not status.errors:
        problems.append("HEALTH_ERR without a reason")
    return problems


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
    if not flags:
        return yes("no flag keeps it from recovering")
    # the map shows the flag ``pause`` as pauserd and pausewr (Ceph, OSDMap::get_flag_string)
    names = dict.fromkeys("pause" if flag.startswith("pause") else flag for flag in flags)
    commands = [command("ceph", "osd", "unset", name) for name in names]
    remedy = "Unset it if the maintenance that needed it is over."
    return wrong(with_repair(_flags.code("", f"{', '.join(flags)} is set"), remedy, commands))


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
    pools = read_osd_map(observer).pools
    if not pools:
        return cant_tell("Ceph lists no pool")
    bad = [_risk_in_words(pool) for pool in pools.values() if pool.min_size <= pool.needed]
    return no("; ".join(bad)) if bad else yes("; ".join(_promise(pool) for pool in pools.values()))


def _risk_in_words(pool: Pool) -> str:
    """Say what is wrong with a pool that accepts writes without redundancy, and what helps."""
    # ``needed`` copies or chunks suffice to read the data
    safe_min = pool.needed + 1
    spare_copies = pool.size - pool.needed
    command = f"`ceph osd pool set {pool.name} min_size {safe_min}`"
    if not pool.erasure:
        raise_size = f"`ceph osd pool set {pool.name} size 3` and " if spare_copies < 2 else ""
        return f"{pool.name}: size {pool.size}, min_size {pool.min_size}; run {raise_size}{command}"
    what = f"{pool.name} is erasure-coded {pool.needed}+{spare_copies} with min_size {pool.min_size}"
    if spare_copies >= 2:
        return f"{what}, so it accepts writes with no chunk to spare; run {command}"
    return (
        f"{what}: after one failure it accepts writes with no chunk to spare, and with min_size {safe_min} one failure "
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
    """The mons keep their majority after the loss of any one host. Two mons on one host get a warning even then."""
    mons_by_host = observer.site.ceph.daemons(observer.site.nodes.names).mons
    if not mons_by_host:
        return cant_tell("Ceph lists no mon")
    counts = {host: len(mons) for host, mons in sorted(mons_by_host.items())}
    total = sum(counts.values())
    most_on_one_host = max(counts.values())
    spread = "mons: " + ", ".join(f"{count} on {host}" for host, count in counts.items())
    keeps_majority = total - most_on_one_host > total // 2
    if not keeps_majority:
        return no(spread)
    if most_on_one_host > 1:
        return wrong(MONS_TOGETHER("", spread))
    return yes(f"{total} mons, each on its own host: {', '.join(counts)}")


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
    used_shares = [room.used / room.total for room in maps.rooms.values() if room.total]
    if not used_shares:
        return cant_tell("Ceph doesn't report how full its OSDs are")
    fullest = max(used_shares)
    summary = f"the fullest OSD is at {fullest:.0%}"
    after_loss = {domain.name: without(maps, domain.osds).fullest for domain in _largest(maps)}
    if after_loss:
        worst = max(after_loss, key=lambda name: after_loss[name])
        summary += f", and at {after_loss[worst]:.0%} without {worst}"
        fullest = max(fullest, after_loss[worst])
    limit = maps.osd_map.nearfull
    return no(f"{summary}: not below {limit:.0%}") if fullest >= limit else yes(summary)


class _Domain(NamedTuple):
    """A failure domain, such as the ``kind`` "host" with the ``name`` "host pve1"."""

    kind: str
    name: str
    osds: frozenset[int]


def _largest(maps: CephMap) -> list[_Domain]:
    """Return the fullest failure domain of each kind that the CRUSH rules use, except single OSDs."""
    domains = []
    for kind in sorted({rule.failure_domain for rule in maps.rules.values()} - {"osd"}):
        if largest := maps.largest(kind):
            name, osds = largest
            domains.append(_Domain(kind, f"{kind} {name}", osds))
    return domains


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
    """Ceph can rebuild all copies by itself after the loss of its largest host, or other failure domain.

    It can't with only as many hosts as copies (``no_place``), or if the mons wouldn't mark the lost OSDs out
    (``stays_in``).
    """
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
    return yes(f"without {', '.join(domain.name for domain in largest)} Ceph has a place for all copies")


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
    """Ceph recovers from the loss of any one OSD: it marks it out, and has other OSDs with room for its data."""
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
    """The CRUSH weight of the largest host is at most ``UNEVEN`` times that of the smallest."""
    maps = ceph_map.read(observer)
    weights = {}
    for host, osds in maps.domains("host").items():
        if osds:
            weights[host] = sum(maps.places[osd].weight for osd in osds)
    if not weights:
        return cant_tell("Ceph lists no host with OSDs")
    counts = ", ".join(f"{host} {len(maps.osds_of('host', host))}" for host in weights)
    largest = max(weights, key=lambda host: weights[host])
    smallest = min(weights, key=lambda host: weights[host])
    if weights[largest] > UNEVEN * weights[smallest]:
        ratio = weights[largest] / max(weights[smallest], 1e-9)
        return no(f"{largest} holds {ratio:.1f} times as much as {smallest} (OSDs: {counts})")
    return yes(f"OSDs: {counts}")


def failure_domain(inventory: InventoryFile) -> Check:
    """Return the check that Ceph survives the loss of one failure domain as declared in the inventory."""
    promised = inventory.model.ceph.failure_domain if inventory.model.ceph is not None else "host"
    title = f"The loss of one {promised} leaves every placement group served, as the inventory promises"
    return Check.of(DOMAIN, "Ceph failure domain", title, lambda observer: _survives_loss_of(observer, promised))


def _survives_loss_of(observer: Observer, kind: str) -> Answer:
    """Return whether every pool keeps serving after the loss of any one host, room or other domain of that ``kind``."""
    maps = ceph_map.read(observer)
    domains = maps.domains(kind)
    if not domains and kind == "room":  # CRUSH may call the inventory's rooms datacenters
        domains = _rooms_by_inventory(observer, maps)
    osds_are_down = bool(maps.osd_map.osds.keys() - maps.up)

    problems = []
    rules_in_words = []
    doubt = ""
    for pool in maps.osd_map.pools.values():
        rule = maps.rules.get(pool.rule)
        if rule is None:
            return cant_tell(f"pool {pool.name}: Ceph doesn't list its rule {pool.rule}")
        rules_in_words.append(f"{pool.name} by {rule.failure_domain}")
        fatal_loss = _fatal_loss(maps, pool, kind, domains)
        if not fatal_loss:
            continue
        lacks_copies = any(pg.pool == pool.id and "undersized" in pg.state for pg in maps.pgs)
        # the rule is right, so the present outage alone may explain it
        if rule.failure_domain == kind and lacks_copies and osds_are_down:
            doubt = f"pool {pool.name} has a rule by {kind}, but lacks copies while OSDs are down"
        else:
            problems.append(f"pool {pool.name} (rule {rule.name}, by {rule.failure_domain}): {fatal_loss}")
    if problems:
        return no("; ".join(problems))
    if doubt:
        return cant_tell(doubt)
    return yes("; ".join(rules_in_words)) if rules_in_words else cant_tell("Ceph lists no pool")


def _rooms_by_inventory(observer: Observer, maps: CephMap) -> dict[str, frozenset[int]]:
    """Return the OSDs of each of the inventory's rooms; nothing if a host with OSDs is in none of them."""
    hosts = maps.domains("host")
    rooms = {}
    for room, nodes in observer.site.layout.rooms.items():
        rooms[room] = frozenset(chain.from_iterable(hosts.get(node, ()) for node in nodes))
    has_all_osds = set(chain(*rooms.values())) == set(chain(*hosts.values()))
    return rooms if has_all_osds else {}


def _fatal_loss(maps: CephMap, pool: Pool, kind: str, domains: Mapping[str, frozenset[int]]) -> str:
    """Return a sentence on the first domain whose loss would stop the pool; empty if it survives the loss of each."""
    if not domains:
        return f"no OSD stands in a {kind}"
    for name, osds in domains.items():
        stopped = [pg for pg in maps.pgs if pg.pool == pool.id and len(set(pg.acting) - osds) < pool.min_size]
        if not stopped:
            continue
        words = f"without {kind} {name} {len(stopped)} placement groups would serve nothing"
        if pool.min_size == pool.size:
            words += f", as under any rule: min_size is {pool.min_size} of {pool.size}"
        return words
    return ""


def networks(inventory: InventoryFile) -> Check:
    """Return the check that Ceph's two networks and the guests' are separate, including their switches if declared."""
    title = "Ceph's networks and the guests' are separate"
    return Check.of(ONE_NETWORK, "Ceph networks", title, lambda observer: _networks_apart(observer, inventory))


def _networks_apart(observer: Observer, inventory: InventoryFile) -> Answer:
    """Compare the OSDs' addresses with each other and with the inventory, and then the switches that it declares."""
    osds = [osd for osd in read_osd_map(observer).osds.values() if osd.public and osd.back]
    if not osds:
        return cant_tell("Ceph lists no addresses of OSDs")
    findings = _address_findings(osds, inventory)
    declared = inventory.model.networks
    switches_by_network = {
        name: set(declared[name].switch) for name in _APART if name in declared and declared[name].switch
    }
    if shared := _shared_switches(switches_by_network):
        findings.append(SHARED_SWITCH("", "; ".join(shared)))
    undeclared = sorted(set(_APART) - switches_by_network.keys())
    note = f"; which switch {', '.join(undeclared)} uses is not declared" if undeclared else ", and separate switches"
    return unless(findings, yes(f"public and cluster network have separate addresses{note}"))


def _address_findings(osds: list[Osd], inventory: InventoryFile) -> list[Finding]:
    """Return a finding if OSDs use one address for both of Ceph's networks, and one if the inventory has others."""
    findings = []
    # ``back`` is its address in the cluster network
    if with_one_address := sorted(f"osd.{osd.id}" for osd in osds if osd.public == osd.back):
        details = f"{', '.join(with_one_address)} use one address for clients and for each other"
        findings.append(ONE_NETWORK("", details))
    outside = _outside_of(inventory, "ceph_public", {osd.id: osd.public for osd in osds})
    outside += _outside_of(inventory, "ceph_cluster", {osd.id: osd.back for osd in osds})
    if outside:
        findings.append(OTHER_ADDRESSES("", "; ".join(outside)))
    return findings


def _outside_of(inventory: InventoryFile, network: str, addresses: Mapping[int, str]) -> list[str]:
    """Return a sentence for each of the first two OSDs whose address isn't in that network of the inventory."""
    declared = inventory.model.networks.get(network)
    if declared is None or declared.cidr is None:
        return []
    subnet = ip_network(str(declared.cidr), strict=False)
    sentences = []
    for osd, address in addresses.items():
        if ip_address(address) not in subnet:
            sentences.append(f"osd.{osd} is at {address}, and {network} is {declared.cidr}")
    return sentences[:2]


def _shared_switches(switches: Mapping[str, set[str]]) -> list[str]:
    """Return a sentence for each two networks that have a switch in common."""
    sentences = []
    for network, other in combinations(sorted(switches), 2):
        if common := switches[network] & switches[other]:
            sentences.append(f"{network} and {other} go through {', '.join(sorted(common))}")
    return sentences


_APART = ("ceph_public", "ceph_cluster", "guest")
