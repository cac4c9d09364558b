"""Checks of storages on a SAN: every node has the same LUNs, over several paths, and waits for a failover.

Only what is seen to be broken fails a site. A single path, short queueing or one NIC may be the design, and warn.
Shared LVM on DRBD is none of their business. A storage whose paths can't be read warns and never passes.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import wraps

from pytest_pveha.handles.network import underlying_nics
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import multipath
from pytest_pveha.handles.storage.multipath import Lun, San
from pytest_pveha.handles.storage.storage_server import luns_of
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, LVM, Defined
from pytest_pveha.inventory.storage import OUTAGE
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Ask, by_subject, check, needs_proxmox
from pytest_pveha.terms.finding import Finding, define

SINGLE = define(
    "storage-single-path",
    "{subject} has only one path to a LUN",
    "If the SAN has a second portal or port, log in to it and check `multipath -ll` on {subject}",
    "warning",
)
FEWER = define(
    "storage-paths-reduced",
    "{subject} has paths to a SAN that don't work",
    "Look at `multipath -ll` on {subject}. Repair the paths, or remove those of a LUN that no longer exists",
    "warning",
)
DIFFERS = define(
    "lun-differs",
    "the nodes have different LUNs for storage {subject}",
    "Compare `multipath -ll` on the nodes. Unless the LUNs mirror each other, correct their mapping on the SAN",
    "warning",
)
UNMAPPED = define(
    "lun-without-multipath",
    "{subject} has several paths to a LUN, but no multipath device for it",
    "If guests use the LUN, install multipath-tools on {subject}, and add the LUN with `multipath -a WWID`",
    "warning",
)
VANISHED = define(
    "storage-paths-missing",
    "{subject} has fewer paths to a LUN than other nodes, or than configured",
    "Compare `multipath -ll` on the nodes: a path that stays down is removed from its map. Check the cables and the "
    "zoning of {subject}, and rescan",
    "warning",
)
UNREAD = define(
    "storage-paths-unread",
    "we can't read the paths to storage {subject}, so a broken one would go unnoticed",
    "Check and monitor them with that storage's own tools, such as `nvme list-subsys`",
    "warning",
)

_NO_LUNS = frozenset({"nfs", "cifs", "glusterfs", "cephfs", "rbd", "drbd", "linstor"})
"""Types of storages that the nodes don't keep on disks of a SAN."""
_FOLDERS = frozenset({"dir", "btrfs"})
_INSTALLED = frozenset({"local", "local-lvm", "local-zfs", "local-btrfs"})
"""The installer's storages, on the node's system disk."""
_MISSING = "[unknown]"
"""LVM's name for a physical volume that a node doesn't find."""


@dataclass(frozen=True, slots=True)
class _Seen:
    """The storages that may be on a SAN, and what each node has of it."""

    candidates: list[Defined]
    sans: dict[str, San]

    @property
    def storages(self) -> list[Defined]:
        """The storages that name their LUNs, and of which a node has one."""
        naming = [storage for storage in self.candidates if storage.may_be_on_san]
        return [storage for storage in naming if any(luns_of(storage, san) for san in self.sans.values())]

    def luns(self) -> Iterator[tuple[str, Lun, list[Defined]]]:
        """Yield each LUN of each node once, with the storages that it belongs to.

        Plug-ins, folders and pools don't name their LUNs, so any LUN that is left over may be theirs.
        """
        naming = self.storages  # iSCSI, NVMe and shared LVM, which say which LUNs are theirs
        not_naming = [storage for storage in self.candidates if not storage.may_be_on_san and not storage.in_qemu]
        for node, san in self.sans.items():
            for lun in san.luns:
                owners = [storage for storage in naming if storage.on(node) and lun in luns_of(storage, san)]
                if not owners:
                    owners = [storage for storage in not_naming if storage.on(node)]
                if owners:
                    yield node, lun, owners

    def unread(self) -> Iterator[Finding]:
        """Yield a warning for each shared storage whose paths we can't read, because not all its disks are LUNs."""
        with_luns = self._with_luns()
        for storage in self.candidates:
            if not storage.shared or storage.type in _FOLDERS:
                continue
            other_disks = self._other_disks(storage)
            if any(name.startswith("/dev/drbd") for name in other_disks):  # DRBD has no paths to a SAN
                continue
            if storage.type == LVM and other_disks:
                yield UNREAD(storage.name, f"it is on {', '.join(other_disks)}")
            elif storage not in with_luns:
                yield UNREAD(storage.name, f"no node has a LUN of it (type {storage.type})")

    def _other_disks(self, storage: Defined) -> list[str]:
        """Return the physical volumes of the storage's volume group that are no LUNs, on any node."""
        names: set[str] = set()
        for san in self.sans.values():
            names.update(volume.name for volume in san.volumes if volume.group == storage.group and volume.lun is None)
        return sorted(names - {_MISSING})

    def _with_luns(self) -> list[Defined]:
        """Return each storage to which a LUN belongs, or may belong, once."""
        storages: dict[Defined, None] = {}
        for _, _, owners in self.luns():
            storages |= dict.fromkeys(owners)
        return list(storages)

    @property
    def names(self) -> str:
        return ", ".join(storage.name for storage in self._with_luns())


def candidates(site: Site) -> list[Defined]:
    """Return the storages that may be on a SAN, whatever their type."""
    found = []
    for storage in site.storages.defined().values():
        holds_guests = storage.content & HOLDS_GUESTS and not storage.disabled
        is_on_system_disk = storage.name in _INSTALLED and not storage.shared
        if storage.may_be_on_san or (holds_guests and storage.type not in _NO_LUNS and not is_on_system_disk):
            found.append(storage)
    return found


def _of_sans(ask: Callable[[Observer, _Seen], Answer]) -> Ask:
    """Decorate a check, so that it gets the nodes' LUNs, and is asked only if there is one.

    The answer also gets a warning for each storage whose paths we can't read.
    """

    @needs_proxmox
    @wraps(ask)
    def asking(observer: Observer) -> Answer:
        seen = _read_sans(observer.site)
        answer = ask(observer, seen) if seen.names else _without_luns(seen)
        return unless([*answer.findings, *seen.unread()], answer)

    return asking


def _read_sans(site: Site) -> _Seen:
    """Read the LUNs of those nodes that have a storage which may be on a SAN."""
    storages = candidates(site)
    nodes = [name for name in site.nodes.names if any(storage.on(name) for storage in storages)]
    needs_lvm = any(storage.may_be_on_san for storage in storages)
    sans = site.nodes.named(nodes).each(lambda node: multipath.read(node, lvm=needs_lvm, for_checks=True))
    return _Seen(storages, sans)


def _without_luns(seen: _Seen) -> Answer:
    folders = [storage.name for storage in seen.candidates if storage.shared and storage.type in _FOLDERS]
    if folders:
        return Answer("not_there", f"no node has a LUN, so {', '.join(folders)} must be on something else")
    return yes("no storage is on iSCSI or Fibre Channel")


def _lun_in_words(lun: Lun, storages: list[Defined]) -> str:
    names = ", ".join(storage.name for storage in storages)
    return f"{lun} of {names}" if storages[0].may_be_on_san else f"{lun} (perhaps of {names})"


@check(
    "luns-alike",
    "Every node has the same LUNs",
    "Compare `multipath -ll` on the nodes. Map the LUN to the node on the SAN, rescan, and add it with "
    "`multipath -a WWID`",
    short="SAN LUNs",
    headline="{subject} lacks a LUN of a shared volume group, so guests on it can't start there",
    about="storage paths",
)
@_of_sans
def luns_alike(observer: Observer, seen: _Seen) -> Answer:
    """A node that lacks a physical volume of a shared volume group fails. Different WWIDs alone only warn."""
    storages = seen.storages
    if not storages:
        return Answer("not_there", f"{seen.names} doesn't name its LUNs, and may map them only where a guest runs")
    below_an_lvm = {storage.base for storage in storages}
    lacking = []
    differing = []
    for storage in storages:
        sans = {node: san for node, san in seen.sans.items() if storage.on(node)}
        if storage.type == LVM:
            lacking += _lacking_volumes(storage, sans)
            compares_wwids = not any(node in sans for node, _ in lacking)
        else:  # the LVM on top of a storage answers for it
            compares_wwids = storage.name not in below_an_lvm and bool(storage.content & HOLDS_GUESTS)
        if compares_wwids:
            differing += _differing_wwids(storage, sans)
    findings = by_subject(luns_alike.code, lacking) + by_subject(DIFFERS, differing)
    names = ", ".join(storage.name for storage in storages)
    return unless(findings, yes(f"{names}: the same WWIDs on {len(seen.sans)} nodes"))


def _lacking_volumes(storage: Defined, sans: Mapping[str, San]) -> list[tuple[str, str]]:
    """Return a node and a sentence for each physical volume of the storage that this node lacks and another one has.

    A physical volume's UUID says whether it is the same data. Its WWID may differ if the SAN mirrors it.
    """
    place_by_uuid: dict[str, str] = {}
    uuids_by_node: dict[str, set[str]] = {}
    for node, san in sans.items():
        volumes = [volume for volume in san.volumes if volume.group == storage.group]
        if not all(volume.uuid for volume in volumes):
            continue  # without UUIDs the node can't be compared
        place_by_uuid |= {volume.uuid: f"{volume.lun} on {node}" for volume in volumes if volume.lun}
        uuids_by_node[node] = {volume.uuid for volume in volumes if volume.name != _MISSING}
    lacking = []
    for node, uuids in uuids_by_node.items():
        lacking += [
            (node, f"{storage.name} has {place_by_uuid[uuid]}") for uuid in sorted(place_by_uuid.keys() - uuids)
        ]
    return lacking


def _differing_wwids(storage: Defined, sans: Mapping[str, San]) -> list[tuple[str, str]]:
    """Return the storage with each node's WWIDs in words, if two nodes that know all of theirs differ."""
    wwids = {node: tuple(sorted(lun.wwid for lun in luns_of(storage, san))) for node, san in sans.items()}
    if len({of_node for of_node in wwids.values() if all(of_node)}) <= 1:  # an unknown WWID is empty
        return []
    return [(storage.name, f"{node} has {', '.join(of_node) or 'none'}") for node, of_node in wwids.items()]


@check(
    "storage-paths",
    "Every node has two working paths to each LUN",
    "Look at `multipath -ll` and `iscsiadm -m session -P 1`, or `nvme list-subsys`, on the node, and "
    "check the path's cable, switch and port",
    short="SAN paths",
    headline="{subject} has lost its redundant path to a LUN",
    code="storage-path-down",
    about="storage paths",
    again=120.0,
)
@_of_sans
def paths_work(observer: Observer, seen: _Seen) -> Answer:
    """Count each node's paths to each LUN. Only a known storage's LUN that is down to its last working path fails.

    A map without any working path only warns: a LUN that was removed from the SAN leaves one. So does a LUN that guests
    may not use. A path that stays down for dev_loss_tmo leaves its map, so only other nodes show its lack.
    """
    luns = list(seen.luns())
    best_by_wwid = _most_working_paths(luns)

    last_path = []
    last_path_if_used = []
    reduced = []
    vanished = []
    single = []
    for node, lun, owners in luns:
        name = _lun_in_words(lun, owners)
        path_count = len(lun.paths)
        configured = max(lun.expected, *(storage.portals for storage in owners))
        best_node, most_paths = best_by_wwid[lun.wwid]
        if down := [str(path) for path in lun.paths if not path.works]:
            trouble = node, f"{name}: {', '.join(down)} is down"
            if len(lun.working) != 1:
                reduced.append(trouble)
            elif owners[0].may_be_on_san:  # it surely belongs to that storage
                last_path.append(trouble)
            else:
                last_path_if_used.append(trouble)
        elif path_count < configured:
            vanished.append((node, f"{name} has {path_count} of {configured} configured paths"))
        elif path_count == 1:
            single.append((node, f"{name} has only {lun.paths[0]}"))
        elif lun.wwid and path_count < most_paths:
            vanished.append((node, f"{name} has {path_count} paths, and {most_paths} on {best_node}"))

    findings = by_subject(paths_work.code, last_path)
    findings += [finding.at("warning") for finding in by_subject(paths_work.code, last_path_if_used)]
    findings += by_subject(FEWER, reduced) + by_subject(VANISHED, vanished) + by_subject(SINGLE, single)
    fewest = min((len(lun.working) for _, lun, _ in luns), default=0)
    return unless(findings, yes(f"{seen.names}: at least {fewest} working paths to each LUN"))


def _most_working_paths(luns: list[tuple[str, Lun, list[Defined]]]) -> dict[str, tuple[str, int]]:
    """Return for each WWID the node with the most working paths to it, and their number. In a tie, the last wins."""
    best: dict[str, tuple[str, int]] = {}
    for node, lun, _ in luns:
        _, most = best.get(lun.wwid, ("", 0))
        if len(lun.working) >= most:
            best[lun.wwid] = node, len(lun.working)
    return best


@check(
    "lvm-on-multipath",
    "LVM uses the multipath devices",
    "Add the LUN to multipath with `multipath -a WWID`, run `update-initramfs -u`, reboot the node, and check that "
    "`lsblk` shows the volumes below the multipath device",
    short="LVM on multipath",
    headline="LVM on {subject} uses one path of a LUN directly, so the other paths can't take over",
    about="storage paths",
    again=120.0,
)
@_of_sans
def lvm_on_multipath(observer: Observer, seen: _Seen) -> Answer:
    """A LUN with several paths and no multipath device fails if LVM surely uses it, and otherwise warns."""
    used_by_lvm = []
    unmapped = []
    for node, lun, owners in seen.luns():
        if lun.device or len(lun.paths) < 2:  # ``device`` is its multipath device
            continue
        physical_volumes = [volume.name for volume in seen.sans[node].volumes if volume.lun == lun and volume.group]
        if physical_volumes and owners[0].may_be_on_san:
            used_by_lvm.append((node, f"{_lun_in_words(lun, owners)} is used as {physical_volumes[0]}"))
        else:
            unmapped.append((node, _lun_in_words(lun, owners)))
    findings = by_subject(lvm_on_multipath.code, used_by_lvm) + by_subject(UNMAPPED, unmapped)
    return unless(findings, yes(f"{seen.names}: no LUN with several paths is used without multipath"))


@check(
    "multipath-queueing",
    "Multipath queues requests during a controller failover",
    "Set `no_path_retry` in /etc/multipath.conf to `queue` or the vendor's value, and run `multipathd reconfigure`. "
    "For managed multipath set the LUN's `no-path-retry`, for NVMe the storage's `fast-io-fail-tmo`",
    short="Multipath queueing",
    headline="guests on {subject} get disk errors if all paths are down during a controller failover",
    level="warning",
    about="storage paths",
)
@_of_sans
def queueing(observer: Observer, seen: _Seen) -> Answer:
    """Each multipath device queues for as long as a failover takes, by ``storages.NAME.failover.outage``."""
    failovers = observer.site.failovers
    too_short = []
    settings = set()
    for node, lun, owners in seen.luns():
        if not lun.device:
            continue
        settings.add(lun.queues_by)
        outages = [failovers[storage.name].outage for storage in owners if storage.name in failovers]
        outage = max(outages, default=OUTAGE)
        if lun.working and lun.outlasts < outage:  # it has a working path, but would fail requests too early
            too_short.append(
                (node, f"{_lun_in_words(lun, owners)} {_queues(lun)}, and a failover may take {outage:g} s")
            )
    good = "; ".join(sorted(settings)) or "no LUN has a multipath device"
    return unless(by_subject(queueing.code, too_short), yes(good))


def _queues(lun: Lun) -> str:
    """Return in words for how long the LUN queues requests, and by which setting."""
    if not lun.queues:
        return f"doesn't queue ({lun.queues_by})"
    late = f", but its paths may return {lun.late:g} s late" if lun.late else ""
    return f"queues for {lun.queues:g} s{late} ({lun.queues_by})"


@check(
    "storage-paths-apart",
    "The paths to a LUN use different NICs",
    "Give each portal a NIC and a subnet of its own, or use a second HBA port",
    short="SAN NICs",
    headline="all paths of {subject} to a LUN use one NIC or HBA port",
    level="warning",
    about="storage paths",
)
@_of_sans
def paths_apart(observer: Observer, seen: _Seen) -> Answer:
    """Warn of a LUN whose paths all use the same NIC or HBA port. A path whose NIC isn't shown may use any."""
    over_one = []
    seen_ports = set[str]()
    for node, lun, owners in seen.luns():
        if len(lun.paths) < 2:
            continue
        ports_by_path = _ports_of_paths(observer, node, lun)
        ports = frozenset[str]().union(*ports_by_path)
        seen_ports |= ports
        if all(ports_by_path) and len(ports) == 1:
            over_one.append((node, f"{_lun_in_words(lun, owners)} is reached over {min(ports)} alone"))
    good = f"NICs and ports seen: {', '.join(sorted(seen_ports)) or 'none'}"
    return unless(by_subject(paths_apart.code, over_one), yes(good))


def _ports_of_paths(observer: Observer, node: str, lun: Lun) -> list[frozenset[str]]:
    """Return the NICs or the HBA port of each path; none where they aren't shown, as with Open vSwitch.

    A bond counts with all its members.
    """
    is_over_network = lun.subsystem or any(path.session for path in lun.paths)
    if not is_over_network:
        return [frozenset({path.hba}) if path.hba else frozenset() for path in lun.paths]
    wiring = underlying_nics.wiring(observer.site.nodes[node])
    links = [wiring.addresses.get(path.source, path.source) for path in lun.paths]
    return [wiring.cards(link) if link in wiring.links else frozenset() for link in links]
