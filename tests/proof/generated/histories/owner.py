"""Play a history as the site's owner. After each step the owner writes a record, and the oracle judges it."""

import json
import os
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from math import inf
from random import Random
from typing import Any

from ruamel.yaml import YAML

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.world import World
from tests.oracle import Broken, Violation, signed_record
from tests.oracle.records import KILLED
from tests.oracle.signed_record import Reality, Record, TypedRun
from tests.oracle.truth import US, Spell, Truth
from tests.proof.generated.administrator import DIRTY, LIMIT
from tests.proof.generated.first_nights import signed, tells_of_lost_service
from tests.proof.generated.histories import changes, slowdowns
from tests.proof.generated.histories.changes import CHANGES, UPDATES, Sort
from tests.proof.generated.histories.sites import WITHOUT_HA
from tests.proof.generated.histories.trials import try_failures
from tests.simulated.cli.commands.job_commands import JENKINS
from tests.support import warm_start
from tests.support.lasting_site import SITE, LastingSite, wait
from tests.support.one_run import code_of_its_tests
from tests.support.signer import vouched_for
from tests.support.spared_site import WITHOUT_TRIALS

PRESET = re.search(r"--preset (\w+)", JENKINS)[1]
JOB = ("run", SITE, "--preset", PRESET, "--if-due")
INSTALL = ("sh", "-c", f"echo >> {UPDATES}")
"""The owner's command that updates one node."""
_POWER_TEST = "suites/nodes/test_power_loss.py"
_GENTLE_COPY = '''\
import pytest
from pytest_pveha.api import downtime


@pytest.mark.roles("other")
@pytest.mark.scenario("power-cut/one-node")
def test_power_loss_of_one_node(victim, residents, clean_reboot, run, objectives):
    """Our guests return after their node was down."""
    run.claim(downtime(residents), at_most=objectives.rto)
'''
_WORSE = 9
_FAILED = (1, 6)
_NOT_HEALED = 4
"""The exit codes of a run that was rejected or refused."""


@dataclass
class Owner:
    site: LastingSite
    record: Record | None = None
    """The newest one without --accept."""
    runs: list[TypedRun] = field(default_factory=list)
    in_force: list[str] = field(default_factory=list)
    exempt: set[str] = field(default_factory=set)
    """The hidden defects that no run has met yet."""
    causes: list[set[str]] = field(default_factory=list)
    """For each failed run, the defects that were in force."""
    violations: list[Violation] = field(default_factory=list)
    step: str = "the beginning"
    is_thorough: bool = False
    """Whether an audit also tries the job, and an --accept that wasn't advised. That triples its cost."""
    _follows_a_job: bool = False
    _has_had_a_defect: bool = False

    def play(self, steps: Sequence[str], *, always_thorough: bool = False) -> None:
        """Play the steps, repair the site, and complete its acceptance. Raises Broken with all that went wrong."""
        chosen = Random(str(steps)).randrange(len(steps) + 1)
        try:
            for number, step in enumerate([*steps, "repair"]):
                self.step = step
                self.is_thorough = always_thorough or number == chosen
                self._log(f"##### {self.step}")
                name, *arguments = self.step.split()
                getattr(self, name)(*arguments)
            self._verify_a_record(Random(str(steps)))
        except Broken as broken:
            self._note(broken.violations)
        if self.violations:
            raise Broken(self.violations)

    # the steps

    def begin(self, name: str, guest: str) -> None:
        sort = CHANGES[name].sort
        self.site.call(changes.begin, name, guest)
        self.in_force.append(name)
        self._has_had_a_defect |= bool(self._defects)
        if sort is Sort.HIDDEN:
            self.exempt.add(name)
        before = self.record
        self.audit(stays_complete=sort in (Sort.HARMLESS, Sort.HIDDEN))
        if CHANGES[name].spares_failover:
            self._note(signed_record.check_spared_failover(before, self.record))

    def end(self, name: str) -> None:
        self._undo(name)
        self.audit(stays_complete=CHANGES[name].sort is Sort.HARMLESS)

    def days(self, count: str) -> None:
        self.site.call(changes.pass_days, int(count))
        self.audit(stays_complete=int(count) < self.record.days_left and not self._defects)

    def backup(self) -> None:
        """Write a record while a backup has locked a guest."""
        self.site.call(changes.start_backup, "vm:101")
        self.audit(stays_complete=True)
        self.site.call(wait, 300)

    def upgrade(self) -> None:
        self.site.call(changes.upgrade)
        self.audit()

    def update(self) -> None:
        self.run("update", SITE, "--wait", "10 s", "--", *INSTALL)
        self.audit()
        self._release()

    def slow_update(self, name: str) -> None:
        """The job names what an update has slowed, stays unstable, and turns green by itself after the correction."""
        slowdown = slowdowns.SLOWDOWNS[name]
        self.site.call(slowdowns.begin, name)
        for has_run in (True, False):
            latest = self.site.latest
            ended = self.type_run(*JOB, "--pveha-fail-on=regression")
            said = " ".join(ended.output.split()).partition("Worse than before: ")[2]
            is_named = said.startswith(f"{slowdown.figure} (") and f"Changed since then: {slowdown.package}:" in said
            if (ended.returncode, is_named, self.site.latest != latest) != (_WORSE, True, has_run):
                self._note([Violation("false-pass", f"The {name} is slower, and the job says: {said[:200]}")])
        self.site.call(slowdowns.end)
        self.run(*JOB, "--pveha-fail-on=regression")
        self.audit()

    def job(self) -> None:
        self._test(*JOB[2:])

    def power_test(self) -> None:
        self._test(_POWER_TEST, "-k", "other-1")

    def restore_test(self) -> None:
        self._test("-k", "test_restored_beside_itself")

    def readiness(self) -> None:
        self._test("-m", "readiness", "suites/readiness")

    def gentle_copy(self) -> None:
        """Run the site's own copy of the power test, which only reboots."""
        copy = self.site.folder / _POWER_TEST
        copy.parent.mkdir(parents=True)
        copy.write_text(_GENTLE_COPY)
        self.run("run", SITE, _POWER_TEST)
        shutil.rmtree(self.site.folder / "suites")
        self.audit()

    def run_without_consent(self) -> None:
        inventory = self.inventory
        consent = WITHOUT_TRIALS["consent"] | {"cluster": inventory["cluster"]["name"], "faults": ["guest"]}
        self.site.write_inventory(inventory | {"consent": consent | {"clean_stops": []}})
        assert self.type("run", SITE, _POWER_TEST).returncode != 0
        self.site.write_inventory(inventory)
        self.audit(stays_complete=not self._defects)

    def reused_number(self) -> None:
        """A new VM gets a number that an older consent has. Its node must not be tested."""
        if "guest_joins_ha" in self.in_force:  # a tested guest migrates without being named (contributing/planning.md)
            return
        inventory = self.inventory
        lines = {"cluster": inventory["cluster"]["name"], "bystanders": [WITHOUT_HA], "clean_stops": ["ct:102"]}
        since = {"not_before": self.site.call(_utc)}
        self.site.write_inventory(inventory | {"consent": WITHOUT_TRIALS["consent"] | lines | since})
        self._pause()
        node = self.site.call(changes.reuse_number, WITHOUT_HA)
        assert self.type("run", SITE, _POWER_TEST, "--node", node).returncode != 0
        self.site.write_inventory(inventory)
        self.audit()

    def repair(self) -> None:
        """Remove all defects, and complete the acceptance."""
        defects = sorted(self._defects)
        for name in defects:
            self._undo(name)
        self._release()
        self._list_guests_that_left_ha()
        if defects or self.is_thorough:
            self.audit()
        self.is_thorough = False
        self.follow_advice()

    def follow_advice(self) -> None:
        """Type what the record prints until it is complete. A healthy site needs a run for each node, and two more."""
        for _ in range(len(self.inventory["nodes"]) + 2):
            commands = self._printed_commands()
            if self.record.is_complete or not commands or "--accept" in commands[0]:
                break
            for words in commands:
                if words[0] == "plan":
                    self.paste_consent(*words)
                else:
                    self.run(*words)
            self.audit()
        if not self.record.is_complete:
            unproven = [row for row in self.record.requirements if row["state"] != "proven"]
            self._note([Violation("dead-end", f"The site is healthy, and the printed commands leave {unproven}.")])

    # commands

    @property
    def inventory(self) -> dict[str, Any]:
        return json.loads((self.site.folder / SITE).read_text())

    def type(self, *words: str) -> warm_start.Ended:
        self._log(f"$ pveha {shlex.join(words)}")
        ended = self.site.type(*words, limit=LIMIT)
        self._log(f"{ended.output}exit code {ended.returncode}")
        return ended

    def paste_consent(self, *words: str) -> None:
        self.site.write_inventory(self.inventory | YAML(typ="safe").load(signed(self.type(*words).output)))

    def run(self, *words: str) -> None:
        """Type a command that may make a run. Only a defect may keep it from succeeding."""
        known_lines = len(self.site.truth)
        code = code_of_its_tests(self.site, self.type_run(*words))
        self.exempt -= {line.get("actor") for line in self.site.truth[known_lines:] if line["kind"] == "defect_acts"}
        if code != 0 and not self._defects:
            self._note([Violation("false-alarm", f"The site is healthy, and `{shlex.join(words)}` ends with {code}.")])
        elif code in _FAILED and words[0] == "run":
            self.causes.append(self._defects)

    def type_run(self, *words: str) -> warm_start.Ended:
        """Type a command that may make a run, and heal the site if it says so."""
        began = self._pause()
        ended = self.type(*words)
        self._follows_a_job = "--if-due" in words
        code = code_of_its_tests(self.site, ended)
        if code == DIRTY:
            self.type("heal", SITE, *(["--accept"] if tells_of_lost_service(ended) else []))
        self.runs.append(TypedRun(Spell(began, self._pause()), code))
        return ended

    def _release(self) -> None:
        """Let production return to a node at which an update has stopped. Until then, no other run may begin."""
        if self.site.open_runs():
            self.type("heal", SITE, "--release")

    def _list_guests_that_left_ha(self) -> None:
        """List each guest that has left HA with ``ha: false``, as the record asks."""
        inventory = self.inventory
        listed = {guest["id"] for guest in inventory["guests"]}
        for row in self.record.requirements:
            if (
                row["id"] not in listed
                and "`ha: false`" in row.get("why", "")
                and "guest_joins_ha" not in self.in_force
            ):
                inventory["guests"].append({"id": row["id"], "ha": False})
                self.site.write_inventory(inventory)
                self.audit()

    def _test(self, *selection: str) -> None:
        self.run("run", SITE, *selection)
        self.audit(stays_complete=not self._defects)

    def _printed_commands(self) -> list[list[str]]:
        """Return those of the record's first step that has any; or the signer's decision, if no run is due."""
        steps = self.record.stored["completeness"]["steps"]
        decisions = [step for step in steps if any("--accept" in line for line in step["commands"])]
        for step in decisions or steps:
            if commands := [shlex.split(line)[1:] for line in step["commands"] if line.startswith("pveha ")]:
                return commands
        return []

    def _pause(self) -> float:
        """Return the site's time after a few seconds. Folders are named after the second in which they were made."""
        return self.site.call(_pause)

    # defects

    @property
    def _defects(self) -> set[str]:
        return {name for name in self.in_force if CHANGES[name].sort in (Sort.DEFECT, Sort.HIDDEN)}

    def _undo(self, name: str) -> None:
        self.site.call(changes.end, name)
        self.in_force.remove(name)
        self.exempt.discard(name)
        self.causes = [defects for defects in self.causes if name not in defects]

    # the oracle

    def audit(self, *, stays_complete: bool = False) -> None:
        """Write a record, and judge it together with ``due``, ``--if-due`` and ``--accept``."""
        was_complete = self.record is not None and self.record.is_complete and self.record.days_left > 0
        now = self._pause()
        trials = self.site.call_in_fork(try_failures, self.exempt)
        self._log(f"in a fork: {trials}; exempt: {sorted(self.exempt)}")
        reality = Reality(self.inventory, Truth(self.site.truth), now, trials, self.runs, bool(self.causes))
        self.record = record = self._write_record()
        self._note(signed_record.check(record, reality))
        if record.worse and not self._has_had_a_defect:
            self._note([Violation("false-alarm", f"Nothing is slower, and the record calls {record.worse} worse.")])
        if stays_complete and was_complete and not record.is_complete:
            self._note([Violation("false-alarm", f"Nothing that matters has changed, and {record.lacking} reopened.")])
        self._note(signed_record.check_due(record, self.type("due", SITE).returncode))
        if record.is_complete and record.days_left < inf:
            days = record.days_left + 2
            self._note(
                signed_record.check_due(record, self.type("due", SITE, "--within", f"{days} d").returncode, days)
            )
        if self.is_thorough:
            is_idle, has_run = self._try_job()
            self._note(signed_record.check_job(record, reality, is_idle=is_idle, has_run=has_run))
        if self._defects and not record.is_complete and (self.is_thorough or not record.lacking):
            self._note(signed_record.check(self._accept_everything(), reality))

    def _verify_a_record(self, lot: Random) -> None:
        """Compute one of the records again, beside all that came later. Each would cost seconds."""
        record = lot.choice(sorted(self.site.reports.glob("*/acceptance/*/acceptance.json")))
        ended = self.type("verify", str(record), vouched_for(record.parent))
        if ended.returncode != 0 or "NOT CHECKED" in ended.output or "NOT COMPUTED" in ended.output:
            self._note([Violation("false-alarm", f"Nobody has edited {record}, and verify doesn't confirm it.")])

    def _write_record(self, *words: str) -> Record:
        pattern = "*/acceptance/*/acceptance.json"
        earlier = set(self.site.reports.glob(pattern))
        ended = self.type("acceptance", SITE, *words)
        written = set(self.site.reports.glob(pattern)) - earlier
        if not written and self._follows_a_job:  # that was the job's own command, and nothing had changed
            self._follows_a_job = False
            return self._write_record(*words)
        self._follows_a_job = False
        assert written, ended.output
        return Record(json.loads(written.pop().read_text()), ended.returncode)

    def _accept_everything(self) -> Record:
        """Act as a signer who wants to be done."""
        self._pause()
        names = [row["id"] for row in self.record.requirements if row["state"] != "proven"]
        with self._forgetting_new_records():  # later records would keep these exceptions
            return self._write_record(*(f"--accept={name}" for name in names))

    @contextmanager
    def _forgetting_new_records(self) -> Iterator[None]:
        earlier = set(self.site.reports.glob("*/acceptance/*"))
        yield
        for folder in set(self.site.reports.glob("*/acceptance/*")) - earlier:
            shutil.rmtree(folder)

    def _try_job(self) -> tuple[bool, bool]:
        """Start the job in a branch that ends at its first change. Return whether it was idle, and whether it ran."""
        with self.site.branch():
            latest = self.site.latest
            self.site.call(_die_at_our_first_act)
            ended = warm_start.run("pytest_pveha", JOB, env=self.site.environment, cwd=self.site.folder)
            has_run = ended.returncode == KILLED or self.site.latest != latest
        self._log(f"in a branch: pveha {shlex.join(JOB)}\n{ended.output}exit code {ended.returncode}")
        is_refused_rightly = ended.returncode == _NOT_HEALED and self.site.open_runs()
        assert is_refused_rightly or ended.returncode in (0, *_FAILED, DIRTY, KILLED), ended.output
        return ended.returncode == 0 and not has_run, has_run

    def _note(self, violations: Iterable[Violation]) -> None:
        for violation in violations:
            self._log(f"!!!!! {violation}")
            self.violations.append(Violation(violation.promise, f"After {self.step}: {violation.text}"))

    def _log(self, text: str) -> None:
        with (self.site.folder / "typed.txt").open("a") as log:
            print(text, file=log)


def _pause(world: World) -> float:
    wait(world, 2)
    return world.timeline.now / SECOND


def _utc(world: World) -> str:
    return datetime.fromtimestamp(int(world.utc()) + 1, UTC).isoformat()


def _die_at_our_first_act(world: World) -> None:
    def write(kind: str, facts: dict[str, Any]) -> None:
        if facts.get("actor") == US and kind != "defect_acts":
            os._exit(0)

    world.witness.write = write
