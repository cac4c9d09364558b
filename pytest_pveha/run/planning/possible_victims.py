"""Whom the faults of a run's tests can hit, whichever nodes get their roles."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import chain

from pytest_pveha.faults.fault import Effect
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.rooms import rooms_of, third_room
from pytest_pveha.run.plan import PlannedTest, PlanScene, candidates, permitted
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Footprint
from pytest_pveha.scenario.roles import ROOM_ROLES, Fit, is_single, place_of, side_size
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import never_crashes


@dataclass(frozen=True, slots=True)
class Strike:
    """Faults that hit each node and guest once at most."""

    footprint: Footprint
    nodes: frozenset[str]
    """The nodes that may be hit."""
    count: int
    """How many of them are hit at most."""
    resets_all: bool
    """Whether they may all be down at once."""
    guests: frozenset[str]
    """The guests at which a fault may be aimed."""
    seconds: float
    stalls: int = 0
    """How often they may take OSDs or their network away. That reaches every guest on Ceph, on whichever node."""

    def joined(self, other: Strike) -> Strike:
        """Return one strike for both, given that the other hits one node that this one hasn't."""
        return replace(self, nodes=self.nodes | other.nodes, count=self.count + 1, stalls=self.stalls + other.stalls)


@dataclass(frozen=True, slots=True)
class Strikes:
    """Tells the strikes of tests on a site in that state."""

    inventory: InventoryFile
    scene: PlanScene
    new_consent: bool = False
    """Whether a consent will be written that grants all but ``never_touch``."""

    def of(self, tests: Iterable[tuple[SuiteTest, PlannedTest]]) -> Iterator[Strike]:
        """Yield what each test may hit at most (a strike). The tests are in the run's order, one for each event.

        A test's roles ``other-2``, ``other-3``, … go to nodes that it hasn't had (``roles.cast``), so they join the
        strike of its earlier role.
        """
        joined_by_test: dict[str, Strike] = {}
        for test, subject in tests:
            if not (self.new_consent or granted(test, self.inventory, on_any_target=True)):
                continue
            strike = self._strike(test, subject)
            role_number = place_of(test.role)
            # it hits only test guests, so production feels nothing but Ceph's stalls
            if test.pin.emptied or test.footprint.guest in self.inventory.own_ids:
                stalls = strike.stalls * (test.footprint.in_a_row or 1)
                yield replace(strike, nodes=frozenset(), guests=frozenset(), stalls=stalls)
                continue
            if (rounds := self._rounds(test)) > 1:
                yield from self._in_a_row(strike, rounds)
                continue
            earlier = joined_by_test.get(test.of_all_roles)
            # only a role ``other-N`` that hits one node and no single guest can join
            takes_turns = role_number > 0 and strike.count <= 1 and not strike.guests
            if not takes_turns or (earlier and role_number == 1):
                yield strike
            else:
                joined_by_test[test.of_all_roles] = earlier.joined(strike) if earlier else strike
        yield from joined_by_test.values()

    def _rounds(self, test: SuiteTest) -> int:
        """Return how many faults in a row the price counts for the test.

        A site's own test that names neither that number nor a target may loop over all nodes. That is a guess, so it
        must not make a consent's ``max_downtime`` refuse the run.
        """
        footprint = test.footprint
        consent = self.inventory.model.consent
        may_loop = test.has_no_limit and footprint.on_nodes and not footprint.targets and not footprint.site_reset
        if may_loop and (consent is None or consent.max_downtime is None):
            return len(self.inventory.model.nodes)
        return footprint.in_a_row or 1

    def _in_a_row(self, strike: Strike, rounds: int) -> list[Strike]:
        """Return a strike for each round. Guests move in between, so a round may hit those of all earlier ones."""
        if strike.footprint.on_nodes:
            nodes = frozenset(filter(self._may_hit, self.inventory.model.nodes))
            # a test without a target has one stall for each node, but a round hits only one
            stalls = strike.stalls if strike.footprint.targets else min(strike.stalls, 1)
            strike = replace(strike, nodes=nodes, count=strike.count * rounds, stalls=stalls)
        return [strike] * rounds

    def _strike(self, test: SuiteTest, subject: PlannedTest) -> Strike:
        """Return the nodes and guests that the test may hit within the consent, and how many nodes at most."""
        assert test.declared is not None
        footprint = test.footprint
        model = self.inventory.model
        nodes, count = self._nodes(test, subject) if footprint.on_nodes else ([], 0)
        if footprint.resets_all_nodes:
            nodes = list(model.nodes)
            count = len(model.nodes)
        guests = [footprint.guest] if footprint.guest else [guest.id for guest in model.ha_guests]
        if never_crashes(self.inventory.production) and not footprint.guest:  # the guard lets only live migrations pass
            footprint = replace(footprint, on_guests=footprint.on_guests & {Effect.MOVE}, only_migrates=True)
            guests = [sid for sid in guests if GuestId.of(sid).is_vm]
        if not footprint.on_guests:
            guests = []
        return Strike(
            footprint,
            nodes=frozenset(filter(self._may_hit, nodes)),
            count=count,
            resets_all=footprint.resets_all_nodes,
            guests=frozenset(filter(self._may_hit, guests)),
            seconds=test.declared.expected,
            # each node that goes down may stall Ceph; mere moves don't
            stalls=count if footprint.on_nodes - {Effect.MOVE} else footprint.stalls,
        )

    def _nodes(self, test: SuiteTest, subject: PlannedTest) -> tuple[list[str], int]:
        """Return the nodes that the test may choose, and how many of them it hits at most.

        The count follows from the test's role: one node, a room without the tiebreaker's, or one side of a cut.
        """
        nodes = list(self.inventory.model.nodes)
        rooms = rooms_of(self.inventory)
        if test.footprint.losses > 1:
            return nodes, max(test.footprint.losses, side_size(test.role))
        if is_single(test.role):
            return [node for node in nodes if subject.fit(node) < Fit.LACKING], 1
        if test.role in ROOM_ROLES:
            sides = [members for room, members in rooms.items() if room != third_room(rooms)]
            return list(chain(*sides)), max(map(len, sides), default=0)
        if test.role:
            return nodes, side_size(test.role)
        if test.marked("tiebreaker_node"):
            return rooms[third_room(rooms)], 1
        named = [name for name in candidates(self.inventory, self.scene, subject) if name in nodes] or nodes
        if test.marked("even"):  # the cluster is split into halves
            return named, len(named) // 2
        return named, len(named)

    def _may_hit(self, target: str) -> bool:
        """Return whether the consent lets a fault hit that node or guest. Without one, the plan is for asking."""
        there = [guest.id for guest in self.scene.guests_on(target)]
        if self.new_consent or self.inventory.model.consent is None:
            return self.inventory.never_touch.isdisjoint([target, *there])
        return grants(self.inventory, target=target) and all(permitted(self.inventory, sid) for sid in there)
