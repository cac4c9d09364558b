"""The commands that complete an acceptance, with as few runs as possible, and the consent for each."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.needs import QUICK, READINESS, NeededProof, ProvingRun
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.consent import consent_refusal, purpose_refusal
from pytest_pveha.run.selection.preset import RESTORE_ALL
from pytest_pveha.terms import purposes
from pytest_pveha.terms.completeness import (
    EXCEPTED,
    FAILED,
    GUEST,
    MISSING,
    NODE,
    TEST,
    UNPROVABLE,
    AcceptanceCriterion,
    NextStep,
)
from pytest_pveha.terms.production import exceeds, never_crashes

ACCEPT: Final = "--accept"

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

    def plan(self, *options: str) -> str:
        reports = ["--", f"--pveha-reports={folder}"] if (folder := self._folder()) else []
        return self._line("plan", *options, *reports)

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
        values = {"--reports": self._folder(), "--signing-key": _short(self.signing_key) if self.signing_key else ""}
        return [word for name, value in values.items() if value for word in (name, value)]


def _short(path: Path) -> str:
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)


@dataclass(frozen=True, slots=True)
class _Run:
    """A command that may have to be typed several times."""

    text: str
    options: Sequence[str]
    purpose: str
    targets: Sequence[str]
    families: Sequence[str]
    way: ProvingRun = QUICK


def steps(site: SiteRuns, needs: Sequence[NeededProof], commands: NextCommands) -> Iterator[NextStep]:
    """Yield what is left to do: repairs, runs, and at last the signer's decision."""
    if any(need.requirement.kind == NODE and _is_stuck(need) for need in needs):
        yield NextStep("The inventory doesn't have the cluster's nodes. Bring it up to date:", (commands.init(),))
        return
    if site.runs[-1].past.verdict == "dirty":
        yield NextStep("The last run left something broken. Repair that first:", (commands.heal(),))
    if any(need.way == READINESS for need in needs):
        text = "Correct what the readiness checks found, and repeat them. They only read:"
        yield NextStep(text, (commands.run("-m", "readiness"),))
    for run in _runs(site, [need for need in needs if need.way not in (None, READINESS)]):
        yield _with_consent(site, run, commands)
    stuck = [need.requirement for need in needs if _is_stuck(need)]
    if stuck:
        yield NextStep(f"{stuck[0].why} This command says why:", (commands.plan("--preset", purposes.QUICK, "-v"),))
    elif all(need.way is None for need in needs) and any(need.requirement.state == UNPROVABLE for need in needs):
        yield _decision([need.requirement for need in needs], commands)
        for need in needs:
            if need.lacks_consent and need.requirement.state == UNPROVABLE:
                yield _with_wider_consent(need.requirement.id, commands)


def _is_stuck(need: NeededProof) -> bool:
    return need.requirement.state == MISSING and need.way is None


def _runs(site: SiteRuns, needs: Sequence[NeededProof]) -> Iterator[_Run]:
    by_way: dict[ProvingRun, list[AcceptanceCriterion]] = {}
    for need in sorted(needs, key=lambda need: need.requirement.state != FAILED):
        by_way.setdefault(need.way or QUICK, []).append(need.requirement)
    rotating = [one for one in by_way.get(QUICK, ()) if one.kind == NODE]
    times = max(1, len(rotating)) if QUICK in by_way else 0
    restores = {way.restore: by_way.pop(way)[0] for way in list(by_way) if way.restore}
    if len(restores) <= times and all(one.state == MISSING for one in restores.values()):
        by_way.get(QUICK, []).extend(restores.values())  # each run of the preset restores one of them
        restores = {}
    for way, requirements in by_way.items():
        yield _run(site, way, requirements, times if way == QUICK else 1)
    if restores:
        yield _restores(list(restores.values()))


def _run(site: SiteRuns, way: ProvingRun, requirements: Sequence[AcceptanceCriterion], times: int) -> _Run:
    options = ["-k", way.test] if way.test else ["--preset", purposes.QUICK]
    values = {"--node": way.node, "--scope": way.scope, "--production": way.production}
    options += [word for name, value in values.items() if value for word in (name, value)]
    how_often = {1: "once", 2: "twice"}.get(times, f"{times} times")
    if failed := [one for one in requirements if one.state == FAILED and one.kind != NODE]:
        text = f"Correct what made {_names(failed)} fail. Then run this {how_often}"
    elif any(one.state == FAILED for one in requirements):
        text = f"Correct what made the test of {_names(requirements[:1])} fail. Then run this {how_often}"
    else:
        text = f"Run this {how_often} to prove {_covered(requirements)}"
    if (standby := site.inventory.model.standby) is not None:
        return _Run(text, options, purposes.QUICK, list(standby.guests), ["restore"], way)
    if not never_crashes(way.production or site.inventory.model.production):
        text += ". It crashes the production guests of the tested node"
    nodes = [way.node] if way.node else [one.id for one in requirements if one.kind == NODE]
    guests = [one.id for one in requirements if one.kind == GUEST and site.inventory.model.guest(one.id)]
    applying = [one.taken.classic.id for one in site.classics if one.verdict not in ("not applicable", "waived")]
    families = [_FAMILIES[name] for name in applying if name in _FAMILIES and not (way.node and name == "restore")]
    if way.test:
        return _Run(text, options, purposes.NIGHT, nodes, (), way)
    return _Run(text, options, purposes.QUICK, nodes if way.node else [*nodes, *guests], families, way)


def _restores(guests: Sequence[AcceptanceCriterion]) -> _Run:
    selection = "test_restored_beside"
    if len(guests) <= _MOST_NAMED:
        selection += f" and ({' or '.join(f'[{guest.id}]' for guest in guests)})"
    text = f"Restore {_names(guests)} to time {'its boot' if len(guests) == 1 else 'their boots'}. No guest goes down"
    if any(guest.state == FAILED for guest in guests):
        text = f"Correct the cause of the rejection. {text}"
    purpose = purposes.QUICK if len(guests) == 1 else purposes.NIGHT
    return _Run(text, ["-k", selection, RESTORE_ALL], purpose, [guest.id for guest in guests], ["restore"])


def _with_consent(site: SiteRuns, run: _Run, commands: NextCommands) -> NextStep:
    typed, consent = commands.run(*run.options), site.inventory.model.consent
    if lack := _lack_of_consent(site, run):
        text = f"{run.text}. {lack}, so first get the consent that the first command prints:"
        return NextStep(text, (commands.plan(*run.options, "--consent"), typed))
    if consent is not None and consent.approval is not None:
        text = f"{run.text}. Each run needs a signed plan, and the first command says how to get one:"
        return NextStep(text, (commands.plan(*run.options), typed))
    if consent is not None and not site.inventory.simulated and consent.opening(site.now)[0] > site.now:
        return NextStep(f"{run.text}. Wait for the consent's window:", (typed,))
    return NextStep(f"{run.text}:", (typed,))


def _lack_of_consent(site: SiteRuns, run: _Run) -> str:
    """Return why the inventory's consent wouldn't grant the run, even in its next window; empty if it would."""
    inventory, consent = site.inventory, site.inventory.model.consent
    if consent is None:
        return "" if inventory.simulated else "The inventory has no consent"
    opens, closes = consent.opening(site.now)
    if not inventory.simulated and (opens >= closes or site.now >= consent.not_after):
        return "The consent has expired"
    nodes = sorted(site.staleness.members)
    refusal = consent_refusal(
        inventory, now=max(opens, site.now), cluster_name=None, node_names=nodes, fault=None, target=None
    )
    is_granted = (
        not refusal
        and not purpose_refusal(inventory, run.purpose, run.way.scope or None)
        and not exceeds(run.way.production or "spare", consent.production or inventory.model.production)
        and all(grants(inventory, target=name) or name in inventory.never_touch for name in run.targets)
        and all(grants(inventory, fault=family) for family in run.families)
        and not (run.way.test and consent.purpose is not None)  # we don't know that test's kinds of fault
    )
    return "" if is_granted else "The present consent doesn't grant that"


def _decision(requirements: Sequence[AcceptanceCriterion], commands: NextCommands) -> NextStep:
    open_ = [one for one in requirements if one.state == UNPROVABLE]
    named = [one for one in requirements if one.state in (UNPROVABLE, EXCEPTED)]
    names = ",".join(_handle(one, requirements) for one in named)
    them = "it" if len(open_) == 1 else "them"
    text = f"As things are, no run can prove {_names(open_)}. Whoever signs can accept {them} without proof:"
    return NextStep(text, (commands.acceptance(ACCEPT, names),))


def _with_wider_consent(node: str, commands: NextCommands) -> NextStep:
    options = ("--preset", purposes.QUICK, "--node", node)
    text = f"Or prove {node} with a wider consent. The first command prints that, and what it costs the guests:"
    return NextStep(text, (commands.plan(*options, "--consent", "--shutdowns"), commands.run(*options)))


def _handle(requirement: AcceptanceCriterion, every: Sequence[AcceptanceCriterion]) -> str:
    """Return how the signer names it: a guest by its name, unless that is ambiguous."""
    alike = [one for one in every if requirement.name in (one.id, one.name)]
    return requirement.name if requirement.kind == GUEST and len(alike) == 1 else requirement.id


def _names(requirements: Sequence[AcceptanceCriterion]) -> str:
    names = [called(one) for one in requirements]
    if len(names) > _MOST_NAMED:
        names[_MOST_NAMED - 1 :] = [f"{len(names) - _MOST_NAMED + 1} more"]
    return in_a_row(names)


def _covered(requirements: Sequence[AcceptanceCriterion]) -> str:
    parts = []
    for kind, several in {TEST: "classic tests", NODE: "nodes", GUEST: "guests"}.items():
        alike = [called(one) for one in requirements if one.kind == kind]
        parts += alike if len(alike) < _MOST_NAMED else [f"{len(alike)} {several}"]
    parts += [called(one) for one in requirements if one.kind not in (TEST, NODE, GUEST)]
    return in_a_row(parts)


def called(requirement: AcceptanceCriterion) -> str:
    """Return its name as part of a sentence."""
    return requirement.name if requirement.kind in (NODE, GUEST) else f"“{requirement.name}”"


def in_a_row(names: Sequence[str]) -> str:
    """Return ``a, b and c``."""
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))
