"""Probes that ask the application behind a usual port. Each is tried from this machine before it is proposed."""

import shutil
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.describe.forwards import Place
from pytest_pveha.handles.guests.application import Client, Page
from pytest_pveha.inventory.values import joined

QUICK: Final = 1.5
"""Seconds in which a trial must be answered. The probe allows more than twice as long, so that load is no outage."""


@dataclass(frozen=True, slots=True)
class _Recipe:
    """A command that asks an application without a login of the user's. ``{place}`` is host and port."""

    application: str
    package: str
    """Debian's package with the program."""
    line: str
    contains: str = ""
    timeout: str = "5 s"
    alone: bool = False
    """Whether the server blocks an address that keeps connecting without a word, as a `tcp` probe does."""


_RECIPES: Final = {
    5432: _Recipe("PostgreSQL", "postgresql-client", "pg_isready --host {host} --port {port} --timeout 5"),
    # a refused login ends with status 0 too, since the server has answered (mysqladmin(1), ping)
    3306: _Recipe(
        "MySQL",
        "mariadb-client",
        "mysqladmin --no-defaults --protocol=tcp -h {host} -P {port} -u pveha-probe ping",
        alone=True,  # max_connect_errors, 100 by default; seen with MariaDB 10.11
    ),
    6379: _Recipe("Redis", "redis-tools", "redis-cli -h {host} -p {port} ping", contains="PONG"),
    # Postfix's postscreen keeps a client waiting for 6 s once a day (postconf(5), postscreen_greet_wait)
    25: _Recipe("SMTP", "curl", "curl -q --silent --noproxy * --request NOOP smtp://{place}", timeout="15 s"),
    # any reply ends with status 0; over TCP a lost packet is sent again
    53: _Recipe("DNS", "bind9-dnsutils", "dig +tcp +tries=1 +time=5 @{host} -p {port} version.bind CH TXT"),
}
_SCHEMES: Final = {443: "https", 8443: "https", 80: "http", 8080: "http", 8000: "http", 3000: "http", 9000: "http"}


@dataclass(frozen=True, slots=True)
class Proposal:
    """A probe for the inventory."""

    application: str
    place: Place
    probe: dict[str, Any]
    but: str = ""
    """The condition on which people may add it. Without one it has worked, and can be written."""
    alone: bool = False
    """Whether it takes the place of a `tcp` probe of its port."""


def proposal(doors: Iterable[tuple[int, Place]], clock: Clock) -> Proposal | None:
    """Return the first probe that works, or else the first that has a condition; None if no application is known.

    Args:
        doors: a guest's open ports, each with where this machine reaches it.
    """
    conditional = None
    for port, place in doors:
        proposed = (
            _command(_RECIPES[port], place, clock) if port in _RECIPES else _page(_SCHEMES.get(port), place, clock)
        )
        if proposed is not None and not proposed.but:  # ``but`` is its condition, such as a missing program
            return proposed
        conditional = conditional or proposed
    return conditional


def _command(recipe: _Recipe, place: Place, clock: Clock) -> Proposal | None:
    """Propose a probe that runs the application's client; None unless the client succeeds twice."""
    host, port = place
    words = [word.format(host=host, port=port, place=joined(host, port)) for word in recipe.line.split()]
    text = {"contains": recipe.contains} if recipe.contains else {}
    probe = {"command": {"run": words, **text, "every": "2 s", "timeout": recipe.timeout}}
    if shutil.which(words[0]) is None:
        return Proposal(recipe.application, place, probe, f"after you have installed {recipe.package} here")
    client = Client(tuple(words), Path(), contains=recipe.contains, timeout=QUICK)
    try:
        if client.trouble(clock) or client.trouble(clock):
            return None
    except SiteError:
        return None
    return Proposal(recipe.application, place, probe, alone=recipe.alone)


def _page(scheme: str | None, place: Place, clock: Clock) -> Proposal | None:
    """Propose the start page if it has the same status twice, and no error: servers block clients that cause many."""
    if scheme is None:
        return None
    url = f"{scheme}://{joined(*place)}/"
    try:
        first, second = (Page(url, 200).status(clock, clock.deadline(QUICK)) for _ in range(2))
    except SiteError:
        return None
    if first != second or not 200 <= first < 400:
        return None
    return Proposal("HTTP", place, {"http": {"url": url, **({} if first == 200 else {"expect": first})}}, alone=True)
