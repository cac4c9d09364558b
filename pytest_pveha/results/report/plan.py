"""A plan in words: what happens to production, what breaks, what stands in the way, and what to do next."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import chain, groupby
from typing import Protocol

from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.results.report.plan_screen import COLUMNS, DIALOGUE, Cut, fitted
from pytest_pveha.results.report.price import production_lines, staging_lines
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import as_range
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.left_out import NOT_DUE
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.purposes import SCOPE_MEANINGS
from pytest_pveha.terms.pytest_ids import without_file
from pytest_pveha.terms.repairs import Repair, is_listed
from pytest_pveha.terms.run_plan import Gap, HitGuest, LeftOutTest, PlanEntry, RunPlan
from pytest_pveha.terms.words import first_sentences, joined

UNSAID = "does not say what it breaks"
NAMED = 5
"""How many targets, tests or like findings a plan names without ``-v``."""

Refusals = Mapping[str, Sequence[str]]


def rejection_lines(findings: Sequence[Finding], cut: Cut = Cut.DETAILS) -> Iterator[str]:
    """Yield what rejects the site whatever its tests show, always with the remedy."""
    for alike in _by_code(findings):
        yield from _findings(_REJECTED, alike, cut, remedies=True)


class RunObstacle(Protocol):
    """A reason against the run besides the consent. Its text is one line."""

    @property
    def blocks(self) -> bool:
        """Whether it refuses tests."""

    @property
    def warns(self) -> bool:
        """Whether it leaves every result as it is."""


class PlanDecision(Protocol):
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


Decisions = Mapping[str, PlanDecision]


@dataclass(frozen=True, slots=True)
class PlanPage:
    """A plan, and what else its reader must know."""

    document: RunPlan
    digest: str
    refusals: Refusals | None = None
    """Test id → what the consent refuses; None if the consent wasn't asked."""
    approval: str | None = None
    """Why the second signature is invalid; empty if it is valid, None if none is needed."""
    expected: str = ""
    """The estimated duration in words."""
    seconds: Mapping[str, float] | None = None
    """Id of an event or test → its estimate, for those that will run. Default: all, as declared."""
    trouble: Sequence[RunObstacle] = ()
    """Other reasons why tests would be refused or something would remain unproven."""
    decisions: Decisions = field(default_factory=dict)
    """Test id → what the site's state and configuration say about it."""
    rejections: Sequence[Finding] = ()
    """What the readiness checks have against the site. It rejects the run, whatever the tests show."""
    will_reject: bool = False
    """Whether the acceptance record will reject the site."""
    repairs: Sequence[Repair] = ()
    """The list above the plan, which doesn't repeat its causes."""
    awaiting_repairs: Collection[str] = ()
    """The ids of the gaps whose remedies are in that list."""
    warnings: Sequence[Finding] = ()
    advice: Collection[Finding] = ()
    """The warnings that don't bear on the run's tests. A shortened page only counts them."""
    """Findings that refuse nothing."""
    risks: Sequence[str] = ()
    """Sentences about harm to production that the document doesn't have."""
    short_window: str | None = None
    """The warning that the run may not fit into the consent's window. No screen is too full for it."""
    notices: Sequence[str] = ()
    """What else people must know."""
    remarks: Sequence[str] = ()
    """What a full screen can do without."""
    exceeded_limits: Sequence[Finding] = ()
    """The warnings that the plan's own estimate exceeds a limit of the inventory."""
    offers: Sequence[str] = ()
    """What further permissions would achieve and cost. No screen is too full for that."""
    replaces_window: bool = False
    """Whether a standing consent is proposed in place of one that still grants the plan."""
    proposes: bool = False
    """The consent doesn't suffice, and a new one follows. What the present one refuses is then left out."""
    next_step: str = ""

    def lines(
        self, *, details: bool = False, width: int | None = None, following: Sequence[str] = (), asks: bool = False
    ) -> list[str]:
        """Return the plan on one screen, or with all details.

        Args:
            width: the terminal's width. A log has none, and gets whole lines.
            following: lines that should fit on the same screen.
            asks: whether questions share that screen too.
        """
        columns = width or COLUMNS

        def page(cut: Cut) -> list[str]:
            return list(self._page(cut, columns))

        lines = page(Cut.NOTHING) if details else fitted(page, columns, following, DIALOGUE if asks else 0)
        if width is None:
            return lines
        rows: list[str] = []
        for line in lines:
            rows += wrapped(line, width)
        return rows

    @property
    def _seconds(self) -> Mapping[str, float]:
        if self.seconds is None:
            return {test.event_id: test.expected_seconds for test in self.document.destructive_tests}
        return self.seconds

    @property
    def _not_running(self) -> dict[str, str]:
        """Test id → why it is known not to run."""
        barred: dict[str, str] = {}
        for word, tests in _outcomes(self.decisions).items():
            if word in _NOT_RUN:
                barred |= dict.fromkeys(tests, word)
        return barred

    @property
    def _running(self) -> list[PlanEntry]:
        barred = self._not_running
        seconds = self._seconds
        return [test for test in self.document.destructive_tests if test.id not in barred and test.event_id in seconds]

    def _page(self, cut: Cut, width: int) -> Iterator[str]:
        """Yield the plan's lines from top to bottom, without what ``cut`` leaves out.

        ``cut`` is an ordered level: the higher it is, the more is shortened or dropped to fit one screen.
        """
        if known_rejections := list(rejection_lines(self._unlisted(self.rejections), cut)):
            yield from (*known_rejections, "")
        if self.document.destructive_tests:
            yield from production_lines(self.document, self._running, self.risks, cut, width)
            yield ""
        yield from _site(self.document, cut, with_window=not (self.proposes or self.replaces_window))
        yield from self.document.update
        yield from self._faults_in_detail() if cut is Cut.NOTHING else self._faults(cut)
        yield from self._figures(cut)
        if self.short_window:
            yield self.short_window
        for notice in self.notices:
            yield first_sentences(notice, width) if cut >= Cut.ADVICE else notice
        if cut < Cut.REMARKS:
            yield from self.remarks
        if cut is Cut.NOTHING or self.approval is not None:
            yield f"plan {self.digest}"
        for warning in self._warnings(cut):
            yield first_sentences(warning, width) if cut >= Cut.LISTS else warning
        yield from self._obstacles(cut)
        yield from self._gaps(cut)
        yield from self.offers
        if self.proposes:
            yield "NOT GRANTED YET; nothing was touched"
        elif self.refusals is not None:
            yield self._conclusion(self.refusals)
        if self.next_step:
            yield f"next: {self.next_step}"

    def _unlisted(self, findings: Sequence[Finding]) -> list[Finding]:
        return [finding for finding in findings if not is_listed(self.repairs, finding.code, finding.subject)]

    def _conclusion(self, refusals: Refusals) -> str:
        """Return the plan's last line: whether the run would be granted now."""
        if not self.document.destructive_tests:
            return "NOTHING would be broken"
        if hindered := _hindered(self.document, refusals, self.decisions, self.approval, self.trouble):
            return hindered
        if self.rejections or self.will_reject:
            return "NOT ALL CLEAR: the tests are granted, but the cluster will be REJECTED; nothing was touched"
        return _granted(self.document, self.decisions, len(self._running))

    def _gaps(self, cut: Cut) -> Iterator[str]:
        """Yield what an acceptance will lack, or may miss. No screen is too full for that."""
        if self.exceeded_limits:
            yield from _findings("may be REJECTED", self.exceeded_limits, cut, remedies=True)
        rows = self.document.stays_unproven
        if rows:
            yield from self._unproven(rows, details=cut is Cut.NOTHING)
        elif rows is not None and not self.exceeded_limits:  # None: the plan isn't for an acceptance
            yield "Nothing that we can foresee keeps the record from being complete."

    def _unproven(self, gaps: Sequence[Gap], *, details: bool) -> Iterator[str]:
        """Yield a line for each reason, with what stays unproven. It repeats a repair's text only with ``details``."""
        by_reason: dict[str, list[Gap]] = {}
        for gap in gaps:
            is_listed_above = gap.id in self.awaiting_repairs
            why = "See the repairs above." if is_listed_above and not details else joined(gap.why, gap.remedy)
            by_reason.setdefault(why, []).append(gap)
        for why, alike in by_reason.items():
            names = listed([gap.name for gap in alike], len(alike) if details else 2 * NAMED)
            yield f"will stay unproven: {names}. {why}".rstrip()

    def _faults(self, cut: Cut) -> Iterator[str]:
        """Yield the faults as a timetable or in one line, and the number of test guests, as far as ``cut`` allows."""
        running = self._running
        test_guests = self.document.test_guests
        if running and cut < Cut.TIMETABLE:
            yield from _timetable(running, self._seconds, {})
        elif running:
            yield _faults_in_short(running, cut)
        if test_guests and cut < Cut.REMARKS:
            yield f"The run creates {counted(len(test_guests), 'test guest')}, and removes what it has created."

    def _faults_in_detail(self) -> Iterator[str]:
        """Yield the timetable, the test guests, and a paragraph for each destructive test."""
        document = self.document
        seconds = self._seconds
        if not document.destructive_tests:
            return
        yield from _timetable(document.destructive_tests, seconds, self._not_running)
        yield ""
        if document.test_guests or document.trials:
            yield from staging_lines(document)
            yield ""
        for number, test in enumerate(document.destructive_tests, 1):
            refused = None if self.refusals is None or self.proposes else self.refusals.get(test.id, ())
            yield from _heading_of_test(number, test, seconds.get(test.event_id, test.expected_seconds))
            for line in (*_harm_of_test(document, test), *_consent_for_test(test, refused)):
                yield f"     {line}"
            yield ""

    def _figures(self, cut: Cut) -> Iterator[str]:
        """Yield how many tests run and how many don't, and how long they take."""
        document = self.document
        running = self._running
        scope = "only what is due" if _has_only_due(document) else SCOPE_MEANINGS[document.scope]
        breaking = f"{counted(len(running), 'test')} would break something ({scope})"
        if self.expected:
            yield breaking
            yield f"estimate: {self.expected}"
        elif running:
            yield f"{breaking}, {_total(running, sum(self._seconds.values()))}"
        else:
            yield breaking
        read_only = len(document.tests) - len(self.document.destructive_tests)
        if read_only and cut < Cut.REMARKS:
            yield f"{read_only} more only read{'s' if read_only == 1 else ''}"
        yield from _left_out(document) if cut is Cut.NOTHING else _left_out_in_short(document, cut)
        yield from not_granted([row for row in document.not_granted if cut < Cut.REPEATS or is_own(row.id)])

    def _warnings(self, cut: Cut) -> Iterator[str]:
        left_out = 0
        for alike in _by_code(self._unlisted(self.warnings)):
            if cut is not Cut.NOTHING and all(finding in self.advice for finding in alike):
                left_out += 1
            else:
                yield from _findings("warning", alike, cut, remedies=cut < Cut.REMARKS)
        if left_out and cut < Cut.REMARKS:
            yield f"Add -v to see {counted(left_out, 'warning')} about the cluster's configuration."
        yield from self._trouble("warning")

    def _trouble(self, word: str) -> list[str]:
        return [f"{word}: {reason}" for reason in self.trouble if _word_for(reason) == word]

    def _obstacles(self, cut: Cut) -> Iterator[str]:
        """Yield what is known to refuse or fail tests: the site's state, the consent, and the second signature.

        ``approval`` says why the signature is invalid. It is empty if that is valid, and None if none is needed.
        """
        yield from _predicted_outcomes(self.decisions, cut, self.rejections, self.repairs)
        for word in ("would not be proven", _REFUSED):
            yield from _first_of(self._trouble(word), cut)
        if self.proposes:  # a new consent follows, so it doesn't matter what the present one refuses
            return
        if self.refusals and cut is not Cut.NOTHING:  # in detail, each test has its own
            reasons = Counter(chain(*self.refusals.values()))
            yield from _first_of(
                [f"REFUSED for {counted(count, 'test')}: {why}" for why, count in reasons.most_common()], cut
            )
        if self.approval:
            yield f"second signature: REFUSED: {self.approval}"
        elif self.approval is not None:
            yield "second signature: valid"


def _site(document: RunPlan, cut: Cut, *, with_window: bool) -> Iterator[str]:
    """Yield the lines about the site, the consent's window, and how far the plan knows the targets."""
    kind = "SIMULATED: nothing real is touched" if document.simulated else "real"
    nodes = f": {', '.join(document.nodes)}" if cut < Cut.REMARKS else ""
    site = "" if document.site == document.cluster else f", site {document.site}"
    yield f"cluster {document.cluster} ({kind}){site}{nodes}"
    if with_window and (window := document.window):
        begin = datetime.fromisoformat(window.not_before)
        end = datetime.fromisoformat(window.not_after)
        hours = document.recurring or length((end - begin).total_seconds())
        yield f"window {begin:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M %Z}, {hours}"
    if not document.connected:
        yield "from the inventory alone: no node is chosen, guests are on their preferred nodes, others are unknown"
    elif cut is Cut.NOTHING:
        yield "targets are as roles and guests are now; each test looks again when it begins"
    if document.unplaced and cut < Cut.REMARKS:
        yield f"no preferred node, so not placed here: {', '.join(document.unplaced)}"


# --- what breaks


def _timetable(tests: Sequence[PlanEntry], seconds: Mapping[str, float], barred: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each event, or for equal ones in a row: its start, fault, targets, and what it affects.

    An event that is missing in ``seconds`` won't run, and ``barred`` may say why.
    """
    yield " from  fault"
    seconds_so_far = 0.0

    def reach(test: PlanEntry) -> str:
        """Return what the test's fault affects, or why the test won't run."""
        if test.event_id not in seconds:
            return f"{barred[test.id]}, see below" if test.id in barred else "not applicable as the cluster is now"
        return "production has left that node" if test.emptied else test.blast

    for (breaks, reached), group in groupby(_events(tests), key=lambda test: (test.breaks, reach(test))):
        alike = list(group)
        hours, minutes = divmod(round(seconds_so_far / 60), 60)
        seconds_so_far += sum(seconds.get(test.event_id, 0.0) for test in alike)
        times = f" ({len(alike)} times)" if len(alike) > 1 else ""
        what = f"{', '.join(breaks) or UNSAID} on {_places(alike)}{times}"
        line = f"{hours:>2}:{minutes:02}  {what}"
        yield f"{line}: {reached}" if reached else line


def _faults_in_short(tests: Sequence[PlanEntry], cut: Cut) -> str:
    """Return each kind of fault once, with its targets or how often it comes."""
    of_kind: dict[str, list[PlanEntry]] = {}
    for test in _events(tests):
        kinds = test.families if cut >= Cut.ADVICE else test.breaks  # families are fewer, and save room
        for kind in kinds or ["unnamed faults"]:
            of_kind.setdefault(kind, []).append(test)
    if len(of_kind) > 2 * NAMED or cut >= Cut.LISTS:
        with_counts = (f"{kind} ({len(alike)})" if len(alike) > 1 else kind for kind, alike in of_kind.items())
        return f"faults: {', '.join(with_counts)}"
    with_targets = (f"{kind} on {_places(alike)}" for kind, alike in of_kind.items())
    return f"faults: {'; '.join(with_targets)}"


def _events(tests: Sequence[PlanEntry]) -> list[PlanEntry]:
    """Return one test for each event."""
    return list({test.event_id: test for test in tests}.values())


def _places(tests: Sequence[PlanEntry]) -> str:
    places = list(dict.fromkeys(map(_where, tests)))
    if len(places) > NAMED:
        places = [*places[:NAMED], "…"]
    return ", ".join(places)


def _where(test: PlanEntry) -> str:
    """Return the test's target, or its role if the node isn't known yet."""
    if test.only_restores and len(test.targets) > 1:
        return f"{len(test.targets)} guests in turn"
    return test.targets[0].name if len(test.targets) == 1 else test.role or "the cluster"


def _has_only_due(document: RunPlan) -> bool:
    return any(test.finding and test.finding["code"] == NOT_DUE.name for test in document.not_selected)


def _not_selected(document: RunPlan) -> str:
    """Return the words for tests that weren't selected. The plan of an acceptance lists its gaps separately."""
    if _has_only_due(document):
        return "not due"
    if document.stays_unproven is not None:
        return "not part of the acceptance"
    return "left out, so the verdict will be partial"


def _left_out_in_short(document: RunPlan, cut: Cut) -> Iterator[str]:
    """Yield how many tests are left out under each heading, and why some can't be proven."""
    left_out = {
        "not applicable": document.not_applicable,
        "waived": document.waived,
        "not proven": document.unprovable,
        "not covered": document.not_granted,
        _not_selected(document): document.not_selected,
    }
    counts = [f"{len(tests)} {word}" for word, tests in left_out.items() if tests]
    if counts and not document.update:
        yield f"other tests: {', '.join(counts)}"
    if cut >= Cut.REMARKS:
        return
    for reason, rows in grouped(document.unprovable, lambda row: row.reason).items():
        yield f"{_UNPROVEN}: {reason}"
        if cut < Cut.REPEATS:
            yield f"  tests: {_names([row.id for row in rows])}"


def not_granted(rows: Sequence[LeftOutTest]) -> Iterator[str]:
    """Yield the tests that are left out for want of a consent of their own, and how to ask for it."""
    for reason, remedy in dict.fromkeys((row.reason, row.remedy) for row in rows):
        yield f"not covered, because {reason}: {_names([row.id for row in rows if row.reason == reason])}"
        yield f"  what to do: {remedy}"


# --- what is known beforehand


_REFUSED = "would be REFUSED"
_UNPROVEN = "will be NOT PROVEN"
_APART = "does not apply"
_REJECTED = "will be REJECTED"
_NOT_RUN = (_REFUSED, _UNPROVEN, _APART)


def _outcomes(decisions: Decisions) -> dict[str, dict[str, Sequence[Finding]]]:
    """Return the predicted outcomes, such as "would be REFUSED": outcome → test id → its findings."""
    outcomes: dict[str, dict[str, Sequence[Finding]]] = {}
    for name, decision in decisions.items():
        does_not_apply = all(finding.verdict == "not applicable" for finding in decision.skipped)
        reasons = {
            _REFUSED: decision.refused,
            "may be REFUSED": decision.doubts,
            _REJECTED: decision.predicted,
            _APART if does_not_apply else _UNPROVEN: decision.skipped,
        }
        for word, findings in reasons.items():
            if findings:
                outcomes.setdefault(word, {})[name] = findings
    return outcomes


def _predicted_outcomes(
    decisions: Decisions, cut: Cut, told: Sequence[Finding], repairs: Sequence[Repair]
) -> Iterator[str]:
    """Yield the predicted outcomes, grouped by their findings' code: the findings, their remedies, and the tests.

    The page already has the remedies of the findings in ``told``. Only its details repeat a cause of the ``repairs``.
    """
    for word, findings_by_test in _outcomes(decisions).items():
        if word in (_APART, _UNPROVEN) and cut >= Cut.REMARKS:  # the conclusion counts them
            continue
        findings = list(dict.fromkeys(chain(*findings_by_test.values())))
        if cut is not Cut.NOTHING:
            findings = [finding for finding in findings if not is_listed(repairs, finding.code, finding.subject)]
        for alike in _by_code(findings):
            is_told = all(finding in told for finding in alike)
            yield from _findings(word, alike, cut, remedies=cut < Cut.ADVICE and not is_told)
            if cut < Cut.REPEATS:
                yield f"  tests: {_tests_with(alike[0].code, findings_by_test, len(decisions))}"
    if any(decision.doubts for decision in decisions.values()) and cut < Cut.REMARKS:
        yield "“may be” depends on the node that the run picks for the test, or on work that has to end first"


def _by_code(findings: Sequence[Finding]) -> list[list[Finding]]:
    return list(grouped(findings, lambda finding: finding.code).values())


def _tests_with(code: str, findings_by_test: Mapping[str, Sequence[Finding]], total: int) -> str:
    """Return the names of the tests that have a finding with that code, or that all have one."""
    tests = []
    for name, findings in findings_by_test.items():
        if any(finding.code == code for finding in findings):
            tests.append(name)
    return f"all {total}" if len(tests) == total > 1 else _names(tests)


def _findings(word: str, alike: Sequence[Finding], cut: Cut, *, remedies: bool) -> Iterator[str]:
    """Yield findings with the same code, and then each of their remedies once."""
    shown = alike if cut is Cut.NOTHING else alike[: NAMED if cut < Cut.REPEATS else 1]
    yield from _with_the_rest([f"{word}: {finding.text}" for finding in shown], len(alike))
    if remedies:
        yield from dict.fromkeys(f"  what to do: {finding.remedy}" for finding in shown if finding.remedy)


def _first_of(lines: Sequence[str], cut: Cut) -> list[str]:
    """Return as many of these reasons as there is room for, and count the others."""
    shown = lines if cut is Cut.NOTHING else lines[: NAMED if cut < Cut.ADVICE else 1]
    return _with_the_rest(shown, len(lines))


def _with_the_rest(lines: Sequence[str], total: int) -> list[str]:
    """Return the lines; the last one says how many of the total aren't among them."""
    if len(lines) == total:
        return list(lines)
    return [*lines[:-1], f"{lines[-1]} (and {total - len(lines)} more)"]


def _word_for(reason: RunObstacle) -> str:
    if reason.blocks:
        return _REFUSED
    return "warning" if reason.warns else "would not be proven"


def _names(tests: Sequence[str]) -> str:
    """Return the tests as ``-k`` takes them: without their files."""
    return ", ".join(without_file(test) for test in tests)


# --- each test in detail


def _left_out(document: RunPlan) -> Iterator[str]:
    rows_of = {"waived": document.waived, "not applicable": document.not_applicable, "not proven": document.unprovable}
    for word, rows in rows_of.items():
        for row in rows:
            yield f"{word}: {row.id}: {row.reason}"
    if left_out := document.not_selected:
        yield f"{_not_selected(document)}: {', '.join(row.id for row in left_out)}"


def _heading_of_test(number: int, test: PlanEntry, seconds: float) -> Iterator[str]:
    """Yield a test's first three lines: its faults with targets and duration, its title, and its id."""
    targets = ", ".join(test.target_names)
    if len(test.target_names) > 1 and not test.only_restores:
        targets = f"one of {targets}"
    role = f" ({test.role})" if test.role else ""
    faults = ", ".join(test.breaks) or UNSAID
    duration = f"about {length(seconds)}" if seconds else "duration unknown"
    yield f"{number:>3}  {faults}, on {targets}{role}: {duration}"
    yield f"     {test.title}"
    yield f"     {test.id}"


def _harm_of_test(document: RunPlan, test: PlanEntry) -> Iterator[str]:
    """Yield what the test can do to the site: its shell commands, the guests that may go down, further faults."""
    for kind, fault in (test.shell_faults or {}).items():
        yield f"{kind} runs {fault.inject!r} as root, and undoes it with {fault.undo!r}"
    yield from _guests_that_go_down(document, test)
    if test.second_node:
        yield "so may the guests of any second node"
    if (test.in_a_row or 1) > 1:
        yield f"it injects up to {test.in_a_row} faults in a row, which may hit any node"
    if test.site_reset:
        yield "may reset more than its victim (site_reset)"
    if test.may:
        yield f"where that is consented to, also: {', '.join(test.may)}"
    if test.combined:
        yield "a second fault comes while the first is not over (combined)"


def _guests_that_go_down(document: RunPlan, test: PlanEntry) -> Iterator[str]:
    """Yield a line for each possible target of the test, with the guests that may then go down."""
    if test.spares_guests:
        yield "no guest goes down"
        return
    for target in test.targets:
        where = f"if it is {target.name}, " if len(test.target_names) > 1 else ""
        guests = ", ".join(map(_guest, document.guests_down(test, target)))
        yield f"{where}may go down: {guests or 'no guest'}"


def _consent_for_test(test: PlanEntry, refused: Sequence[str] | None) -> list[str]:
    """Return what the consent says about the test. ``refused`` is None if it wasn't asked."""
    label = f"consent for {', '.join(test.families) or 'whatever it breaks'}"
    if refused is None:
        return [f"{label}: needed"]
    if not refused:
        return [f"{label}: granted"]
    return [f"{label}: REFUSED: {reason}" for reason in refused]


def _guest(guest: HitGuest) -> str:
    """Return the guest's id and name, with remarks unless it is in HA, in the inventory, and permitted."""
    name = f"{guest.id} {guest.name}".strip()
    if guest.ha and guest.listed and guest.permitted:
        return name
    remarks = []
    if not guest.ha:
        remarks.append("not in HA")
    if not guest.listed:
        remarks.append("not in the inventory")
    remarks.append("permitted" if guest.permitted else "NOT PERMITTED")
    return f"{name} ({', '.join(remarks)})"


# --- the end


def _total(destructive: Sequence[PlanEntry], seconds: float) -> str:
    silent = sum(not test.expected_seconds for test in destructive)
    more = f", and {silent} without an estimate" if silent else ""
    return f"{as_range(seconds)} in all{more}"


def _hindered(
    document: RunPlan, refusals: Refusals, decisions: Decisions, approval: str | None, trouble: Sequence[RunObstacle]
) -> str | None:
    """Return the last line of a plan whose tests would be refused or rejected; None for any other.

    ``approval`` says why the second signature is invalid.
    """
    count = len(document.destructive_tests)
    refused_by_site = {name for name, decision in decisions.items() if decision.refused}
    unconsented = {name for name, reasons in refusals.items() if reasons}
    if unconsented:
        return f"REFUSED now: {len(unconsented | refused_by_site)} of {count}; nothing was touched"
    if approval:
        return "REFUSED now: the consent grants it, and the second signature is missing; nothing was touched"
    site_refuses_all = refused_by_site and len(refused_by_site) == len(decisions)
    if any(reason.blocks for reason in trouble) or site_refuses_all:
        return "REFUSED now: the consent grants it, and the cluster is not ready for it; nothing was touched"
    if foreseen_trouble := _foreseen(decisions):
        tests = counted(count, "test")
        return f"NOT ALL CLEAR: of {tests}, {foreseen_trouble}; the others are granted; nothing was touched"
    return None


def _foreseen(decisions: Decisions) -> str:
    """Return how many tests would be refused or rejected, in words; empty if none."""
    counts = {
        "would be refused": sum(bool(decision.refused) for decision in decisions.values()),
        "may be refused": sum(bool(decision.doubts) for decision in decisions.values()),
        "will be rejected": sum(bool(decision.predicted) for decision in decisions.values()),
    }
    return ", ".join(f"{number} {words}" for words, number in counts.items() if number)


def _granted(document: RunPlan, decisions: Decisions, running: int) -> str:
    """Return the last line of a granted plan: how many tests run, and how many will skip themselves."""
    skipping = len(_outcomes(decisions).get(_UNPROVEN, ()))
    others = ""
    if unproven := skipping + len(document.unprovable):
        others += f"; {unproven} more will not be proven"
    if not_applicable := len(document.destructive_tests) - running - skipping:
        others += f"; {not_applicable} more {'does' if not_applicable == 1 else 'do'} not apply"
    granted = str(running) if others else f"all {running}"
    why = ", because the cluster is simulated" if document.simulated and not document.window else ""
    return f"GRANTED now: {granted}{why}{others}; nothing was touched"
