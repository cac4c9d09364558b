"""What a guest's number owns on the storages. The nodes are asked, because the API hides what our token may not see."""

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cache

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, Defined, owners
from pytest_pveha.observe.site_facts.free_numbers import places, vacant
from pytest_pveha.staging.provision.own_guest import MARK

LISTING = 60.0
"""Seconds for a storage's list, or for the configuration in a backup."""

TRUSTED = 600.0
"""Seconds after a number had no guest and no volume in which it isn't looked up on all storages again. To leave a
backup there, somebody would have to create a guest with one of our numbers, back it up and remove it in that time."""


@dataclass(frozen=True, slots=True)
class StoredVolume:
    """A disk or backup, with a node that sees it."""

    id: str
    node: str
    owner: int

    @property
    def is_backup(self) -> bool:
        return ":backup/" in self.id


def volumes_at(site: Site, storage: str, node: str) -> list[StoredVolume]:
    """Return the guests' volumes that the node sees on that storage."""
    listed = owners(site.nodes[node], storage, site.clock.deadline(LISTING))
    return [StoredVolume(volume, node, owner) for volume, owner in listed.items()]


def volumes_on(site: Site, wanted: Callable[[Defined], object]) -> tuple[list[StoredVolume], dict[str, SiteError]]:
    """Return the guests' volumes on the wanted storages, and the error of each storage that gave no list."""

    def attempt(place: tuple[str, str]) -> list[StoredVolume] | SiteError:
        try:
            return volumes_at(site, *place)
        except SiteError as error:
            return error

    lists = in_parallel(places(site, wanted), attempt)
    unread = {storage: answer for (storage, _), answer in lists.items() if isinstance(answer, SiteError)}
    return [volume for answer in lists.values() if isinstance(answer, list) for volume in answer], unread


def has_mark(site: Site, backup: StoredVolume, mark: str) -> bool:
    """Return whether the guest in that backup has the mark in its description."""
    return mark in site.nodes[backup.node].command(site.clock.deadline(LISTING), "pvesm", "extractconfig", backup.id)


def free_numbers(site: Site, numbers: Collection[int], storages: Collection[str]) -> Iterator[int]:
    """Yield those of the VMIDs that no guest has, and that own no volume on any storage.

    ``storages`` must respond, because we later delete disks there, and they are always listed anew. The others are
    skipped for a VMID that was found free within ``TRUSTED`` seconds. Backups count as volumes, because a job that
    backs up our guest would prune them. Backups of earlier test guests don't.
    """
    on_our_storages, unread = volumes_on(site, lambda storage: storage.name in storages)
    for storage in sorted(unread):
        raise unread[storage]  # the first error
    trusted = {number for number, until in site.found_free.items() if not until.expired()}
    trusted_until = site.clock.deadline(TRUSTED)

    @cache
    def on_the_others() -> tuple[list[StoredVolume], dict[str, SiteError]]:
        return volumes_on(site, lambda storage: storage.name not in storages and _holds_volumes(storage))

    def owns_volume(number: int) -> bool:
        if _owns_any(site, number, on_our_storages):
            return True
        if number in trusted:
            return False
        volumes, errors = on_the_others()
        if _owns_any(site, number, volumes):
            return True
        if not errors:
            site.found_free[number] = trusted_until
        return False

    return vacant(site, numbers, owns_volume)


def _holds_volumes(storage: Defined) -> bool:
    return storage.takes_backups or bool(storage.content & HOLDS_GUESTS)


def _owns_any(site: Site, number: int, volumes: Iterable[StoredVolume]) -> bool:
    """Return whether the number owns one of these volumes, apart from backups of earlier test guests."""

    def counts(volume: StoredVolume) -> bool:
        try:
            return not (volume.is_backup and has_mark(site, volume, MARK))
        except SiteError:
            return True

    return any(counts(volume) for volume in volumes if volume.owner == number)
