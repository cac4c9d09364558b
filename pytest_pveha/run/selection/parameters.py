"""Which targets a test function gets for our parametrised fixtures: those of the scope, and the guests in turn."""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field

import pytest

from pytest_pveha.inventory import grants
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.results.history import History
from pytest_pveha.run.selection import covering
from pytest_pveha.run.selection.preset import Restores
from pytest_pveha.run.selection.rotation import (
    Suits,
    in_turn,
    is_due,
    of_each_tier,
    riskiest_first,
    with_typed,
    within_budget,
)
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.run.selection.suite_test import needs_of, only_reads, uses_our
from pytest_pveha.run.selection.targets import ROLES, targets
from pytest_pveha.run.selection.waivers import waiver_of
from pytest_pveha.scenario.target_needs import backup
from pytest_pveha.terms.guest_os import System, identities
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.updates import STEPS


@dataclass(frozen=True, slots=True)
class SeenGuests:
    """What the site has told about the guests of one test function; nothing before it is asked."""

    unsuited: Set[str] = frozenset()
    """The guests that lack what the test needs."""
    systems: Mapping[str, System] = field(default_factory=dict)


def parameters(metafunc: pytest.Metafunc, given: Given, seen: SeenGuests, *, every: bool) -> dict[str, list[str]]:
    """Return the ids that each parametrised fixture gets in that test. With ``every``, it gets all targets."""
    function = metafunc.definition
    roles = function.get_closest_marker("roles")
    takes_all = every or only_reads(function) or function.path.match(STEPS)
    scope = "all" if takes_all or _takes_every_node(metafunc, given) else given.scope
    chosen = targets(given.inventory, scope, roles.args if roles else ROLES)
    if uses_our(metafunc, "guest"):
        if scope != "all":
            chosen["guest"] = guests_in_turn(function, given, lambda sid: sid not in seen.unsuited, seen.systems)
        chosen["guest"] = [*_test_guests(function, given, scope), *chosen["guest"]]
    if uses_our(metafunc, "node") and not takes_all:
        chosen["node"] = _nodes(function, given) or chosen["node"]
    return chosen


def _takes_every_node(metafunc: pytest.Metafunc, given: Given) -> bool:
    """Return whether the test gets a role for each node in a smaller scope. A rule may thin those out later."""
    if metafunc.definition.name == covering.WATCHDOG:
        is_wanted = empties_nodes(given.inventory.production) or given.resets_every_node
        return given.scope in ("covering", given.usual_scope) and is_wanted
    return given.scope == "covering" and covering.EVENT in metafunc.fixturenames


def _nodes(function: pytest.Function, given: Given) -> list[str]:
    """Return the nodes for a destructive test's fixture ``node``; none if the scope's usual nodes apply.

    Only the site tells which nodes have what a test needs, so such a test gets all that the consent grants.
    """
    nodes = given.inventory.model.nodes
    if only := given.request.node:
        return [only] if only in nodes else []
    if given.scope == "all" or not any(need.of == "node" for need in needs_of(function)):
        return []
    return [name for name in nodes if grants(given.inventory, target=name)]


def _test_guests(function: pytest.Function, given: Given, scope: str) -> list[str]:
    """Return the test guests that a destructive test gets. A restore gets none if the site has HA guests."""
    inventory = given.inventory
    if only_reads(function) or (backup in needs_of(function) and inventory.model.ha_guests):
        return []
    # those in ``only_write`` only measure Ceph, on nodes that the consent doesn't name
    test_guests = [guest for guest in inventory.own if guest.id not in inventory.only_write]
    if scope == "all" or not test_guests:
        return [guest.id for guest in test_guests]
    queue = in_turn(test_guests, without_target(function.nodeid), given.turns.agenda)
    return with_typed(test_guests, of_each_tier(queue, lambda sid: True), _typed(function, given))


def _typed(function: pytest.Function, given: Given) -> str:
    """Return the words of the command line, or of a continued run, that may name guests for that test."""
    request = given.request
    continued = [test for test in request.continued or () if function.originalname in test]
    return " ".join([request.keyword, *(word.partition("::")[2] for word in (*request.arguments, *continued))])


def guests_in_turn(function: pytest.Function, given: Given, suits: Suits, systems: Mapping[str, System]) -> list[str]:
    """Return the ids of the guests whose turn it is in that test, among the granted ones that ``suits`` accepts.

    A test gets one VM and one container of each tier, and the guests that the command line names. A restore test
    has rules of its own.
    """
    guests = given.inventory.model.ha_guests
    history = given.turns
    test = without_target(function.nodeid)
    typed = _typed(function, given)

    def is_allowed(sid: str) -> bool:
        if given.request.asks_for_consent:  # the new consent will name every guest that isn't protected
            return sid not in given.inventory.never_touch and suits(sid)
        return grants(given.inventory, target=sid) and suits(sid)

    if backup not in needs_of(function):
        return with_typed(guests, of_each_tier(in_turn(guests, test, history.agenda), is_allowed), typed)
    if given.request.restores_all:
        return [guest.id for guest in guests]
    history = history.about(identities(systems))  # this drops the proofs of former guests that had the same VMIDs
    return to_restore(riskiest_first(guests, systems), test, given, history, typed, is_allowed)


def to_restore(
    guests: Sequence[Guest], test: str, given: Given, history: History, typed: str, is_allowed: Suits
) -> list[str]:
    """Return the ids of the guests that a restore test gets: as the preset says, and as far as a budget allows.

    Args:
        typed: the command line's words, which may name further guests.
    """
    how_many = given.request.preset.restores
    has_typed = bool(typed.strip())
    restarting = given.may_restart if how_many is Restores.EVERY_GUEST and not has_typed else frozenset()
    # a restart times their boots, so these need no restore, unless the record lacks it, as after a rejection
    needless = {sid for sid in restarting if not is_due(sid, test, history.agenda)}
    # leave them out, as long as another guest remains to be restored
    if needless and any(guest.id not in restarting and is_allowed(guest.id) for guest in guests):
        guests = [guest for guest in guests if guest.id not in needless]
    queue = in_turn(guests, test, history.agenda)
    waived = {guest.id for guest in guests if waiver_of(given.inventory, f"{test}[{guest.id}]")}
    if how_many is Restores.ONE_GUEST and not has_typed:
        for guest in queue:
            if guest.id not in waived and is_allowed(guest.id):
                return [guest.id]

    # this is also reached if no guest suits as the only one; the tests of those chosen below then say why
    if in_budget := _in_budget(queue, waived, test, given, history, is_allowed):
        return with_typed(guests, in_budget, typed)
    one_per_tier = with_typed(guests, of_each_tier(queue, is_allowed), typed)
    if how_many is not Restores.EVERY_GUEST:
        return one_per_tier
    needed = [guest.id for guest in guests if guest.id not in needless or guest.id in one_per_tier]
    return list(filter(is_allowed, needed)) or one_per_tier


def _in_budget(
    queue: Sequence[Guest], waived: Set[str], test: str, given: Given, history: History, is_allowed: Suits
) -> set[str]:
    """Return the guests that fit into ``backup.restore.budget``, and the waived ones; none without a budget.

    ``queue`` has the guests in the order of their turns. A waived guest isn't restored, so it takes no time.
    """
    block = given.inventory.model.backup
    if block is None or block.restore is None or block.restore.budget is None:
        return set()
    sids = [guest.id for guest in queue if not block.tiers or guest.tier in block.tiers]
    earlier_seconds = {sid: seconds for sid in sids if (seconds := history.seconds.get(f"{test}[{sid}]"))}
    unwaived = [sid for sid in sids if sid not in waived]
    chosen = within_budget(unwaived, block.restore.budget, earlier_seconds, given.look.restore_seconds, is_allowed)
    if unwaived and not chosen:  # no guest suits, so the caller chooses as it would without a budget
        return set()
    return chosen | (set(sids) & waived)
