"""The default values of HA's settings. A newer API may spell out one that an older one left out, which changes nothing.

Sources: pve-ha-manager 5.2.0 (Resources.pm, Groups.pm, Rules.pm, Rules/NodeAffinity.pm, and API2/HA/Rules.pm, which
fills in defaults), pve-manager 9.2.11 (www/manager6/ha: ResourceEdit.js, rules/NodeAffinityRuleEdit.js), and
pve-cluster 9.1.6 (DataCenterConfig.pm).
"""

import re
from typing import Final

from pytest_pveha.terms.requests import GROUP, OPTION, RESOURCE, RULE

NOT_SET: Final = "not set"
"""The text of a datacenter option that isn't set."""

_DEFAULTS: Final = {
    RULE: ("disable=0", "strict=0"),
    GROUP: ("nofailback=0", "restricted=0"),
    RESOURCE: ("auto-rebalance=1", "failback=1", "max_relocate=1", "max_restart=1", "state=started"),
    f"{OPTION}crs": ("ha=basic", "ha-auto-rebalance=0", "ha-rebalance-on-start=0"),
    f"{OPTION}ha": ("shutdown_policy=conditional",),
    f"{OPTION}migration": ("type=secure",),
}
"""How a setting's name begins → its defaults."""

_STORED_PAIR: Final = re.compile(r"\('([\w-]+)', ('[^']*'|\"[^\"]*\")\)")


def without_defaults(name: str, text: str) -> frozenset[str]:
    """Return the words of a snapshot's setting, such as ``strict=1``, that aren't defaults."""
    words = frozenset(() if text == NOT_SET else text.split(" "))
    if name.startswith(RULE) and "type=node-affinity" in words:  # a resource affinity has no default
        words -= {"affinity=positive"}
    return words.difference(*(defaults for start, defaults in _DEFAULTS.items() if name.startswith(start)))


def same_setting(name: str, one: str | None, other: str | None) -> bool:
    """Return whether two texts of a snapshot's setting mean the same."""
    if one is None or other is None or not name.startswith(tuple(_DEFAULTS)):
        return one == other
    return without_defaults(name, one) == without_defaults(name, other)


def same_resource(one: str | None, other: str | None) -> bool:
    """Return whether two HA resources of snapshots are equal apart from defaults.

    Each is the text of a list of pairs, such as ``[('state', 'started')]``, or None if it doesn't exist.
    """

    def without_default_pairs(stored: str) -> str:
        rest = _STORED_PAIR.sub(lambda pair: "" if _is_default(*pair.groups()) else pair[0], stored)
        return " ".join(filter(None, rest.strip("[]").split(", ")))

    if one is None or other is None:
        return one == other
    return without_default_pairs(one) == without_default_pairs(other)


def _is_default(key: str, quoted: str) -> bool:
    return f"{key}={quoted[1:-1]}" in _DEFAULTS[RESOURCE]
