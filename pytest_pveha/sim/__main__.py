"""``python -m pytest_pveha.sim RUNTIME [--register DIR] [--speed N [--present]]``: plays the site described on stdin.

It ends on ``stop``, or after two minutes without participants if no killed run has to be healed on it. It prints
``ready`` once everything listens. Runs, ``pveha sim`` and tests start it; users don't.
"""

import argparse
import gc
import json
import os
import signal
import sys
from dataclasses import replace
from pathlib import Path

from pytest_pveha.base import garbage
lazy from pytest_pveha.base.clock import SECOND, LiveClock
lazy from pytest_pveha.sim.hook_points import DefectError
lazy from pytest_pveha.sim.site import SimulatedSite
lazy from pytest_pveha.sim.spec import SiteSpec

IDLE_LIMIT = 120.0
"""Real seconds without participants after which a site ends."""


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m pytest_pveha.sim")
    parser.add_argument("runtime", type=Path)
    parser.add_argument("--speed", type=float, default=None)
    parser.add_argument("--present", action="store_true", help="its clocks begin with the present moment")
    parser.add_argument(
        "--register", type=Path, action="append", default=[], help="a folder with the runs to heal on this site"
    )
    parser.add_argument("--idle", type=float, default=IDLE_LIMIT, help="seconds that it waits for somebody")
    options = parser.parse_args()
    garbage.collect_rarely()
    try:
        spec = SiteSpec.from_json(json.load(sys.stdin))
    except ValueError as error:
        sys.stdout.write(f"refused {error}\n")
        return 2
    began = None
    if options.present:
        now = LiveClock().now()
        spec = replace(spec, epoch_utc=now.utc // SECOND)
        began = now.mono - now.utc % SECOND
    try:
        site = SimulatedSite(
            spec,
            options.runtime,
            speed=options.speed,
            began=began,
            idle_limit=options.idle,
            needed=lambda: any(map(_awaits_heal, options.register)),
        )
    except DefectError as error:
        sys.stdout.write(f"refused {error}\n")
        return 2
    signal.signal(signal.SIGTERM, lambda *_: site.scheduler.stop())
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is the run's; the site outlives it
    if options.speed is None:
        _stay_here()
    site.announce()
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    gc.freeze()  # what is there by now stays: looking for garbage in it takes long
    site.run()
    return 1 if site.trouble else 0


def _awaits_heal(register: Path) -> bool:
    return any(register.glob("*.json")) or any(register.glob("*.unsealed"))


def _stay_here() -> None:
    """Keep all threads of this process on their present CPU; participants join them there (``sim_client.clock``)."""
    cpu = int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[36])
    for thread in Path("/proc/self/task").iterdir():
        os.sched_setaffinity(int(thread.name), {cpu})


if __name__ == "__main__":
    sys.exit(main())
