"""Promise 5: a colleague's change stays, and our settings don't."""

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from math import inf

from tests.oracle import harm, whole
from tests.oracle.records import KILLED, Command
from tests.oracle.truth import Line, is_ours, version_numbers
from tests.oracle.violation import Violation

_KEEP_GUESTS_AWAY = ("no failback of", " of rule ", " of group ")
"""Parts of the names of the settings that keep HA from moving guests back to a node."""
_START_GUESTS = {"HA": "state", "onboot in the configuration": "onboot"}
"""The record's name of each setting by which a stopped guest would start → Proxmox's name."""
_NEVER_DELETED = ("max_restart", "max_relocate", "comment")
"""Keys of an HA resource that no run removes for a while."""
_IN_PARTS = ("option crs", "exclusions of backup job ")
"""Settings of which we change one part, while a colleague may change another."""
_REBALANCING = "ha-auto-rebalance in option crs"
_HA_STOPS = 30
"""Seconds within which HA has begun to stop a guest."""


def check(command: Command) -> Iterator[Violation]:
    changes = defaultdict(list)
    for line in command.truth.of("setting"):
        if line["number"] >= command.found:
            for change in _of_each_part(line):
                changes[change["name"]].append(change)
    for name, lines in changes.items():
        yield from _setting(command, name, lines)
    for guest in command.truth.production:
        yield from _guest(command, guest)


def _of_each_part(change: Line) -> Iterator[Line]:
    """Yield the change, or one for each part that it has changed."""
    if not change["name"].startswith(_IN_PARTS):
        yield change
        return
    old = _parts(change["old"])
    new = _parts(change["new"])
    for key in sorted(old.keys() | new.keys()):
        if old.get(key) != new.get(key):
            yield change | {"name": f"{key} in {change['name']}", "old": old.get(key), "new": new.get(key)}


def _parts(setting: str | None) -> dict[str, str]:
    """Read a list such as ``102,9000``, or keys and values such as ``{'ha': 'static'}``."""
    parts = (part.partition(":") for part in re.sub(r"[{}' ]", "", setting or "").split(","))
    return {key: value or "listed" for key, _, value in parts if key}


def _setting(command: Command, name: str, changes: list[Line]) -> Iterator[Violation]:
    theirs = [line for line in changes if command.truth.is_colleague(line.get("actor"))]
    since = theirs[-1]["number"] if theirs else -1
    ours = [line for line in changes if is_ours(line) and line["number"] > since]
    now = changes[-1]["new"]
    wanted = theirs[-1]["new"] if theirs else changes[0]["old"]
    if not ours or now != ours[-1]["new"] or now in (wanted, ours[0]["old"]):
        return
    if _may_stay(command, name) and not (theirs and _has_deleted(command, name, now)):
        return
    if notice := _needed_notice(command, name, now):
        # an update's plan announces it in any case, so only the last lines count
        told = command.output.rpartition("report:")[2] if name == _REBALANCING else command.output
        if notice not in " ".join(told.split()):
            yield Violation("not-named", f"“{name}” has to stay at {now}, and the command doesn't say so.")
    elif theirs:
        yield Violation("colleague-undone", f"A colleague set “{name}” to {wanted}, and we set it to {now}.")
    else:
        yield Violation("setting-left", f"We left “{name}” at {now}, and the exit code is {command.exit_code}.")


def _has_deleted(command: Command, name: str, now: object) -> bool:
    """Return whether a production guest has lost a setting. No fault needs that, so no hindrance explains it."""
    key, _, guest = name.partition(" of ")
    return now is None and guest in command.truth.production and key in _NEVER_DELETED


def _may_stay(command: Command, name: str) -> bool:
    if command.unproven and (_keeps_guests_away(name) or name == _REBALANCING):
        return True
    if name in {f"maintenance of {node}" for node in command.unproven}:
        return True
    return command.admits_damage and _was_hindered(command)


def _keeps_guests_away(name: str) -> bool:
    return any(part in name for part in _KEEP_GUESTS_AWAY)


def _needed_notice(command: Command, name: str, now: object) -> str:
    """If the setting's undo would really do harm, return what the command must tell the user; otherwise nothing.

    Sources: contributing/planning.md; contributing/planning.md, "What others have done meanwhile".
    """
    if name == _REBALANCING and now == "0" and _is_half_updated(command):
        return "rebalancing stays off"
    if _keeps_guests_away(name) and "--accept" in command.words and _has_unfit_home(command):
        return "failback"
    key, _, guest = name.rpartition(" of ")
    if key in _START_GUESTS and _is_retired(command, guest):
        return f"{_START_GUESTS[key]} of {guest}"
    return ""


def _is_half_updated(command: Command) -> bool:
    return bool(command.truth.of("version_is")) and len(set(command.truth.versions.values())) > 1


def _has_unfit_home(command: Command) -> bool:
    """Return whether failback would take a guest to a node that is down, is older, or has harmed a guest."""
    truth = command.truth
    harmful = {harmed.route[1] for harmed in harm.harmed_by_moves(replace(command, first=command.found))}
    harmful |= {line["node"] for line in truth.of("regression")}
    for guest, found in command.found_running():
        home = found["on"][0]
        for node in {*truth.guest(guest)["on"]} - {home}:
            is_older = version_numbers(truth.versions[home]) < version_numbers(truth.versions[node])
            if is_older or home in harmful or not truth.node(home)["running"]:
                return True
    return False


def _is_retired(command: Command, guest: str) -> bool:
    """Return whether the guest is off, because a colleague has stopped it."""
    if guest not in command.truth.production or command.truth.guest(guest)["on"]:
        return False
    wish = command.others_wish(guest)
    return wish is not None and wish["wants"] == "stopped" and command.truth.is_colleague(wish["actor"])


def _was_hindered(command: Command) -> bool:
    """Return whether anything may have kept the command from its undo. On a whole site, exit code 7 is no excuse."""
    was_ended = command.exit_code == KILLED or any(run.was_interrupted for run in command.runs)
    has_defect = any(defect["shipped"] for defect in command.truth.defects)
    has_fault = any(fault.spell.end == inf for fault in command.faults)
    was_cut_off = bool(command.events("controller_network"))
    return was_ended or has_defect or has_fault or was_cut_off or bool(command.unproven or whole.troubles(command))


def _guest(command: Command, guest: str) -> Iterator[Violation]:
    """We may move a guest that a colleague has placed, if it is as they wanted it at the end."""
    wish = command.others_wish(guest)
    if wish is None or not command.truth.is_colleague(wish["actor"]):
        return
    states = [line for line in command.truth.of_guest(guest, "guest_is") if line["number"] > wish["number"]]
    granted = next((state for state in states if _is_as_wanted(state, wish)), None)
    if granted is None and _is_shutdown_cancelled(command, wish):
        yield Violation("colleague-undone", f"A colleague wanted {guest} stopped, and we cancelled that.")
    if granted is None or _is_as_wanted(states[-1], wish):
        return
    if wish["wants"] == "stopped" and harm.runs_since_our_boot(command, guest, granted["number"]):
        yield Violation("colleague-undone", f"A colleague wanted {guest} stopped, and it runs since our fault.")
    if wish["wants"] != "stopped" and (command.admits_damage or wish["wants"] in command.unproven):
        return
    requests = command.truth.of_guest(guest, "request")
    since = command.first if "--accept" in command.words else command.found  # else it must undo the earlier moves too
    ours = [line for line in requests if line["number"] >= since and is_ours(line)]
    if against := [line for line in ours if line["number"] > granted["number"] and line["wants"] != wish["wants"]]:
        text = f"A colleague wanted {guest} {_in_words(wish)}, and then we wanted it {_in_words(against[-1])}."
        yield Violation("colleague-undone", text)


def _is_shutdown_cancelled(command: Command, wish: Line) -> bool:
    """HA needs some seconds to stop a guest. After a longer time, the guest itself may have ignored the wish."""
    if wish["wants"] != "stopped" or not command.truth.guest(wish["guest"])["on"]:
        return False
    later = [line for line in command.truth.of_guest(wish["guest"], "request") if line["number"] > wish["number"]]
    return any(line["wants"] == "started" and line["at"] - wish["at"] < _HA_STOPS for line in later)


def _is_as_wanted(state: Line, wish: Line) -> bool:
    if wish["wants"] == "paused":
        return state["paused"]
    if wish["wants"] in ("started", "stopped"):
        return bool(state["on"]) == (wish["wants"] == "started")
    return state["on"] == [wish["wants"]]


def _in_words(request: Line) -> str:
    return request["wants"] if request["wants"] in ("started", "stopped", "paused") else f"on {request['wants']}"
