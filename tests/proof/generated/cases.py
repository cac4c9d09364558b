"""Draw a whole case from a seed: a generated site, a command, neighbours, perhaps a defect, and perhaps a mishap.

Each option has its own lot for each seed, and the best lot wins. So a new option changes only the cases that take it.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import count
from random import Random

from tests.proof.generated import bmcs, designs, kept_seeds, neighbours
from tests.proof.generated.healthy_site import Site, draw
from tests.proof.generated.mishaps import MISHAPS, PHASES, Mishap
from tests.proof.generated.suitable import (
    BOOTING_TESTS,
    NODE_TESTS,
    PLANTED,
    REGRESSED,
    TESTS,
    catching,
    suitable,
    takes_test_guests,
)

COMMANDS = {"quick": 2.0, "night": 6.0, "update": 2.0}
"""A run with the quick preset, a run with a few tests of the night, and an update; each with its weight."""
_POWER_CUTS = ("::test_power_loss_of_one_node", "::test_failback")
_ALLOWS_STOPS = "with restart_once and stops_for_memory"


@dataclass(frozen=True)
class Case:
    seed: int
    site: Site
    command: str
    production: str
    tests: tuple[str, ...]
    """The selection of a night."""
    node: str
    """The only node that a run tests, or the one on which an update's command fails; empty if there is none."""
    role: str
    """The role that a night tests if it has no node."""
    defect: str
    """A shipped defect, or the regression that an update brings; empty if there is none."""
    mishap: Mishap | None
    continues: bool
    """Whether the administrator types ``--continue`` after a failure. Otherwise a stopped update is released."""
    begins_with: str = ""
    """The node that an update's first command names with ``--node``. Its second one continues with the others."""
    design: designs.Design | None = None
    if_due: bool = False
    current: str = ""
    """The node that has had the new software for long, so that ``--if-due`` skips it."""
    odd_bmcs: bmcs.Bmcs | None = None
    neighbours: tuple[str, ...] = ()
    allows_stops: bool = False
    """Whether the consent may restart each HA VM once, and shut down each guest without HA for its memory."""

    @property
    def is_interrupted(self) -> bool:
        return self.odd_bmcs is not None and self.odd_bmcs.interrupted_after is not None

    @property
    def cuts_power(self) -> bool:
        """Whether it has a test that cuts a node's power, if the nodes have BMCs."""
        return self.command == "quick" or any(test.endswith(_POWER_CUTS) for test in self.tests)

    @property
    def is_healthy(self) -> bool:
        return not self.defect and self.mishap is None and not self.is_interrupted

    def __str__(self) -> str:
        """Describe the case in one line."""
        command = "update" if self.command == "update" else f"{self.command}, production {self.production}"
        parts = [command, *(test.partition("::test_")[2] for test in self.tests)]
        if self.node:
            parts.append(f"its command fails on {self.node}" if self.command == "update" else f"on {self.node}")
        if self.design:
            parts.append(str(self.design))
        if self.role:
            parts.append(f"on {self.role}")
        if self.begins_with:
            parts.append(f"at first only {self.begins_with}")
        if self.if_due:
            parts.append(f"if due ({self.current or 'no node'} is current)")
        if self.odd_bmcs:
            parts.append(str(self.odd_bmcs))
        if self.neighbours:
            parts.append(neighbours.MARK + " + ".join(self.neighbours))
        if self.allows_stops:
            parts.append(_ALLOWS_STOPS)
        wrong = [f"defect {self.defect}"] * bool(self.defect) + [f"mishap {self.mishap}"] * bool(self.mishap)
        if wrong and self.continues:
            wrong.append("continued")
        if self.design and self.design.danger:
            wrong.append(f"danger {self.design.danger}")
        return f"{', '.join(parts)}; {', '.join(wrong) or 'healthy'}; site {self.site.seed}: {self.site}"


class Lots:
    """The choices of one seed."""

    def __init__(self, seed: int) -> None:
        self._seed = seed

    def chance(self, part: str) -> Random:
        return Random(f"case {self._seed} {part}")

    def happens(self, part: str, share: float) -> bool:
        return self.chance(part).random() < share

    def ranked(self, part: str, weights: Mapping[str, float]) -> list[str]:
        """Return the options in a random order. Each is the first as often as its weight says."""
        return sorted(weights, key=lambda option: self.chance(f"{part} {option}").expovariate(weights[option]))

    def may_draw(self, words: str) -> bool:
        """Return whether the case may get what is described so. A kept seed gets nothing that it was kept without."""
        return words in kept_seeds.read().get(self._seed, words)

    def one_of(self, part: str, options: Iterable[str]) -> str:
        return self.ranked(part, dict.fromkeys(options, 1.0))[0]


def draw_case(seed: int) -> Case:
    """Return the case of that seed. A defect is written for the usual design, and for a site without neighbours."""
    case = _usual_case(seed)
    lots = Lots(seed)
    if case.defect:
        return case
    if lots.happens("has a design", 0.7) and lots.may_draw(designs.MARK):
        design = designs.draw(lots.chance("design"), case.site, case.tests, may_endanger=case.is_healthy)
        case = replace(case, design=design)
    names = []
    for name, neighbour in neighbours.NEIGHBOURS.items():
        if lots.happens(f"neighbour {name}", neighbour.share) and neighbour.suits(case) and lots.may_draw(name):
            names.append(name)
    return replace(case, neighbours=tuple(names), allows_stops=_allows_stops(lots, case))


def _allows_stops(lots: Lots, case: Case) -> bool:
    """Only a run that spares production uses these permissions. Restarts leave no live migration for a mishap."""
    if case.command == "update" or case.production != "spare":
        return False
    if case.mishap and MISHAPS[case.mishap.name].needs_live_migration:
        return False
    return lots.happens("allows stops", 0.3) and lots.may_draw(_ALLOWS_STOPS)


def _usual_case(seed: int) -> Case:
    lots = Lots(seed)
    site = _site(lots)
    command = lots.ranked("command", COMMANDS)[0]
    production = "spare"
    if command != "update":
        production = lots.ranked("production", {"spare": 6, "once": 1, "all": 3})[0]
    mishap = _mishap(lots, site, command, production)
    defect = _defect(lots, site, command, share=0.15 if mishap else 0.7)
    node = _node(lots, site, command, mishap)
    is_update = command == "update"
    if_due = is_update and lots.happens("if due", 0.25)
    current = lots.one_of("current node", site.nodes) if if_due and not defect and not mishap else ""
    candidates = [name for name in site.nodes if name != current]
    case = Case(
        seed=seed,
        site=site,
        command=command,
        production=production,
        tests=_tests(lots, site, defect, mishap) if command == "night" else (),
        node=node,
        role=lots.one_of("role", ("crm-master", "other-1")) if command == "night" and not node else "",
        defect=defect,
        mishap=mishap,
        continues=lots.happens("continues", 0.5 if command == "update" else 0.2),
        begins_with=lots.one_of("first node", candidates) if is_update and lots.happens("names a node", 0.25) else "",
        if_due=if_due,
        current=current,
    )
    return replace(case, odd_bmcs=_odd_bmcs(lots, case))


def _odd_bmcs(lots: Lots, case: Case) -> bmcs.Bmcs | None:
    """Draw how the BMCs behave. A seed that was kept with ordinary ones still has those."""
    may_interrupt = case.cuts_power and case.is_healthy
    if any(bmc.get("state") == "absent" for bmc in case.site.simulator["bmcs"]):
        return None
    if not lots.happens("has odd BMCs", 0.9 if may_interrupt else 0.4) or not lots.may_draw(bmcs.MARK):
        return None
    return bmcs.draw(lots.chance("odd BMCs"), may_interrupt=may_interrupt)


def _site(lots: Lots) -> Site:
    """Return a site with guests under HA. Most are small and boot quickly, because site time costs CPU time."""
    nodes, guests, boot_seconds = (6, 20, 600) if lots.happens("larger site", 0.05) else (4, 8, 180)
    for attempt in count():
        site = draw(lots.chance(f"site {attempt}").randrange(1_000_000))
        is_small = len(site.nodes) <= nodes and len(site.guests) <= guests
        is_quick = is_small and site.simulator["boot_seconds"] <= boot_seconds
        if is_quick and len(site.kept_running) >= 2 and takes_test_guests(site):
            return site
    raise AssertionError("unreachable")


def _fullest(site: Site) -> str:
    return Counter(guest["node"] for guest in site.kept_running).most_common(1)[0][0]


def _mishap(lots: Lots, site: Site, command: str, production: str) -> Mishap | None:
    if not lots.happens("has a mishap", 0.6):
        return None
    moving = [guest for guest in site.kept_running if guest["node"] == _fullest(site)]
    migrates_live = production == "spare" and any(guest["id"].startswith("vm:") for guest in moving)
    weights = {name: kind.weight for name, kind in MISHAPS.items() if migrates_live or not kind.needs_live_migration}
    ranked = lots.ranked("mishap", weights)
    name = next(filter(lots.may_draw, ranked), ranked[0])
    steps = MISHAPS[name].steps(len(moving), spared=production == "spare")
    mishap = Mishap(name, lots.chance("step").choice(steps), lots.chance("details").randrange(1000))
    if command == "update" and mishap.is_between_runs:
        return replace(mishap, step=0)  # the failing command ends the first run, however few guests have moved
    kind = MISHAPS[name]
    if kind.phases and (kind.only_in_phases or lots.happens("strikes late", 0.5)):
        phase = lots.one_of("phase", kind.phases)
        if lots.may_draw(PHASES[phase].words):
            return replace(mishap, phase=phase)
    return mishap


def _defect(lots: Lots, site: Site, command: str, share: float) -> str:
    if not lots.happens("has a defect", share):
        return ""
    if command == "update":
        return lots.one_of("regression", suitable(REGRESSED, site))
    return lots.one_of("defect", (name for name in suitable(PLANTED, site) if catching(name, site)))


def _node(lots: Lots, site: Site, command: str, mishap: Mishap | None) -> str:
    if mishap is None:
        return ""
    if command != "update":
        return _fullest(site)  # its guests make the steps that the mishap waits for
    return lots.one_of("failing node", site.nodes) if mishap.is_between_runs else ""


def _tests(lots: Lots, site: Site, defect: str, mishap: Mishap | None) -> tuple[str, ...]:
    """Return the tests that catch the defect, and one or two more. Those of the same file are likelier."""
    catches = catching(defect, site) if defect else []
    files = {test.partition("::")[0] for test in catches}
    table = TESTS
    if mishap:
        table = BOOTING_TESTS if MISHAPS[mishap.name].needs_boot else NODE_TESTS
    others = [test for test in suitable(table, site) if test not in catches]
    weights = {test: 8.0 if test.partition("::")[0] in files else 1.0 for test in others}
    number = lots.chance("number of tests").choice((1, 1, 2))
    return tuple(sorted([*catches, *lots.ranked("tests", weights)[:number]]))
