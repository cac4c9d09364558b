"""Lets the restore tests of one node's guests share one event, in which their copies boot together."""

from collections.abc import Sequence

from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.hooks.event_decorator import play
from pytest_pveha.inventory import grants
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import OutlookLine
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.run.planning.unseen_needs import untried_hardware
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.run.selection.waivers import waiver_of
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.scenario.copy_groups.group import GroupTerms, boot_copies
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.played_events import Event, Happening
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.terms import scenarios

_GUESTS = "guests"


def share_event(run: Run, tests: Sequence[SuiteTest]) -> None:
    """Give these restore tests one event. The first of them is about to begin."""
    if len(tests) < 2:
        return
    sids = [test.footprint.guest for test in tests]
    event = Happening(f"copies_together[{sids[0]}]", {_GUESTS: sids})
    run.events[event.id] = event
    for test in tests:
        test.event = event.id


def booted_copy(
    whole_run: Run, test: SuiteTest, own: Scenario | Claims, objectives: Objectives, guest: Guest
) -> RestoredCopy:
    """Return the guest's copy, after it has booted and was removed. Raise what has kept it from that."""
    untried = untried_hardware(whole_run.asked.staging)
    together = _starts_together(whole_run) if test.group else {}
    terms = GroupTerms(objectives, lambda sid: _may_join(whole_run, sid), untried, together)
    if isinstance(own, Scenario):
        results = boot_copies(own, [guest], terms, whole_run.restore_speed)
    else:
        event = whole_run.events[test.event or ""]

        def copies_together(run: Scenario) -> dict[str, RestoredCopy | BaseException]:
            """The copies of one node's guests are started at once, and each gets its services back."""
            guests = [run.site.guests[sid] for sid in event.values[_GUESTS]]
            return boot_copies(run, guests, terms, whole_run.restore_speed)

        if not event.begun:
            assert test.declared is not None
            play(whole_run, Event(copies_together.__name__, copies_together, test.declared), event, {})
        if event.error is not None:
            raise event.error
        results = event.result
    result = results[guest.sid]
    if isinstance(result, BaseException):
        raise result
    return result


def _starts_together(run: Run) -> dict[str, int]:
    together: dict[str, int] = {}
    for _, outlook in of_kind(run.journal.lines, OutlookLine):
        together |= {sid: guest.starts_together for sid, guest in outlook.guests.items()}
    return together


def _may_join(run: Run, sid: str) -> bool:
    """Return whether a copy of that guest may run beside another one that needs it."""
    inventory = run.declared
    is_production = sid in run.site.guests.sids and sid not in inventory.own_ids
    restores = [test for test, scenario in run.asked.scenarios.items() if scenario == scenarios.RESTORE]
    is_waived = any(waiver_of(inventory, f"{test}[{sid}]") for test in restores)
    return inventory.may_group_copies and is_production and grants(inventory, target=sid) and not is_waived
