"""Privileges of our API token, by path of the API's access control.

Source: pve-access-control 9.1.1 (RPCEnvironment.pm, AccessControl.pm). A role on a deeper path replaces the roles from
above, so a path says nothing certain about those below it.
"""

from collections.abc import Collection, Iterable

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.passes import AT_ONCE, in_parallel, once_per_pass
from pytest_pveha.handles.json_reply import JsonObject, an_object, some_rows
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.terms.guest_id import GuestId

type Right = tuple[str, str]
"""A path and a privilege on it."""


HOW = "add that to a role that the token and its user have there: `pveum role modify ROLE --append 1 --privs NAME`"
"""Don't tell users to add a new role on that path: it would replace everything that the token has there from above."""


def privileges(api: PveApi, path: str, deadline: Deadline | None = None) -> dict[str, bool]:
    """Return the token's privileges on that path, each with whether it also holds on the paths below.

    PVE lists only privileges that the token has. A query of the whole tree would omit paths without any privilege.
    """

    def read() -> dict[str, bool]:
        reply = an_object(api.get("/access/permissions", deadline=deadline, path=path).value, "GET /access/permissions")
        return _held(reply.part(path))

    return dict(once_per_pass((api, privileges, path), read))


def privileges_on(api: PveApi, paths: Iterable[str], listed: Collection[str]) -> dict[str, dict[str, bool]]:
    """Return the token's ``privileges`` on each path, without a request for each guest.

    One request returns the whole tree. It omits a path that only inherits, and one on which the token has no privilege.
    The token has a privilege on each guest that it sees. So if the tree omits such a guest, it inherits from /vms.

    Args:
        listed: the guests that the API lists to our token, by service id.
    """
    wanted = sorted(set(paths))
    known: dict[str, dict[str, bool]] = {}
    if visible_guests := [path for path in wanted if _is_listed(path, listed)]:
        known = dict(once_per_pass((api, _tree), lambda: _tree(api)))
        on_vms = known.get("/vms")  # privilege → whether it propagates to the paths below
        if on_vms and all(on_vms.values()):  # otherwise each guest is asked about below
            known = dict.fromkeys(visible_guests, on_vms) | known
    unknown = [path for path in wanted if path not in known]
    if len(unknown) > AT_ONCE:  # a few aren't worth threads
        known |= in_parallel(unknown, lambda path: privileges(api, path))
    return {path: known[path] if path in known else privileges(api, path) for path in wanted}


def _is_listed(path: str, listed: Collection[str]) -> bool:
    number = path.removeprefix("/vms/")
    return str(GuestId.vm(number)) in listed or str(GuestId.container(number)) in listed


def _tree(api: PveApi) -> dict[str, dict[str, bool]]:
    tree = an_object(api.get("/access/permissions", deadline=None).value, "GET /access/permissions")
    return {path: _held(rights) for path, rights in tree.parts()}


def expiries(api: PveApi) -> dict[str, int]:
    """Return the expiry dates of our token and of its user, in seconds since 1970, by their ids.

    One that never expires is left out, and so are both if the token lacks Sys.Audit on /access/groups. A token can't
    read its own entry, but only this list (API2/User.pm).
    """
    user_id, _, token_name = api.user.partition("!")
    expires_at = {}
    for user in some_rows(api.get("/access/users", full=True).value, "GET /access/users"):
        if user.word("userid") == user_id:
            expires_at[user_id] = user.count("expire", 0)
            tokens = {token.word("tokenid"): token.count("expire", 0) for token in user.rows("tokens")}
            expires_at[api.user] = tokens.get(token_name, 0)
    return {account: seconds for account, seconds in expires_at.items() if seconds}


def _held(rights: JsonObject) -> dict[str, bool]:
    return {name: rights.truth(name) for name in rights.values if rights.values[name] is not None}


def grant(missing: Iterable[Right]) -> str:
    """Return what to do about missing rights: ``it needs VM.Backup on /vms/101, /vms/102; …``."""
    paths: dict[str, list[str]] = {}
    for path, privilege in sorted(set(missing)):
        paths.setdefault(privilege, []).append(path)
    needs = " and ".join(f"{privilege} on {', '.join(places)}" for privilege, places in sorted(paths.items()))
    return f"it needs {needs}; {HOW}"
