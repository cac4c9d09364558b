"""Arms a dead-man on the only node of an inventory's site, says so, and is killed: ``INVENTORY RUN FAULT SECONDS``."""

import os
import signal
import sys
from pathlib import Path

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.shell import into, quote
from pytest_pveha.inventory import load

UNDONE = "/var/lib/undone"


def main(inventory: Path, run: str, fault: str, seconds: float) -> None:
    """The dead-man is armed and this process is dead."""
    dead_men = DeadMen(connect(load(inventory), LiveClock()), run)
    dead_men.begin({"run": run})
    dead_men.plan(fault, {"type": "partition", "params": {}})
    dead_men.arm(fault, DeadMan.on_every(Undo("pve1", (into(quote("echo", "undone"), UNDONE),))), seconds)
    sys.stdout.write("armed\n")
    sys.stdout.flush()
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3], float(sys.argv[4]))
