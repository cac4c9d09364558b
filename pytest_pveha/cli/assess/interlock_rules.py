"""The interlock's rules that need no inventory, each as a check, so that a token can answer some of them."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import product

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import Rule, SiteSurvey
from pytest_pveha.faults.safety.objections import ceph_data, guests, manager, storages, votes
from pytest_pveha.faults.safety.objections.codes import Objections
from pytest_pveha.handles.network.underlying_nics import wiring
from pytest_pveha.handles.storage import replication
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Ask, Check
from pytest_pveha.run.gate import site_terms
from pytest_pveha.run.interlock_check import lasting
from pytest_pveha.terms.finding import Finding


def interlock_rules(inventory: InventoryFile, *, has_ceph: bool) -> Iterator[Check]:
    """Yield a check for each rule of the interlock that applies to this cluster without a fault.

    The interlock is the safety check before each fault. Its rules object to a planned loss of nodes, so each check
    pretends the loss of all nodes, or of each single one.
    """

    def objections(observer: Observer, losses: Iterable[Sequence[str]], *rules: Rule) -> Answer:
        """Apply the rules to each loss of nodes, and return the objections that are lasting or unclear."""
        surveys = [SiteSurvey(observer, site_terms(inventory), Reach(frozenset(lost))) for lost in losses]
        found: list[Finding] = []
        for survey, rule in product(surveys, rules):
            found += rule(survey, survey.reach)
        return unless(lasting(found), yes(""))

    def of_cluster(short: str, title: str, *rules: Rule) -> Check:
        return _check(short, title, lambda observer: objections(observer, [observer.site.nodes.names], *rules))

    def replicas(observer: Observer) -> Answer:
        nodes = observer.site.nodes
        # this raises for a silent node, which the rule would take for one without replicas
        nodes.each(replication.snapshots)
        return objections(observer, [[name] for name in nodes.names], guests.replicas)

    def node_storages(observer: Observer) -> Answer:
        site = observer.site
        answer = objections(observer, [site.nodes.names], storages.can_be_asked)
        if not answer.findings and any(storage.shared_by_word for storage in site.storages.defined().values()):
            site.nodes.each(wiring)  # raises without SSH, which alone shows what is below those storages
        return answer

    def ceph_routes(observer: Observer) -> Answer:
        nodes = observer.site.nodes
        nodes.each(wiring)  # raises without SSH, so that the check is listed among those that need it
        return objections(observer, [[name] for name in nodes.names], ceph_data.routes)

    yield of_cluster(
        "Corosync votes", "Corosync runs as configured", _all_counted, votes.two_halves, votes.override, votes.config
    )
    yield of_cluster("Membership time", "A new membership forms before watchdogs fire", votes.membership_time)
    yield of_cluster("Guest locks", "No lock was left behind", manager.busy)
    yield _check("Storages on the nodes", "Storages on the nodes can be asked for their health", node_storages)
    if has_ceph:
        yield _check("Ceph routes", "No node is the only way for Ceph's traffic", ceph_routes)
    if inventory.model.replication is not None:
        yield _check("Replicas on targets", "Each replica is on its target", replicas)


def _all_counted(survey: SiteSurvey, reach: Reach) -> Objections:
    """The rules about votes leave out a node that doesn't answer."""
    if silent := sorted(survey.online - survey.counted.keys()):
        yield replace(votes.VOTES_UNKNOWN(), headline=f"`pvecm status` gave no answer on {', '.join(silent)}")


def _check(short: str, title: str, ask: Ask) -> Check:
    return Check("interlock-rule", title, "", ask, level="warning", short=short)
