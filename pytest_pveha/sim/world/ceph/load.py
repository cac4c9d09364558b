"""RBD images, and the writer that a run leaves on a node to load one of them.

The writer's log has the form of the real program's (tests/daemons/recorded/ceph-load-16.2.15.json). Its write times are
typical for disks, not measured.
"""

from collections import Counter
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.ceph.core import CephCore
lazy from pytest_pveha.sim.world.ceph.io import Io

_WINDOW = 5
_USUAL = ((0.70, 0.009), (0.20, 0.012), (0.08, 0.016), (0.02, 0.024))
"""Shares of the writes, each with the seconds that they take in a quiet cluster."""


class Images:
    """The images that runs have created. The guests' disks aren't simulated as images."""

    def __init__(self, ceph: CephCore, io: Io) -> None:
        self._ceph = ceph
        self._io = io
        self._images: dict[tuple[str, str], ImageWriter] = {}
        self.writers: dict[tuple[str, str], ImageWriter] = {}
        """By their node and the path of their files."""

    def names(self, pool: str) -> list[str]:
        """Return the pool's images."""
        return sorted(name for at, name in self._images if at == pool)

    def load(self, node: Node, job: dict[str, Any]) -> None:
        """Create the job's image, and start its writer on the node."""
        writer = ImageWriter(self._ceph, self._io, self, node, job)
        self._images[job["pool"], job["image"]] = self.writers[node.name, job["kept"]] = writer
        self._ceph.world.truth("rbd_image", {"image": job["image"], "exists": True})

    def remove(self, pool: str, name: str) -> bool:
        """Remove the image; False if a client has it open."""
        if self._ceph.world.points.ask("image_watched", self._images[pool, name].runs):
            return False
        del self._images[pool, name]
        self._ceph.world.truth("rbd_image", {"image": name, "exists": False})
        return True


class ImageWriter:
    """Writes to an image until its lease is gone or old, or its time is over; then it removes the image."""

    def __init__(self, ceph: CephCore, io: Io, images: Images, node: Node, job: dict[str, Any]) -> None:
        self._world = ceph.world
        self._io = io
        self._images = images
        self._node = node
        self._job = job
        self._rng = ceph.world.rng("ceph load")
        self._life = node.life
        self._ended = False
        self._started = self._since = self.renewed = ceph.world.timeline.now
        self._took: Counter[int] = Counter()
        self._part = 0.5
        """The part of a write that is left over from rounding."""
        self._hanging = 0
        """For how many seconds its writes have been waiting."""
        self.log: list[dict[str, Any]] = []
        self._again()

    @property
    def runs(self) -> bool:
        """Whether its process is there."""
        return not self._ended and self._node.running and self._node.life == self._life

    def _again(self) -> None:
        self._world.on(self._node, 1.0, self._second, f"{self._node.name}: a second of load")

    def _second(self) -> None:
        job = self._job
        now = self._world.timeline.now
        leased = self._world.files[self._node.name].find(f"{job['kept']}.lease") is not None
        if not leased or now >= min(self.renewed + job["lease"] * SECOND, self._started + job["seconds"] * SECOND):
            self._ended = True
            self._images.remove(job["pool"], job["image"])
            return
        if job["pool"] in self._io.blocked:
            self._hanging += 1
        else:
            self._write()
        if now - self._since >= _WINDOW * SECOND:
            booted = self._node.booted_at or 0
            hung = job["depth"] if self._hanging else 0
            took = [list(pair) for pair in sorted(self._took.items())]
            self.log.append({"since": self._since - booted, "until": now - booted, "took": took, "hung": hung})
            self._since = now
            self._took = Counter()
        self._again()

    def _write(self) -> None:
        job = self._job
        dragged = self._io.dragged
        if self._hanging:
            self._took[self._hanging * 10_000] += job["depth"]
            self._hanging = 0
        noise = self._rng.choice((0.9, 1.0, 1.1))
        times = [(share, usual * noise + dragged) for share, usual in _USUAL]
        times = self._world.points.ask("load_write_times", times, dragged > 0)
        writes = min(job["rate"], job["depth"] / sum(share * seconds for share, seconds in times))
        for share, seconds in times:
            count, self._part = divmod(writes * share + self._part, 1)
            if count:
                self._took[int(seconds * 10_000)] += int(count)
