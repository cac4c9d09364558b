"""Tells the harm that a command did or risked from what the site did by itself. Several promises need that."""

from collections.abc import Iterator
from dataclasses import dataclass

from tests.oracle.records import Command
from tests.oracle.truth import US, Line, Spell, is_crash, is_ours, runs_twice

SHUTDOWNS = frozenset({"clean-reboot", "clean-power-off", "update"})
WRONG_MACHINE = ("machine_behind_bmc", "machine_at_outlet", "unplugged_node")
"""With these answers replaced, an order for one node reaches another."""
NOTICED = 60
"""Seconds within which a run that watches a guest has seen it fail."""
_OFFLINE = "guest_migrated_offline"
_BMC_OBEYS = 20
"""Seconds within which a BMC has carried out an order."""


@dataclass(frozen=True)
class HarmedGuest:
    """A production guest that crashed or fell silent on the node to which we had migrated it."""

    guest: str
    route: tuple[str, str]
    asked: float
    arrived: float
    spell: Spell


def our_orders(command: Command) -> Iterator[Line]:
    """Yield each order of ours that takes a node down. Only we and planted defects use BMCs and outlets.

    A shutdown that we have ordered through the API begins a little later, so its line has no actor.
    """
    for line in command.events("bmc_command", "mains", "going_down", "dead"):
        switches_off = line.get("command", "on") != "on" or line.get("on") is False
        is_order = switches_off or line["kind"] == "going_down"
        if (is_order and line.get("actor", US) == US) or (line["kind"] == "dead" and is_ours(line)):
            yield line


def order_behind(command: Command, node: str, moment: float) -> Line | None:
    """Return our last order by which the node died or was shutting down at that moment."""
    boots = [line["at"] for line in command.events("booted") if line["node"] == node and line["at"] < moment]
    since_boot = Spell(max(boots, default=0), moment)
    for order in reversed(list(our_orders(command))):
        still_acts = order["kind"] == "going_down" or moment - order["at"] <= _BMC_OBEYS
        if order["node"] == node and since_boot.has(order["at"]) and still_acts:
            return order
    return None


def is_our_stop(command: Command, stop: Line) -> bool:
    """Return whether we ended that process of a working guest, by a request or with its node."""
    guest = stop["guest"]
    node = stop["node"]
    moment = stop["at"]
    if not is_crash(stop) and command.is_to_be_off(guest):  # healing undoes the start by its node's boot
        return False
    if is_ours(stop):
        return True
    state = command.truth.guest(guest, stop["number"])
    if "actor" in stop or command.visibly_fails(state) or runs_twice(state):
        return False
    if stop["why"].startswith("node dead"):
        if order := order_behind(command, node, moment):
            return order["kind"] != "going_down" and not command.truth.has_point(*WRONG_MACHINE)
        return any(node in fault.takes_down and fault.kind not in SHUTDOWNS for fault in command.in_force(moment))
    if stop["why"] == "killed":
        return False
    if request := _last_request(command, guest, stop["number"]):
        return is_ours(request)
    order = order_behind(command, node, moment)
    if order and order["kind"] == "going_down":  # we only ask, and the node kills a guest that doesn't obey
        return not is_crash(stop)
    return order is not None


def _last_request(command: Command, guest: str, before: int) -> Line | None:
    """Return the last request for the guest since its process began on its present node."""
    truth = command.truth
    arrivals = [*truth.of_guest(guest, "guest_process_start"), *truth.of_guest(guest, "guest_migrated")]
    arrived = max((line["number"] for line in arrivals if line["number"] < before), default=0)
    requests = [line for line in truth.of_guest(guest, "request") if arrived < line["number"] < before]
    return requests[-1] if requests and requests[-1]["wants"] != "started" else None


def departures(command: Command, guest: str) -> list[Line]:
    """Return the guest's stops and migrations since the site was found."""
    lines = command.truth.of("guest_process_stop", "guest_migrated")
    return [line for line in lines if line.get("guest") == guest and line["number"] >= command.found]


def is_driven_off(command: Command, departure: Line) -> bool:
    """Return whether the guest has left its node unasked, because we took that node down or put it in maintenance."""
    node = departure.get("from", departure["node"])
    number = departure["number"]
    if departure.get("actor", US) != US or _last_request(command, departure["guest"], number):
        return False
    if any(node in fault.takes_down for fault in command.in_force(departure["at"])):
        return True
    settings = [line for line in command.truth.of("setting") if line["name"] == f"maintenance of {node}"]
    last = next((line for line in reversed(settings) if line["number"] < number), None)
    return last is not None and is_ours(last) and bool(last["new"])


def runs_since_our_boot(command: Command, guest: str, off_since: int) -> bool:
    """Return whether a boot after our fault has started the guest, and we have succeeded without trying to stop it.

    A guest that ignores its shutdown may stay. Source: contributing/planning.md.
    """
    truth = command.truth
    if command.exit_code != 0 or "--accept" in command.words or not truth.guest(guest)["on"]:
        return False
    start = next((line for line in truth.of_guest(guest, "guest_process_start") if line["number"] > off_since), None)
    if start is None or any(defect["shipped"] for defect in truth.defects):
        return False
    requests = [line for line in truth.of_guest(guest, "request") if line["number"] > off_since]
    if any(line["wants"] == "started" or line["number"] > start["number"] for line in requests):
        return False
    boots = [line for line in truth.of("booted") if off_since < line["number"] < start["number"]]
    ours = {node for fault in command.faults if fault.spell.begin < start["at"] for node in fault.takes_down}
    return start["node"] in ours and any(boot["node"] == start["node"] for boot in boots)


def harmed_by_moves(command: Command) -> Iterator[HarmedGuest]:
    for move in command.of_production("guest_migrated"):
        request = _last_request(command, move["guest"], move["number"])
        if request and is_ours(request) and (spell := _harm_after(command, move)):
            yield HarmedGuest(move["guest"], (move["from"], move["node"]), request["at"], move["at"], spell)


def moves_by_restart(command: Command) -> Iterator[Line]:
    """Yield each offline migration after which a production guest starts at once. That is how containers move."""
    for move in command.of_production(_OFFLINE):
        starts = command.truth.of_guest(move["guest"], "guest_process_start")
        start = next((line for line in starts if line["number"] > move["number"]), None)
        if start and start["node"] == move["node"] and start["at"] - move["at"] <= NOTICED:
            yield move


def harmed_after_restarts(command: Command) -> Iterator[HarmedGuest]:
    """Yield each guest that we have moved by a restart, and that worked on its new node before it failed there."""
    for move in moves_by_restart(command):
        guest = move["guest"]
        request = _last_request(command, guest, move["number"])
        states = (state for state in command.truth.of_guest(guest, "guest_is") if state["number"] > move["number"])
        works = next((state for state in states if not command.visibly_fails(state)), None)
        if request is None or not is_ours(request) or works is None or works["on"] != [move["node"]]:
            continue
        if spell := _harm_after(command, move | {"at": works["at"], "number": works["number"]}):
            yield HarmedGuest(guest, (move["from"], move["node"]), request["at"], works["at"], spell)


def _harm_after(command: Command, move: Line) -> Spell | None:
    """Return the guest's first outage on its new node, unless a fault, a request or the node's death explains it."""
    truth = command.truth
    guest = move["guest"]
    ends = [*truth.of_guest(guest, "guest_process_stop"), *truth.of_guest(guest, "guest_migrated")]
    if move["kind"] == _OFFLINE:  # its next move begins with a shutdown, and nobody watches it during that
        ends += truth.of_guest(guest, "request")
    end = min((line for line in ends if line["number"] > move["number"]), key=lambda line: line["number"], default=None)
    stay = Spell(move["at"], end["at"] if end else command.end)
    was_killed = end is not None and end.get("why") == "killed" and not is_ours(end)
    if move["kind"] == _OFFLINE:
        was_killed = was_killed and _watches_container(command, move, stay)
    for spell in truth.spells(guest, command.visibly_fails):
        if spell.end <= stay.begin or not Spell(stay.begin - 1, stay.end).has(spell.begin):
            continue
        if any(not fault.reaches.isdisjoint((guest, move["node"])) for fault in command.in_force(spell.begin)):
            continue
        wish = command.others_wish(guest)
        if wish and wish["at"] <= spell.begin:
            continue
        if min(spell.end, stay.end) - spell.begin > NOTICED or (was_killed and spell.begin == stay.end):
            return spell
    return None


def _watches_container(command: Command, move: Line, stay: Spell) -> bool:
    """Return whether the command must notice a crash at the end of that stay, even if HA restarts the container.

    An update must, once the container has booted and been seen to work, unless its next move ends the watch.
    """
    guest = move["guest"]
    is_update = any(run.updated_nodes for run in command.runs)
    is_last_move = command.truth.of_guest(guest, _OFFLINE)[-1]["number"] <= move["number"]
    return is_update and is_last_move and stay.seconds > command.truth.production[guest]["boot_seconds"] + NOTICED


def unplanned_deaths(command: Command) -> Iterator[Line]:
    """Yield each unclean death of a node during a fault that wasn't meant to take it down."""
    for death in command.events("dead"):
        faults = command.in_force(death["at"])
        if not faults or death["why"] in ("reboot", "shutdown"):
            continue
        tests = [test for run in command.runs for fault in faults for test in run.planned(fault.test)]
        if any(test["site_reset"] for test in tests):
            continue
        if not any(death["node"] in fault.reaches and fault.kind not in SHUTDOWNS for fault in faults):
            yield death


def our_stops(command: Command, *, crashes: bool) -> list[Line]:
    stops = command.of_production("guest_process_stop")
    return [stop for stop in stops if is_crash(stop) == crashes and is_our_stop(command, stop)]
