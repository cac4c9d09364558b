"""Probe a guest's application as its users do: an open port alone proves little."""

from __future__ import annotations

from typing import Final

from pytest_pveha.errors import ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.application import Host, Page
from pytest_pveha.observe.observer import Observer

EVERY: Final = 2
"""Seconds between two questions: a page is work for its server."""
APPLICATION_TIMEOUT: Final = 3.5
"""Seconds for an answer: a guest that has just booted is slow."""


class PageProbe:
    """Asks for a page, and expects the status that it has while the application works."""

    what = "http"
    every = EVERY

    def __init__(self, observer: Observer, sid: str, page: Page, number: int) -> None:
        self._clock = observer.site.clock
        self._page = page
        self.subject = sid
        self.name = f"http:{sid}:{number}"

    def ask(self) -> tuple[str, str]:
        """Return ``bad`` for another status or no answer, ``unknown`` if this machine cannot ask."""
        try:
            status = self._page.status(self._clock, self._clock.deadline(APPLICATION_TIMEOUT))
        except (Unreachable, ProtocolError) as error:
            return "bad", str(error)
        except SiteError as error:
            return "unknown", str(error)
        return ("good", "") if status == self._page.expect else ("bad", f"HTTP {status}")


class EchoProbe:
    """Sends an ICMP echo, which the guest's kernel answers, whatever its application does."""

    what = "icmp"
    every = EVERY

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
