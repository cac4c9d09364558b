"""The keys and values of HA rules that we know.

Sources: pve-ha-manager 5.0 to 5.2 (Rules.pm, Rules/NodeAffinity.pm, Rules/ResourceAffinity.pm, API2/HA/Rules.pm), and
for the ``affinity`` of a node affinity, pve-manager 9.2.6 (www/manager6/ha/rules/NodeAffinityRuleEdit.js).
"""

from __future__ import annotations

import re
from collections.abc import Mapping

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
