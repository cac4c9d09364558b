"""What held before the first fault of a run, and must hold again after each destructive test."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.audits import Scene
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer, note_unobserved
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.observe.state import same_guest
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.readiness.after_each_test import EVERY, RepeatedChecks
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.scenario.returned_nodes import SameNodes
from pytest_pveha.terms.counts import guests_are
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.guest_os import identities
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.placement import Placement

STARTS = 120.0
"""Seconds that guests get together until their applications and clocks are right."""

BOOTS = 600.0
"""The same if one of them has no probe, so that nobody has waited for its boot yet."""


class Baseline:
    """The readiness checks that passed, the sizes of the nodes, and the marks of the guests."""

    def __init__(
        self, observer: Observer, running: Iterable[str], levels: Levels, gate: Iterable[CheckResult] = ()
    ) -> None:
        """Read the baseline from the site. Running VMs outside the inventory are included, by their agents alone."""
        self._observer = observer
        self.checks = RepeatedChecks(observer, levels, gate)
        self.nodes = SameNodes(observer)
        inventory_guests = observer.site.guests
        others = [sid for sid in running if GuestId.of(sid).is_vm and sid not in inventory_guests.sids]
        self._guests = Guests([*inventory_guests, *(Guest(sid, "", None, ()) for sid in others)])
        self._since = observer.site.clock.now().utc / SECOND
        # marks are what identifies a guest from outside, such as its host name and its pages
        self._marks = same_guest.read_marks(observer, self._guests)
        comparable = [sid for sid, marks in self._marks.items() if marks.pages or marks.name is not None]
        self._identities = identities(guest_systems(observer.site, comparable))
        """A guest's id → what tells it from a new guest that gets its VMID."""

    def moved(self, before: Snapshot) -> dict[str, str]:
        """Return the guests that HA was last seen to run on another node than ``before``, with that node."""
        places = {}
        for sid in self._guests.sids:
            state, node = Placement.of(self._observer.last(f"service/{sid}"))
            if state == "started" and before.services.get(sid) != str(Placement("started", node)):
                places[sid] = node
        return places

    def elsewhere(self, places: Mapping[str, str]) -> list[Finding]:
        """Return how the guests differ on these nodes. At home they may be the same again.

        Guests that don't respond are left to the rules for every test.
        """
        return self._compare(places, matters=_was_seen)

    def guests(self, scene: Scene, earlier: Iterable[Finding] = ()) -> Answer:
        """Say whether the running guests still have their identity and work. A guest that never restarted only warns.

        Records what can't be observed of a restarted guest, which the report lists as not proven. A guest that changed
        without a restart gets new marks, so that later tests don't report it again.

        Args:
            earlier: what was found wrong with guests during the test.
        """
        try:
            running, restarted = scene.running(), scene.restarted()
        except SiteError as error:
            unknown = same_guest.AGENT_OR_PAGE_SILENT.unknown("we can't tell which guests restarted", "", str(error))
            return unless([*earlier, unknown], yes(""))
        for guest in self._guests:
            if guest.sid in restarted and (missing := same_guest.unobserved(guest, self._marks[guest.sid])):
                note_unobserved(self._observer, f"identity of {guest.sid} after its restart", missing)

        # agents that the inventory doesn't name are only asked after a restart: there may be a thousand
        watched = {guest.sid for guest in self._guests if guest.pages or guest.agent or guest.canary}
        running = {sid: node for sid, node in running.items() if sid in watched or sid in restarted}
        differences = self._compare(running, matters=lambda finding: True)
        changes_without_restart = [finding for finding in differences if finding.subject not in restarted]
        if changed := {finding.subject for finding in changes_without_restart if _was_seen(finding)}:
            to_read_again = [guest for guest in self._guests if guest.sid in changed]
            self._marks |= same_guest.read_marks(self._observer, to_read_again)
        findings = [*earlier, *(finding for finding in differences if finding.subject in restarted)]
        for finding in changes_without_restart:
            findings.append(finding.at("warning").noting("it kept running, so its owners may have done that"))
        return unless(findings, yes(f"{guests_are(len(running))} the same"))

    def _compare(self, places: Mapping[str, str], matters: Callable[[Finding], bool]) -> list[Finding]:
        """Return how these guests (id → node) differ from their marks, after giving them time to boot.

        Only findings for which ``matters`` is true count.
        """
        guests = {guest.sid: guest for guest in self._guests if guest.sid in places}
        differing: dict[str, list[Finding]] = {sid: [] for sid in guests}

        def compare(observer: Observer) -> Answer:
            for sid in list(differing):
                findings = same_guest.compare(observer, guests[sid], places[sid], self._marks[sid])
                differing[sid] = list(filter(matters, findings))
                if not differing[sid] or self._forget_if_replaced(sid):
                    del differing[sid]
            return unless([finding for findings in differing.values() for finding in findings], yes("they are"))

        if compare(self._observer).verdict != "yes":
            # these guests haven't answered at all; without a probe, nobody has waited for their boot yet
            silent = [guests[sid] for sid, findings in differing.items() if not any(map(_was_seen, findings))]
            within = STARTS if all(guest.probes for guest in silent) else BOOTS
            with suppress(NotMet, CantTell):
                wait_until(Condition("guests are the same as before", compare), within, self._observer, every=EVERY)
        return [finding for findings in differing.values() for finding in findings]

    def _forget_if_replaced(self, sid: str) -> bool:
        """Return whether somebody has given the VMID to a new guest. That one is compared with nothing."""
        site = self._observer.site
        if not site.cluster.proxmox:
            return False
        try:
            if not same_guest.was_replaced(site, sid, self._since, site.nodes.names, self._identities.get(sid, "")):
                return False
        except SiteError:  # the comparison is repeated while the guest differs
            return False
        self._guests = Guests([guest for guest in self._guests if guest.sid != sid])
        self._observer.tell("", f"somebody has replaced {sid} with a new guest, so we don't compare it any more")
        return True


def _was_seen(finding: Finding) -> bool:
    return finding.level != "unknown"
