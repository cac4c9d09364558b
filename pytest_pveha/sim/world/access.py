"""The API's access control: which roles a user and a token have on which path, and what they may do there.

Rules: pve-access-control 9.1.1 (AccessControl.pm, ``roles``; RPCEnvironment.pm, ``permissions``). Groups and pools are
not modelled.
"""

from pytest_pveha.sim.spec import SiteSpec
from pytest_pveha.sim.world import versions

NO_ACCESS = "NoAccess"
"""The role that takes away whatever other roles give on the same path."""

TOKEN = "pveha@pve!run"
"""The token of every simulated site."""

_PRIVILEGES = (
    "Datastore.Allocate", "Datastore.AllocateSpace", "Datastore.AllocateTemplate", "Datastore.Audit", "Group.Allocate",
    "Mapping.Audit", "Mapping.Modify", "Mapping.Use", "Permissions.Modify", "Pool.Allocate", "Pool.Audit",
    "Realm.Allocate", "Realm.AllocateUser", "SDN.Allocate", "SDN.Audit", "SDN.Use", "Sys.AccessNetwork", "Sys.Audit",
    "Sys.Console", "Sys.Incoming", "Sys.Modify", "Sys.PowerMgmt", "Sys.Syslog", "User.Modify", "VM.Allocate",
    "VM.Audit", "VM.Backup", "VM.Clone", "VM.Config.CDROM", "VM.Config.CPU", "VM.Config.Cloudinit", "VM.Config.Disk",
    "VM.Config.HWType", "VM.Config.Memory", "VM.Config.Network", "VM.Config.Options", "VM.Console", "VM.Migrate",
    "VM.PowerMgmt", "VM.Snapshot", "VM.Snapshot.Rollback",
)  # fmt: skip
_SINCE_NINE = (
    "VM.GuestAgent.Audit", "VM.GuestAgent.FileRead", "VM.GuestAgent.FileSystemMgmt", "VM.GuestAgent.FileWrite",
    "VM.GuestAgent.Unrestricted", "VM.Replicate",
)  # fmt: skip
_BEFORE_NINE = ("VM.Monitor",)


def privileges(version: str) -> frozenset[str]:
    """Every privilege that this version of PVE knows."""
    return frozenset((*_PRIVILEGES, *(_SINCE_NINE if versions.has(version, versions.RULES) else _BEFORE_NINE)))


class AccessControl:
    """/etc/pve/user.cfg: roles, and who has them where."""

    def __init__(self, known: frozenset[str]) -> None:
        self.known = known
        """The privileges that there are."""
        self.roles: dict[str, frozenset[str]] = {NO_ACCESS: frozenset()}
        self.full_tokens: set[str] = set()
        """Tokens without privilege separation: they have all rights of their user."""
        self._acl: dict[str, dict[str, dict[str, bool]]] = {}
        self._compiled: dict[tuple[str, str], dict[str, bool]] = {}

    @property
    def paths(self) -> tuple[str, ...]:
        """The paths on which a user or token has a role."""
        return tuple(self._acl)

    def grant(self, path: str, who: str, role: str, *, propagate: bool = True) -> None:
        """Give a user or token a role on the path, beside those that it has there (``pveum acl modify``)."""
        self._acl.setdefault(path, {}).setdefault(who, {})[role] = propagate
        self._compiled.clear()

    def forget(self, path: str) -> None:
        """Remove all roles on the path, as PVE does when its guest is destroyed (``remove_vm_access``)."""
        self._acl.pop(path, None)
        self._compiled.clear()

    def may(self, path: str, *privileges: str, who: str = TOKEN) -> bool:
        """Return whether the user or token has one of these privileges on the path."""
        return not self.permissions(path, who).keys().isdisjoint(privileges)

    def permissions(self, path: str, who: str = TOKEN) -> dict[str, bool]:
        """Return each privilege on the path, and whether it also holds below; for a token, what its user has too."""
        if (rights := self._compiled.get((who, path))) is None:
            rights = self._compiled[who, path] = self._compile(path, who)
        return rights

    def _compile(self, path: str, who: str) -> dict[str, bool]:
        user = who.partition("!")[0]
        if who in self.full_tokens:
            return self.permissions(path, user)
        held: dict[str, bool] = {}
        for role, propagates in self._roles(path, who).items():
            for privilege in self.roles[role]:
                held[privilege] = held.get(privilege, False) or propagates
        if who == user:
            return held
        theirs = self.permissions(path, user)
        return {name: below and theirs[name] for name, below in held.items() if name in theirs}

    def _roles(self, path: str, who: str) -> dict[str, bool]:
        """Return the roles on the path: those of the deepest path that has any, which replace all from above."""
        words = [word for word in path.split("/") if word]
        roles: dict[str, bool] = {}
        for depth in range(len(words) + 1):
            here = self._acl.get("/" + "/".join(words[:depth]), {}).get(who, {})
            final = depth == len(words)
            if new := {role: propagates for role, propagates in here.items() if final or propagates}:
                roles = new
        return {NO_ACCESS: roles[NO_ACCESS]} if NO_ACCESS in roles else roles


def of(spec: SiteSpec) -> AccessControl:
    """Return the site's access control, in which the token and its user have the same roles."""
    every = privileges(spec.version)
    made = AccessControl(every)
    for path, held in spec.token_acl or (("/", tuple(every)),):
        role = f"role{len(made.roles)}"
        made.roles[role] = every.intersection(held).difference(spec.token_lacks)
        _grant_both(made, path, role)
    for guest in spec.guests:
        if not guest.shown:
            _grant_both(made, f"/vms/{guest.vmid}", NO_ACCESS)
    return made


def _grant_both(made: AccessControl, path: str, role: str) -> None:
    for who in (TOKEN, TOKEN.partition("!")[0]):
        made.grant(path, who, role)
