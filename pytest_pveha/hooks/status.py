"""What a run does now, whether production is well, and which steps remain until production is home.

All of it comes from the run's journal and from the probes that a test has anyway. Nothing here asks the cluster.
"""

import re
from typing import NamedTuple

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.closed_network import ClosedNetwork
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import (
    AboutFault,
    ChangeLine,
    FaultClose,
    FaultHeal,
    FaultInject,
    FaultPlan,
    TestClose,
    TestOpen,
)
from pytest_pveha.run.run import Run
from pytest_pveha.staging.moves.changes import Created, Moved, Silent, Stopped
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.words import GUEST

_GUEST_IN_TEXT = re.compile(f"(?:test guest |guest |copy )?(?P<sid>{GUEST.pattern})")


class Production(NamedTuple):
    """How many production guests were last seen to respond, are down, or aren't probed at the moment."""

    up: int
    down: int
    unwatched: int

    def __str__(self) -> str:
        if self.down:
            return f"production: {self.down} of {sum(self)} down"
        if not self.up:
            return "production: not watched"
        if self.unwatched:
            return f"production: {self.up} up, {self.unwatched} not watched"
        return f"production: {self.up} of {self.up} up"


class RunStatus:
    """The state of a run in words. ``read`` brings it up to date."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self._lines_read = 0
        self._plans: dict[str, FaultPlan] = {}
        self._active: dict[str, FaultPlan] = {}
        """The faults that are injected and not yet healed, by name. A restored copy is one for the journal."""
        self._healing: set[str] = set()
        self._changes: dict[str, ChangeLine] = {}
        """The changes that await their undo."""
        self._ours: dict[str, str] = {}
        """The id of a guest that the run has made → "test guest" or "copy"."""
        self._has_had_fault = False
        """Whether the present test has broken something."""
        self._is_returning = False
        self._listed_steps: dict[int, str] = {}
        """Each step that has remained at some time, by its place in the order."""

    def read(self) -> None:
        """Take in the journal's new lines."""
        for line in self.run.journal.lines[self._lines_read :]:
            self._lines_read += 1
            if line.kind.startswith("fault."):
                self._read_fault(line)
            elif line.kind == ChangeLine.KIND:
                self._read_change(ChangeLine.from_json(line.data))
            elif line.kind == TestOpen.KIND:
                self._is_returning = TestOpen.from_json(line.data).id.startswith("return[")
            elif line.kind == TestClose.KIND:
                self._has_had_fault = False

    def _read_fault(self, line: Line) -> None:
        name = line.data.get("fault", "")
        if line.kind == FaultPlan.KIND:
            self._plans[name] = plan = FaultPlan.from_json(line.data)
            self._healing.discard(name)
            if plan.type == GuestRestored.__name__:
                self._ours[plan.params["copy"]] = "copy"
        elif line.kind == FaultInject.KIND and self._plans[name].type != ClosedNetwork.__name__:
            self._active[name] = self._plans[name]
            self._has_had_fault |= not _copied_guest(self._plans[name])
        elif line.kind == FaultHeal.KIND:
            self._healing.add(name)
        elif line.kind == FaultClose.KIND and FaultClose.from_json(line.data).outcome != "not_healed":
            self._active.pop(name, None)

    def _read_change(self, change: ChangeLine) -> None:
        self._changes.pop(change.change, None)
        if change.state == ChangeLine.OPEN:
            self._changes[change.change] = change
        if change.type == Created.__name__:
            self._ours[change.guest] = "test guest"

    @property
    def faults(self) -> str:
        """The faults that are about to come, active, or being healed; empty if there is none."""
        texts = [f"coming: {text}" for text in list(self.run.observer.incident.coming.values())]
        for name, plan in self._active.items():
            if not _copied_guest(plan):
                texts.append(f"{'healing' if name in self._healing else 'now'}: {_in_words(plan)}")
        return self.labelled(", ".join(texts))

    @property
    def activity(self) -> str:
        """What the run does now, in a few words."""
        copied = [sid for sid in map(_copied_guest, self._active.values()) if sid]
        usual = "checking the cluster"
        if copied:
            usual = f"testing a copy of {copied[0]}" if len(copied) == 1 else f"testing {len(copied)} copies"
        return self.faults or self.run.stage.steps.doing.partition(":")[0] or usual

    def production(self) -> Production:
        """Count the production guests. One that we have stopped is down until a probe shows that it responds."""
        site = self.run.site
        answers = self.run.observer.guest_answers
        guests = [guest for guest in (*site.guests, *site.without_ha) if not guest.test_guest]
        up = {guest.sid for guest in guests if answers.good_since(guest) is not None}
        down = {guest.sid for guest in guests if answers.silent(guest)}
        down.update(self._changed_production(Stopped, Silent))
        found = self.run.found_by_test.guests
        running = {sid for sid in found if Placement.of(found[sid]).state == "running"} - self._ours.keys()
        unwatched = running.union(guest.sid for guest in guests) - up - down
        return Production(len(up), len(down - up), len(unwatched))

    def _changed_production(self, *kinds: type) -> list[str]:
        """Return the production guests that have an open change of these kinds."""
        names = [kind.__name__ for kind in kinds]
        return sorted({change.guest for change in self._changes.values() if change.type in names} - self._ours.keys())

    def labelled(self, text: str) -> str:
        """Return the text with "test guest" or "copy" before the id of each guest that the run has made."""

        def label(found: re.Match[str]) -> str:
            sid = found["sid"]
            return f"{self._ours[sid]} {sid}" if sid in self._ours else found[0]

        return _GUEST_IN_TEXT.sub(label, text)

    def steps(self) -> dict[str, bool]:
        """Return the steps with which the run ends, in their order, and whether each is done."""
        remaining = self._remaining_steps()
        self._listed_steps = remaining | self._listed_steps
        return {text: place not in remaining for place, text in sorted(self._listed_steps.items())}

    def _remaining_steps(self) -> dict[int, str]:
        """Return the steps that aren't done, by their place in the order."""
        trials = self.run.stage.trials
        changes = {change.type for change in self._changes.values()}
        faults = [_in_words(plan) for plan in self._active.values() if not _copied_guest(plan)]
        moved = self._changed_production(Moved)
        stopped = [sid for sid in self._changed_production(Stopped) if sid not in moved]
        awaits_trial = moved and not self._is_returning and trials.due()
        steps = {
            self.labelled(f"heal: {listed(faults)}"): faults,
            "remove the restored copies": len(self._active) > len(faults),
            "wait until the cluster is as it was before the fault": self._has_had_fault or self.run.dirty,
            f"start {listed(stopped)} again": stopped,
            "try the emptied node with test guests, before production returns": awaits_trial,
            f"bring {listed(moved)} home": moved,
            "restore the settings that the run has changed": Held.__name__ in changes,
            "remove the test guests": Created.__name__ in changes,
            "compare the cluster with how it was found, and seal the evidence": True,
        }
        return {place: text for place, (text, remains) in enumerate(steps.items()) if remains}


def _copied_guest(plan: FaultPlan) -> str:
    """Return the guest whose backup this plan restores; empty for a fault that breaks something."""
    return (plan.about and plan.about.restores) or ""


def _in_words(plan: FaultPlan) -> str:
    """Return a fault with its targets: ``power cut (pve1)``, ``service stopped (pve-ha-crm on pve3)``."""
    about = plan.about or AboutFault()
    targets = ", ".join(about.of)
    if about.proves.startswith("osd-") and "osd" in plan.params:
        targets = f"osd.{plan.params['osd']} on {targets}"
    elif "unit" in plan.params:
        targets = f"{plan.params['unit']} on {targets}"
    if about.proves == "bond-member-alone":
        return f"cable trial ({targets})"
    return f"{'brief ' if plan.trial else ''}{about.proves.replace('-', ' ')} ({targets})"
