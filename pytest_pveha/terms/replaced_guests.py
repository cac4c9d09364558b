"""Whether a VMID still belongs to the same guest. Proxmox VE gives a freed number to the next new guest or clone."""

from collections.abc import Iterable

from pytest_pveha.terms.tasks import REMOVALS


def is_replaced(then: str = "", now: str = "", tasks: Iterable[str] = ()) -> bool:
    """Return whether the guest is known to be another one. Callers pass what they know; nothing means the same guest.

    Args:
        then: its earlier ``System.identity``; empty if that is unknown.
        now: its present one.
        tasks: the types of the tasks that have run for its VMID since, without those that failed.
    """
    has_other_identity = bool(then and now and then != now)
    return has_other_identity or any(task in REMOVALS for task in tasks)
