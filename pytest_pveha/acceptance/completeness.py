"""Decides whether an acceptance is complete. Rules: docs/how-to/sign-an-acceptance.md."""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.attestation import attestation, last_day
from pytest_pveha.acceptance.needed_guests import guests
from pytest_pveha.acceptance.needed_nodes import nodes
from pytest_pveha.acceptance.needed_tests import classic_tests, other_tests
from pytest_pveha.acceptance.needs import NeededProof
from pytest_pveha.acceptance.next_runs import ACCEPT, NextCommands, steps
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.acceptance.sources import SourceRun, read_sources
from pytest_pveha.clock import LiveClock
from pytest_pveha.errors import UsageError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.record.journal import read
from pytest_pveha.results.history.entry import entry
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.results.report import words
from pytest_pveha.run import run_list
from pytest_pveha.run.present import PresentSite
from pytest_pveha.terms.completeness import EXCEPTED, GUEST, UNPROVABLE, AcceptanceCriterion, Completeness


def needs_of(site: SiteRuns) -> list[NeededProof]:
    """Return all that a complete acceptance of the site needs, each with its state."""
    if site.inventory.model.standby is not None:
        return [*standby.guests(site), *other_tests(site)]
    by_node = {need.requirement.id: need for need in nodes(site)}
    more_nodes = any(need.way is not None for need in by_node.values())
    needs = [*classic_tests(site, more_nodes=more_nodes), *by_node.values(), *guests(site, by_node), *other_tests(site)]
    names = {row["guest"]: row["name"] for row in site.answers["guests"]} if site.answers else {}
    names |= {guest.id: guest.name for guest in site.inventory.model.guests if guest.name}
    names |= {need.requirement.id: need.requirement.name for need in needs if need.requirement.kind == GUEST}

    def named(requirement: AcceptanceCriterion) -> AcceptanceCriterion:
        name, why = (words.named(text, names, with_ids=False) for text in (requirement.name, requirement.why))
        return replace(requirement, name=name, why=why)

    return [replace(need, requirement=named(need.requirement)) for need in needs]


def completeness(site: SiteRuns, commands: NextCommands, accepted: Collection[str] = ()) -> Completeness:
    """Return how far the site has come.

    Args:
        accepted: the names of what the signer accepts without proof. Only what no run can prove is accepted so.

    Raises:
        UsageError: a name is unknown or ambiguous.
    """
    needs = needs_of(site)
    chosen = [by_name(name, [need.requirement for need in needs]) for name in accepted]
    needs = [_excepted(need) if need.requirement in chosen else need for need in needs]
    until = last_day(site, needs)
    attest = attestation if site.inventory.model.standby is None else standby.attestation
    return Completeness(
        tuple(need.requirement for need in needs),
        tuple(steps(site, needs, commands)),
        attest(site, needs, until),
        until.isoformat() if until else None,
    )


def _excepted(need: NeededProof) -> NeededProof:
    if need.requirement.state != UNPROVABLE:
        return need
    return replace(need, requirement=replace(need.requirement, state=EXCEPTED))


def by_name(name: str, requirements: Sequence[AcceptanceCriterion]) -> AcceptanceCriterion:
    """Return the requirement with that id, or else with that name. Raises UsageError unless there is exactly one."""
    found = [one for one in requirements if one.id == name] or [one for one in requirements if one.name == name]
    if len(found) == 1:
        return found[0]
    if found:
        raise UsageError(f"{ACCEPT} {name}: that name is ambiguous; write {' or '.join(one.id for one in found)}")
    possible = ", ".join(one.id for one in requirements if one.state == UNPROVABLE)
    advice = f"these can be accepted without proof: {possible}" if possible else f"leave {ACCEPT} out"
    raise UsageError(f"{ACCEPT} {name}: the site has no such classic test, node or HA guest; {advice}")


def after_run(folder: Path, inventory: InventoryFile) -> Completeness:
    """Return how far the site has come with the run in that folder, which needs a verdict, but no seal yet."""
    reports, present = folder.parents[1], PresentSite(runs=run_list.on_this_machine(inventory))
    verdict = json.loads((folder / "verdict.json").read_bytes())
    own = SourceRun.of(folder.parent, entry(folder.name, read(folder / "journal.jsonl"), verdict))
    runs, gaps = read_sources(reports, DeclaredSite.by(inventory), present.runs)
    runs = [*(run for run in runs if run.path.name != folder.name), own]
    gaps = [gap for gap in gaps if gap.name not in (folder.name, own.past.run)]
    return completeness(SiteRuns(inventory, runs, gaps, present, LiveClock().utc()), NextCommands(inventory, reports))
