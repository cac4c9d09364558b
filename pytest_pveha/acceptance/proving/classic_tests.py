"""A classic test is proven if it passed with its own fault, measured its main figure, and left nothing out."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from pytest_pveha import __version__
from pytest_pveha.acceptance.model import Requirement, oldest, worst_first
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.proving.nodes import Nodes
from pytest_pveha.acceptance.proving.restores import restorable
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Setting
from pytest_pveha.acceptance.what_counts import ClassicResult, Evidence
from pytest_pveha.inventory.power import controls, means_of
from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.classic import Classic
from pytest_pveha.terms import refusals, words
from pytest_pveha.terms.come_back import PROCESS_ONLY
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.configuration import Topic
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.shutdown_policies import set_to_migrate
from pytest_pveha.terms.verdicts import Outcome


def classic_tests(site: Evidence, nodes: Nodes) -> Iterator[Requirement]:
    """Yield the requirement of each classic test that applies to the site."""
    for result in site.classics:
        if not _applies(site, result):
            continue
        classic = result.taken.classic
        passes = [passed for passed in site.passes if classic.is_shown_by(passed.scenario)]
        test = Requirement(Kind.TEST, classic.id, classic.name, proofs=worst_first(site, passes, classic.measures))
        gap = _gap(site, result, has_figure=any(proof.figure for proof in test.proofs))
        if gap is None:
            yield test.proven(_oldest_needed_run(result))
        elif gap.code is gaps.PARTLY_WAIVED:  # the rest of it expires like a proof
            yield replace(test.lacking(gap), since=_oldest_needed_run(result))
        else:
            yield test.lacking(_obstacle(site, result, gap, nodes) or gap)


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


# --- is it proven?


def _gap(site: Evidence, result: ClassicResult, *, has_figure: bool) -> ProofGap | None:
    """Return why the classic test isn't proven, by its worst result that counts; None if it is."""
    if result.outcome is Outcome.WAIVED:
        return gaps.WAIVED(result.note)
    if result.outcome.is_failure:
        return gaps.REJECTED(words.as_sentence(result.note), result=result.sources[0])
    if result.outcome in (Outcome.INVALID, Outcome.INCONCLUSIVE):
        return gaps.UNCLEAR(words.as_sentence(result.note), result=result.sources[0])
    # that check only warns, because failovers work all the same
    if result.taken.classic.id == "reboot" and (broken := site.findings("migration")):
        return gaps.RULED_OUT.because_of(broken[0])
    if result.outcome is not Outcome.ACCEPTED:
        was_selected = any(map(site.shows(result.taken.classic), site.tests.selected))
        return gaps.UNTESTED(words.as_sentence(result.note) if was_selected else "")
    return _gap_of_pass(site, result, has_figure=has_figure)


def _gap_of_pass(site: Evidence, result: ClassicResult, *, has_figure: bool) -> ProofGap | None:
    """Return what a pass has left out. A restore also needs backups that can still be listed."""
    judged = result.taken
    if judged.classic.id == "restore" and (error := site.why_backups_are_unseen(_oldest_needed_run(result))):
        return gaps.BACKUPS_UNSEEN(words.short(error.text, 240))
    if judged.shown == Outcome.WARNING:
        if judged.unseen_guest:
            return gaps.RETURN_UNSEEN.because_of(PROCESS_ONLY(judged.unseen_guest))
        return gaps.OBJECTIVE_MISSED()
    if Caveat.PARTLY_WAIVED in judged.caveats:
        return gaps.PARTLY_WAIVED(judged.note)
    if set(judged.caveats) - {Caveat.MAYBE_LATE}:  # a guest that may be late is a requirement of its own
        return gaps.IN_PART(judged.note, caveats=[caveat.value for caveat in judged.caveats])
    return None if has_figure else gaps.NO_FIGURE()


def _oldest_needed_run(result: ClassicResult) -> SourceRun:
    """Return the run with which a classic test expires. Each of its tests needs only its newest result."""
    newest = {}
    for source in sorted(result.sources, key=lambda source: source.run.folder):
        if result.taken.classic.is_in_preset(source.scenario):
            newest[without_target(source.id)] = source.run
    return oldest(newest.values())


# --- can a run prove it?

_REMEDIES: Final = {
    Caveat.STOPPED: "Find out in HA's log why it didn't migrate them.",
    Caveat.NO_MIGRATION: "Give the tested node an HA guest that can migrate.",
    Caveat.NO_POWER_CUT: gaps.ADD_POWER_CONTROL,
    Caveat.NO_CONTENT: "In `backup.restore.guests`, give the guest a `checksum_file` that never changes. A VM needs a "
    "guest agent that allows `guest-exec` for that.",
    Caveat.NO_FAILBACK: "Add `test_guests` to the inventory, or give a guest an HA rule that prefers its node.",
    Caveat.NO_REBUILD: gaps.ADD_OSDS,
}


def _obstacle(site: Evidence, result: ClassicResult, gap: ProofGap, nodes: Nodes) -> ProofGap | None:
    """Return what stands in the way of closing that gap; None if any run of the test may close it."""
    classic = result.taken.classic
    if result.outcome is Outcome.INCONCLUSIVE and (forbidden := _forbidden_programs(result)):
        return gaps.PROGRAMS_FORBIDDEN.because_of(forbidden, result.sources[0])
    if gap.code is gaps.UNTESTED:
        return _limit_of_design(site, classic, nodes) or _obstacle_of_untested(site, classic, nodes)
    if gap.code is gaps.IN_PART:
        return _limit_of_design(site, classic, nodes) or _obstacle_of_the_rest(site, result, gap, nodes)
    return None


def _limit_of_design(site: Evidence, classic: Classic, nodes: Nodes) -> ProofGap | None:
    """Return why the inventory or the site's present settings let no run prove the classic test."""
    if classic.id == "power-cut":
        switched = _switched_nodes(site)
        if not switched:
            return gaps.NO_POWER_CONTROL()
        are_ruled_out = all(nodes.requirements[name].state is State.UNPROVABLE for name in switched)
        if are_ruled_out and not nodes.are_all_ruled_out:  # if all nodes are, power control isn't the cause
            return gaps.SWITCHED_NODES_RULED_OUT(nodes=switched)
    # a policy that wasn't read rules nothing out, and an empty one is Proxmox's default
    policy = site.settings.get(Setting(Topic.SHUTDOWN_POLICY), "migrate") or "conditional"
    if classic.id == "reboot" and policy != "migrate":
        findings = site.findings("shutdown-policy")
        remedy = words.as_sentence(findings[0].remedy if findings else set_to_migrate({}))
        return gaps.POLICY_STOPS_GUESTS(remedy=remedy, policy=policy)
    if classic.id == "osd-failure" and site.findings("ceph-one-osd"):
        return gaps.NO_PLACE_TO_REBUILD()
    return None


def _obstacle_of_untested(site: Evidence, classic: Classic, nodes: Nodes) -> ProofGap | None:
    """Return what earlier runs have found against the classic test."""
    can_restore = classic.id == "restore" and bool(restorable(site))
    if not can_restore and (found := site.obstacle(site.shows(classic))):
        return gaps.RULED_OUT.because_of(found)
    # a plan that can test a node overrules earlier runs
    if not nodes.cleared and (found := site.why_not_emptied(site.shows(classic))):
        # a run weighs the other causes for all nodes, but it finds a failed shutdown only on the node that it tries
        if found.code == refusals.NOT_SHUT_DOWN.name and nodes.testable - site.inventory.never_touch:
            return gaps.NODE_NOT_EMPTIED(words.as_sentence(found.text), node=found.subject)
        return gaps.NO_NODE_EMPTIED.because_of(found)
    if classic.id == "restore" and site.inventory.model.ha_guests and not can_restore:
        return gaps.NOTHING_TO_RESTORE()
    return None


def _obstacle_of_the_rest(site: Evidence, result: ClassicResult, gap: ProofGap, nodes: Nodes) -> ProofGap | None:
    """Return why the same run wouldn't add what a pass has left out."""
    caveats = result.taken.caveats
    if Caveat.NO_POWER_CUT in caveats:
        for node in _switched_nodes(site):
            if node in nodes.testable:
                return gaps.POWER_NOT_CUT(gap.why, node=node)
    if Caveat.NO_CONTENT in caveats:
        if forbidden := _forbidden_programs(result):
            return gaps.PROGRAMS_FORBIDDEN.because_of(forbidden)
        run = _oldest_needed_run(result)
        if run.entry.inventory != site.inventory.sha256 or run.opened.pveha != __version__:
            return None  # another inventory or version may check the restored copy's content
    if _lacks_a_test(site, result.taken.classic):
        return None
    remedies = [remedy for code, remedy in _REMEDIES.items() if code in caveats]
    return gaps.ONLY_IN_PART(gap.why, words.joined(*remedies), **gap.fields)


def _forbidden_programs(result: ClassicResult) -> Finding | None:
    """Return the finding of a restore whose guest agent may run no programs. No setting of ours helps then."""
    for source in result.sources:
        for finding in source.findings:
            if finding.code == NO_PROGRAMS.name:
                return finding
    return None


def _switched_nodes(site: Evidence) -> list[str]:
    return [name for name, node in controls(site.inventory.model).items() if means_of(node) != "none"]


def _lacks_a_test(site: Evidence, classic: Classic) -> bool:
    """Return whether a related test of the classic one has no result yet, although nothing rules it out."""
    known = [*(result.id for result in site.fresh), *site.tests.left_out]
    for part in classic.companions:
        is_meant = partial(_is_marked, site, part)
        if not any(map(is_meant, known)) and site.obstacle(is_meant) is None:
            return True
    return False


def _is_marked(site: Evidence, part: str, test: str) -> bool:
    return site.scenario_of(test) == part
