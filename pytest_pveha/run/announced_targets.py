"""Refuse a fault that would cost the guests more than the plan has announced for its test.

A plan knows a test only by its marks and fixtures (``run/planning/possible_victims.py``). The test's body can ask
for any node. Only a test with ``in_a_row`` is held to its price. For a site's other tests, the plan says that it has no
limit.
A test that the plan has read as a migration is always held to that, because a helper may hide another fault.
"""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import NoReturn

from pytest_pveha.faults.fault import Effect, Fault, Reach
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario.footprint import Footprint
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import TEST_INCOMPLETE, refusal

_STOPS_GUESTS = (Effect.CRASH, Effect.REBOOT, Effect.POWER_OFF)
_RAISE = "raise in_a_row in the test's mark destructive, and plan again"


def target_nodes(footprint: Footprint, role_nodes: Collection[str], site: Snapshot) -> frozenset[str]:
    """Return the nodes that a test's fixtures name. If they name none, the plan has announced every node."""
    if role_nodes:
        return frozenset(role_nodes)
    named = footprint.node or footprint.side
    if not named and footprint.guest in site.guests:
        named = Placement.of(site.guests[footprint.guest]).node
    if named in site.nodes:
        return frozenset({named})
    return frozenset()


class AnnouncedTargets:
    """Compares the faults of one test with its footprint.

    Args:
        targets: returns the test's ``target_nodes``. Roles get their nodes only after the test has begun.
        production_of: returns the production guests that a fault on these nodes and guests would hit now.
    """

    def __init__(
        self,
        footprint: Footprint,
        targets: Callable[[], frozenset[str]],
        production_of: Callable[[Collection[str], Collection[str]], Collection[str]],
    ) -> None:
        self._footprint = footprint
        self._targets = targets
        self._production_of = production_of
        self._in_a_row = footprint.in_a_row or 0
        """How often the test may inject its faults; 0 if its marker sets no limit, and then nothing is checked."""
        self._hit_nodes: set[str] = set()
        self._stops: Counter[tuple[str, Effect]] = Counter()
        """Production guest and effect → how often the test has stopped the guest that way."""

    def admit(self, fault: Fault, standing: Sequence[Reach]) -> None:
        """Count the fault, or raise PreflightRefused if the plan doesn't cover it.

        Args:
            standing: what the test's active faults take away.
        """
        if self._footprint.only_migrates and isinstance(fault, GuestMoved):
            self._check_migration(fault)
        if not self._in_a_row or fault.spares_guests:  # 0 in a row means that the test's marker sets no limit
            return
        self._check_guest(fault)
        if fault.reach.act.undone_by:  # a short cut, which ends before any watchdog expires
            return
        effect = fault.effect
        nodes = fault.reach.nodes | fault.reach.guests.emptied
        # a stopped service that takes its node away does so by the watchdog's reset
        if nodes and isinstance(fault, ServiceStopped):
            self._check_reset(fault)
            effect = Effect.RESET
        if effect is Effect.NONE:
            return
        if nodes:
            self._check_nodes(fault, nodes)
        # the plan has announced this reset as a crash
        if effect is Effect.RESET and self._footprint.crashes_a_node:
            effect = Effect.CRASH
        if effect in _STOPS_GUESTS:
            down_already = {node for reach in standing for node in reach.nodes}
            self._count_stops(fault, effect, self._production_of(nodes - down_already, fault.reach.guests.down))
        self._hit_nodes |= nodes

    def _check_migration(self, fault: GuestMoved) -> None:
        """Refuse a move that the plan didn't find in the test's source."""
        correction = "call `faults.guest_moved` in the test itself, so that the plan can read it"
        planned = self._footprint.guest
        if not fault.alive:
            _refuse(f"{fault.kind} would relocate {fault.sid}, but the plan announced only a migration", correction)
        if planned and fault.sid != planned:
            _refuse(f"{fault.kind} would hit {fault.sid}, but the plan announced only {planned}", correction)

    def _check_guest(self, fault: Fault) -> None:
        """Refuse a fault that is aimed at another guest than the announced one. A restore stops no guest."""
        planned = self._footprint.guest
        if not planned or fault.hits != "sid" or fault.family == "restore":
            return
        # ``hits`` names the fault's field that holds its target
        guest = getattr(fault, fault.hits)
        if guest != planned:
            _refuse(
                f"{fault.kind} would hit {guest}, but the plan announced only {planned}",
                "break the fixture guest, or take the guest from `guests` in a test without that fixture",
            )

    def _check_reset(self, fault: ServiceStopped) -> None:
        if not self._footprint.crashes_a_node:
            _refuse(
                f"{fault.node} may reset itself without {fault.unit}, but the plan announced no crash",
                'give the test breaks=("service-stopped",) and the mark needs(losses=1)',
            )

    def _check_nodes(self, fault: Fault, nodes: frozenset[str]) -> None:
        """Refuse the fault if it hits other nodes than announced, or more than the whole test may hit.

        ``losses`` is how many nodes the test may take at once, and ``in_a_row`` how often it may do that.
        """
        footprint = self._footprint
        targets = self._targets()
        if footprint.resets_all_nodes:
            return
        if not targets and footprint.losses <= 1:  # the plan has announced every node
            return
        if footprint.losses <= 1 and self._in_a_row == 1 and not nodes <= targets:
            others = ", ".join(sorted(nodes - targets))
            announced = ", ".join(sorted(targets))
            _refuse(
                f"{fault.kind} would hit {others}, but the plan announced only {announced}",
                "give the test in_a_row=2 for one node after the other, or the mark needs(losses=2) for two at once",
            )
        all_hit = nodes | self._hit_nodes
        most = self._in_a_row * max(footprint.losses, len(targets))
        if len(all_hit) > most:
            _refuse(
                f"with {fault.kind}, the test would hit {len(all_hit)} nodes, but the plan announced {most}", _RAISE
            )

    def _count_stops(self, fault: Fault, effect: Effect, guests: Collection[str]) -> None:
        """Count a stop for each guest, or refuse the fault if one has had all its announced stops of that kind."""
        spent = [guest for guest in sorted(guests) if self._stops[guest, effect] >= self._in_a_row]
        if spent:
            _refuse(f"{fault.kind} would stop {', '.join(spent)} more often than the plan announced", _RAISE)
        self._stops.update((guest, effect) for guest in guests)


def _refuse(problem: str, correction: str) -> NoReturn:
    raise refusal(TEST_INCOMPLETE, f"{problem}; {correction}")
