"""The owner of a site with needs: a first acceptance, then the lines and the commands that the record proposes."""

import json
import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from ruamel.yaml import YAML

from tests.oracle import services
from tests.oracle.services import Return
from tests.oracle.signed_record import Record
from tests.proof.generated.first_acceptance import FirstAcceptance
from tests.proof.generated.first_nights import tells_of_lost_service
from tests.proof.generated.histories.owner import Owner
from tests.proof.generated.needs import changes
from tests.support.lasting_site import SITE
from tests.support.one_run import ordered_run

_MOST_STEPS = 12
_MARGIN = 45
"""Seconds before its RTO by which a guest must really be back, before we expect its proof."""
_ADD = re.compile(r"`ha-manager add (\S+)`")
_RULE = re.compile(r"`ha-manager rules add resource-affinity (\S+) --affinity negative --resources (\S+)`")
_LINE = re.compile(r"add `(.+?)` under `backup.restore.guests`")
_ALONE = re.compile(r"`- (\{id: \S+, starts_alone: true\})`")
_AGENT = re.compile(r"`qm set (\d+) --agent 1`")
_FAILBACK = re.compile(r"`ha-manager set (\S+) --failback 0`")
_START_AT_BOOT = re.compile(
    r"`systemctl enable |`docker update --restart |[Ll]et an enabled service start |Start what "
)
_RESTART = re.compile(r"allow the restart that `pveha plan (.+?)` offers")


@dataclass(frozen=True)
class Audit:
    """A record, and what forks of the site did at the same moment."""

    record: Record
    returns: dict[str, Return]

    @property
    def proven(self) -> set[str]:
        return set(self.record.ids("guest"))

    @property
    def provable(self) -> set[str]:
        """The guests that are really back well within their RTO, and have their memory."""
        rtos = {row["guest"]: row["rto"] for row in self.record.stored["come_back"]["guests"]}
        with_memory = {sid: truth for sid, truth in self.returns.items() if truth.has_memory}
        return {sid for sid, truth in with_memory.items() if truth.serves + _MARGIN <= rtos[sid]}

    def figures(self) -> dict[str, Any]:
        reasons = {row["id"]: row.get("why") for row in self.record.requirements}
        return {
            "guests": len(self.returns),
            "proven": len(self.proven),
            "provable": len(self.provable),
            "needless_gaps": {sid: reasons.get(sid) for sid in sorted(self.provable - self.proven)},
            "late": [violation.text for violation in services.check(self.record, self.returns)],
        }


@dataclass
class OwnerWithNeeds(Owner):
    seed: int = 0
    description: str = ""
    audits: dict[str, Audit] = field(default_factory=dict)
    taken: list[str] = field(default_factory=list)
    """The lines of the record that the owner has followed."""
    _typed: list[list[str]] = field(default_factory=list)
    """The steps since the last of those."""
    _mended: set[str] = field(default_factory=set)
    """The names of the guests whose lines those were."""
    _plans: set[str] = field(default_factory=set)
    """The options of the plans that those lines call for. One plan serves all guests."""

    def live(self) -> None:
        self._accept()
        self._audit("the first run")
        if self._take_advice():
            self._audit("the advice")
        self.step = "the moves"
        self._log(f"moved: {self.site.call(changes.crowd)}")
        self.record = self._write_record()
        self._audit("the moves")

    def _accept(self) -> None:
        FirstAcceptance(self.site).prepare()
        inventory = YAML(typ="safe").load(self.site.folder / SITE)
        inventory["site"]["probes_per_second"] = 3  # saves CPU time
        self.site.write_inventory(inventory)
        ended = ordered_run(self.site)
        self._log(ended.output)
        if tells_of_lost_service(ended):
            self.type("heal", SITE, "--accept")
            self._pause()
            self.record = self._write_record()
            return
        (written,) = self.site.reports.glob("*/acceptance/*/acceptance.json")
        self.record = Record(json.loads(written.read_bytes()), ended.returncode)

    def _audit(self, step: str) -> None:
        self.step = step
        audit = self.audits[step] = Audit(self.record, self.site.call(changes.cut_each_node))
        self._log(f"##### after {step}, in forks: {audit.returns}\n{audit.figures()}")
        self._note(services.check(audit.record, audit.returns))

    def _take_advice(self) -> bool:
        """Follow the record until it proposes nothing new. Return whether it has proposed anything."""
        for number in range(_MOST_STEPS):
            proven = None
            if self._take_lines():
                self._typed.clear()
            elif commands := next(self._new_steps(), None):
                self._typed.append(commands)
                proven = self.record.ids("guest")
                self._type_step(commands)
            else:
                return number > 0
            self._pause()
            self.record = self._write_record()
            if proven is not None and set(self.record.ids("guest")) > set(proven):
                self._typed.clear()  # a run that has made progress is worth another night
        return True

    def _take_lines(self) -> bool:
        known = len(self.taken)
        for row in self.record.requirements:
            if row["kind"] == "guest" and row["state"] != "proven":
                self._mend(row["id"], row["name"], row["why"])
        while self._plans:
            self._allow(["plan", SITE, *shlex.split(self._plans.pop())])
        return len(self.taken) > known

    def _mend(self, sid: str, name: str, advice: str) -> None:
        def take(line: str, act: Callable[..., object], *arguments: object) -> None:
            if line not in self.taken and act(*arguments) is not False:
                self._log(f"the owner takes: {line}")
                self.taken.append(line)
                self._mended.add(name)

        for other in _ADD.findall(advice):
            take(f"ha-manager add {other}", self.site.call, changes.add_to_ha, other)
        rules = [(rule, sids) for rule, sids in _RULE.findall(advice) if f"the rule {rule}" not in self.taken]
        for rule, sids in rules:
            take(f"the rule {rule}", self.site.call, changes.keep_apart, rule, sids)
        for number in _AGENT.findall(advice):
            take(f"qm set {number} --agent 1", self.site.call, changes.install_agent, f"vm:{number}")
        for other in _FAILBACK.findall(advice):
            take(f"ha-manager set {other} --failback 0", self.site.call, changes.switch_failback_off, other)
        for line in _LINE.findall(advice):
            take(line, self._add_line, sid, line)
        for line in _ALONE.findall(advice):
            take(line, self._vouch, sid, line)
        for options in _RESTART.findall(advice):
            take(f"the restarts that the plan offers for {sid}", self._plans.add, options)
        if "Make its service retry" in advice and not rules:  # none is proposed, or HA hasn't taken it
            take(f"{sid} retries", self.site.call, changes.make_it_retry, sid)
        if _START_AT_BOOT.search(advice):
            take(f"systemctl enable in {sid}", self.site.call, changes.enable_services, sid)

    def _add_line(self, sid: str, line: str) -> bool:
        """Add the line if it is true, and the record names each guest that is needed. Return whether we added it."""
        if not self.site.call(changes.needs_outside_machine, sid):
            return False
        (boot,) = (row["boot"] for row in self.record.stored["come_back"]["guests"] if row["guest"] == sid)
        known = {*boot["group"].get("needs", ()), *boot["group"].get("unmet", ())}
        if not known.issuperset(self.site.call(changes.guests_needed_by, sid)):
            return False
        inventory = self.inventory
        inventory["backup"]["restore"].setdefault("guests", {}).update(YAML(typ="safe").load(line))
        self.site.write_inventory(inventory)
        return True

    def _vouch(self, sid: str, line: str) -> bool:
        """Add the line if it is true. Return whether we added it."""
        if self.site.call(changes.guests_needed_by, sid):
            return False
        inventory = self.inventory
        entries = {entry["id"]: entry for entry in inventory.get("guests", ())}
        entries[sid] = entries.get(sid, {}) | YAML(typ="safe").load(line)
        self.site.write_inventory(inventory | {"guests": list(entries.values())})
        return True

    def _new_steps(self) -> Iterator[list[str]]:
        """Yield the commands of each step that is worth a try: a run is due, or the owner has mended its guests."""
        for step in self.record.stored["completeness"]["steps"]:
            commands = [line for line in step["commands"] if line.startswith(("pveha plan", "pveha run", "pveha init"))]
            may_name_them = self._mended and " more" in step["text"]  # a long list is cut short
            is_worth_it = self.record.lacking or may_name_them or any(name in step["text"] for name in self._mended)
            if commands and commands not in self._typed and is_worth_it:
                yield commands

    def _type_step(self, commands: list[str]) -> None:
        for _, *words in map(shlex.split, commands):
            if words[0] == "plan":
                self._allow(words)
            elif "or have a longer one granted" in " ".join(self.type_run(*words).output.split()):
                self._allow(["plan", SITE, "--preset", "acceptance", "--consent"])
                self.type_run(*words)

    def _allow(self, words: list[str]) -> None:
        consent = FirstAcceptance(self.site).consent_for(shlex.join(words))
        self.site.write_inventory(self.inventory | YAML(typ="safe").load(consent))
