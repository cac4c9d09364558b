"""A daily backup job. Each node backs up its guests in one task, one after the other, and locks each meanwhile.

Source: pve-manager 9.2, PVE/VZDump.pm. The datastore doesn't get the new backups.
"""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world import identities
from pytest_pveha.sim.world.core import Core
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.pbs import DAY

NAME = "backup-daily"
EACH = 40.0
"""Seconds for the incremental backup of one guest."""


def schedule(world: Core, seconds: float) -> None:
    """Let the job run after so many seconds, and then once a day."""
    world.backup_jobs[NAME] = world.spec.epoch_utc + world.timeline.now / SECOND + seconds

    def begin() -> None:
        world.truth("backup_job", {})
        schedule(world, DAY)
        for node in world.nodes.values():
            if node.running:
                _back_up(world, node)

    world.timeline.after(seconds, begin, "the backup job begins")


def _back_up(world: Core, node: Node) -> None:
    task = world.open_task(node, "vzdump", "", "root@pam")
    world.log(node, "pvescheduler", f"<root@pam> starting task {task.upid}", task.pid)
    excluded = world.excluded_from.get(NAME, "").split(",")
    waiting = [one for one in world.guests.values() if one.config_node == node.name and str(one.vmid) not in excluded]

    def step() -> None:
        if not waiting:
            world.close_task(task, "OK")
            return
        guest = waiting.pop(0)
        guest.lock = "backup"
        identities.written(world, guest)

        def done() -> None:
            guest.lock = ""
            step()

        world.on(node, guest.freeze(world.timeline.now) + EACH, done, f"{guest.sid} is backed up")

    step()
