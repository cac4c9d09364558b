"""Follow a standby's printed runbook on a simulated site, as an operator would. Only its text is known here.

A real shell expands each command, with the runbook's own function ``newest``. The simulated node then runs it.
"""

import json
import re
import subprocess
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.world import World
from tests.support.servers_kit import PlayingGate, shell, told

_BACKUP = re.compile(r'"\$\((?P<call>newest (?P<storage>\S+) (?P<number>\d+) [\w :]+)\)"')


def follow(world: World, runbook: str) -> dict[str, float]:
    """Take the runbook's steps, and return the seconds after which each guest worked, if it still does at the end."""
    section = runbook.partition("\n## 4. ")[2].partition("\n## 5. ")[0]
    preface, *steps = section.split("\n### ")
    (function,) = (block for block in preface.split("\n\n") if "newest()" in block)
    patience = 60 * int(re.search(r"doesn't work after (\d+) min", preface)[1])
    began = world.timeline.now
    back = {}

    def look() -> None:
        for guest in world.guests.values():
            if guest.content and guest.content not in back and _works(world, guest):
                back[guest.content] = (world.timeline.now - began) / SECOND
        world.timeline.after(1.0, look, "the night team looks at the guests")

    look()
    for step in steps:
        typed = re.search(r"On \*\*(?P<node>\S+)\*\*.*:\n\n    (?P<line>.*)", step)
        if typed is None:
            continue
        known = set(world.guests)
        line = _BACKUP.sub(partial(_expanded, world, typed["node"], function), typed["line"])
        if not all(_type(world, typed["node"], command) for command in line.split(" && ")) or "at once" in step:
            continue
        (guest,) = (world.guests[vmid] for vmid in world.guests.keys() - known)
        for _ in range(patience):
            if _works(world, guest) if "its check" in step else guest.answering:
                break
            _wait(world, 1)
    _wait(world, patience)
    working = {guest.content for guest in world.guests.values() if _works(world, guest)}
    return {sid: seconds for sid, seconds in back.items() if sid in working}


def _expanded(world: World, node: str, function: str, asked: re.Match[str]) -> str:
    path = f"/nodes/{node}/storage/{asked['storage']}/content"
    options = f"--content=backup --vmid={asked['number']} --output-format json"
    listed = told(PlayingGate(world), f"pvesh get {path} {options}", node)
    nics = ""
    for row in json.loads(listed):
        nics += f"{row['volid']} {world.restores.snapshot(row['volid']).config['net0']}\n"
    script = f"pvesh() {{ cat; }}\npvesm() {{ echo '{nics}' | grep -F \"$2\"; }}\n{function}\n{asked['call']}"
    return subprocess.run(["sh", "-c", script], input=listed, capture_output=True, text=True, check=True).stdout.strip()


def _type(world: World, node: str, command: str) -> bool:
    if command.startswith("sleep "):
        _wait(world, int(command.split()[1]))
        return True
    return shell(PlayingGate(world), command, node).status == 0


def _works(world: World, guest: Guest) -> bool:
    return guest.answering and not world.points.ask("application_error", "", guest)


def _wait(world: World, seconds: int) -> None:
    world.timeline.run_until(world.timeline.now + seconds * SECOND)
