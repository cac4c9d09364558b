"""A loss of quorum that lasts must be declared and agreed to; one that is over before a watchdog minds need not be."""

from datetime import timedelta
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PreflightRefused, UnsafeTarget
from pytest_pveha.faults.fault import Act, QuorumLoss, Reach
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.safety.interlock import losses
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.run import permission as permission_module
from pytest_pveha.run.permission import Permission
from pytest_pveha.run.stop_requests import WINDOW_END, StopRequests
from pytest_pveha.scenario.destructive_marker import Declared
from tests.support.known_site import replace
from tests.unit.faults.test_interlock import HEALTHY

SITE = Reach(frozenset({"n1", "n2", "n3"}), quorum=QuorumLoss(intended=True))


FOUND = Snapshot("prod", True, {}, {}, {}, {})


def permission(site_reset: bool = False, **mark: Any) -> Permission:
    """What a test with that mark may do on a real site, without a consent."""
    inventory = SimpleNamespace(simulated=False, path="prod.yml", model=SimpleNamespace(consent=None))
    permission = Permission(cast("InventoryFile", inventory), FOUND)
    permission.declare(Declared(site_reset=site_reset, **mark))
    return permission


def test_a_lasting_loss_of_quorum_must_be_declared() -> None:
    """Without the mark it is refused; with it what goes with the nodes is told first."""
    with pytest.raises(PreflightRefused, match="add site_reset=True to its mark"):
        permission().allow_reach(SITE)
    permission(site_reset=True).allow_reach(SITE)
    assert (losses(HEALTHY, SITE) or "").startswith("quorum is taken from all nodes: n1, n2, n3 may be reset")


def test_a_brief_one_need_not_be() -> None:
    """It resets nobody, and loses nothing."""
    brief = replace(SITE, act=Act(undone_by=38.0))
    permission().allow_reach(brief)
    assert losses(HEALTHY, brief) is None


def test_a_fault_of_a_whole_room_needs_a_word_of_its_own() -> None:
    """More than one node at once, or what could be that, is refused on a real site unless the test says so."""
    room = Reach(frozenset({"n1"}), site_wide=True)
    with pytest.raises(PreflightRefused, match="takes more than one node away, or could, and the test does not say so"):
        permission().allow_reach(room)
    permission(site_reset=True).allow_reach(room)


def test_a_storage_is_cut_no_longer_than_was_agreed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Half a minute was agreed to: not a second more, and without a consent to go by nothing is asked here."""

    def cut(lasting: float, consent: object) -> None:
        fault = StorageCut("t", ("n1",), "nfs", (("192.0.2.5", 2049),), (), lasting, lasting + 15, None)
        inventory = SimpleNamespace(simulated=True, path="prod.yml", model=SimpleNamespace(consent=consent))
        Permission(cast("InventoryFile", inventory), FOUND).allow(fault, "nfs")

    monkeypatch.setattr(permission_module, "consent_refusal", lambda inventory, **words: None)
    agreed = SimpleNamespace(storage_cut=30.0)
    cut(30.0, agreed)
    cut(90.0, None)
    with pytest.raises(UnsafeTarget, match=r"consent\.storage_cut: is 30 s, and the test cuts nfs off for 31 s"):
        cut(31.0, agreed)


def test_a_direct_change_needs_a_mark_with_breaks(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a real site the plan must have said what the test breaks, even if the consent grants the change."""
    monkeypatch.setattr(permission_module, "consent_refusal", lambda inventory, **words: None)
    permission().allow_change(Declared(breaks=("power-cut",)), "power", "n1")
    with pytest.raises(UnsafeTarget):
        permission().allow_change(Declared(), "power", "n1")


def test_a_test_must_end_within_the_consents_window() -> None:
    """With its heal: what would take longer isn't begun on a real site."""
    consent = Consent.model_construct(not_before=LiveClock().utc(), not_after=LiveClock().utc() + timedelta(minutes=20))
    inventory = SimpleNamespace(simulated=False, model=SimpleNamespace(consent=consent))
    asked = Permission(cast("InventoryFile", inventory), FOUND)
    asked.refuse_late(14 * 60)
    with pytest.raises(PreflightRefused):  # the run would stop in the middle of it
        asked.refuse_late(20 * 60 - WINDOW_END + 5)
    with pytest.raises(PreflightRefused, match="about 25 min until all is healed, and the consent ends in 20 min"):
        asked.refuse_late(25 * 60)


@pytest.mark.parametrize(
    ("granted", "may", "told"),
    [
        ({"power", "process"}, ("service-stopped",), ""),
        ({"power"}, ("service-stopped",), "process is not granted"),
        ({"power", "process"}, (), "asks for a service-stopped, which nobody agreed to"),
    ],
)
def test_what_a_test_may_do_besides_needs_consent_of_its_own(
    granted: set[str], may: tuple[str, ...], told: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is let through only where its family is granted; and nothing that the test did not say."""

    def consented(inventory: object, *, fault: str, **words: object) -> str | None:
        return None if fault in granted else f"{fault} is not granted"

    monkeypatch.setattr(permission_module, "consent_refusal", consented)
    allowed = permission(breaks=("power-cut",), may=may)
    fault = ServiceStopped("n1", "pve-ha-crm", 812)
    if not told:
        allowed.allow(fault, "n1")
        return
    with pytest.raises(UnsafeTarget, match=told):
        allowed.allow(fault, "n1")


@pytest.mark.parametrize(
    ("left", "simulated", "told"),
    [
        (WINDOW_END - 5, False, "the consent's window closes at "),
        (WINDOW_END + 60, False, None),
        (WINDOW_END - 5, True, None),
    ],
)
def test_the_consents_window_ends_a_campaign(left: float, simulated: bool, told: str | None) -> None:
    """Five minutes before it closes what is broken is healed; nobody's window closes on a simulated site."""
    consent = Consent.model_construct(
        not_before=LiveClock().utc(), not_after=LiveClock().utc() + timedelta(seconds=left)
    )
    inventory: Any = SimpleNamespace(simulated=simulated, model=SimpleNamespace(consent=consent))
    asked: Any = None
    said = StopRequests(inventory, asked, asked, "0a1b2c3d")._window_ends()
    assert said == (told and f"{told}{consent.not_after.isoformat()}")


def test_a_test_that_only_reads_injects_no_fault() -> None:
    reading = permission()
    reading.declare(None)
    with pytest.raises(UnsafeTarget, match="mark readiness"):
        reading.allow(ServiceStopped("n1", "pve-ha-crm", 812), "n1")


def test_a_destructive_test_does_not_begin_without_consent() -> None:
    with pytest.raises(UnsafeTarget, match="consent: there is none"):
        permission(breaks=("power-cut",)).refuse_test()


def test_a_test_must_say_what_it_breaks_even_with_consent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(permission_module, "consent_refusal", lambda inventory, **words: None)
    permission(breaks=("power-cut",)).refuse_test()
    with pytest.raises(UnsafeTarget):
        permission().refuse_test()
    with pytest.raises(UnsafeTarget):
        permission().allow(ServiceStopped("n1", "pve-ha-crm", 812), "n1")


@pytest.mark.parametrize("word", ["site_reset", "combined"])
@pytest.mark.parametrize("declared", [False, True])
def test_the_consent_is_asked_for_all_that_a_mark_declares(
    word: str, declared: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That happens before the test begins, and for each family of its faults."""
    asked = []
    monkeypatch.setattr(permission_module, "consent_refusal", lambda inventory, **words: asked.append(words))
    permission(breaks=("power-cut", "partition"), **{word: declared}).refuse_test()
    assert {(words["fault"], words[word]) for words in asked} == {("power", declared), ("network", declared)}
