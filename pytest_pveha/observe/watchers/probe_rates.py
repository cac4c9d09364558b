"""How often each guest's ports are probed during a fault, if probing all of them fast would load the site.

No port is probed less than once a second: the judge counts a gap of two seconds as not watched. Error bounds come from
the moments of the actual probes, so a slower rate widens them and hides no outage of a second or more.
"""

from collections.abc import Collection, Mapping
from typing import Final

from pytest_pveha.handles.guests.guest import Guests

BUDGET: Final = 1000
"""Connections a second up to which every port is probed fast. A larger site gets at most so many in addition to one for
each port."""

MANY_AGENTS: Final = 100
"""Guest agents up to which all are probed during a test. Each costs the API a request every four seconds."""


def many_agents(guests: Guests) -> bool:
    """Return whether these guests have too many agents to probe all."""
    return sum(guest.agent for guest in guests) > MANY_AGENTS


def rates(ports: Mapping[str, int], affected: Collection[str], fast: int) -> dict[str, int]:
    """Return how many times a second each guest's ports are probed; nothing if ``BUDGET`` allows ``fast`` for all.

    Each port is probed once a second in any case. The guests ``affected`` by the fault get the budget for more probes
    first, and the others share the rest.

    Args:
        ports: how many ports of each guest are probed.
    """
    if fast * sum(ports.values()) <= BUDGET:
        return {}
    budget_left = BUDGET
    rate_by_guest = dict[str, int]()
    for group in (ports.keys() & affected, ports.keys() - affected):
        port_count = sum(ports[sid] for sid in group)
        extra_rate = min(fast - 1, budget_left // port_count) if port_count else 0
        budget_left -= extra_rate * port_count
        rate_by_guest |= dict.fromkeys(group, 1 + extra_rate)
    return {sid: rate_by_guest[sid] for sid in ports}
