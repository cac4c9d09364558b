"""Check our API token's rights on every path that a run uses: a deeper role replaces those from above."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial

from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.faults.backup_restore import node_with_newest
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.restore_allowed import not_restorable
from pytest_pveha.faults.safety.objections.own_machine import AGENT_ASKED, AGENT_USED, lacking, needs
from pytest_pveha.handles.backup.backups import Backups, unseen
from pytest_pveha.handles.cluster.access import Right
from pytest_pveha.handles.guests.canary import NoShell
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.backups import backups_with, storage_for_copy
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.renewals import require_lasting_token
from pytest_pveha.readiness.backups import protected
from pytest_pveha.run.planning.answer import PreflightAnswer, answer_to
from pytest_pveha.run.planning.prerequisites import granted_faults
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import carried_by
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import empties_nodes

_OURS = "Our API token"
_SEES_STORAGE = "Datastore.Audit|Datastore.AllocateSpace"
"""Either privilege shows a storage (pve-storage 9.1.7, API2/Storage/Config.pm)."""
_SEES_MAPPING = "Mapping.Audit|Mapping.Use|Mapping.Modify"
"""Any of them shows a mapping (pve-manager 9.2, API2/Cluster/Mapping/PCI.pm)."""


def ask_rights(inventory: InventoryFile, observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for the rights that every test needs, and one for each kind of test that needs more."""
    site = observer.site
    if not site.cluster.proxmox:
        return
    yield from _expiry(inventory, site)
    yield _rights_answer("may read the cluster, and heal it", site, partial(_for_every_test, site))
    yield _rights_answer("sees the guests' disks and devices", site, partial(_hardware, site))
    vms = [guest for guest in site.guests if GuestId.of(guest.sid).is_vm]
    if probed := [guest for guest in vms if guest.agent]:
        yield _rights_answer("may ask the guests' agents", site, partial(_on_guests, probed, AGENT_ASKED))
    if on_nodes := _for_faults(inventory, site):
        yield _rights_answer("may shut nodes down cleanly", site, lambda: on_nodes, blocks=False)
    if canaries := [guest for guest in vms if guest.canary]:  # containers are reached over SSH
        yield _rights_answer(
            "may count the canaries' writes", site, partial(_on_guests, canaries, AGENT_USED), blocks=False
        )
        yield from _windows_canaries(site, canaries)
    if inventory.model.test_guests is not None:
        yield _rights_answer("may use test guests", site, partial(_for_test_guests, inventory, site))
    if site.backups is not None and site.standby is None:
        yield from _backup_lines(observer, site.backups)


def _backup_lines(observer: Observer, backups: Backups) -> Iterator[PreflightAnswer]:
    seen = answer_to(f"{_OURS} sees the guests' backups", partial(_backups, observer, backups), blocks=False)
    yield seen
    if backups.block.restore is not None and seen.verdict == "yes":
        yield answer_to(f"{_OURS} may restore them", partial(_restores, observer, backups), blocks=False)


def _expiry(inventory: InventoryFile, site: Site) -> Iterator[PreflightAnswer]:
    try:
        require_lasting_token(inventory, site)
    except PreflightRefused as error:
        yield from (PreflightAnswer.of(f"{_OURS} outlasts the tests", finding) for finding in carried_by(error))


def _rights_answer(
    what: str, site: Site, needed: Callable[[], Iterable[Right]], *, blocks: bool = True
) -> PreflightAnswer:
    return answer_to(f"{_OURS} {what}", lambda: _check_held(site, frozenset(needed())), blocks=blocks)


def _check_held(site: Site, needed: frozenset[Right]) -> Answer:
    held = site.cluster.privileges_on((path for path, _ in needed), site.cluster.guests())
    if missing := lacking(held, needed):
        return no(missing)
    return yes(", ".join(sorted({privilege.partition("|")[0] for _, privilege in needed})) or "nothing is needed")


def _for_every_test(site: Site) -> Iterator[Right]:
    """Yield the rights for a fault that reaches every node, and those to see each node and guest.

    PVE's lists omit guests that our token may not see, but the inventory and HA name them.
    """
    guests = site.cluster.guests()
    yield from needs(guests, Reach(frozenset(site.nodes.names)))
    for name in site.nodes.names:
        yield f"/nodes/{name}", "Sys.Audit"
    managed = site.cluster.ha_rules().resources
    for sid in {*guests, *managed, *site.guests.sids}:
        yield _path(sid), "VM.Audit"
    # ``needs`` above has covered only the guests that our token sees
    for sid in {*managed, *site.guests.sids} - guests.keys():
        yield _path(sid), "VM.PowerMgmt"


def _for_faults(inventory: InventoryFile, site: Site) -> set[Right]:
    """Return the rights that the granted faults need on each node."""
    rights: set[Right] = set()
    for fault in granted_faults(inventory):
        for privilege in fault.prerequisites.privileges:
            rights.update((f"/nodes/{node}", privilege) for node in site.nodes.names)
    return rights


def _for_test_guests(inventory: InventoryFile, site: Site) -> Iterator[Right]:
    """Yield the rights to watch test guests and to write in them, and to move production guests without HA."""
    assert inventory.model.test_guests is not None
    for sid in inventory.own_ids or [f"vm:{inventory.model.test_guests.ids[0]}"]:
        for privilege in ("VM.Audit", "VM.PowerMgmt", AGENT_USED):
            yield _path(sid), privilege
    if not empties_nodes(inventory.production):
        return
    for sid, row in site.cluster.guests().items():
        if row.status == "running" and row.ha_state in (None, "ignored"):
            yield _path(sid), "VM.Migrate"


def _hardware(site: Site) -> Iterator[Right]:
    """Yield the rights to see the storages and mapped devices that the inventory's guests use."""
    rows = site.cluster.guests()
    homes = {sid: rows[sid].node for sid in site.guests.sids if sid in rows}  # the answer before reports the others
    for hardware in site.cluster.hardware_of(homes).values():
        for storage in {drive.storage for drive in hardware.drives if drive.storage}:
            yield f"/storage/{storage}", _SEES_STORAGE
        for kind, name in hardware.mapped:
            yield f"/mapping/{kind}/{name}", _SEES_MAPPING


def _on_guests(guests: Iterable[Guest], privilege: str) -> set[Right]:
    return {(_path(guest.sid), privilege) for guest in guests}


def _windows_canaries(site: Site, canaries: Iterable[Guest]) -> Iterator[PreflightAnswer]:
    """Yield a line for each canary that runs Windows."""
    for guest in canaries:
        with suppress(SiteError, KeyError):  # other lines say why a guest doesn't respond
            if site.inside(guest.sid, site.cluster.guests()[guest.sid].node).is_windows():
                yield PreflightAnswer("no", f"Canary {guest.sid}", str(NoShell(guest.sid)), blocks=False)


def _backups(observer: Observer, backups: Backups) -> Answer:
    guests = [guest.sid for guest in protected(observer)]
    hidden = backups.hidden(guests)
    return no(unseen(hidden)) if hidden else yes(f"those of {counted(len(guests), 'guest')}")


def _restores(observer: Observer, backups: Backups) -> Answer:
    """Check that our token may restore each guest's newest backup. The rights depend on the configuration in it."""
    site = observer.site
    restore = backups.block.restore
    assert restore is not None
    rows = site.cluster.guests()
    refused: dict[str, list[str]] = {}
    count = 0
    for guest in protected(observer):
        home = rows[guest.sid].node if guest.sid in rows else next(iter(site.nodes.names))
        storage = backups_with(site, guest.sid)
        node = node_with_newest(site, storage, guest.sid, restore.node or home)
        if not (newest_first := storage.of(guest.sid, node)):
            continue  # ask_backups() reports guests without a backup
        newest = newest_first[0]
        copy_id = str(GuestId(GuestId.of(guest.sid).kind, str(restore.ids[0])))
        if newest.key and not storage.key_on(site.nodes[node]):
            raise SiteError(f"the backup of {guest.sid} is encrypted, and {node} has no key to read its configuration")
        settings = backups.settings(newest, node)
        agent_privilege = AGENT_USED if guest.canary or restore.runs_programs(guest.sid) else AGENT_ASKED
        hardware = None if restore.storage else ClusterState.of_pass(site).hardware(guest.sid)
        onto = storage_for_copy(restore, hardware.config if hardware else settings)
        if not onto:
            continue  # the dry run of its restore reports that
        if why := not_restorable(site, settings, copy_id, onto, agent_privilege, [node]):
            refused.setdefault(why, []).append(guest.sid)
        count += 1
    if refused:
        return no("; ".join(f"{', '.join(sids)}: {why}" for why, sids in refused.items()))
    return yes(f"{count} guests' newest backups")


def _path(sid: str) -> str:
    return f"/vms/{GuestId.of(sid).number}"
