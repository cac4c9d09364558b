"""Start, pace and stop a test's observations: probes of guests and nodes, canaries, and witnesses that poll nodes."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, UsageError
from pytest_pveha.base.passes import no_pass
from pytest_pveha.faults.fault import Reach
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.measures.slowness import ENOUGH, FEW
from pytest_pveha.judge.measures.writes import mean_of, write_ratio
from pytest_pveha.judge.rules import WATCHERS
from pytest_pveha.observe.arbiters import MonWitness
from pytest_pveha.observe.condition import wait_until
from pytest_pveha.observe.ha import answering
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.observe.watchers.canary_writes import CanaryWrites
from pytest_pveha.observe.watchers.ceph_witness import CephWitness
from pytest_pveha.observe.watchers.cluster_tasks import ClusterTasks
from pytest_pveha.observe.watchers.guest_processes import guest_processes
from pytest_pveha.observe.watchers.probe_rates import many_agents, rates
from pytest_pveha.observe.watchers.registry import Watchers, named
from pytest_pveha.observe.watchers.sampler import MOST_OPEN, PortTarget
from pytest_pveha.observe.watchers.sampler_process import sampler
from pytest_pveha.observe.watchers.slow_probes import SlowProbes, slow_probes
from pytest_pveha.observe.watchers.vm_counters import vm_counters
from pytest_pveha.observe.watchers.witness import Witness
from pytest_pveha.scenario.answer_times import AnswerTimes
from pytest_pveha.scenario.guest_networks import GuestNetworks
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.scene_line import scene_line
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import ALREADY_DOWN, refusal

BEFORE_FAULT = 5.0
"""Least seconds of fast probing before a test's first fault. The slowest probe is asked twice in that time."""

SPARE_PROBES = 2
"""Extra probes before a test's first fault, because the last probes may still be unanswered."""

BEFORE_LATER_FAULT = 2.0
"""Seconds before a later fault of the same test, in which the probes become fast again."""

EXTRA_PROBING = 100.0
"""Most seconds for timing more answers, before a fault and after it."""

SAMPLER_DELAY = 0.1
"""Seconds in which a sampler in another process has reported its response times."""

CATCH_UP = 10.0
"""Seconds in which every probe is asked again."""

MEMBER_BOOTS = 600.0
"""Seconds in which a service's member without HA responds again after the heal of a fault."""

CANARIES_WRITE = 8 * SECOND
"""Nanoseconds for which canaries write before a fault: enough for 30 writes, even if only four succeed in a second."""


class Slowdown(NamedTuple):
    sid: str
    what: str
    """The words for the timed operation."""
    ratio: Measured
    """The new time divided by the old one."""


class Watch:
    """The probes, canaries and witnesses of one test."""

    def __init__(
        self, observer: Observer, run: str, before: Snapshot, objectives: Objectives, addresses: Addresses | None = None
    ) -> None:
        """``before`` is the site's state before the test. Probes follow a changed address only with ``addresses``."""
        site = observer.site
        self._observer = observer
        self._response_times = AnswerTimes(observer.write)
        self._watched_guests: set[str] = set()
        """The guests that the test watches itself."""
        self._sampler = sampler(site.clock, self._response_times.write, site.probes_per_second)
        self._slow_probes = SlowProbes(observer)
        self._witnesses: list[Witness | CephWitness | MonWitness] = []
        self._waits_before_reading = observer.waits
        self._before = before
        self._objectives = objectives
        self._running_before: set[str] = set()
        for sid, placement in before.guests.items():
            if Placement.of(placement).state == "running":
                self._running_before.add(sid)
        running_in_inventory = self._running_before.intersection(site.guests.sids)
        self._watchers = Watchers(observer, running_in_inventory, addresses, self._probe_ports_slowly)
        self._watches_whole_site = False
        self._tasks = ClusterTasks(observer)
        self._watches_ceph = False
        self._has_baseline = False
        self._is_fault_active = False
        self._writing_since: int | None = None
        """When the last canary that the test watches began to write (mono ns)."""
        self._fast_depth = 0
        """How many blocks of ``fast`` are open."""
        self._affected: frozenset[str] = frozenset()
        """The guests that the present faults, or the last ones, reach."""
        self._rates: dict[str, int] = {}
        """A guest or service → its probes per second; empty while none is limited."""
        self._many_agents = many_agents(site.guests)
        self._ever_affected: set[str] = set()
        """The guests that a fault of this test has reached. Their agents are asked even if there are many."""
        self.networks = GuestNetworks(observer)
        self.ledger = CanaryWrites(observer, run)
        """The record of the canaries' writes."""
        observer.afresh("watchdog/")  # this test's journal must name it too, although it hasn't changed
        observer.guest_answers.begin(self._sampler, self._slow_probes)

    def add(self, *subjects: Guests | Guest | Nodes | Node) -> None:
        """Probe these guests and nodes until the test ends, and start writing in the guests that are canaries.

        Raises:
            UsageError: a guest has no probe in the inventory.
        """
        guests: list[Guest] = []
        nodes: list[Node] = []
        for subject in subjects:
            if isinstance(subject, Guest):
                guests.append(subject)
            elif isinstance(subject, Guests):
                guests.extend(subject)
            elif isinstance(subject, Node):
                nodes.append(subject)
            else:
                nodes.extend(subject)

        targets = _guest_targets(guests) + _node_targets(nodes)
        for guest in guests:
            self._watched_guests.add(guest.sid)
        self._limit_probe_rates()
        self._sampler.watch(targets)
        has_new_canary = self.ledger.start(guests)
        if has_new_canary:
            self._writing_since = self._observer.site.clock.now().mono
        self._start_slow_probes(guests)

    def focus(self, victims: Collection[str], reach: Reach) -> None:
        """Give priority to the guests that a fault affects, in case there are too many guests to probe all fast."""
        hit_nodes_and_guests = {*victims, *reach.nodes, *reach.guests.emptied, *reach.guests.down, *reach.guests.hung}
        guests = []
        for guest in self._observer.site.guests:
            if guest.sid in hit_nodes_and_guests or self._last_known_node(guest.sid) in hit_nodes_and_guests:
                guests.append(guest)

        sids = frozenset(guest.sid for guest in guests)
        if self._is_fault_active:  # the new fault is nested in another
            self._affected |= sids
        else:
            self._affected = sids
        self._ever_affected |= sids
        self._limit_probe_rates()
        self._start_slow_probes(guests)

    def _last_known_node(self, sid: str) -> str:
        """Return the guest's node according to HA, or else the guest's node before the test."""
        placement = self._observer.last(f"service/{sid}") or self._before.guests.get(sid, "")
        return Placement.of(placement).node

    def _limit_probe_rates(self) -> None:
        """Limit each guest's probes per second if the site has too many ports to probe all at the full rate.

        Guests that a fault affects have priority, and services keep the full rate.
        """
        site = self._observer.site
        watched_ports = {}
        total_ports = 0
        for guest in site.guests:
            total_ports += len(guest.probes)
            if guest.sid in self._watched_guests and guest.probes:
                watched_ports[guest.sid] = len(guest.probes)

        self._rates = rates(watched_ports, self._affected, site.probes_per_second)
        if not self._rates:  # the watched guests fit the budget
            if total_ports <= MOST_OPEN:
                return
            # there are too many ports to probe at one moment, so the sampler still has to ration the probes
            self._rates = dict.fromkeys(site.guests.sids, site.probes_per_second)
        for service in site.services:
            self._rates[service.subject] = site.probes_per_second
        self._sampler.ration(self._rates)

    def _start_slow_probes(self, guests: Iterable[Guest]) -> None:
        """Start the probes that take longer than a TCP connect, such as a ping of the QEMU guest agent.

        On a site with many agents, skip the agent of a guest that has a port probe and that no fault has affected. The
        judge times such a guest by its ports, and sees its end in the node's process table.
        """
        probed_by_port_only = self._observer.guest_answers.by_port_alone
        all_probes = []
        for guest in guests:
            skip_agent = self._many_agents and bool(guest.probes) and guest.sid not in self._ever_affected
            probed_guest = replace(guest, agent=False) if skip_agent else guest
            probes = slow_probes(self._observer, probed_guest)
            all_probes += probes
            if skip_agent and not probes:
                probed_by_port_only.add(guest.sid)
            else:
                probed_by_port_only.discard(guest.sid)
        self._slow_probes.watch(all_probes)

    def add_witness(self, witness: Witness | CephWitness | MonWitness) -> None:
        """Let the witness, which queries nodes or Ceph, run now and at every poll until the test ends."""
        if isinstance(witness, CephWitness):
            self._watches_ceph = True
        self._witnesses.append(witness)
        self._observer.add_listener(witness)
        self._observer.look()

    def ask_witnesses(self) -> None:
        """Make every witness read now, even out of turn."""
        with no_pass():
            for witness in self._witnesses:
                witness.ask_now()

    def read_after_waits(self) -> None:
        """Read the cluster and ask the witnesses again if the test has waited, so that no claim rests on older values.

        A wait asks its own questions, and may see a change seconds before the next regular reading does.
        """
        if self._observer.waits == self._waits_before_reading:
            return
        self.ask_witnesses()
        self._observer.look()
        self._waits_before_reading = self._observer.waits

    def watch_whole_site(self) -> None:
        """Record the site's initial state, and start watching all guests, services and cluster tasks. Idempotent.

        The judge needs this for the rules that every test must meet, such as that no guest runs on two nodes.
        """
        if self._watches_whole_site:
            return
        site = self._observer.site
        scene_line(site, self._before, self._objectives).write_to(self._observer.write)
        self._limit_probe_rates()
        self._probe_ports_slowly(*site.guests)
        self._start_slow_probes(site.guests)
        self.add_services()
        self.ledger.start(guest for guest in site.guests if guest.canary and guest.sid in self._watchers.running)
        self._watches_whole_site = True
        for name in WATCHERS:
            self._watchers.start(named(name))
        self._observer.add_listener(self._tasks)

    def add_services(self) -> None:
        """Probe the inventory's services, and its guests without HA, until the test is over. Idempotent."""
        site = self._observer.site
        addresses = [service.address for service in site.services]
        if addresses or site.without_ha:
            self._sampler.watch(_guest_targets(addresses))
            self._probe_ports_slowly(*site.without_ha)
            self._start_slow_probes([*addresses, *site.without_ha])

    def await_members(self) -> None:
        """Before a further fault, wait until the guests without HA that belong to a service respond again.

        No test waits for these guests, and the next fault could take down a service's only other member.

        Raises:
            PreflightRefused: a member that ran before the test doesn't respond.
        """
        site = self._observer.site
        members: set[str] = set()
        for service in site.services:
            members.update(service.members)
        running_members = members & self._running_before
        awaited = Guests(guest for guest in site.without_ha if guest.sid in running_members)
        is_first_fault = not self._watches_whole_site
        if is_first_fault or not awaited:
            return

        try:
            wait_until(answering(awaited), MEMBER_BOOTS, self._observer)
        except (NotMet, CantTell) as error:
            raise refusal(
                ALREADY_DOWN,
                f"a service's member isn't back from the last fault, so the next one wasn't injected: "
                f"{error.last_seen}; check that it starts with its node (`onboot`)",
            ) from error

    def for_moves(self, moving: Iterable[str]) -> None:
        """Watch the whole site while these guests may move or restart at any moment, as all may in an update."""
        self._tasks.in_update = True
        self.ledger.steadily(moving)
        self.watch_whole_site()

    def _probe_ports_slowly(self, *guests: Guest) -> None:
        """Connect to these guests at their present addresses, at least once a second."""
        guests_with_ports = [guest for guest in guests if guest.probes]
        self._sampler.watch(_guest_targets(guests_with_ports, slow=True))

    def slowdowns(self, places: Mapping[str, str], seconds: float) -> Iterator[Slowdown]:
        """Time the guests' responses and writes for ``seconds``, and compare with the times before the first fault.

        Args:
            places: guest id → the guest's present node.
        """
        clock = self._observer.site.clock
        with self.fast(), self.ledger.timing(places) as writes:
            self._response_times.afresh(clock.now().mono)
            self.mark()
            clock.sleep(seconds)
            self.mark()
            clock.sleep(SAMPLER_DELAY)
        for sid in places:
            for ratio in self._response_times.slowdowns(sid):
                yield Slowdown(sid, "its responses take", ratio)
        for sid, (before, now) in writes.items():
            if before.total() >= FEW and now:
                yield Slowdown(sid, "its writes take", write_ratio(mean_of(before), mean_of(now)))

    def failed_requests(self) -> list[Finding]:
        """Return a finding for each VM whose disk requests have failed since the first fault."""
        counters = self._watchers.started(vm_counters)
        return [] if counters is None else counters.failed()

    def catch_up(self) -> None:
        """Give the probes time to see the end of an outage, such as of a container that has just come home."""
        site = self._observer.site
        should_respond = []
        for guest in (*site.guests, *site.without_ha):
            if guest.sid in self._running_before:
                should_respond.append(guest)
        for service in site.services:
            should_respond.append(service.address)

        answers = self._observer.guest_answers
        deadline = site.clock.deadline(CATCH_UP)
        while any(answers.silent(guest) for guest in should_respond) and deadline.remaining() > 0:
            site.clock.sleep(0.5)

    def note_tasks(self, victims: Collection[str]) -> None:
        """Record the tasks that the cluster ran during the test, which may explain why guest processes ended.

        Args:
            victims: the nodes on which a fault already explains the end of the guests.
        """
        processes = self._watchers.started(guest_processes)
        ended = {} if processes is None else processes.ended
        unexplained_ends = []
        for node in self._observer.site.nodes:
            if node.name in ended and node.name not in victims:
                unexplained_ends.append((node, ended[node.name]))
        self._tasks.write(unexplained_ends)

    def mark(self) -> None:
        """Record the response times so far, and begin a new measuring period."""
        self._sampler.mark()

    def collect_response_times(self, *, judged: bool = False) -> bool:
        """End the measuring period, but keep probing while a watched guest's response times vary too much to compare.

        Returns whether extra probing was needed. There is none during a fault, or if the test breaks nothing.

        Args:
            judged: claims will compare these response times, so also keep probing while there are too few.
        """
        clock = self._observer.site.clock
        deadline = clock.deadline(EXTRA_PROBING)
        self.mark()
        if not self._has_baseline or not self._watched_guests or self._is_fault_active:
            return False

        probed_longer = False
        while not deadline.expired():
            if not clock.simulated:
                clock.sleep(SAMPLER_DELAY)
            if not self._needs_more_responses(judged=judged):
                break
            probed_longer = True
            with self.fast():
                clock.sleep(BEFORE_LATER_FAULT)
                self._observer.look()
            self.mark()
        return probed_longer

    def _needs_more_responses(self, *, judged: bool) -> bool:
        """Return whether the response times vary too much to compare, or are too few for a claim (if ``judged``)."""
        if self._response_times.vary(self._watched_guests):
            return True
        return judged and self._response_times.scarce(self._watched_guests)

    @contextmanager
    def fast(self) -> Iterator[None]:
        """Probe at the fast rate during the block. Blocks may nest; the outermost one restores the slow rate."""
        self._sampler.fast()
        self._fast_depth += 1
        try:
            yield
        finally:
            self._fast_depth -= 1
            if not self._fast_depth:
                self._sampler.slow()

    def take_baseline(self, *, compares: bool = True) -> None:
        """Collect enough responses and writes for a comparison with those after a fault. Call this inside ``fast``.

        Before a later fault of the same test, the baseline exists, and the probes only need a moment to speed up.

        Args:
            compares: False if it only matters which guests respond, and not how fast.
        """
        site = self._observer.site
        self.add_services()
        if self._has_baseline:
            site.clock.sleep(BEFORE_LATER_FAULT)
        else:
            slowest_rate = min(self._rates.values(), default=site.probes_per_second)
            seconds_for_enough = ((ENOUGH if compares else 1) + SPARE_PROBES) / slowest_rate
            site.clock.sleep(max(BEFORE_FAULT, seconds_for_enough))

        deadline = site.clock.deadline(EXTRA_PROBING)
        while self._slow_probes.starting and not deadline.expired():
            site.clock.sleep(SAMPLER_DELAY)
        self._has_baseline = True
        # the canaries, in which we keep writing, need some writes before the fault too
        if self._writing_since is not None:
            site.clock.sleep_until(self._writing_since + CANARIES_WRITE)

    @contextmanager
    def closely(self, victims: Collection[str]) -> Iterator[bool]:
        """Take a baseline, then probe fast during the block, in which the caller prepares, injects and heals a fault.

        Yields whether the baseline took longer than a few seconds. Canaries are guests in which we keep writing, to
        detect lost writes. Those on the victims are read more often during the block. If the test watches Ceph, all
        are, because Ceph spreads every disk over all nodes.
        """
        clock = self._observer.site.clock
        is_outermost = self._fast_depth == 0
        took_long = False
        if self._watches_ceph:
            self.ledger.closely()
        else:
            self.ledger.closely(victims)

        try:
            with self.fast():
                if is_outermost:  # otherwise the probes have long been fast
                    self.take_baseline()
                    took_long = self.collect_response_times()
                    self._is_fault_active = True
                is_first_fault = self._response_times.broken_at is None
                if is_outermost or is_first_fault:
                    took_long |= self.ledger.catch_up()  # waits until the frequent reads have begun
                if is_first_fault:  # the responses and writes so far are the baseline
                    self._response_times.broken_at = clock.now().mono
                    self.mark()
                    self.ledger.breaking()
                yield took_long
        finally:
            self.ledger.read_rarely()
            if is_outermost:
                self._response_times.afresh(clock.now().mono)
                self.mark()
                self._is_fault_active = False

    def stop(self) -> None:
        """Record the last responses, and stop all probes, watchers and witnesses, even if stopping one fails."""
        self._observer.remove_listener(self._tasks)
        with ExitStack() as stopping:
            for witness in reversed(self._witnesses):
                self._observer.remove_listener(witness)
                stopping.callback(witness.stop)
            stopping.callback(self._sampler.stop)
            stopping.callback(self._slow_probes.stop)
            stopping.callback(self.networks.stop)
            stopping.callback(self._watchers.stop)
        self._observer.guest_answers.end()


def _guest_targets(guests: Iterable[Guest], *, slow: bool = False) -> list[PortTarget]:
    """Return a target for each probed port of the guests. Raises UsageError if a guest has no probe of any kind."""
    targets = []
    for guest in guests:
        if not guest.probes and not guest.asked_slowly:
            raise UsageError(f"guest {guest.sid} has no probe in the inventory; add one under guests.probes")
        for number, probe in enumerate(guest.probes, 1):
            name = f"tcp:{guest.sid}"
            if len(guest.probes) > 1:
                name += f":{number}"
            targets.append(PortTarget(name, guest.sid, probe.target, probe.port, slow=slow))
    return targets


def _node_targets(nodes: Iterable[Node]) -> list[PortTarget]:
    """Return a target for each node's API port. One probe a second shows a node's death without flooding its log."""
    targets = []
    for node in nodes:
        if node.addresses:
            host, port = node.addresses[0]
            name = f"node:{node.name}"
            targets.append(PortTarget(name, name, host, port, slow=True))
    return targets
