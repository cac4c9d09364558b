"""Which test guests a run creates, and where. Only reads."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.cluster import next_id
from pytest_pveha.handles.guests import machine_types
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.nodes.processor_types import LEVELS
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import Defined, StorageOnNode
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.observe.ceph_facts.ceph_clients import ceph_storages
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.staging.provision import disk_image
from pytest_pveha.staging.provision.own_guest import MIB, NO_DISK, TAG
from pytest_pveha.staging.provision.own_guest import OwnGuest as OwnGuest
from pytest_pveha.staging.provision.ownership import LISTING, free_numbers
from pytest_pveha.staging.provision.templates import Template, read_template
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.identity import one_way, only_one_keeps_identities
from pytest_pveha.terms.refusals import (
    BAD_TEMPLATE,
    INVENTORY_INCOMPLETE,
    NO_IDS,
    NO_MEMORY,
    NO_SPACE,
    NO_STORAGE,
    NO_TOOL,
    NOT_AMD64,
    SITE_UNREADABLE,
    refusal,
)

SPARE = 512 * MIB
"""Bytes that must stay free, of a node's memory and of a storage."""
EVERY_MINUTE = "*/1"
"""The schedule of replication. A slower one could miss the site's RPO."""

_BOOTABLE = {"lsi53c810": "lsi"}
"""SeaBIOS finds no disk on that controller (seen with 1.16.3), so its sibling stands in."""
_BUS = re.compile(r"(scsi|virtio|sata|ide)\d+")
_CACHE = re.compile(r",cache=(\w+)")

States = Mapping[str, Mapping[str, StorageOnNode]]
"""Node → storage → its state there."""


class _Attachment(NamedTuple):
    bus: str
    controller: str
    cache: str


class _Disk(NamedTuple):
    """A disk of one of the site's guests."""

    storage: str
    ha: bool
    attachment: _Attachment | None
    """None for a container's disk, and for others that are on no bus."""


def lay_out(site: Site, nodes: Iterable[str], *, updating: bool = False) -> tuple[OwnGuest, ...]:
    """Return one guest on each of these nodes for each kind of storage that HA guests can use there.

    Local ZFS counts if the inventory has the block ``replication``. A node without such a storage gets none.
    If the site has HA guests, but no such storage takes new disks of VMs, each node gets a guest without a disk.
    In a half upgraded cluster, each guest is kept to the nodes from which it can migrate home. That isn't needed
    while ``updating``, because an update tests a node only when it has the newest version.

    Raises:
        PreflightRefused: they can't be created, or the site doesn't say.
    """
    if site.test_guests is None:
        raise refusal(INVENTORY_INCOMPLETE, "the inventory has no block test_guests, so no guest is created")
    homes = site.nodes.named(nodes).names
    try:
        with one_pass(site.clock):
            return _lay_out(site, site.test_guests, homes, updating=updating) if homes else ()
    except SiteError as error:
        why = "we can't tell where test guests fit, so we created none"
        raise refusal(SITE_UNREADABLE, why, details=str(error)) from error


def _lay_out(site: Site, block: OwnGuests, homes: Sequence[str], *, updating: bool) -> tuple[OwnGuest, ...]:
    """Choose each home's storages, and plan a guest with a free VMID on each. Raise PreflightRefused if none fit."""
    template = read_template(site, block.template, addressed=bool(block.addresses)) if block.template else None
    states = storage_states(site)
    versions = site.versions()
    disks = _disks(site)
    # for each home: the storages' states on the nodes to which its guest can migrate, and from which it can return
    peers = {home: _peers(home, states, versions, template, updating=updating) for home in homes}
    usable = {home: _usable(site, peers[home], template) for home in homes}
    placements = []
    for node in homes:
        placements += [(node, storage) for storage in _one_of_each_kind(site, node, usable[node], disks)]
    if placements:
        guests = _numbered_guests(site, placements, usable, template, disks)
    else:
        guests = _guests_without_disks(site, peers) if template is None and _takes_no_disk(site) else []
    if not guests:
        where = ", ".join(homes)
        # the nodes' versions have ruled some of them out
        if any(peer_states != states for peer_states in peers.values()):
            where += " and on another node of that release, so finish the update first"
        raise refusal(NO_STORAGE, f"no shared or replicated storage for new disks is active on {where}")
    facts = MoveFacts(site)
    guests = [_portable(guest, facts, guest.only_on or site.nodes.names) for guest in guests]
    require_memory(site, guests)
    require_space([guest for guest in guests if guest.has_disk], states)
    return _connected(site, block, guests if template else _buildable(site, guests))


def _numbered_guests(
    site: Site,
    placements: Sequence[tuple[str, Defined]],
    usable: Mapping[str, Mapping[Defined, tuple[str, ...]]],
    template: Template | None,
    disks: Sequence[_Disk],
) -> list[OwnGuest]:
    """Return a guest with a free VMID for each node and storage: a clone of the template, or like the site's VMs.

    ``usable`` has each node's storages, with the nodes on which they are active.
    """
    members = site.cluster.membership().online.keys()
    guests = []
    numbers = numbers_for(site, [storage.name for _, storage in placements])
    for number, (node, storage) in zip(numbers, placements, strict=True):
        storage_nodes = usable[node][storage]
        if template and template.node not in storage_nodes:
            raise refusal(BAD_TEMPLATE, f"template {template.sid} is on {template.node}, which lacks {storage.name}")
        guest = _plain_guest(number, node, storage, storage_nodes, members)
        guests.append(template.clone(guest) if template else _attached_alike(guest, disks))
    return guests


def _takes_no_disk(site: Site) -> bool:
    """Return whether HA guests live where no VM can get a new disk, as on bare LUNs. An inactive storage is a fault."""
    has_ha_guests = any(not guest.test_guest for guest in site.guests)
    storages = site.storages.defined().values()
    return has_ha_guests and not any(_fails_over(site, storage, "images") for storage in storages)


def _guests_without_disks(site: Site, peers: Mapping[str, Collection[str]]) -> list[OwnGuest]:
    """Return a VM for each home that has another node among its peers. It boots from files on each of them."""
    members = site.cluster.membership().online.keys()
    homes = [home for home in peers if len(peers[home]) > 1]
    guests = []
    for number, home in zip(numbers_for(site, [NO_DISK] * len(homes)), homes, strict=True):
        nodes = tuple(peers[home])
        only_on = () if members <= set(nodes) else nodes
        sid = str(GuestId.vm(number))
        guests.append(OwnGuest(sid, f"{TAG}-{number}", home, NO_DISK, size=0, only_on=only_on, system_on=nodes))
    return guests


def _peers(
    home: str, states: States, versions: Mapping[str, str], template: Template | None, *, updating: bool
) -> States:
    """Return the states of those nodes to which a test guest of that home may migrate, and from which it may return."""
    if template and only_one_keeps_identities(versions, template.node, home):  # its clones migrate from its node
        return {}
    return {node: states[node] for node in states if updating or not one_way(versions, home, node)}


def _plain_guest(number: int, node: str, storage: Defined, having: tuple[str, ...], members: Iterable[str]) -> OwnGuest:
    """Return a VM that is kept to the nodes ``having`` its storage, and replicated to them unless they share it."""
    guest = OwnGuest(str(GuestId.vm(number)), f"{TAG}-{number}", node, storage.name)
    if not set(having).issuperset(members):
        guest = replace(guest, only_on=having)
    if not storage.shared:
        guest = replace(guest, replicas=tuple(name for name in having if name != node), schedule=EVERY_MINUTE)
    return guest


def storage_states(site: Site) -> States:
    return site.nodes.each(lambda node: site.storages.found(node.name, site.clock.deadline(LISTING)))


def _usable(site: Site, states: States, template: Template | None) -> dict[Defined, tuple[str, ...]]:
    """Return the storages on which a new guest can fail over, each with the nodes where it is active."""
    content = "rootdir" if template and GuestId.of(template.sid).is_container else "images"
    usable = {}
    for name, storage in site.storages.defined().items():
        active_on = tuple(node for node, state in states.items() if name in state and state[name].active)
        if _fails_over(site, storage, content) and len(active_on) > 1:
            usable[storage] = active_on
    return usable


def _fails_over(site: Site, storage: Defined, content: str) -> bool:
    """Return whether the storage takes a new disk of that content which other nodes can use."""
    is_on_other_nodes = storage.shared or (storage.replicable and site.replica_age is not None)
    return is_on_other_nodes and storage.allocates and content in storage.content


def _disks(site: Site) -> list[_Disk]:
    """Return the disks of all the site's guests, without templates and CD images."""
    rows = {sid: row for sid, row in site.cluster.guests().items() if not row.template}
    managed = site.cluster.wanted()
    disks = []
    for sid, config in in_parallel(rows, lambda sid: site.copies.settings(sid, rows[sid].node) or {}).items():
        for drive in hardware(config).drives:
            if not drive.medium:
                disks.append(_Disk(drive.storage, sid in managed, _attachment(config, drive.key)))
    return disks


def _attachment(config: Mapping[str, str], key: str) -> _Attachment | None:
    if (bus := _BUS.fullmatch(key)) is None:
        return None
    cache = _CACHE.search(config[key])
    return _Attachment(bus[1], config.get("scsihw", "lsi"), cache[1] if cache else "")


def _one_of_each_kind(
    site: Site, node: str, usable: Mapping[Defined, tuple[str, ...]], disks: Sequence[_Disk]
) -> list[Defined]:
    """Return the node's most used storage of each type, and each whose server the inventory names for tests.

    A shared storage that no guest uses may be switched off at any time, so it counts only if there is no other.
    """
    ha_disks = Counter(disk.storage for disk in disks if disk.ha)
    all_disks = Counter(disk.storage for disk in disks)
    on_node = [storage for storage in usable if node in usable[storage]]
    # the most HA disks first, then shared storages, then the most disks of any guest
    on_node.sort(
        key=lambda storage: (-ha_disks[storage.name], not storage.shared, -all_disks[storage.name], storage.name)
    )
    any_is_used = any(all_disks[storage.name] for storage in on_node)
    chosen = []
    chosen_kinds = set()
    for storage in on_node:
        kind = storage.type, storage.external
        is_spare = any_is_used and storage.shared and not all_disks[storage.name]
        if storage.name in site.served or not (is_spare or kind in chosen_kinds):
            chosen.append(storage)
            chosen_kinds.add(kind)
    return chosen


def numbers_for(site: Site, storages: Sequence[str], least: int = 0) -> list[int]:
    """Return a free VMID for a guest on each of these storages. With ``least``, that many suffice.

    Raises PreflightRefused if there are too few.
    """
    assert site.test_guests is not None
    first, last = site.test_guests.ids
    free = free_numbers(site, range(first, last + 1), set(storages))
    numbers = list(islice(free, len(storages)))
    if len(numbers) < (needed := least or len(storages)):
        has = f"{len(numbers)}{next_id.policy(site.cluster).hint}"
        raise refusal(NO_IDS, f"the test guests need {needed} free VMIDs, and {first} to {last} has {has}")
    return numbers


def _attached_alike(guest: OwnGuest, disks: Sequence[_Disk]) -> OwnGuest:
    """Give the guest the commonest bus, controller and cache, preferring disks on its storage, and of HA VMs."""
    examples = [disk for disk in disks if disk.attachment]
    if not examples:
        return guest
    examples = [disk for disk in examples if disk.storage == guest.storage] or examples
    examples = [disk for disk in examples if disk.ha] or examples
    counts = Counter(disk.attachment for disk in examples if disk.attachment)
    bus, controller, cache = max(sorted(counts), key=counts.__getitem__)
    return replace(guest, bus=bus, controller=_BOOTABLE.get(controller, controller), cache=cache)


def _portable(guest: OwnGuest, facts: MoveFacts, nodes: Collection[str]) -> OwnGuest:
    """Give a VM a machine type and a CPU type that all these nodes have. HA may boot it on any, and it must return."""
    if not guest.is_vm:
        return guest
    template_hardware = hardware(guest.inherited)
    settings = {}
    machine_sets = set(filter(None, in_parallel(nodes, facts.machines).values()))
    if machine_sets:
        common = frozenset.intersection(*machine_sets)
        newest = machine_types.newest(common, q35="q35" in guest.inherited.get("machine", ""))
        if newest and template_hardware.machine not in common:
            settings["machine"] = newest
    # a CPU type such as ``host`` inherits the features of its node, which must be the same on all
    feature_sets = {facts.features(node) & template_hardware.inherited for node in nodes if template_hardware.inherited}
    if len(feature_sets) > 1:
        common = frozenset.intersection(*feature_sets)
        # take the highest x86-64 level whose features all nodes have
        settings["cpu"] = next((level for level in reversed(LEVELS) if LEVELS[level] <= common), "kvm64")
    return replace(guest, portable=settings)


def require_memory(site: Site, guests: Sequence[OwnGuest]) -> None:
    """Raise PreflightRefused unless each node has the memory for its test guests, with a reserve."""
    memory = site.memory()
    for node in dict.fromkeys(guest.node for guest in guests):
        if node not in memory:
            raise SiteError(f"{node} doesn't say how much memory is free")
        total, used = memory[node]
        if (needed := SPARE + sum(guest.memory for guest in guests if guest.node == node)) > total - used:
            raise refusal(NO_MEMORY, _too_little(f"the memory of {node}", needed, total - used))


def require_space(guests: Sequence[OwnGuest], states: States) -> None:
    """Raise PreflightRefused unless each node has room for all guests of a storage, shared or as replicas."""
    for guest in guests:
        needed = SPARE + sum(other.size for other in guests if other.storage == guest.storage)
        for node in (guest.node, *guest.replicas):
            state = states[node][guest.storage]
            if state.total and needed > (free := state.total - state.used):
                raise refusal(NO_SPACE, _too_little(f"storage {guest.storage} on {node}", needed, free))


def _too_little(what: str, needed: int, free: int) -> str:
    return f"{what} has {max(0, free) // MIB} MiB free, and the test guests need {needed // MIB} MiB with a reserve"


def _buildable(site: Site, guests: Sequence[OwnGuest]) -> list[OwnGuest]:
    """Return the guests as every node can run them. Raises PreflightRefused if a node can't build their disks."""
    means = site.nodes.each(disk_image.means)
    require_means(guests, means)
    return [replace(guest, kvm=all(means[node].kvm for node in guest.only_on or means)) for guest in guests]


def require_means(guests: Sequence[OwnGuest], means: Mapping[str, disk_image.NodeCapabilities]) -> None:
    for guest in guests:
        for node in guest.system_on or [guest.node]:
            if other := means[node].other_architecture:
                raise refusal(NOT_AMD64, f"test guests need amd64, but {node} is {other}")
            if lacks := means[node].lacks:
                raise refusal(NO_TOOL, f"{node} can't build a test guest's disk, because it lacks {', '.join(lacks)}")


def _connected(site: Site, block: OwnGuests, guests: Sequence[OwnGuest]) -> tuple[OwnGuest, ...]:
    """Give each guest its NIC and address. A simulated one gets no address, which a real machine might have."""
    if block.bridge is None:
        return tuple(guests)
    if len(block.addresses) < len(guests):
        why = f"the test guests need {len(guests)} addresses, and test_guests.addresses has {len(block.addresses)}"
        raise refusal(INVENTORY_INCOMPLETE, why)
    linked = [replace(guest, bridge=block.bridge, vlan=block.vlan or 0) for guest in guests]
    if site.simulated:
        return tuple(linked)
    with_addresses = zip(linked, block.addresses, strict=False)
    return tuple(replace(guest, address=address, gateway=block.gateway or "") for guest, address in with_addresses)


def with_writer_elsewhere(site: Site, guests: tuple[OwnGuest, ...], allowed: Iterable[str]) -> tuple[OwnGuest, ...]:
    """If all test guests on Ceph are on one node, return the layout with one more on another node, if one fits.

    That guest shows how writes to Ceph fare elsewhere, if faults may hit only one node.

    Args:
        allowed: the nodes on which test guests may run, as they do after a failover.
    """
    on_ceph = ceph_storages(site.storages.defined()) if site.has_ceph else set()
    if len({guest.node for guest in guests if guest.storage in on_ceph}) != 1:
        return guests
    homes = {guest.node for guest in guests}
    for node in allowed:
        if node in homes:
            continue
        with suppress(PreflightRefused):
            wider = lay_out(site, [*homes, node])
            kept = [guest for guest in wider if guest.node in homes]
            if writers := [guest for guest in wider if guest.node == node and guest.storage in on_ceph]:
                return (*kept, writers[0])
    return guests
