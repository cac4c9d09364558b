"""The site's settings: those that a run must leave as they were, and others whose changes are only reported."""

from collections.abc import Collection, Iterable, Mapping

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.nodes import leftovers
from pytest_pveha.observe.ceph_facts.ceph_map import read_osd_map, settled
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.configuration import UNKNOWN as UNKNOWN
from pytest_pveha.terms.ha_defaults import NOT_SET, same_setting, without_defaults
from pytest_pveha.terms.requests import CEPH_FLAGS, GROUP, OPTION, RESOURCE, RULE
from pytest_pveha.terms.tasks import ChangeKind
from pytest_pveha.terms.who_changed import PEOPLE, Change, ChangeClues, done_by, who_did

NOTHING = "nothing"
"""The value of a setting that was read, and is empty."""

CLEAN = "all active+clean"
UNCLEAN = "not all active+clean"

RULES = "HA rules"
IN_MAINTENANCE = "in maintenance"
_OSDS = "Ceph OSDs"
_OURS = "ours on "
_OF_RULES = (RULE, GROUP, RESOURCE)

NODE = 20.0
"""Seconds for reading one node, with its BMC."""

BETWEEN = "; "

OPTIONS = ("ha", "crs", "fencing", "migration", "max_workers")
"""The datacenter's options that are about HA."""


def of_the_cluster(observer: Observer) -> dict[str, str]:
    """Read the settings of HA and Ceph from the API. Empty without Proxmox VE."""
    site = observer.site
    deadline = observer.site.clock.deadline
    settings: dict[str, str] = {}
    if not site.cluster.proxmox:
        return settings
    try:
        settings |= _rules(site.cluster.ha_rules()) | {RULES: "read"}
    except SiteError:
        settings[RULES] = UNKNOWN
    try:
        options = site.cluster.options(deadline(READ), *OPTIONS)
        settings |= {f"{OPTION}{name}": _text(options.get(name)) for name in OPTIONS}
    except SiteError:
        settings |= {f"{OPTION}{name}": UNKNOWN for name in OPTIONS}
    try:
        settings["HA armed"] = {True: "yes", False: "no", None: UNKNOWN}[site.cluster.armed()]
        settings[IN_MAINTENANCE] = _list(site.cluster.manager().maintenance)
    except SiteError:
        settings |= {"HA armed": UNKNOWN, IN_MAINTENANCE: UNKNOWN}
    if site.has_ceph:
        try:
            settings[CEPH_FLAGS] = _list(site.ceph.flags())
            status, whole = settled(observer, lambda: site.ceph.status())
            settings["Ceph placement groups"] = {"yes": CLEAN, "no": UNCLEAN}.get(whole.verdict, UNKNOWN)
            settings["Ceph mons in quorum"] = _list(status.quorum)
        except SiteError:
            settings |= dict.fromkeys((CEPH_FLAGS, "Ceph placement groups", "Ceph mons in quorum"), UNKNOWN)
        settings[_OSDS] = _osds(observer)
    return settings


def _osds(observer: Observer) -> str:
    """Return which OSDs are up, and the reweight of each, which also shows whether it is out."""
    try:
        osds = read_osd_map(observer).osds
    except SiteError:
        return UNKNOWN
    return BETWEEN.join(f"{number} {'up' if osd.up else 'down'} {osd.weight:g}" for number, osd in sorted(osds.items()))


def on_the_nodes(observer: Observer, names: Iterable[str]) -> tuple[dict[str, str], dict[str, str]]:
    """Read these nodes, and return two sets of settings: what our faults left there, and the firewall's state."""
    ours: dict[str, str] = {}
    others: dict[str, str] = {}
    site = observer.site
    read = site.nodes.named(names).each(lambda node: leftovers.read(node, site.clock.deadline(NODE)))
    for name, leftover in read.items():
        for kind, items in leftover.ours.items():
            ours[ours_on(name, kind)] = UNKNOWN if items is None else _list(items, BETWEEN)
        others[f"nft tables of {name}"] = UNKNOWN if leftover.tables is None else _list(leftover.tables)
        others[f"iptables policies of {name}"] = UNKNOWN if leftover.policies is None else _list(leftover.policies)
    return ours, others


def next_boots(observer: Observer, names: Iterable[str]) -> dict[str, str]:
    """Read from each of these nodes' BMCs what its next boot will do."""
    site = observer.site
    read = site.nodes.named(names).each(lambda node: leftovers.boot_override(node, site.clock.deadline(NODE)))
    return {f"boot override of {name}": override or UNKNOWN for name, override in read.items()}


def ours_on(node: str, kind: str) -> str:
    """Return the name of the setting for things of ours of that kind on the node."""
    return f"{_OURS}{node}, {kind.strip()}"


def is_ours_on(node: str, setting: str) -> bool:
    """Whether the setting is about things of ours on that node."""
    return setting.startswith(ours_on(node, ""))


def ours_in(found: Mapping[str, str]) -> dict[str, str]:
    """Return the settings about things of ours on any node."""
    return {setting: text for setting, text in found.items() if setting.startswith(_OURS)}


def changes(found: Mapping[str, str], now: Mapping[str, str], requested: Collection[str] = ()) -> list[Change]:
    """Return which settings differ, without what others did to HA resources (``by_others``).

    A setting that could not be read at first is not compared. One that can no longer be read is a difference.

    Args:
        requested: the HA services that we asked HA to start, stop or disable.
    """
    return _changes(found, now, _differing(found, now) - _by_others(found, now, requested))


def changed(found: Mapping[str, str], now: Mapping[str, str], requested: Collection[str] = ()) -> list[str]:
    """Return the ``changes`` in words."""
    return [in_words(change) for change in changes(found, now, requested)]


def by_others(found: Mapping[str, str], now: Mapping[str, str], requested: Collection[str] = ()) -> list[Change]:
    """Return which HA resources others have added, changed or removed."""
    return _changes(found, now, _by_others(found, now, requested))


def out_of_vanished_groups(found: Mapping[str, str], now: Mapping[str, str]) -> set[str]:
    """Return the HA resources that others have changed, and whose group is gone, as when groups become rules."""
    groups = {key: f"{GROUP}{_value(found.get(key, ''), 'group')}" for key in _by_others(found, now, ())}
    return {key for key, group in groups.items() if group in found and group not in now}


def with_present_rules(observer: Observer, found: Mapping[str, str]) -> dict[str, str]:
    """Return these settings with HA's rules, groups and resources as they are now. SiteError if those can't be read."""
    rules = observer.site.cluster.ha_rules()
    return {key: text for key, text in found.items() if not key.startswith(_OF_RULES)} | _rules(rules)


def placed_otherwise(found: Mapping[str, str], meant: Mapping[str, str], now: Mapping[str, str]) -> set[str]:
    """Return the HA services whose rule or group people have changed, or that are ``now`` in another group.

    ``found`` has the settings at the run's start, and ``meant`` the same with people's changes.
    """
    changed = {key for key in {*found, *meant} if not same_setting(key, found.get(key), meant.get(key))}
    sids: set[str] = set()
    for key in changed:
        if key.startswith(RULE):
            for rule in (found.get(key, ""), meant.get(key, "")):
                sids.update(filter(None, _value(rule, "resources").split(",")))
    for key, resource in now.items():
        if key.startswith(RESOURCE):
            group = _value(resource, "group")
            if group != _value(found.get(key, ""), "group") or f"{GROUP}{group}" in changed:
                sids.add(key.removeprefix(RESOURCE))
    return sids


def _value(text: str, name: str) -> str:
    """Return the value of ``name`` in a text of ``name=value`` words; empty if it has none."""
    return next((word.removeprefix(f"{name}=") for word in text.split(" ") if word.startswith(f"{name}=")), "")


def _changes(found: Mapping[str, str], now: Mapping[str, str], keys: Iterable[str]) -> list[Change]:
    return [Change(ChangeKind.CONFIGURED, key, "", found.get(key), now.get(key)) for key in sorted(keys)]


def in_words(change: Change) -> str:
    """Return a setting with its old and its new value."""
    key = change.subject
    before, after = ("absent" if value is None else value for value in (change.before, change.after))
    if key == _OSDS and UNKNOWN not in (before, after):
        old_osds, new_osds = (_parse_osds(text) for text in (before, after))
        names = [name for name in {**old_osds, **new_osds} if old_osds.get(name) != new_osds.get(name)]
        rows = [f"osd.{name}: {old_osds.get(name, 'absent')} → {new_osds.get(name, 'absent')}" for name in names]
        return f"{key}: {', '.join(rows)}"
    return f"{key}: {before} → {after}"


def _parse_osds(text: str) -> dict[str, str]:
    """Turn the text that ``_osds`` wrote into OSD number → its state in words, with any reweight but 1."""
    states = {}
    for row in text.split(BETWEEN):
        match row.split():
            case [name, state, "1"]:
                states[name] = state
            case [name, state, "0"]:
                states[name] = f"{state} and out"
            case [name, state, weight]:
                states[name] = f"{state} with reweight {weight}"
    return states


def _differing(found: Mapping[str, str], now: Mapping[str, str]) -> set[str]:
    """Return the keys whose values differ. Skip those unread at first, and HA's rules if either side lacks them."""
    rules_unread = UNKNOWN in (found.get(RULES), now.get(RULES))
    return {
        key
        for key in {*found, *now}
        if not same_setting(key, found.get(key), now.get(key))
        if found.get(key) != UNKNOWN and not (rules_unread and key.startswith(_OF_RULES))
    }


def _by_others(found: Mapping[str, str], now: Mapping[str, str], requested: Collection[str]) -> set[str]:
    """Return the keys of the HA resources that other people have changed, and of the rules that differ only
    because those people have added or removed a resource."""
    differing = _differing(found, now)
    clues = ChangeClues(requested=requested)
    keys_by_others = {
        key
        for key in differing
        if key.startswith(RESOURCE)
        and all(done_by(who_did(change, clues), PEOPLE) for change in _resource_changes(key, found, now))
    }
    # a resource that is removed also leaves its rules, and a new one may have a new rule
    added_or_removed = {key.removeprefix(RESOURCE) for key in keys_by_others if key not in found or key not in now}
    for key in differing:
        if key.startswith(RULE):
            before = _rule_without(added_or_removed, found.get(key))
            after = _rule_without(added_or_removed, now.get(key))
            if same_setting(key, before, after):
                keys_by_others.add(key)
    return keys_by_others


def _resource_changes(key: str, found: Mapping[str, str], now: Mapping[str, str]) -> list[Change]:
    """Return the changes of an HA resource, one for each of its settings.

    When version 9 turns a group into a rule, the group's ``nofailback`` becomes ``failback 0`` of its members. That is
    the same setting in another place (pve-ha-manager 5.2.0, Manager.pm, migrate_group_persistently).
    """
    before = found.get(key)
    after = now.get(key)
    if before is None or after is None:
        return [Change(ChangeKind.EXISTS, key)]
    names = {word.partition("=")[0] for word in without_defaults(key, before) ^ without_defaults(key, after)}
    group = f"{GROUP}{_value(before, 'group')}"
    if group not in now and _value(found.get(group, ""), "nofailback") == "1" and _value(after, "failback") == "0":
        names.discard("failback")
    return [Change(ChangeKind.CONFIGURED, key, name) for name in sorted(names)]


def _rule_without(sids: Collection[str], text: str | None) -> str | None:
    """Return the rule without these services; None if it is about no other."""
    services = _value(text or "", "resources")
    if text is None or not services:
        return text
    left = [sid for sid in services.split(",") if sid not in sids]
    return text.replace(services, ",".join(sorted(left))) if left else None


def _rules(rules: Rules) -> dict[str, str]:
    tables = zip(_OF_RULES, (rules.rules, rules.groups, rules.resources), strict=True)
    return {f"{what}{name}": _text(row) for what, table in tables for name, row in (table or {}).items()}


def _text(value: object) -> str:
    if isinstance(value, Mapping):
        return " ".join(f"{key}={item}" for key, item in sorted(value.items()))
    return NOT_SET if value is None else str(value)


def _list(names: Iterable[str], between: str = ", ") -> str:
    return between.join(sorted(names)) or NOTHING
