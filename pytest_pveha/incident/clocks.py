"""Bring the journals to one clock. All members log a new corosync membership at the same moment, with the same id."""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from statistics import median_low

from pytest_pveha.incident.boots import AT, SLACK, Boot, NodeLogs
from pytest_pveha.terms.durations import duration

Anchor = tuple[float, float]
"""A moment by a node's clock, and how far that clock was ahead then."""


def align(journals: NodeLogs) -> None:
    """Move all lines to the clock that agrees best with the others, and note which clocks differed.

    All members log a new corosync membership at the same moment, so each one that two nodes share shows their offset.
    An anchor is such a moment by a node's clock, with the seconds by which that clock was ahead.
    """
    nodes = journals.boots
    if len(nodes) < 2:
        return
    memberships = {node: _membership_times(boots) for node, boots in nodes.items()}

    def rank(node: str) -> tuple[int, float, int]:
        """Prefer the node that shares memberships with most others, then the least offset, then the fewest boots."""
        shared = filter(None, (_anchors(nodes[node], other) for other in memberships.values()))
        apart = [round(abs(median_low(ahead for _, ahead in anchors))) for anchors in shared]
        return -len(apart), sum(apart), len(nodes[node])

    reference, *others = sorted(nodes, key=rank)
    reference_times = memberships[reference]
    for node in others:
        anchors = _anchors(nodes[node], reference_times)
        if not anchors:
            if any(memberships.values()):
                journals.notes.append(f"The clock of {node} couldn't be compared with that of {reference}.")
            continue
        for boot in nodes[node]:
            _shift(boot, _anchors([boot], reference_times) or anchors)
        nodes[node].sort(key=lambda boot: boot.first)
        reference_times = _membership_times(nodes[node]) | reference_times  # later nodes may share only its memberships
        skew = max((ahead for _, ahead in anchors), key=abs)
        if abs(skew) > 2 * SLACK:
            direction = "ahead of" if skew > 0 else "behind"
            journals.notes.append(
                f"The clock of {node} was up to {duration(abs(skew))} {direction} that of {reference}. "
                "Its times are corrected."
            )


def _membership_times(boots: Sequence[Boot]) -> dict[str, float]:
    return {event.about[0]: event.at for boot in boots for event in boot.of("ring")}


def _anchors(boots: Sequence[Boot], known: Mapping[str, float]) -> list[Anchor]:
    return sorted((at, at - known[ring]) for ring, at in _membership_times(boots).items() if ring in known)


def _shift(boot: Boot, anchors: Sequence[Anchor]) -> None:
    """Correct each time of the boot by the clock's offset at the nearest anchor, unless that is within ``SLACK``.

    ``anchors`` are sorted pairs: a moment by the node's clock, and the seconds by which that clock was ahead then.
    """

    def corrected(at: float) -> float:
        place = bisect_left(anchors, (at,))
        _, ahead = min(anchors[max(0, place - 1) : place + 1], key=lambda anchor: abs(anchor[0] - at))
        return at - ahead if abs(ahead) > SLACK else at

    for event in boot.events:
        event.at = corrected(event.at)
    boot.events.sort(key=AT)
    boot.first, boot.last = corrected(boot.first), corrected(boot.last)
