"""What corosync does if two nodes can't reach each other and all others reach both.

Measured on corosync 3.1.7 with three, four and five nodes, a token of 3.1 to 3.4 s, and cuts of 75 s:

* The token goes from node to node in the order of their ids, and messages that a node misses are sent again by others.
  So the ring stands unless the two are neighbours in that order, in which the first node follows the last.
* Between neighbours the token is lost, and one of the two is left out: it is alone, without quorum. But the others hear
  it as well as the node that can't. Each time it asks to join, they give up their ring, and wait for a consensus that
  never comes (``exec/totemsrp.c``: ``message_handler_memb_merge_detect``, ``memb_join_process``).
* If the lowest id isn't one of the two, the others' ring stands for 4 s, is gone for the next 6 to 7, and so on.
* If it is, their rings break within milliseconds, every 4 s, before the services are synchronised. They go on counting
  the votes of the ring before the cut, and nothing is written to the cluster file system until the two hear each other:
  a message to the process group that was sent at the cut arrived 83 s later, after the heal.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import combinations

from pytest_pveha.sim.world.model import Node

Linked = Callable[[Node, Node], bool]

AGREES = 1.7
"""How long the others need to agree on a ring that stands for a while, in consensus timeouts."""


def passes_token(ring: Sequence[Node], linked: Linked) -> bool:
    """Return whether the token goes round in a ring of these nodes, which are in the order of their ids."""
    return all(linked(one, other) for one, other in zip(ring, [*ring[1:], *ring[:1]], strict=True))


def torn_pairs(nodes: Iterable[Node], linked: Linked) -> list[tuple[Node, Node]]:
    """Return the pairs that don't hear each other though some node hears both, each in the order of the ids."""
    nodes = sorted(nodes, key=lambda node: node.nodeid)
    heard: dict[int, set[int]] = {node.nodeid: set() for node in nodes}
    apart = []
    for one, other in combinations(nodes, 2):
        if linked(one, other):
            heard[one.nodeid].add(other.nodeid)
            heard[other.nodeid].add(one.nodeid)
        else:
            apart.append((one, other))
    return [(one, other) for one, other in apart if heard[one.nodeid] & heard[other.nodeid]]
