"""The Proxmox Backup Server: which backups it has, whether it verified them, and who owns them.

Shapes: proxmox-backup 3.2.4, pbs-api-types/src/datastore.rs (SnapshotListItem, DataStoreStatus). The schema of the API
viewer of Proxmox Backup 4 has the same fields, and ``backend-type`` in a datastore's status.
"""

import re
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, an_object, some_rows
from pytest_pveha.handles.wire.pve_api import PveApi, api_path
from pytest_pveha.terms.guest_id import GuestId

AUDIT = "Datastore.Audit"
"""Without this privilege the server lists only our token's own backups."""

_KINDS = frozenset({"vm", "ct"})
_UPID_START = re.compile(r"UPID:[^:]*:[0-9A-Fa-f]{8}:[0-9A-Fa-f]{8,9}:[0-9A-Fa-f]{8,16}:(?P<start>[0-9A-Fa-f]{8}):.*")
"""Node, process, process start in hundredths of a second since boot (nine digits after 497 days), task start, rest
(proxmox-backup 2.0, pbs-api-types/src/upid.rs)."""
_NO_FOLDER = "ENOENT"


@dataclass(frozen=True, slots=True)
class PbsSnapshot:
    """A backup on the server."""

    sid: str
    taken: int
    """Epoch seconds by the clock of the machine that made it."""
    owner: str
    verification: str
    """``ok`` or ``failed``; empty if it was never verified, which doesn't count as ok."""
    verified: int | None
    """The start of the verification in epoch seconds of the server's clock; None if unknown."""
    size: int
    protected: bool
    key: str
    """The fingerprint of the encryption key; empty if the backup isn't encrypted."""
    files: tuple[str, ...]


def may_restore(user: str, owner: str) -> bool:
    """Return whether that user or token may restore that owner's backups without the privilege Datastore.Read.

    A user owns the backups of its tokens, a token only its own; root@pam may do everything (proxmox-backup 3.2.4,
    src/api2/reader/mod.rs; pbs-config/src/cached_user_info.rs, is_superuser).
    """
    return user in (owner, owner.partition("!")[0], "root@pam")


class Pbs:
    """A datastore, or a namespace in it. Keeps no state."""

    def __init__(self, api: PveApi, address: str, datastore: str, namespace: str, fingerprint: str = "") -> None:
        self._api = api
        self.address = address
        self.datastore = datastore
        self.namespace = namespace
        """Empty for the root namespace."""
        self.fingerprint = fingerprint
        """The fingerprint of the server's certificate in the inventory; empty if the inventory names a CA instead."""

    def close(self) -> None:
        """Close the connections to the server."""
        self._api.close()

    def version(self, deadline: Deadline | None = None) -> str:
        """Return the server's version, such as ``3.2.4``."""
        body = an_object(self._api.get("/version", deadline=deadline).value, "GET /version")
        return ".".join(part for part in (body.word("version"), body.word("release", "")) if part)

    def usage(self, deadline: Deadline | None = None) -> tuple[int, int]:
        """Return total and used bytes of the datastore; both are 0 if our token may not see them."""
        path = self._path("status")
        body = an_object(self._api.get(path, deadline=deadline).value, f"GET {path}")
        return body.count("total"), body.count("used")

    def rights(self, deadline: Deadline | None = None) -> frozenset[str]:
        """Return our token's privileges on the backups (GET access/permissions: path → privilege → propagated)."""
        path = "/".join(("/datastore", self.datastore, *([self.namespace] if self.namespace else [])))
        reply = self._api.get("/access/permissions", deadline=deadline, path=path).value
        body = an_object(reply, "GET /access/permissions")
        return frozenset(body.part(path).values)

    def snapshots(self, deadline: Deadline | None = None, sid: str | None = None) -> tuple[PbsSnapshot, ...]:
        """Return the backups of that guest, or of all guests in the namespace, newest first.

        Without Datastore.Audit the server lists only our token's own. Backups of hosts, and manual ones with a name
        instead of a number, are left out, as in PVE (PBSPlugin.pm). So are unfinished ones, which have no size.
        """
        path = self._path("snapshots")
        params = {"ns": self.namespace} if self.namespace else {}
        if sid is not None:
            kind, number = GuestId.of(sid)
            params |= {"backup-type": kind, "backup-id": number}
        try:
            reply = self._api.get(path, deadline=deadline, **params).value
        except ProtocolError as error:
            if self.namespace and _NO_FOLDER in str(error):
                where = f"datastore {self.datastore} has no namespace {self.namespace!r}; correct backup.pbs.namespace"
                raise ProtocolError(f"{where} ({error})", status=error.status) from None
            raise
        rows = [row for row in some_rows(reply, f"GET {path}") if row.values.get("size") is not None]
        snapshots = [_snapshot(row) for row in rows if row.word("backup-type") in _KINDS and _is_number(row)]
        return tuple(sorted(snapshots, key=lambda snapshot: (-snapshot.taken, snapshot.sid)))

    def _path(self, what: str) -> str:
        return api_path("admin", "datastore", self.datastore, what)


def _is_number(row: JsonObject) -> bool:
    number = row.word("backup-id")
    return number.isascii() and number.isdigit()


def _snapshot(row: JsonObject) -> PbsSnapshot:
    verification = row.part("verification")
    start = _UPID_START.fullmatch(verification.word("upid", ""))
    return PbsSnapshot(
        sid=f"{row.word('backup-type')}:{row.word('backup-id')}",
        taken=row.count("backup-time"),
        owner=row.word("owner", ""),
        verification=verification.word("state", ""),
        verified=int(start["start"], 16) if start else None,
        size=row.count("size"),
        protected=row.truth("protected", False),
        key=row.word("fingerprint", ""),
        files=tuple(file.word("filename") for file in row.rows("files")),
    )
