"""Try every fence path of a site: from each node to every other node's BMC, on that node's own network.

All nodes ask at the same time, each one BMC after the other, and each begins with the next node's. So one node at a
time asks a BMC, and with our own session that makes two (many BMCs allow four). A BMC that did not answer holds no
session. For each node that it did not answer, one more may ask it at once: else two dead BMCs would cost a large site
minutes.
"""

import math
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from pytest_pveha.base.clock import Instant, Task
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import awaiting_answers
from pytest_pveha.handles.bmc import ONCE, BmcAccess, LoginRefused, NodeCommands, PowerOnly
from pytest_pveha.handles.fence_path import STDIN, BmcReply, FencePath
from pytest_pveha.handles.node import Node
from pytest_pveha.logbook.kinds import PathLine
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC, compared, in_band
from pytest_pveha.observe.slow_devices import ask_beside
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.packages import FENCE_PACKAGE

AGAIN = 0.25
"""Seconds after which a node tries again if all BMCs that it still has to ask are busy."""

LOOK = 1.0
"""Seconds between two messages on the terminal."""

CLOSED = define(
    "bmc-network-closed",
    "no node reaches a BMC, so it isn't proven that the nodes can switch each other off",
    "Nothing, if that is intended: Proxmox VE fences by watchdog. To demand these paths, set objectives.fence_path",
    "warning",
)

_MAY_SWITCH = frozenset({"OPERATOR", "ADMINISTRATOR", "OEM"})
"""Privilege levels that may switch power (IPMI 2.0, appendix G)."""


@dataclass(frozen=True, slots=True)
class Unprovable:
    """Why a claim about the fence paths can't be proven on this site; empty if it can, or if something is wrong."""

    rights: str = ""
    time: str = ""
    identity: str = ""
    closed: bool = False
    """Whether the BMCs respond to us, and to no node."""


class BmcTurns:
    """Which BMC each node asks next. Thread-safe."""

    def __init__(self, names: tuple[str, ...]) -> None:
        self._left = {name: [*names[at + 1 :], *names[:at]] for at, name in enumerate(names)}
        self._busy = dict.fromkeys(names, 0)
        self._timeouts = dict.fromkeys(names, 0)
        self._answered: set[str] = set()
        self._lock = threading.Lock()

    def left(self, peer: str) -> bool:
        """Whether that node has BMCs left to ask."""
        return bool(self._left[peer])

    def take(self, peer: str) -> str | None:
        """Reserve and return the BMC that this node asks next; None if all that it has left are busy."""
        with self._lock:
            for target in self._left[peer]:
                # a silent BMC holds no session, so each timeout lets one more node ask it
                most_at_once = 1 if target in self._answered else 1 + self._timeouts[target]
                if self._busy[target] < most_at_once:
                    self._busy[target] += 1
                    self._left[peer].remove(target)
                    return target
        return None

    def ended(self, target: str, *, silent: bool) -> None:
        """Release the BMC that ``take`` reserved, and remember whether it answered."""
        with self._lock:
            self._busy[target] -= 1
            if silent:
                self._timeouts[target] += 1
            else:
                self._answered.add(target)


@dataclass(slots=True)
class _BmcFacts:
    """One node and its BMC, before its peers ask it."""

    commands: NodeCommands | None = None
    access: BmcAccess | None = None
    board: Mapping[str, str] = field(default_factory=dict)
    trouble: str = ""
    refused: str = ""
    """Which login the BMC refused, and how. No other node tries it."""
    denied: bool = False
    """Whether it refused our own login. The nodes would use the same one."""


@dataclass(slots=True)
class _PathResult:
    """One path, and its answer."""

    peer: str
    target: str
    reply: BmcReply | None = None
    told: Mapping[str, str] = field(default_factory=dict)
    trouble: str = ""


class _Survey:
    """Tries all paths once."""

    def __init__(self, observer: Observer, within: float) -> None:
        self._observer = observer
        self._site = observer.site
        self._clock = observer.site.clock
        self._seconds = math.ceil(within) + 1
        """How long a node waits for a BMC's answer: longer than the objective ``within``."""
        self._turns = BmcTurns(self._site.nodes.names)
        self._asking = set(self._site.nodes.names)
        """The nodes that haven't yet asked all BMCs."""
        self._stop = threading.Event()
        self.known = {name: _BmcFacts() for name in self._site.nodes.names}
        """Node → what we have read ourselves of its BMC and its board."""
        self.asked: list[_PathResult] = []
        """One result for each path from a node to another node's BMC."""

    def run(self) -> None:
        """Read each BMC ourselves, then let every node query the others' BMCs. Fills ``known`` and ``asked``."""
        nodes = self._site.nodes
        during_fault = self._observer.incident.in_force
        if during_fault:
            ask_beside(self._observer, nodes.names, lambda name: self._read_bmc_and_board(nodes[name]), every=LOOK)
        else:
            for task in self._side_by_side("learn", self._read_bmc_and_board):
                task.join()
        tasks = self._side_by_side("path", self._ask_all)
        try:
            while self._asking:
                if during_fault:  # silent BMCs take a minute, and the site must stay watched
                    self._observer.look()
                self._observer.tell("asking every BMC from every other node", f"{len(self.asked)} paths")
                with awaiting_answers():
                    self._clock.sleep(LOOK)
        except BaseException:
            self._stop.set()  # each task ends after its present question
            raise
        finally:
            for task in tasks:
                task.join()
        self.asked.sort(key=lambda path: (path.peer, path.target))

    def shows_closed_network(self) -> bool:
        """Return whether each BMC responded to us, and none to any node that has the program to ask it.

        At least one node must have had that program (``reply.missing`` says that it hadn't).
        """
        tried = False
        for asked in self.asked:
            if self._site.nodes[asked.target].bmc is None:
                continue
            reply = asked.reply
            if self.known[asked.target].trouble or reply is None or reply.power or reply.refused:
                return False
            tried = tried or not reply.missing
        return tried

    def _side_by_side(self, name: str, work: Callable[[Node], None]) -> list[Task]:
        return [self._clock.spawn(f"{name}-{node.name}", partial(work, node)) for node in self._site.nodes]

    def _read_bmc_and_board(self, node: Node) -> None:
        """Fill the node's entry in ``known``: its board, the commands for its BMC, and our rights or the error."""
        known = self.known[node.name]
        if node.bmc is None:
            known.trouble = f"node {node.name} has no BMC in the inventory; add nodes.{node.name}.bmc"
            return
        known.board = in_band(self._observer, node)
        try:
            known.commands = node.bmc.from_a_node(STDIN, self._clock.deadline(BMC))
            known.access = node.bmc.access(self._clock.deadline(BMC))
            if isinstance(node.bmc, PowerOnly):  # the calls above sent nothing to such a device
                node.bmc.power_state(self._clock.deadline(BMC))
        except LoginRefused as error:
            known.commands, known.trouble, known.denied = None, str(error), True
        except SiteError as error:
            known.trouble = str(error)

    def _ask_all(self, peer: Node) -> None:
        """Let ``peer`` query the other nodes' BMCs, and mark it as finished. An error stops all nodes' tasks."""
        try:
            self._ask_in_turn(peer)
        except BaseException:
            self._stop.set()  # the others would wait for the BMC that this node has taken
            raise
        finally:
            self._asking.discard(peer.name)

    def _ask_in_turn(self, peer: Node) -> None:
        """Let ``peer`` query each BMC when it has its turn there. A BMC that has refused a login isn't asked again."""
        peer_trouble = ""
        while self._turns.left(peer.name) and not self._stop.is_set():
            target = self._turns.take(peer.name)
            if target is None:
                self._clock.sleep(AGAIN)
                continue
            result = _PathResult(peer.name, target, trouble=peer_trouble)
            bmc_facts = self.known[target]
            if bmc_facts.refused:
                result.trouble = f"not asked: the BMC of {target} refused {bmc_facts.refused}; {ONCE}"
            elif not peer_trouble and bmc_facts.commands is not None:
                try:
                    self._ask(FencePath(peer, target, bmc_facts.commands, self._clock), result)
                except SiteError as error:  # the peer itself does not answer, so its other paths cannot be tried
                    peer_trouble = result.trouble = str(error)
            self.asked.append(result)
            self._turns.ended(target, silent=result.reply is not None and result.reply.silent)

    def _ask(self, path: FencePath, asked: _PathResult) -> None:
        asked.reply = path.power_state(self._seconds)
        if asked.reply.power:
            asked.told = path.tells(self._seconds)
        elif asked.reply.refused:
            self.known[asked.target].refused = f"our login to {asked.peer} ({asked.reply.trouble})"


def survey(observer: Observer, within: float) -> Unprovable:
    """Try every fence path, and write each answer in a ``path`` line. Return which claims can't be proven here.

    Args:
        within: seconds in which a BMC is to answer. The nodes wait for a second longer.
    """
    clock = observer.site.clock
    begin = clock.now()
    paths = _Survey(observer, within)
    paths.run()
    for asked in paths.asked:
        _write(observer, paths.known[asked.target], asked, begin)
    if paths.shows_closed_network():
        return Unprovable(closed=True)
    return _unprovable(observer, paths, within)


def is_network_closed(observer: Observer) -> bool:
    """Try every fence path without recording it, and return whether the BMCs respond only to us."""
    paths = _Survey(observer, BMC)
    paths.run()
    return paths.shows_closed_network()


def _unprovable(observer: Observer, paths: _Survey, within: float) -> Unprovable:
    """Return why the claims about the fence paths can't be proven, where only a fence agent's limits are the cause.

    The claims are that our user may switch power, that each BMC answers ``within`` seconds, and that it is its node's
    own. An agent (``PowerOnly``) tells only the power state, and may not be installed on the node that asks.
    """
    nodes = observer.site.nodes
    agent_by_node: dict[str, str] = {}
    for node in nodes:
        if isinstance(node.bmc, PowerOnly):
            agent_by_node[node.name] = node.bmc.program
    without_agent = [
        asked for asked in paths.asked if asked.target in agent_by_node and asked.reply and asked.reply.missing
    ]
    tried = [asked for asked in paths.asked if asked not in without_agent]
    good_replies = [asked.reply for asked in tried if asked.reply is not None and asked.reply.power]
    # a path that failed is a real finding, so nothing is excused then
    if not agent_by_node or len(good_replies) < len(tried):
        return Unprovable()
    real_bmcs = [asked for asked in tried if asked.target not in agent_by_node]
    programs = ", ".join(sorted(set(agent_by_node.values())))
    not_installed = _not_installed(programs, without_agent)

    # a claim is excused only if everything that could be tried meets it
    rights_excuse = time_excuse = identity_excuse = ""
    if all(_may_switch_power(paths.known[asked.target], asked).verdict == "yes" for asked in real_bmcs):
        rights_excuse = not_installed or f"{programs} can't tell whether its user may switch power"
    if all(_is_own_bmc(nodes[asked.target], paths.known[asked.target], asked).verdict == "yes" for asked in real_bmcs):
        identity_excuse = f"{programs} can't tell whose power it switches; only a power cut shows that"
    if all(reply.least <= within for reply in good_replies):
        time_excuse = not_installed
    return Unprovable(rights_excuse, time_excuse, identity_excuse)


def _not_installed(programs: str, paths: list[_PathResult]) -> str:
    """Say how to install the fence agents that the asking nodes of these paths lack; empty without paths."""
    if not paths:
        return ""
    peers = ", ".join(sorted({asked.peer for asked in paths}))
    return f"{programs} is not installed on {peers}; there, type: apt-get install {FENCE_PACKAGE}"


def _write(observer: Observer, known: _BmcFacts, asked: _PathResult, begin: Instant) -> None:
    """Write one fence path into the journal: whether the BMC responded, is the right one, and lets us switch power."""
    answer = _responded(known, asked)
    is_own = _is_own_bmc(observer.site.nodes[asked.target], known, asked)
    may_switch = _may_switch_power(known, asked)
    reply = asked.reply
    PathLine(
        peer=asked.peer,
        bmc=asked.target,
        answer=answer.verdict,
        saw=answer.saw,
        before=(reply.asked_at if reply else begin).mono,
        after=(reply.answered_at if reply else begin).mono,
        least=reply.least if reply else 0.0,
        own=is_own.verdict,
        own_saw=is_own.saw,
        may=may_switch.verdict,
        may_saw=may_switch.saw,
    ).write_to(observer.write)


def _responded(known: _BmcFacts, asked: _PathResult) -> Answer:
    """Say whether the BMC told the peer its power state. An untried path is "no" only after a refused login."""
    if asked.reply is None:
        return no(known.trouble) if known.denied else cant_tell(asked.trouble or known.trouble)
    if asked.reply.missing:  # the peer lacks the program that asks the BMC
        package = FENCE_PACKAGE if known.commands and known.commands.program else asked.reply.missing
        return cant_tell(f"{asked.reply.trouble}; on {asked.peer} type: apt-get install {package}")
    if asked.reply.refused:
        return no(f"the BMC refused our login ({asked.reply.trouble}); check its user and password; {ONCE}")
    if not asked.reply.power:
        return no(asked.reply.trouble)
    return yes(f"chassis {asked.reply.power}")


def _is_own_bmc(node: Node, known: _BmcFacts, asked: _PathResult) -> Answer:
    if asked.reply is None or not asked.reply.power:
        return cant_tell("it did not respond")
    if isinstance(node.bmc, PowerOnly):
        return cant_tell(f"{node.bmc.program} can't tell whose power it switches")
    return compared(node, asked.told, known.board)


def _may_switch_power(known: _BmcFacts, asked: _PathResult) -> Answer:
    """Say whether our user may switch power, by the session's privilege and by the user's: the lower one counts."""
    if asked.reply is None or not asked.reply.power:
        return cant_tell("it did not respond")
    session_level = asked.told.get("level")
    access = known.access
    if session_level is not None and session_level.upper() not in _MAY_SWITCH:
        return no(f"the session was granted {session_level} only")
    if access is not None and access.may_switch is False:
        return no(f"user {access.user} is {access.level or 'less than an operator'} there; give it OPERATOR")
    if session_level is not None:
        return yes(f"the session was granted {session_level}")
    if access is not None and access.may_switch:
        return yes(f"user {access.user} is {access.level}")
    return cant_tell(f"the BMC does not say what our user may do{f': {known.trouble}' if known.trouble else ''}")
