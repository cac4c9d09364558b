"""Look at the site, remember what was last seen, and write each change into the journal with its bounds."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import wraps
from typing import Any, NamedTuple

from pytest_pveha.base.clock import READ, SECOND, Instant
from pytest_pveha.base.errors import EvidenceError, NoProxmox, SiteError
from pytest_pveha.base.passes import as_of, no_pass
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import Manager, Membership
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node, Processes
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import ExpectLine, Note, OfferLine, OutlookLine, Seen
from pytest_pveha.observe.answer import Answer, cant_tell, not_there
from pytest_pveha.observe.ceph_facts.ceph_memory import CephMemory
from pytest_pveha.observe.fault_times import FaultTimes
from pytest_pveha.observe.guest_answers import GuestAnswers
from pytest_pveha.observe.process_tables import ANEW, UnwatchedEnds, begun
from pytest_pveha.observe.questions import Contact, Questions
from pytest_pveha.observe.standstills import Standstills
from pytest_pveha.observe.state.healed_run import HealedRun
from pytest_pveha.terms.placement import Placement, seen_name
from pytest_pveha.terms.who_changed import Change, ChangeAuthor

UNSEEN = 10 * SECOND
"""Nanoseconds after which a wait looks at the whole site, whatever it waits for, so that witnesses are asked."""


@dataclass(frozen=True, slots=True)
class View:
    """One look at the cluster. A part that did not answer is None, and ``trouble`` says why."""

    membership: Membership | None
    manager: Manager | None
    trouble: str
    proxmox: bool = True
    """Whether the site has an HA manager that could have answered."""

    @property
    def whole(self) -> bool:
        """Whether every part that the site has did answer."""
        return self.membership is not None and (self.manager is not None or not self.proxmox)

    def unseen(self) -> Answer:
        """Return the answer to a question about a part that is None."""
        return not_there() if self.membership is not None and not self.proxmox else cant_tell(self.trouble)


Listener = Callable[[View], None]


def with_manager(question: Callable[[Observer, Manager], Answer]) -> Callable[[Observer], Answer]:
    """Decorate a question about HA, so that it gets the manager's status from a new look, or says why there is none."""

    @wraps(question)
    def ask(observer: Observer) -> Answer:
        view = observer.look()
        if view.manager is None:
            return view.unseen()
        return question(observer, view.manager)

    return ask


class _Reading(NamedTuple):
    value: str
    asked: int
    """When it was last asked for (mono ns)."""


class Observer:
    """Looks at the site, and writes a ``seen`` line whenever something has changed.

    Args:
        write: writes a line into the journal.
        tell: shows the terminal what the run waits for, and what was last seen. If it waits for nothing (""), the
            second text is a message that people must read.
        contact: how the operator can be asked; None: not at all.
        requested: the HA services that this run had asked HA to start, stop or disable before.
        tested: when the run before this one ended, in epoch seconds; 0: none is known.
    """

    def __init__(
        self,
        site: Site,
        write: Write,
        tell: Callable[[str, str], None] = lambda waiting_for, saw: None,
        *,
        contact: Contact | None = None,
        requested: Iterable[str] = (),
        tested: float = 0.0,
    ) -> None:
        self.site = site
        self.tell = tell
        self.requested = set(requested)
        """The HA services that we asked HA to start, stop or disable. Such a request for any other is not ours."""
        self.trial_vmids: set[str] = set()
        """The VMIDs that the guests of our trials have had. Their tasks explain nothing about other guests."""
        self.left_down = frozenset[str]()
        """The guests that stay down while the present faults last, with the consent's leave. Nobody waits for them."""
        self.explained: dict[Change, ChangeAuthor] = {}
        """Who made the changes that other people made. The cluster soon forgets its tasks."""
        self.left_to_others: set[str] = set()
        """Guests that people moved or stopped while a node was emptied. They stay as they are."""
        self.open_offers: dict[str, OfferLine] = {}
        """The guests that we have stopped, or are about to, until they are compared with what they were before."""
        self.lost_offers: list[OfferLine] = []
        """The comparisons that have found a service missing, until it runs again or a person accepts that."""
        self.moved_by_faults: set[tuple[str, str]] = set()
        """Each guest with a node to which a fault has asked HA to move it. Such a request is no colleague's."""
        self.closed_by_rule: set[tuple[str, str]] = set()
        """Each guest with a node to which HA has refused to move it, because its rule wants it elsewhere."""
        self.placed_by_people: dict[str, tuple[str, float]] = {}
        """Guest → the ``status@node`` in which people had left it before a fault, and when we saw that (epoch s)."""
        self.wanted_by_people: dict[str, tuple[str, float]] = {}
        """The same for the HA state that people had given it. The state is empty if they took it out of HA."""
        self.undisturbed_until: dict[tuple[str, str], float] = {}
        """A guest and its ``status@node`` → the time (epoch s) before which no task explains that it left there."""
        self.healed_run: HealedRun | None = None
        """The run that this process heals; None in the run itself."""
        self.found_software: Mapping[str, Mapping[str, str]] = {}
        """Each node's packages as the run found them; empty in an update. See ``routes``."""
        self.granted_restarts: Sequence[str] | None = None
        """The guests that healing may restart when it moves them home. None means that there is no limit."""
        self.warned_of: set[Change] = set()
        """Changed settings that a test has warned of. No later test repeats that."""
        self.boot_seconds: dict[str, float] = {}
        """The nodes' boot times as far as they are known; see ``boots``."""
        self.outlook = OutlookLine()
        """The run's forecast, with the times of earlier runs."""
        self.recovery_nodes: Mapping[str, Sequence[str]] = {}
        """Guest → where HA would restart it, by the run's forecast. Our test guests may change HA's choice."""
        self.expected_ends: dict[str, int] = {}
        """For each wait that no estimate could foresee: when its test will have ended at the earliest (mono ns)."""
        self.questions = Questions(site.clock, self.write, tell, contact)
        self.incident = FaultTimes(site.clock)
        self.standstills = Standstills(site, self.write)
        self.guest_answers = GuestAnswers()
        self.ceph_memory = CephMemory()
        self.unwatched_ends = UnwatchedEnds(site)
        self.opened = site.clock.now().utc / SECOND
        """When the observer began to look (epoch seconds): nothing before was done by this run."""
        self.tested = tested
        """When the run before this one ended (epoch seconds); 0 if none is known."""
        self.looked = 0
        """When the last look was over (mono ns)."""
        self.advanced = 0
        """When a wait last saw its work progress (mono ns)."""
        self.keep_lease: Callable[[], object] = lambda: None
        """Called often during waits, which may last longer than the cluster's lease."""
        self.waited = 0
        """Nanoseconds in which the run waited for the site."""
        self.waits = 0
        """How many waits have ended, also those that took no time and those in which a test let time pass."""
        self.watched = 0
        """Nanoseconds that tests let pass on purpose."""
        self._write = write
        self._unwritten: list[EvidenceError] | None = None
        """The journal's errors while they are deferred; None while they are raised at once."""
        self._tolerated: set[tuple[str, str]] = set()
        self._listeners: list[Listener] = []
        self.glances: list[Callable[[], None]] = []
        """What is also asked between two looks, because its changes must be timed more closely."""
        self._listening = False
        self._last: dict[str, _Reading] = {}
        """The name of a fact, such as ``boot_id/pve1`` → its last reading. The next three have the same keys."""
        self._changes: dict[str, tuple[int, int]] = {}
        """Between which moments its value changed last (mono ns)."""
        self._began: dict[str, int] = {}
        """When its present value was first seen (mono ns)."""
        self._started: dict[str, int] = {}
        """For a guest's process, by when it had started (mono ns)."""
        self._ran: dict[str, Collection[str]] = {}
        """Node → the guests in its last process table."""

    def write(self, kind: str, data: dict[str, Any]) -> None:
        """Write a line into the journal."""
        try:
            self._write(kind, data)
        except EvidenceError as error:
            if self._unwritten is None:  # outside of ``deferring_journal_errors``
                raise
            self._unwritten.append(error)

    @contextmanager
    def deferring_journal_errors(self) -> Iterator[None]:
        """While open, a journal that cannot be written (a full disk) raises no error; the first is raised at the end.

        For healing: a site must not stay broken because a line cannot be written.
        """
        if self._unwritten is not None:  # the outer one raises
            yield
            return
        errors: list[EvidenceError] = []
        self._unwritten = errors
        try:
            yield
        finally:
            self._unwritten = None
        if errors:
            raise errors[0]

    @contextmanager
    def tolerating(self, outcome: str, *errors: type[Exception]) -> Iterator[None]:
        """While open, such an error only ends the block, and goes into the journal. ``outcome`` says what follows."""
        try:
            yield
        except errors as error:
            self.tolerate(outcome, error)

    def tolerate(self, outcome: str, error: Exception) -> None:
        """Record an error in spite of which the run goes on. The same outcome of the same error is recorded once."""
        text = f"{type(error).__name__}: {error}"
        if (outcome, text) not in self._tolerated:
            self._tolerated.add((outcome, text))
            with suppress(EvidenceError):  # a journal that can't be written ends the run by itself
                Note(f"{outcome}: {error}", tolerated=text).write_to(self.write)

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Add the time of the block to ``waited``. Nested blocks are not counted twice."""
        begin = self.site.clock.now().mono
        before = self.waited
        try:
            yield
        finally:
            self.waited = before + self.site.clock.now().mono - begin
            self.waits += 1

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Add the time of the block to ``watched``: the time that tests let pass on purpose."""
        begin = self.site.clock.now().mono
        try:
            yield
        finally:
            self.watched += self.site.clock.now().mono - begin
            self.waits += 1

    def add_listener(self, listener: Listener, *, first: bool = False) -> None:
        """Call the listener with every view, after those that were added before it, or before them. Idempotent.

        What it raises ends the look: so a sentinel ends a fault that costs more than was meant.
        """
        if listener not in self._listeners:
            self._listeners.insert(0 if first else len(self._listeners), listener)

    def remove_listener(self, listener: Listener) -> None:
        """Call the listener no more. Idempotent."""
        if listener in self._listeners:
            self._listeners.remove(listener)

    @property
    def has_listeners(self) -> bool:
        """Whether any listener depends on regular looks."""
        return bool(self._listeners)

    def awaited(self, guests: Guests) -> Guests:
        """Return the guests without those that are left down."""
        return Guests(guest for guest in guests if guest.sid not in self.left_down)

    def look(self) -> View:
        """Ask one endpoint for the membership and for the HA manager's status: two reads.

        Listeners measure and guard, so neither their view nor their own questions come from a pass.
        """
        with no_pass() if self.has_listeners else nullcontext():
            return self._look()

    def _look(self) -> View:
        """Read membership and HA status, record their changes and the operator's answers, and call the listeners."""
        membership: Membership | None = None
        manager: Manager | None = None
        trouble = ""
        proxmox = True
        deadline = self.site.clock.deadline(READ)
        try:
            membership = self.site.cluster.membership(deadline)
            manager = self.site.cluster.manager(deadline)
        except NoProxmox as error:
            trouble = str(error)
            proxmox = False
        except SiteError as error:
            trouble = str(error)
        if membership is not None:
            asked = membership.asked
            self.note("quorate", _word(membership.quorate), asked.at, asked.answered, "api")
            for name, online in sorted(membership.online.items()):
                self.note(f"membership/{name}", "online" if online else "offline", asked.at, asked.answered, "api")
        if manager is not None:
            asked = manager.asked
            self.note("master", manager.master, asked.at, asked.answered, "api")
            for name, state in sorted(manager.nodes.items()):
                self.note(f"node_status/{name}", state, asked.at, asked.answered, "api")
            for sid, service in sorted(manager.services.items()):
                self.note(
                    f"service/{sid}", str(Placement(service.state, service.node)), asked.at, asked.answered, "api"
                )
        self.questions.record_answers()
        view = View(membership, manager, trouble, proxmox)
        was_listening = self._listening
        self._listening = True
        try:
            for listener in tuple(self._listeners):
                listener(view)
        finally:
            self._listening = was_listening
        self.looked = self.site.clock.now().mono
        return view

    def keep_looking(self) -> None:
        """Renew the run's lock, and poll the cluster if the last poll is ten seconds old. Waits call this often.

        Between two polls, it runs the quick checks in ``glances``. When a listener calls it, it only renews the lock.
        """
        self.keep_lease()
        if not self._listening and self.site.clock.now().mono - self.looked >= UNSEEN:
            self.look()
        else:
            self._glance()

    def pause(self, seconds: float) -> None:
        """Sleep for that many seconds, and call ``glances`` after each second."""
        clock = self.site.clock
        end = clock.now().mono + round(seconds * SECOND)
        while (now := clock.now().mono) < end:
            clock.sleep_until(min(end, now + SECOND))
            self._glance()

    def _glance(self) -> None:
        if self.glances and not self._listening:
            with no_pass():
                for glance in tuple(self.glances):
                    glance()

    def boot_id(self, node: Node, patience: float = READ) -> str:
        """Read and note the node's boot id."""
        asked, value = as_of(self.site.clock, lambda: node.boot_id(self.site.clock.deadline(patience)))
        self.note(f"boot_id/{node.name}", value, asked, self.site.clock.now(), "ssh")
        return value

    def votes(self, node: Node) -> corosync.Quorum:
        """Read and note the votes as the node's own corosync counts them.

        The answers time a loss of quorum. ``pvecm status`` is too slow for that: it loads Perl for about a second.
        """
        asked, votes = as_of(self.site.clock, lambda: corosync.quorum(node))
        self.note(seen_name("quorate", node=node.name), _word(votes.quorate), asked, self.site.clock.now(), "ssh")
        return votes

    def processes(self, node: Node, patience: float = READ) -> Processes:
        """Read and note the node's boot id, and the guests whose process runs on it."""
        processes = node.processes(self.site.clock.deadline(patience))
        self.note_processes(node, processes)
        return processes

    def note_processes(self, node: Node, processes: Processes) -> None:
        """Note the node's boot id, and each guest of the inventory whose process runs there, or has just ended.

        A guest that stays absent gets no line, because that would be one for each guest and node.
        """
        asked = processes.asked_at
        answered = processes.answered_at
        self.note(f"boot_id/{node.name}", processes.boot_id, asked, answered, "ssh")
        table = f"process/@{node.name}"  # the last reading of all absent guests
        last_look = self._last.get(table)
        ran = self._ran.get(node.name, ())
        if last_look is not None and asked.mono < last_look.asked:  # another thread has a newer answer
            return
        self._last[table] = _Reading("absent", asked.mono)
        self._ran[node.name] = processes.ages
        for sid in self.site.guests.sids:
            if sid not in ran and sid not in processes.ages:
                continue
            key = seen_name("process", sid, node.name)
            if last_look is not None and sid not in ran:
                self._last[key] = last_look
            state = "running" if sid in processes.ages else "absent"
            has_changed = self.note(key, state, asked, answered, "ssh")
            if state == "absent":
                continue
            earliest, latest = begun(processes, sid)  # the bounds of the process's start
            # a guest that was restarted between two looks runs at both, but its start is later than the one we knew
            if has_changed or earliest > self._started.get(key, latest) + ANEW:
                self._note_start(sid, node.name, earliest, latest)
            self._started[key] = latest

    def _note_start(self, sid: str, node: str, low: int, high: int) -> None:
        """Write when the process started, by its own age: that is closer than the moments of our looks."""
        if high < 0:  # before this machine booted, where its clock begins
            return
        Seen(seen_name("process_start", sid, node), None, "started", max(0, low), high, "process age").write_to(
            self.write
        )

    def last_boot_ids(self) -> dict[str, str | None]:
        """Return the nodes' boot ids as they were seen last. Every snapshot reads them."""
        return {name: self.last(f"boot_id/{name}") for name in self.site.nodes.names}

    def last(self, what: str) -> str | None:
        """Return the last value noted for that, or None."""
        seen = self._last.get(what)
        return None if seen is None else seen.value

    def began(self, what: str) -> int | None:
        """When (mono ns) the present value was first seen; None if there is none."""
        return self._began.get(what)

    def change(self, what: str) -> tuple[int, int] | None:
        """Between which moments (mono ns) the value changed last; None if it never did."""
        return self._changes.get(what)

    def afresh(self, *kinds: str) -> None:
        """Forget all values whose name begins so. The next ones are written, changed or not: a test's lines must be
        understood without those of earlier tests."""
        for what in [what for what in self._last if what.startswith(kinds)]:
            del self._last[what]

    def note(self, what: str, value: str, asked: Instant, answered: Instant, source: str) -> bool:
        """Remember a value. If it has changed, write that into the journal and return True.

        The change came after the old value was last seen, and before the new one was first seen. A reading that was
        asked for before the last one is ignored: watchers read in other threads.
        """
        old = self._last.get(what)
        if old is not None and asked.mono < old.asked:
            return False
        self._last[what] = _Reading(value, asked.mono)
        if old is not None and old.value == value:
            return False
        self._began[what] = asked.mono
        old_value, old_seen_at = old or (None, asked.mono)
        if old is not None:
            self._changes[what] = (old_seen_at, answered.mono)
        Seen(what, old_value, value, old_seen_at, answered.mono, source).write_to(self.write)
        return True


def _word(value: bool) -> str:
    return "yes" if value else "no"


def note_unobserved(observer: Observer, what: str, why: str) -> None:
    """Write that this wasn't observed, and why. The report lists it as not proven, and it decides nothing."""
    ExpectLine.not_there(what, f"not observed: {why}").write_to(observer.write)
