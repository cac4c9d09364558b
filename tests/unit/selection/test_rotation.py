"""Which guest of a tier a test of single guests takes."""

from __future__ import annotations

from pytest_pveha.history import History
from pytest_pveha.history.entry import Entry, Past
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.selection.rotation import guests_in_turn

TEST = "suites/guests/test_each_guest.py::test_killed"
TIERS = {"vm:101": "gold", "vm:102": "gold", "ct:103": "gold", "vm:104": "silver"}
GUESTS = [Guest.model_validate({"id": guest, "tier": tier}) for guest, tier in TIERS.items()]


def taken(*runs: tuple[str, str], typed: str = "") -> list[str]:
    """The guests after these runs, each with the guest that it tried and that test's verdict."""
    entries = []
    for day, (guest, verdict) in enumerate(runs, start=1):
        past = Past("r", f"2026-01-{day:02}", "rejected" if verdict == "rejected" else "accepted", {}, False)
        tried = (f"{TEST}[{guest}]",)
        entries.append(Entry("", "", "", True, past, "", 0, 0, (), {}, tried * (verdict == "accepted"), tried=tried))
    return guests_in_turn(GUESTS, TEST, History(entries=tuple(entries)), typed)


def test_the_guests_of_a_tier_take_turns() -> None:
    assert taken() == ["vm:101", "vm:104"]
    assert taken(("vm:101", "accepted")) == ["vm:102", "vm:104"]
    assert taken(("vm:102", "accepted"), ("vm:101", "accepted"), ("ct:103", "accepted")) == ["vm:102", "vm:104"]


def test_a_guest_that_failed_keeps_its_turn() -> None:
    assert taken(("vm:101", "accepted"), ("vm:102", "rejected")) == ["vm:102", "vm:104"]


def test_a_guest_that_the_test_does_not_apply_to_blocks_no_other() -> None:
    assert taken(("vm:101", "not applicable")) == ["vm:102", "vm:104"]


def test_a_guest_on_the_command_line_is_taken_out_of_turn() -> None:
    assert taken(("vm:101", "accepted"), typed="test_killed[vm:101]") == ["vm:101", "vm:102", "vm:104"]
