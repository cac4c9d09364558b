"""A guest that runs none of our programs shows its boot by the ports that accept from outside."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.guests.guest_sockets import TCP, Socket
from pytest_pveha.handles.guests.guest_units import State, Unit
from pytest_pveha.handles.network.offered_ports import Reached
from pytest_pveha.logbook.kinds import Services
from pytest_pveha.observe.boot_watch import BootWatch, CopyOf
from pytest_pveha.observe.changing_ports import may_change, sweeps_for
from pytest_pveha.observe.offer_comparison import Comparison
from pytest_pveha.observe.offers import Offer
from tests.support.fake_site import fake_observer

OWN = "10.5.0.7"
FLOATING = "10.5.0.80"


def offering(*places: int | tuple[str, int], probed: tuple[int, ...] = ()) -> Offer:
    """Return the offer of an original in which a search has found these ports."""
    sockets = frozenset(Socket(TCP, address, port) for address, port in reached(*places).sockets)
    ports = {socket.port for socket in sockets}
    fixed = frozenset(probed).union(ports - may_change(ports))
    return Offer(fixed, from_network=True, probed=frozenset(probed), sockets=sockets)


def reached(*places: int | tuple[str, int], addresses: tuple[str, ...] = (OWN,)) -> Reached:
    return Reached(addresses, frozenset((OWN, place) if isinstance(place, int) else place for place in places))


def watched(
    offer: Offer, opens_at: Mapping[int, float], lost_at: float = 1000, addresses: tuple[str, ...] = (OWN,)
) -> tuple[BootWatch, float, float]:
    """Return the watch after its wait, the second at which the boot ended, and the second at which the wait did."""
    observer = fake_observer()
    observer.keep_looking = lambda: None  # type: ignore[method-assign]
    clock = observer.site.clock
    began = clock.now().mono

    def seconds() -> float:
        return (clock.now().mono - began) / SECOND

    def try_ports(wanted: object) -> Reached:
        if seconds() >= lost_at:
            raise Unreachable("n1 is gone")
        return reached(*(port for port, second in opens_at.items() if second <= seconds()), addresses=addresses)

    watch = BootWatch(observer, "vm:9000", "n1", offer, try_ports, copy=CopyOf(), has_agent=False)
    watch.wait("the copy", 600)
    return watch, (watch.at - began) / SECOND, seconds()


@pytest.mark.parametrize("offer", [offering(22, 443), offering(22, probed=(443,)), offering(probed=(22, 443))])
def test_the_last_port_of_its_original_or_its_probes_ends_the_boot_at_once(offer: Offer) -> None:
    watch, ended, waited = watched(offer, {22: 10, 443: 41, 8080: 5})
    assert (watch.has_ended, ended, waited) == (True, 41, 41)
    assert (
        watch.services.to_json()
        == Services([22, 443], compared=True, from_network=True, probed=sorted(offer.probed)).to_json()
    )
    assert watch.services.is_complete


def test_the_ports_of_its_probes_decide_if_we_couldnt_search_the_original() -> None:
    watch, ended, _ = watched(replace(offering(probed=(443,)), declared=True), {22: 10, 443: 41})
    assert (watch.has_ended, ended, watch.services.ports, watch.services.declared) == (True, 41, [443], True)


def test_without_a_port_of_its_original_nothing_is_guessed() -> None:
    watch, _, waited = watched(offering(), {22: 10, 443: 41})
    assert (watch.was_seen, watch.services, waited) == (False, None, 0)


@pytest.mark.parametrize("port", [443, 50000])
def test_a_port_that_stays_closed_is_missing(port: int) -> None:
    watch, _, _ = watched(offering(22, port), {22: 10})
    assert (watch.services.missing, watch.services.is_complete) == ([f"port {port}"], False)


def test_a_port_is_not_missing_if_we_have_lost_sight_of_the_guest() -> None:
    watch, _, _ = watched(offering(443), {443: 41}, lost_at=30)
    assert (watch.has_ended, watch.services) == (False, None)


def test_a_port_is_not_missing_if_we_have_never_found_the_guest() -> None:
    watch, _, _ = watched(offering(443), {}, addresses=())
    assert (watch.has_ended, watch.services) == (False, None)


@pytest.mark.parametrize(
    ("is_enabled", "closed", "named"),
    [(False, {9100}, {"port 9100"}), (True, {9100}, set()), (False, {80, 9100}, set())],
)
def test_a_manual_service_of_windows_explains_its_port_if_a_copy_lacks_nothing_else(
    is_enabled: bool, closed: set[int], named: set[str]
) -> None:
    sockets = frozenset({Socket(TCP, OWN, 9100, "exporter"), Socket(TCP, OWN, 80, "shop")})
    offer = Offer(frozenset({80, 9100}), sockets=sockets, unsure_units=frozenset({"exporter"}))
    found = Comparison(closed=closed)
    found.add_units(offer, {"exporter": Unit("exporter", State.IDLE, is_enabled=is_enabled)}, of_copy=True)
    assert found.not_enabled(offer) == named


BOTH = (OWN, FLOATING)


@pytest.mark.parametrize(
    ("offer", "now", "lacked", "lost"),
    [
        pytest.param(offering(135, 49664, 49665, 49701), reached(135, 49664), [], [], id="Windows' RPC"),
        pytest.param(offering(135, 49664, 58123), reached(135, 49664, 49670), [], [], id="a restarted RPC server"),
        pytest.param(offering(135, 49664, 50000), reached(135, 49664), [50000], [], id="a high port beside RPC"),
        pytest.param(offering(111, 41234, 871), reached(111, 55001, 702), [], [], id="NFS"),
        pytest.param(offering(22, 873), reached(22, 702), [873], [873], id="a low port without rpcbind"),
        pytest.param(offering(22, 50000, probed=(50000,)), reached(22, 50001), [50000], [50000], id="a probed one"),
        pytest.param(offering(22, probed=(5432,)), reached(22), [5432], [], id="only its probe has seen it"),
        pytest.param(offering(22), reached((FLOATING, 22), addresses=(FLOATING,)), [], [], id="a new lease"),
        pytest.param(offering(22, 80), reached((FLOATING, 22), addresses=(FLOATING,)), [80], [80], id="and a loss"),
        pytest.param(offering(443, (FLOATING, 443)), reached(443, addresses=BOTH), [443], [443], id="on one of two"),
        pytest.param(offering(22, (FLOATING, 443)), reached(22), [443], [], id="an address has floated away"),
    ],
)
def test_what_a_copy_lacks_and_what_a_restart_has_certainly_lost(offer, now, lacked, lost) -> None:
    of_copy = Comparison()
    of_copy.add_network_ports(offer, now, of_copy=True)
    restarted = Comparison()
    restarted.add_network_ports(offer, now, of_copy=False)
    assert (sorted(of_copy.closed), of_copy.unseen) == (lacked, set())
    assert (sorted(restarted.closed), restarted.unseen) == (lost, {f"port {port}" for port in {*lacked} - {*lost}})


def test_we_look_for_other_ports_only_if_an_awaited_one_may_change() -> None:
    offers = offering(22, 443), offering(135, 49664), offering(22, 50000)
    assert [sweeps_for(offer) for offer in offers] == [[], [], [range(32768, 65536)]]
