"""Refuse a fault that would cost the guests more than the plan has announced for its test.

A plan knows a test only by its marks and fixtures (``run/planning/strikes.py``). The test's body can ask for any node.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import NoReturn

from pytest_pveha.faults.fault import Effect, Fault, Reach
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario.footprint import Footprint
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import TEST_INCOMPLETE, refusal

_STOPS_GUESTS = (Effect.CRASH, Effect.REBOOT, Effect.POWER_OFF)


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
        runs_production: returns whether a production guest runs on a node now.
    """

    def __init__(
        self, footprint: Footprint, targets: Callable[[], frozenset[str]], runs_production: Callable[[str], bool]
    ) -> None:
        self._footprint = footprint
        self._targets = targets
        self._runs_production = runs_production
        self._effects_by_node: dict[str, set[Effect]] = {}

    def admit(self, fault: Fault, standing: Sequence[Reach]) -> None:
        """Count the fault, or raise PreflightRefused if the plan doesn't cover it.

        Args:
            standing: what the test's active faults take away.
        """
        if not self._footprint.kinds:  # only on a simulated site may a test say nothing about its faults
            return
        self._check_guest(fault)
        nodes = fault.reach.nodes | fault.reach.guests.emptied
        if not nodes or fault.reach.act.undone_by or fault.spares_guests:
            return
        effect = fault.effect
        if isinstance(fault, ServiceStopped):
            self._check_reset(fault)
            effect = Effect.RESET
        if effect is Effect.NONE:
            return

        self._check_nodes(fault, nodes)
        for node in sorted(nodes):
            is_down_already = any(node in reach.nodes for reach in standing)
            if effect in _STOPS_GUESTS and not is_down_already:
                self._check_repetition(fault, node)
        for node in nodes:
            self._effects_by_node.setdefault(node, set()).add(effect)

    def _check_guest(self, fault: Fault) -> None:
        planned = self._footprint.guest
        if not planned or fault.hits != "sid" or fault.family == "restore" or fault.spares_guests:
            return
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
        footprint, targets = self._footprint, self._targets()
        if footprint.resets_all_nodes:
            return
        all_hit = nodes.union(self._effects_by_node)
        if footprint.losses > 1:
            most = max(footprint.losses, len(targets))
            if len(all_hit) > most:
                _refuse(
                    f"with {fault.kind}, the test would hit {len(all_hit)} nodes, but the plan announced {most}",
                    f"give the test the mark needs(losses={len(all_hit)})",
                )
        elif targets and not nodes <= targets:
            others, announced = ", ".join(sorted(nodes - targets)), ", ".join(sorted(targets))
            _refuse(
                f"{fault.kind} would hit {others}, but the plan announced only {announced}",
                "give the test the mark needs(losses=2), or take all its nodes from the fixture `nodes`",
            )

    def _check_repetition(self, fault: Fault, node: str) -> None:
        if fault.effect in self._effects_by_node.get(node, ()) and self._runs_production(node):
            _refuse(
                f"{fault.kind} would stop the guests of {node} a second time, but the plan announced that once",
                "repeat the test with pytest.mark.parametrize instead",
            )


def _refuse(problem: str, correction: str) -> NoReturn:
    raise refusal(TEST_INCOMPLETE, f"{problem}; {correction}")
