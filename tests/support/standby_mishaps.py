"""What tests plant in a running standby, with ``LastingSite.call``."""

import re
from collections.abc import Mapping

from pytest_pveha.sim.world import bridges
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.world import World

IMAGE = "local:iso/debian.iso"


def plant_dependencies(world: World, needs: Mapping[str, str]) -> None:
    """Let each of these guests' applications work only while it reaches the other guest, under its own name and MAC."""

    def error(usual: str, guest: Guest) -> str:
        if usual or guest.content not in needs:
            return usual
        for other in world.guests.values():
            is_needed = other.content == needs[guest.content] and other.answering and _is_itself(world, other)
            if is_needed and _networks(world, guest) & _networks(world, other):
                return ""
        return "no route to host"

    world.points.replace("application_error", error)


def _networks(world: World, guest: Guest) -> set[tuple[str, str]]:
    return {(nic["bridge"], nic.get("tag", "")) for nic in bridges.nics(world, guest).values()}


def _is_itself(world: World, guest: Guest) -> bool:
    def identity(config: Mapping[str, str]) -> tuple[object, ...]:
        return config.get("name"), config.get("hostname"), re.findall(r"(?:\w\w:){5}\w\w", config["net0"])

    return any(identity(backup.config) == identity(guest.config) for backup in world.pbs.snapshots)


def plant_flaws(world: World, flaws: Mapping[str, str]) -> None:
    """Make these guests' backups ``corrupt``, or their starts ``dead``. No guest starts with the missing image."""
    for backup in world.pbs.snapshots:
        backup.corrupt = flaws.get(backup.content) == "corrupt"

    def start_error(usual: str, guest: Guest, node: Node) -> str:
        if IMAGE in str(guest.config):
            return f"volume '{IMAGE}' does not exist"
        return "QEMU exited with code 1" if flaws.get(guest.content) == "dead" else usual

    world.points.replace("start_error", start_error)
    # a boot takes the same time in the drill and on the fork
    world.points.replace("boot_seconds", lambda usual, guest, process: guest.spec.boot_seconds)


def lock_the_first_backup_once(world):
    errors = ["snapshot - locked by another operation"]
    world.points.replace("restore_error", lambda usual, guest: errors.pop() if errors else usual)


def connect_the_bridge_during_the_second_restore(world):
    def connect(usual, guest):
        for bridge in bridges.added(world, world.nodes["pve1"]).values():
            bridge.uplinks = ["eno2"] if guest.vmid == 9001 else []
        return usual

    world.points.replace("restore_error", connect)


def leftovers(world):
    return {*world.restores.made, *bridges.added(world, world.nodes["pve1"])}
