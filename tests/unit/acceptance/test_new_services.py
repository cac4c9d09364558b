"""A boot no longer counts once its guest has gained a service that a boot must bring back."""

import json
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.acceptance.known_boots import has_boot
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.handles.guests.agent import Inside, ProgramResult
from pytest_pveha.handles.guests.guest_sockets import Listening
from pytest_pveha.handles.guests.guest_units import Starts, State, Unit, units_at_once
from pytest_pveha.logbook.kinds import RecoveryTimes, Services, Timed
from pytest_pveha.observe.offer_comparison import Comparison
from pytest_pveha.observe.offers import Offer, enabled_services, offer_of
from pytest_pveha.results.history.present_site import HaGuest, PresentSite
from pytest_pveha.terms import completeness
from tests.support import fake_site
from tests.unit.acceptance.conftest import NOW, Lab
from tests.unit.acceptance.test_completeness import answers, restored, spared
from tests.unit.acceptance.test_guest_needs import WEB, Copied, copied, job_restores_web, today, web
from tests.unit.judge.test_guest_dependencies import copy, merged, restart

__all__ = ["copied", "spared"]

OLD = "nginx.service"
NEW = "search.service"
PROVEN = completeness.State.PROVEN


def having(*running: str, **more: Any) -> Timed:
    return replace(copy(), services=Services([80], compared=True, running=running, **more))


def running(*enabled: str, backed_up: float = 0) -> dict[str, HaGuest]:
    guests = today(backed_up)
    return guests | {WEB: replace(guests[WEB], enabled=enabled)}


def restore(lab: Lab, monkeypatch: pytest.MonkeyPatch, boot: Timed, signed: Timed) -> None:
    judged = answers(web={"boot": signed.to_json(), "expected": [120, 205], "starts_together": 3})
    with monkeypatch.context() as patched:
        patched.setattr("pytest_pveha.judge.recovery_times.measured", lambda _: RecoveryTimes(boots={WEB: boot}))
        restored(lab, WEB, **judged)
        lab.status()


@pytest.mark.parametrize("name", [NEW, "postgresql@17-main.service", "Docker container search"])
def test_a_new_service_makes_a_restore_due(lab: Lab, copied: Copied, name: str) -> None:
    copied(having(OLD))
    guest = web(lab, guests=running(OLD, name))
    assert (guest.state, guest.gap) == (completeness.State.MISSING, gaps.NEW_SERVICES(services=[name]))
    assert "Back it up" in guest.remedy
    assert job_restores_web(lab, guests=running(OLD, name))


def test_containers_are_compared_without_systemd(lab: Lab, copied: Copied) -> None:
    copied(having("Docker container web"))
    assert web(lab, guests=running("Docker container web")).state is PROVEN
    assert web(lab, guests=running("Docker container search")).has_gap(gaps.NEW_SERVICES)


def test_a_new_service_spares_no_restart(lab: Lab, copied: Copied, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_pveha.acceptance.known_boots._RECENT", 1.0)  # the lab's runs are a month old
    copied(having(OLD))
    assert not has_boot(lab.status(guests=running(OLD, NEW)).evidence, WEB)
    assert has_boot(lab.status(guests=running(OLD)).evidence, WEB)


@pytest.mark.parametrize(
    ("boot", "enabled"),
    [
        pytest.param(having(OLD, NEW), [OLD, NEW], id="unchanged"),
        pytest.param(having(OLD, NEW), [OLD], id="removed"),
        pytest.param(having(OLD), [], id="not read today"),
        pytest.param(having(), [OLD], id="not recorded"),
        pytest.param(having("UDP port 53", unseen=["its units"], probed=[80]), [OLD], id="not read then"),
        pytest.param(having("worker@1.service"), ["worker@2.service"], id="instance"),
        pytest.param(having(OLD, not_awaited=[NEW]), [OLD, NEW], id="restless then"),
    ],
)
def test_no_gain_reopens_nothing(lab: Lab, copied: Copied, boot: Timed, enabled: list[str]) -> None:
    copied(boot)
    assert web(lab, guests=running(*enabled)).state is PROVEN
    assert not job_restores_web(lab, guests=running(*enabled))


def test_after_a_restart_only_a_copy_with_the_service_closes_the_gap(
    lab: Lab, copied: Copied, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The restart's services would be signed as complete. Old backups are given up, and a new one is tried."""
    first = replace(restart(), services=having(OLD).services)
    copied(first)
    without = having(OLD, newer=[NEW])
    for _ in range(2):
        assert job_restores_web(lab, guests=running(OLD, NEW))
        restore(lab, monkeypatch, without, merged(first, without))
        assert web(lab, guests=running(OLD, NEW)).has_gap(gaps.NEW_SERVICES)
    assert not job_restores_web(lab, guests=running(OLD, NEW))
    assert job_restores_web(lab, guests=running(OLD, NEW, backed_up=NOW.timestamp()))
    restore(lab, monkeypatch, having(OLD, NEW), merged(first, having(OLD, NEW)))
    assert web(lab, guests=running(OLD, NEW)).state is PROVEN


def test_a_stored_look_keeps_the_services_and_an_older_one_has_none() -> None:
    stored = json.loads(json.dumps(PresentSite(guests={WEB: HaGuest("web", "pve1", enabled=(NEW,))}).to_json()))
    assert PresentSite.from_json(stored).guests == {WEB: HaGuest("web", "pve1", enabled=(NEW,))}
    del stored["guests"][WEB]["enabled"]
    assert PresentSite.from_json(stored).guests == {WEB: HaGuest("web", "pve1")}


@pytest.mark.parametrize(
    ("name", "properties", "counts"),
    [
        (NEW, "UnitFileState=enabled WantedBy=multi-user.target", True),
        (NEW, "UnitFileState=generated WantedBy=multi-user.target", True),
        (NEW, "UnitFileState=enabled-runtime WantedBy=postgresql.service", True),
        (NEW, "UnitFileState=static RequiredBy=backup.service", False),
        (NEW, "UnitFileState=transient Transient=yes WantedBy=multi-user.target", False),
        (NEW, "UnitFileState=enabled WantedBy=multi-user.target TriggeredBy=search.socket", False),
        (NEW, "UnitFileState=static TriggeredBy=search.timer", False),
        (NEW, "UnitFileState=disabled", False),
        ("search.timer", "UnitFileState=enabled WantedBy=timers.target", False),
        ("getty@tty2.service", "UnitFileState=enabled WantedBy=getty.target", False),
    ],
)
def test_only_what_each_boot_starts_is_compared(name: str, properties: str, counts: bool) -> None:
    shown = "\n".join([f"Id={name}", "ActiveState=active", "SubState=running", *properties.split()])
    result = ProgramResult(0, shown, "", fake_site.NOW, fake_site.NOW)
    inside = fake_site.fake(Inside, sid=WEB, node="pve1", run=lambda words: result)  # type: ignore[type-abstract]
    units = units_at_once(inside, fake_site.fake_observer().site.clock.deadline(10))
    offer = offer_of(Listening(frozenset(), range(0)), units, frozenset())
    assert enabled_services(offer, units) == ({name} if counts else set())


@pytest.mark.parametrize(("of_copy", "had"), [(True, {"restless.service"}), (False, {"restless.service", NEW})])
def test_a_boot_records_what_our_restart_makes_look_new(of_copy: bool, had: set[str]) -> None:
    offer = Offer(units=frozenset({OLD}), unsure_units=frozenset({"restless.service"}))
    found = Comparison()
    found.add_units(offer, {name: Unit(name, State.RUNNING, Starts.AT_BOOT) for name in (OLD, NEW)}, of_copy=of_copy)
    assert found.not_awaited == had
