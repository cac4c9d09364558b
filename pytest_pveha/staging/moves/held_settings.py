"""The settings that would move or start guests at the wrong time. A run changes them, and restores them."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.cluster.ha_homes import rightful, together
from pytest_pveha.handles.shell import ShellLine, all_of, each_of, piped, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.terms.guest_id import GuestId

WRITE = 60.0
"""Seconds for one ``pvesh set``: as long as Proxmox lets a change hold the cluster's lock."""

_REBALANCING_ON = "ha-auto-rebalance=1"
_REBALANCING_OFF = "ha-auto-rebalance=0"
_RESOURCE = "/cluster/ha/resources/"
_GROUP = "/cluster/ha/groups/"
_OPTIONS = "/cluster/options"
_NODES = "/nodes/"
_LOCKS_THAT_START = ("", "backup", "suspended")
"""Any other lock keeps a guest from starting, and us from changing it."""


@dataclass(frozen=True, slots=True)
class Held:
    """One key under a path of the API has another value while a node is emptied or tested."""

    path: str
    key: str
    before: str
    """Empty if it wasn't set."""
    during: str
    node: str
    """That node; empty for a test guest's setting."""
    protects: bool = False
    """Whether only this setting keeps HA from moving production to a node that is harmful, unproven or older."""
    versions: str = ""
    """``NODE=VERSION`` for each node that must still have that pve-manager if a timer is to restore the setting."""
    members: str = ""
    """The HA resources of a group, separated by spaces."""
    until_alike: bool = False
    """Whether it stays until all nodes have the same versions."""

    def __str__(self) -> str:
        return f"{self.key} of {self.sid or self.path} is {self.during}"

    @property
    def sid(self) -> str:
        """The guest whose setting it is; empty for a group or the datacenter."""
        if self.path.startswith(_NODES):
            _, _, _, api_type, number, _ = self.path.split("/")
            return str(GuestId.from_api(api_type, number))
        return self.path.removeprefix(_RESOURCE) if self.path.startswith(_RESOURCE) else ""

    @property
    def moves_guests(self) -> bool:
        """Whether HA may move guests to the node once it is restored. The others are about guests that stay there."""
        return self.key not in ("state", "onboot")

    @property
    def heirs(self) -> list[Held]:
        """The settings that a group's ``nofailback`` becomes when version 9 turns the groups into rules.

        Source: pve-ha-manager 5.2.0, Manager.pm, migrate_group_persistently.
        """
        return [Held(_RESOURCE + sid, "failback", "", "0", self.node) for sid in self.members.split()]

    @property
    def by_hand(self) -> str:
        advice = f"When {self.node or 'the cluster'} works, run `{quote(*_set_command(self, self.before))}`"
        if commands := [quote(*_set_command(heir, heir.before)) for heir in self.heirs]:
            return f"{advice}. If the group has become a rule, run `{each_of(*commands)}` instead"
        return advice

    @property
    def script(self) -> list[ShellLine]:
        """The lines with which a node restores the setting, unless somebody else has changed it."""
        # restore it only while the nodes have their recorded versions, or HA might move guests to older software
        same_versions = []
        for pair in self.versions.split():
            node, _, version = pair.partition("=")
            same_versions.append(_has(f"{_NODES}{node}/version", "version", version))
        if self.path == _OPTIONS:  # the datacenter's rebalancing
            switch_on = quote("sed", "-i", f"s/{_REBALANCING_OFF}/{_REBALANCING_ON}/", "/etc/pve/datacenter.cfg")
            return [all_of(*same_versions, switch_on)]
        lines = []
        # PVE 9 may turn a group into a rule meanwhile; ``heirs`` are the settings of its members then
        for form in (self, *self.heirs):
            is_still_ours = _has(form.path, form.key, form.during)
            lines.append(all_of(*same_versions, is_still_ours, quote(*_set_command(form, form.before))))
        return lines


def to_hold(site: Site, evacuation: Evacuation) -> tuple[Held, ...]:
    """Return the settings to change while the node is empty: failback, HA state, onboot and rebalancing. Only reads."""
    node = evacuation.node
    rules = site.cluster.ha_rules()
    settings = []
    for path, key, during in dict.fromkeys(_values_while_empty(site, rules, evacuation)):
        before = site.cluster.setting(path, key)
        is_off_by_default = key == "onboot" and not before
        if before != during and not is_off_by_default:
            settings.append(Held(path, key, before, during, node, members=" ".join(_members(rules, path))))
    settings += [setting for setting in onboot_of_stopped(site, [node]) if setting.sid not in evacuation.kept]
    if _REBALANCING_ON in (crs := scheduling(site)):
        settings.append(rebalancing_off(crs, node))
    return tuple(settings)


def onboot_of_stopped(site: Site, nodes: Collection[str]) -> list[Held]:
    """Return the settings with which the stopped guests of these nodes stay off when their node boots. Only reads.

    The boot would start each guest with ``onboot`` that HA doesn't manage (see ``handles.nodes.start_all``).
    """
    cluster = site.cluster
    stopped = {}
    for sid, row in sorted(cluster.guests().items()):
        if row.node in nodes and row.status == "stopped" and not row.template and row.lock in _LOCKS_THAT_START:
            stopped[sid] = row.node
    wanted = cluster.wanted() if stopped else {}
    without_ha = [sid for sid in stopped if wanted.get(sid, "ignored") == "ignored"]
    onboot = in_parallel(without_ha, lambda sid: cluster.starts_at_boot(sid, stopped[sid]))
    return [Held(_config(sid, stopped[sid]), "onboot", "1", "0", stopped[sid]) for sid in without_ha if onboot[sid]]


def scheduling(site: Site) -> str:
    """Return the datacenter's option ``crs``."""
    return site.cluster.setting(_OPTIONS, "crs")


def rebalances(site: Site) -> bool:
    """Return whether HA's automatic rebalancing is switched on."""
    return _REBALANCING_ON in scheduling(site)


def rebalancing_off(crs: str, node: str) -> Held:
    """Return the setting with which automatic rebalancing rests. In ``crs`` it may be on, or off already."""
    before = crs.replace(_REBALANCING_OFF, _REBALANCING_ON)
    during = crs.replace(_REBALANCING_ON, _REBALANCING_OFF)
    return Held(_OPTIONS, "crs", before, during, node)


def out_of_ha(sid: str) -> Held:
    """Return the setting with which a test guest migrates without HA's rounds, and doesn't fail back."""
    return Held(_RESOURCE + sid, "state", "started", "ignored", node="")


def ignored_by_ha(site: Site, sid: str, node: str) -> Held | None:
    """Return the setting with which HA leaves a guest of that node to us; None unless HA keeps it running."""
    if sid not in site.cluster.ha_rules().recovered():
        return None
    return Held(_RESOURCE + sid, "state", site.cluster.setting(_RESOURCE + sid, "state"), "ignored", node)


def _values_while_empty(site: Site, rules: Rules, evacuation: Evacuation) -> Iterator[tuple[str, str, str]]:
    """Yield (path, key, value) to switch failback off for the guests that leave, and HA and onboot for the others."""
    with_preferred_node = rightful(rules, site.nodes.names).keys() & evacuation.moves.keys()
    affinity_groups = [bundle for bundle in together(rules) if bundle & with_preferred_node]
    for sid in sorted(with_preferred_node.union(*affinity_groups)):
        if group := rules.resources[sid].get("group"):
            yield _GROUP + group, "nofailback", "1"
        else:
            yield _RESOURCE + sid, "failback", "0"
    for sid in (*evacuation.staying, *evacuation.kept):
        # HA would kill a VM that takes long to shut down, and move a stopped one to a node without its disks
        if sid in rules.resources:
            yield _RESOURCE + sid, "state", "ignored"
        yield _config(sid, evacuation.node), "onboot", "0"


def _members(rules: Rules, path: str) -> list[str]:
    """Return the resources of the group with that path; none for another path."""
    return sorted(sid for sid, resource in rules.resources.items() if _GROUP + resource.get("group", "") == path)


def _present_forms(site: Site, setting: Held) -> list[Held]:
    """Return the settings that now stand for this one: usually itself, and none if its resource or group is gone.

    If PVE 9 has turned its group into a rule, they are the ``failback`` settings of the group's members.
    """
    if not setting.path.startswith((_RESOURCE, _GROUP)):
        return [setting]
    rules = site.cluster.ha_rules()
    name = setting.path.rpartition("/")[2]
    if name in {*rules.resources, *(rules.groups or ())}:
        return [setting]
    if not setting.path.startswith(_GROUP) or rules.groups is not None:  # it was deleted, not turned into a rule
        return []
    # The rule also has the resources that joined the group while we held it (pve-ha-manager 5.2.0, Groups.pm).
    in_rule = (rules.rules or {}).get(f"ha-group-{name}", {}).get("resources", "").split(",")
    members = rules.resources.keys() & {*setting.members.split(), *in_rule}
    return replace(setting, members=" ".join(sorted(members))).heirs


def hold(site: Site, setting: Held) -> None:
    """Change the setting."""
    _write(site, setting, setting.during)


def is_held(site: Site, setting: Held) -> bool:
    """Return whether the setting still has our value. A node's timer or a colleague may have changed it."""
    return any(_has_our_value(site, form) for form in _present_forms(site, setting))


def _has_our_value(site: Site, setting: Held) -> bool:
    now = site.cluster.setting(setting.path, setting.key)
    return _REBALANCING_OFF in now if setting.path == _OPTIONS else now == setting.during


def release(site: Site, setting: Held) -> None:
    """Restore the setting, as far as nobody else has changed or removed it. Idempotent.

    Raises:
        SiteError: that failed, or the guest's node is offline. HA would then recover the guest without its disks.
    """
    if setting.node and not setting.moves_guests:  # the HA state or ``onboot`` of a guest that stayed
        if (row := site.cluster.guests().get(setting.sid)) is None:
            return
        if row.node not in site.cluster.online_nodes():
            raise SiteError(f"{row.node} is offline")
        if setting.path.startswith(_NODES):  # the path names the guest's node, which may have changed
            setting = replace(setting, path=_config(setting.sid, row.node), node=row.node)
    for form in _present_forms(site, setting):
        if not _has_our_value(site, form):
            continue
        if form.path == _OPTIONS:
            _write(site, form, site.cluster.setting(_OPTIONS, form.key).replace(_REBALANCING_OFF, _REBALANCING_ON))
        else:
            _write(site, form, form.before)


def _has(path: str, key: str, value: str) -> ShellLine:
    """Return a line that succeeds if the key under that path of the API can be read, and has that value."""
    reading = quote("pvesh", "get", path, "--output-format=json")
    return piped(reading, quote("grep", "-Eq", f'"{key}": ?"?{value}"?[,}}]'))


def _config(sid: str, node: str) -> str:
    guest = GuestId.of(sid)
    return f"{_NODES}{node}/{guest.api_type}/{guest.number}/config"


def _set_command(setting: Held, value: str) -> tuple[str, ...]:
    return "pvesh", "set", setting.path, f"--{setting.key}={value}" if value else f"--delete={setting.key}"


def _write(site: Site, setting: Held, value: str) -> None:
    """Set the value as root on any live node, the emptied one first."""
    failure = SiteError("no node is online")
    for node in sorted(site.nodes.named(site.cluster.online_nodes()), key=lambda node: node.name != setting.node):
        try:
            node.act(site.clock.deadline(WRITE), *_set_command(setting, value))
        except SiteError as error:
            failure = error
        else:
            return
    raise failure
