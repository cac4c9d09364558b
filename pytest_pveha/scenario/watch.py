"""What watches during a test: probes of guests and nodes, the canaries, and witnesses that ask the nodes themselves."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import CantTell, NotMet, SiteError, UsageError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.measures.slowness import ENOUGH, FEW
from pytest_pveha.judge.measures.writes import mean_of, write_ratio
from pytest_pveha.judge.rules import WATCHERS
from pytest_pveha.observe.arbiters import MonWitness
from pytest_pveha.observe.audits import CLUSTER
from pytest_pveha.observe.ceph_facts.ceph_clients import guests_on_ceph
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
from pytest_pveha.record.kinds import SceneCanary, SceneGuest, SceneLine, SceneService
from pytest_pveha.scenario.answer_times import AnswerTimes
from pytest_pveha.scenario.objectives import Default, Objectives
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import ALREADY_DOWN, refusal

BEFORE_FAULT = 5.0
"""Least seconds of fast probing before a test's first fault. The slowest probe is asked twice in that time."""

SPARE = 2
"""Questions before a test's first fault beyond those that are enough: the last ones may not be answered yet."""

AGAIN = 2.0
"""Seconds before a later fault of the same test, in which the probes become fast again."""

LONGER = 100.0
"""Most seconds for timing more answers, before a fault and after it."""

TOLD = 0.1
"""Seconds in which a sampler in another process has told how long the answers took."""

CATCH_UP = 10.0
"""Seconds in which every probe is asked again."""

MEMBER_BOOTS = 600.0
"""Seconds in which a service's member without HA responds again after the heal of a fault."""

CANARIES_WRITE = 8 * SECOND
"""Nanoseconds for which canaries write before a fault: enough for 30 writes, even if only four succeed in a second."""


class Watch:
    """Everything that watches during one test."""

    def __init__(
        self, observer: Observer, run: str, before: Snapshot, objectives: Objectives, addresses: Addresses | None = None
    ) -> None:
        """``before`` is the site as it is before the test. Without ``addresses`` no guest is followed to a new one."""
        site = observer.site
        self._observer = observer
        self._times = AnswerTimes(observer.write)
        self._timed: set[str] = set()
        """The guests that the test watches itself."""
        self._sampler = sampler(site.clock, self._times.write, site.probes_per_second)
        self._slow_probes = SlowProbes(observer)
        self._witnesses: list[Witness | CephWitness | MonWitness] = []
        self._before, self._objectives = before, objectives
        self._ran = {sid for sid, was in before.guests.items() if Placement.of(was).state == "running"}
        self._watchers = Watchers(observer, self._ran.intersection(site.guests.sids), addresses, self._probe_slowly)
        self._for_rules = False
        self._tasks = ClusterTasks(observer)
        self._all_canaries = False
        self._has_baseline = self._broken = False
        self._writing_since: int | None = None
        """When the last canary that the test watches began to write (mono ns)."""
        self._depth = 0
        self._affected: frozenset[str] = frozenset()
        """The guests that the present faults, or the last ones, reach."""
        self._rates: dict[str, int] = {}
        self._many_agents = many_agents(site.guests)
        self._with_agent: set[str] = set()
        """The guests that a fault of this test has reached. Their agents are asked even if there are many."""
        self.ledger = CanaryWrites(observer, run)
        """What the canaries write."""
        observer.guest_answers.begin(self._sampler, self._slow_probes)

    def add(self, *subjects: Guests | Guest | Nodes | Node) -> None:
        """Probe these until the test is over, and write into the canaries among them.

        Raises:
            UsageError: a guest has no probe in the inventory.
        """
        probes: list[PortTarget] = []
        guests: list[Guest] = []
        for subject in subjects:
            if isinstance(subject, Guest | Guests):
                guests += [subject] if isinstance(subject, Guest) else subject
            else:
                nodes = [subject] if isinstance(subject, Node) else list(subject)
                probes += [probe for node in nodes for probe in _node_probes(node)]
        probes[:0] = [probe for guest in guests for probe in _guest_probes(guest)]
        self._timed.update(guest.sid for guest in guests)
        self._ration()
        self._sampler.watch(probes)
        if self.ledger.start(guests):
            self._writing_since = self._observer.site.clock.now().mono
        self._ask_slowly(guests)

    def focus(self, victims: Collection[str], reach: Reach) -> None:
        """Prefer the guests that this fault reaches, if there are too many to probe all closely."""
        observer, loss = self._observer, reach.guests
        reached = {*victims, *reach.nodes, *loss.emptied, *loss.down, *loss.hung}

        def node_of(sid: str) -> str:
            return Placement.of(observer.last(f"service/{sid}") or self._before.guests.get(sid, "")).node

        guests = [guest for guest in observer.site.guests if guest.sid in reached or node_of(guest.sid) in reached]
        sids = frozenset(guest.sid for guest in guests)
        self._affected = sids | self._affected if self._broken else sids
        self._with_agent |= sids
        self._ration()
        self._ask_slowly(guests)

    def _ration(self) -> None:
        """Cap the rate of probes; see ``probe_rates``. The ports of guests that aren't watched count once a second."""
        site = self._observer.site
        ports = {guest.sid: len(guest.probes) for guest in site.guests if guest.sid in self._timed and guest.probes}
        self._rates = rates(ports, self._affected, site.probes_per_second)
        if not self._rates and sum(len(guest.probes) for guest in site.guests) > MOST_OPEN:
            self._rates = dict.fromkeys(site.guests.sids, site.probes_per_second)  # too many to ask at one moment
        if self._rates:
            self._rates |= {service.subject: site.probes_per_second for service in site.services}
            self._sampler.ration(self._rates)

    def _ask_slowly(self, guests: Iterable[Guest]) -> None:
        """Start these guests' slow probes. Of many agents, only those are asked that a measure may depend on.

        The judge times a guest by its ports if it has any, and sees the end of any guest in its node's process table.
        """
        alone = self._observer.guest_answers.by_port_alone
        for guest in guests:
            spared = self._many_agents and guest.probes and guest.sid not in self._with_agent
            probes = slow_probes(self._observer, replace(guest, agent=False) if spared else guest)
            self._slow_probes.watch(probes)
            (alone.add if spared and not probes else alone.discard)(guest.sid)

    def add_witness(self, witness: Witness | CephWitness | MonWitness) -> None:
        """Ask the witness at every look until the test is over, and now."""
        self._all_canaries = self._all_canaries or isinstance(witness, CephWitness)
        self._witnesses.append(witness)
        self._observer.add_listener(witness)
        self._observer.look()

    def ask_witnesses(self) -> None:
        """Let the witnesses ask all nodes now, or they might take two faults in quick succession for one."""
        for witness in self._witnesses:
            if isinstance(witness, Witness):
                witness.ask_now()

    def for_every_rule(self) -> None:
        """Watch what the rules for every test need (``judge.rules``), and write how the site was. Idempotent."""
        if self._for_rules:
            return
        site, objectives = self._observer.site, self._objectives
        rto = {guest.sid: objectives.rto.of(guest) for guest in site.guests}
        stall = {guest.sid: objectives.write_stall.of(guest) for guest in site.guests if site.has_ceph}
        canaries = [guest for guest in site.guests if guest.canary]
        rpo = {guest.sid: objectives.rpo.of(guest) for guest in self._replicated(canaries)}
        on_ceph = self._may_lie_on_ceph(canaries) if site.has_ceph and canaries else set()
        SceneLine(
            nodes=list(site.nodes.names),
            guests={
                sid: SceneGuest(was, sid in self._before.services, rto.get(sid), stall.get(sid))
                for sid, was in sorted(self._before.guests.items())
            },
            canaries={
                guest.sid: SceneCanary(
                    stall=objectives.write_stall.of(guest),
                    rpo=rpo.get(guest.sid, 0.0),
                    ceph=guest.sid in on_ceph,
                )
                for guest in canaries
            },
            slowdown=objectives.slowdown,
            slowdown_is_default=isinstance(objectives.slowdown, Default),
            settle=objectives.settle,
            audits=[audit.name for audit in CLUSTER if site.cluster.proxmox or not audit.of_proxmox],
            services={one.subject: SceneService(one.members, one.needs, one.rto) for one in site.services} or None,
        ).write_to(self._observer.write)
        self._ration()
        self._probe_slowly(*site.guests)
        self._ask_slowly(site.guests)
        self.add_services()
        self.ledger.start(guest for guest in canaries if guest.sid in self._watchers.running)
        self._for_rules = True
        for name in WATCHERS:
            self._watchers.start(named(name))
        self._observer.add_listener(self._tasks)

    def add_services(self) -> None:
        """Probe the inventory's services, and its guests without HA, until the test is over. Idempotent."""
        site = self._observer.site
        addresses = [service.address for service in site.services]
        if addresses or site.without_ha:
            self._sampler.watch([probe for address in addresses for probe in _guest_probes(address)])
            self._probe_slowly(*site.without_ha)
            self._ask_slowly([*addresses, *site.without_ha])

    def await_members(self) -> None:
        """Wait until the services' members without HA have recovered from this test's earlier faults.

        No test waits for them, and the next fault could take the only other member.

        Raises:
            PreflightRefused: one that ran before the test doesn't respond.
        """
        site = self._observer.site
        members = {sid for service in site.services for sid in service.members} & self._ran
        waited_for = Guests(guest for guest in site.without_ha if guest.sid in members)
        if self._for_rules and waited_for:
            try:
                wait_until(answering(waited_for), MEMBER_BOOTS, self._observer)
            except (NotMet, CantTell) as error:
                raise refusal(
                    ALREADY_DOWN,
                    f"a service's member isn't back from the last fault, so the next one wasn't injected: "
                    f"{error.last_seen}; check that it starts with its node (`onboot`)",
                ) from error

    def for_an_update(self) -> None:
        """Watch what the rules need, for a long time in which any guest may be affected at any moment."""
        self._tasks.in_update = True
        self.ledger.steadily()
        self.for_every_rule()

    def _probe_slowly(self, *guests: Guest) -> None:
        """Connect to these guests at their present addresses, at least once a second."""
        probes = [probe for guest in guests if guest.probes for probe in _guest_probes(guest)]
        self._sampler.watch([replace(probe, slow=True) for probe in probes])

    def _replicated(self, guests: Collection[Guest]) -> list[Guest]:
        """Return those of the guests that are replicated, by the inventory or by a job that the cluster lists."""
        site, numbers = self._observer.site, set[str]()
        if guests:
            with suppress(SiteError):
                numbers = {str(job.vmid) for job in site.replication.jobs().values()}
        return [guest for guest in guests if guest.sid in site.replicated or GuestId.of(guest.sid).number in numbers]

    def _may_lie_on_ceph(self, guests: Iterable[Guest]) -> set[str]:
        """Return the ids of these guests, without those whose disks are all known to lie on other kinds of storage."""
        nodes = {guest.sid: Placement.of(self._before.guests.get(guest.sid, "")).node for guest in guests}
        homes = {sid: node for sid, node in nodes.items() if node}
        return (nodes.keys() - homes.keys()) | guests_on_ceph(self._observer.site, homes)

    def slowdowns(self, places: Mapping[str, str], seconds: float) -> Iterator[tuple[str, str, Measured]]:
        """Time the guests, each on its node. Yield how many times as long as before the first fault something takes."""
        clock = self._observer.site.clock
        with self.fast(), self.ledger.timing(places) as writes:
            self._times.afresh(clock.now().mono)
            self.mark()
            clock.sleep(seconds)
            self.mark()
            clock.sleep(TOLD)
        for sid in places:
            yield from ((sid, "its responses take", times) for times in self._times.slowdowns(sid))
        for sid, (before, now) in writes.items():
            if before.total() >= FEW and now:
                yield sid, "its writes take", write_ratio(mean_of(before), mean_of(now))

    def failed_requests(self) -> list[Finding]:
        """Return a finding for each VM whose disk requests have failed since the first fault."""
        counters = self._watchers.started(vm_counters)
        return [] if counters is None else counters.failed()

    def catch_up(self) -> None:
        """Give the probes time to see the end of an outage, such as of a container that has just come home."""
        site, answers = self._observer.site, self._observer.guest_answers
        running = [guest for guest in (*site.guests, *site.without_ha) if guest.sid in self._ran]
        running += [service.address for service in site.services]
        deadline = site.clock.deadline(CATCH_UP)
        while any(map(answers.silent, running)) and deadline.remaining() > 0:
            site.clock.sleep(0.5)

    def note_tasks(self, victims: Collection[str]) -> None:
        """Write which tasks the cluster ran during the test. Guests on these nodes didn't end of their own accord."""
        processes = self._watchers.started(guest_processes)
        ended = {} if processes is None else processes.ended
        nodes = [node for node in self._observer.site.nodes if node.name in ended and node.name not in victims]
        self._tasks.write([(node, ended[node.name]) for node in nodes])

    def mark(self) -> None:
        """Write how long the answers took so far: what follows is measured by itself."""
        self._sampler.mark()

    def time_enough_answers(self, *, judged: bool = False) -> bool:
        """Mark, and go on probing while the times of a watched guest vary too much to be compared.

        Returns whether that took longer. It never does while a fault is in force, or if the test breaks nothing.

        Args:
            judged: claims will compare these answers, so go on while there are too few of them, too.
        """
        clock, longer = self._observer.site.clock, False
        until = clock.deadline(LONGER)
        self.mark()
        while self._has_baseline and self._timed and not self._broken and not until.expired():
            if not clock.simulated:
                clock.sleep(TOLD)
            if not self._times.vary(self._timed) and not (judged and self._times.scarce(self._timed)):
                break
            longer = True
            with self.fast():
                clock.sleep(AGAIN)
                self._observer.look()
            self.mark()
        return longer

    @contextmanager
    def fast(self) -> Iterator[None]:
        """While open, probe as fast as a fault needs it. Returns to the slow pace when the outermost one closes."""
        self._sampler.fast()
        self._depth += 1
        try:
            yield
        finally:
            self._depth -= 1
            if not self._depth:
                self._sampler.slow()

    def take_baseline(self) -> None:
        """Wait until there are enough answers and writes to compare those after a fault with. Call it in ``fast``."""
        site = self._observer.site
        self.add_services()
        first = max(BEFORE_FAULT, (ENOUGH + SPARE) / min(self._rates.values(), default=site.probes_per_second))
        site.clock.sleep(AGAIN if self._has_baseline else first)
        first_answers = site.clock.deadline(LONGER)
        while self._slow_probes.starting and not first_answers.expired():
            site.clock.sleep(TOLD)
        self._has_baseline = True
        if self._writing_since is not None:
            site.clock.sleep_until(self._writing_since + CANARIES_WRITE)

    @contextmanager
    def closely(self, victims: Collection[str]) -> Iterator[bool]:
        """While open, a fault of these victims is prepared, in force, or being healed.

        Yields whether the baseline took longer than a few seconds. Canaries on the victims are read closely until
        ``calmly``; all canaries if the test watches Ceph, for the disks of all guests lie on all of it.
        """
        outermost, longer = not self._depth, False
        self.ledger.closely(() if self._all_canaries else victims)
        try:
            with self.fast():
                if outermost:  # else the probes have been fast for long
                    self.take_baseline()
                    longer = self.time_enough_answers()
                    self._broken = True
                if outermost or self._times.broken_at is None:
                    longer |= self.ledger.catch_up()
                if self._times.broken_at is None:
                    self._times.broken_at = self._observer.site.clock.now().mono
                    self.mark()
                    self.ledger.breaking()
                yield longer
        finally:
            self.ledger.calmly()
            if outermost:
                self._times.afresh(self._observer.site.clock.now().mono)
                self.mark()
                self._broken = False

    def stop(self) -> None:
        """Write the last answers, and stop watching. An error of one does not keep the others from stopping."""
        self._observer.remove_listener(self._tasks)
        with ExitStack() as stopping:
            for witness in reversed(self._witnesses):
                self._observer.remove_listener(witness)
                stopping.callback(witness.stop)
            stopping.callback(self._sampler.stop)
            stopping.callback(self._slow_probes.stop)
            stopping.callback(self._watchers.stop)
        self._observer.guest_answers.end()


def _guest_probes(guest: Guest) -> list[PortTarget]:
    if not guest.probes and not guest.asked_slowly:
        raise UsageError(f"guest {guest.sid} has no probe in the inventory; add one under guests.probes")
    if len(guest.probes) == 1:
        return [PortTarget(f"tcp:{guest.sid}", guest.sid, guest.probes[0].target, guest.probes[0].port)]
    return [
        PortTarget(f"tcp:{guest.sid}:{number}", guest.sid, probe.target, probe.port)
        for number, probe in enumerate(guest.probes, 1)
    ]


def _node_probes(node: Node) -> list[PortTarget]:
    """Probe the node's API port once a second: often enough to see its death, and seldom enough for its log."""
    return [
        PortTarget(f"node:{node.name}", f"node:{node.name}", host, port, slow=True) for host, port in node.addresses[:1]
    ]
