"""``rbd``, and the program that loads a scratch image. Statuses and messages: recorded on Ceph 16.2.15."""

import json

from pytest_pveha.sim.servers.commands.registry import command, option
from pytest_pveha.sim.servers.shell import Invocation, Result

_ENOENT = 2
_EBUSY = 16


@command("rbd")
def _rbd(call: Invocation) -> Result:
    ceph = call.facts.world.ceph
    node = call.facts.node
    if ceph is None:
        return Result(1, err="rbd: couldn't connect to the cluster!\n")
    verb = call.args[:1]
    pool = option(call.args, "--pool") or "rbd"
    image = option(call.args, "--image") or ""

    def run() -> Result:
        if pool not in ceph.pools:
            return Result(_ENOENT, err=f"rbd: error opening pool '{pool}': (2) No such file or directory\n")
        if verb == ["ls"] and option(call.args, "--format") == "json":
            return Result(out=json.dumps(ceph.images.names(pool), separators=(",", ":")) + "\n")
        if verb != ["rm"]:
            return Result(1, err="rbd: only ls --format=json and rm are played here\n")
        if image not in ceph.images.names(pool):
            return Result(_ENOENT, err="rbd: delete error: (2) No such file or directory\n")
        if not ceph.images.remove(pool, image):
            return Result(_EBUSY, err="rbd: error: image still has watchers\n")
        return Result()

    return Result(until=lambda: ceph.answers(node) and pool not in ceph.io.blocked, then=run)


def load(call: Invocation) -> Result:
    """Play the program that loads a scratch image."""
    world = call.facts.world
    node = call.facts.node
    ceph = world.ceph
    verb = call.args[2]
    job = json.loads(call.args[3])
    if ceph is None or "rbd" not in call.names:
        return Result(1, err="No module named 'rados'\n")
    lease = f"{job['kept']}.lease"
    leased = verb == "check" or world.files[node.name].find(lease) is not None
    if verb == "read":
        writer = ceph.images.writers.get((node.name, job["kept"]))
        if writer is None or not leased:
            return Result(1, err="[Errno 2] No such file or directory\n")
        writer.renewed = world.timeline.now
        now = world.timeline.now - (node.booted_at or 0)
        return Result(out=json.dumps({"now": now, "lines": writer.log[job["skip"] :]}) + "\n")
    if job["pool"] not in ceph.pools:
        return Result(1, err=f"[errno 2] RADOS object not found (error opening pool '{job['pool']}')\n")
    if not leased:
        return Result(1, err="its lease is gone\n")
    if verb == "start" and job["image"] in ceph.images.names(job["pool"]):
        return Result(1, err="[errno 17] RBD image already exists (error creating image)\n")
    if verb == "start":
        ceph.images.load(node, job)
    return Result()
