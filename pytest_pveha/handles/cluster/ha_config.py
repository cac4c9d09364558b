"""HA's configured resources, rules and groups, and the nodes that they allow for each service.

Sources of the rules' keys and values: pve-ha-manager 5.0 to 5.2 (Rules.pm, Rules/NodeAffinity.pm,
Rules/ResourceAffinity.pm, API2/HA/Rules.pm), and for the ``affinity`` of a node affinity, pve-manager 9.2.6
(www/manager6/ha/rules/NodeAffinityRuleEdit.js).
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_pveha.handles.json_reply import JsonObject, once

_NO_SETTING = ("digest", "order", "errors")
"""Keys of a configuration row that aren't settings."""


_TRUTH = "0|1|true|false|"
_NODE = r"[A-Za-z0-9.-]+(:\d+)?"
_COMMON = {
    "type": ".*",
    "comment": ".*",
    "disable": _TRUTH,
    "resources": r"([a-z]+:\d+(, ?[a-z]+:\d+)*)?",
    "affinity": "positive|negative",
}
_KNOWN = {
    "node-affinity": {**_COMMON, "strict": _TRUTH, "nodes": f"({_NODE}(, ?{_NODE})*)?"},
    "resource-affinity": _COMMON,
}
"""Type of rule → key → pattern of its values."""


def unknown(rule: Mapping[str, str]) -> str:
    """Return the settings of the rule that we don't know, such as ``weight=3``; empty if we know all."""
    known = _KNOWN.get(rule.get("type", ""))
    if known is None:
        return f"type={rule.get('type', '')[:60]}"
    return ", ".join(
        f"{key[:60]}={value[:60]}"
        for key, value in rule.items()
        if key not in known or not re.fullmatch(known[key], value, re.DOTALL)
    )


def avoids(rule: Mapping[str, str]) -> bool:
    """Return whether the rule is a negative node affinity: its nodes are those to stay away from."""
    return rule.get("type") == "node-affinity" and rule.get("affinity") == "negative"


@dataclass(frozen=True, slots=True)
class Rules:
    """HA's configuration. None means that this version has no rules, or no groups."""

    rules: Mapping[str, Mapping[str, str]] | None
    groups: Mapping[str, Mapping[str, str]] | None
    resources: Mapping[str, Mapping[str, str]]
    broken: Mapping[str, str] = field(default_factory=dict)
    """Enabled rules that HA ignores, each with the reason (pve-ha-manager, Rules.pm)."""
    nodes: frozenset[str] = frozenset()
    """All nodes of the cluster, if a rule names nodes to avoid."""

    @property
    def _in_force(self) -> dict[str, Mapping[str, str]]:
        """The enabled rules that HA doesn't ignore, by name."""
        in_force = {}
        for name, rule in (self.rules or {}).items():
            if not _is_true(rule.get("disable")) and name not in self.broken:
                in_force[name] = rule
        return in_force

    @property
    def followed(self) -> dict[str, Mapping[str, str]]:
        """Return the rules in force that we understand, by name.

        A negative node affinity is returned as HA reads it: as a positive one for all other nodes (pve-ha-manager,
        Rules/NodeAffinity.pm, invert_negative_node_affinity_rules).
        """
        followed: dict[str, Mapping[str, str]] = {}
        for name, rule in self._in_force.items():
            if unknown(rule):
                continue
            if avoids(rule):
                allowed = self.nodes - _nodes_of(rule)
                followed[name] = {**rule, "affinity": "positive", "nodes": ",".join(sorted(allowed))}
            else:
                followed[name] = rule
        return followed

    def untold(self) -> dict[str, str]:
        """Return a message for each service whose placement depends on a rule that we don't understand.

        The doubt spreads to services that HA keeps together with such a service. A rule that names no known service
        casts doubt on all.
        """
        reasons = {}
        for name, rule in self._in_force.items():
            settings = unknown(rule)
            if not settings:
                continue
            named = self.resources.keys() & _services_of(rule)
            for sid in named or self.resources:
                reasons[sid] = f"HA rule {name} has {settings}, which this version of pveha doesn't know"
        if reasons:
            _spread_reasons(reasons, self._kept_together())
        return {sid: f"where HA places {sid} can't be told: {reasons[sid]}" for sid in sorted(reasons)}

    def _kept_together(self) -> list[set[str]]:
        """Return the services of each positive resource affinity."""
        bundles = []
        for rule in self.followed.values():
            if rule["type"] == "resource-affinity" and rule.get("affinity") == "positive":
                bundles.append(set(_services_of(rule)))
        return bundles

    def recovered(self) -> frozenset[str]:
        """Return the services that HA starts on another node when theirs is lost."""
        sids = set()
        for sid, resource in self.resources.items():
            if resource.get("state", "started") in ("started", "enabled"):
                sids.add(sid)
        return frozenset(sids)

    def candidates(self) -> dict[str, frozenset[str]]:
        """Return the only nodes that a service may run on, for services with a strict rule or a restricted group."""
        candidates: dict[str, frozenset[str]] = {}
        for rule in self.followed.values():
            if rule.get("type") == "node-affinity" and _is_true(rule.get("strict")):
                for sid in _services_of(rule):
                    candidates[sid] = _nodes_of(rule)
        for sid, resource in self.resources.items():
            group = (self.groups or {}).get(resource.get("group", ""))
            if group is not None and _is_true(group.get("restricted")):
                candidates[sid] = _nodes_of(group)
        return candidates


def _spread_reasons(reasons: dict[str, str], bundles: list[set[str]]) -> None:
    """Copy a service's reason to the others in its bundle, until each bundle has reasons for all or for none."""
    while True:
        for bundle in bundles:
            in_doubt = bundle & reasons.keys()
            if in_doubt and in_doubt != bundle:
                for sid in bundle - in_doubt:
                    reasons[sid] = reasons[min(in_doubt)]
                break  # begin again, because an earlier bundle may share these services
        else:
            return


def settings_by_name(rows: list[JsonObject], name_key: str) -> dict[str, dict[str, str]]:
    """Return each row's settings as texts, by the value of its ``name_key``."""
    if not rows:
        return {}
    pairs = [(row.word(name_key), row.texts(without=(name_key, *_NO_SETTING))) for row in rows]
    return once(pairs, rows[0].where)


def rule_settings(rows: list[JsonObject]) -> dict[str, dict[str, str]]:
    """Return each rule's settings. Lists, objects and fractions become texts, so that they spoil only their rule."""
    flat_rows = []
    for row in rows:
        values = {**row.values, "rule": row.word("rule")}
        for key, value in values.items():
            if isinstance(value, list | dict | float):
                values[key] = ascii(value)
        flat_rows.append(JsonObject(row.where, values))
    return settings_by_name(flat_rows, "rule")


def rule_errors(rows: list[JsonObject]) -> dict[str, str]:
    """Return why HA ignores each broken rule. The reply has a text or several for each property (seen on PVE 9.2)."""
    reasons = {}
    for row in rows:
        errors = row.values.get("errors")
        if not errors:
            continue
        per_property = errors.values() if isinstance(errors, dict) else [errors]
        texts = []
        for error in per_property:
            parts = error if isinstance(error, list) else [error]
            texts.append(" ".join(map(str, parts)))
        reasons[row.word("rule")] = "; ".join(texts)[:200]
    return reasons


def _services_of(rule: Mapping[str, str]) -> list[str]:
    return rule.get("resources", "").split(",")


def _nodes_of(rule_or_group: Mapping[str, str]) -> frozenset[str]:
    """Return the names in a setting like ``nodes: n1:2,n2``, without their priorities."""
    entries = rule_or_group.get("nodes", "").split(",")
    return frozenset(entry.partition(":")[0] for entry in entries if entry)


def _is_true(value: str | None) -> bool:
    """Return whether a boolean of the configuration is set."""
    return value in ("1", "true")
