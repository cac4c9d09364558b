"""Check whether the site now allows a fault on a target. Pure: time and live facts come from the caller."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from hashlib import sha256

from pytest_pveha.inventory.document import shown
from pytest_pveha.inventory.load import InventoryFile
from pytest_pveha.inventory.responsibility import FAULT_KINDS, Consent
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.production import MODES, TEST_GUESTS, exceeds
from pytest_pveha.terms.purposes import ACCEPTANCE, NIGHT, OF_UPDATES, PURPOSES, UPDATE, includes, includes_scope
from pytest_pveha.terms.run_plan import Price


def node_digest(names: Sequence[str]) -> str:
    """Return the digest by which a consent names a cluster's nodes: the SHA-256 of the sorted names, one per line."""
    return f"sha256:{sha256(chr(10).join(sorted(set(names))).encode()).hexdigest()}"


def consent_refusal(
    site: InventoryFile,
    *,
    now: datetime,
    cluster_name: str | None,
    node_names: Sequence[str] | None,
    fault: str | None,
    target: str | None,
    site_reset: bool = False,
    combined: bool = False,
) -> str | None:
    """Return the first reason why the fault isn't allowed; None if it is. See ``consent_refusals``."""
    reasons = consent_refusals(
        site,
        now=now,
        cluster_name=cluster_name,
        node_names=node_names,
        fault=fault,
        target=target,
        site_reset=site_reset,
        combined=combined,
    )
    return next(reasons, None)


def consent_refusals(
    site: InventoryFile,
    *,
    now: datetime,
    cluster_name: str | None,
    node_names: Sequence[str] | None,
    fault: str | None,
    target: str | None,
    site_reset: bool = False,
    combined: bool = False,
) -> Iterator[str]:
    """Yield every reason why the fault isn't allowed.

    A simulated site needs no consent, but keeps to what one grants. It doesn't ask whether that consent is in force,
    because a rehearsal comes before the approval and its window.

    Args:
        now: with its time zone.
        cluster_name: the live cluster's name; None if it wasn't asked, as in a plan.
        node_names: the live cluster's nodes; None if it wasn't asked, and then the inventory's nodes count.
        fault: a kind of FAULT_KINDS; None for any.
        target: a node's name or a guest's id; None for any.
        site_reset: whether more than the target may be reset.
        combined: whether a second fault comes while the site recovers from the first.

    Raises:
        ValueError: ``now`` has no time zone.
    """
    if now.tzinfo is None:
        raise ValueError("the present moment needs a time zone")
    consent = site.model.consent
    where = site.path
    if consent is not None and (reason := _protected(consent, target)):
        yield f"{where}: consent.never_touch: {reason}"
    if site.simulated and consent is None:
        return
    if consent is None:
        yield (
            f"{where}: consent: there is none, so nothing is broken on this cluster; "
            "add a consent block (docs/reference/inventory.md) once the change is approved"
        )
        return
    not_in_force = (
        _not_given(consent),
        _other_cluster(site, consent, cluster_name, node_names),
        window_refusal(consent, now),
    )
    not_granted = (
        _fault_not_granted(consent, fault),
        _fault_not_granted(consent, TEST_GUESTS if site.model.test_guests else None),
        # the run's own test guests need no grant as targets
        _target_not_granted(consent, None if target in site.own_ids else target),
        _no_reset(consent, site_reset=site_reset),
        _not_combined(consent, combined=combined),
    )
    reasons = not_granted if site.simulated else (*not_in_force, *not_granted)
    yield from (f"{where}: consent.{reason}" for reason in reasons if reason)
    yield from filter(None, [production_refusal(site)])


def purpose_refusal(site: InventoryFile, purpose: str, scope: str | None = None) -> str | None:
    """Return why a run with that purpose and scope is wider than the consent; None if it isn't, or there is none."""
    consent = site.model.consent
    if consent is None:
        return None
    if not includes(consent.purpose, purpose):
        if purpose in OF_UPDATES:
            instead = "this is an update, which changes and reboots the nodes"
        elif consent.purpose == UPDATE:
            instead = "this run is no update"
        else:
            instead = "this run has more or other tests"
        granted = consent.purpose if "purpose" in consent.model_fields_set else f"missing, so it is {consent.purpose}"
        return f"{site.path}: consent.purpose: is {granted} ({PURPOSES[consent.purpose]}), but {instead}"
    if purpose not in (ACCEPTANCE, NIGHT) or consent.scope is None or scope is None:
        return None
    # from five nodes on, scopes other than ``covering`` also cut off several nodes at once
    cuts_off_several = len(site.model.nodes) >= 5 and not site.simulated  # a rehearsal has one-per-role by default
    if includes_scope(consent.scope, scope, cuts_off_several=cuts_off_several):
        return None
    return f"{site.path}: consent.scope: is {consent.scope}, but this run has the scope {scope}, which breaks more"


def production_refusal(site: InventoryFile) -> str | None:
    """Return why the consent doesn't let a run treat production as it is asked to; None if it does, or is missing."""
    consent = site.model.consent
    if consent is None or not exceeds(site.production, consent.production):
        return None
    limit = consent.production
    remedy = f"have `production: {site.production}` granted"
    if consent.is_standing:
        remedy = "get a consent for this one run from `pveha plan --consent`, with the same options"
    return (
        f"{site.path}: consent.production: allows {limit}, and this run asks for {site.production} "
        f"({MODES[site.production]}); use --pveha-production {limit}, or {remedy}"
    )


def price_refusal(site: InventoryFile, price: Price) -> str | None:
    """Return why a plan's ``price`` is more than the consent allows; None if it isn't."""
    consent = site.model.consent
    if consent is None or (limit := consent.max_downtime) is None:
        return None
    too_long = [f"{guest.id} for {length(guest.downtime)}" for guest in price.guests if guest.downtime > limit]
    if not too_long:
        return None
    return (
        f"{site.path}: consent.max_downtime: is {length(limit)}, and this run may take down {', '.join(too_long)}; "
        "select fewer tests or another node, or have a longer downtime granted"
    )


def grants(site: InventoryFile, *, target: str | None = None, fault: str | None = None) -> bool:
    """Return whether the consent allows that target and kind of fault, whatever the time; True if there is none."""
    consent = site.model.consent
    if consent is None:
        return True
    target = None if target in site.own_ids else target  # the run's own test guests need no grant
    named = not (_target_not_granted(consent, target) or _fault_not_granted(consent, fault))
    return named and not _protected(consent, target)


def _protected(consent: Consent, target: str | None) -> str | None:
    if target is not None and target in (*consent.never_touch.nodes, *consent.never_touch.guests):
        return f"{shown(target)} is never to be touched; choose another target"
    return None


def _not_given(consent: Consent) -> str | None:
    if not consent.destructive:
        return "destructive: is false, so nothing is broken on this cluster; set it to true once the change is approved"
    return None


def _other_cluster(
    site: InventoryFile, consent: Consent, cluster_name: str | None, node_names: Sequence[str] | None
) -> str | None:
    """Return why the consent is for another cluster, by its name or its nodes' digest; None if it is for this one."""
    if cluster_name is not None and cluster_name != consent.cluster:
        return (
            f"cluster: is for {consent.cluster}, and the live cluster calls itself {shown(cluster_name)}; "
            "check cluster.api.endpoints, this may be the wrong cluster"
        )
    names = tuple(site.model.nodes) if node_names is None else tuple(node_names)
    digest = node_digest(names)
    listed = ", ".join(shown(name) for name in sorted(names)[:32])
    if consent.node_digest is None:
        return (
            f"node_digest: is missing, so the consent names no node list; if the cluster's nodes are {listed}, "
            f"have {digest} approved and written there"
        )
    if consent.node_digest != digest:
        return (
            f"node_digest: is {consent.node_digest}, and the cluster's nodes now are {listed}, which is {digest}; "
            "a node was added, removed or renamed since: have the consent renewed"
        )
    return None


def window_refusal(consent: Consent, now: datetime) -> str | None:
    """Return why the consent doesn't apply at this time, beginning with the key; None if it does."""
    if now < consent.not_before:
        return (
            f"not_before: the window opens {consent.not_before.isoformat()}, and it is {_utc(now)}; wait, or renew it"
        )
    if now >= consent.not_after:
        return f"not_after: it expired {consent.not_after.isoformat()}, and it is {_utc(now)}; have it renewed"
    # the present opening of a recurring window, or else the next one
    begin, end = consent.opening(now)
    if (window := consent.window) is None or begin <= now:
        return None
    closed = f"window: is {window}, and it is {window.local(now)}"
    if begin >= consent.not_after:
        return f"{closed}; it doesn't open again before the consent expires, so have it renewed"
    return f"{closed}; it is next open from {window.local(begin)} to {window.local(end)}"


def _no_reset(consent: Consent, *, site_reset: bool) -> str | None:
    if site_reset and not consent.site_reset:
        return (
            "site_reset: is false, and this test may reset more than its victim; "
            "leave that test out, or have site_reset granted"
        )
    return None


def _not_combined(consent: Consent, *, combined: bool) -> str | None:
    if combined and not consent.combined:
        return (
            "combined: is false, and this test breaks something while the cluster recovers from something else; "
            "leave that test out, or have combined granted"
        )
    return None


def _utc(now: datetime) -> str:
    return now.isoformat(timespec="seconds")


def _fault_not_granted(consent: Consent, fault: str | None) -> str | None:
    """Return why the consent doesn't allow that kind of fault, beginning with the key; None if it does."""
    if fault is not None and fault not in consent.faults:
        meaning = FAULT_KINDS.get(fault, "unknown kind")
        without = "remove test_guests from the inventory" if fault == TEST_GUESTS else "leave that test out"
        return (
            f"faults: {shown(fault)} ({meaning}) is not granted, only {', '.join(consent.faults)}; "
            f"{without}, or have it granted"
        )
    return None


def _target_not_granted(consent: Consent, target: str | None) -> str | None:
    if target is not None and target not in consent.targets and consent.targets != ("all",):
        return (
            f"targets: {shown(target)} is not granted, only {', '.join(consent.targets)}; "
            "choose another target, or have it granted"
        )
    return None
