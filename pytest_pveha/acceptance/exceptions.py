"""The signer's exceptions last while subject and reason are the same, for a year at most.

Each record hands all of them on. That includes one whose requirement has another gap for the time being, as it has
between an update and its renewal.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.model import Requirement
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import Lack
from pytest_pveha.acceptance.proving.unfit_backups import PREFIX
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_record import AcceptedGap, EarlierRecord
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind, State

_OF_THE_REASON: Final = ("cause", "failure", "gap", "caveats", "needs", "missing")
"""The fields that tell the reasons of one code apart. The others, such as measured times, vary from run to run."""


def _acceptable_reason(requirement: Requirement) -> str | None:
    """Return the code of its gap, with the fields that make it another reason; None if nobody may accept that gap."""
    gap = requirement.gap if requirement.state is State.UNPROVABLE else None
    if gap is None:
        return None
    return " ".join([gap.code.name, *(f"{name}={gap.fields[name]}" for name in _OF_THE_REASON if name in gap.fields)])


def given_today(site: Evidence, chosen: Sequence[Requirement]) -> Iterator[AcceptedGap]:
    """Yield an exception for each of these requirements that no run can prove."""
    for requirement in chosen:
        if reason := _acceptable_reason(requirement):
            identity = _present_identity(site, requirement.id.removeprefix(PREFIX))
            yield AcceptedGap(requirement.kind, requirement.id, requirement.name, identity, reason, str(site.today))


def carried_over(site: Evidence, earlier: EarlierRecord, requirements: Sequence[Requirement]) -> Iterator[AcceptedGap]:
    """Yield the earlier record's exceptions that haven't expired, and whose subjects are still there and unproven."""
    unproven = {needed.id: needed for needed in requirements if needed.state is not State.PROVEN}
    earlier_runs = [run for run in site.runs if run.folder <= earlier.last_run]
    for old in earlier.exceptions:
        requirement = unproven.get(old.id)
        if requirement is None or site.today > old.last_day:
            continue
        sid = old.id.removeprefix(PREFIX)
        then = old.identity or _last_identity(earlier_runs, sid)
        now = _present_identity(site, sid)
        is_same_guest = then == now if then and now else old.name == requirement.name
        if old.kind not in (Kind.GUEST, Kind.RESTORE) or is_same_guest:
            yield replace(old, name=requirement.name, identity=then or now)


def _present_identity(site: Evidence, sid: str) -> str:
    guest = (site.present.guests or {}).get(sid)
    return guest.identity if guest and guest.identity else _last_identity(site.runs, sid)


def _last_identity(runs: Sequence[SourceRun], sid: str) -> str:
    return next((run.entry.identities[sid] for run in reversed(runs) if sid in run.entry.identities), "")


def excepted(site: Evidence, requirement: Requirement, exception: AcceptedGap | None) -> Requirement:
    """Return the requirement as accepted without proof, if the exception was given for its present gap."""
    if exception is None:
        return requirement
    if _awaits_turn_of_its_node(requirement, exception):
        requirement = replace(requirement, why="The next test of its node will restart it, and time its boot.")
    elif exception.reason != _acceptable_reason(requirement):
        return requirement
    since = "" if exception.given == str(site.today) else f"It was accepted on {exception.given}."
    return replace(requirement, state=State.EXCEPTED, why=words.joined(requirement.why, since), exception=exception)


def _awaits_turn_of_its_node(requirement: Requirement, exception: AcceptedGap) -> bool:
    """Return whether the guest was accepted because only a test of its node times its boot, and still lacks only that.

    Once that node can be tested again, such a guest isn't worth a power cut of its own.
    """
    gap = requirement.gap
    if gap is None or gap.lacks is not Lack.BOOT or exception.reason != gaps.HOME_RULED_OUT.name:
        return False
    return requirement.has_gap(gaps.BOOT_UNTIMED, gaps.NO_FORECAST, gaps.FORECAST_STALE)
