"""The REST API of the Proxmox Backup Server, read-only except for its login.

Facts: proxmox-backup 3.2.4 (src/api2/admin/datastore.rs, src/api2/access/mod.rs, src/backup/hierarchy.rs,
pbs-api-types/src/datastore.rs); proxmox-rest-server as it stood there until 2022 (formatter.rs, rest.rs). Errors are
plain text with a JSON content type. A refused login is answered three seconds late. The server checks the token's
privilege before it looks for the datastore, so a wrong name is refused like a missing right. The contract tests
compare it with the replies of a real 4.1.1.
"""

import hmac
import re
import ssl
from collections.abc import Callable
from http.cookies import SimpleCookie
from typing import Any
from urllib.parse import unquote

from pytest_pveha.sim.servers.https_server import HttpRequest, HttpsServer, Reply
from pytest_pveha.sim.servers.ports import Silence, TcpPort
from pytest_pveha.sim.thread_access import WorldGate
from pytest_pveha.sim.world.pbs import TOTAL, BackupSnapshot, Pbs, whole
from pytest_pveha.sim.world.world import World

BASE = "/api2/json"
REFUSAL_SECONDS = 3.0
TICKET_SECONDS = 7200.0
VERSION = {"version": "4.1", "release": "1", "repoid": "c0b4e5998"}

_READ = ("Datastore.Audit", "Datastore.Backup")
_PREFIX = re.compile(r"PBSAPIToken[= ]")


class _Refused(Exception):
    """An error with its status; the text is the whole body."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


class PbsServer:
    """The backup server's API on a port of its own."""

    def __init__(
        self, gate: WorldGate, tls: ssl.SSLContext, token_id: str, secret: str, *, port: TcpPort | None = None
    ) -> None:
        self.port = port or TcpPort()
        self._gate = gate
        self._token_id = token_id
        self._secret = secret
        self._tickets: dict[str, int] = {}
        self.https = HttpsServer("pbs", self.port, tls, self.answer, server="proxmox-backup")

    def start(self) -> None:
        """Start to answer requests."""
        self.https.start()

    def answer(self, request: HttpRequest) -> Reply:
        """Return the reply to one request. Raises Silence if the server is gone."""
        with self._gate.acting(request.sock) as world:
            if not world.pbs.answering:
                raise Silence
            try:
                return Reply.of({"data": self._told(world, request)})
            except _Refused as refused:
                reply = Reply(refused.status, _REASONS.get(refused.status, ""), refused.text.encode())
        if reply.status == 401:
            self._gate.park(REFUSAL_SECONDS)
        return reply

    def _told(self, world: World, request: HttpRequest) -> Any:
        path = request.path.removeprefix(BASE)
        if path == "/access/ticket" and request.method == "POST":
            return self._login(world, request)
        self._known(world, request)
        for method, pattern, needs, act in _ROUTES:
            if method == request.method and (match := re.fullmatch(pattern, path)):
                parts = [unquote(part) for part in match.groups()]
                _allowed(world.pbs, needs, parts, None if path.endswith("/status") else request.params.get("ns", ""))
                return act(world, request.params, *parts)
        raise _Refused(404, f"Path '{request.path}' not found.")

    def _login(self, world: World, request: HttpRequest) -> dict[str, str]:
        """Return a ticket for the only user, whose password is the token's secret."""
        user = self._token_id.partition("!")[0]
        given = request.params.get("username", ""), request.params.get("password", "")
        if given[0] != user or not hmac.compare_digest(given[1].encode(), self._secret.encode()):
            raise _Refused(401, "permission check failed.")
        ticket = f"PBS:{user}:{len(self._tickets):08X}::{self._secret[:8]}{len(self._tickets)}"
        self._tickets[ticket] = world.timeline.now + round(TICKET_SECONDS * 1e9)
        return {"ticket": ticket, "CSRFPreventionToken": f"{len(self._tickets):08X}:csrf", "username": user}

    def _known(self, world: World, request: HttpRequest) -> None:
        cookie = SimpleCookie(request.cookie).get("PBSAuthCookie")
        if cookie is not None and self._tickets.get(unquote(cookie.value), -1) > world.timeline.now:
            return
        token, colon, secret = _PREFIX.sub("", request.authorization, count=1).rpartition(":")
        matches = _PREFIX.match(request.authorization) and colon and token == self._token_id
        if not (matches and hmac.compare_digest(secret.encode(), self._secret.encode())):
            raise _Refused(401, "authentication failed - invalid credentials")


_REASONS = {400: "Bad Request", 401: "Unauthorized", 403: "Forbidden", 404: "Not Found"}


def _allowed(pbs: Pbs, needs: tuple[str, ...], parts: list[str], space: str | None) -> None:
    """Check that the token has one of these privileges there, and that the datastore exists.

    The error names the missing privileges with their path, except for requests about the whole datastore (space: None).
    """
    assert pbs.spec is not None
    if not parts:
        return
    held = set(_held(pbs)) if parts[0] == pbs.spec.datastore else set()
    if not held & set(needs):
        if space is None:
            raise _Refused(403, "permission check failed")
        path = "/".join(("/datastore", parts[0], *([space] if space else [])))
        raise _Refused(403, f"permission check failed - missing {'|'.join(needs)} on {path}")


def _held(pbs: Pbs) -> list[str]:
    """Return the token's privileges on the only datastore; it has none elsewhere."""
    assert pbs.spec is not None
    return [privilege for privilege in _READ if privilege not in pbs.spec.token_lacks]


def _version(world: World, params: dict[str, str]) -> dict[str, str]:
    return VERSION


def _permissions(world: World, params: dict[str, str]) -> dict[str, dict[str, bool]]:
    """Return the token's privileges by path, and whether each holds below; paths without any are left out."""
    spec = world.pbs.spec
    held = _held(world.pbs)
    assert spec is not None
    store = f"/datastore/{spec.datastore}"
    path = params.get("path") or store
    return {path: dict.fromkeys(held, True)} if held and f"{path}/".startswith(f"{store}/") else {}


def _stores(world: World, params: dict[str, str]) -> list[dict[str, Any]]:
    spec = world.pbs.spec
    assert spec is not None
    return [] if not _held(world.pbs) else [{"store": spec.datastore, "comment": "guests"}]


def _status(world: World, params: dict[str, str], store: str) -> dict[str, Any]:
    used = world.pbs.used
    return {"total": TOTAL, "used": used, "avail": TOTAL - used}


def _namespaces(world: World, params: dict[str, str], store: str) -> list[dict[str, str]]:
    spec = world.pbs.spec
    assert spec is not None
    return [{"ns": ""}, *([{"ns": spec.namespace}] if spec.namespace else [])]


def _chosen(world: World, params: dict[str, str]) -> list[BackupSnapshot]:
    """Return the namespace's snapshots that the token may see: all with Datastore.Audit, else its own, so none."""
    spec = world.pbs.spec
    assert spec is not None
    space = params.get("ns", "")
    kind = params.get("backup-type")
    number = params.get("backup-id")
    if space not in ("", spec.namespace):
        if kind and number:  # its owner cannot be read, which is written to the server's log alone
            return []
        raise _Refused(400, "ENOENT: No such file or directory")
    return [
        snapshot
        for snapshot in world.pbs.on(world.pbs.storages[-1])
        if space == spec.namespace
        and kind in (None, snapshot.kind)
        and number in (None, str(snapshot.vmid))
        and "Datastore.Audit" in _held(world.pbs)
    ]


def _snapshots(world: World, params: dict[str, str], store: str) -> list[dict[str, Any]]:
    return [_entry(snapshot) for snapshot in _chosen(world, params)]


def _groups(world: World, params: dict[str, str], store: str) -> list[dict[str, Any]]:
    groups: dict[tuple[str, int], list[BackupSnapshot]] = {}
    for snapshot in _chosen(world, params):
        groups.setdefault((snapshot.kind, snapshot.vmid), []).append(snapshot)
    return [
        {
            "backup-type": kind,
            "backup-id": str(vmid),
            "last-backup": max(snapshot.time for snapshot in kept),
            "backup-count": len(kept),
            "files": list(kept[0].files),
            "owner": kept[0].owner,
        }
        for (kind, vmid), kept in groups.items()
    ]


def _tasks(world: World, params: dict[str, str]) -> list[dict[str, Any]]:
    return []


def _entry(snapshot: BackupSnapshot) -> dict[str, Any]:
    mode = "encrypt" if snapshot.fingerprint else "none"
    entry: dict[str, Any] = {
        "backup-type": snapshot.kind,
        "backup-id": str(snapshot.vmid),
        "backup-time": snapshot.time,
        "files": [{"filename": name, "crypt-mode": mode, "size": snapshot.size // 100 + 1} for name in snapshot.files],
        "size": snapshot.size,
        "owner": snapshot.owner,
        "protected": snapshot.protected,
        "comment": snapshot.config.get("name") or snapshot.config.get("hostname", ""),
    }
    if snapshot.fingerprint:
        entry["fingerprint"] = whole(snapshot.fingerprint)
    if snapshot.verification is not None:
        entry["verification"] = snapshot.verify_state
    if not snapshot.finished:  # these come from the manifest, which is written last
        return {key: entry[key] for key in entry if key not in ("size", "comment", "fingerprint", "verification")}
    return entry


_ROUTES: tuple[tuple[str, str, tuple[str, ...], Callable[..., Any]], ...] = (
    ("GET", "/version", (), _version),
    ("GET", "/access/permissions", (), _permissions),
    ("GET", "/admin/datastore", (), _stores),
    ("GET", "/admin/datastore/([^/]+)/status", _READ, _status),
    ("GET", "/admin/datastore/([^/]+)/snapshots", _READ, _snapshots),
    ("GET", "/admin/datastore/([^/]+)/groups", _READ, _groups),
    ("GET", "/admin/datastore/([^/]+)/namespace", _READ, _namespaces),
    ("GET", "/nodes/localhost/tasks", (), _tasks),
)
