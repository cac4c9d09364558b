"""What a guest offers, and whether that is back. The replies are from Debian 13 containers on Proxmox VE 9.2.

Each was recorded after a login, apt, bus requests and a timer's job, or after the restart that followed. Runs of blanks
are shortened.
"""

import json
from pathlib import Path

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.handles.guests.guest_sockets import LINUX_RANGE, TCP, UDP, Listening, Socket
from pytest_pveha.handles.guests.guest_units import State, Unit
from pytest_pveha.logbook.kinds import Services
from pytest_pveha.observe.boot_watch import BootWatch
from pytest_pveha.observe.offer_comparison import STEADY, STEADY_AFTER_RESTART, Addresses, Comparison, Steadiness
from pytest_pveha.observe.offers import Offer, offer_of, read_offer
from tests.support.fake_site import NOW, FakeObserver, fake, fake_observer
from tests.unit.observe.test_started_by_hand import GREP

RECORDED = Path(__file__).parents[1] / "handles" / "recorded_guests"


def observer_of(recording: str) -> FakeObserver:
    replies = {"systemctl is-system-running": "degraded\n"}
    for part in f"\n{(RECORDED / f'{recording}.txt').read_text()}".split("\n$ ")[1:]:
        command, _, out = part.partition("\n")
        replies[command] = f"{out}\n"
    replies["/bin/sh -c"] = replies["ss -tulne"] + GREP  # the recordings have no processes

    def run(words: tuple[str, ...]) -> ProgramResult:
        return ProgramResult(0, replies[" ".join(words[:2])], "", NOW, NOW)

    inside = fake(Inside, sid="ct:1", node="n1", run=run, is_windows=False)  # type: ignore[type-abstract]
    observer = fake_observer(inside=lambda sid, node: inside, cluster=dict(cards={}))
    observer.keep_looking = lambda: None  # type: ignore[method-assign]
    return observer


def offered(recording: str) -> Offer:
    return read_offer(observer_of(recording), "ct:1", "n1")


def after_boot(before: str, after: str) -> Services:
    watch = BootWatch(observer_of(after), "ct:1", "n1", offered(before), steady=0)
    watch.look()
    assert watch.services is not None
    return watch.services


def test_logins_timers_and_the_bus_add_nothing_to_an_offer() -> None:
    offer = offered("monitor-used")
    services = {name for name in offer.units if name.endswith(".service")}
    assert services == {
        "cron.service",
        "snmpd.service",
        "ssh.service",
    }
    assert (offer.ports, offer.not_enabled, offer.held_by_systemd) == ({22, 8080}, {"snmpd.service"}, {8080})
    assert Socket(UDP, "0.0.0.0", 161, "snmpd.service") in offer.sockets


def test_an_offer_is_the_same_after_the_journal() -> None:
    offer = offered("monitor-used")
    assert Offer.from_json(json.loads(json.dumps(offer.to_json()))) == offer


def test_a_healthy_used_guest_is_complete_after_its_restart() -> None:
    assert after_boot("db-used", "db-restarted").is_complete


def test_a_service_that_was_never_enabled_is_named() -> None:
    assert after_boot("monitor-used", "monitor-without-snmpd").missing == ["UDP port 161", "snmpd.service"]


def test_a_database_that_listens_only_on_loopback_is_named() -> None:
    assert after_boot("db-on-two-addresses", "db-on-loopback").missing == ["port 5432 (open only on loopback)"]


def listening(*addresses: str) -> Listening:
    return Listening(frozenset(Socket(TCP, address, 53) for address in addresses), LINUX_RANGE)


@pytest.mark.parametrize(
    ("before", "after", "addresses", "result"),
    [
        pytest.param(["127.0.0.1"], ["127.0.0.1"], Addresses(), "open", id="always local"),
        pytest.param(["0.0.0.0", "127.0.0.53"], ["127.0.0.53"], Addresses(), "closed", id="hidden by resolved"),
        pytest.param(["10.0.0.5"], ["fe80::1"], Addresses(), "closed", id="link-local"),
        pytest.param(["10.0.0.5"], ["::"], Addresses(), "open", id="now everywhere"),
        pytest.param(["10.0.0.5"], ["10.0.0.6"], Addresses(["10.0.0.6"]), "open", id="a new lease"),
        pytest.param(["10.0.0.5", "10.1.0.5"], ["10.0.0.5"], Addresses(["10.1.0.5"]), "closed", id="one of two"),
        pytest.param(["10.0.0.5"], ["127.0.0.1"], Addresses([], ["10.0.0.5"]), "unseen", id="a copy without a link"),
    ],
)
def test_a_port_must_be_reachable_as_it_was(
    before: list[str], after: list[str], addresses: Addresses, result: str
) -> None:
    found = Comparison()
    found.add_sockets(offer_of(listening(*before), {}, frozenset()), listening(*after), lambda: addresses)
    assert [kind for kind in ("open", "closed", "unseen") if getattr(found, kind)] == [result]


def test_a_probed_port_is_expected_even_in_the_dynamic_range() -> None:
    high = Listening(frozenset({Socket(TCP, "0.0.0.0", 50000)}), LINUX_RANGE)
    assert (offer_of(high, {}, frozenset()).ports, offer_of(high, {}, frozenset({50000})).ports) == (set(), {50000})


def test_a_service_that_restarts_once_is_back_with_its_second_process() -> None:
    steadiness = Steadiness(STEADY)

    def look(second: float, process: str) -> tuple[set[str], set[str]]:
        steadiness.note([Unit("shop", State.RUNNING, process=process)], round(second * SECOND))
        return steadiness.awaited, steadiness.crashing

    assert look(0, "a") == ({"shop"}, set())
    assert look(10, "b") == look(10 + STEADY, "b") == ({"shop"}, {"shop"})
    assert look(10 + STEADY_AFTER_RESTART, "b") == (set(), set())
    assert steadiness.last_start == 10 * SECOND
