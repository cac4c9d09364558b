"""Runs the commands of a node's systemd units, with the same shell and commands that answer over SSH."""

from collections.abc import Sequence

from pytest_pveha.sim.servers.commands import COMMANDS
from pytest_pveha.sim.servers.shell import Process, Stdin, Steps
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.world import World


def run_program(world: World, node: Node, words: Sequence[str]) -> Steps:
    """Return the program, not yet begun; see ``world.systemd.Program``."""
    return Process(world, node, COMMANDS, Stdin()).words(words)
