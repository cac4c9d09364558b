"""Conditions of planned work: a node is empty or has restarted, HA works, guests are home, versions are equal."""

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.boot import running_kernel
from pytest_pveha.observe import limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.ha import under_way
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.counts import guests_are
from pytest_pveha.terms.expectations import REBOOT_ENDS
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement


@expectation(
    "maintenance-not-emptied",
    "HA did not move all guests off {node} within {within:duration}",
    "Read the migration tasks, and check the guests' HA rules",
)
def emptied(node: Node) -> Condition:
    """The node is in maintenance, and no HA service is on it or still leaving it, so it may be shut down."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        state = manager.nodes.get(node.name)
        if state != "maintenance":
            return no(f"HA calls {node.name} {state}")
        here = manager.at_work(node.name)
        if here:
            return no(f"still there: {', '.join(f'{sid} {manager.services[sid].state}' for sid in here)}")
        running = sorted(sid for sid in observer.processes(node).ages if sid in observer.site.guests.sids)
        if running:
            return no(f"still running on {node.name}: {', '.join(running)}")
        return yes(f"no HA guest is on {node.name}")

    return Condition(f"node {node.name} is empty", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    REBOOT_ENDS,
    "{node} was not back from its reboot within {within:duration}",
    "Look at the node's console, then at “systemctl --failed” and “pvecm status” there",
)
def rebooted(node: Node, before: Snapshot) -> Condition:
    """The node has another boot id than before, is a member again, and its LRM writes fresh stamps."""

    def ask(observer: Observer) -> Answer:
        if (old := before.boot_ids.get(node.name)) is None:
            return cant_tell(f"the earlier boot id of {node.name} is not known")
        if observer.boot_id(node) == old:
            return no(f"{node.name} has not rebooted yet")
        view = observer.look()
        if view.membership is None or view.manager is None:
            return view.unseen()
        if not view.membership.online.get(node.name):
            return no(f"{node.name} has booted, and is no member yet")
        if not view.manager.fresh(node.name):
            clock = wrong_clock(observer, view.manager, node.name)
            return no(f"{node.name} has booted, and {clock or 'its LRM has not written a fresh stamp'}")
        return yes(f"{node.name} has booted again and is a member")

    return Condition(
        f"node {node.name} is back from its reboot",
        ask,
        limit=limits.after_boot([node], ha_timers.RECOVERED),
        progress=progress.migrations,
        patient=True,
    )


@expectation(
    "ha-not-working",
    "HA did not work on every node again within {within:duration}",
    "Run “ha-manager status”, and “systemctl status pve-ha-crm pve-ha-lrm” on the node that it names",
)
def ha_working(nodes: Nodes) -> Condition:
    """The CRM master and every node's LRM have written since the first question, every node is online, and no HA
    service is still on its way, in the inventory or not."""
    question_times: list[float] = []

    def ask(observer: Observer) -> Answer:
        question_times.append(observer.site.clock.now().utc / SECOND)
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        manager = view.manager
        if not manager.master or manager.timestamp <= question_times[0]:
            return no(f"the CRM master ({manager.master or 'nobody'}) has not written yet")
        late = [node.name for node in nodes if not _wrote(manager, node.name, question_times[0])]
        if late:
            return no(f"the LRM of {', '.join(late)} has not written yet")
        not_online = [node.name for node in nodes if manager.nodes.get(node.name) != "online"]
        if not_online:
            return no(", ".join(f"HA calls {name} {manager.nodes.get(name)}" for name in not_online))
        if moving := under_way(manager):
            return no(f"still on their way: {', '.join(moving)}")
        return yes(f"{manager.master} is master, every LRM writes")

    return Condition("the HA manager works on every node", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    "guests-not-home",
    "the guests were not back on their nodes within {within:duration}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
    disproves=Premise.NOTHING,
)
def home(guests: Guests, before: Snapshot) -> Condition:
    """Each guest has its earlier HA state on its earlier node, and its process was seen there. No other HA service is
    still on its way."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        away = []
        for sid in guests.sids:
            row = manager.services.get(sid)
            placement = str(Placement(row.state, row.node)) if row is not None else "absent"
            if placement != before.services.get(sid, "absent"):
                away.append(f"{sid} {placement}")
        if away:
            return no(f"not as before: {', '.join(away)}")
        if moving := under_way(manager):
            return no(f"still on their way: {', '.join(moving)}")
        homes = {sid: Placement.of(before.services[sid]) for sid in guests.sids if sid in before.services}
        started = {sid: place.node for sid, place in homes.items() if place.state == "started"}
        for name in sorted(set(started.values())):
            running = observer.processes(observer.site.nodes[name]).ages
            missing = sorted(sid for sid, node in started.items() if node == name and sid not in running)
            if missing:
                return no(f"no process of {', '.join(missing)} on {name}")
        return yes(f"{guests_are(len(guests))} home")

    return Condition(f"{guests_are(len(guests))} home", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    "guests-not-settled",
    "the guests had not settled within {within:duration}",
    "Read the guest's tasks, and “journalctl -u pve-ha-crm -u pve-ha-lrm”",
)
def settled(guests: Guests, before: Snapshot) -> Condition:
    """Each guest has its earlier HA state, on any node: rules may keep it where it went. No other HA service is still
    on its way."""

    @with_manager
    def ask(observer: Observer, manager: Manager) -> Answer:
        rows = {sid: manager.services.get(sid) for sid in guests.sids}
        states = {sid: row.state if row is not None else "absent" for sid, row in rows.items()}
        changed = [
            f"{sid} {state}"
            for sid, state in states.items()
            if state != Placement.of(before.services.get(sid, "absent")).state
        ]
        if changed:
            return no(f"not as before: {', '.join(changed)}")
        if moving := under_way(manager):
            return no(f"still on their way: {', '.join(moving)}")
        return yes(f"{guests_are(len(guests))} as before")

    return Condition(f"{guests_are(len(guests))} settled", ask, limit=limits.HA_ACTS, progress=progress.migrations)


@expectation(
    "versions-differ-afterwards",
    "the nodes ran different versions afterwards",
    "Update the node that is behind, and reboot it",
    disproves=Premise.NOTHING,
)
def same_version(nodes: Nodes) -> Condition:
    """Every node runs the same Proxmox VE and the same kernel."""

    def ask(observer: Observer) -> Answer:
        site = observer.site
        versions: dict[str, str] = {}
        asked = nodes.tried(
            lambda node: (
                site.cluster.versions(site.clock.deadline(READ), node.name),
                running_kernel(node, site.clock.deadline(READ)),
            )
        )
        for name, answer in asked.items():
            if isinstance(answer, SiteError):
                return cant_tell(str(answer))
            version, kernel = answer
            if not version or not kernel:
                return cant_tell(f"{name} names no version")
            versions[name] = f"{version}, kernel {kernel}"
        return _same(versions)

    return Condition("every node has the same version", ask, limit=limits.ASKING)


def _same(versions: dict[str, str]) -> Answer:
    kinds = set(versions.values())
    if len(kinds) > 1:
        return no("; ".join(f"{name}: {value}" for name, value in versions.items()))
    return yes(f"{len(versions)} nodes with {', '.join(kinds)}") if kinds else cant_tell("no node was asked")


def _wrote(manager: Manager, node: str, since: float) -> bool:
    """Whether the LRM has written since then, by our clock. The gate has compared it with the nodes' clocks."""
    lrm = manager.lrms.get(node)
    return lrm is not None and lrm.timestamp > since
