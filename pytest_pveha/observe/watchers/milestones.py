"""Moments of an incident that the CRM's journal tells more precisely than the API."""

from collections.abc import Collection

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer

ACKNOWLEDGED = "fencing: acknowledged - got agent lock for node '{node}'"
"""The CRM has fenced a node (wording: pve-ha-manager 5.2, Manager.pm)."""


def note_fences(observer: Observer, victims: Collection[str]) -> None:
    """Write when a CRM acknowledged the fence of each of these nodes, by our clock and within the error of theirs.

    The journals are read since the incident began. A node that does not give out its journal is left out.
    """
    site = observer.site
    clock = observer.site.clock
    if set(victims).isdisjoint(site.nodes.names):  # HA fences no guest and no storage
        return
    for node in site.nodes:
        if node.name in victims or node.name in site.cluster.shunned:
            continue
        try:
            offset = node.clock_offset()
            lines = node.journal(observer.incident.since, ("pve-ha-crm",))
        except SiteError:
            continue
        now = clock.now()
        error = round((offset.error + 0.001) * SECOND)  # the clock's error, and a millisecond for rounding
        for victim in victims:
            text = ACKNOWLEDGED.format(node=victim)
            for line in lines:
                if text not in line.text:
                    continue
                # from the node's clock to our mono ns
                moment = now.mono + round((line.at - offset.offset - now.utc / SECOND) * SECOND)
                Seen(
                    what=f"acknowledged/{victim}",
                    old=None,
                    new=text,
                    low=max(0, moment - error),
                    high=moment + error,
                    source=f"journal {node.name}",
                ).write_to(observer.write)
