"""Proposes inventory entries for the tags with which ProxLB pins guests or keeps them apart.

They are comments, because only the user knows a service's address and may give a consent.
Source: ProxLB 1.1.11, models/tags.py.
"""

import re
from collections.abc import Iterable

from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.yaml_text import in_line
from pytest_pveha.handles.cluster.cluster import GuestRow

_APART = "plb_anti_affinity"
"""Guests that share a tag with this beginning belong on different nodes."""
_PIN = "plb_pin_"
"""Before a node's name. ProxLB ignores the tag if there is no such node."""


def propose_for_tags(guests: Iterable[GuestRow], draft: Draft) -> None:
    """Add comments with the inventory's entries that respect the tags of ProxLB, a load balancer for Proxmox VE.

    Its tags pin a guest to a node, or keep a group of guests on different nodes.
    """
    pin_tags = {f"{_PIN}{node.lower()}" for node in draft.get("nodes")}
    pins: set[str] = set()
    groups: dict[str, list[str]] = {}
    for guest in guests:
        pins |= pin_tags.intersection(guest.tags)
        for tag in guest.tags:
            if tag.startswith(_APART):
                groups.setdefault(tag, []).append(guest.sid)
    groups = {tag: members for tag, members in groups.items() if len(members) > 1}
    if groups:
        _propose_services(groups, draft)
    if pins:
        _propose_protection(pins, draft)
    if groups or pins:
        draft.warnings.append(
            "Runs ignore ProxLB's tags. Comments in the inventory have the entries that respect them."
        )


def _propose_services(groups: dict[str, list[str]], draft: Draft) -> None:
    """Add a commented-out service for each anti-affinity tag. ``groups`` has each tag's guests."""
    draft.note(
        "services", line="ProxLB keeps these guests apart. For runs to do so, list them under `guests`, and add:"
    )
    draft.note("services", line="services:")
    for tag, members in sorted(groups.items()):
        name = re.sub(r"[^a-z0-9]+", "-", tag)
        service = {"members": members, "rto": "1 min", "probes": [{"tcp": {"host": "ADDRESS", "port": "PORT"}}]}
        draft.note("services", line=f"  {name}: {in_line(service)}")


def _propose_protection(pins: set[str], draft: Draft) -> None:
    never_touch = {"guests": [f"tag:{tag}" for tag in sorted(pins)]}
    draft.note(
        "consent", line="ProxLB pins guests. This line in your consent keeps them there, and their nodes untested:"
    )
    draft.note("consent", line=f"  never_touch: {in_line(never_touch)}")
