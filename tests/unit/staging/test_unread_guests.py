"""A reading that fails says nothing about a guest. It neither permits a stop nor leaves ports that could prove it."""

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.handles.guests.guest_setup import unknown_to_a_boot
from pytest_pveha.observe import offers
from pytest_pveha.observe.offers import read_offer
from pytest_pveha.staging.moves.restarts import Restarts
from tests.support.fake_site import NOW, FakeObserver, fake, fake_observer


def with_broken_connection(asked: list[str]) -> FakeObserver:
    def is_windows() -> bool:
        asked.append("ct:1")
        raise ProtocolError("the connection broke")

    inside = fake(Inside, sid="ct:1", node="n1", is_windows=is_windows)  # type: ignore[type-abstract]
    return fake_observer(inside=lambda sid, node: inside)


def test_a_failed_reading_expects_no_port_of_a_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offers, "own_probes", lambda _: [fake(offers.TcpProbe, port=443)])
    offer = read_offer(with_broken_connection([]), "ct:1", "n1")
    assert (offer.is_unread, offer.probed, offer.ports) == (True, {443}, frozenset())


def test_a_guest_is_not_stopped_after_two_failed_readings() -> None:
    asked: list[str] = []
    refused = Restarts(with_broken_connection(asked)).before_stop({"ct:1": "n1"})
    assert (list(refused), len(asked)) == (["ct:1"], 2)


def test_a_guest_that_may_keep_running_is_not_refused() -> None:
    assert Restarts(with_broken_connection([])).before_stop({"ct:1": "n1"}, may_keep_running=["ct:1"]) == {}


def test_a_search_that_was_cut_short_cannot_tell_what_was_set_by_hand() -> None:
    inside = fake(Inside, sid="ct:1", run=ProgramResult(137, "", "", NOW, NOW))  # type: ignore[type-abstract]
    with pytest.raises(ProtocolError):
        unknown_to_a_boot(inside, fake_observer().site.clock.deadline(5), ["/srv/data"])
