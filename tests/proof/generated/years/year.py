"""A lived-in site's first year after its acceptance: the shipped job each week, an update each month, and new guests.

The owner does only what the commands print. After each renewal, the oracle cuts the nodes that it has spared.
"""

import json
import re
import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import date

from ruamel.yaml import YAML

from pytest_pveha.sim.world.world import World
from tests.oracle import Violation, signed_record
from tests.oracle.records import WARNED
from tests.oracle.signed_record import Reality, Record
from tests.oracle.truth import Spell, Truth
from tests.proof.generated import lived_in_site
from tests.proof.generated.first_acceptance import ACCEPT, FirstAcceptance, promised_guests
from tests.proof.generated.histories.beginnings import keeping_files
from tests.proof.generated.histories.owner import INSTALL, PRESET, Owner
from tests.proof.generated.histories.trials import try_failures
from tests.proof.generated.years import releases, turnover
from tests.proof.generated.years.agenda import FIRST_JOB, Event, events, pass_until
from tests.proof.generated.years.costs import NEW_CONTAINER, NEW_EXCEPTION, Cost, cost_of
from tests.simulated.cli.commands.job_commands import SYSTEMD, arguments
from tests.support.lasting_site import SITE, lasting_site
from tests.support.one_run import code_of_its_tests
from tests.support.warm_start import Ended

SITES = {4: False, 39: False, 11: True}
"""The seeds of lived-in sites with three nodes, and whether their owners use ``pveha update``."""
_JOB_WINDOW = "sat 22:00-04:00 Europe/Berlin"
_UPDATE_WINDOW = "tue,sat 18:00-04:00 Europe/Berlin"
_JOB = arguments(SYSTEMD, INVENTORY=SITE, REPORTS="reports", OPTIONS="--pveha-real-only --if-due")
_TAG = re.compile(r"pct\s+set\s+(\d+)\s+--tags\s+'?([\w;-]+)")


@dataclass(frozen=True)
class Month:
    number: int
    cost: Cost
    """Since the acceptance."""
    margins: dict[str, float]
    """By how many seconds each guest that the oracle has cut off was back earlier than the record says."""
    faults: list[str]
    """The goals that are missed by now, and all that the oracle has held against this month."""

    def __str__(self) -> str:
        cost = self.cost
        closest = min(self.margins, key=self.margins.__getitem__, default=None)
        margin = f"{self.margins[closest]:.0f} s ({closest})" if closest else "none"
        return (
            f"until month {self.number}: {cost.power_cuts} power cuts, {cost.migrations} live migrations, "
            f"{cost.days_without_record} days without a valid record, {len(cost.chores)} times a person; "
            f"this month's smallest margin of {len(self.margins)} guests: {margin}"
        )


@dataclass
class Year(Owner):
    seed: int = 0
    description: str = ""
    uses_update: bool = False
    began: float = 0.0
    records: list[Record] = field(default_factory=list)
    jobs: list[Spell] = field(default_factory=list)
    updates: list[Spell] = field(default_factory=list)
    added: list[str] = field(default_factory=list)
    retired: list[str] = field(default_factory=list)
    chores: list[str] = field(default_factory=list)
    margins: dict[str, float] = field(default_factory=dict)
    _month: int = 1
    _awaits_renewal: bool = False

    def accept(self, *, overflows: bool) -> None:
        first = FirstAcceptance(self.site, overflows)
        first.prepare()
        first.play()
        self.runs.append(first.run)

    def schedule(self) -> None:
        """Get the consent for the year. Its first job finishes the acceptance if need be, and isn't counted."""
        self.site.write_inventory(YAML(typ="safe").load(self.site.folder / SITE))
        if self.uses_update:
            self.paste_consent("update", SITE, "--standing", _UPDATE_WINDOW)
        else:
            self.paste_consent("plan", SITE, "--preset", PRESET, "--consent", "--standing", _JOB_WINDOW)
        self._read_record(exit_code=0)
        self.live_through(FIRST_JOB)
        assert self.record.is_complete, self.record.lacking
        self.began = self._pause()
        self.jobs = []
        self.chores = []

    def months(self) -> Iterator[Month]:
        for number in range(1, 13):
            for event in events(self.seed, number):
                self.live_through(event)
            yield self.close_month(number)

    def live_through(self, event: Event) -> None:
        self._month, self.step = event.moment.month, f"{event.step} on {event.moment:%Y-%m-%d}"
        self._log(f"##### {self.step}")
        self.site.call(pass_until, event.moment)
        if self.record.is_complete and event.moment.date() > date.fromisoformat(self.record.until):
            self._note([Violation("end-date", f"No job has renewed the record that ended on {self.record.until}.")])
        getattr(self, event.step)()

    def close_month(self, number: int) -> Month:
        spell = Spell(self.began, self._pause())
        cost = cost_of(Truth(self.site.truth), spell, self.jobs, self.updates, self.records, self.chores)
        faults = [*map(str, self.violations), *cost.missed_goals(uses_update=self.uses_update)]
        if not self.margins:
            faults.append("The oracle has cut off no guest that a valid record has proven.")
        month = Month(number, cost, self.margins, faults)
        self.violations = []
        self.margins = {}
        return month

    # the events

    def guest_goes(self) -> None:
        self.retired += self._change_guests(turnover.retire)

    def guest_comes(self) -> None:
        self.added += self._change_guests(turnover.add)

    def _change_guests(self, change: Callable[[World, str], str]) -> list[str]:
        """Return the changed guest's id, or none if the cluster has no room for any such change."""
        guest = self.site.call(turnover.with_room, change, f"{self.seed} {self.step}")
        self._log(guest or "HA would lack room")
        return [guest] if guest else []

    def monthly_update(self) -> None:
        release = releases.draw(self.seed)[self._month - 1]
        self._log(" ".join(release))
        self.site.call(releases.publish, release)
        if not self.uses_update:
            self.site.call(releases.install_everywhere)
            self._awaits_renewal = True
            return
        if self._update() != 0 and self.chores[-1] == NEW_CONTAINER:  # no job has seen it before
            self._update()

    def _update(self) -> int:
        ended = self.type_run("update", SITE, "--", *INSTALL)
        self.updates.append(self.runs[-1].spell)
        code = code_of_its_tests(self.site, ended)
        self._awaits_renewal = code in (0, WARNED)
        self._see_to(ended, ended)
        return code

    def weekly_job(self) -> None:
        ran = self.type_run(*_JOB)
        self.jobs.append(self.runs[-1].spell)
        self._see_to(ran, self.type("acceptance", SITE))

    # what follows a command

    def _see_to(self, ran: Ended, recorded: Ended) -> None:
        """Do what the commands ask of a person, note why, and let the oracle judge a renewed record."""
        known_chores = len(self.chores)
        output = ran.output + recorded.output
        before = self.record
        self._read_record(recorded.returncode)
        if tags := dict(_TAG.findall(output)):
            for vmid, text in tags.items():
                self.site.call(turnover.set_tags, int(vmid), text)
            are_new = all(f"ct:{vmid}" in self.added for vmid in tags)
            self.chores.append(NEW_CONTAINER if are_new else f"tag an old container after {self.step}")
        if not self.record.is_complete and (printed := ACCEPT.search(output)):
            self._pause()
            self._read_record(self.type(*shlex.split(printed[1])).returncode)
        if self.record is not before and self.record.is_complete and self.record.stored["continues"]["needs_signature"]:
            is_new = _exceptions(self.record) - _exceptions(before)
            self.chores.append(NEW_EXCEPTION if is_new else f"sign after {self.step}, without a new exception")
        if not self.record.is_complete:
            self.chores.append(f"see to {', '.join(self.record.lacking)} after {self.step}")
        elif ran.returncode != 0 and not _asks_for_the_next_consent(ran) and len(self.chores) == known_chores:
            self.chores.append(f"look into exit code {ran.returncode} after {self.step}")
        if self._awaits_renewal and self.record.is_complete:
            self._awaits_renewal = False
            self._cut_spared_nodes()

    def _read_record(self, exit_code: int) -> None:
        stored = json.loads(max(self.site.reports.glob("*/acceptance/*/acceptance.json")).read_bytes())
        if self.record is None or stored != self.record.stored:
            self.record = Record(stored, exit_code)
            self.records.append(self.record)

    def _cut_spared_nodes(self) -> None:
        """In forks, cut each node that no run has cut since the update, with production on it."""
        truth = Truth(self.site.truth)
        updated = min(line["at"] for line in truth.of("version_is")[-len(truth.versions) :])
        cut = {line["node"] for line in truth.of("dead") if line["why"] == "power off" and line["at"] > updated}
        trials = self.site.call_in_fork(try_failures, (), sorted(truth.versions.keys() - cut))
        self._log(f"in a fork: {trials}")
        inventory = self.inventory | {"guests": self.site.call(promised_guests)}
        self._note(signed_record.check(self.record, Reality(inventory, truth, self._pause(), trials, self.runs)))
        self.margins = signed_record.margins(self.record, trials)
        for guest, margin in self.margins.items():
            if margin < 0:
                self._note([Violation("would-not-return", f"{guest} is {-margin:.0f} s later than the record says.")])


@contextmanager
def accepted_site(seed: int, *, uses_update: bool) -> Iterator[Year]:
    """Yield the year of that lived-in site, right after its acceptance. If the body fails, keep the site's files."""
    drawn = lived_in_site.draw(seed)
    with lasting_site(drawn.site.inventory()) as site:
        year = Year(site, seed=seed, description=str(drawn), uses_update=uses_update)
        with keeping_files(year):
            site.call(lived_in_site.grow_disks, drawn.disks)
            site.call(releases.subscribe)
            year.accept(overflows=drawn.overflows)
            year.schedule()
            yield year


def _asks_for_the_next_consent(ran: Ended) -> bool:
    """The job does that in the last month of its consent. It is the next year's chore."""
    return ran.returncode == WARNED and "the standing consent expires" in " ".join(ran.output.split())


def _exceptions(record: Record) -> set[tuple[str, str, str]]:
    return {(row["id"], row["identity"], row["reason"]) for row in record.stored["exceptions"]}
