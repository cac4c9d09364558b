"""What an acceptance needs of HA guests: each would come back in time. Method: docs/explanation/come-back.md."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from pytest_pveha.acceptance.needs import QUICK, NeededProof, ProvingRun, explained, obstacle
from pytest_pveha.acceptance.results import FAILED as FAILURES
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.acceptance.sources import SourceRun
from pytest_pveha.judge import shown_on_nodes
from pytest_pveha.judge.classic import RESTORE
from pytest_pveha.results.report import words
from pytest_pveha.run.present import HaGuest
from pytest_pveha.terms.completeness import FAILED, GUEST, MISSING, PROVEN, UNPROVABLE, AcceptanceCriterion
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import never_crashes

ONLY_AGENT: Final = "Its restored copy was timed until its guest agent responded, but not its application."

_NEVER_TIMED: Final = "Its boot was never timed."


def restore_test(sid: str) -> str:
    """Return the id of the test that times the boot of that guest's copy."""
    return f"suites/{RESTORE}[{sid}]"


def guests(site: SiteRuns, nodes: Mapping[str, NeededProof]) -> Iterator[NeededProof]:
    """Yield each guest that HA keeps running. ``nodes`` are the needs of the nodes, by their names."""
    if not site.inventory.model.cluster.proxmox:
        return
    answers = {row["guest"]: row for row in site.answers["guests"]} if site.answers else {}
    known = _as_last_seen(site, answers) if site.present.guests is None else site.present.guests
    for sid in sorted(known, key=lambda sid: GuestId.of(sid).vmid):
        yield _Guest(site, nodes, sid, known[sid], answers.get(sid)).need()


def _as_last_seen(site: SiteRuns, answers: Mapping[str, Any]) -> dict[str, HaGuest]:
    """Return the HA guests that the last run found, and those that the inventory promises."""
    inventory = site.inventory
    names = {guest.id: guest.name or "" for guest in inventory.model.ha_guests if guest.id not in inventory.own_ids}
    names |= {sid: row["name"] for sid, row in answers.items() if row["ha"]}
    # a run asks a guest's agent only if the inventory leaves the probes to it
    probed = {guest.id for guest in inventory.written.guests if guest.probes}
    asked = (inventory.found or {}) if inventory.written.find_guests else {}
    agents = {sid: guest.agent for sid, guest in asked.items() if sid not in probed}
    return {sid: HaGuest(name, site.runs[-1].node_of(sid), agents.get(sid, True)) for sid, name in names.items()}


@dataclass(frozen=True)
class _Guest:
    site: SiteRuns
    nodes: Mapping[str, NeededProof]
    sid: str
    present: HaGuest
    newest: Mapping[str, Any] | None
    """The newest answer under its number, as in verdict.json."""

    def need(self) -> NeededProof:
        answer = self._answer
        if answer is None:
            return self._unanswered("No run has seen it under HA.")
        if answer["result"] == "rejected":
            return self._failed(answer)
        if stale := self.site.staleness.of_runs[self._run(answer["run"])] or answer.get("stale"):
            return self._unanswered(f"Its last answer no longer counts. {stale}")
        if answer["doubt"]:
            return self._need(MISSING, f"A test failed: {words.sentence(answer['doubt'])}", QUICK)
        if answer["result"] == "warning":
            return self._doubted(answer, _warning(answer))
        if (now := self.present.outlook) is not None and now.why:
            return self._need(UNPROVABLE, f"As it is now, it may stay down: {words.sentence(now.why)}")
        if untried := self.site.untried(self.sid, answer):
            return self._changed(f"It didn't use {' and '.join(untried)} in the last run.")
        if answer["rto"] is None:
            return self._without_rto()
        if answer["boot"] is None:
            return self._untimed(_NEVER_TIMED)
        if answer["in_time"] == "unknown":
            return self._after_a_turn("No run has measured a failover.")
        if unseen := [need for need, outcome in answer["shown"].items() if outcome != shown_on_nodes.PASSED]:
            return self._unseen(answer, unseen)
        only_agent = ONLY_AGENT if answer["in_time"] == "agent" else ""
        requirement = AcceptanceCriterion(GUEST, self.sid, self._name, PROVEN, only_agent)
        return NeededProof(requirement, since=self._run(answer["since"]), limit=only_agent)

    @property
    def _name(self) -> str:
        return self.present.name or self.sid

    @property
    def _answer(self) -> Mapping[str, Any] | None:
        return self._last_seen if self._last_seen is not None and self._last_seen["ha"] else None

    @cached_property
    def _last_seen(self) -> Mapping[str, Any] | None:
        """Its newest answer, even from before it came under HA. None also if another guest has its number now."""
        if self.newest is None or self.site.answers is None:
            return None
        run = self._run(self.site.answers["run"])
        then, now = run.identities.get(self.sid), self.present.identity
        return None if then and now and then != now else {"since": run.past.run, **self.newest, "run": run.past.run}

    def _run(self, name: str) -> SourceRun:
        return next(run for run in reversed(self.site.runs) if run.past.run == name)

    def _need(self, state: str, why: str, way: ProvingRun | None = None) -> NeededProof:
        return NeededProof(AcceptanceCriterion(GUEST, self.sid, self._name, state, why), way)

    def _failed(self, answer: Mapping[str, Any]) -> NeededProof:
        if any(result.verdict in FAILURES for result in self.site.fresh):
            return self._need(FAILED, _failure(answer), self._timing or QUICK)
        return self._doubted(answer, _failure(answer))  # the inventory has lowered that failure to a warning

    def _doubted(self, answer: Mapping[str, Any], why: str) -> NeededProof:
        """Return the need of a guest with a warning. Another run would repeat that, unless its cause is gone."""
        if answer["why"] and self.present.outlook is not None and not self.present.outlook.why:
            return self._unanswered("What could have kept it down in the last run is gone.")
        was_late = answer["in_time"] in ("maybe", "no") and not answer["why"]
        rto = self.site.rtos.get(self.sid)
        if was_late and rto is not None and rto > answer["rto"] and rto >= answer["expected"][1]:
            return self._unanswered(f"Its last answer was for an RTO of {limit(answer['rto'])}.")
        return self._need(UNPROVABLE, why)

    def _unanswered(self, why: str) -> NeededProof:
        if self._last_seen is not None and self._last_seen["boot"] is not None:
            return self._need(MISSING, why, QUICK)
        return self._untimed(why)

    def _changed(self, why: str) -> NeededProof:
        """Return the need of a guest with a new network or storage. A restore tries those, and takes no node down."""
        if GuestId.of(self.sid).is_vm and not self._no_restore:
            return self._need(MISSING, why, ProvingRun(restore=self.sid))
        return self._unanswered(why)

    def _without_rto(self) -> NeededProof:
        if self.sid in self.site.rtos:
            return self._unanswered("It had no RTO in the last run.")
        return self._need(UNPROVABLE, "The inventory gives it no RTO. List it under guests, or use find_guests.")

    def _after_a_turn(self, why: str) -> NeededProof:
        """Return a need that any node's turn may meet. It can't be met once all have had theirs."""
        is_open = any(need.way is not None for need in self.nodes.values())
        return self._need(MISSING, why, QUICK) if is_open else self._need(UNPROVABLE, why)

    def _unseen(self, answer: Mapping[str, Any], needs: list[str]) -> NeededProof:
        why = f"No run saw its {' and '.join(needs)} work on {' and '.join(answer['nodes'])}, where HA would start it."
        run = self._run(answer["run"])
        if not run.test_guests and not run.tested_nodes:  # it only restored
            return self._need(MISSING, why, QUICK)
        need = self._after_a_turn(why)
        if need.way is not None:
            return need
        return self._need(UNPROVABLE, f"{why} That takes test guests, and a consent that grants their trials.")

    # --- its boot ----------------------------------------------------------------------------------------------

    def _untimed(self, why: str) -> NeededProof:
        if self._timing is not None:
            return self._need(MISSING, why, self._timing)
        if GuestId.of(self.sid).is_vm:
            return self._need(UNPROVABLE, f"Only a restore can time its boot without stopping it. {self._no_restore}")
        if self._has_had_its_turn:
            why = "It was restarted, but we couldn't see when it was ready. Give it a probe that reaches it."
        else:
            why = f"Only a test of {self.present.node or 'its node'} restarts this container, and times its boot."
        return self._need(UNPROVABLE, why)

    @cached_property
    def _timing(self) -> ProvingRun | None:
        """The run that would time its boot; None if there is none."""
        is_vm = GuestId.of(self.sid).is_vm
        if is_vm and not self._no_restore:
            return ProvingRun(restore=self.sid)
        migrates_live = is_vm and never_crashes(self.site.inventory.model.production)
        home = self.nodes.get(self.present.node)
        if migrates_live or self._has_had_its_turn:
            return None
        if home is None:
            return QUICK
        if home.requirement.state == PROVEN:
            return ProvingRun(node=self.present.node)
        return home.way

    @cached_property
    def _has_had_its_turn(self) -> bool:
        """Whether its node was tested while it ran there, and that didn't time its boot."""
        for run in self.site.fresh_runs:
            is_tested, answer = run.node_verdicts.get(run.node_of(self.sid)) == "accepted", run.answer(self.sid)
            if is_tested and answer and answer["boot"] is None and not self.site.was_different(self.sid, run):
                return True
        return False

    @cached_property
    def _no_restore(self) -> str:
        """Why no restore can time this VM; empty if one may."""
        inventory, test = self.site.inventory, restore_test(self.sid)
        backup, listed = inventory.model.backup, inventory.model.guest(self.sid)
        if backup is None or backup.restore is None:
            return "The inventory has no block backup.restore."
        if listed is None and not inventory.written.find_guests:
            return "The inventory doesn't list it."
        if listed is not None and backup.tiers and listed.tier not in backup.tiers:
            return f"Guests of tier {listed.tier} need no backup (backup.tiers)."
        if not self.present.has_agent:
            return "It runs no QEMU guest agent, which would tell us when its copy has booted."
        if self.sid in inventory.never_touch:
            return "The consent protects it (consent.never_touch)."
        if self.site.tests.left_out.get(test, {}).get("verdict") == "waived":
            return "The inventory waives its restore."
        found = obstacle(self.site.fresh_runs, lambda name: name == test)
        return explained(found) if found else ""


def _failure(answer: Mapping[str, Any]) -> str:
    if answer["in_time"] == "no":
        return f"It would miss its RTO of {limit(answer['rto'])}."
    return f"A trial failed on {' or '.join(answer['nodes'])}, where HA would start it."


def _warning(answer: Mapping[str, Any]) -> str:
    if not answer["expected"]:
        return f"It would stay down: {words.sentence(answer['why'])}"
    if answer["why"]:
        return f"It may stay down: {words.sentence(answer['why'])}"
    latest, rto = length(answer["expected"][1]), limit(answer["rto"])
    return f"Its recovery may take {latest}, and its RTO is {rto}. Shorten its boot, or agree on a longer RTO."
