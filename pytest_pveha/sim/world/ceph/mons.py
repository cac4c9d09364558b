"""Mons and managers: which mons are in quorum, which one leads, and which manager is active.

Mons that all hear each other and are a majority elect the one with the lowest rank. If two rooms both hear the
tiebreaker but not each other, only the first gets the quorum. In stretch mode a working quorum stays: a returning mon
takes part, but doesn't take over (ignore_propose_margin; Ceph's sources, ElectionLogic). A lost mon is missed after
10 s (mon_lease 5 s × mon_lease_ack_timeout_factor 2), and an election in which it is silent takes 5 s more
(mon_election_timeout). Until then no map changes, and answers are the old ones. A standby manager takes over when the
active one has sent no beacon for 30 s (mon_mgr_beacon_grace). Source: Ceph's documentation. Measured on Pacific (real
daemons on one machine): writes stall for 15.6 to 16.9 s when a host's mon and OSDs are stopped together.
"""

from collections.abc import Callable

from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.ceph.model import Mon
lazy from pytest_pveha.sim.world.ceph.core import CephCore
lazy from pytest_pveha.sim.world.ceph.wires import Wires

_MISSED = (5.0, 10.0)
"""Seconds until mons that are no majority notice it."""
_REPLACED = (14.0, 15.5)
"""Seconds until a majority has elected without a lost mon."""
_JOINS = (2.0, 5.0)
_TAKES_OVER = (30.0, 34.0)
_SKEW = 0.05
"""mon_clock_drift_allowed."""


class Mons:
    """The mons of one cluster."""

    def __init__(self, ceph: CephCore, network: Wires, mons: list[Mon]) -> None:
        self._ceph = ceph
        self._network = network
        self.all = {mon.name: mon for mon in mons}
        self.quorum: tuple[str, ...] = tuple(self.all)
        """The mons of the last election, by rank."""
        self.epoch = 2 * ceph.rng.randint(8, 40)
        self.since = 0
        self._election: ScheduledEvent | None = None
        self._wanted = self.quorum
        self._waiting: list[Callable[[], None]] = []

    @property
    def leader(self) -> Mon | None:
        """The leading mon, None without a quorum."""
        return self.all[self.quorum[0]] if self.quorum else None

    def alive(self, mon: Mon) -> bool:
        """Return whether the mon's daemon runs."""
        if not mon.node:
            return True
        node = self._ceph.world.nodes[mon.node]
        unit = node.units.get(mon.unit)
        return node.running and unit is not None and unit.active and not node.stopped(mon.unit)

    def talk(self, one: Mon, other: Mon) -> bool:
        """Return whether two mons hear each other."""
        return one is other or self._network.mons_talk(one, other)

    def working(self) -> bool:
        """Return whether there is a quorum that can act."""
        leader = self.leader
        if leader is None or not self.alive(leader):
            return False
        heard = [name for name in self.quorum if self.alive(self.all[name]) and self.talk(leader, self.all[name])]
        return 2 * len(heard) > len(self.all)

    def commits(self) -> bool:
        """Return whether the quorum can change the cluster's maps: every mon in it has to agree."""
        leader = self.leader
        mons = [self.all[name] for name in self.quorum]
        return leader is not None and all(self.alive(mon) and self.talk(leader, mon) for mon in mons)

    def reached_from(self, host: str, *, in_its_room: bool = False) -> bool:
        """Return whether clients on that host reach a mon in a working quorum.

        In stretch mode OSDs use only the mons of their own room (Ceph's documentation, "Stretch clusters").
        """
        room = self._ceph.world.nodes[host].spec.room
        mons = [self.all[name] for name in self.quorum if not in_its_room or self.all[name].room == room]
        return self.working() and any(self.alive(mon) and self._network.reaches_mon(host, mon) for mon in mons)

    def state(self, mon: Mon) -> str:
        """Return the mon's state as asked on its own machine: leader, peon, or probing outside a quorum."""
        leader = self.leader
        if (
            leader is None
            or mon.name not in self.quorum
            or (self._wanted != self.quorum and mon.name not in self._wanted)
        ):
            return "probing"
        return "leader" if mon is leader else "peon"

    def heard_from(self, host: str) -> bool:
        """Return whether a mon of the last quorum takes questions from that host; it does until it notices the loss.

        Measured on 16.2.15: with two of three mons gone the third answers for 9 s more, as if all were there.
        """
        network = self._network
        return any(self.alive(self.all[name]) and network.reaches_mon(host, self.all[name]) for name in self.quorum)

    def when_working(self, act: Callable[[], None]) -> None:
        """Call ``act`` once there is a quorum that can change the maps."""
        if act not in self._waiting:
            self._waiting.append(act)

    def follow(self) -> None:
        """Check whether the mons need an election."""
        wanted = self._majority()
        if wanted == self._wanted and (self._election is not None or wanted == self.quorum):
            self._tell_waiting()
            return
        self._wanted = wanted
        if self._election is not None:
            self._election.cancel()
            self._election = None
        if wanted == self.quorum:
            self._tell_waiting()
            return
        if not wanted:
            # the remaining mons keep probing, and none answers
            seconds = self._ceph.rng.uniform(*_MISSED)
        else:
            seconds = self._ceph.rng.uniform(*(_JOINS if set(self.quorum) <= {*wanted} else _REPLACED))
        self._election = self._ceph.world.timeline.after(seconds, self._elected, "the mons have elected")

    def _majority(self) -> tuple[str, ...]:
        """Return the mons that could be in quorum together, by rank."""
        alive = [mon for mon in self.all.values() if self.alive(mon)]
        alive = self._ceph.world.points.ask("mon_order", alive)
        if self._ceph.spec.stretch:
            alive.sort(key=lambda mon: mon.name not in self.quorum)
        best: list[Mon] = []
        for mon in alive:
            group = [mon]
            for other in alive:
                if other is not mon and all(self.talk(other, one) for one in group):
                    group.append(other)
            if 2 * len(group) > len(self.all) and len(group) > len(best):
                best = group
        return tuple(mon.name for mon in sorted(best, key=lambda mon: mon.rank))

    def _elected(self) -> None:
        self._election = None
        self.quorum = self._wanted
        self.epoch += 2
        self.since = self._ceph.world.timeline.now
        self._ceph.world.truth("mon_quorum", {"mons": list(self.quorum)})
        self._tell_waiting()
        self._ceph.changed_mons()

    def _tell_waiting(self) -> None:
        if self.commits():
            waiting = self._waiting
            self._waiting = []
            for act in waiting:
                act()

    def skewed(self) -> dict[str, float]:
        """Return the mons in quorum whose clocks differ too much from the leader's, and by how many seconds."""
        offsets = {name: self._offset(self.all[name]) for name in self.quorum}
        first = offsets[self.quorum[0]] if self.quorum else 0.0
        return {name: offset - first for name, offset in offsets.items() if abs(offset - first) > _SKEW}

    def offsets(self) -> dict[str, float]:
        """Return how many seconds each mon's clock differs from the leader's."""
        first = self._offset(self.all[self.quorum[0]]) if self.quorum else 0.0
        return {name: self._offset(self.all[name]) - first for name in self.quorum}

    def _offset(self, mon: Mon) -> float:
        return self._ceph.world.nodes[mon.node].clock_offset if mon.node else 0.0


class Managers:
    """The managers of one cluster: one is active, the others stand by."""

    def __init__(self, ceph: CephCore, mons: Mons, hosts: list[str]) -> None:
        self._ceph = ceph
        self._mons = mons
        self.hosts = hosts
        self.active = ceph.rng.choice(hosts) if hosts else ""
        self.epoch = ceph.rng.randint(10, 99)
        self.since = 0
        self._change: ScheduledEvent | None = None

    def alive(self, host: str) -> bool:
        """Return whether the manager runs and reaches the mons."""
        node = self._ceph.world.nodes[host]
        unit = node.units.get(f"ceph-mgr@{host}")
        runs = node.running and unit is not None and unit.active and not node.stopped(unit.name)
        return runs and self._mons.reached_from(host)

    @property
    def works(self) -> bool:
        """Whether the active manager reports the placement groups to the mons."""
        return bool(self.active) and self.alive(self.active)

    def standbys(self) -> list[str]:
        """Return the hosts of the standby managers."""
        return [host for host in self.hosts if host != self.active and self.alive(host)]

    def follow(self) -> None:
        """Check whether a standby manager has to take over."""
        if self.works:
            if self._change is not None:
                self._change.cancel()
                self._change = None
            return
        if self._change is None and (self.active or self.standbys()):
            seconds = self._ceph.rng.uniform(*_TAKES_OVER) if self.active else 1.0
            self._change = self._ceph.world.timeline.after(seconds, self._take_over, "a manager takes over")

    def _take_over(self) -> None:
        self._change = None
        if self.works:
            return
        if not self._mons.working():
            self._mons.when_working(self.follow)
            return
        ready = self.standbys()
        self.active = ready[0] if ready else ""
        self.epoch += 1
        self.since = self._ceph.world.timeline.now
        self._ceph.world.truth("mgr", {"active": self.active})
        self._ceph.note()
