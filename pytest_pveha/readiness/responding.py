"""Ask every probe of some guests or services once."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_pveha.handles.guest import Guest
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.sampler import PortTarget, asked_once
from pytest_pveha.observe.watchers.slow_probes import slow_probes
from pytest_pveha.observe.watchers.streaks import PLAINLY
from pytest_pveha.readiness.check import by_subject
from pytest_pveha.terms.finding import Code, Finding

ANSWERS = 3.0
"""Seconds that a guest may take to accept a connection. TCP resends a lost packet after one (RFC 6298)."""


def not_responding(observer: Observer, guests: Sequence[Guest], code: Code) -> list[Finding]:
    """Return a finding of that code for each that doesn't respond, and "can't tell" for probes that can't be asked."""
    probes = [
        PortTarget(f"{guest.sid} at {port.target} port {port.port}", guest.sid, port.target, port.port)
        for guest in guests
        for port in guest.probes
    ]
    answers = asked_once(observer.site.clock, probes, ANSWERS)
    slow = [probe for guest in guests for probe in slow_probes(observer, guest)]
    for probe in slow:
        answer, saw = probe.ask()
        answers[probe.name] = answer, saw or PLAINLY[answer]
    guest_of = {probe.name: probe.subject for probe in probes} | {probe.name: probe.subject for probe in slow}
    seen = [(guest_of[name], answer, f"{name}: {saw}") for name, (answer, saw) in sorted(answers.items())]
    found = by_subject(code, [(sid, saw) for sid, answer, saw in seen if answer == "bad"])
    return found + [
        code.unknown(f"we can't tell whether {sid} responds", sid, saw)
        for sid, answer, saw in seen
        if answer == "unknown"
    ]
