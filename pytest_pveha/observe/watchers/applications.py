"""Probe a guest's application as its users do: an open port alone proves little."""

from typing import Final

from pytest_pveha.base.errors import ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.guests.application import Client, Host, Page
from pytest_pveha.handles.guests.guest import TcpProbe
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.sampler import PortTarget, asked_once

EVERY: Final = 2
"""Seconds between two pings."""
APPLICATION_TIMEOUT: Final = 3.5
"""Seconds for an answer: a guest that has just booted is slow."""


class PageProbe:
    """Asks for a page, and expects the status and the text that it has while the application works."""

    what = "http"

    def __init__(self, observer: Observer, sid: str, page: Page, number: int) -> None:
        self._clock = observer.site.clock
        self._page = page
        self.subject = sid
        self.name = f"http:{sid}:{number}"
        self.every = page.every
        self.timeout = page.timeout or (APPLICATION_TIMEOUT if page.every < EVERY else None)

    def ask(self) -> tuple[str, str]:
        """Return ``bad`` for another page or no answer, ``unknown`` if this machine cannot ask."""
        try:
            trouble = self._page.trouble(self._clock, self._clock.deadline(self.timeout or APPLICATION_TIMEOUT))
        except (Unreachable, ProtocolError) as error:
            return "bad", str(error)
        except SiteError as error:
            return "unknown", str(error)
        return "bad" if trouble else "good", trouble


class CommandProbe:
    """Runs a program that asks the application."""

    what = "command"

    def __init__(self, observer: Observer, sid: str, client: Client, number: int) -> None:
        self._clock = observer.site.clock
        self._client = client
        self.subject = sid
        self.name = f"command:{sid}:{number}"
        self.every = client.every
        self.timeout = client.timeout

    def ask(self) -> tuple[str, str]:
        """Return ``unknown`` if the program can't be run."""
        try:
            trouble = self._client.trouble(self._clock)
        except SiteError as error:
            return "unknown", str(error)
        return "bad" if trouble else "good", trouble


class ConnectProbe:
    """Connects to a port that may take longer than the sampler waits.

    TCP repeats an unanswered request, so an outage shorter than the timeout looks like a slow answer. With one
    connection at a time that shows as a gap between two questions, which the error bounds include.
    """

    what = "connect"
    every = 1

    def __init__(self, observer: Observer, sid: str, port: TcpProbe, number: int) -> None:
        self._clock = observer.site.clock
        self._port = port
        self.subject = sid
        self.name = f"connect:{sid}:{number}"
        self.timeout = port.timeout or APPLICATION_TIMEOUT

    def ask(self) -> tuple[str, str]:
        """Return ``unknown`` if this machine cannot connect."""
        target = PortTarget(self.name, self.subject, self._port.target, self._port.port)
        return asked_once(self._clock, [target], self.timeout)[self.name]


class EchoProbe:
    """Sends an ICMP echo, which the guest's kernel answers, whatever its application does."""

    what = "icmp"
    every = EVERY
    timeout = None

    def __init__(self, observer: Observer, sid: str, host: Host) -> None:
        self._clock = observer.site.clock
        self._host = host
        self.subject = sid
        self.name = f"icmp:{sid}:{host.address}"

    def ask(self) -> tuple[str, str]:
        """Return ``unknown`` if this machine cannot send an echo."""
        try:
            return "good" if self._host.echoes(self._clock, self._clock.deadline(APPLICATION_TIMEOUT)) else "bad", ""
        except SiteError as error:
            return "unknown", str(error)
