"""Checks of the cluster, its nodes and HA.

A node without a working LRM, corosync link or disk can't take over from another one. So these findings have no subject,
and refuse every fault.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import FRESH, GuestRow, Manager
from pytest_pveha.handles.cluster.ha_homes import kept_away, strangers
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, wrong, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.ha import quorum_whole
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.observe.quorum import links_down
from pytest_pveha.readiness.check import check, check_of_nodes, needs_proxmox
from pytest_pveha.readiness.probe_once import not_responding
from pytest_pveha.terms.come_back import PROCESS_ONLY
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.repairs import command, with_repair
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
_PUT_UNDER_HA = "Unless you give it `ha: false` in the inventory, let HA keep it running."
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
    """The inventory names exactly the cluster's nodes. If the API doesn't respond, we can't tell."""
    view = observer.look()
    if view.membership is None:
        return view.unseen()
    in_cluster = set(view.membership.online)
    in_inventory = set(observer.site.nodes.names)
    if in_cluster != in_inventory:
        extra = ", ".join(sorted(in_cluster - in_inventory)) or "none"
        lacking = ", ".join(sorted(in_inventory - in_cluster)) or "none"
        return no(f"nodes only in the cluster: {extra}; only in the inventory: {lacking}")
    return yes(f"{view.membership.cluster}: {', '.join(sorted(in_cluster))}")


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
    wrong_machines = []
    for name, host_name in nodes.each(lambda node: node.host_name()).items():
        if host_name.lower() != name.lower():
            wrong_machines.append(f"at the SSH address of {name} is a machine that calls itself {host_name[:60]}")
    if wrong_machines:  # the intended nodes didn't answer
        return cant_tell("; ".join(wrong_machines))
    machine_ids = nodes.each(lambda node: node.machine_id())
    nodes_by_machine_id = grouped(machine_ids, lambda name: machine_ids[name])
    cloned = [CLONED(nodes=names) for names in nodes_by_machine_id.values() if len(names) > 1]
    return unless(cloned, yes("each has its own name and machine id"))


@check_of_nodes(
    "own-names",
    "Each node resolves its own name to an address that others reach",
    "Put the node's cluster address and its name into its /etc/hosts, and check with `getent ahosts NODE`",
    short="Own host name",
    headline="{subject} couldn't rejoin the cluster after a reboot",
    blocks=True,
)
@needs_proxmox
def _own_names(observer: Observer, nodes: Nodes) -> Answer:
    """pmxcfs doesn't start on a node whose own name only resolves to loopback addresses. Such a node keeps running
    until its next boot and then can't rejoin the cluster (pmxcfs.c, lookup_node_ip)."""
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
@with_manager
def _master(observer: Observer, manager: Manager) -> Answer:
    """The CRM master is a member of the cluster, and has written its status recently."""
    if _is_idle(observer, manager):
        return yes("HA has no resources, so the CRM is idle")
    state = manager.nodes.get(manager.master)
    if state not in ("online", "maintenance"):  # maintenance only takes a node's guests away, and its CRM works on
        return no(f"the CRM master is {manager.master or '(none)'}, and HA calls it {state or 'nothing'}")
    if manager.silence <= FRESH:
        return yes(f"master {manager.master}")
    if clock_trouble := wrong_clock(observer, manager, manager.master):
        return cant_tell(clock_trouble)
    return no(f"the CRM master {manager.master} hasn't written its status for {manager.silence:.0f} s by our clock")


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
@with_manager
def _lrms(observer: Observer, manager: Manager) -> Answer:
    """Each node's LRM is active or idle. A node that the run keeps out of HA only needs a fresh timestamp."""
    if _is_idle(observer, manager):
        return yes("HA has no resources, so the LRMs are idle")
    problems = []
    doubt = ""
    for name in observer.site.nodes.names:
        if name == observer.site.kept_out and manager.fresh(name):
            continue
        answer = _lrm_works(observer, manager, name)
        if answer.verdict == "no":
            problems.append(answer.saw)
        elif answer.verdict == "cant_tell":
            doubt = answer.saw
    if problems:
        return no(", ".join(problems))
    if doubt:
        return cant_tell(doubt)
    if manager.silence > FRESH:
        return cant_tell(
            f"the LRMs' timestamps are compared with the CRM master's, which is {manager.silence:.0f} s old"
        )
    return yes("every LRM is active or idle, with a fresh timestamp")


def _lrm_works(observer: Observer, manager: Manager, name: str) -> Answer:
    """Return whether one node's LRM works; "can't tell" if a wrong clock may explain its old timestamp.

    ``manager.silence`` is the age of the CRM master's status in seconds.
    """
    lrm = manager.lrms.get(name)
    if lrm is None:
        return no(f"{name} unknown")
    is_active_or_idle = lrm.guarded or lrm.state == "wait_for_agent_lock"  # ``guarded``: it holds its lock and watchdog
    if not is_active_or_idle or lrm.mode != "active":
        return no(f"{name} in mode {lrm.mode}, state {lrm.state}")
    has_guests = any(service.node == name and service.state == "started" for service in manager.services.values())
    if lrm.stuck and has_guests:  # a stuck LRM without guests leaves that state in its next round
        return no(
            f"{name} was called back from maintenance before it was empty, and its LRM is still in that state; "
            f"type there: systemctl restart pve-ha-lrm"
        )
    if manager.silence > FRESH:
        return yes("")  # timestamps can't be compared with those of a silent master, and the caller says so
    if not manager.fresh(name):
        if clock_trouble := wrong_clock(observer, manager, name):
            return cant_tell(clock_trouble)
        age = manager.timestamp - lrm.timestamp
        return no(f"{name} silent for {age} s" if age > 0 else f"{name} stamps {-age} s ahead of the master")
    if has_guests and not lrm.guarded:  # after a fence, another node holds its lock for two minutes
        return no(f"{name} has services but no lock, so no watchdog protects them ({lrm.state})")
    return yes("")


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
    if armed:
        return yes("HA fences and recovers")
    found = _armed.code("", "it is disarmed, so it doesn't fence or recover")
    arm = command("ha-manager", "crm-command", "arm-ha")
    return wrong(with_repair(found, "Arm it if the work that needed this is over.", [arm]))


@check(
    "unmoved",
    "HA doesn't rebalance guests",
    "Switch automatic rebalancing off while you test: Datacenter, Options, Cluster Resource Scheduling",
    short="Automatic rebalancing",
    headline="HA may move guests by itself during a test, which can look like an effect of the fault",
    level="warning",
    blocks=True,
)
@needs_proxmox
def _unmoved(observer: Observer) -> Answer:
    """Since Proxmox VE 9.2 HA can balance the nodes' load by itself, but not with ``basic``, the simplest scheduler
    (pve-ha-manager 5.2, Manager.pm, load_balance)."""
    site = observer.site
    scheduling = site.cluster.options(site.clock.deadline(READ), "crs").get("crs", {})
    if not isinstance(scheduling, dict):
        return cant_tell(f"the datacenter's option crs is {scheduling!r}")
    if scheduling.get("ha-auto-rebalance", "0") != "0" and scheduling.get("ha", "basic") != "basic":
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
@with_manager
def _services(observer: Observer, manager: Manager) -> Answer:
    """Every HA service is started or stopped, and HA manages every HA guest of the inventory."""
    site = observer.site
    services = manager.services
    # the manager doesn't list ignored resources, and lists disabled ones as stopped (Manager.pm)
    wanted = site.cluster.wanted()
    states = _troubled_states(observer, manager)
    # a lock that outlived its task keeps HA from starting or moving the guest for ever
    locks = {sid: row.lock for sid, row in site.cluster.guests().items()} if states else {}
    # a resource that the manager hasn't picked up yet isn't protected either
    for sid, wanted_state in wanted.items():
        if wanted_state != "ignored" and sid not in services:
            states[sid] = "queued"

    findings = []
    for sid, state in states.items():
        details = f"{state}, locked ({locks[sid]})" if locks.get(sid) else state
        findings.append(_services.code(sid, details, state=state))
    findings += _unmanaged(observer, wanted)
    return unless(findings, yes(f"{len(services)} services, none in trouble"))


def _troubled_states(observer: Observer, manager: Manager) -> dict[str, str]:
    """Return the state of each service that is neither started nor stopped, unless a task is working on it."""
    states = {sid: service.state for sid, service in sorted(manager.services.items()) if service.state not in _HEALTHY}
    on_their_way = {sid for sid, state in states.items() if state in _ON_ITS_WAY}
    if on_their_way:
        for sid in on_their_way.intersection(_busy_guests(observer)):
            del states[sid]
    return states


def _unmanaged(observer: Observer, wanted: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each HA guest of the inventory that HA wouldn't recover, by HA's ``wanted`` states."""
    site = observer.site
    for sid in site.guests.sids:
        if sid in wanted:
            if wanted[sid] in _IDLE:
                start = command("ha-manager", "set", sid, "--state", "started")
                yield with_repair(UNMANAGED(sid, f"its HA state is {wanted[sid]}"), _PUT_UNDER_HA, [start])
        elif sid in site.cluster.guests():
            add = command("ha-manager", "add", sid)
            yield with_repair(UNMANAGED(sid, "it isn't an HA resource"), _PUT_UNDER_HA, [add])
        else:
            yield NO_SUCH_GUEST(sid)


def _busy_guests(observer: Observer) -> dict[str, str]:
    """Return guest → the type of the task that starts, stops or moves it now. A migration outranks other tasks.

    A guest whose service still waits for one of its node's few HA workers has an empty type.
    """
    cluster = observer.site.cluster
    tasks = _current_tasks(observer) if cluster.proxmox else []
    if not tasks:
        return {}
    task_by_guest = {}
    # the nodes whose HA workers may be taken by these tasks
    nodes_at_work = {task.node for task in tasks if task_type(task.type).begun == "also by HA"}
    if nodes_at_work:
        for sid, service in cluster.manager().services.items():
            if service.state in _ON_ITS_WAY and service.node in nodes_at_work:
                task_by_guest[sid] = ""
    for sid, row in cluster.guests().items():
        for task in reversed(tasks):
            if _works_on(task, row) and task_by_guest.get(sid) not in MIGRATIONS:
                task_by_guest[sid] = task.type
    return task_by_guest


def _current_tasks(observer: Observer) -> list[PveTask]:
    """Return the tasks of online nodes that stop or start guests, and haven't failed.

    A task that has just ended counts, because HA learns of that a round later.
    """
    cluster = observer.site.cluster
    now = observer.site.clock.now().utc / SECOND
    online = cluster.membership().online
    tasks = []
    for task in cluster.recent_tasks(now - FRESH):
        stops_or_starts = task_type(task.type).does & (ChangeKind.DOWN | ChangeKind.STARTED)
        if stops_or_starts and not task.error and online.get(task.node):
            tasks.append(PveTask(task.type, task.id, task.node, begin=0, end=0))  # callers need no times
    return tasks


def _works_on(task: PveTask, guest: GuestRow) -> bool:
    """Return whether the task works on the guest. A backup of several names none, but locks the one that it is at."""
    if not task.is_about(GuestId.of(guest.sid).number):
        return False
    return bool(task.id) or (bool(guest.lock) and guest.node == task.node)


@check(
    "one-process",
    "Each guest runs on exactly one node",
    "Stop the process on the node that `ha-manager status` doesn't name at once, then check the guest's disks",
    short="Guests run once",
    headline="{guest} is running on {nodes} at the same time, which destroys its data",
    blocks=True,
)
def _processes(observer: Observer) -> Answer:
    """By the nodes' own process tables, no guest runs twice, and every HA guest of the inventory runs."""
    view = observer.look()
    if not view.whole:
        return view.unseen()
    nodes_by_guest = _where_guests_run(observer)
    twice = sorted(sid for sid, nodes in nodes_by_guest.items() if len(nodes) > 1)
    nowhere = [sid for sid in observer.site.guests.sids if sid not in nodes_by_guest]
    good = f"{counted(len(nodes_by_guest), 'guest')}, each on one node"
    if not twice and not nowhere:
        return yes(good)

    busy: dict[str, str] = {}
    with suppress(SiteError):  # what was seen stands
        busy = _busy_guests(observer)
    findings = []
    for sid in twice:
        # the target of a live migration has a process that waits for the VM's memory
        is_migrating = len(nodes_by_guest[sid]) == 2 and MIGRATIONS.get(busy.get(sid, "")) == "vm"
        if not is_migrating:
            findings.append(_processes.code(guest=sid, nodes=nodes_by_guest[sid]))
    findings += [NOT_RUNNING(sid) for sid in nowhere if sid not in busy]
    return unless(findings, yes(f"{good}, except while a task works on {', '.join(twice + nowhere)}"))


def _where_guests_run(observer: Observer) -> dict[str, list[str]]:
    """Read every node's processes, note them in the journal, and return the nodes of each guest."""
    nodes_by_guest: dict[str, list[str]] = {}
    for name, processes in observer.site.nodes.each(lambda node: node.processes()).items():
        observer.note_processes(observer.site.nodes[name], processes)
        for sid in processes.ages:
            nodes_by_guest.setdefault(sid, []).append(name)
    return nodes_by_guest


@check(
    "daemons",
    "The HA and API daemons and the watchdog run",
    "Find out why with `systemctl status` on the node, then `systemctl start` each service that is named",
    short="HA daemons",
    headline="services that HA needs aren't running",
    blocks=True,
)
@needs_proxmox
def _daemons(observer: Observer) -> Answer:
    """HA's daemons run, and start with their node. One that isn't enabled is only missing after the first reset.

    `pvecm qdevice setup` enables the quorum device's daemon (pve-cluster, PVE/CLI/pvecm.pm).
    """
    site = observer.site
    wanted = (*_DAEMONS, "corosync-qdevice") if site.layout.device else _DAEMONS
    states = site.nodes.each(lambda node: (node.units.inactive(wanted), node.units.lost_at_boot(wanted)))
    not_running = []
    starts = []
    findings = []
    for name, (inactive, lost_at_boot) in states.items():
        not_running += [f"{unit} on {name}" for unit in inactive]
        if masked := [unit for unit in inactive if lost_at_boot.get(unit) == "masked"]:
            starts.append(command("systemctl", "unmask", *masked, on=name))
        starts += [command("systemctl", "enable", "--now", unit, on=name) for unit in inactive]
        if lost := {unit: state for unit, state in lost_at_boot.items() if unit not in inactive}:
            found = NOT_ENABLED(name, "; ".join(f"{unit} is {state}" for unit, state in lost.items()))
            enable = [command("systemctl", verb, *lost, on=name) for verb in ("unmask", "enable")]
            findings.append(with_repair(found, "Enable them.", enable))
    if not_running:
        remedy = "Find out why with `systemctl status`, and start them."
        findings.insert(0, with_repair(_daemons.code("", ", ".join(not_running)), remedy, starts))
    return unless(findings, yes(f"{', '.join(wanted)} run on every node, and are enabled"))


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
@with_manager
def _answering(observer: Observer, manager: Manager) -> Answer:
    """The started HA guests, and the inventory's guests without HA, respond to their probes.

    A guest that is silent before a fault can't be measured. If a task is working on it, that is only "can't tell".
    """
    services = manager.services
    started_sids = {sid for sid, service in services.items() if service.state == "started"}
    started = [guest for guest in observer.site.guests if guest.sid in started_sids]
    silent = not_responding(observer, started, _answering.code)
    silent += not_responding(observer, observer.site.without_ha, SILENT_WITHOUT_HA)
    if not silent:
        probed = [guest for guest in (*started, *observer.site.without_ha) if guest.probes or guest.asked_slowly]
        return yes(counted(len(probed), "guest responds", "guests respond"))

    busy = _busy_guests(observer)
    findings = []
    for finding in silent:
        sid = finding.subject
        if finding.code != PROCESS_ONLY.name and (task := busy.get(sid)):
            findings.append(_answering.code.unknown(f"{sid} doesn't respond while the task {task} works on it", sid))
        else:
            findings.append(finding)
    return wrong(*findings)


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
    ring = corosync.ring(observer.site.cluster)
    differing = []
    for name, (token, consensus) in nodes.each(corosync.times).items():
        if abs(token - ring.token) > MILLISECOND or abs(consensus - ring.consensus) > MILLISECOND:
            differing.append(f"{name} runs with token {token:g} s, consensus {consensus:g} s")
    if differing:
        return no(f"the configuration says {ring.token:g} s and {ring.consensus:g} s: {'; '.join(differing)}")
    return yes(f"token {ring.token:g} s, consensus {ring.consensus:g} s on every node")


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
    why_unknown = rules.untold()
    findings = []
    for sid, why in kept_away(rules, site.nodes.names, preferred).items():
        if sid not in why_unknown:
            findings.append(brought_home.code(sid, why, node=preferred[sid]))
    for sid, why in why_unknown.items():
        if sid in preferred:
            findings.append(brought_home.code.unknown(f"we can't tell whether {sid} fails back", sid, why))
    return unless(findings, yes("no rule keeps a guest from the node that the inventory prefers"))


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
    """Each node's clock is within ``CLOCK`` seconds of ours. If the nodes agree with each other, ours is blamed."""
    wrong_clocks = []
    too_slow_to_tell = []
    offsets = observer.site.nodes.each(lambda node: node.clock_offset())
    for name, offset in offsets.items():
        # a difference beyond the error of measurement is real
        if abs(offset.offset) - offset.error > CLOCK:
            wrong_clocks.append(f"{name} differs by {abs(offset.offset) - offset.error:.1f} s")
        elif offset.error > CLOCK:
            too_slow_to_tell.append(f"{name} took {2 * offset.error:.1f} s to respond")
    if wrong_clocks:
        most_ahead = max(clock.offset - clock.error for clock in offsets.values())
        most_behind = min(clock.offset + clock.error for clock in offsets.values())
        nodes_disagree = most_ahead - most_behind > CLOCK
        return no("; ".join(wrong_clocks)) if nodes_disagree else wrong(OUR_CLOCK("", "; ".join(wrong_clocks)))
    if too_slow_to_tell:
        return cant_tell("; ".join(too_slow_to_tell))
    return yes(f"within {CLOCK:g} s of ours")
