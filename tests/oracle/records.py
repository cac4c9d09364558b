"""Reads what the product has written, and joins it with the simulator's record of one command."""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from math import inf
from pathlib import Path
from typing import Any

from tests.oracle.truth import NANOSECONDS, Line, Spell, Truth, is_ours, is_silent

KILLED = -9
_NOT_PROVEN = 6
DIRTY = 7
WARNED = 10
"""Accepted, with a warning that somebody must see."""
_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}


def seconds_of(duration: str) -> float:
    parts = re.findall(r"([\d.]+) *(ms|[smhd])", duration)
    assert parts, f"The oracle can't read the duration {duration}."
    return sum(float(number) * _UNITS[unit] for number, unit in parts)


def lines_of(content: bytes) -> list[Line]:
    """Parse the complete lines. A kill may have torn the last one."""
    return [json.loads(line) for line in content.split(b"\n")[:-1]]


def journals_of(folder: Path) -> list[Path]:
    """Return the run's journal and, if there is one, the record of the heals after its end."""
    heals = folder.parent / "heals" / f"{folder.name}.jsonl"
    return [folder / "journal.jsonl", *([heals] if heals.exists() else [])]


@dataclass(frozen=True)
class Fault:
    kind: str
    test: str
    """The id of its test, or of its event."""
    target: str
    """The one node or guest that it is aimed at; empty if there is none, or several."""
    reaches: frozenset[str]
    takes_down: frozenset[str]
    spell: Spell
    """From its line in the journal until it was healed."""


@dataclass
class Run:
    """A run's folder. One that was killed may lack plan and verdict."""

    journal: list[Line]
    plan: Line | None
    verdict: Line | None
    epoch: float
    """When the site began, in seconds of UTC."""
    sleeps: Sequence[Spell] = ()
    """When the test machine slept. The clock of a run stands still meanwhile, but the next process has a right one."""

    @classmethod
    def read(cls, folder: Path, epoch: float, sleeps: Sequence[Spell] = ()) -> Run:
        plan, verdict = (folder / name for name in ("plan.json", "verdict.json"))
        documents = (json.loads(path.read_text()) if path.is_file() else None for path in (plan, verdict))
        journal = [line for path in journals_of(folder) for line in lines_of(path.read_bytes())]
        return cls(journal, *documents, epoch, sleeps)

    def of(self, *kinds: str) -> list[Line]:
        positions = sorted(position for kind in set(kinds) for position in self._positions_by_kind.get(kind, ()))
        return [self.journal[position] for position in positions]

    @cached_property
    def _positions_by_kind(self) -> dict[str, list[int]]:
        positions: dict[str, list[int]] = {}
        for position, line in enumerate(self.journal):
            positions.setdefault(line["kind"], []).append(position)
        return positions

    def moment(self, utc: str) -> float:
        return datetime.fromisoformat(utc).timestamp() - self.epoch

    def at(self, line: Line) -> float:
        """Return the line's moment. The journal's clock is the site's own, unless that follows real time."""
        first = self.journal[0]
        ahead = first["mono"] / NANOSECONDS - self.moment(first["utc"])
        moment = line["mono"] / NANOSECONDS - round(ahead, 3)
        for sleep in () if "by" in line["data"] else self.sleeps:
            if self.moment(first["utc"]) <= sleep.begin <= moment and line is not first:
                moment += sleep.seconds
        return moment

    @cached_property
    def spell(self) -> Spell:
        return Spell(self.at(self.journal[0]), min(map(self.at, self.of("run.close")), default=inf))

    def settled(self, truth: Truth) -> int:
        """Return the number of the record's first line after the run found the site. It waits for guests that move."""
        snapshots = [self.at(line) for line in self.of("snapshot") if line["data"]["as"] == "found"]
        began = truth.number_at(self.spell.begin)
        changes = (line["number"] for line in truth.of("request", "setting") if is_ours(line))
        first_change = next((number for number in changes if number >= began), len(truth.lines))
        return min(first_change, truth.number_at(max(snapshots, default=self.spell.begin)))

    @cached_property
    def faults(self) -> list[Fault]:
        return [self._fault(line) for line in self.of("fault.plan")]

    def _fault(self, planned: Line) -> Fault:
        data = planned["data"]
        params = data["params"]
        about = data.get("about") or {}
        closes = [
            self.at(line)
            for line in self.of("fault.close")
            if line["seq"] > planned["seq"] and line["data"]["fault"] == data["fault"]
            if line["data"]["outcome"] != "not_healed"
        ]
        target = params.get("sid") or params.get("node") or params.get("victim") or ""
        takes_down = frozenset(about.get("down") or ())
        reaches = takes_down.union([target], about.get("of", ()), params.get("nodes", ()), params.get("cut_off", ()))
        if params.get("halves"):  # the quorum device chooses the half that resets itself
            reaches |= frozenset(params["rest"])
        kind = re.sub(rf"-({re.escape(target)}|\d+(-trial)?)$", "", data["fault"])
        spell = Spell(self.at(planned), min(closes, default=inf))
        return Fault(kind, planned["test"], target, reaches, takes_down, spell)

    @cached_property
    def updated_nodes(self) -> dict[str, str]:
        """The last state of each node in ``pveha update``; empty in other runs."""
        return {line["data"]["node"]: line["data"]["state"] for line in self.of("update.node")}

    @property
    def was_interrupted(self) -> bool:
        return any(line["data"]["exit_reason"] == "interrupted" for line in self.of("run.close"))

    @property
    def results(self) -> list[Line]:
        return self.verdict["tests"] if self.verdict else []

    def event_of(self, test: str) -> str:
        """Return the id under which the test's faults are recorded."""
        return next((line["data"]["event"] for line in self.of("event") if line["test"] == test), test)

    def planned(self, event: str) -> list[Line]:
        """Return the plan's entries for that test or event. A plan lists each restore of a group by itself."""
        in_group = {
            line["test"] for line in self.of("event") if line["data"]["event"] == event and "guest" in line["data"]
        }
        tests = (self.plan or {}).get("tests", ())
        return [test for test in tests if event in (test["id"], test["event"]) or test["id"] in in_group]

    def refused_by_plan(self, test: str) -> bool:
        rows = (row for line in self.of("plan") for row in line["data"]["tests"])
        return any(row["id"] == test and (row.get("refused") or row.get("skipped")) for row in rows)

    def probes_over_network(self, guest: str) -> bool:
        """Return whether the run asks the guest itself, and not only its node about its agent or its process."""
        kinds = {line["data"]["what"] for line in self.of("watch") if line["data"]["subject"] == guest}
        return bool(kinds - {"agent", "process"})

    def time_of(self, test: str) -> Spell:
        """Return from when to when the test and its event ran."""
        names = (test, self.event_of(test))
        moments = [self.at(line) for line in self.journal if line["test"] in names]
        return Spell(min(moments), max(moments)) if moments else self.spell


@dataclass
class Command:
    """All that is known about one command."""

    words: Sequence[str]
    exit_code: int
    output: str
    inventory: dict[str, Any]
    truth: Truth
    first: int
    """The number of the record's first line after the command began."""
    run: Run | None = None
    """The run that it made."""
    earlier: list[Run] = field(default_factory=list)
    """The runs whose work it heals or continues."""
    must_heal: bool = False
    """Whether the register still has a run, so that no other run can begin."""

    @property
    def runs(self) -> list[Run]:
        return [*self.earlier, *filter(None, [self.run])]

    @cached_property
    def faults(self) -> list[Fault]:
        return [fault for run in self.runs for fault in run.faults]

    @cached_property
    def found(self) -> int:
        """The number of the record's first line after the state that must be restored."""
        return min([self.first, *(run.settled(self.truth) for run in self.earlier)])

    @cached_property
    def end(self) -> float:
        """When it ended. The simulator records nothing while nothing changes, so a journal may go on for longer."""
        return max([self.truth.lines[-1]["at"], *(run.at(run.journal[-1]) for run in self.runs)])

    @property
    def consent(self) -> dict[str, Any] | None:
        """None grants everything, because the site is simulated."""
        return self.inventory.get("consent")

    @property
    def has_passed(self) -> bool:
        """Whether it has succeeded, or has failed only because its accepted run leaves the record incomplete."""
        if self.exit_code == _NOT_PROVEN and self.run and self.run.verdict and "= acceptance record =" in self.output:
            return self.run.verdict["verdict"].startswith("accepted")
        return self.exit_code == 0

    @property
    def admits_damage(self) -> bool:
        """Whether the user is told to heal. A killed run can only tell that by the register."""
        return self.exit_code == DIRTY or (self.exit_code == KILLED and self.must_heal)

    @cached_property
    def unproven(self) -> set[str]:
        """The nodes that an update keeps production away from, as its plan announces, and as this command says."""
        states = {node: state for run in self.runs for node, state in run.updated_nodes.items()}
        stopped = self.exit_code != 0 and self.must_heal
        return {node for node, state in states.items() if stopped and state == "unproven" and node in self.output}

    def events(self, *kinds: str) -> list[Line]:
        """Return the record's lines of these kinds since the command began."""
        return [line for line in self.truth.of(*kinds) if line["number"] >= self.first]

    def of_production(self, *kinds: str) -> list[Line]:
        return [line for line in self.events(*kinds) if line.get("guest") in self.truth.production]

    def in_force(self, moment: float) -> list[Fault]:
        return [fault for fault in self.faults if fault.spell.has(moment)]

    def listed(self, guest: str) -> dict[str, Any]:
        """Return the guest's entry in the inventory; empty if it has none."""
        return next((entry for entry in self.inventory.get("guests") or () if entry["id"] == guest), {})

    def has_probe(self, guest: str) -> bool:
        """Return whether the inventory lists the guest, and it has a port to probe."""
        return bool(self.listed(guest) and self.truth.production[guest]["ports"])

    def visibly_fails(self, state: Line) -> bool:
        """Return whether a run can see that the guest doesn't work: by its process, its probes or its agent."""
        guest = state["guest"]
        if not state["on"] or state["paused"]:
            return True
        lost_agent = self.truth.guest(guest, self.found)["agent"] and not state["agent"]
        return is_silent(state) and (self.has_probe(guest) or lost_agent)

    def others_wish(self, guest: str) -> Line | None:
        """Return the last request for the guest that wasn't ours."""
        requests = [line for line in self.truth.of_guest(guest, "request") if line["number"] >= self.found]
        return next((line for line in reversed(requests) if not is_ours(line)), None)

    def is_to_be_off(self, guest: str) -> bool:
        """Return whether the guest was found off, or somebody else has switched it off before this command."""
        wish = self.others_wish(guest)
        if wish is None:
            return not self.truth.guest(guest, self.found)["on"]
        return wish["number"] < self.first and wish["wants"] == "stopped"

    def found_running(self) -> Iterator[tuple[str, Line]]:
        """Yield each production guest that ran at first, with its state at that time."""
        for guest in self.truth.production:
            if (state := self.truth.guest(guest, self.found))["on"]:
                yield guest, state
