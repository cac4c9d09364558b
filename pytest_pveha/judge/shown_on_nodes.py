"""Finds out whether a run saw a guest's hardware, networks and storages work on the nodes that would recover it."""

from collections.abc import Mapping, Sequence
from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.guest_outages import stays_of
from pytest_pveha.judge.intervals import ValuePeriod, touches
from pytest_pveha.judge.outages import asked_by
from pytest_pveha.judge.records import RunFacts, TestFacts
from pytest_pveha.judge.recovery_times import undamaged
from pytest_pveha.logbook.kinds import GuestOutlook, OutlookLine, Timed

FAILED: Final = "failed"
UNSEEN: Final = "unknown"
PASSED: Final = "passed"
_WORST_FIRST: Final = (FAILED, UNSEEN, PASSED)

_OVER_NETWORK: Final = ("icmp", "tcp", "connect", "http")


def _only_node_at(stays: Sequence[tuple[str, ValuePeriod]], moment: int) -> str | None:
    """Return the node that ran the guest at that moment; None during a live migration, when two did."""
    nodes = {node for node, stay in stays if touches((moment, moment), [stay.possibly])}
    return nodes.pop() if len(nodes) == 1 else None


class ShownOnNodes:
    """The evidence of one run.

    Args:
        boots: those that this run measured.
    """

    def __init__(self, facts: RunFacts, outlook: OutlookLine, boots: Mapping[str, Timed]) -> None:
        """Collect from the run's intact tests on which nodes each guest responded, and which storages it used there."""
        self._trials = facts.trials
        self._boots = boots  # guest → its boot time in this run, and the nodes on which it booted
        self._storages: dict[str, list[str]] = {}  # guest → the storages of its disks
        for sid, storage in outlook.disks:
            self._storages.setdefault(sid, []).append(storage)
        self._guests = outlook.guests
        self._reached: set[tuple[str, str]] = set()
        """Guests, each with a node on which it responded over the network."""
        self._in_use: set[tuple[str, str]] = set()
        """Storages, each with a node on which a guest with a disk there responded."""
        # the tests of a group of copies have the same observations
        for test in {test.group or test.id: test for test in undamaged(facts)}.values():
            for sid in scene.running(test):
                self._note_responses(test, sid)

    def of(self, sid: str, guest: GuestOutlook) -> dict[str, str]:
        """Return whether the guest's hardware, network and storage were seen to work on its recovery nodes.

        Each is "passed", "failed" or "unknown". If HA has a choice of nodes, the worst one counts.
        """
        if not (guest.restarts and guest.nodes):
            return {}
        needs = {"hardware": self._hardware, "network": self._network, "storage": self._storage}
        if not guest.has_nic:
            del needs["network"]
        outcomes = {}
        for need, outcome_on in needs.items():
            outcomes[need] = min((outcome_on(sid, node) for node in guest.nodes), key=_WORST_FIRST.index)
        return outcomes

    def _note_responses(self, test: TestFacts, sid: str) -> None:
        """Note on which nodes the guest responded. Its storages work there, and its network if the probe used it."""
        stays = stays_of(test, sid)
        for probe, streaks in test.probes(sid).items():
            kind = asked_by(test, probe)
            if kind == "process":
                continue
            for streak in streaks:
                node = _only_node_at(stays, streak.last) if streak.answer == "good" else None
                if node is None:
                    continue
                self._in_use.update((storage, node) for storage in self._storages.get(sid, ()))
                if kind in _OVER_NETWORK:
                    self._reached.add((sid, node))

    def _hardware(self, sid: str, node: str) -> str:
        booted = sid in self._boots and node in self._boots[sid].nodes
        return self._by_trials("hardware", sid, node, by_itself=booted)

    def _network(self, sid: str, node: str) -> str:
        """A probe uses one network, and we can't tell which. So it says nothing about a guest that has several."""
        networks = {trial.subject for trial in self._trials if trial.what == "network" and sid in trial.guests}
        configured = self._guests.get(sid, GuestOutlook()).links
        has_only_one = max(len(networks), len(configured)) <= 1
        return self._by_trials("network", sid, node, by_itself=(sid, node) in self._reached and has_only_one)

    def _storage(self, sid: str, node: str) -> str:
        needed = {(storage, node) for storage in self._storages.get(sid, ())}
        return PASSED if needed and needed <= self._in_use else UNSEEN

    def _by_trials(self, what: str, sid: str, node: str, *, by_itself: bool) -> str:
        """Return "failed" if a trial of ``what`` failed for the guest on that node, or else "passed" or "unknown".

        It has passed if all these trials did, or if the guest has shown it ``by_itself``.
        """
        outcomes = set()
        for trial in self._trials:
            is_about_node = trial.node in (node, "")  # a trial without a node couldn't be made anywhere
            if trial.what == what and is_about_node and sid in trial.guests:
                outcomes.add(trial.outcome)
        if FAILED in outcomes:
            return FAILED
        return PASSED if by_itself or outcomes == {PASSED} else UNSEEN
