"""Try what a record promises, in forks of the simulated site. No code of a run takes part."""

from __future__ import annotations

from collections.abc import Collection
from math import inf

from pytest_pveha.clock import SECOND
from pytest_pveha.sim.world.guest_services import has_network, serves_all
from pytest_pveha.sim.world.world import World
from tests.oracle.signed_record import Trials
from tests.proof.generated.histories import changes
from tests.support.lasting_site import in_fork, wait

_PATIENCE = 900
"""Seconds after which a guest stays down."""
_REBOOT = 240


def try_failures(world: World, exempt: Collection[str], nodes: Collection[str] = ()) -> Trials:
    """Cut and reboot these nodes or all, after removing the defects that nobody can know of yet. Call it in a fork."""
    for name in exempt:
        changes.end(world, name)
    recoveries, agents, services, stopped = {}, {}, {}, []
    for node in nodes or world.nodes:
        if any(node in guest.processes for guest in world.guests.values()):
            booted, responded, served = in_fork(world, cut, node)
            recoveries |= booted
            agents |= responded
            services |= served
            stopped += in_fork(world, _reboot, node)
    can_restore = not any(world.points.ask("restore_error", "", guest) for guest in world.guests.values())
    return Trials(recoveries, stopped, world.pbs.answering and can_restore, _migrates(world), agents, services)


def _migrates(world: World) -> bool:
    for guest in world.guests.values():
        home = world.nodes[guest.config_node]
        if any(world.points.ask("migration_error", "", guest, home, node) for node in world.nodes.values()):
            return False
    return True


def cut(world: World, node: str) -> tuple[dict[str, float], dict[str, float], dict[str, float]]:
    """Return each guest's seconds until its boot's end, its agent's or address's response, and its last service."""
    guests = [guest for guest in world.guests.values() if node in guest.processes]
    recoveries = dict.fromkeys((guest.sid for guest in guests), inf)
    agents, services = {}, dict(recoveries)
    world.mains(node, False)
    for second in range(1, _PATIENCE):
        world.timeline.run_until(world.timeline.now + SECOND)
        for guest in guests:
            responds = guest.agent_up if guest.spec.agent else has_network(world, guest)
            if responds and node not in guest.processes:
                agents.setdefault(guest.sid, second)
            if not world.guest_answering(guest.vmid):
                recoveries[guest.sid] = inf
            elif recoveries[guest.sid] == inf:
                recoveries[guest.sid] = second
            if services[guest.sid] == inf and recoveries[guest.sid] < inf and serves_all(world, guest):
                services[guest.sid] = second
    return recoveries, agents, services


def _reboot(world: World, node: str) -> list[str]:
    stopped = []

    def note(kind: str, facts: dict) -> None:
        if kind == "guest_process_stop":
            stopped.append(f"vm:{facts['vmid']}")

    world.witness.write = note
    world.shutdown(node, reboot=True)
    wait(world, _REBOOT)
    return [sid for sid in stopped if sid in world.pmxcfs.store.resources]
