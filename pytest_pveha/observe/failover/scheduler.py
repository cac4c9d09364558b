"""Which node HA's cluster resource scheduler (CRS) likes best for one more guest. Pure.

Sources: pve-ha-manager 5.2.0 (Usage/Basic.pm, Static.pm, Dynamic.pm); proxmox-resource-scheduling (scheduler.rs,
topsis.rs, node.rs).
"""

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

BASIC = "basic"
STATIC = "static"
DYNAMIC = "dynamic"

_WEIGHTS: Final = (1.0, 2.0, 5.0, 10.0)
"""Of the nodes' average and highest CPU load, and of their average and highest memory load."""
_TIE: Final = 1e-9
_CPU = 0
_MEMORY = 1


@dataclass(frozen=True, slots=True)
class Size:
    """Processors, and bytes of memory. A guest with 0 processors may use all of its node's."""

    cpus: float = 0.0
    memory: int = 0


@dataclass(frozen=True, slots=True)
class Load:
    """What the scheduler counts on a node."""

    size: Size
    guests: int = 0
    cpus: float = 0.0
    memory: int = 0

    def with_guest(self, guest: Size) -> Load:
        """Return the load with that guest at its full size."""
        cpus = self.cpus + (guest.cpus or self.size.cpus)
        return Load(self.size, self.guests + 1, cpus, self.memory + guest.memory)


def best_nodes(mode: str, loads: Mapping[str, Load], guest: Size, allowed: Collection[str]) -> list[str]:
    """Return the allowed node that the scheduler takes; several, sorted by name, if rounding decides between them.

    Args:
        loads: of all online nodes. Those that aren't allowed change the scores of the others.
    """
    if mode == BASIC:
        return [min(allowed, key=lambda node: (loads[node].guests, node))]
    scores = _scores(loads, guest)
    best = max(scores[node] for node in allowed)
    tied = sorted(node for node in allowed if best - scores[node] < _TIE)
    # HA breaks a tie by name. But a sum over three or more nodes is rounded differently for each of them.
    return tied if len(loads) > 2 else tied[:1]


def _scores(loads: Mapping[str, Load], guest: Size) -> dict[str, float]:
    """Score each node for the guest by TOPSIS: 1 if its outcome is the best in each criterion, 0 if it is the worst."""
    outcomes = _outcomes(loads, guest)
    criteria = list(zip(*outcomes, strict=True))
    # normalise each criterion over all nodes, and weight it
    scales = [weight / math.hypot(*values) for weight, values in zip(_WEIGHTS, criteria, strict=True)]
    # less load is better
    best = [min(values) * scale for values, scale in zip(criteria, scales, strict=True)]
    worst = [max(values) * scale for values, scale in zip(criteria, scales, strict=True)]
    if math.dist(best, worst) < _TIE**1.5:  # all outcomes are equal, up to rounding
        return dict.fromkeys(loads, 0.0)
    scores = {}
    for node, outcome in zip(loads, outcomes, strict=True):
        point = [value * scale for value, scale in zip(outcome, scales, strict=True)]
        scores[node] = math.dist(point, worst) / (math.dist(point, worst) + math.dist(point, best))
    return scores


def _outcomes(loads: Mapping[str, Load], guest: Size) -> list[list[float]]:
    """Return for each node the cluster's loads if that node gets the guest, in the order of ``_WEIGHTS``.

    As in Proxmox's scheduler, each value is 1 plus the used share, and the average is the root mean square.
    """
    shares_now = {node: _shares(load) for node, load in loads.items()}
    squares = [math.fsum(shares[resource] ** 2 for shares in shares_now.values()) for resource in (_CPU, _MEMORY)]
    highest = [max(shares[resource] for shares in shares_now.values()) for resource in (_CPU, _MEMORY)]
    outcomes = []
    for node, load in loads.items():
        outcome = []
        for resource, share in enumerate(_shares(load.with_guest(guest))):
            growth = share**2 - shares_now[node][resource] ** 2
            average = math.sqrt((squares[resource] + growth) / len(loads))
            outcome += [1 + average, 1 + max(highest[resource], share)]
        outcomes.append(outcome)
    return outcomes


def _shares(load: Load) -> tuple[float, float]:
    return load.cpus / load.size.cpus, load.memory / load.size.memory
