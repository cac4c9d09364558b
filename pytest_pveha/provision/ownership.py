"""What a guest's number owns on the storages. The nodes are asked, because the API hides what our token may not see."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storages import HOLDS_GUESTS, Defined, owners
from pytest_pveha.observe.free_numbers import places, vacant
from pytest_pveha.passes import in_parallel
from pytest_pveha.provision.own_guest import MARK

LISTING = 60.0
"""Seconds for a storage's list, or for the configuration in a backup."""


@dataclass(frozen=True, slots=True)
class Volume:
    """A disk or backup, with a node that sees it."""

    id: str
    node: str
    owner: int

    @property
    def is_backup(self) -> bool:
        return ":backup/" in self.id


def volumes_at(site: Site, storage: str, node: str) -> list[Volume]:
    """Return the guests' volumes that the node sees on that storage."""
    listed = owners(site.nodes[node], storage, site.clock.deadline(LISTING))
    return [Volume(volume, node, owner) for volume, owner in listed.items()]


def volumes_on(site: Site, wanted: Callable[[Defined], object]) -> tuple[list[Volume], dict[str, SiteError]]:
    """Return the guests' volumes on the wanted storages, and the error of each storage that gave no list."""

    def attempt(place: tuple[str, str]) -> list[Volume] | SiteError:
        try:
            return volumes_at(site, *place)
        except SiteError as error:
            return error

    lists = in_parallel(places(site, wanted), attempt)
    unread = {storage: answer for (storage, _), answer in lists.items() if isinstance(answer, SiteError)}
    return [volume for answer in lists.values() if isinstance(answer, list) for volume in answer], unread


def has_mark(site: Site, backup: Volume, mark: str) -> bool:
    """Return whether the guest in that backup has the mark in its description."""
    return mark in site.nodes[backup.node].command(site.clock.deadline(LISTING), "pvesm", "extractconfig", backup.id)


def free_numbers(site: Site, numbers: Collection[int], storages: Collection[str]) -> Iterator[int]:
    """Yield those of the numbers that own nothing. Only these storages must respond: we delete disks on no other.

    Backups count, because a job that backs up our guest would prune them. Those of earlier test guests don't.
    """
    volumes, unread = volumes_on(site, lambda storage: storage.takes_backups or storage.content & HOLDS_GUESTS)
    for storage in sorted(unread.keys() & storages):
        raise unread[storage]

    def counts(volume: Volume) -> bool:
        try:
            return not (volume.is_backup and has_mark(site, volume, MARK))
        except SiteError:
            return True

    return vacant(site, numbers, lambda number: any(counts(volume) for volume in volumes if volume.owner == number))
