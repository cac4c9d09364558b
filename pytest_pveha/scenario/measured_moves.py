"""Measure the migrations that empty a node, and those back. They show that each guest works on another node."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.judge import downtime, violations
from pytest_pveha.logbook.kinds import AuditLine
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.scenario.objectives import Default, Objectives
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import in_words
from pytest_pveha.terms.move_harm import AUDIT, NODE_LOST
from pytest_pveha.terms.price import LIVE


class MeasuredMoves:
    """Watches all guests while those of one node leave or return."""

    name = AUDIT
    """Of the audit that says that they have arrived."""

    def __init__(
        self,
        observer: Observer,
        run: str,
        evacuation: Evacuation,
        before: Snapshot,
        objectives: Objectives,
        addresses: Addresses | None,
    ) -> None:
        """Prepare to watch the evacuation. Only the leaving guests that the inventory gives a probe are measured."""
        self._observer = observer
        self._evacuation = evacuation
        self._objectives = objectives
        self._before = before
        self._watch = Watch(observer, run, before, objectives, addresses)
        listed = [*observer.site.guests, *observer.site.without_ha]
        leaving = [guest for guest in listed if guest.sid in evacuation.guests]
        self._probed = [guest for guest in leaving if guest.probes or guest.asked_slowly]

    @contextmanager
    def watched(self) -> Iterator[None]:
        """Watch the site while the block moves the guests. Afterwards, claim the downtime of those that responded.

        The block must last long enough for the nodes' processes to be read again after its last move.
        The limits are only defaults, so a long downtime warns, and doesn't fail.
        """
        watch = self._watch
        observer = self._observer
        moved = self._evacuation.moves
        # forgets all earlier readings, so that the journal gets each value anew
        observer.afresh("")
        try:
            watch.add(Guests(self._probed), observer.site.nodes)
            watch.for_moves(self._evacuation.guests)
            with watch.fast():
                observer.look()
                watch.take_baseline(compares=False)
                # a moving guest that doesn't respond even before its move has no downtime to measure
                silent = [
                    guest for guest in self._probed if guest.sid in moved and observer.guest_answers.silent(guest)
                ]
                self._probed = [guest for guest in self._probed if guest not in silent]
                yield
                observer.look()
            self._write_claims()
        finally:
            with observer.site.clock.shielded(), ExitStack() as ending:
                # these run from the last to the first, even if one fails
                ending.callback(watch.ledger.clear)
                ending.callback(watch.stop)
                ending.callback(watch.note_tasks, ())
                ending.callback(watch.ledger.stop)
                ending.callback(note_lost_nodes, observer, self._before.boot_ids)

    def _write_claims(self) -> None:
        """Claim that no node was lost, and that each moved guest was down no longer than its kind of move allows."""
        observer = self._observer
        evacuation = self._evacuation
        AuditLine(self.name, "yes", counted(len(evacuation.guests), "guest"), ()).write_to(observer.write)
        claims = Claims(observer)
        # this object stands for the audit of that name, which a lost node fails
        claims.claim(violations([self]), none=True)
        for guest in self._probed:
            if guest.sid in evacuation.moves and guest.sid not in observer.left_to_others:
                # a guest in ``stops`` restarts on its target, and any other migrates live
                limit = self._objectives.rto.of(guest) if guest.sid in evacuation.stops else LIVE
                claims.claim(downtime([guest]), at_most=Default(limit))


def note_lost_nodes(observer: Observer, boot_ids: Mapping[str, str]) -> None:
    """Record each of these nodes that has left the cluster or booted again, because its guests went down with it."""
    present_boot_ids = observer.site.nodes.named(boot_ids).answering(observer.boot_id)
    rebooted = {name for name, boot_id in present_boot_ids.items() if boot_id != boot_ids[name]}
    gone = {
        name for name in boot_ids.keys() - present_boot_ids.keys() if observer.last(f"membership/{name}") == "offline"
    }
    if lost := [NODE_LOST(name) for name in sorted(rebooted | gone)]:
        AuditLine(AUDIT, "no", in_words(lost), lost).write_to(observer.write)
