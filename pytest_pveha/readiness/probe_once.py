"""Ask every probe of some guests or services once."""

from collections.abc import Sequence
from itertools import chain

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.agents import AgentProbe
from pytest_pveha.observe.watchers.sampler import PROBE_TIMEOUT, PortTarget, asked_once
from pytest_pveha.observe.watchers.slow_probes import slow_probes
from pytest_pveha.observe.watchers.streaks import PLAINLY
from pytest_pveha.readiness.check import by_subject
from pytest_pveha.terms.come_back import PROCESS_ONLY
from pytest_pveha.terms.finding import Code, Finding

ANSWERS = 3.0
"""Seconds that a guest may take to accept a connection. TCP resends a lost packet after one (RFC 6298)."""

TRIES = 3
"""A port that misses the sampler's timeout so often in a row is too slow for it, and hasn't just lost a packet."""


def not_responding(observer: Observer, guests: Sequence[Guest], code: Code) -> list[Finding]:
    """Ask each probe of the guests. Return a finding of ``code`` for each silent guest, and one for each doubt.

    A probe that can't be asked is "can't tell". So is a port that always responds later than a test waits for it.
    A guest of which only the process is observed gets a warning.
    """
    ports = _ports_of(guests)
    answers = asked_once(observer.site.clock, ports, ANSWERS)
    # each answer is a pair: "good", "bad" or "unknown", and what was seen
    slow_ports = _too_slow(observer, [port for port in ports if answers[port.name][0] == "good"])
    guest_of = {port.name: port.subject for port in ports}
    other_probes = list(chain.from_iterable(slow_probes(observer, guest) for guest in guests))
    for probe in other_probes:
        answer, saw = probe.ask_after_freeze() if isinstance(probe, AgentProbe) else probe.ask()
        answers[probe.name] = answer, saw or PLAINLY[answer]
        guest_of[probe.name] = probe.subject

    silent = []
    unasked = []
    for name, (answer, saw) in sorted(answers.items()):
        sid = guest_of[name]
        if answer == "bad":
            silent.append((sid, f"{name}: {saw}"))
        elif answer == "unknown":
            unasked.append(code.unknown(f"we can't tell whether {sid} responds", sid, f"{name}: {saw}"))
    findings = by_subject(code, silent)
    findings += [PROCESS_ONLY(guest.sid) for guest in guests if guest.shows_only_its_process]
    findings += [_slow_port(code, port) for port in slow_ports]
    return findings + unasked


def _ports_of(guests: Sequence[Guest]) -> list[PortTarget]:
    ports = []
    for guest in guests:
        for probe in guest.probes:
            name = f"{guest.sid} at {probe.target} port {probe.port}"
            ports.append(PortTarget(name, guest.sid, probe.target, probe.port))
    return ports


def _slow_port(code: Code, port: PortTarget) -> Finding:
    headline = (
        f"{port.subject} needs more than {PROBE_TIMEOUT / SECOND:g} s to accept a connection on port {port.port}, so "
        "its probe would count it as down"
    )
    return code.unknown(headline, port.subject).advising("Add `timeout: 5 s` to that probe in the inventory")


def _too_slow(observer: Observer, ports: list[PortTarget]) -> list[PortTarget]:
    """Return the ports that never respond within the time that a test gives them."""
    for _ in range(TRIES):
        answers = asked_once(observer.site.clock, ports, PROBE_TIMEOUT / SECOND)
        ports = [probe for probe in ports if answers[probe.name][0] == "bad"]
    return ports
