"""Whether any run can close a guest's gap. If none can, the guest can't be proven here, and the obstacle says why.

Nothing in this file makes a guest proven or failed.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.known_boots import had_boot
from pytest_pveha.acceptance.model import Requirement
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import Lack, ProofGap
from pytest_pveha.acceptance.proving.guests import Guest
from pytest_pveha.acceptance.proving.nodes import Nodes
from pytest_pveha.acceptance.proving.unseen_services import NOT_SHOWN_BY_A_BOOT, has_seen_all_it_could
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.inventory import grants
from pytest_pveha.terms import words
from pytest_pveha.terms.boot_settings import BOOT_STORAGE, DISK_STORAGES
from pytest_pveha.terms.come_back import how_to_vouch
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.production import GUEST_TRIALS, NETWORK_TRIALS, never_crashes
from pytest_pveha.terms.verdicts import Outcome

_BACK_UP: Final = "Only a backup with its present hardware can time its boot. Apply pending changes, and back it up."
_BACK_UP_SERVICES: Final = "Only a backup with its present services can time its boot. Back it up first."
_OFFERED_RESTART: Final = "the restart that `pveha plan --preset acceptance --consent` offers if it is safe"
_OR_RESTART: Final = f"Or allow {_OFFERED_RESTART}."
_OR_COPY: Final = "Otherwise only a restored copy can show what it needs."
_TRIALS: Final = {"network": NETWORK_TRIALS, "hardware": GUEST_TRIALS}
"""What a guest needs on another node → the consent's word for the trial that shows it."""


def with_obstacle(requirement: Requirement, guest: Guest, nodes: Nodes) -> Requirement:
    """Return the guest's requirement as unprovable if no run can add what its proof lacks."""
    if requirement.gap is None or guest.has_left_ha:
        return requirement
    gap = requirement.gap
    timing = BootTiming(guest, nodes.testable)
    left_out = _trials_left_out(guest, gap)
    ungranted = [word for word in left_out if not grants(guest.site.inventory, fault=word)]
    if NETWORK_TRIALS in ungranted and not timing.is_probed:  # without a probe, no failover shows its network
        gap = _without_further_node(guest, gap, ungranted)
    elif left_out and not ungranted:
        gap = gaps.TRIAL_DUE(**gap.fields)
    elif gap.code in (gaps.NEW_NEEDS, gaps.NEW_HARDWARE, gaps.LONGER_WAIT) and timing.is_by_restore:
        gap = replace(gap, lacks=Lack.BOOT)  # its copy tries what has changed, and no node goes down
    elif gap.code is gaps.NEEDS_UNSEEN and "hardware" in gap.fields["needs"] and timing.needs_copy_after_update:
        gap = replace(gap, lacks=Lack.BOOT)  # no trial covers its hardware, so its copy has shown that before
    elif gap.code in NOT_SHOWN_BY_A_BOOT and timing.awaits_its_copy:
        gap = gaps.COPY_UNTRIED(gap.why)
    elif gap.code is gaps.ONLY_RESTARTED:
        gap = _without_a_copy(guest, gap)
    elif gap.lacks is Lack.COPY or (gap.code is gaps.MORE_GUESTS and timing.is_by_group):
        gap = _of_a_copy(guest, gap)
    elif gap.lacks is Lack.BOOT or (gap.lacks is Lack.FORECAST and not timing.has_boot_time):
        gap = timing.of_untimed(gap)
    elif gap.lacks is Lack.NODE_TEST and not (nodes.has_one_left_to_test or guest.awaits_its_node(nodes.testable)):
        gap = _without_further_node(guest, gap, ungranted)
    if gap.code.state is State.MISSING and guest.failover_measured_in is None and nodes.are_all_ruled_out:
        gap = gaps.NO_TESTABLE_NODE()
    return requirement.lacking(gap)


def _of_a_copy(guest: Guest, gap: ProofGap) -> ProofGap:
    """Return a gap that only a restore can close, or the obstacle to that."""
    if obstacle := guest.obstacle_of_restore:
        return replace(obstacle, why=words.joined(gap.why, obstacle.why))
    return replace(gap, lacks=Lack.COPY)


def _without_a_copy(guest: Guest, gap: ProofGap) -> ProofGap:
    """Return the gap of a guest that only restarted, with the remedy that its site allows."""
    obstacle = guest.obstacle_of_restore
    if obstacle is not None and obstacle.code is gaps.NO_BACKUP:
        return _of_a_copy(guest, gap)
    reasons = (obstacle.why, obstacle.remedy) if obstacle else ()
    return replace(gap, remedy=words.joined(words.sentence(how_to_vouch(guest.sid)), _OR_COPY, *reasons))


def _trials_left_out(guest: Guest, gap: ProofGap) -> list[str]:
    """Return the consent's words for the trials that the guest lacks, and that its last run wasn't allowed to make."""
    if gap.code is not gaps.NEEDS_UNSEEN or guest.answer is None or guest.site.inventory.model.test_guests is None:
        return []
    needed = [word for need, word in _TRIALS.items() if need in gap.fields["needs"]]
    return [word for word in needed if word in guest.answer.run.ungranted_trials]


def _without_further_node(guest: Guest, gap: ProofGap, ungranted: Sequence[str]) -> ProofGap:
    """Return the gap as unprovable, because no further loss of a node would close it."""
    remedy = ""
    if gap.code is gaps.NEEDS_UNSEEN:
        remedy = "That takes a trial with test guests. `pveha plan --preset acceptance` says what stands in its way."
        if ungranted:
            remedy = f"That takes a trial with test guests. Add {listed(ungranted)} to `consent.faults`."
        if protected := guest.site.inventory.never_touch.intersection(gap.fields["nodes"]):
            remedy = f"Remove {listed(sorted(protected))} from `consent.never_touch`."
    return gaps.NO_NODE_LEFT(gap.why, remedy, gap=gap.code.name, **gap.fields)


@dataclass(frozen=True)
class BootTiming:
    """How a guest's boot can be timed: by a restored copy, or by a test of its node that restarts it.

    Such a test restarts a container. A spared VM migrates live, unless the consent lets it restart.
    """

    guest: Guest
    testable_nodes: Collection[str]

    @property
    def has_boot_time(self) -> bool:
        answer = self.guest.answer
        return answer is not None and answer.forecast.boot is not None and not self.guest.is_boot_outdated

    @property
    def is_by_restore(self) -> bool:
        return (self._needs_a_copy or self.is_by_group) and self._obstacle_of_restore is None

    @property
    def is_by_group(self) -> bool:
        """Whether its time rests on copies that booted together. No restart lowers such a time."""
        if self.guest.answer is None:
            return False
        forecast = self.guest.answer.forecast
        return bool(forecast.needed or (forecast.boot and forecast.boot.shared))

    @property
    def can_try_a_copy(self) -> bool:
        """Whether we may restore the guest to time its boot, and haven't done so yet."""
        return self._obstacle_of_restore is None and not self._was_restored

    @property
    def awaits_its_copy(self) -> bool:
        """Whether the acceptance restores the guest, and no copy that still counts has shown all that one can."""
        site = self.guest.site
        if self._obstacle_of_restore is not None or self._may_restart:
            return False
        if copied_in := site.copied_in(self.guest.sid):
            return bool(site.why_old(copied_in)) or not has_seen_all_it_could(copied_in)
        return not self._was_restored

    @property
    def needs_copy_after_update(self) -> bool:
        """Whether a copy can boot, and none has on the present software."""
        timed_in = self.guest.boot_timed_in
        return self.is_by_restore and timed_in is not None and bool(self.guest.site.stale_runs[timed_in])

    @property
    def is_by_node_test(self) -> bool:
        site = self.guest.site
        home = self.guest.present.node
        migrates_live = self._needs_a_copy and never_crashes(site.inventory.model.production)
        # a live migration doesn't boot it, and a test that timed nothing won't next time
        if migrates_live or self._node_test_timed_no_boot:
            return False
        return home in self.testable_nodes or home not in site.nodes

    def of_untimed(self, gap: ProofGap) -> ProofGap:
        """Return the gap of a guest whose boot must be timed, or the obstacle if no run can do that."""
        obstacle = self._obstacle()
        if obstacle is None and gap.code is gaps.NEW_SERVICES:
            may_be_restored = self.is_by_restore or not self.is_by_node_test
            return replace(gap, remedy=_BACK_UP_SERVICES if may_be_restored else "")
        if obstacle is None:
            needs_backup = self.is_by_restore and self._may_need_a_backup
            return replace(gap, lacks=Lack.BOOT, remedy=_BACK_UP if needs_backup else "")
        if gap.code in (gaps.SETBACK_SINCE_BOOT, gaps.NEW_SERVICES):
            return replace(obstacle, why=words.joined(gap.why, obstacle.why))
        return obstacle

    def _obstacle(self) -> ProofGap | None:
        if self.is_by_restore or self.is_by_node_test:
            return None
        guest = self.guest
        home = self.guest.present.node or "its node"
        if self._needs_a_copy and (obstacle := self._obstacle_of_restore):
            if obstacle.code is gaps.SEVERAL_STORAGES:  # such a guest is ordinary, and needs no repair
                why = f"Only a restart can time its boot. {obstacle.why}"
                return replace(obstacle, why=why, remedy=f"Allow {_OFFERED_RESTART}.")
            why = f"{gaps.ONLY_BY_A_RESTORE} {obstacle.why}"
            return replace(obstacle, why=why, remedy=words.joined(obstacle.remedy, _OR_RESTART))
        if self.can_try_a_copy:
            return None
        if self._node_test_timed_no_boot:
            return gaps.BOOT_UNSEEN()
        if (failed := guest.site.failed_shutdowns.get(home)) and guest.sid in failed.fields["guests"]:
            return gaps.NOT_SHUT_DOWN.because_of(failed)
        gap = gaps.HOME_RULED_OUT(node=home, kind="VM" if self._may_restart else "container")
        refusal = guest.site.why_untestable(home)
        if refusal and refusal.remedy and guest.sid in refusal.fields.get("guests", ()):  # it would block any node
            return replace(gap, remedy=words.as_sentence(refusal.remedy))
        return gap

    # --- by a restore

    @property
    def _needs_a_copy(self) -> bool:
        """Whether it is a VM that the consent doesn't let restart."""
        return not self.guest.is_container and not self._may_restart

    @cached_property
    def _obstacle_of_restore(self) -> ProofGap | None:
        needs = self.guest.answer.forecast.needs if self.guest.answer else None
        if needs and needs.is_declared:
            return gaps.COPY_CANNOT_REACH(needs=list(needs.machines))
        return self.guest.obstacle_of_restore

    @property
    def _may_need_a_backup(self) -> bool:
        """Whether its newest backup may have other hardware. The copy of such a backup passes, but times no boot."""
        if self.guest.boot_timed_in is not None:
            return any(name not in (BOOT_STORAGE, DISK_STORAGES) for name in self.guest.changed_since_boot)
        if self.guest.answer is None or not self.guest.answer.forecast.outlook.settings:
            return False
        return self._was_restored

    @property
    def _was_restored(self) -> bool:
        return any(
            result.id == self.guest.site.restore_test(self.guest.sid) and result.is_accepted
            for result in self.guest.site.fresh
        )

    # --- by a test of its node

    @cached_property
    def _may_restart(self) -> bool:
        """Whether the consent has this VM restart when its node is tested, in place of a restore."""
        return not self.guest.is_container and self.guest.sid in self.guest.site.inventory.may_restart

    @cached_property
    def _node_test_timed_no_boot(self) -> bool:
        """Whether its node was last tested while it ran there, and that didn't time its boot."""
        site = self.guest.site
        sid = self.guest.sid
        for run in reversed(site.fresh_runs):
            is_tested = run.loss_of(run.homes.get(sid, "")) is Outcome.ACCEPTED
            if is_tested and sid in run.forecasts and not site.was_different(sid, run):
                has_boot = sid in run.entry.times.boots or had_boot(site, sid, run)
                return not has_boot and not self._may_be_timed_now(run)
        return False

    def _may_be_timed_now(self, run: SourceRun) -> bool:
        """Return whether its boot may be timed now: it may have got a probe or the permission to restart since."""
        inventory = self.guest.site.inventory
        if self.guest.sid in inventory.asked_for.restart:
            return True
        return (self.is_probed or self._may_restart) and run.entry.inventory != inventory.sha256

    @property
    def is_probed(self) -> bool:
        return any(entry.id == self.guest.sid and entry.probes for entry in self.guest.site.inventory.listed)
