"""A key figure in the last runs, with its limit and the updates between the runs, as inline SVG."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from markupsafe import Markup

from pytest_pveha.results.report.comparison_text import day
from pytest_pveha.results.report.key_figures import KeyFigure
from pytest_pveha.terms import durations

_WIDTH = 480
_HEIGHT = 160
_LEFT = 44.0
_RIGHT = _WIDTH - 44.0
_TOP = 34.0
_BOTTOM = _HEIGHT - 20.0
_MOST_LABELLED_UPDATES: Final = 4


def trend_chart(figure: KeyFigure) -> Markup:
    """Return the chart; empty unless two runs have measured the figure. Its axis begins at zero."""
    known = [point.value for point in figure.trend if point.value is not None]
    if not known:
        return Markup("")
    chart = _Chart(figure, highest=max(1.0, figure.limit or 0.0, *known))
    description = (
        f"{figure.name} in the last {len(figure.trend)} runs, "
        f"from {durations.length(min(known))} to {durations.length(max(known))}"
    )
    parts = Markup("").join([*chart.axis(), *chart.updates(), *chart.limit(), *chart.values()])
    shape = Markup('<svg class="first-trend" viewBox="0 0 {} {}" font-size="12" role="img" aria-label="{}">{}</svg>')
    return shape.format(_WIDTH, _HEIGHT, description, parts)


@dataclass(frozen=True, slots=True)
class _Chart:
    figure: KeyFigure
    highest: float

    def x(self, run: float) -> float:
        return round(_LEFT + (_RIGHT - _LEFT) * run / (len(self.figure.trend) - 1), 1)

    def y(self, seconds: float) -> float:
        return round(_BOTTOM - (_BOTTOM - _TOP) * seconds / self.highest, 1)

    def axis(self) -> Iterator[Markup]:
        yield _line("first-axis", 0, _BOTTOM, _WIDTH, _BOTTOM)
        yield _text(0, _HEIGHT - 4, day(self.figure.trend[0].finished), "start", "first-tick")
        yield _text(_WIDTH, _HEIGHT - 4, "this run", "end", "first-tick")

    def updates(self) -> Iterator[Markup]:
        """Yield a line between the two runs of each update. Many updates have only the last one labelled."""
        places = [self.x(run - 0.5) for run, point in enumerate(self.figure.trend) if run and point.updates]
        for x in places:
            yield _line("first-update", x, 15, x, _BOTTOM, dashes="3 3")
        for x in places if len(places) <= _MOST_LABELLED_UPDATES else places[-1:]:
            yield _text(x, 11, "update", "middle", "first-tick")

    def limit(self) -> Iterator[Markup]:
        if self.figure.limit:
            y = self.y(self.figure.limit)
            yield _line("first-limit", 0, y, _WIDTH, y)
            yield _text(0, y - 6, f"you allow {durations.limit(self.figure.limit)}", "start")

    def values(self) -> Iterator[Markup]:
        """Yield the line, a dot for each run, and the first and the last value."""
        places = []
        labels = []
        for run, point in enumerate(self.figure.trend):
            if point.value is None:
                continue
            x = self.x(run)
            y = self.y(point.value)
            value = durations.length(point.value)
            places.append(f"{x},{y}")
            is_low = y > _BOTTOM - 24
            labels.append(_text(x, y - 8 if is_low else y + 17, value, "middle"))
            dot = Markup('<circle class="first-point" fill="#4a86c5" cx="{}" cy="{}" r="4"><title>{}</title></circle>')
            yield dot.format(x, y, "; ".join([f"{value} on {day(point.finished)}", *point.updates]))
        line = Markup('<polyline class="first-line" fill="none" stroke="#4a86c5" stroke-width="2" points="{}"/>')
        yield line.format(" ".join(places))
        yield from (labels[0], labels[-1])


def _line(css: str, x1: float, y1: float, x2: float, y2: float, dashes: str = "none") -> Markup:
    shape = Markup('<line class="{}" stroke="#57606a" stroke-dasharray="{}" x1="{}" y1="{}" x2="{}" y2="{}"/>')
    return shape.format(css, dashes, x1, y1, x2, y2)


def _text(x: float, y: float, text: str, anchor: str, css: str = "first-text") -> Markup:
    return Markup('<text class="{}" text-anchor="{}" x="{}" y="{:.1f}">{}</text>').format(css, anchor, x, y, text)
