"""Puts the record into words, once for the terminal, the page and the PDF."""

import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, is_dataclass, replace
from enum import Enum
from typing import Any, Final

from pytest_pveha.acceptance import standby, untested
from pytest_pveha.acceptance.comparison import table_rows
from pytest_pveha.acceptance.guest_lines import WITHOUT_HA
from pytest_pveha.acceptance.page_one import AS_MASTER, grantor, limit, page_one, slower_restore, word
from pytest_pveha.acceptance.record_tables import InRun, Links, RecordTable, Row
from pytest_pveha.acceptance.signed_page import MOST_LIMITS, SignedPage, all_limits, needs_steps, signed_page
from pytest_pveha.acceptance.stored_ids_and_settings import same_id
from pytest_pveha.acceptance.stored_record import (
    ClassicRow,
    Incident,
    OfRun,
    ProofRow,
    Record,
    ResultRow,
    RunRow,
    WaiverRow,
    WarningRow,
)
from pytest_pveha.judge import display_names
from pytest_pveha.judge.classic import POWER_CUT, classic_of
from pytest_pveha.judge.stored_verdict import Stall
from pytest_pveha.logbook.evidence.manifest import MANIFEST, RECORD, SOURCES
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.results.history.software import PACKAGE, PROXMOX
from pytest_pveha.results.report import badges, come_back, guest_time, places, result_texts, stalls
from pytest_pveha.results.report.causes import names_on_cluster
from pytest_pveha.results.report.html import CHECK_SIGNATURE, VERIFY
from pytest_pveha.results.report.summary import Summary
from pytest_pveha.terms import durations, grouping, words
from pytest_pveha.terms.come_back import QUESTION
from pytest_pveha.terms.completeness import Completeness, Kind, NextStep, State
from pytest_pveha.terms.lists import abridged, listed
from pytest_pveha.terms.pytest_ids import target_of, without_target
from pytest_pveha.terms.verdicts import Outcome, is_test

RESULT: Final = "Result"
"""The heading of columns with the word for a result."""
SIMULATED: Final = "SIMULATED: this record is about a simulated cluster, and proves nothing about a real cluster."
STILL_NEEDED: Final = "What has no proof"
WARNINGS: Final = "Warnings"
NODE_TIMES: Final = "Each node's times"
NOT_TESTED: Final = "What wasn't tested"
WHO_ALLOWED: Final = "Who allowed the faults"
ALL_STEPS: Final = "What to do next"
SCENARIO_ROWS: Final = "Each scenario (an acceptance doesn't need all of them)"
SINCE_THE_LAST: Final = "Since the last record"
HOW_TO_CHECK: Final = "How to check this record"
FACTS: Final = {"Fact": 16, "Value": 84}
"""The columns of a table that needs no headings on paper."""

_SOFTWARE: Final = (PROXMOX, "kernel", *(PACKAGE + name for name in ("pve-ha-manager", "corosync", "ceph-osd")))
_OF_NODES: Final = {"power-cut": "Power cut", "network-loss": "Network loss", "reboot": "Clean reboot"}
_LOOK_AGAIN: Final = "After these changes, write the record again. It names the run that is still needed:"
_DAY: Final = 86400
_MOST_NAMED: Final = 4
_WRITTEN_BY_PEOPLE: Final = ("ticket", "tickets", "granted_by", "operator", "approver")
_MOST_CHANGES: Final = 8
_IN_A_ROW: Final = 12
"""The most guests without HA that share a row, which must fit on a page."""
_OWN_LINES: Final = 3
_SUBJECTS_IN_A_ROW: Final = 100
"""In the PDF, more warnings with one remedy than the first number are named only by their subjects, so many a row."""


@dataclass(frozen=True, slots=True)
class AcceptanceDocument:
    """Page one, and the tables behind it."""

    summary: Summary
    """With all its steps, as the terminal shows it."""
    first: SignedPage
    tables: Sequence[RecordTable]


def document(record: Record, *, grouped: bool) -> AcceptanceDocument:
    """Return the record in words. With ``grouped``, the targets of a test share a row where they fared alike."""
    record = _printable(record)
    summary = page_one(record)
    names = {guest.id: guest.name for guest in record.completeness.of(Kind.GUEST) if guest.name != guest.id}
    names |= {**names_on_cluster(record.forecasts), **record.guests}
    all_tables = (
        _since_the_last(record),
        _basis(summary, record),
        *_guests(record, names),
        *_exceptions(record, grouped),
        _without_proof(record.completeness),
        *_tested(record, grouped),
        _scenarios(record),
        *_untested(record, grouped),
        *_background(record, grouped),
        _consents(record),
        _about(summary, record),
        _how_to_check(record),
    )
    tables = [_all_steps(summary.all_steps if needs_steps(summary, record) else ())]  # commands need the bare ids
    for table in all_tables:
        tables.append(replace(table, rows=[row.worded(words.named(cell, names) for cell in row) for row in table.rows]))
    return AcceptanceDocument(summary, signed_page(summary, record, names), [table for table in tables if table.rows])


def _printable(value: Any) -> Any:
    """Return a copy whose texts have no control characters, and quotation marks instead of backticks."""
    if isinstance(value, NextStep):
        return NextStep(_printable(value.text), tuple(words.clean(value.commands)))
    if is_dataclass(value) and not isinstance(value, type):
        return replace(value, **{field.name: _printable_field(value, field.name) for field in fields(value)})
    if isinstance(value, list | tuple):
        return type(value)(map(_printable, value))
    if isinstance(value, Enum):
        return value
    return words.clean(re.sub("`([^`]+)`", r"“\1”", value) if isinstance(value, str) else value)


def _printable_field(row: Any, name: str) -> Any:
    """Return the field as ``_printable`` does. What a person wrote keeps its backticks."""
    if name in _WRITTEN_BY_PEOPLE or isinstance(row, WaiverRow):
        return words.clean(getattr(row, name))
    return _printable(getattr(row, name))


def _all_steps(steps: Sequence[NextStep]) -> RecordTable:
    """Return a row for each step and each command. An exception is no step towards a proof, so it has no number."""
    rows: list[Row] = []
    numbers = itertools.count(1)
    for step in steps:
        if step.is_exception and rows and not any(other.is_ours for other in steps if other is not step):
            rows += [Row([str(next(numbers)), _LOOK_AGAIN]), Row(["", step.without_exception], is_command=True)]
        label = "Otherwise" if step.is_exception and rows else str(next(numbers))
        rows += [Row([label, step.text]), *(Row(["", command], is_command=True) for command in step.commands)]
    return RecordTable(ALL_STEPS, {"Step": 10, "What to do": 90}, rows, background=True, whole=True)


def _basis(summary: Summary, record: Record) -> RecordTable:
    """Return the sum of the time that page one promises, and all its limits."""
    answer = record.answer
    rows = []
    if answer is not None and answer.within is not None:
        rows.append(Row([durations.length(answer.within), answer.basis]))
    title = "How the promised time is calculated" if rows else "All limits"
    limits = all_limits(summary, record)
    if len(limits) > MOST_LIMITS:
        rows += [Row(["Limit", text]) for text in limits]
    return RecordTable(title, FACTS, rows, background=True, whole=True)


def _scenarios(record: Record) -> RecordTable:
    rows = []
    for row in record.scenarios:
        remark = f"It holds until {row.until}." if row.until else row.why
        rows.append(_of_run([row.name, row.state, remark, _when(row) or row.day], row))
    columns = {"Scenario": 39, RESULT: 13, "Remark": 29, "Date and run": 19}
    return RecordTable(SCENARIO_ROWS, columns, rows, background=True, whole=True)


def _since_the_last(record: Record) -> RecordTable:
    """Return which record this one continues, what has changed, and what was proven since."""
    rows = []
    if earlier := record.continues:
        changes = list(earlier.changes[:_MOST_CHANGES])
        further = earlier.changes[_MOST_CHANGES:]
        if further:
            changes.append(f"and {len(further)} more, which {RECORD} lists")
        rows = [
            ["Continues", _lines(f"the record {earlier.folder}", f"SHA-256: {earlier.sha256}")],
            ["Changed", _lines(*changes) or "no version, setting or state"],
            ["Proven since", _some(earlier.proven, 12) if earlier.proven else "nothing"],
        ]
    return RecordTable(SINCE_THE_LAST, FACTS, _plain([*rows, *table_rows(record)]))


def _without_proof(progress: Completeness) -> RecordTable:
    """Return what a complete acceptance needs and lacks. Those with the same reason share a row."""
    names_by_reason: dict[str, list[str]] = {}
    for requirement in progress.open:
        if requirement.kind is not Kind.OTHER:
            state = "" if requirement.state is State.MISSING else f"{requirement.state.capitalize()}."
            why = words.joined(state, requirement.why) or "No run has proven it yet."
            names_by_reason.setdefault(why, []).append(requirement.name)
    rows = _plain([_some(names, 12), why] for why, names in names_by_reason.items())
    return RecordTable(STILL_NEEDED, {"What": 27, "Why": 73}, rows)


def _consents(record: Record) -> RecordTable:
    """Return a row for each consent under which runs have disturbed the site, newest first."""
    runs_by_consent = grouping.grouped(reversed(record.consents), lambda row: replace(row, run=None, at=None))
    cells = []
    for consent, runs in runs_by_consent.items():
        period = f"{_minute(consent.not_before)} to {_minute(consent.not_after)}" if consent.granted_by else ""
        window = _lines(period, f"only {consent.window}" if consent.window else "")
        cells.append(_of_run([grantor(consent), consent.ticket or "none", window, _when(*runs)], runs[0]))
    columns = {"Allowed by": 27, "Change ticket": 18, "Window (UTC)": 36, "Date and run": 19}
    note = "These are real dates. The tests in a simulated run's report have those of the simulator's own clock."
    return RecordTable(WHO_ALLOWED, columns, cells, background=True, note=note if record.simulated else "")


def _minute(moment: str | None) -> str:
    return (moment or "")[:16].replace("T", " ")


def _about(summary: Summary, record: Record) -> RecordTable:
    """Return the table of the record's own facts: nodes, versions, and time of writing."""
    software = record.software
    versions = ", ".join(f"{part.removeprefix(PACKAGE)} {software[part]}" for part in _SOFTWARE if part in software)
    facts = {
        "Nodes": _some([node for node in record.nodes if node not in record.unseen_nodes], 32),
        **{fact.label: fact.value for fact in summary.scope if fact.label == AS_MASTER},
        "Versions": f"{versions or 'unknown'} (read on {record.software_read[:10]})",
        "Stored verdict": record.verdict,
        "Written": f"{words.moment(record.at)}, by pytest-pveha {record.pveha} ({record.build})",
    }
    return RecordTable("About this record", FACTS, _plain(facts.items()), background=True, whole=True)


def _how_to_check(record: Record) -> RecordTable:
    """Return the key's fingerprint, and the commands with which a third party checks the record."""
    key = "None. Checksums show damage, but not who wrote the record, so nobody can verify it."
    by_hand = []
    with_our_tool = []
    if record.key:
        key = f"{record.key}\nA forger would print another one here, so ask the signer for the FINGERPRINT below."
        with_our_tool = [f"{VERIFY}\nType it in the record's folder. It computes the record again from its runs."]
        by_hand = [CHECK_SIGNATURE]
    by_hand.append(
        f"sha256sum --strict -c {MANIFEST} {SOURCES} && sha256sum {RECORD}\n"
        "This checks the record's files and each run's list of files. The last checksum is at the foot of this page."
    )
    rows = [
        ["Key", key],
        *(["With pytest-pveha", command] for command in with_our_tool),
        *(["With stock tools", command] for command in by_hand),
    ]
    return RecordTable(HOW_TO_CHECK, FACTS, _plain(rows), background=True, whole=True)


def _exceptions(record: Record, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of what speaks against the site or its evidence."""
    yield from _failures(record, grouped)
    yield from _concessions(record)
    yield RecordTable(
        "Missing or unusable runs",
        {"Run": 27, "Why": 54, "Its verdict": 19},
        _plain([row.name, row.why, row.verdict or "unknown"] for row in record.unusable),
    )
    yield RecordTable(
        "Incidents",
        {"When (UTC)": 17, "What happened": 38, "RTO missed by": 20, "Analysis": 25},
        _plain(map(_incident, sorted(record.incidents, key=lambda row: not row.is_unplanned))),
    )


def _failures(record: Record, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of present objections, unaccepted tests and earlier rejections. Column widths are percent."""
    yield RecordTable(
        "What speaks against the cluster now",
        {"Finding": 55, "Remedy": 45},
        _plain([_lines(words.capital(found.headline), found.details), found.remedy] for found in record.objections),
    )
    not_accepted = [row for row in record.results if row.verdict is not Outcome.ACCEPTED]
    yield RecordTable(
        "What went wrong",
        {"Test": 27, RESULT: 12, "Why": 42, "Date and run": 19},
        [
            _of_tests(record, [_tests(record, rows), _result(rows[0]), _lines(rows[0].reason, rows[0].remark)], rows)
            for rows in _groups(not_accepted, grouped, lambda row: (row.verdict, row.code, row.remark))
        ],
    )
    yield RecordTable(
        "Earlier rejections",
        {"Test": 27, "Why": 33, "Since then": 21, "Date and run": 19},
        [
            _of_tests(record, [_tests(record, rows), rows[0].reason, rows[0].since], rows)
            for rows in _groups(record.earlier_rejections, grouped, lambda row: (row.code, row.since))
        ],
    )


def _concessions(record: Record) -> Iterator[RecordTable]:
    """Yield the tables of what the inventory has eased: objectives, the levels of findings, and waived tests."""
    yield RecordTable(
        "Relaxed objectives",
        {"Objective": 51, "Old value": 15, "New value": 15, "Since": 19},
        [
            _of_run([row.objective, limit(row.old, row.unit), limit(row.new, row.unit), _since(row)], row)
            for row in record.relaxed
        ],
    )
    yield RecordTable(
        "Failures lowered to warnings",
        {"Finding": 27, "Reason": 54, "Since": 19},
        [_of_run([_unless_ended(row.code, row.in_force), row.reason, _since(row)], row) for row in record.lowered],
    )
    yield RecordTable(
        "Waivers",
        {"Test": 27, "Reason": 36, "Owner": 18, "Until": 19},
        [
            Row([_test(record, row.test), row.reason, row.owner, _unless_ended(row.expires, row.in_force)])
            for row in record.waivers
        ],
    )


def _tested(record: Record, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of what was tested."""
    columns = {"Test": 19, RESULT: 25, "Objective": 13, "Worst figure": 24, "Date and run": 19}
    classics = [_classic(record, row) for row in record.classic]
    yield RecordTable("The six classic tests", columns, classics, background=True, whole=True)
    yield _node_times(record)
    yield RecordTable(standby.TITLE, standby.COLUMNS, _plain(standby.rows(record)))
    passed = [row for row in record.results if row.verdict is Outcome.ACCEPTED]
    steps = [row for row in passed if not is_test(row.id) and word(row) == result_texts.PROVEN]
    cells = [*_passed(record, [row for row in passed if row not in steps], grouped), *_steps(steps)]
    yield RecordTable("Tests", {"Test": 59, RESULT: 22, "Date and run": 19}, cells, background=True)


def _background(record: Record, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of stalled writes, warnings, later changes of the cluster, and the runs, newest first."""
    longest_first = sorted(stalls.notable(Stall.each(record.stalls)), key=lambda stall: -stall.low)
    columns = {"Test": 42, "Lasted": 17, "Guests": 22, "Date and run": 19}
    yield RecordTable("Stalled writes on Ceph", columns, [_stall(row) for row in longest_first], background=True)
    cells = list(_warnings(record.warnings, grouped))
    columns = {"No.": 5, "Warning": 42, "Remedy": 34, "Date and run": 19}
    yield RecordTable(WARNINGS, columns, cells, background=True, whole=True)
    cells = [_of_run([row.change, _when(row)], row) for row in record.reconfigured]
    yield RecordTable("Changes since a test", {"Change": 81, "After": 19}, cells, background=True)
    columns = {"Folder": 27, "Verdict": 36, "Signed": 12, "pytest-pveha": 25}
    yield RecordTable("Runs", columns, [_run(record, run) for run in reversed(record.runs)], background=True)


def _warnings(warnings: Sequence[WarningRow], grouped: bool) -> Iterator[Row]:
    """Yield a row for each remedy of each code. The codes are numbered."""
    for number, (code, same_code) in enumerate(grouping.grouped(warnings, lambda row: row.code).items(), start=1):
        label = str(number)
        for remedy, alike in grouping.grouped(same_code, lambda row: row.remedy).items():
            size = _SUBJECTS_IN_A_ROW if grouped else len(alike)
            for part in itertools.batched(alike, size, strict=False):
                cells = [label, _warned(part, grouped), words.as_sentence(remedy), _since(part[0])]
                yield Row(cells, Links(cells={1: InRun(part[0].run, places.of_warning(code))}))
                label = ""


def _warned(alike: Sequence[WarningRow], grouped: bool) -> str:
    """Return the first headline with its code, and below it the others. If ``grouped``, many are only named."""
    first, *others = alike
    about = first.code if first.subject in first.headline else f"{first.code}, {first.subject}"
    lines = [f"{words.as_sentence(first.headline)} ({about})"]
    named = [row.subject for row in others if row.subject and grouped and len(alike) > _OWN_LINES]
    for row in others:
        if not (named and row.subject):
            lines.append(words.as_sentence(row.headline) + ("" if row.subject in row.headline else f" ({row.subject})"))
    return _lines(*lines, f"There is a similar one for {', '.join(dict.fromkeys(named))}." if named else "")


def _passed(record: Record, passed: list[ResultRow], grouped: bool) -> Iterator[Row]:
    """Yield the rows of passed tests. Those with a fault come first."""
    for rows in sorted(_groups(passed, grouped, _remark), key=lambda rows: not rows[0].targets):
        title = _tests(record, rows, _without_promise(rows[0]))
        yield _of_tests(record, [title, _lines(_result(rows[0]), _remark(rows[0]))], rows)


def _without_promise(row: ResultRow) -> str:
    """Return what replaces the title of a passed test, if that may say more than was shown; otherwise nothing."""
    if not row.reservations or not is_test(row.id):
        return ""
    name = words.scenario(row.id) if words.is_readiness_check(row.id) else display_names.name(row.id)
    return f"The test “{name}” found no failure."


def _steps(passed: Sequence[ResultRow]) -> Iterator[Row]:
    """Yield one row for all passed steps. A step for several nodes is named once."""
    nodes_by_step: dict[str, list[str]] = {}
    for row in passed:
        nodes_by_step.setdefault(without_target(row.id), []).append(target_of(row.id))
    names = [display_names.name(f"{step}[{listed(nodes)}]") for step, nodes in nodes_by_step.items()]
    if names:
        newest_first = sorted(passed, key=lambda row: row.at or "", reverse=True)
        text = f"The steps around the tests passed: {'; '.join(names)}."
        yield _of_run([text, result_texts.PASSED, _when(*newest_first)], newest_first[0])


def _untested(record: Record, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of selected tests that didn't run, and of the failures that no run has proven."""
    stopped = [test for test in record.never_tested if test.id in record.unfinished_tests]
    by_reason: dict[str, list[str]] = {}
    for test in stopped:
        by_reason.setdefault(test.reason.partition("; ")[0], []).append(display_names.with_target(test.id))
    cells = _plain([_some(names, 8 if grouped else len(names)), reason] for reason, names in by_reason.items())
    yield RecordTable("Selected tests that didn't run", {"Tests": 50, "Why": 50}, cells, background=True)
    have_all_passed = all(row.verdict is Outcome.ACCEPTED for row in record.results)
    title = NOT_TESTED if have_all_passed else f"{NOT_TESTED}, or didn't pass"
    cells = _plain(untested.rows(record))
    yield RecordTable(title, {"Failure": 81, "For": 19}, cells, background=True, whole=True)


def _classic(record: Record, row: ClassicRow) -> Row:
    """Return the cells of a classic test: name, result, objective, worst figure, and date.

    For a guest that waited for its node's reboot, the figure is its whole downtime (``felt``).
    """
    claim = row.claim
    if claim and claim.verdict == Outcome.ACCEPTED and row.verdict.is_failure:
        claim = None  # a figure that was met must not adorn a failure
    objective = ""
    measured = ""
    if claim:
        objective = claim.objective_text
        about = result_texts.measure_name(claim.measure) + (
            "" if claim.subject == "cluster" else f" of {claim.subject}"
        )
        measured = _lines(f"{claim.figure} ({claim.error})" if claim.error else claim.figure, about)
    if claim and claim.measure == "time_after_return" and row.felt:
        measured = _lines(f"down for {row.felt.figure}", f"back {claim.figure} after its node")
    if row.test_guests or (claim and claim.test_guest):
        measured = _lines(measured, "with test guests")
    measured = _lines(measured, slower_restore(row), _oldest_backup(row))
    result = result_texts.for_a_test(result_texts.word_of_classic(row, record.completeness))
    cells = [row.name, _lines(result, words.first_sentences(row.note or row.checked, 160)), objective, measured]
    return Row([*cells, _when(row)], Links(cells={0: InRun(row.run, places.of_test(row.test))}))


def _oldest_backup(row: ClassicRow) -> str:
    oldest = row.oldest_backup
    if oldest is None:
        return ""
    days = int((oldest.low or 0.0) // _DAY)
    return f"The oldest backup, of {oldest.subject}, was {f'{days} days' if days > 1 else oldest.figure} old."


def _node_times(record: Record) -> RecordTable:
    """Return for each node how long its guests were down at worst, by kind of fault."""
    states = {node.id: node.state for node in record.completeness.of(Kind.NODE)}
    rows = []
    for tested in record.tested_nodes:
        proofs = [proof for proof in record.proofs if proof.kind is Kind.TEST and tested.node in proof.targets]
        times = [_time_in_test(test, proofs, tested.older_times) for test in _OF_NODES]
        stood_for = f"software by {' and '.join(tested.software_by)}" if tested.software_by else ""
        place = places.of_node(tested.node)
        evidence = {0: InRun(tested.run, place)}
        cells = [tested.node, _lines(states[tested.node], stood_for), *times, _when(tested)]
        for column, test in enumerate(_OF_NODES, start=2):
            if failure := _failure_on(record, tested.node, test):
                cells[column] = result_texts.FAILED
                evidence[column] = InRun(failure.run, places.of_test(failure.id))
            elif proof := next((proof for proof in (*proofs, *tested.older_times) if proof.requirement == test), None):
                evidence[column] = InRun(proof.run, places.of_test(proof.test or ""))
        rows.append(Row(cells, Links(place, evidence)))
    columns = {"Node": 13, RESULT: 14, **dict.fromkeys(_OF_NODES.values(), 18), "Date and run": 19}
    return RecordTable(NODE_TIMES, columns, rows, background=True)


def _failure_on(record: Record, node: str, test: str) -> ResultRow | None:
    """Return the result with which that classic test has failed on the node."""
    for row in record.results:
        classic = classic_of(record.scenario_of(row.id))
        if classic and classic.id == test and node in row.targets and word(row) == result_texts.FAILED:
            return row
    return None


def _time_in_test(test: str, worst_first: Sequence[ProofRow], older_times: Sequence[ProofRow]) -> str:
    """Return the cell with the worst time that counts in that classic test, or else an older one with its date."""
    for proof in worst_first:
        if proof.requirement == test:
            return _time(proof)
    for proof in older_times:
        if proof.requirement == test:
            return _lines(_time(proof), f"older, of {proof.day}")
    return "not tested"


def _time(proof: ProofRow) -> str:
    """Return the proof's downtime, and remarks on how that was measured."""
    if proof.claim is None or proof.claim.measure == "both_quorate":  # that is no guest's downtime
        return "not timed"
    remarks = ["as CRM master" if proof.as_master else "", "only isolated" if "isolation" in proof.faults else ""]
    if proof.claim.test_guest:
        remarks.append("test guest")
    # ``felt`` is the whole downtime, not only the part after the node's return
    whole_reboot = proof.claim.felt if proof.claim.measure == "time_after_return" else None
    return _lines((whole_reboot or proof.claim).figure, *remarks)


def _guests(record: Record, names: Mapping[str, str]) -> Iterator[RecordTable]:
    """Yield a row for each HA guest, and the names of the others. A standby has a table of its own."""
    if record.standby:
        return
    under_ha = {forecast.sid: forecast for forecast in record.forecasts if forecast.outlook.ha}
    needs = record.completeness.requirements
    rows = []
    for guest in come_back.rows(list(under_ha.values()), needs, record.rtos, known=names, rpos=record.rpos):
        boot = under_ha[guest.guest].boot if guest.guest in under_ha else None
        links = Links(places.of_guest(guest.guest), named=_evidence_for(record, guest.guest, boot))
        named = guest.named(names)
        if guest.time and (newer := _why_another_time(record, guest.guest)):
            named = named._replace(seen=_lines(named.seen, newer))
        rows.append(Row([guest.guest, *named.cells[1:]], links, guest=named))
    failovers = next((forecast.failovers for forecast in under_ha.values()), {})
    note = words.joined(come_back.how(failovers), guest_time.KEY)
    yield RecordTable(QUESTION, come_back.COLUMNS, rows, background=True, whole=True, note=note)
    others = [forecast.sid for forecast in record.forecasts if not forecast.outlook.ha]
    parts = itertools.batched(others, _IN_A_ROW, strict=False)
    cells = _plain([", ".join(part), "They stay down with their node."] for part in parts)
    yield RecordTable(WITHOUT_HA, {"Guests": 73, "After a failure": 27}, cells, background=True, whole=True)


def _why_another_time(record: Record, sid: str) -> str:
    """Return a remark if the guest's time isn't the one in the newest run's report."""
    if record.come_back is None:
        return ""
    for row in record.come_back.guests:
        if row.forecast.sid == sid and row.in_newest_run not in (None, row.forecast.latest):
            return (
                f"Run {record.come_back.run} gave {durations.length(row.in_newest_run or 0)}. This time is newer: "
                "it also counts what has changed since that run began, such as the length of start tasks."
            )
    return ""


def _evidence_for(record: Record, sid: str, boot: Timed | None) -> dict[str, InRun]:
    """Return the places in the runs' reports that a guest's row rests on, by the words of their links."""
    run = record.come_back.run if record.come_back else None
    if boot and any(source.run == boot.run for source in record.runs):
        run = boot.run
    evidence = {f"This guest in the report of run {run}": InRun(run, places.of_guest(sid))}
    for row in record.results:
        if sid in row.targets:
            evidence[f"Its test “{display_names.name(row.id)}” of {row.day}"] = InRun(row.run, places.of_test(row.id))
    for classic in record.classic:
        if classic.id == POWER_CUT.id and classic.test:
            evidence["The slowest measured power cut"] = InRun(classic.run, places.of_test(classic.test))
    return evidence


def _incident(row: Incident) -> list[str]:
    what = _lines(row.headline.rstrip("."), f"during the tests of run {row.during_run}" if row.during_run else "")
    if row.is_unplanned:
        what = _lines(what, *row.consequences)
    return [_minute(row.at), what, ", ".join(row.rto_missed), row.folder]


def _run(record: Record, run: RunRow) -> Row:
    signed = "no"
    if run.key:
        signed = "yes" if record.key in (None, run.key) else "another key"
    build = (run.build or "build unknown").partition(",")[0]
    qualifiers = run.verdict.removeprefix(words.word(run.verdict))
    cells = [run.folder, badges.of_run(run.verdict).text + qualifiers, signed, f"{run.pveha}, {build}"]
    return Row(cells, Links(cells={0: InRun(run.run)}))


def _stall(row: Stall) -> Row:
    cells = stalls.in_words(row)
    run = OfRun(run=row.run, at=row.at)
    return _of_run([cells.test, cells.lasted, cells.guests, _when(run)], run)


def _plain(rows: Iterable[Iterable[str]]) -> list[Row]:
    return [Row(cells) for cells in rows]


def _of_run(cells: Sequence[str], row: OfRun) -> Row:
    """Return a row whose last cell leads to its run's report."""
    return Row(cells, Links(cells={len(cells) - 1: InRun(row.run)}))


def _of_tests(record: Record, cells: Sequence[str], rows: Sequence[ResultRow]) -> Row:
    """Return a dated row that leads to the newest of the tests. Links back lead to a test's newest result."""
    first = rows[0]
    place = places.of_test(first.id)
    is_newest = record.newest_results.get(first.id) is first
    return Row([*cells, _when(*rows)], Links(place if is_newest else "", {0: InRun(first.run, place)}))


def _groups(rows: Sequence[ResultRow], grouped: bool, alike: Callable[[ResultRow], object]) -> list[list[ResultRow]]:
    """Return the rows in groups, each newest first. If ``grouped``, a test's rows with equal ``alike`` share one."""
    groups: dict[object, list[ResultRow]] = {}
    for number, row in enumerate(rows):
        test = without_target(row.id) if "::" in row.id else display_names.name(row.id)
        groups.setdefault((test, alike(row)) if grouped else number, []).append(row)
    return [sorted(group, key=lambda row: row.at or "", reverse=True) for group in groups.values()]


def _tests(record: Record, rows: Sequence[ResultRow], title: str = "") -> str:
    return _test(record, rows[0].id, [" + ".join(row.targets) or _role(row.id) for row in rows], title)


def _test(record: Record, test: str, targets: Sequence[str] = (), title: str = "") -> str:
    """Return the title, which by default is what the test promises, and its targets."""
    title = (
        title or record.titles.get(test) or record.titles.get(without_target(same_id(test))) or display_names.name(test)
    )
    named = _some(filter(None, targets or [_role(test)]))
    return _lines(title, f"For {named}." if named else "")


def _role(test: str) -> str:
    return display_names.target(test) if is_test(test) else ""


def _result(row: ResultRow) -> str:
    return result_texts.for_a_test(word(row))


def _remark(row: ResultRow) -> str:
    return _lines(row.stale or row.caveat, *row.reservations, "with test guests" if row.test_guests else "")


def _unless_ended(text: str, in_force: bool) -> str:
    return _lines(text, "" if in_force else "no longer in force")


def _when(*rows: OfRun) -> str:
    """Return the cell with the day and run of the first row, which is the newest, and the number of older runs."""
    older = len({row.run for row in rows}) - 1
    first = f"{rows[0].day} {rows[0].run}" if rows[0].run else ""
    return _lines(first, f"{older} more since {rows[-1].day}" if older else "")


def _since(row: OfRun) -> str:
    return _when(row) or "after the last run"


def _some(names: Iterable[str], most: int = _MOST_NAMED) -> str:
    return abridged(dict.fromkeys(names), most)


def _lines(*lines: str) -> str:
    return "\n".join(line.strip() for line in lines if line)
