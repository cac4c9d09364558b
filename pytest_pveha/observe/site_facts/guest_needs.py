"""What a guest needs on a node besides its disks: connected bridges, processors, machine types, mapped devices, its
hook script, files for cloud-init, and every path of the node that its settings name."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import Any, cast

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guests import guest_paths, guest_process
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.guests.guest_paths import HostPath
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import storages
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.storages import PATIENT

_NOT_ASKED = object()

_OF_FILES = frozenset({"dir", "btrfs", "nfs", "cifs", "cephfs"})
"""The types of storages whose volumes can be deleted while a guest has them open."""


class Needs:
    """Compares guests with nodes. Asks each question once; one without an answer raises SiteError each time."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._answers: dict[Hashable, object] = {}

    def once[T](self, ask: Callable[..., T], *args: Any) -> T:
        """Return ``ask(*args)``. Only the first call asks; later ones repeat its answer or its SiteError."""
        answer = self._answers.get((ask, args), _NOT_ASKED)
        if answer is _NOT_ASKED:
            try:
                answer = ask(*args)
            except SiteError as error:
                answer = error
            self._answers[ask, args] = answer
        if isinstance(answer, SiteError):
            raise answer
        return cast("T", answer)

    def hidden_mappings(self, hardware: Hardware) -> list[tuple[str, str]]:
        """Return kind and name of the guest's resource mappings that aren't listed for us."""
        mapped = self._site.cluster.mapped
        return [(kind, name) for kind, name in sorted(hardware.mapped) if name not in self.once(mapped, kind)]

    def troubles(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each reason why the guest wouldn't start on that node, or would lack its data there."""
        yield from self.missing(hardware, home, node)
        yield from self.left_data(hardware, home, node)

    def missing(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each thing that the guest needs, and wouldn't find on that node. SSH is asked last."""
        if home in self._site.nodes and node in self._site.nodes:
            yield from (f"it needs {what}, missing on {node}" for what in self._lacking(hardware, home, node))

    def left_data(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each folder whose data the guest would lack on that node, even if it starts there."""
        for folder in self._used_paths(hardware, home, node):
            if folder.data and self._at(home, guest_paths.on_own_disk, folder.path):
                yield f"it keeps data in {folder.path} ({folder.setting}), on a disk of {home}"
            elif folder.data and self._starts_without(folder, node):
                yield f"it keeps data in {folder.path} ({folder.setting}), missing on {node}"

    def left_devices(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each device that a container has now, and without which it would start on that node."""
        for device in self._used_paths(hardware, home, node):
            if not device.data and self._starts_without(device, node):
                yield f"{device.path} ({device.setting}) is missing on {node}"

    def is_gone(self, drive: Drive, home: str, defined: Mapping[str, Defined]) -> bool:
        """Return whether the drive's file or storage has vanished from ``home``, so that its guest can't restart."""
        if not drive.storage:
            return not self._at(home, guest_paths.exists, drive.volume)
        storage = defined.get(drive.storage)
        if storage is not None and not storage.on(home):
            return True
        may_be_a_file = storage is None or storage.type in _OF_FILES
        # a cloud-init drive is recreated at the start, and only a file can be deleted while the guest has it open
        if drive.made_anew or not may_be_a_file:
            return False
        on_storage = self.once(self._volumes, home, drive.storage)
        # a linked clone's id may or may not begin with its base
        return drive.volume.rpartition("/")[2] not in {volume.rpartition("/")[2] for volume in on_storage}

    def _lacking(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield each thing that a guest of ``home`` needs and wouldn't find on ``node``, such as a bridge."""
        yield from self._lacking_in_machine(hardware, home, node)
        yield from self._lacking_devices(hardware, home, node)
        yield from self._lacking_files(hardware, node)

    def _lacking_in_machine(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield the processors, CPU features and machine type that the guest wouldn't find on ``node``."""
        cluster, once = self._site.cluster, self.once
        if hardware.processors > 1:  # after a change, even its home may have too few
            processors, _ = once(cluster.processor, node)
            if hardware.processors > processors:
                yield f"{hardware.processors} processors"
        if hardware.features:  # a feature that its present node lacks too doesn't count: the guest started there
            _, home_features = once(cluster.processor, home)
            _, node_features = once(cluster.processor, node)
            if absent := hardware.features & home_features - node_features:
                yield f"a processor of type {hardware.processor} ({', '.join(sorted(absent))})"
        if hardware.machine and hardware.machine in once(cluster.machines, home) - once(cluster.machines, node):
            yield f"machine type {hardware.machine}"

    def _lacking_devices(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield the mapped resources, bridges and uplinks that the guest wouldn't find on ``node``."""
        cluster, once = self._site.cluster, self.once
        for kind, mapping in sorted(hardware.mapped.difference(self.hidden_mappings(hardware))):
            if node not in once(cluster.mapped, kind)[mapping]:
                yield f"{kind} mapping {mapping}"
            elif mapping in once(cluster.broken_mappings, kind, node):
                yield f"the device of {kind} mapping {mapping}"
        for bridge in sorted(hardware.bridges):
            # ``links``: each of the node's interfaces → whether a NIC connects it to the outside
            if bridge not in (links := self._at(node, guest_process.links)):
                yield f"bridge {bridge}"
            elif self._at(home, guest_process.links).get(bridge) and not links[bridge]:
                yield f"a link behind bridge {bridge}"

    def _lacking_files(self, hardware: Hardware, node: str) -> Iterator[str]:
        """Yield the files on storages, such as a hook script, and the paths that the guest wouldn't find there."""
        for volume, purpose in hardware.files.items():
            storage, _, _ = volume.partition(":")
            if volume not in self.once(self._volumes, node, storage):
                yield f"{purpose} {volume}"
        for needed in hardware.all_paths:
            # a hook script may create the path
            if not (needed.by_hook or needed.optional or self._at(node, guest_paths.exists, needed.path)):
                yield f"{needed.path} ({needed.setting})"

    def _used_paths(self, hardware: Hardware, home: str, node: str) -> list[HostPath]:
        """Return the paths that the guest uses on ``home``; none unless ``node`` is another node that we can ask."""
        if node == home or home not in self._site.nodes or node not in self._site.nodes:
            return []
        paths = hardware.all_paths
        return [used for used in paths if not used.optional or self._at(home, guest_paths.exists, used.path)]

    def _starts_without(self, used: HostPath, node: str) -> bool:
        return used.optional and not used.by_hook and not self._at(node, guest_paths.exists, used.path)

    def _at[T](self, node: str, ask: Callable[..., T], *args: str) -> T:
        return self.once(ask, self._site.nodes[node], *args)

    def _volumes(self, node: str, storage: str) -> frozenset[str]:
        return storages.volumes(self._site.nodes[node], storage, self._site.clock.deadline(PATIENT))
