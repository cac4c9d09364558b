"""The table of fence paths, with a row for each node that asks and a column for each BMC."""

from collections.abc import Sequence
from typing import Any

from pytest_pveha.logbook.kinds import PathLine
from pytest_pveha.terms import durations, words

_WORST = ("no", "cant_tell", "yes")
_LOOKS = {"no": ("✗", "rejected"), "cant_tell": ("?", "inconclusive"), "yes": ("✓", "accepted")}


def matrix(paths: Sequence[PathLine]) -> dict[str, Any] | None:
    """Return the table of which node reaches which other node's BMC, and the problems; None if none was asked."""
    if not paths:
        return None
    path_by_ends = {(path.peer, path.bmc): path for path in paths}
    nodes = list(dict.fromkeys([path.peer for path in paths] + [path.bmc for path in paths]))
    rows = []
    for peer in nodes:
        cells = [None if bmc == peer else _cell(path_by_ends.get((peer, bmc))) for bmc in nodes]
        rows.append({"peer": words.clean(peer), "cells": cells})
    troubles = []
    for path in path_by_ends.values():
        if problems := _troubles(path):
            name = words.clean(f"{path.peer} → {path.bmc}")
            troubles.append({"path": name, "text": words.clean("; ".join(problems))})
    return {"bmcs": [words.clean(name) for name in nodes], "rows": rows, "troubles": troubles}


def _cell(path: PathLine | None) -> dict[str, str]:
    """Return the cell of one path: the sign of its worst check, and the BMC's response time."""
    if path is None:
        sign, css = _LOOKS["cant_tell"]
        return {"sign": sign, "css": css, "text": "not asked"}
    # the checks: the BMC responds, it is that node's own, and our user may switch its power
    sign, css = _LOOKS[min((path.answer, path.own, path.may), key=_WORST.index)]
    if path.answer == "yes":
        text = durations.seconds(path.seconds[1])
    else:
        text = "no response" if path.answer == "no" else "can't tell"
    return {"sign": sign, "css": css, "text": text}


def _troubles(path: PathLine) -> list[str]:
    if path.answer != "yes":
        return [path.saw]
    checks = ((path.own, path.own_saw), (path.may, path.may_saw))
    return [saw for answer, saw in checks if answer != "yes"]
