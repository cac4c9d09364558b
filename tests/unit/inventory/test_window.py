"""A standing consent applies only in its recurring window, by the clocks of its own time zone."""

from datetime import datetime
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import InventoryError
from pytest_pveha.inventory import InventoryFile, consent_refusal, load, node_digest
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.stop_requests import WINDOW_END, time_for_tests

SATURDAYS = "days: [sat], opens: 22:00, closes: 4:00, zone: Europe/Berlin"


def site(window: str = SATURDAYS, head: str = "") -> InventoryFile:
    text = f"""{head}
site: {{name: lab}}
cluster: {{name: lab, proxmox: false}}
nodes: {{pve1: {{address: 192.0.2.11, ssh: {{known_hosts: hosts}}}}}}
objectives: {{tiers: {{gold: {{rto: 5 min}}}}}}
consent:
  destructive: true
  cluster: lab
  node_digest: {node_digest(["pve1"])}
  granted_by: Operations
  ticket: CHG-1
  not_before: 2026-01-05T00:00:00Z
  not_after: 2026-12-27T00:00:00Z
  faults: [power]
  targets: all
  window:
"""
    return load(Path("lab.yml"), (text + "".join(f"    {line}\n" for line in window.split(", "))).encode())


def utc(text: str) -> datetime:
    return datetime.fromisoformat(f"2026-{text}Z")


@pytest.mark.parametrize(
    ("window", "now", "begin", "end"),
    [
        ("sat 22:00-04:00 Europe/Berlin", "01-11 02:59", "01-10 21:00", "01-11 03:00"),
        ("sat 22:00-04:00 Europe/Berlin", "01-11 03:00", "01-17 21:00", "01-18 03:00"),
        ("sat 22:00-04:00 Europe/Berlin", "03-28 12:00", "03-28 21:00", "03-29 02:00"),
        ("sat 22:00-04:00 Europe/Berlin", "10-24 12:00", "10-24 20:00", "10-25 03:00"),
        ("sat 22:00-02:30 Europe/Berlin", "10-24 12:00", "10-24 20:00", "10-25 00:30"),
        ("sat 22:00-02:30 Europe/Berlin", "03-28 12:00", "03-28 21:00", "03-29 00:30"),
        ("sun 02:30-05:00 Europe/Berlin", "10-24 12:00", "10-25 01:30", "10-25 04:00"),
        ("mon 01:00-03:00 Pacific/Auckland", "01-11 12:30", "01-11 12:00", "01-11 14:00"),
        ("sat,sun 00:00-24:00 UTC", "01-10 23:59", "01-10 00:00", "01-12 00:00"),
    ],
)
def test_an_opening_follows_midnight_and_the_change_of_the_clocks(window: str, now: str, begin: str, end: str) -> None:
    assert Window.parse(window).opening(utc(now)) == (utc(begin), utc(end))


@pytest.mark.parametrize(
    ("weeks", "now", "hours"),
    [
        ("[]", "01-10 21:00", 6),
        ("[]", "01-10 20:59", 0),
        ("[]", "01-10 01:00", 0),
        ("[]", "01-11 03:01", 0),
        ("[]", "01-03 22:00", 0),
        ("[]", "12-26 22:00", 2),
        ("[]", "12-27 00:00", 0),
        ("[1]", "01-10 22:00", 0),
        ("[1]", "02-08 02:00", 1),
    ],
)
def test_a_run_has_time_exactly_while_faults_are_granted(weeks: str, now: str, hours: int, monkeypatch) -> None:
    inventory = site(f"{SATURDAYS}, weeks: {weeks}")
    monkeypatch.setattr(LiveClock, "utc", lambda self: utc(now))

    refused = consent_refusal(inventory, now=utc(now), cluster_name=None, node_names=None, fault="power", target="pve1")

    assert (refused is None) == (hours > 0), refused
    assert time_for_tests(inventory) == hours * 3600 - WINDOW_END


@pytest.mark.parametrize("head", ["", "%YAML 1.1\n---"])
def test_a_time_without_quotes_is_no_number(head: str) -> None:
    assert str(site(head=head).model.consent.window) == "sat 22:00-04:00 Europe/Berlin"


@pytest.mark.parametrize(
    ("right", "wrong", "told"),
    [
        ("22:00", "1320", 'opens: "22:00"'),
        ("22:00", "22", "window.opens"),
        ("22:00", "25:00", "window.opens"),
        ("Europe/Berlin", "Europe", "window.zone"),
        ("Europe/Berlin", "CEST", "window.zone"),
        ("[sat]", "[]", "window.days"),
    ],
)
def test_a_mistake_in_the_window_is_named(right: str, wrong: str, told: str) -> None:
    with pytest.raises(InventoryError, match=told):
        site(SATURDAYS.replace(right, wrong))


@pytest.mark.parametrize(("now", "moment"), [("01-09T12:00", "01-10T21:00"), ("12-28T12:00", "12-28T12:00")])
def test_a_standing_consent_is_checked_for_its_next_window_if_it_has_one(now: str, moment: str) -> None:
    consent = site().model.consent
    assert consent is not None
    assert consent.next_use(utc(now)) == utc(moment)
