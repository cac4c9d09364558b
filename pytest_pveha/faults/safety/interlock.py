"""The interlock: a fault is injected only if the site survives it as it is now, beside the faults already in force.

The gate asks once whether the site is healthy. The interlock asks before each fault whether enough votes, memory and
data would be left, and whether other work is under way. It refuses what it cannot tell. The rules are in
``objections/``: each family is a file, and asks the site what its rules need.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from pytest_pveha.errors import PreflightRefused, RuledOut, SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections import backups, data, guests, manager, ourselves, storages, votes
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.words import listed, target
from pytest_pveha.terms.finding import Finding, carrying, in_words
from pytest_pveha.terms.left_out import RULED_OUT


class SiteSurvey(
    votes.VoteSurvey,
    data.CephSurvey,
    manager.ManagerSurvey,
    ourselves.OwnSurvey,
    backups.RestoreSurvey,
    storages.StorageSurvey,
):
    """The site before one fault, as all rules together need it."""


Rule = Callable[[SiteSurvey, Reach], Objections]

LEFT: tuple[Rule, ...] = (
    votes.enough, votes.membership_time, manager.maintenance, guests.takeover, guests.replicas,
    data.clean, data.flags, data.stoppable, data.room, data.mons, data.routes, ourselves.sight, ourselves.way,
)  # fmt: skip
"""Rules about what is left by this fault and all that are in force already."""

NOW: tuple[Rule, ...] = (
    votes.two_halves, votes.override, votes.config, votes.brief, manager.armed,
    guests.unfit, guests.never_touch, guests.bystanders, guests.unseen, guests.hung, guests.paused,
    manager.busy, manager.given_up, manager.clocks, ourselves.controller, ourselves.privileges, manager.watchdog,
    backups.space, backups.copy_memory, backups.restorable, storages.in_sync, storages.can_be_asked,
)  # fmt: skip

RULES = LEFT + NOW
"""All rules. For each a whole run shows its objection (tests/proof/mutants/test_refusals.py)."""


UNANSWERED = objection(
    "survival-unknown",
    "we can't tell whether the site would survive the fault",
    "Run “pveha check”, which shows what doesn't respond",
    ObjectionKind.UNKNOWN,
)


def objections(survey: SiteSurvey, reach: Reach, standing: Sequence[Reach] = ()) -> list[Finding]:
    """Return the objections to this fault now; none if it may be injected.

    Where the cluster decides which of several sides is lost, the rules are asked about each side.

    Args:
        standing: what the faults that are in force already take away.

    Raises:
        SiteError: the cluster did not answer a question.
    """
    findings = [
        finding
        for rules, whole in ((LEFT, reach.beside(standing)), (NOW, reach))
        for side in [replace(whole, nodes=nodes, sides=()) for nodes in whole.sides] or [whole]
        for rule in rules
        for finding in rule(survey, side)
    ]
    return list(dict.fromkeys(findings))


def losses(survey: SiteSurvey, reach: Reach) -> str | None:
    """Say what a long loss of quorum is expected to cost, for those who agreed to it; None for any other fault."""
    if not reach.lasting_quorum_loss:
        return None
    falling = ", ".join(guest.sid for guest in guests.hit(survey.guests, reach)) or "no guest"
    text = f"quorum is taken from all nodes: {listed(reach.nodes)} may be reset, and with them {falling}"
    ceph = survey.ceph_without(survey.reach)
    if ceph is None:
        return text
    mons = sorted(mon for node, names in ceph.mons.items() if node in reach.nodes for mon in names)
    osds = " ".join(str(osd) for osd in ceph.osds)
    return (
        f"{text}; Ceph: OSDs {osds or 'none'} and mons {', '.join(mons) or 'none'} go with them, so that no data is "
        f"served until they are back"
    )


def interlock(look: Callable[[Reach], SiteSurvey], reach: Reach, standing: Sequence[Reach] = ()) -> SiteSurvey:
    """Return only if the site survives the fault as it is now, beside what is broken already.

    Raises:
        PreflightRefused: the site would not survive it, or that cannot be told. It carries the objections. Nothing
            was touched.
        RuledOut: the site isn't built for it.
    """
    try:
        survey = look(reach.beside(standing))
        findings = objections(survey, reach, standing)
    except SiteError as error:
        raise _refusal(reach, [UNANSWERED("", str(error))]) from error
    if design := [finding for finding in findings if finding.code == RULED_OUT.name]:
        raise carrying(RuledOut(in_words(design)), *design)
    if findings:
        raise _refusal(reach, findings)
    return survey


def _refusal(reach: Reach, findings: Sequence[Finding]) -> PreflightRefused:
    what = f"restore to {reach.restoring.copy}" if reach.restoring else f"break {target(reach)}"
    error = PreflightRefused(f"the interlock refuses to {what}: {in_words(findings, len(findings))}")
    return carrying(error, *findings)
