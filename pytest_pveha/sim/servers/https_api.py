"""One node's pveproxy: who may send requests, which node answers, and how long that takes.

A request acts on the world at one moment of site time. Where PVE makes its client wait (a wrong token, a dead node
behind the proxy, a changing membership), the wait is site time, taken with ``gate.park``.

Source: pve-http-server's behaviour as measured on a PVE 9.1.9 control plane.
"""

import hmac
import random
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from urllib.parse import unquote

from pytest_pveha.sim.servers.api_registry import CertificateFiles, only_reads
from pytest_pveha.sim.servers.api_routes import ApiError, Call, Listing, Route, find
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.https_server import HttpRequest, HttpsServer, Reply, Tls
from pytest_pveha.sim.servers.ports import Silence, TcpPort
from pytest_pveha.sim.thread_access import Gone, WorldGate
from pytest_pveha.sim.world import versions
from pytest_pveha.sim.world.files import FileTrouble
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.network import API_PORT
from pytest_pveha.sim.world.world import World

BASE = "/api2/json"
ACCESS_LOG = "/var/log/pveproxy/access.log"
REFUSAL_SECONDS = 3.0
"""Seconds by which every 401 is delayed, against guessing."""

NO_ROUTE_SECONDS = (1.9, 3.1)
"""Seconds until the proxy reports No route to host for a dead node (measured)."""
DROPPED_SECONDS = 30.0
"""Seconds until the proxy gives up on a node that drops its packets."""

HANG_SECONDS = 30.0
"""How long the proxy waits for the first byte of another node's answer."""

LOCK_SECONDS = 10.0
"""How long a write tries to get its cluster-wide lock without quorum (measured)."""

CEPH_SECONDS = 5.0
"""PVE's timeout for Ceph's mons."""
SYNC_SECONDS = 5.0
_SYNC_STEP = 0.5


@dataclass(frozen=True, slots=True)
class _Verdict:
    """What is decided when a request arrives, and how long until the client gets the answer."""

    reply: Reply | None = None
    wait: float = 0.0
    until_synced: bool = False


_AT_ONCE = _Verdict()


class ApiServer:
    """The REST API of one node, on a port that shares the node's fate.

    Args:
        tls: a server context with the node's certificate.
        token_id, secret: the only API token there is, as user@realm!id and its value.
        port: where to serve; an open one of its own if None.
        fingerprints: of the nodes' certificates, for /nodes.
        certificate_files: returns a node's certificates, as the API lists them.
    """

    def __init__(
        self,
        node_name: str,
        gate: WorldGate,
        tls: Tls,
        token_id: str,
        secret: str,
        *,
        port: TcpPort | None = None,
        fingerprints: Mapping[str, str] | None = None,
        certificate_files: CertificateFiles = lambda node: [],
    ) -> None:
        self.node_name = node_name
        self.port = port or TcpPort()
        self._gate = gate
        self._token_id = token_id
        self._secret = secret
        self._fingerprints = fingerprints or {}
        self._certificate_files = certificate_files
        self._random = random.Random(f"{gate.world.spec.seed}/{node_name}/api")
        self._asked_while_syncing = 0
        self.https = HttpsServer(node_name, self.port, tls, self.answer)

    def start(self) -> None:
        """Start to answer requests."""
        self.https.start()

    def close(self) -> None:
        """Close the port and reset its connections."""
        self.port.close()

    def answer(self, request: HttpRequest) -> Reply:
        """Return the reply to one request, after the time it takes. Raises Silence if the node died meanwhile."""
        with self._gate.acting(request.sock, reads=only_reads(request.method, request.path)) as world:
            boot = self._boot(world)
            if world.nodes[self.node_name].api_hung:
                raise Silence
            try:
                route, parts = self._authorised(world, request)
                target = self._target(world, parts)
            except ApiError as error:
                verdict = _Verdict(_refusal(error, world.spec.version), REFUSAL_SECONDS if error.status == 401 else 0.0)
            else:
                verdict = self._verdict(world, route, target)
                if not verdict.wait and not verdict.until_synced:
                    return verdict.reply or self._execute(world, target, route, parts, request)
        if verdict.wait:
            self._wait(verdict.wait, request, boot)
        if verdict.reply is not None:
            return verdict.reply
        self._wait_for_sync(request, boot)
        with self._gate.acting(request.sock) as world:
            self._still(world, boot)
            return self._execute(world, target, route, parts, request)

    # --- before it is executed -----------------------------------------------------------------------------------

    def _authorised(self, world: World, request: HttpRequest) -> tuple[Route, dict[str, str]]:
        if not request.path.startswith(BASE):
            raise ApiError(501, f"Method '{request.method} {request.path}' not implemented")
        scheme, _, token = request.authorization.partition("=")
        if scheme != "PVEAPIToken":
            raise ApiError(401, "No ticket")
        token_id, _, secret = token.partition("=")
        if token_id != self._token_id:
            user, _, name = token_id.partition("!")
            raise ApiError(401, f"no such token '{name}' for user '{user}'")
        if 0 < world.points.ask("token_expires", 0) < world.utc_of(world.timeline.now, world.nodes[self.node_name]):
            raise ApiError(401, f"token '{token_id.partition('!')[2]}' access expired")
        if not hmac.compare_digest(secret.encode(), self._secret.encode()):
            raise ApiError(401, "invalid token value!")
        path = request.path.removeprefix(BASE) or "/"
        route, parts = find(request.method, path, world.spec.version)
        if "%" in path:
            parts = {name: unquote(value) for name, value in parts.items()}
        if refusal := route.refused(world.access, parts):
            raise refusal
        return route, parts

    def _target(self, world: World, parts: Mapping[str, str]) -> Node:
        """Return the node that executes the request: this one, unless the path names another."""
        name = parts.get("node", self.node_name)
        if name == "localhost":
            name = self.node_name
        if name not in world.nodes:
            reason = f"failed to get address info for: {name}: Name or service not known"
            raise ApiError(500, f"hostname lookup '{name}' failed - {reason}")
        return world.nodes[name]

    def _verdict(self, world: World, route: Route, target: Node) -> _Verdict:
        """Return whether the request can be executed now, later, or not at all."""
        if target.name != self.node_name:
            if target.running and target.api_hung:
                return _Verdict(_unreachable("Connection timed out", 596), HANG_SECONDS)
            if not target.running or not (world.nodes[self.node_name].link_up and target.link_up):
                return _Verdict(_unreachable("No route to host"), self._random.uniform(*NO_ROUTE_SECONDS))
            if not world.network.talks(world.nodes[self.node_name], target, API_PORT):
                return _Verdict(_unreachable("Connection timed out"), DROPPED_SECONDS)
            if not target.api_up:
                return _Verdict(_unreachable("Connection refused"))
        if route.reads_cluster and target.syncing:
            # some worker processes have what they need in hand, others hang in pmxcfs
            self._asked_while_syncing += 1
            return _Verdict(until_synced=self._asked_while_syncing % 2 == 1)
        if route.lock and not world.quorate(target) and not target.syncing:
            error = ApiError(500, f"cfs-lock '{route.lock}' error: no quorum!")
            return _Verdict(_refusal(error, world.spec.version), LOCK_SECONDS)
        if route.asks_ceph and world.ceph is not None and not world.ceph.answers(target):
            return _Verdict(wait=CEPH_SECONDS)
        return _Verdict(wait=route.slow(world, target)) if route.slow is not None else _AT_ONCE

    # --- waiting -------------------------------------------------------------------------------------------------

    def _boot(self, world: World) -> str:
        """Return the id of the boot that answers. Raises Silence if the node doesn't run."""
        node = world.nodes[self.node_name]
        if not node.running:
            raise Silence
        return node.boot_id

    def _still(self, world: World, boot: str) -> None:
        if self._boot(world) != boot:
            raise Silence

    def _wait(self, seconds: float, request: HttpRequest, boot: str) -> None:
        """Wait for seconds of site time, if the node still lives and the client still waits."""
        try:
            self._gate.park(seconds)
        except Gone:
            with self._gate.acting() as world:
                self._still(world, boot)
            raise
        with self._gate.acting(request.sock) as world:
            self._still(world, boot)

    def _wait_for_sync(self, request: HttpRequest, boot: str) -> None:
        waited = 0.0
        while waited < SYNC_SECONDS:
            with self._gate.acting(request.sock) as world:
                self._still(world, boot)
                if not world.nodes[self.node_name].syncing:
                    return
            self._wait(_SYNC_STEP, request, boot)
            waited += _SYNC_STEP

    # --- executing -----------------------------------------------------------------------------------------------

    def _execute(
        self, world: World, target: Node, route: Route, parts: Mapping[str, str], request: HttpRequest
    ) -> Reply:
        """Carry the request out and return the reply, unless a planted defect loses one of them."""
        lost = world.points.ask("api_call_loses", "", request.method, request.path.removeprefix(BASE))
        if not lost:
            return self._reply(world, target, route, parts, request)
        if lost == "answer":
            self._reply(world, target, route, parts, request)
        return _unreachable("Broken pipe", 596)

    def _reply(self, world: World, target: Node, route: Route, parts: Mapping[str, str], request: HttpRequest) -> Reply:
        call = Call(
            NodeFacts(world, target), self._token_id, request.params, self._fingerprints, self._certificate_files
        )
        try:
            data = route.function(call, **parts)
        except ApiError as error:
            return _refusal(error, world.spec.version)
        if request.method != "GET" and not request.path.endswith(("/agent/ping", "/agent/exec")):
            self._log(world, request)
        if isinstance(data, Listing):
            return Reply.of({"data": data.data, "total": data.total})
        return Reply.of({"data": data})

    def _log(self, world: World, request: HttpRequest) -> None:
        """Write the request to this node's access log (pve-http-server, AnyEvent.pm, log_request).

        Requests that only read are left out, and so are the polls of agents: each new line copies the whole log.
        """
        node = world.nodes[self.node_name]
        files = world.files[self.node_name]
        moment = datetime.fromtimestamp(world.utc_of(world.timeline.now, node), UTC)
        line = (
            f"::ffff:10.99.0.1 - {self._token_id} [{moment:%d/%m/%Y:%H:%M:%S %z}] "
            f'"{request.method} {request.path} HTTP/1.1" 200 13\n'
        )
        with suppress(FileTrouble):
            files.make_folder(ACCESS_LOG.rpartition("/")[0], parents=True)
            files.write(ACCESS_LOG, line, append=True)


def _refusal(error: ApiError, version: str) -> Reply:
    """Return PVE's error: in the reason phrase, and since libpve-http-server-perl 5.2.0 in the body too."""
    document: dict[str, object] = {"data": None}
    if versions.has(version, versions.MESSAGE):
        document["message"] = error.message + "\n"
    if error.errors:
        document["errors"] = dict(error.errors)
    return Reply.of(document, status=error.status, reason=error.message)


def _unreachable(reason: str, status: int = 595) -> Reply:
    """Return a proxying node's error for a node that it can't reach, or that doesn't answer: no body."""
    return Reply(status, reason)
