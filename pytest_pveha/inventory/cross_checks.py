"""Rules between the blocks of an inventory. Each yields its findings."""

from collections.abc import Callable, Iterator
from ipaddress import ip_address, ip_interface
from typing import Final
from urllib.parse import urlsplit

from pytest_pveha.inventory.alerts import Alertmanager
from pytest_pveha.inventory.cluster import Api
from pytest_pveha.inventory.document import InventoryFinding, Where, shown
from pytest_pveha.inventory.driver import Bmc
from pytest_pveha.inventory.hardware import Node
from pytest_pveha.inventory.model import Inventory
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.inventory.simulated import Simulator
from pytest_pveha.inventory.standby import SCENARIO
from pytest_pveha.inventory.validation_errors import meant
from pytest_pveha.inventory.values import is_guest_id
from pytest_pveha.inventory.workload import Probe
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import crashes_once

Rule = Callable[[Inventory], Iterator[InventoryFinding]]

_IF_REAL: Final = "; it is needed on a real cluster (without a simulator block)"
_NEED_AN_ORIGINAL: Final = ("live", "checksum_file", "required", "check_inside", "budget", "whole_tiers")
"""The keys of ``backup.restore`` that are about a cluster's own guests."""


def broken_rules(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Yield everything that is wrong between the blocks."""
    for rule in RULES:
        yield from rule(inventory)


def _duplicates(entries: Iterator[tuple[Where, str, str]]) -> Iterator[InventoryFinding]:
    """Yield a finding for each entry whose value occurred before. An entry is (place, value, start of the message)."""
    first_place: dict[str, str] = {}
    for where, value, words in entries:
        if value in first_place:
            yield InventoryFinding(where, f"{words}, first by {first_place[value]}; expected each only once")
        else:
            # a node's key is shortened to ``nodes.NAME``
            first_place[value] = ".".join(str(key) for key in where[:2]) if where[0] == "nodes" else _entry(where)


def _entry(where: Where) -> str:
    return "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in where).removeprefix(".")


def unique_names(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Names, ids and addresses of nodes and guests are unique."""
    yield from _duplicates(
        (("nodes", name), name.lower(), "is the same name but for upper and lower case") for name in inventory.nodes
    )
    yield from _duplicates(
        (("nodes", name, "address"), f"{node.address} {node.ssh.port}", f"{node.address} is used twice")
        for name, node in inventory.nodes.items()
        if node.address
    )
    yield from _duplicate_bmcs(inventory)
    yield from _duplicate_numbers(("guests",), [guest.id for guest in inventory.guests])
    yield from _duplicates(
        (("guests", index, "name"), guest.name, f'name "{shown(guest.name)}" is used twice')
        for index, guest in enumerate(inventory.guests)
        if guest.name
    )
    if inventory.cluster.api:
        yield from _duplicates(
            (("cluster", "api", "endpoints", index), endpoint, f"endpoint {endpoint} is listed twice")
            for index, endpoint in enumerate(inventory.cluster.api.endpoints)
        )


def _duplicate_bmcs(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Yield a finding for each BMC with the address, MAC or GUID of an earlier one, however that is spelt."""
    yield from _duplicates(
        (
            ("nodes", name, "bmc", "address"),
            f"{bmc.address.lower().rstrip('.')} {bmc.effective_port} {bmc.machine}",
            f"BMC address {bmc.address} is used twice",
        )
        for name, bmc in _bmcs(inventory)
        if bmc.address
    )
    for key in ("mac", "guid"):
        yield from _duplicates(
            (
                ("nodes", name, "bmc", "identity", key),
                str(value).lower().replace("-", ":"),
                f"BMC {key} {value} is used twice",
            )
            for name, bmc in _bmcs(inventory)
            if bmc.identity and (value := getattr(bmc.identity, key))
        )


def _duplicate_numbers(where: Where, sids: list[str]) -> Iterator[InventoryFinding]:
    """Yield a finding for each guest of that list with the VMID of an earlier one. VMs and containers share VMIDs."""
    numbers = [GuestId.of(sid).number for sid in sids]
    yield from _duplicates(
        ((*where, index, "id"), number, f"guest number {number} is used twice") for index, number in enumerate(numbers)
    )


def _bmcs(inventory: Inventory) -> Iterator[tuple[str, Bmc]]:
    return ((name, node.bmc) for name, node in inventory.nodes.items() if node.bmc)


def known_names(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Every named node, guest and tier exists."""
    nodes = list(inventory.nodes)
    guests = [guest.id for guest in inventory.guests]
    tiers = list(inventory.objectives.tiers)
    for index, guest in enumerate(inventory.guests):
        yield from _if_unknown(("guests", index, "tier"), guest.tier or None, tiers, "tier", "objectives.tiers")
        yield from _if_unknown(("guests", index, "preferred_node"), guest.preferred_node, nodes, "node", "nodes")
    for scenario, overrides in inventory.objectives.scenarios.items():
        for tier in overrides:
            where = ("objectives", "scenarios", scenario, tier)
            yield from _if_unknown(where, tier, tiers, "tier", "objectives.tiers")
    yield from _names_in_backup(inventory)
    if inventory.replication:
        for index, guest_id in enumerate(inventory.replication.guests):
            yield from _if_unknown(("replication", "guests", index), guest_id, guests, "guest", "guests")
    if inventory.feeds:
        for name, node in inventory.nodes.items():
            for feed in node.feed:
                yield from _if_unknown(("nodes", name, "feed"), feed, list(inventory.feeds), "feed", "feeds")
    for name in inventory.switches:
        yield from _if_unknown(
            ("switches", name), name, named_switches(inventory), "switch", "networks or quorum_device"
        )
    if inventory.simulator:
        yield from _names_in_simulator(inventory, inventory.simulator)


def _names_in_backup(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Yield a finding for each tier, node and guest in the block ``backup`` that doesn't exist."""
    backup = inventory.backup
    tiers = list(inventory.objectives.tiers)
    if not backup:
        return
    for index, tier in enumerate(backup.tiers):
        yield from _if_unknown(("backup", "tiers", index), tier, tiers, "tier", "objectives.tiers")
    if not backup.restore:
        return
    yield from _if_unknown(("backup", "restore", "node"), backup.restore.node, list(inventory.nodes), "node", "nodes")
    tier_by_guest = {guest.id: guest.tier for guest in inventory.ha_guests}
    for sid in backup.restore.guests:
        if inventory.standby is None and not _may_be_found(inventory, sid):
            yield from _if_unknown(
                ("backup", "restore", "guests", sid), sid, list(tier_by_guest), "guest", "the HA guests"
            )
    # with find_guests, a run may find a guest of any tier
    used_tiers = tiers if inventory.find_guests else list(tier_by_guest.values())
    backed_up_tiers = [tier for tier in backup.tiers or tiers if tier in used_tiers]
    for tier in backup.restore.whole_tiers:
        where = ("backup", "restore", "whole_tiers", tier)
        yield from _if_unknown(where, tier, backed_up_tiers, "tier", "the tiers that have HA guests and need backups")


def _names_in_simulator(inventory: Inventory, simulator: Simulator) -> Iterator[InventoryFinding]:
    """Yield a finding for each name in the block ``simulator`` that doesn't exist."""
    nodes = list(inventory.nodes)
    guests = [guest.id for guest in inventory.guests]
    for index, simulated in enumerate(simulator.guests):
        yield from _if_unknown(("simulator", "guests", index, "node"), simulated.node, nodes, "node", "nodes")
    yield from _simulated_storages(simulator, nodes, guests)
    for index, special in enumerate(simulator.nodes):
        yield from _if_unknown(("simulator", "nodes", index, "name"), special.name, nodes, "node", "nodes")
    yield from _if_unknown(("simulator", "way_through"), simulator.way_through, nodes, "node", "nodes")
    for index, bmc in enumerate(simulator.bmcs):
        yield from _if_unknown(("simulator", "bmcs", index, "node"), bmc.node, nodes, "node", "nodes")
    for index, name in enumerate(simulator.without_pdu):
        yield from _if_unknown(("simulator", "without_pdu", index), name, nodes, "node", "nodes")
    yield from _rooms_of_paths(inventory, simulator)
    yield from _simulated_affinities(simulator, nodes, guests)


def _may_be_found(inventory: Inventory, name: str) -> bool:
    return inventory.find_guests is not None and is_guest_id(name)


def guests_have_tiers(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Each guest gets an existing tier, and each rule says something about its guests."""
    tiers = list(inventory.objectives.tiers)
    if (block := inventory.find_guests) is None:
        for index, guest in enumerate(inventory.guests):
            if not guest.tier:
                yield InventoryFinding(("guests", index, "tier"), f"is missing; expected one of: {', '.join(tiers)}")
        return
    yield from _if_unknown(("find_guests", "tier"), block.tier, tiers, "tier", "objectives.tiers")
    for index, rule in enumerate(block.rules):
        where: Where = ("find_guests", "rules", index)
        yield from _if_unknown((*where, "tier"), rule.tier, tiers, "tier", "objectives.tiers")
        if rule.tier is None and rule.ha is None:
            yield InventoryFinding(where, "says nothing about its guests; expected tier or ha")


def named_switches(inventory: Inventory) -> list[str]:
    """Return every switch that the inventory names, in its order."""
    over = [switch for network in inventory.networks.values() for switch in network.switch]
    device = inventory.quorum_device
    return list(dict.fromkeys([*over, *([device.switch] if device and device.switch else [])]))


def _rooms_of_paths(inventory: Inventory, simulator: Simulator) -> Iterator[InventoryFinding]:
    """Simulated paths connect rooms that exist."""
    rooms = [node.room for node in inventory.nodes.values() if node.room]
    if inventory.quorum_device and inventory.quorum_device.room:
        rooms.append(inventory.quorum_device.room)
    for index, path in enumerate(simulator.paths):
        for room in path.rooms:
            where = ("simulator", "paths", index, "rooms")
            yield from _if_unknown(where, room, list(dict.fromkeys(rooms)), "room", "nodes or quorum_device")


def _simulated_storages(simulator: Simulator, nodes: list[str], guests: list[str]) -> Iterator[InventoryFinding]:
    """Guests are on existing storages, and are replicated from a storage of type zfs to a node."""
    all_guests = list(dict.fromkeys([*guests, *(played.id for played in simulator.guests)]))
    type_by_storage = {
        "local": "dir",
        "local-lvm": "lvm",
        **{name: storage.type for name, storage in simulator.storages.items()},
    }
    storage_by_guest = {played.id: played.storage for played in simulator.guests}
    for index, played in enumerate(simulator.guests):
        where = ("simulator", "guests", index, "storage")
        yield from _if_unknown(where, played.storage, list(type_by_storage), "storage", "simulator.storages")
    for index, job in enumerate(simulator.replication):
        here: Where = ("simulator", "replication", index)
        yield from _if_unknown((*here, "guest"), job.guest, all_guests, "guest", "guests")
        yield from _if_unknown((*here, "target"), job.target, nodes, "node", "nodes")
        if job.guest in all_guests and type_by_storage.get(storage_by_guest.get(job.guest) or "") != "zfs":
            yield InventoryFinding(
                (*here, "guest"), f"{job.guest} lies on no storage of type zfs; expected one that can be replicated"
            )


def _simulated_affinities(simulator: Simulator, nodes: list[str], guests: list[str]) -> Iterator[InventoryFinding]:
    """Rules and groups of a simulated site name existing nodes, HA guests and groups."""
    without_ha = {played.id for played in simulator.guests if not played.ha}
    all_guests = dict.fromkeys([*guests, *(played.id for played in simulator.guests)])
    under_ha = [guest for guest in all_guests if guest not in without_ha]
    for index, played in enumerate(simulator.guests):
        where = ("simulator", "guests", index, "group")
        yield from _if_unknown(where, played.group, list(simulator.groups), "group", "simulator.groups")
    for name, rule in simulator.rules.items():
        for index, guest in enumerate(rule.guests):
            yield from _if_unknown(("simulator", "rules", name, "guests", index), guest, under_ha, "guest", "HA guests")
        for node in rule.nodes:
            yield from _if_unknown(("simulator", "rules", name, "nodes", node), node, nodes, "node", "nodes")
        if (rule.affinity == "node") != bool(rule.nodes):
            text = "names nodes" if rule.nodes else "names no nodes"
            yield InventoryFinding(
                ("simulator", "rules", name), f"{text}; expected nodes for affinity node, and for it alone"
            )
    for name, group in simulator.groups.items():
        for node in group.nodes:
            yield from _if_unknown(("simulator", "groups", name, "nodes", node), node, nodes, "node", "nodes")


def _if_unknown(where: Where, name: str | None, known: list[str], kind: str, block: str) -> Iterator[InventoryFinding]:
    """Yield a finding, with a suggestion, if the name is given and isn't in ``known``."""
    if name is not None and name not in known:
        hint = meant(name, known)
        listed = ", ".join(known[:8]) + (", …" if len(known) > 8 else "") if known else "none yet"
        yield InventoryFinding(where, f"{kind} {shown(name)} is not in {block};{hint} expected one of: {listed}")


def _probed(inventory: Inventory) -> Iterator[tuple[Where, tuple[Probe, ...]]]:
    """Yield the probes of each guest and service, with their place."""
    yield from ((("guests", index, "probes"), guest.probes) for index, guest in enumerate(inventory.guests))
    yield from ((("services", name, "probes"), service.probes) for name, service in inventory.services.items())


def services_can_fail_over(inventory: Inventory) -> Iterator[InventoryFinding]:
    """A service has enough different members, all of them listed, and is probed from outside."""
    guests = [guest.id for guest in inventory.guests]
    for name, service in inventory.services.items():
        where: Where = ("services", name)
        for index, member in enumerate(service.members):
            yield from _if_unknown((*where, "members", index), member, guests, "guest", "guests")
            if member in service.members[:index]:
                yield InventoryFinding((*where, "members", index), f"{member} is listed twice; expected each only once")
        if service.needed == len(service.members):
            yield InventoryFinding(
                (*where, "needs"), "the majority of two members is both; expected a third member, or needs: one"
            )
        for number, probe in enumerate(service.probes):
            if probe.agent or probe.process:
                yield InventoryFinding(
                    (*where, "probes", number), f"a service has no {probe.kind}; expected tcp, http, icmp or command"
                )


def tested_guests_have_ha(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Canaries and replicated guests are there for tests of HA."""
    replicated = inventory.replication.guests if inventory.replication else ()
    for index, guest in enumerate(inventory.guests):
        if not guest.ha and (guest.canary or guest.id in replicated):
            what = "a canary" if guest.canary else "in replication.guests"
            yield InventoryFinding(("guests", index, "ha"), f"is false, and {guest.id} is {what}; expected true")


def _one_of(where: Where, block: object, key: str, other: str) -> Iterator[InventoryFinding]:
    """Yield a finding unless the block has exactly one of the two keys."""
    is_missing = getattr(block, key) is None
    if is_missing == (getattr(block, other) is None):
        has = f"neither {key} nor {other}" if is_missing else f"both {key} and {other}"
        yield InventoryFinding(where, f"has {has}; expected one of them")


def one_of_each(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Alternatives aren't mixed, and required choices are made."""
    for where, probes in _probed(inventory):
        for number, probe in enumerate(probes):
            given = [name for name in Probe.model_fields if getattr(probe, name) is not None]
            if len(given) != 1:
                saw = f"has {' and '.join(given)}" if given else "is empty"
                yield InventoryFinding(
                    (*where, number), f"{saw}; expected exactly one of tcp, http, icmp, agent, command, process"
                )
    for name, network in inventory.networks.items():
        yield from _one_of(("networks", name), network, "cidr", "interface")
    for name, node in inventory.nodes.items():
        if node.ssh.known_hosts and node.ssh.host_key and not node.ssh.jump:  # a jump host's key needs the file
            yield InventoryFinding(("nodes", name, "ssh"), "has both known_hosts and host_key; expected one of them")
    if inventory.evidence.signing_key and not inventory.evidence.signer:
        yield InventoryFinding(
            ("evidence",), "has a signing_key and no signer; expected signer: who signs, usually an e-mail address"
        )


def backup_server_is_known(inventory: Inventory) -> Iterator[InventoryFinding]:
    """The inventory pins the backup server's certificate, in exactly one way."""
    pbs = inventory.backup.pbs if inventory.backup is not None else None
    if pbs is not None:
        yield from _one_of(("backup", "pbs"), pbs, "ca_file", "fingerprint")


def storages_can_fail_over(inventory: Inventory) -> Iterator[InventoryFinding]:
    """A storage is failed over either by commands or by an operator."""
    for name, storage in inventory.storages.items():
        how = storage.failover
        where = ("storages", name, "failover")
        if how is not None and how.operator is None and how.command is None:
            yield InventoryFinding(where, "names nobody who does it; expected command or operator")
        elif how is not None and how.operator is not None and (how.command or how.back):
            yield InventoryFinding(where, "has an operator and a command; expected only one of them")


def alerts_can_be_read(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Alerts have one source and an objective, and the verdict has a command to go to."""
    if inventory.site.notify_verdict and not inventory.site.notify:
        yield InventoryFinding(
            ("site", "notify_verdict"), "is true, but site.notify is missing; expected a command there"
        )
    block = inventory.alerts
    within = inventory.objectives.alert_within
    if block is None:
        if within is not None:
            what = "is set, but the block alerts is missing; expected alerts.alertmanager or alerts.command"
            yield InventoryFinding(("objectives", "alert_within"), what)
        return
    if within is None:
        yield InventoryFinding(("alerts",), "needs an objective; expected objectives.alert_within, like 2 min")
    elif block.every > within / 2:
        what = "is too long to measure objectives.alert_within; expected at most half of that"
        yield InventoryFinding(("alerts", "every"), what)
    guests = [guest.id for guest in inventory.guests]
    known = [*inventory.nodes, *guests, *inventory.storages, *named_switches(inventory)]
    for name in block.names:
        if not _may_be_found(inventory, name):
            yield from _if_unknown(
                ("alerts", "names", name), name, known, "name", "nodes, guests, storages or switches"
            )
    if inventory.simulator is not None:  # it plays the monitoring, whatever the source
        return
    yield from _one_of(("alerts",), block, "alertmanager", "command")
    if block.alertmanager is not None:
        yield from _alertmanager(("alerts", "alertmanager"), block.alertmanager)


def _alertmanager(where: Where, block: Alertmanager) -> Iterator[InventoryFinding]:
    """The URL is usable, HTTPS has exactly one way to trust the server, and a user has a password."""
    try:
        parts = urlsplit(block.url)
        usable = bool(parts.hostname) and parts.port != 0 and not parts.query and block.url.isascii()
    except ValueError:
        usable = False
    if not usable:
        yield InventoryFinding((*where, "url"), "is no server's address; expected one like http://monitor:9093")
    if block.url.startswith("http:"):
        for key in ("password", "ca_file", "fingerprint"):
            if getattr(block, key) is not None:
                yield InventoryFinding((*where, key), "needs an encrypted connection; expected https:// in url")
    else:
        yield from _one_of(where, block, "ca_file", "fingerprint")
    if block.user and block.password is None:
        yield InventoryFinding(where, "has a user and no password; expected password: a reference to a secret")


def without_proxmox(inventory: Inventory) -> Iterator[InventoryFinding]:
    """A site without Proxmox has no block that needs Proxmox."""
    if inventory.cluster.proxmox:
        return
    named = {
        ("cluster", "api"): inventory.cluster.api,
        ("simulator",): inventory.simulator,
        ("find_guests",): inventory.find_guests,
        ("test_guests",): inventory.test_guests,
        ("ceph",): inventory.ceph,
        ("backup",): inventory.backup,
        ("storages",): inventory.storages or None,
        ("replication",): inventory.replication,
    }
    for where, block in named.items():
        if block is not None:
            yield InventoryFinding(where, "can't be combined with cluster.proxmox: false; remove one of the two")


def standby_is_only_that(inventory: Inventory) -> Iterator[InventoryFinding]:
    """A standby's inventory has no guests of its own, and no check that needs an original."""
    if inventory.standby is None:
        return
    for key in ("guests", "find_guests", "test_guests"):
        if getattr(inventory, key):
            yield InventoryFinding((key,), "can't be combined with standby; test HA with an inventory of its own")
    restore = inventory.backup.restore if inventory.backup else None
    if restore is None:
        yield InventoryFinding(("standby",), "needs backup.storage and backup.restore; expected both")
        return
    if restore.storage is None:
        yield InventoryFinding(("backup", "restore"), "lacks storage; expected the one that a standby restores to")
    keys: list[Where] = [(key,) for key in _NEED_AN_ORIGINAL if getattr(restore, key)]
    keys += [("guests", sid, "checksum_file") for sid, own in restore.guests.items() if own.checksum_file]
    keys += [("guests", sid, "needs") for sid, own in restore.guests.items() if own.needs]
    for where in keys:
        yield InventoryFinding(("backup", "restore", *where), "doesn't apply to a standby; remove it")
    for sid in restore.guests:
        where = ("backup", "restore", "guests", sid)
        yield from _if_unknown(where, sid, list(inventory.standby.guests), "guest", "standby.guests")
    for index, sid in enumerate(inventory.standby.order):
        yield from _if_unknown(
            ("standby", "order", index), sid, list(inventory.standby.guests), "guest", "standby.guests"
        )
        if sid in inventory.standby.order[:index]:
            yield InventoryFinding(("standby", "order", index), f"lists {sid} twice; remove one of them")


def standby_has_objectives(inventory: Inventory) -> Iterator[InventoryFinding]:
    """The first site's guests have existing tiers, which allow for the age of a backup."""
    if inventory.standby is None:
        return
    tiers = list(inventory.objectives.tiers)
    for sid, guest in inventory.standby.guests.items():
        yield from _if_unknown(("standby", "guests", sid, "tier"), guest.tier, tiers, "tier", "objectives.tiers")
    for tier in inventory.standby.tiers:
        if tier in tiers and not inventory.objectives.tier(tier, SCENARIO).rpo:
            what = "has no rpo; expected the greatest age of a backup on the standby, like rpo: 48 h"
            yield InventoryFinding(("objectives", "tiers", tier), what)


def api_is_usable(inventory: Inventory) -> Iterator[InventoryFinding]:
    """The inventory pins the certificate of each endpoint, in exactly one way."""
    api = inventory.cluster.api
    if api is None:
        return
    where: Where = ("cluster", "api")
    if api.ca_file and api.fingerprints:
        yield InventoryFinding(where, "has both ca_file and fingerprints; expected one of them")
    for endpoint in api.fingerprints:
        if endpoint not in api.endpoints:
            yield InventoryFinding(
                (*where, "fingerprints"), f"{endpoint} is not in cluster.api.endpoints; expected only those"
            )
    for index, endpoint in enumerate(api.endpoints):
        if api.fingerprints and endpoint not in api.fingerprints:
            yield InventoryFinding(
                (*where, "endpoints", index), f"{endpoint} has no entry in cluster.api.fingerprints; expected one"
            )


def jumps_come_from_outside(inventory: Inventory) -> Iterator[InventoryFinding]:
    """No jump host is a node of the cluster, because its loss would lock us out."""
    node_by_host = {name.lower(): name for name in inventory.nodes}
    node_by_host |= {node.address: name for name, node in inventory.nodes.items() if node.address}
    for name, node in inventory.nodes.items():
        if node.ssh.jump is None:
            continue
        host = node.ssh.jump.rpartition("@")[2].rpartition(":")[0].strip("[]")
        if host in node_by_host:
            which = "this node itself" if node_by_host[host] == name else f"node {node_by_host[host]} of this cluster"
            yield InventoryFinding(("nodes", name, "ssh", "jump"), f"is {which}; expected a host outside the cluster")


def production_can_be_spared(inventory: Inventory) -> Iterator[InventoryFinding]:
    """A run that crashes production only once has test guests for its other faults."""
    if crashes_once(inventory.production) and inventory.test_guests is None:
        yield InventoryFinding(
            ("production",),
            f"is {inventory.production}, which needs test guests; expected a line with free guest numbers, such as "
            "test_guests: {ids: [9100, 9139]}",
        )


def consent_holds_together(inventory: Inventory) -> Iterator[InventoryFinding]:
    """The consent is for this cluster, its window begins before it ends, and its names exist."""
    consent = inventory.consent
    if consent is None:
        return
    if consent.cluster != inventory.cluster.name:
        yield InventoryFinding(
            ("consent", "cluster"),
            f"is for cluster {consent.cluster}, and this file is about cluster {inventory.cluster.name}; "
            "expected the same name in both",
        )
    if consent.not_before >= consent.not_after:
        yield InventoryFinding(
            ("consent", "not_after"),
            f"{consent.not_after.isoformat()} is not after not_before, {consent.not_before.isoformat()}; "
            "expected a window that begins before it ends",
        )
    if consent.approval is not None and consent.approval.file.suffix != ".approval":
        yield InventoryFinding(
            ("consent", "approval", "file"),
            f"{shown(consent.approval.file.name)} does not end in .approval; "
            "expected the file that pveha approve wrote beside the plan",
        )
    nodes = list(inventory.nodes)
    guests = [guest.id for guest in inventory.guests]
    for index, target in enumerate(consent.targets):
        if target == "all" and len(consent.targets) > 1:
            yield InventoryFinding(
                ("consent", "targets", index), "all is combined with names; expected only all, or only names"
            )
        elif target != "all" and not is_guest_id(target):  # a guest may have been retired since
            known = [*nodes, *guests, *inventory.storages]
            yield from _if_unknown(("consent", "targets", index), target, known, "target", "nodes, guests or storages")
    for index, name in enumerate(consent.never_touch.nodes):
        yield from _if_unknown(("consent", "never_touch", "nodes", index), name, nodes, "node", "nodes")


def real_site_is_complete(inventory: Inventory) -> Iterator[InventoryFinding]:
    """A real site has the settings that the simulator would supply."""
    if inventory.simulator is not None:
        return
    if inventory.cluster.api is not None:
        yield from _real_api(inventory.cluster.api, len(inventory.nodes))
    elif inventory.cluster.proxmox:
        yield InventoryFinding(
            ("cluster", "api"), f"is missing; expected endpoints, token_id, token_secret and ca_file{_IF_REAL}"
        )
    for name, node in inventory.nodes.items():
        yield from _real_node(("nodes", name), node)
    for where, probes in _probed(inventory):
        has_default = where[0] == "guests" and inventory.find_guests is not None
        if not probes and not has_default:
            yield InventoryFinding(where, f"is missing; expected at least one way to see it respond{_IF_REAL}")
        for number, probe in enumerate(probes):
            if probe.tcp and probe.tcp.host is None:
                yield InventoryFinding((*where, number, "tcp", "host"), f"is missing; expected its address{_IF_REAL}")


def _real_api(api: Api, node_count: int) -> Iterator[InventoryFinding]:
    """Yield a finding for each setting that a real cluster's API lacks."""
    where: Where = ("cluster", "api")
    if len(api.endpoints) < min(2, node_count):
        saw = "1 endpoint" if api.endpoints else "no endpoints"
        yield InventoryFinding(
            (*where, "endpoints"), f"{saw}; expected two or more, because a test takes one of them away"
        )
    if api.token_id is None:
        yield InventoryFinding((*where, "token_id"), f"is missing; expected USER@REALM!NAME{_IF_REAL}")
    if api.token_secret is None:
        yield InventoryFinding((*where, "token_secret"), f"is missing; expected a reference to a secret{_IF_REAL}")
    if api.ca_file is None and not api.fingerprints:
        yield InventoryFinding(where, f"has neither ca_file nor fingerprints; expected one of them{_IF_REAL}")


def _real_node(where: Where, node: Node) -> Iterator[InventoryFinding]:
    """A node of a real site has an address, a known host key, and all that its BMC's driver needs."""
    if node.address is None:
        yield InventoryFinding((*where, "address"), f"is missing; expected an IP address or host name{_IF_REAL}")
    if node.ssh.known_hosts is None and node.ssh.host_key is None:
        yield InventoryFinding((*where, "ssh"), f"has neither known_hosts nor host_key; expected one of them{_IF_REAL}")
    if node.bmc:
        for key, what in node.bmc.incomplete():
            yield InventoryFinding((*where, "bmc", key) if key else (*where, "bmc"), f"{what}{_IF_REAL}")


def simulated_site_touches_nothing_real(inventory: Inventory) -> Iterator[InventoryFinding]:
    """The simulator doesn't play the devices of a site's own drivers: on a simulated site they are on this machine."""
    if inventory.simulator is None:
        return
    for name, node in inventory.nodes.items():
        for key, device in (("bmc", node.bmc), ("pdu", node.pdu)):
            if device is not None and not device.simulated and not device.reaches_this_machine_alone():
                yield InventoryFinding(
                    ("nodes", name, key, "address"),
                    f"the cluster is simulated, and the simulator plays no device of driver {device.driver}; "
                    "expected an address of this machine, like 127.0.0.1, where you play it",
                )


def numbers_make_sense(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Ranges are ordered and contain no guest in use, and entries aren't repeated."""
    restore = inventory.backup.restore if inventory.backup else None
    if restore:
        first, last = restore.ids
        if first > last:
            yield InventoryFinding(
                ("backup", "restore", "ids"),
                f"{first} is greater than {last}; expected the first number, then the last",
            )
        for guest in inventory.guests:
            if first <= GuestId.of(guest.id).vmid <= last:
                yield InventoryFinding(
                    ("backup", "restore", "ids"), f"includes guest {guest.id}; expected numbers that no guest has"
                )
    if inventory.replication:
        yield from _duplicates(
            (("replication", "steps", index, "name"), step.name, f"step {step.name} is listed twice")
            for index, step in enumerate(inventory.replication.steps)
        )
    if inventory.simulator:
        yield from _simulated_duplicates(inventory, inventory.simulator)


def _simulated_duplicates(inventory: Inventory, simulator: Simulator) -> Iterator[InventoryFinding]:
    """Yield a finding for each repeated entry of the simulator block, and each VMID that is both VM and container."""
    yield from _duplicate_numbers(("simulator", "guests"), [guest.id for guest in simulator.guests])
    id_by_number = {GuestId.of(guest.id).number: guest.id for guest in inventory.guests}
    for index, played in enumerate(simulator.guests):
        declared = id_by_number.get(GuestId.of(played.id).number, played.id)
        if declared != played.id:
            yield InventoryFinding(
                ("simulator", "guests", index, "id"), f"{played.id} is {declared} in guests; expected the same kind"
            )
    yield from _duplicates(
        (("simulator", "bmcs", index), bmc.node or "", f"{bmc.node or 'every other node'} is listed twice")
        for index, bmc in enumerate(simulator.bmcs)
    )
    yield from _duplicates(
        (("simulator", "defects", index), name, f"{name} is listed twice")
        for index, name in enumerate(simulator.defects)
    )
    yield from _duplicates(
        (("simulator", "nodes", index, "name"), node.name, f"{node.name} is listed twice")
        for index, node in enumerate(simulator.nodes)
    )


def own_guests_fit(inventory: Inventory) -> Iterator[InventoryFinding]:
    """Test guests have numbers and addresses of their own, and a bridge comes with addresses."""
    block = inventory.test_guests
    if block is None:
        return
    first, last = block.ids
    restore = inventory.backup.restore if inventory.backup else None
    if first > last:
        what = f"{first} is greater than {last}; expected the first number, then the last"
        yield InventoryFinding(("test_guests", "ids"), what)
    elif restore and first <= restore.ids[1] and restore.ids[0] <= last:
        yield InventoryFinding(("test_guests", "ids"), "overlaps backup.restore.ids; expected a range of its own")
    if block.bridge and not block.addresses:
        yield InventoryFinding(("test_guests", "bridge"), 'needs addresses; expected addresses: ["192.0.2.50/24", …]')
    if not block.bridge and (block.addresses or block.vlan or block.gateway):
        yield InventoryFinding(("test_guests",), "has network settings and no bridge; expected one, like bridge: vmbr0")
    yield from _addresses_of_test_guests(inventory, block)


def _addresses_of_test_guests(inventory: Inventory, block: OwnGuests) -> Iterator[InventoryFinding]:
    """Yield a finding for each address that the inventory uses otherwise, and one for a gateway in another network."""
    address_owners = {node.address: f"node {name}" for name, node in inventory.nodes.items()}
    address_owners[block.gateway] = "the gateway"
    for guest in inventory.guests:
        address_owners |= {target.host: guest.id for probe in guest.probes if (target := probe.tcp or probe.icmp)}
    for index, address in enumerate(block.addresses):
        if (host := address.partition("/")[0]) in address_owners:
            what = f"{host} belongs to {address_owners[host]}; expected an unused address"
            yield InventoryFinding(("test_guests", "addresses", index), what)
        address_owners[host] = "another test guest"
    if block.gateway and not all(_is_beside(block.gateway, address) for address in block.addresses):
        what = f"{block.gateway} is not in the network of all addresses; expected their router's IP address"
        yield InventoryFinding(("test_guests", "gateway"), what)


def _is_beside(host: str, address: str) -> bool:
    try:
        return ip_address(host) in ip_interface(address).network
    except ValueError:
        return False


RULES: Final[tuple[Rule, ...]] = (
    unique_names,
    known_names,
    guests_have_tiers,
    one_of_each,
    services_can_fail_over,
    storages_can_fail_over,
    tested_guests_have_ha,
    without_proxmox,
    standby_is_only_that,
    standby_has_objectives,
    api_is_usable,
    backup_server_is_known,
    alerts_can_be_read,
    jumps_come_from_outside,
    production_can_be_spared,
    consent_holds_together,
    real_site_is_complete,
    simulated_site_touches_nothing_real,
    numbers_make_sense,
    own_guests_fit,
)
