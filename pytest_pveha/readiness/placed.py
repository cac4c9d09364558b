"""Questions about every node on which HA may start a guest."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pytest_pveha.observe.answer import Answer, unless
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


def wherever_allowed(observer: Observer, ask: Callable[[Places], Answer]) -> Answer:
    """Ask about the nodes that HA's rules allow. A rule that we don't understand matters only if a finding about its
    guest depends on it: that finding becomes "can't tell"."""
    rules = observer.site.cluster.ha_rules()
    may, untold = rules.candidates(), rules.untold()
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
