"""Plan a run's test guests, and keep its faults away from production: on which node each test runs, and which can't."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from itertools import chain, groupby
from typing import NamedTuple

from pytest_pveha.faults.guest import BridgeDown, GuestMoved
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.objectives import tier_of_test_guest
from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.run.evacuations import DOWNTIME_NOT_GRANTED, NOT_GRANTED, STOPS_NOT_GRANTED, Evacuations
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.selection.covering import EVENT, HOME_EVENT, takes_every_node
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest, event_of
from pytest_pveha.scenario.footprint import Risk, StorageLoss
from pytest_pveha.scenario.roles import LED, Fit, Fits, place_of
from pytest_pveha.staging.provision.layout import OwnGuest, lay_out, with_writer_elsewhere
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import crashes_once, never_crashes
from pytest_pveha.terms.pytest_ids import plain


def with_test_guests(inventory: InventoryFile, only: str | None = None) -> tuple[InventoryFile, tuple[OwnGuest, ...]]:
    """Ask the site where test guests can run. Return the inventory that knows them, and their layout.

    Each gets the tier with the shortest RTO; a replicated one among those that may lose writes.

    Args:
        only: the one node that a consent will grant which is still to be written.

    Raises:
        PreflightRefused: there is no room for them.
        SiteError: the site doesn't respond.
    """
    tiers = inventory.model.objectives.model_dump()["tiers"]
    with visited(inventory) as site:
        targets, guests = laid_out(inventory, site, only)

    def tier(guest: OwnGuest) -> str:
        return tier_of_test_guest(tiers, replicated=bool(guest.replicas))

    homes = {guest.node for guest in targets}
    # the test guests on nodes that no test hits only measure Ceph
    only_write = frozenset(guest.sid for guest in guests if guest.node not in homes)
    return replace(inventory, own=tuple(guest.entry(tier(guest)) for guest in guests), only_write=only_write), guests


def laid_out(
    inventory: InventoryFile, site: Site, only: str | None = None
) -> tuple[tuple[OwnGuest, ...], tuple[OwnGuest, ...]]:
    """Return the test guests on the nodes that tests may hit, and all test guests. Raises PreflightRefused."""
    nodes = [name for name in inventory.model.nodes if grants(inventory, target=name)]
    targets = lay_out(site, [only] if only and only in inventory.model.nodes else nodes, updating=inventory.updating)
    allowed = [name for name in inventory.model.nodes if name not in inventory.never_touch]
    return targets, with_writer_elsewhere(site, targets, allowed)


def without_network(test: SuiteTest, own: Sequence[OwnGuest]) -> Finding | None:
    """Return why a test of a guest's network doesn't apply to its test guest; None if it does."""
    offline = any(guest.sid == test.footprint.guest and not guest.address for guest in own)
    if offline and BridgeDown.kind in test.footprint.kinds:
        return left_out.NOT_APPLICABLE(why="test guests have no network without test_guests.bridge")
    return None


def hits_production(test: SuiteTest, inventory: InventoryFile) -> bool:
    """Return whether the test would stop or freeze production guests, even with one node emptied.

    An emptied node protects production only if the test hits one node, and that node is known beforehand.
    """
    footprint = test.footprint
    if _has_crash_of_home(test, inventory):
        return False
    if footprint.site_reset or footprint.storage_loss is StorageLoss.ALL_PATHS:
        return True
    if footprint.storage_loss is StorageLoss.ALL_PATHS_OF_ONE_NODE or _only_migrates_live(test):
        return False
    # a restore harms only a copy, but any riskier test of a guest harms the guest itself
    if footprint.guest and footprint.risk > Risk.RESTORE and not footprint.spares_guests:
        return footprint.guest not in inventory.own_ids or footprint.hits_a_node
    # the roles crm-master and other-N get their node in the plan
    has_one_known_node = test.role in LED or place_of(test.role) > 0 or bool(footprint.node)
    return footprint.hits_a_node and (footprint.losses > 1 or not has_one_known_node)


def why_spared(test: SuiteTest, inventory: InventoryFile) -> Finding:
    """Return why a test that hits production is left out. For a site's own test, that says what it needs."""
    finding = left_out.SPARES_PRODUCTION(mode=inventory.production)
    if not is_own(test.id):
        return finding
    if test.cuts_home and test.footprint.guest not in inventory.own_ids and never_crashes(inventory.production):
        return replace(
            finding,
            headline="it crashes its guest's node, so it needs `--production once` (now production: spare)",
            remedy="Add `--production once` to `pveha plan --consent` and to `pveha run`",
        )
    kinds = test.footprint.kinds
    harm = "it would stop or freeze production guests"
    if kinds == {GuestMoved.kind}:
        harm = "it may restart a production guest to move it"
    elif kinds - {GuestMoved.kind} == {"maintenance"}:
        harm = "maintenance moves all HA guests of a node and restarts its containers"
    remedy = (
        "Add `--production all` to `pveha plan --consent` and to `pveha run`. Or spare production: break the fixture "
        "`victim`, or migrate one VM live, as in docs/how-to/test-your-application.md"
    )
    headline = f"{harm}, so it needs `--production all` (now production: {inventory.production})"
    return replace(finding, headline=headline, remedy=remedy)


def _has_crash_of_home(test: SuiteTest, inventory: InventoryFile) -> bool:
    """Return whether the test may have the one power loss of its guest's node. An update or a campaign has none."""
    if not crashes_once(inventory.production) or inventory.updating or plain(test.id) != test.id:
        return False
    return test.cuts_home and test.footprint.guest not in inventory.own_ids


def with_homes_last(tests: Sequence[SuiteTest], inventory: InventoryFile) -> list[SuiteTest]:
    """Return the pinned tests with those that crash their guest's node last, or behind the event that they share."""
    of_homes = [test for test in tests if _has_crash_of_home(test, inventory)]
    if not of_homes:
        return list(tests)
    others = [test for test in tests if test not in of_homes]
    return list(chain.from_iterable(grouped([*others, *of_homes], event_of).values()))


def _only_migrates_live(test: SuiteTest) -> bool:
    if plain(test.id) != test.id:  # a campaign's step may come while the guest is kept off its emptied node
        return False
    footprint = test.footprint
    if footprint.kinds != {GuestMoved.kind} or not footprint.guest:
        return False
    return footprint.never_relocates and GuestId.of(footprint.guest).is_vm


def pin_with_moves(pin: Pin, evacuation: Evacuation) -> Pin:
    """Return the pin of the test for which the node is emptied."""
    stops = tuple(sid for sid in evacuation.stops if sid not in evacuation.restarts)
    live = tuple(sid for sid in evacuation.moves if sid not in stops)
    routes = len({*evacuation.moves.values()})
    return replace(pin, moves=live, stops=stops, restarts=len(evacuation.restarts), routes=routes)


class _Turn(NamedTuple):
    """When a test runs among those of equal risk. The lowest is first."""

    hits_a_node: bool
    crashes_production: bool
    place: int
    """Which of the tested nodes it hits: the first, the second, and so on."""


def by_node(tests: Sequence[SuiteTest], mode: str) -> list[SuiteTest]:
    """Return the ordered tests so that, among those of equal risk, the tests of one node follow each other."""

    def turn(test: SuiteTest) -> _Turn:
        hits_a_node = test.footprint.hits_a_node
        return _Turn(hits_a_node, _crashes_once(test, mode), place=max(1, place_of(test.role)) if hits_a_node else 0)

    return [
        test for _, alike in groupby(tests, key=lambda test: test.footprint.risk) for test in sorted(alike, key=turn)
    ]


def _crashes_once(test: SuiteTest, mode: str) -> bool:
    return crashes_once(mode) and EVENT in test.fixtures


class _Cost(NamedTuple):
    """What it costs production to empty a node, with the weightiest part first."""

    shutdowns: int = 0
    tests_that_need_another_node: int = 0
    stops: int = 0
    crowded_members: int = 0
    effort: int = 0


class _Rank(NamedTuple):
    """What speaks against a node for a test, with the weightiest reason first. The lowest gets the test."""

    unfit: Fit
    cannot_be_emptied: bool
    stays_refused: bool
    has_another_role: bool
    had_this_test: bool
    is_not_due: bool
    fits_only_partly: bool
    new_evacuation: bool
    nodes_before_it: int
    cost: _Cost
    idleness: int
    """Where production may crash, the node with most HA guests proves most."""
    is_master: bool


Downtimes = Callable[["Pins"], Mapping[str, float]]
"""Returns each guest's seconds of downtime by the plan's price, for the pins that the tests have now."""


@dataclass
class Pins:
    """Gives each test that hits a node its node, so that production moves as seldom as possible.

    The node with the oldest proof plays all roles that it can, because a run can make any node CRM master. Only power
    losses, the watchdog's test, and roles such as ``other-2`` need further nodes.
    """

    known: DecisionFacts
    evacuations: Evacuations
    homes_on: Callable[[str], list[str]]
    """Returns the nodes that have a test guest on that storage."""
    asking: bool
    """Whether the consent is still to be written. It then asks to restart containers, so that each node has a turn."""
    asks_for_shutdowns: bool = False
    """Whether it may also ask for shutdowns."""
    chosen: Mapping[SuiteTest, str] = field(default_factory=dict)
    """The tests whose node is decided already."""
    too_costly: Mapping[str, Finding] = field(default_factory=dict)
    """The nodes whose guests would be down for longer than the consent allows."""
    master_last: bool = False
    """Whether one node is kept for the loss of the CRM master, so that no node is emptied or lost twice."""
    emptied: list[Evacuation] = field(init=False, default_factory=list)
    """Each time that a node is emptied, in order."""
    left_out: dict[SuiteTest, Finding] = field(init=False, default_factory=dict)
    """The tests for which no further node is left."""
    later_turns: list[Evacuation] = field(init=False, default_factory=list)
    """How later runs will empty the other nodes. Only a plan that asks for a consent has them."""
    without_turn: list[Finding] = field(init=False, default_factory=list)
    """Why some of the other nodes can't be emptied in later runs either."""
    _due: set[str] = field(init=False, default_factory=set)
    """The nodes with the oldest proof that can be tested, until the run has lost one of them."""
    _master: str = field(init=False, default="")
    """The node that is kept for the master's loss."""
    _master_stays: str | None = field(init=False, default=None)
    """Why we may not change the CRM master. It becomes None once a test takes that node down."""
    _empty_node: str = field(init=False, default="")
    """The node that is empty after the tests so far."""
    _nodes_of_test: dict[str, set[str]] = field(init=False, default_factory=dict)
    """Test → the nodes that it has had in its other roles."""

    def give(self, tests: Sequence[SuiteTest]) -> None:
        """Choose the node of each test that hits one, and store it in its ``pin``. The tests are in the run's order."""
        of_homes = [test for test in tests if _has_crash_of_home(test, self.known.inventory)]
        events: dict[str, list[SuiteTest]] = {}
        for test in tests:
            if test.footprint.hits_a_node and test not in of_homes:
                test.pin = Pin(emptied=not _crashes_once(test, self.known.inventory.production))
                events.setdefault(test.event or test.id, []).append(test)
        nodes = list(self.known.inventory.model.nodes)
        fits_by_event = {name: self._fit_of_each_node(judging) for name, judging in events.items()}

        @cache
        def misfits(node: str) -> int:
            """Return how many events the node doesn't suit well."""
            return sum(fit[node] is not Fit.GOOD for fit in fits_by_event.values())

        fits_by_first_test = {events[name][0]: fit for name, fit in fits_by_event.items()}
        self._master_stays = self.why_master_stays()
        self._due = self._due_nodes(fits_by_first_test.items())
        # keep one node for the loss of the CRM master, so that no node is lost twice
        if self.master_last:
            power_losses = {test: fit for test, fit in fits_by_first_test.items() if EVENT in test.fixtures}
            self._master = self._last_node(power_losses)
        for name, judging in events.items():
            pin = self._pin(judging, fits_by_event[name].__getitem__, misfits)
            for test in judging:
                test.pin = pin
        if of_homes:
            self._pin_to_homes(of_homes, fits_by_first_test)
        # say for the nodes that this run doesn't empty whether a later run can
        if self.emptied or self.too_costly or any(test.pin.refused for test in tests):
            self._note_later_turns(
                node for node in nodes if any(fit[node] is not Fit.BARRED for fit in fits_by_event.values())
            )

    def _pin_to_homes(self, tests: Sequence[SuiteTest], others: Mapping[SuiteTest, Mapping[str, Fit]]) -> None:
        """Pin each test to its guest's node. If another test crashes that node, it shares its event or is left out.

        Args:
            others: the first test of each event that has its node already, with how well each node suits it.
        """
        crashing: dict[str, SuiteTest] = {}
        for other, fit in others.items():
            pin = other.pin
            if pin.node and not (pin.emptied or pin.refused) and fit[pin.node] <= Fit.PARTLY:
                crashing[pin.node] = other
        for test in sorted(tests, key=lambda test: HOME_EVENT not in test.fixtures):  # those that can share come first
            test.pin = Pin()
            guest = self.known.scene.guest(test.footprint.guest)
            if guest is None or not guest.node:
                self._leave_out([test], left_out.NO_HOME(guest=test.footprint.guest))
                continue
            node = guest.node
            first = crashing.setdefault(node, test)
            if first is test:
                test.pin = Pin(node, refused=(self.too_costly[node],) if node in self.too_costly else ())
                if not test.pin.refused:
                    self._nodes_of_test.setdefault(EVENT, set()).add(node)
            elif first.event and (HOME_EVENT in test.fixtures or test.event == first.event):
                test.pin = replace(first.pin, event=first.event)
            else:
                self._leave_out([test], left_out.CRASHES_ONLY_ONCE(node=node))

    def why_master_stays(self) -> str | None:
        """Return why the consent forbids stopping the master's CRM. A new consent would add a missing grant."""
        inventory = self.known.inventory
        master = self.known.scene.master
        if not master or self.chosen:  # an update has chosen its nodes itself
            return None
        if master in inventory.never_touch:
            return f"consent.never_touch protects {master}"
        if self.asking or grants(inventory, target=master, fault=ServiceStopped.family):
            return None
        return f"the consent doesn't grant `{ServiceStopped.family}` on {master}"

    def _fit_of_each_node(self, judging: Sequence[SuiteTest]) -> dict[str, Fit]:
        """Return how well each node suits the tests of one event."""
        fit = self.known.fits(judging)
        return {node: fit(node) for node in self.known.inventory.model.nodes}

    def within(self, limit: float, tests: Sequence[SuiteTest], downtimes: Downtimes) -> Pins:
        """Choose the tests' nodes again without the costly ones, until no guest is down for over ``limit`` seconds.

        Returns the new choice. If none achieves that, the first one stays, and the run refuses its price as a whole.
        """
        first_pins = {test: test.pin for test in tests}
        pins = self
        while costly := pins._costly_nodes(limit, downtimes(pins)):
            newly_costly = costly.keys() - pins.too_costly.keys()
            pins = replace(self, too_costly={**costly, **pins.too_costly})
            pins.give(tests)
            if not newly_costly or not pins._tested_nodes:
                for test in tests:
                    test.pin = first_pins[test]
                return self
        return pins

    def _costly_nodes(self, limit: float, downtimes: Mapping[str, float]) -> dict[str, Finding]:
        """Return a refusal for each node whose tests keep a guest down for more than ``limit`` seconds."""
        guests: dict[str, list[str]] = {}
        for guest in self.known.scene.guests:
            if guest.node and downtimes.get(guest.id, 0) > limit:
                # a guest that is shut down to make room counts for the node that needs the room
                making_room_for = [planned.node for planned in self.emptied if guest.id in planned.elsewhere]
                costly_node = making_room_for[-1] if making_room_for else guest.node
                guests.setdefault(costly_node, []).append(guest.id)
        return {
            node: DOWNTIME_NOT_GRANTED(node, guests=sids, downtime=max(downtimes[sid] for sid in sids), limit=limit)
            for node, sids in guests.items()
        }

    @property
    def _tested_nodes(self) -> set[str]:
        return {node for nodes in self._nodes_of_test.values() for node in nodes}

    @cached_property
    def _turns(self) -> dict[str, int]:
        return self.known.node_turns

    def _due_nodes(self, tests: Iterable[tuple[SuiteTest, Mapping[str, Fit]]]) -> set[str]:
        """Return the nodes whose test is most urgent, among those that one of these tests can crash."""
        provable: set[str] = set()
        for test, fit in tests:
            if test.footprint.crashes_a_node:
                provable.update(self._usable(test, fit))
        first = min((self._turns[node] for node in provable), default=0)
        return {node for node in provable if self._turns[node] == first}

    def _usable(self, test: SuiteTest, fit: Mapping[str, Fit]) -> list[str]:
        fitting = [node for node in self._candidates(test) if fit[node] <= Fit.PARTLY]
        return [node for node in fitting if not self._remaining_refusals(self._refusals(test, node), node)]

    def _last_node(self, losses: Mapping[SuiteTest, Mapping[str, Fit]]) -> str:
        """Return the node to keep for the test that cuts the CRM master's power; empty if there is no such test.

        That is the present master if it is among the nodes that these power losses will hit, or else the most urgent
        node.
        """
        master = self.known.scene.master
        for test, fit in losses.items():
            if test.footprint.risk is Risk.MASTER:
                # each power loss takes one node from the head of this queue
                queue = sorted(self._usable(test, fit), key=lambda node: (self._turns[node], node != master))
                return max(queue[: len(losses)], key=lambda node: node == master, default="")
        return ""

    def _note_later_turns(self, nodes: Iterable[str]) -> None:
        """Add each node that this run doesn't empty to ``later_turns``, or its obstacle to ``without_turn``.

        Only a plan that is ``asking`` for a consent has later turns. What it asks for is then no obstacle.
        """
        never_touch = self.known.inventory.never_touch
        for node in sorted(set(nodes) - never_touch - {planned.node for planned in self.emptied}):
            evacuation = self.evacuations.of(node)
            refused = self.evacuations.refusals(node)
            if self._asks_consent_for(node):
                refused = tuple(why for why in refused if why.code not in NOT_GRANTED)
            if refused and node in self._tested_nodes:  # its guests crash, so it has its turn without being emptied
                continue
            if node in self.too_costly:
                self.without_turn.append(self.too_costly[node])
            elif refused:
                self.without_turn.append(refused[0])
            elif self.asking:
                self.later_turns.append(evacuation)

    def _pin(self, judging: Sequence[SuiteTest], fit: Fits, misfits: Callable[[str], int]) -> Pin:
        """Choose the best node for one event's tests, record the choice, and return their pin; or leave them out.

        Args:
            fit: returns how well a node suits these tests. Anything above PARTLY means that they can't run there.
            misfits: returns how many of the run's events a node doesn't suit well.
        """
        test = judging[0]
        nodes = self._candidates(test)
        earlier_nodes = self._nodes_of(test)
        if not nodes:
            return self._leave_out(judging, left_out.SPARES_PRODUCTION(mode=self.known.inventory.production))
        # a role such as other-2 needs a node that the test hasn't hit yet
        needs_further_node = place_of(test.role) > 1 and bool(earlier_nodes)
        if needs_further_node:
            nodes = [name for name in nodes if name not in earlier_nodes and name != self._master] or nodes
        node = min(nodes, key=lambda name: self._rank(test, name, fit(name), misfits(name)))

        refused = self._remaining_refusals(self._refusals(test, node), node)
        if self._master_stays and test.role == "crm-master":  # only the present master can play that role
            if refused or not fit(node).suits:
                return self._leave_out(judging, self._master_not_moved(test))
            self._master_stays = None  # nobody knows which node is master after this test
        if needs_further_node and refused:
            return self._leave_out(judging, refused[0])
        if needs_further_node and not fit(node).suits:
            return self._leave_out(judging, self.known.skips(test, node) or left_out.NODE_NOT_GRANTED(node=node))
        pin = Pin(node, self._empties(test, node), refused)
        if refused or fit(node) > Fit.PARTLY:  # the test won't run there, so the node hasn't had its turn
            return pin
        earlier_nodes.add(node)
        # the run has now lost one of the most urgent nodes, so later tests needn't prefer them
        if node in self._due and test.footprint.crashes_a_node:
            self._due.clear()
        return self._note_evacuation(pin, node)

    def _rank(self, test: SuiteTest, node: str, fit: Fit, misfits: int) -> _Rank:
        """Return the sort key of the node for this test; the lowest wins. ``misfits`` counts events it doesn't suit."""
        scene = self.known.scene
        refused = self._refusals(test, node)
        codes = {why.code for why in refused}
        if self._empties(test, node):
            cost = self._cost(node, misfits)
            idleness = 0
        else:  # production may crash, and the node with most HA guests proves most
            cost = _Cost()
            idleness = -scene.busy.get(node, 0)
        return _Rank(
            unfit=max(fit, Fit.PARTLY),
            cannot_be_emptied=bool(codes - {STOPS_NOT_GRANTED.name}),
            stays_refused=bool(self._remaining_refusals(refused, node)),
            # the node that is kept for the master's loss gets that test, and no other
            has_another_role=bool(self._master) and (node == self._master) != (test.footprint.risk is Risk.MASTER),
            had_this_test=takes_every_node(test) and node in self._nodes_of(test),
            is_not_due=node not in self._due,
            fits_only_partly=fit is Fit.PARTLY,
            new_evacuation=self._empties(test, node) and node != self._empty_node,
            nodes_before_it=self._turns[node],
            cost=cost,
            idleness=idleness,
            is_master=node == scene.master,
        )

    def _cost(self, node: str, misfits: int) -> _Cost:
        """Return the sort key for what it costs production to empty the node; the weightiest part is first."""
        evacuation = self.evacuations.of(node)
        return _Cost(
            shutdowns=len(evacuation.shutdowns),
            tests_that_need_another_node=misfits,
            stops=len(evacuation.stops),
            crowded_members=len(evacuation.crowded),
            effort=self.evacuations.effort(node),
        )

    def _note_evacuation(self, pin: Pin, node: str) -> Pin:
        """Note which node is empty for this test, and return its pin with the moves that this takes."""
        if not pin.emptied:
            self._empty_node = ""
            return pin
        if node == self._empty_node:
            return pin
        self._empty_node = node
        evacuation = self.evacuations.of(node)
        self.emptied.append(evacuation)
        return pin_with_moves(pin, evacuation)

    def _leave_out(self, judging: Sequence[SuiteTest], why: Finding) -> Pin:
        self.left_out |= dict.fromkeys(judging, why)
        return Pin()

    def _nodes_of(self, test: SuiteTest) -> set[str]:
        """Return the set of nodes that the test has had in other roles; callers add to it. Power losses share one."""
        name = EVENT if EVENT in test.fixtures else test.of_all_roles
        return self._nodes_of_test.setdefault(name, set())

    def _empties(self, test: SuiteTest, node: str) -> bool:
        """Return whether the node is emptied for the test. Guests that have crashed once are spared from then on."""
        return test.pin.emptied or node in self._nodes_of(test)

    def _remaining_refusals(self, refused: tuple[Finding, ...], node: str) -> tuple[Finding, ...]:
        """Return the node's refusals that remain with the consent that this plan asks for."""
        if refused and self._asks_consent_for(node):
            return tuple(why for why in refused if why.code != STOPS_NOT_GRANTED.name)
        return refused

    def _asks_consent_for(self, node: str) -> bool:
        """Return whether this plan asks for a consent to what it takes to empty that node."""
        evacuation = self.evacuations.of(node)
        if not self.asking or self.known.inventory.never_touch & {*evacuation.guests, *evacuation.kept}:
            return False
        return self.asks_for_shutdowns or not self.evacuations.ungranted_shutdowns(node)

    def _candidates(self, test: SuiteTest) -> list[str]:
        """Return the nodes that the test may hit. For a storage's test, these are the nodes with a test guest on it."""
        if test in self.chosen:
            return [self.chosen[test]]
        if test.footprint.node:
            return [test.footprint.node]
        if test.footprint.storage:
            return self.homes_on(test.footprint.storage)
        return list(self.known.inventory.model.nodes)

    def _refusals(self, test: SuiteTest, node: str) -> tuple[Finding, ...]:
        if node in self.too_costly:
            return (self.too_costly[node],)
        is_master = node == self.known.scene.master
        if self._master_stays and test.role and is_master != (test.role == "crm-master"):
            return (self._master_not_moved(test),)
        emptied_before = any(earlier.node == node for earlier in self.emptied)
        if emptied_before or not self._empties(test, node):
            return ()
        return self.evacuations.refusals(node)

    def _master_not_moved(self, test: SuiteTest) -> Finding:
        why = self._master_stays or ""
        return left_out.MASTER_NOT_MOVED(self.known.scene.master or "", why, role=test.role, why=why)
