"""The rules of an inventory and its consent, applied to the guests that the cluster has now."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.acceptance.concessions import _changes
from pytest_pveha.base.errors import AuthRefused, InventoryError
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.inventory.consent import price_refusal
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.found_guests import find_guests, unmatched
from pytest_pveha.run.plan import PlacedGuest, PlanScene, permitted, plan
from pytest_pveha.run.planning.consent_block import as_yaml
from pytest_pveha.run.planning.proposed_consent import ConsentRequest, lacks_stops, proposed_consent
from pytest_pveha.terms.found_guests import (
    OFF,
    UNDER_HA,
    WITHOUT_HA,
    FoundGuest,
    found_from_json,
    found_to_json,
    guest_changes,
    left_ha,
)
from pytest_pveha.terms.run_plan import EmptiedNode
from pytest_pveha.terms.words import named
from tests.support.plan_kit import downtime
from tests.support.provision_kit import Played

GUESTS = [
    {"vmid": 101, "name": "db", "tags": "linux;ERP"},
    {"vmid": 102, "name": "appliance", "agent": False},
    {"vmid": 103, "name": "wiki", "kind": "ct", "pool": "lab/docs"},
    {"vmid": 104, "name": "forgotten", "tags": "erp", "ha": False},
    {"vmid": 105, "name": "old", "tags": "erp", "state": "stopped"},
    {"vmid": 9100, "name": "left-over", "tags": "pveha-test"},
]
CONSENT = {
    "destructive": True,
    "cluster": "lab",
    "granted_by": "Operations",
    "ticket": "CHG-1",
    "purpose": "night",
    "not_before": "2026-01-01T00:00:00Z",
    "not_after": "2027-01-01T00:00:00Z",
    "faults": ["power"],
    "targets": ["pve1", "vm:999"],
}


def inventory(*rules: dict[str, Any], **blocks: Any) -> InventoryFile:
    data = {
        "site": {"name": "lab"},
        "cluster": {"name": "lab"},
        "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
        "find_guests": {"tier": "silver", "rules": rules},
        "test_guests": {"ids": [9100, 9139]},
        "production": "spare",
        "objectives": {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "9 min"}}},
        "simulator": {},
    } | blocks
    text = json.dumps({key: block for key, block in data.items() if block is not None}, default=datetime.isoformat)
    return load(Path("lab.yml"), text.encode())


def on_site(written: InventoryFile, **spec: Any) -> InventoryFile:
    played = Played(guests=[{"node": "pve1", **guest} for guest in GUESTS], **spec)
    return written.with_found(find_guests(written.written, played.site))


def tiers(site: InventoryFile) -> dict[str, str]:
    return {guest.id: guest.tier for guest in site.model.ha_guests}


def test_the_guests_that_ha_keeps_running_are_tested_with_a_probe_that_works() -> None:
    probes = {guest.id: guest.probes[0].kind for guest in on_site(inventory()).model.guests}
    assert probes == {"vm:101": "agent", "vm:102": "process", "ct:103": "agent"}


def test_rules_give_tiers_demand_ha_and_leave_guests_out() -> None:
    rules = {"tag": "Erp", "tier": "gold", "ha": True}, {"pool": "lab", "ha": False}, {"tag": "linux", "tier": "silver"}
    assert tiers(on_site(inventory(*rules))) == {"vm:101": "gold", "vm:102": "silver", "vm:104": "gold"}


def test_an_entry_overrides_only_what_it_says_and_may_be_retired_or_off() -> None:
    listed = [{"id": "vm:101", "canary": True}, {"id": "vm:104", "tier": "silver"}, {"id": "vm:105"}, {"id": "vm:200"}]
    site = on_site(inventory({"tag": "erp", "tier": "gold"}, guests=listed))
    assert tiers(site) == {"vm:101": "gold", "vm:102": "silver", "ct:103": "silver", "vm:104": "silver"}
    assert site.model.guests[0].canary
    assert guest_changes(None, site.found) == ["vm:200 was retired, and the inventory still lists it"]


@pytest.mark.parametrize(
    ("sid", "found_as", "probe", "applies"),
    [
        pytest.param("ct:103", "wiki", "tcp", True, id="unchanged"),
        pytest.param("ct:103", "shop", "agent", False, id="number-reused"),
        pytest.param("vm:104", "forgotten", None, False, id="left-ha"),
        pytest.param("ct:200", "shop", None, True, id="retired"),
    ],
)
def test_an_entry_from_init_is_only_for_the_guest_that_it_found(sid, found_as, probe, applies) -> None:
    entry = {"id": sid, "found_as": found_as, "probes": [{"tcp": {"port": 80}}]}
    site = on_site(inventory(guests=[entry], production="all"))
    assert {guest.id: guest.probes[0].kind for guest in site.model.guests}.get(sid) == probe
    assert (sid in site.implied, len(list(unmatched(site)))) == (applies, 0 if applies else 1)


def test_what_the_token_cannot_see_is_not_taken_for_absent() -> None:
    blind = on_site(inventory(guests=[{"id": "vm:104"}]), token_lacks=["VM.Audit"])
    assert {"vm:101", "vm:104"} <= tiers(blind).keys()
    with pytest.raises(AuthRefused, match=r"Pool\.Audit on /pool/lab"):
        on_site(inventory(consent=CONSENT | {"never_touch": {"guests": ["pool:lab"]}}), token_lacks=["Pool.Audit"])


def test_without_rules_the_list_is_all_and_needs_its_tiers() -> None:
    old = inventory(find_guests=None, guests=[{"id": "vm:200", "tier": "gold"}], consent=CONSENT)
    assert (old.lacks_guests, tiers(on_site(old)), old.permitted) == (False, {"vm:200": "gold"}, {"vm:200"})
    with pytest.raises(InventoryError, match="tier: is missing"):
        inventory(find_guests=None, guests=[{"id": "vm:200"}])


def test_a_found_guest_is_stopped_only_if_the_consent_names_it() -> None:
    names = {"clean_stops": ["name:wiki", "tag:typo"], "bystanders": ["tag:linux"]}
    site = on_site(inventory(consent=CONSENT | names | {"never_touch": {"guests": ["name:old"]}}))
    assert (site.model.consent.clean_stops, site.never_touch) == (("ct:103",), {"vm:105"})
    assert [sid for sid in site.found if permitted(site, sid)] == ["ct:103", "vm:101", "vm:102"]
    assert replace(site, chosen="once").permitted == replace(site, chosen="all").permitted == {"vm:101"}
    assert list(unmatched(site)) == ["no guest matches tag:typo at present"]


def test_changes_are_told_and_only_leaving_ha_warns_or_relaxes() -> None:
    guest = FoundGuest(UNDER_HA, node="pve1", tags=("a",))
    before = dict.fromkeys(("vm:100", "vm:101", "vm:102", "vm:103", "vm:104"), guest)
    now = {"vm:100": guest, "vm:102": replace(guest, node="pve2"), "vm:103": replace(guest, state=OFF)}
    now |= {"vm:104": replace(guest, state=WITHOUT_HA), "vm:105": guest}

    assert found_from_json(json.loads(json.dumps(found_to_json(now)))) == now
    assert guest_changes(before, now) == [
        "vm:101 was retired",
        "vm:102 moved from pve1 to pve2",
        "vm:103 was switched off",
        "vm:104 now runs without HA",
        "vm:105 was added",
    ]
    assert [warning.subject for warning in left_ha(before, now)] == ["vm:104"]
    (relaxed,) = _changes(*(as_json(inventory().with_found(found)) for found in (before, now)))
    assert "vm:104" in relaxed.name


def test_a_pasted_standing_consent_grants_its_plan_and_no_heir_of_a_number() -> None:
    site = on_site(inventory(consent=CONSENT))
    window = Window.parse("sat 22:00-04:00 Europe/Berlin")
    scene = PlanScene("lab", ("pve1",), (PlacedGuest("ct:103", "wiki", "pve1", ha=True),), connected=True)
    price = downtime(["ct:103"], 400)
    document = replace(
        plan(site, scene, "covering", []), emptied=(EmptiedNode("pve1", {}, {"ct:103": ""}),), price=price
    )
    now = datetime(2026, 2, 1, tzinfo=UTC)

    block = as_yaml(proposed_consent(site, document, scene, ConsentRequest("quick", 900, now, standing=window)))
    proposed = YAML(typ="safe").load("\n".join(block))["consent"]
    assert (proposed["granted_by"], proposed["ticket"]) == (None, None)
    pasted = inventory(consent=proposed | {"granted_by": "ops", "ticket": "CHG-2"}).with_found(site.found)

    assert (lacks_stops(site, document), lacks_stops(pasted, document)) == (True, False)
    assert (pasted.model.consent.window, pasted.model.consent.after_first_loss) == (window, "continue")
    assert price_refusal(pasted, price) is None
    assert "ct:103" in price_refusal(pasted, downtime(["ct:103"], 1201))
    assert lacks_stops(pasted.with_found({"ct:103": FoundGuest(UNDER_HA, "heir")}), document)


@pytest.mark.parametrize("with_ids", [True, False])
@pytest.mark.parametrize("paste", ["`ha-manager add vm:101`", "“ha-manager set vm:101”", "`clean_stops: [vm:101]`"])
def test_text_to_paste_keeps_its_ids(paste: str, with_ids: bool) -> None:
    text = named(f"Use {paste} for vm:101", {"vm:101": "mail"}, with_ids=with_ids)
    assert text.startswith(f"Use {paste} for mail")
