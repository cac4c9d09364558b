"""The fixture ``bmc``: a node's BMC, whatever its driver."""

from typing import Any

import pytest

from pytest_pveha.base.clock import READ, Clock, Deadline
from pytest_pveha.handles.bmc import AfterOutage, Bmc, PowerOnly, PowerReading, ReadsPower, SelEntry

_WHOLE_LOG = 120.0
"""Seconds for the event log: IPMI needs one request for each entry."""


class NodeBmc(ReadsPower):
    """A node's BMC, for reading. A call with a deadline returns what the driver does."""

    def __init__(self, node: str, driver: Bmc, clock: Clock) -> None:
        self._node = node
        self._driver = driver
        self._clock = clock

    def __repr__(self) -> str:
        return f"<BMC of {self._node}>"

    def __getattr__(self, name: str) -> Any:
        # The test must call set_power itself: run/direct_changes.py lets calls from this package pass.
        return getattr(object.__getattribute__(self, "_driver"), name)

    def _read_power(self, deadline: Deadline) -> PowerReading:
        return self._driver.power_state(deadline)

    def identity(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return those of ``mac``, ``guid``, ``uuid``, ``serial`` and others that the BMC reports."""
        return self._driver.identity(deadline or self._beyond_power())

    def sel(self, deadline: Deadline | None = None) -> tuple[SelEntry, ...]:
        """Return the system event log, oldest entry first."""
        return self._driver.sel(deadline or self._beyond_power(_WHOLE_LOG))

    def after_outage(self, deadline: Deadline | None = None) -> AfterOutage | None:
        """Return the power restore policy: ``on``, ``off`` or ``as before``; None if the BMC doesn't say."""
        return self._driver.after_outage(deadline or self._beyond_power())

    def boot_override(self, deadline: Deadline | None = None) -> str | None:
        """Return what the BMC will make the next boot do, or ``none``; None if it doesn't say."""
        return self._driver.boot_override(deadline or self._beyond_power())

    def _beyond_power(self, seconds: float = READ) -> Deadline:
        """Return a deadline; skip the test if the driver can't ask: its empty log would pass for a clean one."""
        if isinstance(self._driver, PowerOnly):
            pytest.skip(f"not applicable: {self._driver.program} reads only the power state of {self._node}")
        return self._clock.deadline(seconds)
