"""The customer's first acceptance on a lived-in site. The owner edits nothing, and types only what was printed."""

import json
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from ruamel.yaml import YAML

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.world import World
from tests.oracle import signed_record
from tests.oracle.truth import Spell, Truth
from tests.proof.generated.first_nights import LIMIT, access, signed, tells_of_lost_service
from tests.proof.generated.histories.trials import try_failures
from tests.support.lasting_site import SITE, LastingSite
from tests.support.one_run import ordered_run
from tests.support.warm_start import Ended

_ALLOW = re.compile(r"^To allow (?:all of )?that, run: pveha (.*)", re.MULTILINE)
ACCEPT = re.compile(r"pveha (acceptance \S+ --accept \S+)")
_ASK = "after_first_loss: ask"
"""Where production crashes, the proposed consent has this line. Its comment says what to write without a terminal."""
_MOST_PLANS = 4
_SLOW = 2 / 3
"""The share of its RTO from which a guest may miss it if its node is CRM master."""


@dataclass
class FirstAcceptance:
    site: LastingSite
    overflows: bool = False
    """Whether a failover would really need more memory than a node has."""
    plans: int = 0
    announced: dict[str, str] = field(default_factory=dict)
    """The reason of each gap that the last plan has named."""
    recorded: dict[str, str] = field(default_factory=dict)
    """The reason of each gap in the run's record."""
    slow: set[str] = field(default_factory=set)
    """The guests that may miss their RTO by the run's measurements, and that really need most of it."""
    lacking: set[str] = field(default_factory=set)
    """The guests that came up without a port, whose service really doesn't start at boot or needs another guest."""
    needing: set[str] = field(default_factory=set)
    """The guests for which the record has found their true needs. Those can keep them unproven."""
    in_time: set[str] = field(default_factory=set)
    """The HA guests whose last service was really back within their RTO, when a fork cut their node."""
    proven: set[str] = field(default_factory=set)
    """The guests that the run's record proves."""
    is_told_of_rejection: bool = False
    is_told_of_no_guest: bool = False
    """Whether the plan has named every HA guest as a gap."""
    is_signable: bool = False
    hours: float = 0.0
    run: signed_record.TypedRun | None = None
    untrue: list[str] = field(default_factory=list)
    """What the oracle holds against the last record."""

    def prepare(self) -> None:
        """Type ``init``, allow all that the plan offers, and append its consent to the inventory."""
        inventory = self.site.folder / SITE
        inventory.unlink()
        self._type("init", *access(self.site.pose_as_real()), "--no-questions", "--output", SITE)
        consent = self.consent_for(f"plan {SITE} --preset acceptance --consent")
        inventory.write_text(f"{inventory.read_text()}\n{consent}\n")
        gaps = json.loads((self.site.folder / "plan.json").read_text())["stays_unproven"]
        assert all(gap["remedy"] for gap in gaps), gaps
        self.announced = {gap["id"]: gap["why"] for gap in gaps}
        self.is_told_of_no_guest = all(guest["id"] in self.announced for guest in self.site.call(promised_guests))

    def consent_for(self, command: str) -> str:
        """Type that plan, allow all that it offers, and return the consent that it prints at last."""
        offered = [command]
        while offered:
            self.plans += 1
            assert self.plans <= _MOST_PLANS, f"The plan keeps asking: {offered[0]}"
            name, *words = shlex.split(offered[0])
            planned = self._type(name, "--json", "plan.json", *words)
            offered = _ALLOW.findall(planned.out)
        assert "\nconsent:\n" in planned.out, "The plan proposes no consent."
        text = " ".join(planned.out.split())
        self.is_told_of_rejection = "Correct what stands in the way" in text
        return signed(planned.out).replace(_ASK, "after_first_loss: continue")

    def play(self) -> None:
        """Type the ordered command, and the ``--accept`` that it prints."""
        begin = self._now()
        ended = ordered_run(self.site)
        self._log("pytest -m destructive", ended)
        self.run = run = signed_record.TypedRun(Spell(begin, self._now()), ended.returncode)
        self.hours = (run.spell.end - begin) / 3600
        if tells_of_lost_service(ended):
            self._type("heal", SITE, "--accept")
            ended = self._type("acceptance", SITE)
        rows = self._record()["completeness"]["requirements"]
        self.recorded = {row["id"]: row["why"] for row in rows if row["state"] != "proven"}
        self.proven = {row["id"] for row in rows if (row["kind"], row["state"]) == ("guest", "proven")}
        if self.proven and (printed := ACCEPT.search(ended.out)):  # otherwise nobody would sign
            ended = self._type(*shlex.split(printed[1]))
        record = signed_record.Record(self._record(), ended.returncode)
        self.is_signable = record.is_complete
        reality = self._reality(run)
        self.untrue = [violation.text for violation in signed_record.check(record, reality)]
        self.in_time = {sid for sid in reality.listed if reality.trials.until_last_service(sid) <= reality.rto(sid)}
        self.slow = self._measured_as_slow(reality)
        self.lacking = self._seen_to_lack_a_service()
        self.needing = self._seen_to_need_guests()
        failed = {*record.ids("guest", "failed")}
        all_return = all(reality.trials.recoveries[sid] <= reality.rto(sid) for sid in reality.listed)
        if failed and all_return and not self.overflows:
            self.untrue.append(
                f"The record rejects {', '.join(sorted(failed))}, and all guests return in time in forks."
            )

    def faults(self) -> Iterator[str]:
        """Yield what the product has done wrong. A site may be unsignable if its plan has said so."""
        yield from self.untrue
        for name in self.recorded.keys() - self.announced.keys() - self.slow - self.lacking - self.needing:
            yield f"The plan didn't announce {name}: {self.recorded[name]}"
        for name in self.announced.keys() - self.recorded.keys():
            yield f"{name} is proven, although the plan said: {self.announced[name]}"
        if not self.is_signable and not self.is_told_of_rejection and not self.is_told_of_no_guest:
            yield "The record can't be signed, and the plan didn't say so."

    def _measured_as_slow(self, reality: signed_record.Reality) -> set[str]:
        """No plan can know a boot's time, so a measurement may add that gap. The forks must bear it out."""
        slow = set()
        for guest in (self._record().get("come_back") or {}).get("guests", ()):
            sid = guest["guest"]
            may_be_late = guest.get("boot") and guest.get("in_time") == "maybe"
            if may_be_late and reality.trials.until_last_service(sid) > _SLOW * reality.rto(sid):
                slow.add(sid)
        return slow

    def _seen_to_lack_a_service(self) -> set[str]:
        """Nor can a plan know which services start. The simulator must bear out each port that the record misses."""
        in_restart, in_copy = self.site.call(ports_that_stay_closed)
        lacking = set()
        for guest in (self._record().get("come_back") or {}).get("guests", ()):
            boot = guest.get("boot") or {}
            closed = set(boot.get("services", {}).get("closed", ()))
            truly_closed = in_restart if boot.get("by") == "restart" else in_copy
            lacked_alone = {
                int(name.removeprefix("port ")) for name in boot.get("lacked_alone", ()) if name[:5] == "port "
            }
            if not closed:
                closed = lacked_alone
                truly_closed = in_copy
            if closed and closed == truly_closed[guest["guest"]]:
                lacking.add(guest["guest"])
        return lacking

    def _seen_to_need_guests(self) -> set[str]:
        true_needs = self.site.call(needs_by_guest)
        needing = set()
        for guest in (self._record().get("come_back") or {}).get("guests", ()):
            found = set((guest.get("boot") or {}).get("group", {}).get("needs", ()))
            if found and found == true_needs[guest["guest"]]:
                needing.add(guest["guest"])
        return needing

    def _reality(self, run: signed_record.TypedRun) -> signed_record.Reality:
        inventory = YAML(typ="safe").load(self.site.folder / SITE) | {"guests": self.site.call(promised_guests)}
        trials = self.site.call_in_fork(try_failures, ())
        return signed_record.Reality(inventory, Truth(self.site.truth), self._now(), trials, [run])

    def _now(self) -> float:
        return self.site.call(seconds_played)

    def _record(self) -> dict[str, Any]:
        records = [json.loads(path.read_bytes()) for path in self.site.reports.glob("*/acceptance/*/acceptance.json")]
        assert records, "The run has left no record."
        return max(records, key=lambda record: (record["at"], record["completeness"]["complete"]))

    def _type(self, *words: str) -> Ended:
        ended = self.site.type(*words, limit=LIMIT)
        self._log(f"pveha {shlex.join(words)}", ended)
        return ended

    def _log(self, command: str, ended: Ended) -> None:
        with (self.site.folder / "typed.txt").open("a") as log:
            log.write(f"$ {command}\n{ended.output}exit code {ended.returncode}\n\n")


def seconds_played(world: World) -> float:
    return world.timeline.now / SECOND


def ports_that_stay_closed(world: World) -> tuple[dict[str, set[int]], dict[str, set[int]]]:
    """Return each guest's ports that don't open after its restart, and those that don't open in a copy on its own."""
    in_restart = {}
    in_copy = {}
    for guest in world.guests.values():
        services = guest.spec.services
        in_restart[guest.sid] = {service.port for service in services if service.starts != "yes"}
        in_copy[guest.sid] = in_restart[guest.sid] | {service.port for service in services if service.needs}
    return in_restart, in_copy


def needs_by_guest(world: World) -> dict[str, set[str]]:
    return {guest.sid: needs_of(guest) for guest in world.guests.values()}


def needs_of(guest: Guest) -> set[str]:
    return {need for service in guest.spec.services for need in service.needs}


def promised_guests(world: World) -> list[dict[str, str]]:
    """Return the running HA guests with the tiers that ``init`` proposes."""
    replicated = {job.guest.sid for job in world.replication.jobs.values()}
    running = [guest.sid for guest in world.guests.values() if guest.spec.ha and guest.spec.state == "started"]
    return [{"id": sid, "tier": "silver" if sid in replicated else "gold"} for sid in running]
