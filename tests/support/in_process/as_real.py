"""Lets ``pveha init``, and commands with the inventory that it writes, reach the site in this process.

The product takes that site for a real one, so the consent's window and the question after the first loss apply.
"""

import hashlib
import json

import pytest

from tests.support.in_process.clock import Clock
from tests.support.in_process.host import HOST
from tests.support.in_process.transport import Calls

_CONNECTING = ("cli.describe.describe", "run.read_only", "run.site_access", "staging.healing.heal_all")
"""The modules that make the clock of a real site. Its clock decides how requests travel."""


def install() -> None:
    """Replace those clocks, and all that would open a socket without them."""
    (site,) = HOST.sites.values()
    described = json.loads((site.simulated.runtime / "site.json").read_text())

    def clock() -> Clock:
        site.clock = Clock(site.kernel, Calls(site.kernel, site.directory), described["epoch_utc"])
        return site.clock

    def fingerprint(host: str, port: int, *unused: object) -> str:
        return hashlib.sha256(site.directory.certificates[port]).digest().hex(":").upper()

    def host_key(host: str, port: int, *unused: object) -> str:
        _, node = site.directory.shells[port]
        return described["host_keys"][node]

    def speaks_ipmi(host: str, port: int, seconds: float) -> bool:
        return port in site.directory.bmcs

    patch = pytest.MonkeyPatch()
    for module in _CONNECTING:
        patch.setattr(f"pytest_pveha.{module}.LiveClock", clock)
    patch.setattr("pytest_pveha.handles.wire.first_contact._fingerprint", fingerprint)
    patch.setattr("pytest_pveha.cli.describe.access.host_key", host_key)
    patch.setattr("pytest_pveha.cli.describe.network_blocks.speaks_ipmi", speaks_ipmi)
    # A guest's simulated address may be a real one on this machine's network.
    patch.setattr("pytest_pveha.handles.guests.application.pinged", lambda host, clock, deadline: False)
