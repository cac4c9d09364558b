"""The summary of a run on the terminal, and the details that ``-v`` adds."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pytest_pveha.record.journal import Line
from pytest_pveha.record.open_runs import open_changes, open_faults
from pytest_pveha.results.report import (
    alerts,
    badges,
    coverage,
    downtime,
    means,
    restores,
    results,
    watched_update,
    words,
)
from pytest_pveha.results.report.causes import VerdictReason
from pytest_pveha.results.report.compared import since
from pytest_pveha.results.report.gaps import gaps
from pytest_pveha.results.report.statements import statements
from pytest_pveha.results.report.summary import Summary, summarise
from pytest_pveha.results.report.warnings import main_warnings, warnings
from pytest_pveha.terms import durations, figures
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.levels import chosen_by_site
from pytest_pveha.terms.pasting import shell_word
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.verdicts import GATE, RUN, UNCOUNTED

_COLUMN = 14
_SHOWN = 5
_CAUSES = 6
_GAPS = 4
_WARNINGS = 8
_REPAIRED = 3
_STEPS = 20
_COLOURS = {results.PROVEN: "green", results.FAILED: "red", results.NO_RESULT: "light"}


class Styled(NamedTuple):
    """A line, and pytest's name for its colour or weight."""

    text: str
    style: str = ""
    is_command: bool = False
    """Whether it must stay on one line, because people paste it."""


def colour(verdict: str) -> str:
    return _COLOURS.get(results.word(verdict), "yellow")


def summary_lines(verdict: Mapping[str, Any], environment: Mapping[str, Any] | None = None) -> list[str]:
    """Return the whole end of a run as plain text. The last line is the verdict."""
    summary = summarise(verdict, environment or {})
    lines = [*before(verdict, environment or {}, brief=False), *page_one(summary), *ending(summary)]
    return [line.text for line in lines]


def before(verdict: Mapping[str, Any], environment: Mapping[str, Any], *, brief: bool) -> list[Styled]:
    """Return what comes before page one, since the last lines are read first: the run, its warnings and its gaps.

    Args:
        brief: tell only the main warnings, and no remedies for them.
    """
    verdict, environment = words.clean(verdict), words.clean(environment)
    names = environment.get("guests") or {}
    lines = [*map(Styled, _heading(verdict, environment)), *_warnings(verdict, names, brief=brief)]
    if missing := gaps(verdict):
        more = [f"and {len(missing) - _GAPS} more in the report"] if missing[_GAPS:] else []
        lines += [Styled("not covered by this run:"), *(Styled(f"  {gap}") for gap in (*missing[:_GAPS], *more))]
    lines += map(Styled, (*downtime.lines(verdict), *remarks(verdict, environment)))
    return _on_one_line(lines)


def page_one(summary: Summary) -> list[Styled]:
    """Return what was measured, what that covers, and the causes with their remedies."""
    lines = [Styled("")] if summary.results else []
    width = max([_COLUMN, *(len(result.word) for result in summary.results)])
    for one in summary.results:
        lines.append(
            Styled(f"{one.word:<{width}}  {one.name}{': ' if one.figure else ''}{one.figure}", colour(one.word))
        )
        lines += [Styled(f"{'':<{width}}  {one.note}")] if one.note else []
    lines += [Styled("")] if summary.scope else []
    for fact in summary.scope:
        lines.append(Styled(f"{fact.label:<23}  {fact.value}", "bold"))
        lines += [Styled(f"{'':<23}  {fact.note}")] if fact.note else []
    if summary.causes:
        lines += [Styled(""), Styled("what went wrong, and what to do:", colour(summary.verdict))]
    for cause in summary.causes[:_CAUSES]:
        lines.append(Styled(f"  {_label(cause)}{words.joined(cause.sentence, cause.details, cause.remedy)}"))
    if more := summary.causes[_CAUSES:]:
        lines.append(Styled(f"  and {len(more)} more in the report"))
    return _on_one_line(lines)


def _label(cause: VerdictReason) -> str:
    """The terminal also names a readiness check, so that people can select it."""
    if len(cause.entries) == 1 and words.is_readiness_check(cause.entries[0]):
        return f"Readiness check {target_of(cause.entries[0]) or words.scenario(cause.entries[0])}: "
    return cause.label


def ending(summary: Summary) -> list[Styled]:
    """Return what to do next, and last the verdict as it is stored, which scripts read."""
    lines = []
    for number, step in enumerate(summary.steps):
        lines.append(Styled(f"{'then:' if number else 'next:':<9}{step.text}", "bold"))
        lines += [Styled(f"  {command}", "bold", is_command=True) for command in step.commands]
    shouted = summary.verdict.upper()
    if summary.simulated and "SIMULATED" not in shouted:
        shouted += " (SIMULATED)"
    return _on_one_line([*lines, Styled(f"verdict: {shouted}. {summary.sentence}", colour(summary.verdict))])


def _on_one_line(lines: Iterable[Styled]) -> list[Styled]:
    return [line._replace(text=_one_line(line.text)) for line in lines]


def _heading(verdict: Mapping[str, Any], environment: Mapping[str, Any]) -> Iterator[str]:
    """Yield which run this is, and what happened to the nodes in an update."""
    took, ticket = words.between(verdict["started"], verdict["finished"]), environment.get("ticket")
    about = [f"run {verdict['run']}", words.moment(verdict["started"])]
    about += [durations.length(took)] if took is not None else []
    about += [f"change ticket {ticket}"] if ticket else []
    yield f"{verdict['site'] or 'unknown site'}{_simulated(verdict)}: {', '.join(about)}"
    yield from _moves(verdict, environment)
    for row in watched_update.updated_nodes(verdict):
        versions = f" ({some(row.versions, 8)})" if row.versions else ""
        yield f"{row.node}: {row.result}{versions}"
        if row.proof:
            yield f"  passed: {row.proof_in_short}"
        if row.untried:
            yield f"  untried: {some(row.untried)}"


def _moves(verdict: Mapping[str, Any], environment: Mapping[str, Any]) -> Iterator[str]:
    steps = watched_update.steps(verdict, environment.get("guests") or {})
    yield from (f"  {step.at}  {step.text}" for step in steps[:_STEPS])
    if more := steps[_STEPS:]:
        yield f"  and {len(more)} more in the report"


def _warnings(verdict: Mapping[str, Any], names: Mapping[str, str], *, brief: bool) -> Iterator[Styled]:
    if not (warned := warnings(verdict, names)):
        return
    shown = (main_warnings(warned) if brief else warned)[:_WARNINGS]
    yield Styled("warnings (they don't change the verdict; `pveha explain CODE` says more):", "yellow")
    for one in shown:
        remedy = "" if brief or not one.remedy else words.sentence(one.remedy)
        yield Styled(f"  [{one.code}] {words.joined(words.sentence(one.in_short), remedy)}")
    if more := [one.code for one in warned if one not in shown]:
        yield Styled(f"  and in the report: {words.short(', '.join(more))}")


def remarks(verdict: Mapping[str, Any], environment: Mapping[str, Any]) -> list[str]:
    """Return a line each about alerts, restores, repairs, and what has changed."""
    verdict, environment = words.clean(verdict), words.clean(environment)
    levels = [f"{row['code']} ({row['level']}): {row['reason']}" for row in chosen_by_site(verdict)]
    repairs = [repair for test in verdict["tests"] for repair in test.get("repaired") or ()]
    told = {
        "alerts": alerts.told(verdict),
        "changed guests": some(verdict.get("guest_changes") or (), most=8),
        "levels changed by the inventory": words.short("; ".join(levels), 300),
        "repaired by the run": _each_kind(list(dict.fromkeys(repairs))),
        "changed by others, and left so": _each_kind((verdict.get("left") or {}).get("by_others") or ()),
    }
    lines = [*restores.lines(verdict), *(f"{label}: {text}" for label, text in told.items() if text)]
    if compared := since(environment.get("comparison"), verdict["verdict"]):
        lines += [f"{compared.sentence}.", *([f"  {compared.changes}."] if compared.changes else [])]
    return lines


def detail_lines(verdict: Mapping[str, Any]) -> list[str]:
    """Return the lines for ``-v``: each test with its figures, the statements, and the coverage."""
    return [_one_line(line) for line in _details(words.clean(verdict))]


def _one_line(text: str) -> str:
    return text.replace("\n", " ").rstrip()


def by_hand(lines: Iterable[Line], inventory: str) -> list[str]:
    """Return instructions for a site that could not be healed: the undo of each open fault, then ``pveha heal``."""
    steps = ["THE SITE IS DIRTY: the run could not confirm that it repaired everything it broke."]
    lines = list(lines)
    for fault in open_faults(lines):
        undo = fault.undo.get("by_hand", "see the fault.plan line in the journal")
        steps.append(words.clean(f"  {fault.fault} ({fault.type} {fault.params}): {undo}"))
    steps += [words.clean(f"  {change.what}. {change.by_hand}") for change in open_changes(lines)]
    if len(steps) == 1:
        steps.append("  no fault is active; repair by hand what is not as it was found")
    return [*steps, words.clean(f"  then, before any other run: pveha heal --inventory {shell_word(inventory)}")]


def _details(verdict: dict[str, Any]) -> Iterator[str]:
    if spent := verdict.get("time"):
        yield f"site time {durations.length(spent['seconds'])}, of which the tool added {_added(spent)}"
    if campaign := verdict.get("campaign"):
        yield f"drawn by {words.drawn(campaign)}; to repeat one scenario alone add --pveha-step K"
    gate = verdict["gate"]
    if gate["verdict"] != "accepted":
        yield _row(results.word(gate["verdict"]), "readiness checks before the first fault")
        found = [one for test in verdict["tests"] if test["id"] == GATE for one in test.get("findings", ())]
        counting = {one["code"] for one in found if one["level"] != "warning"}
        for check in gate["checks"]:
            codes = {one["code"] for one in check.get("findings", ())}
            if check.get("answer") != "yes" and (not codes or codes & counting):
                yield _row(
                    "", f"{check.get('title') or check.get('id')}: {check.get('saw', '')}. {check.get('advice', '')}"
                )
    tests = [test for test in verdict["tests"] if test["id"] != GATE]
    for test in tests:
        if test["verdict"] not in UNCOUNTED:
            yield from _test(test)
    said = {test["id"] for test in tests}
    left = [item for item in verdict["not_proven"] if item["id"] not in said]
    if left:
        yield "not proven:"
    for item in left:
        yield f"  {'the run as a whole' if item['id'] == RUN else item['id']}: {item['reason']}"
    yield from _statements(verdict)
    yield from _coverage(verdict)
    for row in (verdict.get("left") or {}).get("differences", []):
        yield _row("changed", row)
    outside = [test for test in tests if test["verdict"] in UNCOUNTED]
    if outside:
        yield "not applicable or waived:"
    yield from dict.fromkeys(
        f"  {test['verdict']}: {test['title'] or test['id']}: {test['reason']}" for test in outside
    )


def _statements(verdict: Mapping[str, Any]) -> Iterator[str]:
    """Yield the statements with their results. Those without any share a line."""
    rows = statements(verdict)
    if rows:
        yield f"what this run proves{_simulated(verdict)}:"
    for row in (row for row in rows if row.tested):
        why = f". {row.note} Still open: {row.reason}" if row.note else f": {row.reason}"
        yield _row(row.word, row.text + why * (row.word != results.PROVEN))
    for word in (results.OPEN, results.NO_RESULT):
        if texts := [row.text for row in rows if row.word == word and not row.tested]:
            yield _row(word, "; ".join(texts))


def _coverage(verdict: Mapping[str, Any]) -> Iterator[str]:
    """Yield the coverage map."""
    coverage_map = verdict.get("coverage") or {"cells": [], "uncounted": []}
    if coverage_map["cells"]:
        yield f"coverage by this run and earlier ones{_simulated(verdict)}: {coverage.told(coverage_map)}"
    for line in coverage.lines(coverage_map):
        yield f"  {line}"
    for row in coverage_map["uncounted"]:
        yield f"  not counted: {row['run']}: {row['reason']}"


def _simulated(verdict: Mapping[str, Any]) -> str:
    return " (SIMULATED)" if verdict["simulated"] else ""


def _test(test: Mapping[str, Any]) -> Iterator[str]:
    role = target_of(test["id"])
    yield _row(badges.of_test(test).text, f"{test['title']}{f' [{role}]' if role else ''}")
    if lacking := results.caveat(test):
        yield _row("", lacking)
    if test["verdict"] != "accepted" and test["reason"]:
        yield _row("", test["reason"])
    for finding in [finding for finding in test["findings"] if finding["level"] == "warning"][:_SHOWN]:
        yield _row("", f"warning: {words.told(finding)}")
    missed = [claim for claim in test["claims"] if claim["verdict"] != "accepted"]
    for claim in missed[:_SHOWN]:
        yield _row("", f"{badges.answer(claim['verdict']).text}: {_claim(claim)}")
    if len(missed) > _SHOWN:
        yield _row("", f"and {len(missed) - _SHOWN} more, see the report")
    met = [claim for claim in test["claims"] if claim["verdict"] == "accepted"]
    for claim, count in words.worst(met):
        yield _row("", _claim(claim) + (f"; the worst of {count}" if count > 1 else ""))
    if how := means.told([test]):
        yield _row("", how)
    if repaired := test.get("repaired"):  # verdicts of earlier versions lack it
        more = f"; and {len(repaired) - _SHOWN} more, see verdict.json" if len(repaired) > _SHOWN else ""
        yield _row("", f"repaired by the run: {'; '.join(repaired[:_SHOWN])}{more}")


def _each_kind(repairs: Sequence[str]) -> str:
    """Return one repair of each kind, the rarest first: dozens of guests that go home must not hide another repair."""
    kinds: dict[str, list[str]] = {}
    for repair in repairs:
        kinds.setdefault(words.without_numbers(repair), []).append(repair)
    shown = sorted(kinds.values(), key=len)[:_REPAIRED]
    told = [first + f" (and {len(others)} like it)" * bool(others) for first, *others in shown]
    more = len(repairs) - sum(map(len, shown))
    return "; ".join(told) + f"; and {more} more" * bool(more)


def _claim(claim: Mapping[str, Any]) -> str:
    return f"{words.measure(claim['measure'])} of {words.subject(claim, {})} {figures.statement(claim)}"


def _added(spent: Mapping[str, Any]) -> str:
    percent = spent["tool_added_percent"]
    share = "" if percent is None else f" ({percent:g} % of the time spent waiting and watching)"
    return f"{durations.length(spent['tool_added'])}{share}"


def _row(verdict: str, text: str) -> str:
    return f"  {verdict.upper():<{_COLUMN}} {text}"
