"""Which DHCP servers give production guests their addresses."""

from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest_leases import dhcp_servers
from pytest_pveha.observe.busy_agents import despite_freeze
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import GUEST_TIMEOUT


class LeaseServers:
    """Asks each guest at most once."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._told: dict[str, set[str]] = {}

    def of(self, sid: str) -> set[str]:
        """Return their addresses for a guest that uses DHCP. If it can't tell us, another guest of its networks may."""
        guests = self._observer.outlook.guests
        networks = set(guests[sid].networks if sid in guests else ())
        neighbours = [
            other for other, outlook in guests.items() if outlook.networks and networks >= {*outlook.networks}
        ]
        return next(filter(None, map(self._told_by, (sid, *neighbours))), set())

    def _told_by(self, sid: str) -> set[str]:
        if sid not in self._told:
            self._told[sid] = set()
            site = self._observer.site
            with suppress(SiteError):  # it runs none of our programs
                if row := site.cluster.guests().get(sid):
                    inside = site.inside(sid, row.node)
                    self._told[sid] = despite_freeze(
                        site, sid, row.node, lambda: dhcp_servers(inside, site.clock.deadline(GUEST_TIMEOUT))
                    )
        return self._told[sid]
