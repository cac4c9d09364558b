"""Try what a record promises, in forks of the simulated site. No code of a run takes part."""

from collections.abc import Collection

from pytest_pveha.sim.world.world import World
from tests.oracle.signed_record import Trials
from tests.proof.generated.histories import changes
from tests.support.lasting_site import in_fork, wait
from tests.support.node_losses import Loss, make_master, worst_loss

_REBOOT = 240


def try_failures(world: World, exempt: Collection[str], nodes: Collection[str] = ()) -> Trials:
    """Lose and reboot these nodes or all, after removing the defects that nobody can know of yet. Call it in a fork."""
    for name in exempt:
        changes.end(world, name)
    recoveries = {}
    services = {}
    stopped = []
    for node in nodes or world.nodes:
        if any(node in guest.processes for guest in world.guests.values()):
            loss = in_fork(world, _lose_as_master, node)
            recoveries |= loss.booted
            services |= loss.serves
            stopped += in_fork(world, _reboot, node)
    can_restore = not any(world.points.ask("restore_error", "", guest) for guest in world.guests.values())
    return Trials(recoveries, stopped, world.pbs.answering and can_restore, _migrates(world), services)


def _migrates(world: World) -> bool:
    for guest in world.guests.values():
        home = world.nodes[guest.config_node]
        if any(world.points.ask("migration_error", "", guest, home, node) for node in world.nodes.values()):
            return False
    return True


def _lose_as_master(world: World, node: str) -> Loss:
    make_master(world, node)
    return worst_loss(world, node)


def _reboot(world: World, node: str) -> list[str]:
    stopped = []

    def note(kind: str, facts: dict) -> None:
        if kind == "guest_process_stop":
            stopped.append(f"vm:{facts['vmid']}")

    world.witness.write = note
    world.shutdown(node, reboot=True)
    wait(world, _REBOOT)
    return [sid for sid in stopped if sid in world.pmxcfs.store.resources]
