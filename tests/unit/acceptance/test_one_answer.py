"""A run, its record, the terminal, the index and ``status`` give the same answer. The oracle notices if they don't."""

import io
import json
import re
import shutil
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest
from pypdf import PdfReader

from pytest_pveha.acceptance.advice import after_run
from pytest_pveha.acceptance.folder import ComingRecord, link_from_run, write_record
from pytest_pveha.acceptance.overview import standing
from pytest_pveha.acceptance.pdf import pdf
from pytest_pveha.acceptance.record_text import document
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.stored_record import GuestRow
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.cli.commands.status import table
from pytest_pveha.results.report import files, last_screen
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.run.read_present_site import PresentSite
from pytest_pveha.terms import left_out
from pytest_pveha.terms.come_back import QUESTION
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, NextStep, State
from tests.oracle import pages
from tests.unit.acceptance.conftest import NODES, NOW, Lab, advised_record
from tests.unit.acceptance.test_completeness import answers, turn, turns

SECTION = "=== acceptance record ==="


class Ending(NamedTuple):
    run: Path
    record: Path
    terminal: str

    def broken(self) -> set[str]:
        return {found.promise for found in pages.check([self.run, self.record], [], self.terminal, healthy=True)}


@pytest.fixture(autouse=True)
def today(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LiveClock, "utc", lambda clock: NOW)


def acceptance(lab: Lab) -> None:
    """Lose each node in a run that leaves a further test out, as the preset does."""
    further = left_out.row("suites/nodes/test_hang.py::test_hang", "", left_out.OUTSIDE_PRESET(preset="acceptance"))
    for node in NODES:
        turn(lab, node, not_selected=[further])


def last_run(lab: Lab, **more: object) -> tuple[Path, dict, dict]:
    """Return the newest run's folder, verdict and environment."""
    run = max(lab.reports.glob("lab/2*"))
    environment = {"completeness": after_run(run, lab.inventory()).to_json(), "next": [], **more}
    return run, json.loads((run / "verdict.json").read_bytes()), environment


def ending(lab: Lab) -> Ending:
    """Write the record, and the pages of the newest run into a copy of its sealed folder."""
    run, verdict, environment = last_run(lab, record=link_from_run("last"))
    written = write_record(lab.reports, lab.inventory(), PresentSite(), name="last")
    copy = shutil.copytree(run, run.with_name("copy"))
    (copy / "environment.json").write_text(json.dumps(environment))
    for name, content in files.reports(verdict, [], environment).items():
        (copy / name).write_bytes(content)
    stored = StoredRun.read(verdict, environment)
    parts = last_screen.of_acceptance(stored, written.page.summary, evidence=[], asks_for_a_run=True)
    return Ending(copy, written.folder, "\n".join([SECTION, *(line.text for line in last_screen.fitted(parts).shown)]))


@pytest.mark.parametrize(
    ("play", "title"),
    [
        pytest.param(acceptance, "accepted", id="complete"),
        pytest.param(lambda lab: lab.run(**answers()), "not accepted yet", id="unfinished"),
        pytest.param(lambda lab: lab.promise("2 min").run(), "rejected", id="rejected"),
    ],
)
def test_all_pages_agree(lab: Lab, play, title: str) -> None:
    play(lab)
    _, row = table([standing(lab.reports, lab.inventory(), NOW)], NOW)
    assert f"  {title} (simulated)  " in row
    ended = ending(lab)
    assert ended.broken() == set()
    assert (ended.run / "summary.md").read_text().lower().startswith(f"# {title}: ")


def test_the_oracle_notices_each_page_that_differs(lab: Lab) -> None:
    acceptance(lab)
    ended = ending(lab)
    untruths = [
        (ended.run / "summary.md", "| passed |", "| not passed yet |", "pages-differ"),
        (ended.run / "summary.md", "You allow 5 min", "You allow 6 min", "pages-differ"),
        (ended.run / "report.html", "acceptance/last/", "acceptance/other/", "pages-differ"),
        (lab.reports / "index.html", "</span> Accepted</span> <div>", "</span> Rejected</span> <div>", "pages-differ"),
        (ended.record / "acceptance.json", '"expected": [', '"expected": [0, 999, ', "untrue-answer"),
    ]
    for path, true, untrue, promise in untruths:
        original = path.read_text()
        path.write_text(original.replace(true, untrue))
        assert ended.broken() == {promise}, untrue
        path.write_text(original)
    assert ended._replace(terminal=ended.terminal.replace("ACCEPTED", "REJECTED")).broken() == {"pages-differ"}
    assert ended._replace(terminal=ended.terminal + "\nmore" * 25).broken() == {"long-summary"}


def test_a_classic_test_that_an_earlier_run_proved_is_proven_in_a_run_that_could_not_repeat_it(lab: Lab) -> None:
    lab.run()
    lab.run(test=None)
    _, verdict, environment = last_run(lab)
    assert summarise(StoredRun.read(verdict)).results == ()
    (row,) = summarise(StoredRun.read(verdict, environment)).results
    assert row.word == "proven"
    assert "earlier run" in row.note


@pytest.mark.parametrize(("rto", "title"), [("5 min", "Accepted"), ("2 min", "Rejected")])
def test_a_run_that_is_not_accepted_ends_with_the_verdict_of_its_exit_code(lab: Lab, rto: str, title: str) -> None:
    acceptance(lab.promise(rto))
    lab.run(test=None)
    ended = ending(lab)
    about_the_record, last = ended.terminal.splitlines()[-2:]
    assert about_the_record.startswith(f"record: {title}. ")
    assert last.startswith("verdict: NOT PROVEN")
    assert ended.broken() == set()
    for true, untrue in [
        (f"record: {title}", "record: Not accepted yet"),
        ("verdict: NOT PROVEN", "verdict: ACCEPTED"),
    ]:
        assert ended._replace(terminal=ended.terminal.replace(true, untrue)).broken() == {"pages-differ"}


def test_a_run_and_its_record_share_one_look_at_the_site(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    acceptance(lab)
    looks = [PresentSite(), PresentSite(pve=dict.fromkeys(NODES, "9.2.1"))]
    monkeypatch.setattr("pytest_pveha.acceptance.folder.look", lambda inventory: looks.pop())
    coming = ComingRecord(lab.inventory().path, None)
    run, _, without_a_look = last_run(lab)
    of_run = after_run(run, coming.inventory, coming.present)
    of_record = advised_record(
        lab.reports, read_status(lab.reports, coming.inventory, coming.present, NOW)
    ).completeness
    assert without_a_look["completeness"]["complete"]
    assert (of_run, of_run.is_complete) == (of_record, False)


def test_a_runs_page_has_the_answer_of_its_record(lab: Lab) -> None:
    acceptance(lab)
    _, verdict, environment = last_run(lab, answer={"lead": "By today's look, they need longer.", "within": 500})
    answer = summarise(StoredRun.read(verdict, environment)).answer
    assert (answer.lead, answer.within) == ("By today's look, they need longer.", 500)


def test_a_runs_page_has_the_next_step_of_its_record(lab: Lab) -> None:
    def steps() -> tuple[NextStep, ...]:
        _, verdict, environment = last_run(lab, record=link_from_run("last"))
        return summarise(StoredRun.read(verdict, environment)).steps

    turn(lab, "pve1")
    assert steps() == lab.combined().completeness.steps != ()
    acceptance(lab)
    assert [step.text.partition(".")[0] for step in steps()] == ["Sign the acceptance record"]


def test_a_guest_that_stayed_down_has_failed_until_its_test_passes(lab: Lab) -> None:
    lab.promise("2 min").run()
    late, other = lab.status().of(Kind.GUEST)
    assert (late.state, other.state) == (State.FAILED, State.MISSING)
    assert late.proving_run == lab.status().of(Kind.TEST)[0].proving_run
    (rows,) = (table.rows for table in document(lab.combined(), grouped=True).tables if table.title == QUESTION)
    assert (rows[0][0], rows[0][1].partition("\n")[0]) == ("vm:101", "failed")
    lab.promise("5 min").run()
    assert lab.status().of(Kind.GUEST)[0].state is not State.FAILED


def test_the_metrics_count_what_the_acceptance_needs(lab: Lab) -> None:
    turn(lab, "pve1")
    row = standing(lab.reports, lab.inventory(), NOW)
    assert (row.proven, row.provable) == (4, 6)
    acceptance(lab)
    assert standing(lab.reports, lab.inventory(), NOW).proven == 6


def test_status_knows_what_the_signer_accepted_without_proof(lab: Lab) -> None:
    turns(lab, **answers(web={"in_time": "maybe", "result": "warning", "expected": [140, 310]}))
    assert not standing(lab.reports, lab.inventory(), NOW).acceptance.is_complete
    write_record(lab.reports, lab.inventory(), PresentSite(), accepted=["web"])
    assert standing(lab.reports, lab.inventory(), NOW).acceptance.is_complete


def test_the_last_screen_keeps_the_first_step_the_answer_and_the_verdict(lab: Lab) -> None:
    lab.promise("2 min").run()
    _, verdict, environment = last_run(lab)
    repairs = [NextStep("Repair this, " * 12, (f"qm unlock {number}",)) for number in range(9)]
    steps = (*repairs, *(NextStep("Correct this, " * 12, (f"pveha run {number}",)) for number in range(9)))
    record = replace(document(lab.combined(), grouped=True).summary, steps=steps)
    stored = StoredRun.read(verdict, environment)
    shown = last_screen.fitted(last_screen.of_acceptance(stored, record, evidence=[], asks_for_a_run=True)).shown
    texts = [line.text for line in shown]
    assert last_screen.rows(shown) <= last_screen.ROWS
    assert (
        texts.index("  qm unlock 0") < texts.index("  pveha run 0") < texts.index(record.answer.lead) < len(texts) - 1
    )
    assert texts[-1].startswith("verdict: REJECTED")


def test_the_verdict_has_the_first_cause_with_its_whole_remedy(lab: Lab) -> None:
    lab.promise("2 min").run()
    _, verdict, environment = last_run(lab)
    stored = StoredRun.read(verdict, environment)
    record = document(lab.combined(), grouped=True).summary
    parts = last_screen.of_acceptance(stored, record, evidence=[], asks_for_a_run=True)
    *others, last = (line.text for line in last_screen.whole(parts).shown)
    cause = summarise(stored).causes[0]
    assert (last.count(cause.sentence), last.endswith(cause.remedy)) == (1, True)
    assert cause.remedy not in " ".join(others)


def test_the_last_screen_counts_only_the_moves_of_its_run(lab: Lab) -> None:
    for node, migrations in (("pve1", 40), ("pve2", 4)):
        stops = [{"guest": "vm:101", "complete": True, "migrations": migrations}]
        turn(lab, node, judged={"stops": stops})
    _, verdict, environment = last_run(lab)
    record = document(lab.combined(), grouped=True).summary
    parts = last_screen.of_acceptance(StoredRun.read(verdict, environment), record, evidence=[], asks_for_a_run=True)
    on_screen = " ".join(line.text for line in last_screen.whole(parts).shown)
    assert re.findall(r"(\d+) live migrations", on_screen) == ["4"]
    assert re.findall(r"(\d+) live migrations", str(record.scope)) == ["44"]


def test_the_pdf_has_a_row_for_each_of_many_guests_and_only_embedded_fonts(lab: Lab) -> None:
    turns(lab)
    record = lab.combined()
    db = record.forecasts[0]
    guests = [replace(db, sid=f"vm:{200 + n}", outlook=replace(db.outlook, name=f"guest-{n}-x")) for n in range(120)]
    needs = tuple(AcceptanceCriterion(Kind.GUEST, guest.sid, guest.outlook.name, State.PROVEN) for guest in guests)
    many = replace(
        record,
        come_back=replace(record.come_back, guests=[GuestRow(guest, "r1") for guest in guests]),
        completeness=replace(record.completeness, requirements=(*record.completeness.of(Kind.NODE), *needs)),
        rtos={guest.sid: 420 for guest in guests},
    )
    _, *others = every = PdfReader(io.BytesIO(pdf(document(many, grouped=True), ""))).pages
    text = " ".join(page.extract_text() for page in others)
    assert "guest-0-x" in others[0].extract_text()
    assert ([need.name for need in needs if need.name not in text], text.count("7 min")) == ([], len(guests))
    for page in every:
        for font in page["/Resources"]["/Font"].values():
            assert "/FontFile2" in font.get_object()["/FontDescriptor"]
