"""The ``consent`` block that a plan needs, ready to be pasted into the inventory."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from datetime import datetime, timedelta
from math import ceil

from pytest_pveha.faults.ceph_load import CephLoad
from pytest_pveha.faults.closed_network import ClosedNetwork
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.people import FAULT_KINDS
from pytest_pveha.inventory.values import is_selector
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.plan import Document, PlanScene
from pytest_pveha.run.stop_requests import WINDOW_END
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.production import MODES, TEST_GUESTS, empties_nodes, never_crashes
from pytest_pveha.terms.purposes import ACCEPTANCE, NIGHT, PURPOSES

STEP = timedelta(minutes=30)
YEAR = timedelta(days=366)
MAY_RESTART = "tag:pveha-restart"
_NO_APPROVER = "  granted_by:   # who allows it"
_NO_TICKET = "  ticket:   # the change ticket"
_NOT_TEXTS = frozenset({"true", "false", "yes", "no", "on", "off", "null"})
"""Words that YAML reads as other values."""


def consent_block(
    inventory: InventoryFile,
    document: Document,
    scene: PlanScene,
    seconds: float,
    now: datetime,
    *,
    purpose: str,
    only: str | None,
    hands_over: bool,
    standing: Window | None = None,
    own_tests: Collection[str] = (),
) -> Iterator[str]:
    """Yield the block's lines. What a person must decide is left empty, so that the inventory is refused until then.

    Nobody has approved the new block yet, so it never takes the approver and the ticket from the present one.

    Args:
        document: the plan.
        scene: the site for which it was made.
        seconds: how long the plan takes.
        now: with the time zone for the window.
        purpose: what the plan is for.
        only: the node for which the run is, if it is for one.
        hands_over: whether a run may have to make another node CRM master, so that one that suits gets a role.
        standing: the recurring window, if the consent is also for the runs of the coming year.
        own_tests: the names of the site's own tests that add a fault.
    """
    given, model = inventory.written.consent, inventory.model
    tests = [test for test in document["tests"] if test["destructive"]]
    never = inventory.never_touch
    evacuations = [*document.get("emptied", ()), *document.get("later_turns", ())]
    spares = never_crashes(inventory.production)
    hit = {target["name"] for test in tests for target in test["targets"]}
    hit |= {emptied["node"] for emptied in evacuations}
    if standing or any(test["role"] and test["role"] not in hit for test in tests):  # nodes get their roles anew
        hit |= model.nodes.keys()
    in_turn = {guest.id for guest in model.ha_guests}
    if hit & in_turn:  # the next run takes other guests
        hit |= in_turn
    hit = {only} if only else (hit - inventory.own_ids) | {guest["node"] for guest in document.get("test_guests", ())}
    known = inventory.implied
    beside = {guest.id for guest in scene.guests if guest.id not in known} if hit & model.nodes.keys() else set[str]()
    beside |= {sid for emptied in evacuations for sid in emptied.get("kept", ())} - known
    beside |= (hit & in_turn) - known
    covers_new_guests = spares and bool(standing or model.find_guests)
    begin, end = _window(inventory, seconds, now)
    if standing:
        end = begin + YEAR
    if hit and hit <= never:
        yield "# No consent can allow this plan, because it has no target outside of consent.never_touch."
        return
    yield "consent:"
    yield "  destructive: true"
    yield f"  cluster: {_text(document['cluster'])}"
    yield f"  node_digest: {document['node_digest']}"
    yield _NO_APPROVER
    yield _NO_TICKET
    meaning = PURPOSES[purpose] if model.standby is None else "the drill of all tiers"
    yield f"  purpose: {purpose}  # {meaning}"
    if purpose == NIGHT:
        yield f"  scope: {document['scope']}"
    if purpose == ACCEPTANCE and own_tests:
        yield f"  own_tests: {_list(sorted(own_tests))}"
    yield f"  not_before: {begin.isoformat(timespec='seconds')}"
    yield f"  not_after: {end.isoformat(timespec='seconds')}"
    if standing:
        yield from _recurring(standing, seconds, begin, purpose)
    families = families_asked(document, hands_over=hands_over or standing is not None)
    families |= {TEST_GUESTS} if model.test_guests else set()
    families |= {trial["consent"] for trial in document.get("trials", ())}
    yield f"  faults: {_list(family for family in FAULT_KINDS if family in families)}"
    if covers_new_guests and not only and (standing or hit >= {*model.nodes, *in_turn}):
        yield "  targets: all"
    else:
        yield f"  targets: {_list(sorted(hit - never))}"
    yield f"  site_reset: {_flag(any(test['site_reset'] for test in tests))}"
    yield f"  combined: {_flag(any(test['combined'] for test in tests))}"
    if model.test_guests:
        yield f"  production: {inventory.production}  # {MODES[inventory.production]}"
    if stops := _clean_stops(inventory, evacuations, scene, standing=standing is not None):
        yield f"  clean_stops: {_list(sorted(stops))}  # they are restarted or shut down"
    if standing or (given and given.max_downtime):
        yield f"  max_downtime: {_max_downtime(inventory, document)}  # of one guest in one run"
    if covers_new_guests:
        yield "  bystanders: all  # any guest may be migrated live, also a new one"
    elif not document["connected"]:
        yield "  # bystanders: not known without a connection to the site"
    elif beside - never:
        yield f"  bystanders: {_list(sorted(beside - never))}"
    crashing = frozenset[str]() if spares else scene.stay_down
    if waiting := crashing.union(given.stay_down if given else ()) - never:
        yield f"  stay_down: {_list(sorted(waiting))}  # HA's rules leave them no other node"
    if not (given and given.after_first_loss):
        if standing:
            yield "  after_first_loss: continue  # nobody is there to be asked"
        elif goes_on_unasked(inventory, purpose):
            yield "  after_first_loss: continue  # or ask, if somebody watches the run"
    if given is None:
        return
    if given.never_touch.guests or given.never_touch.nodes:
        yield "  never_touch:"
        yield f"    guests: {_list(given.never_touch.guests)}"
        yield f"    nodes: {_list(given.never_touch.nodes)}"
    if "storage_cut" in given.model_fields_set:
        yield f"  storage_cut: {given.storage_cut:g} s"
    if given.without_dead_men:
        yield "  without_dead_men: true  # a node stays off if the test machine fails during a power cut"
    if given.after_first_loss is not None:
        yield f"  after_first_loss: {given.after_first_loss}"
    if given.approval is not None:
        yield "  approval:"
        yield f"    file: {_text(str(given.approval.file))}"
        yield f"    allowed_signers: {_text(str(given.approval.allowed_signers))}"


def approved(block: str, approver: str, ticket: str) -> str:
    """Return the block with the two values that a person must fill in."""
    filled = {_NO_APPROVER: f"  granted_by: {_text(approver)}", _NO_TICKET: f"  ticket: {_text(ticket)}"}
    return "\n".join(filled.get(line, line) for line in block.splitlines())


def goes_on_unasked(inventory: InventoryFile, purpose: str) -> bool:
    """Return whether the block for a single run lets it go on after the first loss of a node."""
    return purpose == ACCEPTANCE and never_crashes(inventory.production)


def families_asked(document: Document, *, hands_over: bool) -> set[str]:
    """Return the kinds of fault that the block asks for the plan's tests."""
    tests = [test for test in document["tests"] if test["destructive"]]
    families = {family for test in tests for family in test["families"]}
    optional: list[type[Fault]] = [CephLoad, ClosedNetwork]
    if hands_over:
        optional.append(ServiceStopped)
    return families | {fault.family for fault in optional for test in tests if fault.kind in test.get("may", ())}


def lacks_stops(inventory: InventoryFile, document: Document) -> bool:
    """Return whether the plan stops guests that the present consent doesn't let it stop."""
    consent = inventory.model.consent
    stopping = {sid for emptied in document.get("emptied", ()) for sid in emptied["stops"]}
    return consent is not None and not stopping.issubset(consent.clean_stops)


def _clean_stops(
    inventory: InventoryFile, evacuations: Iterable[Document], scene: PlanScene, *, standing: bool
) -> set[str]:
    """Return the present entries of ``clean_stops``, and those that these evacuations need besides.

    A standing consent has names in place of ids, because Proxmox VE gives a retired guest's number to the next one.
    """
    written, granted = inventory.written.consent, inventory.model.consent
    entries = set(written.clean_stops if written else ()) - inventory.never_touch
    needed = {sid for emptied in evacuations for sid in emptied["stops"]}
    needed -= inventory.never_touch.union(granted.clean_stops if granted else ())
    if not standing or not empties_nodes(inventory.production):
        return entries | needed
    names = {guest.id: f"name:{guest.name}" for guest in scene.guests}
    uses = Counter(names.values())
    unique = {sid: name for sid, name in names.items() if uses[name] == 1 and is_selector(name)}
    if not any(entry.startswith("tag:") for entry in entries):
        entries.add(MAY_RESTART)
    return entries | {unique.get(sid, sid) for sid in needed}


def _max_downtime(inventory: InventoryFile, document: Document) -> str:
    """Return the present limit if it suffices; otherwise twice the price in steps of 10 min, because boots vary."""
    downtimes = [row["downtime"] for row in document.get("price", {}).get("guests", ())]
    downtimes += [seconds for later in document.get("later_turns", ()) for seconds in later["downtime"].values()]
    needed, consent = max([1, *downtimes]), inventory.model.consent
    if consent is not None and consent.max_downtime and consent.max_downtime >= needed:
        return f"{ceil(consent.max_downtime)} s"
    return f"{10 * ceil(2 * needed / 600)} min"


def _recurring(window: Window, seconds: float, now: datetime, purpose: str) -> Iterator[str]:
    weeks = f"weeks: {list(window.weeks)}, " if window.weeks else ""
    hours = f"opens: {_text(window.opens)}, closes: {_text(window.closes)}"
    yield f"  window: {{days: {_list(window.days)}, {weeks}{hours}, zone: {_text(window.zone)}}}"
    begin, end = window.opening(now)
    if (needed := longest(seconds) + WINDOW_END) > (end - begin).total_seconds():
        option = "--if-due" if purpose == ACCEPTANCE else "--pveha-within"
        yield f"  # These tests may need {length(needed)}. Choose a longer window, or spread them with {option}."


def _window(inventory: InventoryFile, seconds: float, now: datetime) -> tuple[datetime, datetime]:
    """Return the consent's window if it is still to come and long enough; otherwise one that begins now.

    That one is long enough for a run that starts by the next full hour.
    """
    given = inventory.model.consent
    needed = STEP * ceil(timedelta(seconds=longest(seconds) + WINDOW_END) / STEP)
    if given is not None and now < given.not_before:
        return given.not_before, max(given.not_after, given.not_before + needed)
    begin = now.replace(second=0, microsecond=0)
    return begin, begin.replace(minute=0) + timedelta(hours=1) + needed


def _text(value: str) -> str:
    """Return the text as YAML, in quotes unless it is a plain word."""
    is_word = re.fullmatch(r"[A-Za-z][A-Za-z0-9._/-]*( [A-Za-z0-9._/-]+)*", value)
    if is_word and value.lower() not in _NOT_TEXTS:
        return value
    return json.dumps(value, ensure_ascii=not value.isprintable())


def _list(values: Iterable[str]) -> str:
    return f"[{', '.join(map(_text, values))}]"


def _flag(value: bool) -> str:
    return str(value).lower()
