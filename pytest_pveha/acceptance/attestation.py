"""A site's status as records and runs store it, with the sentences above the signatures."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from pytest_pveha.acceptance.counting.expiry import is_loss
from pytest_pveha.acceptance.known_boots import timed_in
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.inventory.power import controls
from pytest_pveha.results.history.software import PROXMOX
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness, Kind, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.watched_packages import Proofs

_NOTHING_TO_SIGN: Final = "The acceptance of {cluster} is not complete, so there is nothing to sign yet."


def criteria(status: Status) -> tuple[AcceptanceCriterion, ...]:
    return tuple(
        AcceptanceCriterion(needed.kind, needed.id, needed.name, needed.state, needed.explanation)
        for needed in status.requirements
    )


def completeness(status: Status) -> Completeness:
    """Return the requirements with the attestation. ``advice.py`` adds the next steps."""
    attest = attestation if status.evidence.inventory.model.standby is None else _of_standby
    until = status.until.isoformat() if status.until else None
    return Completeness(criteria(status), (), attest(status), until)


def attestation(status: Status) -> str:
    """Return the sentences above the signatures. They refer to page one, and add only what that doesn't say."""
    cluster = _cluster_of(status.evidence)
    versions = _versions(status)
    if status.having(State.FAILED):
        return f"I attest that {cluster} is not accepted. {versions}"
    if status.is_complete:
        accepted = f"I attest that {cluster} is accepted, with the results and limits of this record."
        return words.joined(accepted, versions, *_not_seen(status), *_closing(status))
    return words.joined(_NOTHING_TO_SIGN.format(cluster=cluster), versions, *_not_seen(status))


def _of_standby(status: Status) -> str:
    """Return the sentences above the signatures of a standby's record."""
    standby = status.evidence.inventory.model.standby
    cluster = _cluster_of(status.evidence)
    assert standby is not None
    if status.having(State.FAILED):
        return f"I attest that {cluster} is not accepted as the standby for {standby.first_site}."
    guests = f"{len(status.having(State.PROVEN))} of {counted(len(standby.guests), 'guest')}"
    shown = f"It has restored {guests} of {standby.first_site} within the RTO."
    if not status.is_complete:
        return words.joined(_NOTHING_TO_SIGN.format(cluster=cluster), shown)
    first = f"I attest that {cluster} is accepted as the standby for {standby.first_site}."
    backups = "At the drill, their newest backups were no older than the RPO, and no further apart than that."
    return words.joined(first, shown, backups, "DNS, routing and the way back are not proven.", *_closing(status))


def _cluster_of(site: Evidence) -> str:
    name = site.inventory.model.cluster.name
    return f"the simulated cluster {name}" if site.inventory.simulated else f"the cluster {name}"


def _closing(status: Status) -> Iterator[str]:
    """Yield the last sentences of a complete acceptance."""
    if excepted := [requirement.label for requirement in status.having(State.EXCEPTED)]:
        yield f"I accept {listed(excepted, len(excepted))} without proof."
    first_day = min((needed.exception.given for needed in status.requirements if needed.exception), default=None)
    if first_day not in (None, str(status.evidence.today)):
        yield f"The oldest exception was given on {first_day}."
    yield f"This acceptance is valid until {status.until}."
    yield "It ends earlier if a node is updated, added, removed or given more guests, or if a tested setting changes."


def _not_seen(status: Status) -> Iterator[str]:
    """Yield the sentences about the proven nodes and guests whose proof is an older one, or that of another."""
    nodes = status.of(Kind.NODE)
    yield from _who_stood_for_whom({node.id: node.software_by for node in nodes})
    if unbooted := [node.label for node in nodes if node.software_by and node.why]:
        yield f"A fault that shows only when {' or '.join(unbooted)} shuts down or boots may have gone unnoticed."
    if untried := _with_untried_bmc(status):
        yield f"A power cut by the BMC isn't proven for {listed(untried, 8)}."
    proven_guests = [guest for guest in status.of(Kind.GUEST) if guest.state is State.PROVEN]
    if older := [guest.label for guest in proven_guests if _was_timed_before_an_update(status.evidence, guest.id)]:
        yield f"We haven't seen {listed(older, 8)} boot on the present software."


def _with_untried_bmc(status: Status) -> list[str]:
    """Return the proven nodes with a BMC that have no power cut which holds for as long as the record.

    A watchdog's reset proves a node too, but doesn't try its BMC.
    """
    site = status.evidence
    last_day = status.until or site.today
    untried = []
    for name, switches in controls(site.inventory.model).items():
        cuts = [run for run in site.runs if _has_cut(run, name) and not site.why_own_proof_ended(name, run)]
        if switches.bmc and not any(site.expiry(run).date() > last_day for run in cuts):
            untried.append(name)
    return [node.id for node in status.of(Kind.NODE) if node.state is State.PROVEN and node.id in untried]


def _has_cut(run: SourceRun, node: str) -> bool:
    return any(is_loss(result, node) and "power-cut" in result.faults for result in run.results)


def _was_timed_before_an_update(site: Evidence, sid: str) -> bool:
    """A boot's time outlasts an update, but a guest's own system may not boot on a new QEMU, firmware or LXC."""
    run = timed_in(site, sid)
    return run is not None and bool(site.versions.updates_since(run.versions, Proofs.FAILOVER))


def _who_stood_for_whom(software_by: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield the sentences about the nodes that weren't lost on their present software."""
    stood_for: dict[tuple[str, ...], list[str]] = {}
    for node, others in software_by.items():
        if others:
            stood_for.setdefault(tuple(others), []).append(node)
    for others, nodes in stood_for.items():
        yield f"On the present software, the loss of {listed(others)} stands for that of {listed(nodes)}."


def _versions(status: Status) -> str:
    """Return a sentence about the cluster's versions, after a caveat if not all was checked today."""
    site = status.evidence
    software = site.versions.by_part()
    named = [f"{part} {software[part]}" for part in (PROXMOX, "kernel") if part in software]
    versions = f"It runs {' and '.join(named)}." if named else "Its versions are unknown."
    # what keeps the acceptance open may come from today's checks, so we can't say that it describes the last run
    if site.present.unchecked and site.present.checks and not status.is_complete:
        return f"Not all of the cluster was checked today. {versions}"
    if site.present.unchecked and site.runs:
        return f"I describe the cluster as its last run found it. {versions}"
    return versions
