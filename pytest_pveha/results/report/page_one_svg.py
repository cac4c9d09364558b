"""The bars and the picture of page one, as inline SVG.

Their colours come from the page's style sheet; the attributes count where that is blocked.
"""

from markupsafe import Markup

from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.results.report.guest_time import TIME_PAINTS, GuestTime
from pytest_pveha.results.report.measured_failover import LossTimeline
from pytest_pveha.results.report.picture import FONT_SIZE, PAINTS, WIDTH, Rule


def bar(claim: Claim | None) -> Markup:
    """Return the claim's value as a bar with a tick at its objective; empty if there is nothing to draw.

    An open end, because a guest never responded, reaches the right edge.
    """
    if claim is None or claim.low is None or not claim.objective:
        return Markup("")
    end = claim.high if claim.value is None else claim.value
    longest = claim.low * 1.25 if end is None else end  # an open end is drawn well past its lower bound
    reach = max(claim.objective, longest) * 1.02  # the margin keeps the objective's tick visible
    filled = 1.0 if end is None else end / reach
    return _bar(filled, claim.verdict, claim.objective / reach)


def time_bar(time: GuestTime) -> Markup:
    """Return the parts of a guest's time as one bar, with a tick at its RTO. The text beside it says the same."""
    shapes = [Markup('<rect class="first-track" fill="#eee" y="15%" width="100%" height="70%"/>')]
    for begin, width, part in time.stretches():
        shape = Markup('<rect class="time-{}" fill="{}" x="{:.2%}" y="15%" width="{:.2%}" height="70%"/>')
        shapes.append(shape.format(part.source, TIME_PAINTS[part.is_measured], begin, width))
    if time.rto_at is not None:
        tick = Markup('<rect class="first-objective" fill="#222" x="{:.2%}" width="2" height="100%"/>')
        shapes.append(tick.format(time.rto_at))
    return Markup('<svg class="time-bar" height="14" aria-hidden="true">{}</svg>').format(Markup("").join(shapes))


def failover(timeline: LossTimeline) -> Markup:
    """Return the picture of the measured failover."""
    drawn = timeline.picture
    parts = [_rule(rule) for rule in drawn.rules]
    for box in drawn.boxes:
        shape = Markup('<rect class="first-{}" fill="{}" stroke="{}" x="{}" y="{}" width="{:.1f}" height="{}"/>')
        parts.append(shape.format(box.look, *PAINTS[box.look], box.x, box.y, box.width, box.height))
    parts += [_rule(rule) for rule in drawn.limits]
    for label in drawn.labels:
        shape = Markup('<text class="first-{}" text-anchor="{}" x="{:.1f}" y="{:.1f}">{}</text>')
        parts.append(shape.format(label.look, label.anchor, label.x, label.y, label.text))
    return Markup(
        '<svg class="first-failover" viewBox="0 0 {:g} {:g}" font-size="{:g}" role="img" '
        'aria-labelledby="failover-title" aria-describedby="failover-desc">'
        '<title id="failover-title">{}</title><desc id="failover-desc">{}</desc>{}</svg>'
    ).format(WIDTH, drawn.height, FONT_SIZE, timeline.title, timeline.description, Markup("").join(parts))


def _rule(rule: Rule) -> Markup:
    shape = Markup('<line class="first-{0}" stroke="{1}" x1="{2}" x2="{2}" y1="{3}" y2="{4}"/>')
    return shape.format(rule.look, PAINTS[rule.look].outline, rule.x, rule.top, rule.bottom)


def _bar(end: float, css: str, limit: float) -> Markup:
    """Return the SVG. ``end`` and ``limit`` are shares of the width."""
    return Markup(
        '<svg class="first-chart" height="12" aria-hidden="true">'
        '<rect class="first-track" fill="#ddd" width="100%" height="100%"/>'
        '<rect class="first-bar {}" fill="#888" width="{:.1%}" height="100%"/>'
        '<rect class="first-objective" fill="#222" x="{:.1%}" width="2" height="100%"/></svg>'
    ).format(css.replace(" ", "-"), max(end, 0.006) if end else 0.0, limit)
