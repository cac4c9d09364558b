"""Combines a site's runs into the content of acceptance.json. Rules: docs/how-to/sign-an-acceptance.md."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from pytest_pveha import __version__
from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.completeness import completeness
from pytest_pveha.acceptance.concessions import lowered, relaxed
from pytest_pveha.acceptance.incidents import read_incidents
from pytest_pveha.acceptance.next_runs import NextCommands
from pytest_pveha.acceptance.results import ResultInRun, SiteResults, function, same_id
from pytest_pveha.acceptance.situation import ClassicResult, SiteRuns
from pytest_pveha.acceptance.sources import SourceRun, read_sources
from pytest_pveha.acceptance.staleness import Staleness
from pytest_pveha.build import build
from pytest_pveha.errors import EvidenceError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.record.evidence import sshsig, timestamp
from pytest_pveha.record.evidence.manifest import MANIFEST, SIGNATURE, digest
from pytest_pveha.results.history.runs import Tell
from pytest_pveha.results.overview.due import SiteState, differences
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.results.report import words
from pytest_pveha.results.report.files import environment_of
from pytest_pveha.results.report.results import caveat, classic_row
from pytest_pveha.run.present import PresentSite
from pytest_pveha.terms import verdicts
from pytest_pveha.terms.completeness import Completeness

FORMAT: Final = 1


def combine(
    reports: Path,
    inventory: InventoryFile,
    present: PresentSite,
    now: datetime,
    tell: Tell = lambda done, of: None,
    *,
    accepted: Collection[str] = (),
    signing_key: Path | None = None,
) -> dict[str, Any]:
    """Return the record of the runs in ``reports/SITE``.

    Args:
        accepted: the names of what the signer accepts without proof.
        signing_key: the one on the command line, which the next commands get too.

    Raises:
        EvidenceError: the site has no intact run.
        UsageError: one of those names is unknown.
    """
    site, model, today = DeclaredSite.by(inventory), inventory.model, now.astimezone().date()
    runs, gaps = read_sources(reports, site, present.runs, tell)
    commands = NextCommands(inventory, reports, signing_key)
    if not runs:
        unusable = "".join(f"\n  {gap.name}: {gap.why}" for gap in gaps)
        preset = ("--preset", "quick")
        raise EvidenceError(
            f"{reports / site.site} has no sealed and intact run of this site.{unusable}\n"
            "Name the folder of the runs with --reports. Or get the consent that the first command prints, and make "
            f"the first run:\n  {commands.plan(*preset, '--consent')}\n  {commands.run(*preset)}"
        )
    incidents, unread = read_incidents(reports, site, runs)
    situation = SiteRuns(inventory, runs, gaps, present, now)
    tests, staleness, stale, fresh = situation.tests, situation.staleness, situation.stale, situation.fresh
    finish = completeness(situation, commands, accepted)
    return {
        "format": FORMAT,
        "at": now.isoformat(),
        "pveha": __version__,
        "build": build(),
        "site": site.site,
        "cluster": site.cluster,
        "simulated": site.simulated,
        "nodes": sorted(staleness.nodes),
        "unseen_nodes": sorted(staleness.nodes.difference(*(run.nodes for run in runs))),
        "tested_nodes": _tested_nodes(staleness),
        "guests": model.names,
        "software": staleness.software,
        "software_read": (now if present.software else runs[-1].began).isoformat(),
        "unchecked": list(present.unchecked),
        "tickets": _tickets(tests, runs),
        "titles": _titles(tests, runs),
        "inventory_sha256": inventory.sha256,
        "operator": model.evidence.operator,
        "approver": model.evidence.approver,
        timestamp.ENVIRONMENT_KEY: model.evidence.timestamp.url if model.evidence.timestamp else None,
        "revalidate_every": site.every,
        "verdict": _verdict(situation, finish),
        "completeness": finish.to_json(),
        "test_guests": any(result.on_test_guests for result in fresh),
        "classic": [] if model.standby else [_classic(result) for result in situation.classics],
        **({"standby": standby.as_json(situation)} if model.standby else {}),
        "come_back": situation.answers,
        "results": [_row(one) | {"stale": stale.get(one, ""), "remark": why} for one, why in tests.counted.items()],
        "earlier_rejections": [_row(result) | {"since": why} for result, why in tests.earlier.items()],
        "removed_tests": [_row(result) for result in tests.removed],
        "relaxed": relaxed(runs, inventory),
        "lowered": lowered(runs, inventory),
        "waivers": [
            {**dict(one), "expires": str(one.expires), "in_force": today <= one.expires} for one in model.waivers
        ],
        "never_tested": [{"id": name, "reason": why} for name, why in tests.never.items()],
        "unfinished_tests": sorted(tests.never.keys() & tests.selected),
        "never_proven": _never_proven(runs),
        "left_out": [{key: test[key] for key in ("id", "verdict", "reason")} for test in tests.left_out.values()],
        **{key: _of_runs(key, tests, runs) for key in ("stalls", "stops", "downtime")},
        "test_guest_ids": sorted({guest for run in runs for guest in run.test_guests}),
        "warnings": _warnings(fresh),
        "reconfigured": _reconfigured(fresh, runs),
        "incidents": incidents,
        "runs": [_run(run) for run in runs],
        "unusable": [{"name": gap.name, "why": gap.why, "verdict": gap.verdict} for gap in (*gaps, *unread)],
    }


def _tested_nodes(staleness: Staleness) -> list[dict[str, Any]]:
    """Return each tested node with its newest run, and why that no longer counts."""
    newest = {node: run for run in staleness.runs for node in run.tested_nodes & staleness.nodes}
    return [{"node": node, "stale": staleness.of_runs[newest[node]], **newest[node].stamp()} for node in sorted(newest)]


def _titles(tests: SiteResults, runs: Sequence[SourceRun]) -> dict[str, str]:
    """Return what each test promises. A step such as ``return[pve1]`` names its node, so it keeps its whole id."""
    titles = {function(same_id(test)): title for run in runs for test, title in run.titles.items()}
    return titles | {one.id: one.test["title"] for one in (*tests.earlier, *tests.counted) if "::" not in one.id}


def _tickets(tests: SiteResults, runs: Sequence[SourceRun]) -> list[str]:
    """Return the change tickets of the runs whose results count, the newest first."""
    used = {result.run for result in tests.counted}
    tickets = [environment_of(run.path, ()).get("ticket") for run in reversed(runs) if run in used]
    return [ticket for ticket in dict.fromkeys(tickets) if ticket]


def _classic(result: ClassicResult) -> dict[str, Any]:
    taken, sources = result.taken, result.sources
    measured = [one for one in sources if any(claim is taken.claim for claim in one.test["claims"])]
    decisive = (measured if taken.verdict == "accepted" else []) or sources
    return {
        **classic_row(taken),
        "verdict": result.verdict,
        "shown": result.shown,
        "note": result.note,
        "test_guests": any(one.on_test_guests for one in measured or sources),
        **(decisive[0].run.stamp() if decisive else {"run": None, "at": None}),
    }


def _verdict(site: SiteRuns, finish: Completeness) -> str:
    """What the signer accepts without proof counts like a waived test."""
    # these make no run partial either, such as tests whose faults others inject
    optional = {same_id(row["id"]) for run in site.runs for row in run.opened.get("not_asked", ())}
    fresh, simulated = site.fresh, site.inventory.simulated
    partial = bool(site.stale or site.tests.never.keys() - optional)
    classics = {one.verdict for one in site.classics} - {*verdicts.UNCOUNTED}
    is_shown = classics == {"accepted"} if site.inventory.model.standby is None else not finish.open
    worst = verdicts.worst([*(one.verdict for one in fresh), "accepted" if is_shown else "not proven"])
    if worst == "not proven" and finish.is_complete:
        worst, partial = "accepted", True
    covering = not partial and any(one.run.verdict.get("scope") == "covering" for one in fresh if one.targets)
    suffixes = ["partial"] * partial + ["covering"] * covering + ["simulated"] * simulated
    suffixes += ["without Proxmox"] * any(one.run.opened.get("proxmox") is False for one in fresh)
    return f"accepted ({', '.join(suffixes)})" if worst == "accepted" and suffixes else worst


def _row(result: ResultInRun) -> dict[str, Any]:
    cause = words.cause(result.test)
    return {
        "id": result.id,
        "verdict": result.verdict,
        "reason": result.reason,
        "code": cause["code"] if cause else "",
        "findings": [one for one in result.test["findings"] if one["level"] != "warning"],
        "caveat": caveat(result.test),
        "targets": sorted(result.targets),
        "test_guests": result.on_test_guests,
        **result.run.stamp(),
    }


def _never_proven(runs: Sequence[SourceRun]) -> list[dict[str, Any]]:
    """Return each fault of the coverage map with the nodes or guests for which no run has proven it."""
    cells = [cell for run in runs for _, cell in run.cells]
    proven = {(cell["fault"], cell["subject"]) for cell in cells if cell["here"] == "accepted"}
    wanted = {(cell["fault"], cell["subject"]) for cell in cells}
    faults: dict[str, list[str]] = {}
    for fault, subject in sorted(wanted - proven):
        if subject in runs[-1].nodes or subject in runs[-1].production:
            faults.setdefault(fault, []).append(subject)
    return [{"fault": fault, "targets": targets} for fault, targets in faults.items()]


def _of_runs(key: str, tests: SiteResults, runs: Sequence[SourceRun]) -> list[dict[str, Any]]:
    """Return that list of verdict.json for all runs whose results count."""
    used = {result.run for result in tests.counted}
    return [{**row, **run.stamp()} for run in runs if run in used for row in run.verdict.get(key, ())]


def _warnings(fresh: Sequence[ResultInRun]) -> list[dict[str, str]]:
    """Return the newest warning of each code. What tests observed comes before what the gate says about the design."""
    newest = {
        finding["code"]: {"code": finding["code"], "headline": finding["headline"], **result.run.stamp()}
        for result in sorted(fresh, key=lambda result: result.run.path.name)
        for finding in result.test["findings"]
        if finding["level"] == "warning"
    }
    of_gate = {finding["code"] for result in fresh if result.id == verdicts.GATE for finding in result.test["findings"]}
    return [newest[code] for code in (*sorted(newest.keys() - of_gate), *sorted(newest.keys() & of_gate))]


def _reconfigured(fresh: Sequence[ResultInRun], runs: Sequence[SourceRun]) -> list[dict[str, str]]:
    """Return how the configuration changed after results that count. A fix does that, so it makes nothing stale."""
    used, now = {result.run for result in fresh}, _configured(runs[-1])
    changes = {change: run for run in runs if run in used for change in differences(_configured(run), now)}
    return [{"change": change, **run.stamp()} for change, run in changes.items()]


def _configured(run: SourceRun) -> SiteState:
    ours = {f"HA resource {guest}" for guest in run.test_guests}
    return SiteState(
        {}, run.state.configuration, {key: one for key, one in run.state.settings.items() if key not in ours}
    )


def _run(run: SourceRun) -> dict[str, Any]:
    signature = run.path / SIGNATURE
    return {
        **run.stamp(),
        "folder": run.path.name,
        "verdict": run.past.verdict,
        "watched": run.watched,
        "pveha": run.opened.get("pveha"),
        "build": run.opened.get("build"),
        "manifest_sha256": digest(run.path / MANIFEST),
        "lines_after_seal": run.appended,
        "key": sshsig.parse(signature.read_text(encoding="utf-8")).fingerprint if signature.is_file() else None,
    }
