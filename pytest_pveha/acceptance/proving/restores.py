"""Which guests can be restored. A restore proves a classic test, and times the guest's boot."""

from typing import Final

from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.terms import left_out, refusals
from pytest_pveha.terms.boot_settings import boot_storage, is_other_storage, several_storages
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.verdicts import Outcome

NO_BACKUP: Final = "no-backup"
"""The code with which the readiness checks warn of a guest without a backup."""
_GRANT: Final = "Renew the consent with `pveha plan --preset acceptance --consent`, which asks for `copy-network`."


def restorable(site: Evidence) -> list[str]:
    """Return the HA guests that we could restore for the classic test. Each has a backup, and we may restore it.

    Those with an agent come first, because only their content can be compared.
    """
    present = site.present.guests or {}
    unfit = {finding.subject for finding in site.findings(NO_BACKUP)} | site.inventory.never_touch
    unfit |= {sid for sid, guest in present.items() if why_copy_is_mute(site, sid, guest)}
    backup = site.inventory.model.backup
    sids = []
    for guest in site.inventory.model.ha_guests:
        needs_no_backup = backup is not None and bool(backup.tiers) and guest.tier not in backup.tiers
        is_excused = needs_no_backup or site.restore_test(guest.id) in site.tests.left_out
        if not is_excused and guest.id not in unfit and not obstacle_of_restore(site, guest.id):
            sids.append(guest.id)
    return sorted(sids, key=lambda sid: sid in present and not present[sid].has_agent)


def why_not_restored(site: Evidence, sid: str, guest: HaGuest) -> ProofGap | None:
    """Return why a restored copy can't be used to time the guest's boot; None if it can."""
    backup = site.inventory.model.backup
    entry = site.inventory.model.guest(sid)
    if backup is None or backup.restore is None:
        return gaps.RESTORE_NOT_ALLOWED()
    if mute := why_copy_is_mute(site, sid, guest):
        return mute
    if entry is not None and backup.tiers and entry.tier not in backup.tiers:
        return gaps.TIER_WITHOUT_BACKUP(tier=entry.tier)
    if sid in site.inventory.never_touch:
        return gaps.GUEST_PROTECTED()
    excused = site.tests.left_out.get(site.restore_test(sid))
    if excused and excused.outcome is Outcome.WAIVED:
        return gaps.RESTORE_WAIVED()
    for finding in site.findings(NO_BACKUP):
        if finding.subject == sid:
            return gaps.NO_BACKUP.because_of(finding)
    forecast = site.answers[sid].forecast if sid in site.answers else None
    outlook = guest.outlook or (forecast.outlook if forecast else None)
    if outlook is not None and (storages := several_storages(outlook.settings)):
        return gaps.SEVERAL_STORAGES(storages=storages)
    if outlook is not None and is_other_storage(backup.restore.storage, outlook.settings):
        return gaps.COPY_ON_OTHER_STORAGE(storage=boot_storage(outlook.settings), onto=backup.restore.storage)
    found = obstacle_of_restore(site, sid)
    return gaps.RESTORE_RULED_OUT.because_of(found) if found else None


def why_copy_is_mute(site: Evidence, sid: str, guest: HaGuest) -> ProofGap | None:
    """Return why a restored copy of the guest can't respond; None if it can."""
    if guest.has_agent:
        return None
    vmid = GuestId.of(sid).number
    if guest.outlook is not None and not guest.outlook.has_nic:
        return gaps.NO_AGENT("has no NIC on which its copy could respond", vmid=vmid)
    consent = site.inventory.model.consent
    # a consent without restores must be renewed anyway, and the new one asks for that network
    if consent is not None and "restore" in consent.faults and not site.inventory.may_connect_copies:
        return gaps.NO_AGENT("the consent gives its copy no network to respond in", _GRANT, vmid=vmid)
    return None


def obstacle_of_restore(site: Evidence, sid: str) -> Finding | None:
    """Return what a run found against that guest's restore, unless the cause is seen to be gone."""
    obstacle = site.obstacle(site.restore_test(sid).__eq__)
    if obstacle is None:
        return None
    if obstacle.code == left_out.NOT_APPLICABLE.name and site.present.guests is not None:
        return None  # it lacked an agent or a tier with backups, and the callers check both anew
    if obstacle.code == "needs-restore-objective":  # versions before 0.6 restored nothing without a limit
        return None
    if obstacle.code == refusals.NO_BACKUP.name and any(check.has_listed_backups for check in site.present.checks):
        return next((finding for finding in site.findings(NO_BACKUP) if finding.subject == sid), None)
    if obstacle.code == refusals.COPY_SILENT.name and _may_be_heard_now(site, sid, obstacle):
        return None
    return None if _has_room_now(site, sid, obstacle) else obstacle


def _has_room_now(site: Evidence, sid: str, obstacle: Finding) -> bool:
    """Return whether a look has found the memory or the space that the guest's copy lacked."""
    present = (site.present.guests or {}).get(sid)
    if present is None or "needs" not in obstacle.fields:
        return False
    room = {"restore-no-memory": present.memory_for_copy, "restore-no-space": present.space_for_copy}
    return obstacle.code in room and room[obstacle.code] > obstacle.fields["needs"]


def _may_be_heard_now(site: Evidence, sid: str, silence: Finding) -> bool:
    """Return whether a VM whose copy stayed silent has got an agent since, or a probe that names its address."""
    present = (site.present.guests or {}).get(sid)
    entry = site.inventory.model.guest(sid)
    has_probe = entry is not None and any(probe.tcp or probe.http or probe.icmp for probe in entry.probes)
    return (present is not None and present.has_agent) or (has_probe and not silence.fields.get("had_probe"))
