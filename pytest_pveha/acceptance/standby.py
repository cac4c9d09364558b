"""A standby's part of the record: its rows and its headline."""

from collections.abc import Iterator
from typing import Final

from pytest_pveha.acceptance.proving.standby_guests import newest_drill
from pytest_pveha.acceptance.stored_record import Record, StandbyGuest, Takeovers, stamp
from pytest_pveha.acceptance.takeovers import GuestInDrill, guest_in_drill
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.logbook.kinds import TakeoverTurn
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.counts import counted

UNPROVEN: Final = (
    "No drill proves the users' way to the guests (DNS, routing, VLANs, firewall rules) or the way back. "
    "Only a guest with a command had its application checked."
)
TITLE: Final = "Guests that the standby takes over, in the runbook's order"
COLUMNS: Final = {
    "Guest": 13, "Result": 12, "Backup age or interval": 16, "Back after (RTO)": 16, "Checked": 30,
    "Date and run": 13,
}  # fmt: skip


def takeovers(site: Evidence) -> Takeovers:
    """Return the object ``standby`` of acceptance.json."""
    standby = site.inventory.model.standby
    assert standby is not None
    result = newest_drill(site)
    guest_rows = []
    for sid, guest in standby.guests.items():
        in_drill = guest_in_drill(result, sid, guest.tier) if result else GuestInDrill()
        turn = in_drill.turn or TakeoverTurn()
        row = StandbyGuest(
            guest=sid,
            tier=guest.tier,
            step=in_drill.place,
            rpo=in_drill.rpo,
            rto=in_drill.rto,
            checked=turn.checked,
            alone="" if turn.began is None else turn.alone,
            remarks=[finding.headline for finding in in_drill.remarks],
            **stamp(result.run if result else None),
        )
        guest_rows.append(row)
    guest_rows.sort(key=lambda row: row.step or len(standby.guests) + 1)  # guests without a step come last
    unproven = UNPROVEN
    if alone := sum(bool(row.alone) for row in guest_rows):
        unproven += f" The drill restored {counted(alone, 'guest')} alone, so their room is only calculated."
    return Takeovers(standby.first_site, guest_rows, unproven)


def rows(record: Record) -> Iterator[list[str]]:
    """Yield the cells for ``COLUMNS``; nothing if the record isn't a standby's."""
    if record.standby is None:
        return
    states = {guest.id: guest.state for guest in record.completeness.of(Kind.GUEST)}
    for row in record.standby.guests:
        when = f"{row.day} {row.run}" if row.run else ""
        guest = f"{row.guest}\ntier {row.tier}"
        yield [guest, states[row.guest], _figure(row.rpo), _figure(row.rto), _checked(row), when]


def _checked(row: StandbyGuest) -> str:
    lines = [", ".join(row.checked), *row.remarks]
    if row.alone:
        lines.append(f"restored alone, because {row.alone}")
    return "\n".join(lines)


def _figure(claim: Claim | None) -> str:
    if claim is None or claim.low is None:
        return "not measured"
    return f"{claim.figure}\n{claim.objective_text}"


def headline(record: Record) -> str:
    """Return the first sentence of a standby's record in which nothing has failed."""
    assert record.standby is not None
    proven, every = record.completeness.count(Kind.GUEST)
    site = record.standby.first_site
    return f"The standby has taken over {proven} of {counted(every, 'guest')} of {site} in time."
