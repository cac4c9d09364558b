"""Page one of a record is short, has every limit of its promise, and loses nothing. All places give its time."""

from dataclasses import replace

import pytest

from pytest_pveha.acceptance.overview import standing
from pytest_pveha.acceptance.pdf import pdf
from pytest_pveha.acceptance.record_text import ALL_STEPS, NODE_TIMES, document
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.cli.commands.status import table
from pytest_pveha.cli.runbook.draft import with_signed_times
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.results.report.without_ha_guests import HandOver
from pytest_pveha.run.forecast.node_loss import TimedOutcome
from pytest_pveha.run.forecast.what_if import FailureRow
from pytest_pveha.run.forecast.words import sentences
from pytest_pveha.terms.come_back import QUESTION
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, NextStep, State
from tests.unit.acceptance.conftest import NOW, Lab
from tests.unit.acceptance.test_completeness import UNTIMED, answers, booted, spared, turn, turns
from tests.unit.acceptance.test_files import pages

__all__ = ["spared"]

MOST_WORDS = 450
"""Of the whole sheet: with the picture's labels, the banner of a simulation, the signatures and the footer."""


def printed(record: Record) -> tuple[str, str]:
    """Return the text of page one, and that of the other pages."""
    first, *rest = pages(pdf(document(record, grouped=True), ""))
    return first, " ".join(rest)


def count_words(text: str) -> int:
    return sum(any(map(str.isalnum, word)) for word in text.split())


def test_an_accepted_page_is_short_and_has_each_limit_once(lab: Lab) -> None:
    lab.blocks["guests"][1]["starts_alone"] = True
    turns(lab, **answers(web=booted(20, 20, lacked_alone=None)))
    record = lab.combined()
    first, rest = printed(record)
    assert count_words(first) <= MOST_WORDS
    assert ("Power cut passed" in first, "Power cut passed" in rest) == (True, True)
    limits = ["no other guest is needed", "after a crash"]
    assert [first.count(text) for text in (*limits, record.completeness.until)] == [1] * 3
    moved = [record.answer.basis, "Runbook known to the team"]
    assert [(text in first, text in rest) for text in moved] == [(False, True)] * 2


def test_the_page_of_an_empty_cluster_keeps_the_memory_for_which_it_holds(lab: Lab) -> None:
    turns(lab)
    found = HandOver(memory=2**37, memory_on_each_node=2**35)
    answer = Answer("The cluster was empty.", found.room, " ".join(found.limits()))
    record = lab.combined()
    nodes = tuple(needed for needed in record.completeness.requirements if needed.kind is not Kind.GUEST)
    record = replace(record, answer=answer, completeness=replace(record.completeness, requirements=nodes))
    first, rest = printed(record)
    assert "at most 32 GiB" in first
    assert [text for text in found.limits() if text not in first + rest] == []


def test_a_rejected_page_promises_nothing_and_cuts_no_sentence(lab: Lab) -> None:
    turns(lab, **answers(web={"result": "warning", "why": "a rule pins it " * 40, "expected": None}))
    first, _ = printed(lab.combined())
    assert ("promises no time" in first, "back within" in first, "…" in first) == (True, False, False)


def test_page_one_has_no_command_and_the_next_page_has_all_steps(lab: Lab) -> None:
    turn(lab, "pve1")
    record = lab.combined()
    commands = tuple(f"ha-manager add vm:{number}" for number in range(101, 251))
    steps = (NextStep("Repair 0:", commands), *(NextStep(f"Repair {number}.", ()) for number in range(1, 5)))
    record = replace(record, completeness=replace(record.completeness, steps=steps), guests={"vm:101": "db"})
    first, rest = printed(record)
    assert count_words(first) <= MOST_WORDS
    assert ("Page two" in first, "Repair" in first, "ha-manager" in first) == (True, False, False)
    assert [text for text in (*commands, *(step.text for step in steps)) if text not in rest] == []


def test_an_exception_is_not_numbered_as_a_step(lab: Lab) -> None:
    turn(lab, "pve1")
    record = lab.combined()
    steps = (NextStep("Repair db.", ()), NextStep("Or accept it:", ("pveha acceptance lab.yml --accept db",)))
    record = replace(record, completeness=replace(record.completeness, steps=steps))
    (listed,) = (table for table in document(record, grouped=True).tables if table.title == ALL_STEPS)
    assert [row[0] for row in listed.rows] == ["1", "2", "", "Otherwise", ""]
    assert [row[1] for row in listed.rows if row.is_command] == ["pveha acceptance lab.yml", *steps[1].commands]


def test_page_one_has_three_limits_and_the_next_page_has_all(lab: Lab) -> None:
    turns(lab)
    record = lab.combined()
    conditions = [f"Condition {number} holds." for number in range(4)]
    record = replace(record, answer=replace(record.answer, conditions=conditions))
    limits = document(record, grouped=True).first.limits
    assert (len(limits), limits[-1].startswith("3 more limits")) == (3, True)
    assert [text for text in conditions if text not in printed(record)[1]] == []


@pytest.mark.parametrize(
    ("db", "web", "said"),
    [
        (904, 0, "db may lose up to 16 min of data. You allow 30 min."),
        (0, 0, "No saved data is lost."),
        (0, None, "We can't say how much data is lost of web."),
        (None, None, "We can't say how much data is lost."),
    ],
)
def test_page_one_says_how_much_data_a_failover_loses(lab: Lab, db: int | None, web: int | None, said: str) -> None:
    lab.blocks["objectives"]["tiers"]["gold"]["rpo"] = "30 min"
    turns(lab, **answers(db={"loses": db}, web={"loses": web}))
    record = lab.combined()
    assert said in printed(record)[0]
    assert [row.get("loses") for row in record.to_json()["come_back"]["guests"]] == [db, web]


def test_the_table_begins_with_the_unproven_and_the_slowest(lab: Lab) -> None:
    turns(lab)
    record = lab.combined()
    model = record.come_back.guests[0]
    needs = [needed for needed in record.completeness.requirements if needed.kind is not Kind.GUEST]
    rows = []
    for number in range(12):
        sid = f"vm:{200 + number}"
        outlook = replace(model.forecast.outlook, name=f"g{number}", ha=number < 10, waits=number)
        rows.append(replace(model, forecast=replace(model.forecast, sid=sid, outlook=outlook)))
        if outlook.ha:
            needs.append(AcceptanceCriterion(Kind.GUEST, sid, f"g{number}", State.PROVEN if number else State.MISSING))
    progress = replace(record.completeness, requirements=tuple(needs))
    record = replace(record, completeness=progress, come_back=replace(record.come_back, guests=rows))
    assert [(line.name, line.within) for line in document(record, grouped=True).first.guests] == [
        ("g0", "not proven yet"),
        ("g9", "3 min 54 s"),
        ("g8", "3 min 53 s"),
        ("g7", "3 min 52 s"),
        ("The other 6 guests", "3 min 51 s"),
        ("2 guests without HA", "down with the node"),
    ]


def test_a_guests_row_says_why_its_time_is_not_that_of_the_run(lab: Lab) -> None:
    turns(lab)
    record = lab.combined()
    first, second = record.come_back.guests
    slower = replace(first.forecast, outlook=replace(first.forecast.outlook, waits=first.forecast.waits + 45))
    rows = [replace(first, forecast=slower, in_newest_run=first.forecast.latest), second]
    record = replace(record, come_back=replace(record.come_back, guests=rows))
    (guests,) = (table for table in document(record, grouped=True).tables if table.title == QUESTION)
    assert ["This time is newer" in row[-1] for row in guests.rows] == [True, False]


def test_page_one_and_the_guests_table_use_one_word_for_a_state(lab: Lab) -> None:
    turns(lab, **answers(db=UNTIMED, web=UNTIMED))
    page = document(lab.combined(), grouped=True)
    (guests,) = (table for table in page.tables if table.title == QUESTION)
    assert [row[1].partition("\n")[0] for row in guests.rows] == [State.UNPROVABLE] * 2
    assert [line.within for line in page.first.guests] == [State.UNPROVABLE] * 2


@pytest.mark.parametrize(
    ("web", "ending"), [({}, "losing a node: within 3 min 45 s"), (booted(190, 190), "(measured, not promised)")]
)
def test_status_gives_the_signed_time_or_says_that_there_is_none(lab: Lab, web: dict, ending: str) -> None:
    turns(lab, **answers(web=web))
    _, row = table([standing(lab.reports, lab.inventory(), NOW)], NOW)
    assert row.endswith(ending)


def test_the_runbook_gives_a_guest_its_signed_time_and_estimates_only_the_others() -> None:
    db, web = (
        TimedOutcome(sid, name, "restarts", nodes=("pve2",), starts=(120, 175))
        for sid, name in (("vm:101", "db"), ("vm:102", "web"))
    )
    row = FailureRow("node", "pve1", "pve1 fails", ("A disk hangs.", *sentences([db, web])), guests=(db, web))
    assert with_signed_times({"vm:101": 368}, row) == [
        "A disk hangs.",
        "db restarts on pve2 and responds after 2 min to 6 min 8 s.",
        "web restarts on pve2 in 2 min to 2 min 55 s, plus its boot.",
    ]


def test_a_node_has_failed_in_the_test_that_failed_on_it(lab: Lab) -> None:
    lab.promise("2 min").run()
    (nodes,) = (table for table in document(lab.combined(), grouped=True).tables if table.title == NODE_TIMES)
    assert [row[2] for row in nodes.rows if row[1] == "failed"] == ["failed"]
