"""The bars of page one, and the trends of key figures, as inline SVG.

Their colours come from the page's style sheet; the attributes count where that is blocked.
"""

from __future__ import annotations

from markupsafe import Markup

from pytest_pveha.results.report.key_figures import KeyFigure
from pytest_pveha.results.report.power_cut import TimelineBar
from pytest_pveha.results.report.values import Claim
from pytest_pveha.terms.figures import quantity

_TREND_WIDTH, _TREND_HEIGHT, _EDGE = 120.0, 20.0, 4.0


def bar(claim: Claim | None) -> Markup:
    """Return the claim's value as a bar that ends before or behind its objective; empty if there is nothing to draw.

    An open end, because a guest never responded, reaches the right edge.
    """
    if claim is None or claim.low is None or not claim.objective:
        return Markup("")
    end = claim.high if claim.value is None else claim.value
    reach = max(claim.objective, claim.low * 1.25 if end is None else end) * 1.02
    return _bar(0.0, 1.0 if end is None else end / reach, claim.verdict, claim.objective / reach)


def stage(stage: TimelineBar, rto: float | None) -> Markup:
    """Return a bar of the power cut's timeline."""
    return _bar(stage.begin, stage.end, stage.look, rto)


def _bar(begin: float, end: float, css: str, limit: float | None) -> Markup:
    """The numbers are shares of the width."""
    length = max(end - begin, 0.006) if end else 0.0
    parts = Markup(
        '<rect class="first-track" fill="#ddd" width="100%" height="100%"/>'
        '<rect class="first-bar {}" fill="#888" x="{:.1%}" width="{:.1%}" height="100%"/>'
    ).format(css.replace(" ", "-"), begin, length)
    if limit is not None:
        parts += Markup('<rect class="first-limit" fill="#222" x="{:.1%}" width="2" height="100%"/>').format(limit)
    return Markup('<svg class="first-chart" height="12" aria-hidden="true">{}</svg>').format(parts)


def trend(headline: KeyFigure) -> Markup | None:
    """Return the figure in the last runs as a line, with a dashed line at each update; None without earlier runs."""
    known = [point.value for point in headline.trend if point.value is not None]
    if not known:
        return None
    low, high, unit = min(known), max(known), "s"
    step = (_TREND_WIDTH - 2 * _EDGE) / (len(headline.trend) - 1)

    def y(value: float) -> float:
        share = (value - low) / (high - low) if high > low else 0.5
        return _TREND_HEIGHT - _EDGE - share * (_TREND_HEIGHT - 2 * _EDGE)

    places = [(_EDGE + step * number, point) for number, point in enumerate(headline.trend)]
    line = " ".join(f"{x:.1f},{y(point.value):.1f}" for x, point in places if point.value is not None)
    parts = [
        Markup(
            '<line class="first-update" stroke="#57606a" stroke-dasharray="2 2" x1="{0}" x2="{0}" y2="{1}"/>'
        ).format(f"{x - step / 2:.1f}", _TREND_HEIGHT)
        for x, point in places
        if point.updated
    ]
    parts.append(Markup('<polyline class="first-line" fill="none" stroke="#4a86c5" points="{}"/>').format(line))
    parts += [
        Markup('<circle class="first-point" fill="#4a86c5" cx="{}" cy="{}" r="2"><title>{}</title></circle>').format(
            f"{x:.1f}", f"{y(point.value):.1f}", f"{quantity(point.value, unit)}: {point.about}"
        )
        for x, point in places
        if point.value is not None
    ]
    title = (
        f"{headline.name} in the last {len(headline.trend)} runs, from {quantity(low, unit)} to {quantity(high, unit)}"
    )
    return Markup('<svg class="first-trend" viewBox="0 0 {} {}" role="img" aria-label="{}">{}</svg>').format(
        _TREND_WIDTH, _TREND_HEIGHT, title, Markup("").join(parts)
    )
