"""The gaps of a guest that needs another machine. ``judge/guest_dependencies.py`` has what its copy has shown."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.known_boots import lacked_alone
from pytest_pveha.acceptance.model import Requirement
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.terms.come_back import Term, how_to_vouch
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.versions import version_numbers
from pytest_pveha.terms.words import as_sentence

SEEN_IN_A_COPY: Final = (
    gaps.COPY_LACKS_SERVICES,
    gaps.SMALL_COPY_LACKS_SERVICES,
    gaps.NEEDS_DID_NOT_HELP,
    gaps.NOT_ENABLED,
    gaps.NEEDS_GUEST_WITHOUT_HA,
    gaps.NEED_DID_NOT_JOIN,
    gaps.NEEDS_MACHINE,
    gaps.GIVES_UP,
    gaps.LEASED_BY_GUEST,
    gaps.MAY_WAIT_LONGER,
)
"""The gaps that a copy of a newer backup may close."""


def lacks_something(site: Evidence, guest: GuestRecovery) -> ProofGap | None:
    """Return why the guest may come up without a service, however soon the guests that it needs are back."""
    boot = guest.boot or Timed()
    needs = guest.needs
    if units := boot.services.not_enabled if boot.services and boot.missing else ():
        return gaps.NOT_ENABLED(missing=list(units))
    if boot.missing and boot.by == Timed.RESTART:
        return gaps.SERVICES_LOST(missing=boot.missing)
    if boot.not_enabled:
        return gaps.NOT_ENABLED(missing=list(boot.not_enabled))
    if not (guest.lacked or boot.missing or boot.can_prove):  # we can't tell which of its requests matter
        return None
    if gap := _lacks_a_guest(site, guest):
        return gap
    missing = guest.lacked or boot.missing
    if boot.group is None:  # the verdicts of version 0.7 have let a restart overrule the copy
        missing = missing or list(lacked_alone(site, guest.sid))
    if not missing:
        return None
    if needs.is_declared and boot.by != Timed.RESTART:
        return gaps.RESTART_UNTIMED(needs=list(needs.machines))
    if not needs.is_declared and (gap := _lacks_a_working_guest(site, guest)):
        return gap
    if needs.machines and not needs.is_declared:
        # a copy must show that it retries, and none is made once the inventory names its machines
        return starts_too_early(site, guest) if guest.may_give_up else _needs_machines(guest, missing)
    if boot.group is not None and boot.group.had_less_memory:
        return gaps.SMALL_COPY_LACKS_SERVICES(missing=missing)
    if needs.guests:
        return gaps.NEEDS_DID_NOT_HELP(missing=missing, needs=list(needs.guests))
    return gaps.COPY_LACKS_SERVICES(missing=missing)


def _needs_machines(guest: GuestRecovery, missing: Sequence[str]) -> ProofGap:
    machines = list(guest.needs.machines)
    addresses = ", ".join(f'"{address}"' if ":" in address else address for address in machines)
    line = f'`"{guest.sid}": {{needs: [{addresses}]}}`'
    known = listed([*guest.needs.guests, *machines])
    remedy = gaps.NAME_MACHINES.format(known=known, machines=listed(machines), line=line)
    return gaps.NEEDS_MACHINE(remedy=remedy, missing=list(missing), needs=machines)


def _lacks_a_guest(site: Evidence, guest: GuestRecovery) -> ProofGap | None:
    needs = guest.needs
    copied_in = site.copied_in(guest.sid)
    if without_ha := [sid for sid in (*needs.guests, *needs.absent_guests) if not site.is_under_ha(sid)]:
        commands = " and ".join(f"`ha-manager add {sid}`" for sid in without_ha)
        if needs.is_declared:  # nobody has seen whether it needs them
            return gaps.MAY_GIVE_UP(how_to_vouch(guest.sid), needs=without_ha)
        return gaps.NEEDS_GUEST_WITHOUT_HA(commands, needs=without_ha)
    if copied_in and (changed := site.new_needs_since(guest.sid, copied_in)):
        return gaps.NEED_CHANGED(needs=changed)
    if needs.absent_guests and not needs.machines:  # otherwise no copy of them would suffice
        return gaps.NEED_DID_NOT_JOIN(needs=list(needs.absent_guests))
    return None


def _lacks_a_working_guest(site: Evidence, guest: GuestRecovery) -> ProofGap | None:
    """Return the gap if the copy of a needed guest didn't work. The other addresses may then be harmless."""
    # of two that need each other, neither can be proven first
    others = {sid: other for sid, other in guest.needed.items() if guest.sid not in other.needs.guests}
    if broken := [sid for sid, other in others.items() if _is_broken(other)]:
        return gaps.NEED_UNPROVEN(needs=broken)
    copied_in = site.copied_in(guest.sid)
    then = copied_in.forecasts if copied_in else {}
    repaired = [sid for sid in others if sid in then and _is_broken(then[sid])]
    return gaps.NEED_CHANGED(needs=repaired) if repaired else None


def _is_broken(guest: GuestRecovery) -> bool:
    """Return whether its copy lacked a service that no machine outside the cluster explains, or hid its services.

    A copy that hides them may lack one unseen, and then gets none of the guests that it asks for.
    """
    boot = guest.boot
    if boot is None:
        return False
    is_hidden = boot.group is not None and not (boot.services and boot.services.compared)
    return is_hidden or bool(boot.not_enabled) or bool(guest.lacked and not guest.needs.machines)


def crowded(site: Evidence, guest: GuestRecovery, rto: float) -> ProofGap:
    """Return the gap of a guest that other boots may make late. A new restore helps only if those have come since."""
    copied_in = site.copied_in(guest.sid)
    then = copied_in.forecasts.get(guest.sid) if copied_in else None
    if not (guest.needs.is_declared or (then and then.outlook.delay is not None and then.latest > rto)):
        return gaps.MORE_GUESTS()
    gap = gaps.NO_ROOM_TOGETHER(latest=guest.latest, rto=rto)
    largest = guest.term_to_shorten(rto)
    if largest and largest.name == Term.OTHER_BOOTS and not guest.needs.is_declared:
        return gap
    return replace(gap, remedy=as_sentence(guest.remedy(rto)))


def starts_too_early(site: Evidence, guest: GuestRecovery) -> ProofGap | None:
    """Return why the guest may not outlast the wait for the guests that it needs."""
    if guest.leased_by:
        return gaps.LEASED_BY_GUEST(needs=list(guest.leased_by))
    others = guest.not_kept_apart
    if guest.may_give_up:
        gap = gaps.GIVES_UP(needs=others)
        if guest.needs.is_declared:
            gap = gaps.MAY_GIVE_UP(how_to_vouch(guest.sid), needs=others)
        if not _can_be_kept_apart(site, [guest.sid, *others]):
            return gap
        rules = " and ".join(_rule(guest.sid, other) for other in others)
        return replace(gap, remedy=f"{gap.remedy} Or keep them apart with {rules}. HA may then move both.")
    if not guest.may_wait_longer:
        return None
    copied_in = site.copied_in(guest.sid)
    if not _knew_the_wait(site, guest, copied_in):
        return gaps.WAIT_UNTRIED()
    return gaps.MAY_WAIT_LONGER(seconds=guest.needs.waited, needs=others)


def _knew_the_wait(site: Evidence, guest: GuestRecovery, copied_in: SourceRun | None) -> bool:
    """Return whether the run of its copy knew that the wait is so long. Another one would hold it no longer."""
    earlier = [run for run in site.runs if copied_in and run.folder < copied_in.folder and guest.sid in run.forecasts]
    if copied_in is None or not earlier:
        return False
    has_same_rto = site.rtos.get(guest.sid, 0) <= (copied_in.forecasts.get(guest.sid, guest).outlook.rto or 0)
    return has_same_rto and earlier[-1].forecasts[guest.sid].longest_wait >= guest.longest_wait


def _can_be_kept_apart(site: Evidence, sids: Sequence[str]) -> bool:
    """Return whether HA has such rules, and each guest keeps a node to fail over to if the owner adds all of them.

    Resource affinity came with Proxmox VE 9.0 (pve-ha-manager 5.0.3, debian/changelog).
    """
    if any(() < version_numbers(site.versions.of_node(node).pve) < (9,) for node in site.members):
        return False
    guests = {sid: answer.forecast for sid, answer in site.answers.items()}
    for sid in sids:
        if sid not in guests:
            return False
        guest = guests[sid]
        rivals = {*guest.outlook.kept_from, *(guest.needed if guest.needs.gives_up else ())}
        rivals.update(other.sid for other in guests.values() if other.needs.gives_up and sid in other.needed)
        if len(guest.outlook.hosts or site.members) < len(rivals) + 2:
            return False
    return True


def _rule(sid: str, other: str) -> str:
    """Return the command that keeps two guests apart. A rule for more guests would also separate the others.

    Source: pve-ha-manager 5.2, CLI/ha_manager.pm and Rules/ResourceAffinity.pm.
    """
    name = f"apart-{GuestId.of(sid).number}-{GuestId.of(other).number}"
    return f"`ha-manager rules add resource-affinity {name} --affinity negative --resources {sid},{other}`"


def _awaited(site: Evidence, guest: GuestRecovery) -> list[str]:
    """Return the guests that it needs, and those that it asks for and that are still under HA."""
    return [*guest.needed, *filter(site.is_under_ha, guest.asked)]


def with_proven_needs(site: Evidence, requirements: Sequence[Requirement]) -> Iterator[Requirement]:
    """Yield the requirements. A guest stays proven only if each guest that it awaits is."""
    states = {guest.id: guest.state for guest in requirements if guest.kind is Kind.GUEST}
    for requirement in requirements:
        is_proven_guest = requirement.kind is Kind.GUEST and requirement.state is State.PROVEN
        awaited = _awaited(site, site.answers[requirement.id].forecast) if is_proven_guest else []
        unproven = [sid for sid in awaited if states.get(sid) is not State.PROVEN]
        if not unproven:
            yield requirement
        elif all(states.get(sid) is State.MISSING for sid in unproven):
            yield requirement.lacking(gaps.NEED_OPEN(needs=unproven))
        else:
            yield requirement.lacking(gaps.NEED_UNPROVEN(needs=unproven))
