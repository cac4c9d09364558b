"""A heal that fails names the guests that are down or away."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import SiteError
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.staging.healing.failure_message import failure_message
from pytest_pveha.terms.placement import Placement
from tests.support.fake_site import fake_site

FAILED = "the cluster is DIRTY: f1 could not be undone."
OFFLINE = "These nodes are offline: pve1."


def message(monkeypatch: pytest.MonkeyPatch, was: str, now: str | SiteError | None) -> str:
    """Return the message about a site whose pve1 is dead, and whose only guest was and is in these places."""

    def guests(*_: object) -> dict[str, SimpleNamespace]:
        if isinstance(now, SiteError):
            raise now
        return {"ct:153": SimpleNamespace(status=Placement.of(now).state, node=Placement.of(now).node)} if now else {}

    site = fake_site()
    members = SimpleNamespace(online={"pve1": False, "pve2": True})
    monkeypatch.setattr(type(site.cluster), "membership", lambda _: members)
    monkeypatch.setattr(type(site.cluster), "guests", guests)
    found = Snapshot("lab", True, {}, {}, {"ct:153": was}, {})
    return failure_message([FAILED], Observer(site, lambda kind, data: None), found)


@pytest.mark.parametrize(
    ("was", "now", "told"),
    [
        ("running@pve1", "running@pve2", "is on pve2 instead of pve1"),
        ("running@pve1", "stopped@pve2", "has the status stopped on pve2 instead of pve1"),
        ("running@pve1", "running@pve1", "may be down on pve1, because pve1 is offline"),
        ("running@pve2", "stopped@pve2", "has the status stopped on pve2"),
        ("running@pve2", None, "is no longer listed"),
    ],
)
def test_a_guest_that_is_down_or_away_is_named(
    monkeypatch: pytest.MonkeyPatch, was: str, now: str | None, told: str
) -> None:
    guests = f"These guests are not as they were found: ct:153 {told}."
    assert message(monkeypatch, was, now) == f"{FAILED} {guests} {OFFLINE}"


@pytest.mark.parametrize(("was", "now"), [("running@pve2", "running@pve2"), ("stopped@pve1", "unknown@pve1")])
def test_other_guests_are_not_named(monkeypatch: pytest.MonkeyPatch, was: str, now: str) -> None:
    assert message(monkeypatch, was, now) == f"{FAILED} {OFFLINE}"


def test_a_silent_cluster_does_not_hide_the_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    told = message(monkeypatch, "running@pve1", SiteError("no answer"))
    assert told == f"{FAILED} We can't tell which guests are down or away: no answer."


def test_several_failures_call_the_site_dirty_once() -> None:
    observer = Observer(fake_site(), lambda kind, data: None)
    told = failure_message([FAILED, "the cluster is DIRTY: vm:9100 is still there."], observer, None)
    assert told == f"{FAILED} Also, vm:9100 is still there."
