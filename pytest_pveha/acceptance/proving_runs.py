"""Which run would close each gap. Advice and selection read this, and it takes no part in deciding what is proven."""

from collections.abc import Iterator
from dataclasses import dataclass, fields, replace
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.model import Requirement, Status, StatusOf
from pytest_pveha.acceptance.proving import gaps, watchdogs
from pytest_pveha.acceptance.proving.gaps import Lack, ProofGap
from pytest_pveha.acceptance.proving.guest_needs import SEEN_IN_A_COPY
from pytest_pveha.acceptance.proving.guest_obstacles import BootTiming
from pytest_pveha.acceptance.proving.guests import Guest, guests_of
from pytest_pveha.acceptance.proving.restores import restorable
from pytest_pveha.acceptance.proving.shared_software import shared_software
from pytest_pveha.acceptance.proving.unseen_services import NOT_SHOWN_BY_A_BOOT
from pytest_pveha.acceptance.refusal_codes import CANNOT_BE_EMPTIED, TOO_COSTLY
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge import classic
from pytest_pveha.terms import verdicts, words
from pytest_pveha.terms.come_back import Term
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.pytest_ids import function_of, target_of, without_file
from pytest_pveha.terms.verdicts import Outcome
from pytest_pveha.terms.watchdogs import WATCHDOG_TEST

BACKUP_TRIAL: Final = "backup_trial[all]"
RESET: Final = f"{WATCHDOG_TEST}[other-1-watchdog-mux]"
TRIES: Final = 2
"""How many runs a job spends on something in vain, as long as the inventory and the cluster stay the same."""


@dataclass(frozen=True, slots=True)
class ProvingRun:
    """The run that would prove a requirement. By default that is the quick preset, on the node whose turn it is."""

    node: str = ""
    restore: str = ""
    """A guest: the run only restores it."""
    test: str = ""
    """A test's name with its target: the run has only that test."""
    scope: str = ""
    production: str = ""
    only_reads: bool = False
    """The run has the readiness checks, and needs no consent."""
    shutdowns: bool = False
    """The run needs a consent that lets it shut guests down."""
    awaits_evacuation: bool = False
    """All that it lacks is that a node can be emptied. The preset ``acceptance`` sees for itself when one can."""


QUICK_RUN: Final = ProvingRun()
READINESS_RUN: Final = ProvingRun(only_reads=True)


@dataclass(frozen=True, slots=True)
class AdvisedRequirement(Requirement):
    """A requirement with the run that would change its state."""

    proving_run: ProvingRun | None = None
    """The run that would prove it now; None if it is settled, or if the remedy must come first."""
    retry: ProvingRun | None = None
    """The run that follows the remedy, if only a run can see that the cause is gone; or that renews a guest."""


AdvisedStatus = StatusOf[AdvisedRequirement]


def with_proving_runs(status: Status) -> AdvisedStatus:
    """Return the same status, with the run for each requirement."""
    runs = _Runs(status)
    requirements = []
    for requirement in status.requirements:
        values = {field.name: getattr(requirement, field.name) for field in fields(Requirement)}
        if _is_ready_for_a_run(requirement):
            requirements.append(AdvisedRequirement(**values, proving_run=runs.of(requirement)))
        else:
            requirements.append(AdvisedRequirement(**values, retry=runs.of(requirement)))
    values = {field.name: getattr(status, field.name) for field in fields(status) if field.name != "requirements"}
    return StatusOf(requirements=tuple(requirements), **values)


def needed_runs(status: AdvisedStatus, kind: Kind) -> Iterator[ProvingRun]:
    """Yield the runs that would prove or renew the requirements of that kind."""
    expiring = status.expiring
    for needed in status.of(kind):
        proving_run = needed.retry if needed in expiring else needed.proving_run
        if proving_run is not None:
            yield proving_run


def _is_ready_for_a_run(requirement: Requirement) -> bool:
    """Return whether a run is due for it now. Under a tightened RTO, one would only find the same boot too slow."""
    return requirement.is_due and not requirement.has_gap(gaps.MISSES_NEW_RTO)


_NEED_NO_RUN: Final = (
    gaps.FORESEEN,
    gaps.CHECK_FAILS,
    gaps.CHECK_UNCLEAR,
    gaps.CLUSTER_UNREADY,
    gaps.BACKUP_UNFIT,
    gaps.BACKUPS_UNFIT,
)
"""The gaps of any requirement that the next look at the site, or the next plan, sees to be closed."""


@dataclass(frozen=True)
class _Runs:
    status: Status

    @property
    def site(self) -> Evidence:
        return self.status.evidence

    def of(self, requirement: Requirement) -> ProvingRun | None:
        """Return the run that closes the requirement's gap, now or after its remedy, or that renews a guest."""
        gap = requirement.gap
        if requirement.has_gap(*_NEED_NO_RUN):
            return None
        if gap is not None and gap.result is not None:
            return self._new_timing(requirement) or repetition(self.site, gap.result)
        if requirement.kind is Kind.GUEST:
            return self._of_guest(requirement)
        if gap is None or requirement.kind is Kind.OTHER:
            return None
        if requirement.kind is Kind.NODE:
            return self._of_node(requirement.id, gap)
        return self._of_classic(requirement.id, gap)

    # --- nodes

    @cached_property
    def _nodes(self) -> dict[str, Requirement]:
        return {node.id: node for node in self.status.of(Kind.NODE)}

    def _of_node(self, name: str, gap: ProofGap) -> ProvingRun | None:
        if gap.code is gaps.RULED_OUT:
            return _after_obstacle(gap, name)
        if name not in self.status.testable_nodes:
            return None
        if gap.code is gaps.WATCHDOG_UNTRIED:
            return ProvingRun(node=name, test=RESET)
        # after a vain try, name the node, so that the run doesn't choose another
        if gap.code is gaps.LOSS_PUT_OFF or tries_in_vain(self.site, name):
            return ProvingRun(node=name)
        return QUICK_RUN

    def _loss_of(self, name: str) -> ProvingRun | None:
        """Return the run that would take that testable node down, also if its own proof doesn't need that."""
        return ProvingRun(node=name) if self._needs_no_loss(name) else self.of(self._nodes[name])

    def _needs_no_loss(self, name: str) -> bool:
        """Return whether the node is proven, or needs only its reset, or that another one stands for it."""
        if self._nodes[name].has_gap(gaps.WATCHDOG_UNTRIED):
            return True
        return self._nodes[name].state is State.PROVEN or shared_software(self.site, name) is not None

    def _loss_of_any(self) -> ProvingRun:
        """Return the quick preset for a node that can be tested, preferably an unproven one."""
        names = sorted(self.status.testable_nodes - self.site.inventory.never_touch)
        return QUICK_RUN if QUICK_RUN in map(self._loss_of, names) else ProvingRun(node=names[0])

    # --- classic tests

    def _of_classic(self, name: str, gap: ProofGap) -> ProvingRun | None:
        match gap.code:
            case gaps.WAIVED | gaps.PARTLY_WAIVED | gaps.NOTHING_TO_RESTORE:
                run = None
            case gaps.NO_POWER_CONTROL | gaps.POLICY_STOPS_GUESTS | gaps.NO_PLACE_TO_REBUILD:
                run = None  # once the site has changed, the test is simply due
            case gaps.RULED_OUT:
                run = QUICK_RUN
            case gaps.NODE_NOT_EMPTIED:
                run = self._loss_of_any()
            case gaps.NO_NODE_EMPTIED:
                run = _after_obstacle(gap)
            case gaps.POWER_NOT_CUT:
                run = self._loss_of(gap.fields["node"])
            case gaps.SWITCHED_NODES_RULED_OUT:
                run = self.of(self._nodes[gap.fields["nodes"][0]])
            case gaps.PROGRAMS_FORBIDDEN:
                run = ProvingRun(restore=gap.fields["subject"])
            case _:
                run = self._one_restore() if name == "restore" else QUICK_RUN
        return run

    def _one_restore(self) -> ProvingRun:
        """Return the run that would prove the classic restore. If it can, it takes no node down."""
        sids = restorable(self.site)
        without_restart = [sid for sid in sids if sid not in self.site.inventory.may_restart]
        return ProvingRun(restore=(without_restart or sids)[0]) if sids else QUICK_RUN

    def _new_timing(self, test: Requirement) -> ProvingRun | None:
        """Return the run that times a late guest's boot again, if only its forecast has failed the classic test."""
        if test.kind is not Kind.TEST or not test.has_gap(gaps.REJECTED):
            return None
        result = next(result for result in self.site.classics if result.taken.classic.id == test.id)
        failures = [source for source in result.sources if source.outcome.is_failure]
        if any(failure.id != verdicts.COME_BACK for failure in failures):
            return None
        late = set[str]().union(*(failure.harmed for failure in failures))
        guests = [guest for guest in self.status.of(Kind.GUEST) if guest.id in late and _is_ready_for_a_run(guest)]
        return next(filter(None, map(self.of, guests)), None)

    # --- guests

    @cached_property
    def _guests(self) -> dict[str, Guest]:
        return {guest.sid: guest for guest in guests_of(self.site)}

    def _of_guest(self, requirement: Requirement) -> ProvingRun | None:
        if self.site.inventory.model.standby is not None:
            return QUICK_RUN  # it has the drill
        guest = self._guests[requirement.id]
        gap = requirement.gap
        if gap is None and requirement.since is guest.renewable_copy:
            return ProvingRun(restore=guest.sid)
        if gap is None:
            boot_expires_first = requirement.since is guest.boot_timed_in
            return self._timing(guest) if boot_expires_first else QUICK_RUN
        if gap.lacks is Lack.COPY or gap.code in SEEN_IN_A_COPY:
            return ProvingRun(restore=guest.sid)
        if gap.lacks is Lack.BOOT:
            return self._timing(guest) or ProvingRun(restore=guest.sid)
        if gap.code is gaps.TRIAL_DUE:
            return self._with_trials
        if gap.code is gaps.FORECAST_STALE and (renewal := self._renewal_of_boot(guest)):
            return renewal
        if gap.code is gaps.NEEDS_UNSEEN and guest.awaits_its_node(self.status.testable_nodes):
            return ProvingRun(node=guest.present.node)
        return QUICK_RUN if gap.lacks else self._of_finding(guest, gap)

    @cached_property
    def _with_trials(self) -> ProvingRun:
        """The smallest run that makes the trials. One restore brings them along for all guests."""
        backup = self.site.inventory.model.backup
        return self._one_restore() if backup and backup.restore else QUICK_RUN

    def _renewal_of_boot(self, guest: Guest) -> ProvingRun | None:
        """Return the run that times a boot again which expires soon. The loss of any one node would not."""
        timed = guest.boot_timed_in
        if timed is None or not self.site.expires_soon(timed) or self.site.why_old(timed):
            return None
        return self._timing(guest)

    def _of_finding(self, guest: Guest, gap: ProofGap) -> ProvingRun | None:
        """Return the run that would show that a guest's failure or obstacle is gone; None if a look shows that."""
        match gap.code:
            case gaps.DOUBTED:
                run: ProvingRun | None = self._against_doubt(guest.sid)
            case gaps.MISSES_RTO | gaps.MISSES_NEW_RTO | gaps.TRIAL_FAILED | gaps.ONLY_WARNED:
                run = self._timing(guest) or QUICK_RUN
            case gaps.MAY_MISS_RTO | gaps.NO_ROOM_TOGETHER:
                run = self._after_shortening(guest, gap.fields["rto"])
            case gaps.BOOT_UNFINISHED | gaps.APPLICATION_UNASKED:
                run = self._timing(guest)
            case gaps.ONLY_RESTARTED:
                run = None if guest.obstacle_of_restore else ProvingRun(restore=guest.sid)
            case code if code in NOT_SHOWN_BY_A_BOOT:
                run = self._timing(guest) if guest.obstacle_of_restore else ProvingRun(restore=guest.sid)
            case gaps.RESTORE_RULED_OUT:
                run = ProvingRun(restore=guest.sid)
            case gaps.BOOT_UNSEEN:
                run = ProvingRun(node=guest.present.node)
            case gaps.NO_NODE_LEFT:
                run = self._further_loss()
            case _:
                run = None
        return run

    def _after_shortening(self, late: Guest, rto: float) -> ProvingRun | None:
        """Return the run that measures the term of its remedy again, which may be another guest's."""
        term = late.answer.forecast.term_to_shorten(rto) if late.answer else None
        if term is None or term.name in (Term.LOCK, Term.OTHER_BOOTS, Term.FAILBACK):  # each look reads these
            return None
        return self._timing(self._guests.get(term.guest, late))

    def _timing(self, guest: Guest) -> ProvingRun | None:
        """Return the run that would time the guest's boot; None if there is none. A copy may spare its node a loss."""
        timing = BootTiming(guest, self.status.testable_nodes)
        home = guest.present.node
        spares_a_loss = guest.is_container and home in self._nodes and self._needs_no_loss(home)
        if timing.is_by_restore or (spares_a_loss and timing.can_try_a_copy):
            return ProvingRun(restore=guest.sid)
        if not timing.is_by_node_test:
            return None
        return self._loss_of(home) if home in self._nodes else QUICK_RUN

    def _further_loss(self) -> ProvingRun | None:
        """Return the run that would take a node down again. If all are ruled out, an obstacle must go first."""
        nodes = self._nodes.values()
        if any(node.gap is None or node.gap.code.state is not State.UNPROVABLE for node in nodes):
            return QUICK_RUN
        return next(filter(None, map(self.of, nodes)), None)

    def _against_doubt(self, sid: str) -> ProvingRun:
        """Return the run that repeats the failed test which casts doubt on the guest: its own, or else a node's."""
        failures = []
        for result in self.site.fresh:
            forecast = result.run.forecasts.get(sid)
            if result.outcome.is_failure and forecast is not None and forecast.doubt:
                failures.append(result)
        its_own = [result for result in failures if sid in result.failed_subjects | result.targets]
        of_nodes = [result for result in failures if result.targets & result.run.nodes]
        causes = its_own or of_nodes
        return repetition(self.site, causes[0]) if causes else QUICK_RUN


def _after_obstacle(gap: ProofGap, node: str = "") -> ProvingRun:
    cause = gap.fields["cause"]
    return ProvingRun(node=node, shutdowns=cause in TOO_COSTLY, awaits_evacuation=cause in CANNOT_BE_EMPTIED)


# --- the run that replaces a result


def repetition(site: Evidence, result: Result) -> ProvingRun:
    """Return the run whose result would replace this one. It must hit the same node, and measure the same guests."""
    target = target_of(result.id)
    model = site.inventory.model
    run = result.run
    if result.id == BACKUP_TRIAL and model.backup and model.backup.restore and (sids := restorable(site)):
        return ProvingRun(restore=sids[0])  # that run makes the trials too, and takes no node down
    if "::" not in result.id:  # a step or a check of the whole run, such as return[pve1]
        return ProvingRun(node=target if target in model.nodes else "")
    if not run.checks or words.is_readiness_check(result.id):  # a run without a gate has only read
        return READINESS_RUN
    if model.standby is not None:  # the preset has all its drills
        return QUICK_RUN
    if result.id == site.restore_test(target) and target in run.production:
        return ProvingRun(restore=target)
    return _repetition_of_fault(site, result)


def _repetition_of_fault(site: Evidence, result: Result) -> ProvingRun:
    """Return the run that repeats the test's fault: the quick preset if that has the test, or else the test alone.

    A test's target is a node, a guest, or a role such as ``other-1``, the first node that isn't CRM master.
    """
    target = target_of(result.id)
    run = result.run
    same_fault = ProvingRun(node=_node_to_repeat(site, result), production=_production_to_repeat(site, result))
    is_in_preset = run.is_preset or any(test.is_in_preset(result.scenario) for test in classic.CLASSICS)
    if is_in_preset and target in ("", "other-1"):  # the quick preset has only these targets
        return same_fault
    # a smaller scope might not have this target
    scope = run.verdict.scope
    needs_scope = scope in ("all", "one-per-room") and not same_fault.node and target not in run.production
    return replace(same_fault, test=without_file(result.id), scope=scope if needs_scope else "")


def _node_to_repeat(site: Evidence, result: Result) -> str:
    """Return the one node that the test hit, if ``--node`` can choose it again; empty otherwise."""
    hit = sorted(result.targets & site.inventory.model.nodes.keys())
    if len(hit) == 1 and target_of(result.id) in ("other-1", hit[0]):
        return hit[0]
    return ""


def _production_to_repeat(site: Evidence, result: Result) -> str:
    """Return the ``--production`` that hits the harmed guests again, if the inventory spares them; empty otherwise."""
    has_harmed_production = result.harmed and result.targets and not result.run.spared
    if has_harmed_production and site.inventory.model.production == "spare":
        return result.run.verdict.production.mode or "all"
    return ""


# --- what runs have tried in vain


def tries_in_vain(site: Evidence, node: str) -> int:
    """Return how many runs have failed to prove the node since its last proof, with the site as it is now.

    A run counts if it hit or began to empty the node, found it unfit, or found no node for its power cut.
    """
    is_unfit = site.why_untestable(node) is not None
    tries = 0
    for run in site.tries:
        if run.loss_of(node) is Outcome.ACCEPTED and run in site.fresh_runs and not _missed_reset(site, run, node):
            tries = 0
            continue
        was_unfit = any(why.subject == node for why in run.entry.unfit_nodes)
        if run.has_tried(node) or _found_no_victim(run) or (is_unfit and was_unfit):
            tries += 1
    return tries


def _missed_reset(site: Evidence, run: SourceRun, node: str) -> bool:
    """Return whether the run had tests of watchdogs, and the node's hardware watchdog is still unproven."""
    return watchdogs.lacks_reset(site, node) and WATCHDOG_TEST in map(function_of, run.selected)


def _found_no_victim(run: SourceRun) -> bool:
    """Return whether the run's power cut was free to choose its node when it began, and took none down."""
    if run.tested_nodes or run.spared:
        return False
    return any(result.had_its_turn and classic.POWER_CUT.is_shown_by(result.scenario) for result in run.results)
