"""Whether guests that moved or started anew are as fast as before the first fault."""

from typing import Final

from pytest_pveha.base.errors import SiteError
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.audits import Scene
from pytest_pveha.observe.observer import note_unobserved
from pytest_pveha.observe.watchers.cluster_tasks import work_under_way
from pytest_pveha.scenario.objectives import Default
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.terms.finding import Finding, Premise, define, in_words

WARMS_UP = 300.0
"""Seconds in which a guest that has moved or booted must be as fast as before."""

GLANCE = 1.5
CLOSELY = 8.0
"""Seconds for a first timing of such a guest, and for each further one of a guest that seemed slower."""

SLOWER: Final = define(
    "guest-stays-slower",
    "{subject} is still slower on {node} than before the fault",
    "Check the CPU frequency, the NICs' speed and the storage paths of {node}",
    disproves=Premise.NOTHING,
)


def as_fast(scene: Scene, watch: Watch, objective: float) -> Answer:
    """Say whether the inventory's guests whose process began during the test respond and write as fast as before.

    A guest that has just booted or moved may be slow for a while. So it is timed again and again, and counts as slower
    only if it surely is every time. Guests that can't be timed are listed as not proven.
    """
    observer = scene.observer
    try:
        node_by_guest = scene.restarted()
    except SiteError as error:  # the audit runs_once can't tell then
        note_unobserved(observer, "speed of the guests that moved or restarted", str(error))
        return yes("no guest was timed")
    guests = [guest for guest in observer.site.guests if guest.sid in node_by_guest]
    timeable = {guest.sid: node_by_guest[guest.sid] for guest in guests if guest.probes or guest.canary}
    deadline = observer.site.clock.deadline(WARMS_UP)
    first_timings = list(watch.slowdowns(timeable, GLANCE)) if timeable else []
    timed = {sid for sid, _, _ in first_timings}
    untimed = [guest.sid for guest in guests if guest.sid not in timed]
    for sid in untimed:
        why = "it responded or wrote too seldom" if sid in timeable else "it has neither a `tcp` probe nor a `canary`"
        note_unobserved(observer, f"speed of {sid} after its move or restart", why)
    # the first timing is short, so it only makes a guest a suspect
    suspects = {
        sid: _unsure(sid, node_by_guest[sid], "it seemed slower, and couldn't be timed again")
        for sid, _, ratio in first_timings
        if max(ratio.low, ratio.value or 0) > objective
    }
    while suspects and not deadline.expired():
        observer.tell("guests are as fast as before", in_words(suspects.values()))
        _time_again(watch, suspects, node_by_guest, objective)
    if suspects and (work := work_under_way(observer)):
        for sid, finding in suspects.items():
            suspects[sid] = _unsure(sid, node_by_guest[sid], f"{finding.details}; that may be because of {work}")
    findings = list(suspects.values())
    if isinstance(objective, Default):  # the inventory promises no speed, so a slower guest only warns
        findings = [finding.at("warning") for finding in findings]
    return unless(findings, yes(f"no guest is slower after its move or start ({len(timed)} timed)"))


def _time_again(watch: Watch, slower: dict[str, Finding], places: dict[str, str], objective: float) -> None:
    """Time the guests in ``slower`` closely. Remove each that may meet the objective, and renew the others' finding."""
    timings = watch.slowdowns({sid: places[sid] for sid in slower}, CLOSELY)
    for sid, what, ratio in sorted(timings, key=lambda timing: timing.ratio.low):  # a guest's worst comes last
        slower.pop(sid, None)
        if ratio.low > objective:
            saw = f"{what} {ratio} as long ({ratio.about}; allowed: {objective:g})"
            slower[sid] = SLOWER(sid, saw, node=places[sid])


def _unsure(sid: str, node: str, why: str) -> Finding:
    unknown = SLOWER.unknown(f"we can't tell whether {sid} is as fast on {node} as before", sid, why, node=node)
    return unknown.advising(f"Repeat the test when {sid} is idle, and no backup or migration is running")
