"""Questions about every node on which HA may start a guest."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pytest_pveha.observe.answer import Answer, cant_tell
from pytest_pveha.observe.observer import READ, Observer

Places = Mapping[str, frozenset[str]]
"""Service → the only nodes that it may run on. A service that is missing may run on any."""


def wherever_allowed(observer: Observer, ask: Callable[[Places], Answer]) -> Answer:
    """Ask about the nodes that HA's rules allow. A rule that we don't understand matters only if the answer depends on
    it: then that is "can't tell"."""
    rules = observer.site.cluster.ha_rules(observer.site.clock.deadline(READ))
    may, untold = rules.candidates(), rules.untold()
    answer = ask(may)
    if answer.verdict != "no" or not untold:
        return answer
    surely = ask(may | dict.fromkeys(untold, frozenset[str]()))
    return surely if surely.verdict == "no" else cant_tell(f"{next(iter(untold.values()))}; perhaps {answer.saw}")
