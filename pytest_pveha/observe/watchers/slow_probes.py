"""Probes that take more than a connect. Each has its own task, which asks it every few seconds."""

from collections.abc import Iterable
from typing import Protocol

from pytest_pveha.base.clock import SECOND, Task
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.agents import AgentProbe, ProcessProbe, locate
from pytest_pveha.observe.watchers.applications import CommandProbe, ConnectProbe, EchoProbe, PageProbe
from pytest_pveha.observe.watchers.streaks import Streaks


class SlowProbe(Protocol):
    """One way to see whether a guest answers."""

    @property
    def name(self) -> str:
        """What the journal calls it."""

    @property
    def subject(self) -> str:
        """The guest that it is about."""

    @property
    def what(self) -> str:
        """How it is asked."""

    @property
    def every(self) -> float:
        """Seconds between two questions, unless an answer takes longer."""

    @property
    def timeout(self) -> float | None:
        """Seconds that an answer may take; None if that is less than two periods anyway."""

    def ask(self) -> tuple[str, str]:
        """Return ``good``, ``bad``, or ``unknown`` if it could not be asked; and more about it, or an empty text."""


def slow_probes(observer: Observer, guest: Guest) -> list[SlowProbe]:
    """Return the guest's slow probes by the inventory."""
    return [
        *([AgentProbe(observer, guest.sid)] if guest.agent else []),
        *([ProcessProbe(observer, guest.sid)] if guest.process else []),
        *(PageProbe(observer, guest.sid, page, number) for number, page in enumerate(guest.pages, 1)),
        *(CommandProbe(observer, guest.sid, client, number) for number, client in enumerate(guest.clients, 1)),
        *(ConnectProbe(observer, guest.sid, port, number) for number, port in enumerate(guest.slow_ports, 1)),
        *(EchoProbe(observer, guest.sid, host) for host in guest.hosts),
    ]


class SlowProbes:
    """Asks slow probes from ``watch`` to ``stop``."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._asked: dict[str, tuple[SlowProbe, Streaks, Task]] = {}
        """Probe's name → the probe, the record of its answers, and the task that asks it."""
        self._names: dict[str, list[str]] = {}
        """Guest → the names of its probes."""
        self._good: dict[str, int | None] = {}
        """Probe's name → since when it answers well (mono ns); None while it doesn't."""
        self._silent: set[str] = set()
        """The names of the probes whose last answer was ``bad``."""
        self._saw: dict[str, str] = {}
        """Probe's name → what was seen at its last answer."""
        self._failing: dict[str, int] = {}
        """Probe's name → since when (mono ns) it fails on this machine."""
        self._over = False

    @property
    def alive(self) -> bool:
        """Whether any probe is being asked."""
        return bool(self._asked)

    def watch(self, probes: Iterable[SlowProbe]) -> None:
        """Ask these probes from now on."""
        new = {probe.name: probe for probe in probes if probe.name not in self._asked}
        locate(self._observer.site, new.values())
        for probe in new.values():
            period = round(max(probe.every, probe.timeout or 0) * SECOND)
            names = {"probe": probe.name, "subject": probe.subject, "what": probe.what}
            streaks = Streaks(self._observer.write, period, apart=2 * period, **names)  # the judge allows no wider gap
            streaks.expect(probe.name, probe.timeout)
            self._good[probe.name] = None
            task = self._observer.site.clock.spawn(
                probe.name.replace(":", "-"),
                lambda probe=probe, streaks=streaks: self._loop(probe, streaks),  # type: ignore[misc]
            )
            self._asked[probe.name] = probe, streaks, task
            self._names.setdefault(probe.subject, []).append(probe.name)

    @property
    def starting(self) -> bool:
        """Whether a probe with a timeout of its own still waits for its first answer, or an agent for a thaw."""
        for name, (probe, _, _) in self._asked.items():
            if probe.timeout and name not in self._saw:
                return True
            if isinstance(probe, AgentProbe) and probe.is_busy:
                return True
        return False

    def good_since(self, sid: str) -> int | None:
        """Since which question (mono ns) all probes of the guest answered well; None while one does not."""
        since = [self._good[name] for name in self._names.get(sid, ())]
        good = [moment for moment in since if moment is not None]
        return max(good) if good and len(good) == len(since) else None

    def silent(self, sid: str) -> bool:
        """Whether a probe of the guest did not answer last. A probe that could not be asked says nothing."""
        return not self._silent.isdisjoint(self._names.get(sid, ()))

    def failing_since(self, sid: str) -> int | None:
        """Since when (mono ns) a probe of the guest fails on this machine; None if none does."""
        since = [self._failing.get(name) for name in self._names.get(sid, ())]
        return min((moment for moment in since if moment is not None), default=None)

    def trouble(self, sid: str) -> str:
        """What was seen instead of the guest's answer; empty if it was only silence."""
        mine = self._names.get(sid, ())
        return ", ".join(saw for name in mine if self._good[name] is None and (saw := self._saw.get(name)))

    def stop(self) -> None:
        """Ask no more, and write the last answers."""
        self._over = True
        for _, streaks, task in self._asked.values():
            task.wake()
            task.join()
            streaks.stop()
        self._asked.clear()
        self._names.clear()

    def _loop(self, probe: SlowProbe, streaks: Streaks) -> None:
        """Ask the probe on its schedule until ``stop``, and keep its streaks and its latest state up to date."""
        clock = self._observer.site.clock
        due = clock.now().mono
        while not self._over:
            asked = clock.now().mono
            answer, saw = probe.ask()
            streaks.add(probe.name, answer, asked, clock.now().mono, saw)
            self._saw[probe.name] = saw
            if answer == "bad":
                self._silent.add(probe.name)
            else:
                self._silent.discard(probe.name)
            if answer == "unknown" and not isinstance(probe, AgentProbe | ProcessProbe):  # those wait for the cluster
                self._failing.setdefault(probe.name, asked)
            else:
                self._failing.pop(probe.name, None)
            if answer != "good":
                self._good[probe.name] = None
            elif self._good[probe.name] is None:
                self._good[probe.name] = asked
            due = max(due + round(probe.every * SECOND), clock.now().mono)
            clock.sleep_until(due)
