"""Whether each fault took effect, lasted as long as the test needed it, and was healed."""

from dataclasses import replace
from typing import Final

from pytest_pveha.judge.endings import HEAL
from pytest_pveha.judge.records import SECOND, FaultRecord, TestFacts
from pytest_pveha.logbook.kinds import SWITCHED_POWER, FaultFired, Seen
from pytest_pveha.terms.finding import Finding, define

_SELF_HEAL_TIME: Final = 300 * SECOND
"""How long a node may take to undo a fault by itself (ns). It repeats no "on" once its victim is back."""

_REPEAT: Final = "Find out why in the test's details, and repeat the test"

NOT_HEALED: Final = define("not-healed", "{fault} was not healed", HEAL, verdict="dirty")
HEAL_UNSEEN: Final = define(
    "heal-not-seen",
    "{fault} was closed as healed, but nobody saw that it was undone",
    "Check the cluster",
    verdict="dirty",
)
UNDONE: Final = define(
    "undone-unasked",
    "{nodes} undid {fault} without being asked, possibly before it was healed or while another fault was in force",
    "Find out what held the run up, and repeat the test",
    "unknown",
    verdict="invalid",
)
NOT_INJECTED: Final = define(
    "not-injected", "{fault} was planned but not injected, so nothing is proven", _REPEAT, "unknown", verdict="invalid"
)
NO_EFFECT: Final = define(
    "fault-without-effect",
    "{fault} had no effect, so the test proves nothing",
    "Find out why the fault had no effect, and repeat the test",
    "unknown",
    verdict="invalid",
)
NO_PLAN: Final = define(
    "fault-without-plan", "{fault} has no plan in this journal, so lines are missing", "Repeat the test", "unknown"
)
MOMENT_UNSEEN: Final = define("effect-not-timed", "nobody saw when {fault} took effect", _REPEAT, "unknown")
EFFECT_UNSEEN: Final = define("effect-not-seen", "we can't tell whether {fault} took effect", _REPEAT, "unknown")
MARKED_OUT: Final = define(
    "osds-marked-out",
    "Ceph marked OSDs out before {nodes} returned, so it may have moved data that it then had to move back",
    "Set mon_osd_down_out_interval above the time that a failover and a boot take together",
    "warning",
)


def explained(test: TestFacts, finding: Finding) -> Finding:
    """Reword a finding about a lost node or guest if a site's own fault there promised not to reset the node."""
    if finding.code == "other-node-lost":
        node = finding.subject
        what = "dropped out of the cluster"
    elif finding.code == "bystander-down":
        node = str(finding.fields.get("node"))
        what = "went down"
    else:
        return finding
    for fault in test.faults:
        if fault.node == node and fault.params.get("resets_node") is False:
            return replace(
                finding,
                headline=f"{finding.subject} {what} during your fault {fault.proves}, which has `resets_node=False`",
                details="",
                remedy="If the fault's command can cause that, write `resets_node=True` in its `shell_fault`, and "
                f"repeat the test. Otherwise read the journal of {node}",
            )
    return finding


def of_long_absence(test: TestFacts) -> list[Finding]:
    """Return a warning if Ceph marked OSDs out while a node was without power, or still booting."""
    if not test.faults or not all(fault.means for fault in test.faults):  # another fault may mark OSDs out on purpose
        return []
    fault = test.faults[0]
    if fault.before is None:
        return []
    for seen in test.told("ceph/in"):  # the changes of the number of OSDs that are in
        if seen.high >= fault.before and _has_fallen(seen):
            return [MARKED_OUT("", f"{seen.new} of {seen.old} OSDs stayed in", nodes=list(fault.of))]
    return []


def _has_fallen(count: Seen) -> bool:
    if not count.old or not count.old.isdecimal() or not count.new.isdecimal():
        return False
    return int(count.new) < int(count.old)


def of_heal(fault: FaultRecord) -> list[Finding]:
    """Return a finding if an injected fault wasn't healed, or nobody saw that it was; else nothing."""
    name = fault.fault or "a fault"
    if fault.outcome == "not_injected":
        return []
    if fault.outcome != "healed":
        return [NOT_HEALED("", fault.healed_saw, fault=name)]
    return [] if fault.healed == "yes" else [HEAL_UNSEEN(fault=name)]


def of_dead_men(test: TestFacts) -> list[Finding]:
    """Return a finding for each time that the nodes' undo timers may have undone a fault too early."""
    findings = []
    for fault in test.faults:
        for fired in fault.fired:
            if not _surely_after_heal(test, fault, fired):
                findings.append(UNDONE(nodes=list(fired.nodes), fault=fault.fault))
    return findings


def _surely_after_heal(test: TestFacts, fault: FaultRecord, fired: FaultFired) -> bool:
    """Return whether an undo timer did no harm: it surely fired after our own undo, and during no other fault.

    Its undo may go on for ``_SELF_HEAL_TIME``, and could then undo a later fault too.
    """
    if fired.low is None or fired.high is None or fired.low > fired.high or fault.healed_at is None:
        return False
    undone_at = fault.healed_at
    others = [other for other in test.faults if other is not fault and other.was_injected]
    # our "on" undoes a power cut at once, though the heal is seen only after the boot
    if fault.means in SWITCHED_POWER and fault.heal_at is not None:
        undone_at = fault.heal_at
        # to a fault that was in force then, the timer's "on" does no more than ours has done
        others = [other for other in others if other.before is None or other.before > undone_at]
    if fired.low <= undone_at:
        return False
    return all(_lies_outside(other, fired.low, fired.high + _SELF_HEAL_TIME) for other in others)


def _lies_outside(fault: FaultRecord, since: int, until: int) -> bool:
    """Return whether the fault was surely healed before that period, or injected after it."""
    was_healed_before = fault.healed_at is not None and fault.healed_at < since
    was_injected_after = fault.before is not None and fault.before > until
    return was_healed_before or was_injected_after


def of_effect(test: TestFacts, fault: FaultRecord) -> list[Finding]:
    """Return a finding unless the fault was planned, injected, and seen to take effect at a known time."""
    name = fault.fault or "a fault"
    if "fault.plan" not in fault.kinds:
        return [NO_PLAN(fault=name)]
    if not fault.was_injected or fault.outcome == "not_injected":
        if any(close.outcome != "passed" for close in test.closes):
            return []  # the test's own error says why
        return [NOT_INJECTED(fault=name)]
    if fault.effect == "no":
        return [NO_EFFECT("", fault.effect_saw, fault=name)]
    if fault.effect != "yes":
        return [EFFECT_UNSEEN("", fault.effect_saw, fault=name)]
    return [MOMENT_UNSEEN(fault=name)] if fault.bounds is None else []
