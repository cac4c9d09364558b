"""Page one of the record: the same three answers as a run's, for all runs of the site."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.results import FAILED
from pytest_pveha.results.report import come_back, results, scope, summary, words
from pytest_pveha.results.report.causes import GuestNames, VerdictReason, causes
from pytest_pveha.results.report.compared import day
from pytest_pveha.terms import durations
from pytest_pveha.terms.completeness import EXCEPTED, NODE, PROVEN, UNPROVABLE, Completeness, NextStep
from pytest_pveha.terms.verdicts import QUALIFIERS, is_test

Row = Mapping[str, Any]


def page_one(record: Row) -> summary.Summary:
    """Return the summary of acceptance.json, whose texts must be printable."""
    names = GuestNames(come_back.names(record["come_back"]) | record["guests"], record["test_guest_ids"])
    progress, rows = Completeness.from_json(record["completeness"]), record["classic"]
    is_accepted = words.word(record["verdict"]) == "accepted"
    found = [] if is_accepted else causes(record["results"], names)
    tests = [word(row) for row in record["results"] if is_test(row["id"])]
    tests += [results.OPEN for test in record["unfinished_tests"] if is_test(test)]
    needed = [row for row in rows if row["verdict"] != "not applicable"]
    return summary.Summary(
        subject=f"Acceptance of {'a standby' if 'standby' in record else 'high availability'}: {record['site']}",
        simulated=record["simulated"],
        verdict=_verdict(record),
        sentence=_sentence(record, progress, found),
        scope=tuple(scope.facts(tests, len(needed), progress.requirements, record, names.guests)),
        results=tuple(map(results.of_classic, needed)),
        left_out=summary.left_out([row for row in rows if row not in needed]),
        timeline=summary.timeline(rows),
        causes=tuple(found),
        steps=(_sign(progress),) if progress.is_complete else progress.steps,
        notes=tuple(words.named(note, names.guests, with_ids=False) for note in _notes(record, progress, names)),
        facts={
            "Cluster": record["cluster"],
            "Tested": " to ".join(dict.fromkeys(day(record["runs"][place]["at"]) for place in (0, -1))),
            "Change ticket": words.listed(record["tickets"]) if record["tickets"] else "none",
            "Seal": f"signed by {record['signer']}" if record["key"] else "NOT SIGNED: only checksums",
        },
        is_interim=is_accepted and not progress.is_complete,
    )


def word(row: Row) -> str:
    """Return the word for a row of ``results``."""
    return results.word_of(row["verdict"], row["stale"] or row["caveat"])


def limit(row: Row, key: str) -> str:
    """Return the ``old`` or ``new`` value of a relaxed objective."""
    value, unit = row[key], row["unit"]
    if value is None or isinstance(value, bool):
        return "no limit" if value is None else str(value).lower()
    if unit == "s":
        return f"{value * 1000:g} ms" if 0 < value < 1 else durations.limit(value)
    return f"{value:g} {unit}".removesuffix(" count")


def _verdict(record: Row) -> str:
    """Return the verdict with a run's suffixes. acceptance.json has "test guests" as a key of its own."""
    verdict: str = record["verdict"]
    if words.word(verdict) != "accepted" or not record["test_guests"]:
        return verdict
    return f"accepted ({', '.join(one for one in QUALIFIERS if one in verdict or one == 'test guests')})"


def _sentence(record: Row, progress: Completeness, found: Sequence[VerdictReason]) -> str:
    if "standby" in record and not found:
        return words.joined(standby.headline(record, progress), _how_complete(progress))
    if words.word(record["verdict"]) == "accepted":
        nodes = [one.name for one in progress.of(NODE) if one.state == PROVEN]
        passed = summary.classics_passed(record["classic"], nodes, test_guests=record["test_guests"])
        return words.joined(passed, _how_complete(progress))
    if found:
        return summary.what_failed(found[0], record["results"])
    needed = [row["verdict"] for row in record["classic"] if row["verdict"] not in ("not applicable", "waived")]
    if not (missing := len(needed) - needed.count("accepted")):
        return "None of the classic tests has run."
    return f"Nothing failed, but {missing} of {words.count(len(needed), 'classic test')} must still be proven."


def _sign(progress: Completeness) -> NextStep:
    latest = f", and by {progress.until} at the latest" if progress.until else ""
    return NextStep(f"Sign this record. Repeat the tests when a node is updated, added or removed{latest}.", ())


def _how_complete(progress: Completeness) -> str:
    if not progress.is_complete:
        return "The acceptance is not complete yet."
    if excepted := [one.name for one in progress.open]:
        return f"The acceptance is complete, and the signer accepts {words.listed(excepted)} without proof."
    return "The acceptance is complete."


def _notes(record: Row, progress: Completeness, names: GuestNames) -> Iterator[str]:
    """Yield what a signer must know. The tables behind page one have each item."""
    yield from record["unchecked"]
    if "standby" in record:
        yield record["standby"]["unproven"]
    unprovable: dict[str, list[str]] = {}
    for one in (one for one in progress.requirements if one.state in (UNPROVABLE, EXCEPTED)):
        unprovable.setdefault(one.why, []).append(one.name)
    yield from [f"{words.listed(which)}: {why}" for why, which in unprovable.items()][: summary.MOST_CAUSES]
    if stale := [row["node"] for row in record["tested_nodes"] if row["stale"]]:
        yield f"The last test of {words.listed(stale)} no longer counts."
    if record["unseen_nodes"]:
        yield f"No run has seen {words.listed(record['unseen_nodes'])}."
    eased = [f"{row['objective']} from {limit(row, 'old')} to {limit(row, 'new')}" for row in record["relaxed"]]
    outages = [row for row in record["incidents"] if not (row["planned"] or row["during_run"])]
    named = {
        "Earlier rejections": [results.name(row["id"]) for row in record["earlier_rejections"]],
        "Relaxed objectives": eased,
        "Waived tests": [results.name(row["test"]) for row in record["waivers"]],
        "Unplanned outages": [day(row["at"]) + " (RTO missed)" * bool(row["rto_missed"]) for row in outages],
        "Changes since a test": [row["change"] for row in record["reconfigured"]],
        "Own tests that were removed without a clear result": [
            results.name(row["id"]) for row in record["removed_tests"]
        ],
    }
    yield from (f"{title}: {words.listed(list(dict.fromkeys(items)), 2)}." for title, items in named.items() if items)
    runs = record["runs"]
    counted = {
        "Failures that the inventory lowers to warnings": record["lowered"],
        "Runs that are missing or unusable": record["unusable"],
        "Rejected runs among them": [row for row in record["unusable"] if row["verdict"] in FAILED],
        "Rejected updates": [row for row in runs if row["watched"] and row["verdict"] in FAILED],
        "Runs that this key didn't sign": [row for row in runs if record["key"] not in (None, row["key"])],
        "Runs that count as far as they were sealed, without a later heal's lines": [
            row for row in runs if row.get("lines_after_seal")
        ],
    }
    yield from (f"{title}: {len(items)}." for title, items in counted.items() if items)
    has_exceptions = any(record[key] for key in ("earlier_rejections", "relaxed", "lowered", "waivers", "unusable"))
    if not has_exceptions and record["verdict"] not in FAILED:
        where = "In the runs at hand, no" if record["unchecked"] else "No"
        yield f"{where} test was rejected earlier or waived, no requirement was eased, and no evidence is missing."
    headlines = list(dict.fromkeys(names.sentence(row["headline"]) for row in record["warnings"]))
    yield from summary.warning_notes(headlines, len(headlines))
