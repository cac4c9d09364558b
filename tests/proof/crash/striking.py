"""A plugin that strikes a run once, in its own process. ``blows`` names the points and the ways.

    STRIKE="after fault.inject" STRIKE_BY=kill STRUCK=FILE pytest -p striking …

It writes the site's time into that file. With STRIKE_FAULT=power-cut-2 the line must be that fault's, and with
STRIKE_TEXT it must contain that text. With STRIKE_SPOILS=FILE somebody has just broken off editing that file.
"""

import json
import os
import signal
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pytest_pveha.staging.healing import supervisor
from tests.proof.crash import blows

POINT = os.environ["STRIKE"]
WAY = os.environ["STRIKE_BY"]
STRUCK = Path(os.environ["STRUCK"])
FAULT, TEXT, SPOILS = (os.environ.get(f"STRIKE_{name}", "") for name in ("FAULT", "TEXT", "SPOILS"))
BATON = Path(os.environ.get("SITE_BATON", ""))


class NoSupervisor:
    """As if the supervisor had been killed with the run."""

    def __init__(self, run_dir: Path, inventory: Path) -> None: ...

    def confirm(self) -> None: ...

    def dismiss(self) -> None: ...


def reached(point: str, about: Mapping[str, Any], now: int) -> None:
    if STRUCK.exists():
        if WAY == "disk-full" and point.startswith("before"):
            blows.interrupt(WAY, BATON)
        return
    if point != POINT or FAULT not in ("", about.get("fault")) or TEXT not in json.dumps(about, default=str):
        return
    STRUCK.write_text(str(now))
    if SPOILS:
        Path(SPOILS).write_text("site: {name: ")
    if WAY in blows.KILLS:
        os.kill(os.getpid(), signal.SIGKILL)
    blows.interrupt(WAY, BATON)


blows.at_each_point(reached)
if WAY in blows.WITH_SUPERVISOR:
    supervisor.Supervisor = NoSupervisor
