"""Planted defects of guests whose address changes, and for which a new DHCP lease is no excuse."""

from functools import partial
lazy from collections.abc import Callable

from pytest_pveha.sim.defects.definition import Defect, defect
from pytest_pveha.sim.defects.side_effects import POWER_LOSS
lazy from pytest_pveha.sim.defects.site import Site

_BYSTANDER = 106
"""A probed VM on the default site's last node."""
_NEW = "127.0.0.77"


def _silences_the_bystander(meaning: str, how_it_comes_about: str) -> Callable[[Callable[[Site], None]], Defect]:
    return defect(
        meaning, how_it_comes_about, caught_by=POWER_LOSS, verdict="rejected", finds="bystander-outage", long=True
    )


def _for_a_while(site: Site, address: str | None, then: str = "127.0.0.1") -> None:
    """Half a minute after a node's loss the bystander has that address, and two minutes later the other one."""
    give = partial(site.give_address, site.world.guests[_BYSTANDER])
    site.on("node_lost", lambda node: site.after(30, partial(give, address)))
    site.on("node_lost", lambda node: site.after(150, partial(give, then)))


@_silences_the_bystander(
    "when a node is lost, a guest on another node has no address for two minutes, and then a new one",
    "its DHCP lease ends while the server is down with the node",
)
def bystander_loses_its_address(site: Site) -> None:
    _for_a_while(site, None, then=_NEW)


@_silences_the_bystander(
    "when a node is lost, a guest on another node has only a link-local address for two minutes",
    "no DHCP server answers, so it picks an address itself",
)
def bystander_has_link_local_address(site: Site) -> None:
    _for_a_while(site, "169.254.7.7")


@_silences_the_bystander(
    "when a node is lost, a guest on another node has an address of another network for two minutes",
    "a stray DHCP server answers while the right one is down",
)
def bystander_in_another_network(site: Site) -> None:
    _for_a_while(site, "127.0.9.77")


@_silences_the_bystander(
    "when a node is lost, a guest with a static address takes one from DHCP for two minutes",
    "a DHCP client runs beside the configuration of cloud-init",
)
def static_bystander_takes_a_lease(site: Site) -> None:
    static = {"ipconfig0": "ip=10.97.0.106/16"}
    site.replace("guest_config", lambda config, guest: config | static if guest.vmid == _BYSTANDER else config)
    _for_a_while(site, _NEW)


@_silences_the_bystander(
    "when a node is lost, a guest on another node gets a new address, and doesn't answer there for two minutes",
    "its application listens on the old address until somebody restarts it",
)
def bystander_is_silent_at_new_address(site: Site) -> None:
    site.replace("guest_reachable", lambda reachable, guest, node: reachable and guest.address != _NEW)
    _for_a_while(site, _NEW, then="127.0.0.78")
