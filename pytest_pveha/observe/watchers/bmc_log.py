"""Read from the BMCs' event logs what they have of an incident: more evidence of a reset, never the only one.

Their clocks are often wrong, boards log different events, and they do not see a watchdog in the kernel. So only new
entries count, and a missing one proves nothing.
"""

from collections.abc import Iterable
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.bmc import SelEntry
from pytest_pveha.handles.node import Node
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.slow_devices import ask_beside
from pytest_pveha.observe.watchers.polling import EVERY

WITHIN = 20.0
"""Seconds to read one log: some have thousands of entries, which are read one by one."""


class BmcLogs:
    """Compares the logs of some nodes' BMCs with how they are when this is made."""

    def __init__(self, observer: Observer, nodes: Iterable[Node]) -> None:
        self._observer = observer
        self._nodes = {node.name: node for node in nodes if node.bmc is not None}
        self._before = self._read(self._nodes)

    def note(self) -> None:
        """Write each new entry that is about power or the watchdog."""
        asked = self._observer.site.clock.now()
        logs = self._read(self._before)
        answered = self._observer.site.clock.now()
        for name, now in logs.items():
            for entry in now:
                if entry in self._before[name] or entry.event == "other":
                    continue
                Seen(
                    what=f"bmc_log/{name}",
                    old=None,
                    new=entry.event,
                    low=asked.mono,
                    high=answered.mono,
                    source=f"BMC of {name}, entry {entry.number}: {entry.text}",
                ).write_to(self._observer.write)

    def _read(self, names: Iterable[str]) -> dict[str, tuple[SelEntry, ...]]:
        """Return the logs of these nodes' BMCs, without those that don't answer in time."""

        def read(name: str) -> tuple[SelEntry, ...] | None:
            bmc = self._nodes[name].bmc
            with suppress(SiteError):
                return None if bmc is None else bmc.sel(self._observer.site.clock.deadline(WITHIN))
            return None

        logs = ask_beside(self._observer, names, read, every=EVERY / SECOND)
        return {name: log for name, log in logs.items() if log is not None}
