"""Planted defects that an open port hides, and those of services that several guests provide."""

from http import HTTPStatus

from pytest_pveha.sim.defects.definition import defect
from pytest_pveha.sim.defects.side_effects import POWER_LOSS
lazy from pytest_pveha.sim.defects.site import Site

_APART = "suites/readiness/test_readiness.py::test_services_are_ready[services-apart]"
_SECOND_MEMBER = 112
"""The member of etcd that the site ``services`` has on its second node."""
_LONG = 420.0
"""Seconds: more than the RTO of five minutes, and little enough to keep the run short."""


def _recovering(site: Site) -> set[int]:
    """Return the numbers of the guests that HA has recovered in the last minutes. The set follows the site."""
    guests: set[int] = set()
    site.on("guest_recovered", lambda guest, node: guests.add(guest.vmid))
    site.on("guest_recovered", lambda guest, node: site.after(_LONG, lambda: guests.discard(guest.vmid)))
    return guests


@defect(
    "a recovered database accepts connections at once, and its first query seven minutes later",
    "it replays its log after the crash",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="recovery_time",
    site="databases",
    long=True,
)
def database_recovers_slowly(site: Site) -> None:
    late = _recovering(site)
    site.replace("http_status", lambda status, guest: HTTPStatus.SERVICE_UNAVAILABLE if guest.vmid in late else status)


@defect(
    "a recovered guest shows a maintenance page with the status 200 for seven minutes",
    "its web server starts long before the application behind it",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="recovery_time",
    site="pages with a text",
    long=True,
)
def page_lacks_its_text(site: Site) -> None:
    late = _recovering(site)
    site.replace("page", lambda page, guest: "<h1>Back soon</h1>" if guest.vmid in late else page)


@defect(
    "the standby of a service takes a minute and a half to take over",
    "the switches keep the address at the lost member until their ARP entries expire",
    caught_by=POWER_LOSS,
    verdict="rejected",
    finds="service_downtime",
    naming=("service:",),
    site="services",
    long=True,
)
def standby_takes_over_late(site: Site) -> None:
    site.replace("takeover_seconds", lambda seconds, service: 90.0)


@defect(
    "two of a service's three members run on one node",
    "somebody migrated one for a maintenance, and never moved it back",
    caught_by=_APART,
    verdict="rejected",
    finds="service-on-one-node",
    naming=("service:etcd", "pve1"),
    site="services",
)
def majority_on_one_node(site: Site) -> None:
    site.world.guests[_SECOND_MEMBER].config_node = site.nodes[0].name
