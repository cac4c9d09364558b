"""Checks of storages on a SAN: every node has the same LUNs, over several paths, and waits for a failover.

Only what is seen to be broken fails a site. A single path, short queueing or one NIC may be the design, and warn.
Shared LVM on anything else, such as DRBD, is none of their business.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import wraps

from pytest_pveha.handles import multipath, ring_cards
from pytest_pveha.handles.multipath import Lun, San
from pytest_pveha.handles.storage_server import luns_of
from pytest_pveha.handles.storages import HOLDS_GUESTS, LVM, Defined
from pytest_pveha.inventory.storage import OUTAGE
from pytest_pveha.observe.answer import Answer, not_there, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Ask, by_subject, check
from pytest_pveha.terms.finding import define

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


@dataclass(frozen=True, slots=True)
class _Seen:
    """The storages that are on a SAN, and what each node has of it."""

    storages: list[Defined]
    sans: dict[str, San]

    def luns(self) -> Iterator[tuple[str, Lun, list[Defined]]]:
        """Yield each LUN of each node once, with the storages that it belongs to."""
        for node, san in self.sans.items():
            for lun in san.luns:
                if of := [storage for storage in self.storages if storage.on(node) and lun in luns_of(storage, san)]:
                    yield node, lun, of

    @property
    def names(self) -> str:
        return ", ".join(storage.name for storage in self.storages)


def _of_sans(ask: Callable[[Observer, _Seen], Answer]) -> Ask:
    """Make a check that asks the nodes only if a storage may be on a SAN."""

    @wraps(ask)
    def asking(observer: Observer) -> Answer:
        site = observer.site
        if not site.cluster.proxmox:
            return not_there()
        maybe = [storage for storage in site.storages.defined().values() if storage.may_be_on_san]
        having = site.nodes.named(name for name in site.nodes.names if any(storage.on(name) for storage in maybe))
        sans = having.each(lambda node: multipath.read(node, lvm=True))
        found = [storage for storage in maybe if any(luns_of(storage, san) for san in sans.values())]
        return ask(observer, _Seen(found, sans)) if found else yes("no storage is on iSCSI or Fibre Channel")

    return asking


def _of(lun: Lun, storages: list[Defined]) -> str:
    return f"{lun} of {', '.join(storage.name for storage in storages)}"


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
    return unless(found, yes(f"{seen.names}: the same WWIDs on {len(seen.sans)} nodes"))


@check(
    "storage-paths",
    "Every node has two working paths to each LUN",
    "Look at `multipath -ll` and `iscsiadm -m session -P 1` on the node, and check the path's cable, switch and port",
    short="SAN paths",
    headline="{subject} has lost its redundant path to a LUN",
    code="storage-path-down",
    about="storage paths",
    again=120.0,
)
@_of_sans
def paths_work(observer: Observer, seen: _Seen) -> Answer:
    """A map without any working path only warns: a LUN that was removed from the SAN leaves one."""
    last, fewer, single = (list[tuple[str, str]]() for _ in range(3))
    counts = []
    for node, lun, of in seen.luns():
        counts.append(len(lun.working))
        if down := ", ".join(str(path) for path in lun.paths if not path.works):
            (last if len(lun.working) == 1 else fewer).append((node, f"{_of(lun, of)}: {down} is down"))
        elif len(lun.paths) == 1:
            single.append((node, f"{_of(lun, of)} has only {lun.paths[0]}"))
    found = by_subject(paths_work.code, last) + by_subject(FEWER, fewer) + by_subject(SINGLE, single)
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
            if names := [one.name for one in seen.sans[node].volumes if one.lun == lun and one.group]:
                direct.append((node, f"{_of(lun, of)} is used as {names[0]}"))
            else:
                unmapped.append((node, _of(lun, of)))
    found = by_subject(lvm_on_multipath.code, direct) + by_subject(UNMAPPED, unmapped)
    return unless(found, yes(f"{seen.names}: no LUN with several paths is used without multipath"))


@check(
    "multipath-queueing",
    "Multipath queues requests during a controller failover",
    "Set `no_path_retry` in /etc/multipath.conf to `queue` or the vendor's value, and run `multipathd reconfigure`",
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
            how = f"outlasts {lun.outlasts:g} s" if lun.queues else "doesn't queue"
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
        if any(path.session for path in lun.paths):
            wiring = ring_cards.wiring(observer.site.nodes[node])
            links = [wiring.addresses.get(path.source, path.source) for path in lun.paths]
            cards = [wiring.cards(link) if link in wiring.links else frozenset() for link in links]
        every = frozenset[str]().union(*cards)
        used |= every
        if all(cards) and len(every) == 1:
            alone.append((node, f"{_of(lun, of)} is reached over {min(every)} alone"))
    return unless(by_subject(paths_apart.code, alone), yes(f"NICs and ports seen: {', '.join(sorted(used)) or 'none'}"))
