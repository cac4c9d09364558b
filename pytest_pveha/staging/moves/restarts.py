"""Compares each production guest that we stop and start again with what it offered before."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.base.clock import SECOND, Deadline
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.network.used_servers import Cards
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.boot_watch import BootWatch
from pytest_pveha.observe.concurrent_waits import Steps, side_by_side
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.failover.mobility import would_stay_down
from pytest_pveha.observe.network_ports import PortSearch
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offer_comparison import STEADY
from pytest_pveha.observe.offers import Offer, read_offer
from pytest_pveha.observe.state.addresses import as_cards, as_rows, floated_away
from pytest_pveha.staging.moves.open_offers import keep_open, new_line, running_again, settle
from pytest_pveha.terms.autostart import settings_among
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.move_harm import LOST_BY_CRASH, SERVICES_LOST, UNHEARD

PATIENCE: Final = 600.0
"""Seconds from a restarted guest's first response for which we wait for its system and its ports."""
OVERDUE: Final = 60.0
"""Seconds from the end of a boot, or from its last new service, after which we name those that are still missing."""
APART: Final = 3.0
"""Seconds between the two readings that show which ports last."""
AGAIN: Final = 2.0
"""Seconds between two looks into a guest that boots."""


@dataclass(slots=True)
class _Boot:
    watch: BootWatch
    cards: Cards
    """The addresses that the guest had before its stop."""
    given_up: Deadline
    next_look: Deadline
    is_overdue: bool = False


class Restarts:
    """The guests that we have stopped, until their boots have ended. Other guests may move meanwhile.

    Args:
        afterwards: we first look at them long after their start, so we compare their services but time no boot.
        may_search: whether a consent covers trying all ports of a guest that runs none of our programs.
        crashed: the guests that a test's fault has crashed. A lost service then fails that test.
    """

    def __init__(
        self, observer: Observer, *, afterwards: bool = False, may_search: bool = True, crashed: Collection[str] = ()
    ) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._afterwards = afterwards
        self._may_search = may_search
        self._crashed = crashed
        self._read_ahead: dict[str, Offer] = {}
        self._searched_cards: dict[str, Cards] = {}
        """What the agent of a guest that runs none of our programs has reported before the search."""
        self._stopped: set[str] = set()
        """The guests that we stop, until they run again."""
        self._boots: dict[str, _Boot] = {}
        self.concluded: set[str] = set()
        """The guests whose boot we have followed to its end, or given up on."""
        self.last_advance = 0
        """When the latest service came back, of all the boots that are over (mono ns)."""
        self.unheard: list[str] = []
        """The guests that showed no address after our restart. They may be down, so we restart no more such VMs."""

    def read_ahead(self, sid: str, node: str) -> Offer:
        """Return what the guest offers, and keep that for ``before_stop``. A search for its ports takes minutes."""
        self._read_ahead |= self._with_ports({sid: self._read_offer(sid, node)}, {sid: node})
        return self._read_ahead[sid]

    def before_stop(self, places: Mapping[str, str], *, may_keep_running: Collection[str] = ()) -> dict[str, str]:
        """Record what these guests offer on these nodes: their services, or else their ports.

        A guest that isn't compared since its last stop keeps that reading, because it may lack a service now.

        Args:
            may_keep_running: the guests that a fault may not stop at all. They are never refused, and we
                search none for its ports.

        Returns:
            the guests that must not stop, because a service would or may stay down, each with that sentence.
        """
        offers = {}
        for sid, node in places.items():
            known = self._read_ahead.get(sid)
            self.forget(sid)
            self._stopped.add(sid)
            if sid not in self._observer.open_offers:
                offers[sid] = known or self._read_offer(sid, node)
        certain = {sid: node for sid, node in places.items() if sid not in may_keep_running}
        for sid, offer in self._with_ports(offers, certain).items():
            if offer.has_network_ports:
                line = replace(new_line(self._observer, sid), offered=offer.to_json())
                keep_open(self._observer, replace(line, addresses=as_rows(self._searched_cards.get(sid, {}))))
        first_readings = {sid: offer for sid, offer in offers.items() if offer.is_from_inside}
        if first_readings:
            self._observer.pause(APART)
        refused = {}
        for sid, offer in offers.items():
            if offer.is_unread and sid in certain:
                refused[sid] = f"we don't stop {sid}, because we can't read whether its services would start again"
                self.forget(sid)
        for sid, offer in first_readings.items():
            lasting = offer.lasting(read_offer(self._observer, sid, places[sid]))
            if lasting.would_stay_down and sid not in may_keep_running:
                refused[sid] = f"we don't stop {sid}, because {would_stay_down(lasting.would_stay_down)}"
                self.forget(sid)
                continue
            offered = lasting.to_json()
            addresses = as_rows(self._read_cards(sid, places[sid]))
            keep_open(self._observer, replace(new_line(self._observer, sid), offered=offered, addresses=addresses))
        return refused

    def _read_offer(self, sid: str, node: str) -> Offer:
        """Return what the guest offers. A reading that fails is tried once more."""
        offer = read_offer(self._observer, sid, node)
        if offer.is_unread:
            self._observer.pause(APART)
            return read_offer(self._observer, sid, node)
        return offer

    def _with_ports(self, offers: Mapping[str, Offer], places: Mapping[str, str]) -> dict[str, Offer]:
        """Return the offers, after a search in each of the guests in ``places`` that runs none of our programs."""
        searches = {}
        for sid, offer in offers.items():
            if self._may_search and sid in places and offer.from_network and offer.declared:
                self._searched_cards[sid] = self._read_cards(sid, places[sid])
                searches[sid] = PortSearch(self._observer, sid, offer, self._searched_cards[sid])
        if searches:
            steps = [search.finish() for search in searches.values()]
            try:
                side_by_side(self._observer, [*steps, self._looking_during(searches.values())])
            finally:
                for search in searches.values():
                    search.end()
        return {**offers, **{sid: search.offer for sid, search in searches.items()}}

    def _looking_during(self, searches: Collection[PortSearch]) -> Steps[None]:
        """Go on timing the guests that boot."""

        def ask(observer: Observer) -> Answer:
            if not self._boots or all(search.is_over for search in searches):
                return yes("")
            self.look(observer.site.cluster.guests())
            return no("other guests still boot")

        with suppress(NotMet, CantTell):
            yield Condition("we know the guests' ports", ask, limit=PATIENCE)

    def responds(self, sid: str, node: str) -> None:
        """Follow the rest of the guest's boot, if we have stopped it."""
        if sid in self._stopped:
            self._stopped.remove(sid)
            self.follow(sid, node, PATIENCE)

    def follow_all(self) -> None:
        """Follow each guest that runs again and isn't compared yet, whoever has recorded its offer."""
        for sid, line in list(self._observer.open_offers.items()):
            with self._observer.tolerating(f"we can't compare the services of {sid} yet", SiteError):
                if line.offered is not None and (running := running_again(self._observer, line)):
                    node, uptime = running
                    self.follow(sid, node, max(PATIENCE - uptime, 2 * OVERDUE))

    @property
    def is_following(self) -> bool:
        return bool(self._boots)

    def follow(self, sid: str, node: str, patience: float) -> None:
        """Follow the guest's boot for at most ``patience`` seconds, if its offer is open."""
        line = self._observer.open_offers.get(sid)
        if line is not None and line.offered is not None:
            steady = 0 if self._afterwards else STEADY  # by then, systemd has counted the restarts of a crash loop
            cards = as_cards(line.addresses)
            watch = BootWatch(self._observer, sid, node, Offer.from_json(line.offered), cards=cards, steady=steady)
            self._boots[sid] = _Boot(watch, cards, self._clock.deadline(patience), self._clock.deadline(0))

    def forget(self, sid: str) -> None:
        """Stop following a guest that was harmed, or that somebody else has taken over. Its offer stays open."""
        self._stopped.discard(sid)
        self._read_ahead.pop(sid, None)
        if boot := self._boots.pop(sid, None):
            boot.watch.end()

    def forget_unseen(self) -> None:
        """Stop following the guests of which the last look has shown nothing."""
        for sid, boot in list(self._boots.items()):
            if boot.watch.answer.verdict == "cant_tell":
                self.forget(sid)

    def look(self, rows: Mapping[str, GuestRow]) -> None:
        """Ask each booting guest whose turn it is, and record the boots that are over."""
        for sid, boot in list(self._boots.items()):
            if sid not in rows:
                self.forget(sid)
            elif boot.next_look.expired():
                boot.watch.node, boot.next_look = rows[sid].node, self._clock.deadline(AGAIN)
                boot.watch.look()
                if boot.watch.answer.verdict == "cant_tell" and self._is_stopped(rows[sid]):
                    self.forget(sid)  # the later watch tells a crash from a colleague's stop
                elif boot.watch.is_over or boot.given_up.expired():
                    self._conclude(sid)
                elif not boot.is_overdue and self._clock.now().mono - boot.watch.at >= OVERDUE * SECOND:
                    self._name_missing(sid, boot)

    def await_boots(self) -> None:
        """Wait until each guest offers what it offered before, or until we give up on it."""

        def have_booted(observer: Observer) -> Answer:
            self.look(observer.site.cluster.guests())
            awaited = [f"{sid}: {boot.watch.answer.saw}" for sid, boot in self._boots.items()]
            return no("; ".join(awaited)) if awaited else yes("")

        if self._boots:
            with suppress(NotMet, CantTell):  # what was seen until then is recorded
                wait_until(Condition("the restarted guests have booted", have_booted), PATIENCE, self._observer)
        for sid in list(self._boots):
            self._conclude(sid)

    def _name_missing(self, sid: str, boot: _Boot) -> None:
        """Tell people which services a booted guest still lacks. Stop waiting if they may have moved elsewhere.

        No unit has failed, so only time tells a lost service from a slow one.
        """
        watch = boot.watch
        if not watch.has_ended or watch.services is None or not watch.services.missing:
            return
        boot.is_overdue = True
        lacking = f"{sid} has booted, and lacks {listed(watch.services.missing)}"
        has_lost_an_address = bool(settings_among(watch.services.missing))
        if not has_lost_an_address and (gone := floated_away(boot.cards, self._read_cards(sid, watch.node))):
            self._observer.tell("", f"{lacking}. That service may have moved with the address {listed(gone)}.")
            watch.lacks_floating_address = True
            self._conclude(sid)
        else:
            self._observer.tell("", f"{lacking} so far. We wait another {length(boot.given_up.remaining())} at most.")

    def _read_cards(self, sid: str, node: str) -> Cards:
        with self._observer.tolerating(f"we can't compare the addresses of {sid}", SiteError):
            return self._observer.site.cluster.cards(sid, node)
        return {}

    def _is_stopped(self, row: GuestRow) -> bool:
        with self._observer.tolerating(f"we go on waiting for the boot of {row.sid}", SiteError):
            return self._observer.site.cluster.guest_status(row.sid, row.node) == "stopped"
        return False

    def _conclude(self, sid: str) -> None:
        """Record the guest's boot, and name what it has lost. If it can't be asked, its offer stays open."""
        watch = self._boots.pop(sid).watch
        watch.end()
        self.last_advance = max(self.last_advance, watch.at)
        self.concluded.add(sid)
        times_a_crash = sid in self._crashed and not self._afterwards
        if line := watch.line(sid, of_copy=False):
            replace(line, afterwards=self._afterwards, after_crash=times_a_crash).write_to(self._observer.write)
        if watch.services and watch.services.missing:
            lost = LOST_BY_CRASH if sid in self._crashed else SERVICES_LOST
            settle(self._observer, sid, lost(sid, missing=watch.services.missing), watch.services)
        elif watch.is_unheard:
            self.unheard.append(sid)
            settle(self._observer, sid, UNHEARD(sid))
        elif watch.answer.verdict != "cant_tell" and not times_a_crash:  # its way home may restart it again
            settle(self._observer, sid)
