"""A failover by hand that people practise with test guests. HA must leave these alone meanwhile.

The steps are those of the drafted runbook. The site's own would move production's guests, so they are never asked.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from pytest_pveha.faults.ha_requests import request
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.replicas import start_by_hand
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe import limits
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer, with_manager
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.operator import Procedure, Step
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.terms.guest_id import GuestId

STEP = 1800.0
"""Seconds that the operator has for a step. The RTO decides whether that was fast enough."""
_SCENARIO = "dr_practice"
_DECIDE = (
    "This is a drill with test guests, so move no other guest. {node} has lost power. Make sure that it is off, and "
    "get the decision to start its guests elsewhere."
)


class Practice:
    """The replicated test guests of a node, and what people do when it is lost."""

    def __init__(self, observer: Observer, inventory: InventoryFile, victim: Node, lost: Guests) -> None:
        """Build the operator's steps for the victim's replicated test guests. Skip the test if there are none."""
        site = observer.site
        test_guests = Guests(guest for guest in lost if guest.test_guest)
        self._observer = observer
        self._is_ignored = False
        self.replicas = SiteGuests(site, site.guests).replicas_of(test_guests, at_least=0)
        if not self.replicas:
            pytest.skip(f"not proven: no test guest on {victim.name} is replicated")
        self._targets = {sid: min(self.replicas.targets(sid)) for sid in self.replicas.sids}
        """A test guest's id → the node with its replica, where the operator starts it."""
        steps = [Step("decide", _DECIDE.format(node=victim.name), STEP)]
        for sid, target in self._targets.items():
            text = f"on {target} type: {start_by_hand(sid, victim.name, target)}"
            steps.append(Step(f"start-{GuestId.of(sid).number}", text, STEP))
        team = inventory.model.organisation
        self.procedure = Procedure(team.runbook.name if team else "the runbook", tuple(steps), ())
        has_own_objectives = _SCENARIO in inventory.model.objectives.scenarios
        self.objectives = Objectives(inventory, _SCENARIO if has_own_objectives else "dr_procedure")
        """By default those of the real failover by hand."""

    @contextmanager
    def without_ha(self) -> Iterator[None]:
        """Let HA ignore the guests until ``give_to_ha``, or until the block ends."""
        self._is_ignored = True
        try:
            for sid in self._targets:
                request(self._observer, sid, "ignored")
            yield
        finally:
            self.give_to_ha()

    def give_to_ha(self) -> None:
        """Let HA manage the guests again, wherever they are."""
        for sid in self._targets if self._is_ignored else ():
            request(self._observer, sid, "started")
        self._is_ignored = False

    def is_left_to_people(self) -> Condition:
        """The HA manager no longer lists the guests."""

        @with_manager
        def ask(observer: Observer, manager: Manager) -> Answer:
            managed = sorted(self._targets.keys() & manager.services.keys())
            return no(f"HA still manages {', '.join(managed)}") if managed else yes("HA ignores them")

        return Condition("HA leaves the test guests to people", ask, limit=limits.HA_ACTS)

    def is_done(self) -> Condition:
        """Each guest's process runs on the node that its step has named."""
        return _started_by_hand(self._targets)


@expectation(
    "not-started-by-hand",
    "the operator confirmed each step, and not all test guests run from their replicas",
    "Ask the operator what the command printed, and practise again",
)
def _started_by_hand(targets: dict[str, str]) -> Condition:
    """Return the condition that each test guest has a process on its replica's node. ``targets`` is guest → node."""

    def ask(observer: Observer) -> Answer:
        observer.look()
        for sid, node in targets.items():
            if sid not in observer.site.nodes[node].processes().ages:
                return no(f"no process of {sid} on {node}")
        return yes("each test guest runs on its replica's node")

    return Condition("people have started the test guests", ask, limit=limits.ASKING)
