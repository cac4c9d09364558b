"""Plan a run without running it: its faults, their order, their targets, and the guests that go down.

A plan is stored as JSON with canonical bytes, so that it can be hashed and signed.
"""

import hashlib
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Any

from pydantic import TypeAdapter, ValidationError

from pytest_pveha.base.errors import UsageError
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.shell_fault import commands_of
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, consent_refusals, grants, node_digest
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.inventory.rooms import rooms_of
from pytest_pveha.logbook import upgrade
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.observe.failover.model import running_guests
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.run.permission import UNSAID
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import Footprint, announced_kinds
from pytest_pveha.scenario.roles import Fits, Hits, NodeChooser, Turns, any_node, cast_side, leaders, possible
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.run_plan import SCHEMA, ConsentPeriod, HitGuest, OwnFault, PlanEntry, RunPlan, Target

REPEATED = 2000
"""Number of guests up to which each test of a plan repeats those that go down with its targets. Larger plans name them
once, under ``down``: 32 nodes with 1,000 guests took 148 MB otherwise."""

PROVEN_OF = {"sid": "guests", "storage": "storages", "switch": "switches"}
"""The field that names a fault's target → the kind of target. The default is nodes."""


@dataclass(frozen=True, slots=True)
class PlannedTest:
    """A test as it would run: its id and claim, and the target that its parameters name."""

    id: str
    title: str
    declared: Declared | None
    """None if the test breaks nothing."""
    footprint: Footprint
    role: str | None = None
    event: str | None = None
    """The event that the test judges, if it shares one with others."""
    of_all_roles: str = ""
    """What it has in common with the same test for other roles."""
    fit: Fits = any_node
    """How well each node suits its role."""
    turns: Turns = field(default_factory=dict)
    pinned: str = ""
    """The node that gets its role, whichever is CRM master by then."""
    emptied: bool = False
    """Whether that node's production guests leave first."""


@dataclass(frozen=True, slots=True)
class PlacedGuest:
    """A guest where it runs; the node is None where the inventory does not say."""

    id: str
    name: str
    node: str | None
    ha: bool


@dataclass(frozen=True)
class PlanScene:
    """The site as a plan needs it."""

    cluster: str
    nodes: tuple[str, ...]
    guests: tuple[PlacedGuest, ...]
    """The guests that run."""
    connected: bool
    master: str | None = None
    busy: Mapping[str, int] = field(default_factory=dict)
    """How many HA guests of the inventory each node runs."""
    spares_two: bool = True
    """False if Ceph is known to stop without two hosts."""
    one_ceph_network: bool = False
    on_ceph: frozenset[str] = frozenset()
    """The guests that may have a disk on Ceph."""
    stay_down: frozenset[str] = frozenset()
    """The HA guests whose rules leave them no other node."""
    start_seconds: Mapping[str, int] = field(default_factory=dict)
    """VMID → the seconds of its slowest recent start task."""
    outlooks: Mapping[str, GuestOutlook] = field(default_factory=dict)
    """Guest → what delays its start after a crash."""

    def guests_on(self, node: str) -> Sequence[PlacedGuest]:
        return self._by_node.get(node, ())

    def guest(self, sid: str) -> PlacedGuest | None:
        """Return that guest if it runs."""
        return self._by_id.get(sid)

    @cached_property
    def _by_node(self) -> dict[str | None, list[PlacedGuest]]:
        return grouped(self.guests, lambda guest: guest.node)

    @cached_property
    def _by_id(self) -> dict[str, PlacedGuest]:
        return {guest.id: guest for guest in reversed(self.guests)}


def proves(kind: str) -> tuple[str, str]:
    """Return what the fault proves, and its kind of target: ``nodes``, ``guests``, ``storages``…"""
    fault = by_kind()[kind]
    return fault.proves or kind, PROVEN_OF.get(fault.hits, "nodes")


def usual_time(declared: Declared) -> float:
    """Return the seconds that a test with these faults usually takes; 0 where it doesn't say which."""
    known = by_kind()
    return (declared.in_a_row or 1) * sum(known[kind].takes for kind in declared.breaks)


def declared_scene(inventory: InventoryFile) -> PlanScene:
    """Return the scene from the inventory alone: guests are on their preferred nodes, and roles are unknown."""
    model = inventory.model
    guests = tuple(PlacedGuest(guest.id, guest.name or "", guest.preferred_node, ha=guest.ha) for guest in model.guests)
    on_ceph = frozenset(guest.id for guest in guests if model.ceph is not None)
    return PlanScene(model.cluster.name, tuple(model.nodes), guests, connected=False, on_ceph=on_ceph)


def live_scene(site: Site) -> PlanScene:
    """Read what a plan needs of the live site (the scene): its nodes, its running guests and its CRM master.

    Raises:
        SiteError: it does not answer, or only in part.
    """
    membership = site.cluster.membership()
    manager = site.cluster.leading()
    rules = site.cluster.ha_rules() if site.cluster.proxmox else None
    resources, wanted = (rules.resources, rules.recovered()) if rules else ({}, frozenset[str]())
    rows = {sid: row for sid, row in site.cluster.guests().items() if not row.template}
    guests = []
    for sid, node in running_guests(rows, manager.services, wanted).items():
        name = rows[sid].name if sid in rows else ""  # only HA lists a guest that our token may not see
        guests.append(PlacedGuest(sid, name, node, ha=sid in resources))
    return PlanScene(
        membership.cluster,
        tuple(sorted(membership.online)),
        tuple(sorted(guests, key=lambda guest: guest.id)),
        connected=True,
        master=manager.master,
        busy=manager.having(site.guests.sids),
    )


def found_scene(inventory: InventoryFile, found: Snapshot) -> PlanScene:
    """Return the scene from a run's first snapshot. Roles stay open: each test binds them when it begins."""
    names = {guest.id: guest.name or "" for guest in inventory.model.guests}
    placed = {sid: Placement.of(status) for sid, status in found.guests.items()}
    guests = tuple(
        PlacedGuest(sid, names.get(sid, ""), node, ha=sid in found.services)
        for sid, (status, node) in sorted(placed.items())
        if status != "stopped"
    )
    return PlanScene(found.cluster, tuple(sorted(found.nodes)), guests, connected=True)


def plan(inventory: InventoryFile, scene: PlanScene, scope: str, subjects: Sequence[PlannedTest]) -> RunPlan:
    """Return the plan of these tests, in their order. It has neither moves nor a price yet."""
    consent = inventory.model.consent
    tests = tuple(_tests(inventory, scene, subjects))
    hit = set[str]().union(*(test.target_names for test in tests))
    listed = inventory.own_ids.union(guest.id for guest in inventory.model.guests)
    planned = RunPlan(
        site=inventory.name,
        simulated=inventory.simulated,
        inventory=inventory.path.name,
        inventory_sha256=inventory.sha256,
        cluster=scene.cluster,
        nodes=tuple(sorted(scene.nodes)),
        node_digest=node_digest(scene.nodes),
        connected=scene.connected,
        window=period_of(consent) if consent else None,
        recurring=str(consent.window) if consent and consent.window else None,
        scope=scope,
        tests=tests,
        down={name: _down(inventory, scene, name, listed) for name in sorted(hit)},
        # tests that share an event count once
        expected_seconds=sum({test.event_id: test.expected_seconds for test in tests}.values()),
        unplaced=tuple(sorted(guest.id for guest in scene.guests if guest.node is None)),
    )
    return _with_guests_in_tests(planned)


def period_of(consent: Consent) -> ConsentPeriod:
    return ConsentPeriod(consent.not_before.isoformat(), consent.not_after.isoformat())


def _with_guests_in_tests(planned: RunPlan) -> RunPlan:
    """Copy into each test the guests that go down with its targets.

    If that would make more than ``REPEATED`` entries, only the tests of emptied nodes get them, to keep the plan small.
    """
    entries = 0
    for test in planned.tests:
        entries += sum(len(planned.down[name]) for name in test.target_names)
    tests = list(planned.tests)
    for place, test in enumerate(tests):
        if entries <= REPEATED or test.emptied:
            targets = tuple(Target(target.name, planned.guests_down(test, target)) for target in test.targets)
            tests[place] = replace(test, targets=targets)
    return replace(planned, tests=tuple(tests))


def _tests(inventory: InventoryFile, scene: PlanScene, subjects: Sequence[PlannedTest]) -> Iterator[PlanEntry]:
    """Yield each test's entry with its targets, and track in their order whether the CRM master is still known."""
    master = scene.master  # None once a test may have made another node CRM master
    chooser = NodeChooser()
    event_targets: dict[str, list[str]] = {}
    for subject in subjects:
        if subject.declared is None:
            yield _entry(subject, [])
            continue
        if subject.event in event_targets:  # tests that judge one event share its targets
            targets = event_targets[subject.event]
        else:
            targets = _choose_targets(inventory, scene, master, subject, chooser)
            event_targets[subject.event or subject.id] = targets
        if master is not None:
            is_unseated = master in targets and subject.footprint.may_unseat
            if is_unseated or _next_masters(inventory, scene, master, subject):
                master = None
        yield _entry(subject, targets)


def _choose_targets(
    inventory: InventoryFile, scene: PlanScene, master: str | None, subject: PlannedTest, chooser: NodeChooser
) -> list[str]:
    """Return the test's targets. If that is one node, the chooser remembers it for later tests."""
    footprint = subject.footprint
    hits = chooser.hits(
        subject.of_all_roles, footprint.families, subject.turns, waits_for_watchdog=footprint.waits_for_watchdog
    )
    targets = _targets(inventory, scene, master, subject, hits)
    if len(targets) == 1:
        # a watchdog counts as tried only if the consent lets this test run
        tries = footprint.tries_watchdog and all(grants(inventory, fault=family) for family in footprint.families)
        chooser.note(subject.of_all_roles, footprint.families, targets, tries_watchdog=tries)
    return targets


def _entry(subject: PlannedTest, targets: Sequence[str]) -> PlanEntry:
    """Return the test's entry in the plan. Its targets don't list their guests yet."""
    declared = subject.declared or Declared()
    footprint = subject.footprint
    return PlanEntry(
        id=subject.id,
        title=subject.title,
        role=subject.role or _named(footprint),
        destructive=subject.declared is not None,
        blast=declared.blast,
        breaks=tuple(announced_kinds(declared)),
        spares_guests=footprint.spares_guests,
        may=tuple(declared.may),
        families=tuple(declared.families),
        expected_seconds=declared.expected,
        site_reset=declared.site_reset,
        combined=declared.combined,
        targets=tuple(map(Target, targets)),
        second_node=footprint.losses > 1,
        in_a_row=footprint.in_a_row,
        emptied=subject.emptied,
        shell_faults=_shell_faults(declared) or None,
        event=subject.event,
        risk=str(footprint.risk),
    )


def _shell_faults(declared: Declared) -> dict[str, OwnFault]:
    """Return family and commands of each fault that the site has defined itself, so that an approver can read them."""
    described = {}
    for kind in announced_kinds(declared):
        fault = by_kind()[kind]
        if commands := commands_of(fault):
            described[kind] = OwnFault(fault.family, fault.may_reset, **asdict(commands))
    return described


def _named(footprint: Footprint) -> str | None:
    """Return the target that a test without a role names."""
    fixtures = ("node", "victim", "guest", "served", "feed", "switch")
    return next((footprint.targets[fixture] for fixture in fixtures if fixture in footprint.targets), None)


def _next_masters(inventory: InventoryFile, scene: PlanScene, master: str, subject: PlannedTest) -> tuple[str, ...]:
    """Return the nodes of which the run makes one CRM master before the test; empty if it needs no other."""
    if subject.role is None or not _hands_over(inventory, subject, [master]):
        return ()
    nodes = list(inventory.model.nodes)
    rooms = rooms_of(inventory)
    return leaders(subject.role, nodes, master, scene.busy, rooms, subject.fit, subject.turns)


def _hands_over(inventory: InventoryFile, subject: PlannedTest, masters: Sequence[str]) -> bool:
    """Return whether the test may stop the CRM of these nodes, so that another one becomes master."""
    may = subject.declared is not None and ServiceStopped.kind in subject.declared.may
    return may and all(grants(inventory, target=name, fault=ServiceStopped.family) for name in masters)


def candidates(inventory: InventoryFile, scene: PlanScene, subject: PlannedTest) -> list[str]:
    """Return what the test can hit before its roles are bound."""
    return _targets(inventory, scene, None, subject, Hits())


def _targets(
    inventory: InventoryFile, scene: PlanScene, master: str | None, subject: PlannedTest, hits: Hits
) -> list[str]:
    """Return the test's targets, or all candidates if they aren't known yet. ``master`` is None if it is unknown.

    A test with a role gets the nodes that would play it, under each CRM master that the run may choose for it.
    ``hits`` has the nodes that earlier tests were given, and ``subject.fit`` says how well a node suits this one.
    """
    if subject.pinned and not subject.footprint.storage:
        return [subject.pinned]
    if subject.role is None:
        return _named_targets(inventory, scene, subject.footprint)
    nodes = list(inventory.model.nodes)
    if master is None:
        return possible(subject.role, nodes, subject.fit, hands_over=_hands_over(inventory, subject, nodes))
    rooms = rooms_of(inventory)
    chosen: set[str] = set()
    for next_master in _next_masters(inventory, scene, master, subject) or (master,):
        chosen.update(cast_side(subject.role, nodes, next_master, scene.busy, rooms, hits, subject.fit) or nodes)
    return [name for name in nodes if name in chosen]


def _named_targets(inventory: InventoryFile, scene: PlanScene, footprint: Footprint) -> list[str]:
    """Return the nodes, guests or storage that the parameters of a test without a role name; else all nodes.

    For a power feed, these are the nodes that have no other feed.
    """
    model = inventory.model
    if node := footprint.node or footprint.targets.get("victim"):
        return [node]
    if feed := footprint.targets.get("feed"):
        return [name for name in model.nodes if model.nodes[name].feed == (feed,)]
    if tier := footprint.targets.get("whole_tier"):
        return [guest.id for guest in model.ha_guests if guest.tier == tier]
    if model.standby:
        if "standby_drill" in footprint.targets:
            return list(model.standby.guests)
        if tier := footprint.targets.get("standby_tier"):
            return model.standby.of_tier(tier)
    if footprint.storage:
        return [footprint.storage]
    if footprint.guest and (target := _guest_or_its_node(scene, footprint)) is not None:
        return [target]
    return list(model.nodes)


def _guest_or_its_node(scene: PlanScene, footprint: Footprint) -> str | None:
    """Return the test's guest if the faults hit only that, or else its node; None if that isn't known."""
    if footprint.kinds and {"guest", "restore"}.issuperset(footprint.families):
        return footprint.guest
    guest = scene.guest(footprint.guest)
    return None if guest is None else guest.node


def permitted(inventory: InventoryFile, sid: str) -> bool:
    """Return whether the guest may go down with its node."""
    named = inventory.permitted
    return (named is None or sid in named) and sid not in inventory.never_touch


def _down(inventory: InventoryFile, scene: PlanScene, target: str, listed: Collection[str]) -> tuple[HitGuest, ...]:
    """Return the guests that go down with the target, which is a node or a guest."""
    own = inventory.own_ids
    guests = []
    itself = scene.guest(target)
    for guest in [itself] if itself else scene.guests_on(target):
        is_permitted = permitted(inventory, guest.id)
        guests.append(HitGuest(guest.id, guest.name, guest.ha, guest.id in listed, is_permitted, guest.id in own))
    return tuple(guests)


def refusals(
    planned: RunPlan, inventory: InventoryFile, now: datetime, skipping: Collection[str] = ()
) -> dict[str, list[str]]:
    """Return for each destructive test why the consent refuses it now. An empty list means that it is granted.

    Args:
        skipping: the ids of the tests that will skip themselves, and so hit no target.
    """
    return {
        test.id: list(dict.fromkeys(_refused(planned, inventory, test, now, hits=test.id not in skipping)))
        for test in planned.destructive_tests
    }


def _refused(
    planned: RunPlan, inventory: InventoryFile, test: PlanEntry, now: datetime, *, hits: bool
) -> Iterator[str]:
    """Yield the consent's objections to each fault of the test, and to each target and its guests.

    ``hits`` is false if the test will skip itself. Without a target or a family of faults, the loops still run once
    with None, so that the consent checks the rest.
    """
    if not test.breaks and not inventory.simulated:  # its mark names no fault, so nobody can have agreed to one
        yield f"{inventory.path}: {UNSAID}"
    targets: Sequence[Target | None] = test.targets if hits else [None]
    for target in targets:
        for family in test.families or [None]:
            yield from consent_refusals(
                inventory,
                now=now,
                cluster_name=planned.cluster if planned.connected else None,
                node_names=planned.nodes if planned.connected else None,
                fault=family,
                target=target.name if target else None,
                site_reset=test.site_reset,
                combined=test.combined,
            )
        guests_down = planned.guests_down(test, target) if target else ()
        unpermitted = [guest.id for guest in guests_down if not guest.permitted]
        if target and unpermitted:
            yield (
                f"{', '.join(unpermitted)} on {target.name} would go down, and may not: neither `guests:` nor "
                "`consent.bystanders` names it, or `consent.never_touch` does"
            )


def canonical(document: Mapping[str, Any]) -> bytes:
    """Serialise a plan: sorted keys, two spaces, UTF-8, and a final newline."""
    return (json.dumps(document, indent=2, sort_keys=True, ensure_ascii=False) + "\n").encode()


def digest(raw: bytes) -> str:
    """Return the plan's checksum, as ``sha256sum`` computes it."""
    return f"sha256:{hashlib.sha256(raw).hexdigest()}"


def parse(raw: bytes, name: str) -> RunPlan:
    """Parse a plan.

    Raises:
        UsageError: it isn't a plan, has another schema, or was edited.
    """
    try:
        stored = json.loads(raw)
        if not isinstance(stored, dict) or stored.get("schema") != SCHEMA:
            raise ValueError("not a plan of this version")
        if canonical(stored) != raw:
            raise ValueError("it was changed after it was written")
        return TypeAdapter(RunPlan).validate_python(upgrade.plan(stored))
    except ValidationError as error:
        why = f"its key {'.'.join(map(str, error.errors()[0]['loc']))} is missing or wrong"
    except ValueError as error:
        why = str(error)
    raise UsageError(f"{name}: is no plan that can be approved ({why}); make it with: pveha plan INVENTORY --json FILE")
