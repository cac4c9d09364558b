"""The readiness check that asks everything that the interlock will ask before the loss of a node."""

from collections.abc import Sequence
from dataclasses import replace

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.dry_run import NOTHING, DryRun
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.faults.safety.objections.guests import NO_NODE
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.answer import Answer, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check
from pytest_pveha.run.gate import site_terms
from pytest_pveha.terms.finding import Finding, carrying, define, in_words
from pytest_pveha.terms.verdicts import INTERLOCK

TITLE = "The safety checks allow faults"

WILL_REFUSE = define(
    "faults-will-be-refused",
    "some faults will be refused, because {why}",
    "Run “pveha plan”, which names those tests and what they need",
    "warning",
)


def node_losses(inventory: InventoryFile) -> dict[str, Reach]:
    """Return the loss of each node that may be broken, or of each node if there is no consent yet.

    A cluster of one node has no such test, so it is asked about a fault that takes no node down.
    """
    consent = inventory.model.consent
    nodes = list(inventory.model.nodes)
    if len(nodes) < 2:
        return {"a guest": NOTHING}
    if consent is not None and consent.destructive and "all" not in consent.targets:
        nodes = [name for name in nodes if name in consent.targets] or nodes
    return {name: Reach(frozenset({name})) for name in nodes}


def interlock_check(inventory: InventoryFile) -> Check:
    """Return a readiness check that asks whether the safety check (interlock) would allow each node's loss.

    Asking it raises PreflightRefused if the site's lasting state makes such a loss unsafe.
    """
    consent = inventory.model.consent
    consented = inventory.simulated or (consent is not None and consent.destructive)
    terms = replace(site_terms(inventory), permitted=inventory.permitted, never_touch=inventory.never_touch)

    def ask(observer: Observer) -> Answer:
        dry_run = DryRun(observer, terms)
        objections: list[Finding] = []
        for reach in node_losses(inventory).values():
            objections += dry_run.objections(reach)
        # the check ``capacity`` warns of a guest without a failover
        return answer_of([why for why in dict.fromkeys(objections) if why.code != NO_NODE.name], consented=consented)

    return Check(INTERLOCK, TITLE, "Run “pveha plan” to see which tests would be refused", ask)


def lasting(objections: Sequence[Finding]) -> list[Finding]:
    """Return the objections about the site itself, and about what couldn't be read."""
    return [finding for finding in objections if cause_of(finding) in (ObjectionKind.SITE, ObjectionKind.UNKNOWN)]


def answer_of(objections: Sequence[Finding], *, consented: bool) -> Answer:
    """Turn the interlock's objections into the check's answer. Those that end by themselves are only mentioned.

    Args:
        consented: faults are planned on this site. An objection that concerns only our run is then a warning.

    Raises:
        PreflightRefused: an objection is about the site itself, or about something that couldn't be read.
    """
    if causes := lasting(objections):
        raise carrying(PreflightRefused(f"the safety check would refuse: {in_words(causes, len(causes))}"), *causes)
    about_the_run = [finding for finding in objections if cause_of(finding) is ObjectionKind.RUN]
    if consented and about_the_run:
        return wrong(
            *(WILL_REFUSE(why.subject, why.details, why=why.headline).advising(why.remedy) for why in about_the_run)
        )
    later = f"; a fault would have to wait, or be refused: {in_words(objections)}" if objections else ""
    return yes(f"nothing on the cluster stands against the loss of a node{later}")
