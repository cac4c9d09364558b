"""The commands that complete an acceptance, with as few runs as possible, and the consent for each."""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import chain
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.proving.guest_needs import SEEN_IN_A_COPY
from pytest_pveha.acceptance.proving.watchdogs import hardware_watchdog
from pytest_pveha.acceptance.proving_runs import (
    BACKUP_TRIAL,
    QUICK_RUN,
    READINESS_RUN,
    RESET,
    TRIES,
    AdvisedRequirement,
    AdvisedStatus,
    ProvingRun,
    tries_in_vain,
    with_proving_runs,
)
from pytest_pveha.acceptance.repairs import repairs
from pytest_pveha.acceptance.repetition import due_steps
from pytest_pveha.acceptance.requirements import ACCEPT, ANYTHING
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.acceptance.whose_turn import due_tests
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.consent import consent_refusal, purpose_refusal
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.run.selection.preset import RESTORE_ALL
from pytest_pveha.terms import purposes
from pytest_pveha.terms.completeness import Kind, NextStep, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.production import exceeds, never_crashes
from pytest_pveha.terms.pytest_ids import file_of, function_of, without_file, without_target
from pytest_pveha.terms.repairs import Repair
from pytest_pveha.terms.verdicts import Outcome

_FAMILIES: Final = {"reboot": "maintenance", "network-loss": "network", "osd-failure": "storage", "restore": "restore"}
"""The kind of fault that a consent must grant for a classic test. The others may cut the power or the network."""
_MOST_NAMED: Final = 4


@dataclass(frozen=True, slots=True)
class NextCommands:
    """Writes commands for the site and folder that the user has named."""

    inventory: InventoryFile
    reports: Path
    signing_key: Path | None = None

    def run(self, *options: str) -> str:
        return self._line("run", *options, *self._evidence())

    def plan(self, *options: str, only_due: bool = False) -> str:
        for_pytest = ["--pveha-if-due"] if only_due else []
        if folder := self._folder():
            for_pytest.append(f"--pveha-reports={folder}")
        return self._line("plan", *options, "--", *for_pytest) if for_pytest else self._line("plan", *options)

    def acceptance(self, *options: str) -> str:
        return self._line("acceptance", *self._evidence(), *options)

    def heal(self) -> str:
        return self._line("heal")

    def init(self) -> str:
        return self._line("init", "--update", "--write")

    def _line(self, command: str, *options: str) -> str:
        return shlex.join(["pveha", command, _short(self.inventory.path), *options])

    def _folder(self) -> str:
        return "" if _short(self.reports) == "reports" else _short(self.reports)

    def _evidence(self) -> list[str]:
        options = []
        if folder := self._folder():
            options += ["--reports", folder]
        if self.signing_key:
            options += ["--signing-key", _short(self.signing_key)]
        return options


def _short(path: Path) -> str:
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)


@dataclass(frozen=True, slots=True)
class _AdvisedRun:
    """A command to advise: the sentence above it, its options, and what its consent must grant."""

    text: str
    options: Sequence[str]
    purpose: str
    targets: Sequence[str]
    families: Sequence[str]
    proving_run: ProvingRun = QUICK_RUN
    only_due: bool = False


def steps(status: Status, commands: NextCommands, seen: Sequence[Repair] = ()) -> Iterator[NextStep]:
    """Yield what is left to do: repairs, runs, and at last the signer's decision. ``seen`` is as in ``repairs``."""
    status = with_proving_runs(status)
    site = status.evidence
    due = status.due
    # no run can prove a node on which inventory and cluster disagree
    if any(needed.kind is Kind.NODE and needed.proving_run is None for needed in due):
        yield NextStep("The inventory doesn't have the cluster's nodes. Bring it up to date:", (commands.init(),))
        return
    if site.runs and site.runs[-1].outcome is Outcome.DIRTY and not site.runs[-1].is_healed:
        yield NextStep("The last run left something broken. Heal the cluster first:", (commands.heal(),))
    yield from _waivers_of_deleted_tests(site)
    yield from (repair.step for repair in repairs(status, seen))
    if _waits_for_a_person(status):
        yield NextStep("After the repairs, look at the cluster again:", (commands.acceptance(),))
    if any(needed.proving_run == READINESS_RUN for needed in due):
        text = "Correct what the readiness checks found, and repeat them. They only read:"
        yield NextStep(text, (commands.run("-m", "readiness"),))
    runs = list(_runs(status, [needed for needed in due if needed.proving_run not in (None, READINESS_RUN)]))
    if all(needed.proving_run is None for needed in due) or _would_cut_in_vain(status, runs):
        yield from _retry_steps(status, commands)
        runs = [run for run in runs if not _takes_any_node(run)]  # the run with the new consent does their work
    for run in runs:
        yield _with_consent(site, run, commands)
    if status.unprovable and not due:
        yield _decision(status, commands)


def _waits_for_a_person(status: AdvisedStatus) -> bool:
    """Return whether a due requirement needs no run, but a repair and then a new reading of the cluster."""
    waiting = {needed.id for needed in status.due if needed.proving_run is None and needed.remedy}
    if any(needed.retry for needed in status.unprovable):  # then only a retry can give “At least one proof”
        waiting.discard(ANYTHING)
    return bool(waiting)


def _would_cut_in_vain(status: AdvisedStatus, runs: Sequence[_AdvisedRun]) -> bool:
    """Return whether a run would take a proven node down again, while another node only waits for a consent."""
    nodes = status.of(Kind.NODE)
    if any(node.is_due for node in nodes) or not any(map(_takes_any_node, runs)):
        return False
    return any(node.state is State.UNPROVABLE and node.retry and node.retry.shutdowns for node in nodes)


def _takes_any_node(run: _AdvisedRun) -> bool:
    return run.proving_run == QUICK_RUN and RESTORE_ALL not in run.options


def _waivers_of_deleted_tests(site: Evidence) -> Iterator[NextStep]:
    """Yield the inventory's lines for own tests that didn't pass, and that no run can repeat because they are gone."""
    unpassed = {without_target(result.id) for result in site.fresh if not result.is_accepted}
    expires = site.today + timedelta(days=365)
    lines = []
    for test in sorted(unpassed):
        if "::" in test and not test.startswith("suites/") and not _is_defined(test, site.inventory):
            lines.append(f'  - {{test: {json.dumps(test)}, reason: "WHY", owner: "WHO", expires: {expires}}}')
    if lines:
        text = "A deleted test still counts, and can't be repeated. If these are gone, waive them in the inventory:"
        yield NextStep(text, ("waivers:", *lines))


def _is_defined(test: str, inventory: InventoryFile) -> bool:
    """Return whether the test's file names its function. The id is relative to pytest's root, which we must guess."""
    name = re.compile(rf"\b{re.escape(function_of(test))}\b")
    for root in (inventory.path.parent, Path.cwd(), *Path.cwd().parents):
        with suppress(OSError, ValueError):
            if name.search((root / file_of(test)).read_text(encoding="utf-8")):
                return True
    return False


def _retry_steps(status: AdvisedStatus, commands: NextCommands) -> Iterator[NextStep]:
    """Yield the steps that would prove the requirements that no run can prove now, once their obstacles are removed.

    Those that only wait for a node that can be emptied, or for a copy that boots in its group, share one run of the
    preset ``acceptance``, if the site wants that preset.
    """
    site = status.evidence
    requirements_by_run: dict[ProvingRun, list[AdvisedRequirement]] = {}
    after_evacuation = []
    for needed in (*status.due, *status.unprovable):
        if needed.retry is None:
            continue
        fits_the_preset = _wants_one_run(site) and _is_in_acceptance(site, needed.retry)
        if needed.retry.awaits_evacuation and fits_the_preset:
            after_evacuation.append(needed)
        else:
            requirements_by_run.setdefault(needed.retry, []).append(needed)
    by_guest = {}
    for proving_run in list(requirements_by_run):
        if _job_restores(site, proving_run.restore, requirements_by_run[proving_run]):
            by_guest[proving_run.restore] = requirements_by_run.pop(proving_run)
    restored = list(chain(*by_guest.values()))
    if after_evacuation:
        yield _once_emptied([*after_evacuation, *restored], commands)
    elif restored:
        yield _after_repairs(site, _as_job(_restores(site, by_guest)), restored, commands)
    for proving_run, requirements in list(requirements_by_run.items())[:_MOST_NAMED]:
        if proving_run.shutdowns:
            yield _with_wider_consent(proving_run.node, requirements, commands)
            continue
        if proving_run.restore:
            run = _restores(site, {proving_run.restore: requirements})
        else:
            run = _run(site, proving_run, requirements, times=1)
        yield _after_repairs(site, run, requirements, commands)


def _job_restores(site: Evidence, sid: str, requirements: Sequence[AdvisedRequirement]) -> bool:
    """Return whether the job tries the guest's copy again. It boots it in its whole group, which may slow it down."""
    is_seen_in_a_copy = all(needed.has_gap(*SEEN_IN_A_COPY) for needed in requirements)
    return is_seen_in_a_copy and site.copied_in(sid) is not None and _wants_one_run(site)


def _as_job(run: _AdvisedRun) -> _AdvisedRun:
    return replace(run, options=["--preset", purposes.ACCEPTANCE], purpose=purposes.ACCEPTANCE, only_due=True)


def _after_repairs(
    site: Evidence, run: _AdvisedRun, requirements: Sequence[AdvisedRequirement], commands: NextCommands
) -> NextStep:
    text = f"After the repairs, run this to prove {_names(requirements)}"
    return _with_consent(site, replace(run, text=text), commands)


def _once_emptied(unproven: Sequence[AdvisedRequirement], commands: NextCommands) -> NextStep:
    """Return the step that proves these requirements with one acceptance run, once nodes can be emptied."""
    options = ("--preset", purposes.ACCEPTANCE)
    text = (
        f"Prove {_names(unproven)}, once nodes can be emptied. The first command says what that takes, and "
        "prints the consent:"
    )
    return NextStep(text, (commands.plan(*options, "--consent", only_due=True), commands.run(*options, "--if-due")))


def _runs(status: AdvisedStatus, due: Sequence[AdvisedRequirement]) -> Iterator[_AdvisedRun]:
    """Yield the runs that prove the due requirements.

    One run of the preset ``acceptance`` replaces several commands, even if it needs another consent.
    """
    site = status.evidence
    in_preset = []
    for needed in due:
        proving_run = needed.proving_run or QUICK_RUN
        if _is_in_acceptance(site, proving_run) and not _is_given_up(site, proving_run):
            in_preset.append(needed)
    # the site wants that preset anyway, or it saves commands
    prefers_preset = _wants_one_run(site) or len(list(_separate_runs(site, in_preset))) > 1
    if in_preset and prefers_preset and _job_would_start(status):
        yield _as_job(_run(site, QUICK_RUN, in_preset, 1))
        due = [needed for needed in due if needed not in in_preset]
    yield from _separate_runs(site, due)


def _separate_runs(site: Evidence, due: Sequence[AdvisedRequirement]) -> Iterator[_AdvisedRun]:
    """Yield one command for each run that would prove due requirements: for failures first, and one for all restores.

    The quick preset tests one node at a time, so it must be run once for each due node. It also restores one guest
    each time, so a few restores that only lack a run need no command of their own.
    """
    by_run = _by_proving_run(due)
    quick_runs = 0
    if any(needed.proving_run == QUICK_RUN for needed in due):
        quick_runs = max(1, len(_ids(by_run[QUICK_RUN], Kind.NODE)))
    restores_by_guest = {}
    for proving_run in list(by_run):
        if proving_run.restore:
            restores_by_guest[proving_run.restore] = by_run.pop(proving_run)
    need_a_restore = list(chain(*restores_by_guest.values()))
    if 0 < len(restores_by_guest) <= quick_runs and all(map(_only_lacks_a_run, need_a_restore)):
        by_run[QUICK_RUN] += need_a_restore  # each run of the preset restores one of them
        restores_by_guest = {}
    for proving_run, requirements in by_run.items():
        yield _run(site, proving_run, requirements, quick_runs if proving_run == QUICK_RUN else 1)
    if restores_by_guest:
        yield _restores(site, restores_by_guest)


def _by_proving_run(due: Sequence[AdvisedRequirement]) -> dict[ProvingRun, list[AdvisedRequirement]]:
    """Group the requirements by the run that would prove them. The failed ones come first."""
    is_quick_preset_due = any(needed.proving_run == QUICK_RUN for needed in due)
    by_run: dict[ProvingRun, list[AdvisedRequirement]] = {}
    for needed in sorted(due, key=lambda needed: needed.state is not State.FAILED):
        run = needed.proving_run or QUICK_RUN
        is_restore_test = run.restore and needed.kind is Kind.TEST
        if is_restore_test and is_quick_preset_due and _only_lacks_a_run(needed):
            run = QUICK_RUN  # that preset restores a backup anyway, so no run of its own is needed
        if needed.id == BACKUP_TRIAL:  # the quick preset or another due restore makes that trial anyway
            restores = (
                other.proving_run
                for other in due
                if other is not needed and other.proving_run and other.proving_run.restore
            )
            run = QUICK_RUN if is_quick_preset_due else next(restores, run)
        by_run.setdefault(run, []).append(needed)
    return by_run


def _wants_one_run(site: Evidence) -> bool:
    """Return whether to advise the preset ``acceptance``: the consent is for it, or a real site has none yet."""
    consent = site.inventory.model.consent
    return consent.purpose in purposes.OF_ACCEPTANCES if consent else not site.inventory.simulated


def _is_in_acceptance(site: Evidence, proving_run: ProvingRun) -> bool:
    """Return whether the preset ``acceptance`` has that run's tests. A single test must have been in a preset's run."""
    if proving_run.production or proving_run.scope:
        return False
    if proving_run.test == RESET and hardware_watchdog(site, proving_run.node):
        return True
    # an update adds the watchdog's test to the preset
    preset_runs = [run for run in site.runs if run.is_preset and not run.updated_nodes]
    return not proving_run.test or any(proving_run.test in map(without_file, run.selected) for run in preset_runs)


def _is_given_up(site: Evidence, proving_run: ProvingRun) -> bool:
    """Return whether ``--if-due`` would leave that run's node out."""
    return bool(proving_run.node) and tries_in_vain(site, proving_run.node) >= TRIES


def _job_would_start(status: AdvisedStatus) -> bool:
    """Return whether ``--preset acceptance --if-due`` would start a run, and so can be advised.

    If it has given up a part of its work, it is advised only to a site that wants that preset anyway.
    """
    site = status.evidence
    preset_runs = [run for run in site.runs if run.is_preset]
    if not preset_runs:
        return True
    # no tests are collected here, so take the due ones and those that earlier runs of a preset selected
    likely_selected = set(due_tests(status))
    for run in preset_runs:
        likely_selected.update(run.selected)
    nodes = [node.id for node in status.of(Kind.NODE) if node.is_due or node.state is State.PROVEN]
    due = due_steps(status, sorted(likely_selected), (), nodes)
    return bool(due.reasons) and (_wants_one_run(site) or not due.given_up)


def _only_lacks_a_run(requirement: AdvisedRequirement) -> bool:
    return requirement.state is State.MISSING and not requirement.remedy


def _ids(requirements: Sequence[AdvisedRequirement], kind: Kind) -> list[str]:
    return [requirement.id for requirement in requirements if requirement.kind is kind]


def _run(
    site: Evidence, proving_run: ProvingRun, requirements: Sequence[AdvisedRequirement], times: int
) -> _AdvisedRun:
    """Return the command for that run, with the purpose, targets and kinds of fault that its consent must grant.

    A single test needs the wider purpose ``NIGHT``, and its kinds of fault are unknown. Any other run is the quick
    preset, which on a standby only restores.
    """
    model = site.inventory.model
    text = _instruction(requirements, times)
    options = _options(proving_run)
    if model.standby is not None:
        return _AdvisedRun(text, options, purposes.QUICK, list(model.standby.guests), ["restore"], proving_run)
    if not never_crashes(proving_run.production or model.production):
        text += ". It crashes the production guests of the tested node"
    targets = [proving_run.node] if proving_run.node else _ids(requirements, Kind.NODE)
    if proving_run.test:
        return _AdvisedRun(text, options, purposes.NIGHT, targets, (), proving_run)
    # a run that isn't for one node may also restore these guests
    if not proving_run.node:
        restored = [needed for needed in requirements if needed.proving_run and needed.proving_run.restore]
        targets += [sid for sid in _ids(restored, Kind.GUEST) if model.guest(sid)]
    return _AdvisedRun(text, options, purposes.QUICK, targets, _families_of_preset(site, proving_run), proving_run)


def _options(proving_run: ProvingRun) -> list[str]:
    options = ["-k", proving_run.test] if proving_run.test else ["--preset", purposes.QUICK]
    for option, value in {
        "--node": proving_run.node,
        "--scope": proving_run.scope,
        "--production": proving_run.production,
    }.items():
        if value:
            options += [option, value]
    return options


def _instruction(requirements: Sequence[AdvisedRequirement], times: int) -> str:
    """Return the text above a run's command: what to correct first, and how often to run it."""
    how_often = {1: "once", 2: "twice"}.get(times, f"{times} times")
    failed = [needed for needed in requirements if needed.state is State.FAILED]
    if causes := [needed for needed in failed if needed.kind is not Kind.NODE]:
        return f"Correct what made {_names(causes)} fail. Then run this {how_often}"
    if failed:
        return f"Correct what made the test of {failed[0].label} fail. Then run this {how_often}"
    return f"Run this {how_often} to prove {_covered(requirements)}"


def _families_of_preset(site: Evidence, proving_run: ProvingRun) -> list[str]:
    """Return the kinds of fault that the quick preset needs on this site. A run for one node restores nothing."""
    families = []
    for result in site.classics:
        name = result.taken.classic.id
        if result.outcome.is_left_out or (proving_run.node and name == "restore"):
            continue
        if name in _FAMILIES:
            families.append(_FAMILIES[name])
    return families


def _restores(site: Evidence, by_guest: Mapping[str, Sequence[AdvisedRequirement]]) -> _AdvisedRun:
    """Return one command that restores these guests. For many, it selects every guest's restore."""
    selection = "test_restored_beside"
    requirements = list(chain(*by_guest.values()))
    if len(by_guest) <= _MOST_NAMED:
        selection += f" and ({' or '.join(f'[{sid}]' for sid in by_guest)})"
    text = f"Restore {counted(len(by_guest), 'guest')} to prove {_names(requirements)}. No guest goes down"
    if any(needed.state is State.FAILED and not needed.remedy for needed in requirements):
        text = f"Correct the cause of the rejection. {text}"
    purpose = purposes.QUICK if len(by_guest) == 1 else purposes.NIGHT
    consent = site.inventory.model.consent
    if consent is not None and consent.purpose in purposes.OF_ACCEPTANCES:  # that preset has every restore
        purpose = purposes.ACCEPTANCE
    return _AdvisedRun(text, ["-k", selection, RESTORE_ALL], purpose, list(by_guest), ["restore"])


def _with_consent(site: Evidence, run: _AdvisedRun, commands: NextCommands) -> NextStep:
    """Return the run as a step, with what its consent needs first: a grant, a signed plan, or its window."""
    options = [*run.options, "--if-due"] if run.only_due else run.options
    command = commands.run(*options)
    consent = site.inventory.model.consent
    if lack := _lack_of_consent(site, run):
        text = f"{run.text}. {lack}, so first get the consent that the first command prints:"
        return NextStep(text, (commands.plan(*run.options, "--consent", only_due=run.only_due), command))
    if consent is not None and consent.approval is not None:
        text = f"{run.text}. Each run needs a signed plan, and the first command says how to get one:"
        return NextStep(text, (commands.plan(*run.options, only_due=run.only_due), command))
    if consent is not None and not site.inventory.simulated:
        window_opens, _ = consent.opening(site.now)
        if window_opens > site.now:
            return NextStep(f"{run.text}. Wait for the consent's window:", (command,))
    return NextStep(f"{run.text}:", (command,))


def _lack_of_consent(site: Evidence, run: _AdvisedRun) -> str:
    """Return why the inventory's consent wouldn't grant the run, even in its next window; empty if it would."""
    inventory = site.inventory
    consent = site.inventory.model.consent
    if consent is None:
        return "" if inventory.simulated else "The inventory has no consent"
    opens, closes = consent.opening(site.now)
    if not inventory.simulated and (opens >= closes or site.now >= consent.not_after):
        return "The consent has expired"
    if not _is_granted(site, consent, run, at=max(opens, site.now)):
        return "The present consent doesn't grant that"
    return ""


def _is_granted(site: Evidence, consent: Consent, run: _AdvisedRun, at: datetime) -> bool:
    """Return whether the consent allows the run at that time: its purpose, production mode, targets and faults."""
    inventory = site.inventory
    nodes = sorted(site.members)
    if consent_refusal(inventory, now=at, cluster_name=None, node_names=nodes, fault=None, target=None):
        return False
    if purpose_refusal(inventory, run.purpose, run.proving_run.scope or None):
        return False
    # the run is harder on production guests than the consent allows
    if exceeds(run.proving_run.production or "spare", consent.production):
        return False
    if run.proving_run.test:  # we don't know that test's kinds of fault
        return False
    # a protected target needs no grant, because no run may touch it
    if not all(grants(inventory, target=name) or name in inventory.never_touch for name in run.targets):
        return False
    return all(grants(inventory, fault=family) for family in run.families)


def _decision(status: AdvisedStatus, commands: NextCommands) -> NextStep:
    """Return the step in which the signer accepts without proof what no run can prove."""
    unprovable = status.unprovable
    names = ",".join(_name_to_accept(needed, status.requirements) for needed in unprovable)
    them = "it" if len(unprovable) == 1 else "them"
    decision = f"If nothing is changed, whoever signs can accept {them} without proof:"
    text = f"As things are, no run can prove {_names(unprovable)}. {decision}"
    return NextStep(text, (commands.acceptance(ACCEPT, names),))


def _with_wider_consent(node: str, unproven: Sequence[AdvisedRequirement], commands: NextCommands) -> NextStep:
    """Return the step that proves these requirements with a consent that allows shutting guests down."""
    options = ["--preset", purposes.QUICK]
    if node:
        options += ["--node", node]
    names = _names(unproven)
    text = f"Prove {names} with a wider consent. The first command prints that, and what it costs the guests:"
    return NextStep(text, (commands.plan(*options, "--consent", "--shutdowns"), commands.run(*options)))


def _name_to_accept(requirement: AdvisedRequirement, every: Sequence[AdvisedRequirement]) -> str:
    """Return the word for ``--accept``: a guest's name unless that is ambiguous, and else the id."""
    alike = [other for other in every if requirement.name in (other.id, other.name)]
    return requirement.name if requirement.kind is Kind.GUEST and len(alike) == 1 else requirement.id


def _names(requirements: Sequence[AdvisedRequirement]) -> str:
    return listed([requirement.label for requirement in requirements], _MOST_NAMED - 1)


def _covered(requirements: Sequence[AdvisedRequirement]) -> str:
    """Return the requirements in words: a few of each kind by name, and more by their number."""
    parts = []
    plurals = {Kind.TEST: "classic tests", Kind.NODE: "nodes", Kind.GUEST: "guests", Kind.OTHER: "other tests"}
    for kind, plural in plurals.items():
        alike = [requirement.label for requirement in requirements if requirement.kind is kind]
        parts += alike if len(alike) < _MOST_NAMED else [f"{len(alike)} {plural}"]
    return listed(parts, len(parts))
