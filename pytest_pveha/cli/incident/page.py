"""Outages as one HTML file that needs no other."""

from __future__ import annotations

from math import inf, isfinite

from markupsafe import Markup

from pytest_pveha import __version__
from pytest_pveha.cli.incident import text
from pytest_pveha.cli.incident.boots import Bounds
from pytest_pveha.cli.incident.outages import Incident, PastOutage
from pytest_pveha.errors import printable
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


def page(result: Incident) -> str:
    template = templates().get_template("incident.html.j2")
    return template.render(result=result, text=text, timeline=_timeline, version=__version__)


def _timeline(outage: PastOutage, number: int) -> tuple[Markup, list[svg.Mark]]:
    low, high = outage.began
    zero = low if low > -inf else high
    rows = []
    for loss in outage.losses:
        back = loss.back if loss.back < inf else loss.booted
        seen = max((step.line.at for step in outage.chain), default=high)
        rows.append((loss.node, loss.began, Bounds(back if back < inf else seen, back)))
    for guest in outage.guests:
        down = guest.stopped if guest.ran else Bounds(-inf, guest.stopped.high)
        rows.append((text.label(guest), down, guest.started or Bounds(high + guest.after.low, inf)))
    reach = max(edge - zero for _, down, up in rows for edge in (*down, *up) if isfinite(edge))
    end = min(max(reach, 60.0) * 1.08, _WIDEST)
    lanes = []
    for label, down, up in rows:
        edges = (-inf, down.low, min(down.high, up.low), up.low, up.high, inf)
        times = [min(max(edge - zero, -end / 15), end) for edge in edges]
        parts = zip(times, times[1:], ("good", "unknown", "bad", "unknown", "good"), strict=False)
        lanes.append(svg.Lane(printable(label), tuple(svg.Segment(*part) for part in parts if part[1] > part[0])))
    steps = [step for step in outage.chain if step.line.kind in _MARKED and step.line.at - zero <= end]
    firsts = sorted({step.line.kind: step for step in reversed(steps)}.values(), key=steps.index)
    marks = [
        svg.Mark(place, step.line.at - zero, printable(f"{step.line.node}: {step.says}"))
        for place, step in enumerate(firsts, 1)
    ]
    return svg.lanes(f"lanes-{number}", "Timeline", printable(outage.headline), lanes, marks), marks
