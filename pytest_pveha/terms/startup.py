"""A guest's option ``startup``.

Sources: pve-common 9.2.1, pve_parse_startup_order; pve-manager 9.2.11, API2/Nodes.pm, get_start_stop_list.
"""

import math
import re

_ORDER = re.compile(r"(?:^|,)(?:order=)?(?P<order>[0-9]{1,18})(?:,|$)")
_DELAY = re.compile(r"(?:^|,)up=(?P<seconds>[0-9]{1,6})(?:,|$)")


def start_order(startup: str) -> float:
    """Return the guest's place among starts. Guests without one start last, and stop first."""
    return int(match["order"]) if (match := _ORDER.search(startup)) else math.inf


def start_delay(startup: str) -> int:
    """Return the seconds between the guest's start and that of the next guest."""
    return int(match["seconds"]) if (match := _DELAY.search(startup)) else 0
