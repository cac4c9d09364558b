"""Describe a whole site."""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PvehaError, SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.cli.describe.access import SITE_TIMEOUT, Access, first_look, refuse_large
from pytest_pveha.cli.describe.draft import Draft, as_inventory
from pytest_pveha.cli.describe.guest_blocks import GOLD, guests
from pytest_pveha.cli.describe.interview import Person
from pytest_pveha.cli.describe.lasting_trust import prefer_authority
from pytest_pveha.cli.describe.network_blocks import bmcs, networks, quorum_device
from pytest_pveha.cli.describe.own_guests import propose
from pytest_pveha.cli.describe.proxlb import propose_for_tags
from pytest_pveha.cli.describe.simulated_copy import simulated_copy
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.standby import propose_standby
from pytest_pveha.cli.describe.storage_blocks import backup, ceph, replication, storages
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import load
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.ha_timers import LOCK_TAKEN, MASTER_FENCED

BLOCKS: tuple[Callable[[Source, Draft], None], ...] = (
    quorum_device,
    ceph,
    storages,
    replication,
    backup,
    guests,
    bmcs,
    networks,
)
"""The readers in their order: some use what others found."""

_WHY_THAT_RTO = f"HA alone may need {length(MASTER_FENCED[1] + LOCK_TAKEN)}; mounts and boots come on top"


@dataclass(frozen=True, slots=True)
class Description:
    """What was found on a site."""

    draft: Draft
    simulator: dict[str, Any]
    """The block ``simulator`` of a copy."""
    propose: Callable[[Draft], None]
    """Adds to a draft what only a new inventory gets."""
    propose_standby: Callable[[Draft, Person | None], bool]
    """Turns a draft into that of a standby if the site is one, and returns whether it is."""


def describe(
    access: Access,
    trusted: Callable[[Draft], None],
    say: Callable[[str], None],
    *,
    any_size: bool = False,
    about_trust: Callable[[str], None] | None = None,
    logged_in: Callable[[Source], None] = lambda source: None,
) -> Description:
    """Read the whole site.

    Args:
        trusted: called with the nodes' host keys in the draft, before the first SSH login. It may raise to stop.
        say: called with the name of each block before it is read.
        any_size: also a site that is larger than supported, because it has an inventory already.
        about_trust: if given, the draft trusts a CA instead of fingerprints if it can. It gets a sentence on that.
        logged_in: called after the logins, before the first block is read.
    """
    clock = LiveClock()
    api = access.api(clock)
    try:
        if not any_size:
            refuse_large(Cluster(api), clock)
        draft = first_look(access, api, clock)
        trusted(draft)
        if about_trust is not None and (result := prefer_authority(access, api, clock, draft)):
            about_trust(result)
        draft.put("objectives", "tiers", GOLD, value={"rto": "10 min"}, guess=_WHY_THAT_RTO)
        site = connect(load(access.base / "(the description)", json.dumps(as_inventory(draft.data)).encode()), clock)
        try:
            with one_pass(clock):
                source = Source(access, api, clock, _log_in(site, draft))
                logged_in(source)
                return read_blocks(source, draft, say)
        finally:
            site.close()
    finally:
        api.close()


def _log_in(site: Site, draft: Draft) -> dict[str, Node]:
    """Log in once to each node, and return those that let us in. Note the errors of the others in ``draft.unread``."""
    nodes = {}
    for node in site.nodes:
        if ("nodes", node.name, "ssh") in draft.unread:
            continue
        try:
            node.host_name(site.clock.deadline(SITE_TIMEOUT))
        except PvehaError as error:  # also a key file that can't be used
            draft.unread["nodes", node.name, "bmc"] = str(error)  # its BMC is read over this login
        else:
            nodes[node.name] = node
    return nodes


def read_blocks(source: Source, draft: Draft, say: Callable[[str], None]) -> Description:
    """Read each block of ``BLOCKS`` into the draft, and return the site's description."""
    draft.put("site", "version", value=source.object("/version").word("release"))
    for read in BLOCKS:
        say(read.__name__.replace("_", " "))
        read(source, draft)
    draft.unread |= source.trouble
    return Description(
        draft, simulated_copy(source, draft), partial(_propose, source), partial(propose_standby, source)
    )


def _propose(source: Source, draft: Draft) -> None:
    propose(source, draft)
    with suppress(SiteError):  # the block `guests` reports it
        propose_for_tags(source.guests.values(), draft)
