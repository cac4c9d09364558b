"""We see whether a node is up without ever connecting to its SSH port, except to log in."""

from collections.abc import Sequence

import pytest

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import AuthRefused, Unreachable
from pytest_pveha.observe.site_facts import reachable
from pytest_pveha.observe.site_facts.reachable import Place, responding, try_api_ports
from tests.support.fake_site import fake_node, fake_observer

API = ("192.0.2.1", 8006)
SSH = ("192.0.2.1", 22)
CLOCK = fake_observer().site.clock


@pytest.fixture
def open_ports(monkeypatch: pytest.MonkeyPatch) -> set[Place]:
    ports: set[Place] = set()

    def answering(clock: Clock, places: Sequence[Place], patience: float = 1.0) -> list[Place]:
        assert SSH not in places
        return [place for place in places if place in ports]

    monkeypatch.setattr(reachable, "answering", answering)
    return ports


def test_a_port_that_has_responded_decides_alone(open_ports: set[Place]) -> None:
    node = fake_node(addresses=(API, SSH), shows_api_port=False, boot_id="a boot id")
    open_ports.add(API)
    assert responding(CLOCK, node) == [API]
    open_ports.clear()
    assert responding(CLOCK, node) == []


@pytest.mark.parametrize(("ports", "places"), [({API}, []), (set(), [SSH])])
def test_a_run_learns_at_its_start_whether_a_firewall_hides_the_port(
    open_ports: set[Place], ports: set[Place], places: list[Place]
) -> None:
    node = fake_node(addresses=(API, SSH), boot_id="a boot id")
    open_ports.update(ports)
    try_api_ports(CLOCK, [node])
    open_ports.clear()
    assert responding(CLOCK, node) == places


@pytest.mark.usefixtures("open_ports")
@pytest.mark.parametrize(
    ("login", "places"), [("a boot id", [SSH]), (AuthRefused("wrong key"), [SSH]), (Unreachable("silent"), [])]
)
def test_a_login_decides_where_a_firewall_may_hide_the_port(login: object, places: list[Place]) -> None:
    assert responding(CLOCK, fake_node(addresses=(API, SSH), shows_api_port=False, boot_id=login)) == places
