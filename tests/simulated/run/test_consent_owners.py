"""A consent's id or name allows only the guest that it was given for."""

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.inventory import load
from pytest_pveha.logbook.kinds import GuestOutlook, OutlookLine
from pytest_pveha.run.consent_owners import consent_guests, recorded_guests
from pytest_pveha.run.evacuations import STOPS_NOT_GRANTED, Evacuations
from pytest_pveha.run.planning.proposed_consent import inherited
from pytest_pveha.terms.consent_guests import ConsentGuests, KnownGuest
from pytest_pveha.terms.found_guests import WITHOUT_HA, FoundGuest
from tests.simulated.staging.moves.night_kit import HOME, INVENTORY, Night, guest, local
from tests.support.provision_kit import Played
from tests.support.spared_site import WITHOUT_TRIALS

TESTBOX = KnownGuest("vm:111", "testbox", "uuid-1")
PAYROLL = KnownGuest("vm:111", "payroll", "uuid-2")
LISTS = ("clean_stops", "stops_for_memory", "restart_once", "bystanders", "stay_down")
HOUR = timedelta(hours=1)


def consent_with(**lines):
    return {"consent": WITHOUT_TRIALS["consent"] | {"cluster": "orcl"} | lines}


def inventory_with(**lines):
    return load(Path("unit.yml"), json.dumps(INVENTORY | consent_with(**lines)).encode())


@pytest.mark.parametrize("entry", ["vm:111", "name:testbox"])
@pytest.mark.parametrize(
    ("today", "allowed"),
    [
        (TESTBOX, ("vm:111",)),
        (TESTBOX._replace(name="renamed"), ("vm:111",)),
        (TESTBOX._replace(identity=""), ("vm:111",)),
        (PAYROLL, ()),
        (PAYROLL._replace(name="testbox"), ()),
        (PAYROLL._replace(identity=""), ()),
    ],
)
def test_each_list_allows_only_the_guest_that_it_was_given_for(entry, today, allowed):
    inventory = inventory_with(**{key: [entry] for key in LISTS}, never_touch={"guests": ["vm:111"]})
    inventory = inventory.with_found({today.sid: FoundGuest(WITHOUT_HA, today.name)})
    inventory = inventory.with_consent_guests(ConsentGuests.of({entry: [TESTBOX]}, [today]))
    assert {getattr(inventory.model.consent, key) for key in LISTS} == {allowed}
    assert (inventory.never_touch, inventory.written.consent.clean_stops) == ({"vm:111"}, (entry,))
    assert not inventory.lacks_guests


def test_a_new_consent_inherits_no_entry_of_a_stranger_and_a_standing_one_no_number():
    inventory = inventory_with(clean_stops=["vm:111", "vm:112", "tag:test"]).with_found({})
    inventory = inventory.with_consent_guests(ConsentGuests.of({"vm:111": [TESTBOX]}, [PAYROLL]))
    names = {"vm:111": "name:payroll", "vm:112": "name:wiki"}
    assert inherited(inventory, inventory.written.consent.clean_stops, {}) == ["vm:112", "tag:test"]
    assert inherited(inventory, inventory.written.consent.clean_stops, names) == ["name:wiki", "tag:test"]


@dataclass
class Seen:
    """An earlier run that saw testbox."""

    ended: datetime
    granted_stops: list[str] | None = None
    recorded: dict[str, list[KnownGuest]] | None = None
    guest: KnownGuest = TESTBOX

    def holders(self, entry):
        return [self.guest] if self.guest.matches(entry) else []

    def owners(self, consent):
        return self.recorded


class Reused:
    """A site on which payroll has just got the number of testbox."""

    def __init__(self, *, with_tasks=True):
        played = Played(guests=[local(111, name="payroll")])
        self.site = played.site
        world = played.world
        self.now = datetime.fromtimestamp(world.utc(), UTC)
        for kind in ("qmdestroy", "qmcreate") if with_tasks else ():
            world.close_task(world.open_task(world.nodes[HOME], kind, "111", "root@pam"), "OK")

    def strangers(self, not_before, *runs):
        consent = inventory_with(clean_stops=["vm:111"], not_before=not_before.isoformat()).written.consent
        return [stranger.guest.name for stranger in consent_guests(consent, runs, self.site).strangers]


def test_earlier_runs_say_for_which_guest_a_number_was_given():
    site = Reused()
    begin = site.now - 3 * HOUR
    run = site.now - 2 * HOUR
    assert site.strangers(begin, Seen(run)) == ["payroll"]
    assert site.strangers(begin, Seen(run, granted_stops=["vm:111"])) == ["payroll"]
    # a run that has met the stranger doesn't make it the owner
    assert site.strangers(begin, Seen(run, recorded={"vm:111": [TESTBOX]}, guest=PAYROLL)) == ["payroll"]


def test_an_entry_that_was_added_after_the_last_run_is_for_todays_guest():
    site = Reused()
    begin = site.now - 3 * HOUR
    run = site.now - 2 * HOUR
    assert site.strangers(begin, Seen(run, granted_stops=[])) == []
    assert site.strangers(begin, Seen(run, recorded={})) == []


def test_a_run_with_a_consent_of_its_own_changes_no_owner():
    site = Reused()
    begin = site.now - 3 * HOUR
    by_the_job = Seen(site.now - 2 * HOUR, recorded={"vm:111": [TESTBOX]}, guest=PAYROLL)
    assert site.strangers(begin, by_the_job, Seen(site.now - HOUR, guest=PAYROLL)) == ["payroll"]


def test_a_new_consent_is_for_the_guest_that_had_the_number_when_it_began():
    site = Reused()
    run = Seen(site.now - 2 * HOUR)
    assert site.strangers(site.now - HOUR, run) == ["payroll"]
    assert site.strangers(site.now + HOUR, run) == []
    assert Reused(with_tasks=False).strangers(site.now + HOUR, run) == ["payroll"]


def test_the_journal_keeps_the_owner_and_not_the_stranger():
    inventory = inventory_with(clean_stops=["vm:111", "vm:112"])
    inventory = inventory.with_consent_guests(ConsentGuests.of({"vm:111": [TESTBOX]}, [PAYROLL]))
    assert recorded_guests(inventory)["owners"] == {"vm:111": [list(TESTBOX)], "vm:112": []}


def test_the_refusal_says_how_to_allow_the_stranger():
    played = Played(guests=[local(111, name="payroll")])
    inventory = inventory_with(clean_stops=["vm:111"])
    inventory = inventory.with_consent_guests(ConsentGuests.of({"vm:111": [TESTBOX]}, [PAYROLL]))
    (why,) = Evacuations(inventory, played.site, ()).refusals(HOME)
    assert (why.code, "name:payroll" in why.remedy) == (STOPS_NOT_GRANTED.name, True)


@pytest.mark.parametrize(
    ("clean_stops", "tags", "advice"),
    [
        (["tag:pveha-restart"], ("web",), ["pct set 111 --tags 'web;pveha-restart'"]),
        (["tag:pveha-restart"], ("web", "pveha-restart"), []),
        ([], (), ["clean_stops: [ct:111]"]),
    ],
)
def test_the_refusal_of_a_new_container_has_the_command_that_tags_it(clean_stops, tags, advice):
    played = Played(guests=[guest(111, kind="ct", node=HOME, ha=True)])
    inventory = inventory_with(clean_stops=clean_stops, bystanders=["all"])
    inventory = inventory.with_found({"ct:111": FoundGuest(WITHOUT_HA, tags=tags)})
    assert [why.remedy.split("`")[1] for why in Evacuations(inventory, played.site, ()).refusals(HOME)] == advice


def test_a_guest_that_gets_the_number_during_the_run_is_not_stopped():
    night = Night(local(111), blocks=consent_with(clean_stops=["vm:111"]))
    outlook = OutlookLine(guests={"vm:111": GuestOutlook("testbox", identity="uuid-1")})
    outlook.write_to(night.observer.write)
    with pytest.raises(PreflightRefused):
        night.empty()
    assert night.told("guest_process_stop") == []
