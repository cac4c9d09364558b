"""Which of a guest's addresses a boot has lost."""

import pytest

from pytest_pveha.handles.network.used_servers import Cards
from pytest_pveha.logbook.kinds import Services
from pytest_pveha.observe.state.addresses import as_cards, not_replaced


def cards(addresses: str) -> Cards:
    return as_cards(("eth0", "bc:24:11:00:00:01", address) for address in addresses.split())


@pytest.mark.parametrize(
    ("before", "now", "lost"),
    [
        pytest.param("10.0.0.5/24 10.0.0.80/24", "10.0.0.5/24", ["10.0.0.80"], id="added by hand"),
        pytest.param("10.0.0.5/24", "", ["10.0.0.5"], id="its only one"),
        pytest.param("10.0.0.5/24", "10.0.0.6/24", [], id="DHCP"),
        pytest.param("10.0.0.5/24 192.0.2.80/32", "10.0.0.6/24", ["192.0.2.80"], id="DHCP, and one by hand"),
        pytest.param("10.0.0.5/24", "169.254.3.4/16", ["10.0.0.5"], id="no lease"),
        pytest.param("10.0.0.5/24 2001:db8::80/64", "10.0.0.5/24", ["2001:db8::80"], id="IPv6"),
        pytest.param("10.0.0.5/24 2001:db8::9c1e:44f2:7a:1/64 fe80::1/64", "10.0.0.5/24", [], id="temporary"),
    ],
)
def test_an_address_is_lost_unless_another_replaces_it(before: str, now: str, lost: list[str]) -> None:
    assert not_replaced(cards(before), cards(now)) == lost


def test_no_probe_excuses_a_missing_mount() -> None:
    services = Services([445], compared=True, probed=[445], unseen=["UDP port 137", "mount /srv/data"])
    assert (services.doubtful, services.is_complete) == (["mount /srv/data"], False)
