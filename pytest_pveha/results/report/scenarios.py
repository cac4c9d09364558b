"""The table of scenarios: what was broken, on which node, the main figure and the verdict.

The runs of a scenario (its roles, guests or links) share a row that expands. The table can be filtered by verdict, node
and guest with CSS alone: the n-th node is the class ``nN`` of an option and of its runs, and the style has a rule for
each of the first ``OPTIONS`` classes.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from markupsafe import Markup

from pytest_pveha.judge import display_names
from pytest_pveha.judge.classic import classic_of
from pytest_pveha.judge.slow_phase import only_late
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.judge.timeline import ChartedFault, TestTimeline
from pytest_pveha.results.report import margins, places, result_texts, svg
from pytest_pveha.results.report.badges import WORST_FIRST, Badge, of_test, worst
from pytest_pveha.terms import words
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.pytest_ids import without_target

OPTIONS: Final = 60
"""How many nodes, and how many guests, can be chosen in the filter."""
MOST_RUNS: Final = 100
"""How many runs of a scenario have a row: the worst ones."""
_MOST_NAMES: Final = 3
_ONLY_LATE: Final = "A guest was late; all else passed."


@dataclass(frozen=True, slots=True)
class Margin:
    """A figure against its objective."""

    drawing: Markup | None
    """None if the objective is no positive number."""
    figure: str
    objective: str
    about: str
    """Which measure of whom."""


@dataclass(frozen=True, slots=True)
class TestRow:
    """One test with its own row."""

    id: str
    title: str
    anchor: str
    """The place of the test's details in the page; empty if it has none there."""
    what: str
    where: str
    role: str
    verdict: Badge
    margin: Margin | None
    css: str
    """The classes by which the filter finds it."""
    name: str
    """The short name; the title is the test's promise."""
    note: str
    """What the verdict doesn't say: a caveat, or that only a late guest failed the test."""

    @property
    def place(self) -> str:
        return places.of_test(self.id)


@dataclass(frozen=True, slots=True)
class ScenarioRows:
    """The runs of one test function. With more than one, the first row sums them up."""

    title: str
    what: str
    where: str
    verdict: Badge
    margin: Margin | None
    counts: str
    """How many runs have which verdict."""
    runs: tuple[TestRow, ...]
    hidden: int
    """How many more runs have no row. None of them is worse than those that have one."""


@dataclass(frozen=True, slots=True)
class Option:
    """A choice of the filter."""

    css: str
    text: str


@dataclass(frozen=True, slots=True)
class ScenarioTable:
    """The scenarios with the choices of the filter."""

    scenarios: tuple[ScenarioRows, ...]
    verdicts: tuple[Option, ...]
    nodes: tuple[Option, ...]
    guests: tuple[Option, ...]
    more_guests: int
    """How many guests can't be chosen, because there are too many."""


def by_function(tests: Iterable[JudgedTest]) -> dict[str, list[JudgedTest]]:
    """Return the tests of each test function, the worst first."""
    groups = grouped(tests, lambda test: without_target(test.id))
    return {name: sorted(group, key=_badness, reverse=True) for name, group in groups.items()}


def table(
    tests: Sequence[JudgedTest],
    timelines: Mapping[str, TestTimeline],
    anchors: Mapping[str, str],
    names: Mapping[str, str],
) -> ScenarioTable:
    """Return the table of these tests.

    Args:
        timelines: each test's timeline, if it has one, by the test's id.
        anchors: the places of single tests' details, by the test's id.
        names: the names that people use for guests, by id.
    """
    faults_by_test = {test.id: timelines[test.id].broken if test.id in timelines else () for test in tests}
    hit_nodes: set[str] = set()
    for faults in faults_by_test.values():
        hit_nodes.update(nodes_hit(faults))
    nodes = sorted(hit_nodes, key=_natural)[:OPTIONS]
    guests, more_guests = _guests(tests)
    css_classes = {name: f"n{number}" for number, name in enumerate(nodes, start=1)}
    css_classes |= {name: f"g{number}" for number, name in enumerate(guests, start=1)}
    scenarios = []
    for group in by_function(tests).values():
        runs = tuple(_run(test, faults_by_test[test.id], anchors, names, css_classes) for test in group[:MOST_RUNS])
        scenarios.append(_scenario(group, runs))
    badge_by_css = {shown.css: shown for shown in map(of_test, tests)}
    return ScenarioTable(
        scenarios=tuple(scenarios),
        verdicts=tuple(Option(f"v-{css}", shown.text) for css, shown in badge_by_css.items()),
        nodes=tuple(Option(css_classes[node], node) for node in nodes),
        guests=tuple(Option(css_classes[guest], names.get(guest, guest)) for guest in guests),
        more_guests=more_guests,
    )


def _scenario(tests: Sequence[JudgedTest], runs: tuple[TestRow, ...]) -> ScenarioRows:
    """Return the rows of one test function. ``runs`` are those of its worst tests, the worst first."""
    return ScenarioRows(
        title=runs[0].title,
        what=_some(dict.fromkeys(run.what for run in runs)),
        where=_some(sorted({run.where for run in runs}, key=_natural)),
        verdict=worst(run.verdict for run in runs),
        margin=runs[0].margin,
        counts=result_texts.counted(map(result_texts.word_of_test, tests)),
        runs=runs,
        hidden=len(tests) - len(runs),
    )


def filters() -> list[str]:
    """Return the classes of all options that the filter may have. The style has a rule for each."""
    numbered = (f"{kind}{number}" for kind in "ng" for number in range(1, OPTIONS + 1))
    return [*(f"v-{css}" for css in WORST_FIRST), *numbered]


def _run(
    test: JudgedTest,
    broken: Sequence[ChartedFault],
    anchors: Mapping[str, str],
    names: Mapping[str, str],
    classes: Mapping[str, str],
) -> TestRow:
    """Return the row of one test. ``classes`` has the filter's CSS class of each node and guest."""
    verdict = of_test(test)
    concerned = dict.fromkeys((*nodes_hit(broken), *timed_guests(test), *_hit(broken)))
    css = [f"v-{verdict.css}", *(classes[name] for name in concerned if name in classes)]
    return TestRow(
        id=test.id,
        title=test.heading,
        anchor=anchors.get(test.id, ""),
        what=_some(dict.fromkeys(each.fault.replace("-", " ") for each in broken)) or "nothing",
        where=where(broken, names),
        role=display_names.target(test.id),
        verdict=verdict,
        margin=_margin(_figure_beside_result(test), names),
        css=" ".join(css),
        name=name_of(test),
        note=_note(test),
    )


def name_of(test: JudgedTest) -> str:
    """Return the test's short name. It begins with what page one calls its classic test."""
    own = words.scenario(test.id)
    shown = classic_of(test.scenario)
    if shown is None or own in shown.name.lower():
        return shown.name if shown else words.capital(own)
    return f"{shown.name} ({own})"


def timed_guests(test: JudgedTest) -> list[str]:
    """Return the guests that the test is about. It watches the others too, but only that nothing happens to them."""
    main = _shown_claim(test)
    about = [claim for claim in test.claims if claim.verdict == "rejected" or (main and claim.measure == main.measure)]
    return list(dict.fromkeys(claim.subject for claim in about if ":" in claim.subject))


def _shown_claim(test: JudgedTest) -> Claim | None:
    """Return the test's main figure, as page one has it. A test without one shows what failed, or nearly did."""
    figures = [claim for claim in test.claims if claim.op != "none"]  # "1, none" tells nobody anything
    return result_texts.main_claim(test) or margins.tightest(figures)


def _figure_beside_result(test: JudgedTest) -> Claim | None:
    """A figure that was met must not adorn a failure."""
    claim = _shown_claim(test)
    return None if claim and claim.verdict == "accepted" and test.verdict == "rejected" else claim


def _note(test: JudgedTest) -> str:
    """Return what the row's verdict and figure don't say: the whole downtime, a caveat or a warning."""
    if only_late(test.findings):
        return _ONLY_LATE
    result = result_texts.of_test(test)
    downtime = f"Guests were {result.measured}." if result.measured and result.claim is None else ""
    warned = "With a warning." if test.is_accepted and test.findings else ""
    unread = result_texts.FILES_UNREAD if result_texts.has_unread_files(test) else ""
    return words.joined(downtime, unread, result_texts.caveat(test) or warned)


def _margin(claim: Claim | None, names: Mapping[str, str]) -> Margin | None:
    """Return the claim's figure and objective, with a small drawing if the objective is a positive number."""
    if claim is None:
        return None
    drawing = None
    if margins.used(claim) is not None and claim.low is not None and claim.objective is not None:
        origin = margins.origin(claim)
        drawing = svg.margin(claim.value, claim.low, claim.high, claim.objective, claim.verdict, origin=origin)
    about = result_texts.measure_name(claim.measure)
    if claim.subject != "cluster":
        about += f" of {result_texts.subject_name(claim, names)}"
    return Margin(drawing, claim.figure, claim.objective_text, about)


def _hit(broken: Sequence[ChartedFault]) -> list[str]:
    return [words.clean(name) for each in broken for name in each.of]


def nodes_hit(broken: Sequence[ChartedFault]) -> list[str]:
    """Return the nodes that the faults were aimed at; a guest's id has a colon."""
    return [
        words.clean(name) for each in broken for name in (*([each.node] if each.node else each.of),) if ":" not in name
    ]


def where(broken: Sequence[ChartedFault], names: Mapping[str, str]) -> str:
    places = []
    for each in broken:
        hit = ", ".join(names.get(name, name) for name in map(words.clean, each.of))
        places.append(f"{hit} on {words.clean(each.node)}" if each.node and each.node not in each.of else hit)
    return "; ".join(dict.fromkeys(places))


def _guests(tests: Sequence[JudgedTest]) -> tuple[list[str], int]:
    """Return the guests for the filter, the worst ones if there are too many, and how many are left out."""
    strains: dict[str, tuple[int, float]] = {}
    for test in tests:
        timed = set(timed_guests(test))
        for claim in test.claims:
            if claim.subject in timed:
                strains[claim.subject] = max(margins.strain(claim), strains.get(claim.subject, (0, -1.0)))
    chosen = sorted(strains, key=lambda guest: strains[guest], reverse=True)[:OPTIONS]
    return sorted(chosen, key=_natural), len(strains) - len(chosen)


def _badness(test: JudgedTest) -> tuple[int, tuple[int, float], float]:
    """Return a sort key that is greatest for the worst test, or else for the one whose figure is worst."""
    claim = _shown_claim(test)
    rank = -WORST_FIRST.index(of_test(test).css)
    if claim is None:
        return rank, (0, -1.0), 0.0
    return rank, margins.strain(claim), claim.at_worst  # the last one decides without an objective


def _some(names: Iterable[str]) -> str:
    """Return the first names, and how many more there are."""
    return abridged(filter(None, names), _MOST_NAMES)


def _natural(name: str) -> list[tuple[int, str]]:
    """Return a sort key that puts ``pve9`` before ``pve10``."""
    return [(int(part), "") if part.isdecimal() else (-1, part) for part in re.split(r"(\d+)", name)]
