"""The three ways into a cluster without an inventory: SSH to one node, a node itself, and a token for its API."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import AuthRefused, SiteError, Unreachable
from pytest_pveha.base.passes import AT_ONCE, in_parallel, one_pass
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.cluster.migration import known_by_file
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.piped_shell import OwnSsh, PeerNode, PipedShell, RootAccess
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Reply, Trust
from pytest_pveha.handles.wire.pvesh import Pvesh, PveshShell
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh

AUDITS = ("Sys.Audit", "VM.Audit", "Datastore.Audit")
"""Privileges of the role PVEAuditor. Without one of them, the API leaves things out of its lists and doesn't say so."""


@dataclass(slots=True)
class Denials:
    """Counts the questions that a token alone can't answer. A check during which it grows has not seen everything."""

    count: int = 0


@dataclass(frozen=True, slots=True)
class WayIn:
    """An open way into a cluster."""

    cluster: str
    api: PveApi
    shells: Mapping[str, Ssh]
    """By node. The node that we came in by is the first."""
    clock: Clock
    denials: Denials = field(default_factory=Denials)
    has_shells: bool = True
    entrance: tuple[str, int] | None = None
    """The API's place at the address that the user came in by; None on a node itself."""
    ssh_options: tuple[str, ...] = ()
    """The options with which ``pveha init`` logs in as the user did."""


@contextmanager
def as_root(
    who: str, way: RootAccess, clock: Clock, tell: Callable[[str], None] = lambda line: None
) -> Iterator[WayIn]:
    """Yield the cluster of the node that this way leads to: its API by pvesh, and the other nodes through this one.

    ``tell`` gets a line of progress, but none while ssh may ask on the terminal.
    """

    def log_in(shell: PipedShell) -> None:
        tell(f"logging in: {shell.who}")
        with suppress(SiteError):  # the shell remembers it, and the checks report it
            shell.open()

    def by_file(node: str) -> bool:
        """Return whether the cluster keeps that node's host keys in a file of their own; True if we can't tell."""
        with suppress(SiteError):  # /etc/pve is the same on all nodes
            return known_by_file(Node(node, local_shell, None, clock, ()))
        return True

    with ExitStack() as stack:
        stack.callback(way.close)
        local_api = PveshShell(who, way, clock)
        local_shell = PipedShell(who, way, clock)
        stack.callback(local_shell.close)
        stack.callback(local_api.close)
        with one_pass(clock):
            cluster = Cluster(Pvesh({who: local_api}))
            name, local, *others = _members(cluster)
            addresses = cluster.addresses()
            peers = {node: PeerNode(way, node, addresses.get(node, node), by_file=by_file(node)) for node in others}
            apis = {local: local_api} | {
                node: PveshShell(f"{node} (from {local})", peers[node], clock) for node in others
            }
            shells = {local: local_shell}
            shells |= {node: PipedShell(f"{node} (from {local})", peers[node], clock) for node in others}
            for shell in (*apis.values(), *shells.values()):
                stack.callback(shell.close)
            online = cluster.membership().online
            offline_apis = [apis[node] for node in others if not online[node]]  # they may only be cut off
            online_nodes = [node for node in others if online[node]]
            online_shells = [apis[node] for node in online_nodes] + [shells[node] for node in online_nodes]
            in_parallel((*offline_apis, *online_shells), log_in, at_once=AT_ONCE + len(offline_apis))
        way_in = WayIn(name, Pvesh(apis), shells, clock)
        if isinstance(way, OwnSsh):
            way_in = replace(way_in, entrance=(way.host, 8006), ssh_options=init_options(way))
        yield way_in


def init_options(login: OwnSsh) -> tuple[str, ...]:
    """Return the options of ``pveha init`` for that login."""
    options = []
    if login.user != "root":
        options += ["--ssh-user", login.user]
    if login.port != 22:
        options += ["--ssh-port", str(login.port)]
    if jump := login.jump():
        options += ["--ssh-jump", jump]
    return tuple(options)


@contextmanager
def by_token(
    place: tuple[str, int], token_id: str, secret: Callable[[], str], trust: Trust, clock: Clock
) -> Iterator[WayIn]:
    """Check the token, and yield the cluster whose API answers at ``place``. No other address is contacted.

    Raises:
        AuthRefused: the token is wrong, or lacks a privilege of PVEAuditor.
    """
    api = PveApi([Endpoint("the API", *place)], token_id, secret, trust, clock)
    try:
        held = Cluster(api).privileges("/")
        if lacking := [privilege for privilege in AUDITS if not held.get(privilege)]:
            user = token_id.partition("!")[0]
            raise AuthRefused(
                f"the token {token_id} lacks {', '.join(lacking)} on /, so it would see only a part of the cluster. "
                f"Type on any node: pveum acl modify / --users {user} --tokens '{token_id}' --roles PVEAuditor"
            )
        name, *nodes = _members(Cluster(api))
    finally:
        api.close()
    auditor = _Auditor([Endpoint(nodes[0], *place)], token_id, secret, trust, clock)
    try:
        shells = dict.fromkeys(nodes, _NoShell(auditor.denials))
        yield WayIn(name, auditor, shells, clock, auditor.denials, has_shells=False, entrance=place)
    finally:
        auditor.close()


def _members(cluster: Cluster) -> tuple[str, ...]:
    """Return the cluster's name, the node that answers, and the other nodes."""
    view = cluster.membership()
    if not view.local:
        raise SiteError(f"{view.asked.endpoint} doesn't say which node it is; look at `pvecm status` there")
    return view.cluster, view.local, *sorted(view.online.keys() - {view.local})


class _Auditor(PveApi):
    """The API for a token that may only look. It waits only once for a node that is gone."""

    def __init__(
        self, endpoints: Sequence[Endpoint], token_id: str, secret: Callable[[], str], trust: Trust, clock: Clock
    ) -> None:
        super().__init__(endpoints, token_id, secret, trust, clock)
        self.denials = Denials()
        self._gone: dict[str, Unreachable] = {}

    def get(self, path: str, /, *, deadline: Deadline | None = None, at: str | None = None, **params: Any) -> Reply:
        """Send the request, and fail at once for a node that was unreachable before.

        ``denials`` counts what the token may not see, so that the caller can list a check among those that need SSH.
        """
        if path == "/access/permissions":  # a check asks that only if it misses something in a list
            self.denials.count += 1
        node = path.split("/")[2] if path.startswith("/nodes/") else ""
        if node in self._gone:
            raise self._gone[node]
        try:
            return super().get(path, deadline=deadline, at=at, **params)
        except Unreachable as error:
            if node and "/storage" not in path:  # a living node is slow to list a silent storage
                self._gone[node] = error
            raise
        except AuthRefused:
            self.denials.count += 1
            raise


class _NoShell(Ssh):
    """The shell of a node for whoever has only a token."""

    exists = False

    def __init__(self, denials: Denials) -> None:
        self._denials = denials

    def run(self, command: str, **how: Any) -> CommandResult:
        self._denials.count += 1
        raise SiteError("a token gives no shell on the nodes")

    def close(self) -> None:
        """There is no connection."""
