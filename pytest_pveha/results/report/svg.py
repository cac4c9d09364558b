"""The report's charts, as inline SVG: bars against objectives, phases as steps, outages as lanes, curves, margins.

Coordinates are rounded to a tenth, so that the same data give the same bytes. Colours come from the page's style (dark
mode, print), and from presentation attributes where a policy blocks it. Thickness, hatching and words show the same
without colour. Each chart is ``role="img"`` with title and description, and the page has the same data in a table.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from markupsafe import Markup

from pytest_pveha.terms.durations import duration, limit

WIDTH = 720.0
_LABELS = 184.0
_FIGURES = 104.0
_ROW = 30.0
_TOP = 34.0
_CAPTION = 14.0
_MARGIN = 140.0
_AXIS = 56.0
_PANEL = 96.0
_HEADING = 46.0
_CHAR = 7.3
"""Mean width of a character of 13 px in the fonts the page asks for."""

_STEPS = (1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1200, 1800, 3600, 7200, 10800, 21600, 43200, 86400)
"""Distances between an axis's lines that people can add up, in seconds."""

_INK = "#1c2128"
_SOFT = "#57606a"
_LINE = "#d5dbe1"
_BLUE = "#4a86c5"
_GREEN = "#4f9f7a"
_RED = "#d0483f"
_PAINT = {
    **dict.fromkeys(("bar", "step"), f'fill="{_BLUE}"'),
    **dict.fromkeys(("calm", "good"), f'fill="{_GREEN}"'),
    **dict.fromkeys(("bad", "rejected"), f'fill="{_RED}"'),
    "inconclusive": 'fill="#7a5600"',
    **dict.fromkeys(("grid", "track"), f'fill="none" stroke="{_LINE}"'),
    **dict.fromkeys(("link", "mark"), f'stroke="{_SOFT}" stroke-dasharray="2 3"'),
    "unknown": f'fill="none" stroke="{_SOFT}" stroke-dasharray="2 3"',
    "whisker": f'fill="none" stroke="{_INK}" stroke-width="1.6"',
    "objective": f'stroke="{_INK}" stroke-width="2.5" stroke-dasharray="5 3"',
    "fault": f'stroke="{_INK}" stroke-width="2"',
    **dict.fromkeys(("label", "figure", "inside", "flag"), f'fill="{_INK}"'),
    **dict.fromkeys(("tick", "demand"), f'fill="{_SOFT}" font-size="11.5"'),
    **dict.fromkeys(("plate", "number"), 'fill="#fff"'),
    "curve": f'fill="none" stroke="{_BLUE}" stroke-width="2"',
    "band": f'fill="{_LINE}" opacity=".55"',
    "hatch": 'fill="#fff" opacity=".35"',
}
"""How a class looks where the page's style is missing."""


@dataclass(frozen=True, slots=True)
class ValueBar:
    """A measured value with its bounds and its objective. ``high`` is None if the end was never seen."""

    label: str
    value: float | None
    low: float
    high: float | None
    objective: float | None
    verdict: str
    floor: bool = False
    """Whether the value must be at least the objective."""


@dataclass(frozen=True, slots=True)
class PhaseBar:
    """A phase from ``begin`` to ``end``, in seconds after the fault. The last phase has no ``end``.

    ``number`` is the phase's number in the table. ``calm`` means that everything answered again by then.
    """

    number: int
    label: str
    begin: float
    end: float | None
    calm: bool = False


@dataclass(frozen=True, slots=True)
class Segment:
    """Equal answers of a probe in a row, in seconds after the fault."""

    start: float
    end: float
    answer: str


@dataclass(frozen=True, slots=True)
class Lane:
    """One probe's answers over the test."""

    label: str
    segments: tuple[Segment, ...]


@dataclass(frozen=True, slots=True)
class Mark:
    """A numbered moment, in seconds after the fault."""

    number: int
    at: float
    label: str


@dataclass(frozen=True, slots=True)
class Curve:
    """A quantity over time: seconds after the fault, each with its value."""

    label: str
    points: tuple[tuple[float, float], ...]
    logarithmic: bool = False


def bars(ident: str, title: str, description: str, rows: Sequence[ValueBar]) -> Markup:
    """Draw measured values as bars with error whiskers, each with a tick at its objective."""
    edges = [edge for row in rows for edge in (row.low, row.high, row.objective) if edge is not None]
    scale = _Scale(min([0.0, *edges]), max([0.0, *edges]) * 1.04, _LABELS, WIDTH - _FIGURES)
    objectives = {(row.objective, row.floor) for row in rows if row.objective is not None}
    top = _TOP
    parts = []
    if len(objectives) == 1:  # a shared objective gets a caption above the axis
        objective, is_minimum = objectives.pop()
        caption = f"objective {'at least ' if is_minimum else ''}{limit(objective)}"
        parts.append(_text("demand", scale.x(objective), 12.0, caption, anchor="middle"))
        top += _CAPTION
    height = top + _ROW * len(rows)
    parts += [scale.grid(height, y=top - _TOP), scale.labels(y=top - _TOP)]
    for index, row in enumerate(rows):
        parts.append(_bar(scale, row, top + _ROW * index))
    return _chart(ident, title, description, height, parts)


def steps(ident: str, title: str, description: str, rows: Sequence[PhaseBar]) -> Markup:
    """Draw phases below each other. Each bar begins where the previous one ended.

    A phase without an end is a moment, and gets a dot.
    """
    reach = max((edge for row in rows for edge in (row.begin, row.end) if edge is not None), default=0.0)
    scale = _Scale(min((row.begin for row in rows), default=0.0), reach * 1.02, _LABELS, WIDTH - _FIGURES)
    height = _TOP + _ROW * len(rows)
    parts = [scale.grid(height), scale.labels()]
    for index, row in enumerate(rows):
        y = _TOP + _ROW * index
        begin = scale.x(row.begin)
        end = scale.x(row.end if row.end is not None else row.begin)
        css = "step calm" if row.calm else "step"
        parts.append(_label(f"{row.number}  {row.label}", y))
        if row.end is None:
            parts.append(Markup('<circle {} cx="{}" cy="{}" r="5"/>').format(_look(css), _n(begin), _n(y + 15)))
            parts.append(_figure(f"at {duration(row.begin)}", y))
            continue
        parts.append(_rect(css, begin, end, y + 7, 16))
        parts.append(_figure(duration(row.end - row.begin), y))
        if index + 1 < len(rows):
            parts.append(_line("link", end, y + 23, end, y + _ROW + 7))
    return _chart(ident, title, description, height, parts)


def lanes(
    ident: str, title: str, description: str, rows: Sequence[Lane], marks: Sequence[Mark], *, fault: bool = True
) -> Markup:
    """Draw a lane for each probe: thin while it answers, hatched while it doesn't, dotted where nobody can tell.

    The marks' numbers stand above the lanes, in tiers that are 18 high. ``fault`` draws a line at time zero.
    """
    edges = [edge for row in rows for segment in row.segments for edge in (segment.start, segment.end)]
    scale = _Scale(min(edges, default=0.0), max(edges, default=0.0), _LABELS, WIDTH - 24)
    flags, tiers = _flags(scale, marks)
    top = _TOP + 18.0 * tiers
    height = top + _ROW * len(rows)
    parts = [
        _hatch(ident),
        scale.grid(height, y=18.0 * tiers),
        *(_line("mark", scale.x(mark.at), y + 16, scale.x(mark.at), height) for mark, y in flags),
    ]
    for index, row in enumerate(rows):
        parts.append(_lane(ident, scale, row, top + _ROW * index))
    if fault:
        parts.append(_line("fault", scale.x(0.0), 18.0 * tiers + 24, scale.x(0.0), height))
    parts += [scale.labels(y=18.0 * tiers), *(_flag(scale, mark, y) for mark, y in flags)]
    return _chart(ident, title, description, height, parts)


def curves(ident: str, title: str, description: str, rows: Sequence[Curve], band: Segment | None) -> Markup:
    """Draw curves below each other over one time axis, with the fault as a line, and one named span shaded."""
    times = [at for row in rows for at, _ in row.points]
    scale = _Scale(min([0.0, *times]), max([0.0, *times]), _AXIS, WIDTH - 24)
    parts = []
    for index, row in enumerate(rows):
        top = _HEADING + (_PANEL + _HEADING) * index
        if band is not None:
            low = scale.x(band.start)
            high = scale.x(band.end)
            parts.append(_rect("band", low, high, top, _PANEL))
            parts.append(_text("demand", (low + high) / 2, top - 4, band.answer, anchor="middle"))
        parts += [_line("fault", scale.x(0.0), top, scale.x(0.0), top + _PANEL), _curve(scale, row, top)]
    height = (_PANEL + _HEADING) * len(rows)
    return _chart(ident, title, description, height + 20, [*parts, scale.labels(y=height)])


def _curve(scale: _Scale, row: Curve, top: float) -> Markup:
    """Draw one curve in the panel that begins at ``top``, with its label and round grid levels."""
    levels = _grid_levels(row)

    def y(value: float) -> float:
        low = levels[0]
        high = levels[-1]
        share = math.log(max(value, low) / low, high / low) if row.logarithmic else value / high
        return top + _PANEL * (1 - share)

    label = f"{row.label} (logarithmic)" if row.logarithmic else row.label
    parts = [_text("label", 0.0, top - 16, label, anchor="start")]
    for level in levels:
        parts.append(_line("grid", _AXIS, y(level), WIDTH - 24, y(level)))
        parts.append(_text("tick", _AXIS - 8, y(level) + 4, f"{level:g}", anchor="end"))
    points = " ".join(f"{_n(scale.x(at))},{_n(y(value))}" for at, value in row.points)
    return Markup("").join([*parts, Markup('<polyline {} points="{}"/>').format(_look("curve"), points)])


def _grid_levels(row: Curve) -> list[float]:
    """Return round values that enclose the curve, lowest first: powers of ten, or else zero, a middle and a top."""
    values = [value for _, value in row.points if value > 0] or [1.0]
    power = math.ceil(math.log10(max(values)))
    if row.logarithmic:
        lowest_power = min(math.floor(math.log10(min(values))), power - 1)
        return [10.0**exponent for exponent in range(lowest_power, power + 1)]
    round_tops = [10.0**power * part for part in (0.2, 0.4, 0.6, 1.0, 2.0)]
    axis_top = next(top for top in round_tops if top >= max(values))
    return [0.0, axis_top / 2, axis_top]


def margin(
    value: float | None, low: float, high: float | None, objective: float, verdict: str, *, origin: float = 0.0
) -> Markup:
    """Draw a measured value within its objective, as small as a table's cell. The text beside it says the same."""
    bar_end = low if value is None else value
    # the scale leaves room on the right of the objective, and grows for a value far beyond it
    span = max(objective - origin, (bar_end - origin) * 0.93, ((high or bar_end) - origin) * 0.93)
    scale = _Scale(origin, origin + span * 1.15, 1.0, _MARGIN - 12)
    parts = [_rect("track", scale.x(origin), scale.x(objective), 4.0, 10.0)]
    parts.append(_rect(f"bar {_css(verdict)}", scale.x(origin), scale.x(bar_end), 4.0, 10.0))
    if high is None:
        parts.append(_arrow(scale.x(bar_end) + 1, 2.0))
    elif high > low:
        parts.append(_whisker(scale.x(low), scale.x(high), 9.0))
    parts.append(_line("objective", scale.x(objective), 0.0, scale.x(objective), 18.0))
    drawn = Markup("").join(parts)
    return Markup(
        '<svg class="margin" aria-hidden="true" viewBox="0 0 {0} 18" width="{0}" height="18">{1}</svg>'
    ).format(_n(_MARGIN), drawn)


class _Scale:
    """Converts seconds to pixels."""

    def __init__(self, low: float, high: float, left: float, right: float) -> None:
        self.low = low
        self.high = high if high > low else low + 1.0
        self._left = left
        self._right = right

    def x(self, value: float) -> float:
        share = (min(max(value, self.low), self.high) - self.low) / (self.high - self.low)
        return self._left + share * (self._right - self._left)

    def ticks(self) -> list[float]:
        """Return three to eight round numbers of seconds, for the axis."""
        rough = (self.high - self.low) / 6  # the step that would give six ticks; it is rounded up below
        magnitude = 10.0 ** math.floor(math.log10(rough))
        small = (magnitude * factor for factor in (1, 2, 5, 10))
        days = (86400.0 * factor for factor in (1, 2, 5, 10, 20, 50, 100, 200, 500, 1000))
        steps = small if rough < 1 else (*_STEPS, *days)
        step = next((step for step in steps if step >= rough), rough)
        first = math.ceil(self.low / step)
        return [n * step for n in range(first, math.floor(self.high / step) + 1)]

    def grid(self, height: float, y: float = 0.0) -> Markup:
        """Draw thin vertical lines. They belong below everything else."""
        places = [self.x(tick) for tick in self.ticks()]
        return Markup("").join(_line("grid", x, y + 24, x, height) for x in places)

    def labels(self, y: float = 0.0) -> Markup:
        """Draw the ticks' labels, in the largest unit that divides them all. They belong above everything else."""
        ticks = self.ticks()
        size = 1
        unit = "s"
        if _all_of(ticks, 3600):
            size = 3600
            unit = "h"
        elif _all_of(ticks, 60):
            size = 60
            unit = "min"
        return Markup("").join(
            _text("tick", self.x(tick), y + 18, f"{tick / size:g} {unit}" if tick else "0", anchor="middle")
            for tick in ticks
        )


def _all_of(ticks: Sequence[float], size: int) -> bool:
    """Return whether all ticks are multiples of the unit, and one isn't zero."""
    return any(ticks) and all(tick % size == 0 for tick in ticks)


def _bar(scale: _Scale, row: ValueBar, y: float) -> Markup:
    """Draw one row at height ``y``: its label, bar, error bounds, objective and figure."""
    reach = row.value if row.value is not None else row.low
    parts = [
        _label(row.label, y),
        _rect(f"bar {_css(row.verdict)}", scale.x(min(0.0, reach)), scale.x(max(0.0, reach)), y + 8, 14),
    ]
    if row.high is None:
        # an arrow shows that the value may be greater than observed
        x = scale.x(reach)
        parts.append(_arrow(x + 2, y + 8))
    elif row.high > row.low:
        low = scale.x(row.low)
        high = scale.x(row.high)
        middle = y + 15
        parts.append(_whisker(low, high, middle))
    if row.objective is not None:
        x = scale.x(row.objective)
        parts.append(_line("objective", x, y + 1, x, y + _ROW - 1))
    bound = f"> {duration(row.low)}" if row.high is None else f"≤ {duration(row.high)}"
    parts.append(_figure(bound if row.value is None else duration(row.value), y))
    return Markup("").join(parts)


def _lane(ident: str, scale: _Scale, row: Lane, y: float) -> Markup:
    """Draw one probe's lane at height ``y``. An outage gets its length written inside if that fits."""
    parts = [_label(row.label, y)]
    for segment in row.segments:
        low = scale.x(segment.start)
        high = scale.x(segment.end)
        length = duration(segment.end - segment.start)
        hint = Markup("<title>{}: {} from {} to {}</title>").format(
            row.label, segment.answer, duration(segment.start), duration(segment.end)
        )
        if segment.answer == "good":
            parts.append(_rect("good", low, high, y + 12, 6, hint))
        elif segment.answer == "bad":
            parts.append(_rect("bad", low, high, y + 5, 20, hint))
            parts += _outage_overlay(ident, low, high, y, length)
        else:
            parts.append(_rect("unknown", low, high, y + 9, 12, hint))
    return Markup("").join(parts)


def _outage_overlay(ident: str, left: float, right: float, y: float, length: str) -> list[Markup]:
    """Draw the hatching of an outage's bar, and write its ``length`` on a plate in the middle if that fits."""
    hatching = Markup('<rect fill="url(#{}-hatch)" x="{}" y="{}" width="{}" height="20"/>')
    parts = [hatching.format(ident, _n(left), _n(y + 5), _n(max(right - left, 1.5)))]
    text_width = len(length) * _CHAR
    if right - left > text_width + 16:
        middle = (left + right) / 2
        half = text_width / 2 + 5
        parts.append(_rect("plate", middle - half, middle + half, y + 7, 16))
        parts.append(_text("inside", middle, y + 19.5, length, anchor="middle"))
    return parts


def _flags(scale: _Scale, marks: Iterable[Mark]) -> tuple[list[tuple[Mark, float]], int]:
    """Return each mark with the y of its number, and the count of tiers. Close marks go into different tiers."""
    last_x_by_tier: list[float] = []
    placed: list[tuple[Mark, int]] = []
    for mark in sorted(marks, key=lambda mark: (mark.at, mark.number)):
        x = scale.x(mark.at)
        free_tiers = [tier for tier, last_x in enumerate(last_x_by_tier) if x - last_x >= 19]  # a flag is 16 wide
        if free_tiers:
            tier = free_tiers[0]
            last_x_by_tier[tier] = x
        else:
            tier = len(last_x_by_tier)
            last_x_by_tier.append(x)
        placed.append((mark, tier))
    return [(mark, 18.0 * tier) for mark, tier in placed], len(last_x_by_tier)


def _flag(scale: _Scale, mark: Mark, y: float) -> Markup:
    """Draw a mark's number in a circle at height ``y``, with its label and time as a tooltip."""
    x = scale.x(mark.at)
    return Markup('<g><title>{}: {}</title><circle {} cx="{}" cy="{}" r="8"/>{}</g>').format(
        mark.label,
        duration(mark.at),
        _look("flag"),
        _n(x),
        _n(y + 8.5),
        _text("number", x, y + 12.5, str(mark.number), anchor="middle"),
    )


def _chart(ident: str, title: str, description: str, height: float, parts: Iterable[Markup]) -> Markup:
    return Markup(
        '<svg role="img" aria-labelledby="{0}-t {0}-d" viewBox="0 0 {1} {2}" width="{1}" height="{2}" font-size="13">'
        '<title id="{0}-t">{3}</title><desc id="{0}-d">{4}</desc>{5}</svg>'
    ).format(ident, _n(WIDTH), _n(height + 4), title, description, Markup("\n").join(parts))


def _hatch(ident: str) -> Markup:
    return Markup(
        '<defs><pattern id="{}-hatch" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">'
        '<rect {} width="2" height="6"/></pattern></defs>'
    ).format(ident, _look("hatch"))


def _label(text: str, y: float) -> Markup:
    room = int((_LABELS - 16) / _CHAR)
    shown = text if len(text) <= room else text[: room - 1] + "…"
    hint = Markup("<title>{}</title>").format(text) if shown != text else Markup("")
    return Markup('<text {} x="0" y="{}">{}{}</text>').format(_look("label"), _n(y + 19.5), hint, shown)


def _figure(text: str, y: float) -> Markup:
    return _text("figure", WIDTH, y + 19.5, text, anchor="end")


def _text(css: str, x: float, y: float, text: str, *, anchor: str) -> Markup:
    return Markup('<text {} x="{}" y="{}" text-anchor="{}">{}</text>').format(_look(css), _n(x), _n(y), anchor, text)


def _rect(css: str, low: float, high: float, y: float, height: float, inside: Markup | None = None) -> Markup:
    # a short outage must remain visible
    width = max(high - low, 1.5)
    return Markup('<rect {} x="{}" y="{}" width="{}" height="{}" rx="2">{}</rect>').format(
        _look(css), _n(low), _n(y), _n(width), _n(height), inside or Markup("")
    )


def _line(css: str, x1: float, y1: float, x2: float, y2: float) -> Markup:
    return Markup('<line {} x1="{}" y1="{}" x2="{}" y2="{}"/>').format(_look(css), _n(x1), _n(y1), _n(x2), _n(y2))


def _whisker(low: float, high: float, middle: float) -> Markup:
    return Markup('<path {} d="M{} {}v10M{} {}v10M{} {}H{}"/>').format(
        _look("whisker"), *map(_n, (low, middle - 5, high, middle - 5, low, middle, high))
    )


def _arrow(x: float, y: float) -> Markup:
    return Markup('<path {} d="M{} {}l8 7l-8 7"/>').format(_look("whisker"), _n(x), _n(y))


def _look(css: str) -> Markup:
    """Return an element's class, and its presentation attributes by the last known name in it."""
    known = [_PAINT[name] for name in css.split() if name in _PAINT]
    return Markup('class="{}" {}').format(css, Markup(known[-1]))


def _css(verdict: str) -> str:
    return "".join(char if char.isalnum() and char.isascii() else "-" for char in verdict)


def _n(value: float) -> str:
    """Return a coordinate, rounded to a tenth, always in the same form."""
    text = f"{value:.1f}".removesuffix(".0")
    return "0" if text == "-0" else text
