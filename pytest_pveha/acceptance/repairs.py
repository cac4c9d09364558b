"""The list of repairs that ``check``, plans, the last screen and the record show. It decides nothing."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import product
from typing import Final

from pytest_pveha.acceptance.model import Requirement, Status
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.proving.unfit_backups import AGE, PREFIX
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms import words
from pytest_pveha.terms.autostart import units_among
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.repairs import ANY_SUBJECT, REPAIR, Repair, command, is_listed

_ECHOES: Final = {
    "ceph-flag-stops-healing": "ceph-flags",
    "clocks-apart": "clocks",
    "corosync-conf-differs": "times",
    "guest-in-error-state": "services",
    "ha-at-work": "armed",
    "ha-is-disarmed": "armed",
    "lrms": "armed",
    "not-quorate-now": "quorate",
    "services": "armed",
}
"""The code of a finding → that of the readiness check which names its cause, if that fails too."""
_CONSEQUENCES: Final = (
    gaps.CHECK_FAILS,
    gaps.CHECK_UNCLEAR,
    gaps.NEED_UNPROVEN,
    gaps.NOTHING_PROVEN,
    gaps.BACKUPS_UNFIT,
)
"""The gaps that end with the repair of an objection, or of another requirement."""


def repairs(status: Status, seen: Iterable[Repair] = ()) -> list[Repair]:
    """Return one entry for each cause: first those of the whole cluster, then by how much they unblock.

    Args:
        seen: those of a look at the cluster. They have each guest's own commands, so they replace other advice.
    """
    unsettled = {needed.id: needed for needed in status.requirements if not needed.is_settled}
    entries = [repair for repair in seen if unsettled.keys() & repair.unblocks.keys()]
    entries += list(_of_objections(status, entries))
    entries += [
        _of_gap(status.evidence, needed, needed.gap)
        for needed in unsettled.values()
        if needed.gap and needed.remedy and not _is_explained(needed, needed.gap, entries)
    ]
    by_cause: dict[tuple[str, str], Repair] = {}
    for entry in entries:
        key = entry.cause, entry.remedy
        by_cause[key] = by_cause.get(key, entry).joined(entry)
    whole = [_with_dependants(entry, unsettled.values()) for entry in by_cause.values()]
    return sorted(whole, key=lambda entry: (bool(entry.unblocks), -len(entry.unblocks)))


def _of_objections(status: Status, listed_already: Sequence[Repair]) -> Iterator[Repair]:
    """Yield the repairs of what the readiness checks and the safety check have against the site."""
    site = status.evidence
    names = {needed.id: needed.name for needed in status.requirements if needed.kind in (Kind.GUEST, Kind.NODE)}
    by_cause: dict[tuple[str, str], list[Finding]] = {}
    found_codes = {objection.finding.code for objection in site.objections}
    blocking = [objection.finding for objection in site.objections if objection.blocks]
    for objection in site.objections:
        why = objection.finding
        is_told = _ECHOES.get(why.code) in found_codes or is_listed(listed_already, why.code, why.subject)
        if not (objection.restore or is_told):
            remedy = why.fields[REPAIR]["remedy"] if REPAIR in why.fields else words.as_sentence(why.remedy)
            by_cause.setdefault((why.code, remedy), []).append(why)
    for (code, remedy), findings in by_cause.items():
        causes = [words.as_sentence(words.named(why.text, names, with_ids=False)) for why in findings]
        commands: list[str] = []
        for why in findings:
            commands += why.fields.get(REPAIR, {}).get("commands", ())
        subjects = [why.subject for why in findings]
        subjects += [_home(site, why.subject) for why in findings if why in blocking]
        unblocks = {subject: names[subject] for subject in subjects if subject in names}
        codes = [code, *(echo for echo, original in _ECHOES.items() if original == code)]
        replaces = frozenset(product(codes, [ANY_SUBJECT]))
        yield Repair(words.first_sentences(" ".join(causes), 400), remedy, tuple(commands), unblocks, replaces)


def _is_explained(needed: Requirement, gap: ProofGap, entries: Sequence[Repair]) -> bool:
    """Return whether the gap needs no entry of its own."""
    if gap.code in (gaps.STAYS_DOWN, gaps.MAY_STAY_DOWN):
        return any(needed.id in entry.unblocks for entry in entries)
    if gap.code is gaps.HOME_RULED_OUT:
        return any(gap.fields["node"] in entry.unblocks for entry in entries)
    if gap.code in _CONSEQUENCES or needed.remedy == gaps.PROVE_A_NODE:
        return True
    return is_listed(entries, gap.fields.get("cause", ""), gap.fields.get("subject", ""))


def _of_gap(site: Evidence, needed: Requirement, gap: ProofGap) -> Repair:
    repair = Repair(needed.why, needed.remedy, unblocks={needed.id: needed.label})
    match gap.code:
        case gaps.POLICY_STOPS_GUESTS:
            for why in site.findings("shutdown-policy"):
                if advice := why.fields.get(REPAIR):
                    replaces = frozenset({(why.code, ANY_SUBJECT), ("migration-required", ANY_SUBJECT)})
                    return Repair(needed.why, advice["remedy"], tuple(advice["commands"]), repair.unblocks, replaces)
        case gaps.NEEDS_GUEST_WITHOUT_HA:
            commands = tuple(command("ha-manager", "add", sid) for sid in gap.fields["needs"])
            remedy = "Make sure that the needed guest can fail over, and add it."
            return replace(repair, remedy=remedy, commands=commands)
        case gaps.NOT_ENABLED if backup := _backup(site, needed.id):
            guest = GuestId.of(needed.id)
            units = units_among(gap.fields["missing"])
            if len(units) < len(gap.fields["missing"]):  # its remedy says what to do before the backup
                return replace(repair, commands=(backup,))
            inside = ("qm", "guest", "exec") if guest.is_vm else ("pct", "exec")
            enable = command(*inside, guest.number, "--", "systemctl", "enable", *units, on=_home(site, needed.id))
            remedy = f"Make sure that {listed(units)} runs, enable it, and back the guest up again."
            return replace(repair, remedy=remedy, commands=(enable, backup))
        case gaps.BACKUP_LACKS_SERVICES | gaps.BACKUP_LACKS_DATA if backup := _backup(site, needed.id):
            return replace(repair, commands=(backup,))
        case gaps.NO_BACKUP if backup := _backup(site, needed.id):
            return _first_backup(needed.id, backup, repair.unblocks)
        case gaps.BACKUP_UNFIT if backup := _backup(site, sid := needed.id.removeprefix(PREFIX)):
            if gap.fields["cause"] == gaps.NO_BACKUP.name:
                return _first_backup(sid, backup, repair.unblocks)
            replaces = frozenset((code, sid) for code in gap.fields["cause"].split())
            # a job that has stopped is one repair, however old each of its backups is
            cause = (
                "The newest backup is too old." if gap.fields["cause"] == AGE and gap.fields["is_old"] else needed.why
            )
            return replace(repair, cause=cause, commands=(backup,), replaces=replaces)
    return repair


def _first_backup(sid: str, backup: str, unblocks: Mapping[str, str]) -> Repair:
    """Return the repair for a guest without a backup. ``backup`` is the command that makes one."""
    cause = "There is no backup to restore, and only a restore can time a boot without stopping the guest."
    remedy = "Add the guest to a backup job (Datacenter, Backup), and back it up now."
    return Repair(cause, remedy, (backup,), unblocks, frozenset({(gaps.NO_BACKUP.name, sid)}))


def _home(site: Evidence, sid: str) -> str:
    """Return the guest's node; empty unless a look has read it."""
    guest = (site.present.guests or {}).get(sid)
    return guest.node if guest else ""


def _backup(site: Evidence, sid: str) -> str:
    """Return the command that backs the guest up (vzdump(1)); empty if its node or the storage is unknown."""
    backup = site.inventory.model.backup
    home = _home(site, sid)
    return command("vzdump", GuestId.of(sid).number, "--storage", backup.storage, on=home) if backup and home else ""


def _with_dependants(entry: Repair, unsettled: Iterable[Requirement]) -> Repair:
    """Add the guests that are unproven only because they need one that this repair unblocks."""
    unblocks = dict(entry.unblocks)
    for needed in unsettled:
        if needed.gap and needed.gap.code is gaps.NEED_UNPROVEN and entry.unblocks.keys() & needed.gap.fields["needs"]:
            unblocks[needed.id] = needed.label
    return replace(entry, unblocks=unblocks)
