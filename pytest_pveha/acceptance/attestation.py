"""The sentences above the signatures: scope, method, versions, and until when they hold."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_pveha.acceptance.boots import timed_in
from pytest_pveha.acceptance.counting.expiry import is_loss
from pytest_pveha.acceptance.model import Requirement, Status
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.inventory.power import controls
from pytest_pveha.results.history.software import PROXMOX
from pytest_pveha.results.report.answer import unseen_needs, unseen_services
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.watched_packages import Proofs


def attestation(status: Status) -> str:
    """Return the sentences above the signatures: whether the cluster is accepted, its versions, and what is proven."""
    cluster, versions = cluster_of(status.evidence), _versions(status)
    if failed := [requirement.label for requirement in status.having(State.FAILED)]:
        return f"I attest that {cluster} is not accepted. {versions} What failed: {listed(failed, 8)}."
    if status.is_complete:
        return words.joined(
            f"I attest that {cluster} is accepted.", versions, *_what_is_proven(status), *closing(status)
        )
    return words.joined(
        f"I attest that the acceptance of {cluster} is not complete.", versions, *_what_is_proven(status)
    )


def cluster_of(site: Evidence) -> str:
    name = site.inventory.model.cluster.name
    return f"the simulated cluster {name}" if site.inventory.simulated else f"the cluster {name}"


def closing(status: Status) -> Iterator[str]:
    """Yield the last sentences of a complete acceptance."""
    if excepted := [requirement.label for requirement in status.having(State.EXCEPTED)]:
        yield f"I accept {listed(excepted, len(excepted))} without proof."
    first_day = min((needed.exception.given for needed in status.requirements if needed.exception), default=None)
    if first_day not in (None, str(status.evidence.today)):
        yield f"The oldest exception was given on {first_day}."
    yield f"This acceptance is valid until {status.until}."
    yield "The acceptance ends earlier if a node is updated, added or removed, or if a tested setting changes."


def _what_is_proven(status: Status) -> Iterator[str]:
    """Yield the sentences about what is proven: classic tests, nodes, and then guests."""
    nodes, guests = status.of(Kind.NODE), status.of(Kind.GUEST)
    yield f"It has passed {_share(status.of(Kind.TEST), 'applicable classic test')}."
    yield from status.evidence.undescribed.values()
    proven_nodes = sum(node.state is State.PROVEN for node in nodes)
    if proven_nodes:
        yield f"It has survived the loss of {_share(nodes, 'node')}{' in turn' if proven_nodes > 1 else ''}."
        yield "That includes the CRM master." if status.master_loss else "The loss of the CRM master isn't proven."
        yield from who_stood_for_whom({node.id: node.software_by for node in nodes})
        if unbooted := [node.label for node in nodes if node.software_by and node.why]:
            yield f"A fault that shows only when {' or '.join(unbooted)} shuts down or boots may have gone unnoticed."
        if untried := _with_untried_bmc(status):
            yield f"A power cut by the BMC isn't proven for {listed(untried, 8)}."
    else:
        yield "It isn't proven to survive the loss of a node."
    if any(result.on_test_guests for result in status.evidence.fresh):
        yield "The tests measured test guests."
    proven_guests = [guest for guest in guests if guest.state is State.PROVEN]
    if proven_guests:
        yield f"It would bring back {_share(guests, 'HA guest')} within the RTO."
        yield "That is a forecast from each guest's measured boot, for a node that stays off."
        yield "It covers no service that was added after that boot."
        yield from _seen_less(status, proven_guests)
    elif guests:
        yield "No HA guest is proven to return within the RTO."
    else:
        yield "No guest is under HA, so no guest's return is proven."
    # of a proven guest, ``why`` names the limits of its proof
    if limited := [guest.label for guest in proven_guests if guest.why]:
        yield f"For {listed(limited, 8)}, the time counts only to the first sign of life, such as a ping."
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


def _seen_less(status: Status, proven_guests: Sequence[Requirement]) -> Iterator[str]:
    """Yield the caveats for the guests whose boot wasn't timed until all their services were back, or never alone."""
    labels, never_alone = [], []
    for guest in proven_guests:
        answer = status.evidence.answers.get(guest.id)
        boot = answer.forecast.boot if answer else None
        if answer is None or not answer.forecast.shows_services:
            labels.append(guest.label)
        if boot is not None and boot.had_its_neighbours:
            never_alone.append(guest.label)
    if labels:
        yield unseen_services(labels, len(proven_guests), 8)
    if never_alone:
        yield unseen_needs(never_alone, 8)


def who_stood_for_whom(software_by: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield the sentences about the nodes that weren't lost on their present software."""
    stood_for: dict[tuple[str, ...], list[str]] = {}
    for node, others in software_by.items():
        if others:
            stood_for.setdefault(tuple(others), []).append(node)
    for others, nodes in stood_for.items():
        yield f"On the present software, the loss of {listed(others)} stands for that of {listed(nodes)}."


def _share(requirements: Sequence[Requirement], noun: str) -> str:
    """Return how many of the requirements are proven, such as "2 of 3 nodes" or "both nodes"."""
    proven, total = sum(requirement.state is State.PROVEN for requirement in requirements), len(requirements)
    if not proven:
        return f"no {noun}"
    if proven < total:
        return f"{proven} of {total} {noun}s"
    return {1: f"the one {noun}", 2: f"both {noun}s"}.get(total, f"all {total} {noun}s")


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
