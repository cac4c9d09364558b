"""``/access``: the token's privileges, by path."""

from __future__ import annotations

from pytest_pveha.sim.servers.api_registry import ROOT, Call, route

_LISTED = ("/", "/access", "/access/groups", "/nodes", "/pool", "/sdn", "/storage", "/vms")
"""The paths that PVE lists without a request for one (pve-access-control, RPCEnvironment.pm)."""


@route("GET", "/access/permissions")
def permissions(call: Call) -> dict[str, dict[str, int]]:
    """Return the token's privileges on the path, which may not exist, and whether each also holds below.

    Without a path: on those that are always listed and those with roles of their own, where it has any privilege.
    """
    call.only("path", "userid")
    access = call.world.access
    if call.user == ROOT:
        paths = [call.params["path"]] if "path" in call.params else _LISTED
        return {path: _told(dict.fromkeys(access.known, True)) for path in paths}
    if "path" in call.params:
        return {call.params["path"]: _told(access.permissions(call.params["path"]))}
    rights = {path: _told(access.permissions(path)) for path in dict.fromkeys((*_LISTED, *access.paths))}
    return {path: held for path, held in rights.items() if held}


def _told(held: dict[str, bool]) -> dict[str, int]:
    return {name: int(below) for name, below in sorted(held.items())}
