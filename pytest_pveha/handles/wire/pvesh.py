"""The PVE API through ``pvesh get`` in root's shell on the nodes. It needs no token, and can only read.

Source: pve-manager 9.2, PVE/CLI/pvesh.pm.
"""

import json
import re
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any
from urllib.parse import unquote

from pytest_pveha.base.clock import READ, Deadline, seconds_left
from pytest_pveha.base.errors import ProtocolError, SiteError, Unreachable
from pytest_pveha.handles import programs
from pytest_pveha.handles.wire import ceph_json, redaction
from pytest_pveha.handles.wire.piped_shell import PipedShell
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Reply, usual_seconds
from pytest_pveha.handles.wire.ssh import CommandResult, killed_after, quote

_PRELOADED = programs.text("preloaded_pvesh.pl")
"""Stands in for a shell that gets only ``pvesh get`` from ``KeptShell``. pvesh spends about a second on loading the
API's modules, so this loads them once, and runs the node's own pvesh in a fork for each request. It is sent as one
line, so it can have no comments."""

_NO_PATH = re.compile(r"^[Nn]o 'get' handler", re.MULTILINE)
_NODE = re.compile(r"/nodes/([^/]+)/")
_NOT_FOUND = 127


class PveshShell(PipedShell):
    """A node's shell for ``pvesh get`` alone. If Perl can't load the modules, sh runs the same lines."""

    program = ("sh", "-c", f"{quote('perl', '-e', ' '.join(_PRELOADED.split()))} || exec sh")

    def greeting(self, deadline: Deadline) -> str:
        return quote(*killed_after(deadline), "pvesh", "get", "/version")


class Pvesh(PveApi):
    """The API of the nodes that these shells are on. The first that isn't shunned answers for the cluster.

    Each node is asked about itself, because pvesh would log in to it and start there anew for every request.
    """

    def __init__(self, shells: Mapping[str, PveshShell]) -> None:
        self._shells = shells
        self._shunned: dict[str, frozenset[str]] = {}
        self._distrusted: dict[str, str] = {}

    def get(self, path: str, /, *, deadline: Deadline | None = None, at: str | None = None, **params: Any) -> Reply:
        """Return the answer as ``PveApi.get`` does. pvesh gives no status, so an error has 501 or 500."""
        path_node = match[1] if (match := _NODE.match(path)) else ""
        # ask the node that the path is about, or else the first that we aren't avoiding
        node = at or (path_node if path_node in self._shells else min(self._shells, key=self.shunned.__contains__))
        words = ["pvesh", "get", unquote(path), "--output-format", "json"]
        words += [f"--{key}={int(value) if isinstance(value, bool) else value}" for key, value in params.items()]
        if not all(word.isprintable() for word in words):
            raise ProtocolError(f"pvesh on {node}: {path!r} has a control character")
        # several requests may share a deadline that was chosen for the faster API
        result = self._shells[node].started(
            words, max(READ, seconds_left(deadline) if deadline else usual_seconds(path))
        )
        return Reply(_value(node, path, result), node, result.asked_at, result.answered_at)

    def query(self, path: str, /, *, deadline: Deadline | None = None, at: str | None = None, **params: Any) -> Reply:
        raise SiteError(f"{path}: this access only reads")

    post = put = delete = query

    @property
    def user(self) -> str:
        return "root@pam"

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        return tuple(Endpoint(name, name) for name in self._shells)

    def close(self) -> None:
        for shell in self._shells.values():
            shell.close()


def _value(node: str, path: str, result: CommandResult) -> Any:
    """Return what pvesh printed as JSON. That is its last line: some handlers print before it."""
    errors = redaction.scrub(result.stderr.decode(errors="replace")).strip()
    if result.exit_status == _NOT_FOUND:
        raise Unreachable(f"{node} has no pvesh, so it is no node of Proxmox VE")
    if result.exit_status != 0:
        status = HTTPStatus.NOT_IMPLEMENTED if _NO_PATH.search(errors) else HTTPStatus.INTERNAL_SERVER_ERROR
        why = " ".join(errors.split())[:300] or f"status {result.exit_status}"
        raise ProtocolError(f"pvesh on {node} answered {path} with: {why}", status=status)
    line = result.stdout.strip().rpartition(b"\n")[2]
    try:
        return (ceph_json.loads if "/ceph/" in path else json.loads)(line or b"null")
    except ValueError, RecursionError:
        raise ProtocolError(f"pvesh on {node} answered {path} with something that is no JSON: {line[:80]!r}") from None
