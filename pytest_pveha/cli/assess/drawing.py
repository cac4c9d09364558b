"""Lay out the drawing of a cluster: a column for each node with its guests, links above them, storages below.

The template draws these shapes, so all names stay text.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import TypeVar

from pytest_pveha.cli.assess.situation import RUNS, Situation
from pytest_pveha.run.forecast.topology import GuestPart, NodePart
from pytest_pveha.run.forecast.what_if import FailureRow, WhatIf
from pytest_pveha.terms.counts import counted

T = TypeVar("T")

ACROSS = 5
"""Nodes side by side. A larger cluster has several such bands, each with all links and storages."""
GUESTS = 8
"""Guests that a node's box shows."""

WIDTH, LABELS, GAP = 984, 190, 12
_WIDEST, _BAR, _HEAD, _GUEST = 250, 40, 50, 26
_LETTER = 7.4
"""Pixels that a letter takes at most, on average."""
_COMES_BACK = ("restarts", "may-stay-down")


@dataclass(frozen=True, slots=True)
class ConnectionBar:
    """A link, the quorum device or a storage: a line across the nodes that it connects."""

    y: int
    label: str
    note: str
    taps: tuple[int, ...]
    """Where its nodes are, from left to right."""
    joined: bool
    """Whether the nodes share it; otherwise each has its own."""
    single_point: bool
    tip: str


@dataclass(frozen=True, slots=True)
class GuestLabel:
    """A guest in its node's box."""

    y: int
    label: str
    kind: str
    """``ha``, ``not-ha``, or ``lost``: under HA, and yet it stays down with its node."""
    tip: str


@dataclass(frozen=True, slots=True)
class Box:
    """A node."""

    x: int
    label: str
    note: str
    single_point: bool
    """During an outage: whether it is lost."""
    tip: str
    chips: tuple[GuestLabel, ...]
    more: str


@dataclass(frozen=True, slots=True)
class Band:
    """Some nodes side by side, as one picture."""

    height: int
    top: int
    """Where the boxes begin."""
    box_width: int
    box_height: int
    bars: tuple[ConnectionBar, ...]
    boxes: tuple[Box, ...]


def bands(forecast: WhatIf) -> Iterator[Band]:
    """Yield the pictures of the cluster."""
    for nodes, width in _side_by_side(forecast.topology.nodes):
        yield _band(forecast, nodes, width)


def outage_bands(now: Situation) -> Iterator[Band]:
    """Yield the pictures of the nodes and guests as they are now. Only what isn't known to run is marked."""
    for nodes, width in _side_by_side(list(now.nodes)):
        boxes = []
        for number, node in enumerate(nodes):
            guests = [
                ("lost" if one.state not in RUNS else "ha" if one.ha else "not-ha", one.name, f"{one.sid}: {one.state}")
                for one in now.guests
                if one.node == node
            ]
            x, state = GAP + number * (width + GAP), now.nodes[node]
            boxes.append(Box(x, _cut(node, width - 44), state, state != "online", node, *_chips(guests, GAP, width)))
        yield Band(_height(boxes) + 2 * GAP, GAP, width, _height(boxes), (), tuple(boxes))


def _side_by_side(nodes: Sequence[T]) -> Iterator[tuple[Sequence[T], int]]:
    """Yield each band's nodes, and the width of a box."""
    count = -(-len(nodes) // ACROSS)
    across = -(-len(nodes) // count)
    for start in range(0, len(nodes), across):
        yield nodes[start : start + across], min(_WIDEST, (WIDTH - LABELS) // across - GAP)


def _height(boxes: Sequence[Box]) -> int:
    return _HEAD + _GUEST * max(len(box.chips) + bool(box.more) for box in boxes) + GAP // 2


def _chips(guests: Sequence[tuple[str, str, str]], top: int, width: int) -> tuple[tuple[GuestLabel, ...], str]:
    """Return the chips of guests that are given as kind, name and tip, and the line about those that don't fit."""
    shown = sorted(guests, key=lambda guest: ("lost", "ha", "not-ha").index(guest[0]))[:GUESTS]
    chips = tuple(
        GuestLabel(top + _HEAD + number * _GUEST, _cut(f"{'✕ ' * (kind == 'lost')}{name}", width - 30), kind, tip)
        for number, (kind, name, tip) in enumerate(shown)
    )
    return chips, f"and {counted(len(guests) - GUESTS, 'more guest')}" if guests[GUESTS:] else ""


def _band(forecast: WhatIf, nodes: Sequence[NodePart], width: int) -> Band:
    parts, rows = forecast.topology, {(row.kind, row.name): row for row in forecast.rows}
    left = {node.name: LABELS + number * (width + GAP) for number, node in enumerate(nodes)}

    def bar(
        y: int, label: str, note: str, on: Collection[str], about: Sequence[FailureRow], *, joined: bool = True
    ) -> ConnectionBar:
        taps = tuple(x + width // 2 for name, x in left.items() if name in on)
        single = any(row.single_point for row in about)
        tip = " ".join(f"{row.title}: {' '.join(row.sentences)}" for row in about)
        return ConnectionBar(
            y, _cut(label, LABELS - 30), "single point of failure" if single else note, taps, joined, single, tip
        )

    bars: list[ConnectionBar] = []
    if device := parts.quorum_device:
        bars.append(bar(_BAR // 2, "quorum device", _cut(device, LABELS), left, [rows["quorum-device", device]]))
    for link in parts.links:
        y = len(bars) * _BAR + _BAR // 2
        bars.append(bar(y, f"link {link.name}", "corosync", link.addresses, [rows["link", link.name]]))
    top = len(bars) * _BAR + GAP // 2
    running = {node.name: [one for one in parts.guests if one.node == node.name and one.running] for node in nodes}
    boxes = tuple(
        _box(node, running[node.name], rows["node", node.name], left[node.name], top, width) for node in nodes
    )
    height = _height(boxes)
    y = top + height + GAP // 2 + _BAR // 2
    if hosts := [row for row in forecast.rows if row.kind == "ceph-host"]:
        bars.append(bar(y, "Ceph", "hosts with OSDs or mons", {row.name for row in hosts}, hosts))
        y += _BAR
    for storage in parts.storages:
        note = f"{storage.type}, {'shared' if storage.shared else 'local to each node'}"
        bars.append(bar(y, storage.name, note, storage.nodes, [rows["storage", storage.name]], joined=storage.shared))
        y += _BAR
    return Band(y - _BAR // 2 + 2, top, width, height, tuple(bars), boxes)


def _box(node: NodePart, guests: Sequence[GuestPart], row: FailureRow, x: int, top: int, width: int) -> Box:
    fates = {guest.sid: guest.fate for guest in row.guests}

    def kind(guest: GuestPart) -> str:
        return "not-ha" if not guest.ha else "ha" if fates.get(guest.sid, "restarts") in _COMES_BACK else "lost"

    def tip(one: GuestPart) -> str:
        return f"{one.sid} {one.name}, {one.memory / 2**30:g} GiB, disks on: {', '.join(one.storages) or 'none'}"

    roles = [*["HA master"] * node.master, *["maintenance"] * node.maintenance]
    note = ", ".join(roles or [f"{node.used / 2**30:.0f} of {node.memory / 2**30:.0f} GiB used"] * bool(node.memory))
    return Box(
        x,
        _cut(node.name, width - 44),
        "single point of failure" if row.single_point else note,
        row.single_point,
        f"{row.title}: {' '.join(row.sentences)}",
        *_chips([(kind(guest), guest.name, tip(guest)) for guest in guests], top, width),
    )


def _cut(text: str, pixels: int) -> str:
    most = int(pixels / _LETTER)
    return text if len(text) <= most else f"{text[: most - 1]}…"
