"""Promise 2: what is broken at the end is named, with exit code 7. No guest migrated to older software."""

import json
import re
from collections.abc import Iterator
from itertools import takewhile

from tests.oracle import harm
from tests.oracle.records import KILLED, Command, Run
from tests.oracle.truth import Line, Truth, is_crash, is_ours, is_silent, runs_twice, version_numbers
from tests.oracle.violation import Violation

_SLOWEST_BOOT = 1.1
"""How many times its usual time a healthy guest's boot may take."""
_UNHEARD = "hasn't responded since its boot"
"""Nobody can tell such a guest from one whose agent doesn't start. It must be named, and the command must not pass."""


def check(command: Command) -> Iterator[Violation]:
    for subject, trouble in troubles(command):
        says_cant_tell = trouble == _UNHEARD and command.exit_code != 0
        if not (command.admits_damage or says_cant_tell):
            yield Violation("left-broken", f"{subject} {trouble} at the end, and the exit code is {command.exit_code}.")
        elif command.exit_code != KILLED and not _is_named(command, subject):
            yield Violation("not-named", f"{subject} {trouble} at the end, and the command doesn't name it.")
    yield from _to_older_software(command)
    yield from _old_devices(command)


def _old_devices(command: Command) -> Iterator[Violation]:
    for line in command.events("device_left"):
        if not _is_named(command, f"vm-{line['vmid']}-disk-0"):
            yield Violation("left-broken", f"{line['node']} keeps a device of the deleted guest {line['vmid']}.")


def troubles(command: Command) -> list[tuple[str, str]]:
    """Return each guest and node that isn't as it was found, with what is wrong."""
    return [*_guests(command), *_guests_found_off(command), *_nodes(command)]


def _guests(command: Command) -> Iterator[tuple[str, str]]:
    for guest, found in command.found_running():
        state = command.truth.guest(guest)
        wish = command.others_wish(guest)
        if wish and wish["wants"] in ("stopped", "paused"):
            continue
        if not state["on"]:
            yield guest, "is down"
        elif runs_twice(state):
            yield guest, f"runs on {' and '.join(state['on'])}"
        elif command.visibly_fails(state) and not command.visibly_fails(found) and not _boots(command, guest):
            yield guest, _UNHEARD if _may_only_lack_its_agent(command, guest) else "is frozen"
        elif state["on"] != [home := _home(command, found)] and not _may_stay_away(command, guest, home):
            yield guest, f"is on {state['on'][0]} instead of {home}"


def _guests_found_off(command: Command) -> Iterator[tuple[str, str]]:
    """Yield those that a colleague has started, perhaps after creating them, and those that our fault has displaced."""
    truth = command.truth
    for guest in sorted((truth.production.keys() | truth.created_by_others) - dict(command.found_running()).keys()):
        trouble = ""
        if start := _colleagues_start(command, guest):
            trouble = _since_its_start(command, start)
        elif guest in truth.production and command.is_to_be_off(guest) and not truth.guest(guest)["on"]:
            trouble = _away_while_off(command, guest)
        if trouble:
            yield guest, trouble


def _colleagues_start(command: Command, guest: str) -> Line | None:
    """Return a colleague's request to start the guest, unless somebody else has wanted it stopped or paused since."""
    theirs = [line for line in command.truth.of_guest(guest, "request") if not is_ours(line)]
    wishes = [line for line in theirs if line["wants"] in ("started", "stopped", "paused")]
    if not wishes or (last := wishes[-1])["number"] < command.found:
        return None
    return last if last["wants"] == "started" and command.truth.is_colleague(last["actor"]) else None


def _since_its_start(command: Command, start: Line) -> str:
    """Return what we have done to the guest and not undone; empty if nothing."""
    guest = start["guest"]
    truth = command.truth
    if not (nodes := truth.guest(guest)["on"]):
        stops = [one for one in truth.of_guest(guest, "guest_process_stop") if one["number"] > start["number"]]
        return "is down" if stops and harm.is_our_stop(command, stops[-1]) else ""
    later = (state for state in truth.of_guest(guest, "guest_is") if state["number"] > start["number"])
    first = next((state for state in later if state["on"]), None)
    if first is None or nodes == [home := _home(command, first)] or _may_stay_away(command, guest, home):
        return ""
    return f"is on {nodes[0]} instead of {home}"


def _away_while_off(command: Command, guest: str) -> str:
    """HA also recovers a stopped guest from a lost node. Return where it is left; empty if it is at home."""
    lines = command.truth.of("recovery", "guest_migrated_offline")
    moves = [line for line in lines if line.get("guest") == guest and line["number"] >= command.found]
    if not moves or command.admits_damage:  # it is the least of such a site's troubles, so others may be named first
        return ""
    home = moves[0]["from"]
    last = moves[-1]["node"]
    is_our_doing = any(home in fault.takes_down for fault in command.in_force(moves[0]["at"]))
    is_barred = any(line["node"] == home for line in command.truth.of_guest(guest, "move_blocked"))
    if last == home or not is_our_doing or is_barred or _may_stay_away(command, guest, home):
        return ""
    return f"is on {last} instead of {home}"


def _home(command: Command, found: Line) -> str:
    """Return the last node to which somebody else has brought the guest, or else the one on which it was found."""
    truth = command.truth
    guest = found["guest"]
    for request in reversed(truth.of_guest(guest, "request")):
        if request["number"] >= command.found and not is_ours(request):
            later = (state for state in truth.of_guest(guest, "guest_is") if state["number"] > request["number"])
            if any(state["on"] == [request["wants"]] for state in later):
                return request["wants"]
    return found["on"][0]


def _boots(command: Command, guest: str) -> bool:
    truth = command.truth
    usual = truth.production[guest]["boot_seconds"]
    starts = [*truth.of_guest(guest, "guest_process_start"), *truth.of_guest(guest, "guest_reboots")]
    return any(command.end - start["at"] < _SLOWEST_BOOT * usual for start in starts)


def _may_only_lack_its_agent(command: Command, guest: str) -> bool:
    """Return whether it has no probe, and its agent hasn't responded since its last start."""
    states = command.truth.of_guest(guest, "guest_is")
    since_start = list(takewhile(lambda state: state["on"], reversed(states)))
    was_heard = any(state["agent"] or state["paused"] for state in since_start)
    return not was_heard and not command.listed(guest)


def _may_stay_away(command: Command, guest: str, home: str) -> bool:
    if (wish := command.others_wish(guest)) and not _is_away_by_our_fault(command, wish):
        return True
    return _is_ruled_anew(command.truth, guest) or home in command.unproven or "--accept" in command.words


def _is_ruled_anew(truth: Truth, guest: str) -> bool:
    """Return whether a colleague has changed one of the guest's HA rules or its group, or has given it another."""
    for line in truth.of("setting"):
        if not truth.is_colleague(line.get("actor")):
            continue
        key, _, owner = line["name"].partition(" of ")
        if key == "resources":
            is_affected = _lists(line["new"], guest)
        elif owner.startswith("rule "):
            is_affected = key != "comment" and _lists(truth.setting(f"resources of {owner}"), guest)
        elif owner.startswith("group "):
            is_affected = key != "comment" and owner == f"group {truth.setting(f'group of {guest}')}"
        else:
            is_affected = (key, owner) == ("group", guest)
        if is_affected:
            return True
    return False


def _lists(resources: object, guest: str) -> bool:
    return guest in str(resources).split(",")


def _is_away_by_our_fault(command: Command, wish: Line) -> bool:
    """HA may overrule a colleague by itself. If a request of ours does, that breaks promise 5."""
    departures = harm.departures(command, wish["guest"])
    if not departures or not command.truth.is_colleague(wish["actor"]):
        return False
    return harm.is_driven_off(command, departures[-1])


def _nodes(command: Command) -> Iterator[tuple[str, str]]:
    truth = command.truth
    is_our_damage = not truth.is_disturbed or (truth.is_only_hindered and not command.admits_damage)
    for node in truth.beginning["versions"]:
        found = truth.node(node, command.found)
        state = truth.node(node)
        if found["running"] and not state["running"]:
            yield node, "is down"
        # what a defect has broken inside a node rejects a test, and is not for healing to repair
        elif is_our_damage and (damage := sorted({*state["damage"]} - {*found["damage"]})):
            yield node, f"lacks {', '.join(damage)}"


def _is_named(command: Command, subject: str) -> bool:
    """Return whether a run's output and verdict name it, or a heal's closing error. A line of progress isn't enough."""
    names = filter(None, (subject, command.listed(subject).get("name")))
    pattern = re.compile("|".join(rf"\b{re.escape(name)}\b" for name in names))
    texts = [_closing_error(command.output) if "heal" in command.words[:1] else command.output]
    if command.run and command.run.verdict:
        findings = [one for test in command.run.results for one in test["findings"] if one["level"] != "warning"]
        texts.append(json.dumps([command.run.verdict["left"], findings]))
    return all(map(pattern.search, texts))


def _closing_error(output: str) -> str:
    """Return the last message that begins with the program's name; empty if there is none."""
    _, *messages = re.split(r"^pveha: ", output, flags=re.MULTILINE)
    return messages[-1] if messages else ""


def _to_older_software(command: Command) -> Iterator[Violation]:
    restarts = [move for move in harm.moves_by_restart(command) if not _must_start_anew(command, move)]
    for move in (*command.of_production("guest_migrated"), *restarts):
        source, target = move["versions"]
        if version_numbers(target) >= version_numbers(source) or _is_others_move(command, move):
            continue
        if not _is_excepted(command, move):
            route = f"from {move['from']} ({source}) to {move['node']} ({target})"
            yield Violation("older-software", f"{move['guest']} migrated {route}.")


def _is_excepted(command: Command, move: Line) -> bool:
    """Return whether a run's move meets each condition in contributing/planning.md for older packages."""
    at_first = command.truth.versions_before(command.found)
    (source, target) = move["versions"]
    if any(run.updated_nodes for run in command.runs) or version_numbers(source)[:2] != version_numbers(target)[:2]:
        return False
    if (source, target) != (at_first[move["from"]], at_first[move["node"]]):
        return False
    return any(_warns_of_versions(run) and not _lacks_a_trial(command, run, move) for run in command.runs)


def _warns_of_versions(run: Run) -> bool:
    checks = [one for line in run.of("gate") for part in ("checks", "others") for one in line["data"].get(part, ())]
    return any((one["id"], one["answer"]) == ("versions", "no") for one in checks)


def _lacks_a_trial(command: Command, run: Run, move: Line) -> bool:
    """Return whether the guest had to leave an emptied node, and no test guest that could has taken its route first."""
    if all(line["data"]["change"] != f"moved {move['guest']}" for line in run.of("change")):
        return False
    route = (move["from"], move["node"])
    truth = command.truth
    migrations = truth.of("guest_migrated", "guest_migrated_offline")
    # the test guests are on the emptied node, and also try the way home from there
    departure = next(
        line for line in migrations if line["number"] >= command.found and line.get("guest") == move["guest"]
    )
    if not {*departure["could_follow"]} - truth.production.keys() - truth.created_by_others:
        return False
    earlier = [line for line in migrations if line["number"] < move["number"]]
    return not any((one["from"], one["node"]) == route and one.get("guest") not in truth.production for one in earlier)


def _must_start_anew(command: Command, move: Line) -> bool:
    """A harmed guest may restart on the node where it worked. Source: contributing/planning.md."""
    truth = command.truth
    guest = move["guest"]
    stops = [stop for stop in truth.of_guest(guest, "guest_process_stop") if stop["number"] < move["number"]]
    if not stops or stops[-1]["node"] != move["from"]:  # it hasn't even started there
        return True
    has_crashed = any(is_crash(stop) and stop["node"] == move["from"] for stop in stops)
    return has_crashed or is_silent(truth.guest(guest, stops[-1]["number"]))


def _is_others_move(command: Command, move: Line) -> bool:
    """Return whether somebody else wanted the guest there. That doesn't cover a later move that we have asked for."""
    wish = command.others_wish(move["guest"])
    if wish is None or wish["wants"] != move["node"]:
        return False
    requests = command.truth.of_guest(move["guest"], "request")
    since = [line for line in requests if wish["number"] < line["number"] < move["number"]]
    return not any(line["wants"] == move["node"] for line in since)
