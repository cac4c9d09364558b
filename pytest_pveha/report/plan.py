"""A plan in words: on one page what breaks, when, and who goes down; each test in detail if asked for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from itertools import groupby
from typing import Any, Protocol

from pytest_pveha.report.price import WIDTH, price_lines, staging_lines
from pytest_pveha.report.wrapping import wrapped
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import as_range
from pytest_pveha.terms.finding import Finding

UNSAID = "does not say what it breaks"
REASONS = 8
"""How many reasons for refusals the page has. The rest is counted."""
NAMED = 5
"""How many targets or guests a line of the page names."""

Refusals = Mapping[str, Sequence[str]]
Row = Mapping[str, Any]


class Trouble(Protocol):
    """A reason against the run besides the consent. Its text is one line."""

    @property
    def blocks(self) -> bool:
        """Whether it refuses tests."""

    @property
    def warns(self) -> bool:
        """Whether it leaves every result as it is."""

    @property
    def rejects(self) -> bool:
        """Whether it rejects the run, although it refuses no test."""


class Decided(Protocol):
    """What is known about a test before it begins."""

    @property
    def refused(self) -> Sequence[Finding]:
        """Why it can't run."""

    @property
    def doubts(self) -> Sequence[Finding]:
        """What may refuse it."""

    @property
    def predicted(self) -> Sequence[Finding]:
        """Why it will fail."""

    @property
    def skipped(self) -> Sequence[Finding]:
        """Why it will skip itself."""


Decisions = Mapping[str, Decided]


def plan_lines(
    document: Row,
    refusals: Refusals | None,
    digest: str,
    *,
    approval: str | None = None,
    expected: str = "",
    seconds: Mapping[str, float] | None = None,
    outages: Mapping[str, str] | None = None,
    trouble: Sequence[Trouble] = (),
    decisions: Decisions | None = None,
    warnings: Sequence[Finding] = (),
    notices: Sequence[str] = (),
    details: bool = False,
    proposes: bool = False,
    width: int | None = None,
) -> list[str]:
    """Return the plan's lines, with the tests in the order of the run. The last line says whether all is granted now.

    Args:
        refusals: test id → what the consent refuses; None if the consent wasn't asked.
        approval: why the second signature is invalid; empty if it is valid, None if none is needed.
        expected: the estimated duration in words.
        seconds: id of an event or test → its estimate, for those that apply to the site. Default: as declared.
        outages: risk → how long guests may be down, in words.
        trouble: other reasons why tests would be refused or something would remain unproven.
        decisions: test id → what the site's state and configuration say about it.
        warnings: findings that refuse nothing.
        notices: what else people should know.
        details: describe each test, instead of one line for each event.
        proposes: the consent doesn't suffice, and a new one follows. What the present one refuses is then left out.
        width: the terminal's width. A log has none, and gets whole lines.
    """
    if proposes:
        refusals = approval = None
    destructive = [test for test in document["tests"] if test["destructive"]]
    decisions = decisions or {}
    barred = {name: word for word, found in _outcomes(decisions).items() for name in found if word in _NOT_RUN}
    if seconds is None:
        seconds = {_event(test): test["expected_seconds"] for test in destructive}
    lines = [*_head(document), ""]
    if destructive and (price := document.get("price")) and price["guests"]:  # earlier plans lack the key
        lines += [*price_lines(price, width or WIDTH), ""]
    if destructive and document.get("test_guests"):
        lines += [*staging_lines(document), ""]
    if details:
        for number, test in enumerate(destructive, 1):
            refused = None if refusals is None else refusals.get(test["id"], ())
            lines += [*_test(document, number, test, seconds.get(_event(test), test["expected_seconds"]), refused), ""]
        lines += _left_out(document)
    else:
        lines += [*_page(document, destructive, seconds, outages or {}, barred), ""] if destructive else []
        lines += _left_out_in_short(document)
        lines += _refused_in_short(refusals or {})
    lines += not_granted(document.get("not_granted") or ())
    looking = len(document["tests"]) - len(destructive)
    if looking:
        lines.append(f"{looking} more only look{'s' if looking == 1 else ''}")
    running = [test for test in destructive if test["id"] not in barred and _event(test) in seconds]
    breaking = f"{_count(len(running))} would break something (scope {document['scope']})"
    if expected:
        lines += [breaking, f"estimate: {expected}"]
    else:
        lines.append(f"{breaking}, {_total(running, sum(seconds.values()))}")
    lines += notices
    if destructive and not document["simulated"]:
        lines.append("one file stays on the cluster: pveha-runs, beside the lease, lists the last runs and verdicts")
    lines.append(f"plan {digest}")
    if approval is not None:
        lines.append(f"second signature: {f'REFUSED: {approval}' if approval else 'valid'}")
    for code in dict.fromkeys(warning.code for warning in warnings):
        lines += _findings("warning", [warning for warning in warnings if warning.code == code], details=details)
    lines += _known(decisions, details=details)
    for reason in sorted(trouble, key=lambda reason: not reason.blocks):
        word = _REFUSED if reason.blocks else "warning" if reason.warns else "would not be proven"
        lines.append(f"{'will reject the run' if reason.rejects else word}: {reason}")
    if refusals is not None:
        lines.append(_conclusion(document, refusals, decisions, approval, len(running), trouble))
    if proposes:
        how = "replace the inventory's consent by the block below" if document["window"] else "add the block below"
        lines.append(f"NOT GRANTED YET: once it is approved, {how}, and plan again; nothing was touched")
    if width is None:
        return lines
    return [row for line in lines for row in wrapped(line, width)]


def _head(document: Row) -> Iterator[str]:
    kind = "SIMULATED: nothing real is touched" if document["simulated"] else "real"
    yield f"site {document['site']} ({kind}), cluster {document['cluster']}: {', '.join(document['nodes'])}"
    if window := document["window"]:
        begin, end = (datetime.fromisoformat(window[key]) for key in ("not_before", "not_after"))
        hours = document.get("recurring") or length((end - begin).total_seconds())
        yield f"window {begin:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M %Z}, {hours}"
    if document["connected"]:
        yield "targets are as roles and guests are now; each test looks again when it begins"
    else:
        yield "from the inventory alone: roles are not bound, guests on their preferred node, bystanders not known"
    if document["unplaced"]:
        yield f"no preferred node, so not placed here: {', '.join(document['unplaced'])}"


# --- one page


def _page(
    document: Row,
    tests: Sequence[Row],
    seconds: Mapping[str, float],
    outages: Mapping[str, str],
    barred: Mapping[str, str],
) -> Iterator[str]:
    """Yield a line for each event, or for equal ones in a row: from when, what breaks, where, and who goes down."""
    yield "from   what breaks, where, and which guests go down"
    begin = 0.0
    events = {_event(test): test for test in tests}
    for risk, of_risk in groupby(events.values(), key=lambda test: str(test["risk"])):
        yield f"{risk or 'other tests'}: {outages.get(risk, '')}".rstrip()
        for (breaks, _, applies, outcome), group in groupby(
            of_risk, key=lambda test: (test["breaks"], test["blast"], _event(test) in seconds, barred.get(test["id"]))
        ):
            alike = list(group)
            hours, minutes = divmod(round(begin / 60), 60)
            begin += sum(seconds.get(_event(test), 0.0) for test in alike)
            times = f" ({len(alike)} times)" if len(alike) > 1 else ""
            places = list(dict.fromkeys(map(_where, alike)))
            on = ", ".join(places[:NAMED]) + ", …" * (len(places) > NAMED)
            idle = f"{outcome}, see below" if outcome else "not applicable as the site is now"
            harm = _harm(document, alike) if applies else idle
            yield f" {hours:>2}:{minutes:02}  {', '.join(breaks) or UNSAID} on {on}{times}: {harm}"


def _event(test: Row) -> str:
    """Return the id of the event that the test judges, or its own if it shares none."""
    return str(test.get("event") or test["id"])


def _where(test: Row) -> str:
    """Return the test's target, or its role if the node isn't known yet."""
    if test["families"] == ["restore"] and len(test["targets"]) > 1:
        return f"{len(test['targets'])} guests in turn"
    return str(test["targets"][0]["name"] if len(test["targets"]) == 1 else test["role"] or "the cluster")


def _harm(document: Row, tests: Sequence[Row]) -> str:
    """Return what these tests hit in their own words, and which guests their faults can take down."""
    blast = str(tests[0]["blast"])
    if tests[0].get("spares_guests", tests[0]["families"] == ["restore"]):  # earlier plans lack the key
        return blast or "no guest"
    guests = {target["name"]: _down(document, test, target["name"]) for test in tests for target in test["targets"]}
    names = [str(guest["id"]) for rows in guests.values() for guest in rows]
    if any(len(test["targets"]) > 1 and test["role"] for test in tests):
        there = f"up to {max(map(len, guests.values()))} per node"
    else:
        there = ", ".join(names) if 0 < len(names) <= NAMED else f"{len(names) or 'no'} guests"
    second = ", and the guests of any second node" * any(test.get("second_node") for test in tests)
    return f"{blast or 'guests'} (at risk: {there}{second})"


def _down(document: Row, test: Row, name: str) -> Sequence[Row]:
    """Return the guests that go down with the target. Plans of version 0.1.0 have them in each test alone."""
    inline = next((target.get("guests") for target in test["targets"] if target["name"] == name), None)
    rows: Sequence[Row] = document["down"][name] if inline is None else inline
    return rows


def _left_out_in_short(document: Row) -> Iterator[str]:
    words = {
        "not_applicable": "not applicable",
        "waived": "waived",
        "unprovable": "not proven",
        "not_selected": "left out",
    }
    counts = [f"{len(document[key])} {word}" for key, word in words.items() if document.get(key)]
    if counts:
        partial = "; the verdict will be partial" if document.get("not_selected") else ""
        yield f"other tests: {', '.join(counts)}{partial} (-v names them)"
    unprovable: dict[str, list[str]] = {}
    for row in document.get("unprovable") or ():
        unprovable.setdefault(row["reason"], []).append(row["id"])
    for reason, tests in unprovable.items():
        yield f"{_UNPROVEN}: {reason}"
        yield f"  tests: {_names(tests)}"


def not_granted(rows: Sequence[Row]) -> Iterator[str]:
    """Yield the tests that are left out for want of a consent of their own, and how to ask for it."""
    for reason, remedy in dict.fromkeys((row["reason"], row["finding"]["remedy"]) for row in rows):
        yield f"not covered, because {reason}: {_names([row['id'] for row in rows if row['reason'] == reason])}"
        yield f"  what to do: {remedy}"


def _refused_in_short(refusals: Refusals) -> Iterator[str]:
    """Yield each reason once, with the number of its tests."""
    reasons = Counter(reason for of_test in refusals.values() for reason in of_test)
    for reason, count in reasons.most_common(REASONS):
        yield f"REFUSED for {_count(count)}: {reason}"
    if len(reasons) > REASONS:
        yield f"and {len(reasons) - REASONS} more reasons (-v names them)"


# --- what is known beforehand


_REFUSED, _UNPROVEN, _APART = "would be REFUSED", "will be NOT PROVEN", "does not apply"
_NOT_RUN = (_REFUSED, _UNPROVEN, _APART)


def _outcomes(decisions: Decisions) -> dict[str, dict[str, Sequence[Finding]]]:
    """Return for each outcome that is known beforehand its tests, each with its reasons."""
    found: dict[str, dict[str, Sequence[Finding]]] = {}
    for name, decision in decisions.items():
        apart = all(finding.verdict == "not applicable" for finding in decision.skipped)
        reasons = {
            _REFUSED: decision.refused,
            "may be REFUSED": decision.doubts,
            "will be REJECTED": decision.predicted,
            _APART if apart else _UNPROVEN: decision.skipped,
        }
        for word, findings in reasons.items():
            if findings:
                found.setdefault(word, {})[name] = findings
    return found


def _known(decisions: Decisions, *, details: bool) -> Iterator[str]:
    """Yield each kind of reason against a test once: its findings, their remedies, and the tests."""
    for word, found in _outcomes(decisions).items():
        pairs = [(name, finding) for name, findings in found.items() for finding in findings]
        for code in dict.fromkeys(finding.code for _, finding in pairs):
            alike = list(dict.fromkeys(finding for _, finding in pairs if finding.code == code))
            tests = list(dict.fromkeys(name for name, finding in pairs if finding.code == code))
            yield from _findings(word, alike, details=details)
            yield f"  tests: {f'all {len(tests)}' if len(tests) == len(decisions) > 1 else _names(tests)}"
    if any(decision.doubts for decision in decisions.values()):
        yield "“may be” depends on the node that the run picks for the test, or on work that has to end first"


def _findings(word: str, alike: Sequence[Finding], *, details: bool) -> Iterator[str]:
    """Yield findings with the same code, and then each of their remedies once."""
    shown = alike if details else alike[:REASONS]
    yield from (f"{word}: {finding.text}" for finding in shown)
    if len(alike) > len(shown):
        yield f"  and {len(alike) - len(shown)} more like these (-v names them)"
    yield from dict.fromkeys(f"  what to do: {finding.remedy}" for finding in shown if finding.remedy)


def _names(tests: Sequence[str]) -> str:
    """Return the tests as ``-k`` takes them: without their files."""
    return ", ".join(test.rpartition("::")[2] for test in tests)


def _count(tests: int) -> str:
    return f"{tests} test{'' if tests == 1 else 's'}"


# --- each test in detail


def _left_out(document: Row) -> Iterator[str]:
    left_out_for = {"waived": "waived", "not applicable": "not_applicable", "not proven": "unprovable"}
    for word, key in left_out_for.items():
        for row in document.get(key) or ():
            yield f"{word}: {row['id']}: {row['reason']}"
    if left_out := document.get("not_selected"):
        yield f"left out, so the verdict will be partial: {', '.join(row['id'] for row in left_out)}"


def _test(document: Row, number: int, test: Row, seconds: float, refused: Sequence[str] | None) -> Iterator[str]:
    targets = [target["name"] for target in test["targets"]]
    falls = set(test["families"]) != {"restore"}
    on = f"one of {', '.join(targets)}" if falls and len(targets) > 1 else ", ".join(targets)
    role = f" ({test['role']})" if test["role"] else ""
    what = ", ".join(test["breaks"]) or UNSAID
    long = f"about {length(seconds)}" if seconds else "duration unknown"
    yield f"{number:>3}  {what}, on {on}{role}: {long}"
    yield f"     {test['title']}"
    yield f"     {test['id']}"
    for name in targets if falls else targets[:1]:
        where = f"if it is {name}, " if falls and len(targets) > 1 else ""
        guests = [_guest(guest) for guest in _down(document, test, name)] if falls else []
        yield f"     {where}down: {', '.join(guests) or 'no guest'}"
    if test["site_reset"]:
        yield "     may reset more than its victim (site_reset)"
    if test.get("may"):
        yield f"     where that is consented to, also: {', '.join(test['may'])}"
    if test.get("combined"):
        yield "     a second fault comes while the first is not over (combined)"
    wanted = ", ".join(test["families"]) or "whatever it breaks"
    for reason in refused or ():
        yield f"     consent for {wanted}: REFUSED: {reason}"
    if not refused:
        yield f"     consent for {wanted}: {'needed' if refused is None else 'granted'}"


def _guest(guest: Row) -> str:
    name = f"{guest['id']} {guest['name']}".strip()
    if guest["ha"] and guest["listed"] and guest["permitted"]:
        return name
    outside = [word for word, key in (("not in HA", "ha"), ("not in the inventory", "listed")) if not guest[key]]
    leave = "permitted" if guest["permitted"] else "NOT PERMITTED"
    return f"{name} ({', '.join([*(['bystander'] if outside else []), *outside, leave])})"


# --- the end


def _total(destructive: Sequence[Row], seconds: float) -> str:
    silent = sum(not test["expected_seconds"] for test in destructive)
    more = f", and {silent} without an estimate" if silent else ""
    return f"{as_range(seconds)} in all{more}"


def _conclusion(
    document: Row,
    refusals: Refusals,
    decisions: Decisions,
    approval: str | None,
    running: int,
    trouble: Sequence[Trouble],
) -> str:
    count = sum(test["destructive"] for test in document["tests"])
    if not count:
        return "NOTHING would be broken"
    barred = {name for name, decision in decisions.items() if decision.refused}
    if unconsented := {name for name, reasons in refusals.items() if reasons}:
        return f"REFUSED now: {len(unconsented | barred)} of {count}; nothing was touched"
    if approval:
        return "REFUSED now: the consent grants it, and the second signature is missing; nothing was touched"
    if any(reason.blocks for reason in trouble) or (barred and len(barred) == len(decisions)):
        return "REFUSED now: the consent grants it, and the site is not ready for it; nothing was touched"
    counts = {
        "would be refused": len(barred),
        "may be refused": sum(bool(decision.doubts) for decision in decisions.values()),
        "will be rejected": sum(bool(decision.predicted) for decision in decisions.values()),
    }
    if known := ", ".join(f"{number} {words}" for words, number in counts.items() if number):
        return f"NOT ALL CLEAR: of {_count(count)}, {known}; the others are granted; nothing was touched"
    if any(reason.rejects for reason in trouble):
        return "NOT ALL CLEAR: the tests are granted, but a readiness check will reject the run; nothing was touched"
    why = ", because the site is simulated" if document["simulated"] and not document["window"] else ""
    skipping = len(_outcomes(decisions).get(_UNPROVEN, ()))
    more = skipping + len(document.get("unprovable") or ())
    rest = f"; {more} more will not be proven" if more else ""
    apart = count - running - skipping
    rest += f"; {apart} more {'does' if apart == 1 else 'do'} not apply" if apart else ""
    return f"GRANTED now: {running if rest else f'all {running}'}{why}{rest}; nothing was touched"
