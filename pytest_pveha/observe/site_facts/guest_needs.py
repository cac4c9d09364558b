"""What a guest needs on a node besides its disks: connected bridges, processors, machine types, mapped devices, its
hook script, files for cloud-init, and every path of the node that its settings name."""

import posixpath
from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import Any, NamedTuple, cast

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests import guest_paths, guest_process
from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.guests.guest_paths import HostPath
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import folders, storages
from pytest_pveha.handles.storage.folders import Backing, Folder
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.storages import PATIENT

_NOT_ASKED = object()

_OF_FILES = frozenset({"dir", "btrfs", "nfs", "cifs", "cephfs"})
"""The types of storages whose volumes can be deleted while a guest has them open."""


class LeftData(NamedTuple):
    """Why a guest would lack a folder's data on another node, or why we can't tell."""

    why: str
    """A clause."""
    is_certain: bool = True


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
        """Yield a clause for each reason why the guest wouldn't start on that node, or would lack something there."""
        yield from self.missing(hardware, home, node)
        yield from self.left_behind(hardware, home, node)

    def missing(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each thing that the guest needs, and wouldn't find on that node. SSH is asked last."""
        if home in self._site.nodes and node in self._site.nodes:
            yield from (f"it needs {what}, missing on {node}" for what in self._lacking(hardware, home, node))

    def left_behind(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each folder's data and each device that the guest may lack on that node, if it starts."""
        yield from (left.why for left in self.left_folders(hardware, home, node))
        yield from self.left_devices(hardware, home, node)

    def left_folders(self, hardware: Hardware, home: str, node: str) -> Iterator[LeftData]:
        """Yield each folder that isn't known to have the same data on that node."""
        for used in self._used_folders(hardware, home, node):
            if left := self._left_on_own_disk(used, home, node) or self._lost_share(used, home, node):
                yield left

    def lost_shares(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each share that the guest has on ``home``, and isn't known to find on that node."""
        for used in self._used_folders(hardware, home, node):
            if left := self._lost_share(used, home, node):
                yield left.why

    def left_devices(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield a clause for each device that a container has now, and without which it would start on that node."""
        for device in self._used_paths(hardware, home, node):
            if not device.data and self._starts_without(device, node):
                yield f"{device.path} ({device.setting}) is missing on {node}"

    def vanished(self, hardware: Hardware, home: str, defined: Mapping[str, Defined]) -> list[Drive]:
        """Return the drives whose file or storage has vanished from ``home``, so that their guest can't restart."""
        return [drive for drive in hardware.drives if self._is_gone(drive, home, defined)]

    def _is_gone(self, drive: Drive, home: str, defined: Mapping[str, Defined]) -> bool:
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
        yield from self._lacking_drives(hardware, home, node)

    def _lacking_in_machine(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield the processors, CPU features and machine type that the guest wouldn't find on ``node``."""
        cluster = self._site.cluster
        once = self.once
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
        cluster = self._site.cluster
        once = self.once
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

    def _lacking_drives(self, hardware: Hardware, home: str, node: str) -> Iterator[str]:
        """Yield the drives that only seem to be on ``node``: by a symbolic link, or by the word ``shared=1``."""
        if node == home:
            return
        for drive in hardware.drives:
            if drive.is_bind_mount:
                # Proxmox VE follows no link in that path (pve-container 6.1, LXC.pm, __bindmount_prepare)
                if self._at(node, folders.real_path, drive.volume) != posixpath.normpath(f"/./{drive.volume}"):
                    yield f"a folder at {drive.volume} ({drive.key}) without a symbolic link"
            elif drive.shared and drive.storage:
                at_home = self.once(self._volumes, home, drive.storage)
                if drive.volume in at_home - self.once(self._volumes, node, drive.storage):
                    yield f"{drive.volume} ({drive.key})"

    def _used_folders(self, hardware: Hardware, home: str, node: str) -> Iterator[HostPath]:
        """Yield the paths whose content matters to the guest. A container may also read its data without writing."""
        for used in self._used_paths(hardware, home, node):
            if used.data or (used.is_bound and guest_paths.holds_data(used.path)):
                yield used

    def _left_on_own_disk(self, used: HostPath, home: str, node: str) -> LeftData | None:
        """Return why data that the guest writes to a disk of ``home`` stays there."""
        here = self._folder(home, used.path)
        if not used.data or here is None or here.backing is not Backing.OWN_DISK:
            return None
        there = self._folder(node, used.path)
        if there is not None and self._serves(home, here, there):
            return None
        return LeftData(f"it keeps data in {used.path} ({used.setting}), on a disk of {home}")

    def _lost_share(self, used: HostPath, home: str, node: str) -> LeftData | None:
        """Return why ``node`` isn't known to have the share that ``home`` has at that path."""
        here = self._folder(home, used.path)
        if here is None or here.backing in (Backing.OWN_DISK, Backing.MEMORY):
            return None
        there = self._folder(node, used.path)
        if there is not None and (here.is_same_share(there) or self._serves(node, there, here)):
            return None
        if there is None and not (used.optional or used.by_hook):
            return None  # it doesn't start, as ``missing`` says
        folder = f"{used.path} ({used.setting})"
        doubt = f"we can't tell whether {folder} has the same data on {node}"
        if there is not None and there.backing in (Backing.SHARE, Backing.UNKNOWN):
            return LeftData(f"{doubt}: it is on {here.mounted} on {home}, and on {there.mounted} there", False)
        if used.by_hook:
            return LeftData(f"{doubt}: only a hook may mount it there", False)
        if there is None:
            return LeftData(f"it keeps data in {folder}, missing on {node}")
        return LeftData(f"it keeps data in {folder}, on {here.mounted}, which {node} hasn't mounted there")

    def _folder(self, node: str, path: str) -> Folder | None:
        return self._at(node, folders.folder_at, path) if self._at(node, guest_paths.exists, path) else None

    def _serves(self, node: str, own: Folder, mounted: Folder) -> bool:
        """Return whether that node exports its own folder, and ``mounted`` is another node's view of it."""
        if own.backing is not Backing.OWN_DISK or (mounted.protocol, mounted.path) != ("nfs", own.path):
            return False
        return not mounted.servers.isdisjoint(self.once(self._site.nodes[node].own_addresses))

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
