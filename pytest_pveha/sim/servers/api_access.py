"""``/access``: the token's privileges by path, and its expiry."""

from typing import Any

from pytest_pveha.sim.servers.api_registry import ROOT, Call, route
from pytest_pveha.sim.world.access import TOKEN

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


@route("GET", "/access/users")
def users(call: Call) -> list[dict[str, Any]]:
    """Return the users, and with ``full`` their tokens. A token isn't its user, so without Sys.Audit it sees nobody."""
    call.only("enabled", "full")
    if not call.may("Sys.Audit|User.Modify", "/access/groups"):
        return []
    user, _, name = TOKEN.partition("!")
    token = {"tokenid": name, "privsep": 0, "expire": call.world.points.ask("token_expires", 0)}
    tokens: dict[str, list[dict[str, Any]] | None] = {ROOT: None, user: [token]}
    return [
        {"userid": who, "enable": 1, "expire": 0} | ({"tokens": tokens[who]} if call.number("full") else {})
        for who in sorted(tokens)
    ]


def _told(held: dict[str, bool]) -> dict[str, int]:
    return {name: int(below) for name, below in sorted(held.items())}
