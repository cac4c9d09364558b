"""The identity that guests have since Proxmox VE 9.3: ``uid`` and ``rtime`` in their setting ``meta``.

A node adds it when it first writes a configuration, as after a migration. It refuses to migrate such a VM, or any
container, to an older node, whose next write would drop ``meta``. Sources, all of 9.3: pve-guest-common,
GuestIdentity.pm; pve-ha-manager, Resources/PVEVM.pm and PVECT.pm, assert_migration_target.
"""

from collections.abc import Mapping

from pytest_pveha.terms.property_strings import options_of
from pytest_pveha.terms.versions import version_numbers

SINCE = "9.2.33"
"""The first pve-manager that keeps identities."""


def keeps_identity(version: str) -> bool:
    return version_numbers(version) >= version_numbers(SINCE)


def one_way(versions: Mapping[str, str], home: str, node: str) -> bool:
    """Return whether guests can't migrate between two nodes and back, because one way leads to an older release.

    That is so if their releases (such as 9.1) differ, or if only one of them keeps the guests' identities: it then
    refuses a migration to the other.

    Args:
        versions: each node's pve-manager, if it is known.
    """
    if versions.get(home) == versions.get(node):
        return False
    releases = {version_numbers(version)[:2] for version in _known(versions, home, node)}
    return len(releases) > 1 or only_one_keeps_identities(versions, home, node)


def only_one_keeps_identities(versions: Mapping[str, str], home: str, node: str) -> bool:
    return len({keeps_identity(version) for version in _known(versions, home, node)}) > 1


def _known(versions: Mapping[str, str], *nodes: str) -> list[str]:
    return [versions[name] for name in nodes if version_numbers(versions.get(name, ""))]


def identity(meta: str) -> tuple[str, float]:
    """Return the uid, or an empty one; and the epoch seconds at which the guest got it, infinite if unknown."""
    parts = options_of(meta)
    return parts.get("uid", ""), int(parts["rtime"]) / 1000 if parts.get("rtime", "").isdecimal() else float("inf")


def without_identity(settings: Mapping[str, str]) -> dict[str, str]:
    """Return a guest's settings as they were before it got its identity."""
    meta = ",".join(part for part in settings.get("meta", "").split(",") if not part.startswith(("uid=", "rtime=")))
    return {key: meta if key == "meta" else value for key, value in settings.items() if meta or key != "meta"}
