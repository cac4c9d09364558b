"""The guests that we have stopped, and haven't yet compared with what they were before.

Like an undo, each is in the journal before its stop. So a heal or a later run can make the comparison.
"""

from dataclasses import replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.kinds import AuditLine, OfferLine, Services
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.move_watch import DRIFT, SLACK
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.move_harm import AUDIT


def new_line(observer: Observer, sid: str) -> OfferLine:
    return OfferLine(sid, observer.site.clock.now().utc / SECOND)


def keep_open(observer: Observer, line: OfferLine) -> None:
    line.write_to(observer.write)
    observer.open_offers[line.guest] = line


def settle(observer: Observer, sid: str, warning: Finding | None = None, lost: Services | None = None) -> None:
    """Record that the guest needs no further comparison, and tell people the warning if it isn't back as it was."""
    if warning is not None:
        AuditLine(AUDIT, "no", warning.text, (warning,)).write_to(observer.write)
        observer.tell("", warning.text)
    if line := observer.open_offers.pop(sid, None):
        line = replace(line, settled=True, warned=warning is not None, lost=lost)
        if lost is not None:
            observer.lost_offers.append(line)
        line.write_to(observer.write)


def running_again(observer: Observer, line: OfferLine) -> tuple[str, float] | None:
    """Return the guest's node and the seconds since its start; None if there is no boot to look at. Raises SiteError.

    That settles a guest that is gone, that never stopped, or that somebody else wants to be off.
    """
    sid = line.guest
    cluster = observer.site.cluster
    row = cluster.guests().get(sid)
    if row is None:
        settle(observer, sid)
        return None
    state = cluster.guest_state(sid, row.node)
    if state.status != "running":
        if sid in observer.left_to_others:
            settle(observer, sid)
        return None
    age = observer.site.clock.now().utc / SECOND - line.since
    if state.uptime > age * (1 + DRIFT) + SLACK:
        settle(observer, sid)
        return None
    return row.node, state.uptime
