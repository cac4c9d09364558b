"""The interlock: a fault is injected only if the site would survive it now, together with all active faults.

The gate checks once whether the site is healthy. The interlock checks before each fault whether enough votes, memory
and data would remain, and whether other work is under way. An unknown answer refuses the fault. Each file in
``objections/`` has one family of rules, and reads the facts that those rules need.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from pytest_pveha.base.errors import PreflightRefused, RuledOut, SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections import backups, ceph_data, guests, manager, own_machine, storages, votes
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.words import target
from pytest_pveha.terms.finding import Finding, carrying, in_words
from pytest_pveha.terms.left_out import RULED_OUT
from pytest_pveha.terms.lists import or_nobody


class SiteSurvey(
    votes.VoteSurvey,
    ceph_data.CephSurvey,
    manager.ManagerSurvey,
    own_machine.OwnSurvey,
    backups.RestoreSurvey,
    storages.StorageSurvey,
):
    """The facts about the site that the rules need before one fault."""


Rule = Callable[[SiteSurvey, Reach], Objections]

_COMBINED_RULES: tuple[Rule, ...] = (
    votes.enough, votes.membership_time, manager.maintenance, guests.takeover, guests.replicas,
    ceph_data.clean, ceph_data.flags, ceph_data.stoppable, ceph_data.room, ceph_data.mons,
    ceph_data.routes, own_machine.sight, own_machine.way,
)  # fmt: skip
"""Rules about the combined losses of the new fault and all active faults."""

_SINGLE_FAULT_RULES: tuple[Rule, ...] = (
    votes.two_halves, votes.override, votes.config, votes.brief, manager.armed,
    guests.unfit, guests.never_touch, guests.bystanders, guests.unseen, guests.hung, guests.paused,
    manager.busy, manager.given_up, manager.clocks, own_machine.controller, own_machine.privileges, manager.watchdog,
    backups.space, backups.copy_memory, backups.restorable, storages.in_sync, storages.can_be_asked,
    storages.served,
)  # fmt: skip
"""Rules about the new fault alone, and the site's present state."""

RULES = _COMBINED_RULES + _SINGLE_FAULT_RULES
"""All rules. For each a whole run shows its objection (tests/proof/mutants/test_refusals.py)."""


UNANSWERED = objection(
    "survival-unknown",
    "we can't tell whether the cluster would survive the fault",
    "Run “pveha check”, which shows what doesn't respond",
    ObjectionKind.UNKNOWN,
)


def objections(survey: SiteSurvey, reach: Reach, active_faults: Sequence[Reach] = ()) -> list[Finding]:
    """Return the reasons against a fault that takes ``reach`` away, each once; none if it may be injected.

    Args:
        active_faults: the reach of each fault that is already active.

    Raises:
        SiteError: a request to the cluster failed.
    """
    # some rules judge what all faults take away together, and the others only the new fault
    findings = _apply_rules(_COMBINED_RULES, survey, reach.beside(active_faults))
    findings += _apply_rules(_SINGLE_FAULT_RULES, survey, reach)
    return list(dict.fromkeys(findings))


def _apply_rules(rules: Sequence[Rule], survey: SiteSurvey, reach: Reach) -> list[Finding]:
    """Return the rules' objections. If the cluster decides which side of a partition is lost, check every side."""
    possible_losses = [reach]
    if reach.sides:
        possible_losses = [replace(reach, nodes=side, sides=()) for side in reach.sides]

    findings: list[Finding] = []
    for loss in possible_losses:
        for rule in rules:
            findings.extend(rule(survey, loss))
    return findings


def losses(survey: SiteSurvey, reach: Reach) -> str | None:
    """Describe the nodes, guests and Ceph daemons that a long loss of quorum takes down; None for any other fault."""
    if not reach.lasting_quorum_loss:
        return None
    lost_guests = ", ".join(guest.sid for guest in guests.hit(survey.guests, reach)) or "no guest"
    text = f"quorum is taken from all nodes: {or_nobody(reach.nodes)} may be reset, and with them {lost_guests}"
    ceph = survey.ceph_without(survey.reach)
    if ceph is None:
        return text

    lost_mons: list[str] = []
    for node, mons_on_node in ceph.mons.items():
        if node in reach.nodes:
            lost_mons.extend(mons_on_node)
    mons = ", ".join(sorted(lost_mons)) or "none"
    osds = " ".join(str(osd) for osd in ceph.osds) or "none"
    return f"{text}; Ceph: OSDs {osds} and mons {mons} go with them, so that no data is served until they are back"


def interlock(look: Callable[[Reach], SiteSurvey], reach: Reach, active_faults: Sequence[Reach] = ()) -> SiteSurvey:
    """Survey the site, and return the survey if the site would survive a fault with this reach.

    Args:
        look: surveys the site for the combined reach of all faults.
        active_faults: the reach of each fault that is already active.

    Raises:
        PreflightRefused: the site wouldn't survive, or we can't tell. The error carries the objections. Nothing
            was touched.
        RuledOut: the site isn't designed to survive such a fault.
    """
    try:
        survey = look(reach.beside(active_faults))
        findings = objections(survey, reach, active_faults)
    except SiteError as error:
        raise _refusal(reach, [UNANSWERED("", str(error))]) from error
    design_limits = [finding for finding in findings if finding.code == RULED_OUT.name]
    if design_limits:
        raise carrying(RuledOut(in_words(design_limits)), *design_limits)
    if findings:
        raise _refusal(reach, findings)
    return survey


def _refusal(reach: Reach, findings: Sequence[Finding]) -> PreflightRefused:
    """Return the error that refuses the fault, with all objections in its message and attached as findings."""
    action = f"restore to {reach.restoring.copy}" if reach.restoring else f"break {target(reach)}"
    error = PreflightRefused(f"the safety check refuses to {action}: {in_words(findings, len(findings))}")
    return carrying(error, *findings)
