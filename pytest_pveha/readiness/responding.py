"""Ask every probe of some guests or services once."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_pveha.clock import SECOND
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.agents import AgentProbe
from pytest_pveha.observe.watchers.sampler import PROBE_TIMEOUT, PortTarget, asked_once
from pytest_pveha.observe.watchers.slow_probes import slow_probes
from pytest_pveha.observe.watchers.streaks import PLAINLY
from pytest_pveha.readiness.check import by_subject
from pytest_pveha.terms.finding import Code, Finding, define

ANSWERS = 3.0
"""Seconds that a guest may take to accept a connection. TCP resends a lost packet after one (RFC 6298)."""

TRIES = 3
"""A port that misses the sampler's timeout so often in a row is too slow for it, and hasn't just lost a packet."""

PROCESS_ONLY = define(
    "process-only",
    "only the process of {subject} is observed, so nobody measures when it responds again",
    "Install the QEMU guest agent and add the probe `agent: true`, or add a probe of a port that this machine reaches",
    "warning",
)


def not_responding(observer: Observer, guests: Sequence[Guest], code: Code) -> list[Finding]:
    """Return a finding of that code for each that doesn't respond, and "can't tell" for probes that can't be asked.

    A port that responds, but always later than a test waits for it, is "can't tell" too: a test would see it as down.
    """
    probes = [
        PortTarget(f"{guest.sid} at {port.target} port {port.port}", guest.sid, port.target, port.port)
        for guest in guests
        for port in guest.probes
    ]
    answers = asked_once(observer.site.clock, probes, ANSWERS)
    late = _too_slow(observer, [probe for probe in probes if answers[probe.name][0] == "good"])
    slow = [probe for guest in guests for probe in slow_probes(observer, guest)]
    for probe in slow:
        answer, saw = probe.ask_after_freeze() if isinstance(probe, AgentProbe) else probe.ask()
        answers[probe.name] = answer, saw or PLAINLY[answer]
    guest_of = {probe.name: probe.subject for probe in probes} | {probe.name: probe.subject for probe in slow}
    seen = [(guest_of[name], answer, f"{name}: {saw}") for name, (answer, saw) in sorted(answers.items())]
    found = by_subject(code, [(sid, saw) for sid, answer, saw in seen if answer == "bad"])
    found += [PROCESS_ONLY(guest.sid) for guest in guests if guest.shows_only_its_process]
    found += [
        code.unknown(
            f"{probe.subject} needs more than {PROBE_TIMEOUT / SECOND:g} s to accept a connection on port "
            f"{probe.port}, so its probe would count it as down",
            probe.subject,
        ).advising("Add `timeout: 5 s` to that probe in the inventory")
        for probe in late
    ]
    return found + [
        code.unknown(f"we can't tell whether {sid} responds", sid, saw)
        for sid, answer, saw in seen
        if answer == "unknown"
    ]


def _too_slow(observer: Observer, probes: list[PortTarget]) -> list[PortTarget]:
    """Return the ports that never respond within the time that a test gives them."""
    for _ in range(TRIES):
        answers = asked_once(observer.site.clock, probes, PROBE_TIMEOUT / SECOND)
        probes = [probe for probe in probes if answers[probe.name][0] == "bad"]
    return probes
