"""Ask the interlock, as before a fault, whether each node could be broken now."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_pveha.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import SiteSurvey, objections
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.planning.answer import PreflightAnswer

WHAT = "The interlock lets a test break something now"
_RIGHTS = "token: "
"""Prefix of the interlock's objections that the answers about our token already cover."""
_UNREAD = "could not be read"
"""The interlock's words if it can't tell. It refuses the run all the same."""


def ask_losses(inventory: InventoryFile, observer: Observer, nodes: Iterable[str]) -> Iterator[PreflightAnswer]:
    """Yield an answer for each objection of the interlock, with the nodes that it concerns.

    Doesn't check which guests may go down with a node: the consent decides that, and the plan lists it for each test.

    Args:
        nodes: nodes that may be taken down, one at a time; if empty, asks for a fault that takes down none.
    """
    reaches = {name: Reach(frozenset({name})) for name in nodes} or {
        "a guest": Reach(frozenset(), costs_membership=False)
    }
    device = inventory.model.quorum_device
    terms = Terms(None, qdevice=device.algorithm if device is not None else None)
    nodes_of: dict[str, list[str]] = {}
    for name, reach in reaches.items():
        try:
            texts = objections(SiteSurvey(observer, terms, reach), reach)
        except SiteError as error:
            yield PreflightAnswer("cant_tell", WHAT, str(error))
            return
        for text in texts:
            if not text.startswith(_RIGHTS):
                nodes_of.setdefault(text, []).append(name)
    for text, about in nodes_of.items():
        which = "" if len(about) == len(reaches) else f" (asked for {', '.join(about)})"
        yield PreflightAnswer("cant_tell" if _UNREAD in text else "no", WHAT, f"{text}{which}")
    if not nodes_of:
        yield PreflightAnswer("yes", WHAT, ", ".join(reaches))
