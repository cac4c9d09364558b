"""The cluster's lease: a directory in the cluster file system that tells every controller which run uses the site.

If two nodes call ``mkdir`` for the same directory under /etc/pve at once, exactly one succeeds (seen on PVE 9.1.9). No
node can write there without quorum, so renewals may fail until the lease expires.
"""

import contextlib
import json
from dataclasses import asdict, dataclass

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import ProtocolError, SiteBusy, SiteError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.node import Node

FOLDER = "/etc/pve/priv/pveha-lease"
ON_ONE_NODE = "/var/lib/corosync/pveha-lease"
"""The lease of a site without cluster file system: on the first node of the inventory, which every controller asks."""

RUNS_FOR = 1800
"""Seconds from the last renewal to the end of a lease."""

MOST_PID = 1 << 22
"""The largest possible process id (proc(5), pid_max)."""

ACT = 15.0
"""Seconds allowed for one command. Without quorum a write hangs for ten."""

HALF_MADE = 5.0
"""Seconds after which a lease without a name is no longer considered to be in the making."""


@dataclass(frozen=True, slots=True)
class LeaseHolder:
    """The run that holds the lease, and its end in epoch seconds by the nodes' clock."""

    run: str
    host: str
    pid: int
    until: int

    def __str__(self) -> str:
        if self == UNKNOWN:
            return "a run that did not get to write down who it is"
        return f"run {self.run} of process {self.pid} on {self.host}"


UNKNOWN = LeaseHolder("unknown", "unknown", 0, 0)
"""A run that ended, or lost its connection, between creating the directory and writing its name."""


class ClusterLease:
    """A run's lease of the cluster. Uses the first node that answers."""

    def __init__(self, nodes: Nodes, clock: Clock, run: str, host: str, pid: int, folder: str = FOLDER) -> None:
        self._nodes = nodes
        self._clock = clock
        self._run = run
        self._host = host
        self._pid = pid
        self._folder = folder
        self._may_be_ours = False
        """Whether the directory may be ours although its creation wasn't confirmed."""

    def take(self) -> None:
        """Take the lease. Removes a lease that couldn't be completed.

        Raises:
            SiteBusy: another run holds it; the message says which, and what to type if that run is dead.
            SiteError: no node answered.
        """
        try:
            self._take()
        except BaseException:
            with contextlib.suppress(SiteError), self._clock.shielded():
                self.give_back()
            raise
        self._may_be_ours = False  # the lease has our name now, so a nameless one would be another run's

    def _take(self) -> None:
        """Try the nodes in turn until one has created the lease."""
        trouble: SiteError | None = None
        for node in self._nodes:
            try:
                self._take_on(node)
                return
            except SiteError as error:
                trouble = error
        raise SiteError(
            f"no node could take the cluster's lock for us, so we can't tell whether another run is using "
            f"this cluster: {trouble}"
        ) from trouble

    def _take_on(self, node: Node) -> None:
        """Create the lease's directory and its file ``holder`` on that node. Raises SiteBusy if another run holds it.

        The holder is ``UNKNOWN`` if the directory lacks that file. If our own earlier attempt was cut short, and so may
        have left it like that (``_may_be_ours``), we replace it. We also try again if the lease has just vanished.
        """
        text = self._holder_json(node)
        try:
            node.disk.found(self._folder, "holder", text, self._clock.deadline(ACT))  # mkdir, then the file
        except SiteError as error:
            if not (isinstance(error, ProtocolError) and "File exists" in str(error)):
                self._may_be_ours = True  # the command may have run before it failed
                raise
            holder = _read(node, self._clock, self._folder)
            if holder == UNKNOWN and self._may_be_ours:
                self._clock.sleep(HALF_MADE)  # another run may be about to write its name
                holder = _read(node, self._clock, self._folder)
            if holder is not None and holder.run == self._run:  # our attempt on an earlier node did succeed
                return
            is_our_half_made_lease = holder == UNKNOWN and self._may_be_ours
            if holder is not None and not is_our_half_made_lease:
                raise SiteBusy(
                    f"this cluster is held by {holder}{self._time_left(holder, node)}: wait until that run has ended, "
                    f"or end it with `pveha stop`; if it is dead, `pveha heal`, or as a last resort `pveha lease "
                    f"INVENTORY --break`"
                ) from None
            node.disk.discard(self._folder, self._clock.deadline(ACT))
            node.disk.found(self._folder, "holder", text, self._clock.deadline(ACT))

    def _time_left(self, holder: LeaseHolder, node: Node) -> str:
        left = holder.until - _now(node, self._clock)
        return f", for {left} s more" if left > 0 else f", and ran out {-left} s ago" if holder.until else ""

    def renew(self, without: frozenset[str] = frozenset(), *, only_look: bool = False) -> None:
        """Renew the lease for its full length, on the first node that answers.

        Args:
            without: nodes not to ask, because they may be down or without quorum.
            only_look: don't renew it, but make sure that it is still ours.

        Raises:
            SiteBusy: another run has the lease now, or none has.
            SiteError: the renewal failed for now; try again until the lease expires.
        """
        trouble: SiteError | None = None
        for node in self._nodes:
            if node.name in without:
                continue
            try:
                holder = _read(node, self._clock, self._folder)
                if holder is not None and holder.run == self._run:
                    if not only_look:
                        self._write(node)
                    return
            except SiteError as error:
                trouble = error
                continue
            raise SiteBusy(f"this cluster is no longer ours: its lock is held by {holder or 'no run'}")
        raise trouble or SiteError("no node responds")

    def give_back(self) -> None:
        """Remove the lease if it is ours, or has no holder after our own unconfirmed attempt to take it."""
        trouble: SiteError | None = None
        for node in self._nodes:
            try:
                holder = _read(node, self._clock, self._folder)
                if holder is not None and (holder.run == self._run or (self._may_be_ours and holder == UNKNOWN)):
                    node.disk.discard(self._folder, self._clock.deadline(ACT))
            except SiteError as error:
                trouble = error
                continue
            return
        if trouble is not None:
            raise trouble

    def _write(self, node: Node) -> None:
        node.disk.overwrite(f"{self._folder}/holder", self._holder_json(node), self._clock.deadline(ACT))

    def _holder_json(self, node: Node) -> str:
        until = _now(node, self._clock) + RUNS_FOR
        return json.dumps(asdict(LeaseHolder(self._run, self._host, self._pid, until))) + "\n"


def lease_holder(nodes: Nodes, clock: Clock, folder: str = FOLDER) -> LeaseHolder | None:
    """Return the holder of the lease according to the first node that answers; None if the cluster is free."""
    trouble: SiteError | None = None
    for node in nodes:
        try:
            return _read(node, clock, folder)
        except SiteError as error:
            trouble = error
    raise trouble or SiteError("the cluster has no nodes")


def seconds_left(holder: LeaseHolder, nodes: Nodes, clock: Clock) -> int:
    """Return the seconds left by the clock of the first node that answers; negative if the lease has expired."""
    trouble: SiteError | None = None
    for node in nodes:
        try:
            return holder.until - _now(node, clock)
        except SiteError as error:
            trouble = error
    raise trouble or SiteError("the cluster has no nodes")


def break_lease(nodes: Nodes, clock: Clock, folder: str = FOLDER) -> None:
    """Remove the lease, whoever holds it."""
    trouble: SiteError | None = None
    for node in nodes:
        try:
            node.disk.discard(folder, clock.deadline(ACT))
        except SiteError as error:
            trouble = error
            continue
        return
    raise trouble or SiteError("the cluster has no nodes")


def _now(node: Node, clock: Clock) -> int:
    """Return that node's time in epoch seconds.

    All controllers use the same node's clock, so their own clocks may be wrong.
    """
    return int(clock.now().utc / SECOND + node.clock_offset(clock.deadline(ACT)).offset)


def _read(node: Node, clock: Clock, folder: str) -> LeaseHolder | None:
    """Return the lease's holder; None if there is no lease, and ``UNKNOWN`` if its file is missing or invalid."""
    names = node.disk.names(folder, clock.deadline(ACT))
    parent, _, folder_name = folder.rpartition("/")
    # an empty folder and a missing one both list no names
    if not names and folder_name not in node.disk.names(parent, clock.deadline(ACT)):
        return None
    if "holder" not in names:
        return UNKNOWN
    path = f"{folder}/holder"
    text = node.disk.read(path, clock.deadline(ACT))
    try:
        body = an_object(json.loads(text), path)
        pid = body.count("pid")
        return (
            LeaseHolder(body.word("run"), body.word("host"), pid, body.count("until")) if pid <= MOST_PID else UNKNOWN
        )
    except ValueError, RecursionError, ProtocolError:
        return UNKNOWN
