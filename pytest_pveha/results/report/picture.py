"""Lays out lanes of bars over a time axis. The page draws the shapes as SVG, and the record also in its PDF."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from pytest_pveha.terms import words
from pytest_pveha.terms.durations import length, limit

WIDTH: Final = 720.0
FONT_SIZE: Final = 12.0

_CHARACTER: Final = 6.9
"""The mean width of a character in the widest font that draws the picture."""
_LEFT = 144.0
_RIGHT = WIDTH - 24.0
_NAME: Final = 20
_TIER = 15.0
_ROW = 25.0
_BAR = 19.0
_AXIS = 17.0
_GAP = 4.0
_TICKS: Final = (10, 30, 60, 120, 300, 600, 1200, 3600, 7200, 21600, 86400)
_MOST_TICKS: Final = 7
_FARTHEST_RTO: Final = 2.5
"""An RTO is drawn only up to this multiple of the longest bar, which would otherwise be too short for its label."""

Anchor = Literal["start", "middle", "end"]


class Paint(NamedTuple):
    fill: str
    outline: str


PAINTS: Final = {
    "step": Paint("#dce9f7", "#4a86c5"),
    "down": Paint("#fcebea", "#d0483f"),
    "unsure": Paint("#f6f8fa", "#57606a"),
    "up": Paint("#e8f5ee", "#4f9f7a"),
    "calculated": Paint("#ffffff", "#57606a"),
    "moment": Paint("#57606a", "#57606a"),
    "limit": Paint("#1c2128", "#1c2128"),
    "text": Paint("#1c2128", "#1c2128"),
    "tick": Paint("#57606a", "#57606a"),
}
"""Each look on paper. On a screen, the page's style sheet replaces these colours."""


# --- what to show, in seconds since the fault


class Bar(NamedTuple):
    begin: float
    end: float | None
    """None: as far as the picture goes."""
    look: str
    labels: tuple[str, ...] = ()
    """What happens during it. It gets the first of these that fits."""


class Lane(NamedTuple):
    name: str
    bars: tuple[Bar, ...]
    rto: float | None = None


class Mark(NamedTuple):
    at: float
    label: str


# --- where to draw it, from the top left corner


class Box(NamedTuple):
    x: float
    y: float
    width: float
    height: float
    look: str


class Rule(NamedTuple):
    """A vertical line."""

    x: float
    top: float
    bottom: float
    look: str


class Label(NamedTuple):
    x: float
    y: float
    """The baseline."""
    text: str
    anchor: Anchor = "start"
    look: str = "text"


@dataclass(frozen=True, slots=True)
class Picture:
    """Draw the rules first, then the boxes, the limits and the labels."""

    height: float
    rules: tuple[Rule, ...]
    boxes: tuple[Box, ...]
    limits: tuple[Rule, ...]
    labels: tuple[Label, ...]


def draw(lanes: Sequence[Lane], marks: Sequence[Mark]) -> Picture:
    """Lay out a row of bars for each lane, below the labels of the marks and the RTOs."""
    axis = _Axis(_reach(lanes, marks))
    rtos = sorted({lane.rto for lane in lanes if lane.rto and lane.rto <= axis.reach})
    flags = _flags([*marks, *(Mark(rto, f"you allow {limit(rto)}") for rto in rtos)], axis)
    top = max(flag.y for _, flag in flags) + 2 * _GAP
    bottom = top + _ROW * len(lanes)
    mark_lines = []
    labels = []
    for mark, flag in flags:
        mark_lines.append(Rule(axis.x(mark.at), flag.y - FONT_SIZE + 2, bottom - _GAP, "moment"))
        labels.append(flag)
    labels += axis.labels(bottom + FONT_SIZE)
    boxes = []
    rto_lines = []
    for number, lane in enumerate(lanes):
        y = top + _ROW * number
        its_boxes, its_labels = _draw_lane(lane, y, axis)
        boxes += its_boxes
        labels += its_labels
        if lane.rto in rtos:
            rto_lines.append(Rule(axis.x(lane.rto or 0.0), y - 3, y + _BAR + 3, "limit"))
    return Picture(bottom + _AXIS, tuple(mark_lines), tuple(boxes), tuple(rto_lines), tuple(labels))


def _draw_lane(lane: Lane, y: float, axis: _Axis) -> tuple[list[Box], list[Label]]:
    """Return the lane's bars at height ``y``, and its labels: its name, and in each bar the first text that fits."""
    baseline = y + (_BAR + FONT_SIZE) / 2 - 1.5  # centres the text in the bar
    boxes = []
    labels = [Label(0.0, baseline, words.short(lane.name, _NAME))]
    for bar in lane.bars:
        end = axis.reach if bar.end is None else bar.end
        left = axis.x(bar.begin)
        right = axis.x(end)
        boxes.append(Box(left, y, right - left, _BAR, bar.look))
        edges = [left, right]
        if lane.rto and bar.begin < lane.rto < end:
            edges.insert(1, axis.x(lane.rto))
        if label := _first_that_fits(bar.labels, edges, baseline):
            labels.append(label)
    return boxes, labels


def _first_that_fits(texts: Sequence[str], edges: Sequence[float], baseline: float) -> Label | None:
    """Return the first text that fits between two neighbouring edges, so that none crosses it."""
    for text in texts:
        for left, right in pairwise(edges):
            if _width(text) + 2 * _GAP < right - left:
                return Label(left + _GAP + 1, baseline, text)
    return None


def _reach(lanes: Sequence[Lane], marks: Sequence[Mark]) -> float:
    """Return the seconds that the axis covers: the last bar or mark, and each RTO that isn't far beyond it."""
    moments = [1.0, *(mark.at for mark in marks)]
    for lane in lanes:
        moments += [bar.end or bar.begin for bar in lane.bars]
    last = max(moments)
    rtos = [lane.rto for lane in lanes if lane.rto and lane.rto <= last * _FARTHEST_RTO]
    return max([last * 1.15, *(rto * 1.03 for rto in rtos)])  # the factors leave room on the right


class _Axis(NamedTuple):
    reach: float

    def x(self, seconds: float) -> float:
        return round(_LEFT + (_RIGHT - _LEFT) * max(seconds, 0.0) / self.reach, 1)

    def labels(self, y: float) -> Iterator[Label]:
        step = next((step for step in _TICKS if self.reach / step <= _MOST_TICKS), self.reach)
        for number in range(int(self.reach // step) + 1):
            yield Label(self.x(number * step), y, length(number * step) if number else "0", "middle", "tick")


def _flags(marks: Sequence[Mark], axis: _Axis) -> list[tuple[Mark, Label]]:
    """Return each mark with a label in the highest place that is free, or else in a new tier below the others."""
    placed: list[tuple[Mark, Label]] = []
    for mark in marks:
        x = axis.x(mark.at)
        free = (label for label in _places(mark.label, x, len(marks)) if not _collides(label, x, placed, axis))
        lowest = max((label.y for _, label in placed), default=0.0)
        in_new_tier = next(_places(mark.label, x, 1))._replace(y=lowest + _TIER)
        placed.append((mark, next(free, in_new_tier)))
    return placed


def _places(text: str, x: float, tiers: int) -> Iterator[Label]:
    """Yield the places beside a line that lie inside the picture, the highest first."""
    for tier in range(1, tiers + 1):
        if x - _width(text) >= _LEFT / 2:
            yield Label(x - _GAP, _TIER * tier, text, "end")
        if x + _width(text) + _GAP <= WIDTH:
            yield Label(x + _GAP, _TIER * tier, text, "start")


def _collides(label: Label, x: float, placed: Sequence[tuple[Mark, Label]], axis: _Axis) -> bool:
    """Return whether the label, or its line at ``x``, would cross a placed label or that one's line."""
    left, right = _extent(label)
    for mark, other in placed:
        other_left, other_right = _extent(other)
        if other.y == label.y and left < other_right + _GAP and other_left < right + _GAP:
            return True
        # each line runs down from its label, so it can cross only lower labels
        if other.y < label.y and left < axis.x(mark.at) < right:
            return True
        if other.y > label.y and other_left < x < other_right:
            return True
    return False


def _extent(label: Label) -> tuple[float, float]:
    if label.anchor == "end":
        return label.x - _width(label.text), label.x
    return label.x, label.x + _width(label.text)


def _width(text: str) -> float:
    return len(text) * _CHARACTER
