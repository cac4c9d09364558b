"""An acceptance that outlasts a night gets several, and a run that has used its window well says how many remain."""

import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.run.plan import declared_scene, plan
from pytest_pveha.run.planning.consent_block import approved, as_yaml
from pytest_pveha.run.planning.nights import nights_left, usual_nights
from pytest_pveha.run.planning.notices import short_window
from pytest_pveha.run.planning.proposed_consent import ConsentRequest, ProposedConsent, proposed_consent
from pytest_pveha.run.selection import acceptance
from pytest_pveha.terms.refusals import ALREADY_DOWN, TOO_LATE
from tests.support.moves_kit import CONSENT, INVENTORY

HOUR = 3600
NOON = datetime(2026, 6, 1, 12, tzinfo=UTC)


@pytest.fixture(autouse=True)
def in_utc(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "UTC")


def site(**consent: object) -> InventoryFile:
    return load(Path("site.yml"), json.dumps(INVENTORY | {"consent": CONSENT | consent}).encode())


def propose(inventory: InventoryFile, hours: float, now: datetime = NOON, step: float = 1) -> ProposedConsent:
    scene = declared_scene(inventory)
    request = ConsentRequest("acceptance", hours * HOUR, now, longest_step=step * HOUR)
    proposed = proposed_consent(inventory, plan(inventory, scene, "covering", []), scene, request)
    assert proposed is not None
    return proposed


@pytest.mark.parametrize(("hours", "begins", "last_morning"), [(6, 12, 3), (30, 12, 7), (6, 23, 4)])
def test_a_long_acceptance_gets_whole_nights_for_the_upper_end_of_its_estimate(
    hours: int, begins: int, last_morning: int
) -> None:
    proposed = propose(site(), hours, NOON.replace(hour=begins))
    assert str(proposed.window) == "daily 22:00-06:00 UTC"
    assert proposed.not_after == datetime(2026, 6, last_morning, 6, tzinfo=UTC)


def test_the_plan_counts_the_nights_and_their_consent_is_no_standing_one() -> None:
    proposed = propose(site(), 30)
    assert "up to 6 nights" in str(short_window(acceptance.WHOLE, site(), 45 * HOUR, proposed))
    block = YAML(typ="safe").load(approved("\n".join(as_yaml(proposed)), "A. Owner", "CHG-7"))["consent"]
    times = {key: block[key].isoformat() for key in ("not_before", "not_after")}
    consent = site(window=block["window"], **times).model.consent
    assert consent is not None
    assert (consent.window, consent.is_standing) == (proposed.window, False)
    assert consent.model_copy(update={"not_after": NOON.replace(year=2027)}).is_standing


@pytest.mark.parametrize(("hours", "step"), [(5, 1), (30, 6)])
def test_one_window_stays_if_a_night_suffices_or_a_test_fits_into_none(hours: int, step: int) -> None:
    assert propose(site(), hours, step=step).window is None


def test_the_owners_hours_stay() -> None:
    hours = {"days": ["mon", "tue"], "opens": "20:00", "closes": "24:00", "zone": "UTC"}
    proposed = propose(site(window=hours, not_before="2026-05-30T00:00:00Z", not_after="2026-06-01T00:00:00Z"), 6)
    assert (str(proposed.window), proposed.not_after.day) == ("mon,tue 20:00-24:00 UTC", 9)
    assert propose(site(not_before="2026-06-06T00:00:00Z", not_after="2026-06-08T00:00:00Z"), 30).window is None


@pytest.mark.parametrize(("variable", "zone"), [("Europe/Berlin", "Europe/Berlin"), ("CET-1CEST,M3.5.0", "UTC")])
def test_nights_are_those_of_this_machine(monkeypatch: pytest.MonkeyPatch, variable: str, zone: str) -> None:
    monkeypatch.setenv("TZ", variable)
    assert usual_nights().zone == zone


DONE = JudgedTest(verdict="accepted")
LATE = JudgedTest(verdict="not proven", findings=[TOO_LATE()])
REFUSED = JudgedTest(verdict="not proven", findings=[ALREADY_DOWN()])


@pytest.mark.parametrize(
    ("verdict", "results", "has_closed", "nights"),
    [
        ("not proven", [DONE, LATE, LATE], False, 3),
        ("not proven", [DONE, REFUSED, LATE], False, 2),
        ("not proven", [DONE, DONE, REFUSED], True, 1),
        ("not proven", [DONE, REFUSED, REFUSED], False, 0),
        ("not proven", [LATE, LATE, LATE], False, 0),
        ("inconclusive", [DONE, LATE, LATE], False, 0),
        ("rejected", [DONE, LATE, LATE], False, 0),
    ],
)
def test_nights_remain_only_after_a_run_that_got_ahead_and_ran_out_of_time(
    verdict: str, results: list[JudgedTest], *, has_closed: bool, nights: int
) -> None:
    planned = {"first": 4.0, "second": 4.0, "third": 6.0}
    tests: list[Any] = [SimpleNamespace(id=f"judges {event}", event=event) for event in planned]
    judged = [
        JudgedTest(id=test.id, verdict=result.verdict, findings=result.findings)
        for test, result in zip(tests, results, strict=True)
    ]
    assert nights_left(Verdict(verdict=verdict, tests=judged), tests, planned, has_closed=has_closed) == nights
