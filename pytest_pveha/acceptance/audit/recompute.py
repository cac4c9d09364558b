"""Computes a record again from its inputs and its runs' journals, and compares it with the sealed one."""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from pytest_pveha.acceptance.audit import inputs_check
from pytest_pveha.acceptance.audit.differing_rows import differences
from pytest_pveha.acceptance.audit.judged_again import archive_of, judge_runs
from pytest_pveha.acceptance.folder import PDF, dumped, rendered
from pytest_pveha.acceptance.inputs import FIRST_RULES, INPUTS, RecordInputs
from pytest_pveha.acceptance.pdf import renderer
from pytest_pveha.acceptance.record_text import document
from pytest_pveha.acceptance.source_runs import signing_key_of
from pytest_pveha.acceptance.status import Archive
from pytest_pveha.base import extensions, garbage
from pytest_pveha.base.build import is_our_code
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.sealed_folders import JOURNAL
from pytest_pveha.judge.records import mapping
from pytest_pveha.logbook.evidence.manifest import (
    RECORD,
    SIMULATED,
    SOURCES,
    UNLISTED,
    is_litter,
    is_plain_file,
)
from pytest_pveha.logbook.evidence.verify import Recomputation, sources_of
from pytest_pveha.logbook.rules_version import RULES, rules_of
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.folder import CantJudgeHere
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed

_MOST_ROWS: Final = 20
_OF_ONE_PRINT: Final = re.compile(rb"\(D:\d{14}[-+]\d\d'\d\d'\)|\[<[0-9a-f]{32}><[0-9a-f]{32}>\]")
"""A PDF's dates and its id, which differ each time that it is drawn."""


@garbage.paused()
def recompute(folder: Path) -> Recomputation:
    """Return what computing the record in that folder again has shown. Its defects are findings, not errors."""
    site = folder.resolve().parent.parent
    result = Recomputation()
    sealed = _json_in(folder / RECORD)
    data = _json_in(folder / INPUTS)
    rules = data.get("rules")
    if not isinstance(rules, int) or rules < FIRST_RULES:
        return _without_inputs(folder, site, sealed)
    if rules != RULES and is_our_code(sealed.get("build")):
        return result.fails(INPUTS, f"names rules {rules}, but the code that wrote the record has rules {RULES}")
    try:
        inputs = RecordInputs.from_json(data, Path(INPUTS))
        _compare(folder, site, inputs, result)
    except MemoryError:
        raise
    except Exception as error:  # edited inputs may cause any error, and that is a finding
        result.fails(INPUTS, f"gives no record: {error}")
    if result.findings and rules != RULES:
        return _under_other_rules(folder, site, rules)
    return result


def _json_in(path: Path) -> Mapping[str, Any]:
    """Return the file's object; empty if it has none."""
    with suppress(OSError, ValueError, RecursionError):
        if is_plain_file(path):
            return mapping(json.loads(path.read_bytes()))
    return {}


def _without_inputs(folder: Path, site: Path, sealed: Mapping[str, Any]) -> Recomputation:
    """Return the result for a record without usable inputs. Only one of an earlier version may lack them."""
    if (folder / INPUTS).exists() or is_our_code(sealed.get("build")):
        return Recomputation().fails(INPUTS, "is missing or damaged, although the record's version has sealed it")
    return _under_other_rules(folder, site, FIRST_RULES - 1)


def _under_other_rules(folder: Path, site: Path, rules: int) -> Recomputation:
    """Return the result for a record that this version can't compute. Newer rules than its own leave a doubt."""
    result = Recomputation()
    newest = rules
    for name in sources_of(folder):
        with suppress(EvidenceError):  # it isn't here, or it is an incident
            newest = max(newest, rules_of(site / name / JOURNAL))
    if newest > rules:
        return result.cant_tell(f"it claims older rules than its runs have ({newest}). Ask for a new record")
    if rules > RULES:
        return result.cant_tell(f"it has rules {rules}, and this version has {RULES}. Update pytest-pveha")
    if rules < FIRST_RULES:
        return result.says("record", "NOT COMPUTED AGAIN: the version that wrote it didn't seal its inputs")
    version = _json_in(folder / RECORD).get("pveha")
    why = f"it has rules {rules}, and this version has {RULES}. To check its rows and pages, use pytest-pveha {version}"
    return result.says("record", f"NOT COMPUTED AGAIN: {why}")


def _compare(folder: Path, site: Path, inputs: RecordInputs, result: Recomputation) -> None:
    """Add to the result all that can be checked with the folders that are here."""
    _check_names(folder, inputs, result)
    archive = _judged_again(site, inputs, result)
    if archive is None:
        return
    record = inputs.record(inputs.status(archive))
    if _is_same(folder / RECORD, dumped(record)):
        result.says("record", f"the inputs and the runs give {RECORD} byte for byte")
        _compare_files(folder, rendered(site, record), inputs, result)
    else:  # the pages have its checksum, so they differ too
        _report_rows(folder, dumped(record), inputs, result)
    uncounted = inputs_check.uncounted_runs(site, inputs, archive)
    result.findings += inputs_check.contradictions(site, inputs, archive, uncounted)
    about_exceptions = inputs_check.about_exceptions(site, inputs, folder.resolve().name)
    for remark in (*inputs_check.remarks(site, inputs, uncounted), *about_exceptions):
        result.says("archive", remark)
    result.says("inputs", "the inventory's facts, the cluster's state, the exceptions and the date are the signer's")
    for row in record.relaxed:
        if row.run is None:
            result.says("inputs", f"{row.objective} was relaxed after the last run, from {row.old} to {row.new}")
    summary = document(record, grouped=True).summary
    result.says("answer", summary.answer.lead if summary.answer else summary.sentence)
    if summary.answer and summary.answer.limits:
        result.says("limits", summary.answer.limits)
    result.says("attests", record.completeness.attestation)
    result.says("verdict", f"{summary.title}, computed for {inputs.at.date()}: {record.verdict}")


def _check_names(folder: Path, inputs: RecordInputs, result: Recomputation) -> None:
    """Compare the inputs' folders with SOURCES and the record, and their key with the signature. That needs no run."""
    in_record = {mapping(row).get("folder") for row in _json_in(folder / RECORD).get("runs", ())}
    if invented := sorted({run.folder for run in inputs.runs} - in_record):
        result.fails(RECORD, f"runs lacks {listed(invented)}, which {INPUTS} names")
    named = {*(run.folder for run in inputs.runs), *inputs.incidents}
    if differing := sorted(named ^ sources_of(folder).keys()):
        result.fails(SOURCES, f"doesn't agree with {INPUTS} about {listed(differing)}")
    key = signing_key_of(folder)  # the check of the seal reports a damaged signature
    if inputs.writer.key not in (None, key):  # an unsigned record may be signed later
        result.fails(RECORD, f"key is {inputs.writer.key}, but the folder is signed with {key or 'none'}")


def _judged_again(site: Path, inputs: RecordInputs, result: Recomputation) -> Archive | None:
    """Judge the runs that are here. Return the archive, or None if a folder of it is absent or can't be used."""
    lacking = [f"{name} is not here" for name in inputs.folders if not (site / name).is_dir()]
    entries: dict[str, HistoryEntry] = {}
    runs = {site / run.folder for run in inputs.runs}
    for name, judged in sorted(judge_runs([run for run in runs if run.is_dir()]).items()):
        if isinstance(judged, CantJudgeHere):
            lacking.append(f"{name} {judged}")
        elif isinstance(judged, EvidenceError):
            result.fails(f"../../{name}", str(judged))
        else:
            entries[name] = judged
    older = sum(rules_of(site / name / JOURNAL) != RULES for name in entries)
    if len(entries) > older:
        result.says("runs", f"judged again, with the same verdict: {len(entries) - older} of {len(runs)}")
    if older:
        result.says("runs", f"made under other rules, so that the sealed verdict counts: {older} of {len(runs)}")
    if lacking:
        result.cant_tell(f"{listed(lacking)}. It needs the site's whole folder, and the packages of its runs")
    return None if lacking or len(entries) < len(runs) else archive_of(site, inputs, entries)


def _compare_files(folder: Path, files: Mapping[str, bytes], inputs: RecordInputs, result: Recomputation) -> None:
    """Compare the folder's files with those that the computed record gives."""
    differing = [name for name, content in files.items() if not _is_same(folder / name, content)]
    unchecked = []
    present = {path.name for path in folder.iterdir() if not is_litter(path.name)}
    for name in sorted(present - {*files, *UNLISTED, INPUTS, SIMULATED}):
        if is_our_code(inputs.writer.build):
            result.fails(name, "is no part of a record")
        else:
            unchecked.append(name)
    for name in differing:
        draws_alike = is_our_code(inputs.writer.build) and (name != PDF or inputs.writer.renderer == renderer())
        if draws_alike or name == SOURCES or not is_plain_file(folder / name):
            result.fails(name, "differs from what the computed record gives")
        else:
            unchecked.append(name)
    if not differing:
        result.says("pages", "the PDF and the page, drawn again, are the same")
    if unchecked:
        names = listed(unchecked, len(unchecked))
        result.says("pages", f"NOT CHECKED, because this installation doesn't write them alike: {names}")
        result.says("pages", f"compare the lines below with the paper, and read {RECORD}")


def _is_same(path: Path, content: bytes) -> bool:
    if not is_plain_file(path):
        return False
    if path.name == PDF:
        return _OF_ONE_PRINT.sub(b"?", path.read_bytes()) == _OF_ONE_PRINT.sub(b"?", content)
    return path.read_bytes() == content


def _report_rows(folder: Path, content: bytes, inputs: RecordInputs, result: Recomputation) -> None:
    """Add a finding for each row that differs. A site's own checks take part in the rules, so their lack excuses it."""
    rows = list(differences(dict(_json_in(folder / RECORD)), json.loads(content)))
    rows = rows or ["has the computed values, but is written in another way"]
    if lacking := sorted(set(inputs.writer.extensions) - set(extensions.usable().values())):
        result.cant_tell(f"{rows[0]}. Install {listed(lacking)}, as the record's writer had")
        return
    for text in rows[:_MOST_ROWS]:
        result.fails(RECORD, text)
    if further := rows[_MOST_ROWS:]:
        result.fails(RECORD, f"has {counted(len(further), 'more difference')}")
