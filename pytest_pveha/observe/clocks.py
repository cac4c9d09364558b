"""Tell a wrong clock from a silent HA daemon. HA's timestamps look old in both cases."""

from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import FRESH, Manager
from pytest_pveha.observe.observer import Observer


def wrong_clock(observer: Observer, manager: Manager, node: str) -> str:
    """Return whose clock makes the timestamp of the node's LRM look old, in words; empty if no clock does.

    That is the node's own clock or the CRM master's. Only a node whose timestamp is far from our time is asked.
    """
    site = observer.site
    now = manager.asked.answered.utc / SECOND
    stamps = [(manager.master, manager.timestamp)]
    if lrm := manager.lrms.get(node):
        stamps.append((node, lrm.timestamp))
    for name, stamp in stamps:
        if abs(stamp - now) > FRESH and name in site.nodes.names:
            with suppress(SiteError):
                ahead = site.nodes[name].clock_offset()
                # FRESH is the age from which a timestamp is stale; half of that makes the clock suspect
                if abs(ahead.offset) - ahead.error > FRESH / 2:
                    way = "ahead of" if ahead.offset > 0 else "behind"
                    return f"the clock of {name} is {abs(ahead.offset):.0f} s {way} ours"
    return ""
