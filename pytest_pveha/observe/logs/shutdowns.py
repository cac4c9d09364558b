"""How a node's earlier boot ended, by the last lines of its journal."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes.logs import end_of_boot
from pytest_pveha.terms.updates import CLEAN, RESET, UNKNOWN

READING: Final = 20.0
"""Seconds for reading the journal."""

_WRITERS: Final = ("systemd-logind", "systemd-journald", "pve-ha-lrm", "watchdog-mux")
_SHUTDOWN_BEGINS: Final = ("got shutdown request", "System is rebooting", "System is powering down")
"""The LRM's line when its node shuts down (pve-ha-manager 5.2, LRM.pm), and those of systemd-logind."""
_WATCHDOG_FIRED: Final = ("watchdog expired", "exit watchdog-mux with active connections")
_LRM_ENDED: Final = "server stopped"
_JOURNAL_ENDED: Final = "Journal stopped"
"""These four were recorded on PVE 9.2, with systemd 257."""


def how_it_ended(node: Node, boot_id: str, clock: Clock) -> tuple[str, str]:
    """Return whether that boot ended with a clean shutdown or a reset, or that this is unknown; and what was seen."""
    try:
        return ending(end_of_boot(node, boot_id, _WRITERS, clock.deadline(READING)))
    except SiteError as error:
        return UNKNOWN, str(error)


def ending(lines: Sequence[JournalLine]) -> tuple[str, str]:
    """Return whether a boot's last lines show a clean shutdown, a reset or neither, and which line shows it.

    An update may also stop the LRM and journald without a shutdown.
    """
    if not lines:
        return UNKNOWN, "its journal has no line of that boot"
    for line in lines:
        if line.unit == "watchdog-mux" and any(words in line.text for words in _WATCHDOG_FIRED):
            return RESET, f"watchdog-mux: {line.text}"
    of_journald = [line.text for line in lines if line.unit == "systemd-journald"]
    if of_journald and of_journald[-1] == _JOURNAL_ENDED:
        return CLEAN, "it closed its journal"
    shutdown_index = next((index for index, line in enumerate(lines) if line.text.startswith(_SHUTDOWN_BEGINS)), None)
    if shutdown_index is None:
        return RESET, "its journal ends without a shutdown"
    if any((line.unit, line.text) == ("pve-ha-lrm", _LRM_ENDED) for line in lines[shutdown_index:]):
        return CLEAN, "its LRM ended when the node shut down"
    return UNKNOWN, "its journal ends during the shutdown"
