"""The part with which a plan begins: what happens to production."""

import textwrap
from collections.abc import Iterator, Sequence
from math import ceil
from typing import Final

from pytest_pveha.results.report.plan_screen import COLUMNS, Cut, with_short_lists
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.fault_kinds import KINDS
from pytest_pveha.terms.price import DAMAGE, LIVE, WITHOUT_QUORUM
from pytest_pveha.terms.production import MODES, empties_nodes
from pytest_pveha.terms.run_plan import Cost, EmptiedNode, GuestPrice, PlanEntry, Price, RunPlan, Stalls

HEADING: Final = "What happens to production at worst, if the cluster works as it should:"

_SECOND_FAILURE: Final = "A failed test, or a second failure during a test, can take more guests down."
_SITE_RESET: Final = (
    f"ALL guests may be down at once (site_reset), and after a loss of quorum for up to {length(WITHOUT_QUORUM)}."
)
_LOST_MACHINE: Final = "If this machine fails during a test, a shutdown can last about an hour longer."
_UNLISTED: Final = "Guests that the inventory doesn't list are missing here, and may go down too."
_ESTIMATED: Final = "The downtime is an estimate; a test still accepts a guest's whole RTO."

_NARROWEST: Final = 20
_JOINED: Final = "\N{NO-BREAK SPACE}"
"""Keeps a guest's id and name on one line."""


def production_lines(
    document: RunPlan, tests: Sequence[PlanEntry], risks: Sequence[str], cut: Cut, width: int = COLUMNS
) -> Iterator[str]:
    """Yield all that the plan knows about harm to production.

    Args:
        tests: the destructive ones that will run.
        risks: further sentences about it.
    """
    yield HEADING
    if not tests:
        yield "None of the tests can run now, so there are no figures for the guests."
    elif price := document.price:
        if price.guests or document.connected:  # only the site can tell that no guest runs
            yield from price_lines(price, cut, width)
        if not document.connected:
            yield _UNLISTED
        for test in price.without_limit:
            yield _no_limit(test, document.production)
    yield from _shutdowns(document, cut)
    yield from _restarts(document)
    yield from _side_effects(tests)
    yield from _crowded(document)
    yield from _later_runs(document.later_turns)
    yield from map(with_short_lists, risks) if cut >= Cut.LISTS else risks


def _no_limit(test: str, production: str) -> str:
    kept = f" Even so, {MODES[production]}." if empties_nodes(production) else ""
    return (
        f"The plan can't limit what {test} costs, because the test doesn't say how many faults it injects.{kept} "
        "Add in_a_row=1, or the true number, to its mark destructive."
    )


# --- the price


def price_lines(price: Price, cut: Cut = Cut.NOTHING, width: int = COLUMNS) -> Iterator[str]:
    """Yield the most that the run costs each guest: a summary, a table, and notes on crashes and stalls."""
    guests = price.guests
    total = price.total
    yield _summary(guests)
    if any(map(_is_touched, guests)):
        yield from _table(guests, cut, width)
    # add a row for the total if it is less than the sum of the guests' worst cases
    worst_cases = sum(guests, Cost())
    if any(in_all < summed for in_all, summed in zip(total.counts, worst_cases.counts, strict=True)):
        yield f"{_cells_of([total])}in all; not each gets its worst"
    if total.crashes:
        yield f"{DAMAGE} {_ESTIMATED}"
    if total.migrations:
        yield f"A live migration may pause a VM for up to {LIVE:g} s, which isn't counted above."
    if stalls := price.stalls:
        yield _stalls(stalls, cut)


def _goes_down(guest: GuestPrice) -> bool:
    return bool(guest.crashes or guest.restarts or guest.downtime)


def _is_touched(guest: GuestPrice) -> bool:
    return _goes_down(guest) or bool(guest.migrations)


def _summary(guests: Sequence[GuestPrice]) -> str:
    """Return one sentence about how many guests may crash, go down or migrate."""
    if not guests:
        return "No production guest is running."
    running = counted(len(guests), "running guest")
    crashing = sum(bool(guest.crashes) for guest in guests)
    down = sum(map(_goes_down, guests))
    if crashing:
        return f"Of {running}, {down} may go down, and {crashing} may CRASH."
    if down:
        return f"Of {running}, {down} may go down, and none crashes."
    if moving := sum(map(_is_touched, guests)):
        return f"Of {running}, none goes down, and {moving} may migrate live."
    return f"Of {running}, none goes down or moves."


def _table(guests: Sequence[GuestPrice], cut: Cut, width: int) -> Iterator[str]:
    """Yield the table of costs, the worst guests first. Guests with equal counts share a row, which shows the worst."""
    # (crashes, restarts, migrations, goes down, goes down without HA) → guests; the worst key is the greatest
    groups: dict[tuple[int, ...], list[GuestPrice]] = {}
    for guest in guests:
        figures = list(guest.counts)
        if cut >= Cut.ADVICE:  # to get fewer rows, tell only "never" from "at least once"
            figures = [min(figure, 1) for figure in figures]
        is_down_without_ha = _goes_down(guest) and not guest.ha
        groups.setdefault((*figures, _goes_down(guest), is_down_without_ha), []).append(guest)
    yield f"{_cells('crashes', 'restarts', 'migrations', 'downtime')}guests"
    for (*_, without_ha), group in sorted(groups.items(), reverse=True):
        if not _is_touched(group[0]) and cut >= Cut.SOME_NAMES:
            continue
        label = f"without{_JOINED}HA: " if without_ha else ""
        yield from _wrapped_row(_cells_of(group), label + _named(group, cut), cut, width)


def _wrapped_row(cells: str, guests: str, cut: Cut, width: int) -> list[str]:
    """Return a row of the table, with its list of guests wrapped to the width. ``_JOINED`` is a no-break blank."""
    indent = len("crashes  ") if cut >= Cut.NAMES else len(cells)  # a crowded screen indents only by the first column
    lines = textwrap.wrap(
        guests,
        max(width, len(cells) + _NARROWEST),
        initial_indent=cells,
        subsequent_indent=" " * indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [line.replace(_JOINED, " ") for line in lines]


def _named(guests: Sequence[GuestPrice], cut: Cut) -> str:
    """Return the guests of one row: with names, only as ids, or shortened, as ``cut`` demands."""
    ids = ", ".join(guest.id for guest in guests)
    keep_running = not _goes_down(guests[0])
    if keep_running and cut >= Cut.LISTS:
        return with_short_lists(ids)
    if cut >= (Cut.SOME_NAMES if keep_running else Cut.NAMES):
        return ids
    return ", ".join(f"{guest.id} {guest.name}".strip().replace(" ", _JOINED) for guest in guests)


def _cells_of(costs: Sequence[Cost]) -> str:
    worst = Cost.worst(costs, 1)
    return _cells(*worst.counts, _minutes(worst.downtime))


def _minutes(seconds: float) -> str:
    return length(60 * ceil(seconds / 60)) if seconds else "none"


def _cells(*values: object) -> str:
    return "{:>7}  {:>8}  {:>10}  {:>11}  ".format(*values)


def _stalls(stalls: Stalls, cut: Cut) -> str:
    how = f"up to {counted(stalls.faults, 'time')}, for up to {stalls.seconds} s each"
    text = f"Disk writes of EVERY guest on Ceph stall {how}, and for seconds when OSDs return."
    if cut is Cut.NOTHING:
        return f"{text} That assumes Ceph's default timeouts, and concerns {', '.join(stalls.guests)}."
    return text


# --- what the price doesn't say


def _shutdowns(document: RunPlan, cut: Cut) -> Iterator[str]:
    """Yield the lines about guests that are shut down while a node is tested, or to make room for others."""
    on_tested_nodes = set[str]()
    making_room = set[str]()
    reasons = list[str]()
    for emptied in document.emptied:
        on_tested_nodes.update(sid for sid in emptied.shutdowns if sid not in emptied.elsewhere)
        making_room.update(emptied.elsewhere)  # guests that are shut down on other nodes
        for sid in emptied.shutdowns:
            reasons.append(f"for the tests of {emptied.node}, {sid} is SHUT DOWN: {emptied.stops[sid]}")
    if on_tested_nodes and cut >= Cut.SOME_NAMES:
        yield f"SHUT DOWN while their node is tested: {', '.join(sorted(on_tested_nodes))}"
    elif reasons and cut < Cut.SOME_NAMES:
        yield from dict.fromkeys(reasons)
        yield _LOST_MACHINE
    if making_room:
        sids = ", ".join(sorted(making_room))
        yield f"SHUT DOWN to make room until production is back, or after a failure until `pveha heal`: {sids}"


def _restarts(document: RunPlan) -> Iterator[str]:
    restarted: set[str] = set()
    for emptied in document.emptied:
        restarted.update(emptied.restarts)
    if restarted:
        yield f"RESTARTED once on another node, to time their boot: {', '.join(sorted(restarted))}"


def _crowded(document: RunPlan) -> Iterator[str]:
    if crowded := sorted(set[str]().union(*(emptied.crowded for emptied in document.emptied))):
        yield f"For a while, these share a node with another member of their service: {', '.join(crowded)}"


def _side_effects(tests: Sequence[PlanEntry]) -> Iterator[str]:
    """Yield the sentences about harm that the table of costs doesn't count."""
    kinds = set[str]()
    for test in tests:
        kinds.update(test.may)
        # an emptied node has no production that could hang
        kinds.update(kind for kind in test.breaks if kind != "storage-cut" or not test.emptied)
    if any(test.site_reset for test in tests):
        yield _SITE_RESET
    yield from dict.fromkeys(kind.side_effect for name, kind in KINDS.items() if name in kinds and kind.side_effect)
    if any(not test.only_restores for test in tests):
        yield _SECOND_FAILURE


def _later_runs(turns: Sequence[EmptiedNode]) -> Iterator[str]:
    """Yield what the proposed consent lets later runs do, when other nodes have their turns."""
    if not turns:
        return
    restarted = list[str]()
    shut_down = list[str]()
    downtimes = list[int]()
    for turn in turns:
        restarted += turn.stops.keys() & turn.moves.keys()  # a guest that stops and moves starts on another node
        shut_down += turn.shutdowns
        downtimes += (turn.downtime or {}).values()
    sentences = [f"Later runs with this consent move the guests of {', '.join(turn.node for turn in turns)} too."]
    if restarted:
        sentences.append(f"They restart {', '.join(sorted(restarted))}.")
    if shut_down:
        sentences.append(
            f"They SHUT DOWN {', '.join(sorted(shut_down))}, for up to {_minutes(max(downtimes, default=0))}."
        )
    yield " ".join(sentences)


# --- details


def staging_lines(document: RunPlan) -> Iterator[str]:
    """Yield the plan's test guests and trials, and where the guests of each emptied node go."""
    guests = ", ".join(f"{guest.id} ({guest.node}, {guest.storage})" for guest in document.test_guests)
    yield f"production {document.production}: {MODES[document.production]}"
    if guests:
        yield f"test guests, created first and removed at the end: {guests}"
    for trial in document.trials:
        yield from trial.lines
    last_turns = {turn.node: turn for turn in document.emptied}  # a node may be emptied several times
    for emptied in last_turns.values():
        yield from _how_guests_leave(emptied)


def _how_guests_leave(emptied: EmptiedNode) -> Iterator[str]:
    """Yield a line for each way in which guests leave a node before its tests, and one for those that can't."""
    live = []
    containers = []
    for sid, target in sorted(emptied.moves.items()):
        if sid not in emptied.stops:
            live.append(f"{sid} to {target}")
        elif sid not in emptied.restarts:
            containers.append(f"{sid} on {target}")
    restarted_vms = [f"{sid} on {emptied.moves[sid]}" for sid in emptied.restarts]
    guests_by_fate = {
        "these migrate live": live,
        "these containers restart": containers,
        "these VMs restart while HA ignores them, and come back live": restarted_vms,
        "HA ignores these stopped guests, which can't leave it": list(emptied.kept),
    }
    for fate, guests in guests_by_fate.items():
        if guests:
            yield f"for the tests of {emptied.node}, {fate}: {', '.join(guests)}"
