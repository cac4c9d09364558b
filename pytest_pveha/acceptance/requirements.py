"""The rules for what is proven: the state of each requirement, and the step that would change it.

``what_counts.py`` decides which results count. The numbers are those of docs/reference/acceptance.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from functools import cached_property, partial
from typing import Final, NamedTuple

from pytest_pveha import __version__
from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.boots import had_boot, timed_in
from pytest_pveha.acceptance.model import QUICK, READINESS, READY, Proof, ProvingRun, Requirement, Status, as_sentence
from pytest_pveha.acceptance.refusal_codes import CANNOT_BE_EMPTIED, TOO_COSTLY, rules_out_a_node
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored import Setting, Topic
from pytest_pveha.acceptance.what_counts import (
    OF_A_FAILOVER,
    OF_A_FORECAST,
    ClassicResult,
    Evidence,
    GuestAnswer,
    Objection,
    is_loss,
)
from pytest_pveha.errors import UsageError
from pytest_pveha.inventory.power import controls, means_of
from pytest_pveha.judge import caveats
from pytest_pveha.judge.classic import CLASSICS, RESTORE, Classic
from pytest_pveha.judge.come_back import least_recovery
from pytest_pveha.judge.statements import is_named
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.results.report import words
from pytest_pveha.results.report.answer import stayed_down
from pytest_pveha.results.report.come_back import ONLY_AGENT
from pytest_pveha.results.report.results import with_target
from pytest_pveha.results.report.stored_verdict import ComeBack
from pytest_pveha.results.report.values import Forecast, InTime, Outcome
from pytest_pveha.terms import left_out, refusals, verdicts
from pytest_pveha.terms.come_back import PROCESS_ONLY, WOULD_MISS_RTO
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import WITHOUT_HA
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.pytest_ids import target_of, without_file, without_target
from pytest_pveha.terms.shutdown_policies import set_to_migrate

ACCEPT: Final = "--accept"
ANYTHING: Final = "classic"
"""The id of the requirement that at least one other is proven."""
_NO_BACKUP: Final = "no-backup"
BACKUP_TRIAL: Final = "backup_trial[all]"


def evaluate(
    site: Evidence,
    accepted: Collection[str] = (),
    foreseen: Mapping[str, Finding] | None = None,
    testable: Collection[str] = (),
) -> Status:
    """Return the state of each requirement. The site needs no run yet.

    With a plan's findings, what has a ``way`` is what the planned run proves if its tests pass.

    Args:
        accepted: the names of what the signer accepts without proof.
        foreseen: id of a requirement → why a plan has found that its tests can't prove it.
        testable: the nodes that a plan can test, whatever earlier runs found against that.

    Raises:
        UsageError: an accepted name is unknown or ambiguous.
    """
    foreseen = foreseen or {}
    if site.inventory.model.standby is None:
        nodes = _Nodes(site, foreseen, testable)
        guests = list(_guests(site, nodes))
        requirements = [*_classic_tests(site, nodes, guests), *nodes.requirements.values(), *guests]
    else:
        requirements = list(standby.guests(site))
    requirements = [_as_foreseen(requirement, foreseen) for requirement in requirements]
    requirements = _with_objections(site, requirements)
    requirements += _other_tests(site)
    requirements = _with_guest_names(site, requirements)
    requirements = _with_exceptions(requirements, accepted)
    return Status(site, tuple(requirements), _verdict(site, requirements), _last_day(site, requirements))


def _as_foreseen(requirement: Requirement, foreseen: Mapping[str, Finding]) -> Requirement:
    if requirement.state is State.MISSING and requirement.id in foreseen:
        return requirement.ruled_out(foreseen[requirement.id])
    return requirement


def _worst_first(site: Evidence, results: Sequence[Result], measures: Sequence[str]) -> tuple[Proof, ...]:
    """Return the results as proofs: in the order of the measures, the greatest figure first, the unmeasured last."""
    proofs = [Proof.of(site, result, result.longest(measures)) for result in results]

    def rank(proof: Proof) -> tuple[int, float]:
        if proof.figure is None:
            return len(measures), 0
        return measures.index(proof.figure.measure), -proof.figure.at_worst

    return tuple(sorted(proofs, key=rank))


def _oldest(runs: Collection[SourceRun]) -> SourceRun:
    return min(runs, key=lambda run: run.folder)


# --- a classic test is proven if its fault took effect, its figure was measured, and it left nothing out

_REMEDIES: Final = {
    caveats.STOPPED: "Find out in HA's log why it didn't migrate them.",
    caveats.NO_MIGRATION: "Give the tested node an HA guest that can migrate.",
    caveats.NO_POWER_CUT: "Add `bmc`, `pdu` or `operator` to a node in the inventory.",
    caveats.NO_CONTENT: "In `backup.restore.guests`, give the guest a `checksum_file` that never changes.",
    caveats.NO_FAILBACK: "Add `test_guests` to the inventory, or give a guest an HA rule that prefers its node.",
    caveats.NO_REBUILD: "Add an OSD to each host, so that Ceph has a place for a rebuild.",
    caveats.NO_HA: "Put a guest under HA: `ha-manager add vm:VMID`.",
}
_MEASURE_GUESTS: Final = "Add `test_guests` to the inventory, so that the test has guests to measure."


def _classic_tests(site: Evidence, nodes: _Nodes, guests: Sequence[Requirement]) -> Iterator[Requirement]:
    """Yield the requirement of each classic test that applies to the site.

    If only a guest's late forecast has failed one, the run that would prove it (``way``) times that guest's boot again.
    """
    for result in site.classics:
        if not _applies(site, result):
            continue
        test = _classic(site, result, nodes)
        if test.state is State.FAILED and (timing := _new_timing(result, guests)):
            test = replace(test, way=timing)
        yield test


def _new_timing(result: ClassicResult, guests: Sequence[Requirement]) -> ProvingRun | None:
    """Return the run that times a late guest's boot again, if only the forecast has failed the classic test.

    ``COME_BACK`` is the forecast's entry among the results, and ``harmed`` are the guests that it names.
    """
    failures = [source for source in result.sources if source.outcome.is_failure]
    if any(failure.id != verdicts.COME_BACK for failure in failures):
        return None
    late = set[str]().union(*(failure.harmed for failure in failures))
    return next((guest.way for guest in guests if guest.id in late and guest.way), None)


def _applies(site: Evidence, result: ClassicResult) -> bool:
    """Return whether the classic test applies. Before the first run, only the inventory can tell."""
    if site.runs:
        return result.outcome is not Outcome.NOT_APPLICABLE
    model = site.inventory.model
    if result.taken.classic.id == "restore":
        return model.backup is not None and model.backup.restore is not None
    if result.taken.classic.id == "osd-failure":
        return model.ceph is not None
    return len(model.nodes) > 1


def _classic(site: Evidence, result: ClassicResult, nodes: _Nodes) -> Requirement:
    """Return a classic test's requirement, in the state that follows from its result over all runs."""
    classic, note = result.taken.classic, as_sentence(result.note)
    passes = [passed for passed in site.passes if classic.is_shown_by(passed.id)]
    test = Requirement(Kind.TEST, classic.id, classic.name, proofs=_worst_first(site, passes, classic.measures))
    if result.outcome is Outcome.WAIVED:
        return test.excepted(f"The inventory waives it: {words.sentence(result.note)}")
    if result.outcome.is_failure:
        return test.failed(note, repetition(site, result.sources[0]))
    if result.outcome is Outcome.INCONCLUSIVE and (forbidden := _forbidden_programs(result)):
        return test.ruled_out(forbidden, retry=repetition(site, result.sources[0]))
    if result.outcome in (Outcome.INVALID, Outcome.INCONCLUSIVE):
        return test.missing(note, repetition(site, result.sources[0]))
    if result.outcome is Outcome.ACCEPTED:
        return _passed_classic(site, test, result, nodes)
    return _untested_classic(site, test, result, nodes)


def _untested_classic(site: Evidence, test: Requirement, result: ClassicResult, nodes: _Nodes) -> Requirement:
    """Return a classic test without a fresh result: unprovable if something rules it out, and else missing.

    ``ruled_out`` makes it unprovable too. ``retry`` is the run to make once the obstacle is gone.
    """
    classic = result.taken.classic
    if unprovable := _limited_by_design(site, test, nodes):
        return unprovable
    if obstacle := _obstacle_of_classic(site, classic):
        return test.ruled_out(obstacle, retry=QUICK)
    # a plan that can test a node overrules earlier runs
    if not nodes.testable and (obstacle := site.why_not_emptied(classic.is_shown_by)):
        # a run weighs the other causes for all nodes, but it finds a failed shutdown only on the node that it tries
        if obstacle.code == refusals.NOT_SHUT_DOWN.name and (way := nodes.way_to_test_any()):
            return test.missing(as_sentence(obstacle.text), way)
        return test.ruled_out(obstacle, retry=_retry_after(obstacle))
    if classic.id == "restore" and site.inventory.model.ha_guests and not _restorable(site):
        return test.unprovable("No HA guest can be restored.", "Back up a container, or a VM with a guest agent.")
    was_selected = any(map(classic.is_shown_by, site.tests.selected))
    why = as_sentence(result.note) if was_selected else ""
    return test.missing(why, _run_of_classic(site, classic))


def _passed_classic(site: Evidence, test: Requirement, result: ClassicResult, nodes: _Nodes) -> Requirement:
    """Return the requirement of a classic test that has passed. It is proven only with a figure and without a gap.

    The ``caveat`` says what the pass left out. A restore also needs backups that can still be listed.
    """
    classic, caveat = result.taken.classic, result.taken.note
    since = _oldest_needed_run(result)
    repeating_run = _run_of_classic(site, classic)
    if classic.id == "restore" and (error := site.why_backups_are_unseen(since)):
        why = f"The backups can no longer be listed: {words.sentence(words.short(error, 240))}"
        return test.missing(
            why, repeating_run, "Make the backup storage reachable again; `pvesm status` shows its state."
        )
    if result.taken.shown == Outcome.WARNING:
        if sid := result.taken.unseen_guest:  # only its process was seen to return, not a response
            return test.ruled_out(PROCESS_ONLY(sid), retry=repeating_run)
        why = "It missed its objective, and the inventory makes that only a warning."
        return test.unprovable(why, "Remove the cause, or agree on another limit in `objectives`.", retry=repeating_run)
    if caveat == caveats.PARTLY_WAIVED:
        return replace(test.excepted(caveat), since=since)
    if caveat in ("", caveats.MAYBE_LATE):  # each of those guests is a requirement of its own
        if any(proof.figure for proof in test.proofs):
            return test.proven(since)
        return test.unprovable("Its main figure wasn't measured.", _MEASURE_GUESTS, retry=repeating_run)
    return _passed_in_part(site, test, result, nodes)


def _oldest_needed_run(result: ClassicResult) -> SourceRun:
    """Return the run with which a classic test expires. Each of its tests needs only its newest result."""
    newest = {}
    for source in sorted(result.sources, key=lambda source: source.run.folder):
        if result.taken.classic.is_in_preset(source.id):
            newest[without_target(source.id)] = source.run
    return _oldest(newest.values())


def _passed_in_part(site: Evidence, test: Requirement, result: ClassicResult, nodes: _Nodes) -> Requirement:
    """Return a classic test that left something out: missing if another run may add that, and else unprovable."""
    classic, caveat = result.taken.classic, result.taken.note
    if limited := _limited_by_design(site, test, nodes):
        return limited
    # the node was only isolated, so look for one whose power we can switch
    if caveats.NO_POWER_CUT in caveat:
        for node in _switched_nodes(site):
            if way := nodes.way_to_test(node):
                return test.missing(caveat, way)
    # the copy's data wasn't checked, because its guest agent may run no programs
    if caveats.NO_CONTENT in caveat and (forbidden := _forbidden_programs(result)):
        return test.ruled_out(forbidden, retry=ProvingRun(restore=forbidden.subject))
    oldest_run, repeating_run = _oldest_needed_run(result), _run_of_classic(site, classic)
    # another inventory or version may check the restored copy's content
    may_differ = oldest_run.entry.inventory != site.inventory.sha256 or oldest_run.version != __version__
    if _lacks_a_test(site, classic) or (caveats.NO_CONTENT in caveat and may_differ):
        return test.missing(caveat, repeating_run)
    remedies = [remedy for known, remedy in _REMEDIES.items() if known in caveat]
    return test.unprovable(caveat, words.joined(*remedies) or _MEASURE_GUESTS, retry=repeating_run)


def _forbidden_programs(result: ClassicResult) -> Finding | None:
    """Return the finding of a restore whose guest agent may run no programs. No setting of ours helps then."""
    for source in result.sources:
        for finding in source.findings:
            if finding.code == NO_PROGRAMS.name:
                return finding
    return None


def _limited_by_design(site: Evidence, test: Requirement, nodes: _Nodes) -> Requirement | None:
    """Return the classic test as unprovable if the inventory or the site's present settings show that."""
    if test.id == "power-cut" and (unswitched := _without_power_cut(site, test, nodes)):
        return unswitched
    # a policy that wasn't read rules nothing out, and an empty one is Proxmox's default
    policy = site.settings.get(Setting(Topic.SHUTDOWN_POLICY), "migrate") or "conditional"
    if test.id == "reboot" and policy != "migrate":
        findings = site.findings("shutdown-policy")
        advice = findings[0].remedy if findings else set_to_migrate({})
        why = f"HA stops guests for a reboot instead of migrating them (shutdown policy: {policy})."
        return test.unprovable(why, as_sentence(advice))
    if test.id == "osd-failure" and site.findings("ceph-one-osd"):
        return test.unprovable("Ceph has no place to rebuild a lost OSD.", _REMEDIES[caveats.NO_REBUILD])
    return None


def _without_power_cut(site: Evidence, test: Requirement, nodes: _Nodes) -> Requirement | None:
    """Return the power cut as unprovable if no node that can be tested has power control; else None."""
    switched, remedy = _switched_nodes(site), _REMEDIES[caveats.NO_POWER_CUT]
    if not switched:
        return test.unprovable("Nothing can switch a node's power, so the test only isolates the node.", remedy)
    # either no node at all can be tested, which is another cause, or a switched one can
    if nodes.are_all_ruled_out or any(nodes.requirements[name].state is not State.UNPROVABLE for name in switched):
        return None
    why = f"We can switch only the power of {listed(switched)}, which can't be tested. Other nodes are only isolated."
    return test.unprovable(why, remedy, retry=nodes.requirements[switched[0]].retry)


def _switched_nodes(site: Evidence) -> list[str]:
    return [name for name, node in controls(site.inventory.model).items() if means_of(node) != "none"]


def _restorable(site: Evidence) -> list[str]:
    """Return the HA guests whose restore could prove the classic test: with backup, agent and permission."""
    unfit = {finding.subject for finding in site.findings(_NO_BACKUP)} | site.inventory.never_touch
    unfit |= {sid for sid, guest in (site.present.guests or {}).items() if not guest.has_agent}
    backup = site.inventory.model.backup
    sids = []
    for guest in site.inventory.model.ha_guests:
        needs_no_backup = backup is not None and bool(backup.tiers) and guest.tier not in backup.tiers
        is_excused = needs_no_backup or restore_test(guest.id) in site.tests.left_out
        if not is_excused and guest.id not in unfit and not _obstacle_of_restore(site, guest.id):
            sids.append(guest.id)
    return sids


def _obstacle_of_classic(site: Evidence, classic: Classic) -> Finding | None:
    if classic.id == "restore" and _restorable(site):
        return None
    return site.obstacle(classic.is_shown_by)


def _run_of_classic(site: Evidence, classic: Classic) -> ProvingRun:
    """Return the run that would prove a classic test. For the restore, that run takes no node down."""
    if classic.id == "restore" and (sids := _restorable(site)):
        without_restart = [sid for sid in sids if sid not in site.inventory.may_restart]
        return ProvingRun(restore=(without_restart or sids)[0])
    return QUICK


def _lacks_a_test(site: Evidence, classic: Classic) -> bool:
    """Return whether a related test of the classic one has no result yet, although nothing rules it out."""
    known = [*(result.id for result in site.fresh), *site.tests.left_out]
    for path in classic.companions:
        is_meant = partial(is_named, path)
        if not any(map(is_meant, known)) and site.obstacle(is_meant) is None:
            return True
    return False


# --- a node is proven if the cluster has passed a test of its sudden loss

_UPDATE_INVENTORY: Final = "Bring the inventory up to date with `pveha init --update`."


@dataclass(frozen=True)
class _Nodes:
    """The site's nodes. Whether one can be tested is what a plan, or else the last run, has decided beforehand."""

    site: Evidence
    foreseen: Mapping[str, Finding]
    testable: Collection[str]

    @cached_property
    def requirements(self) -> dict[str, Requirement]:
        return {name: _as_foreseen(self._requirement(name), self.foreseen) for name in sorted(self.site.nodes)}

    @property
    def are_all_ruled_out(self) -> bool:
        return all(node.state is State.UNPROVABLE for node in self.requirements.values())

    @property
    def first_retry(self) -> ProvingRun | None:
        """The run that would test a node once its obstacle is gone."""
        return next((node.retry for node in self.requirements.values() if node.retry), None)

    def way_to_test(self, name: str) -> ProvingRun | None:
        """Return the run that would take the node down, also if it is proven; None if no run can.

        ``foreseen`` has the nodes that a plan has ruled out.
        """
        node, obstacle = self.requirements[name], self._obstacle(name)
        if node.state is not State.PROVEN:
            return node.way
        if name in self.foreseen or (obstacle and rules_out_a_node(obstacle)):
            return None
        return ProvingRun(node=name)

    def way_to_test_any(self) -> ProvingRun | None:
        """Return the quick preset for a node that can be tested, preferably an unproven one; None if there is none."""
        names = [name for name in self.requirements if name not in self.site.inventory.never_touch]
        ways = {name: way for name in names if (way := self.way_to_test(name))}
        if QUICK in ways.values():
            return QUICK
        return next((ProvingRun(node=name) for name in ways), None)

    def _obstacle(self, name: str) -> Finding | None:
        return None if name in self.testable else self.site.why_untestable(name)

    def _requirement(self, name: str) -> Requirement:
        """Return the node's requirement, by the last run that took it down."""
        site, node = self.site, Requirement(Kind.NODE, name, name)
        if name not in site.inventory.model.nodes:
            return node.missing("The inventory doesn't list it.", remedy=_UPDATE_INVENTORY)
        if name not in site.members:
            return node.missing("The inventory lists it, but the cluster has no such node.", remedy=_UPDATE_INVENTORY)
        last_run = site.last_test(name)
        if last_run is None:
            return self._unproven(node, "")
        if rejection := _rejected_loss(site, name, last_run):
            return node.failed("A test that took it down was rejected.", repetition(site, rejection))
        if last_run.loss_of(name) is not Outcome.ACCEPTED:
            return self._unproven(node, "Its last test wasn't accepted.")
        if stale := site.why_loss_is_stale(name, last_run):
            return self._unproven(node, f"Its last test no longer counts. {stale}")
        return replace(node.proven(last_run), proofs=_proofs_of_loss(site, name, last_run))

    def _unproven(self, node: Requirement, why: str) -> Requirement:
        """Return the node as unprovable if something lasting rules its test out, and else as missing.

        A missing node gets the run that would prove it; ``QUICK`` is the quick preset on the node whose turn it is.
        """
        name = node.id
        if name in self.site.inventory.never_touch:
            return node.unprovable("The consent protects it from all tests.", "Remove it from `consent.never_touch`.")
        obstacle = self._obstacle(name)
        if obstacle is None:
            # after a vain try, name the node, so that the run doesn't choose another
            return node.missing(why, ProvingRun(node=name) if self.site.tries_in_vain(name) else QUICK)
        # if a plan has foreseen a reason, the caller applies that one
        if rules_out_a_node(obstacle) and name not in self.foreseen:
            return node.ruled_out(obstacle, retry=_retry_after(obstacle, name))
        why = words.joined(as_sentence(obstacle.text), as_sentence(obstacle.remedy))
        return node.missing(why, ProvingRun(node=name))


def _retry_after(obstacle: Finding, node: str = "") -> ProvingRun:
    is_costly, is_not_emptied = obstacle.code in TOO_COSTLY, obstacle.code in CANNOT_BE_EMPTIED
    return ProvingRun(node=node, shutdowns=is_costly, awaits_evacuation=is_not_emptied)


def _rejected_loss(site: Evidence, node: str, run: SourceRun) -> Result | None:
    """Return the test in which that run failed at the node's loss, if its rejection still counts."""
    if not run.loss_of(node).is_failure:
        return None
    for result in site.fresh:
        if result.run is run and node in result.targets and result.outcome.is_failure:
            return result
    return None


def _proofs_of_loss(site: Evidence, node: str, last_run: SourceRun) -> tuple[Proof, ...]:
    """Return the node's passed losses that have a recovery time, or else those of its last run."""
    measures = ["recovery_time"]
    losses = [result for result in site.passes if is_loss(result, node) and result.longest(measures)]
    if not losses:
        losses = [result for result in last_run.results if is_loss(result, node)]
    return _worst_first(site, losses, measures)


# --- an HA guest is proven if a measured failover plus its measured boot is within its RTO

_SPEED_UP: Final = "Shorten its boot, or agree on a longer RTO in `objectives.tiers`."
_FINISH_BOOT: Final = (
    "Find out what its boot waits for. If its copy is only slow without a network, raise `backup.restore.boot_within`."
)
_BACK_UP: Final = "Only a backup with its present hardware can time its boot. Apply pending changes, and back it up."
_OR_RESTART: Final = "Or allow the restart that `pveha plan --preset acceptance --consent` offers if it is safe."
_OR_PROBE: Final = "Or give it a probe under `guests`, so that the plan can offer to restart it."
_FIND_CAUSE: Final = "Read its start tasks, and remove the cause before you test it again."
_NO_PROMISE: Final = "If that is intended, list it under `guests` in the inventory with `ha: false`."


def restore_test(sid: str) -> str:
    """Return the id of the test that times the boot of that guest's copy."""
    return f"suites/{RESTORE}[{sid}]"


def _obstacle_of_restore(site: Evidence, sid: str) -> Finding | None:
    """Return what a run found against that guest's restore, unless the cause is seen to be gone."""
    obstacle = site.obstacle(restore_test(sid).__eq__)
    if obstacle is None:
        return None
    if obstacle.code == left_out.NOT_APPLICABLE.name and site.present.guests is not None:
        return None  # it lacked an agent or a tier with backups, and the callers check both anew
    if obstacle.code == "needs-restore-objective":  # versions before 0.6 restored nothing without a limit
        return None
    if obstacle.code == refusals.NO_BACKUP.name and any(check.has_listed_backups for check in site.present.checks):
        return next((finding for finding in site.findings(_NO_BACKUP) if finding.subject == sid), None)
    return obstacle


def _guests(site: Evidence, nodes: _Nodes) -> Iterator[Requirement]:
    """Yield a requirement for each HA guest, and for each that was taken out of HA despite its RTO, by VMID."""
    if not site.inventory.model.cluster.proxmox:
        return
    guests, names_without_ha = _as_last_seen(site), _taken_out_of_ha(site)
    # Add today's HA guests, and keep a former one only if it has an RTO: the readiness checks then object to it.
    if site.present.guests is not None:
        guests = {sid: guest for sid, guest in guests.items() if sid in site.rtos} | dict(site.present.guests)
    for sid in sorted({*guests, *names_without_ha}, key=lambda sid: GuestId.of(sid).vmid):
        if sid not in names_without_ha:
            yield _Guest(site, nodes, sid, guests[sid]).requirement()
        else:
            why = "An RTO was promised for it, but HA no longer keeps it running."
            remedy = f"Put it under HA again. {_NO_PROMISE}"
            yield Requirement(Kind.GUEST, sid, names_without_ha[sid] or sid).missing(why, remedy=remedy)


def _taken_out_of_ha(site: Evidence) -> dict[str, str]:
    """Return id → name of the unlisted guests that had an RTO in a recent run, and run without HA now."""
    inventory = site.inventory
    names = {}
    for sid, guest in (inventory.found or {}).items():
        if guest.state != WITHOUT_HA or inventory.model.guest(sid) is not None:
            continue
        forecasts = [run.forecasts[sid] for run in site.runs if sid in run.forecasts and not site.why_old(run)]
        if any(forecast.rto is not None and forecast.name == guest.name for forecast in forecasts):
            names[sid] = guest.name
    return names


def _as_last_seen(site: Evidence) -> dict[str, HaGuest]:
    """Return the HA guests that the last run found, and those that the inventory promises."""
    inventory = site.inventory
    names = {guest.id: guest.name or "" for guest in inventory.model.ha_guests if guest.id not in inventory.own_ids}
    for sid, answer in site.answers.items():
        if answer.forecast.ha:
            names[sid] = answer.forecast.name
    without_agent = _seen_without_agent(site)
    guests = {}
    for sid, name in names.items():
        node = site.runs[-1].node_of(sid) if site.runs else ""
        guests[sid] = HaGuest(name, node, has_agent=sid not in without_agent)
    return guests


def _seen_without_agent(site: Evidence) -> set[str]:
    """Return the guests that were found without an agent. A run asks only if the inventory leaves the probes to it."""
    inventory = site.inventory
    if not inventory.written.find_guests or not inventory.found:
        return set()
    probed = {guest.id for guest in inventory.listed if guest.probes}
    return {sid for sid, guest in inventory.found.items() if not guest.agent} - probed


@dataclass(frozen=True)
class _Guest:
    """Decides the state of one HA guest. The first rule that applies wins."""

    site: Evidence
    nodes: _Nodes
    sid: str
    present: HaGuest
    """The guest as it was seen last. Its ``outlook`` says what would become of it if its node failed now."""

    def requirement(self) -> Requirement:
        guest = self._by_configuration()
        if guest.state is State.MISSING and self._failover_measured_in is None and self.nodes.are_all_ruled_out:
            return guest.unprovable("No node can be tested, so no failover is measured.", "Prove a node first.")
        return guest

    def _by_configuration(self) -> Requirement:
        """Judge the guest by its present configuration, its failed tests and its RTO, and then by its forecast."""
        guest, outlook, answer = self._guest, self.present.outlook, self._answer
        if outlook is not None and outlook.why:
            return self._stays_down(outlook.why, is_certain=not outlook.restarts)
        if late := self._late_in_a_test():
            return late
        if self.sid not in self.site.rtos and not self.site.inventory.lacks_guests:
            return guest.unprovable("The inventory gives it no RTO.", "List it under `guests`, or use `find_guests`.")
        if answer is None or not answer.forecast.ha:
            return self._needs_a_run("No run has seen it under HA.")
        return self._by_forecast(answer)

    def _by_forecast(self, answer: GuestAnswer) -> Requirement:
        """Return the guest as unproven unless its forecast counts and is in time. Then check its measurements.

        ``forecast.latest`` is its longest expected recovery in seconds; None if HA wouldn't restart it.
        """
        guest, forecast = self._guest, answer.forecast
        if forecast.in_time in (InTime.NO, InTime.MAYBE) and self._meets_present_rto(forecast):
            return self._needs_a_run("Its last answer was for a shorter RTO.")
        if forecast.outcome is Outcome.REJECTED:
            return self._rejected(forecast)
        if stale := self._why_stale(answer):
            return self._needs_a_run(f"Its last answer no longer counts. {stale}")
        if doubt := forecast.doubt or self._earlier_doubt():
            return guest.missing(f"A test failed: {words.sentence(doubt)}", self._repetition_of(doubt))
        # ``forecast.why`` would keep it down. The caller has checked that today's outlook has no such cause.
        if forecast.why and self.present.outlook is not None:
            return self._needs_a_run("What could have kept it down in the last run is gone.")
        if forecast.why or forecast.latest is None:
            return self._stays_down(forecast.why, is_certain=forecast.latest is None)
        if forecast.boot is not None and forecast.boot.unfinished:
            why = f"It was still booting when we stopped waiting, after {length(forecast.boot.high)}."
            return guest.unprovable(why, _FINISH_BOOT, retry=self._timing_run)
        rto = self.site.rtos.get(self.sid, forecast.rto)
        misses_new_rto = rto is not None and rto != forecast.rto and forecast.latest > rto
        # ``_by_measurements`` asks for a new time of an outdated boot
        if rto is not None and (forecast.in_time is InTime.MAYBE or (misses_new_rto and not self._is_boot_outdated)):
            return self._too_slow(answer, forecast.latest, rto)
        if forecast.rto is None:
            return self._needs_a_run("It had no RTO in the last run.")
        return self._by_measurements(answer)

    def _too_slow(self, answer: GuestAnswer, latest: float, rto: float) -> Requirement:
        """Return the state of a guest that may miss its present RTO. Merely repeating the run won't help.

        It has failed if even the measured lower bounds exceed that RTO, as a run would judge.
        """
        failovers = ComeBack.from_json(answer.run.verdict["come_back"]).failovers
        is_measured = self._failover_measured_in is not None and not self._is_boot_outdated
        if is_measured and least_recovery(failovers, answer.forecast.boot) > rto:
            late = self._rejected(replace(answer.forecast, in_time=InTime.NO, rto=rto))
            return replace(late, way=None, retry=late.way or late.retry)
        why = f"Its recovery may take {length(latest)}, and its RTO is {limit(rto)}."
        return self._guest.unprovable(why, _SPEED_UP, retry=self._timing_run)

    def _late_in_a_test(self) -> Requirement | None:
        """Return the guest as failed if it has missed its RTO in a test whose rejection still counts."""
        for result in self.site.fresh:
            if not result.outcome.is_failure or self.site.is_another_guest(self.sid, result.run):
                continue
            for claim in result.claims:
                if (claim.subject, claim.measure, claim.outcome) == (self.sid, "recovery_time", Outcome.REJECTED):
                    return self._guest.failed(stayed_down("It", claim, result.id), repetition(self.site, result))
        return None

    def _earlier_doubt(self) -> str:
        """Return the doubt that a failed test has cast on its forecast, for as long as that failure counts."""
        for result in self.site.fresh:
            forecast = result.run.forecasts.get(self.sid)
            if result.outcome.is_failure and forecast is not None and forecast.doubt:
                return forecast.doubt
        return ""

    def _repetition_of(self, doubt: str) -> ProvingRun:
        """Return the run that repeats the test that has cast this doubt."""
        for result in self.site.fresh:
            if result.outcome.is_failure and any(finding.headline == doubt for finding in result.findings):
                return repetition(self.site, result)
        return QUICK

    def _by_measurements(self, answer: GuestAnswer) -> Requirement:
        """Return the guest as proven if its forecast rests on a timed boot, a measured failover and tried nodes.

        Otherwise return it with the first thing that it lacks, and the run that would add that. A setback is a failed
        start or a missed RTO since a measurement. ``QUICK``, the quick preset, measures a failover.
        """
        forecast = answer.forecast
        if self._changed_since_boot:
            changed = listed(self._changed_since_boot)
            return self._with_untimed_boot(f"Its boot was timed before a change of its {changed}.")
        if why := self._why_untried(forecast):
            return self._guest.missing(why, self._timing_run) if self._can_be_restored else self._needs_a_run(why)
        if forecast.boot is None:
            return self._with_untimed_boot("Its boot was never timed.")
        if self._boot_timed_in and (old := self.site.why_old(self._boot_timed_in)):
            return self._with_untimed_boot(f"The time of its boot no longer counts. {old}")
        if setback := self.site.setback_since(self.sid, self._boot_timed_in or answer.run):
            untimed = self._with_untimed_boot("")
            return replace(untimed, why=words.joined(setback, _FIND_CAUSE, untimed.why))
        failover = self._failover_measured_in
        if forecast.in_time is InTime.UNKNOWN or failover is None:
            return self._awaiting_node_test("No run that counts has measured a failover.", "Prove a node first.")
        if setback := self.site.setback_since(self.sid, failover):
            return self._guest.missing(f"{setback} No run has measured a failover since.", QUICK)
        if forecast.unseen:  # its hardware, network or storage wasn't seen to work on a recovery node
            return self._with_unseen_needs(answer)
        # memory is checked last, so that runs measure everything else meanwhile
        if lack := self.site.lack_of_memory(self.sid):
            return self._guest.ruled_out(lack)
        return self._proven(answer, failover)

    def _with_unseen_needs(self, answer: GuestAnswer) -> Requirement:
        """Return the guest as unproven, because no run saw its needs, such as a network, work on its recovery nodes."""
        needs, nodes = listed(answer.forecast.unseen), " and ".join(answer.forecast.nodes)
        why = f"No run saw its {needs} work on {nodes}, where HA would start it."
        if not answer.run.tested_nodes:
            return self._guest.missing(why, QUICK)
        if protected := self.site.inventory.never_touch.intersection(answer.forecast.nodes):
            return self._awaiting_node_test(why, f"Remove {listed(sorted(protected))} from `consent.never_touch`.")
        return self._awaiting_node_test(why, "That takes test guests, and a consent that grants their trials.")

    def _proven(self, answer: GuestAnswer, failover: SourceRun) -> Requirement:
        """Return the guest as proven until the oldest of its runs expires: forecast, boot time or failover."""
        forecast = answer.forecast
        runs = dict.fromkeys([answer.run, answer.since, self._boot_timed_in or answer.run, failover])
        proven = self._guest.proven(_oldest(runs), ONLY_AGENT if forecast.in_time is InTime.ONLY_AGENT else "")
        settings = (*map(str, OF_A_FORECAST), *forecast.uses, *(f"its {name}" for name in forecast.settings))
        proofs = tuple(Proof(run, settings=settings) for run in runs)
        boot_expires_first = proven.since is self._boot_timed_in  # ``retry`` is the run that renews the proof
        return replace(proven, proofs=proofs, retry=self._timing_run if boot_expires_first else QUICK)

    def _why_untried(self, forecast: Forecast) -> str:
        """Return what has changed for the guest since that forecast; empty if nothing has."""
        if untried := self.site.untried(forecast):
            return f"It didn't use {' and '.join(untried)} in the last run."
        if changed := self.site.changed_hardware(self.sid, forecast.settings):
            return f"The last run was before a change of its {listed(changed)}."
        if self.site.waits_too_long(forecast):
            return (
                "Start tasks, its own or those before it, take longer than the last run knew, so it may miss its RTO."
            )
        return ""

    @cached_property
    def _changed_since_boot(self) -> list[str]:
        if self._boot_timed_in is None:
            return []
        return self.site.changed_hardware(self.sid, self._boot_timed_in.entry.times.boots[self.sid].settings)

    @property
    def _is_boot_outdated(self) -> bool:
        """Whether its boot was timed with other hardware, or too long ago."""
        return bool(self._changed_since_boot or (self._boot_timed_in and self.site.why_old(self._boot_timed_in)))

    @property
    def _may_need_a_backup(self) -> bool:
        """Whether its newest backup may have other hardware. The copy of such a backup passes, but times no boot."""
        if self._boot_timed_in is not None:
            return bool(self._changed_since_boot)
        if self._answer is None or not self._answer.forecast.settings:
            return False
        return self._was_restored

    @property
    def _was_restored(self) -> bool:
        return any(result.id == restore_test(self.sid) and result.is_accepted for result in self.site.fresh)

    @property
    def _guest(self) -> Requirement:
        return Requirement(Kind.GUEST, self.sid, self.present.name or self.sid)

    @cached_property
    def _answer(self) -> GuestAnswer | None:
        """The newest answer, even from before the guest came under HA. None if another guest has its number now."""
        answer = self.site.answers.get(self.sid)
        return None if answer is None or self.site.is_another_guest(self.sid, answer.run) else answer

    @cached_property
    def _boot_timed_in(self) -> SourceRun | None:
        return timed_in(self.site, self.sid)

    @property
    def _failover_measured_in(self) -> SourceRun | None:
        """The newest fresh run that measured a failover with the present settings."""
        for run in reversed(self.site.fresh_runs):
            if run.entry.times.failovers and not self.site.why_reconfigured(run, map(Setting, OF_A_FAILOVER)):
                return run
        return None

    def _meets_present_rto(self, forecast: Forecast) -> bool:
        """Return whether the RTO has changed since the forecast, and the forecast meets the new one."""
        rto = self.site.rtos.get(self.sid)
        if forecast.boot is not None and forecast.boot.unfinished:
            return False
        return rto is not None and forecast.latest is not None and rto != forecast.rto and forecast.latest <= rto

    def _why_stale(self, answer: GuestAnswer) -> str:
        """Return why the guest's forecast no longer counts; empty if it does."""
        return self.site.stale_runs[answer.run] or self.site.why_reconfigured(answer.run, map(Setting, OF_A_FORECAST))

    def _stays_down(self, cause: str, *, is_certain: bool) -> Requirement:
        """Return a guest that HA won't restart as failed, unless that is uncertain or the inventory expects it."""
        if not is_certain:
            return self._guest.unprovable(f"It may stay down: {words.sentence(cause)}", "Remove that cause.")
        why = f"It would stay down: {words.sentence(cause)}"
        entry = self.site.inventory.model.guest(self.sid)
        if entry is not None and not entry.ha:
            return self._guest.excepted(f"The inventory promises no failover for it. {why}")
        return self._guest.failed(why, remedy=f"Remove that cause. {_NO_PROMISE}")

    def _rejected(self, forecast: Forecast) -> Requirement:
        """Return a guest with a rejected forecast as failed, or as unprovable if the inventory only warns of that."""
        if forecast.in_time is InTime.NO and forecast.rto is not None:
            why, remedy = f"It would miss its RTO of {limit(forecast.rto)}.", _SPEED_UP
            is_lowered = not self.site.inventory.levels.of([WOULD_MISS_RTO()])[0].counts
        else:
            why = f"A trial failed on {' or '.join(forecast.nodes)}, where HA would start it."
            remedy = "Correct what the trial found."
            # a failed trial fails a result, unless the inventory has lowered its level
            is_lowered = not any(result.outcome.is_failure for result in self.site.fresh)
        if is_lowered:
            why = f"{why} The inventory makes that only a warning."
            return self._guest.unprovable(why, remedy, retry=self._timing_run or QUICK)
        return self._guest.failed(why, self._timing_run or QUICK, remedy)

    def _needs_a_run(self, why: str) -> Requirement:
        """Return the guest as missing. Any run will do, unless its boot must be timed too."""
        is_timed = self._answer is not None and self._answer.forecast.boot is not None
        if is_timed and not self._is_boot_outdated:
            return self._guest.missing(why, QUICK)
        return self._with_untimed_boot(why)

    def _awaiting_node_test(self, why: str, remedy: str) -> Requirement:
        """Return the guest as missing while a node is left to test, and as unprovable after that."""
        if any(node.way is not None for node in self.nodes.requirements.values()):
            return self._guest.missing(why, QUICK)
        retry = self.nodes.first_retry if self.nodes.are_all_ruled_out else QUICK
        return self._guest.unprovable(why, remedy, retry=retry)

    def _with_untimed_boot(self, why: str) -> Requirement:
        """Return a guest whose boot must be timed: missing if a restore or restart can do that, else unprovable.

        A test of its node restarts a container. A spared VM migrates live, unless the consent lets it restart.
        ``_unrestorable`` is the guest with the reason why no restore can time it; None if one can.
        """
        guest, home = self._guest, self.present.node or "its node"
        if self._can_be_restored and self._may_need_a_backup:
            return guest.missing(why, self._timing_run, _BACK_UP)
        if self._timing_run is not None:
            return guest.missing(why, self._timing_run)
        if GuestId.of(self.sid).is_vm and not self._may_restart and (ruled_out := self._unrestorable):
            why = f"Only a restore can time its boot without stopping it. {ruled_out.why}"
            other_way = _OR_RESTART if self.present.has_agent or self._is_probed else _OR_PROBE
            return replace(ruled_out, why=why, remedy=words.joined(ruled_out.remedy, other_way))
        if self._unrestorable is None and not self._was_restored:  # a container's copy times its boot too
            return guest.missing(why, ProvingRun(restore=self.sid))
        if self._node_test_timed_no_boot:
            why = "It was restarted, but we couldn't see when it was ready."
            remedy = "Give it a probe that reaches it, under `guests` in the inventory."
            return guest.unprovable(why, remedy, retry=ProvingRun(node=self.present.node))
        if (failed := self.site.failed_shutdowns.get(home)) and self.sid in failed.fields["guests"]:
            return guest.ruled_out(failed)
        why = f"Only a test of {home} restarts this {'VM' if self._may_restart else 'container'}, and times its boot."
        return guest.unprovable(why, "Move it to a node that can be tested.")

    @cached_property
    def _timing_run(self) -> ProvingRun | None:
        """The run that would time its boot: a restore, or else a test of its node that restarts it; None if neither."""
        if self._can_be_restored:
            return ProvingRun(restore=self.sid)
        migrates_live = GuestId.of(self.sid).is_vm and never_crashes(self.site.inventory.model.production)
        # a live migration doesn't boot it, and a test that timed nothing won't next time
        if (migrates_live and not self._may_restart) or self._node_test_timed_no_boot:
            return None
        home = self.present.node
        return self.nodes.way_to_test(home) if home in self.nodes.requirements else QUICK

    @cached_property
    def _node_test_timed_no_boot(self) -> bool:
        """Whether its node was last tested while it ran there, and that didn't time its boot."""
        for run in reversed(self.site.fresh_runs):
            is_tested = run.loss_of(run.node_of(self.sid)) is Outcome.ACCEPTED
            if is_tested and self.sid in run.forecasts and not self.site.was_different(self.sid, run):
                has_boot = self.sid in run.entry.times.boots or had_boot(self.site, self.sid, run)
                return not has_boot and not self._may_be_timed_now(run)
        return False

    def _may_be_timed_now(self, run: SourceRun) -> bool:
        """Return whether its boot may be timed now: it may have got a probe or the permission to restart since."""
        inventory = self.site.inventory
        if self.sid in inventory.asked_for.restart:
            return True
        return (self._is_probed or self._may_restart) and run.entry.inventory != inventory.sha256

    @property
    def _is_probed(self) -> bool:
        return any(entry.id == self.sid and entry.probes for entry in self.site.inventory.listed)

    @cached_property
    def _may_restart(self) -> bool:
        """Whether the consent has this VM restart when its node is tested, in place of a restore."""
        return GuestId.of(self.sid).is_vm and self.sid in self.site.inventory.may_restart

    @property
    def _can_be_restored(self) -> bool:
        return GuestId.of(self.sid).is_vm and not self._may_restart and self._unrestorable is None

    @cached_property
    def _unrestorable(self) -> Requirement | None:
        """The guest as unprovable, with the reason why no restore can time its boot; None if one can."""
        inventory, unprovable = self.site.inventory, self._guest.unprovable
        backup, entry = inventory.model.backup, inventory.model.guest(self.sid)
        if not self.present.has_agent:
            why = "It runs no QEMU guest agent, which would tell us when its copy has booted."
            command = f"qm set {GuestId.of(self.sid).number} --agent 1"
            return unprovable(why, f"Install the agent, run `{command}`, restart the VM, and back it up.")
        if backup is None or backup.restore is None:
            return unprovable("The inventory allows no restore.", "Add the block `backup.restore`.")
        if entry is not None and backup.tiers and entry.tier not in backup.tiers:
            return unprovable(f"Guests of tier {entry.tier} need no backup.", "Add that tier to `backup.tiers`.")
        if self.sid in inventory.never_touch:
            return unprovable("The consent protects it.", "Remove it from `consent.never_touch`.")
        excused = self.site.tests.left_out.get(restore_test(self.sid))
        if excused and excused.outcome is Outcome.WAIVED:
            return unprovable("The inventory waives its restore.", "Remove that entry from `waivers`.")
        for finding in self.site.findings(_NO_BACKUP):
            if finding.subject == self.sid:
                return self._guest.ruled_out(finding)
        obstacle = _obstacle_of_restore(self.site, self.sid)
        return self._guest.ruled_out(obstacle, retry=ProvingRun(restore=self.sid)) if obstacle else None


# --- nothing else may speak against the site


class _Key(NamedTuple):
    """Identifies a requirement."""

    kind: Kind
    id: str


_WHOLE_SITE: Final = _Key(Kind.OTHER, READY)
_RESTORE_TEST: Final = _Key(Kind.TEST, "restore")


def _with_objections(site: Evidence, requirements: Sequence[Requirement]) -> list[Requirement]:
    """Return the requirements with each objection applied to its guest, to the restore, or to the whole site."""
    requirement_by_key = {_Key(requirement.kind, requirement.id): requirement for requirement in requirements}
    objections_by_key: dict[_Key, list[Objection]] = {}
    for objection in site.objections:
        if key := _held_against(objection, requirement_by_key):
            objections_by_key.setdefault(key, []).append(objection)
    # while the cluster itself isn't ready for a failover, no guest is proven
    against_site = objections_by_key.get(_WHOLE_SITE, ())
    if any(objection.blocks and not _is_guest(objection.finding.subject) for objection in against_site):
        for key, guest in requirement_by_key.items():
            if guest.kind is Kind.GUEST and guest.state is State.PROVEN:
                requirement_by_key[key] = guest.missing("Its proof counts again once the cluster is ready.")
    for key, objections in objections_by_key.items():
        requirement = requirement_by_key.get(key, Requirement(key.kind, key.id, "Readiness of the cluster"))
        requirement_by_key[key] = _objected(site, requirement, objections)
    return list(requirement_by_key.values())


def _held_against(objection: Objection, requirements: Collection[_Key]) -> _Key | None:
    """Return the requirement that the objection speaks against; None if it concerns none.

    A refused restore counts against the classic restore test, a finding about a guest against that guest, and anything
    else against the whole site.
    """
    subject = objection.finding.subject
    if objection.restore and _RESTORE_TEST in requirements:
        return _RESTORE_TEST
    if _Key(Kind.GUEST, subject) in requirements:
        return _Key(Kind.GUEST, subject)
    if _is_guest(subject) and objection.finding.level == "unsafe":
        return None  # a refusal about a guest that is no requirement
    return _WHOLE_SITE


def _is_guest(subject: str) -> bool:
    return GuestId.of(subject).is_vm or GuestId.of(subject).is_container


def _objected(site: Evidence, requirement: Requirement, objections: Sequence[Objection]) -> Requirement:
    """Return the requirement as failed if an objection is a failure, and else as missing, with up to three causes.

    Objections that only can't tell leave a failed or excepted requirement as it is.
    """
    failures = [objection for objection in objections if objection.is_failure]
    if not failures and requirement.state in (State.FAILED, State.EXCEPTED):
        return requirement
    by_code = {objection.finding.code: objection.finding for objection in failures or objections}
    findings = list(by_code.values())[:3]
    why = words.joined(*(as_sentence(words.short(finding.text, 240)) for finding in findings))
    remedy = words.joined(*dict.fromkeys(as_sentence(finding.remedy) for finding in findings))
    if failures:
        return requirement.failed(why, remedy=remedy)
    if refused := objections[0].restore:  # only another restore can see that the cause is gone
        return requirement.missing(f"Run {refused.run.id} was refused. {why}", repetition(site, refused), remedy)
    return requirement.missing(why, remedy=remedy)


def _other_tests(site: Evidence) -> Iterator[Requirement]:
    """Yield a requirement for each unaccepted result that counts, unless another requirement covers it."""
    of_classics = set[Result]().union(*(classic.sources for classic in site.classics))
    results = {result.id: result for result in site.fresh if not result.is_accepted and result not in of_classics}
    for result in results.values():
        if result.takeovers and not result.outcome.is_failure:  # each guest of a drill has its own result
            continue
        if result.id == verdicts.GATE and site.objections:  # the objections already tell its findings
            continue
        test = Requirement(Kind.OTHER, without_file(result.id), _name_of(result))
        why = words.joined(as_sentence(result.reason), site.tests.counted[result])
        if result.outcome is Outcome.NOT_PROVEN:  # such a result counts only if the site lacks the redundancy for it
            yield test.unprovable(why, as_sentence(left_out.UNPROVABLE.remedy))
        elif result.outcome.is_failure:
            yield test.failed(why, repetition(site, result))
        else:
            yield test.missing(why, repetition(site, result))


def _name_of(result: Result) -> str:
    if "::" not in result.id and target_of(result.id):  # a step, such as evacuation[pve1]
        return words.capital(with_target(result.id))
    name = words.capital(words.scenario(result.id))
    return f"{name} ({', '.join(sorted(result.targets))})" if result.targets else name


def repetition(site: Evidence, result: Result) -> ProvingRun:
    """Return the run whose result would replace this one. It must hit the same node, and measure the same guests."""
    target, model, run = target_of(result.id), site.inventory.model, result.run
    if result.id == BACKUP_TRIAL and model.backup and model.backup.restore and (sids := _restorable(site)):
        return ProvingRun(restore=sids[0])  # that run makes the trials too, and takes no node down
    if "::" not in result.id:  # a step or a check of the whole run, such as return[pve1]
        return ProvingRun(node=target if target in model.nodes else "")
    if not run.checks or words.is_readiness_check(result.id):  # a run without a gate has only read
        return READINESS
    if model.standby is not None:  # the preset has all its drills
        return QUICK
    if result.id == restore_test(target) and target in run.production:
        return ProvingRun(restore=target)
    return _repetition_of_fault(site, result)


def _repetition_of_fault(site: Evidence, result: Result) -> ProvingRun:
    """Return the run that repeats the test's fault: the quick preset if that has the test, or else the test alone.

    A test's target is a node, a guest, or a role such as ``other-1``, the first node that isn't CRM master.
    """
    target, run = target_of(result.id), result.run
    same_fault = ProvingRun(node=_node_to_repeat(site, result), production=_production_to_repeat(site, result))
    is_in_preset = run.is_preset or any(classic.is_in_preset(result.id) for classic in CLASSICS)
    if is_in_preset and target in ("", "other-1"):  # the quick preset has only these targets
        return same_fault
    # a smaller scope might not have this target
    needs_scope = run.scope in ("all", "one-per-room") and not same_fault.node and target not in run.production
    return replace(same_fault, test=without_file(result.id), scope=run.scope if needs_scope else "")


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
        return result.run.mode or "all"
    return ""


# --- 7 and 8: the signer accepts only what no run can prove, and never everything


def _with_exceptions(requirements: Sequence[Requirement], accepted: Collection[str]) -> list[Requirement]:
    """Return the requirements with the ``accepted`` unprovable ones as excepted.

    If none is proven or due, this adds one for “At least one proof”.
    """
    chosen = [by_name(name, requirements) for name in accepted]
    decided = []
    for requirement in requirements:
        is_accepted = requirement in chosen and requirement.state is State.UNPROVABLE
        decided.append(replace(requirement, state=State.EXCEPTED) if is_accepted else requirement)
    if not any(requirement.state is State.PROVEN or requirement.is_due for requirement in decided):
        decided.append(_at_least_one_proof(decided))
    return decided


def _at_least_one_proof(unprovable: Sequence[Requirement]) -> Requirement:
    """Return the requirement that keeps an acceptance without any proof from being complete."""
    why = "Nothing can be proven on this cluster, and an acceptance needs at least one proof."
    nodes_first = sorted(unprovable, key=lambda requirement: requirement.kind is not Kind.NODE)
    remedy = next((requirement.remedy for requirement in nodes_first if requirement.remedy), "")
    return Requirement(Kind.OTHER, ANYTHING, "At least one proof").missing(why, remedy=remedy)


def by_name(name: str, requirements: Sequence[Requirement]) -> Requirement:
    """Return the requirement with that id, or else with that name. Raises UsageError unless there is exactly one."""
    matches = [requirement for requirement in requirements if requirement.id == name]
    matches = matches or [requirement for requirement in requirements if requirement.name == name]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise UsageError(f"{ACCEPT} {name}: that name is ambiguous; write {' or '.join(match.id for match in matches)}")
    possible = ", ".join(requirement.id for requirement in requirements if requirement.state is State.UNPROVABLE)
    advice = f"these can be accepted without proof: {possible}" if possible else f"leave {ACCEPT} out"
    raise UsageError(f"{ACCEPT} {name}: the cluster has no such classic test, node or HA guest; {advice}")


def _verdict(site: Evidence, requirements: Sequence[Requirement]) -> str:
    """Return the verdict as acceptance.json stores it, such as "rejected" or "accepted (partial)".

    The site is accepted if each requirement is proven or excepted, or if all results so far have passed and only
    further nodes and guests are left.
    """
    worst = verdicts.worst(result.outcome.value for result in site.fresh)
    if any(requirement.state is State.FAILED for requirement in requirements):
        return verdicts.worst([worst, "rejected"])
    is_complete = all(requirement.is_settled for requirement in requirements)
    has_passed = worst == Outcome.ACCEPTED and _is_accepted_so_far(site, requirements)
    if not has_passed and not is_complete:
        return verdicts.worst([worst, "not proven"])
    has_gaps = not has_passed or bool(site.stale or _never_ran(site))
    qualifiers = _qualifiers(site, has_gaps=has_gaps, is_complete=is_complete)
    return f"accepted ({', '.join(qualifiers)})" if qualifiers else "accepted"


def _never_ran(site: Evidence) -> set[str]:
    """Return the tests without a result, except those whose absence makes no run partial."""
    tests = set(site.tests.never)
    for run in site.runs:
        tests -= {test.id for test in run.not_asked}
    return tests


def _qualifiers(site: Evidence, *, has_gaps: bool, is_complete: bool) -> list[str]:
    """Return the words that limit an accepted verdict.

    ``has_gaps`` means that a test is stale, unpassed or never ran. The scope "covering" takes each node only once.
    """
    qualifiers = []
    if has_gaps and not is_complete:
        qualifiers.append("partial")
    if not has_gaps and any(result.targets and result.run.scope == "covering" for result in site.fresh):
        qualifiers.append("covering")
    if site.inventory.simulated:
        qualifiers.append("simulated")
    if not all(result.run.had_proxmox for result in site.fresh):
        qualifiers.append("without Proxmox")
    return qualifiers


def _is_accepted_so_far(site: Evidence, requirements: Sequence[Requirement]) -> bool:
    """Return whether the classic tests have passed, so that only further nodes and guests are left."""
    states = {requirement.state for requirement in requirements}
    if site.inventory.model.standby is not None:
        return states == {State.PROVEN}  # a standby has only guests
    # a due requirement with a remedy needs a person's repair, and not only another run
    if State.PROVEN not in states or any(requirement.is_due and requirement.remedy for requirement in requirements):
        return False
    return {classic.outcome for classic in site.classics if not classic.outcome.is_left_out} == {Outcome.ACCEPTED}


def _last_day(site: Evidence, requirements: Sequence[Requirement]) -> date | None:
    """Return the last whole day before the first proof or waiver expires."""
    days = [waiver.expires for waiver in site.waivers]
    for requirement in requirements:
        if requirement.since is not None:
            days.append((site.expiry(requirement.since) - timedelta(days=1)).astimezone(site.zone).date())
    return min(days, default=None)


def _with_guest_names(site: Evidence, requirements: Sequence[Requirement]) -> list[Requirement]:
    """Return the requirements with guests' names in place of their ids. The requirements' own names win."""
    names = {sid: answer.forecast.name for sid, answer in site.answers.items()}
    names |= {guest.id: guest.name for guest in site.inventory.model.guests if guest.name}
    names |= {guest.id: guest.name for guest in requirements if guest.kind is Kind.GUEST and guest.name != guest.id}
    named = partial(words.named, names=names, with_ids=False)
    return [replace(old, name=named(old.name), why=named(old.why), remedy=named(old.remedy)) for old in requirements]
