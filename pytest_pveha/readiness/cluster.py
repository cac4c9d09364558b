"""Checks of the cluster, its nodes and HA.

A node without a working LRM, corosync link or disk can't take over from another one. So these findings have no subject,
and refuse every fault.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import FRESH, Manager
from pytest_pveha.handles.cluster.ha_homes import kept_away, strangers
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, cant_tell, no, not_there, unless, wrong, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.ha import quorum_whole
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.quorum import links_down
from pytest_pveha.readiness.check import by_subject, check, check_of_nodes
from pytest_pveha.readiness.responding import not_responding
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import MIGRATIONS, ChangeKind, PveTask, task_type

CLOCK = 1.0
"""Seconds by which a node's clock may differ from ours. Node clocks decide the age of locks and statuses."""

MILLISECOND = 0.001
"""In seconds. Corosync rounds its times to it."""

_DAEMONS = ("watchdog-mux", "pve-ha-lrm", "pve-ha-crm", "corosync", "pvestatd", "pvedaemon", "pveproxy")
"""Daemons that HA needs. Without pvestatd the API keeps returning old data about the node's guests and memory. Without
pvedaemon and pveproxy the node's API doesn't work, which is noticed late if it isn't an endpoint of the inventory."""

_STATE = "/var/lib/corosync"
"""Corosync's state folder."""

ROOM = 256 * 2**20
"""Bytes that a node's disk must have free: journals, HA and our own undo write there while nodes fail."""

_IDLE = {"ignored", "disabled"}
"""HA ignores guests in these states, so a guest of the inventory would stay down with its node."""

_HEALTHY = {"started", "stopped"}
"""States of HA services that are configured, not errors."""

_ON_ITS_WAY = {"migrate", "relocate", "request_stop", "request_start", "request_start_balance"}
"""States in which a service waits for a task of its node's LRM, or for its result (pve-ha-manager 5.2, Manager.pm)."""

CLONED = define(
    "machine-id-shared",
    "{nodes} have the same machine id, as clones do",
    "Give one of them a new id: `rm /etc/machine-id /var/lib/dbus/machine-id; systemd-machine-id-setup`, then reboot "
    "it",
    "warning",
)
OUR_CLOCK = define(
    "our-clock",
    "the clock of this machine differs from the nodes' clocks, so faults will be refused",
    "Run `chronyc tracking` on this machine and on a node, and give both a time server that they reach",
    "warning",
)
NO_VOTE = define(
    "quorum-device-vote",
    "{node} doesn't get the quorum device's vote, so the cluster survives fewer failures than planned",
    "Run `systemctl status corosync-qdevice` on {node}, and check that it reaches the quorum device",
)
UNMANAGED = define(
    "guest-unmanaged",
    "HA doesn't manage {subject}, so it would stay down after a failure",
    "Run `ha-manager add {subject}` or `ha-manager set {subject} --state started`. If it is meant to run without HA, "
    "give it `ha: false` in the inventory",
)
NO_SUCH_GUEST = define(
    "guest-not-found",
    "the inventory lists {subject}, and the cluster shows no such guest",
    "If it was retired, remove it from the inventory, or add `find_guests` there so that each run finds the guests. If "
    "it exists, give our API token VM.Audit on it",
)
SILENT_WITHOUT_HA = define(
    "guest-without-ha-silent",
    "{subject}, which runs without HA, doesn't respond",
    "Start it, or check its network, its service, and its `probes:` in the inventory",
)
NOT_RUNNING = define(
    "runs-nowhere",
    "{subject} isn't running on any node",
    "Find out why with `ha-manager status`, then run `ha-manager set {subject} --state started`",
)
NOT_ENABLED = define(
    "daemon-not-enabled",
    "after a reboot, {subject} wouldn't start services that HA needs",
    "Run `systemctl unmask` and `systemctl enable` on {subject} for each service that is named",
)


@check(
    "nodes-named",
    "The inventory names exactly this cluster's nodes",
    "Make `nodes:` in the inventory list the nodes that `pvecm nodes` shows",
    short="Nodes in inventory",
    headline="the inventory doesn't match the cluster's nodes",
    blocks=True,
)
def _cluster_is_named(observer: Observer) -> Answer:
    view = observer.look()
    if view.membership is None:
        return view.unseen()
    there, named = set(view.membership.online), set(observer.site.nodes.names)
    if there != named:
        extra = ", ".join(sorted(there - named)) or "none"
        lacking = ", ".join(sorted(named - there)) or "none"
        return no(f"nodes only on the site: {extra}; only in the inventory: {lacking}")
    return yes(f"{view.membership.cluster}: {', '.join(sorted(there))}")


@check(
    "themselves",
    "Each node is the machine that the inventory means",
    "Compare the addresses under `nodes:` in the inventory with `hostname` on each node",
    short="Node identity",
    headline="the inventory's address of a node leads to another machine",
    blocks=True,
)
def _themselves(observer: Observer) -> Answer:
    """An address may lead to another machine by now: reassigned, forwarded elsewhere, or a clone."""
    nodes = observer.site.nodes
    others = [
        f"at the SSH address of {name} is a machine that calls itself {calls_itself[:60]}"
        for name, calls_itself in nodes.each(lambda node: node.host_name()).items()
        if calls_itself.lower() != name.lower()
    ]
    if others:  # the intended nodes didn't answer
        return cant_tell("; ".join(others))
    machines: dict[str, list[str]] = {}
    for name, machine in nodes.each(lambda node: node.machine_id()).items():
        machines.setdefault(machine, []).append(name)
    cloned = [CLONED(nodes=names) for names in machines.values() if len(names) > 1]
    return unless(cloned, yes("each has its own name and machine id"))


@check_of_nodes(
    "own-names",
    "Each node resolves its own name to an address that others reach",
    "Put the node's cluster address and its name into its /etc/hosts, and check with `getent ahosts NODE`",
    short="Own host name",
    headline="{subject} couldn't rejoin the cluster after a reboot",
    blocks=True,
)
def _own_names(observer: Observer, nodes: Nodes) -> Answer:
    """pmxcfs doesn't start on a node whose own name only resolves to loopback addresses. Such a node keeps running
    until its next boot and then can't rejoin the cluster (pmxcfs.c, lookup_node_ip)."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    lost = []
    for name, addresses in nodes.each(lambda node: node.named_at()).items():
        if all(ip_address(address).is_loopback for address in addresses):
            resolved = ", ".join(sorted(addresses)) or "nothing"
            lost.append(_own_names.code(name, f"its name resolves to {resolved}, so pve-cluster wouldn't start"))
    return unless(lost, yes("each resolves its own name to an address that others reach"))


@check(
    "quorate",
    "Every node reports the cluster as quorate and complete",
    "Run `pvecm status` on each node, and bring back the node or the corosync link that is missing",
    short="Cluster quorum",
    headline="not every node is a member of a quorate cluster",
    blocks=True,
    again=120.0,
    needs_every_node=True,
)
def quorate(observer: Observer) -> Answer:
    """A quorum device that doesn't vote goes unnoticed until its vote is needed."""
    site = observer.site
    whole = quorum_whole().ask(observer)
    if whole.verdict != "yes":
        return whole
    for name, votes in site.nodes.each(lambda node: corosync.quorum(node).device).items():
        if votes == 0 or (votes is None and site.layout.device):
            return wrong(NO_VOTE(node=name))
    return whole


@check(
    "master",
    "There is a live CRM master",
    "Run `ha-manager status`, then `systemctl restart pve-ha-crm` on the node where it hangs",
    short="HA master",
    headline="HA has no working master, so no guest would be recovered",
    blocks=True,
    again=180.0,
    needs_every_node=True,
)
def _master(observer: Observer) -> Answer:
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    if _is_idle(observer, view.manager):
        return yes("HA has no resources, so the CRM is idle")
    state = view.manager.nodes.get(view.manager.master)
    if state not in ("online", "maintenance"):  # maintenance only takes a node's guests away, and its CRM works on
        return no(f"the CRM master is {view.manager.master or '(none)'}, and HA calls it {state or 'nothing'}")
    if (silent := view.manager.silence) > FRESH:
        if clock := wrong_clock(observer, view.manager, view.manager.master):
            return cant_tell(clock)
        return no(f"the CRM master {view.manager.master} hasn't written its status for {silent:.0f} s by our clock")
    return yes(f"master {view.manager.master}")


def _is_idle(observer: Observer, manager: Manager) -> bool:
    """Return whether the CRM has nothing to do. One that hangs doesn't list new resources as services either."""
    return manager.idle and not observer.site.cluster.wanted()


@check(
    "lrms",
    "Every LRM is running",
    "Run `ha-manager status`. End a forgotten maintenance with `ha-manager crm-command node-maintenance disable "
    "NODE`, or run `systemctl restart pve-ha-lrm` on the node",
    short="HA on each node",
    headline="HA isn't active on every node",
    blocks=True,
    again=180.0,
    needs_every_node=True,
)
def _lrms(observer: Observer) -> Answer:
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    if _is_idle(observer, view.manager):
        return yes("HA has no resources, so the LRMs are idle")
    silent = view.manager.silence
    bad, clock = [], ""
    busy = {row.node for row in view.manager.services.values() if row.state == "started"}
    for name in observer.site.nodes.names:
        lrm = view.manager.lrms.get(name)
        if name == observer.site.kept_out and view.manager.fresh(name):
            continue
        if lrm is None or not (lrm.guarded or lrm.state == "wait_for_agent_lock") or lrm.mode != "active":
            bad.append(f"{name} in mode {lrm.mode}, state {lrm.state}" if lrm else f"{name} unknown")
        elif lrm.stuck and name in busy:  # a stuck LRM without guests leaves that state in its next round
            bad.append(
                f"{name} was called back from maintenance before it was empty, and its LRM is still in that state; "
                f"type there: systemctl restart pve-ha-lrm"
            )
        elif silent > FRESH:
            continue  # timestamps can't be compared with those of a silent master
        elif not view.manager.fresh(name) and (off := wrong_clock(observer, view.manager, name)):
            clock = off
        elif not view.manager.fresh(name):
            age = view.manager.timestamp - lrm.timestamp
            bad.append(f"{name} silent for {age} s" if age > 0 else f"{name} stamps {-age} s ahead of the master")
        elif not lrm.guarded and name in busy:  # after a fence, another node holds its lock for two minutes
            bad.append(f"{name} has services but no lock, so no watchdog protects them ({lrm.state})")
    if not bad and clock:
        return cant_tell(clock)
    if not bad and silent > FRESH:
        return cant_tell(f"the LRMs' timestamps are compared with the CRM master's, which is {silent:.0f} s old")
    return no(", ".join(bad)) if bad else yes("every LRM is active or idle, with a fresh timestamp")


@check(
    "armed",
    "HA is armed",
    "Run `ha-manager crm-command arm-ha`",
    short="HA armed",
    headline="HA is switched off for the whole cluster",
    blocks=True,
)
def _armed(observer: Observer) -> Answer:
    armed = observer.site.cluster.armed()
    if armed is None:
        return cant_tell("HA doesn't report whether it is armed")
    return yes("HA fences and recovers") if armed else no("it is disarmed, so it doesn't fence or recover")


@check(
    "unmoved",
    "HA doesn't rebalance guests",
    "Switch automatic rebalancing off while you test: Datacenter, Options, Cluster Resource Scheduling",
    short="Automatic rebalancing",
    headline="HA may move guests by itself during a test, which can look like an effect of the fault",
    level="warning",
    blocks=True,
)
def _unmoved(observer: Observer) -> Answer:
    """Since Proxmox VE 9.2 HA can balance the nodes' load by itself, but not with ``basic``, the simplest scheduler
    (pve-ha-manager 5.2, Manager.pm, load_balance)."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    set_to = site.cluster.options(site.clock.deadline(READ), "crs").get("crs", {})
    if not isinstance(set_to, dict):
        return cant_tell(f"the datacenter's option crs is {set_to!r}")
    if set_to.get("ha-auto-rebalance", "0") != "0" and set_to.get("ha", "basic") != "basic":
        return no("ha-auto-rebalance is on")
    return yes("HA only moves guests after a failure or on request")


@check(
    "services",
    "No HA service is in trouble",
    "Look at `ha-manager status` and fix the cause. Remove a stale lock with `qm unlock` or `pct unlock`; clear an "
    "error with `ha-manager set SID --state disabled`, then `--state started`",
    short="HA service states",
    headline="HA can't protect {subject} in its present state",
    blocks=True,
    needs_every_node=True,
)
def _services(observer: Observer) -> Answer:
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    site, services = observer.site, view.manager.services
    # the manager doesn't list ignored resources, and lists disabled ones as stopped (Manager.pm)
    wanted = site.cluster.wanted()
    states = {sid: row.state for sid, row in sorted(services.items()) if row.state not in _HEALTHY}
    busy = _at_work(observer) if _ON_ITS_WAY & {*states.values()} else {}
    states = {sid: state for sid, state in states.items() if not (state in _ON_ITS_WAY and sid in busy)}
    # a lock that outlived its task keeps HA from starting or moving the guest for ever
    locks = {sid: row.lock for sid, row in site.cluster.guests().items()} if states else {}
    states |= {sid: "queued" for sid in wanted if wanted[sid] != "ignored" and sid not in services}
    found = [
        _services.code(sid, f"{state}, locked ({locks[sid]})" if locks.get(sid) else state, state=state)
        for sid, state in states.items()
    ]
    for sid in site.guests.sids:
        if wanted.get(sid) in _IDLE:
            found.append(UNMANAGED(sid, f"its HA state is {wanted[sid]}"))
        elif sid not in wanted:
            exists = sid in site.cluster.guests()
            found.append(UNMANAGED(sid, "it isn't an HA resource") if exists else NO_SUCH_GUEST(sid))
    return unless(found, yes(f"{len(services)} services, none in trouble"))


def _at_work(observer: Observer) -> dict[str, str]:
    """Return the guests that a task starts, stops or moves, each with the task's type.

    A task that has just ended counts, because HA learns of that a round later. A service that waits for one of its
    node's few workers counts too, with an empty type.
    """
    cluster = observer.site.cluster
    if not cluster.proxmox:
        return {}
    now, online = observer.site.clock.now().utc / SECOND, cluster.membership().online
    tasks = [
        PveTask(task.type, task.id, task.node, 0, 0)
        for task in cluster.recent_tasks(now - FRESH)
        if not task.error
        and online.get(task.node)
        and task_type(task.type).does & (ChangeKind.DOWN | ChangeKind.STARTED)
    ]
    working = {task.node for task in tasks if task_type(task.type).begun == "also by HA"}
    services = cluster.manager().services if working else {}
    busy = {sid: "" for sid, row in services.items() if row.state in _ON_ITS_WAY and row.node in working}
    for sid, row in cluster.guests().items() if tasks else ():
        for task in reversed(tasks):
            # a backup of several guests names none, and locks the one that it works on
            if task.is_about(GuestId.of(sid).number) and (task.id or (row.lock and row.node == task.node)):
                busy[sid] = busy[sid] if busy.get(sid) in MIGRATIONS else task.type
    return busy


@check(
    "one-process",
    "Each guest runs on exactly one node",
    "Stop the process on the node that `ha-manager status` doesn't name at once, then check the guest's disks",
    short="Guests run once",
    headline="{guest} is running on {nodes} at the same time, which destroys its data",
    blocks=True,
)
def _processes(observer: Observer) -> Answer:
    view = observer.look()
    if not view.whole:
        return view.unseen()
    where: dict[str, list[str]] = {}
    for name, processes in observer.site.nodes.each(lambda node: node.processes()).items():
        observer.note_processes(observer.site.nodes[name], processes, briefly=True)
        for sid in processes.ages:
            where.setdefault(sid, []).append(name)
    twice = {sid: nodes for sid, nodes in sorted(where.items()) if len(nodes) > 1}
    lost = [sid for sid in observer.site.guests.sids if sid not in where]
    busy: dict[str, str] = {}
    with suppress(SiteError):  # what was seen stands
        busy = _at_work(observer) if twice or lost else {}
    # the target of a live migration has a process that waits for the VM's memory
    migrating = {sid for sid, nodes in twice.items() if len(nodes) == 2 and MIGRATIONS.get(busy.get(sid, "")) == "vm"}
    found = [_processes.code(guest=sid, nodes=nodes) for sid, nodes in twice.items() if sid not in migrating]
    found += [NOT_RUNNING(sid) for sid in lost if sid not in busy]
    but = f", except while a task works on {', '.join([*twice, *lost])}" if twice or lost else ""
    return unless(found, yes(f"{counted(len(where), 'guest')}, each on one node{but}"))


@check(
    "daemons",
    "The HA and API daemons and the watchdog run",
    "Find out why with `systemctl status` on the node, then `systemctl start` each service that is named",
    short="HA daemons",
    headline="services that HA needs aren't running",
    blocks=True,
)
def _daemons(observer: Observer) -> Answer:
    """They run, and start with their node. A daemon that isn't enabled is only missing after the first reset.

    `pvecm qdevice setup` enables the quorum device's daemon (pve-cluster, PVE/CLI/pvecm.pm).
    """
    if not observer.site.cluster.proxmox:
        return not_there()
    site = observer.site
    off: list[str] = []
    lost: list[tuple[str, str]] = []
    wanted = (*_DAEMONS, *(["corosync-qdevice"] if site.layout.device else []))
    states = site.nodes.each(lambda node: (node.units.inactive(wanted), node.units.lost_at_boot(wanted)))
    for name, (idle, missed) in states.items():
        off += [f"{unit} on {name}" for unit in idle]
        lost += [(name, f"{unit} is {word}") for unit, word in missed.items() if unit not in idle]
    found = [*([_daemons.code("", ", ".join(off))] if off else []), *by_subject(NOT_ENABLED, lost)]
    return unless(found, yes(f"{', '.join(wanted)} run on every node, and are enabled"))


@check(
    "room",
    "Each node can write to its own disk",
    "Look at `df -h /` on the node, and delete old backups, images and kernels; `dmesg` shows whether the disk went "
    "read-only",
    short="Node disk space",
    headline="a node's system disk is full, so its corosync may stop when another node fails",
    code="node-disk-full",
    blocks=True,
    again=60.0,
)
def _room(observer: Observer) -> Answer:
    """Corosync writes each new membership to disk, and exits if it can't (exec/main.c, corosync_ring_id_store). Nodes
    with full disks run until one node is lost, and then lose quorum together."""
    rooms = observer.site.nodes.each(lambda node: node.disk.room(_STATE))
    full = [f"{name} has {free / 2**20:.0f} MiB left" for name, free in rooms.items() if free < ROOM]
    return no("; ".join(full)) if full else yes(f"each has at least {ROOM / 2**20:g} MiB free")


@check(
    "answering",
    "Every HA guest that should run responds",
    "Check whether it is paused (`qm status VMID --verbose`), then its network, its service, and its `probes:` in the "
    "inventory. A guest without an agent or a reachable port needs `process: true` there",
    short="Guests respond",
    headline="{subject} doesn't respond, so its recovery can't be measured",
    blocks=True,
    again=600.0,
    needs_every_node=True,
)
def _answering(observer: Observer) -> Answer:
    """A guest that doesn't respond before a fault can't be measured, so its outage would prove nothing."""
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    services = view.manager.services
    due = [guest for guest in observer.site.guests if guest.sid in services and services[guest.sid].state == "started"]
    found = not_responding(observer, due, _answering.code)
    found += not_responding(observer, observer.site.without_ha, SILENT_WITHOUT_HA)
    busy = _at_work(observer) if found else {}
    found = [
        _answering.code.unknown(f"{one.subject} doesn't respond while the task {task} works on it", one.subject)
        if (task := busy.get(one.subject))
        else one
        for one in found
    ]
    probed = [guest for guest in (*due, *observer.site.without_ha) if guest.probes or guest.asked_slowly]
    return unless(found, yes(counted(len(probed), "guest responds", "guests respond")))


@check(
    "links",
    "Every corosync link is up",
    "Find the link with `corosync-cfgtool -s`, and check its NIC, cable and switch port",
    short="Corosync links",
    headline="a corosync link is down",
    blocks=True,
    again=120.0,
    needs_every_node=True,
)
def _links(observer: Observer) -> Answer:
    """Corosync hides a lost link until the other one is lost, too."""
    down = links_down(observer, observer.site.nodes)
    return no("; ".join(down)) if down else yes("every link of every node is up")


@check_of_nodes(
    "times",
    "Every corosync runs with the cluster's token and consensus",
    "Compare /etc/corosync/corosync.conf on the node with /etc/pve/corosync.conf, then load it with `corosync-cfgtool "
    "-R`",
    short="Corosync timeouts",
    headline="the nodes use different corosync timeouts, so a guest could run twice after a network failure",
    blocks=True,
)
def _times(observer: Observer, nodes: Nodes) -> Answer:
    """All time limits of a cut follow from these values. A node with a longer token timeout than the others stays
    quorate for longer, so its watchdog may fire after its guests were started on other nodes."""
    site = observer.site
    ring = corosync.ring(site.cluster)
    wanted = (ring.token, ring.consensus)
    other = []
    for name, runs in nodes.each(corosync.times).items():
        if any(abs(is_ - want) > MILLISECOND for is_, want in zip(runs, wanted, strict=True)):
            other.append(f"{name} runs with token {runs[0]:g} s, consensus {runs[1]:g} s")
    if other:
        return no(f"the configuration says {wanted[0]:g} s and {wanted[1]:g} s: {'; '.join(other)}")
    return yes(f"token {wanted[0]:g} s, consensus {wanted[1]:g} s on every node")


@check(
    "rules",
    "HA's rules are valid and name existing nodes",
    "List the rules with `ha-manager rules config`, and correct this one with `ha-manager rules set` or `ha-manager "
    "rules remove`",
    short="HA rules",
    headline="an HA rule doesn't work as written, so guests may be recovered on other nodes than intended",
    level="warning",
    blocks=True,
)
def _rules(observer: Observer) -> Answer:
    """HA ignores contradictory rules, and can't use removed or misspelt nodes. Both only show when a node fails."""
    site = observer.site
    rules = site.cluster.ha_rules()
    stale = [f"HA ignores rule {name}: {why}" for name, why in sorted(rules.broken.items())]
    for what, lost in strangers(rules, site.nodes.names):
        stale.append(f"{what} names {', '.join(sorted(lost))}, which doesn't exist")
    return no("; ".join(stale)) if stale else yes("HA follows every rule, and their nodes exist")


@check(
    "rules-known",
    "We understand every HA rule",
    "Update pytest-pveha, or remove the setting from the rule (`ha-manager rules config`)",
    short="Known rule settings",
    headline="an HA rule has a setting that we don't know, so faults that move its guests are refused",
    level="warning",
)
def _rules_known(observer: Observer) -> Answer:
    """This doesn't block all tests: the interlock refuses only faults that make HA move a guest of such a rule."""
    untold = observer.site.cluster.ha_rules().untold()
    return no("; ".join(dict.fromkeys(untold.values()))) if untold else yes("every key and value is known")


@check(
    "homes",
    "HA moves guests back to the nodes that the inventory prefers",
    "Run `ha-manager set SID --failback 1` (PVE 8: `ha-manager groupset GROUP --nofailback 0`) "
    "or change the guest's rule; if this is intended, correct `preferred_node` "
    "in the inventory",
    short="Guest failback",
    headline="after a recovery, HA won't move {subject} back to {node}, which the inventory prefers",
    level="warning",
    about="homes",
)
def brought_home(observer: Observer) -> Answer:
    """A guest without failback stays where HA recovered it. This doesn't block tests, because it may be intended."""
    site = observer.site
    rules = site.cluster.ha_rules()
    preferred = {guest.sid: guest.preferred_node for guest in site.guests if guest.preferred_node is not None}
    untold = {sid: why for sid, why in rules.untold().items() if sid in preferred}
    found = [
        brought_home.code(sid, why, node=preferred[sid])
        for sid, why in kept_away(rules, site.nodes.names, preferred).items()
        if sid not in untold
    ]
    found += [brought_home.code.unknown(f"we can't tell whether {sid} fails back", sid, untold[sid]) for sid in untold]
    return unless(found, yes("no rule keeps a guest from the node that the inventory prefers"))


@check(
    "clocks",
    "The nodes' clocks agree with ours",
    "Run `chronyc tracking` on the node and on this machine, and give both a time server that they reach",
    short="Node clocks",
    headline="the nodes' clocks differ from each other",
    blocks=True,
    again=300.0,
)
def _clocks(observer: Observer) -> Answer:
    """If the nodes agree with each other, this machine's clock may be the wrong one."""
    off, unsure = [], []
    offsets = observer.site.nodes.each(lambda node: node.clock_offset())
    for name, offset in offsets.items():
        # a difference beyond the error of measurement is real
        if abs(offset.offset) - offset.error > CLOCK:
            off.append(f"{name} differs by {abs(offset.offset) - offset.error:.1f} s")
        elif offset.error > CLOCK:
            unsure.append(f"{name} took {2 * offset.error:.1f} s to respond")
    if off:
        ahead = max(one.offset - one.error for one in offsets.values())
        behind = min(one.offset + one.error for one in offsets.values())
        return no("; ".join(off)) if ahead - behind > CLOCK else wrong(OUR_CLOCK("", "; ".join(off)))
    if unsure:
        return cant_tell("; ".join(unsure))
    return yes(f"within {CLOCK:g} s of ours")
