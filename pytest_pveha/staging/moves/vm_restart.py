"""Restart a VM on another node in place of its live migration, so that its boot is timed.

HA ignores the VM meanwhile, because its own relocation stops a VM by force that takes a minute to shut down
(pve-ha-manager 5.2, Resources/PVEVM.pm: migrate, shutdown).
"""

from collections.abc import Callable
from dataclasses import replace

from pytest_pveha.base.clock import heed_interrupt
from pytest_pveha.logbook.kinds import ChangeLine
from pytest_pveha.observe.offers import entries_of
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves, MoveTrouble
from pytest_pveha.staging.moves.held_settings import hold, ignored_by_ha, release
from pytest_pveha.staging.moves.mover import Goal, Mover
from pytest_pveha.staging.moves.planned_moves import PlannedMove


def restart(guarded_moves: GuardedMoves, move: PlannedMove, may_go: Callable[[], None]) -> MoveTrouble:
    """Shut the VM down, migrate and start it, and give it back to HA. After any trouble, the undo does the rest.

    If the runner is lost, the timer on its old node gives it back to HA, which starts it wherever it is.
    """
    changes = guarded_moves.changes
    site = changes.observer.site
    may_go()
    is_worthwhile = _shows_services(guarded_moves, move)  # that may take minutes, in which HA still protects the VM
    may_go()
    ignored = ignored_by_ha(site, move.sid, move.source)  # None if somebody has told HA otherwise since the decision
    if ignored is None or not is_worthwhile:
        guarded_moves.restarts.forget(move.sid)
        return guarded_moves.move_all([move], leaving=True, may_go=may_go)
    changes.open(ignored)
    heed_interrupt(site.clock)
    hold(site, ignored)
    trouble = guarded_moves.move_all([move.as_restart()], leaving=True, may_go=may_go)
    if trouble.has_occurred:
        return trouble
    # somebody else has shut the VM down meanwhile, so HA must not start it
    if move.sid in guarded_moves.taken_over and site.cluster.guests_on(move.target).get(move.sid) == "stopped":
        release(site, replace(ignored, before="stopped"))  # as HA would have noted that shutdown itself
        changes.close(ignored, state=ChangeLine.THEIRS)
        return trouble
    release(site, ignored)
    changes.close(ignored)
    guarded_moves.restarts.await_boots()
    mover = Mover(changes.observer, changes.dead_men, {move.sid: Goal()})
    mover.reach(f"HA manages {move.sid} again")
    return MoveTrouble(failed=mover.failed)


def _shows_services(guarded_moves: GuardedMoves, move: PlannedMove) -> bool:
    """Return whether we would see the VM's services come back. Otherwise its restart would prove nothing."""
    observer = guarded_moves.changes.observer
    if guarded_moves.restarts.unheard and not move.liveness.ways:
        return False
    offer = guarded_moves.restarts.read_ahead(move.sid, move.source)
    is_probed = any(guest.probes or guest.served_slowly for guest in entries_of(observer.site, move.sid))
    if offer.from_network and not (offer.has_network_ports or is_probed):
        observer.tell("", f"{move.sid} migrates live. We see no port of it, so a restart would prove nothing.")
        return False
    return True
