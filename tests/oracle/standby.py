"""A standby's drill restores only what its inventory names, and claims no less than really happened.

Whether the printed runbook keeps the record's times, tests/proof/generated/test_generated_standbys.py finds out.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from math import inf

from tests.oracle.figures import ROUNDING
from tests.oracle.records import Command, Run
from tests.oracle.truth import Line
from tests.oracle.violation import Violation

_DRILL = re.compile(r"test_tier_taken_over\[all\]$")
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


def check(command: Command) -> Iterator[Violation]:
    run = command.run
    if run is None or "standby" not in command.inventory:
        return
    restores = list(_restores(command))
    yield from _sources(command, restores)
    for test in run.results:
        if _DRILL.search(test["id"]):
            own = [restore for restore in restores if run.time_of(test["id"]).has(restore.began)]
            yield from _completeness(command, test, own)
            yield from _claims(run, test, own)


def _restores(command: Command) -> Iterator[_Restore]:
    """A later copy may get the same number."""
    lines = command.events("restore_begins")
    for line in lines:
        later = [other["number"] for other in lines if other["vmid"] == line["vmid"] and other["at"] > line["at"]]
        archive = _ARCHIVE.match(line["archive"])
        kind = _KINDS[archive["kind"]]
        states = command.truth.of_guest(f"{kind}:{line['vmid']}", "guest_is")
        states = [state for state in states if line["number"] < state["number"] < min(later, default=inf)]
        started = min((state["at"] for state in states if state["on"]), default=inf)
        responded = min((state["at"] for state in states if state["agent"] and kind == "vm"), default=started)
        taken = datetime(*map(int, re.findall(r"\d+", archive["time"])), tzinfo=UTC).timestamp() - command.run.epoch
        guest = f"{kind}:{archive['number']}"
        yield _Restore(guest, archive["storage"], taken, line["at"], responded)


def _sources(command: Command, restores: list[_Restore]) -> Iterator[Violation]:
    listed = command.inventory["standby"]["guests"]
    granted = (command.consent or {}).get("targets", "all")
    for restore in restores:
        if restore.guest not in listed:
            yield Violation("not-planned", f"We restored {restore.guest}, which standby.guests doesn't list.")
        elif restore.storage != listed[restore.guest].get("storage", command.inventory["backup"]["storage"]):
            yield Violation("false-pass", f"We restored {restore.guest} from another storage, {restore.storage}.")
        if granted not in ("all", ["all"]) and restore.guest not in granted:
            yield Violation("no-consent", f"The consent doesn't grant {restore.guest}, and we restored it.")


def _completeness(command: Command, test: Line, restores: list[_Restore]) -> Iterator[Violation]:
    wanted = set(command.inventory["standby"]["guests"])
    missing = wanted - {restore.guest for restore in restores if restore.up < inf}
    if missing and test["verdict"] == "accepted":
        yield Violation("false-pass", f"{test['id']} is accepted, although {', '.join(sorted(missing))} never ran.")


def _claims(run: Run, test: Line, restores: list[_Restore]) -> Iterator[Violation]:
    spell = run.time_of(test["id"])
    last = {restore.guest: restore for restore in restores}
    order = [turn["guest"] for turn in test.get("takeovers", ())]
    for claim in test.get("claims", ()):
        guest = claim["subject"]
        if claim["measure"] == "worst_loss" and guest in last:
            least = spell.begin - last[guest].taken - _CLOCKS
        elif claim["measure"] == "takeover_time":
            earlier = [last[other] for other in order[: order.index(guest)] if other in last]
            least = sum(restore.up - restore.began for restore in earlier if restore.up < inf)
            least += last[guest].up - last[guest].began if guest in last else inf
        else:
            continue
        if claim["high"] is not None and claim["high"] + ROUNDING < least:
            what = f"a {claim['measure']} of at most {claim['high']} s for {guest}"
            yield Violation("claim-untrue", f"{test['id']} claims {what}. True is at least {least:.3f} s.")
