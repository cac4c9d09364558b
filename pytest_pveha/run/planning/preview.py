"""What the selected tests would do to the site: their plan, consent, approval and estimated time."""

from __future__ import annotations

import json
import os
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.clock import Clock, LiveClock
from pytest_pveha.errors import PvehaError, SiteError, UnsafeTarget
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.fault import Effect
from pytest_pveha.faults.safety.dry_run import DryRun
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.handles.cluster.cluster import MAX_WORKERS
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.consent import price_refusal, purpose_refusal, unnamed_purpose
from pytest_pveha.inventory.window import Window
from pytest_pveha.judge.coverage import plain_role
from pytest_pveha.observe.ceph_facts.ceph_clients import guests_on_ceph, has_one_network
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.renewals import renewals
from pytest_pveha.passes import one_pass
from pytest_pveha.readiness.checks import blocking_checks
from pytest_pveha.readiness.organisation import date_of
from pytest_pveha.readiness.silent import each_node_asked
from pytest_pveha.results.history import History, plain
from pytest_pveha.results.history.turns import node_turns
from pytest_pveha.results.report.plan import PlanPage
from pytest_pveha.run.approval import Approved, approved, needed
from pytest_pveha.run.assignment import Plan, Staging
from pytest_pveha.run.backup_jobs import due, moment
from pytest_pveha.run.evacuations import MOVES_NOT_GRANTED
from pytest_pveha.run.first_loss import GO_ON, will_ask
from pytest_pveha.run.folder import signing_key
from pytest_pveha.run.forecast.track_record import measured
from pytest_pveha.run.found_guests import unmatched
from pytest_pveha.run.gate import Gate, site_terms
from pytest_pveha.run.plan import (
    Document,
    PlannedTest,
    PlanScene,
    canonical,
    declared_scene,
    digest,
    found_scene,
    live_scene,
    plan,
    proves,
    refusals,
    usual_time,
)
from pytest_pveha.run.planning import watchdogs
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.coming_guests import armed_watchdogs, lacked, remaining, scene_with
from pytest_pveha.run.planning.consent_block import consent_block, families_asked, goes_on_unasked, lacks_stops
from pytest_pveha.run.planning.decision import GUESTS_NOT_GRANTED, Decision, DecisionFacts
from pytest_pveha.run.planning.documents import ask_papers
from pytest_pveha.run.planning.gaps import RecordOutlook, foreseen_gaps
from pytest_pveha.run.planning.losses import with_failovers
from pytest_pveha.run.planning.next_steps import NextSteps
from pytest_pveha.run.planning.onboot import BootChanges, changed_by_a_boot
from pytest_pveha.run.planning.other_runs import ask_others
from pytest_pveha.run.planning.pace import Pace, read_pace
from pytest_pveha.run.planning.preflights import Preflights
from pytest_pveha.run.planning.prerequisites import ask_trials
from pytest_pveha.run.planning.price import Rates, price
from pytest_pveha.run.planning.readiness import ask_configuration, risks_of_versions
from pytest_pveha.run.planning.rights import ask_rights
from pytest_pveha.run.planning.room import room_for_drill
from pytest_pveha.run.planning.strikes import Strikes
from pytest_pveha.run.planning.targets import sharing_a_storage
from pytest_pveha.run.planning.trials import risks_of
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.rest import CONSENT_FILE
from pytest_pveha.run.selection.suite_test import NODE_OPTION, SuiteTest
from pytest_pveha.run.selection.targets import switches
from pytest_pveha.run.stop_requests import WINDOW_END
from pytest_pveha.scenario.ceph import osds_on, outlook, read_osd_map
from pytest_pveha.scenario.footprint import loses_a_node
from pytest_pveha.scenario.roles import NO_TURNS, Fits, Turns, any_node, is_single
from pytest_pveha.scenario.target_needs import TargetSurvey, ha_guests, no_ha_guests
from pytest_pveha.staging.moves.liveness import unseen
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import as_range, longest
from pytest_pveha.terms.finding import Finding, some
from pytest_pveha.terms.found_guests import Found, guest_changes, left_ha
from pytest_pveha.terms.left_out import (
    DESELECTED,
    IN_NO_NIGHT,
    LATER,
    NOT_CONTINUED,
    NOT_DRAWN,
    OUTSIDE_PRESET,
    TOO_LONG,
)
from pytest_pveha.terms.production import empties_nodes, never_crashes
from pytest_pveha.terms.purposes import NIGHT, UPDATE
from pytest_pveha.terms.shutdown_policies import POLICIES
from pytest_pveha.terms.updates import USUAL_COMMAND
from pytest_pveha.whole_files import rewrite

DAY = 86400.0

UNSTAGED = "Only the site tells where test guests run and what spares production, so this plan shows neither."
RUN_LIST = "one file stays on the cluster: pveha-runs, beside the lease, lists the last runs and verdicts"


def to_prove(tests: Iterable[SuiteTest], inventory: InventoryFile) -> list[dict[str, Any]]:
    """Return what these tests could prove: for each fault and role a row with the nodes, guests or others concerned."""
    subjects = {
        "nodes": list(inventory.model.nodes),
        "guests": [guest.id for guest in inventory.model.ha_guests],
        "storages": list(inventory.model.served),
        "switches": switches(inventory),
    }
    rows: dict[tuple[str, str], dict[str, Any]] = {}
    for test in tests:
        kinds = sorted({proves(kind) for kind in test.footprint.kinds if not by_kind()[kind].is_background})
        role = plain_role(test.footprint.side) if len(kinds) == 1 else ""
        for kind, of in kinds:
            rows[kind, role] = {"fault": kind, "role": role, "of": of, "subjects": subjects[of]}
    return [rows[key] for key in sorted(rows)]


@dataclass(frozen=True, slots=True)
class Estimate:
    """How long the destructive tests of a run will take, in the site's time."""

    seconds: float = 0.0
    tests: int = 0
    learned: int = 0
    """The number of tests whose time is known from an earlier run on this site."""
    silent: int = 0
    """The number of tests without an estimate."""
    usual: int = 0
    """The number of tests whose marks name only faults: the time that such faults usually take counts."""
    added: float = 0.0
    """How many of the seconds are for this site's boots and transfers."""
    each: Mapping[str, float] = field(default_factory=dict)
    """Test, or the event that several tests judge → its seconds. The first also has those for test guests."""

    def __str__(self) -> str:
        if not self.tests:
            return ""
        text = as_range(self.seconds)
        if self.learned == self.tests:
            text += ", from earlier runs on this site"
        elif self.learned:
            text += ", partly from earlier runs on this site"
        if self.added >= self.seconds / 10 > 0:
            text += f"; slow boots and transfers take about {length(self.added)} of that"
        if self.silent:
            text += "; tests that declare no time come on top"
        return text


def seconds_of(test: SuiteTest, known: Mapping[str, float], pace: Pace, among: Sequence[str] = ()) -> float:
    """Return how long the test takes, or the event that it judges; 0 if that is unknown.

    Args:
        known: test or event → seconds, from earlier runs.
        among: the nodes that it may hit; by default the slowest.
    """
    if test.declared is None:
        return 0.0
    marked = test.declared.expected or usual_time(test.declared)
    added = (pace.emptied() if test.pin.emptied else pace).added(test.footprint, marked, among)
    moving = pace.evacuation(test.pin.moves, test.pin.stops, test.pin.routes)
    return known.get(plain(test.event or test.id), marked + added) + moving


def estimate(
    tests: Iterable[SuiteTest],
    known: Mapping[str, float],
    pace: Pace,
    scene: PlanScene,
    document: Document | None = None,
) -> Estimate:
    """Estimate the time of these tests: from earlier runs on this site, otherwise from their marks and its pace.

    Args:
        known: test → seconds, from earlier runs.
        scene: where the guests are now. Tests that will find nothing to do there take no time.
        document: their plan, which names their nodes. Without it, each test hits the slowest node.
    """
    breaking = [test for test in tests if _applies(test, scene)]
    played, targets = list(_taking_time(breaking, scene)), _targets(document) if document else {}
    each = {
        test.event or test.id: seconds_of(test, known, pace, targets.get(test.id, ()) if test.role else ())
        for test in played
    }
    marked = sum(seconds_of(test, known, Pace()) for test in played)
    if each:
        each[next(iter(each))] += pace.setup
        marked += pace.setup
    seconds = sum(each.values())
    total = Estimate(seconds)
    for test in breaking:
        declared = test.declared
        assert declared is not None
        before, usual = known.get(plain(test.event or test.id)), usual_time(declared)
        total = Estimate(
            total.seconds,
            total.tests + 1,
            total.learned + (before is not None),
            total.silent + (before is None and not declared.expected and not usual),
            total.usual + (before is None and not declared.expected and bool(usual)),
        )
    return replace(total, added=seconds - marked, each=each)


def _applies(test: SuiteTest, scene: PlanScene) -> bool:
    return test.declared is not None and _finds_its_scene(test, scene)


def _taking_time(tests: Iterable[SuiteTest], scene: PlanScene) -> Iterator[SuiteTest]:
    """Yield the tests that will break something. Of those that judge the same event, that is the first one."""
    played: set[str] = set()
    for test in tests:
        if _applies(test, scene) and (test.event or test.id) not in played:
            played.add(test.event or test.id)
            yield test


def with_ceph(scene: PlanScene, observer: Observer, tests: Iterable[SuiteTest]) -> PlanScene:
    """Add to the scene what matters about Ceph: its guests, its networks, and whether two hosts can go."""
    site, breaking = observer.site, [test for test in tests if test.declared is not None]
    if not site.has_ceph or not breaking:
        return scene
    with one_pass(site.clock), suppress(SiteError):  # the readiness checks say why Ceph doesn't respond
        homes = {guest.id: guest.node for guest in scene.guests if guest.node}
        scene = replace(scene, on_ceph=guests_on_ceph(site, homes))
        scene = replace(scene, one_ceph_network=has_one_network(read_osd_map(observer)))
        if any(test.footprint.losses > 1 for test in breaking):
            scene = replace(scene, spares_two=outlook(observer, *islice(site.nodes, 2)).told.serves is not False)
    return scene


def _finds_its_scene(test: SuiteTest, scene: PlanScene) -> bool:
    """Return whether the site has what the test needs: a node without HA guests, with some or many, or spare copies."""
    if test.footprint.losses > 1 and not scene.spares_two:
        return False
    guests_on = Counter(guest.node for guest in scene.guests if guest.ha)
    if no_ha_guests in test.needs:
        nodes = [test.footprint.node] if test.footprint.node else scene.nodes
        return not guests_on[None] and any(not guests_on[node] for node in nodes)
    if "max_workers" in test.fixtures:
        return max(guests_on.values(), default=0) > MAX_WORKERS * (len(scene.nodes) - 1)
    return bool(guests_on) or ha_guests not in test.needs


def only_plans(config: pytest.Config) -> bool:
    """Return whether pytest shall only plan the run (``--pveha-plan``)."""
    return bool(config.getoption("--pveha-plan"))


def fencing_mails(document: Document, played: Iterable[SuiteTest]) -> Iterator[str]:
    """Yield a line about the e-mails that Proxmox VE will send during these tests.

    HA sends one when it begins to fence a node with services, and one when that has succeeded (pve-ha-manager,
    HA/NodeStatus.pm, fence_node). By the default shutdown policy it also fences a node that was powered off cleanly.
    """
    rows = {row["id"]: row for row in document["tests"]}
    count = 0
    for test in played:
        row = rows[test.id]
        if test.footprint.loses_a_node or Effect.POWER_OFF in test.footprint.on_nodes:
            hosting = sum(any(guest["ha"] for guest in document["down"][target["name"]]) for target in row["targets"])
            one_of = is_single(test.role)
            count += min(hosting, max(1, test.footprint.losses)) if one_of else hosting
    if count:
        yield f"expect up to {2 * count} fencing e-mails: Proxmox VE sends two for each node that HA fences"


def first_loss_notice(inventory: InventoryFile, history: History, tests: Sequence[SuiteTest]) -> str | None:
    """Return a warning if the run will ask whether to go on after the first node loss, and more tests follow.

    Args:
        tests: those that will run, in their order.
    """
    breaking = [(test.event or test.id, test.footprint) for test in tests if test.declared is not None]
    first = next((place for place, (_, taken) in enumerate(breaking) if taken.loses_a_node), None)
    if first is None or not will_ask(inventory, history):
        return None
    if not (left := sum(event != breaking[first][0] for event, _ in breaking[first:])):
        return None
    return (
        f"after this site's first loss of a node the run asks whether to go on. Without a terminal it ends there, "
        f"{left} test{'s' * (left > 1)} early; {GO_ON}"
    )


@dataclass(frozen=True, slots=True)
class _Outlook:
    """What a plan has found out."""

    scene: PlanScene
    document: Document
    decisions: Mapping[str, Decision]
    troubles: Sequence[PreflightAnswer]
    """Answers about other runs, our rights and missing papers that aren't yes."""
    warnings: Sequence[Finding] = ()
    notices: Sequence[str] = ()
    pace: Pace = field(default_factory=Pace)
    hands_over: bool = True
    """Whether a run may have to make another node CRM master."""
    risks: Sequence[str] = ()
    """Sentences about harm to production, which the plan prints first."""
    remarks: Sequence[str] = ()
    """Notices that a full screen can do without."""
    gaps: Mapping[str, Finding] | None = None
    """Of a whole acceptance: the requirements that its tests won't reach."""


class Preview:
    """Says before a run what its tests will break, and whether consent, approval and site allow it."""

    def __init__(self, config: pytest.Config, inventory: InventoryFile) -> None:
        self._config = config
        self._inventory = inventory

    def document(
        self, asked: Plan, tests: Sequence[SuiteTest], scene: PlanScene, known: DecisionFacts | None = None
    ) -> Document:
        """Return the plan of these tests for a site in that state.

        Args:
            known: says which nodes suit the tests. By default only the inventory and the scene do.
        """
        return plan(
            self._inventory,
            scene,
            asked.scope,
            _subjects(tests, known or DecisionFacts(self._inventory, asked.history, scene)),
            not_selected=asked.not_selected,
            not_applicable=asked.not_applicable,
            waived=asked.waived,
            unprovable=asked.unprovable,
            not_granted=asked.not_granted,
            **_staging(self._inventory, asked.staging),
        )

    def priced(
        self,
        document: Document,
        tests: Sequence[SuiteTest],
        known: DecisionFacts,
        pace: Pace,
        decisions: Mapping[str, Decision],
        staging: Staging,
    ) -> Document:
        """Return the plan with what those of its tests that will run cost the guests."""
        scene, played = known.scene, list(_taking_time(_running(tests, decisions), known.scene))
        if empties_nodes(self._inventory.production) and not scene.connected:
            return document
        subjects = [subject_of(test, known.fits(judging_with(test, tests))) for test in played]
        scene = replace(scene, guests=tuple(one for one in scene.guests if one.id not in self._inventory.own_ids))
        new_consent = only_plans(self._config) and self._config.getoption("--pveha-plan-consent")
        strikes = Strikes(self._inventory, scene, new_consent).of(zip(played, subjects, strict=True))
        boots = {sid: longest for sid, (_, longest) in measured(known.history).boots.items()}
        rates = Rates(scene, [pace.policy] if scene.connected else POLICIES, pace.boots, boots)
        lasting = _lasting(staging, played, known.history.seconds, pace)
        priced = {**document, "price": price(strikes, rates, lasting)}
        if new_consent and staging.later_turns:
            seconds = max((seconds for _, seconds in lasting), default=0.0)
            priced["later_turns"] = [_later_turn(one, seconds, rates) for one in staging.later_turns]
        return priced

    def approval(self, asked: Plan, tests: Sequence[SuiteTest]) -> Approved | None:
        """Return the second person's signature for what these tests break; None if none is needed.

        Raises:
            UnsafeTarget: it is needed, and there is none, or not for this.
        """
        if not needed(self._inventory) or all(test.declared is None for test in tests):
            return None
        return self._approval(self.document(asked, tests, declared_scene(self._inventory)), LiveClock().utc())

    def _approval(self, document: Document, now: datetime) -> Approved:
        with tempfile.TemporaryDirectory(prefix="pveha-") as place:
            return approved(
                self._inventory,
                document["tests"],
                now=now,
                sealing_key=lambda: self._signing_key(Path(place)),
            )

    def tell(
        self,
        asked: Plan,
        tests: Sequence[SuiteTest],
        width: int | None,
        foresee_record: Callable[[Mapping[str, Finding]], RecordOutlook],
    ) -> tuple[list[str], bool]:
        """Return the plan as lines of text, and whether all of it is granted now.

        Writes the plan to the file that ``--pveha-plan-json`` names.

        Args:
            foresee_record: gets what the tests of an acceptance won't reach.

        Raises:
            pytest.UsageError, pytest.exit.Exception: the plan cannot be made or written.
        """
        standing = self._standing()
        try:
            seen = self._look(asked, tests)
        except SiteError as error:
            pytest.exit(f"not planned: {error}; --pveha-no-connect plans from the inventory alone", returncode=6)
        except PvehaError as error:
            raise pytest.UsageError(str(error)) from None
        scene, decisions = seen.scene, seen.decisions
        asking = self._config.getoption("--pveha-plan-consent") and any(test.declared for test in tests)
        running = _running(tests, decisions)
        known, played = asked.history.seconds, list(_taking_time(running, scene))
        sure = played if asking else watchdogs.counted_on(played, self._inventory)
        risks = [*watchdogs.untried(seen.document, sure, asked.history), *seen.risks]
        document = {**seen.document, "risks": [*risks, *also_approved(seen.document, tests, decisions, asked.history)]}
        record = None if seen.gaps is None else foresee_record(seen.gaps)
        if record is not None:
            document["stays_unproven"] = [gap._asdict() for gap in record.gaps]
        raw = canonical(document)
        if given := self._config.getoption("--pveha-plan-json"):
            path = self._config.invocation_params.dir / Path(given).expanduser()
            try:
                rewrite(path, raw)
            except OSError as error:
                raise pytest.UsageError(f"--pveha-plan-json {path}: {error.strerror}") from None
        skipping = {one.id for one in tests if decisions.get(one.id, Decision()).skipped or not _applies(one, scene)}
        now = LiveClock().utc()
        refused = refusals(document, self._inventory, now, skipping)
        if wider := purpose_refusal(self._inventory, asked.purpose, asked.scope):
            refused = {name: [wider] for name in refused}
        elif too_costly := self._too_costly(asked, tests, seen):
            refused = {name: [*reasons, too_costly] for name, reasons in refused.items()}
        ungranted = any(refused.values()) or (asking and lacks_stops(self._inventory, document))
        guests_before = asked.history.guests(when_tested=True)
        missing = self._missing_approval(document)
        expected = estimate(running, known, seen.pace, scene, document)
        asks = first_loss_notice(
            self._inventory, asked.history, [one for one in running if _finds_its_scene(one, scene)]
        )
        goes_on = standing or (asking and goes_on_unasked(self._inventory, asked.purpose))
        if goes_on and self._inventory.model.consent is None:  # the proposed consent lets the run go on
            asks = None
        hindered = any(one.refused or one.doubts or one.predicted for one in decisions.values()) or any(
            one.blocks or one.rejects for one in seen.troubles
        )
        steps = NextSteps(self._config, self._inventory, asked.purpose, only_due=record is not None and record.is_begun)
        shows_too_little = _protects_guests(self._inventory, decisions)
        if asking and shows_too_little:
            next_step = steps.after_limited_proposal()
        elif asking and (ungranted or self._config.getoption("--pveha-plan-standing")):
            next_step = steps.after_proposal(standing=standing is not None, hindered=hindered)
        elif ungranted:
            reasons = [why for of_test in refused.values() for why in of_test]
            next_step = steps.after_refusal(reasons, now, unsigned=bool(missing), hindered=hindered)
        else:
            next_step = steps.after_grant(unsigned=bool(missing), hindered=hindered)
        unnamed = None if asking or not refused else unnamed_purpose(self._inventory, asked.purpose)
        page = PlanPage(
            document,
            digest(raw),
            refused,
            approval=missing,
            expected=str(expected),
            seconds=expected.each,
            trouble=seen.troubles,
            decisions=decisions,
            warnings=[*seen.warnings, *left_ha(guests_before, self._inventory.found)],
            risks=[*risks, *(_also_granted(self._inventory, asked, seen, standing) if asking else ())],
            notices=[
                *self._short_window(longest(expected.seconds)),
                *fencing_mails(document, played),
                *seen.notices,
                *filter(None, [asks, unnamed]),
                *unmatched(self._inventory),
            ],
            remarks=[*self._about_guests(guests_before), *seen.remarks],
            proposes=asking and ungranted,
            next_step=next_step if refused else "",
        )
        block = ["", *self._proposal(asked, tests, seen, standing)] if asking else []
        if "consent:" in block and not shows_too_little and (handed_over := os.environ.get(CONSENT_FILE)):
            unsigned = needed(self._inventory)
            afterwards = steps.after_grant(unsigned=unsigned, hindered=hindered)
            is_enough = not (unsigned or hindered)
            proposal = ["\n".join(block).strip(), afterwards, is_enough]
            Path(handed_over).write_text(json.dumps(proposal), encoding="utf-8")
        lines = page.lines(details=self._config.get_verbosity() > 0, width=width, following=block)
        return [*lines, *block], not (missing or ungranted or hindered)

    def _proposal(
        self, asked: Plan, tests: Sequence[SuiteTest], seen: _Outlook, standing: Window | None
    ) -> Iterator[str]:
        """Yield the consent block. It has time for all tests, because what is refused now may be fixed by then."""
        commands = USUAL_COMMAND * len(asked.staging.emptied) if asked.staging.update else 0.0
        return consent_block(
            self._inventory,
            seen.document,
            seen.scene,
            estimate(tests, asked.history.seconds, seen.pace, seen.scene).seconds + commands,
            LiveClock().utc().astimezone(),
            purpose=asked.purpose,
            only=self._config.getoption(NODE_OPTION),
            hands_over=seen.hands_over,
            standing=standing,
            own_tests={acceptance.own_name(test) for test in acceptance.with_own_faults(tests)},
        )

    def _standing(self) -> Window | None:
        """Return the window of the standing consent that is asked for; by default that of the present consent.

        An update doesn't inherit the window of tests, nor the other way round.
        """
        consent = self._inventory.model.consent
        if not (text := self._config.getoption("--pveha-plan-standing")):
            inherits = consent is not None and (consent.purpose == UPDATE) == self._inventory.updating
            return consent.window if consent and inherits else None
        try:
            return Window.parse(text)
        except ValueError:
            raise pytest.UsageError(
                f'--standing "{text}" is no window; expected days (mon to sun, or daily), hours and a time zone, like '
                '"sat,sun 22:00-04:00 Europe/Berlin"'
            ) from None

    def _too_costly(self, asked: Plan, tests: Sequence[SuiteTest], seen: _Outlook) -> str | None:
        """Return why the consent refuses the price. A run counts all its tests, because it hasn't asked its gate."""
        consent = self._inventory.model.consent
        if consent is None or consent.max_downtime is None:
            return None
        known = DecisionFacts(self._inventory, asked.history, seen.scene)
        document = self.priced(seen.document, tests, known, seen.pace, {}, asked.staging)
        return price_refusal(self._inventory, document.get("price", {}))

    def _about_guests(self, before: Found | None) -> Iterator[str]:
        if self._inventory.lacks_guests:
            yield "the guests that rules select aren't known without a connection or an earlier run"
        if changes := guest_changes(before, self._inventory.found):
            yield f"changed guests: {some(changes, most=8)}"

    def _short_window(self, seconds: float) -> Iterator[str]:
        """Yield a line if the tests may take longer than the consent's window."""
        consent = self._inventory.model.consent
        if consent is None or self._inventory.simulated:
            return
        begin, end = consent.opening(LiveClock().utc())
        window = (end - begin).total_seconds()
        usable = max(0.0, window - WINDOW_END)
        if window > 0 and usable < seconds:
            remedy = f'--pveha-within "{usable // 60:.0f} min" distributes them over several runs'
            if usable < 60:
                remedy = "ask for a longer window"
            elif acceptance.is_chosen(self._config):
                remedy = "the run then ends between two steps, and --if-due does the rest in the next window"
            elif self._inventory.updating:
                remedy = "the update then ends between two nodes, and --continue goes on in the next window"
            yield (
                f"the window has {length(window)}, of which the last {length(WINDOW_END)} are kept for healing, so the "
                f"last tests may be refused; {remedy}"
            )

    def _missing_approval(self, document: Document) -> str | None:
        """Return what is wrong with the second signature; empty if it is valid, None if none is needed.

        People sign before the window opens, so the signature counts as it will then.
        """
        consent = self._inventory.model.consent
        if consent is None or not needed(self._inventory):
            return None
        try:
            self._approval(document, max(LiveClock().utc(), consent.not_before))
        except UnsafeTarget as error:
            return str(error)
        return ""

    def _look(self, asked: Plan, tests: Sequence[SuiteTest]) -> _Outlook:
        """Make the plan, and ask the site what a run would ask before each test."""
        inventory = self._inventory
        if self._config.getoption("--pveha-no-connect"):
            scene = declared_scene(inventory)
            document = self.document(asked, tests, scene)
            known = DecisionFacts(inventory, asked.history, scene)
            decisions = _decide(known, document, tests)
            document = self.priced(document, tests, known, Pace(), decisions, asked.staging)
            unknown = [UNSTAGED] if inventory.model.test_guests else []
            return _Outlook(scene, document, decisions, self.missing(tests, LiveClock()), risks=unknown)
        with visited(inventory) as site:
            own = asked.staging.guests
            scene = scene_with(live_scene(site), own)
            self._refuse_other_cluster(scene)
            missing = self.missing(tests, site.clock)
            if all(test.declared is None for test in tests):
                return _Outlook(scene, self.document(asked, tests, scene), {}, missing)
            observer = Observer(site, lambda kind, data: None)
            with each_node_asked(observer):
                notices = [*self._jobs(observer), *renewals(inventory, site)]
                boot = changed_by_a_boot(site) if any(test.footprint.may_boot for test in tests) else BootChanges()
                risks = [*filter(None, [boot.risk]), *armed_watchdogs(site, scene, own)]
                risks += unseen(observer, asked.staging.emptied)
                risks += risks_of(site, asked.staging)
                if any("standby_drill" in test.params for test in tests):
                    risks += room_for_drill(inventory, site)
                remarks = [*filter(None, [boot.remark]), *([] if inventory.simulated else [RUN_LIST])]
                answers = [ask_others(inventory, site, asked.staging.continued_run), *ask_rights(inventory, observer)]
                answers += ask_trials(inventory, site, own, asked.staging.trials)
                troubles = [answer for answer in answers if answer.verdict in ("no", "cant_tell")]
                scene, gate = with_failovers(scene, Gate.of(blocking_checks(observer), inventory), inventory, observer)
                configured = list(ask_configuration(inventory, observer))
                troubles += [answer for answer in configured if answer.rejects]
                risks += [] if inventory.updating else risks_of_versions(configured)
                known = _learn(inventory, asked.history, observer, with_ceph(scene, observer, tests), gate, unborn=own)
                document = self.document(asked, tests, scene, known)
                hands_over = any(len({*map(one.fit, inventory.model.nodes)}) > 1 for one in _subjects(tests, known))
                hands_over = hands_over or bool(self._config.getoption("--pveha-preset"))  # for the master's turn
                remarks += _avoided(known, document, tests)
                if passed_over := len(asked.staging.without_turn):
                    notices.append(f"No run can empty {passed_over} of the other nodes, so those stay untested.")
                for why in asked.staging.without_turn:
                    remarks += [f"a node gets no turn: {why.text}", f"  what to do: {why.remedy}"]
                decisions, pace = _decide(known, document, tests), read_pace(site, own, asked.staging.trial_seconds)
                document = self.priced(document, tests, known, pace, decisions, asked.staging)
                gaps = None
                if acceptance.is_whole(self._config):
                    gaps = foreseen_gaps(observer, known, asked, tests, decisions)
            troubles += missing
            return _Outlook(
                known.scene,
                document,
                decisions,
                troubles,
                gate.warnings,
                notices,
                pace,
                hands_over,
                risks,
                remarks,
                gaps,
            )

    def _jobs(self, observer: Observer) -> list[str]:
        """Return a line for the next backup job, if it begins before the consent ends, or within a day."""
        consent, now = self._inventory.model.consent, LiveClock().utc()
        left = DAY if consent is None else (consent.opening(now)[1] - now).total_seconds()
        try:
            job = due(observer, DAY if self._inventory.simulated else left)
        except SiteError as error:
            return [f"when backup jobs begin isn't known: {error}"]
        return [] if job is None else [f"backup job {job.id} begins at {moment(job.begins)}; tests wait until it ends"]

    def missing(self, tests: Iterable[SuiteTest], clock: Clock) -> list[PreflightAnswer]:
        """Return what the sealed report will lack: a signing key, a runbook, an objective for restores.

        Tests that only look need just the key.
        """
        answers = ask_papers(self._inventory, date_of(clock), self._signing_key, unnamed=True)
        wanted = answers if any(test.declared is not None for test in tests) else islice(answers, 1)
        return [answer for answer in wanted if answer.verdict != "yes"]

    def _signing_key(self, place: Path) -> Path | None:
        return signing_key(self._config, self._inventory, place)

    def _refuse_other_cluster(self, scene: PlanScene) -> None:
        declared = self._inventory.model.cluster.name
        if scene.cluster != declared:
            raise UnsafeTarget(
                f"the site answers for cluster {scene.cluster!r}, the inventory is for {declared!r}: "
                "wrong endpoint, or wrong inventory"
            )


def _protects_guests(inventory: InventoryFile, decisions: Mapping[str, Decision]) -> bool:
    """Return whether tests are refused for guests that the present consent lacks, and that a new one would name."""
    codes = (GUESTS_NOT_GRANTED.name, MOVES_NOT_GRANTED.name)
    refused = (why for decision in decisions.values() for why in decision.refused if why.code in codes)
    return any(inventory.never_touch.isdisjoint(why.fields["guests"]) for why in refused)


def _also_granted(inventory: InventoryFile, asked: Plan, seen: _Outlook, standing: Window | None) -> Iterator[str]:
    """Yield what the proposed consent grants beyond the plan's figures."""
    reasons = (DESELECTED, NOT_CONTINUED, NOT_DRAWN, OUTSIDE_PRESET, LATER, TOO_LONG, IN_NO_NIGHT)
    narrowing = {code.name for code in reasons}
    if asked.purpose == NIGHT and any(row["finding"]["code"] in narrowing for row in asked.not_selected):
        yield "The consent below also grants other tests with these faults. consent.approval binds it to one plan."
        families = families_asked(seen.document, hands_over=seen.hands_over or standing is not None)
        crashing = {fault.family for fault in by_kind().values() if loses_a_node(fault)}
        if families & crashing and not never_crashes(inventory.production):
            yield "Those tests can CRASH all guests of a node."
    updated = {emptied.node for emptied in asked.staging.emptied}
    if asked.purpose == UPDATE and (others := sorted(inventory.model.nodes.keys() - updated - inventory.never_touch)):
        yield f"With the consent below, a later update may also empty and reboot {', '.join(others)}."
    if any(decision.refused for decision in seen.decisions.values()):
        yield "These figures lack the tests that can't run now, which the consent below grants too."


def also_approved(
    document: Document, tests: Sequence[SuiteTest], decisions: Mapping[str, Decision], history: History
) -> Iterator[str]:
    """Yield what a second signature allows beyond the plan's figures. It covers any selection of the plan's tests."""
    refused = [test for test in tests if decisions.get(test.id, Decision()).refused]
    if refused:
        yield "These figures lack the tests that couldn't run when the plan was made. The approval covers them too."
    if any(test.footprint.crashes_a_node and not test.pin.emptied for test in refused):
        yield "Those tests can CRASH all guests of a node."
    with_role = {test.id for test in tests if test.role and test.footprint.hits_a_node}
    hit = {name for test, names in _targets(document).items() if test in with_role for name in names}
    if with_role and not hit.issuperset(document["nodes"]):
        yield "The approval covers roles, so a run may hit other nodes within consent.targets, and their guests."
    others = [test for test in tests if not test.footprint.tries_watchdog]
    if len(others) < len(tests) and any(watchdogs.untried(document, others, history)):
        yield "The approval also covers a run without the watchdog's test, in which HA guests can run twice."


def _avoided(known: DecisionFacts, document: Document, tests: Sequence[SuiteTest]) -> Iterator[str]:
    """Yield why tests take other nodes instead of one, with what to do about it."""
    targets = _targets(document)
    choosing = [test for test in tests if is_single(test.role) and not test.pin.node and _applies(test, known.scene)]
    for node in known.inventory.model.nodes:
        avoiding = [test for test in choosing if node not in targets[test.id]]
        instead = [test for test in avoiding if not any(known.unsafe(test, other) for other in targets[test.id])]
        for why in dict.fromkeys(why for test in instead for why in known.unsafe(test, node)):
            yield f"tests take other nodes than {node}: {why.text}"
            yield f"  what to do: {why.remedy}"


def _learn(
    inventory: InventoryFile,
    history: History,
    observer: Observer,
    scene: PlanScene,
    gate: Gate,
    terms: Terms | None = None,
    unborn: Sequence[OwnGuest] = (),
) -> DecisionFacts:
    """Return facts that ask the site each question once. ``unborn`` are the test guests that don't exist yet."""
    objections = DryRun(observer, terms or site_terms(inventory, gate)).objections
    asked, preflights = TargetSurvey(inventory.model, observer), Preflights(observer, objections)
    return DecisionFacts(
        inventory,
        history,
        scene,
        gate,
        objections,
        cache(lambda node: _osds(observer, node)),
        cache(lambda prediction: prediction.findings(inventory, observer)),
        cache(lambda need, target: lacked(asked, unborn, need, target)),
        lambda test, target: remaining(preflights.refusals(test, target), scene, unborn, target),
        cache(lambda guest: sharing_a_storage(observer.site, guest)),
    )


@contextmanager
def studied(
    inventory: InventoryFile, history: History, own: Sequence[OwnGuest]
) -> Iterator[tuple[Site, DecisionFacts]]:
    """While open, the site can be asked what will suit tests once it has these test guests."""
    with visited(inventory) as site:
        observer, scene = Observer(site, lambda kind, data: None), scene_with(live_scene(site), own)
        with each_node_asked(observer):
            gate = Gate.of(blocking_checks(observer), inventory)
            yield site, _learn(inventory, history, observer, scene, gate, unborn=own)


def _staging(inventory: InventoryFile, staging: Staging) -> Document:
    """Return the plan's keys about test guests and production; none without test guests."""
    guests = [{"id": guest.sid, "node": guest.node, "storage": guest.storage} for guest in staging.guests]
    emptied = [_emptied(one) for one in staging.emptied]
    trials = [{"id": one.step(), "consent": one.consent, "lines": one.announcement} for one in staging.trials]
    keys: Document = {"production": inventory.production, "test_guests": guests, "emptied": emptied, "trials": trials}
    if staging.update:
        keys["update"] = list(staging.update)
    return keys if guests else {}


def _emptied(evacuation: Evacuation) -> Document:
    rare = {"kept": list(evacuation.kept), "crowded": list(evacuation.crowded)}
    usual = {"node": evacuation.node, "moves": dict(evacuation.moves), "stops": evacuation.stops}
    return usual | {key: sids for key, sids in rare.items() if sids}


def _later_turn(evacuation: Evacuation, seconds: float, rates: Rates) -> Document:
    """Return the evacuation with the downtime of each guest that stops for it, if it lasts that long."""
    stopping = [guest for guest in rates.scene.guests if guest.id in evacuation.stops]
    downtime = {guest.id: rates.of_evacuation(guest, evacuation, seconds).downtime for guest in stopping}
    return _emptied(evacuation) | {"downtime": downtime}


def _lasting(
    staging: Staging, played: Sequence[SuiteTest], known: Mapping[str, float], pace: Pace
) -> list[tuple[Evacuation, float]]:
    """Return each evacuation for these tests, with the most seconds until another node's turn or the run's end."""
    of_node, now, lasting = {one.node: one for one in staging.emptied}, None, list[tuple[Evacuation, float]]()
    for test in played:
        if test.pin.all_at_home:
            now = None
        if test.pin.node and (wanted := of_node.get(test.pin.node) if test.pin.emptied else None) is not now:
            now = wanted
            lasting += [(now, _beside_tests(staging, now.node))] if now else []
        if now is not None:
            lasting[-1] = now, lasting[-1][1] + longest(seconds_of(test, known, pace))
    return lasting


def _beside_tests(staging: Staging, node: str) -> float:
    """Return the most seconds that an update's command and trials add to the node's tests."""
    return USUAL_COMMAND + longest(staging.proof_seconds(node)) if staging.update else 0.0


def _unrecorded(run: Run) -> Observer:
    """Return an observer that writes no journal, and doesn't wait again for a Ceph that the run has seen settle."""
    observer = Observer(run.site, lambda kind, data: None)
    observer.ceph_memory = run.observer.ceph_memory
    return observer


def before_a_test(run: Run) -> DecisionFacts:
    """Return what decides about the test that is about to begin."""
    observer, scene = _unrecorded(run), found_scene(run.declared, run.found_by_test)
    known = _learn(run.declared, run.asked.history, observer, scene, run.guard.gate, run.guard.terms)
    return replace(known, predicts=lambda prediction: (), running=True)


def foresee(
    run: Run, tests: Sequence[SuiteTest], pace: Pace, *, keep_going: bool
) -> tuple[dict[str, Decision], Estimate]:
    """Return what a plan would say now about these tests of a run that has asked its gate, and how long they take.

    Raises:
        SiteError: the site doesn't respond.
    """
    inventory, history, observer = run.declared, run.asked.history, _unrecorded(run)
    # a node that an earlier update has left in maintenance gets its test guests only after its reboot
    unborn = [guest for guest in run.asked.staging.guests if guest.node == run.site.kept_out]
    scene = with_ceph(scene_with(live_scene(run.site), unborn), observer, tests)
    known = replace(_learn(inventory, history, observer, scene, run.guard.gate, unborn=unborn), keep_going=keep_going)
    with run.deciding.open():
        document = plan(inventory, scene, run.asked.scope, _subjects(tests, known))
        decisions = _decide(known, document, tests)
    return decisions, estimate(_running(tests, decisions), history.seconds, pace, scene, document)


def _running(tests: Iterable[SuiteTest], decisions: Mapping[str, Decision]) -> list[SuiteTest]:
    return [test for test in tests if decisions.get(test.id, Decision()).runs]


def _targets(document: Document) -> dict[str, tuple[str, ...]]:
    return {row["id"]: tuple(target["name"] for target in row["targets"]) for row in document["tests"]}


def _decide(known: DecisionFacts, document: Document, tests: Sequence[SuiteTest]) -> dict[str, Decision]:
    """Decide about each destructive test that has something to do on the site as it is now."""
    targets = _targets(document)
    breaking = (test for test in tests if _applies(test, known.scene))
    return known.foresee((test, targets[test.id]) for test in breaking)


def _osds(observer: Observer, node: str) -> list[int]:
    """Return the node's OSDs that are up and in."""
    try:
        return [daemon.id for daemon in osds_on(observer, observer.site.nodes[node])] if observer.site.has_ceph else []
    except SiteError:  # the interlock objects to a Ceph that doesn't respond
        return []


def judging_with(test: SuiteTest, tests: Iterable[SuiteTest]) -> list[SuiteTest]:
    """Return those of the tests that get the same nodes: the test itself, and all that judge its event."""
    return [test, *(other for other in tests if other is not test and test.event and other.event == test.event)]


def turns_for(tests: Sequence[SuiteTest], known: DecisionFacts) -> Turns:
    """Return the nodes' turns for tests without a pin. A run that has other roles than ``other-1`` needs none."""
    if any(test.role not in ("", "other-1") for test in tests):
        return NO_TURNS
    return node_turns(known.history, known.inventory.model.nodes)


def _subjects(tests: Sequence[SuiteTest], known: DecisionFacts) -> list[PlannedTest]:
    turns = turns_for(tests, known)
    return [subject_of(test, known.fits(judging_with(test, tests)) if test.role else any_node, turns) for test in tests]


def subject_of(test: SuiteTest, fit: Fits = any_node, turns: Turns = NO_TURNS) -> PlannedTest:
    """Return the test as a plan lists it."""
    return PlannedTest(
        test.id,
        test.title,
        test.declared,
        test.footprint,
        role=test.role or None,
        event=test.event,
        of_all_roles=test.of_all_roles,
        fit=fit,
        turns=turns,
        pinned=test.pin.node,
        emptied=test.pin.emptied,
    )
