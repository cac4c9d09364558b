"""A tier of the first site's guests with its checks, and what an operator does before a standby's restores."""

from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import Inventory
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.standby import checks_of
from pytest_pveha.scenario.operator import Procedure, Step

STEP = 3600.0
"""Seconds that the operator has for a step. The tier's RTO decides whether that was fast enough."""

_STEPS = {
    "decide": "This is a drill. Reach the person who may declare {site} lost, and get the decision.",
    "first-site-off": "This is a drill, so switch nothing off. Get to where you could switch {site} off.",
    "commands": "Open a root shell on the standby, and find the restore commands. Type none: the run restores.",
}
"""The steps of the drafted runbook that come before the restores, as far as people can rehearse them without harm."""


@dataclass(frozen=True, slots=True)
class StandbyTier:
    """A tier of the first site's guests."""

    name: str
    guests: Guests
    """In start order."""
    checks: list[Check]
    procedure: Procedure
    """It has no steps unless an operator takes part."""


def standby_tier(site: Site, model: Inventory, name: str) -> StandbyTier:
    """Return the tier as its backups describe it now."""
    takeover = Takeover(site)
    block = takeover.block
    sids = block.of_tier(name)
    with suppress(SiteError):  # the checks say what can't be read
        sids = takeover.in_start_order(sids)
    guests = Guests(Guest(sid, name, None, ()) for sid in sids)
    return StandbyTier(name, guests, checks_of(site, model.objectives, name), first_steps(model))


def first_steps(model: Inventory) -> Procedure:
    """Return the operator's steps before the restores; none unless an operator takes part."""
    block = model.standby
    assert block is not None
    steps = [Step(step, text.format(site=block.first_site), STEP) for step, text in _STEPS.items()]
    runbook = model.organisation.runbook.name if model.organisation else "the runbook"
    return Procedure(runbook, tuple(steps) if block.by_operator else (), ())
