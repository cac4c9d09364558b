"""A reused number inherits no permission, although no run has seen its former guest."""

from contextlib import nullcontext
from datetime import UTC, datetime

import pytest

from pytest_pveha.run import consent_owners
from pytest_pveha.run.consent_notes import NAME, ConsentNote, marks, read_notes
from pytest_pveha.run.consent_owners import consent_guests, note_proposal
from pytest_pveha.terms.consent_guests import KnownGuest
from tests.simulated.run.test_consent_owners import HOUR, PAYROLL, TESTBOX, Seen, inventory_with
from tests.simulated.staging.moves.night_kit import HOME, local
from tests.support.provision_kit import Played


class NeverTested:
    """A site on which payroll has just got the number of testbox, before any run."""

    def __init__(self, tasks=("qmdestroy", "qmcreate")):
        played = Played(guests=[local(111, name="payroll")])
        self.site = played.site
        world = played.world
        self.now = datetime.fromtimestamp(world.utc(), UTC)
        for kind in tasks:
            world.close_task(world.open_task(world.nodes[HOME], kind, "111", "root@pam"), "OK")

    def strangers(self, not_before, *runs, notes=()):
        consent = inventory_with(clean_stops=["vm:111"], not_before=not_before.isoformat()).written.consent
        return [stranger.guest.name for stranger in consent_guests(consent, runs, self.site, notes).strangers]


@pytest.mark.parametrize(
    ("tasks", "strangers"),
    [
        (("qmdestroy", "qmcreate"), ["payroll"]),
        (("qmdestroy",), ["payroll"]),  # a clone's task has its original's number
        (("qmdestroy", "qmrestore"), []),
        ((), []),
    ],
)
def test_the_tasks_show_a_reused_number_that_no_run_has_seen(tasks, strangers):
    site = NeverTested(tasks)
    begin = site.now - 3 * HOUR
    while_it_was_off = Seen(site.now - 2 * HOUR, guest=KnownGuest("vm:112"))
    assert site.strangers(begin) == site.strangers(begin, while_it_was_off) == strangers
    assert site.strangers(site.now + HOUR) == []


def proposal(at, guest, present=None):
    return ConsentNote("orcl", False, at.timestamp(), at.timestamp(), {"vm:111": [guest]}, marks(present))


def test_a_proposal_says_for_which_guest_a_number_was_given():
    site = NeverTested()
    begin = site.now - 3 * HOUR
    moved = site.now + HOUR
    first = proposal(begin, TESTBOX)
    second = proposal(site.now, KnownGuest("vm:111", "payroll"))
    assert site.strangers(moved, notes=[first]) == ["payroll"]
    assert site.strangers(moved, Seen(begin + HOUR), notes=[first]) == ["payroll"]
    assert site.strangers(begin, notes=[first, second]) == ["payroll"]
    assert site.strangers(site.now, notes=[first, second]) == site.strangers(moved, notes=[first, second]) == []
    # a later run has seen today's guest
    assert site.strangers(moved, Seen(site.now, guest=PAYROLL._replace(identity="")), notes=[first]) == []


def test_a_proposal_that_nobody_has_pasted_allows_nothing():
    site = NeverTested()
    begin = site.now + HOUR
    present = inventory_with(clean_stops=["vm:111"], not_before=begin.isoformat()).written.consent
    notes = [proposal(site.now - HOUR, TESTBOX), proposal(begin, KnownGuest("vm:111", "payroll"), present)]
    assert site.strangers(begin, notes=notes) == ["payroll"]


def test_a_proposal_is_noted_where_that_is_possible(tmp_path, monkeypatch):
    site = NeverTested()
    inventory = inventory_with()
    monkeypatch.setattr(consent_owners, "visited", lambda inventory, probes: nullcontext(site.site))
    note_proposal(inventory, tmp_path, ["all", "tag:test"], site.now)
    assert list(tmp_path.iterdir()) == []
    note_proposal(inventory, tmp_path, ["vm:111"], site.now)
    (note,) = read_notes(inventory, tmp_path)
    assert [guest.name for guest in note.owners["vm:111"]] == ["payroll"]

    file = tmp_path / inventory.name / NAME
    file.write_text("[1]")
    note_proposal(inventory, file, ["vm:111"], site.now)  # no folder can be made there
    assert read_notes(inventory, tmp_path) == read_notes(inventory, file) == []
