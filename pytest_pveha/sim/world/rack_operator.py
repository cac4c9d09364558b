"""The person at the rack: reads the pager's message, does the task after a while, and types the answer."""

import re
from collections.abc import Callable, Mapping

lazy from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.world import World

Types = Callable[[tuple[str, ...], Mapping[str, str]], None]
"""Types the words as a command line, in that environment."""

_PULL = re.compile(r"pull ALL power cables of (\S+) now")
_PLUG = re.compile(r"put ALL (?:its )?power cables(?: of (\S+))? in again")
_RESET = re.compile(r"press the reset button of (\S+)")
_TAKE_OFF = re.compile(r"take switch (.+?) off the network now")
_PUT_BACK = re.compile(r"put switch (.+?) back on the network")
_FAIL_OVER = re.compile(r"(fail|give) storage (\S+) (?:over|back) to its")
_TYPE = re.compile(r"\bon (\S+) type: ([^\n]+)")
_TASKS = {
    "pull": _PULL, "plug": _PLUG, "reset": _RESET, "take off": _TAKE_OFF, "put back": _PUT_BACK, "type": _TYPE,
    "fail over": _FAIL_OVER,
}  # fmt: skip
"""The tasks that they may be given."""
_ANSWER = re.compile(r"then type: pveha (answer) (\S+) (\S+) (done)", re.IGNORECASE)


class OperatorAtWork:
    """One person for all nodes, who does the tasks one after the other."""

    def __init__(self, world: World, types: Types, shell: Callable[[str, str], None] = lambda node, line: None) -> None:
        """``shell`` runs a line on a node, as they would type it there."""
        self._world = world
        self._types = types
        self._shell = shell

    def paged(self, node: str, text: str, environment: Mapping[str, str]) -> None:
        """Give them a message; they act on it later."""
        world = self._world
        play = self._world.spec.operator
        answer = _ANSWER.search(text)
        task = next((task for task, words in _TASKS.items() if words.search(text)), "")
        if play is None or answer is None or not world.points.ask("operator_obeys", True, task):
            return
        words = answer.groups()

        def act() -> None:
            self._do(node, text)
            world.timeline.after(play.answer_seconds, lambda: self._types(words, environment), f"the operator: {words}")

        world.timeline.after(play.reaction_seconds, act, f"the operator at {node}")

    def _do(self, node: str, text: str) -> None:
        world = self._world
        if _PULL.search(text):
            victim: Node | None = world.nodes[node]
            if (victim := world.points.ask("unplugged_node", victim)) is not None:
                world.power.mains(victim.name, False)
        elif _PLUG.search(text):
            world.power.mains(node, True)
        elif _RESET.search(text):
            world.power.reset_now(world.nodes[node], "reset")
        elif switch := _TAKE_OFF.search(text):
            world.switches.set(world.points.ask("unplugged_switch", switch[1]), up=False)
        elif switch := _PUT_BACK.search(text):
            world.switches.restore()
        elif storage := _FAIL_OVER.search(text):
            world.storages.fail_over(storage[2], back=storage[1] == "give")
        elif (step := _TYPE.search(text)) and world.points.ask("operator_types", True, step[2]):
            world.truth("typed", {"node": step[1], "line": step[2]})
            self._shell(step[1], step[2])
