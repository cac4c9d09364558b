"""HA's automatic rebalancing. Source: pve-ha-manager 5.2.0, Manager.pm, load_balance.

A node's load is our own approximation: the mean of the shares of its processors and its memory that guests have.
"""

from collections.abc import Collection, Iterator, Mapping
from statistics import fmean, pstdev

from pytest_pveha.sim.world import versions
from pytest_pveha.sim.world.manager import Manager
from pytest_pveha.sim.world.placement import Load
from pytest_pveha.sim.world.service import MOVING, used_nodes

_THRESHOLD = 0.3
_ROUNDS = 3
_MARGIN = 0.1
"""The defaults: the tolerated imbalance, for how many rounds it must be exceeded, and the least gain of a move."""


def imbalance(load: Load, carried: Mapping[str, Collection[str]]) -> float:
    """Return the standard deviation of the nodes' loads, as a share of their mean, if they carry these guests."""
    loads = []
    for node, size in load.nodes.items():
        guests = [load.sizes[sid] for sid in carried[node]]
        loads.append(sum(guest.cpus / size.cpus + guest.memory / size.memory for guest in guests) / 2)
    return pstdev(loads) / fmean(loads) if any(loads) else 0.0


class Balancer:
    """Moves one service at a time, with its partners, while the nodes' loads differ too much."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._uneven_rounds = 0

    def round(self) -> None:
        """Ask for the move that evens the load out best, if one is due."""
        manager = self._manager
        options = manager.world.pmxcfs.store.options.get("crs", {})
        is_on = str(options.get("ha-auto-rebalance", 0)) != "0" and options.get("ha") in ("static", "dynamic")
        if not is_on or not versions.has(manager.world.spec.version, versions.BALANCES):
            return
        if any("cmd" in service or service["state"] in MOVING for service in manager.services.values()):
            return
        present = imbalance(manager.load, manager.load.carried)
        is_uneven = present > float(options.get("ha-auto-rebalance-threshold", _THRESHOLD))
        self._uneven_rounds = self._uneven_rounds + 1 if is_uneven else 0
        if self._uneven_rounds < _ROUNDS:
            return
        self._uneven_rounds = 0
        expected, bundle, target = min(self._candidates(), default=(present, [], ""))
        if expected > present * (1 - _MARGIN):
            return
        verb = "migrate" if bundle[0].startswith("vm:") else "relocate"
        change = f"expected change for imbalance from {present:.2f} to {expected:.2f}"
        manager.say(f"auto rebalance - {verb} {bundle[0]} to {target} ({change})")
        manager.world.truth("rebalanced", {"sids": bundle, "node": target})
        for sid in bundle:
            manager.services[sid]["cmd"] = [verb, target]

    def _candidates(self) -> Iterator[tuple[float, list[str], str]]:
        """Yield the imbalance after each allowed move, its services and its target. No move leads to a rival."""
        services = self._manager.services
        rules = self._manager.rules
        load = self._manager.load
        for sid, service in services.items():
            bundle = sorted({sid, *rules.together.get(sid, ())} & services.keys())
            if service["node"] not in load.nodes or any(services[member]["state"] != "started" for member in bundle):
                continue
            closed: set[str | None] = {service["node"]}
            for rival in rules.apart.get(sid, frozenset()) & services.keys():
                closed.update(used_nodes(services[rival], load.nodes))
            for target in rules.preferred(sid, load.nodes) - closed:
                carried = {node: sids.difference(bundle) for node, sids in load.carried.items()}
                carried[target].update(bundle)
                yield imbalance(load, carried), bundle, target
