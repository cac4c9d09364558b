"""The consent that a plan needs, as a value. ``consent_block`` prints it."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from math import ceil
from typing import Final, Literal, NamedTuple

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.ceph_load import CephLoad
from pytest_pveha.faults.closed_network import ClosedNetwork
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.safety.objections.backups import NO_ROOM_FOR_A_COPY
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.one_off import with_own_approval
from pytest_pveha.inventory.responsibility import FAULT_KINDS, Consent
from pytest_pveha.inventory.selected_guests import selected
from pytest_pveha.inventory.values import is_selector
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.backup_jobs import ComingBackup
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.planning.nights import end_of_last_night, usual_nights
from pytest_pveha.run.stop_requests import WINDOW_END
from pytest_pveha.staging.trials.catalogue import kinds_of_trial
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import RETIRED
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.permissions import RESTART_TAG
from pytest_pveha.terms.production import TEST_GUESTS, Mode, empties_nodes, never_crashes
from pytest_pveha.terms.purposes import ACCEPTANCE, NIGHT, OF_ACCEPTANCES, UPDATE_AND_ACCEPTANCE
from pytest_pveha.terms.run_plan import EmptiedNode, RunPlan

STEP = timedelta(minutes=30)
YEAR = timedelta(days=366)
MAY_RESTART = f"tag:{RESTART_TAG}"
ALL: Final = ("all",)


@dataclass(frozen=True, slots=True)
class ConsentRequest:
    """What a consent is asked for, besides the plan."""

    purpose: str
    seconds: float
    """How long the plan takes."""
    now: datetime
    """With the time zone for the window."""
    longest_step: float = 0.0
    """The seconds of its longest test."""
    only: str | None = None
    """The node for which the run is, if it is for one."""
    hands_over: bool = False
    """Whether a run may have to make another node CRM master, so that one that suits gets a role."""
    standing: Window | None = None
    """The recurring window, if the consent is also for the runs of the coming year."""
    is_for_copy: bool = False
    """Whether it goes into a copy of the inventory, beside a standing consent."""
    own_tests: Collection[str] = ()
    """The names of the site's own tests that add a fault."""
    later_faults: Collection[str] = ()
    """The families of faults that only the run which finishes an update injects."""
    backups: Sequence[ComingBackup] = ()


@dataclass(frozen=True, slots=True)
class ProposedConsent:
    """The values of a new block ``consent``; None or empty if it omits the key. A person adds approver and ticket."""

    cluster: str
    node_digest: str
    purpose: str
    scope: str | None
    own_tests: tuple[str, ...]
    not_before: datetime
    not_after: datetime
    window: Window | None
    faults: tuple[str, ...]
    targets: tuple[str, ...]
    site_reset: bool
    combined: bool
    production: Mode
    clean_stops: tuple[str, ...]
    stops_for_memory: tuple[str, ...]
    restart_once: tuple[str, ...]
    max_downtime: int | None
    """Seconds."""
    bystanders: tuple[str, ...] | None
    """None if only a connection to the site could tell."""
    stay_down: tuple[str, ...]
    after_first_loss: Literal["ask", "continue"] | None
    present: Consent | None
    """The inventory's consent as it is written. The new one keeps its limits, such as ``never_touch``."""
    is_for_standby: bool
    new_stops: tuple[str, ...] = ()
    """The ids of the guests whose stop the present consent doesn't allow; none if this is the first consent."""
    is_for_nights: bool = False
    """Whether its window spreads one acceptance over several nights."""

    @property
    def opening(self) -> float:
        """The seconds for which its window is open at a time."""
        begin, end = self.window.opening(self.not_before) if self.window else (self.not_before, self.not_after)
        return (end - begin).total_seconds()


class _Stops(NamedTuple):
    """The guests that may stop, by the consent's keys."""

    clean_stops: tuple[str, ...] = ()
    stops_for_memory: tuple[str, ...] = ()
    restart_once: tuple[str, ...] = ()

    @classmethod
    def of(cls, consent: Consent | None) -> _Stops:
        return cls(consent.clean_stops, consent.stops_for_memory, consent.restart_once) if consent else cls()


def proposed_consent(
    inventory: InventoryFile, plan: RunPlan, scene: PlanScene, request: ConsentRequest
) -> ProposedConsent | None:
    """Return the consent for that plan; None if all its targets are under ``never_touch``."""
    model = inventory.model
    never = inventory.never_touch
    hit = _possible_targets(inventory, plan, request)
    if hit and hit <= never:
        return None
    tests = plan.destructive_tests
    # a standing consent has names in place of ids, because Proxmox VE gives a retired guest's number to the next one
    names = _unique_names(inventory, scene) if request.standing else {}
    stops = _stops(inventory, plan, request, names)
    bystanders = _bystanders(inventory, plan, scene, hit, request)
    begin, end = _window(None if request.is_for_copy else model.consent, request.seconds, request.now)
    for backup in request.backups:  # the run waits for each that begins in its window
        if begin <= request.now + timedelta(seconds=backup.begins_in) < end:
            end += STEP * ceil(timedelta(seconds=backup.lasts) / STEP)
    nights, end = _nights(inventory, request, begin) or (None, end)
    present = inventory.written.consent
    for_updates = _faults_kept_for_updates(inventory, request)
    return ProposedConsent(
        cluster=plan.cluster,
        node_digest=plan.node_digest,
        purpose=UPDATE_AND_ACCEPTANCE if for_updates else request.purpose,
        scope=plan.scope if request.purpose == NIGHT else None,
        own_tests=tuple(sorted(request.own_tests)) if request.purpose in OF_ACCEPTANCES else (),
        not_before=begin,
        not_after=begin + YEAR if request.standing else end,
        window=request.standing or nights,
        faults=_faults(inventory, plan, request, also=for_updates),
        targets=_targets(inventory, hit, request),
        site_reset=any(test.site_reset for test in tests),
        combined=any(test.combined for test in tests),
        production=inventory.production,
        clean_stops=stops.clean_stops,
        stops_for_memory=stops.stops_for_memory,
        restart_once=stops.restart_once,
        max_downtime=_max_downtime(inventory, plan, request),
        bystanders=bystanders and tuple(sorted(names.get(sid, sid) for sid in bystanders)),
        stay_down=_stay_down(inventory, scene, names),
        after_first_loss=_after_first_loss(inventory, request),
        present=with_own_approval(present) if present and request.is_for_copy else present,
        is_for_standby=model.standby is not None,
        new_stops=tuple(sorted(_lacking_stops(model.consent, _evacuations(plan)) - inventory.must_keep_running)),
        is_for_nights=nights is not None,
    )


def families_asked(plan: RunPlan, *, hands_over: bool) -> set[str]:
    """Return the families of faults that the consent must grant for the plan's tests.

    Of the faults that a test only may use, just a few are asked for. ``hands_over`` adds the stop of a CRM, by which a
    run makes another node master.
    """
    optional: list[type[Fault]] = [CephLoad, ClosedNetwork]
    if hands_over:
        optional.append(ServiceStopped)
    families: set[str] = set()
    for test in plan.destructive_tests:
        families.update(test.families)
        families.update(fault.family for fault in optional if fault.kind in test.may)
    return families


def _restores_without_room(plan: RunPlan) -> set[str]:
    """Return the guests whose copies don't fit now. The consent grants their restores, for when room has been made."""
    reasons = [Finding.from_json(test.finding) for test in plan.not_granted if test.finding]
    return {why.subject for why in reasons if why.code in NO_ROOM_FOR_A_COPY}


def lacks_stops(inventory: InventoryFile, plan: RunPlan) -> bool:
    """Return whether the present consent lacks a stop of the plan, or allows one that the owner has withdrawn."""
    consent = inventory.model.consent
    if consent is None:
        return False
    if any(map(inventory.asked_for.keep_running.intersection, _Stops.of(consent))):
        return True
    return bool(_lacking_stops(consent, plan.emptied))


def _lacking_stops(consent: Consent | None, evacuations: Iterable[EmptiedNode]) -> set[str]:
    """Return the guests that these evacuations stop in a way that the consent doesn't allow; none without a consent."""
    lacking: set[str] = set()
    if consent is not None:
        for needed, granted in zip(_needed_stops(evacuations), _Stops.of(consent), strict=True):
            lacking.update(set(needed).difference(granted))
    return lacking


def _evacuations(plan: RunPlan) -> list[EmptiedNode]:
    return [*plan.emptied, *plan.later_turns]


def _possible_targets(inventory: InventoryFile, plan: RunPlan, request: ConsentRequest) -> set[str]:
    """Return the nodes, guests and storages that runs with this consent may hit."""
    if request.only:
        return {request.only}
    model = inventory.model
    tests = plan.destructive_tests
    hit = {emptied.node for emptied in _evacuations(plan)} | _restores_without_room(plan)
    for test in tests:
        hit.update(test.target_names)
    has_unbound_roles = any(test.role and test.role not in hit for test in tests)
    if request.standing or has_unbound_roles:  # nodes get their roles anew
        hit.update(model.nodes)
    ha_guests = {guest.id for guest in model.ha_guests}
    if hit & ha_guests or GuestRestored.family in request.later_faults:  # the next run takes other guests
        hit |= ha_guests
    # the consent names a test guest's node in its place
    return (hit - inventory.own_ids) | {guest.node for guest in plan.test_guests}


def _covers_new_guests(inventory: InventoryFile, request: ConsentRequest) -> bool:
    return never_crashes(inventory.production) and bool(request.standing or inventory.model.find_guests)


def _targets(inventory: InventoryFile, hit: set[str], request: ConsentRequest) -> tuple[str, ...]:
    everything = {*inventory.model.nodes, *(guest.id for guest in inventory.model.ha_guests)}
    is_whole_site = not request.only and (request.standing is not None or hit >= everything)
    if is_whole_site and _covers_new_guests(inventory, request):
        return ALL
    return tuple(sorted(hit - inventory.never_touch))


def _faults_kept_for_updates(inventory: InventoryFile, request: ConsentRequest) -> tuple[str, ...]:
    """Return the faults of a standing consent for updates too, if the job's plan replaces it. The updates go on."""
    present = inventory.model.consent
    if present is None or present.purpose != UPDATE_AND_ACCEPTANCE or present.window is None:
        return ()
    return present.faults if request.purpose == ACCEPTANCE and request.standing else ()


def _faults(inventory: InventoryFile, plan: RunPlan, request: ConsentRequest, also: Iterable[str]) -> tuple[str, ...]:
    """Return the families of faults that the consent must grant for the plan's tests, test guests and trials."""
    families = families_asked(plan, hands_over=request.hands_over or request.standing is not None)
    if inventory.model.test_guests:
        families.add(TEST_GUESTS)
        if request.standing:  # later guests may need a trial that today's don't
            families.update(kind.consent for kind in kinds_of_trial())
    if _restores_without_room(plan):
        families.add(GuestRestored.family)
    families.update(trial.consent for trial in plan.trials)
    families.update(also, request.later_faults)
    if GuestRestored.family in families:
        families.update((inventory.network_of_copies, ClosedNetwork.family))
    return tuple(family for family in FAULT_KINDS if family in families)


def _bystanders(
    inventory: InventoryFile, plan: RunPlan, scene: PlanScene, hit: set[str], request: ConsentRequest
) -> tuple[str, ...] | None:
    """Return the guests that faults or moves may affect and that the consent must name; None without a connection."""
    if _covers_new_guests(inventory, request):
        return ALL
    if not plan.connected:
        return None
    affected = hit & {guest.id for guest in inventory.model.ha_guests}
    # guests move between tests, so any of them may be on a node that is hit
    if hit & inventory.model.nodes.keys():
        affected.update(guest.id for guest in scene.guests)
    for emptied in _evacuations(plan):
        affected.update(emptied.kept)
    return tuple(sorted(affected - inventory.implied - inventory.never_touch))


def inherited(inventory: InventoryFile, entries: Iterable[str], names: Mapping[str, str]) -> list[str]:
    """Return the present consent's entries for a new one: only for their own guests, and with these names for ids."""
    own_entries: list[str] = []
    for entry in entries:
        own_entries += inventory.consent_guests.corrected.get(entry, [entry])
    return [names.get(entry, entry) for entry in own_entries if entry not in inventory.never_touch]


def _stay_down(inventory: InventoryFile, scene: PlanScene, names: Mapping[str, str]) -> tuple[str, ...]:
    written = inventory.written.consent
    waiting = set(inherited(inventory, written.stay_down if written else (), names))
    if not never_crashes(inventory.production):
        waiting.update(names.get(sid, sid) for sid in scene.stay_down - inventory.never_touch)
    return tuple(sorted(waiting))


def _after_first_loss(inventory: InventoryFile, request: ConsentRequest) -> Literal["ask", "continue"] | None:
    """Return ``ask`` before production crashes a second time, unless the owner has chosen. None leaves the default."""
    written = inventory.written.consent
    is_chosen = written is not None and "after_first_loss" in written.model_fields_set
    if request.standing and not (written and written.is_standing):  # nobody watches a job
        return None
    if written is not None and is_chosen and written.after_first_loss == "ask":
        return "ask"
    if never_crashes(inventory.production) or inventory.simulated or request.standing:
        return None
    return "continue" if is_chosen else "ask"


def _needed_stops(evacuations: Iterable[EmptiedNode]) -> _Stops:
    """Sort the guests that these evacuations stop by the consent's key that must name them."""
    clean = list[str]()
    for_memory = list[str]()
    restarts = list[str]()
    for emptied in evacuations:
        clean += [sid for sid in emptied.stops if sid not in (*emptied.for_memory, *emptied.restarts)]
        for_memory += emptied.for_memory
        restarts += emptied.restarts
    return _Stops(tuple(clean), tuple(for_memory), tuple(restarts))


def _stops(inventory: InventoryFile, plan: RunPlan, request: ConsentRequest, names: Mapping[str, str]) -> _Stops:
    """Return the present consent's lists of guests that may stop, plus those that the plan's evacuations need.

    No list covers a guest that must keep running. ``names`` has what to write in place of an id.
    """
    is_standing = request.standing is not None and empties_nodes(inventory.production)
    written = _Stops.of(inventory.written.consent)
    granted = _Stops.of(inventory.model.consent)
    # add a tag by which the owner can allow the restart of later guests
    if is_standing and not any(entry.startswith("tag:") for entry in written.clean_stops):
        written = written._replace(clean_stops=(*written.clean_stops, MAY_RESTART))
    stops = _needed_stops(_evacuations(plan))
    if is_standing:  # a container that makes room today must restart on another node once there is room
        containers = [sid for sid in stops.stops_for_memory if GuestId.of(sid).kind == "ct"]
        stops = stops._replace(clean_stops=(*stops.clean_stops, *containers))
    # for each of the three keys: its entries as written, plus the needed guests that they don't cover
    lists = []
    for written_entries, granted_ids, needed in zip(written, granted, stops, strict=True):
        entries = inherited(inventory, written_entries, {})
        entries = [entry for entry in entries if not _may_cover_a_kept_guest(inventory, entry)]
        # the other guests of a withdrawn selector keep their permission
        uncovered = {*granted_ids, *needed}.difference(selected(entries, inventory.found or {}))
        entries += uncovered - inventory.must_keep_running
        lists.append(tuple(sorted({names.get(entry, entry) for entry in entries})))
    return _Stops(*lists)


def _may_cover_a_kept_guest(inventory: InventoryFile, entry: str) -> bool:
    """Return whether that id or selector may stand for a guest of ``--keep-running``."""
    kept = inventory.asked_for.keep_running
    if is_selector(entry) and inventory.found is None:  # we can't tell which guests it selects
        return bool(kept)
    return not kept.isdisjoint(selected([entry], inventory.found or {}))


def _unique_names(inventory: InventoryFile, scene: PlanScene) -> dict[str, str]:
    """Return a selector for each guest whose name no other one has."""
    names = {sid: f"name:{guest.name}" for sid, guest in (inventory.found or {}).items() if guest.state != RETIRED}
    names |= {guest.id: f"name:{guest.name}" for guest in scene.guests}
    uses = Counter(names.values())
    return {sid: name for sid, name in names.items() if uses[name] == 1 and is_selector(name)}


def _max_downtime(inventory: InventoryFile, plan: RunPlan, request: ConsentRequest) -> int | None:
    """Return the present limit if it suffices; otherwise twice the price in steps of 10 min, because boots vary."""
    consent = inventory.model.consent
    present = consent.max_downtime if consent else None
    if present is None and not request.standing:
        return None
    downtimes = list(plan.price.downtimes.values()) if plan.price else []
    for later in plan.later_turns:
        downtimes += (later.downtime or {}).values()
    needed = max([1, *downtimes])
    if present is not None and present >= needed:
        return ceil(present)
    return 600 * ceil(2 * needed / 600)


def _nights(inventory: InventoryFile, request: ConsentRequest, begin: datetime) -> tuple[Window, datetime] | None:
    """Return the nightly window and the consent's expiry, if this is an acceptance that needs several nights.

    The owner's own hours stay, and so does a single window that is still to come.
    """
    given = inventory.model.consent
    own_hours = given.window if given and not given.is_standing else None
    if request.purpose != ACCEPTANCE or request.standing or (begin > request.now and own_hours is None):
        return None
    nights = own_hours or usual_nights()
    end = end_of_last_night(nights, begin, request.seconds, request.longest_step)
    return None if end is None else (nights, end)


def _window(given: Consent | None, seconds: float, now: datetime) -> tuple[datetime, datetime]:
    """Return the consent's begin and end. A window that is still to come is kept, and extended if it is too short.

    Any other is replaced by one that begins now, and suffices for a run that starts by the next full hour.
    """
    needed = STEP * ceil(timedelta(seconds=longest(seconds) + WINDOW_END) / STEP)
    if given is not None and now < given.not_before:
        return given.not_before, max(given.not_after, given.not_before + needed)
    begin = now.replace(second=0, microsecond=0)
    return begin, begin.replace(minute=0) + timedelta(hours=1) + needed
