"""A test guest's results say that they are a test guest's."""

from types import SimpleNamespace

import pytest

from pytest_pveha.judge.stand_ins import labelled, needs_note
from pytest_pveha.record.kinds import ClaimLine
from pytest_pveha.results.report.causes import GuestNames

TEST_GUEST, SHOP = "vm:9100", "vm:101"


@pytest.mark.parametrize("text", ["vm:9100 is late", "guest vm:9100 is late", "test guest vm:9100 is late"])
def test_a_test_guest_is_labelled_once(text):
    headline = labelled(text, {TEST_GUEST})
    assert headline == "test guest vm:9100 is late"
    assert GuestNames({}, {TEST_GUEST}).sentence(headline) == "A test guest is late."


@pytest.mark.parametrize("text", ["guest vm:101", "vm:91000", "`ha-manager set vm:9100`", "probe tcp:vm:9100"])
def test_other_guests_and_commands_are_not_labelled(text):
    assert labelled(text, {TEST_GUEST}) == text


@pytest.mark.parametrize(
    ("test", "claims", "noted"),
    [
        ("test_shop.py::test_back", [("downtime", TEST_GUEST)], True),
        ("test_shop.py::test_back", [("downtime", TEST_GUEST), ("write_stall", SHOP)], True),
        ("test_shop.py::test_back", [("downtime", TEST_GUEST), ("downtime", SHOP)], False),
        ("test_shop.py::test_back", [("fences", "cluster")], False),
        ("pytest_pveha/suites/nodes/test_hang.py::test_hang_of_one_node", [("downtime", TEST_GUEST)], False),
    ],
)
def test_an_own_test_gets_a_note_if_a_measure_saw_only_test_guests(test, claims, noted):
    facts = SimpleNamespace(id=test, claims=[ClaimLine(measure, subject) for measure, subject in claims])
    assert needs_note(facts, {TEST_GUEST}) is noted
