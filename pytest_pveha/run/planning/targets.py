"""Ask the site which guests and nodes have what tests need, and which guests share a storage."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.run.read_only import visited
from pytest_pveha.scenario.target_needs import Need, TargetSurvey
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.guest_os import System


class Targets:
    """Asks the site about possible targets. The first question connects, and raises a PvehaError if that fails."""

    def __init__(self, inventory: InventoryFile, of: str, stack: ExitStack) -> None:
        self._inventory = inventory
        self._of = of
        self._stack = stack

    def has(self, needs: Iterable[Need], name: str) -> bool:
        """Return whether that target has all it needs."""
        return not any(need.lacked_by(self._asked, name) for need in needs if need.of == self._of)

    def systems(self) -> dict[str, System]:
        """Return the systems of the HA guests."""
        return guest_systems(self._site, {guest.id for guest in self._inventory.model.ha_guests})

    @cached_property
    def _site(self) -> Site:
        site = self._stack.enter_context(visited(self._inventory))
        self._stack.enter_context(one_pass(site.clock))
        site.cluster.membership()
        return site

    @cached_property
    def _asked(self) -> TargetSurvey:
        return TargetSurvey(self._inventory.model, Observer(self._site, lambda kind, data: None))


@contextmanager
def targets_asked(inventory: InventoryFile, of: str) -> Iterator[Targets]:
    """While open, the site can be asked about each ``guest`` or each ``node``."""
    with ExitStack() as stack:
        yield Targets(inventory, of, stack)


def sharing_a_storage(site: Site, sid: str) -> list[str]:
    """Return the guests that may have a disk on a storage of this one, with itself; none if the site doesn't tell.

    A replicated guest stands only for itself, because it starts from another node's copy. A guest whose
    disks can't be read may share any storage.
    """
    if not site.cluster.proxmox:
        return []
    try:
        homes = {name: row.node for name, row in site.cluster.guests().items()}
        if any(job.vmid == GuestId.of(sid).vmid for job in site.replication.jobs().values()):
            return [sid]
    except SiteError:
        return []

    def storages(guest: str) -> set[str] | None:
        try:
            return {drive.storage for drive in site.cluster.hardware(guest, homes[guest]).drives if not drive.medium}
        except SiteError:
            return None

    used = in_parallel(homes, storages)
    storages_of_guest = used.get(sid)
    if not storages_of_guest:
        return []
    return [guest for guest, its_storages in used.items() if its_storages is None or its_storages & storages_of_guest]
