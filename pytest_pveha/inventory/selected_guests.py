"""Apply an inventory's rules to the guests that were found, so that all other code sees only lists of ids."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from pytest_pveha.inventory.model import Inventory
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.inventory.values import is_guest_id, is_selector
from pytest_pveha.inventory.workload import FindGuests, Guest, GuestRule, Probe
from pytest_pveha.terms.consent_guests import NAME
from pytest_pveha.terms.found_guests import UNDER_HA, WITHOUT_HA, Found, FoundGuest
from pytest_pveha.terms.guest_id import GuestId

_UNSEEN = FoundGuest(UNDER_HA)
"""Stands for a listed guest about which the cluster wasn't asked, or doesn't tell."""
_PERMISSIONS: Final = ("targets", "bystanders", "stay_down", "clean_stops", "stops_for_memory", "restart_once")
"""The consent's lists that allow something for guests. ``never_touch`` protects whoever has its numbers and names."""


def single_guests(consent: Consent) -> list[str]:
    """Return the ids and names by which the consent allows something. A tag or a pool is meant for new guests too."""
    entries = [entry for key in _PERMISSIONS for entry in getattr(consent, key)]
    return [entry for entry in dict.fromkeys(entries) if is_single_guest(entry)]


def is_single_guest(entry: str) -> bool:
    return is_guest_id(entry) or entry.startswith(NAME)


def with_corrected_entries(written: Inventory, corrected: Mapping[str, Sequence[str]]) -> Inventory:
    """Return the inventory with these ids in place of those entries in the consent's permissions."""
    if written.consent is None or not corrected:
        return written
    lists = {}
    for key in _PERMISSIONS:
        lists[key] = tuple(sid for entry in getattr(written.consent, key) for sid in corrected.get(entry, [entry]))
    return written.model_copy(update={"consent": written.consent.model_copy(update=lists)})


def selectors(written: Inventory) -> list[str]:
    """Return each ``tag:``, ``pool:`` and ``name:`` by which the rules or the consent select guests."""
    named: list[str] = []
    for rule in written.find_guests.rules if written.find_guests else ():
        named += rule.selectors
    if consent := written.consent:
        named += [*consent.bystanders, *consent.stay_down, *consent.clean_stops, *consent.never_touch.guests]
        named += [*consent.stops_for_memory, *consent.restart_once]
    return list(dict.fromkeys(filter(is_selector, named)))


def selected(entries: Iterable[str], found: Found) -> tuple[str, ...]:
    """Return these entries with the ids of the guests in place of each selector."""
    ids: list[str] = []
    for entry in entries:
        if is_selector(entry):
            ids += [sid for sid, guest in found.items() if _selects(entry, guest)]
        else:
            ids.append(entry)
    return tuple(dict.fromkeys(ids))


def listed(written: Inventory, found: Found) -> list[Guest]:
    """Return the entries of ``guests`` that still apply.

    ``found_as`` is the name that a guest had when its entry was written. Such an entry lapses if the guest has another
    name now, or has left HA. A service's members stay.
    """
    members = _members(written)
    entries = []
    for entry in written.guests:
        is_conditional = entry.found_as and written.find_guests and entry.id not in members
        if not is_conditional or _is_as_found(entry, found.get(entry.id, _UNSEEN)):
            entries.append(entry)
    return entries


def _is_as_found(entry: Guest, guest: FoundGuest) -> bool:
    """A guest whose name the cluster doesn't tell counts as the same one."""
    has_left_ha = entry.ha and guest.state == WITHOUT_HA
    return guest.name in ("", entry.found_as) and not has_left_ha


def _members(written: Inventory) -> set[str]:
    return {sid for service in written.services.values() for sid in service.members}


def applied(written: Inventory, found: Found) -> Inventory:
    """Return the inventory as if it listed the guests that its rules select."""
    model = written
    if written.consent is not None and selectors(written):
        model = model.model_copy(update={"consent": _consent(written.consent, found)})
    if written.find_guests is not None:
        model = model.model_copy(update={"guests": tuple(_guests(written, written.find_guests, found))})
        if written.replication is not None:
            in_use = tuple(sid for sid in written.replication.guests if found.get(sid, _UNSEEN).in_use)
            model = model.model_copy(update={"replication": written.replication.model_copy(update={"guests": in_use})})
    return model


def _selects(selector: str, guest: FoundGuest) -> bool:
    kind, _, value = selector.partition(":")
    if kind == "tag":
        return value.lower() in guest.tags
    if kind == "pool":
        return guest.pool == value or guest.pool.startswith(f"{value}/")
    return guest.name == value


def _consent(consent: Consent, found: Found) -> Consent:
    """Return the consent with guests' ids in place of each ``tag:``, ``pool:`` and ``name:`` selector."""
    never = consent.never_touch.model_copy(update={"guests": selected(consent.never_touch.guests, found)})
    return consent.model_copy(
        update={
            "bystanders": selected(consent.bystanders, found),
            "stay_down": selected(consent.stay_down, found),
            "clean_stops": selected(consent.clean_stops, found),
            "stops_for_memory": selected(consent.stops_for_memory, found),
            "restart_once": selected(consent.restart_once, found),
            "never_touch": never,
        }
    )


def _guests(written: Inventory, block: FindGuests, found: Found) -> Iterator[Guest]:
    """Yield the listed guests that are in use, then the others that are under HA or should be.

    A service keeps all its members, because its promise depends on them.
    """
    members = _members(written)
    entries = listed(written, found)
    for entry in entries:
        guest = found.get(entry.id, _UNSEEN)
        if guest.in_use or entry.id in members:  # in use: neither off nor retired
            # what the entry says itself overrides the rules
            written_keys = {key: getattr(entry, key) for key in entry.model_fields_set}
            yield by_rules(entry.id, guest, block, ha=True).model_copy(update=written_keys)
    unlisted = found.keys() - {entry.id for entry in entries}
    for sid in sorted(unlisted, key=lambda sid: GuestId.of(sid).vmid):
        entry = by_rules(sid, found[sid], block, ha=found[sid].state == UNDER_HA)
        if found[sid].in_use and entry.ha:
            yield entry


def by_rules(sid: str, guest: FoundGuest, block: FindGuests, *, ha: bool) -> Guest:
    """Return the guest's entry. For each key, the first matching rule that has it decides; ``ha`` is the default."""
    rules = [rule for rule in block.rules if _matches(rule, guest)]
    return Guest.model_construct(
        id=sid,
        name=guest.name or None,
        tier=next((rule.tier for rule in rules if rule.tier), block.tier),
        ha=next((rule.ha for rule in rules if rule.ha is not None), ha),
        probes=(Probe(agent=True) if guest.agent else Probe(process=True),),
    )


def _matches(rule: GuestRule, guest: FoundGuest) -> bool:
    return rule.replicated in (None, guest.replicated) and all(_selects(one, guest) for one in rule.selectors)
