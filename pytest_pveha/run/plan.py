"""Plan a run without running it: its faults, their order, their targets, and the guests that go down.

A plan is one JSON document with canonical bytes, so that it can be hashed and signed. It doesn't say whether the
consent grants it, because that depends on the time.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Any

from pytest_pveha.errors import UsageError
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.shell_fault import commands_of
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, consent_refusals, grants, node_digest
from pytest_pveha.observe.failover.model import running_guests
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.run.permission import UNSAID
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import Footprint, announced_kinds
from pytest_pveha.scenario.roles import Fits, Hits, NodeChooser, Turns, any_node, cast_side, leaders, possible
from pytest_pveha.terms.placement import Placement

SCHEMA = 1

REPEATED = 2000
"""Number of guests up to which each test of a plan repeats those that go down with its targets. Larger plans name them
once, under ``down``: 32 nodes with 1,000 guests took 148 MB otherwise."""

PROVEN_OF = {"sid": "guests", "storage": "storages", "switch": "switches"}
"""The field that names a fault's target → the kind of target in the coverage map. The default is nodes."""

Document = dict[str, Any]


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


@dataclass(frozen=True, slots=True)
class PlanScene:
    """The site as a plan needs it."""

    cluster: str
    nodes: tuple[str, ...]
    guests: tuple[PlacedGuest, ...]
    """Those that run."""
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


def proves(kind: str) -> tuple[str, str]:
    """Return the fault's row in the coverage map, and its kind of target: ``nodes``, ``guests``, ``storages``…"""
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
    """Read the scene from the live site.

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


def plan(
    inventory: InventoryFile, scene: PlanScene, scope: str, subjects: Sequence[PlannedTest], **rest: object
) -> Document:
    """Return the plan of these tests, in their order.

    Args:
        rest: lists of what would not run: ``not_selected``, ``not_applicable``, ``waived``, ``unprovable``,
            ``not_granted``.
    """
    consent = inventory.model.consent
    tests = list(_tests(inventory, scene, subjects))
    hit = {target["name"] for test in tests for target in test["targets"]}
    down = {name: _down(inventory, scene, name) for name in sorted(hit)}
    repeated = sum(len(down[target["name"]]) for test in tests for target in test["targets"]) <= REPEATED
    for test in tests:
        for target in test["targets"] if repeated or test.get("emptied") else ():
            target["guests"] = guests_down({"down": down}, test, target["name"])
    return {
        "schema": SCHEMA,
        "site": inventory.name,
        "simulated": inventory.simulated,
        "inventory": inventory.path.name,
        "inventory_sha256": inventory.sha256,
        "cluster": scene.cluster,
        "nodes": sorted(scene.nodes),
        "node_digest": node_digest(scene.nodes),
        "connected": scene.connected,
        "window": None
        if consent is None
        else {"not_before": consent.not_before.isoformat(), "not_after": consent.not_after.isoformat()},
        **({"recurring": str(consent.window)} if consent and consent.window else {}),
        "scope": scope,
        "tests": tests,
        "down": down,
        "expected_seconds": sum({test["event"] or test["id"]: test["expected_seconds"] for test in tests}.values()),
        "unplaced": sorted(guest.id for guest in scene.guests if guest.node is None),
        **rest,
    }


def _tests(inventory: InventoryFile, scene: PlanScene, subjects: Sequence[PlannedTest]) -> Iterator[Document]:
    settled = scene.master  # the master that is known; it moves when it is lost
    cast = NodeChooser()
    events: dict[str, list[str]] = {}
    for subject in subjects:
        declared, taken = subject.declared, subject.footprint
        if declared is None:
            targets = []
        elif subject.event in events:  # it has happened by then
            targets = events[subject.event]
        else:
            hits = cast.hits(
                subject.of_all_roles, taken.families, subject.turns, waits_for_watchdog=taken.waits_for_watchdog
            )
            targets = events[subject.event or subject.id] = _targets(inventory, scene, settled, subject, hits)
            if len(targets) == 1:
                tries = taken.tries_watchdog and all(grants(inventory, fault=family) for family in taken.families)
                cast.note(subject.of_all_roles, taken.families, targets, tries_watchdog=tries)
        if (
            settled is not None
            and declared is not None
            and ((settled in targets and taken.may_unseat) or _next_masters(inventory, scene, settled, subject))
        ):
            settled = None
        said = declared or Declared()
        shell_faults = _shell_faults(said)
        yield {
            "id": subject.id,
            "title": subject.title,
            "role": subject.role or _named(taken),
            "destructive": declared is not None,
            "blast": said.blast,
            "breaks": announced_kinds(said),
            "spares_guests": taken.spares_guests,
            "may": list(said.may),
            "families": list(said.families),
            "expected_seconds": said.expected,
            "site_reset": said.site_reset,
            "combined": said.combined,
            "targets": [{"name": name} for name in targets],
            "second_node": taken.losses > 1,
            **({"in_a_row": taken.in_a_row} if taken.in_a_row else {}),
            **({"emptied": True} if subject.emptied else {}),
            **({"shell_faults": shell_faults} if shell_faults else {}),
            "event": subject.event,
            "risk": str(taken.risk),
        }


def _shell_faults(declared: Declared) -> Document:
    """Return family and commands of each fault that the site has defined itself, so that an approver can read them."""
    described = {}
    for kind in announced_kinds(declared):
        fault = by_kind()[kind]
        if commands := commands_of(fault):
            described[kind] = {"family": fault.family, "resets_node": fault.may_reset, **asdict(commands)}
    return described


def _named(taken: Footprint) -> str | None:
    """Return the target that a test without a role names."""
    names = ("node", "victim", "guest", "served", "feed", "switch")
    return next((taken.targets[name] for name in names if name in taken.targets), None)


def _next_masters(inventory: InventoryFile, scene: PlanScene, master: str, subject: PlannedTest) -> tuple[str, ...]:
    """Return the nodes of which the run makes one CRM master before the test; empty if it needs no other."""
    if subject.role is None or not _hands_over(inventory, subject, [master]):
        return ()
    nodes, rooms = list(inventory.model.nodes), rooms_of(inventory)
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
    """Return the test's target, or all candidates if it isn't known yet."""
    nodes, taken = list(inventory.model.nodes), subject.footprint
    if subject.pinned and not taken.storage:
        return [subject.pinned]
    if subject.role is not None and master is not None:
        rooms, found = rooms_of(inventory), set[str]()
        for leading in _next_masters(inventory, scene, master, subject) or (master,):
            found.update(cast_side(subject.role, nodes, leading, scene.busy, rooms, hits, subject.fit) or nodes)
        return [name for name in nodes if name in found]
    if subject.role is not None:
        return possible(subject.role, nodes, subject.fit, hands_over=_hands_over(inventory, subject, nodes))
    if named := taken.node or taken.targets.get("victim"):
        return [named]
    if feed := taken.targets.get("feed"):
        return [name for name, node in inventory.model.nodes.items() if node.feed == (feed,)]
    if tier := taken.targets.get("whole_tier"):
        return [guest.id for guest in inventory.model.ha_guests if guest.tier == tier]
    if "standby_drill" in taken.targets and inventory.model.standby:
        return list(inventory.model.standby.guests)
    if (tier := taken.targets.get("standby_tier")) and inventory.model.standby:
        return inventory.model.standby.of_tier(tier)
    if taken.storage:
        return [taken.storage]
    if taken.guest:
        if taken.kinds and {"guest", "restore"}.issuperset(taken.families):
            return [taken.guest]
        where = next((guest.node for guest in scene.guests if guest.id == taken.guest), None)
        return [where] if where is not None else nodes
    return nodes


def rooms_of(inventory: InventoryFile) -> dict[str, list[str]]:
    """Return the nodes of each room that the inventory names."""
    rooms: dict[str, list[str]] = {}
    for name, node in inventory.model.nodes.items():
        if node.room:
            rooms.setdefault(node.room, []).append(name)
    return rooms


def permitted(inventory: InventoryFile, sid: str) -> bool:
    """Return whether the guest may go down with its node."""
    named = inventory.permitted
    return (named is None or sid in named) and sid not in inventory.never_touch


def _down(inventory: InventoryFile, scene: PlanScene, target: str) -> list[Document]:
    """Return the guests that go down with the target, which is a node or a guest."""
    return [
        {
            "id": guest.id,
            "name": guest.name,
            "ha": guest.ha,
            "listed": inventory.model.guest(guest.id) is not None or guest.id in inventory.own_ids,
            **({"test_guest": True} if guest.id in inventory.own_ids else {}),
            "permitted": permitted(inventory, guest.id),
        }
        for guest in scene.guests
        if target in (guest.node, guest.id)
    ]


def guests_down(document: Document, test: Document, target: str) -> list[Document]:
    """Return the guests that go down if the test hits that target."""
    if set(test["families"]) == {"restore"}:  # a copy is made beside the guest, which goes on
        return []
    guests: list[Document] = document["down"][target]
    return [guest for guest in guests if guest.get("test_guest") or not test.get("emptied")]


def refusals(
    document: Document, inventory: InventoryFile, now: datetime, skipping: Collection[str] = ()
) -> dict[str, list[str]]:
    """Return for each destructive test why the consent refuses it now. An empty list means that it is granted.

    Args:
        skipping: the ids of the tests that will skip themselves, and so hit no target.
    """
    return {
        test["id"]: list(dict.fromkeys(_refused(document, inventory, test, now, hits=test["id"] not in skipping)))
        for test in document["tests"]
        if test["destructive"]
    }


def _refused(
    document: Document, inventory: InventoryFile, test: Document, now: datetime, *, hits: bool
) -> Iterator[str]:
    if not test["breaks"] and not inventory.simulated:
        yield f"{inventory.path}: {UNSAID}"
    for target in [target["name"] for target in test["targets"]] if hits else [None]:
        for family in test["families"] or [None]:
            yield from consent_refusals(
                inventory,
                now=now,
                cluster_name=document["cluster"] if document["connected"] else None,
                node_names=document["nodes"] if document["connected"] else None,
                fault=family,
                target=target,
                site_reset=test["site_reset"],
                combined=test.get("combined", False),
            )
        if target and (hit := [row["id"] for row in guests_down(document, test, target) if not row["permitted"]]):
            yield (
                f"{', '.join(hit)} on {target} would go down, and may not: neither `guests:` nor "
                "`consent.bystanders` names it, or `consent.never_touch` does"
            )


def canonical(document: Mapping[str, Any]) -> bytes:
    """Serialise a plan: sorted keys, two spaces, UTF-8, and a final newline."""
    return (json.dumps(document, indent=2, sort_keys=True, ensure_ascii=False) + "\n").encode()


def digest(raw: bytes) -> str:
    """Return the plan's checksum, as ``sha256sum`` computes it."""
    return f"sha256:{hashlib.sha256(raw).hexdigest()}"


def parse(raw: bytes, name: str) -> Document:
    """Parse a plan.

    Raises:
        UsageError: it isn't a plan, has another schema, or was edited.
    """
    try:
        document = json.loads(raw)
        if not isinstance(document, dict) or document["schema"] != SCHEMA:
            raise ValueError("not a plan of this version")
        rows = [(test["id"], test["breaks"], test["targets"]) for test in document["tests"]]
        known = all(isinstance(each, str) and isinstance(kinds, list) for each, kinds, _ in rows)
        if not known or canonical(document) != raw:
            raise ValueError("it was changed after it was written")
    except (ValueError, KeyError, TypeError) as error:
        raise UsageError(
            f"{name}: is no plan that can be approved ({error}); make it with: pveha plan INVENTORY --json FILE"
        ) from None
    return document
