"""The gaps of a guest whose boot hasn't shown all that it offers. Each has a remedy, and none is a weaker proof."""

from typing import Final

from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.terms import words
from pytest_pveha.terms.guest_id import GuestId

NOT_SHOWN_BY_A_BOOT: Final = (
    gaps.SERVICES_UNSEEN,
    gaps.BACKUP_LACKS_SERVICES,
    gaps.BACKUP_LACKS_DATA,
    gaps.APPLICATION_UNASKED,
    gaps.APPLICATION_SILENT,
    gaps.MAY_LACK_SERVICES,
    gaps.ONLY_RESTARTED,
)
"""The gaps that another boot may close, after a new backup or an edit of the inventory."""

_COMPARES_PORTS: Final = 13
"""The first rules whose runs compare the ports of a guest that runs none of our programs."""


def has_seen_all_it_could(run: SourceRun) -> bool:
    """Return whether a run of today would see no more of a boot than that one."""
    return (run.opened.rules or 0) >= _COMPARES_PORTS


def unseen_services(sid: str, boot: Timed, *, has_agent: bool, saw_all_it_could: bool) -> ProofGap | None:
    """Return what a finished boot that lacked no service has left unseen; None if it can prove the guest."""
    services = boot.services
    if boot.can_prove:
        return None
    if services is None or not services.compared or not boot.ended:
        if boot.afterwards is not None or not saw_all_it_could:
            return gaps.SERVICES_UNTIMED()
        return gaps.SERVICES_UNSEEN(remedy=_how_to_see(GuestId.of(sid), has_agent=has_agent))
    if services.not_in_backup:
        return gaps.BACKUP_LACKS_SERVICES(missing=services.not_in_backup)
    if services.empty_disks:
        return gaps.BACKUP_LACKS_DATA(disks=services.empty_disks)
    if services.unanswered:
        code = gaps.APPLICATION_UNASKED if boot.by == Timed.RESTART else gaps.APPLICATION_SILENT
        return code(ports=services.unanswered)
    return gaps.MAY_LACK_SERVICES(missing=services.doubtful)


def _how_to_see(guest: GuestId, *, has_agent: bool) -> str:
    if not guest.is_vm:
        return gaps.ADD_PROBE
    from_inside = gaps.ALLOW_PROGRAMS if has_agent else gaps.ADD_AGENT.format(vmid=guest.number)
    return words.joined(from_inside, gaps.OR_PROBE)
