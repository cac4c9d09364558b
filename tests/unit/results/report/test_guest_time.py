"""A reader can add up each guest's time, and the figure for lost data is never below its bound."""

import re
from dataclasses import replace
from functools import cache

from hypothesis import given, settings
from hypothesis import strategies as st
from jinja2 import Template

from pytest_pveha.judge.recovery import GuestRecovery, with_needs
from pytest_pveha.judge.stored_come_back import TimeTerm
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, RecoveryTimes, Timed
from pytest_pveha.results.report import come_back
from pytest_pveha.results.report.html import templates
from pytest_pveha.results.report.lost_data import DataLoss, sentences
from tests.oracle.records import seconds_of

SIDS = ("vm:101", "vm:102", "ct:103")
SECONDS = st.floats(0, 900)
CARD = '{% from "macros.html.j2" import guest_card %}{% call guest_card(row, "") %}{% endcall %}'


@st.composite
def sites(draw: st.DrawFn) -> list[GuestRecovery]:
    failovers = {RecoveryTimes.MASTER: Timed(0, draw(SECONDS))}
    guests = []
    for sid in SIDS:
        mounts = draw(st.integers(0, 2))
        outlook = GuestOutlook(ha=True, restarts=True, rto=600, late_mounts=mounts, waits=46 * mounts + draw(SECONDS))
        nodes = st.sampled_from(["", "pve1"])
        outlook = replace(outlook, lowest_id=draw(nodes), fails_back_to=draw(nodes))
        group = GroupBoot(needs=sorted(draw(st.sets(st.sampled_from(SIDS))) - {sid}))
        guests.append(GuestRecovery(sid, outlook, failovers, Timed(0, draw(SECONDS), by=Timed.COPY, group=group)))
    return list(with_needs(guests).values())


@settings(max_examples=40, deadline=None)
@given(sites())
def test_the_shown_terms_add_up_to_the_signed_time(guests: list[GuestRecovery]) -> None:
    signed = {guest.sid: guest.latest for guest in guests}
    card = _card()
    for row in come_back.rows(guests, [], dict.fromkeys(SIDS, 600)):
        *terms, total = map(seconds_of, re.findall('<td class="n">([^<]*)', card.render(row=row)))
        assert sum(terms) == total == signed[row.guest]
        printed_total, *printed = (line.partition(":")[0] for line in row.expected.splitlines())
        assert sum(map(seconds_of, printed)) == seconds_of(printed_total) == total
        last = row.time.stretches()[-1]
        assert abs((last.begin + last.width) / row.time.rto_at - total / 600) < 1e-6


@cache
def _card() -> Template:
    return templates().from_string(CARD)


def test_a_report_shows_the_stored_terms() -> None:
    guest = GuestRecovery("vm:101", GuestOutlook(ha=True, restarts=True))
    stored = replace(guest.row(), expected=(0, 77), terms=(TimeTerm("failover", 70), TimeTerm("boot", 7, True, "vm:9")))
    (row,) = come_back.rows([guest], [], {}, known={"vm:9": "dc1"}, stored={"vm:101": stored})
    assert row.time.in_words == "HA's wait (1 min 10 s, calculated) + the boot of dc1 (7 s, measured)"


@given(st.integers(1, 7200), st.integers(1, 7200))
def test_lost_data_is_rounded_up_but_never_past_an_rpo_that_holds(seconds: int, rpo: int) -> None:
    shown = seconds_of(DataLoss("db", seconds, rpo).amount)
    assert (shown >= seconds, shown <= rpo) == (True, seconds <= rpo)


def test_a_smaller_loss_is_named_if_it_exceeds_its_own_rpo() -> None:
    said = sentences([DataLoss("files", 3610, 7200), DataLoss("db", 904, 300)])
    assert said.endswith("You allow only 5 min for db, which may lose 16 min.")
