"""The paths from each node to a SAN, and what multipath makes of them.

All paths are in one group. A request on a silent path hangs until iscsid's ping has timed out and recovery_tmo is over
(iscsid.conf; multipath.conf(5), fast_io_fail_tmo). Without a path, requests wait for no_path_retry checks.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from pytest_pveha.sim.spec import StorageSpec
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.model import Node

PORT = 3260
POLLING = 5
RECOVERY = 5
_PING = (5.0, 10.0)
"""Seconds until a silent portal is noticed: noop_out_interval and noop_out_timeout are 5 s each."""
_BACK = (11.0, 39.0)
"""Seconds until iscsid has logged in again, and the checker has seen that (seen with multipath-tools 0.11)."""


def network(number: int) -> str:
    """Return the first three parts of the addresses on that path's network."""
    return f"10.99.{70 + number}"


def disk_name(number: int) -> str:
    """Return the disk of a node's path with that number. The first is sdb."""
    high, low = divmod(number, 26)
    return f"sd{chr(96 + high) if high else ''}{chr(97 + low)}"


@dataclass(slots=True)
class SanPath:
    number: int
    silent_since: int | None = None
    failed: bool = False
    by_hand: bool = False
    """Whether ``multipathd fail path`` has failed it."""

    @property
    def portal(self) -> str:
        return f"{network(self.number)}.8"


class San:
    """One LUN of an array with two controllers. The first one has the paths with even numbers.

    Args:
        changed: is called after each change that time brings.
        gives_up: fails the requests that wait on a node.
        first_disk: the number of its first path among those of a node.
    """

    def __init__(
        self,
        world: Cluster,
        spec: StorageSpec,
        changed: Callable[[], None],
        gives_up: Callable[[Node], None],
        first_disk: int,
    ) -> None:
        self._world = world
        self._spec = spec
        self._changed = changed
        self._gives_up = gives_up
        self._first_disk = first_disk
        self._rng = world.rng(f"san {spec.name}")
        self._paths: dict[str, list[SanPath]] = {}
        self._pathless: dict[str, int] = {}
        self.failed_over = False
        world.points.on("node_booted", self._scan)

    def paths(self, node: Node) -> list[SanPath]:
        return self._paths.setdefault(node.name, [SanPath(number) for number in range(self._spec.paths)])

    def works(self, node: Node, path: SanPath) -> bool:
        """Return whether multipath uses the path."""
        return self._world.points.ask("san_path_works", not (path.failed or path.by_hand), node, path)

    def stands_by(self, path: SanPath) -> bool:
        """Return whether the path leads to the controller that waits for a failover."""
        return self._spec.standby and path.number % 2 != self.failed_over

    def _scan(self, node: Node) -> None:
        """Look for partitions on each path, as a booting kernel does (Linux 6.12: block/blk-mq.c, fs/buffer.c)."""
        for number in range(self._spec.paths):
            if self.stands_by(SanPath(number)):
                disk = disk_name(self._first_disk + number)
                self._world.log(node, "kernel", f"I/O error, dev {disk}, sector 0 op 0x0:(READ) flags 0x0 phys_seg 1")
                self._world.log(node, "kernel", f"Buffer I/O error on dev {disk}, logical block 0, async page read")

    def retries(self, node: Node) -> int | None:
        """Return no_path_retry; None for ``queue``."""
        return self._world.points.ask("no_path_retry", self._spec.no_path_retry, node)

    def flows(self, node: Node) -> bool:
        """Return whether the node's requests are answered now."""
        used = [path for path in self.paths(node) if self.works(node, path)]
        return bool(used) and all(path.silent_since is None for path in used)

    def answers(self, node: Node, path: SanPath) -> bool:
        """Return whether the array's port responds to the node, if the array runs."""
        if self.failed_over and path.number % 2 == 0:
            return False
        return self._spec.fibre or self._world.network.reaches(node, path.portal, port=PORT)

    def follow(self, node: Node, *, array_runs: bool) -> None:
        """Find the node's lost and restored paths."""
        world = self._world
        if not node.running:
            self._paths.pop(node.name, None)
            self._pathless.pop(node.name, None)
            return
        for path in self.paths(node):
            answers = array_runs and self.answers(node, path)
            if not answers and path.silent_since is None:
                path.silent_since = world.timeline.now
                seconds = RECOVERY + (0.0 if self._spec.fibre else self._rng.uniform(*_PING))
                world.on(node, seconds, partial(self._fail, node, path, path.silent_since), "a path fails")
            elif answers and path.silent_since is not None:
                path.silent_since = None
                world.on(node, self._rng.uniform(*_BACK), partial(self._reinstate, node, path), "a path is back")
        if any(self.works(node, path) for path in self.paths(node)):
            self._pathless.pop(node.name, None)
        elif node.name not in self._pathless:
            since = self._pathless[node.name] = world.timeline.now
            if (retries := self.retries(node)) is not None:
                world.on(node, retries * POLLING, partial(self._stop_queueing, node, since), "multipath gives up")

    def _fail(self, node: Node, path: SanPath, since: int) -> None:
        if path.silent_since == since:
            path.failed = True
            if node.running:  # the request that waited on this path; multipath repeats it on another one
                disk = disk_name(self._first_disk + path.number)
                self._world.log(node, "kernel", f"I/O error, dev {disk}, sector 2048 op 0x1:(WRITE)")
            self._world.points.tell("san_path_failed", node, path)
            self._changed()

    def _reinstate(self, node: Node, path: SanPath) -> None:
        if path.silent_since is None and self._world.points.ask("san_path_returns", True, node, path):
            path.failed = False
            self._changed()

    def _stop_queueing(self, node: Node, since: int) -> None:
        if self._pathless.get(node.name) == since:
            self._gives_up(node)
