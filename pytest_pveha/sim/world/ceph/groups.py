"""Placement groups: their up and acting sets, how they peer, and the state that follows.

A change of the map only touches the groups of its OSDs, and the sums are kept up to date. Source: Ceph's documentation
on peering, placement group states and pg_temp; the order of a state's words is Ceph's own.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Protocol

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.ceph.model import Group
lazy from pytest_pveha.sim.world.ceph.core import CephCore
lazy from pytest_pveha.sim.world.ceph.io import Io

_LOG = 3000
"""Objects written while an OSD was away, up to which the log alone can repair its copy (osd_min_pg_log_entries)."""
_HANDED_OVER = (0.01, 0.05)
"""Seconds of peering after a backfill: a single group, with its data in the right place."""
_DIRTIED = 0.02
"""How many different objects of a busy placement group clients write to in a second."""


class Copier(Protocol):
    """The recovery, as the placement groups need it."""

    def want(self, group: Group) -> None:
        """Queue the copies that a group lacks after peering."""

    def stop(self, group: Group) -> None:
        """Stop copying a group, and keep what was copied."""

    def pump(self) -> None:
        """Begin the copies that may begin."""


class Groups:
    """The placement groups of one cluster."""

    def __init__(self, ceph: CephCore, io: Io) -> None:
        self._ceph = ceph
        self._io = io
        self.recovery: Copier
        """Set by the recovery itself, which needs the groups."""
        self.states: Counter[str] = Counter()
        self.degraded = self.misplaced = self.copies = 0
        """Missing copies, misplaced copies, and all copies that there should be."""
        self._counted: dict[Group, tuple[str, int, int]] = {}

    def __iter__(self) -> Iterator[Group]:
        for pool in self._ceph.pools.values():
            yield from pool.groups

    def begin(self) -> None:
        """Put every copy where it belongs."""
        for group in self:
            group.up = group.acting = self._chosen(group)
            group.held = dict.fromkeys(group.acting, 0)
            group.fresh = frozenset(group.acting)
            for number in group.acting:
                osd = self._ceph.osds[number]
                osd.groups.add(group)
                osd.used += group.bytes
            self.copies += group.pool.size * group.objects
            self.count(group)

    # the map has changed

    def remap(self, groups: Iterable[Group], seconds: float) -> None:
        """Choose these groups' OSDs anew; the groups that changed peer for so many seconds."""
        ordered = sorted(set(groups), key=lambda group: (group.pool.number, group.number))
        peering = [group for group in ordered if self._follow(group)]
        if peering:
            peered = self._ceph.world.timeline.now + round(seconds * SECOND)
            marks = [(group, (group.up, group.acting)) for group in peering]
            self._ceph.world.timeline.at(peered, lambda: self._peered(marks), "placement groups have peered")

    def _chosen(self, group: Group) -> tuple[int, ...]:
        osds = self._ceph.osds
        key = group.pool.number << 20 | group.number
        raw = self._ceph.crush.chosen(key, group.pool.rule, group.pool.size, lambda osd: osds[osd].is_in)
        return tuple(osd for osd in raw if osds[osd].up)

    def _follow(self, group: Group) -> bool:
        """Choose the group's OSDs anew; return whether it has to peer."""
        up = self._chosen(group)
        acting = self._acting(group, up)
        if (up, acting) == (group.up, group.acting):
            return False
        now = self._ceph.world.timeline.now
        self.recovery.stop(group)
        for number in {*group.acting} - {*acting} & group.held.keys():
            group.left.setdefault(number, now)
        for number in {*group.up, *group.acting} - {*up, *acting}:
            self._ceph.osds[number].groups.discard(group)
        group.up = up
        group.acting = acting
        group.peering = True
        for number in {*up, *acting}:
            self._ceph.osds[number].groups.add(group)
        self._unserved(group)
        self.count(group)
        return True

    def _acting(self, group: Group, up: tuple[int, ...]) -> tuple[int, ...]:
        """Return the OSDs that act: those up that the log can repair, then others with a whole copy, up to the size."""
        usable = [osd for osd in up if osd in group.held.keys() - group.partial and self._mendable(group, osd)]
        whole = any(group.held[osd] == 0 and osd in group.fresh for osd in usable)
        if len(usable) == len(up) and (whole or not usable):
            return up
        others = [
            osd
            for osd in (*group.acting, *sorted(group.held))
            if osd not in up and self._ceph.osds[osd].up and group.held.get(osd) == 0 and osd in group.fresh
        ]
        whole_copies = list(dict.fromkeys(others))
        acting = (
            [*usable, *whole_copies] if whole else [*whole_copies[:1], *usable, *whole_copies[1:]]
        )  # the first has a whole copy, if there is one
        return tuple(acting[: group.pool.size]) or up

    def _mendable(self, group: Group, osd: int) -> bool:
        return group.held[osd] + self._dirtied(group, osd) <= _LOG

    def _dirtied(self, group: Group, osd: int) -> int:
        """Return how many objects were written while the OSD took no part."""
        if (since := group.left.get(osd)) is None or osd in group.fresh or not group.pool.busy:
            return 0
        seconds = (self._ceph.world.timeline.now - since) / SECOND
        return min(group.objects, round(seconds * _DIRTIED) + 1)

    # peering

    def peer_at_once(self) -> None:
        """End all peering at once."""
        for group in self:
            if group.peering:
                self._settle(group)
        self.recovery.pump()
        self._io.follow()

    def judge_anew(self) -> None:
        """Check all groups against a changed min_size: some may serve now, others no longer."""
        for group in self:
            if group.peering:
                continue
            if group.active and group in group.pool.unserved:
                self._settle(group)
            elif not group.active and group not in group.pool.unserved:
                self._unserved(group)
            self.count(group)

    def _peered(self, marks: list[tuple[Group, tuple[tuple[int, ...], tuple[int, ...]]]]) -> None:
        ask = self._ceph.world.points.ask
        for group, mark in marks:
            if group.peering and (group.up, group.acting) == mark and ask("group_peers", True, group):
                self._settle(group)
        self.recovery.pump()
        self._io.follow()

    def _settle(self, group: Group) -> None:
        """End the group's peering: it serves if enough OSDs act, and it is known what they lack."""
        group.peering = False
        group.stuck = not group.fresh & {*group.acting} or not self._whole(group)
        if not group.stuck:
            for number in group.acting:
                if number not in group.held:
                    continue
                self.copied(group, number, min(group.objects, group.held[number] + self._dirtied(group, number)))
                group.left.pop(number, None)
        if group.active:
            members = frozenset(osd for osd in group.acting if osd in group.held)
            now = self._ceph.world.timeline.now
            for number in group.held.keys() - members:
                group.left.setdefault(number, now)
            group.fresh = members
            group.unserved_since = 0
            group.pool.unserved.discard(group)
        self.count(group)
        self.recovery.want(group)

    def _whole(self, group: Group) -> bool:
        """Return whether the acting OSDs have all objects together."""
        return any(group.held.get(osd) == 0 and osd in group.fresh for osd in group.acting)

    def _unserved(self, group: Group) -> None:
        group.pool.unserved.add(group)
        group.unserved_since = group.unserved_since or self._ceph.world.timeline.now

    # calls by the recovery

    def copied(self, group: Group, osd: int, lacking: int) -> None:
        """Note that the OSD's copy lacks only that many objects now."""
        had = group.objects - group.held.get(osd, group.objects)
        self._ceph.osds[osd].used += round(group.bytes * (group.objects - lacking - had) / max(1, group.objects))
        group.held[osd] = lacking

    def complete(self, group: Group) -> None:
        """Let the up set act, since it has all objects, and delete copies elsewhere."""
        if group.up != group.acting:
            self.remap([group], self._ceph.rng.uniform(*_HANDED_OVER))
            return
        if not group.undersized:
            for number in group.held.keys() - {*group.acting}:
                self.drop(group, number)
        self.count(group)

    def drop(self, group: Group, osd: int) -> None:
        """Delete the OSD's copy."""
        lacking = group.held.pop(osd, group.objects)
        group.partial.discard(osd)
        group.left.pop(osd, None)
        self._ceph.osds[osd].used -= round(group.bytes * (group.objects - lacking) / max(1, group.objects))

    # states and sums

    def count(self, group: Group) -> None:
        """Update the group's state and the sums."""
        state = _state(group)
        now = self._ceph.world.timeline.now
        if state != group.state:
            group.state = state
            group.changed = now
        if not group.undersized:
            group.undersized_since = 0
        elif not group.undersized_since:
            group.undersized_since = now
        new = (state, group.degraded_objects(), group.misplaced_objects())
        if (old := self._counted.get(group)) == new:
            return
        if old is not None:
            self.states[old[0]] -= 1
            if not self.states[old[0]]:
                del self.states[old[0]]
            self.degraded, self.misplaced = self.degraded - old[1], self.misplaced - old[2]
        self.states[new[0]] += 1
        self.degraded, self.misplaced = self.degraded + new[1], self.misplaced + new[2]
        self._counted[group] = new
        self._ceph.note()


def _state(group: Group) -> str:
    """Return the state's words in Ceph's order."""
    if not group.acting:
        return group.state if group.state.startswith("stale+") else f"stale+{group.state}"
    remapped = group.up != group.acting
    if group.peering:
        return "remapped+peering" if remapped else "peering"
    if group.stuck:
        return "down+remapped" if remapped else "down"
    degraded = group.degraded_objects() > 0
    words = ["active"] if group.active else []
    if group.active and not (degraded or group.undersized or remapped):
        words.append("clean")
    job = group.job
    copying = ""
    if job is not None:
        kind = "backfill" if job.backfill else "recovery"
        going = {"backfill": "backfilling", "recovery": "recovering"}[kind]
        copying = going if job.begun else f"{kind}_toofull" if job.too_full else f"{kind}_wait"
    if copying and job is not None and not job.backfill:
        words.append(copying)
    words += ["undersized"] * group.undersized + ["degraded"] * degraded + ["remapped"] * remapped
    if copying and job is not None and job.backfill:
        words.append(copying)
    return "+".join(words if group.active else [*words, "peered"])
