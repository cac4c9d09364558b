"""Tell a client program that couldn't ask from one that has asked in vain. Only the second has seen an outage."""

import re
import signal
from collections.abc import Sequence
from pathlib import PurePath
from typing import Final, NamedTuple

from pytest_pveha.base.site_commands import CommandEnd
from pytest_pveha.handles.network.port_probe import why_unable_to_ask

_NOT_RUN: Final = (126, 127)
"""The exit statuses of a shell, ``env`` or ``timeout`` that can't start a program (POSIX)."""

_KILLED: Final = range(129, 129 + signal.SIGSYS)
"""The exit statuses of a shell whose program was ended by a signal: 128 and its number."""

_LOCAL_ERROR: Final = re.compile(
    rb"Too many open files|Cannot allocate memory|No buffer space available|Cannot assign requested address|"
    rb"Network is unreachable|Network is down|Temporary failure in name resolution|Name or service not known"
)
"""What strerror(3) and gai_strerror(3) say of this machine's own failures."""

_HOST_OPTION: Final = re.compile(r"(?:^| )(?:-h ?|--host[ =])([^\s,/@]+)(?: |$)")


class _KnownClient(NamedTuple):
    """What we know about a program that ``pveha init`` writes into probes."""

    host: re.Pattern[str]
    """Finds the host that it asks in its arguments."""
    no_attempt: tuple[int, ...] = ()
    """The exit statuses that mean that it hasn't asked, from its manual."""
    own_error: bytes | None = None
    """The begin of a line of its error output that means the same."""


_CLIENTS: Final = {
    # Debian's pg_wrapper ends with status 1 if it finds no client, as pg_isready does for a server that is starting
    "pg_isready": _KnownClient(_HOST_OPTION, (3,), b"Error: "),
    "mysqladmin": _KnownClient(_HOST_OPTION),
    "redis-cli": _KnownClient(_HOST_OPTION),
    "curl": _KnownClient(
        re.compile(r"://(?:[^\s/@]*@)?(\[[^]]+\]|[^\s/:?#]+)"), (2, 3, 4, 5, 6, 23, 26, 27, 43, 45, 48, 58, 77)
    ),
    "dig": _KnownClient(re.compile(r"(?:^| )@(\S+)"), (1, 8, 10)),
}
_DETOURS: Final = frozenset({"-x", "--proxy", "--resolve", "--connect-to", "--unix-socket"})
"""With these options, curl doesn't connect to the host of its URL."""


def why_not_asked(words: Sequence[str], ended: CommandEnd) -> str | None:
    """Return why a program that didn't succeed has observed nothing, or None if it has asked.

    The text never has the program's arguments or output, which may hold secrets.
    """
    program = PurePath(words[0]).name
    status = ended.status
    if status is not None and status < 0:
        return f"{program} was ended by signal {-status} on this machine"
    if status in _NOT_RUN:
        return f"{program} ended with status {status}: a program that it needs can't be run"
    if status in _KILLED:
        return f"{program} ended with status {status}: a program that it runs was killed"
    if error := _LOCAL_ERROR.search(ended.errors):
        return f"{program} failed on this machine ({error[0].decode()})"

    # `timeout`, `env` or a shell may start the client, and pass its status on
    for word in " ".join(words).split():
        name = PurePath(word).name
        if name in _CLIENTS and _made_no_attempt(_CLIENTS[name], ended):
            return f"{name} made no attempt on this machine (status {status})"

    # pg_isready says "no response" to a failed look-up and to a missing route, too
    host = _host_in(words)
    if host is not None and (why := why_unable_to_ask(host)):
        return f"{program} failed on this machine ({why})"
    return None


def _made_no_attempt(client: _KnownClient, ended: CommandEnd) -> bool:
    if ended.status in client.no_attempt:
        return True
    if client.own_error is None:
        return False
    return any(line.startswith(client.own_error) for line in ended.errors.splitlines())


def _host_in(words: Sequence[str]) -> str | None:
    """Return the host to which a known client connects from this machine; None for any other program."""
    client = _CLIENTS.get(PurePath(words[0]).name)
    if client is None or not _DETOURS.isdisjoint(words):
        return None
    found = client.host.search(" ".join(words[1:]))
    return found[1].strip("[]") if found else None
