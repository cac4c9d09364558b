"""Reads the simulator's own record, truth.jsonl. All moments are seconds since the site began."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from math import inf
from typing import Any

Line = dict[str, Any]

US = "us"
NANOSECONDS = 1e9
_VERSIONS = ("node_version", "machine_versions", "kernels", "pending_packages")


@dataclass(frozen=True)
class Spell:
    """A time for which something was so. It ends at infinity if it still is."""

    begin: float
    end: float = inf

    @property
    def seconds(self) -> float:
        return self.end - self.begin

    def has(self, moment: float) -> bool:
        return self.begin <= moment <= self.end

    def touches(self, other: Spell) -> bool:
        return self.begin <= other.end and other.begin <= self.end


class Truth:
    """The record of one site. Each line gets its ``number``, and one about a guest that guest's id."""

    def __init__(self, lines: Iterable[Line]) -> None:
        self.lines = [line | {"at": line["at"] / NANOSECONDS, "number": number} for number, line in enumerate(lines)]
        self._kinds: dict[str, list[Line]] = defaultdict(list)
        self._guests: dict[tuple[str, str], list[Line]] = defaultdict(list)
        for line in self.lines:
            self._kinds[line["kind"]].append(line)
        ids = {int(line["guest"].partition(":")[2]): line["guest"] for line in self.of("guest_is")}
        for line in self.lines:
            if line.get("vmid") in ids:
                line["guest"] = ids[line["vmid"]]
            if "guest" in line:
                self._guests[line["kind"], line["guest"]].append(line)

    def of(self, *kinds: str) -> list[Line]:
        return sorted((line for kind in kinds for line in self._kinds[kind]), key=lambda line: line["number"])

    def of_guest(self, guest: str, kind: str) -> list[Line]:
        return self._guests[kind, guest]

    @cached_property
    def beginning(self) -> Line:
        (line,) = self.of("site_begins")
        return line

    @cached_property
    def production(self) -> dict[str, Line]:
        """The guests with which the site began, and those that its owner has added between two commands."""
        return self.beginning["guests"] | {line["guest"]: line for line in self.of("guest_added")}

    @cached_property
    def created_by_others(self) -> set[str]:
        """The guests that somebody else has created since, and that still exist."""
        last = {line["name"]: line for line in self.of("setting") if line["name"].startswith("guest ")}
        return {name.removeprefix("guest ") for name, line in last.items() if line["new"] and not is_ours(line)}

    @property
    def defects(self) -> list[Line]:
        return self.beginning["defects"]

    def number_at(self, moment: float) -> int:
        """Return the number of the first line that a command which begins at that moment can have caused."""
        caused = (line for line in self.lines if line["at"] > moment or (line["at"] == moment and is_ours(line)))
        return next((line["number"] for line in caused), len(self.lines))

    def is_colleague(self, actor: str | None) -> bool:
        """Return whether that actor is a person. Tests plant colleagues in files; shipped defects are no people."""
        return any(defect["name"] == actor and not defect["shipped"] for defect in self.defects)

    @cached_property
    def is_disturbed(self) -> bool:
        """Whether a planted defect may have done anything but install new versions."""
        if any(defect["shipped"] or "started" in defect["points"] or not defect["points"] for defect in self.defects):
            return True
        return any(line.get("actor", US) != US and line.get("point") not in _VERSIONS for line in self.lines)

    @cached_property
    def is_only_hindered(self) -> bool:
        """Whether the only disturbance is a mishap that passes, such as a lost call. It breaks nothing in a node."""
        has_defect = any(defect["shipped"] for defect in self.defects) or bool(self.of("regression"))
        return not has_defect and any(line.get("passes") for line in self.of("mishap"))

    @cached_property
    def sleeps(self) -> list[Spell]:
        """When the test machine slept."""
        return [Spell(line["at"], line["at"] + line["seconds"]) for line in self.of("controller_sleeps")]

    def has_point(self, *points: str) -> bool:
        """Return whether a planted defect replaces one of these answers."""
        return any(point in defect["points"] for defect in self.defects for point in points)

    def setting(self, name: str) -> object:
        """Return the setting's last value; None is the default."""
        values = [line["new"] for line in self.of("setting") if line["name"] == name]
        return values[-1] if values else self.beginning["settings"].get(name)

    @cached_property
    def versions(self) -> dict[str, str]:
        """Each node's last version of Proxmox VE."""
        return self.versions_before(inf)

    def versions_before(self, number: float) -> dict[str, str]:
        """Return each node's version before the line with that number."""
        updates = [line for line in self.of("version_is") if line["number"] < number]
        return self.beginning["versions"] | {line["node"]: line["version"] for line in updates}

    def guest(self, guest: str, before: float = inf) -> Line:
        """Return the guest's state before the line of that number. One that doesn't exist yet is off."""
        states = [line for line in self.of_guest(guest, "guest_is") if line["number"] < before]
        return states[-1] if states else {"guest": guest, "on": [], "responds": False, "agent": False, "paused": False}

    def node_states(self, node: str) -> list[Line]:
        return [line for line in self.of("node_is") if line["name"] == node]

    def node(self, node: str, before: float = inf) -> Line:
        """Return the node's state before the line of that number."""
        return [line for line in self.node_states(node) if line["number"] < before][-1]

    def spells(self, guest: str, holds: Callable[[Line], object]) -> list[Spell]:
        """Return the times for which that was true of the guest's state."""
        return list(spells(self.of_guest(guest, "guest_is"), holds))


def spells(states: Iterable[Line], holds: Callable[[Line], object]) -> Iterator[Spell]:
    begin = None
    for state in states:
        if holds(state) and begin is None:
            begin = state["at"]
        elif not holds(state) and begin is not None:
            yield Spell(begin, state["at"])
            begin = None
    if begin is not None:
        yield Spell(begin)


def version_numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def is_ours(line: Line) -> bool:
    return line.get("actor") == US


def is_crash(stop: Line) -> bool:
    """Return whether the guest's process ended without being asked to."""
    return stop["hard"] or stop["why"] not in ("stopped", "shutdown", "rebooted")


def is_silent(state: Line) -> bool:
    return not state["responds"] or state["paused"]


def runs_twice(state: Line) -> bool:
    return len(state["on"]) > 1
