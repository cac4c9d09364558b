"""A guest's application as its users reach it: a web page, a client program, or a host that answers pings."""

import re
import subprocess
import threading
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path

from pytest_pveha.base.clock import READ, Clock, Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError, TimedOut, Unreachable
from pytest_pveha.base.site_commands import run_command
from pytest_pveha.handles.guests.client_failures import why_not_asked
from pytest_pveha.handles.network.port_probe import OURS, why_unable_to_ask
from pytest_pveha.handles.wire.name_lookup import known
from pytest_pveha.handles.wire.ping import pinged
from pytest_pveha.handles.wire.tcp import reason
from pytest_pveha.handles.wire.web_page import WebPage, get_page, server


@dataclass(frozen=True, slots=True)
class Page:
    """A web page, and the HTTP status that it returns while its application works."""

    url: str = field(repr=False)
    expect: int
    moved: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Its guest's ``moved``."""
    _: KW_ONLY
    contains: str = ""
    """Text that it contains while its application works."""
    timeout: float | None = None
    """Seconds that it may take, if the inventory says so."""
    every: float = 2.0
    """Seconds between two questions."""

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

    def trouble(self, clock: Clock, deadline: Deadline) -> str:
        """Return how the page differs now from that of a working application, or nothing. Raises what ``get`` does."""
        page = self.get(clock, deadline, with_body=bool(self.contains))
        if page.status != self.expect:
            return f"HTTP {page.status}"
        return "" if self.contains.encode() in page.body else "the page lacks the expected text"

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


_IPV4 = re.compile(r"(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?![\w.])")


@dataclass(frozen=True, slots=True)
class Client:
    """A program on this machine that asks an application, and tells by its exit status whether that works."""

    words: tuple[str, ...] = field(repr=False)
    folder: Path
    moved: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Its guest's ``moved``."""
    _: KW_ONLY
    expect: tuple[int, ...] = (0,)
    contains: str = ""
    timeout: float = 3.0
    every: float = 1.0
    _running: threading.Lock = field(default_factory=threading.Lock, compare=False, repr=False)
    _next: threading.Lock = field(default_factory=threading.Lock, compare=False, repr=False)
    """Held by the caller whose turn is next, so that one who calls without a pause can't keep it waiting."""

    @property
    def addresses(self) -> list[str]:
        """The IPv4 addresses in its arguments. Each is replaced if the guest has got another one."""
        return [address for word in self.words[1:] for address in _IPV4.findall(word)]

    def trouble(self, clock: Clock) -> str:
        """Run the program, after any call that is under way. Return why the application doesn't work, or nothing.

        The text never has the program's arguments or output, which may hold secrets.

        Raises:
            SiteError: the program couldn't ask.
        """
        program = Path(self.words[0]).name
        # if the guest has got new addresses (``moved``: old → new), use those
        arguments = [_IPV4.sub(lambda found: self.moved.get(found[0], found[0]), word) for word in self.words[1:]]
        words = [self.words[0], *arguments]
        with self._next:  # the second lock keeps a caller who repeats without a pause from starving another
            self._running.acquire()
        try:
            deadline = clock.deadline(self.timeout)
            ended = run_command(words, deadline, folder=self.folder, children="kill")
        except (OSError, subprocess.SubprocessError) as error:
            raise SiteError(f"{program} can't be run on this machine ({reason(error)})") from None
        finally:
            self._running.release()
        has_text = self.contains.encode() in ended.output + ended.errors
        # a status that the inventory expects is no good answer either, if the program hasn't asked
        if (ended.status != 0 or not has_text) and (why := why_not_asked(words, ended)):
            raise SiteError(why)
        if ended.status is None:
            return f"{program} didn't end within {self.timeout:g} s"
        if ended.status not in self.expect:
            return f"{program} ended with status {ended.status}"
        return "" if has_text else f"the output of {program} lacks the expected text"


@dataclass(frozen=True, slots=True)
class Host:
    """A machine that answers pings while its kernel runs."""

    address: str
    moved: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Its guest's ``moved``."""

    def echoes(self, clock: Clock, deadline: Deadline | None = None) -> bool:
        """Return whether it answered a ping now; SiteError if this machine can't send one."""
        address = self.moved.get(self.address, self.address)
        try:
            return pinged(address, clock, deadline or clock.deadline(READ))
        except TimedOut:
            if why := why_unable_to_ask(address):  # ping may have waited for a name server
                raise SiteError(f"ping failed on this machine ({why})") from None
            return False
        except ProtocolError as error:
            raise SiteError(str(error)) from None
