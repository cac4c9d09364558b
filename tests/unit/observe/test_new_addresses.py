"""Probes follow a guest to a new DHCP address, and to nothing else. No test here opens a socket."""

from ipaddress import ip_interface

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.application import Host
from pytest_pveha.handles.guests.guest import Guest, TcpProbe
from pytest_pveha.handles.network.used_servers import Cards, cards
from pytest_pveha.observe.state.addresses import Addresses, floated_away, successor
from pytest_pveha.observe.watchers.guest_processes import GuestProcesses
from pytest_pveha.observe.watchers.new_addresses import NewAddresses
from tests.support.fake_site import ManualClock, fake, fake_observer, state

MAC = "bc:24:11:00:00:65"
OLD = "192.0.2.7"
NEW = "192.0.2.8"
TAKEN = "192.0.2.9"


def having(**addresses: str) -> Cards:
    """Return network cards with these names. Spaces separate the addresses of a card."""
    return {(name, MAC): frozenset(map(ip_interface, texts.split())) for name, texts in addresses.items()}


@pytest.mark.parametrize(
    ("now", "found"),
    [
        (having(eth0=f"{NEW}/24 192.0.2.50/24 fe80::2/64"), NEW),
        (having(eth0=f"{OLD}/24 {NEW}/24"), ""),
        (having(eth0=f"{NEW}/24", eth1=f"{OLD}/24"), ""),
        (having(eth0=""), ""),
        (having(eth0="192.0.2.50/24"), ""),  # it had that one before
        (having(eth0="169.254.7.7/16"), ""),
        (having(eth0="198.51.100.7/24"), ""),
        (having(eth0=f"{NEW}/16"), ""),
        (having(eth0="2001:db8::7/64"), ""),
        (having(eth0="", eth1=f"{NEW}/24"), ""),
        (having(eth0=f"{NEW}/24 {TAKEN}/24"), ""),
    ],
)
def test_only_one_new_address_of_the_same_card_and_network_replaces_the_old(now: Cards, found: str) -> None:
    """Anything else may be a defect."""
    assert successor(OLD, having(eth0=f"{OLD}/24 192.0.2.50/24 fe80::1/64"), now) == found


def test_an_address_that_the_guest_never_had_is_not_replaced() -> None:
    """The probe may ask a load balancer. And no DHCP server gives link-local addresses."""
    assert successor(TAKEN, having(eth0=f"{OLD}/24"), having(eth0=f"{NEW}/24")) == ""
    assert successor("fe80::1", having(eth0="fe80::1/64"), having(eth0="fe80::2/64")) == ""


@pytest.mark.parametrize(
    ("before", "now", "gone"),
    [
        (having(eth0=f"{OLD}/24 198.51.100.7/32"), having(eth0=f"{OLD}/24"), ["198.51.100.7"]),
        (having(eth0=f"{OLD}/24", vrrp51=f"{NEW}/32"), having(eth0=f"{OLD}/24", vrrp51=""), [NEW]),
        (having(eth0=f"{OLD}/24 fe80::1/64"), having(eth0=f"{NEW}/24 fe80::1/64"), []),  # DHCP
        (having(eth0=f"{OLD}/24", docker0="172.17.0.1/16"), having(eth0=f"{OLD}/24"), []),  # Docker hasn't started
        (having(eth0=f"{OLD}/24 2001:db8::7/64"), having(eth0=f"{OLD}/24 2001:db8::8/64"), []),
        (having(eth0=f"{OLD}/24 {NEW}/24"), {}, []),
    ],
)
def test_only_an_address_beside_the_guests_own_floats_away(before: Cards, now: Cards, gone: list[str]) -> None:
    assert floated_away(before, now) == gone


def test_cards_are_read_from_agents_and_containers() -> None:
    """An address without a prefix has no network, and a card without a MAC address gets no lease."""
    rows = [{"ip-address": OLD, "prefix": 24}, {"ip-address": NEW}]
    agent = {"result": [{"name": "eth0", "hardware-address": MAC, "ip-addresses": rows}, {"name": "wg0"}]}
    container = [{"name": "eth0", "hwaddr": MAC, "inet": f"{OLD}/24"}, {"name": "lo", "hwaddr": "00:00:00:00:00:00"}]
    assert cards(agent, "") == cards(container, "") == having(eth0=f"{OLD}/24")


class Played:
    """A site whose guest vm:101 on n1 is silent. Its clock moves only in ``wait``."""

    def __init__(self) -> None:
        moved: dict[str, str] = {}
        self.guest = Guest("vm:101", "gold", None, (TcpProbe(OLD, 80, moved),), moved=moved)
        other = Guest("vm:102", "gold", None, (), hosts=(Host(TAKEN),))
        self.clock = ManualClock(0, late_tasks=True)
        self.silent = True
        self.address = OLD
        self.configured = {MAC}
        self.place = ("n1", 0)
        self.living = {"n1", "n2"}
        self.asked: list[int] = []
        self.probed: list[Guest] = []
        cluster = dict(cards=self._cards, guest_addresses=lambda: frozenset(self.configured))
        observer = fake_observer(clock=self.clock, cluster=cluster, guests=[self.guest, other])
        state(observer.guest_answers, silent=lambda: self.silent)
        self.lines = observer.lines
        addresses = Addresses(observer, {"vm:101": "n1"})
        processes = fake(GuestProcesses, place=lambda: self.place)
        self._watch = NewAddresses(observer, addresses, processes, self.probed.append)
        state(self._watch, _lives=lambda node: node in self.living)
        self.asked.clear()

    def _cards(self) -> Cards:
        self.asked.append(self.clock.seconds)
        return having(eth0=f"{self.address}/24")

    def wait(self, seconds: int) -> None:
        """Let that time pass."""
        for _ in range(seconds // 2):
            self.clock.seconds += 2
            self._watch.check()


def test_a_new_address_explains_the_silence_since_the_last_question() -> None:
    """Before that the guest had its old address, and was silent for another reason."""
    site = Played()
    site.wait(20)
    site.address = NEW
    site.wait(20)
    assert site.asked == [4, 8, 16, 32]
    assert [(line["new"], line["low"], line["high"]) for _, line in site.lines] == [(NEW, 16 * SECOND, 32 * SECOND)]
    assert [guest.probes[0].target for guest in site.probed] == [NEW]


@pytest.mark.parametrize(("address", "configured"), [(NEW, {MAC, OLD}), (TAKEN, {MAC})], ids=["static", "taken"])
def test_no_probe_leaves_a_static_address_or_goes_to_another_guest(address: str, configured: set[str]) -> None:
    """The guest stays silent."""
    site = Played()
    site.address = address
    site.configured = configured
    site.wait(60)
    assert (site.lines, site.guest.probes[0].target) == ([], OLD)


def test_a_guest_that_answers_or_is_down_with_its_node_is_not_asked() -> None:
    """Nor is it in the minute of its boot on another node, which a new address doesn't explain."""
    site = Played()
    site.silent = False
    site.wait(60)
    site.silent = True
    site.living = {"n2"}
    site.wait(30)
    site.place = "", 0
    site.wait(110)
    site.place = ("n2", 200 * SECOND)
    site.address = NEW
    site.wait(58)
    assert site.asked == []
    site.wait(2)
    assert [(line["low"], line["high"]) for _, line in site.lines] == [(260 * SECOND, 260 * SECOND)]
