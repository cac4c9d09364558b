"""The table with which a plan begins: what the run costs each guest at most."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from math import ceil
from typing import Any, Final

from pytest_pveha.terms.durations import length
from pytest_pveha.terms.price import DAMAGE, STOPS
from pytest_pveha.terms.production import MODES

Row = Mapping[str, Any]

WIDTH: Final = 120
"""The table's width in a log."""
_NARROWEST: Final = 20
_JOINED: Final = "\N{NO-BREAK SPACE}"
"""Keeps a guest's id and name on one line."""


def price_lines(price: Row, width: int = WIDTH) -> Iterator[str]:
    """Yield the table, the worst first. Guests with the same counts share a row, which has their longest downtime."""
    alike: dict[tuple[int, ...], list[Row]] = {}
    for guest in price["guests"]:
        alike.setdefault((*(guest[key] for key in STOPS), guest["ha"]), []).append(guest)
    total = price["total"]
    yield "what it costs each guest AT MOST, whichever nodes get the roles, if the cluster works as it should"
    yield _cells("crashes", "clean restarts", "live migrations", "downtime") + "guests"
    for (*counts, ha), guests in sorted(alike.items(), reverse=True):
        cells = _cells(*counts, _minutes(max(guest["downtime"] for guest in guests)))
        yield from _wrapped(cells, guests, "" if ha else "without HA: ", width)
    cells = _cells(*(total[key] for key in STOPS), _minutes(total["downtime"]))
    yield f"{cells}in all"
    if _below_sum(price):
        yield "The total is less than the sum, because not every guest can get its worst case."
    if total["crashes"]:
        yield DAMAGE
    if stalls := price.get("stalls"):
        yield _stalls(stalls)


def _stalls(stalls: Row) -> str:
    return (
        f"Besides, the disk writes of every guest on Ceph stall in up to {stalls['faults']} of the faults, on all "
        f"nodes: for up to {stalls['seconds']} s each with Ceph's defaults, and for seconds at a time when its OSDs "
        f"return. That concerns {', '.join(stalls['guests'])}."
    )


def staging_lines(document: Row) -> Iterator[str]:
    """Yield the plan's test guests, and how each node is emptied."""
    guests = ", ".join("{id} ({node}, {storage})".format(**guest) for guest in document["test_guests"])
    lines = [f"production {document['production']}: {MODES[document['production']]}"]
    lines.append(f"test guests, created first and removed at the end: {guests}")
    lines += document.get("update", ())
    lines += [line for trial in document.get("trials", ()) for line in trial["lines"]]
    for emptied in {one["node"]: one for one in document["emptied"]}.values():
        node, moves, stops = emptied["node"], emptied["moves"], emptied["stops"]
        if live := ", ".join(f"{sid} to {to}" for sid, to in sorted(moves.items()) if sid not in stops):
            lines.append(f"for the tests of {node}, these migrate live: {live}")
        if restarted := ", ".join(f"{sid} on {to}" for sid, to in sorted(moves.items()) if sid in stops):
            lines.append(f"for the tests of {node}, these containers restart: {restarted}")
        lines += [f"for the tests of {node}, {sid} is SHUT DOWN: {stops[sid]}" for sid in sorted(stops - moves.keys())]
        if kept := ", ".join(emptied.get("kept", ())):
            lines.append(f"for the tests of {node}, HA ignores these stopped guests, which can't leave it: {kept}")
        if crowded := ", ".join(emptied.get("crowded", ())):
            lines.append(f"for the tests of {node}, these share a node with another member of their service: {crowded}")
    for later in document.get("later_turns", ()):
        if restarted := ", ".join(sorted(later["stops"].keys() & later["moves"].keys())):
            lines.append(f"when a later run takes {later['node']}, these containers restart: {restarted}")
        if shut_down := ", ".join(sorted(later["stops"].keys() - later["moves"].keys())):
            lines.append(f"when a later run takes {later['node']}, these are SHUT DOWN: {shut_down}")
    yield from lines


def _below_sum(price: Row) -> bool:
    return any(price["total"][key] < sum(guest[key] for guest in price["guests"]) for key in STOPS)


def _cells(*values: object) -> str:
    return "{:>7}  {:>14}  {:>15}  {:>11}  ".format(*values)


def _minutes(seconds: float) -> str:
    return length(60 * ceil(seconds / 60)) if seconds else "none"


def _wrapped(cells: str, guests: Sequence[Row], label: str, width: int) -> Iterator[str]:
    names = ", ".join(f"{guest['id']} {guest['name']}".strip().replace(" ", _JOINED) for guest in guests)
    room = max(width - len(cells), _NARROWEST)
    lines = textwrap.wrap(label + names, room, break_long_words=False, break_on_hyphens=False)
    for number, line in enumerate(lines):
        yield (" " * len(cells) if number else cells) + line.replace(_JOINED, " ")
