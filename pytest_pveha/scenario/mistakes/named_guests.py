"""Read from a test's source which guests it migrates, and which of its claims about guests can't be decided."""

import ast
import inspect
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from pytest_pveha.base.errors import UsageError
from pytest_pveha.inventory import InventoryFile, parse_duration
from pytest_pveha.inventory.workload import Guest, Probe
from pytest_pveha.observe.watchers import agents, applications
from pytest_pveha.scenario.mistakes.certain_code import CertainCode, Function, definition_of
from pytest_pveha.scenario.mistakes.corrections import is_ours
from pytest_pveha.scenario.named_handles import id_in_inventory
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.handle_arguments import GUEST
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.signatures import signature

_OUTAGES: Final = ("downtime", "recovery_time")
"""The measures that a guest's probes time."""
_RECIPES: Final = "docs/how-to/test-your-application.md"


class LiveMigration(NamedTuple):
    """A test whose only faults are migrations, which are live for a VM."""

    guest: str | None
    """The one guest that it migrates; None if the source doesn't tell."""


class NamedGuests:
    """What one test's source says about the inventory's guests. It says nothing if we can't read the source.

    Args:
        fixtures: the functions of the fixtures that the test uses, by name.
        params: the values that the test is parametrised with.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        inventory: InventoryFile,
        fixtures: Mapping[str, Callable[..., Any]],
        params: Mapping[str, object],
    ) -> None:
        self._inventory = inventory
        self._fixtures = fixtures
        self._params = params
        self._parts: list[ast.AST] = []
        if (definition := definition_of(function)) is not None:
            self._code = CertainCode(definition, inspect.unwrap(function), fixtures)
            self._parts = list(ast.walk(definition))

    def live_migration(self) -> LiveMigration | None:
        """Return the migration if the test uses ``faults`` for nothing else, and never relocates; else None."""
        for fixture in self._fixtures.values():
            if not is_ours(fixture) and "faults" in signature(fixture).parameters:
                return None
        moves = self._calls("faults.guest_moved")
        uses = [part for part in self._parts if isinstance(part, ast.Name) and part.id == "faults"]
        if not moves or len(uses) > len(moves):
            return None
        moved: set[str | None] = set()
        for move in moves:
            keywords = {keyword.arg: keyword.value for keyword in move.keywords}
            if None in keywords or ("alive" in keywords and self._code.literal(keywords["alive"]) is not True):
                return None
            guests = self._guests(move.args[0] if move.args else keywords.get("guest"))
            moved.add(guests[0].id if len(guests) == 1 else None)
        return LiveMigration(moved.pop() if len(moved) == 1 else None)

    def spared_targets(self) -> Iterator[str]:
        """Warn of each fault that would stop a production guest, if the run must spare production."""
        production = self._inventory.production
        relocations = [move for move in self._calls("faults.guest_moved") if self._relocates(move)]
        for call in (*self._calls("faults.guest_killed"), *self._calls("faults.bridge_down"), *relocations):
            if never_crashes(production) and call.args and (guests := self._guests(call.args[0])):
                yield (
                    f"with production: {production}, the run refuses to stop {some([guest.id for guest in guests])}. "
                    "Break the fixture `guest`, which then is a test guest, or add `--production all`"
                )

    def _relocates(self, move: ast.Call) -> bool:
        return any(word.arg == "alive" and self._code.literal(word.value) is False for word in move.keywords)

    def undecidable_claims(self) -> Iterator[str]:
        """Yield a sentence for each claim whose result will probably be "can't tell", whatever the cluster does."""
        for claim in self._calls("run.claim"):
            measure = self._code.assigned_to(claim.args[0]) if claim.args else None
            if not isinstance(measure, ast.Call) or not measure.args:
                continue
            called = self._code.meaning(measure.func)
            if not isinstance(called, Function) or called.function.__name__ not in _OUTAGES:
                continue
            guests = self._guests(measure.args[0])
            if called.function.__name__ == "recovery_time":
                yield from self._spared(guests)
            yield from self._probed_too_seldom(guests, claim)

    def unwritten(self, *, has_commits: bool) -> Iterator[str]:
        """Yield a sentence for each claim about writes that nothing makes, and for commits that no claim judges."""
        claims_commits = False
        for measure in self._parts:
            called = self._code.meaning(measure.func) if isinstance(measure, ast.Call) else None
            if not isinstance(measure, ast.Call) or not isinstance(called, Function) or not measure.args:
                continue
            name = called.function.__name__
            claims_commits |= name == "lost_commits"
            guests = self._guests(measure.args[0])
            if name == "lost_writes" and len(guests) == 1 and not guests[0].canary:
                yield (
                    f"{guests[0].id} is no canary, so `lost_writes` measures nothing. For a database, use "
                    f"`lost_commits`, as in {_RECIPES}"
                )
        if claims_commits and not has_commits:
            yield f"`lost_commits` measures nothing without the mark commits; see {_RECIPES}"
        if has_commits and self._parts and not claims_commits:
            yield "no claim judges the commits. Add `run.claim(lost_commits(guest), none=True)`"

    def _spared(self, guests: list[Guest]) -> Iterator[str]:
        """Yield a sentence if these guests can't recover, because they leave the victim before its fault."""
        production = self._inventory.production
        if guests and never_crashes(production) and "victim" in self._fixtures:
            yield (
                f"with production: {production}, a fault on `victim` never hits {some([guest.id for guest in guests])}"
                ", so there is no recovery to time. That needs `--production once`, and the event `home_power_loss`"
            )

    def _probed_too_seldom(self, guests: list[Guest], claim: ast.Call) -> Iterator[str]:
        """Yield a sentence if an outage as long as the claim's limit could pass between two probes of a guest."""
        limit = self._limit(claim)
        if limit is None:
            return
        fast = 1 / self._inventory.model.site.probes_per_second
        gaps = {guest.id: _seconds_between_probes(guest, fast) for guest in guests}
        if too_seldom := [sid for sid, gap in gaps.items() if gap >= limit]:
            gap = max(gaps.values())
            remedy = f"Allow more than {2 * gap:g} s"
            if limit > fast:
                remedy += ", or use only a `tcp` probe without a timeout"
            yield (
                f"the run probes {some(too_seldom)} only every {gap:g} s, so it can't show that an outage takes at "
                f"most {limit:g} s. {remedy}"
            )

    def _limit(self, claim: ast.Call) -> float | None:
        """Return the seconds of the claim's ``at_most``, if the source has them."""
        values = [self._value(keyword.value) for keyword in claim.keywords if keyword.arg == "at_most"]
        match values:
            case [int() | float() as seconds]:
                return seconds
            case [str() as text]:
                try:
                    return parse_duration(text)
                except ValueError:  # ``typos`` reports that
                    return None
        return None

    def _calls(self, method: str) -> list[ast.Call]:
        return [part for part in self._parts if isinstance(part, ast.Call) and self._code.method(part) == method]

    def _guests(self, node: ast.expr | None) -> list[Guest]:
        """Return the inventory's guests that the expression certainly names. Test guests aren't among them."""
        if node is None:
            return []
        node = self._code.assigned_to(node)
        if isinstance(node, ast.List | ast.Tuple):
            return [guest for member in node.elts for guest in self._guests(member)]
        if self._is_all_guests(node):
            return list(self._inventory.model.ha_guests)
        if isinstance(node, ast.Subscript) and self._is_all_guests(node.value):
            node = node.slice
            if self._value(node) in range(len(self._inventory.tested)):  # a position, and no VMID
                return []
        if isinstance(node, ast.Call) and self._code.method(node) == "cluster.guest" and node.args:
            node = node.args[0]
        key = self._value(node)
        try:
            sid = id_in_inventory(key, [GUEST], self._inventory) if isinstance(key, str | int) else None
        except UsageError:  # ``typos`` reports that
            return []
        return [guest for guest in self._inventory.model.ha_guests if guest.id == sid]

    def _is_all_guests(self, node: ast.expr) -> bool:
        return isinstance(node, ast.Name) and node.id == "guests" and self._code.meaning(node) is not None

    def _value(self, node: ast.expr) -> object:
        """Return the literal, constant or parameter that the expression stands for; None for anything else."""
        node = self._code.assigned_to(node)
        if isinstance(node, ast.Name) and self._code.is_argument(node.id):
            is_own_fixture = node.id in self._fixtures and _makes_its_value(self._fixtures[node.id])
            return None if is_own_fixture else self._params.get(node.id)
        return self._code.literal(node)


def _makes_its_value(fixture: Callable[..., Any]) -> bool:
    """Return whether it is a site's own fixture, which may turn its parameter into anything."""
    return not is_ours(fixture) and not fixture.__module__.startswith("_pytest.")


def _seconds_between_probes(guest: Guest, fast: float) -> float:
    """Return the period of the slowest probe that times the guest. Its agent or process does so only if it is alone."""
    from_outside = [probe for probe in guest.probes if not (probe.agent or probe.process)]
    if guest.probes and not from_outside:
        return agents.EVERY
    return max((_period(probe, fast) for probe in from_outside), default=fast)


def _period(probe: Probe, fast: float) -> float:
    if asked := probe.http or probe.command:
        return asked.every
    if probe.tcp:
        return fast if probe.tcp.timeout is None else applications.ConnectProbe.every
    return applications.EVERY
