"""A bounded load on a scratch RBD image, which shows how fast Ceph writes before and during a rebuild."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import NoEffect, SiteError
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.safety.dead_man import ACT, kept_of
from pytest_pveha.faults.verbs import Faults, FaultScenario, verb
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.ceph.maps import Pool
from pytest_pveha.handles.ceph.scratch_image import ScratchImage, check_tools
from pytest_pveha.handles.shell import ignoring_errors, quote
from pytest_pveha.inventory import Inventory, parse_duration
from pytest_pveha.inventory.storage import Ceph
from pytest_pveha.logbook.kinds import LoadLine
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, without
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.load_writes import LoadWrites
from pytest_pveha.terms.refusals import LEFT_OVER, refusal

LEASE = 900.0
"""Seconds for which the load goes on if we don't read its log. The interlock may wait ten minutes for a backup."""

ENDS = 10
"""Seconds that the writer gets to end and to remove its image, before ``rbd rm`` does that."""

WATCHED = 45
"""Seconds after which an image can be removed whose writer was killed. Ceph keeps its watch for 30 s
(osd_client_watch_timeout)."""

REMOVAL = 300
"""Seconds that ``rbd rm`` may take."""

WARM_UP = 120.0
"""Seconds that the writer may take to create the image's objects."""


@dataclass(frozen=True, slots=True)
class CephLoad(Fault):
    """Write to a scratch RBD image from one node, at a limited rate.

    Blast radius: guests share the disks with these writes. Undo: end the writer, and remove the image.
    """

    kind = "ceph-load"
    family = "load"
    danger = Danger.FILES
    prerequisites = Prerequisites()
    undo = "on the load's node: rm /var/lib/pveha/*/ceph-load-*.lease; if the image stays: rbd rm POOL/IMAGE"
    takes = 60.0
    is_background = True
    spares_guests = True

    image: str
    """The image's name, which is the fault's tag."""
    node: str
    pool: str
    size: int
    block: int
    rate: int
    depth: int
    seconds: float
    """After this time the writer ends by itself."""
    lease: float = LEASE

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False)

    @property
    def scratch(self) -> ScratchImage:
        """The image with its writer."""
        return ScratchImage(self.pool, self.image, kept_of(self.image))

    def preflight(self, observer: Observer) -> None:
        if self._exists(observer):
            raise refusal(LEFT_OVER, f"pool {self.pool} has an image {self.image} already, and we didn't create it")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let the node end the writer and remove the image, also after a reboot."""
        script = (
            quote("rm", "-f", self.scratch.lease),  # the writer ends when this file is gone
            quote("sleep", str(WATCHED)),  # until then, Ceph may count the writer as the image's user
            ignoring_errors(quote("timeout", str(REMOVAL), "rbd", *self.scratch.removal)),
        )
        return DeadMan.on_every(Undo(self.node, script, outlives_reboot=True))

    def inject(self, observer: Observer) -> None:
        load = {name: getattr(self, name) for name in ("size", "block", "rate", "depth", "seconds", "lease")}
        self.scratch.start(observer.site.nodes[self.node], observer.site.clock.deadline(ACT), **load)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether another node sees the image."""
        return yes(self._exists_text) if self._exists(observer) else no(self._gone_text)

    def heal(self, observer: Observer) -> None:
        """End the writer by deleting its lease file. If it doesn't remove its image in time, try ``rbd rm``."""
        clock = observer.site.clock
        with suppress(SiteError):  # the writer of a dead node has ended, too
            observer.site.nodes[self.node].disk.discard(self.scratch.lease, clock.deadline(READ))
        writer_ends = clock.deadline(ENDS)
        watch_expires = clock.deadline(WATCHED)
        while self._exists(observer):
            if writer_ends.expired():
                try:
                    ask_any_node(
                        observer, lambda node: self.scratch.remove(node, clock.deadline(REMOVAL)), (self.node,)
                    )
                    return
                except SiteError:
                    if watch_expires.expired():  # until then, Ceph may count a killed writer as the image's user
                        raise
            observer.look()  # keeps watching the site
            clock.sleep(5 if writer_ends.expired() else 1)

    def healed(self, observer: Observer) -> Answer:
        observer.look()  # keeps watching the site
        return no(self._exists_text) if self._exists(observer) else yes(self._gone_text)

    def _exists(self, observer: Observer) -> bool:
        scratch = self.scratch
        clock = observer.site.clock
        return ask_any_node(observer, lambda node: scratch.exists(node, clock.deadline(ASK)), (self.node,))

    @property
    def _exists_text(self) -> str:
        return f"pool {self.pool} has the image {self.image}"

    @property
    def _gone_text(self) -> str:
        return f"pool {self.pool} has no image {self.image}"


@dataclass(frozen=True, slots=True)
class LoadTerms:
    """What the inventory says about the load."""

    ceph: Ceph
    granted: bool
    """Whether the consent grants it."""

    @classmethod
    def of(cls, inventory: Inventory | None) -> LoadTerms:
        """Return the inventory's terms. A simulated site needs no consent, but keeps to one that it has."""
        if inventory is None:
            return cls(Ceph(), granted=False)
        consent = inventory.consent
        granted = inventory.simulator is not None if consent is None else CephLoad.family in consent.faults
        return cls(inventory.ceph or Ceph(), granted)


class NoLoad(Exception):
    """Says why the test runs without the load, and how to get it."""


@verb
@contextmanager
def ceph_load(faults: Faults, osd: OsdDaemon, terms: LoadTerms, *, at_most: str = "120 min") -> Iterator[None]:
    """Write to a scratch image from that OSD's node, and first measure for ``ceph.load.before``.

    If the load isn't allowed or possible, the block runs without it, and the journal says why.
    """
    run = faults.run
    with ExitStack() as loaded:
        try:
            _begin(run, osd, terms, parse_duration(at_most), loaded)
        except NoLoad as why:
            LoadLine(why_not=str(why)).write_to(run.observer.write)
            run.observer.tell("", f"no load on Ceph: {why}")
        yield


def _begin(run: FaultScenario, osd: OsdDaemon, terms: LoadTerms, at_most: float, cleanup: ExitStack) -> None:
    """Start the load, and return once it has been measured for ``load.before`` seconds. Raises NoLoad.

    Closing ``cleanup`` ends the load.
    """
    observer = run.observer
    load = terms.ceph.load
    if not load.enabled:
        raise NoLoad("the load is switched off; set `ceph.load.enabled: true`")
    if not terms.granted:
        raise NoLoad("the consent doesn't grant a load on a scratch image; add `load` to `consent.faults`")
    pool = pool_for(ceph_map.read(observer), osd.id, terms.ceph)
    try:
        check_tools(run.site.nodes[osd.node], pool, run.site.clock.deadline(ASK))
    except SiteError as error:
        raise NoLoad(f"{error}; check that python3-rbd is installed there, and that “rbd ls {pool}” works") from error
    made: list[CephLoad] = []

    def make(tag: str) -> CephLoad:
        made.append(CephLoad(tag, osd.node, pool, load.size, load.block_size, load.rate, load.depth, at_most))
        return made[-1]

    try:
        cleanup.enter_context(run.break_with(make, CephLoad.kind, (osd.node,), at_most, dies=False))
    except (SiteError, NoEffect) as error:
        if getattr(error, "__notes__", None):  # the session adds a note to the error if the heal has failed, too
            raise
        raise NoLoad(f"the load didn't start: {error}") from error
    LoadLine(osd.node, pool, load.size, load.block_size, load.rate, load.depth).write_to(observer.write)
    writes = cleanup.enter_context(LoadWrites(observer, run.site.nodes[osd.node], made[-1].scratch))
    _measure_for(run, writes, load.before)
    if writes.error or not writes.seconds:
        cleanup.close()
        why = writes.error or f"no write returned in {WARM_UP:g} s; choose a smaller `ceph.load.size`"
        raise NoLoad(f"the load failed: {why}")


def _measure_for(run: FaultScenario, writes: LoadWrites, seconds: float) -> None:
    """Record the load's writes until they cover these seconds, the load fails, or its warm-up takes too long."""
    deadline = run.site.clock.deadline(seconds + WARM_UP)
    # ``read`` records the new writes, and returns the seconds that are measured so far
    while writes.read() < seconds - 1 and not (writes.error or deadline.expired()):
        run.hold("5 s")


def pool_for(maps: CephMap, osd: int, ceph: Ceph) -> str:
    """Return the pool for the load: the inventory's, or else the largest RBD pool with data on that OSD.

    Raises:
        NoLoad: nothing would be rebuilt, there is no such pool, or it has too little room.
    """
    after_loss = without(maps, {osd})
    load = ceph.load
    if not (after_loss.clean_again and after_loss.rebuild_bytes):
        raise NoLoad(f"Ceph has nothing that it could rebuild elsewhere: {after_loss.in_words}")
    wanted = (load.pool,) if load.pool else ceph.pools
    pools_on_osd = {pg.pool for pg in maps.pgs if osd in pg.acting}
    pools = [
        pool
        for pool in maps.osd_map.pools.values()
        if pool.id in pools_on_osd and pool.for_rbd and not pool.erasure and (not wanted or pool.name in wanted)
    ]
    if not pools:
        named = f" named {' or '.join(wanted)}" if wanted else ""
        raise NoLoad(f"no replicated RBD pool{named} has data on osd.{osd}; name one in `ceph.load.pool`")
    pool = max(pools, key=lambda pool: maps.stored[pool.id])
    _check_room(maps, pool, after_loss.fullest, load.size)
    return pool.name


def _check_room(maps: CephMap, pool: Pool, fullest_after_rebuild: float, size: int) -> None:
    """Raise NoLoad if the image could bring an OSD or the pool's quota to Ceph's nearfull ratio.

    Args:
        fullest_after_rebuild: the used share of the fullest OSD then. The image may lie on it completely.
    """
    osds = [osd for osd in maps.rooms.values() if osd.total]
    limit = maps.osd_map.nearfull
    fullest_without_image = max(fullest_after_rebuild, *(osd.used / osd.total for osd in osds))
    share_of_smallest_osd = size / min(osd.total for osd in osds)
    fullest = fullest_without_image + share_of_smallest_osd
    remedy = "free some space, or choose a smaller `ceph.load.size`"
    if fullest >= limit:
        raise NoLoad(f"the image could fill an OSD to {fullest:.0%}, and Ceph is nearly full at {limit:.0%}; {remedy}")
    if pool.quota_bytes and maps.stored[pool.id] + size >= limit * pool.quota_bytes:
        raise NoLoad(f"the image could use up the quota of pool {pool.name}; {remedy}")
    if pool.quota_objects:
        raise NoLoad(f"pool {pool.name} has a quota on objects; name another one in `ceph.load.pool`")
