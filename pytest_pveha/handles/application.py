"""A guest's application as its users reach it: a web page, or a host that answers pings."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_pveha.clock import READ, Clock, Deadline
from pytest_pveha.errors import ProtocolError, SiteError, TimedOut, Unreachable
from pytest_pveha.handles.port_probe import OURS
from pytest_pveha.wire.name_lookup import known
from pytest_pveha.wire.ping import pinged
from pytest_pveha.wire.tcp import reason
from pytest_pveha.wire.web_page import WebPage, get_page, server


@dataclass(frozen=True, slots=True)
class Page:
    """A web page, and the HTTP status that it returns while its application works."""

    url: str = field(repr=False)
    expect: int
    moved: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Its guest's ``moved``."""

    def __str__(self) -> str:
        """Return the URL for messages: without parameters, query and fragment, which may hold a token."""
        return re.sub(r"([;?#]).*", r"\1…", self.url)

    @property
    def place(self) -> tuple[str, int]:
        """Return host and port of the page's server."""
        return server(self.url)

    def status(self, clock: Clock, deadline: Deadline | None = None) -> int:
        """Return the page's present HTTP status. Raises what ``get`` does."""
        return self.get(clock, deadline, with_body=False).status

    def get(self, clock: Clock, deadline: Deadline | None = None, *, with_body: bool = True) -> WebPage:
        """Return the page as it is now.

        Raises:
            Unreachable: no answer.
            ProtocolError: the server doesn't speak HTTP.
            SiteError: the question failed on this machine.
        """
        host, port = self.place
        if not known(host, port):
            raise SiteError(f"no address of {host} yet")
        try:
            return get_page(
                self.url, clock, deadline or clock.deadline(READ), with_body=with_body, at=self.moved.get(host, "")
            )
        except OSError as error:
            if error.errno in OURS:
                raise SiteError(f"this machine: {reason(error)}") from None
            raise Unreachable(reason(error)) from None


@dataclass(frozen=True, slots=True)
class Host:
    """A machine that answers pings while its kernel runs."""

    address: str
    moved: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Its guest's ``moved``."""

    def echoes(self, clock: Clock, deadline: Deadline | None = None) -> bool:
        """Return whether it answered a ping now; SiteError if this machine can't send one."""
        try:
            return pinged(self.moved.get(self.address, self.address), clock, deadline or clock.deadline(READ))
        except TimedOut:
            return False
        except ProtocolError as error:
            raise SiteError(str(error)) from None
