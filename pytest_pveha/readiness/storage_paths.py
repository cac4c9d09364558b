"""Checks of storages on a SAN: every node has the same LUNs, over several paths, and waits for a failover.

Only what is seen to be broken fails a site. A single path, short queueing or one NIC may be the design, and warn.
Shared LVM on DRBD is none of their business. A storage whose paths can't be read warns and never passes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import wraps

from pytest_pveha.handles.network import ring_cards
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import multipath
from pytest_pveha.handles.storage.multipath import Lun, San
from pytest_pveha.handles.storage.storage_server import luns_of
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, LVM, Defined
from pytest_pveha.inventory.storage import OUTAGE
from pytest_pveha.observe.answer import Answer, not_there, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Ask, by_subject, check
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


@dataclass(frozen=True, slots=True)
class _Seen:
    """The storages that may be on a SAN, and what each node has of it."""

    candidates: list[Defined]
    sans: dict[str, San]

    @property
    def storages(self) -> list[Defined]:
        """Those whose LUNs are known."""
        known = (storage for storage in self.candidates if storage.may_be_on_san)
        return [storage for storage in known if any(luns_of(storage, san) for san in self.sans.values())]

    def luns(self) -> Iterator[tuple[str, Lun, list[Defined]]]:
        """Yield each LUN of each node once, with the storages that it belongs to.

        Plug-ins, folders and pools don't name their LUNs, so any LUN that is left over may be theirs.
        """
        known, others = self.storages, [one for one in self.candidates if not (one.may_be_on_san or one.in_qemu)]
        for node, san in self.sans.items():
            for lun in san.luns:
                of = [storage for storage in known if storage.on(node) and lun in luns_of(storage, san)]
                if of := of or [storage for storage in others if storage.on(node)]:
                    yield node, lun, of

    def unread(self) -> Iterator[Finding]:
        """Yield a finding for each shared storage that is, at least in part, on something else than these LUNs."""
        having = {storage for _, _, of in self.luns() for storage in of}
        for storage in self.candidates:
            volumes = [one for san in self.sans.values() for one in san.volumes if one.group == storage.group]
            others = sorted({one.name for one in volumes if one.lun is None} - {"[unknown]"})
            if not storage.shared or storage.type in _FOLDERS or any(name.startswith("/dev/drbd") for name in others):
                continue
            if storage.type == LVM and others:
                yield UNREAD(storage.name, f"it is on {', '.join(others)}")
            elif storage not in having:
                yield UNREAD(storage.name, f"no node has a LUN of it (type {storage.type})")

    @property
    def names(self) -> str:
        return ", ".join(dict.fromkeys(storage.name for _, _, of in self.luns() for storage in of))


def candidates(site: Site) -> list[Defined]:
    """Return the storages that may be on a SAN, whatever their type."""
    return [
        storage
        for storage in site.storages.defined().values()
        if storage.may_be_on_san
        or (
            storage.content & HOLDS_GUESTS
            and not (storage.disabled or storage.type in _NO_LUNS)
            and (storage.shared or storage.name not in _INSTALLED)
        )
    ]


def _of_sans(ask: Callable[[Observer, _Seen], Answer]) -> Ask:
    """Make a check that asks the nodes only if a storage may be on a SAN."""

    @wraps(ask)
    def asking(observer: Observer) -> Answer:
        site = observer.site
        if not site.cluster.proxmox:
            return not_there()
        maybe = candidates(site)
        having = site.nodes.named(name for name in site.nodes.names if any(storage.on(name) for storage in maybe))
        lvm = any(storage.may_be_on_san for storage in maybe)
        seen = _Seen(maybe, having.each(lambda node: multipath.read(node, lvm=lvm, for_checks=True)))
        if seen.names:
            answer = ask(observer, seen)
        elif folders := ", ".join(storage.name for storage in maybe if storage.shared and storage.type in _FOLDERS):
            answer = Answer("not_there", f"no node has a LUN, so {folders} must be on something else")
        else:
            answer = yes("no storage is on iSCSI or Fibre Channel")
        return unless([*answer.findings, *seen.unread()], answer)

    return asking


def _of(lun: Lun, storages: list[Defined]) -> str:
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
    """A physical volume's UUID says whether it is the same data. Its WWID may differ if the SAN mirrors it."""
    lacking, differing = [], []
    bases = {storage.base for storage in seen.storages}
    for storage in seen.storages:
        sans = {node: san for node, san in seen.sans.items() if storage.on(node)}
        if storage.type == LVM:
            volumes = {node: [one for one in san.volumes if one.group == storage.group] for node, san in sans.items()}
            listed = [node for node in sans if all(one.uuid for one in volumes[node])]
            wanted = {one.uuid: f"{one.lun} on {node}" for node in listed for one in volumes[node] if one.lun}
            for node in listed:
                absent = wanted.keys() - {one.uuid for one in volumes[node] if one.name != "[unknown]"}
                lacking += [(node, f"{storage.name} has {wanted[uuid]}") for uuid in sorted(absent)]
            if any(node in sans for node, _ in lacking):
                continue
        elif storage.name in bases or not storage.content & HOLDS_GUESTS:
            continue
        wwids = {node: sorted(lun.wwid for lun in luns_of(storage, san)) for node, san in sans.items()}
        if len({tuple(found) for found in wwids.values() if all(found)}) > 1:
            differing += [(storage.name, f"{node} has {', '.join(found) or 'none'}") for node, found in wwids.items()]
    found = by_subject(luns_alike.code, lacking) + by_subject(DIFFERS, differing)
    if not seen.storages:
        return Answer("not_there", f"{seen.names} doesn't name its LUNs, and may map them only where a guest runs")
    good = yes(f"{', '.join(one.name for one in seen.storages)}: the same WWIDs on {len(seen.sans)} nodes")
    return unless(found, good)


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
    """A map without any working path only warns: a LUN that was removed from the SAN leaves one. So does a LUN that
    guests may not use. A path that stays down for dev_loss_tmo leaves its map, so only other nodes show its lack."""
    last, perhaps, fewer, single, vanished = (list[tuple[str, str]]() for _ in range(5))
    counts = []
    luns = sorted(seen.luns(), key=lambda one: len(one[1].working))
    most = {lun.wwid: (node, len(lun.working)) for node, lun, _ in luns}
    for node, lun, of in seen.luns():
        counts.append(len(lun.working))
        other, usual = most[lun.wwid]
        if down := ", ".join(str(path) for path in lun.paths if not path.works):
            troubles = fewer if len(lun.working) != 1 else last if of[0].may_be_on_san else perhaps
            troubles.append((node, f"{_of(lun, of)}: {down} is down"))
        elif len(lun.paths) < (expected := max(lun.expected, *(storage.portals for storage in of))):
            vanished.append((node, f"{_of(lun, of)} has {len(lun.paths)} of {expected} configured paths"))
        elif len(lun.paths) == 1:
            single.append((node, f"{_of(lun, of)} has only {lun.paths[0]}"))
        elif lun.wwid and len(lun.paths) < usual:
            vanished.append((node, f"{_of(lun, of)} has {len(lun.paths)} paths, and {usual} on {other}"))
    found = by_subject(paths_work.code, last) + [one.at("warning") for one in by_subject(paths_work.code, perhaps)]
    found += by_subject(FEWER, fewer) + by_subject(VANISHED, vanished) + by_subject(SINGLE, single)
    return unless(found, yes(f"{seen.names}: at least {min(counts, default=0)} working paths to each LUN"))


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
    direct, unmapped = [], []
    for node, lun, of in seen.luns():
        if not lun.device and len(lun.paths) > 1:
            names = [one.name for one in seen.sans[node].volumes if one.lun == lun and one.group]
            if names and of[0].may_be_on_san:
                direct.append((node, f"{_of(lun, of)} is used as {names[0]}"))
            else:
                unmapped.append((node, _of(lun, of)))
    found = by_subject(lvm_on_multipath.code, direct) + by_subject(UNMAPPED, unmapped)
    return unless(found, yes(f"{seen.names}: no LUN with several paths is used without multipath"))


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
    """``storages.NAME.failover.outage`` says how long a failover takes."""
    short, failovers = [], observer.site.failovers
    for node, lun, of in seen.luns():
        outage = max((failovers[one.name].outage for one in of if one.name in failovers), default=OUTAGE)
        if lun.device and lun.working and lun.outlasts < outage:
            late = f", but its paths may return {lun.late:g} s late" * bool(lun.late)
            how = f"queues for {lun.queues:g} s{late}" if lun.queues else "doesn't queue"
            short.append((node, f"{_of(lun, of)} {how} ({lun.queues_by}), and a failover may take {outage:g} s"))
    settings = sorted({lun.queues_by for _, lun, _ in seen.luns() if lun.device})
    return unless(by_subject(queueing.code, short), yes("; ".join(settings) or "no LUN has a multipath device"))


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
    """A bond counts with all its members. A path whose NIC isn't shown, as with Open vSwitch, may use any."""
    alone, used = [], set[str]()
    for node, lun, of in seen.luns():
        if len(lun.paths) < 2:
            continue
        cards = [frozenset(filter(None, [path.hba])) for path in lun.paths]
        if lun.subsystem or any(path.session for path in lun.paths):
            wiring = ring_cards.wiring(observer.site.nodes[node])
            links = [wiring.addresses.get(path.source, path.source) for path in lun.paths]
            cards = [wiring.cards(link) if link in wiring.links else frozenset() for link in links]
        every = frozenset[str]().union(*cards)
        used |= every
        if all(cards) and len(every) == 1:
            alone.append((node, f"{_of(lun, of)} is reached over {min(every)} alone"))
    return unless(by_subject(paths_apart.code, alone), yes(f"NICs and ports seen: {', '.join(sorted(used)) or 'none'}"))
