"""Questions about every node on which HA may start a guest."""

from collections.abc import Callable, Iterable, Mapping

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


def allowed_nodes(may: Places, sid: str, nodes: Iterable[str]) -> frozenset[str]:
    """Return those of these nodes on which the guest may run."""
    return may[sid].intersection(nodes) if sid in may else frozenset(nodes)


def wherever_allowed(observer: Observer, ask: Callable[[Places], Answer]) -> Answer:
    """Call ``ask`` with the nodes that HA's rules allow each guest, and return its answer.

    If that finds a failure, ask again with only the nodes that HA would choose after one node's loss. A failure that is
    gone then needs a second loss, and becomes a warning.
    """
    site = observer.site
    rules = site.cluster.ha_rules()
    allowed_by_guest = rules.candidates()
    on_all_allowed = _by_known_rules(rules, allowed_by_guest, ask)
    if not any(finding.counts and finding.subject in rules.resources for finding in on_all_allowed.findings):
        return on_all_allowed

    first_choices = after_one_failure(rules, site.cluster.manager().services, site.nodes.names)
    # the first choices replace the allowed nodes of each guest that has some
    on_first_choices = _by_known_rules(rules, allowed_by_guest | first_choices, ask)
    still_failing = {(finding.code, finding.subject) for finding in on_first_choices.findings if finding.counts}
    findings = list(on_first_choices.findings)
    for finding in on_all_allowed.findings:
        sid = finding.subject
        if finding.counts and sid in first_choices and (finding.code, sid) not in still_failing:
            findings.append(SECOND_FAILURE(sid, finding.details or finding.text, safe=sorted(first_choices[sid])))
    return unless(findings, on_first_choices)


def _by_known_rules(rules: Rules, allowed: dict[str, frozenset[str]], ask: Callable[[Places], Answer]) -> Answer:
    """Call ``ask`` with each guest's nodes. A finding that depends on an unknown HA rule becomes "can't tell".

    It depends on the rule if it is gone when we ask again, and allow the rule's guests no other node.
    """
    why_unknown = rules.untold()
    answer = ask(allowed)
    if not any(finding.subject in why_unknown for finding in answer.findings):
        return answer
    without_moves = ask(allowed | dict.fromkeys(why_unknown, frozenset[str]()))
    certain = {(finding.code, finding.subject) for finding in without_moves.findings}
    findings = list(without_moves.findings)
    for finding in answer.findings:
        sid = finding.subject
        if sid in why_unknown and (finding.code, sid) not in certain:
            findings.append(PLACES_UNKNOWN(sid, f"{why_unknown[sid]}; perhaps {finding.text}").at(finding.level))
    return unless(findings, without_moves)


def moved_guests(site: Site) -> dict[str, GuestRow]:
    """Return the guests that HA keeps running. With test guests, runs empty nodes, so all running guests count."""
    wanted = site.cluster.wanted()
    moved = {}
    for sid, row in sorted(site.cluster.guests().items()):
        may_be_evacuated = row.status == "running" and site.test_guests is not None
        if wanted.get(sid) == "started" or may_be_evacuated:
            moved[sid] = row
    return moved
