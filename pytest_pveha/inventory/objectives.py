"""The site's objectives as a journal and a record store them."""

import json
from collections.abc import Mapping
from hashlib import sha256

from pytest_pveha.inventory.load import InventoryFile


def tier_of_test_guest(tiers: Mapping[str, Mapping[str, float]], *, replicated: bool) -> str:
    """Return the tier with the shortest RTO, preferring those that have an RPO exactly if the guest is replicated.

    ``tiers`` are those of ``as_json``.
    """
    fitting = [name for name in tiers if bool(tiers[name]["rpo"]) == replicated]
    return min(fitting or tiers, key=lambda name: tiers[name]["rto"])


def as_json(inventory: InventoryFile) -> dict[str, object]:
    """Return the objectives for the journal, in seconds, with each guest's tier and the limits in other blocks."""
    model = inventory.model
    others = {f"services.{name}.rto": service.rto for name, service in model.services.items()}
    if model.replication:
        others["replication.max_age"] = model.replication.max_age
    if model.organisation:
        others["organisation.revalidate_every"] = model.organisation.revalidate_every
    if model.backup:
        others["backup.max_age"] = model.backup.max_age
        tiers = model.backup.restore.whole_tiers if model.backup.restore else {}
        others |= {f"backup.restore.whole_tiers.{tier}": limit for tier, limit in tiers.items()}
    guests = {guest.id: guest.tier for guest in model.ha_guests}
    if model.standby is not None:
        guests = {sid: guest.tier for sid, guest in model.standby.guests.items()}
    return {
        **model.objectives.model_dump(),
        # the scenarios again, with only the values that they override
        **model.objectives.model_dump(include={"scenarios"}, exclude_none=True),
        "guests": guests,
        "others": others,
        **_in_use(inventory),
        **({"drills": drills(inventory)} if model.standby else {}),
    }


def drills(inventory: InventoryFile) -> dict[str, str]:
    """Return a checksum for each guest of a standby. It changes whenever the guest's drill would change.

    It covers how the guest is restored and checked, and which guests may start before it. It is kept too short to
    confirm a guess at a password in the guest's command.
    """
    if inventory.sealed_drills is not None:
        return dict(inventory.sealed_drills)
    standby = inventory.model.standby
    backup = inventory.model.backup
    if standby is None or backup is None or (restore := backup.restore) is None:
        return {}
    checksums = {}
    ranks = standby.ranks(inventory.model.objectives)
    for sid, guest in standby.guests.items():
        source = guest.storage or backup.storage
        command = restore.of(sid).command
        waits_for = sorted(other for other in ranks if ranks[other] <= ranks[sid])
        settings = [guest.name, source, restore.storage, restore.node, command, standby.by_operator, waits_for]
        checksums[sid] = sha256(json.dumps(settings).encode()).hexdigest()[:4]
    return checksums


def _in_use(inventory: InventoryFile) -> dict[str, object]:
    """Return the guests that are neither retired nor switched off, if the inventory leaves that to the cluster."""
    if inventory.model.find_guests is None:
        return {}
    return {"in_use": {sid: guest.state for sid, guest in (inventory.found or {}).items() if guest.in_use}}
