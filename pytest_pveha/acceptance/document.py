"""Puts acceptance.json into words, once for the terminal, the page and the PDF."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.come_back import rows as answers
from pytest_pveha.acceptance.page_one import limit, page_one, word
from pytest_pveha.acceptance.results import function, same_id
from pytest_pveha.results.history.software import PACKAGE, PROXMOX
from pytest_pveha.results.report import badges, come_back, results, stalls, words
from pytest_pveha.results.report.summary import Summary
from pytest_pveha.terms import figures
from pytest_pveha.terms.come_back import QUESTION
from pytest_pveha.terms.completeness import EXCEPTED, OTHER, UNPROVABLE, Completeness
from pytest_pveha.terms.verdicts import is_test

Row = Mapping[str, Any]

RESULT: Final = "Result"
"""The heading of columns with the word for a result."""
SIMULATED: Final = "SIMULATED: this record is about a simulated site, and proves nothing about a real cluster."
BEFORE_YOU_SIGN: Final = "Before you sign"
STILL_NEEDED: Final = "What has no proof"

_SOFTWARE: Final = (PROXMOX, "kernel", *(PACKAGE + name for name in ("pve-ha-manager", "corosync", "ceph-osd")))
_READINESS: Final = "The readiness tests. The checks that each run makes before its first fault are among the steps."
_MOST_NAMED: Final = 4


@dataclass(frozen=True, slots=True)
class RecordTable:
    """A list of the record. Further lines of a cell explain its first one."""

    title: str
    columns: Mapping[str, int]
    """Heading → percent of the width."""
    rows: Sequence[Sequence[str]]
    background: bool = False
    """Whether it is shortened before the others."""


@dataclass(frozen=True, slots=True)
class AcceptanceDocument:
    """Page one, and the tables behind it."""

    summary: Summary
    attestation: str
    """The sentence above the signatures."""
    signers: Mapping[str, str]
    """Role → name, which may be empty."""
    tables: Sequence[RecordTable]


def document(record: Row, *, grouped: bool) -> AcceptanceDocument:
    """Return the record in words. With ``grouped``, the targets of a test share a row where they fared alike."""
    record = words.clean(record)

    def named(table: RecordTable) -> RecordTable:
        return replace(table, rows=[[words.named(cell, record["guests"]) for cell in row] for row in table.rows])

    progress = Completeness.from_json(record["completeness"])
    tables = (
        *_exceptions(record, grouped),
        _without_proof(progress),
        *_rest(record, grouped),
        *_untested(record, grouped),
    )
    return AcceptanceDocument(
        summary=page_one(record),
        attestation=progress.attestation,
        signers={"Tested by": record["operator"] or "", "For the site's owner": record["approver"] or ""},
        tables=[named(table) for table in (*tables, _about(record)) if table.rows],
    )


def _without_proof(progress: Completeness) -> RecordTable:
    """Return what a complete acceptance needs and lacks. Those with the same reason share a row."""
    alike: dict[str, list[str]] = {}
    for one in (one for one in progress.open if one.kind != OTHER):
        state = f"{one.state.capitalize()}." if one.state in (UNPROVABLE, EXCEPTED) else ""
        alike.setdefault(words.joined(state, one.why) or "No run has proven it yet.", []).append(one.name)
    return RecordTable(STILL_NEEDED, {"What": 27, "Why": 73}, [[_some(names, 12), why] for why, names in alike.items()])


def _about(record: Row) -> RecordTable:
    software, every = record["software"], record["revalidate_every"]
    versions = ", ".join(f"{part.removeprefix(PACKAGE)} {software[part]}" for part in _SOFTWARE if part in software)
    facts = {
        "Nodes": _some([node for node in record["nodes"] if node not in record["unseen_nodes"]], 32),
        "Versions": f"{versions or 'unknown'} (read on {record['software_read'][:10]})",
        "Results last": f"{every / 86400:g} days, or until an update" if every else "until an update",
        "Stored verdict": record["verdict"],
        "Written": f"{words.moment(record['at'])}, by pytest-pveha {record['pveha']} ({record['build']})",
        "Key": record["key"] or "none",
    }
    return RecordTable("About this record", {"Fact": 19, "Value": 81}, [list(row) for row in facts.items()], True)


def _classic(row: Row) -> list[str]:
    claim, objective, measured = row["claim"], "", ""
    if claim:
        objective = figures.objective(claim)
        about = words.measure(claim["measure"]) + ("" if claim["subject"] == "cluster" else f" of {claim['subject']}")
        measured = _lines(f"{figures.figure(claim)} {f'({error})' if (error := figures.error(claim)) else ''}", about)
    if claim and claim["measure"] == "time_after_return" and row["felt"]:
        measured = _lines(measured, f"down for {figures.figure(row['felt'])} in all")
    measured = _lines(measured, "with test guests" * row["test_guests"])
    result = _lines(results.word_of_classic(row), words.short(row["note"]))
    return [row["name"], result, objective, measured, _when([row])]


def _exceptions(record: Row, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of what speaks against the site or its evidence."""
    open_ = [row for row in record["results"] if row["verdict"] != "accepted"]
    yield RecordTable(
        "What went wrong",
        {"Test": 27, RESULT: 12, "Why": 42, "Date and run": 19},
        [
            [_tests(record, rows), word(rows[0]), _lines(rows[0]["reason"], rows[0]["remark"]), _when(rows)]
            for rows in _groups(open_, grouped, lambda row: (row["verdict"], row["code"], row["remark"]))
        ],
    )
    yield RecordTable(
        "Earlier rejections",
        {"Test": 27, "Why": 33, "Since then": 21, "Date and run": 19},
        [
            [_tests(record, rows), rows[0]["reason"], rows[0]["since"], _when(rows)]
            for rows in _groups(record["earlier_rejections"], grouped, lambda row: (row["code"], row["since"]))
        ],
    )
    yield RecordTable(
        "Relaxed objectives",
        {"Objective": 51, "Old value": 15, "New value": 15, "Since": 19},
        [[row["objective"], limit(row, "old"), limit(row, "new"), _since(row)] for row in record["relaxed"]],
    )
    yield RecordTable(
        "Failures lowered to warnings",
        {"Finding": 27, "Reason": 54, "Since": 19},
        [[_lines(row["code"], _ended(row)), row["reason"], _since(row)] for row in record["lowered"]],
    )
    yield RecordTable(
        "Waivers",
        {"Test": 27, "Reason": 36, "Owner": 18, "Until": 19},
        [
            [_tests(record, [{"id": row["test"]}]), row["reason"], row["owner"], _lines(row["expires"], _ended(row))]
            for row in record["waivers"]
        ],
    )
    yield RecordTable(
        "Missing or unusable runs",
        {"Run": 27, "Why": 54, "Its verdict": 19},
        [[row["name"], row["why"], row["verdict"] or "unknown"] for row in record["unusable"]],
    )
    outages = sorted(record["incidents"], key=lambda row: bool(row["planned"] or row["during_run"]))
    yield RecordTable(
        "Incidents",
        {"When (UTC)": 17, "What happened": 38, "RTO missed by": 20, "Analysis": 25},
        [
            [
                row["at"][:16].replace("T", " "),
                _lines(
                    row["headline"].rstrip("."),
                    f"during the tests of run {row['during_run']}" * bool(row["during_run"]),
                ),
                ", ".join(row["rto_missed"]),
                row["folder"],
            ]
            for row in outages
        ],
    )


def _rest(record: Row, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of what was tested."""
    columns = {"Test": 19, RESULT: 25, "Objective": 13, "Measured": 24, "Date and run": 19}
    yield RecordTable("The six classic tests", columns, [_classic(row) for row in record["classic"]], True)
    guests = come_back.words_of(Completeness.from_json(record["completeness"]).requirements)
    yield RecordTable(QUESTION, come_back.COLUMNS, answers(record.get("come_back"), guests), True)
    yield RecordTable(standby.TITLE, standby.COLUMNS, list(standby.rows(record)))
    passed = [row for row in record["results"] if row["verdict"] == "accepted"]
    for title, kind in (("Tests", "Test"), ("Steps around the tests", "Step")):
        rows = [row for row in passed if is_test(row["id"]) == (kind == "Test")]
        groups = sorted(_groups(rows, grouped or kind == "Step", _remark), key=lambda rows: not rows[0]["targets"])
        cells = [[_tests(record, rows), _lines(word(rows[0]), _remark(rows[0])), _when(rows)] for rows in groups]
        yield RecordTable(title, {kind: 59, RESULT: 22, "Date and run": 19}, cells, True)
    longest_first = sorted(stalls.notable(record.get("stalls", ())), key=lambda row: -row["low"])
    columns = {"Test": 42, "Lasted": 17, "Guests": 22, "Date and run": 19}
    yield RecordTable("Stalled writes on Ceph", columns, [_stall(row) for row in longest_first], True)
    yield RecordTable(
        "Warnings", {"Warning": 81, "Date and run": 19}, [_warning(row) for row in record["warnings"]], True
    )
    changes = [[row["change"], _when([row])] for row in record["reconfigured"]]
    yield RecordTable("Changes since a test", {"Change": 81, "After": 19}, changes, True)
    yield RecordTable(
        "Runs",
        {"Folder": 27, "Verdict": 25, "Signed": 12, "pytest-pveha": 36},
        [
            [
                row["folder"],
                badges.of_run(row["verdict"]).text,
                "no" if not row["key"] else "yes" if record["key"] in (None, row["key"]) else "another key",
                f"{row['pveha']}, {(row['build'] or 'build unknown').partition(',')[0]}",
            ]
            for row in reversed(record["runs"])
        ],
        True,
    )


def _untested(record: Row, grouped: bool) -> Iterator[RecordTable]:
    """Yield the tables of what wasn't tested."""
    tested = {function(row["id"]) for row in record["results"]}
    checks = [row for row in record["never_tested"] if words.is_readiness_check(row["id"])]
    never = [[_READINESS, checks[0]["reason"].partition("; ")[0]]] if checks else []
    for rows in _groups([row for row in record["never_tested"] if row not in checks], True, lambda row: row["reason"]):
        if grouped and function(rows[0]["id"]) not in tested:
            name = _title(record, rows[0]["id"])
        else:
            name = _tests(record, rows, 2 if grouped else len(rows))
        never.append([name, rows[0]["reason"].partition("; ")[0]])
    yield RecordTable("Further tests that didn't run", {"Test": 72, "Why": 28}, never, True)
    faults: dict[tuple[str, ...], list[str]] = {}
    for row in record["never_proven"]:
        faults.setdefault(tuple(row["targets"]), []).append(row["fault"])
    unproven = [[", ".join(names), _some(targets, 8 if grouped else len(targets))] for targets, names in faults.items()]
    yield RecordTable("Never proven for these targets", {"Faults": 60, "Nodes and guests": 40}, unproven, True)


def _warning(row: Row) -> list[str]:
    return [_lines(words.sentence(words.capital(row["headline"])), row["code"]), _when([row])]


def _stall(row: Row) -> list[str]:
    cells = stalls.in_words(row)
    return [cells["test"], cells["lasted"], cells["guests"], _when([row])]


def _groups(rows: Sequence[Row], grouped: bool, alike: Callable[[Row], object]) -> list[list[Row]]:
    """Return the rows in groups of one test, each with its newest row first."""
    groups: dict[object, list[Row]] = {}
    for number, row in enumerate(rows):
        test = function(row["id"]) if "::" in row["id"] else results.name(row["id"])
        groups.setdefault((test, alike(row)) if grouped else number, []).append(row)
    return [sorted(group, key=lambda row: row.get("at", ""), reverse=True) for group in groups.values()]


def _tests(record: Row, rows: Sequence[Row], most: int = _MOST_NAMED) -> str:
    """Return what a test promises, and its targets."""
    targets = _some(filter(None, (" + ".join(row.get("targets", ())) or _role(row["id"]) for row in rows)), most)
    return _lines(_title(record, rows[0]["id"]), f"For {targets}." if targets else "")


def _title(record: Row, test: str) -> str:
    return record["titles"].get(test) or record["titles"].get(function(same_id(test))) or results.name(test)


def _role(test: str) -> str:
    return results.target(test) if is_test(test) else ""


def _remark(row: Row) -> str:
    return _lines(row["stale"] or row["caveat"], "with test guests" * row["test_guests"])


def _ended(row: Row) -> str:
    return "" if row["in_force"] else "no longer in force"


def _day(row: Row) -> str:
    return str(row["at"][:10])


def _when(rows: Sequence[Row]) -> str:
    older = len({row["run"] for row in rows}) - 1
    first = f"{_day(rows[0])} {rows[0]['run']}" if rows[0]["run"] else ""
    return _lines(first, f"{older} more since {_day(rows[-1])}" if older else "")


def _since(row: Row) -> str:
    return _when([row]) or "after the last run"


def _some(names: Iterable[str], most: int = _MOST_NAMED) -> str:
    every = list(dict.fromkeys(names))
    return ", ".join(every[:most]) + (f" and {len(every) - most} more" if len(every) > most else "")


def _lines(*lines: str) -> str:
    return "\n".join(line.strip() for line in lines if line)
