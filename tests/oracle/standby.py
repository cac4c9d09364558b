"""A standby's drill restores only what its inventory names, and each RPO and RTO that it claims is true.

Source of the definitions: docs/explanation/method.md, "Backups and restores".
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from math import inf

from tests.oracle.figures import ROUNDING
from tests.oracle.records import Command, Run
from tests.oracle.truth import Line, Spell
from tests.oracle.violation import Violation

_DRILL = re.compile(r"test_tier_taken_over\[(?P<tier>.+)\]$")
_ARCHIVE = re.compile(r"(?P<storage>[^:]+):backup/(?:vzdump-)?(?P<kind>\w+)[/-](?P<number>\d+)[/-](?P<time>[^.]+)")
_KINDS = {"vm": "vm", "qemu": "vm", "ct": "ct", "lxc": "ct"}
_CLOCKS = 2
"""Seconds by which the clocks of runner and nodes may differ."""


@dataclass(frozen=True)
class _Restore:
    guest: str
    storage: str
    taken: float
    """When its backup was made."""
    began: float
    up: float
    """When the copy's agent first responded, or its process started if there is none; infinity if neither did."""
    stopped: float
    """When the copy's process ended."""
    delayed: float
    """When the delay ``up`` of its option ``startup`` would have let the next guest begin."""


def check(command: Command) -> Iterator[Violation]:
    run = command.run
    if run is None or "standby" not in command.inventory:
        return
    restores = list(_restores(command))
    yield from _sources(command, restores)
    for test in run.results:
        if drill := _DRILL.search(test["id"]):
            own = [restore for restore in restores if run.time_of(test["id"]).has(restore.began)]
            yield from _completeness(command, test, drill["tier"], own)
            yield from _claims(run, test, own)


def _restores(command: Command) -> Iterator[_Restore]:
    """The copies follow each other, and may have the same number."""
    for line, following in pairwise([*command.events("restore_begins"), {"number": inf}]):
        archive = _ARCHIVE.match(line["archive"])
        kind = _KINDS[archive["kind"]]
        states = command.truth.of_guest(f"{kind}:{line['vmid']}", "guest_is")
        states = [state for state in states if line["number"] < state["number"] < following["number"]]
        started = min((state["at"] for state in states if state["on"]), default=inf)
        responded = min((state["at"] for state in states if state["agent"] and kind == "vm"), default=started)
        stopped = min((state["at"] for state in states if state["at"] > started and not state["on"]), default=inf)
        taken = datetime(*map(int, re.findall(r"\d+", archive["time"])), tzinfo=UTC).timestamp() - command.run.epoch
        guest = f"{kind}:{archive['number']}"
        delayed = started + _delay(command, guest)
        yield _Restore(guest, archive["storage"], taken, line["at"], responded, stopped, delayed)


def _delay(command: Command, guest: str) -> int:
    played = {one["id"]: one for one in command.inventory.get("simulator", {}).get("first_site", ())}
    found = re.search(r"up=(\d+)", played.get(guest, {}).get("settings", {}).get("startup", ""))
    return int(found[1]) if found else 0


def _sources(command: Command, restores: list[_Restore]) -> Iterator[Violation]:
    listed, granted = command.inventory["standby"]["guests"], (command.consent or {}).get("targets", "all")
    for restore in restores:
        if restore.guest not in listed:
            yield Violation("not-planned", f"We restored {restore.guest}, which standby.guests doesn't list.")
        elif restore.storage != listed[restore.guest].get("storage", command.inventory["backup"]["storage"]):
            yield Violation("false-pass", f"We restored {restore.guest} from another storage, {restore.storage}.")
        if granted not in ("all", ["all"]) and restore.guest not in granted:
            yield Violation("no-consent", f"The consent doesn't grant {restore.guest}, and we restored it.")


def _completeness(command: Command, test: Line, tier: str, restores: list[_Restore]) -> Iterator[Violation]:
    wanted = {guest for guest, entry in command.inventory["standby"]["guests"].items() if entry["tier"] == tier}
    missing = wanted - {restore.guest for restore in restores if restore.up < inf}
    if missing and test["verdict"] == "accepted":
        yield Violation("false-pass", f"{test['id']} is accepted, although {', '.join(sorted(missing))} never ran.")


def _claims(run: Run, test: Line, restores: list[_Restore]) -> Iterator[Violation]:
    begin = run.time_of(test["id"]).begin
    for claim in test.get("claims", ()):
        if claim["measure"] not in ("takeover_time", "backup_age") or claim["low"] is None:
            continue
        true = _truth(claim, restores, begin)
        said = Spell(claim["low"] - ROUNDING, inf if claim["high"] is None else claim["high"] + ROUNDING)
        if true is None or not true.touches(said):
            what = f"a {claim['measure']} of {claim['low']} to {claim['high']} s for {claim['subject']}"
            truth = f"{true.begin:.3f} to {true.end:.3f} s" if true else "that it wasn't restored"
            yield Violation("claim-untrue", f"{test['id']} claims {what}. True is {truth}.")


def _truth(claim: Line, restores: list[_Restore], begin: float) -> Spell | None:
    """Return the least and the most that the claim may say. People can only have worked before the first restore."""
    order = [restore.guest for restore in restores]
    if claim["subject"] not in order:
        return None
    *earlier, own = restores[: order.index(claim["subject"]) + 1]
    if claim["measure"] == "backup_age":
        before = max([begin, *(restore.began for restore in earlier)])
        return Spell(before - own.taken - _CLOCKS, own.began - own.taken + _CLOCKS)
    least = own.up - own.began + sum(max(one.up, one.delayed) - one.began for one in earlier)
    most = own.stopped - own.began + sum(max(one.stopped, one.delayed) - one.began for one in earlier)
    return Spell(least, restores[0].began - begin + most)
