"""What the user's command has changed on purpose. The audit after the reboot doesn't take that for a loss."""

import re

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.configuration import network_of_next_boot
from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration
from pytest_pveha.terms.configuration import ENABLED, RUNS
from pytest_pveha.terms.digests import Digest
from pytest_pveha.terms.requests import NODE
from pytest_pveha.terms.who_changed import Change, ChangeAuthor

_NEEDED = re.compile(
    r"(?:pve-(?:cluster|ha-crm|ha-lrm|guests|firewall|storage)|pvedaemon|pveproxy|pvestatd|pvescheduler|qmeventd|lxc|"
    r"lxcfs|corosync|corosync-qdevice|watchdog-mux|networking|openvswitch-switch|frr|multipathd|iscsid|open-iscsi|"
    r"ceph|ceph-(?:mon|mgr|osd|mds)|zfs|zfs-(?:import|mount|volumes))\.(?:service|target)"
)
"""Units on which the cluster, its guests or their networks and storages depend. No update retires one of them."""

_COMMAND = ChangeAuthor("colleague", "the update's command")


def is_retirement(change: Change) -> bool:
    """Return whether a unit was removed or disabled that the cluster doesn't need. One that only fails is a loss."""
    return change.before in (ENABLED, RUNS) and change.after is None and not _NEEDED.fullmatch(change.item)


def explain(observer: Observer, node: str, found: configuration.Configured) -> None:
    """Record removed systemd units and a new interfaces file as the update's work, not as losses. Raises SiteError.

    The node's trials then show whether its new network works.
    """
    part = f"{NODE}{node}"
    if (now := configuration.read(observer, [node]).get(part)) is None:
        raise SiteError(f"{node} doesn't tell its configuration")
    at_next_boot = {**now, NETWORK: network_of_next_boot(observer.site.nodes[node])}
    for change in configuration.changes(found, {part: at_next_boot}):
        if is_retirement(change) or _is_new_network(change):
            observer.explained[change] = _COMMAND
            observer.tell("", f"by the update's command: {configuration.in_words(change)}")


def _is_new_network(change: Change) -> bool:
    """Return whether the change is a new interfaces file that keeps all bridges and addresses of the old one."""
    before = change.before
    after = change.after
    if change.item != NETWORK or not isinstance(before, Digest) or not isinstance(after, Digest):
        return False
    return _bridges_and_addresses(before) <= _bridges_and_addresses(after)


def _bridges_and_addresses(interfaces: Digest) -> set[str]:
    """Return the bridges and addresses in an interfaces file, without prefix lengths, which Proxmox may rewrite."""
    items = set()
    interface = ""
    for line in interfaces.lines:
        words = line.split()
        if len(words) < 2:
            continue
        key, value = words[:2]
        if key == "iface":
            interface = value
        if key == "address":
            items.add(value.partition("/")[0])
        elif key.startswith("bridge") or (key == "iface" and interface.startswith("vmbr")):
            items.add(interface)
    return items
