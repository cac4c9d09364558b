"""Backups as PVE shows them, and the storages that they lie on and are restored to.

Sources: the official REST schema (…/storage/{storage}/content and …/status, vzdump/extractconfig); volume ids of
backups on a Proxmox Backup Server: pve-storage, PBSPlugin; of vzdump files: Storage.pm's archive_info. PVE's lists
leave out, without a word, what our token may not see (pve-storage 8.3.8 and 9.1.7: API2/Storage/Content.pm,
Storage.pm's check_volume_access).
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError
from pytest_pveha.base.passes import is_planning, once_per_plan
from pytest_pveha.handles.backup.isolation import addresses
from pytest_pveha.handles.cluster import access
from pytest_pveha.handles.json_reply import JsonObject, an_object, kind, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.pve_api import PveApi, api_path
from pytest_pveha.inventory.storage import Backup as Block
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.guest_os import identity_of
from pytest_pveha.terms.identity import identity
from pytest_pveha.terms.replaced_guests import is_replaced

KEYS = "/etc/pve/priv/storage"
"""PVE stores the keys of encrypted backups here, as ``STORAGE.enc``."""

WRONG_KEY = "wrong key - "
NOT_OWNER = "backup owner check failed"
"""Words of the errors with which a backup can't be opened (seen with Proxmox Backup Server 4.1.1)."""

LOCKED = re.compile(r"locked by another operation|unable to acquire (?:shared )?(?:snapshot )?lock")
"""A backup can't be opened while a sync or a prune job holds its lock (proxmox-backup, snapshot_reader.rs)."""

_SNAPSHOT = re.compile(r"[^:\s/]+:backup/(?P<kind>vm|ct)/(?P<number>[0-9]{1,9})/\S+")
_FILE = re.compile(r"[^:\s/]+:backup/vzdump-(?P<kind>qemu|lxc)-(?P<number>[0-9]{1,9})-[0-9_]{10}-[0-9_]{8}\.[a-z0-9.]+")
"""A vzdump file under the name that it was given. Only that name tells when the backup was made."""
_KINDS = {"vm": "vm", "qemu": "vm", "ct": "ct", "lxc": "ct"}
_UNFINISHED = 1
"""The size that PVE lists for a snapshot without a manifest: one that is being written, or was aborted (pve-storage
9.1.7, PBSPlugin.pm, list_volumes)."""
_SAVED = re.compile(r"#qmdump#map:(?P<key>[^:\s]+):.*")
"""vzdump adds such a line for each drive of a VM that it saves (qemu-server 9.2.6, VZDump/QemuServer.pm, assemble)."""
_SETTING = re.compile(r"(?P<key>[a-z0-9_.]+): ?(?P<value>.*)")


@dataclass(frozen=True, slots=True)
class Backup:
    """A backup of a guest, by its volume id."""

    volume: str
    sid: str
    taken: int
    """Epoch seconds, by the clock of the node that made it."""
    size: int
    verification: str
    """``ok`` or ``failed``; empty if it was never verified, or the storage doesn't say."""
    key: str
    """The fingerprint of the encryption key, or ``1``; empty if the backup isn't encrypted."""
    protected: bool

    @property
    def storage(self) -> str:
        return self.volume.partition(":")[0]

    @property
    def is_file(self) -> bool:
        """Whether it is a vzdump file. PVE verifies no such file, and restores none live."""
        return _FILE.fullmatch(self.volume) is not None


@dataclass(frozen=True, slots=True)
class Contents:
    """What a backup says about its guest."""

    settings: dict[str, str]
    """The guest's configuration, without its snapshots."""
    saved: frozenset[str] = frozenset()
    """The keys of a VM's drives whose data the backup has."""
    taken: int = 0
    """Epoch seconds."""

    @property
    def name(self) -> str:
        """The guest's name; empty if it has none."""
        return self.settings.get("name") or self.settings.get("hostname", "")

    @property
    def is_template(self) -> bool:
        return self.settings.get("template") == "1"

    def is_of_another(self, guest: Mapping[str, str]) -> bool:
        """Return whether the backup must not count as that of the guest with this configuration.

        A backup is named only by a number, which another cluster or an earlier guest may have used too.
        Clones of one template differ only in their identity.
        """
        return is_replaced(identity_of(self.settings), identity_of(guest)) or self.is_surely_of_another(guest)

    def is_surely_of_another(self, guest: Mapping[str, str]) -> bool:
        """Return whether this backup is certainly not of the guest with that configuration.

        If both have a uid (in ``meta``, since PVE 9.3), that decides. But another uid proves nothing if the guest got
        it after the backup: an older node may have dropped the first. Then, or without uids, both must have identifying
        marks, such as MAC addresses, and share none.
        """
        saved_uid, _ = identity(self.settings.get("meta", ""))
        uid, uid_since = identity(guest.get("meta", ""))
        if saved_uid and uid and (saved_uid == uid or uid_since < self.taken):
            return saved_uid != uid
        saved_marks = _marks(self.settings)
        present_marks = _marks(guest)
        return bool(saved_marks and present_marks) and saved_marks.isdisjoint(present_marks)

    def is_of_another_site(self, guest: Mapping[str, str]) -> bool:
        """Like ``is_of_another``, but other MAC addresses suffice: two sites often use the same numbers and names."""
        theirs = addresses(self.settings)
        ours = addresses(guest)
        return self.is_of_another(guest) or (bool(theirs and ours) and theirs.isdisjoint(ours))


def _marks(settings: Mapping[str, str]) -> set[str]:
    """Return what identifies a guest: MAC addresses, a VM's UUID and creation time, and a container's host name."""
    parts = f"{settings.get('smbios1', '')},{settings.get('meta', '')}".lower().split(",")
    marks = {part for part in parts if part.startswith(("uuid=", "ctime="))}
    return {*marks, *addresses(settings), settings.get("hostname", "")} - {""}


@dataclass(frozen=True, slots=True)
class StorageUsage:
    """The size and use of a storage in bytes, as one node sees them."""

    active: bool
    total: int
    used: int


class Backups:
    """The backups on the storage that a block ``backup`` names. Keeps no state."""

    def __init__(self, api: PveApi, block: Block) -> None:
        self._api = api
        self.block = block
        """The inventory's block ``backup``."""

    def every(self, node: str, deadline: Deadline | None = None, *, sid: str = "") -> tuple[Backup, ...]:
        """Return the finished backups of all guests that our token may see, as that node lists them, newest first.

        A guest without a backup here has none only if ``hidden`` doesn't list it.

        Args:
            sid: ask only for that guest's number, which is much faster on a large datastore.
        """
        if sid and is_planning() and self.shared(deadline):  # a plan asks for each guest: list them all once
            key = self._api, self.block.storage
            # all nodes share that one list, so ask each node once, only to raise if it can't read the storage
            once_per_plan((*key, node), lambda: self._listed(node, deadline, sid))
            by_number = once_per_plan(key, lambda: self._by_number(node))
            if by_number is not None:
                return tuple(by_number.get(GuestId.of(sid).number, ()))
        return self._listed(node, deadline, sid)

    def _by_number(self, node: str) -> dict[str, list[Backup]] | None:
        """Return all backups by their guest's number; None if the storage doesn't list them at once."""
        try:
            listed = self._listed(node, None, "")
        except SiteError:  # pveproxy gives up on a large datastore
            return None
        return grouped(listed, lambda backup: GuestId.of(backup.sid).number)

    def _listed(self, node: str, deadline: Deadline | None, sid: str) -> tuple[Backup, ...]:
        """Ask the node for the finished backups of that guest's number, or of all guests, newest first."""
        path = api_path("nodes", node, "storage", self.block.storage, "content")
        only = {"vmid": GuestId.of(sid).number} if sid else {}
        rows = some_rows(self._api.get(path, deadline=deadline, content="backup", **only).value, f"GET {path}")
        backups = []
        for row in rows:
            volume = row.word("volid")
            match = _SNAPSHOT.fullmatch(volume) or _FILE.fullmatch(volume)  # on a backup server, or a vzdump file
            if match and row.count("size") != _UNFINISHED:
                backups.append(_backup(row, match))
        return tuple(sorted(backups, key=lambda backup: (-backup.taken, backup.volume)))

    def of(self, sid: str, node: str, deadline: Deadline | None = None) -> tuple[Backup, ...]:
        """Return that guest's backups, newest first. AuthRefused if our token may not see them."""
        backups = tuple(backup for backup in self.every(node, deadline, sid=sid) if backup.sid == sid)
        if not backups and (hidden := self.hidden([sid], deadline)):
            raise AuthRefused(unseen(hidden))
        return backups

    def hidden(self, sids: Iterable[str], deadline: Deadline | None = None) -> dict[str, frozenset[access.Right]]:
        """Return the guests whose backups our token may not see, each with the missing rights."""
        storage_path = f"/storage/{self.block.storage}"
        guests = list(sids)
        held = access.privileges(self._api, storage_path, deadline) if guests else {}
        if "Datastore.Allocate" in held:
            return {}
        # without that privilege, PVE shows a guest's backups only to a token that has both of the next two
        hidden = {}
        for sid in guests:
            guest_path = f"/vms/{GuestId.of(sid).number}"
            missing = frozenset() if "Datastore.AllocateSpace" in held else {(storage_path, "Datastore.AllocateSpace")}
            if "VM.Backup" not in access.privileges(self._api, guest_path, deadline):
                missing = missing | {(guest_path, "VM.Backup")}
            if missing:
                hidden[sid] = frozenset(missing)
        return hidden

    def settings(self, backup: Backup, node: str, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the guest's configuration in the backup, without its snapshots."""
        return self.contents(backup, node, deadline).settings

    def contents(self, backup: Backup, node: str, deadline: Deadline | None = None) -> Contents:
        """Return the guest's configuration in the backup, and which of its drives were saved."""
        read = partial(self._contents, backup, node, deadline)
        # a file's name may be in the folders of several nodes, but a snapshot is the same on all
        return read() if backup.is_file else once_per_plan((self._api, backup.volume), read)

    def _contents(self, backup: Backup, node: str, deadline: Deadline | None) -> Contents:
        """Ask the node for the guest's configuration in the backup: its settings, and which drives were saved."""
        path = api_path("nodes", node, "vzdump", "extractconfig")
        text = self._api.get(path, deadline=deadline, volume=backup.volume).value
        if not isinstance(text, str):
            raise ProtocolError(f"GET {path}: expected a configuration, got {kind(text)}")
        settings: dict[str, str] = {}
        for line in text.splitlines():
            if line.startswith("["):  # the snapshots begin
                break
            if match := _SETTING.fullmatch(line):
                settings[match["key"]] = match["value"]
        saved = frozenset(hint["key"] for hint in map(_SAVED.fullmatch, text.splitlines()) if hint)
        return Contents(settings, saved, backup.taken)

    def key_on(self, node: Node, deadline: Deadline | None = None) -> bool:
        """Return whether that node has the key of encrypted backups (PBSPlugin in pve-storage), without reading it."""
        try:
            node.command(deadline, "stat", "-c", "%s", f"{KEYS}/{self.block.storage}.enc")
        except ProtocolError as error:
            if "No such file" in str(error):
                return False
            raise
        return True

    def storage(self, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the configuration of the backups' storage: ``type``, ``server``, ``datastore`` and so on."""
        path = "/storage"
        rows = some_rows(self._api.get(path, deadline=deadline).value, f"GET {path}")
        matches = [row for row in rows if row.values.get("storage") == self.block.storage]
        if len(matches) != 1:
            raise ProtocolError(f"GET {path}: no storage {self.block.storage!r} is listed; may our token see it?")
        return {key: str(value) for key, value in matches[0].values.items() if isinstance(value, str | int)}

    def shared(self, deadline: Deadline | None = None) -> bool:
        """Return whether all nodes see the same backups. Otherwise each node has those that it made."""
        return once_per_plan((self._api, self.block.storage, "shared"), lambda: self._is_shared(deadline))

    def _is_shared(self, deadline: Deadline | None) -> bool:
        rows = some_rows(self._api.get("/storage", deadline=deadline).value, "GET /storage")
        mine = [row for row in rows if row.values.get("storage") == self.block.storage]
        return all(row.word("type") == "pbs" or row.truth("shared", False) for row in mine)

    def room(self, storage: str, node: str, deadline: Deadline | None = None) -> StorageUsage:
        """Return the size and use of that storage."""
        path = api_path("nodes", node, "storage", storage, "status")
        body = an_object(self._api.get(path, deadline=deadline).value, f"GET {path}")
        return StorageUsage(body.truth("active", False), body.count("total", 0), body.count("used", 0))

    def disks(self, storage: str, sid: str, node: str, deadline: Deadline | None = None) -> Mapping[str, int]:
        """Return that guest's volumes on that storage, each with its size in bytes, whatever the guest's configuration
        says.

        AuthRefused if the list is empty and our token might not see them.
        """
        path = api_path("nodes", node, "storage", storage, "content")
        number = GuestId.of(sid).number
        rows = some_rows(self._api.get(path, deadline=deadline, vmid=number).value, f"GET {path}")
        guest_rows = [row for row in rows if row.count("vmid", 0) == int(number)]
        sizes = {row.word("volid"): row.count("size", 0) for row in guest_rows if row.values.get("content") != "backup"}
        if not sizes:
            self._require_right_to_list(storage, f"/vms/{number}", deadline)
        return sizes

    def _require_right_to_list(self, storage: str, guest_path: str, deadline: Deadline | None) -> None:
        """Raise AuthRefused unless our token may see that guest's disks there."""
        storage_path = f"/storage/{storage}"
        held = access.privileges(self._api, storage_path, deadline)
        if "Datastore.Allocate" in held:
            return
        missing = set() if "Datastore.Audit" in held else {(storage_path, "Datastore.Audit")}
        if "VM.Config.Disk" not in access.privileges(self._api, guest_path, deadline):
            missing.add((guest_path, "VM.Config.Disk"))
        if missing:
            raise AuthRefused(
                f"can't tell whether a disk of {guest_path} is on {storage}: PVE's list omits what our API "
                f"token may not see; {access.grant(missing)}"
            )


def unseen(hidden: Mapping[str, frozenset[access.Right]]) -> str:
    """Say whose backups are hidden from our token, and which rights to grant, by the result of ``hidden``."""
    return (
        f"our API token may not see the backups of {', '.join(sorted(hidden))}, and PVE omits them from its list "
        f"silently; {access.grant(frozenset().union(*hidden.values()))}"
    )


def _backup(row: JsonObject, volume: re.Match[str]) -> Backup:
    return Backup(
        volume=volume[0],
        sid=f"{_KINDS[volume['kind']]}:{volume['number']}",
        taken=row.count("ctime"),
        size=row.count("size"),
        verification=row.part("verification").word("state", ""),
        key=row.word("encrypted", ""),
        protected=row.truth("protected", False),
    )
