"""Lists a site's status and its history as the record. It decides nothing."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from pytest_pveha import __version__
from pytest_pveha.acceptance import standby, stored_record
from pytest_pveha.acceptance.attestation import completeness
from pytest_pveha.acceptance.changes import differences
from pytest_pveha.acceptance.concessions import lowered, relaxed
from pytest_pveha.acceptance.fencing_and_runbook import questions
from pytest_pveha.acceptance.model import Proof, Requirement, Status, worst_first
from pytest_pveha.acceptance.owners_answer import owners_answer, present_forecasts
from pytest_pveha.acceptance.proving import cables
from pytest_pveha.acceptance.scenario_rows import scenario_rows
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Json
from pytest_pveha.acceptance.stored_record import Record, stamp
from pytest_pveha.acceptance.warnings import warnings
from pytest_pveha.acceptance.what_counts import ClassicResult, Evidence
from pytest_pveha.judge.classic import CLASSICS, ClassicOutcome
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.results.report.result_texts import caveat, reservations
from pytest_pveha.results.report.verdict_values import ClassicTest
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.verdicts import Outcome
from pytest_pveha.terms.words import clean


def combine(status: Status) -> Record:
    """Return the record of a site that has a run. It lacks what ``RecordInputs.record`` adds."""
    site = status.evidence
    inventory = site.inventory
    model = site.inventory.model
    runs = site.runs
    tests = site.tests
    used = _used_runs(site)
    return Record(
        at=site.now.isoformat(),
        pveha=__version__,
        build="",
        site=inventory.name,
        cluster=model.cluster.name,
        simulated=inventory.simulated,
        nodes=sorted(site.nodes),
        unseen_nodes=sorted(site.nodes.difference(*(run.nodes for run in runs))),
        tested_nodes=list(_tested_nodes(status)),
        lost_as_master=_lost_as_master(status),
        guests=model.names,
        software=site.versions.by_part(),
        software_read=_versions_read_at(site),
        unchecked=list(site.present.unchecked),
        tickets=_tickets(used),
        consents=[_consent(run) for run in runs if run.has_disturbed and not run.watched],
        titles=_titles(site),
        marks=site.scenarios,
        inventory_sha256=inventory.sha256,
        operator=model.evidence.operator,
        approver=model.evidence.approver,
        timestamp_url=model.evidence.timestamp.url if model.evidence.timestamp else None,
        revalidate_every=site.interval.total_seconds(),
        verdict=status.verdict,
        completeness=completeness(status),
        answer=owners_answer(status),
        rtos={} if model.standby else site.rtos,
        rpos={} if model.standby else site.rpos,
        test_guests=any(result.on_test_guests for result in site.fresh),
        classic=[] if model.standby else [_classic(status, result) for result in site.classics],
        undescribed=site.undescribed,
        proofs=list(_proofs(status)),
        scenarios=(rows := scenario_rows(status)),
        questions=questions(rows),
        objections=[objection.finding for objection in site.objections],
        standby=standby.takeovers(site) if model.standby else None,
        come_back=_come_back(status),
        results=[_row(site, result) for result in tests.counted],
        earlier_rejections=[_row(site, result) for result in tests.earlier],
        removed_tests=[_row(site, result) for result in tests.removed],
        relaxed=relaxed(runs, inventory),
        lowered=lowered(runs, inventory),
        waivers=list(_waivers(site)),
        exceptions=status.exceptions,
        never_tested=[stored_record.Untested(name, why) for name, why in tests.never.items()],
        unfinished_tests=sorted(tests.never.keys() & tests.selected),
        never_proven=_never_proven(site),
        untried_cables=cables.untried(site),
        tried_cables=cables.tried(site),
        left_out=[stored_record.LeftOut(test.id, test.outcome, test.explanation) for test in tests.left_out.values()],
        stalls=_of_verdicts("stalls", used),
        stops=_of_verdicts("stops", used),
        downtime=_of_verdicts("downtime", used),
        test_guest_ids=sorted(set[str]().union(*(run.test_guests for run in runs))),
        warnings=warnings(site),
        reconfigured=_reconfigured(site),
        incidents=site.outages,
        runs=[_run(run) for run in runs],
        unusable=[
            stored_record.UnusableRun(gap.name, gap.why, gap.verdict) for gap in (*site.gaps, *site.unusable_incidents)
        ],
    )


def _lost_as_master(status: Status) -> list[str]:
    """Return the nodes of the test that proves the loss of the CRM master; none if no test does."""
    proof = status.master_loss
    if not proof or not proof.result:
        return []
    return sorted(proof.result.targets & status.evidence.nodes)


def _versions_read_at(site: Evidence) -> str:
    """Return when the nodes' versions were last read: now, or else by the newest run."""
    if site.present.is_live and site.present.software:
        return site.now.isoformat()
    return site.runs[-1].began.isoformat()


def _waivers(site: Evidence) -> Iterator[stored_record.WaiverRow]:
    for waiver in site.inventory.model.waivers:
        in_force = site.today <= waiver.expires
        yield stored_record.WaiverRow(waiver.test, waiver.reason, waiver.owner, str(waiver.expires), in_force)


def _used_runs(site: Evidence) -> list[SourceRun]:
    """Return the runs that have a result which counts, oldest first."""
    used = {result.run for result in (*site.tests.counted, *site.passes)}
    return [run for run in site.runs if run in used]


def _tested_nodes(status: Status) -> Iterator[stored_record.NodeRow]:
    """Yield each tested node with its newest run, why that no longer counts, and who has stood for it since."""
    for node in status.of(Kind.NODE):
        if run := status.evidence.last_test(node.id):
            is_stale = run.loss_of(node.id) is Outcome.ACCEPTED and node.state is not State.PROVEN
            older_times = list(_older_times(status.evidence, node.id))
            yield stored_record.NodeRow(
                node.id, node.why if is_stale else "", node.software_by, older_times, **stamp(run)
            )


def _older_times(site: Evidence, node: str) -> Iterator[stored_record.ProofRow]:
    """Yield the worst figure of the node's last turn in each classic test, if that passed and has gone stale."""
    on_node = [result for run in site.runs for result in run.results if node in result.targets]
    for classic in CLASSICS:
        turns = [result for result in on_node if classic.is_shown_by(result.scenario)]
        last_turn = [result for result in turns if result.run is turns[-1].run]
        if last_turn and all(result.is_pass and site.why_stale(result) for result in last_turn):
            yield _proof_row(Kind.TEST, classic.id, worst_first(site, last_turn, classic.measures)[0])


def _proofs(status: Status) -> Iterator[stored_record.ProofRow]:
    """Yield a row of acceptance.json for each proof of each requirement. A forecast's proof has no test result."""
    for requirement in status.requirements:
        for proof in requirement.proofs:
            yield _proof_row(requirement.kind, requirement.id, proof)


def _proof_row(kind: Kind, requirement: str, proof: Proof) -> stored_record.ProofRow:
    return stored_record.ProofRow(
        kind=kind,
        requirement=requirement,
        test=proof.result.id if proof.result else None,
        faults=proof.faults,
        targets=sorted(proof.result.targets) if proof.result else [],
        as_master=proof.result is not None and proof.result.hit_master,
        claim=proof.figure,
        settings=proof.settings,
        **stamp(proof.run),
    )


def _titles(site: Evidence) -> dict[str, str]:
    """Return test id → what it promises. Ids lack their target, unless the title depends on it.

    It does for a step such as ``return[pve1]``, and for a test that measured a stand-in for an application.
    """
    titles: dict[str, str] = {}
    for run in site.runs:
        titles |= run.titles
    for result in (*site.tests.earlier, *site.tests.counted):
        if "::" not in result.id or result.is_stand_in:
            titles[result.id] = result.title
    return titles


def _tickets(runs: list[SourceRun]) -> list[str]:
    tickets = [run.environment.get("ticket") for run in reversed(runs)]
    return [ticket for ticket in dict.fromkeys(tickets) if ticket]


def _consent(run: SourceRun) -> stored_record.ConsentRow:
    consent = run.opened.consent
    if consent is None or not consent.granted_by:
        return stored_record.ConsentRow(
            recorded=consent is not None, ticket=run.environment.get("ticket"), **stamp(run)
        )
    return stored_record.ConsentRow(
        recorded=True,
        granted_by=consent.granted_by,
        ticket=consent.change_ticket,
        not_before=consent.not_before,
        not_after=consent.not_after,
        window=consent.window,
        **stamp(run),
    )


def _classic(status: Status, result: ClassicResult) -> stored_record.ClassicRow:
    """Return the row of a classic test. If it has passed, that shows its worst figure on any node.

    ``verdict`` is the test's own outcome. ``shown`` is the one that readers see, which may be stale or "in part".
    """
    judged = result.taken
    note = result.note
    source = result.sources[0] if result.sources else None
    shown = Outcome.STALE if result.outcome is Outcome.STALE else Outcome.of(judged.shown)
    requirement = next((test for test in status.of(Kind.TEST) if test.id == judged.classic.id), None)
    if requirement is not None and result.outcome is Outcome.ACCEPTED and shown is not Outcome.WARNING:
        judged, source = _with_worst_figure(result, requirement) or (judged, source)
        if shown is Outcome.ACCEPTED and requirement.state is not State.PROVEN:  # a pass alone may not prove it
            shown = Outcome.IN_PART
            note = requirement.why
    row = vars(replace(ClassicTest.of(judged), verdict=result.outcome, shown=shown, note=note))
    if source is None:
        return stored_record.ClassicRow(**row, test_guests=False, checked="")
    checked = " ".join(source.test.content_checks[:1])
    shown_row = stored_record.ClassicRow(
        **row, test=source.id, test_guests=source.on_test_guests, checked=checked, **stamp(source.run)
    )
    return _with_backups(status.evidence, shown_row, result) if judged.classic.id == "restore" else shown_row


def _with_backups(site: Evidence, row: stored_record.ClassicRow, result: ClassicResult) -> stored_record.ClassicRow:
    """Return the restore's row with the oldest backup, and with a slower restore that a renewal didn't repeat."""
    restores = [stale for stale in site.stale if stale.scenario == scenarios.RESTORE and not site.why_old(stale.run)]
    slowest = _greatest("restore_time", [stale for stale in restores if stale.targets <= site.runs[-1].production])
    if slowest is None or row.claim is None or slowest.at_worst <= row.claim.at_worst:
        slowest = None
    return replace(row, oldest_backup=_greatest("backup_age", result.sources), slower_before=slowest)


def _greatest(measure: str, results: Iterable[Result]) -> Claim | None:
    figures = [result.longest([measure]) for result in results]
    return max(filter(None, figures), key=lambda claim: claim.at_worst, default=None)


def _with_worst_figure(result: ClassicResult, requirement: Requirement) -> tuple[ClassicOutcome, Result] | None:
    """Return the classic test with the worst figure of its proofs, and the result that has it; None without one."""
    # the proofs come worst first; a copy that never got all its services has no time
    timed = (proof for proof in requirement.proofs if not (proof.figure and proof.figure.verdict == Outcome.NOT_PROVEN))
    worst = next(timed, None)
    if not worst or not worst.result or not worst.figure:
        return None
    source = worst.result
    # ``taken`` is the classic test as the judge sees it; put that proof first
    judged = replace(result.taken, tests=(source.test, *result.taken.tests), claim=worst.figure)
    if judged.worst is not judged.claim:  # a related test took longer, so the row names that one's run
        source = next((other for other in result.sources if judged.worst in other.claims), source)
    return judged, source


def _come_back(status: Status) -> stored_record.Forecasts | None:
    """Return the newest forecasts. A good one whose guest isn't proven is withdrawn, with the reason."""
    site = status.evidence
    run = next((run for run in reversed(site.runs) if run.forecasts), None)
    if run is None:
        return None
    unproven = {guest.id: guest for guest in status.of(Kind.GUEST) if guest.state is not State.PROVEN}
    in_run = run.verdict.come_back.guests if run.verdict.come_back else ()
    latest = {row.guest: round(row.expected[-1]) for row in in_run if row.expected and row.terms}
    guests = []
    for forecast in present_forecasts(status):
        sid = forecast.sid
        since = site.answers[sid].since if sid in site.answers else run
        if sid in unproven and forecast.outcome in (Outcome.ACCEPTED, Outcome.IN_PART):
            forecast = replace(forecast, stale=unproven[sid].why)
        guests.append(stored_record.GuestRow(forecast, since.id, latest.get(sid)))
    return stored_record.Forecasts(run.stored["come_back"]["failovers"], guests, **stamp(run))


def _row(site: Evidence, result: Result) -> stored_record.ResultRow:
    """Return a test's row in acceptance.json. One that met a dirty site before its fault is only inconclusive."""
    return stored_record.ResultRow(
        id=result.id,
        verdict=Outcome.INCONCLUSIVE if result.test.without_fault else result.outcome,
        reason=result.reason or "",
        code=result.cause.code if result.cause else "",
        findings=[finding for finding in result.findings if finding.counts],
        caveat=clean(caveat(result.test)),
        reservations=clean(reservations(result.test)),
        targets=sorted(result.targets),
        test_guests=result.on_test_guests,
        stale=site.stale[result].text if result in site.stale else "",
        remark=site.tests.remark(result),
        since=site.tests.earlier.get(result, ""),
        **stamp(result.run),
    )


def _never_proven(site: Evidence) -> list[stored_record.UnprovenFault]:
    """Return each fault that a test can inject with the nodes or guests for which no run has proven it."""
    unproven: set[tuple[str, str]] = set()
    for run in site.runs:
        for fault, subjects in run.entry.provable.items():
            unproven.update((fault, subject) for subject in subjects)
    for run in site.runs:
        unproven -= {(proof.cell.fault, proof.cell.subject) for proof in run.entry.proofs}
    faults: dict[str, list[str]] = {}
    for fault, subject in sorted(unproven):
        if subject in site.runs[-1].nodes or subject in site.runs[-1].production:
            faults.setdefault(fault, []).append(subject)
    return [stored_record.UnprovenFault(fault, targets) for fault, targets in faults.items()]


def _of_verdicts(key: str, runs: list[SourceRun]) -> list[Json]:
    """Return the rows that the runs' verdicts have under that key, each with its run."""
    all_rows: list[Json] = []
    for run in runs:
        all_rows += [{**row, **stamp(run)} for row in run.stored.get(key, ())]
    return all_rows


def _reconfigured(site: Evidence) -> list[stored_record.ChangeRow]:
    """Return how the configuration changed after results that still count."""
    used = {result.run for result in site.fresh}
    changes: dict[str, SourceRun] = {}
    for run in site.runs:
        if run in used:
            changes |= dict.fromkeys(differences(run.state, site.state), run)
    return [stored_record.ChangeRow(change, **stamp(run)) for change, run in changes.items()]


def _run(run: SourceRun) -> stored_record.RunRow:
    """Return a run's row in acceptance.json, with its manifest's digest and the key that signed it, if any."""
    return stored_record.RunRow(
        folder=run.folder,
        verdict=run.entry.past.verdict,
        watched=run.watched,
        pveha=run.opened.pveha,
        build=run.opened.build,
        manifest_sha256=run.manifest_sha256,
        lines_after_seal=run.entry.appended,
        key=run.key,
        **stamp(run),
    )
