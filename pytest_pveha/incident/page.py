"""Outages as one HTML file that needs no other."""

from math import inf, isfinite
from typing import NamedTuple

from markupsafe import Markup

from pytest_pveha import __version__
from pytest_pveha.base.errors import printable
from pytest_pveha.incident import text
from pytest_pveha.incident.boots import Bounds
from pytest_pveha.incident.outages import Incident, PastOutage
from pytest_pveha.results.report import svg
from pytest_pveha.results.report.html import templates

_MARKED = (
    "going-down",
    "quorum-lost",
    "watchdog-expired",
    "daemon-ended",
    "crashed",
    "guest-oom",
    "vm-crashed",
    "given-up",
    "master",
    "fenced",
    "kernel",
    "journal",
)
_WIDEST = 1800.0
"""The most seconds that a timeline shows, so that a late repair doesn't hide the failover."""


class _Downtime(NamedTuple):
    """When a node or guest went down, and when it was up again."""

    label: str
    down: Bounds
    up: Bounds


def page(result: Incident) -> str:
    template = templates().get_template("incident.html.j2")
    return template.render(result=result, text=text, timeline=_timeline, version=__version__)


def _timeline(outage: PastOutage, number: int) -> tuple[Markup, list[svg.Mark]]:
    """Return the drawing of an outage, with a lane for each node and guest, and the marks for its legend."""
    low, high = outage.began
    zero = low if low > -inf else high  # the time axis counts seconds from here
    downtimes = _downtimes(outage)
    edges = [edge for downtime in downtimes for edge in (*downtime.down, *downtime.up)]
    last_edge = max(filter(isfinite, edges)) - zero
    end = min(max(last_edge, 60.0) * 1.08, _WIDEST)  # at least a minute, with a margin
    lanes = [_lane(downtime, zero, end) for downtime in downtimes]
    marks: dict[str, svg.Mark] = {}  # the first of each kind
    for step in outage.chain:
        line = step.line
        if line.kind in _MARKED and line.kind not in marks and line.at - zero <= end:
            marks[line.kind] = svg.Mark(len(marks) + 1, line.at - zero, printable(f"{line.node}: {step.says}"))
    legend = list(marks.values())
    return svg.lanes(f"lanes-{number}", "Timeline", printable(outage.headline), lanes, legend), legend


def _downtimes(outage: PastOutage) -> list[_Downtime]:
    """Return when each lost node and each guest of the outage went down and was up again.

    Both moments are bounds. An infinite bound means that no line shows it: that the guest ran, or that it came back.
    """
    began = outage.began.high
    last_step = max((step.line.at for step in outage.chain), default=began)
    downtimes = []
    for loss in outage.losses:
        back = loss.back if loss.back < inf else loss.booted
        downtimes.append(_Downtime(loss.node, loss.began, Bounds(back if back < inf else last_step, back)))
    for guest in outage.guests:
        down = guest.stopped if guest.ran else Bounds(-inf, guest.stopped.high)
        downtimes.append(_Downtime(text.label(guest), down, guest.started or Bounds(began + guest.after.low, inf)))
    return downtimes


def _lane(downtime: _Downtime, zero: float, end: float) -> svg.Lane:
    """Return a lane in seconds after ``zero``, up to ``end``. The time between a pair of bounds is unknown."""
    label, down, up = downtime
    edges = (-inf, down.low, min(down.high, up.low), up.low, up.high, inf)
    times = [min(max(edge - zero, -end / 15), end) for edge in edges]  # a lane begins a little before zero
    parts = zip(times, times[1:], ("good", "unknown", "bad", "unknown", "good"), strict=False)
    segments = tuple(svg.Segment(start, stop, state) for start, stop, state in parts if stop > start)
    return svg.Lane(printable(label), segments)
