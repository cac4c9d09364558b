"""Create and remove a run's test guests, and keep the site's lists of guests up to date."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pytest_pveha.base.clock import heed_interrupt
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.handles.connect import guest_of
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.preparation.steps import Steps
from pytest_pveha.staging.moves.changes import Created
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import remove_test_guests
from pytest_pveha.staging.provision.creation import back_up, create
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE, OwnGuest
from pytest_pveha.staging.provision.removal import remove


class StageGuests:
    """The guests that tests see: the existing test guests, and the production guests that we haven't shut down."""

    def __init__(self, inventory: InventoryFile, staging: Staging, changes: OpenChanges, steps: Steps) -> None:
        """Remember the site's lists of production guests and services, from which ``update_lists`` builds new ones."""
        self._inventory = inventory
        self._staging = staging
        self._changes = changes
        self._steps = steps
        self._observer = changes.observer
        self._site = changes.observer.site
        self._run_id = changes.dead_men.run
        self._ha_guests = self._site.guests
        self._guests_without_ha = self._site.without_ha
        self._services = self._site.services
        self._shut_down = frozenset[str]()
        """The ids of the production guests that the run has shut down."""
        self.not_backed_up: dict[str, PreflightRefused] = {}
        """Test guest → why its backup failed. That refuses only its restores."""

    def planned_on(self, node: str) -> list[OwnGuest]:
        """Return the test guests that the plan puts on the node."""
        return [guest for guest in self._staging.guests if guest.node == node]

    def create(self, guests: Sequence[OwnGuest], *, by_ha: bool = False) -> None:
        """Create the test guests, and take the planned backups. With ``by_ha``, HA starts the guests."""
        if not guests:
            return
        heed_interrupt(self._site.clock)
        self._record_undo(guests)
        names = ", ".join(guest.sid for guest in guests)
        with self._steps.announced(f"creating test guests: {names}"):
            create(self._observer, guests, self._run_id, self._staging.to_move, self._record_undo, by_ha=by_ha)
        for guest in guests:
            if guest.sid in self._staging.to_back_up:
                self._back_up(guest)
        self.update_lists()

    def _back_up(self, guest: OwnGuest) -> None:
        assert self._inventory.model.backup is not None
        try:
            back_up(self._observer, guest, self._inventory.model.backup.storage, self._run_id)
        except PreflightRefused as error:
            self.not_backed_up[guest.sid] = error

    def _record_undo(self, guests: Sequence[OwnGuest]) -> None:
        """Record the guests before they are created, so that they are deleted even if this run dies."""
        self._changes.open(*map(Created, guests))

    def remove_from(self, node: str) -> None:
        """Delete the node's test guests. The caller must then call ``update_lists``, also after an error."""
        creations = []
        guests = []
        for creation in self._changes.of(Created):
            if creation.guest.node == node:
                creations.append(creation)
                guests.append(creation.guest)
        remove(self._observer, guests, self._run_id)
        self._changes.close(*creations)

    def remove_all(self) -> list[str]:
        """Delete all test guests, and return a description of each leftover under their VMIDs."""
        leftovers = remove_test_guests(self._changes)
        self._site.guests = self._ha_guests
        return leftovers

    def set_shut_down(self, sids: Iterable[str]) -> None:
        """Hide exactly these production guests from tests, because the run has shut them down."""
        self._shut_down = frozenset(sids)
        self.update_lists()

    def update_lists(self) -> None:
        """Set the site's ``guests``, ``without_ha`` and ``services`` to those that should now be running."""
        ha_guests = self._existing_test_guests()
        for guest in self._ha_guests:
            if guest.sid not in self._shut_down:
                ha_guests.append(guest)
        self._site.guests = Guests(ha_guests)
        self._site.without_ha = tuple(guest for guest in self._guests_without_ha if guest.sid not in self._shut_down)

        services = []
        for service in self._services:
            running_members = set(service.members) - self._shut_down
            if len(running_members) >= service.needs:
                services.append(service)
        self._site.services = tuple(services)

    def _existing_test_guests(self) -> list[Guest]:
        """Return a handle for each test guest that this run has created and not yet deleted."""
        existing = {creation.sid for creation in self._changes.of(Created)}
        guests = []
        for entry in self._inventory.own:
            if entry.id in existing:
                guest = guest_of(self._inventory, entry, self._site.cluster)
                guests.append(replace(guest, test_guest=True, content_file=CONTENT_FILE))
        return guests
