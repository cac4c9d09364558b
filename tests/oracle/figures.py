"""Promise 3: the counts of crashes and moves are true, and each reported downtime lies within its bounds."""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from itertools import product
from math import inf

from tests.oracle import harm
from tests.oracle.records import Command, Run
from tests.oracle.truth import Line, Spell, is_crash, runs_twice
from tests.oracle.violation import Violation

FAILS = {
    "port": lambda state: not state["responds"],
    "process": lambda state: not state["on"],
    "agent": lambda state: not state["agent"],
}
_MAY_MEAN = {
    "port": ["port"],
    "migration": ["port"],
    "network": ["port"],
    "process": ["process", "agent"],
    "application": ["port", "agent"],
    "move": ["port", "agent", "process"],
}
"""What the verdict says was observed → the outages that it may have timed."""
_OF_SOME_FRAMES = ("large_packets_arrive", "bond_member_passes")
ROUNDING = 0.002
_UNMISSABLE = 60
"""Seconds without a process that no run can overlook."""


def check(command: Command) -> Iterator[Violation]:
    run = command.run
    if run is None or run.verdict is None:
        return
    yield from _counts(command, run)
    yield from _unreported_outages(command, run)
    for row in run.verdict.get("downtime", ()):
        if any(_ends_with_its_first_packet(command, run, dated) for dated in _with_true_beginnings(run, row)):
            continue
        if _lasts_from_its_crash_to_its_ports(command, run, row):
            continue
        readings = product(_with_true_beginnings(run, row), _may_mean(run, row))
        if not any(_fits(command, run, dated, watched) for dated, watched in readings):
            said = f"{row['low']} to {row['high']} s from {row['began']}"
            near = _near(command, run, row, _MAY_MEAN[row["observed"]][0])
            true = " and ".join(f"{spell.seconds:.3f} s" for spell in near) or "no time"
            yield Violation("downtime-untrue", f"The verdict has {row['guest']} down for {said}, but it was {true}.")


def _ends_with_its_first_packet(command: Command, run: Run, row: Line) -> bool:
    """Return whether the run listened for that VM's ARP packet, and has it after its start and before its ports."""
    offers = [line["data"] for line in run.of("offer") if line["data"]["guest"] == row["guest"]]
    if row["observed"] != "process" or not any(offer.get("listener") for offer in offers):
        return False
    return _fits(command, run, {**row, "low": 0}, "process") and _fits(command, run, {**row, "high": None}, "port")


def _lasts_from_its_crash_to_its_ports(command: Command, run: Run, row: Line) -> bool:
    """Without a probe of its ports, a crash is timed from the end of the guest's process until its services respond."""
    guest = row["guest"]
    if row["observed"] != "port" or run.probes_over_network(guest):
        return False
    stops = _near(command, run, row, "process")
    silences = _near(command, run, row, "port")
    if not (stops and silences and row["high"] and is_timed_to_its_services(run.of("crash"), guest)):
        return False
    return row["low"] - ROUNDING <= silences[-1].end - stops[0].begin <= row["high"] + ROUNDING


def _with_true_beginnings(run: Run, row: Line) -> Iterator[Line]:
    """Yield the row. A run can't tell whether an outage began before a sleep that it noticed later, or after it."""
    yield row
    began = datetime.fromisoformat(row["began"])
    for sleep, noticed in zip(run.sleeps, run.of("standstill"), strict=False):
        if sleep.begin - 1 <= run.moment(row["began"]) <= run.at(noticed):
            yield {**row, "began": (began + timedelta(seconds=sleep.seconds)).isoformat()}


def _may_mean(run: Run, row: Line) -> list[str]:
    """Without a probe of its ports, only its agent can show that a VM has paused."""
    if row["observed"] == "migration" and not run.probes_over_network(row["guest"]):
        return ["port", "agent"]
    return _MAY_MEAN[row["observed"]]


def _counts(command: Command, run: Run) -> Iterator[Violation]:
    rows = {row["guest"]: row for row in run.verdict.get("stops", ())}
    ours = {stop["guest"] for crashes in (True, False) for stop in harm.our_stops(command, crashes=crashes)}
    for guest in sorted(ours - rows.keys()) if run.faults else ():
        yield Violation("count-untrue", f"We stopped {guest}, and the verdict has no counts for it.")
    for guest, _ in command.found_running() if rows else ():  # a run that injects no fault has none
        if guest not in ours | rows.keys() and any(map(is_crash, _during(command, run, guest, "guest_process_stop"))):
            yield Violation("count-untrue", f"{guest} has crashed, and the verdict has no counts for it.")
    moved = {move["guest"] for move in command.of_production("guest_migrated")}
    for guest in sorted(moved - ours - rows.keys()) if run.faults and command.has_passed else ():
        yield Violation("count-untrue", f"{guest} has migrated, and the verdict has no counts for it.")
    for guest, row in rows.items():
        ended = _during(command, run, guest, "guest_process_stop")
        stops = [stop for stop in ended if not _ends_a_double(command, stop)]
        true = {
            "crashes": sum(map(is_crash, stops)),
            "restarts": sum(not is_crash(stop) for stop in stops),
            "migrations": len(_during(command, run, guest, "guest_migrated")),
        }
        for what, count in true.items():
            if row[what] > count or (_is_exact(command, row) and row[what] < count):
                yield Violation("count-untrue", f"{guest} had {count} {what}, and the verdict says {row[what]}.")
    for one in harm.harmed_by_moves(command):
        row = rows.get(one.guest, {})
        if row.get("complete", True) and not any(map(row.get, ("crashes", "silences", "unseen"))):
            yield Violation("count-untrue", f"{one.guest} failed after its move, and the verdict doesn't count that.")


def _is_exact(command: Command, row: Line) -> bool:
    """Return whether the guest's figures must be complete. An accepted run on a healthy site has no excuse."""
    return row["complete"] or (command.has_passed and not command.truth.is_disturbed)


def _ends_a_double(command: Command, stop: Line) -> bool:
    """Return whether the younger of two processes has ended. The guest itself then runs on."""
    starts = command.truth.of_guest(stop["guest"], "guest_process_start")
    youngest = [start["node"] for start in starts if start["number"] < stop["number"]][-1:]
    return runs_twice(command.truth.guest(stop["guest"], stop["number"])) and youngest == [stop["node"]]


def _during(command: Command, run: Run, guest: str, kind: str) -> list[Line]:
    lines = command.truth.of_guest(guest, kind)
    return [line for line in lines if line["number"] >= command.first and run.spell.has(line["at"])]


def _unreported_outages(command: Command, run: Run) -> Iterator[Violation]:
    rows = run.verdict.get("downtime", ())
    complete = {row["guest"] for row in run.verdict.get("stops", ()) if _is_exact(command, row)}
    for guest in sorted(complete & command.truth.production.keys()):
        reported = [_reach(run, row) for row in rows if row["guest"] == guest]
        for spell in command.truth.spells(guest, lambda state: not state["on"]):
            is_long = min(spell.end, run.spell.end) - spell.begin > _UNMISSABLE
            if is_long and spell.begin > run.spell.begin and not any(map(spell.touches, reported)):
                text = f"{guest} was down from {spell.begin:.0f} s on, and the verdict lists no such outage."
                yield Violation("downtime-untrue", text)


def _reach(run: Run, row: Line) -> Spell:
    """Return the time that the row's outage must touch. ``began`` is the second in which it was first seen."""
    seen = run.moment(row["began"])
    unsure = _UNMISSABLE if row["high"] is None or row["observed"] == "migration" else row["high"] - row["low"]
    return Spell(seen - unsure, seen + 1 + row["low"])


def _near(command: Command, run: Run, row: Line, watched: str) -> list[Spell]:
    spells = command.truth.spells(row["guest"], FAILS[watched])
    if row["observed"] == "migration":  # a guest that migrates while it boots has no pause of its own
        stops = list(command.truth.spells(row["guest"], FAILS["process"]))
        spells = [spell for spell in spells if not any(stop.begin == spell.begin for stop in stops)]
    return [spell for spell in spells if spell.touches(_reach(run, row))]


def _fits(command: Command, run: Run, row: Line, watched: str) -> bool:
    """Return whether the truth has such an outage. Probes take outages that follow each other closely for one."""
    near = _near(command, run, row, watched)
    high = inf if row["high"] is None else row["high"]
    seen = run.moment(row["began"])
    surely = [spell for spell in near if spell.begin <= seen and spell.end >= seen + 1]
    least = min((spell.seconds for spell in surely or near), default=0)
    most = near[-1].end - near[0].begin if near else 0
    if may_only_seem_down(command, row["guest"]):
        most = inf
    return row["low"] <= most + ROUNDING and least <= high + ROUNDING


def watches_network(line: Line, guest: str) -> bool:
    """Return whether that ``network`` line of the journal names a probe across one of the guest's networks."""
    return guest in line["data"]["guests"] and bool(line["data"]["probe"])


def is_timed_to_its_services(lines: Iterable[Line], guest: str) -> bool:
    """Return whether these lines of the journal say that the guest may crash, and that the run knows its services."""
    crashes = [line["data"] for line in lines if line["kind"] == "crash"]
    return any(crash["guest"] == guest and crash["compared"] for crash in crashes)


def _has_a_service_of_its_own_pace(command: Command, guest: str) -> bool:
    """The record has only the end of a boot. A service with more than a port may begin later, or never."""
    entries = command.inventory.get("simulator", {}).get("guests", ())
    services = next((entry.get("services", ()) for entry in entries if entry["id"] == guest), ())
    return any(service.keys() != {"port"} for service in services)


def may_only_seem_down(command: Command, guest: str) -> bool:
    """Return whether a guest that the record calls responsive may have given late or wrong answers, or none to us."""
    if _has_a_service_of_its_own_pace(command, guest) and is_timed_to_its_services(command.run.of("crash"), guest):
        return True
    is_altered = any(guest in act["about"] for act in command.events("defect_acts"))
    ran_twice = any(map(runs_twice, command.truth.of_guest(guest, "guest_is")))  # the record has the better instance
    was_cut_off = command.events("controller_network") and command.run.probes_over_network(guest)
    # the record knows only small packets to the guest's first NIC
    drops_some = any(act["point"] in _OF_SOME_FRAMES for act in command.events("defect_acts"))
    if drops_some and any(watches_network(line, guest) for line in command.run.of("network")):
        return True
    return is_altered or ran_twice or bool(was_cut_off or command.truth.of_guest(guest, "guest_address"))
