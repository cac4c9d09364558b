"""Keep each fault's plan on the nodes, and arm dead-men there that undo the fault if we died.

Before a fault, a majority of nodes gets a copy of its plan in ``/var/lib/pveha/RUN``, so that ``pveha heal`` works on
any machine. /etc/pve can't hold it, because it is read-only without quorum. A dead-man is a systemd timer. Everything
carries the run's tag, and nothing else is ever removed.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from pytest_pveha.clock import SECOND, Clock, Deadline
from pytest_pveha.errors import HealFailed, ProtocolError, SiteError, Unreachable
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.handles.bmc import NOT_INSTALLED
from pytest_pveha.handles.fence_path import NO_SUCH_TOOL
from pytest_pveha.handles.node import UPTIME, Node, uptime_of
from pytest_pveha.handles.nodes.leftovers import LASTING
from pytest_pveha.handles.nodes.units import acted_for_good
from pytest_pveha.handles.shell import into, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.second_try import Tolerate
from pytest_pveha.record.operator_questions import WORDS, OperatorAnswer, Question, is_step
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.packages import SYSTEMD_RUN, Program, program_named
from pytest_pveha.terms.refusals import NO_UNDO, OUT_OF_REACH, installing, refusal

STORE = "/var/lib/pveha"
ABOUT = "run.json"
CHANGES = f"{LASTING}.open"
"""File with the run's moves, stops, held settings and test guests that aren't undone."""
STOP = "stop"
"""File in the run's folder on a node that asks the run to stop."""

ASKED = ".asked"
"""Ending of the files with a question to an operator and the answer."""

_RUN = re.compile(r"[0-9a-f]{8}")
"""A run's id. Nothing else in the store is ours."""

ACT = 20.0
"""Seconds allowed for one act on one node."""

TOLD = 5.0
"""Seconds allowed for writing a question or an answer to a node."""

GRACE = 60.0
"""Seconds after a fault's longest duration at which its dead-man acts."""


UPTIME_STEP = 0.02
"""Error in seconds between two readings of an uptime: each is cut off to hundredths (proc(5))."""

CLOCK_RATE = 0.001
"""Share by which a duration may differ between two machines: clocks are slewed by at most 500 ppm (adjtimex(2))."""


@dataclass(frozen=True, slots=True)
class Armed:
    """The nodes with a fault's dead-men, and the seconds after which they act."""

    nodes: tuple[str, ...]
    seconds: float
    outlives_reboot: bool


@dataclass(frozen=True, slots=True)
class Fired:
    """A dead-man that has acted: where, and between which moments (mono ns; None if unknown)."""

    node: str
    low: int | None = None
    high: int | None = None

    def after(self, moment: int) -> bool:
        """Whether it certainly acted after that moment."""
        return self.low is not None and self.low > moment


class _LacksAgent(SiteError):
    """The node doesn't have the fence agent that its dead-man would run. Nodes needn't have one."""


class _LacksProgram(SiteError):
    """The node doesn't have a program that its dead-man needs."""

    def __init__(self, node: str, program: Program) -> None:
        super().__init__(f"{program} isn't installed on {node}")
        self.program = program


class _OutOfReach(SiteError):
    """The node can't use the BMC or PDU that its dead-man would switch."""


def _cause(errors: Mapping[str, SiteError]) -> Code:
    """Return the code whose remedy fits the errors of the nodes that couldn't be armed."""
    if missing := {node: error.program for node, error in errors.items() if isinstance(error, _LacksProgram)}:
        return installing(missing.values(), missing)
    return OUT_OF_REACH if any(isinstance(error, _OutOfReach) for error in errors.values()) else NO_UNDO


def kept_of(tag: str) -> str:
    """Return the path, without its ending, of a fault's files on every node."""
    _, run, fault = tag.split("-", 2)
    return f"{STORE}/{run}/{fault}"


def acted(node: Node, path: str, clock: Clock) -> Fired:
    """Return when a node wrote its uptime to that file.

    Uptimes come from the kernel's clock, which nobody sets. After a reboot the moment is unknown.
    """
    try:
        then = uptime_of(node.disk.read(path, clock.deadline(ACT)))
        now, asked, answered = node.uptime(clock.deadline(ACT))
    except ProtocolError:  # the node answers, but the file or its uptime can't be read
        return Fired(node.name)
    if then is None or then.boot_id != now.boot_id or now.seconds < then.seconds:
        return Fired(node.name)
    ago = now.seconds - then.seconds
    error = UPTIME_STEP + ago * CLOCK_RATE
    low, high = asked.mono - round((ago + error) * SECOND), answered.mono - round((ago - error) * SECOND)
    return Fired(node.name, max(0, low), max(0, high))


class DeadMen:
    """One run's files and dead-men on the nodes."""

    def __init__(self, site: Site, run: str) -> None:
        self._site = site
        self.run = run
        self._root = f"{STORE}/{run}"
        self._astray: dict[str, set[str]] = {}

    def tag(self, fault: str) -> str:
        """Return the name of this fault's units, tables and chains."""
        return f"pveha-{self.run}-{fault}"

    def kept(self, fault: str) -> str:
        """Return the path, without its ending, of this fault's files on every node."""
        return kept_of(self.tag(fault))

    # --- copies ------------------------------------------------------------------------------------------------------

    def write(self, name: str, content: Mapping[str, Any]) -> list[str]:
        """Write a file to the nodes, and return their names. Nodes that an active fault took down are tried last.

        Raises:
            PreflightRefused: it is on no majority, so another machine might not find it.
        """
        text = json.dumps(content, sort_keys=True) + "\n"
        done, trouble = list[str](), list[str]()
        shunned, half = self._site.cluster.shunned, len(self._site.nodes) // 2
        for node in sorted(self._site.nodes, key=lambda node: node.name in shunned):
            if node.name in shunned and len(done) > half:
                break
            try:
                node.disk.write(f"{self._root}/{name}", text, self._deadline())
                done.append(node.name)
            except SiteError as error:
                trouble.append(str(error))
        if len(done) <= half:
            raise refusal(
                NO_UNDO,
                f"a copy of what must be undone lies on {len(done)} of {len(self._site.nodes)} nodes, which is no "
                f"majority, so nothing was broken: {'; '.join(trouble)}",
            )
        return done

    def begin(self, about: Mapping[str, Any]) -> None:
        """Tell the nodes that this run may have something to undo, and how the site was found."""
        self.write(ABOUT, about)

    def plan(self, fault: str, plan: Mapping[str, Any]) -> list[str]:
        """Write a fault's plan to the nodes, so that any machine can undo it."""
        return self.write(f"{fault}.json", plan)

    def keep_changes(self, changes: Sequence[Mapping[str, Any]]) -> None:
        """Write all open changes to the nodes. The newest copy counts, because a node may miss one."""
        self.write(CHANGES, {"at": self._site.clock.now().utc, "changes": changes})

    def asked(self, question: Question, said: OperatorAnswer | None) -> bool:
        """Write a question to an operator, and the answer, to the nodes. Return whether a majority has it.

        So ``pveha heal`` knows on any machine whether an operator may still be on the way to pull a cord. Skips nodes
        that active faults took down.
        """
        step, nodes = question.step, list(self._site.nodes)
        answer = {} if said is None else {"word": said.word, "user": said.user}
        at = self._site.clock.now().utc
        record = {"text": question.text, "who": question.who, "settled": question.settled, "at": at, **answer}
        shunned = self._site.cluster.shunned
        copies = 0
        for node in (node for node in nodes if node.name not in shunned):
            with contextlib.suppress(SiteError):
                text = json.dumps(record, sort_keys=True) + "\n"
                node.disk.write(f"{self._root}/{step}{ASKED}", text, self._site.clock.deadline(TOLD))
                copies += 1
        return copies > len(nodes) // 2

    # --- dead-men ----------------------------------------------------------------------------------------------------

    def arm(self, fault: str, dead_man: DeadMan, seconds: float) -> Armed:
        """Arm enough nodes to undo this fault after that many seconds, and check that their timers run.

        Arms them at the same time: on a large site the first would otherwise act before the last is armed. If active
        faults took nodes down, one remaining node suffices for a dead-man that outlives a reboot.

        Nodes without the fence agent that the undo needs don't count. If no node has it, there is no dead-man: then
        only the supervisor and ``pveha heal`` undo the fault.

        Raises:
            PreflightRefused: too few nodes could be armed.
        """
        armed: list[str] = []
        errors: dict[str, SiteError] = {}
        lasting = any(undo.outlives_reboot for undo in dead_man.undos)
        needed = dead_man.needed
        if lasting:
            shunned = self._site.cluster.shunned
            needed = max(1, min(needed, sum(undo.node not in shunned for undo in dead_man.undos)))
        left = list(dead_man.undos)
        able = len(left)
        one_by_one = any(undo.checks for undo in left)  # all check the same BMC, which may have few sessions
        while left and len(armed) < needed:
            count = 1 if one_by_one else needed - len(armed)
            now, left = left[:count], left[count:]
            tasks = [
                (undo.node, self._site.clock.spawn(f"arm-{undo.node}", partial(self._arm, fault, undo, seconds)))
                for undo in now
            ]
            for node, task in tasks:
                try:
                    task.join()
                    armed.append(node)
                except _LacksAgent:
                    able -= 1
                    needed = min(needed, able)
                except SiteError as error:
                    errors[node] = error
        trouble = [str(error) for error in errors.values()]
        if needed and not armed:
            raise refusal(
                _cause(errors),
                f"no dead-man would undo {fault} if we died, so nothing was broken: "
                f"{'; '.join(trouble) or 'there is no other node that could'}",
            )
        if len(armed) < needed:
            raise refusal(
                _cause(errors),
                f"{needed} nodes must be able to undo {fault} if we died, and only {', '.join(armed)} would, so "
                f"nothing was broken: {'; '.join(trouble)}",
            )
        return Armed(tuple(armed), seconds, lasting)

    def _arm(self, fault: str, undo: Undo, seconds: float) -> None:
        node, kept, tag = self._site.nodes[undo.node], self.kept(fault), self.tag(fault)
        deadline = self._deadline()
        for ending, secret in (("secret", undo.secret), *undo.more):
            if secret:
                node.disk.write(f"{kept}.{ending}", secret, deadline)
        fired = into(quote(*UPTIME), f"{kept}.fired")
        once = [acted_for_good(tag)] if undo.outlives_reboot else []  # must not act again after a later reboot
        lines = ("#!/bin/sh", fired, *undo.script, quote("sync", f"{kept}.fired"), *once, "")
        node.disk.write(f"{kept}.sh", "\n".join(lines), deadline)
        try:
            for ways in undo.checks:
                self._check(node, ways)
        except _LacksAgent:
            node.disk.remove(self._deadline(), *(f"{kept}.{ending}" for ending in ("sh", "secret", *dict(undo.more))))
            raise
        deadline = self._deadline()  # a new one, because checking a whole room's BMCs takes long
        start = node.units.arm_for_good if undo.outlives_reboot else node.units.arm
        try:
            start(tag, seconds, f"{kept}.sh", deadline)
        except ProtocolError as error:
            if error.status == NO_SUCH_TOOL:
                program = Program("systemctl", SYSTEMD_RUN.package) if undo.outlives_reboot else SYSTEMD_RUN
                raise _LacksProgram(node.name, program) from None
            raise
        if not node.units.active(f"{tag}.timer", deadline):
            raise SiteError(f"node {node.name}: {tag}.timer was started and is not active")

    def _check(self, node: Node, ways: tuple[tuple[str, ...], ...]) -> None:
        """Return if one of the commands succeeds on the node. Raises the last one's error otherwise."""
        *others, last = ways
        for words in others:
            try:
                node.act(self._deadline(), *words)
            except SiteError:
                continue
            return
        try:
            node.act(self._deadline(), *last)
        except ProtocolError as error:
            if error.status == NOT_INSTALLED:
                raise _LacksAgent(node.name) from None
            if error.status == NO_SUCH_TOOL:
                raise _LacksProgram(node.name, program_named(last[0])) from None
            raise _OutOfReach(str(error)) from None
        except Unreachable as error:  # ipmitool waits as long for a silent BMC as we do for the node
            node.boot_id(self._deadline())
            raise _OutOfReach(str(error)) from None

    def postpone(self, fault: str, armed: Armed) -> None:
        """Let the fault's timers begin anew. Only for those that outlive a reboot: a stopped transient timer is gone.

        Raises:
            SiteError: one of them may still act at its old time.
        """
        if lost := sorted(self._site.cluster.shunned.intersection(armed.nodes)):
            raise SiteError(f"{', '.join(lost)} may be down, so the dead-men of {fault} keep their time")
        for name in armed.nodes:
            self._site.nodes[name].units.restart(f"{self.tag(fault)}.timer", self._deadline())

    def disarm(self, fault: str, nodes: tuple[str, ...] | None = None) -> list[Fired]:
        """Disarm the fault's dead-men on all nodes that answer. Return those that had acted.

        ``chase`` and ``clear`` disarm those on the other nodes later.
        """
        fired, astray = [], set()
        for node in self._site.nodes:
            try:
                if nodes is not None and node.name not in nodes:
                    astray.add(node.name)
                else:
                    fired += self._disarm(node, fault)
            except SiteError:
                astray.add(node.name)
        if astray:
            self._astray[fault] = astray
        else:
            self._astray.pop(fault, None)
        return fired

    def withdraw(self, name: str, node: str) -> None:
        """Remove that timer from one node, and leave the files. Raises SiteError."""
        self._site.nodes[node].units.disarm(self.tag(name), self._deadline())

    @property
    def astray(self) -> frozenset[str]:
        """Nodes that didn't answer at the end of a fault, and may still have its dead-man."""
        return frozenset().union(*self._astray.values())

    def chase(self, nodes: Iterable[str], tolerate: Tolerate) -> dict[str, list[Fired]]:
        """Disarm dead-men of healed faults on those nodes. Return, for each fault, those that had acted."""
        fired: dict[str, list[Fired]] = {}
        for name in self.astray.intersection(nodes):
            for fault in [fault for fault, names in self._astray.items() if name in names]:
                try:
                    fired.setdefault(fault, []).extend(self._disarm(self._site.nodes[name], fault))
                except SiteError as error:
                    tolerate(f"{name} may still have a dead-man of {fault}", error)
                    break
                self._astray[fault].discard(name)
                if not self._astray[fault]:
                    del self._astray[fault]
        return {fault: dead_men for fault, dead_men in fired.items() if dead_men}

    def _disarm(self, node: Node, fault: str) -> list[Fired]:
        deadline = self._deadline()
        names = node.disk.names(self._root, deadline)
        node.units.disarm(self.tag(fault), deadline)
        mine = [name for name in names if name.rpartition(".")[0] == fault]
        fired = [self._fired(node, fault)] if f"{fault}.fired" in mine else []
        if mine:
            node.disk.remove(deadline, *(f"{self._root}/{name}" for name in mine))
        return fired

    def _fired(self, node: Node, fault: str) -> Fired:
        return acted(node, f"{self.kept(fault)}.fired", self._site.clock)

    # --- the end -----------------------------------------------------------------------------------------------------

    def clear(self, *, keep_changes: bool = False) -> dict[str, list[Fired]]:
        """Remove everything of this run from the nodes. Return, for each fault, the dead-men that had acted.

        Args:
            keep_changes: leave what undoes the run's open changes.

        Raises:
            HealFailed: something is left; the message says what to type.
        """
        fired: dict[str, list[Fired]] = {}
        left = []
        for node in self._site.nodes:
            try:
                for fault, acted in self._clear(node, keep_changes=keep_changes):
                    fired.setdefault(fault, []).append(acted)
            except SiteError as error:
                left.append(str(error))
        if left:
            raise HealFailed(
                f"the site is DIRTY: what this run left on the nodes could not be removed: {'; '.join(left)}. By hand, "
                f"there: systemctl stop 'pveha-{self.run}-*'; rm -rf {self._root} "
                f"/etc/systemd/system/pveha-{self.run}-*; then `pveha heal`."
            )
        self._astray.clear()
        return fired

    def _clear(self, node: Node, *, keep_changes: bool) -> list[tuple[str, Fired]]:
        deadline = self._deadline()
        names = node.disk.names(self._root, deadline)
        units = node.units.listed(f"pveha-{self.run}-*", deadline)
        for tag in sorted({unit.rpartition(".")[0] for unit in units}):
            if not (keep_changes and tag.startswith(self.tag(LASTING))):
                node.units.disarm(tag, deadline)
        of_faults = [name for name in names if name not in (ABOUT, STOP) and not name.startswith(LASTING)]
        acted = [name.removesuffix(".fired") for name in of_faults if name.endswith(".fired")]
        fired = [(fault, self._fired(node, fault)) for fault in acted]
        if keep_changes and of_faults:
            node.disk.remove(deadline, *(f"{self._root}/{name}" for name in of_faults))
        elif names and not keep_changes:
            node.disk.remove(deadline, self._root)
        return fired

    def _deadline(self) -> Deadline:
        return self._site.clock.deadline(ACT)


# --- runs of other machines ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class OperatorQuestion:
    """A question to an operator, as a node has it."""

    text: str
    who: str
    settled: bool
    """Whether the step was seen to be done, or the run no longer waited for it."""
    said: OperatorAnswer | None
    at: int
    """When it was written (epoch ns, by the asking machine's clock)."""


@dataclass(frozen=True, slots=True)
class RunOnNodes:
    """A run, as the nodes have it."""

    run: str
    about: dict[str, Any]
    plans: dict[str, dict[str, Any]]
    """Each fault that wasn't closed on all nodes → its plan."""
    unreadable: set[str] = field(default_factory=set)
    """Faults without a readable copy of the plan."""
    asked: dict[str, OperatorQuestion] = field(default_factory=dict)
    """Step → the newest copy of its question to an operator."""
    changes: dict[int, list[Any]] = field(default_factory=dict)
    """When a copy of the open changes was written → that copy."""


def remembered(site: Site) -> dict[str, RunOnNodes]:
    """Return the runs that left something on any node that answers, by id.

    Raises:
        SiteError: no node answers.
    """
    runs: dict[str, RunOnNodes] = {}
    trouble = []
    for node in site.nodes:
        try:
            _remember(node, site, runs)
        except SiteError as error:
            trouble.append(str(error))
    if len(trouble) == len(site.nodes):
        raise SiteError(f"no node could be asked what earlier runs left: {trouble[0]}")
    return runs


def _remember(node: Node, site: Site, runs: dict[str, RunOnNodes]) -> None:
    for run in filter(_RUN.fullmatch, node.disk.names(STORE, site.clock.deadline(ACT))):
        deadline = site.clock.deadline(ACT)
        run_left = runs.setdefault(run, RunOnNodes(run, {}, {}))
        for name in node.disk.names(f"{STORE}/{run}", deadline):
            if name.endswith(ASKED) and is_step(step := name.removesuffix(ASKED)):
                asked = _asked(_json(node.disk.read(f"{STORE}/{run}/{name}", deadline)))
                if step not in run_left.asked or asked.at > run_left.asked[step].at:
                    run_left.asked[step] = asked
                continue
            if name == CHANGES:
                match _json(node.disk.read(f"{STORE}/{run}/{name}", deadline)):
                    case {"at": int(at), "changes": list(changes)}:
                        run_left.changes[at] = changes
            fault = name.removesuffix(".json")
            if fault == name or name.startswith(".") or (name == ABOUT and run_left.about) or fault in run_left.plans:
                continue
            content = _json(node.disk.read(f"{STORE}/{run}/{name}", deadline))
            if name == ABOUT:
                run_left.about.update(content)
            elif isinstance(content.get("type"), str) and isinstance(content.get("params"), dict):
                run_left.plans[fault] = content
                run_left.unreadable.discard(fault)
            else:
                run_left.unreadable.add(fault)


def _asked(content: dict[str, Any]) -> OperatorQuestion:
    """Return the question in a file. Unreadable content counts as a question without an answer."""
    word, at = content.get("word"), content.get("at")
    return OperatorQuestion(
        text=str(content.get("text") or "(what exactly cannot be read any more)"),
        who=str(content.get("who") or "somebody"),
        settled=content.get("settled") is True,
        said=OperatorAnswer(word, str(content.get("user") or "nobody knows who")) if word in WORDS else None,
        at=at if isinstance(at, int) and not isinstance(at, bool) else 0,
    )


def ask_to_stop(site: Site, run: str, why: str) -> list[str]:
    """Ask a run, on whatever machine, to stop. Return the nodes that have the request.

    Raises:
        SiteError: no node has it.
    """
    if not _RUN.fullmatch(run):
        raise SiteError(f"the cluster's lease names run {run!r}, which is no run of ours; look at it on a node")
    asked, trouble = [], []
    for node in site.nodes:
        try:
            node.disk.write(f"{STORE}/{run}/{STOP}", f"{why}\n", site.clock.deadline(ACT))
            asked.append(node.name)
        except SiteError as error:
            trouble.append(str(error))
    if not asked:
        raise SiteError(f"no node could be told that run {run} is to end: {'; '.join(trouble)}")
    return asked


def _json(text: str) -> dict[str, Any]:
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}
