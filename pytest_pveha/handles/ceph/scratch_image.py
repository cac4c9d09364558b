"""A scratch RBD image, and a small program on a node that writes to it and times each write.

The program uses python3-rbd, on which ceph-common depends. fio is rarely installed, and ``rbd bench`` prints no
percentiles. Its cache is off, so a write returns when all OSDs have committed it. Every five seconds it appends a line
of JSON to its log. It ends, and removes its image, when its lease file is gone or old, or when its time is over.

Proxmox VE takes only images named ``vm-N-…`` or ``base-N-…`` for volumes (pve-storage, RBDPlugin.pm, rbd_ls).
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError, UsageError
from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ending_by, quote

NAME: Final = re.compile(r"pveha-[0-9a-f]{8}-ceph-load-[0-9]+")
"""The names of our images. Each has the id of its run."""

_NO_SUCH: Final = 2
"""Exit status of ``rbd`` if the pool or the image doesn't exist (ENOENT; seen on 16.2.15)."""

PROGRAM: Final = r"""# pveha-ceph-load 1
import collections, json, os, random, sys, threading, time

verb, job = sys.argv[1], json.loads(sys.argv[2])
LEASE, LOG = job["kept"] + ".lease", job["kept"] + ".log"
SECOND, WINDOW, OBJECT = 10**9, 5, 4 << 20
now = time.monotonic_ns


def connect():
    import rados, rbd
    cluster = rados.Rados(conffile="", conf={"rbd_cache": "false", "client_mount_timeout": "10"})
    cluster.connect()
    return rbd, cluster.open_ioctx(job["pool"])


def log(**line):
    with open(LOG, "a") as file:
        file.write(json.dumps(line) + "\n")


def wanted():
    try:
        renewed = os.stat(LEASE).st_mtime_ns
    except OSError:
        return False
    if renewed != lease[0]:
        lease[:] = renewed, now()
    return now() < min(lease[1] + job["lease"] * SECOND, started + job["seconds"] * SECOND)


def write(image, number):
    global due
    data = os.urandom(job["block"])
    try:
        while not over.is_set():
            with lock:
                offset = fresh.pop() if fresh else None
                counts = offset is None
                if counts:
                    offset = random.randrange(job["size"] // job["block"]) * job["block"]
                    due = max(due + SECOND // job["rate"], now())
                pause = (due - now()) / SECOND
            if pause > 0 and over.wait(pause):
                return
            begun = pending[number] = now()
            image.write(data, offset)
            steps = (now() - begun) // 100000
            with lock:
                pending[number] = None
                if counts:
                    took[steps] += 1
    except Exception as error:
        log(error=str(error))
        over.set()


def load(image):
    writers = [threading.Thread(target=write, args=(image, number)) for number in range(job["depth"])]
    for writer in writers:
        writer.start()
    try:
        since = None
        while wanted() and not over.wait(0.25):
            with lock:
                until = now()
                if since is None and not fresh:
                    since = until
                    took.clear()
                if since is None or until - since < (WINDOW - 0.125) * SECOND:
                    continue
                done = sorted(took.items())
                took.clear()
                hung = sum(begun is not None and until - begun >= SECOND for begun in pending)
            log(since=since, until=until, took=done, hung=hung)
            since = until
    finally:
        over.set()
        for writer in writers:
            writer.join()


def serve(ready):
    rbd, pool = connect()
    if not wanted():
        raise OSError("its lease is gone")
    rbd.RBD().create(pool, job["image"], job["size"], old_format=False, features=rbd.RBD_FEATURE_LAYERING)
    try:
        with rbd.Image(pool, job["image"]) as image:
            os.write(ready, b"started")
            os.close(ready)
            load(image)
    finally:
        rbd.RBD().remove(pool, job["image"])


def start():
    answer, ready = os.pipe()
    if os.fork():
        os.close(ready)
        said = os.read(answer, 4096).decode(errors="replace")
        sys.exit(0 if said == "started" else said or "it ended without a word")
    os.setsid()
    for stream in range(3):
        os.dup2(os.open(os.devnull, os.O_RDWR), stream)
    try:
        serve(ready)
    except Exception as error:
        if over.is_set():
            os._exit(1)
        os.write(ready, str(error).encode())
    os._exit(0)


try:
    if verb == "check":
        connect()
    elif verb == "read":
        os.utime(LEASE)
        lines = open(LOG).read().split("\n")[:-1] if os.path.exists(LOG) else []
        print(json.dumps({"now": now(), "lines": [json.loads(line) for line in lines[job["skip"]:]]}))
    else:
        started = due = now()
        lease, lock, over = [None, started], threading.Lock(), threading.Event()
        took, pending = collections.Counter(), [None] * job["depth"]
        # the first write to an object creates it, which would make the time before the fault look slow
        fresh = list(range(0, job["size"] - job["block"] + 1, OBJECT))
        start()
except Exception as error:
    sys.exit(str(error))
"""


@dataclass(frozen=True, slots=True)
class Window:
    """The writes that returned between two moments of the node's monotonic clock (ns)."""

    since: int
    until: int
    took: tuple[tuple[int, int], ...]
    """Each duration in steps of 0.1 ms, with its number of writes."""
    hung: int
    """Writes that had been waiting for a second or longer at the end."""


@dataclass(frozen=True, slots=True)
class Logged:
    """A part of the program's log."""

    windows: tuple[Window, ...]
    errors: tuple[str, ...]
    ahead: int
    """Our monotonic clock minus the node's (ns). It may be too high by up to one round trip."""


class ScratchImage:
    """The image of that name, and its writer. The writer's files on a node are ``kept`` plus an ending."""

    def __init__(self, pool: str, name: str, kept: str) -> None:
        if not NAME.fullmatch(name):
            raise UsageError(f"{name[:60]!r} is not the name of a scratch image, so it is left alone")
        self.pool = pool
        self.name = name
        self.lease = f"{kept}.lease"
        """The writer ends when this file is removed."""
        self._kept = kept

    def start(self, node: Node, deadline: Deadline, **load: float) -> None:
        """Create the image, and leave the writer running on the node.

        Args:
            load: ``size`` and ``block`` in bytes, ``rate``, ``depth``, and the ``seconds`` and ``lease`` after which
                it ends: in any case, and if nobody reads.
        """
        node.disk.write(self.lease, "", deadline)
        _run(node, deadline, "start", {"pool": self.pool, "image": self.name, "kept": self._kept, **load})

    def read(self, node: Node, skip: int, deadline: Deadline) -> Logged:
        """Return the log without its first ``skip`` lines, and renew the lease."""
        text, answered = _run(node, deadline, "read", {"kept": self._kept, "skip": skip})
        where = f"node {node.name}: the log of {self.name}"
        body = an_object(_json(text, where), where)
        rows = body.rows("lines")
        return Logged(
            tuple(
                Window(row.count("since"), row.count("until"), _took(row.values.get("took"), where), row.count("hung"))
                for row in rows
                if "error" not in row.values
            ),
            tuple(row.word("error")[:200] for row in rows if "error" in row.values),
            answered - body.count("now"),
        )

    def exists(self, node: Node, deadline: Deadline) -> bool:
        """Return whether the pool lists the image."""
        names = _json(_rbd(node, deadline, "ls", f"--pool={self.pool}", "--format=json") or "[]", "`rbd ls`")
        if not isinstance(names, list):
            raise ProtocolError(f"node {node.name}: `rbd ls` printed no list")
        return self.name in names

    @property
    def removal(self) -> tuple[str, ...]:
        """The arguments of ``rbd`` that remove the image. It refuses while the writer has the image open."""
        return ("rm", "--no-progress", f"--pool={self.pool}", f"--image={self.name}")

    def remove(self, node: Node, deadline: Deadline) -> None:
        """Remove the image if it exists."""
        _rbd(node, deadline, *self.removal)


def check_tools(node: Node, pool: str, deadline: Deadline) -> None:
    """Raise ProtocolError unless the program can open that pool on the node. Changes nothing."""
    _run(node, deadline, "check", {"pool": pool, "kept": ""})


def _run(node: Node, deadline: Deadline, verb: str, job: dict[str, Any]) -> tuple[str, int]:
    """Return what the program printed, and when its answer came (mono ns)."""
    line = quote(*ending_by(deadline), "python3", "-I", "-", verb, json.dumps(job))
    result = node.ssh.run(line, deadline=deadline, input=PROGRAM.encode())
    if result.exit_status != 0:
        errors = " ".join(result.stderr.decode(errors="replace").split())[:200]
        raise ProtocolError(f"node {node.name}: the load's program ended with status {result.exit_status}: {errors}")
    return result.stdout.decode(errors="replace"), result.answered_at.mono


def _rbd(node: Node, deadline: Deadline, *words: str) -> str:
    """Return what ``rbd`` printed; nothing if the pool or the image doesn't exist."""
    result = node.ssh.run(quote(*ending_by(deadline), "rbd", *words), deadline=deadline)
    errors = " ".join(result.stderr.decode(errors="replace").split())[-200:]
    if result.exit_status == _NO_SUCH and re.search(r"rbd: (error opening pool|delete error)", errors):
        return ""
    if result.exit_status != 0:
        raise ProtocolError(f"node {node.name}: `rbd {words[0]}` ended with status {result.exit_status}: {errors}")
    return result.stdout.decode(errors="replace")


def _json(text: str, where: str) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        raise ProtocolError(f"{where} is no JSON: {text[:60]!r}") from None


def _took(pairs: Any, where: str) -> tuple[tuple[int, int], ...]:
    try:
        return tuple((int(steps), int(count)) for steps, count in pairs)
    except (TypeError, ValueError, OverflowError):
        raise ProtocolError(f"{where} has durations that are no pairs of numbers") from None
