"""Checks of the cluster, its nodes and HA."""

from __future__ import annotations

from ipaddress import ip_address

from pytest_pveha.handles import corosync
from pytest_pveha.handles.cluster import FRESH
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.handles.ha_homes import kept_away, strangers
from pytest_pveha.observe.answer import Answer, cant_tell, no, not_there, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.ha import quorum_whole
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.observe.quorum import links_down
from pytest_pveha.observe.watchers.sampler import PortTarget, asked_once
from pytest_pveha.observe.watchers.slow_probes import slow_probes
from pytest_pveha.observe.watchers.streaks import PLAINLY
from pytest_pveha.readiness.check import check, check_of_nodes

CLOCK = 1.0
"""Seconds by which a node's clock may differ from ours. Node clocks decide the age of locks and statuses."""

MILLISECOND = 0.001
"""In seconds. Corosync rounds its times to it."""

ANSWERS = 3.0
"""Seconds that a guest may take to accept a connection. TCP resends a lost packet after one (RFC 6298)."""

_DAEMONS = ("watchdog-mux", "pve-ha-lrm", "pve-ha-crm", "corosync", "pvestatd", "pvedaemon", "pveproxy")
"""Daemons that HA needs. Without pvestatd the API keeps returning old data about the node's guests and memory. Without
pvedaemon and pveproxy the node's API doesn't work, which is noticed late if it isn't an endpoint of the inventory."""

_STATE = "/var/lib/corosync"
"""Corosync's state folder."""

ROOM = 256 * 2**20
"""Bytes that a node's disk must have free: journals, HA and our own undo write there while nodes fail."""

_LOST_AT_BOOT = "running, but not enabled, so it would be missing after a reset"

_IDLE = {"ignored", "disabled"}
"""HA ignores guests in these states, so a guest of the inventory would stay down with its node."""

_HEALTHY = {"started", "stopped"}
"""States of HA services that are configured, not errors."""


@check("nodes-named", "The inventory names exactly this cluster's nodes", "complete `nodes:`", blocks=True)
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
    "compare `nodes:` with `hostname` and /etc/machine-id there",
    blocks=True,
)
def _themselves(observer: Observer) -> Answer:
    """An address may lead to another machine by now: reassigned, forwarded elsewhere, or a clone."""
    others: list[str] = []
    cloned: list[str] = []
    machines: dict[str, str] = {}
    for node in observer.site.nodes:
        calls_itself = node.host_name(observer.site.clock.deadline(READ))
        if calls_itself.lower() != node.name.lower():
            others.append(f"at the SSH address of {node.name} is a machine that calls itself {calls_itself[:60]}")
            continue
        machine = node.machine_id(observer.site.clock.deadline(READ))
        if machine in machines:
            cloned.append(f"{machines[machine]} and {node.name} have the same machine id")
        machines.setdefault(machine, node.name)
    if others:  # the intended nodes didn't answer
        return cant_tell("; ".join(others))
    return no("; ".join(cloned)) if cloned else yes("each has its own name and machine id")


@check_of_nodes(
    "own-names",
    "Each node resolves its own name to an address that others reach",
    "`getent ahosts NODE` there; its address and name belong into its /etc/hosts, not behind 127.0.1.1",
    blocks=True,
)
def _own_names(observer: Observer, nodes: Nodes) -> Answer:
    """pmxcfs doesn't start on a node whose own name only resolves to loopback addresses. Such a node keeps running
    until its next boot and then can't rejoin the cluster (pmxcfs.c, lookup_node_ip)."""
    site = observer.site
    if not site.cluster.proxmox:
        return not_there()
    lost = []
    for node in nodes:
        addresses = node.named_at(site.clock.deadline(READ))
        if all(ip_address(address).is_loopback for address in addresses):
            lost.append(f"{node.name} resolves its own name to {', '.join(sorted(addresses)) or 'nothing'}")
    if lost:
        return no(f"{'; '.join(lost)}: pve-cluster would not start there after a reset")
    return yes("each resolves its own name to an address that others reach")


@check(
    "quorate",
    "Every node reports the cluster as quorate and complete",
    "repair membership: `pvecm status`; of the quorum device: `systemctl status corosync-qdevice` there",
    blocks=True,
    again=120.0,
)
def _quorate(observer: Observer) -> Answer:
    """A quorum device that doesn't vote goes unnoticed until its vote is needed."""
    site = observer.site
    whole = quorum_whole().ask(observer)
    if whole.verdict != "yes":
        return whole
    for node in site.nodes:
        votes = corosync.quorum(node, site.clock.deadline(READ)).device
        if votes == 0 or (votes is None and site.layout.device):
            return no(f"{node.name} doesn't count a vote of the quorum device")
    return whole


@check(
    "master",
    "There is a live CRM master",
    "`ha-manager status`; restart pve-ha-crm where it hangs",
    blocks=True,
    again=180.0,
)
def _master(observer: Observer) -> Answer:
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    state = view.manager.nodes.get(view.manager.master)
    if state != "online":
        return no(f"the CRM master is {view.manager.master or '(none)'}, and HA calls it {state or 'nothing'}")
    if (silent := view.manager.silence) > FRESH:
        if clock := wrong_clock(observer, view.manager, view.manager.master):
            return cant_tell(clock)
        return no(f"the CRM master {view.manager.master} hasn't written its status for {silent:.0f} s by our clock")
    return yes(f"master {view.manager.master}")


@check(
    "lrms", "Every LRM is alive", "`ha-manager status`; leave maintenance, restart pve-ha-lrm", blocks=True, again=180.0
)
def _lrms(observer: Observer) -> Answer:
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    silent = view.manager.silence
    bad, clock = [], ""
    busy = {row.node for row in view.manager.services.values() if row.state == "started"}
    for name in observer.site.nodes.names:
        lrm = view.manager.lrms.get(name)
        if lrm is None or not (lrm.guarded or lrm.state == "wait_for_agent_lock") or lrm.mode != "active":
            bad.append(f"{name} in mode {lrm.mode}, state {lrm.state}" if lrm else f"{name} unknown")
        elif lrm.stuck and name in busy:  # a stuck LRM without guests leaves that state in its next round
            bad.append(
                f"{name} was called back from maintenance before it was empty, and its LRM is still in that state; "
                f"type there: systemctl restart pve-ha-lrm"
            )
        elif silent > FRESH:
            continue  # timestamps can't be compared with those of a silent master
        elif not view.manager.fresh(name) and (wrong := wrong_clock(observer, view.manager, name)):
            clock = wrong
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


@check("armed", "HA is armed", "`ha-manager crm-command arm-ha`", blocks=True)
def _armed(observer: Observer) -> Answer:
    armed = observer.site.cluster.armed(observer.site.clock.deadline(READ))
    if armed is None:
        return cant_tell("HA doesn't report whether it is armed")
    return yes("HA fences and recovers") if armed else no("HA is disarmed, so it doesn't fence or recover")


@check(
    "unmoved",
    "HA doesn't rebalance guests",
    "while you test, switch it off: Datacenter, Options, Cluster Resource Scheduling",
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
        return no("HA balances the nodes' load by itself (ha-auto-rebalance), which looks like an effect of a fault")
    return yes("HA only moves guests after a failure or on request")


@check(
    "services",
    "No HA service is in trouble",
    "`ha-manager status`; repair, `qm unlock` what no task works on, then set it started again",
    blocks=True,
)
def _services(observer: Observer) -> Answer:
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    bad = [f"{sid} {row.state}" for sid, row in sorted(view.manager.services.items()) if row.state not in _HEALTHY]
    if bad:  # a lock that outlived its task keeps HA from starting or moving the guest for ever
        guests = observer.site.cluster.guests(observer.site.clock.deadline(READ))
        locks = {sid: row.lock for sid, row in guests.items() if row.lock}
        bad = [
            f"{problem}, locked ({locks[problem.split()[0]]})" if problem.split()[0] in locks else problem
            for problem in bad
        ]
    # the manager doesn't list ignored resources, and lists disabled ones as stopped (Manager.pm)
    wanted = observer.site.cluster.wanted(observer.site.clock.deadline(READ))
    missing = [sid for sid in observer.site.guests.sids if sid not in wanted]
    alone = [sid for sid in observer.site.guests.sids if wanted.get(sid) in _IDLE]
    bad += [f"{sid} queued" for sid in wanted if wanted[sid] != "ignored" and sid not in view.manager.services]
    if bad or missing or alone:
        unmanaged = [f"{sid} is {wanted[sid]}, so HA ignores it" for sid in alone]
        return no(", ".join([*bad, *(f"{sid} is not managed by HA" for sid in missing), *unmanaged]))
    return yes(f"{len(view.manager.services)} services, none in trouble")


@check(
    "one-process",
    "Each guest runs on exactly one node",
    "find a second process with `ps`, stop it; why one is not there: `ha-manager status`",
    blocks=True,
)
def _processes(observer: Observer) -> Answer:
    view = observer.look()
    if not view.whole:
        return view.unseen()
    where: dict[str, list[str]] = {}
    for node in observer.site.nodes:
        for sid in observer.processes(node).ages:
            where.setdefault(sid, []).append(node.name)
    twice = [f"{sid} on {' and '.join(nodes)}" for sid, nodes in sorted(where.items()) if len(nodes) > 1]
    lost = [sid for sid in observer.site.guests.sids if sid not in where]
    if twice or lost:
        return no("; ".join([*(f"runs twice: {row}" for row in twice), *(f"{sid} runs nowhere" for sid in lost)]))
    return yes(f"{len(where)} guests, each on one node")


@check(
    "daemons",
    "The HA and API daemons and the watchdog run",
    "`systemctl status` of what is named; `systemctl unmask` what is masked, `enable` what is disabled",
    blocks=True,
)
def _daemons(observer: Observer) -> Answer:
    """They run, and start with their node. A daemon that isn't enabled is only missing after the first reset.

    `pvecm qdevice setup` enables the quorum device's daemon (pve-cluster, PVE/CLI/pvecm.pm).
    """
    if not observer.site.cluster.proxmox:
        return not_there()
    site, deadline = observer.site, observer.site.clock.deadline
    off: list[str] = []
    lost: list[str] = []
    wanted = (*_DAEMONS, *(["corosync-qdevice"] if site.layout.device else []))
    for node in site.nodes:
        idle = node.units.inactive(wanted, deadline(READ))
        off += [f"{unit} on {node.name}" for unit in idle]
        missed = node.units.lost_at_boot(wanted, deadline(READ))
        lost += [f"{unit} on {node.name} ({word})" for unit, word in missed.items() if unit not in idle]
    problems = (("not active", off), (_LOST_AT_BOOT, lost))
    parts = [f"{problem}: {', '.join(units)}" for problem, units in problems if units]
    return no("; ".join(parts)) if parts else yes(f"{', '.join(wanted)} run on every node, and are enabled")


@check(
    "room",
    "Each node can write to its own disk",
    "`df -h /`; old backups, images and kernels there; `dmesg` where it was remounted read-only",
    blocks=True,
    again=60.0,
)
def _room(observer: Observer) -> Answer:
    """Corosync writes each new membership to disk, and exits if it can't (exec/main.c, corosync_ring_id_store). Nodes
    with full disks run until one node is lost, and then lose quorum together."""
    site = observer.site
    full = []
    for node in site.nodes:
        if (free := node.disk.room(_STATE, site.clock.deadline(READ))) < ROOM:
            full.append(f"{node.name} has {free / 2**20:.0f} MiB left")
    return no("; ".join(full)) if full else yes(f"each has at least {ROOM / 2**20:g} MiB free")


@check(
    "answering",
    "Every HA guest that should run answers",
    "`qm status VMID --verbose` (paused?); its network, the service in it, and `probes:`",
    blocks=True,
    again=600.0,
)
def _answering(observer: Observer) -> Answer:
    """A guest that doesn't answer before a fault can't be measured, so its outage would prove nothing."""
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    services = view.manager.services
    due = [guest for guest in observer.site.guests if guest.sid in services and services[guest.sid].state == "started"]
    probes = [
        PortTarget(f"{guest.sid} at {port.target} port {port.port}", guest.sid, port.target, port.port)
        for guest in due
        for port in guest.probes
    ]
    answers = asked_once(observer.site.clock, probes, ANSWERS)
    slow = [probe for guest in due for probe in slow_probes(observer, guest)]
    for probe in slow:
        answer, saw = probe.ask()
        answers[probe.name] = answer, saw or PLAINLY[answer]
    bad = [f"{name}: {saw}" for name, (answer, saw) in sorted(answers.items()) if answer == "bad"]
    untold = [f"{name}: {saw}" for name, (answer, saw) in sorted(answers.items()) if answer == "unknown"]
    if bad:
        return no("; ".join(bad))
    asked = {probe.subject for probe in probes} | {probe.subject for probe in slow}
    return cant_tell("; ".join(untold)) if untold else yes(f"{len(asked)} guests answer")


@check(
    "links",
    "Every corosync link is up",
    "`corosync-cfgtool -s`; its card, cable and switch",
    blocks=True,
    again=120.0,
)
def _links(observer: Observer) -> Answer:
    """Corosync hides a lost link until the other one is lost, too."""
    down = links_down(observer, observer.site.nodes)
    return no(f"down: {'; '.join(down)}") if down else yes("every link of every node is up")


@check_of_nodes(
    "times",
    "Every corosync runs with the cluster's token and consensus",
    "compare /etc/corosync/corosync.conf there with /etc/pve/corosync.conf; `corosync-cfgtool -R` loads it",
    blocks=True,
)
def _times(observer: Observer, nodes: Nodes) -> Answer:
    """All time limits of a cut follow from these values. A node with a longer token timeout than the others stays
    quorate for longer, so its watchdog may fire after its guests were started on other nodes."""
    site, deadline = observer.site, observer.site.clock.deadline
    ring = corosync.ring(site.cluster, deadline(READ))
    wanted = (ring.token, ring.consensus)
    other = []
    for node in nodes:
        runs = corosync.times(node, deadline(READ))
        if any(abs(is_ - want) > MILLISECOND for is_, want in zip(runs, wanted, strict=True)):
            other.append(f"{node.name} runs with token {runs[0]:g} s, consensus {runs[1]:g} s")
    if other:
        return no(f"the configuration says {wanted[0]:g} s and {wanted[1]:g} s: {'; '.join(other)}")
    return yes(f"token {wanted[0]:g} s, consensus {wanted[1]:g} s on every node")


@check(
    "rules",
    "HA's rules are valid and name existing nodes",
    "`ha-manager rules config`; `ha-manager rules set` or `remove` what is stale",
    blocks=True,
)
def _rules(observer: Observer) -> Answer:
    """HA ignores contradictory rules, and can't use removed or misspelt nodes. Both only show when a node fails."""
    site = observer.site
    rules = site.cluster.ha_rules(site.clock.deadline(READ))
    wrong = [f"HA ignores rule {name}: {why}" for name, why in sorted(rules.broken.items())]
    for what, lost in strangers(rules, site.nodes.names):
        wrong.append(f"{what} names {', '.join(sorted(lost))}, which doesn't exist")
    return no("; ".join(wrong)) if wrong else yes("HA follows every rule, and their nodes exist")


@check(
    "rules-known",
    "We understand every HA rule",
    "`ha-manager rules config`; update pytest-pveha, or remove the setting from the rule",
)
def _rules_known(observer: Observer) -> Answer:
    """This doesn't block all tests: the interlock refuses only faults that make HA move a guest of such a rule."""
    untold = observer.site.cluster.ha_rules(observer.site.clock.deadline(READ)).untold()
    return cant_tell("; ".join(list(untold.values())[:4])) if untold else yes("every key and value is known")


@check(
    "homes",
    "HA moves guests back to the nodes that the inventory prefers",
    "`ha-manager set SID --failback 1`, or another rule; or correct `preferred_node` in the inventory",
    about="homes",
)
def brought_home(observer: Observer) -> Answer:
    """A guest without failback stays where HA recovered it. This doesn't block tests, because it may be intended."""
    site = observer.site
    rules = site.cluster.ha_rules(site.clock.deadline(READ))
    preferred = {guest.sid: guest.preferred_node for guest in site.guests if guest.preferred_node is not None}
    untold = {sid: why for sid, why in rules.untold().items() if sid in preferred}
    wrong = [
        f"{sid} isn't moved back to {preferred[sid]}, which the inventory prefers: {why}"
        for sid, why in kept_away(rules, site.nodes.names, preferred).items()
        if sid not in untold
    ]
    if untold and not wrong:
        return cant_tell("; ".join(untold.values()))
    return no("; ".join(wrong)) if wrong else yes("no rule keeps a guest from the node that the inventory prefers")


@check(
    "clocks",
    "The nodes' clocks agree with ours",
    "`chronyc tracking` on the nodes and here",
    blocks=True,
    again=300.0,
)
def _clocks(observer: Observer) -> Answer:
    wrong, unsure = [], []
    for node in observer.site.nodes:
        offset = node.clock_offset(observer.site.clock.deadline(READ))
        # a difference beyond the error of measurement is real
        if abs(offset.offset) - offset.error > CLOCK:
            wrong.append(f"{node.name} differs by {abs(offset.offset) - offset.error:.1f} s")
        elif offset.error > CLOCK:
            unsure.append(f"{node.name} took {2 * offset.error:.1f} s to answer")
    if wrong or unsure:
        return no("; ".join(wrong)) if wrong else cant_tell("; ".join(unsure))
    return yes(f"within {CLOCK:g} s of ours")
