"""Faults of one guest: its process killed, its place changed, its network gone."""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import RuledOut, SiteError
from pytest_pveha.faults.expected_log_lines import News
from pytest_pveha.faults.fault import Danger, DeadMan, Effect, Fault, GuestLoss, Reach, Undo
from pytest_pveha.faults.ha_requests import request
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.repair_notes import note_repair
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, in_force, verb
from pytest_pveha.handles.cluster.ha_homes import failback_to_lift
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.failover.mobility import unequal_processors
from pytest_pveha.observe.ha import LASTING, PASSING, HaRefusals
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import migrations
from pytest_pveha.observe.site_facts.reachable import answering
from pytest_pveha.observe.state.attribution import is_retired, was_migrated_by_people
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.packages import IP, SYSTEMD_RUN
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import ALREADY_DOWN, SITE_CHANGING, SITE_UNREADABLE, WRONG_TARGET, refusal

HA_TAKES = 60.0
"""Seconds within which HA restarts a dead guest: an LRM checks every ten, and a start takes some."""

A_ROUND = 15.0
"""Seconds within which the master takes a queued request: its rounds are 10 s apart."""


@dataclass(frozen=True, slots=True)
class GuestKilled(Fault):
    """Kill a guest's process on its node, as the kernel does when memory runs out.

    Blast radius: the guest. Undo: HA restarts it, which is what the test is about. If it doesn't, we ask it to.
    """

    kind = "guest-killed"
    is_fleeting = True
    family = "guest"
    danger = Danger.GUESTS
    prerequisites = Prerequisites()
    undo = "ha-manager set SID --state disabled, then --state started"
    takes = 50.0
    hits = "sid"

    sid: str
    node: str
    pid: int
    places: tuple[tuple[str, int], ...]
    """Where the guest answers. It is healed when it does so again."""

    @property
    def reach(self) -> Reach:
        return _reach_of_guest(self.sid)

    def causes(self) -> News:
        return News(anywhere=("container-killed",), most=1) if GuestId.of(self.sid).is_container else self.news

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the guest is started on that node, still has the planned process, and responds."""
        _require_started_on(observer, self.sid, self.node)
        try:
            pid_now = guest_process.pid(observer.site.nodes[self.node], self.sid)
        except SiteError as error:
            raise refusal(SITE_UNREADABLE, f"the process of {self.sid} is not to be seen: {error}") from error
        if pid_now != self.pid:
            raise refusal(
                SITE_CHANGING,
                f"{self.sid} has just been restarted on {self.node} (process {self.pid}, now {pid_now}), so it was not "
                f"killed; find out who restarted it, then run the test again",
            )
        _require_responding(observer, self.sid, self.places)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Arm nothing: HA restarts the guest even if we died."""
        return DeadMan.on_every()

    def inject(self, observer: Observer) -> None:
        observer.site.nodes[self.node].act(observer.site.clock.deadline(READ), "kill", "-9", str(self.pid))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the process is missing in the node's process table."""
        if self.pid in observer.site.nodes[self.node].pids():
            return no(f"process {self.pid} of {self.sid} still runs on {self.node}")
        return yes(f"process {self.pid} of {self.sid} is gone on {self.node}")

    def is_under_way(self, observer: Observer) -> bool:
        """Whether the probes have yet to notice the kill: it is seconds old, and all answers since were good."""
        killed_at = observer.incident.broken_at
        if observer.site.clock.now().mono - killed_at >= LASTING * SECOND:
            return False
        good_since = [
            observer.guest_answers.good_since(guest) for guest in observer.site.guests if guest.sid == self.sid
        ]
        return any(moment is not None and moment < killed_at for moment in good_since)

    def heal(self, observer: Observer) -> None:
        _ask_to_run(observer, self.sid)

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        return migrations(observer)

    def healed(self, observer: Observer) -> Answer:
        """Whether the guest runs where HA has it and responds as before, or somebody else has stopped it since."""
        answer = _runs(observer, self.sid)
        if answer.verdict != "yes":
            return _changed_by_others(observer, self.sid) or answer
        # the guest may have got another address at its restart
        new_places = (_places(guest) for guest in observer.site.guests if guest.sid == self.sid and guest.moved)
        places = next(new_places, self.places)
        silent = set(places) - set(answering(observer.site.clock, places))
        return no(f"{answer.saw} and does not respond at {_listed(silent)}") if silent else answer


@verb
def guest_killed(faults: Faults, guest: Guest, *, at_most: str = "20 min") -> Broken:
    """Kill the guest's process. HA should restart it."""
    node = _home(faults.run.site, guest)
    pid = guest_process.pid(node, guest.sid)
    return in_force(faults, GuestKilled(guest.sid, node.name, pid, _places(guest)), [guest.sid], at_most)


@dataclass(frozen=True, slots=True)
class GuestMoved(Fault):
    """Let HA move a guest to another node: alive (migrate), or stopped and started there (relocate).

    Blast radius: the guest. Undo: move it home, alive if possible; a guest that was relocated may be relocated again.
    If HA would move it home at once, its ``failback`` is off meanwhile.
    """

    kind = "guest-moved"
    is_routine = True
    family = "guest"
    danger = Danger.GUESTS
    prerequisites = Prerequisites()
    effect = Effect.MOVE
    undo = (
        "ha-manager migrate SID HOME; and where the plan says that failback was 1 or default: "
        "ha-manager set SID --failback 1"
    )
    takes = 130.0
    hits = "sid"

    sid: str
    home: str
    target: str
    alive: bool
    failback: str = ""
    """The guest's ``failback`` before, or ``default`` if unset; empty if it needn't be off."""

    @property
    def migrates_vms(self) -> bool:
        return self.alive

    @property
    def reach(self) -> Reach:
        return _reach_of_guest(self.sid)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the guest is started at home, and the target is another node whose CPU it can run on."""
        _require_started_on(observer, self.sid, self.home)
        if self.target == self.home:
            advice = "`guests.other_node_for(guest)` returns another node"
            raise refusal(WRONG_TARGET, f"{self.sid} runs on {self.home} already: that is no move; {advice}")
        cluster = observer.site.cluster
        hardware = cluster.running_hardware(self.sid, self.home)
        if hardware.inherited:  # the guest sees the host's CPU
            features = {node: cluster.processor(node)[1] for node in (self.home, self.target)}
            if why := next(unequal_processors(hardware, features), None):
                raise refusal(WRONG_TARGET, f"{self.sid} could crash on its way to {self.target} or back: {why}")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let two nodes, if possible outside the target's room, restore the failback and move the guest home."""
        nodes = sorted(observer.site.nodes, key=lambda node: node.room == observer.site.nodes[self.target].room)
        script = [quote("ha-manager", "migrate", self.sid, self.home)]
        if self.failback:
            restore_failback = ("--delete", "failback") if self.failback == "default" else ("--failback", self.failback)
            script.insert(0, quote("ha-manager", "set", self.sid, *restore_failback))
        undos = tuple(Undo(node.name, tuple(script), outlives_reboot=True) for node in nodes)
        return DeadMan(undos, min(2, len(undos)))

    def inject(self, observer: Observer) -> None:
        cluster = observer.site.cluster
        if self.failback:
            cluster.set_failback(self.sid, "0", observer.site.clock.deadline(READ))
        observer.moved_by_faults.add((self.sid, self.target))
        ask = cluster.migrate if self.alive else cluster.relocate
        ask(self.sid, self.target, observer.site.clock.deadline(READ))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether HA moves the service, or has it there. The test itself must expect the arrival."""
        view = observer.look()
        row = view.manager.services.get(self.sid) if view.manager is not None else None
        if row is None:
            return cant_tell(view.trouble or f"{self.sid} is no HA service")
        if row.state in ("migrate", "relocate", "request_stop") or row.node == self.target:
            return yes(f"HA calls {self.sid} {row.state} on {row.node}")
        return no(f"HA calls {self.sid} {row.state} on {row.node}")

    def is_under_way(self, observer: Observer) -> bool:
        """Whether HA still moves the guest. A move that has failed is over too."""
        return Placement.of(observer.last(f"service/{self.sid}")).state in PASSING

    def heal(self, observer: Observer) -> None:
        """Restore the guest's failback, and ask HA to move it home, or to start it if it isn't started.

        A guest that somebody else has stopped or moved since the run died stays as it is.
        """
        if self.failback:
            observer.site.cluster.set_failback(self.sid, self.failback, observer.site.clock.deadline(READ))
        # asked even if the guest is at home: the first request may still be queued, and this one comes after it
        view = observer.look()
        row = view.manager.services.get(self.sid) if view.manager is not None else None
        if row is not None and row.state == "started":
            if _changed_by_others(observer, self.sid, self.home):
                return
            cluster = observer.site.cluster
            # A relocation restarts the guest. We use it only if the test's move was no live migration either
            # (``alive``), and the LRM's journal shows that its last task for the guest has failed.
            cannot_migrate = not self.alive and HaRefusals().of(observer, observer.site.nodes[row.node], [self.sid])
            move = cluster.relocate if cannot_migrate else cluster.migrate
            move(self.sid, self.home, observer.site.clock.deadline(READ))
        else:
            _ask_to_run(observer, self.sid)

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        return migrations(observer)

    def healed(self, observer: Observer) -> Answer:
        """Whether the guest is at home, and still there after the master has taken all queued requests."""
        for pause in (0.0, A_ROUND):
            observer.site.clock.sleep(pause)
            answer = _changed_by_others(observer, self.sid, self.home) or _runs(observer, self.sid, self.home)
            if answer.verdict != "yes":
                return answer
        if self.failback:
            rules = observer.site.cluster.ha_rules()
            if (now := rules.resources.get(self.sid, {}).get("failback", "default")) != self.failback:
                return no(f"the failback of {self.sid} is {now}, and was {self.failback}")
        return answer


@verb
def guest_moved(faults: Faults, guest: Guest, to: Node, *, alive: bool = True, at_most: str = "45 min") -> Broken:
    """Let HA move the guest to that node: alive, or stopped here and started there.

    HA won't move it home at once if the guest has a ``failback`` of its own.
    """
    site = faults.run.site
    node = _home(site, guest)
    rules = site.cluster.ha_rules()
    failback = failback_to_lift(rules, site.nodes.names, guest.sid, to.name)
    return in_force(faults, GuestMoved(guest.sid, node.name, to.name, alive, failback), [guest.sid], at_most)


@dataclass(frozen=True, slots=True)
class BridgeDown(Fault):
    """Set a guest's network cards down on its node. The guest keeps running. HA watches processes, and does nothing.

    Blast radius: the guest's network. Undo: set the cards up. A restart or a move of the guest creates new ones.
    """

    kind = "bridge-down"
    family = "guest"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(IP, SYSTEMD_RUN))
    effect = Effect.OFFLINE
    undo = "on the node: ip link set dev NIC up"
    takes = 140.0
    hits = "sid"

    sid: str
    node: str
    cards: tuple[str, ...]
    """The cards' names on the node, such as tap101i0."""
    places: tuple[tuple[str, int], ...]
    """Where the guest answers. We check that it no longer does."""

    @property
    def reach(self) -> Reach:
        return _reach_of_guest(self.sid)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless a probe would notice the loss, the planned NICs are all up, and the guest responds."""
        if not self.places and not any(guest.sid == self.sid and guest.served_slowly for guest in observer.site.guests):
            raise RuledOut(f"no probe of {self.sid} asks a port or an application, so none would miss its network")
        _require_started_on(observer, self.sid, self.node)
        cards = guest_process.cards(observer.site.nodes[self.node], self.sid)
        if not self.cards or set(self.cards) != set(cards):
            raise refusal(WRONG_TARGET, f"{self.sid} has no NIC on {self.node} that could be set down")
        if down := [card for card, up in cards.items() if not up]:
            raise refusal(ALREADY_DOWN, f"{', '.join(down)} of {self.sid} is down already")
        _require_responding(observer, self.sid, self.places)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        return DeadMan.on_every(Undo(self.node, tuple(quote(*_set(card, "up")) for card in self.cards)))

    def inject(self, observer: Observer) -> None:
        for card in self.cards:
            observer.site.nodes[self.node].act(observer.site.clock.deadline(READ), *_set(card, "down"))

    def took_effect(self, observer: Observer) -> Answer:
        """Whether the guest no longer answers us."""
        if open_places := answering(observer.site.clock, self.places):
            return no(f"{self.sid} still responds at {_listed(open_places)}")
        # a guest without a probed port shows the loss by its other probes, such as pings
        with_other_probes = [guest for guest in observer.site.guests if guest.sid == self.sid and not self.places]
        if not all(map(observer.guest_answers.silent, with_other_probes)):
            return no(f"no probe of {self.sid} has failed yet")
        return yes(f"{self.sid} responds nowhere any more")

    def heal(self, observer: Observer) -> None:
        for card in sorted(guest_process.cards(observer.site.nodes[self.node], self.sid)):
            if card in self.cards:
                observer.site.nodes[self.node].act(observer.site.clock.deadline(READ), *_set(card, "up"))

    def healed(self, observer: Observer) -> Answer:
        down = [
            card
            for card, up in guest_process.cards(observer.site.nodes[self.node], self.sid).items()
            if not up and card in self.cards
        ]
        return no(f"{', '.join(down)} of {self.sid} is down") if down else yes(f"no NIC of {self.sid} is down")


@verb
@dry_run(BridgeDown.kind, of="guest")
def bridge_down(faults: Faults, guest: Guest, *, at_most: str = "20 min") -> Broken:
    """Keep the guest without a network."""
    node = _home(faults.run.site, guest)
    cards = tuple(sorted(guest_process.cards(node, guest.sid)))
    return in_force(faults, BridgeDown(guest.sid, node.name, cards, _places(guest)), [guest.sid], at_most)


def _home(site: Site, guest: Guest) -> Node:
    """Return the node on which HA has the guest now."""
    services = site.cluster.manager().services
    if guest.sid not in services:
        raise refusal(WRONG_TARGET, f"{guest.sid} is no HA service, so nothing was broken; add it to HA")
    return site.nodes[services[guest.sid].node]


def _places(guest: Guest) -> tuple[tuple[str, int], ...]:
    """Return where the guest answers."""
    return tuple((probe.target, probe.port) for probe in guest.probes)


def _reach_of_guest(sid: str) -> Reach:
    return Reach(frozenset(), costs_membership=False, guests=GuestLoss(down=frozenset({sid})))


def _require_started_on(observer: Observer, sid: str, node: str) -> None:
    """Raise PreflightRefused unless HA calls the guest started on that node."""
    view = observer.look()
    if view.manager is None:
        raise refusal(SITE_UNREADABLE, f"the HA manager cannot be asked, so nothing was broken: {view.trouble}")
    row = view.manager.services.get(sid)
    if row is None or (row.state, row.node) != ("started", node):
        state = "no HA service" if row is None else f"{row.state} on {row.node}"
        raise refusal(ALREADY_DOWN, f"{sid} is {state}; it must be started on {node}")


def _require_responding(observer: Observer, sid: str, places: tuple[tuple[str, int], ...]) -> None:
    """Raise PreflightRefused unless the guest answers at all places."""
    if silent := set(places) - set(answering(observer.site.clock, places)):
        raise refusal(ALREADY_DOWN, f"{sid} does not respond at {_listed(silent)} now, so nothing was broken")


def _listed(places: Iterable[tuple[str, int]]) -> str:
    return ", ".join(f"{host}:{port}" for host, port in sorted(places))


def _ask_to_run(observer: Observer, sid: str) -> None:
    """Ask HA for the next state on the guest's way back to running, and record the repair. Call this repeatedly.

    A service in error must be disabled before it can start. A guest that somebody else has stopped stays stopped.
    """
    if _changed_by_others(observer, sid):
        return
    view = observer.look()
    row = view.manager.services.get(sid) if view.manager is not None else None
    if row is None:
        return
    if row.state == "error":
        trouble = "was in error"
        wanted = "disabled"
    elif row.state == "stopped":
        trouble = "was stopped"
        wanted = "started"
    # HA has had its time to restart the guest by itself
    elif row.state == "started" and _seconds_waited(observer) > HA_TAKES:
        running = sid in observer.processes(observer.site.nodes[row.node]).ages
        starting = any(task.id == GuestId.of(sid).number for task in observer.site.cluster.running_tasks())
        if running or starting:
            return
        # HA believes that it runs: stop it first, then start it
        trouble = "had no process"
        wanted = "stopped"
    else:
        return
    request(observer, sid, wanted)
    note_repair(observer, f"{sid} {trouble}, so HA was asked to have it {wanted}")


def _changed_by_others(observer: Observer, sid: str, home: str = "") -> Answer | None:
    """Return a yes if somebody has stopped the guest since the run died, or moved it from ``home``; else None.

    Raises:
        SiteError: we can't tell.
    """
    # only `pveha heal` has a dead run
    row = observer.site.cluster.manager().services.get(sid) if observer.healed_run else None
    if row is None:
        return None
    if row.state == "stopped" and is_retired(observer, sid):
        return yes(f"somebody has stopped {sid}, and it stays stopped")
    if row.state == "started" and home not in ("", row.node) and was_migrated_by_people(observer, sid):
        return yes(f"somebody has migrated {sid} to {row.node}, and it stays there")
    return None


def _seconds_waited(observer: Observer) -> float:
    """Return the seconds since the incident began, or since ``pveha heal`` began."""
    return observer.site.clock.now().utc / SECOND - observer.incident.since


def _runs(observer: Observer, sid: str, node: str | None = None) -> Answer:
    """Whether HA calls the guest started, on ``node`` if given, and its process runs where HA has it."""
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    row = view.manager.services.get(sid)
    if row is None:
        return no(f"{sid} is no HA service")
    if row.state != "started" or node not in (None, row.node):
        return no(f"{sid} is {row.state} on {row.node}")
    if sid not in observer.processes(observer.site.nodes[row.node]).ages:
        return no(f"no process of {sid} on {row.node}")
    return yes(f"{sid} runs on {row.node}")


def _set(card: str, state: str) -> tuple[str, ...]:
    return ("ip", "link", "set", "dev", card, state)
