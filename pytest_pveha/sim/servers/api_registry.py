"""Registers the REST API's functions by path, method, version and privilege, and finds them for a request.

Error texts as recorded on a PVE 9.1.9 control plane.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, wraps
from typing import Any

from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.world import versions
from pytest_pveha.sim.world.access import AccessControl
from pytest_pveha.sim.world.model import Guest, Node, Refused
from pytest_pveha.sim.world.world import World

PARAMETERS = "Parameter verification failed."
ROOT = "root@pam"
"""The user of pvesh, who may do everything."""
AUDIT = ("Sys.Audit",)
CONSOLE = ("Sys.Console",)

CertificateFiles = Callable[[str], list[dict[str, Any]]]
"""Returns the certificates of the node with that name."""


class ApiError(Exception):
    """PVE refuses a request: its status code, and the text of reason phrase and body."""

    def __init__(self, status: int, message: str, errors: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.errors = errors


@dataclass(slots=True)  # not frozen, which is three times as slow to make
class Call:
    """One request at the node that executes it."""

    facts: NodeFacts
    user: str
    """The user's name in tasks: user@realm!tokenid."""
    params: Mapping[str, str] = field(default_factory=dict)
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    certificate_files: CertificateFiles = lambda node: []

    @property
    def node(self) -> Node:
        """The node that executes the request."""
        return self.facts.node

    @property
    def world(self) -> World:
        """What it acts on."""
        return self.facts.world

    def number(self, name: str) -> int | None:
        """Return the parameter as a number, None if it isn't given."""
        text = self.params.get(name)
        if text is None:
            return None
        if not text.isdigit():
            raise ApiError(400, PARAMETERS, {name: f"type check ('integer') failed - got '{text}'"})
        return int(text)

    def needed(self, name: str) -> str:
        """Return the parameter; it is an error if it isn't given."""
        if name not in self.params:
            raise ApiError(400, PARAMETERS, {name: "property is missing and it is not optional"})
        return self.params[name]

    def one_of(self, name: str, *known: str) -> str:
        """Return the parameter, which must be given and have one of these values."""
        text = self.needed(name)
        if text not in known:
            message = f"value '{text}' does not have a value in the enumeration '{', '.join(known)}'"
            raise ApiError(400, PARAMETERS, {name: message})
        return text

    def only(self, *known: str) -> None:
        """Refuse the request if it has other parameters than these."""
        message = "property is not defined in schema and the schema does not allow additional properties"
        if unknown := sorted(self.params.keys() - set(known)):
            raise ApiError(400, PARAMETERS, dict.fromkeys(unknown, message))

    def may(self, privilege: str, path: str = "/") -> bool:
        """Return whether the token has the privilege on the path, or one of several: ``A|B``."""
        return self.user == ROOT or self.world.access.may(path, *privilege.split("|"))

    def must(self, privilege: str, path: str) -> None:
        """Refuse the request unless the token has the privilege on the path."""
        if not self.may(privilege, path):
            raise ApiError(403, f"Permission check failed ({path}, {privilege})")

    def shown(self, on: Node | None = None) -> list[Guest]:
        """Return the guests that the token may see: all, or those whose configuration is on that node."""
        places = self.facts.view.config_nodes
        permissions = self.world.access.permissions
        guests = []
        for vmid, guest in self.world.guests.items():
            is_there = vmid in places and (on is None or places[vmid] == on.name)
            if is_there and (self.user == ROOT or "VM.Audit" in permissions(f"/vms/{vmid}")):
                guests.append(guest)
        return guests

    def writing(self) -> None:
        """Refuse the request unless the node can write to the cluster file system."""
        if not self.facts.view.quorate:
            raise ApiError(500, "cluster not ready - no quorum?")


Function = Callable[..., Any]
"""Takes the Call and the path's parts by name; returns what goes into ``data``, or Listing."""


@dataclass(frozen=True, slots=True)
class Listing:
    """A list with its ``total`` beside ``data``."""

    data: list[dict[str, Any]]
    total: int


@dataclass(frozen=True, slots=True)
class Route:
    """One method of one path."""

    method: str
    pattern: re.Pattern[str]
    function: Function
    reads_cluster: bool
    """Whether the answer comes from pmxcfs or corosync, so that it may hang while the membership changes."""
    needs: tuple[str, ...] = ()
    """Privileges, one of which is enough."""
    on: str = "/"
    """The path on which they are needed, with the request's parts in braces."""
    lock: str = ""
    """The cluster-wide lock that it takes; without quorum it fails after ten seconds."""
    since: tuple[int, ...] = ()
    slow: Callable[[World, Node], float] | None = None
    """Returns the seconds that the node needs for the answer, where they depend on others."""
    asks_ceph: bool = False
    """Whether it needs Ceph's mons, and waits for them."""

    def refused(self, access: AccessControl, parts: Mapping[str, str]) -> ApiError | None:
        """Return PVE's refusal if the token may not make this request."""
        path = self.on.format_map(parts)
        if not self.needs or access.may(path, *self.needs):
            return None
        known = [privilege for privilege in self.needs if privilege in access.known]
        return ApiError(403, f"Permission check failed ({path}, {'|'.join(known)})")


ROUTES: list[Route] = []
_PART = re.compile(r"\{(\w+)(?::([^}]+))?\}")


def route(
    method: str,
    path: str,
    needs: tuple[str, ...] = (),
    on: str = "/",
    *,
    lock: str = "",
    since: tuple[int, ...] = (),
    slow: Callable[[World, Node], float] | None = None,
    asks_ceph: bool = False,
) -> Callable[[Function], Function]:
    """Register the decorated function for the method and path."""
    pattern = re.compile(_PART.sub(lambda part: f"(?P<{part[1]}>{part[2] or '[^/]+'})", path) + "/?")

    def enter(function: Function) -> Function:
        reads_cluster = method == "GET" and (path.startswith("/cluster") or path == "/nodes")
        served = function if only_reads(method, path) else _as_ours(function)
        ROUTES.append(Route(method, pattern, served, reads_cluster, needs, on, lock, since, slow, asks_ceph))
        return function

    return enter


def only_reads(method: str, path: str) -> bool:
    """Return whether such a request leaves the world as it is."""
    return method == "GET" or path.endswith("/agent/ping")


def _as_ours(function: Function) -> Function:
    """Return the same function, whose effects the site's record ascribes to the client."""

    @wraps(function)
    def served(call: Call, **parts: str) -> Any:
        with call.world.witness.obeying():
            return function(call, **parts)

    return served


@lru_cache(1024)
def find(method: str, path: str, version: str) -> tuple[Route, dict[str, str]]:
    """Return the route for a path below /api2/json, and its parts. Raises ApiError 501 if this version has none."""
    for entry in ROUTES:
        match = entry.pattern.fullmatch(path)
        if match and entry.method == method and versions.has(version, entry.since):
            return entry, match.groupdict()
    is_of_another_version = any(entry.method == method and entry.pattern.fullmatch(path) for entry in ROUTES)
    by_whom = "" if is_of_another_version else " by the simulator; a real node may have it"
    raise ApiError(501, f"Method '{method} {path}' not implemented{by_whom}")


def asked(act: Callable[[], str]) -> str:
    """Return what the act returns; PVE's refusals become plain errors 500."""
    try:
        return act()
    except Refused as refused:
        raise ApiError(500, str(refused)) from None
