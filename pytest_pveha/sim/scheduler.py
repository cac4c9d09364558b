"""Decides who runs next on a simulated site, and when its time passes.

Exactly one participant runs at a time. The next one is the earliest by time, rank and order of entry; events of the
world go before all participants. Site time stands while a participant runs or waits for an answer. It passes when the
server that answers is parked, when all ports that the participant waits for are silent, or after ``LOST`` seconds
without an answer: then the answer is lost or the client hangs. Others run until the answer is due or the participant's
deadline has passed.

A participant is one thread of one process with a Unix SEQPACKET socket of its own. Messages are marshalled
dictionaries, because a run sends hundreds of thousands of them:

    → hello {name, rank, pid}   ← grant {now}           the right to run
    → until {when, ports}       ← grant {now, ports, late}   sleep; and which of these ports are silent then, or late
    → guard {peers, deadline}   (← expired {now})       "I am waiting for an answer from these ports"
    → unguard {}                ← grant {now}           the answer came, or it was given up
    → silent {ports}            ← silent {ports, late}  which of these would never answer, and which how late (ns)
    → connects {}               ← connects {lost}       whether a new connection of the guarded call is lost
    → announce {name, rank}     ← ok                    a thread of ours will say hello under that name
    → join {name}               ← grant {now}           wait for its leave
    → wake {name}                                       end its sleep now; without a name mine, from a signal handler
    → leave {}

Anyone may send these, and the scheduler answers them at once, whoever runs:

    → stop {}               ← ok    the site ends
    → unplug {after, for}   ← ok    every port of the site falls silent that much later, for so long (null: until plug)
    → plug {}               ← ok    and is as the world has it again
    → mains {node, on}      ← mains {on}   the outlets of that node are switched (null: only asked for)
    → page {node, text, environment}   ← ok   whoever stands at that node is asked for something

When a process dies, its pidfd tells, and the scheduler removes all its participants before anyone else runs. Without
participants time stands. In paced mode (``speed``) the scheduler also holds each entry back until its real time, and
time passes without participants. After ``suspend``, the times in all messages are behind the site's.
"""

import contextlib
import logging
import marshal
import os
import selectors
import socket
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from pathlib import Path
from typing import Any, cast

from pytest_pveha.base import linux
from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.sim.thread_access import Gone
from pytest_pveha.sim.timeline import Timeline

_log = logging.getLogger(__name__)

LOST = 30.0
"""Real seconds after which an answer that no server holds back counts as lost; otherwise time would stand for ever."""

RESETS = 0.5
"""Real seconds in which a client notices that its old connection was reset."""

RESENDS = 5.0
"""Real seconds in which a client sends a lost datagram again. pyghmi does that after 0.5 to 1 s, and then after 2 s."""

_TCP_INFO = 11
_TCP_ESTABLISHED = 1
_UNOWNED_RANK = 5
_OK = marshal.dumps({"re": "ok"})


@dataclass(eq=False, slots=True)
class Participant:
    """One thread of one run, as the site knows it."""

    name: str
    rank: int
    pid: int = 0
    conn: socket.socket | None = None
    state: str = "waiting"  # waiting (entry in the heap), running, guarded, away (guarded while others run), joining
    peers: tuple[int, ...] = ()
    deadline: int = 0
    since: int = 0
    """Real moment (monotonic ns) from which an answer could arrive."""
    woken: bool = False
    """Whether its peers were silent when this wait began, and answer again."""
    unheard: bool = False
    """Whether all its peers were silent when this guard began."""
    connects_in_vain: bool = False
    """Whether it waits for a connection that will never be made."""
    waits_for: str = ""
    asks: tuple[int, ...] = ()
    """Ports whose state it wants to know whenever it wakes."""
    behind: int = 0
    """Nanoseconds for which its clock has stood still."""

    def send(self, **message: Any) -> None:
        if "now" in message:
            message["now"] -= self.behind
        if self.conn is not None:
            with contextlib.suppress(OSError):
                self.conn.send(marshal.dumps(message))


@dataclass(eq=False, slots=True)
class _Park:
    """A server thread that sleeps in site time for a participant."""

    owner: Participant | None
    alone: Callable[[], None] | None = None
    ready: threading.Event = field(default_factory=threading.Event)
    gone: bool = False


_Entry = tuple[int, int, int, Participant | _Park]
"""Time, rank, a unique number, and whose turn it is then."""


class Scheduled:
    """What a scheduler asks of its site, and tells it. A site overrides what concerns it."""

    def silent(self, port: int) -> bool:
        """Return whether the port will never answer as things are."""
        del port
        return False

    def late(self, port: int) -> int:
        """Return how long the port takes to answer, in ns of site time."""
        del port
        return 0

    def is_udp(self, port: int) -> bool:
        """Return whether the port takes datagrams, so that nothing tells a client when it is back."""
        del port
        return False

    def needed(self) -> bool:
        """Return whether the site must stay although no participant is there: a run may still have to be healed."""
        return False

    def changed(self) -> None:
        """Follow the world, which may have changed."""

    def buried(self) -> None:
        """Clean up after a process of a participant that died."""

    def plugged(self, plugged: bool) -> None:
        """Connect the participants to the site's network, or disconnect them."""

    def fail_over(self, storage: str, *, back: bool) -> None:
        """Let the storage's other controller take over, or give the work back."""

    def mains(self, node: str, on: bool | None) -> bool:
        """Switch the node's outlets unless ``on`` is None; return whether they are on."""
        del node
        return bool(on)

    def paged(self, node: str, text: str, environment: Mapping[str, str]) -> None:
        """Give a message to the person who stands at the node."""


class Scheduler:
    """The scheduler of one site: ``serve`` runs in the main thread, server threads call ``acting`` and ``park``."""

    def __init__(
        self,
        timeline: Timeline,
        listener: Path,
        site: Scheduled,
        *,
        speed: float | None = None,
        began: int | None = None,
        idle_limit: float | None = None,
        lost: float = LOST,
    ) -> None:
        """Listen on the socket ``listener``.

        Args:
            speed: paced mode, in seconds of site time per real second.
            began: the real moment (monotonic ns) of site time zero, for paced mode; default: now.
            idle_limit: real seconds without participants after which ``serve`` ends; default: never.
            lost: see ``LOST``.
        """
        self.lock = threading.RLock()
        self._timeline = timeline
        self._site = site
        self._speed = speed
        self._idle_limit = idle_limit
        self._lost = lost
        self._real = LiveClock()
        self._origin = self._real.now().mono if began is None else began
        self._last_seen = self._real.now().mono
        self._participants: dict[str, Participant] = {}
        self._holder: Participant | None = None
        self._entries: list[_Entry] = []
        self._parks: list[_Park] = []
        self._sequence = 0
        self._pidfds: dict[int, int] = {}
        self._stopped = False
        self._suspended_until = 0
        self._selector = selectors.DefaultSelector()
        self._wake_read, self._wake_write = socket.socketpair()
        self._wake_read.setblocking(False)
        self._wake_write.setblocking(False)
        self._selector.register(self._wake_read, selectors.EVENT_READ, self._drain)
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind(str(listener))
        self._listener.listen(16)
        self._selector.register(self._listener, selectors.EVENT_READ, self._accept)

    # --- for servers -------------------------------------------------------------------------------------------

    @contextmanager
    def acting(self, sock: socket.socket | None = None, *, reads: bool = False) -> Iterator[None]:
        """Hold the world still while the context is open; see Gate.acting."""
        with self.lock:
            if sock is not None and not _still_there(sock):
                raise Gone
            self._catch_up()
            yield
            if not reads:
                self._site.changed()
            holder = self._holder
            idle = holder is None or self._speed is not None or self._may_give_up(holder)
        if idle:  # otherwise nobody can run before the holder sends a message
            self._wake()

    def park(self, seconds: float, alone: Callable[[], None] | None = None) -> None:
        """Sleep for seconds of site time in a server thread; see Gate.park."""
        self.book(seconds, alone)()

    def book(self, seconds: float, alone: Callable[[], None] | None = None) -> Callable[[], None]:
        """Begin such a sleep, and return the function that waits for its end; see Gate.book."""
        with self.lock:
            self._catch_up()
            owner = self._holder
            if owner is None and not self._speed:
                return lambda: None
            park = _Park(owner, alone)
            self._parks.append(park)
            self._enter(self._timeline.now + round(seconds * SECOND), owner.rank if owner else _UNOWNED_RANK, park)

        def sleep() -> None:
            self._wake()
            park.ready.wait()
            if park.gone:
                raise Gone

        return sleep

    def suspend(self, seconds: float) -> None:
        """Stop all participants and their clocks for so long, while the world goes on. Call it in a world's event."""
        lost = round(seconds * SECOND)
        self._suspended_until = self._timeline.now + lost
        self._entries = [(when + lost, rank, number, who) for when, rank, number, who in self._entries]
        for who in self._participants.values():
            who.behind += lost
            who.deadline += lost

    # --- the loop ----------------------------------------------------------------------------------------------

    def serve(self) -> None:
        """Play until a client sends ``stop``, or the site has been idle for ``idle_limit`` and isn't needed any more.

        A killed run may be healed on its site days later.
        """
        while not self._stopped:
            with self.lock:
                pause = self._dispatch()
            if not self._participants and self._idle_limit is not None:
                idle = (self._real.now().mono - self._last_seen) / SECOND
                if idle > self._idle_limit and not self._site.needed():
                    return
                pause = self._idle_limit if pause is None else min(pause, self._idle_limit)
            for key, _ in self._selector.select(pause):
                with self.lock:
                    key.data(key.fileobj)

    def stop(self) -> None:
        """End ``serve`` soon."""
        self._stopped = True
        self._wake()

    def close(self) -> None:
        """Close all sockets, and wake parked servers with ``Gone``."""
        with self.lock:
            for park in self._parks:
                park.gone = True
                park.ready.set()
            for key in list(self._selector.get_map().values()):
                if isinstance(key.fileobj, int):
                    os.close(key.fileobj)  # the pidfd of a participant
                else:
                    cast("socket.socket", key.fileobj).close()
            self._selector.close()
            self._wake_write.close()

    def _dispatch(self) -> float | None:
        """Play the next entry if time may pass; return the seconds to wait then (None: until a message comes).

        One entry at a time, so that a signal or a death during a long sleep takes effect when it happens.
        """
        holder = self._holder or self._hears_again()
        if holder is not None:
            if not self._may_give_up(holder):
                return self._patience(holder) if holder.state == "guarded" else None
            holder.state = "away"
            self._holder = None
            self._enter(holder.deadline, holder.rank, holder)
        if not self._participants and not self._speed:
            return None
        entry = self._entries[0] if self._entries else None
        event_time = self._timeline.next_time()
        times = [when for when in (entry[0] if entry else None, event_time) if when is not None]
        if not times:
            return None
        due = max(min(times), self._timeline.now)
        if self._speed:
            early = self._origin + due / self._speed - self._real.now().mono
            if early > 0:
                return early / SECOND
        if event_time is not None and event_time <= due:
            self._timeline.run_next()
            self._site.changed()
            return 0
        assert entry is not None
        heappop(self._entries)
        self._timeline.now = due
        self._grant(entry[3])
        return None if isinstance(entry[3], Participant) else 0

    def _hears_again(self) -> Participant | None:
        """Return a participant whose silent peer answers again, once for each wait, and let it go first.

        A machine that boots resets its old connections. Its clients must notice that before time goes on, or the speed
        of this computer would decide what they do.
        """
        if self._timeline.now < self._suspended_until:
            return None
        for who in self._participants.values():
            if who.state != "away" or who.woken or any(park.owner is who for park in self._parks):
                continue
            if not all(self._site.silent(port) for port in who.peers):
                self._forget(who)
                self._guard(who)
                who.woken = True
                self._holder = who
                return who
        return None

    def _patience(self, holder: Participant) -> float:
        """Return for how many real seconds a guarded participant may wait while time stands."""
        if holder.connects_in_vain:
            return 0
        if not holder.woken:
            return self._lost
        return RESENDS if any(map(self._site.is_udp, holder.peers)) else RESETS

    def _may_give_up(self, holder: Participant) -> bool:
        if holder.state != "guarded":
            return False
        if any(park.owner is holder for park in self._parks):
            return True
        if not holder.peers:
            return False
        if all(self._site.silent(port) for port in holder.peers):
            return True
        lost = self._real.now().mono - holder.since >= self._patience(holder) * SECOND
        if lost and not holder.woken:
            _log.warning("%s has had no answer from %s for %g real seconds", holder.name, holder.peers, self._lost)
        return lost

    def _grant(self, who: Participant | _Park) -> None:
        if isinstance(who, _Park):
            self._parks.remove(who)
            owner = who.owner
            if owner is not None and owner.state == "away":
                self._forget(owner)
                self._guard(owner)
                self._holder = owner
            who.ready.set()
            return
        self._holder = who
        if who.state == "away":
            who.state = "running"
            self._release_parks(who)
            who.send(re="expired", now=self._timeline.now)
        else:
            who.state = "running"
            if who.conn is not None:  # an announced participant gets its grant when it says hello
                who.send(re="grant", now=self._timeline.now, **(self._mute(who.asks) if who.asks else {}))

    def _enter(self, when: int, rank: int, who: Participant | _Park) -> None:
        self._sequence += 1
        heappush(self._entries, (max(when, self._timeline.now), rank, self._sequence, who))

    def _forget(self, who: Participant | _Park) -> None:
        self._entries = [entry for entry in self._entries if entry[3] is not who]
        heapify(self._entries)

    def _release_parks(self, owner: Participant) -> None:
        for park in [park for park in self._parks if park.owner is owner]:
            self._parks.remove(park)
            self._forget(park)
            if park.alone is not None:
                park.alone()
            park.gone = True
            park.ready.set()

    def _catch_up(self) -> None:
        """In paced mode, move time to the present, but never past the next entry."""
        if not self._speed or self._holder is not None:
            return
        present = round((self._real.now().mono - self._origin) * self._speed)
        bounds = [present]
        if self._entries:
            bounds.append(self._entries[0][0])
        if (upcoming := self._timeline.next_time()) is not None:
            bounds.append(upcoming)
        self._timeline.now = max(self._timeline.now, min(bounds))

    # --- messages ----------------------------------------------------------------------------------------------

    def _wake(self) -> None:
        with contextlib.suppress(BlockingIOError, OSError):
            self._wake_write.send(b".")

    def _drain(self, sock: socket.socket) -> None:
        with contextlib.suppress(BlockingIOError):
            sock.recv(4096)

    def _accept(self, listener: socket.socket) -> None:
        conn, _ = listener.accept()
        self._selector.register(conn, selectors.EVENT_READ, self._receive)

    def _receive(self, conn: socket.socket) -> None:
        if conn.fileno() < 0:  # closed in this round, since its process died
            return
        try:
            raw = conn.recv(65536)
        except OSError:
            raw = b""
        if not raw:
            self._hang_up(conn)
            return
        message = marshal.loads(raw)
        if (who := self._by_conn(conn)) is not None:
            getattr(self, f"_on_{message['op']}")(who, message)
            return
        self._last_seen = self._real.now().mono
        if message["op"] == "stop":
            conn.send(_OK)
            self._stopped = True
        elif message["op"] == "hello":
            self._hello(conn, message)
        else:
            self._catch_up()
            conn.send(marshal.dumps(answer_outsider(self._timeline, self._site, message)))

    def _by_conn(self, conn: socket.socket) -> Participant | None:
        return next((p for p in self._participants.values() if p.conn is conn), None)

    def _hello(self, conn: socket.socket, message: dict[str, Any]) -> None:
        name = message["name"]
        pid = message["pid"]
        self._watch(pid)
        announced = self._participants.get(name)
        if announced is not None and announced.conn is None:
            announced.conn = conn
            announced.pid = pid
            if self._holder is announced:
                announced.send(re="grant", now=self._timeline.now)
            return
        if announced is not None:
            holder = self._holder
            conn.send(marshal.dumps({"re": "taken", "pid": announced.pid, "holder": holder and holder.pid}))
            self._selector.unregister(conn)
            conn.close()
            return
        newcomer = Participant(name, message["rank"], pid, conn)
        self._participants[name] = newcomer
        self._catch_up()
        self._enter(self._timeline.now, newcomer.rank, newcomer)

    def _on_until(self, who: Participant, message: dict[str, Any]) -> None:
        who.state = "waiting"
        who.asks = tuple(message.get("ports", ()))
        self._holder = None
        self._enter(message["when"] + who.behind, who.rank, who)

    def _on_guard(self, who: Participant, message: dict[str, Any]) -> None:
        self._guard(who)
        who.peers = tuple(message["peers"])
        who.deadline = message["deadline"] + who.behind
        who.woken = who.connects_in_vain = False
        who.unheard = bool(who.peers) and all(self._site.silent(port) for port in who.peers)

    def _on_connects(self, who: Participant, message: dict[str, Any]) -> None:
        """Lose the connection if its peer was silent when the call began. On a paced site, the kernel decides."""
        del message
        who.connects_in_vain = who.unheard and not self._speed
        who.send(re="connects", lost=who.connects_in_vain)

    def _guard(self, who: Participant) -> None:
        who.state = "guarded"
        who.since = self._real.now().mono

    def _on_unguard(self, who: Participant, message: dict[str, Any]) -> None:
        del message
        self._release_parks(who)
        if who.state == "away":  # the answer came while others run, so it waits for its turn
            self._forget(who)
            who.state = "waiting"
            self._enter(self._timeline.now, who.rank, who)
            return
        who.state = "running"
        who.send(re="grant", now=self._timeline.now)

    def _on_silent(self, who: Participant, message: dict[str, Any]) -> None:
        who.send(re="silent", **self._mute(message["ports"]))

    def _mute(self, ports: Iterable[int]) -> dict[str, Any]:
        """Return which of these ports would never answer now, and how late the others are (ns)."""
        late = [(port, after) for port in ports if (after := self._site.late(port))]
        return {"ports": [port for port in ports if self._site.silent(port)], "late": late}

    def _on_announce(self, who: Participant, message: dict[str, Any]) -> None:
        child = Participant(message["name"], message["rank"], who.pid, behind=who.behind)
        self._participants[child.name] = child
        self._enter(self._timeline.now, child.rank, child)
        who.send(re="ok")

    def _on_join(self, who: Participant, message: dict[str, Any]) -> None:
        who.waits_for = message["name"]
        who.state = "joining"
        self._holder = None
        self._wake_joiners()

    def _on_wake(self, who: Participant, message: dict[str, Any]) -> None:
        sleeper = self._participants.get(message.get("name", who.name))
        if sleeper is not None and sleeper.state == "waiting" and any(entry[3] is sleeper for entry in self._entries):
            self._forget(sleeper)
            self._enter(self._timeline.now, sleeper.rank, sleeper)

    def _on_leave(self, who: Participant, message: dict[str, Any]) -> None:
        del message
        if who.conn is not None:
            self._selector.unregister(who.conn)
            who.conn.close()
        self._remove(who)

    def _hang_up(self, conn: socket.socket) -> None:
        self._selector.unregister(conn)
        conn.close()
        who = self._by_conn(conn)
        if who is not None and who.pid not in self._pidfds:
            self._remove(who)
        # otherwise its process may be dying, and _bury removes all its participants together

    def _remove(self, who: Participant) -> None:
        self._participants.pop(who.name, None)
        self._last_seen = self._real.now().mono
        self._forget(who)
        self._release_parks(who)
        if self._holder is who:
            self._holder = None
        self._wake_joiners()

    def _wake_joiners(self) -> None:
        for joiner in self._participants.values():
            if joiner.state == "joining" and joiner.waits_for not in self._participants:
                joiner.state = "waiting"
                self._enter(self._timeline.now, joiner.rank, joiner)

    def _watch(self, pid: int) -> None:
        if pid in self._pidfds:
            return
        with contextlib.suppress(ProcessLookupError):
            descriptor = linux.pidfd_open(pid)
            self._pidfds[pid] = descriptor
            self._selector.register(descriptor, selectors.EVENT_READ, lambda _: self._bury(pid))

    def _bury(self, pid: int) -> None:
        """Remove all participants of a dead process at once, so that none of its dying threads gets a turn."""
        descriptor = self._pidfds.pop(pid)
        self._selector.unregister(descriptor)
        os.close(descriptor)
        for who in [who for who in self._participants.values() if who.pid == pid]:
            if who.conn is not None and who.conn.fileno() >= 0:
                self._selector.unregister(who.conn)
                who.conn.close()
            self._remove(who)
        self._site.buried()


def answer_outsider(timeline: Timeline, site: Scheduled, message: dict[str, Any]) -> dict[str, Any]:
    """Carry out a message of somebody who takes no part in the site's time, and return the reply."""
    match message["op"]:
        case "mains":
            on = site.mains(message["node"], message["on"])
            site.changed()
            return {"re": "mains", "on": on}
        case "failover":
            site.fail_over(message["storage"], back=message["back"])
        case "page":
            site.paged(message["node"], message["text"], message["environment"])
        case "plug":
            _plug(site, True)
        case "unplug":
            _unplug(timeline, site, message["after"], message["for"])
    return {"re": "ok"}


def _unplug(timeline: Timeline, site: Scheduled, after: float, lasting: float | None) -> None:
    """Unplug the controller's network cable, in site time."""
    if after:
        timeline.after(after, lambda: _plug(site, False), "the controller's network goes")
    else:
        _plug(site, False)
    if lasting is not None:
        timeline.after(after + lasting, lambda: _plug(site, True), "the controller's network is back")


def _plug(site: Scheduled, plugged: bool) -> None:
    site.plugged(plugged)
    site.changed()


def _still_there(sock: socket.socket) -> bool:
    """Return whether the peer of this TCP connection is still there (first byte of Linux's tcp_info: the state)."""
    try:
        return sock.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, 1)[0] == _TCP_ESTABLISHED
    except OSError:
        return False
