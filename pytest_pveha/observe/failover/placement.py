"""Where HA recovers the services of lost nodes. Pure.

HA takes them one by one in the order of their ids as texts. Each goes to the nodes of the highest priority in its node
affinity, without the nodes of services that it must avoid, and to its partners if it has any. Of the rest, the
scheduler's favourite gets it, whether or not it has the memory. Source: pve-ha-manager 5.2.0, Manager.pm (manage,
next_state_recovery, select_service_node) and Rules/ResourceAffinity.pm.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import combinations
from typing import Final

from pytest_pveha.handles.cluster import ha_homes
from pytest_pveha.handles.cluster.cluster import HaService, Rules
from pytest_pveha.observe.failover.scheduler import BASIC, DYNAMIC, STATIC, Load, Size, best_nodes

NOWHERE: Final = ""
"""The place of a service for which HA finds no node."""

MOST_COURSES: Final = 16
"""How many possible courses of a recovery are followed. Beyond that, only the rules narrow a service's nodes."""

_MOVING: Final = ("migrate", "relocate", "request_start_balance")
_WEIGHS_NOTHING: Final = ("stopped", "request_start", "request_start_balance")
_LEFT_ALONE: Final = ("error", "freeze")

_TIED: Final = "several nodes are equally good for the scheduler"
_VERSION: Final = "only newer versions of HA count guests that aren't under HA, and this one's version isn't known"
_ORDER: Final = "it depends on which node is fenced first"


@dataclass(frozen=True)
class HaState:
    """What HA's choice depends on."""

    nodes: Mapping[str, Load]
    """The nodes that take guests, with their sizes and their real load. Nodes in maintenance take none."""
    services: Mapping[str, HaService]
    rules: Rules
    sizes: Mapping[str, Size] = field(default_factory=dict)
    """Of guests with and without HA."""
    others: Mapping[str, str] = field(default_factory=dict)
    """Running guests that aren't under HA → their nodes."""
    mode: str = BASIC
    counts_others: bool | None = True
    """Whether the scheduler counts those guests, as it does since pve-ha-manager 5.1.2; None if that is unknown."""
    rebalances: bool = False

    @cached_property
    def partners(self) -> dict[str, frozenset[str]]:
        """Service → the services that it is kept with."""
        return {sid: bundle - {sid} for bundle in ha_homes.together(self.rules) for sid in bundle}

    @cached_property
    def rivals(self) -> dict[str, frozenset[str]]:
        """Service → the services that it is kept apart from."""
        return ha_homes.apart(self.rules)

    @cached_property
    def untold(self) -> dict[str, str]:
        """Service → why we can't tell where the rules place it."""
        return self.rules.untold()

    @cached_property
    def candidates(self) -> dict[str, frozenset[str]]:
        """Service with a strict rule → the only nodes that it may run on."""
        return self.rules.candidates()

    @cached_property
    def service_loads(self) -> dict[str, Load]:
        """Node → the load of its services, as the basic and the static scheduler count it."""
        counted = [(sid, one.node) for sid, one in self.services.items() if one.state not in _WEIGHS_NOTHING]
        return self._with_guests({name: Load(load.size) for name, load in self.nodes.items()}, counted)

    @cached_property
    def guest_loads(self) -> dict[str, Load]:
        """The same with the guests that aren't under HA."""
        return self._with_guests(self.service_loads, self.others.items())

    def _with_guests(self, loads: Mapping[str, Load], homes: Iterable[tuple[str, str]]) -> dict[str, Load]:
        added = dict(loads)
        for sid, node in homes:
            if node in added:
                added[node] = added[node].with_guest(self.sizes.get(sid, Size()))
        return added

    def closed_to(self, sid: str) -> dict[str, str]:
        """Return the nodes to which HA refuses to migrate the service, each with its rival there.

        A stopped rival counts too, unlike in a recovery (pve-ha-manager 5.2.0, ``queue_resource_motion``).
        """
        rivals = sorted(self.rivals.get(sid, frozenset()) & self.services.keys(), reverse=True)
        return {self.services[rival].node: rival for rival in rivals}

    def recovered_from(self, nodes: Collection[str]) -> list[str]:
        """Return the services that HA takes from these nodes, in its order: stopped ones too, but not disabled."""
        return sorted(
            sid
            for sid, service in self.services.items()
            if service.node in nodes
            and service.state not in _LEFT_ALONE
            and (service.state, self.rules.resources.get(sid, {}).get("state")) != ("stopped", "disabled")
        )


@dataclass(frozen=True, slots=True)
class RecoveryTarget:
    """Where a service is recovered."""

    nodes: frozenset[str]
    """Every possible node, and ``NOWHERE`` if HA may find none."""
    likely: str
    """The one of them that follows from the present figures."""
    why_unsure: str = ""


@dataclass(frozen=True, slots=True)
class _Course:
    """One way in which the recovery can go, as far as it has come."""

    loads: Mapping[str, Load]
    placed: Mapping[str, str]


def places(ha: HaState, lost: Collection[str]) -> dict[str, RecoveryTarget]:
    """Return where HA may recover each service of the lost nodes, in HA's order.

    We don't know in which order HA fences several nodes, and maybe not whether its version counts guests without HA.
    So we follow each possibility, and join the results.
    """
    sids = ha.recovered_from(lost)
    if not sids:
        return {}
    recovery = _Recovery(ha, lost, ha.mode)
    counting_modes = (True, False) if ha.counts_others is None else (ha.counts_others,)
    to_fence = sorted({ha.services[sid].node for sid in sids})
    if len(to_fence) <= 3:
        fence_orders = list(_rounds(to_fence))
        why_unknowable = recovery.unknowable(sids)
    else:  # more nodes have too many orders, so only the rules narrow the result
        fence_orders = [[tuple(to_fence)]]
        why_unknowable = recovery.unknowable(sids) or _ORDER
    targets: dict[str, RecoveryTarget] = {}
    for rounds in fence_orders:
        order = [sid for nodes in rounds for sid in ha.recovered_from(nodes)]
        # within the first order, results can differ only by the way of counting
        why_differs = _VERSION if rounds is fence_orders[0] else _ORDER
        for counts_others in counting_modes:
            _widen(targets, recovery.follow(order, counts_others=counts_others, unknown=why_unknowable), why_differs)
    return targets


def _widen(targets: dict[str, RecoveryTarget], others: Mapping[str, RecoveryTarget], why: str) -> None:
    """Add another possible recovery's nodes to ``targets``. A service that gains a node becomes unsure for ``why``."""
    for sid, other in others.items():
        so_far = targets.setdefault(sid, other)
        if not other.nodes <= so_far.nodes:
            targets[sid] = RecoveryTarget(so_far.nodes | other.nodes, so_far.likely, so_far.why_unsure or why)


def options(ha: HaState, lost: Collection[str]) -> dict[str, frozenset[str]]:
    """Return the nodes that the rules leave each service of the lost nodes, whatever the scheduler prefers."""
    if not (sids := ha.recovered_from(lost)):
        return {}
    # any reason in ``unknown`` makes ``follow`` ignore the scheduler
    targets = _Recovery(ha, lost, BASIC).follow(sids, counts_others=False, unknown=_TIED)
    return {sid: place.nodes - {NOWHERE} for sid, place in targets.items()}


def may_fail_back(ha: HaState, node: str) -> bool:
    """Return whether HA may move a service once more when the lost node returns, because its rule wants it there."""
    homes = ha_homes.homes(ha.rules, ha.nodes)
    for sid, place in places(ha, [node]).items():
        home = homes.get(sid, frozenset())
        if node in home and place.nodes - home - {NOWHERE}:
            return True
    return False


def after_one_failure(
    rules: Rules, services: Mapping[str, HaService], nodes: Collection[str]
) -> dict[str, frozenset[str]]:
    """Return each service's node, and those on which HA may start it if only that node fails."""
    ha = HaState(dict.fromkeys(nodes, Load(Size())), services, rules)
    return {sid: others | {node} for node in nodes for sid, others in options(ha, [node]).items()}


def _rounds(nodes: Sequence[str]) -> Iterator[list[tuple[str, ...]]]:
    """Yield each way to split the nodes over successive CRM rounds that fence them; first, all in one round."""
    if not nodes:
        yield []
    for count in range(len(nodes), 0, -1):
        for first in combinations(nodes, count):
            for later in _rounds([node for node in nodes if node not in first]):
                yield [first, *later]


class _Recovery:
    """The recovery on the nodes that are left."""

    def __init__(self, ha: HaState, lost: Collection[str], mode: str) -> None:
        """Prepare to follow HA's choices without the ``lost`` nodes. ``mode`` is the scheduler that the site uses."""
        self._ha = ha
        self._online = {name: load for name, load in ha.nodes.items() if name not in lost}
        self._first_choice = ha_homes.first_choice(ha.rules, self._online)
        """Service that is bound to nodes → the online ones with its highest priority."""
        self._untold = ha.untold
        """Service → why we can't tell where the rules place it."""
        self._sized = all(load.size.cpus and load.size.memory for load in self._online.values())
        """Whether each node's CPUs and memory are known. Only the basic scheduler can be followed without them."""
        self._mode = mode if mode in (STATIC, DYNAMIC) and self._sized else BASIC
        self._others_are_moving = any(
            service.state in _MOVING or (service.node not in lost and self._must_leave(service))
            for service in ha.services.values()
        )

    def _must_leave(self, service: HaService) -> bool:
        """Return whether HA will take the service off its node. A lost node's stay ``started`` for a minute."""
        stranded = service.node not in self._online and service.state not in ("stopped", *_LEFT_ALONE)
        return stranded or service.state in ("fence", "recovery")

    def unknowable(self, sids: Collection[str]) -> str:
        """Say why the scheduler's choice can't be known; empty if it can."""
        ha = self._ha
        if untold := sorted(self._untold.keys() & sids):
            return self._untold[untold[0]]
        if self._others_are_moving:
            return "HA is moving or recovering other guests now"
        if ha.mode == BASIC:
            return ""
        if ha.mode not in (STATIC, DYNAMIC):
            return f"this version of pveha doesn't know the scheduler {ha.mode}"
        if ha.mode == DYNAMIC:
            return "the dynamic scheduler decides by the load at that moment"
        if ha.rebalances:
            return "HA may rebalance the other nodes first"
        if not self._sized or ha.services.keys() - ha.sizes.keys():
            return "the static scheduler needs the sizes of all nodes and guests, and some aren't reported"
        return ""

    def follow(self, order: Sequence[str], *, counts_others: bool, unknown: str) -> dict[str, RecoveryTarget]:
        """Return each service's possible nodes if HA takes the services in this order.

        A tie of the scheduler forks the course of the recovery, and the first course is the likely one. ``unknown``
        says why the scheduler's choice can't be known; every node that the rules allow is possible then.
        """
        courses = [_Course(self._loads(counts_others=counts_others), {})]
        targets: dict[str, RecoveryTarget] = {}
        for sid in order:
            size = self._ha.sizes.get(sid, Size())
            steps = [(course, node) for course in courses for node in self._choices(sid, size, course)]
            nodes = self._by_rules(sid, targets) if unknown else frozenset(node for _, node in steps)
            _, likely_node = steps[0]
            why_unsure = unknown or _TIED
            targets[sid] = RecoveryTarget(nodes, likely_node, why_unsure if len(nodes) > 1 else "")
            if unknown or len(steps) > MOST_COURSES:  # from now on, follow only the likely course
                unknown = why_unsure
                steps = steps[:1]
            courses = [_after(course, sid, size, node) for course, node in steps]
        return targets

    def _loads(self, *, counts_others: bool) -> dict[str, Load]:
        """Return each online node's load as the scheduler counts it. ``counts_others`` adds the guests without HA."""
        if self._mode == DYNAMIC:
            return dict(self._online)
        loads = self._ha.guest_loads if counts_others else self._ha.service_loads
        return {name: loads[name] for name in self._online}

    def _nodes_of(self, sid: str, placed: Mapping[str, str]) -> list[str]:
        """Return the online node on which HA counts the service, in a list; empty if there is none."""
        service = self._ha.services.get(sid)
        node = placed.get(sid, NOWHERE if service is None or service.state in _WEIGHS_NOTHING else service.node)
        return [node] if node in self._online else []

    def _allowed(self, sid: str, placed: Mapping[str, str]) -> frozenset[str]:
        """Return the nodes that the rules leave to the scheduler. ``placed`` has the services recovered so far.

        Rivals are the services that it is kept apart from, and partners those that it is kept with.
        """
        ha = self._ha
        rivals_nodes = {node for rival in ha.rivals.get(sid, ()) for node in self._nodes_of(rival, placed)}
        allowed = self._first_choice.get(sid, frozenset(self._online)) - rivals_nodes
        partners_per_node = Counter[str]()
        for partner in ha.partners.get(sid, ()):
            partners_per_node.update(node for node in self._nodes_of(partner, placed) if node in allowed)
        if partners_per_node:
            # HA takes the node with the most partners, and breaks a tie by name
            return frozenset([min(partners_per_node, key=lambda node: (-partners_per_node[node], node))])
        # a service that left a node for its maintenance goes back there
        home = ha.services[sid].returns_to
        return frozenset([home]) if home in allowed else allowed

    def _choices(self, sid: str, size: Size, course: _Course) -> list[str]:
        allowed = self._allowed(sid, course.placed)
        return best_nodes(self._mode, course.loads, size, allowed) if len(allowed) > 1 else [*allowed] or [NOWHERE]

    def _by_rules(self, sid: str, earlier: Mapping[str, RecoveryTarget]) -> frozenset[str]:
        """Return every node that the service can get, whatever the scheduler prefers.

        ``earlier`` has the services that HA recovers before it. ``NOWHERE`` is included if its rivals, the services
        that it is kept apart from, may take all its nodes.
        """
        ha = self._ha
        if sid in self._untold:  # we can't interpret its rules
            return frozenset(self._online) or frozenset([NOWHERE])
        related = ha.rivals.get(sid, frozenset()) | ha.partners.get(sid, frozenset())
        if related and self._others_are_moving:  # its partners and rivals may be elsewhere by then
            allowed = self._first_choice.get(sid, frozenset(self._online))
            rival_count = len(ha.rivals.get(sid, ()))
        elif related and ha.rebalances:
            # only the rivals that rebalancing can't move close a node for certain
            allowed = self._open_to(sid, self._immovable)
            rival_count = sum(self._may_take(rival, allowed) for rival in ha.rivals.get(sid, ()))
        else:
            allowed, rival_count = self._beside_earlier(sid, related, earlier)
        return allowed | {NOWHERE} if rival_count >= len(allowed) else allowed

    def _beside_earlier(
        self, sid: str, related: frozenset[str], earlier: Mapping[str, RecoveryTarget]
    ) -> tuple[frozenset[str], int]:
        """Return the nodes that the rules leave to the service, and how many rivals may still take one of them.

        ``related`` are the services that it is kept with (partners) or apart from (rivals), and ``earlier`` those that
        HA recovers before it. The rules are applied only with those whose new node is certain.
        """
        recovered = related & earlier.keys()
        sure = {other: earlier[other].likely for other in recovered if not earlier[other].why_unsure}
        unsure = recovered - sure.keys()
        allowed = self._allowed(sid, sure)
        if unsure and self._ha.services[sid].returns_to in allowed:  # an uncertain one may keep it from returning
            allowed = self._first_choice.get(sid, frozenset(self._online))
        unsure_rivals = unsure & self._ha.rivals.get(sid, frozenset())
        return allowed, len([rival for rival in unsure_rivals if earlier[rival].nodes & allowed])

    @cached_property
    def _immovable(self) -> dict[str, str]:
        """The services that automatic rebalancing can't move → their nodes.

        It moves a service only to a preferred node that has no rival (``get_resource_migration_candidates``). So
        rivals that occupy all of each other's nodes hold each other in place.
        """
        staying = {}
        for sid in self._ha.rivals:
            for node in self._nodes_of(sid, {}):
                staying[sid] = node
        while movable := [sid for sid, node in staying.items() if self._open_to(sid, staying) - {node}]:
            for sid in movable:
                del staying[sid]
        return staying

    def _open_to(self, sid: str, staying: Mapping[str, str]) -> frozenset[str]:
        """Return the service's preferred nodes, without those on which one of its rivals stays."""
        taken = {staying[rival] for rival in self._ha.rivals.get(sid, ()) if rival in staying}
        return self._first_choice.get(sid, frozenset(self._online)) - taken

    def _may_take(self, rival: str, nodes: frozenset[str]) -> bool:
        """Return whether the service may be on one of these nodes after a rebalancing, or after its own recovery."""
        service = self._ha.services.get(rival)
        if service is None or (service.state == "stopped" and service.node in self._online):
            return False
        return service.node in nodes or not nodes.isdisjoint(self._open_to(rival, self._immovable))


def _after(course: _Course, sid: str, size: Size, node: str) -> _Course:
    if node == NOWHERE:
        return course
    loads = {**course.loads, node: course.loads[node].with_guest(size)}
    return _Course(loads, {**course.placed, sid: node})
