"""Checks of the inventory's ``services``, which several guests provide at one address."""

from collections.abc import Iterator, Mapping

from pytest_pveha.handles.guests.guest import ClusteredService
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check, needs_proxmox
from pytest_pveha.readiness.probe_once import not_responding
from pytest_pveha.terms.finding import Finding


@check(
    "services-respond",
    "Every service responds at its address",
    "Check which member holds the service's address, then the service's `probes:` in the inventory",
    short="Services respond",
    headline="{subject} doesn't respond, so its downtime can't be measured",
    blocks=True,
    about="services",
    again=600.0,
    needs_every_node=True,
)
def _respond(observer: Observer) -> Answer:
    addresses = [service.address for service in observer.site.services]
    return unless(not_responding(observer, addresses, _respond.code), yes(f"{len(addresses)} services respond"))


@check(
    "services-apart",
    "Every service outlasts the loss of any one node",
    "Start the members that are down, or move one to another node. A negative resource affinity rule keeps HA guests "
    "apart",
    short="Service members apart",
    headline="{service} would go down with {subject}, which runs {carried}",
    code="service-on-one-node",
    blocks=True,
    about="services",
    needs_every_node=True,
)
@needs_proxmox
def _apart(observer: Observer) -> Answer:
    """Each of the inventory's clustered services keeps enough working members after the loss of any one node.

    The finding is about the node, so it refuses only the faults that take that node down.
    """
    site = observer.site
    rows = site.cluster.guests()
    silent = _silent_members(observer)
    working = {sid: row.node for sid, row in rows.items() if row.status == "running" and sid not in silent}
    findings: list[Finding] = []
    for service in site.services:
        unseen = [sid for sid in service.members if sid not in rows]
        for sid in unseen:
            headline = f"we can't tell where the members of {service.subject} run"
            findings.append(_apart.code.unknown(headline, sid, f"the API doesn't show {sid}"))
        if not unseen:
            findings += _vital_nodes(service, working)
    return unless(findings, yes(f"no node carries too many members of one of {len(site.services)} services"))


def _silent_members(observer: Observer) -> set[str]:
    """Return the services' members without HA that don't respond. A silent HA guest has a check of its own."""
    site = observer.site
    members = {sid for service in site.services for sid in service.members}
    asked = [guest for guest in site.without_ha if guest.sid in members]
    findings = not_responding(observer, asked, _respond.code)
    return {finding.subject for finding in findings if finding.verdict == "rejected"}


def _vital_nodes(service: ClusteredService, working: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each node whose loss would leave the service too few members.

    Args:
        working: each guest that works, with its node.
    """
    up = [sid for sid in service.members if sid in working]
    down_remark = "".join(f"; {sid} is down" for sid in service.members if sid not in working)
    for node in sorted({working[sid] for sid in up}):
        on_node = [sid for sid in up if working[sid] == node]
        left = len(up) - len(on_node)
        if left < service.needs:
            saw = f"{left} of {len(service.members)} members would be left, and it needs {service.needs}{down_remark}"
            yield _apart.code(node, saw, service=service.subject, carried=on_node)
