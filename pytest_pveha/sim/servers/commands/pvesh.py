"""pvesh: the node's own API, as root. Wording: pve-manager 9.2, PVE/CLI/pvesh.pm."""

import json
from collections.abc import Sequence

from pytest_pveha.sim.servers.api_registry import ROOT
from pytest_pveha.sim.servers.api_routes import ApiError, Call, Listing, find
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import NOT_SIMULATED, Invocation, Result

_METHODS = {"get": "GET", "set": "PUT", "create": "POST", "delete": "DELETE"}


def _options(args: Sequence[str]) -> dict[str, str]:
    """Return the options by name. Each is written as ``--name=value`` or as ``--name value``."""
    options = {}
    words = iter(args)
    for word in words:
        name, equals, value = word.partition("=")
        options[name.lstrip("-")] = value if equals else next(words, "1")
    options.pop("output-format", None)  # pvesh keeps it for itself
    return options


@command("pvesh")
def pvesh(call: Invocation) -> Result:
    if len(call.args) < 2 or (verb := call.args[0]) not in _METHODS:
        return Result(255, err=f"pvesh: only {', '.join(_METHODS)} are played\n")
    path = call.args[1]
    world = call.facts.world
    node = call.facts.node
    params = _options(call.args[2:])
    try:
        route, parts = find(_METHODS[verb], path, world.spec.version)
    except ApiError:
        return Result(1, err=f"No '{verb}' handler defined for '{path}' ({NOT_SIMULATED})\n")
    if parts.get("node", node.name) not in (node.name, "localhost"):
        other = world.nodes.get(parts["node"])
        if other is None or other.nodeid not in world.view_members(node):
            return Result(255, err="proxy handler failed: ssh: No route to host\n")
        node = other
    try:
        data = route.function(Call(NodeFacts(world, node), ROOT, params), **parts)
    except ApiError as error:
        return Result(255, err=f"{error.message}\n")
    if data is None and verb != "get":
        return Result()
    if task := next((task for task in node.tasks if task.upid == data), None):  # it runs in the foreground
        return Result(out=f"{data}\n", until=lambda: task.endtime is not None)
    out = json.dumps(data.data if isinstance(data, Listing) else data, sort_keys=True)
    return Result(out=f"{out}\n", wait=route.slow(world, node) if route.slow else 0.0)
