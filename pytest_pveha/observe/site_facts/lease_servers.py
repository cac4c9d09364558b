"""Which DHCP servers give production guests their addresses."""

from collections.abc import Iterable
from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest_leases import DhcpServer, dhcp_servers
from pytest_pveha.observe.busy_agents import despite_freeze
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import GUEST_TIMEOUT


class LeaseServers:
    """Asks each guest at most once."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._told: dict[str, set[DhcpServer]] = {}

    def of(self, sid: str, networks: Iterable[str]) -> set[DhcpServer]:
        """Return the guest's DHCP servers. If it names none, ask the other guests of these networks."""
        return self._told_by(sid) or set[DhcpServer]().union(*map(self._of_network, networks))

    def _of_network(self, network: str) -> set[DhcpServer]:
        """Ask all its guests, because one may have kept the lease of a former server."""
        cluster = self._observer.site.cluster
        servers: set[DhcpServer] = set()
        for sid, row in sorted(cluster.guests().items()):
            with suppress(SiteError):  # it has just moved or gone
                if row.status == "running" and cluster.hardware(sid, row.node).networks == {network}:
                    servers |= self._told_by(sid)
        return servers

    def _told_by(self, sid: str) -> set[DhcpServer]:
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
