"""Registers the commands of a simulated node, and reads their options."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from pytest_pveha.sim.servers.shell import NOT_SIMULATED, Command, Invocation, Result, are_words_of_poll
from pytest_pveha.sim.world.witness import TruthRecorder

COMMANDS: dict[str, Command] = {}


def command(*names: str) -> Callable[[Command], Command]:
    """Register the function as the command with those names."""

    def enter(function: Command) -> Command:
        def served(call: Invocation) -> Result:
            if are_words_of_poll([names[0], *call.args]):
                return function(call)
            return _as_ours(call.facts.world.witness, partial(function, call))

        COMMANDS.update(dict.fromkeys(names, served))
        return function

    return enter


def _as_ours(witness: TruthRecorder, step: Callable[[], Result]) -> Result:
    """Do that step of a command. The site's record ascribes its effects, and those of later steps, to the client."""
    with witness.obeying():
        result = step()
    return result if result.then is None else replace(result, then=partial(_as_ours, witness, result.then))


def unknown_command(tool: str, args: list[str]) -> Result:
    """Return Proxmox's error, and that the simulator may be to blame."""
    return Result(255, err=f"ERROR: unknown command '{' '.join([tool, *args])}' ({NOT_SIMULATED})\n")


def option(args: list[str], *names: str) -> str | None:
    """Return the value of the last of these options, as ``-o x``, ``-ox`` or ``--option=x``."""
    values = options(args, *names)
    return values[-1] if values else None


def options(args: list[str], *names: str) -> list[str]:
    """Return the values of all of these options."""
    values = []
    for at, arg in enumerate(args):
        if not arg.startswith(names):
            continue
        for name in names:
            if arg == name and at + 1 < len(args):
                values.append(args[at + 1])
            elif name.startswith("--") and arg.startswith(name + "="):
                values.append(arg[len(name) + 1 :])
            elif not name.startswith("--") and arg.startswith(name) and len(arg) > len(name):
                values.append(arg[len(name) :])
    return values


def long_options(args: list[str]) -> dict[str, str]:
    """Return options that all have a value, as ``--key=value`` or ``--key value``."""
    given = {}
    words = iter(args)
    for word in words:
        key, equals, value = word.lstrip("-").partition("=")
        given[key] = value if equals else next(words, "")
    return given
