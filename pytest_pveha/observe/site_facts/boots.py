"""How long a node needs to boot, by the gaps between the last boots in its journal.

A gap lasts from one boot's last line to the next boot's first. It is never shorter than that boot, but it also contains
the time without power, and the lines that a reset lost. So the shortest gap is the best measure.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.logs import gaps_between_boots
from pytest_pveha.observe.observer import Observer

READING: Final = 20.0
"""Seconds for reading the journal's list of boots."""

RECENT: Final = 5
"""How many gaps count. Older ones may be from before the node got more memory or other firmware."""

USUAL: Final = 210.0
"""Seconds that plans assume for a node whose boot time is unknown."""

SLOWEST: Final = 1200.0
"""Seconds that we allow a node whose boot time is unknown. A longer gap is a power-off, and no boot time."""

LEAST: Final = 600.0
"""Seconds that we allow every node: after a crash its firmware may test the memory, which a reboot skips."""

STARTING: Final = 120.0
"""Seconds from a boot's first journal line until the node responds (seen on PVE 9.2: 12 to 93)."""


@dataclass(frozen=True, slots=True)
class BootTime:
    """A node's seconds from a reset or power-on until its journal begins; None if unknown."""

    seconds: float | None = None

    @property
    def estimate(self) -> float:
        """Seconds that its next boot probably takes, for plans."""
        return USUAL if self.seconds is None else self.seconds

    @property
    def allowance(self) -> float:
        """Seconds after a reset or power-on in which a silent node may still be booting."""
        return SLOWEST if self.seconds is None else max(LEAST, 2 * self.seconds + STARTING)


def read_boot_time(node: Node, clock: Clock) -> BootTime:
    """Ask the node's journal. The time is unknown if that can't be read, or has only one boot."""
    with suppress(SiteError):
        gaps = [gap for gap in gaps_between_boots(node, clock.deadline(READING)) if 0 < gap <= SLOWEST]
        return BootTime(min(gaps[-RECENT:], default=None))
    return BootTime()


def learn_boot_times(observer: Observer, names: Iterable[str]) -> dict[str, float]:
    """Read and remember these nodes' boot times while they are up. Return the seconds of those that are known."""
    site = observer.site
    known = observer.boot_seconds
    names = sorted(names)
    for name in names:
        if name in known or name in site.cluster.shunned:
            continue
        if (seconds := read_boot_time(site.nodes[name], site.clock).seconds) is not None:
            known[name] = seconds
    return {name: known[name] for name in names if name in known}


def boot_time(observer: Observer, name: str) -> BootTime:
    """Return the node's boot time without asking it. Each fault learns that of the nodes it may take down."""
    return BootTime(observer.boot_seconds.get(name))
