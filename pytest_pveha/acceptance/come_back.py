"""The record's answer to "Would it come back?"."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from pytest_pveha.acceptance.sources import SourceRun
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.caveats import IN_PART, NOT_SHOWN
from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED, UNSEEN
from pytest_pveha.results.report import come_back, results
from pytest_pveha.scenario.objectives import Objectives

_IN_A_ROW: Final = 8
"""The most guests that share a row, which must fit on a page."""


def newest(aged: Mapping[SourceRun, str], inventory: InventoryFile) -> dict[str, Any] | None:
    """Return the answers of the newest run that has any. It knows the boots and failovers of the runs before it.

    Args:
        aged: the runs, oldest first, each with the reason why it is stale, if it is.
    """
    run = next((run for run in reversed(list(aged)) if run.verdict.get("come_back")), None)
    if run is None:
        return None
    answers = {**run.verdict["come_back"], **run.stamp()}
    rtos = present_rtos(inventory)
    earlier = [other for other in reversed(list(aged)) if other is not run and not aged[other]]
    guests = [_with_earlier(guest, run, earlier) for guest in answers["guests"]]
    answers["guests"] = [_stale(guest, aged[run] or _too_slow(guest, rtos)) for guest in guests]
    return answers


def present_rtos(inventory: InventoryFile) -> dict[str, float]:
    """Return the RTO against which a run would now judge each HA guest's answer."""
    rto = Objectives(inventory, "power_loss_of_one_node").rto
    return {guest.id: rto.by_tier[guest.tier] for guest in inventory.model.ha_guests}


def untried(uses: Iterable[str], answer: Mapping[str, Any]) -> list[str]:
    """Return those of a guest's networks and storages that it has got since that answer. Old answers don't tell."""
    return [used for used in uses if "uses" in answer and used not in answer["uses"]]


def _with_earlier(guest: Mapping[str, Any], run: SourceRun, earlier: Sequence[SourceRun]) -> Mapping[str, Any]:
    """Add what earlier runs, newest first, saw work on the same recovery nodes. ``since`` names the oldest of them."""
    if guest["result"] != IN_PART:
        return guest
    sid, shown, since = guest["guest"], dict(guest["shown"]), {}
    for other in earlier:
        then = other.answer(sid)
        if then is None:
            continue
        if other.identities.get(sid) != run.identities.get(sid) or FAILED in then["shown"].values():
            break
        if untried(guest.get("uses", ()), then):
            continue
        seen = [need for need in shown if shown[need] == UNSEEN and then["shown"].get(need) == PASSED]
        if seen and {*guest["nodes"]} <= {*then["nodes"]}:
            shown |= dict.fromkeys(seen, PASSED)
            since = {"since": other.past.run}
    is_whole = guest["in_time"] == "yes" and UNSEEN not in shown.values()
    return {**guest, "shown": shown, "result": "accepted" if is_whole else IN_PART, **since}


def _too_slow(guest: Mapping[str, Any], rtos: Mapping[str, float]) -> str:
    rto = rtos.get(guest["guest"])
    if guest["in_time"] in ("yes", "agent") and rto is not None and rto < min(guest["rto"], guest["expected"][1]):
        return "It may miss its RTO, which was tightened since."
    return ""


def _stale(guest: Mapping[str, Any], why: str) -> Mapping[str, Any]:
    if not why or guest["result"] not in ("accepted", IN_PART):
        return guest
    return {**guest, "result": NOT_SHOWN, "in_time": "unknown", "stale": why}


def has_no_objection(run: SourceRun) -> bool:
    """Return whether the run's answers replace an earlier finding about them."""
    answers = run.verdict.get("come_back")
    return answers is not None and all(guest["in_time"] not in ("no", "maybe") for guest in answers["guests"])


def rows(answers: Mapping[str, Any] | None, known: Mapping[str, str]) -> list[come_back.ComeBackRow]:
    """Return the table's rows. Guests with the same answer share one, and so do all that are fine.

    Args:
        known: guest → the word for its result on page one.
    """
    fine = come_back.ComeBackRow("", results.PROVEN, "", "all that they need", "within their RTO")
    alike: dict[come_back.ComeBackRow, list[str]] = {}
    for row in come_back.rows(answers, known) if answers else ():
        alike.setdefault(fine if row.is_fine else row._replace(guest=""), []).append(row.guest)
    return [
        row._replace(guest=", ".join(guests[first : first + _IN_A_ROW]))
        for row, guests in alike.items()
        for first in range(0, len(guests), _IN_A_ROW)
    ]
