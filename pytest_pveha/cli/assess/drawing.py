"""Lay out the drawing of a cluster: a column for each node with its guests, links above them, storages below.

The template draws these shapes, so all names stay text.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from pytest_pveha.cli.assess.outage_text import RUNS, GuestNow, Situation
from pytest_pveha.run.forecast.topology import GuestPart, NodePart
from pytest_pveha.run.forecast.what_if import FailureRow, WhatIf
from pytest_pveha.terms.counts import counted

ACROSS = 5
"""Nodes side by side. A larger cluster has several such bands, each with all links and storages."""
GUESTS = 8
"""Guests that a node's box shows."""

WIDTH = 984
LABELS = 190
GAP = 12
_WIDEST = 250
_BAR = 40
_HEAD = 50
_GUEST = 26
_LETTER = 7.4
"""Pixels that a letter takes at most, on average."""
_COMES_BACK = ("restarts", "may-stay-down")


class _ShownGuest(NamedTuple):
    kind: str
    """``lost``, ``ha`` or ``not-ha``."""
    name: str
    tip: str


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
    """Yield the pictures of the nodes and guests during an outage. Whatever isn't known to run is marked as lost."""
    for nodes, width in _side_by_side(list(now.nodes)):
        boxes = []
        for number, node in enumerate(nodes):
            guests = [_as_it_is_now(guest) for guest in now.guests if guest.node == node]
            # ``x`` is the left edge of the node's box
            x = GAP + number * (width + GAP)
            state = now.nodes[node]
            boxes.append(Box(x, _cut(node, width - 44), state, state != "online", node, *_chips(guests, GAP, width)))
        yield Band(_height(boxes) + 2 * GAP, GAP, width, _height(boxes), (), tuple(boxes))


def _side_by_side[T](nodes: Sequence[T]) -> Iterator[tuple[Sequence[T], int]]:
    """Split the nodes evenly into bands of at most ``ACROSS``. Yield each band's nodes, and the width of a box."""
    band_count = ceil(len(nodes) / ACROSS)
    per_band = ceil(len(nodes) / band_count)
    for start in range(0, len(nodes), per_band):
        yield nodes[start : start + per_band], min(_WIDEST, (WIDTH - LABELS) // per_band - GAP)


def _height(boxes: Sequence[Box]) -> int:
    return _HEAD + _GUEST * max(len(box.chips) + bool(box.more) for box in boxes) + GAP // 2


def _as_it_is_now(guest: GuestNow) -> _ShownGuest:
    kind = "ha" if guest.ha else "not-ha"
    return _ShownGuest(kind if guest.state in RUNS else "lost", guest.name, f"{guest.sid}: {guest.state}")


def _chips(guests: Sequence[_ShownGuest], top: int, width: int) -> tuple[tuple[GuestLabel, ...], str]:
    """Return the labels of the guests that fit into a box, the lost ones first, and a line about the rest."""
    shown = sorted(guests, key=lambda guest: ("lost", "ha", "not-ha").index(guest.kind))[:GUESTS]
    labels = []
    for number, guest in enumerate(shown):
        name = f"✕ {guest.name}" if guest.kind == "lost" else guest.name
        labels.append(GuestLabel(top + _HEAD + number * _GUEST, _cut(name, width - 30), guest.kind, guest.tip))
    rest = f"and {counted(len(guests) - GUESTS, 'more guest')}" if len(guests) > GUESTS else ""
    return tuple(labels), rest


def _band(forecast: WhatIf, nodes: Sequence[NodePart], width: int) -> Band:
    """Lay out these nodes side by side, with bars for the quorum device and links above, and for storages below."""
    topology = forecast.topology
    rows = {(row.kind, row.name): row for row in forecast.rows}
    x_by_node = {node.name: LABELS + number * (width + GAP) for number, node in enumerate(nodes)}

    def bar(
        y: int, label: str, note: str, on: Collection[str], about: Sequence[FailureRow], *, joined: bool = True
    ) -> ConnectionBar:
        """Return a bar that taps the nodes in ``on``. The forecast's rows ``about`` the part give its tooltip."""
        taps = tuple(x + width // 2 for name, x in x_by_node.items() if name in on)
        is_single_point = any(row.single_point for row in about)
        tip = " ".join(f"{row.title}: {' '.join(row.sentences)}" for row in about)
        if is_single_point:
            note = "single point of failure"
        return ConnectionBar(y, _cut(label, LABELS - 30), note, taps, joined, is_single_point, tip)

    bars: list[ConnectionBar] = []
    if device := topology.quorum_device:
        bars.append(bar(_BAR // 2, "quorum device", _cut(device, LABELS), x_by_node, [rows["quorum-device", device]]))
    for link in topology.links:
        y = len(bars) * _BAR + _BAR // 2
        bars.append(bar(y, f"link {link.name}", "corosync", link.addresses, [rows["link", link.name]]))
    top = len(bars) * _BAR + GAP // 2
    boxes = []
    for node in nodes:
        running = [guest for guest in topology.guests if guest.node == node.name and guest.running]
        boxes.append(_box(node, running, rows["node", node.name], x_by_node[node.name], top, width))
    height = _height(boxes)
    y = top + height + GAP // 2 + _BAR // 2
    if hosts := [row for row in forecast.rows if row.kind == "ceph-host"]:
        bars.append(bar(y, "Ceph", "hosts with OSDs or mons", {row.name for row in hosts}, hosts))
        y += _BAR
    for storage in topology.storages:
        note = f"{storage.type}, {'shared' if storage.shared else 'local to each node'}"
        bars.append(bar(y, storage.name, note, storage.nodes, [rows["storage", storage.name]], joined=storage.shared))
        y += _BAR
    return Band(y - _BAR // 2 + 2, top, width, height, tuple(bars), tuple(boxes))


def _box(node: NodePart, guests: Sequence[GuestPart], row: FailureRow, x: int, top: int, width: int) -> Box:
    """Lay out a node with its guests. ``row`` says what happens to them if the node fails."""
    fates = {guest.sid: guest.fate for guest in row.guests}
    shown = []
    for guest in guests:
        kind = "not-ha"
        if guest.ha:
            kind = "ha" if fates.get(guest.sid, "restarts") in _COMES_BACK else "lost"
        disks = ", ".join(guest.storages) or "none"
        tip = f"{guest.sid} {guest.name}, {guest.memory / 2**30:g} GiB, disks on: {disks}"
        shown.append(_ShownGuest(kind, guest.name, tip))
    note = "single point of failure" if row.single_point else _note(node)
    tip = f"{row.title}: {' '.join(row.sentences)}"
    return Box(x, _cut(node.name, width - 44), note, row.single_point, tip, *_chips(shown, top, width))


def _note(node: NodePart) -> str:
    """Return the node's special roles, or else its use of memory."""
    if node.master:
        return "HA master, maintenance" if node.maintenance else "HA master"
    if node.maintenance:
        return "maintenance"
    return f"{node.used / 2**30:.0f} of {node.memory / 2**30:.0f} GiB used" if node.memory else ""


def _cut(text: str, pixels: int) -> str:
    most = int(pixels / _LETTER)
    return text if len(text) <= most else f"{text[: most - 1]}…"
