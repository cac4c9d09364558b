"""The commands by which an operator restores the first site's guests on a standby.

Sources: qmrestore(1), pct(1), and for the list of backups pve-storage 9.1.7, API2/Storage/Content.pm.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from shlex import quote

from pytest_pveha.handles.backup.isolation import configured_memory, ties
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.standby import SCENARIO
from pytest_pveha.observe.failover.memory import free_memory
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.startup import start_delay


@dataclass(frozen=True, slots=True)
class TakeoverSteps:
    """How one guest is taken over."""

    name: str
    node: str = ""
    command: str = ""
    remark: str = ""
    """Why it gets another number, or why there is no command."""
    tied: tuple[str, ...] = ()
    """The settings that name things of the first site. The command doesn't start such a guest."""


class _Room:
    """The memory and disk space that the nodes have left, while one guest after the other is taken over."""

    def __init__(self, takeover: Takeover) -> None:
        self._takeover = takeover
        self._memory = Counter(free_memory(takeover.site.memory()))
        self._written = Counter[str]()

    def take(self, sid: str) -> str:
        """Return the guest's node: of those with space for its disks, the one with the most free memory."""
        takeover = self._takeover
        nodes, size = takeover.nodes_for(sid), takeover.size(sid)
        if len(nodes) > 1 and not takeover.storage(takeover.terms.storage).shared:
            nodes = [node for node in nodes if self._written[node] + size <= takeover.free_space(node)] or nodes
        node = max(nodes, key=lambda node: self._memory[node])
        self._memory[node] -= configured_memory(takeover.saved(sid).contents.settings)
        self._written[node] += size
        return node


def restores(site: Site, model: Inventory) -> dict[str, list[TakeoverSteps]]:
    """Return each tier with its guests in start order. The tier with the shortest RTO is first."""
    takeover = Takeover(site)
    block, room = takeover.block, _Room(takeover)
    own = {GuestId.of(sid).vmid for sid in site.cluster.guests()}
    used = own | {GuestId.of(sid).vmid for sid in (*block.guests, *block.left_out)}
    unused = (number for number in count(takeover.terms.ids[1] + 1) if number not in used)

    def of_tier(tier: str) -> Iterator[TakeoverSteps]:
        for sid in takeover.in_start_order(block.of_tier(tier)):
            name = f"{known} ({sid})" if (known := block.guests[sid].name) else sid
            if obstacle := takeover.obstacle(sid):
                yield TakeoverSteps(name, remark=obstacle.headline)
                continue
            node, settings = room.take(sid), takeover.saved(sid).contents.settings
            number, remark = GuestId.of(sid).vmid, ""
            if number in own:
                number, remark = next(unused), "the standby has a guest with its number"
            restore, start = _commands(takeover, sid, number)
            if delay := start_delay(settings.get("startup", "")):
                start += f" && sleep {delay}"
            tied = tuple(ties(settings))
            yield TakeoverSteps(name, node, restore if tied else f"{restore} && {start}", remark, tied)

    tiers = sorted(block.tiers, key=lambda tier: model.objectives.tier(tier, SCENARIO).rto)
    return {tier: list(of_tier(tier)) for tier in tiers}


def _commands(takeover: Takeover, sid: str, number: int) -> tuple[str, str]:
    """Return the commands that restore the guest to that number, and start it."""
    guest = GuestId.of(sid)
    backup = f'"$(newest {quote(takeover.source(sid).name)} {guest.number} {"vm" if guest.is_vm else "ct"})"'
    onto = f"--storage {quote(takeover.terms.storage)}"
    if guest.is_vm:
        return f"qmrestore {backup} {number} {onto}", f"qm start {number}"
    return f"pct restore {number} {backup} {onto}", f"pct start {number}"
