"""Where HA's rules place a service: its homes if all nodes are online, and its places if some are not. Pure."""

from collections.abc import Collection, Iterable, Mapping

from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.cluster.ha_config import avoids

NOWHERE: frozenset[str] = frozenset()
"""The service stays where it is."""


def homes(rules: Rules, nodes: Collection[str]) -> dict[str, frozenset[str]]:
    """Return the nodes to which HA moves each service back while all nodes are online; none if it stays where it is.

    These homes are the nodes of the highest priority in its node affinity or group. Services that are kept together (a
    bundle) share their homes. A service may be on any node if it must avoid others, or its bundle can't all fail back.
    Source: PVE Administration Guide, "HA Rules" and "Groups"; failback is on by default (off: ``failback 0``, or
    ``nofailback 1`` of the group before PVE 9).
    """
    homes_of = {sid: _group_homes(rules, resource, nodes) for sid, resource in rules.resources.items()}
    best_by_rule = _best_by_node_affinity(rules, nodes)
    homes_of |= {sid: home for sid, home in best_by_rule.items() if _fails_back(rules, sid)}

    anywhere = _avoiding_others(rules)  # services that may be on any node
    for bundle in together(rules):
        bundle_homes = [best_by_rule[sid] for sid in sorted(bundle) if sid in best_by_rule]
        homes_of |= dict.fromkeys(bundle, frozenset().union(*bundle_homes))
        lacks_failback = bool(bundle_homes) and not all(_fails_back(rules, sid) for sid in bundle)
        if anywhere & bundle or lacks_failback:
            anywhere |= bundle
    homes_of |= dict.fromkeys(anywhere, frozenset(nodes))
    return {sid: home & frozenset(nodes) for sid, home in homes_of.items()}


def _best_by_node_affinity(rules: Rules, nodes: Collection[str]) -> dict[str, frozenset[str]]:
    """Return the nodes with the highest priority for each HA service that has a node affinity."""
    best: dict[str, frozenset[str]] = {}
    for rule in rules.followed.values():
        if rule.get("type") == "node-affinity":
            named = [sid for sid in _words(rule.get("resources", "")) if sid in rules.resources]
            best |= dict.fromkeys(named, _top_priority(rule.get("nodes", ""), nodes))
    return best


def _avoiding_others(rules: Rules) -> set[str]:
    """Return the HA services that have a negative resource affinity."""
    sids = set[str]()
    for rule in rules.followed.values():
        if rule.get("type") != "node-affinity" and rule.get("affinity") != "positive":
            sids |= {sid for sid in _words(rule.get("resources", "")) if sid in rules.resources}
    return sids


def stays(rules: Rules, nodes: Collection[str], sid: str) -> frozenset[str]:
    """Return the nodes that HA leaves the service on, while all nodes are online.

    HA accepts a move to a node of lower priority, and reverts it in the same round of the manager. Source: PVE
    Administration Guide, "HA Groups", nofailback; measured with pve-ha-manager 5.2.
    """
    allowed = rules.candidates().get(sid, frozenset(nodes))
    return allowed & (homes(rules, nodes).get(sid) or allowed)


def failback_to_lift(rules: Rules, nodes: Collection[str], sid: str, target: str) -> str:
    """Return the service's ``failback`` setting if we must switch it off so that HA leaves it on the target.

    That is ``default`` if the setting is absent. It is empty if HA leaves the service there anyway, or the setting
    can't help: before PVE 9 (``rules.rules`` is None) or in a group, only the whole group has it, and a service with a
    resource affinity moves with the others. Source: pve-ha-manager 5.2, Manager.pm, select_service_node; measured.
    """
    resource = rules.resources.get(sid, {})
    alone = not any(sid in sids for _, sids in company(rules))  # it is in no resource affinity
    if target in stays(rules, nodes, sid) or rules.rules is None or resource.get("group") or not alone:
        return ""
    return resource.get("failback", "default")


def keepable(rules: Rules, nodes: Collection[str], sid: str) -> frozenset[str]:
    """Return the nodes on which HA leaves the service for a while, if needed with its failback switched off."""
    staying = stays(rules, nodes, sid)
    others = rules.candidates().get(sid, frozenset(nodes)) & frozenset(nodes) - staying
    return staying | {name for name in others if failback_to_lift(rules, nodes, sid, name)}


def rightful(rules: Rules, online: Iterable[str]) -> dict[str, frozenset[str]]:
    """Return the nodes on which each service may be while these nodes are online, for services that are bound to nodes.

    These are the online nodes with the highest priority, or any node if a non-strict rule has none online. A service
    that also has a resource affinity may be on any node of its rule, because it may have made way for others. Source:
    PVE Administration Guide, "Node Affinity Rules", "Resource Affinity Rules" and "Groups".
    """
    online_nodes = frozenset(online)
    allowed = {}
    with_affinity = {sid for _, sids in company(rules) for sid in sids}  # services with a resource affinity
    for sid, nodes, strict in _node_bindings(rules):
        ranked = {name: priority for name, priority in _priorities(nodes).items() if name in online_nodes}
        if not ranked:
            allowed[sid] = frozenset[str]() if strict else online_nodes
        elif sid in with_affinity:
            allowed[sid] = frozenset(ranked) if strict else online_nodes
        else:
            allowed[sid] = frozenset(name for name, priority in ranked.items() if priority == max(ranked.values()))
    return allowed


def first_choice(rules: Rules, online: Collection[str]) -> dict[str, frozenset[str]]:
    """Return the nodes among which HA chooses when it recovers a service that is bound to nodes.

    Services that are kept together share a node affinity. Source: pve-ha-manager 5.2, Rules.pm and NodeAffinity.pm.
    """
    choice: dict[str, frozenset[str]] = {}
    best_of_list: dict[str, frozenset[str]] = {}  # a cache, because many services have the same list
    for sid, node_list, strict in _node_bindings(rules):
        if node_list not in best_of_list:
            best_of_list[node_list] = _top_priority(node_list, online)
        choice[sid] = best_of_list[node_list] or frozenset(() if strict else online)
    for bundle in together(rules):
        if bound_members := sorted(bundle & choice.keys()):
            choice |= dict.fromkeys(bundle, choice[bound_members[0]])
    return choice


def only_homes(rules: Rules, nodes: Collection[str]) -> dict[str, str]:
    """Return for each service the node whose return makes HA move it back, if that is its one best node.

    A service with several best nodes is recovered to another of them, and stays there.
    """
    only = {}
    for sid, best in first_choice(rules, nodes).items():
        if len(best) == 1 and sid in rules.resources and _fails_back(rules, sid):
            (only[sid],) = best
    return only


def apart(rules: Rules) -> dict[str, frozenset[str]]:
    """Return for each service the services that it must not share a node with.

    A negative affinity of one service also applies to all that are kept together with it.

    Source: pve-ha-manager 5.2, Rules/ResourceAffinity.pm, create_implicit_negative_resource_affinity_rules.
    """
    # service → all that are kept together with it
    bundle_of = {sid: bundle for bundle in together(rules) for sid in bundle}
    kept_from: dict[str, set[str]] = {}
    for positive, sids in company(rules):  # each resource affinity
        if positive:
            continue
        for sid in sids:
            for member in bundle_of.get(sid, (sid,)):
                kept_from.setdefault(member, set()).update(sids - {sid})
                for rival in sids - {sid}:
                    kept_from.setdefault(rival, set()).add(member)
    return {sid: frozenset(others) for sid, others in kept_from.items()}


def company(rules: Rules) -> list[tuple[bool, frozenset[str]]]:
    """Return each resource affinity: whether it keeps services together (else apart), and which services."""
    return [
        (rule.get("affinity") == "positive", frozenset(_words(rule.get("resources", ""))))
        for rule in rules.followed.values()
        if rule.get("type") == "resource-affinity"
    ]


def _node_bindings(rules: Rules) -> list[tuple[str, str, bool]]:
    """Return (service, node list such as ``n1:2,n2``, is strict) for each service in a node affinity or a group."""
    bound = []
    for rule in rules.followed.values():
        if rule.get("type") == "node-affinity":
            strict = _is_true(rule.get("strict", ""))
            bound += [(sid, rule.get("nodes", ""), strict) for sid in _words(rule.get("resources", ""))]
    for sid, resource in rules.resources.items():
        if group := (rules.groups or {}).get(resource.get("group", "")):
            bound.append((sid, group.get("nodes", ""), _is_true(group.get("restricted", ""))))
    return bound


def together(rules: Rules) -> tuple[frozenset[str], ...]:
    """Return the sets of services that positive resource affinities keep on one node. Overlapping rules are joined."""
    bundles: list[frozenset[str]] = []
    for positive, sids in company(rules):
        if positive:
            members = sids & rules.resources.keys()
            overlapping = [bundle for bundle in bundles if bundle & members]
            bundles = [bundle for bundle in bundles if not bundle & members] + [members.union(*overlapping)]
    return tuple(bundle for bundle in bundles if len(bundle) > 1)


def places_after(rules: Rules, nodes: Collection[str], left: str) -> dict[str, frozenset[str]]:
    """Return the nodes on which each service may end up after the node ``left`` was emptied and has returned.

    HA moves them back to that node, except services without failback and those that are kept together. Of the latter,
    the first finds the others on another node and stays there, and so do the rest. Source: measured with pve-ha-manager
    5.2 and its own tester: maintenance, and reboot under ``migrate``.
    """
    bundled = frozenset().union(*together(rules))
    homes_of = homes(rules, nodes)
    places = {}
    for sid in rules.resources:
        if sid in bundled:
            places[sid] = homes_of[sid] or frozenset(nodes)  # the preferred nodes of its node affinity, or else any
        else:
            places[sid] = frozenset([left]) if _fails_back(rules, sid) else frozenset(nodes)
    return places


def naming(rules: Rules, sid: str) -> list[str]:
    """Return the rules in force and the group that place the service or its partners, such as ``rule apart``."""
    sids = next((bundle for bundle in together(rules) if sid in bundle), frozenset([sid]))
    names = []
    for name, rule in sorted(rules.followed.items()):
        if not sids.isdisjoint(_words(rule.get("resources", ""))):
            names.append(f"rule {name}")
    if (group := rules.resources.get(sid, {}).get("group", "")) in (rules.groups or {}):
        names.append(f"group {group}")
    return names


def strangers(rules: Rules, nodes: Collection[str]) -> list[tuple[str, frozenset[str]]]:
    """Return each rule in force and group in use that names nodes which the cluster lacks, with those names."""
    # a rule that avoids nodes is left out: ``followed`` has replaced its nodes by all others of the cluster
    named = {f"rule {name}": rule for name, rule in rules.followed.items() if not avoids((rules.rules or {})[name])}
    used = {resource.get("group", "") for resource in rules.resources.values()}
    named |= {f"group {name}": group for name, group in (rules.groups or {}).items() if name in used}
    unknown = {name: _priorities(row.get("nodes", "")).keys() - set(nodes) for name, row in sorted(named.items())}
    return [(name, frozenset(missing)) for name, missing in unknown.items() if missing]


def kept_away(rules: Rules, nodes: Collection[str], preferred: Mapping[str, str]) -> dict[str, str]:
    """Return for each service that a rule or group binds to nodes why HA won't return it to its preferred node.

    Services without such a rule stay where they are, as usual, and are left out.
    """
    homes_of = homes(rules, nodes)
    reasons = {}
    for sid in sorted({sid for sid, _, _ in _node_bindings(rules)} & preferred.keys() & homes_of.keys()):
        # a service's homes are the nodes to which HA moves it back; it has none if its failback is off
        if preferred[sid] not in homes_of[sid]:
            reasons[sid] = (
                f"its rule wants it on {', '.join(sorted(homes_of[sid]))}" if homes_of[sid] else "its failback is off"
            )
    return reasons


def _fails_back(rules: Rules, sid: str) -> bool:
    """Return whether HA moves the service from an acceptable node to a better one."""
    resource = rules.resources[sid]
    if (group := (rules.groups or {}).get(resource.get("group", ""))) is not None:
        return not _is_true(group.get("nofailback", ""))
    return _is_true(resource.get("failback", "1"))


def _group_homes(rules: Rules, resource: Mapping[str, str], existing: Collection[str]) -> frozenset[str]:
    group = (rules.groups or {}).get(resource.get("group", ""))
    if group is None or _is_true(group.get("nofailback", "")):
        return NOWHERE
    return _top_priority(group.get("nodes", ""), existing)


def _top_priority(nodes: str, existing: Collection[str]) -> frozenset[str]:
    """Return the existing nodes with the highest priority in ``n1:2,n2``."""
    priorities = {name: priority for name, priority in _priorities(nodes).items() if name in existing}
    return frozenset(name for name, priority in priorities.items() if priority == max(priorities.values()))


def _priorities(nodes: str) -> dict[str, int]:
    """Return each node's priority; the default is 0."""
    return {word.partition(":")[0]: int(word.partition(":")[2] or 0) for word in _words(nodes)}


def _words(text: str) -> list[str]:
    return [word.strip() for word in text.split(",") if word.strip()]


def _is_true(value: str) -> bool:
    return value in ("1", "True", "true")
