"""What the site's shutdown policy promises for the guests of a node that is shut down.

The policy is read from the live site. A test says when it expects each condition; the promise has the conditions.
Times were measured on PVE 9.1.9.
"""

from dataclasses import dataclass

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.expected_log_lines import FENCED
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.judge import Measure, downtime, not_moved, time_after_return
from pytest_pveha.judge.measures.shutdown_policy import stopped_by_policy
from pytest_pveha.observe import ha, nodes
from pytest_pveha.observe.condition import Condition
from pytest_pveha.scenario.guest_homes import homes_of
from pytest_pveha.scenario.objectives import Objective, Objectives
from pytest_pveha.terms.shutdown_policies import MIGRATE, POLICIES, Handling


@dataclass(frozen=True, slots=True)
class Promise:
    """What must happen to a node's guests."""

    going: Condition
    """Holds before the node is down, or as it goes down."""
    away: Condition
    """Holds while the node is away."""
    back: Condition
    """Holds some time after the node's return."""
    fence: Condition
    """Holds if the node was fenced, or was not, as the policy says."""
    outage: Measure
    """Measures how long the guests are away."""
    limit: Objective
    """The objective for that."""
    news: tuple[str, ...] = ()
    """Kinds of news about the node that the policy may cause, beside those of the fault."""


@dataclass(frozen=True, slots=True)
class Policy:
    """The present shutdown policy, and what it promises for a node's guests."""

    name: str
    on_reboot: Promise
    on_power_off: Promise
    required: Promise
    """What a reboot is held to: the promise of ``migrate`` if the inventory requires it, else ``on_reboot``."""
    left_behind: Measure
    """Counts guests that went down with a rebooting node. It only warns, unless they had to migrate."""


def policy_name(site: Site) -> str:
    """Read the site's shutdown policy."""
    return site.cluster.ha_options()["shutdown_policy"]


def policy_of(
    site: Site, guests: Guests, victim: Node, objectives: Objectives, *, must_migrate: bool = False
) -> Policy:
    """Return the site's shutdown policy, with what it promises for these guests when the victim reboots or is off.

    Args:
        must_migrate: the inventory requires that guests migrate before a reboot.

    Raises:
        SiteError: the site has a policy that this version does not know.
    """
    name = policy_name(site)
    others = site.nodes - {victim}
    home = Nodes([victim])
    unfenced = nodes.not_fenced(victim)
    is_shut_down = ha.shut_down(victim)
    at_home = ha.started(guests, on=home)
    elsewhere = ha.started(guests, on=others)
    anywhere = ha.started(guests, on=site.nodes)
    returned = homes_of(site).returned(guests, victim)
    # the first three conditions of a promise hold as the node goes down, while it is away, and after its return
    moved = Promise(elsewhere, elsewhere, returned, unfenced, downtime(guests), objectives.live)
    frozen_there = nodes.frozen(guests, victim)
    frozen = Promise(frozen_there, frozen_there, at_home, unfenced, time_after_return(guests, victim), objectives.rto)
    recovered = Promise(is_shut_down, elsewhere, anywhere, ha.fenced(victim), downtime(guests), objectives.rto)
    # a rebooting node may be back before HA has fenced it
    recovered_unless_back = Promise(
        going=is_shut_down,
        away=is_shut_down,
        back=anywhere,
        fence=nodes.recovered_or_home(guests, victim),
        outage=downtime(guests),
        limit=objectives.rto,
        news=FENCED,
    )
    if name not in POLICIES:
        raise SiteError(f"the shutdown policy is {name!r}; this version knows {', '.join(POLICIES)}")
    of_power_off = {Handling.MIGRATED: moved, Handling.FROZEN: frozen, Handling.RECOVERED: recovered}
    of_reboot = of_power_off | {Handling.RECOVERED: recovered_unless_back}
    on_reboot = of_reboot[POLICIES[name].on_reboot]
    on_power_off = of_power_off[POLICIES[name].on_power_off]
    # a guest that goes down with its node fails the test only if it had to migrate; otherwise it warns
    if must_migrate or name == MIGRATE:
        return Policy(name, on_reboot, on_power_off, moved, not_moved(guests, victim, name))
    return Policy(name, on_reboot, on_power_off, on_reboot, stopped_by_policy(guests, victim, name))
