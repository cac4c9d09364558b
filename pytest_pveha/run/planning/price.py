"""What a run costs each guest at most: crashes, clean restarts, live migrations, downtime and stalled writes.

Method: contributing/planning.md, "What it costs the guests".
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace

from pytest_pveha.faults.fault import Effect
from pytest_pveha.judge.recovery import GuestRecovery, with_needs
from pytest_pveha.logbook.kinds import GuestOutlook, Timed
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.site_facts.boots import USUAL
from pytest_pveha.run.plan import PlacedGuest, PlanScene
from pytest_pveha.run.planning.possible_victims import Strike
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.run_plan import Cost, GuestPrice, Price, Stalls
from pytest_pveha.terms.shutdown_policies import Handling, handlings

GUEST_BOOT = 30.0
"""Seconds for the boot of a guest that no run has measured."""

VM_SHUTDOWN = 60.0
UNTIMED_VM_BOOT = 180.0
"""Seconds for the shutdown and offline migration of a VM whose boot is to be timed, and for that boot."""

STALL = 45
"""Seconds for which writes wait at most when OSDs vanish, with Ceph's defaults: 20 of osd_heartbeat_grace, 6 between
heartbeats, 15 for an election of the mons, and peering. Ceph 18.2.7 took 11 to 29 s (tests/real_runs/ceph)."""


@dataclass(frozen=True, slots=True)
class Rates:
    """What decides on this site how much a fault costs a guest."""

    scene: PlanScene
    policies: Collection[str]
    """HA's shutdown policy, or all that it may be."""
    node_boots: Mapping[str, float]
    guest_boots: Mapping[str, float]
    signed_boots: Mapping[str, Timed] = field(default_factory=dict)
    """The boots that a record counts, for what copies have shown in their groups."""

    def of_node_fault(self, guest: PlacedGuest, effects: Collection[Effect]) -> Cost:
        """Return what faults with these effects on its node cost the guest. A move counts twice: away and home.

        HA moves only a guest that can fail over. Any other guest pays for the node's clean shutdown, if there is one.
        """
        cost = Cost()
        if self._can_fail_over(guest) and Effect.MOVE in effects:
            cost += self._move(guest) + self._move(guest)
        else:
            cost += self._worst_shutdown(guest, effects)
        if Effect.CRASH in effects:
            cost += Cost(crashes=1) + self._without_node(guest, has_crashed=True)
        return cost

    def of_guest_fault(self, guest: PlacedGuest, strike: Strike) -> Cost:
        """Return the cost of the faults that are aimed at the guest itself."""
        cost = Cost()
        if Effect.CRASH in strike.footprint.on_guests:
            cost += Cost(crashes=1) + self._down(guest, ha_timers.ROUND)
        if Effect.MOVE in strike.footprint.on_guests and strike.footprint.never_relocates:
            targets = len(self.scene.nodes) - 1 if strike.footprint.tours else 1
            for _ in range(targets):  # there, and home again
                cost += self._move(guest) + self._move(guest)
        elif Effect.MOVE in strike.footprint.on_guests:  # the test may relocate it, which restarts even a VM
            cost += self._restart(guest) + self._move(guest)
        if Effect.OFFLINE in strike.footprint.on_guests:
            cost += Cost(downtime=round(strike.seconds))
        return cost

    def _worst_shutdown(self, guest: PlacedGuest, effects: Collection[Effect]) -> Cost:
        """Return the most that a clean shutdown among these effects may cost, under any of the policies."""
        worst = Cost()
        for effect in {Effect.REBOOT, Effect.POWER_OFF}.intersection(effects):
            for policy in self.policies:
                for handling in handlings(policy, reboot=effect is Effect.REBOOT):
                    worst |= self._shutdown(guest, effect, handling)
        return worst

    def _shutdown(self, guest: PlacedGuest, effect: Effect, handling: Handling) -> Cost:
        """Return what a node's clean shutdown costs the guest, if HA handles it that way."""
        waits_for_node = handling is Handling.FROZEN or not self._can_fail_over(guest)
        if handling is Handling.MIGRATED and not waits_for_node:
            return self._move(guest) + self._move(guest)
        if effect is Effect.REBOOT and waits_for_node:
            return Cost(restarts=1) + self._down(guest, self._node_boot(guest))
        return Cost(restarts=1) + self._without_node(guest, has_crashed=False, frozen=waits_for_node)

    def _without_node(self, guest: PlacedGuest, *, has_crashed: bool, frozen: bool = False) -> Cost:
        """Return the cost if the guest's node is lost.

        HA recovers the guest, and later moves it home. Otherwise it also waits for the node's boot.
        """
        recovery = self._recovery(guest, has_crashed=has_crashed)
        if self._can_fail_over(guest) and not frozen:
            return Cost(downtime=round(recovery)) + self._move(guest)
        return Cost(downtime=round(recovery + self._node_boot(guest)))

    def of_site_reset(self, guest: PlacedGuest) -> Cost:
        """Return the cost if all nodes reset, so that HA can't act until they have booted."""
        downtime = round(self._recovery(guest, has_crashed=True) + self._node_boot(guest))
        return Cost(crashes=1, downtime=downtime) + (self._move(guest) if self._can_fail_over(guest) else Cost())

    def _recovery(self, guest: PlacedGuest, *, has_crashed: bool) -> float:
        """Return the most seconds of its recovery, by a record's sum for a node that stays off."""
        own = self._own_recovery(guest, has_crashed=has_crashed)
        if not own.needs.guests:
            return own.latest
        others = [self._own_recovery(other, has_crashed=has_crashed) for other in self.scene.guests]
        return with_needs([*others, own])[guest.id].latest

    def _own_recovery(self, guest: PlacedGuest, *, has_crashed: bool) -> GuestRecovery:
        outlook = self.scene.outlooks.get(guest.id) if has_crashed else None
        boot = Timed(high=self.guest_boots.get(guest.id, GUEST_BOOT), slow_start=self._slow_start(guest))
        if (signed := self.signed_boots.get(guest.id)) and signed.group:
            boot = replace(boot, group=signed.group, shared=signed.shared, starts_together=signed.starts_together)
            boot = replace(boot, high=max(boot.high, signed.shared.high if signed.shared else 0.0))
        return GuestRecovery(guest.id, outlook or GuestOutlook(), boot=boot).if_node_stays_off

    def of_evacuation(self, guest: PlacedGuest, evacuation: Evacuation, seconds: float) -> Cost:
        """Return the cost of keeping the guest off its node, or shut down, for tests that take so long."""
        if guest.id in evacuation.shutdowns:
            return Cost(restarts=1) + self._down(guest, seconds)
        if guest.id not in evacuation.moves:
            return Cost()
        cost = self._move(guest) + self._move(guest)
        if guest.id in evacuation.restarts:  # it still migrates live if a restart is no longer safe then
            cost += self.of_timed_restart(guest)
        return cost

    def of_timed_restart(self, guest: PlacedGuest) -> Cost:
        """Return the cost of a VM's restart on another node."""
        return Cost(restarts=1) + self._down(guest, VM_SHUTDOWN, untimed_boot=UNTIMED_VM_BOOT)

    def _move(self, guest: PlacedGuest) -> Cost:
        return Cost(migrations=1) if GuestId.of(guest.id).is_vm else self._restart(guest)

    def _restart(self, guest: PlacedGuest) -> Cost:
        return Cost(restarts=1) + self._down(guest, ha_timers.ROUND)

    def _down(self, guest: PlacedGuest, until_start: float, untimed_boot: float = GUEST_BOOT) -> Cost:
        return Cost(
            downtime=round(until_start + self._slow_start(guest) + self.guest_boots.get(guest.id, untimed_boot))
        )

    def _slow_start(self, guest: PlacedGuest) -> float:
        return max(0.0, self.scene.start_seconds.get(GuestId.of(guest.id).number, 0) - ha_timers.QUICK_START)

    def _node_boot(self, guest: PlacedGuest) -> float:
        return self.node_boots.get(guest.node or "", USUAL)

    def _can_fail_over(self, guest: PlacedGuest) -> bool:
        return guest.ha and guest.id not in self.scene.stay_down


def price(strikes: Iterable[Strike], rates: Rates, emptied: Iterable[tuple[Evacuation, float]] = ()) -> Price:
    """Return the most that the faults and evacuations may cost each guest, and all guests together.

    A strike is what one test may hit. The total may be less than the guests' sum, because a strike hits only some of
    the nodes that it may choose.

    Args:
        emptied: each evacuation, with the seconds for which it lasts.
    """
    guests = rates.scene.guests
    each = {guest.id: Cost() for guest in guests}
    total = Cost()
    stalls = 0
    for strike in strikes:
        stalls += strike.stalls
        by_guest, together = _of_strike(strike, rates)
        for sid, cost in by_guest.items():
            each[sid] += cost
        total += together
    for evacuation, seconds in emptied:
        for guest in _running(evacuation.guests, rates.scene):
            cost = rates.of_evacuation(guest, evacuation, seconds)
            each[guest.id] += cost
            total += cost
    rows = tuple(GuestPrice(id=guest.id, name=guest.name, ha=guest.ha, **asdict(each[guest.id])) for guest in guests)
    on_ceph = tuple(guest.id for guest in guests if guest.id in rates.scene.on_ceph)
    return Price(rows, total, Stalls(stalls, STALL, on_ceph) if stalls and on_ceph else None)


def _running(sids: Iterable[str], scene: PlanScene) -> list[PlacedGuest]:
    return list(filter(None, map(scene.guest, sids)))


def _of_strike(strike: Strike, rates: Rates) -> tuple[dict[str, Cost], Cost]:
    """Return what the strike costs each guest, and all together. ``|`` takes the worse of two costs."""
    node_costs, node_total = _with_their_nodes(strike, rates)
    direct_costs = {guest.id: rates.of_guest_fault(guest, strike) for guest in _running(strike.guests, rates.scene)}
    # combined faults overlap, so only the worse cost counts; other faults add up
    combined = strike.footprint.combined
    costs = {}
    for sid in node_costs.keys() | direct_costs.keys():
        by_node = node_costs.get(sid, Cost())
        directly = direct_costs.get(sid, Cost())
        costs[sid] = by_node | directly if combined else by_node + directly
    return costs, node_total + Cost.worst(direct_costs.values(), 1 if combined else len(direct_costs))


def _with_their_nodes(strike: Strike, rates: Rates) -> tuple[dict[str, Cost], Cost]:
    """Return what the faults on nodes cost each guest that may be there, and all guests together."""
    if not strike.nodes:
        return {}, Cost()
    effects = strike.footprint.on_nodes
    costs: dict[str, Cost] = {}
    of_node: dict[str | None, Cost] = {}
    for guest in rates.scene.guests:
        if guest.node is not None and guest.node not in strike.nodes:
            continue
        cost = rates.of_site_reset(guest) if strike.resets_all else rates.of_node_fault(guest, effects)
        if Effect.DISKS_HANG in effects and guest.id in rates.scene.on_ceph:
            cost += Cost(downtime=round(strike.seconds))
        costs[guest.id] = cost
        of_node[guest.node] = of_node.get(guest.node, Cost()) + cost
    # guests on an unknown node always count, and of the nodes only the costliest that can be hit
    unplaced = of_node.pop(None, Cost())
    return costs, unplaced + Cost.worst(of_node.values(), strike.count)
