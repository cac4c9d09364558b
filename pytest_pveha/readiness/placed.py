"""Questions about every node on which HA may start a guest."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pytest_pveha.handles.cluster.cluster import GuestRow, Rules
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, unless
from pytest_pveha.observe.failover.placement import after_one_failure
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import define

Places = Mapping[str, frozenset[str]]
"""Service → the only nodes that it may run on. A service that is missing may run on any."""

PLACES_UNKNOWN = define(
    "places-unknown",
    "we don't know on which nodes HA may start {subject}, and some nodes may not suit it",
    "Update pytest-pveha, or remove the unknown setting from the guest's rule (`ha-manager rules config`)",
    "unknown",
)
SECOND_FAILURE = define(
    "second-failure",
    "{subject} may not start or work if a second node fails",
    "Provide what is missing on the other nodes too, or limit the guest to {safe} with a strict HA rule",
    "warning",
)


def wherever_allowed(observer: Observer, ask: Callable[[Places], Answer]) -> Answer:
    """Ask about the nodes that HA's rules allow. What a guest meets only after a second failure is a warning."""
    site = observer.site
    rules = site.cluster.ha_rules()
    may = rules.candidates()
    anywhere = _by_known_rules(rules, may, ask)
    if not any(finding.counts and finding.subject in rules.resources for finding in anywhere.findings):
        return anywhere
    first = after_one_failure(rules, site.cluster.manager().services, site.nodes.names)
    soon = _by_known_rules(rules, may | first, ask)
    counting = {(finding.code, finding.subject) for finding in soon.findings if finding.counts}
    later = [
        SECOND_FAILURE(finding.subject, finding.details or finding.text, safe=sorted(first[finding.subject]))
        for finding in anywhere.findings
        if finding.counts and finding.subject in first and (finding.code, finding.subject) not in counting
    ]
    return unless([*soon.findings, *later], soon)


def _by_known_rules(rules: Rules, may: dict[str, frozenset[str]], ask: Callable[[Places], Answer]) -> Answer:
    """A rule that we don't understand matters only if a finding about its guest depends on it: that finding becomes
    "can't tell"."""
    untold = rules.untold()
    answer = ask(may)
    if not any(finding.subject in untold for finding in answer.findings):
        return answer
    surely = ask(may | dict.fromkeys(untold, frozenset[str]()))
    certain = {(finding.code, finding.subject) for finding in surely.findings}
    perhaps = [
        PLACES_UNKNOWN(finding.subject, f"{untold[finding.subject]}; perhaps {finding.text}").at(finding.level)
        for finding in answer.findings
        if finding.subject in untold and (finding.code, finding.subject) not in certain
    ]
    return unless([*surely.findings, *perhaps], surely)


def moved_guests(site: Site) -> dict[str, GuestRow]:
    """Return the guests that HA keeps running. With test guests, runs empty nodes, so all running guests count."""
    wanted = site.cluster.wanted()
    rows = dict(sorted(site.cluster.guests().items()))
    evacuated = {sid for sid, row in rows.items() if row.status == "running" and site.test_guests is not None}
    return {sid: row for sid, row in rows.items() if wanted.get(sid) == "started" or sid in evacuated}
