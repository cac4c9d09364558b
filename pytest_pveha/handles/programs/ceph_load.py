# pveha-ceph-load 1
"""Write to a scratch RBD image, and time each write: python3 - check|start|read JOB."""

import collections
import json
import os
import random
import sys
import threading
import time
from pathlib import Path
from typing import Any

SECOND = 10**9
WINDOW = 5
OBJECT = 4 << 20
now = time.monotonic_ns


def connect() -> tuple[Any, Any]:
    import rados
    import rbd

    cluster = rados.Rados(conffile="", conf={"rbd_cache": "false", "client_mount_timeout": "10"})
    cluster.connect()
    return rbd, cluster.open_ioctx(job["pool"])


def log(**line: object) -> None:
    with LOG.open("a") as file:
        file.write(json.dumps(line) + "\n")


def wanted() -> bool:
    """Return whether to go on: the run has touched the lease file recently, and our time isn't over."""
    try:
        renewed = LEASE.stat().st_mtime_ns
    except OSError:
        return False
    if renewed != lease[0]:
        lease[:] = renewed, now()
    return bool(now() < min(lease[1] + job["lease"] * SECOND, started + job["seconds"] * SECOND))


def write(image: Any, number: int) -> None:
    """Write blocks until the load is over: one to each object first, then timed ones at random offsets and the rate."""
    global due
    data = os.urandom(job["block"])
    try:
        while not over.is_set():
            with lock:
                offset = fresh.pop() if fresh else None
                is_timed = offset is None
                if is_timed:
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
                if is_timed:
                    took[steps] += 1
    except Exception as error:
        log(error=str(error))
        over.set()


def load(image: Any) -> None:
    """Run the writers while they are wanted. Once all objects exist, log the writes' durations for each window."""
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


def serve(ready: int) -> None:
    """Create the image, report that on the pipe ``ready``, run the load, and remove the image."""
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


def start() -> None:
    """Fork a daemon that runs the load. The parent exits when that has started, or with its error."""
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


if __name__ == "__main__":
    verb: str = sys.argv[1]
    job: dict[str, Any] = json.loads(sys.argv[2])
    LEASE: Path = Path(job["kept"] + ".lease")
    LOG: Path = Path(job["kept"] + ".log")
    try:
        if verb == "check":
            connect()
        elif verb == "read":
            os.utime(LEASE)
            lines = LOG.read_text().split("\n")[:-1] if LOG.exists() else []
            print(json.dumps({"now": now(), "lines": [json.loads(line) for line in lines[job["skip"] :]]}))
        else:
            started: int = now()
            due: int = started
            lease = [-1, started]  # its file's last time, and when we saw that
            lock = threading.Lock()
            over = threading.Event()
            took: collections.Counter[int] = collections.Counter()
            pending: list[int | None] = [None] * job["depth"]
            # the first write to an object creates it, which would make the time before the fault look slow
            fresh = list(range(0, job["size"] - job["block"] + 1, OBJECT))
            start()
    except Exception as error:
        sys.exit(str(error))
