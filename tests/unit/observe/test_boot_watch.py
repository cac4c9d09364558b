"""A guest that runs none of our programs shows its boot by the ports that accept from outside."""

from collections.abc import Mapping

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.observe.boot_watch import QUIET, BootWatch
from pytest_pveha.observe.offers import Offer
from tests.support.fake_site import fake_observer

PROBED = Offer(frozenset({443}), declared=True)


def watched(offer: Offer, opens_at: Mapping[int, float], lost_at: float = 1000) -> tuple[BootWatch, float, float]:
    """Return the watch after its wait, the second at which the boot ended, and the second at which the wait did."""
    observer = fake_observer()
    observer.keep_looking = lambda: None  # type: ignore[method-assign]
    clock = observer.site.clock
    began = clock.now().mono

    def seconds() -> float:
        return (clock.now().mono - began) / SECOND

    def try_ports(wanted: object) -> list[int]:
        if seconds() >= lost_at:
            raise Unreachable("n1 is gone")
        return [port for port, second in opens_at.items() if second <= seconds()]

    watch = BootWatch(observer, "vm:9000", "n1", offer, try_ports, has_agent=False)
    watch.wait("the copy", 600)
    return watch, (watch.at - began) / SECOND, seconds()


def test_the_ports_of_its_probes_end_the_boot_and_may_not_be_all() -> None:
    watch, ended, waited = watched(PROBED, {22: 10, 443: 41})
    assert (watch.has_ended, ended, waited) == (True, 41, 41)
    assert watch.services.to_json() == {"ports": [443], "compared": True, "declared": True}
    assert not watch.services.is_complete


def test_without_known_ports_the_last_one_that_opens_ends_the_boot() -> None:
    watch, ended, waited = watched(Offer(), {22: 10, 443: 41})
    assert (watch.has_ended, ended) == (True, 41)
    assert watch.services.to_json() == {"ports": [22, 443], "compared": False}
    assert waited == pytest.approx(41 + QUIET, abs=5)


def test_a_port_that_stays_closed_is_missing() -> None:
    watch, _, _ = watched(PROBED, {22: 10})
    assert watch.services is not None
    assert watch.services.missing == ["port 443"]


def test_a_firewall_that_hides_every_port_shows_nothing_of_the_boot() -> None:
    watch, _, _ = watched(Offer(), {})
    assert (watch.was_seen, watch.services) == (False, None)


def test_a_port_is_not_missing_if_we_have_lost_sight_of_the_guest() -> None:
    watch, _, _ = watched(PROBED, {443: 41}, lost_at=30)
    assert (watch.has_ended, watch.services) == (False, None)
