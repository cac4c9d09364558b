"""Canaries: guests in which a small program writes numbered lines during a test. We read them back all the time.

The journal has numbers, digests and the distribution of times, not every write.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import batched
from typing import Final

from pytest_pveha.base.clock import SECOND, Deadline, Task
from pytest_pveha.base.errors import CantTell, NotMet, ProtocolError, SiteError
from pytest_pveha.base.passes import AT_ONCE
from pytest_pveha.handles.guests.canary import PART, Canary, ProgramFailed, WriterStatus, parse
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.logbook.kinds import LedgerAnswer, LedgerSilent, LedgerStart
from pytest_pveha.observe.answer import Answer, cant_tell, no, together, wrong, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.durable_writes import DurableWrites
from pytest_pveha.terms.finding import define

CALM: Final = 60
"""Seconds between two readings of a canary while nothing is broken."""
FIRST: Final = 3
"""Seconds until a canary's writes are first read. That is before the fault, so that later ones can be compared."""
CLOSE: Final = 1
"""Seconds between two readings around a fault, so that the writes of the last second before it are known."""
BUSY: Final = 5
"""Seconds between two readings in the first minute after Ceph began or ended a rebuild: how long writes take then is
measured by itself."""
REBUILDING: Final = "ceph/rebuilding"
"""The name under which the observer notes whether Ceph is rebuilding copies."""
AGAIN: Final = 5
"""Seconds until a canary that did not answer is asked again, and in which readers follow a new pace."""
CANARY_TIMEOUT: Final = 5.0
"""Seconds for each answer from inside a guest."""
MOST: Final = 64 * 1024 * 1024
"""Most bytes of a ledger that is read as a whole."""
LISTED: Final = 1
"""Seconds for which one list of the cluster's guests says where all canaries run."""
LAST: Final = 60
"""Seconds to wait at the end of a test for a canary that does not answer."""
FRESH: Final = 5
"""Greatest age, in seconds, of a write that shows that a canary can write now. A healthy one writes five a second."""
WRITES: Final = 20
"""Seconds in which a new write must reach the disk of a canary without a fresh one."""
RECOVERS: Final = 120.0
"""Seconds that canaries get together until they write again."""
GIVE_UP: Final = 180
"""Seconds in which a canary must answer at the end, so that our program can be removed from it."""

CANNOT_WRITE: Final = define(
    "guest-cannot-write",
    "{subject} can no longer write to its disk",
    "Check the free space and the paths of the guest's storage. If the guest is yours, run “dmesg” and “df” in it",
)


class CanaryWrites:
    """What all canaries write during one test."""

    def __init__(self, observer: Observer, run: str) -> None:
        self._observer = observer
        self._run = run
        self._readers: dict[str, Reader] = {}
        self._tasks: list[Task] = []
        self._pace = ReadRate()

    def start(self, guests: Iterable[Guest]) -> bool:
        """Write into the canaries among these guests, and read them back, until ``stop``. Return whether any is new."""
        new = {guest.sid: guest for guest in guests if guest.canary and guest.sid not in self._readers}

        def begin(sid: str, node: str) -> None:
            self._readers[sid] = Reader(self._observer, new[sid], self._run, self._pace, node)
            self._readers[sid].look()

        self._for_each(new, begin)
        for sid in new:
            loop = self._readers[sid].loop
            self._tasks.append(self._observer.site.clock.spawn(f"ledger-{sid.replace(':', '-')}", loop))
        return bool(new)

    def _for_each(self, sids: Iterable[str], act: Callable[[str, str], None]) -> None:
        """Call ``act`` with each guest and its node, for several at a time. A program in a guest takes a second."""
        for located in batched(self._located(list(sids)), AT_ONCE, strict=False):
            with ExitStack() as tasks:
                for sid, node in located:
                    tasks.callback(self._observer.site.clock.spawn("canary", partial(act, sid, node)).join)

    def _located(self, sids: Iterable[str]) -> Iterator[tuple[str, str]]:
        """Yield each guest with its present node. Each reader would otherwise fetch the list of all guests.

        The node is empty if the cluster doesn't tell it. The reader then asks itself, and says why it can't.
        """
        site = self._observer.site
        nodes: dict[str, str] = {}
        outdated: Deadline | None = None
        for sid in sids:
            if outdated is None or (nodes and outdated.expired()):
                nodes = {}
                outdated = site.clock.deadline(LISTED)
                with suppress(SiteError):
                    nodes = {listed: row.node for listed, row in site.cluster.guests().items()}
            yield sid, nodes.get(sid, "")

    def closely(self, on: Iterable[str] = ()) -> None:
        """Read the canaries' writes every second from now on, so that we know the last ones before a fault.

        Args:
            on: nodes and guests that the fault is about. If none of them is known, all canaries are read closely.
        """
        self._pace.until = None
        known = {*self._observer.site.nodes.names, *self._observer.site.guests.sids}
        self._pace.on = frozenset(known.intersection(on))

    def catch_up(self) -> bool:
        """Wait until the canaries that must be read every second have had their first such reading.

        An older reading can't tell what a fault loses. Returns whether we had to wait.
        """
        clock = self._observer.site.clock
        waited = False
        until = clock.deadline(AGAIN + 2 * CANARY_TIMEOUT)
        while any(reader.lags for reader in self._readers.values()) and not until.expired():
            clock.sleep(CLOSE)
            waited = True
        return waited

    def steadily(self, moving: Iterable[str]) -> None:
        """Read these canaries every few seconds, and any other once HA moves it. A restart ends a guest's writer."""
        self._pace.moving = frozenset(moving)

    def read_rarely(self, after: float = 0) -> None:
        """Read all canaries every minute, from so many seconds on."""
        self._pace.until = self._observer.site.clock.now().mono + round(after * SECOND)

    def stop(self) -> None:
        """Read each canary a last time, and look for all writes that were durable."""
        self._pace.over = True
        for task in self._tasks:
            task.wake()
            task.join()
        self._tasks.clear()
        self._for_each(self._readers, lambda sid, node: self._readers[sid].last_look(LAST, node))

    def write_again(self) -> Answer:
        """Say whether a new write reaches the disk of every canary that runs."""
        site = self._observer.site
        answers: dict[str, Answer] = {}

        def all_write(observer: Observer) -> Answer:
            rows = site.cluster.guests()
            for guest in site.guests:
                row = rows.get(guest.sid)
                if not guest.canary or row is None or row.status != "running":
                    continue
                if guest.sid not in answers or answers[guest.sid].verdict != "yes":
                    reader = self._readers.setdefault(guest.sid, Reader(observer, guest, self._run, self._pace))
                    answers[guest.sid] = reader.write_again(row.node)
            return together(answers, f"{len(answers)} canaries write to their disks")

        try:
            return yes(wait_until(Condition("canaries write", all_write), RECOVERS, self._observer, every=AGAIN).saw)
        except (NotMet, CantTell) as error:
            findings = []
            for sid, answer in answers.items():
                if answer.verdict == "no":
                    findings.append(CANNOT_WRITE(sid, answer.saw))
                elif answer.verdict != "yes":
                    headline = f"we can't tell whether {sid} can write to its disk"
                    findings.append(CANNOT_WRITE.unknown(headline, sid, answer.saw))
            return wrong(*findings) if findings else cant_tell(error.last_seen)

    def breaking(self) -> None:
        """End the time whose writes ``timing`` compares with. Only the first call counts."""
        self._pace.broken = True

    @contextmanager
    def timing(self, places: Mapping[str, str]) -> Iterator[dict[str, tuple[Counter[int], Counter[int]]]]:
        """Time the writes of the canaries among these guests, each on its node, while the block runs.

        Yields a mapping that afterwards has for each canary that answered how long its writes took before the first
        fault, and in the block: hundredths of a second → number of writes. No writes go into the journal.
        """
        ledger_offsets = {}
        timed = dict[str, tuple[Counter[int], Counter[int]]]()
        for sid in sorted(places.keys() & self._readers.keys()):
            with suppress(SiteError):  # ``write_again`` says why
                ledger_offsets[sid] = self._readers[sid].size(places[sid])
        yield timed
        for sid, size in ledger_offsets.items():
            with suppress(SiteError):
                timed[sid] = self._readers[sid].usual, self._readers[sid].took(places[sid], size)

    def clear(self) -> dict[str, str]:
        """Remove our program and its files from all canaries. Return the guests where that failed, with the reason."""
        left = {}

        def clear_one(sid: str, node: str) -> None:
            if trouble := self._readers[sid].clear(node):
                left[sid] = trouble

        self._for_each(self._readers, clear_one)
        self._readers.clear()
        self._pace = ReadRate()
        return dict(sorted(left.items()))

    def look_into(self, sid: str, copy: str, node: str) -> None:
        """Write how many of a canary's writes are in its copy: a restored backup, or a replica that was started.

        Args:
            copy: the guest that is the copy, such as ``vm:9101``. It runs on ``node``, and its agent answers.

        Raises:
            SiteError: the copy does not answer, or has no readable ledger.
        """
        self._readers[sid].compare(copy, node)


@dataclass(slots=True)
class ReadRate:
    """How often all readers read."""

    until: int | None = 0
    """They read closely until then (mono ns); None: until further notice."""
    on: frozenset[str] = frozenset()
    """The nodes and guests that are read closely; empty: all."""
    moving: frozenset[str] | None = None
    """While guests may move or restart, those that are expected to."""
    over: bool = False
    broken: bool = False
    """Whether the test's first fault has begun."""

    def close(self, now: int, *names: str) -> bool:
        """Whether a canary with one of these names is read closely now."""
        return (self.until is None or now < self.until) and (not self.on or not self.on.isdisjoint(names))


class Reader:
    """Reads one canary. Without a ``node``, it asks the cluster where the guest runs."""

    def __init__(self, observer: Observer, guest: Guest, run: str, pace: ReadRate, node: str = "") -> None:
        self._observer = observer
        self._site = observer.site
        self._clock = observer.site.clock
        self._guest = guest
        self._run = run
        self._pace = pace
        self._node = node
        self._since = self._clock.now().mono
        self._writes = DurableWrites()
        """The part of the guest's ledger (its file of numbered writes) that is known to be on disk."""
        self._incarnation = ""
        """Which boot of the guest answered last; empty before the first answer."""
        self._silent = self._stalled = self._has_read_closely = False
        """Whether the last reading failed, showed a hanging write, and was made at the pace for a fault."""
        self.usual: Counter[int] = Counter()
        """How long writes took before the test's first fault: hundredths of a second → number of writes."""

    def loop(self) -> None:
        """Read the canary at the given pace until the test is over."""
        self._clock.sleep(FIRST)
        last_read = self._clock.now().mono - CALM * SECOND  # so the first reading is due at once
        while not self._pace.over:
            now = self._clock.now().mono
            if now >= last_read + self._pause_seconds() * SECOND:
                self.look()
                last_read = now
            every = self._pause_seconds()  # the pace may have changed during the reading
            # a fault waits for this: a reading was just made, and the next follows in a second
            self._has_read_closely = every == CLOSE and last_read == now
            self._clock.sleep(min(every, AGAIN))

    @property
    def lags(self) -> bool:
        """Whether it must be read closely, and its first such reading is still to come."""
        return self._pause_seconds() == CLOSE and not self._has_read_closely

    def _pause_seconds(self) -> int:
        """Return the pause before the next reading. It is shorter around faults, and when a rebuild begins or ends."""
        now = self._clock.now().mono
        if self._silent:
            return AGAIN
        if self._pace.close(now, self._guest.sid, self._node):
            return CLOSE
        if self._may_restart():  # its writer must then be started again
            return BUSY
        # the writes in the minute after Ceph began or ended a rebuild are measured separately
        rebuild_changed = self._observer.began(REBUILDING)
        if (
            rebuild_changed is None
            or self._observer.change(REBUILDING) is None  # the first reading is no change
            or now >= rebuild_changed + CALM * SECOND
        ):
            return CALM
        return BUSY

    def _may_restart(self) -> bool:
        """Return whether guests are moving, and this one is expected to, or has changed its state in HA meanwhile."""
        if self._pace.moving is None:
            return False
        changed = self._observer.change(f"service/{self._guest.sid}")
        return self._guest.sid in self._pace.moving or (changed is not None and changed[1] >= self._since)

    def last_look(self, patience: float, node: str = "") -> None:
        """Read the canary a last time, and verify all durable writes. Give a silent agent ``patience`` seconds.

        Waits for the end of a stall, whose length would otherwise be unknown.
        """
        silence_limit = self._clock.deadline(patience)
        stall_limit = self._clock.deadline(RECOVERS)
        self._node = node  # the guest may have moved since the last reading
        self.look(finally_=True)
        with self._observer.waiting():
            while (self._silent or self._stalled) and not (silence_limit if self._silent else stall_limit).expired():
                self._clock.sleep(AGAIN)
                self.look(finally_=True)

    def look(self, *, finally_: bool = False) -> None:
        """Record the canary's new writes or its silence, and restart its writer if that has ended.

        With ``finally_``, verify all durable writes instead of restarting it.
        """
        asked = self._clock.now()
        try:
            self._look(finally_=finally_)
        except SiteError as error:
            if not self._silent or finally_:
                silent = LedgerSilent(self._guest.sid, "silent", asked.mono, self._clock.now().mono, str(error))
                silent.write_to(self._observer.write)
            self._silent = True
            self._node = ""
        else:
            self._silent = False

    def _look(self, *, finally_: bool) -> None:
        """Read the new lines of the guest's ledger, its file of numbered writes. Restart the writer if it has ended.

        The test's last reading (``finally_``) checks all earlier writes instead of restarting it. Raises SiteError if
        the guest is silent.
        """
        canary = self._canary()
        state, text = canary.tail(self._deadline(), self._writes.size)
        restarted = state.incarnation != self._incarnation  # an incarnation is one boot of the guest
        # writes may be lost if the guest has restarted or its ledger has shrunk
        if (restarted and self._incarnation) or state.size < self._writes.size or finally_:
            self._verify(canary)
            state, text = canary.tail(self._deadline(), self._writes.size)
        self._add(state, text)
        while len(text) >= PART and state.size > self._writes.size:  # one answer holds at most PART bytes
            state, text = canary.tail(self._deadline(), self._writes.size)
            self._add(state, text)
        if (restarted or state.word != "writing") and not finally_:
            started = canary.start(self._deadline())
            self._write_about("start", started, LedgerStart(saw=started.word))
        self._incarnation, self._stalled = state.incarnation, self._writes.stalled(state)

    def _add(self, state: WriterStatus, text: str) -> None:
        for summary in self._writes.add(text, state):
            self._write_about("read", state, summary)
            if not self._pace.broken:
                self.usual.update(dict(summary.took))

    def _verify(self, canary: Canary) -> None:
        """Record how many durable writes the ledger still has. If it has changed, continue from its present content."""
        state = canary.digest(self._deadline(), self._writes.size)
        if state.word == self._writes.digest:  # ``word`` is the guest's digest of the same bytes, so nothing is lost
            self._write_about("check", state, self._writes.left_in(self._writes))
            return
        remaining = DurableWrites.of(self._read_all(canary))
        self._write_about("check", state, self._writes.left_in(remaining))
        self._writes = remaining

    def write_again(self, node: str) -> Answer:
        """Say whether writes reach the guest's disk now; the guest runs on that node.

        If it wasn't seen writing earlier, a failure may be older than the fault.
        """
        failure = no if self._writes else cant_tell
        canary = self._on(node)
        try:
            if _has_fresh_write(*canary.tail(self._deadline(), self._writes.size)):
                return yes("a write has reached its disk")
            size = canary.start(self._deadline()).size
            until = self._clock.deadline(WRITES)
            while not until.expired():
                self._clock.sleep(CLOSE)
                if _has_fresh_write(*canary.tail(self._deadline(), size)):
                    return yes("a write has reached its disk")
        except ProgramFailed as error:
            return failure(f"on {node}: {error}")
        except SiteError as error:
            return cant_tell(str(error))
        return failure(f"on {node}: no write reached its disk within {WRITES} s")

    def size(self, node: str) -> int:
        """Return the bytes of the ledger now; the guest runs on that node."""
        return self._on(node).tail(self._deadline(), 0, 1)[0].size

    def took(self, node: str, offset: int) -> Counter[int]:
        """Return how long the writes from that byte on took, like ``usual``."""
        state, text = self._on(node).tail(self._deadline(), offset)
        return sum((Counter(dict(summary.took)) for summary in DurableWrites().add(text, state)), Counter[int]())

    def compare(self, copy: str, node: str) -> None:
        """Record how many of the durable writes are in the guest's copy. Raises SiteError if that has no ledger."""
        canary = Canary(self._site.inside(copy, node), self._guest.canary_folder, self._run)
        state = canary.digest(self._deadline(), self._writes.size)
        in_copy = DurableWrites.of(self._read_all(canary))
        if not in_copy:
            raise ProtocolError(f"{copy}: there is no ledger of {self._guest.sid} in it")
        self._write_about("copy", state, replace(self._writes.left_in(in_copy), copy=copy))

    def clear(self, node: str = "") -> str:
        """Remove our program and its files. Return why that failed; empty if it did not."""
        until = self._clock.deadline(GIVE_UP)
        self._node = node
        while True:
            try:
                self._canary().stop(self._deadline())
            except SiteError as error:
                self._node = ""
                if until.expired():
                    return str(error) or type(error).__name__
                self._clock.sleep(AGAIN)
            else:
                return ""

    def _read_all(self, canary: Canary) -> str:
        """Read the ledger from its beginning."""
        text = ""
        while True:
            state, part = canary.tail(self._deadline(), len(text))
            text += part
            if not part or len(text) >= state.size:
                return text
            if len(text) > MOST:
                raise ProtocolError(f"the ledger has {state.size} bytes, more than {MOST}, and cannot be read whole")

    def _canary(self) -> Canary:
        if not self._node:
            rows = self._site.cluster.guests()
            if self._guest.sid not in rows:
                raise ProtocolError(f"{self._guest.sid}: the cluster has no such guest")
            self._node = rows[self._guest.sid].node
        return self._on(self._node)

    def _on(self, node: str) -> Canary:
        return Canary(self._site.inside(self._guest.sid, node), self._guest.canary_folder, self._run)

    def _deadline(self) -> Deadline:
        return self._clock.deadline(CANARY_TIMEOUT)

    def _write_about(self, event: str, state: WriterStatus, answer: LedgerAnswer) -> None:
        """Write ``answer`` into the journal, with the guest, the event, and the times of the reading ``state``."""
        replace(
            answer,
            guest=self._guest.sid,
            event=event,
            asked=state.asked_at.mono,
            answered=state.answered_at.mono,
            incarnation=state.incarnation,
            uptime=state.uptime,
        ).write_to(self._observer.write)


def _has_fresh_write(state: WriterStatus, text: str) -> bool:
    """Return whether the guest acknowledged one of these writes a moment ago, in its present life."""
    acknowledged = [write.before for write in parse(text) if write.before and write.incarnation == state.incarnation]
    return bool(acknowledged) and state.uptime - max(acknowledged) <= FRESH * SECOND
