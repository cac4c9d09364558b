"""The site as it will be with test guests, for a plan that is made before they exist."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_pveha.handles.site import Site
from pytest_pveha.run.plan import PlacedGuest, PlanScene
from pytest_pveha.scenario import target_needs as needs
from pytest_pveha.scenario.target_needs import Need, TargetSurvey
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.left_out import NOT_APPLICABLE
from pytest_pveha.terms.refusals import WATCHDOG_UNARMED


def scene_with(scene: PlanScene, own: Sequence[OwnGuest]) -> PlanScene:
    """Return the scene with these test guests. Nobody knows which node an idle cluster will make CRM master."""
    if not own:
        return scene
    guests = (*scene.guests, *(PlacedGuest(guest.sid, guest.name, guest.node, ha=True) for guest in own))
    busy = Counter(scene.busy) + Counter(guest.node for guest in own)
    return replace(scene, guests=guests, busy=busy, master=scene.master if scene.busy else None)


def lacked(asked: TargetSurvey, own: Sequence[OwnGuest], need: Need, target: str) -> Finding | None:
    """Return why the target won't have what is needed once the test guests ``own`` run; None if it will.

    The target is a node, a guest or a storage. A test guest as the target meets every need.
    """
    on_target = [guest for guest in own if guest.node == target]
    if need is needs.no_ha_guests and on_target:
        return replace(NOT_APPLICABLE(why=f"{target} isn't idle, because it gets a test guest"), subject=target)
    met_by_test_guests = {
        needs.ha_guests: bool(on_target),
        needs.guests_to_migrate: bool(on_target),
        needs.ha_guests_elsewhere: len(own) > len(on_target),
        needs.replicas: any(guest.replicas for guest in on_target),
    }
    if met_by_test_guests.get(need) or any(guest.sid == target for guest in own):
        return None
    # here the target is a storage, which will hold a test guest's disk
    if own and need in (needs.disks, needs.disks_of_one_node) and homes_on(asked.site, own, target):
        return None
    return need.lacked_by(asked, target)


def remaining(refusals: Sequence[Finding], scene: PlanScene, own: Sequence[OwnGuest], node: str) -> list[Finding]:
    """Return the refusals that will remain. A test guest arms the watchdog of a node that has no HA guest yet."""
    test_guests_here = {guest.sid for guest in own if guest.node == node}
    will_be_armed = bool(test_guests_here) and all(
        guest.id in test_guests_here for guest in scene.guests if guest.node == node and guest.ha
    )
    return [why for why in refusals if not (will_be_armed and why.code == WATCHDOG_UNARMED.name)]


def homes_on(site: Site, own: Sequence[OwnGuest], storage: str) -> list[str]:
    """Return the nodes of the test guests whose disks are on that storage, or on a volume group above it."""
    defined = site.storages.defined()
    return [guest.node for guest in own if guest.has_disk and storage in (guest.storage, defined[guest.storage].base)]


def armed_watchdogs(site: Site, scene: PlanScene, own: Sequence[OwnGuest]) -> Iterator[str]:
    """Yield a line for each idle node with other guests whose watchdog the test guests will arm."""
    if not own:
        return
    lrms = site.cluster.manager().lrms
    for node in scene.nodes:
        without_ha = [guest.id for guest in scene.guests if guest.node == node and not guest.ha]
        if without_ha and not (node in lrms and lrms[node].guarded):
            yield (
                f"test guests arm the watchdog of {node} until about 15 min after their removal: if it loses quorum "
                f"meanwhile, it resets itself with {', '.join(without_ha)}"
            )
