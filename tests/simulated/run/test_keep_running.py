"""A plan neither stops a guest of ``--keep-running``, nor proposes a consent that would allow that."""

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.planning.notices import newly_stopped
from pytest_pveha.run.planning.proposed_consent import ConsentRequest, lacks_stops, proposed_consent
from pytest_pveha.terms.found_guests import UNDER_HA, FoundGuest
from pytest_pveha.terms.permissions import Permissions
from pytest_pveha.terms.run_plan import EmptiedNode
from tests.simulated.run.test_pins import LOCAL, SCENE, loss, pinned
from tests.support.moves_kit import Moving, guest
from tests.support.plan_kit import entry, run_plan


def keeping(site: Moving, *sids: str) -> InventoryFile:
    return replace(site.inventory(), asked_for=Permissions(keep_running=frozenset(sids)))


@pytest.mark.parametrize(("kind", "sid"), [({"kind": "ct"}, "ct:110"), (LOCAL, "vm:110")])
def test_no_node_is_emptied_by_stopping_a_guest_that_must_keep_running(tmp_path: Path, kind, sid: str) -> None:
    site = Moving(tmp_path, guest(**kind))
    site.consent(clean_stops=[sid])
    inventory = keeping(site, sid)
    site.inventory = lambda: inventory
    pins = pinned(site, loss(site), granted=["pve1"], asking=True, shutdowns=True)
    assert (pins.emptied, [why.code for why in pins.without_turn]) == ([], ["guest-must-not-stop"])


def test_a_new_consent_withdraws_each_stop_of_a_guest_that_must_keep_running(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    site.consent(clean_stops=["tag:lab", "tag:web"], stops_for_memory=["vm:110"], restart_once=["vm:110", "vm:111"])
    found = dict.fromkeys(("vm:110", "vm:111"), FoundGuest(UNDER_HA, tags=("lab",)))
    inventory = keeping(site, "vm:110").with_found(found)
    document = run_plan(tests=(entry("test", ["pve1"]),))
    new = proposed_consent(inventory, document, SCENE, ConsentRequest("quick", 600, datetime(2026, 6, 1, tzinfo=UTC)))
    assert (new.clean_stops, new.stops_for_memory, new.restart_once) == (("tag:web", "vm:111"), (), ("vm:111",))
    assert (inventory.may_restart, inventory.may_stop_for_memory) == ({"vm:111"}, set())
    assert lacks_stops(inventory, document)


def test_healing_may_restart_only_the_guests_that_the_consent_lets_us_stop(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    assert site.inventory().granted_restarts is None
    site.consent(clean_stops=["ct:110", "ct:113"], stops_for_memory=["vm:111"], restart_once=["vm:112"])
    assert keeping(site, "ct:113").granted_restarts == ["ct:110", "vm:111", "vm:112"]
    site.blocks["production"] = "all"
    assert site.inventory().granted_restarts is None


@pytest.mark.parametrize(("is_standing", "restarts"), [(False, ()), (True, ("ct:110",))])
def test_a_standing_consent_still_empties_a_node_once_its_container_need_not_make_room(tmp_path, is_standing, restarts):
    stops = dict.fromkeys(("ct:110", "ct:111", "vm:112"), "the other nodes lack the memory for it")
    document = run_plan(
        tests=(entry("test", ["pve1"]),), emptied=(EmptiedNode("pve1", {}, stops, for_memory=(*stops,)),)
    )
    window = Window.parse("sat 22:00-04:00 UTC") if is_standing else None
    request = ConsentRequest("acceptance", 600, datetime(2026, 6, 1, tzinfo=UTC), standing=window)
    new = proposed_consent(keeping(Moving(tmp_path), "ct:111"), document, SCENE, request)
    assert (new.clean_stops, new.stops_for_memory) == (restarts, ("ct:110", "vm:112"))


def test_the_plan_names_the_stops_that_a_new_consent_adds(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    emptied = EmptiedNode("pve1", {}, dict.fromkeys(("ct:110", "ct:111", "ct:112"), "it restarts"))
    document = run_plan(tests=(entry("test", ["pve1"]),), emptied=(emptied,))

    def lines(*allowed: str) -> list[str]:
        site.consent(clean_stops=list(allowed))
        inventory = site.inventory()
        request = ConsentRequest("quick", 600, datetime(2026, 6, 1, tzinfo=UTC))
        return list(newly_stopped(inventory, proposed_consent(inventory, document, SCENE, request)))

    assert lines("ct:110") == [
        "The consent below newly lets us stop ct:111, ct:112. To leave them out, plan with --keep-running ct:111,ct:112"
    ]
    assert lines("ct:110", "ct:111", "ct:112") == []
