"""Keep each fault's plan on the nodes, and arm dead-men there that undo the fault if we died.

Before a fault, a majority of nodes gets a copy of its plan in ``/var/lib/pveha/RUN``, so that ``pveha heal`` works on
any machine. /etc/pve can't hold it, because it is read-only without quorum. A dead-man is a systemd timer. Everything
carries the run's tag, and nothing else is ever removed.
"""

import contextlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from pytest_pveha.base.clock import SECOND, Clock, Deadline
from pytest_pveha.base.errors import HealFailed, ProtocolError, SiteError, Unreachable
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.handles.bmc import NOT_INSTALLED
from pytest_pveha.handles.fence_path import NO_SUCH_TOOL
from pytest_pveha.handles.node import UPTIME, Node, uptime_of
from pytest_pveha.handles.nodes.leftovers import LASTING
from pytest_pveha.handles.nodes.units import acted_for_good
from pytest_pveha.handles.shell import into, one_of, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.operator_questions import OperatorAnswer, Question
from pytest_pveha.observe.second_try import Tolerate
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


ACT = 20.0
"""Seconds allowed for one act on one node."""

QUESTION_TIMEOUT = 5.0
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
        """Return whether the dead-man certainly fired after ``moment``."""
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


def _refusal_code(errors: Mapping[str, SiteError]) -> Code:
    """Return the code whose remedy fits the errors of the nodes that couldn't be armed."""
    missing_programs = {}
    for node, error in errors.items():
        if isinstance(error, _LacksProgram):
            missing_programs[node] = error.program
    if missing_programs:
        return installing(missing_programs.values(), missing_programs.keys())
    if any(isinstance(error, _OutOfReach) for error in errors.values()):
        return OUT_OF_REACH
    return NO_UNDO


def _require_enough_armed(fault: str, armed: Sequence[str], needed: int, errors: Mapping[str, SiteError]) -> None:
    """Raise PreflightRefused, with the nodes' errors, if fewer than ``needed`` nodes are armed."""
    if len(armed) >= needed:
        return
    reasons = "; ".join(str(error) for error in errors.values())
    if armed:
        problem = f"{needed} nodes must be able to undo {fault} if the test machine fails, "
        problem += f"and only {', '.join(armed)} would"
    else:
        problem = f"no timer on a node would undo {fault} if the test machine failed"
        reasons = reasons or "there is no other node that could"
    raise refusal(_refusal_code(errors), f"{problem}, so nothing was broken: {reasons}")


def kept_of(tag: str) -> str:
    """Return the path, without its ending, of a fault's files on every node."""
    _, run, fault = tag.split("-", 2)
    return f"{STORE}/{run}/{fault}"


def firing_time(node: Node, path: str, clock: Clock) -> Fired:
    """Return when a node's undo timer fired, from the uptime that its script wrote to ``path`` on the node.

    Uptimes come from the kernel's clock, which nobody sets. After a reboot the time is unknown.
    """
    try:
        then = uptime_of(node.disk.read(path, clock.deadline(ACT)))
        now, asked, answered = node.uptime(clock.deadline(ACT))
    except ProtocolError:  # the node answers, but the file or its uptime can't be read
        return Fired(node.name)
    if then is None or then.boot_id != now.boot_id or now.seconds < then.seconds:
        return Fired(node.name)
    seconds_ago = now.seconds - then.seconds
    error = UPTIME_STEP + seconds_ago * CLOCK_RATE
    earliest = asked.mono - round((seconds_ago + error) * SECOND)
    latest = answered.mono - round((seconds_ago - error) * SECOND)
    return Fired(node.name, max(0, earliest), max(0, latest))


class DeadMen:
    """One run's files and dead-men on the nodes."""

    def __init__(self, site: Site, run: str) -> None:
        self._site = site
        self.run = run
        self._run_folder = f"{STORE}/{run}"
        self._still_armed: dict[str, set[str]] = {}
        """Healed fault → the nodes that couldn't be disarmed."""

    def tag(self, fault: str) -> str:
        """Return the name of this fault's units, tables and chains."""
        return f"pveha-{self.run}-{fault}"

    def base_path(self, fault: str) -> str:
        """Return the path, without its ending, of this fault's files on every node."""
        return kept_of(self.tag(fault))

    # --- copies ------------------------------------------------------------------------------------------------------

    def write(self, name: str, content: Mapping[str, Any]) -> list[str]:
        """Write a JSON file to the run's folder on the nodes, and return the names of the nodes that have the file.

        Nodes that an active fault took down are tried last, and only if a majority needs them.

        Raises:
            PreflightRefused: no majority has the file, so another machine might not find a copy.
        """
        text = json.dumps(content, sort_keys=True) + "\n"
        down = self._site.cluster.shunned
        written: list[str] = []
        errors = []
        for node in sorted(self._site.nodes, key=lambda node: node.name in down):
            if node.name in down and self._is_majority(len(written)):
                break
            try:
                node.disk.write(f"{self._run_folder}/{name}", text, self._deadline())
                written.append(node.name)
            except SiteError as error:
                errors.append(str(error))
        if not self._is_majority(len(written)):
            raise refusal(
                NO_UNDO,
                f"a copy of what must be undone lies on {len(written)} of {len(self._site.nodes)} nodes, which is no "
                f"majority, so nothing was broken: {'; '.join(errors)}",
            )
        return written

    def _is_majority(self, node_count: int) -> bool:
        return node_count > len(self._site.nodes) // 2

    def begin(self, about: Mapping[str, Any]) -> None:
        """Tell the nodes that this run may have something to undo, and how the site was found."""
        self.write(ABOUT, about)

    def plan(self, fault: str, plan: Mapping[str, Any]) -> list[str]:
        """Write a fault's plan to the nodes, so that any machine can undo it."""
        return self.write(f"{fault}.json", plan)

    def keep_changes(self, changes: Sequence[Mapping[str, Any]]) -> None:
        """Write the changes that the run has yet to undo, such as moved guests, to the nodes for ``pveha heal``.

        Each copy has its time, and the newest counts, because a node may miss one.
        """
        self.write(CHANGES, {"at": self._site.clock.now().utc, "changes": changes})

    def asked(self, question: Question, said: OperatorAnswer | None) -> bool:
        """Copy an operator's question and answer to the nodes. Return whether a majority has the copy.

        The copy tells ``pveha heal`` on any machine whether an operator may still be on the way to pull a power cable.
        Nodes that active faults took down are skipped.
        """
        clock = self._site.clock
        record = {"text": question.text, "who": question.who, "settled": question.settled, "at": clock.now().utc}
        if said is not None:
            record["word"] = said.word
            record["user"] = said.user
        text = json.dumps(record, sort_keys=True) + "\n"

        down = self._site.cluster.shunned
        copies = 0
        for node in self._site.nodes:
            if node.name in down:
                continue
            with contextlib.suppress(SiteError):
                node.disk.write(f"{self._run_folder}/{question.step}{ASKED}", text, clock.deadline(QUESTION_TIMEOUT))
                copies += 1
        return self._is_majority(copies)

    # --- dead-men ----------------------------------------------------------------------------------------------------

    def arm(self, fault: str, dead_man: DeadMan, seconds: float) -> Armed:
        """Arm enough nodes to undo the fault after ``seconds``, and check that their timers run.

        Nodes without the fence agent that the undo needs don't count. If no node has the agent, there is no dead-man,
        and only the supervisor and ``pveha heal`` undo the fault.

        Raises:
            PreflightRefused: too few nodes could be armed.
        """
        outlives_reboot = any(undo.outlives_reboot for undo in dead_man.undos)
        one_by_one = any(undo.checks for undo in dead_man.undos)  # all check the same BMC, which may have few sessions
        needed = self._needed_among_survivors(dead_man) if outlives_reboot else dead_man.needed

        untried = list(dead_man.undos)
        capable_count = len(untried)
        armed: list[str] = []
        errors: dict[str, SiteError] = {}
        while untried and len(armed) < needed:
            batch_size = 1 if one_by_one else needed - len(armed)
            batch = untried[:batch_size]
            del untried[:batch_size]
            for node, error in self._arm_in_parallel(fault, batch, seconds):
                if error is None:
                    armed.append(node)
                elif isinstance(error, _LacksAgent):  # no failure, so don't require more nodes than have the agent
                    capable_count -= 1
                    needed = min(needed, capable_count)
                else:
                    errors[node] = error

        _require_enough_armed(fault, armed, needed, errors)
        return Armed(tuple(armed), seconds, outlives_reboot)

    def _needed_among_survivors(self, dead_man: DeadMan) -> int:
        """Return how many nodes must be armed: no more than active faults have left running, but at least one."""
        down = self._site.cluster.shunned
        survivors = [undo.node for undo in dead_man.undos if undo.node not in down]
        return max(1, min(dead_man.needed, len(survivors)))

    def _arm_in_parallel(self, fault: str, undos: Sequence[Undo], seconds: float) -> list[tuple[str, SiteError | None]]:
        """Arm the undos' nodes, and return each node's name with its error, or with None on success.

        If a large site were armed node by node, the first dead-man could fire before the last one is armed.
        """
        tasks = []
        for undo in undos:
            task = self._site.clock.spawn(f"arm-{undo.node}", partial(self._arm_node, fault, undo, seconds))
            tasks.append((undo.node, task))

        results: list[tuple[str, SiteError | None]] = []
        for node, task in tasks:
            try:
                task.join()
            except SiteError as error:
                results.append((node, error))
            else:
                results.append((node, None))
        return results

    def _arm_node(self, fault: str, undo: Undo, seconds: float) -> None:
        """Copy the undo's secrets and script to its node, run the undo's checks there, and start the timer."""
        node = self._site.nodes[undo.node]
        base_path = self.base_path(fault)
        secrets = [("secret", undo.secret), *undo.more]
        deadline = self._deadline()
        for suffix, secret in secrets:
            if secret:
                node.disk.write(f"{base_path}.{suffix}", secret, deadline)
        node.disk.write(f"{base_path}.sh", self._script(fault, undo), deadline)

        try:
            for variants in undo.checks:
                self._check_power_control(node, variants)
        except _LacksAgent:
            secret_paths = [f"{base_path}.{suffix}" for suffix, _ in secrets]
            node.disk.remove(self._deadline(), f"{base_path}.sh", *secret_paths)
            raise
        self._start_timer(node, fault, seconds, outlives_reboot=undo.outlives_reboot)

    def _script(self, fault: str, undo: Undo) -> str:
        """Return the dead-man's shell script, which writes the node's uptime to a file and then undoes the fault."""
        fired_path = f"{self.base_path(fault)}.fired"
        # a renewed timer may fire again, but the first time decides whether it has spoiled the test
        note_time = one_of(quote("test", "-s", fired_path), into(quote(*UPTIME), fired_path))
        lines = ["#!/bin/sh", note_time, *undo.script, quote("sync", fired_path)]
        if undo.outlives_reboot:
            lines.append(acted_for_good(self.tag(fault)))  # the timer must not fire again after a later reboot
        return "\n".join(lines) + "\n"

    def _start_timer(self, node: Node, fault: str, seconds: float, *, outlives_reboot: bool) -> None:
        """Start the systemd timer that runs the fault's script after ``seconds``. Raises SiteError on failure."""
        if outlives_reboot:
            start = node.units.arm_for_good
            program = Program("systemctl", SYSTEMD_RUN.package)
        else:
            start = node.units.arm
            program = SYSTEMD_RUN

        tag = self.tag(fault)
        deadline = self._deadline()  # a new deadline, because checking a whole room's BMCs takes long
        try:
            start(tag, seconds, f"{self.base_path(fault)}.sh", deadline)
        except ProtocolError as error:
            if error.status == NO_SUCH_TOOL:
                raise _LacksProgram(node.name, program) from None
            raise
        if not node.units.active(f"{tag}.timer", deadline):
            raise SiteError(f"node {node.name}: {tag}.timer was started and is not active")

    def _check_power_control(self, node: Node, variants: tuple[tuple[str, ...], ...]) -> None:
        """Run the variants of a status command on the node until one succeeds. Otherwise raise why the last failed."""
        *others, last = variants
        for command in others:
            try:
                node.act(self._deadline(), *command)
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
            node.boot_id(self._deadline())  # raises if the node itself is unreachable
            raise _OutOfReach(str(error)) from None

    def postpone(self, fault: str, armed: Armed) -> None:
        """Restart the fault's timers.

        Raises:
            SiteError: a dead-man may still fire at its old time.
        """
        if lost := sorted(self._site.cluster.shunned.intersection(armed.nodes)):
            raise SiteError(f"{', '.join(lost)} may be down, so the undo timers of {fault} keep their time")
        for name in armed.nodes:
            self._site.nodes[name].units.restart(f"{self.tag(fault)}.timer", self._deadline())

    def lengthen(self, fault: str, armed: Armed, seconds: float) -> None:
        """Replace the fault's timers, one node at a time, with timers of ``seconds``. Nodes that are down are skipped.

        Raises:
            PreflightRefused: a node may still have its old timer, or none.
        """
        for name in sorted(set(armed.nodes) - self._site.cluster.shunned):
            try:
                self.withdraw(fault, name)
                self._start_timer(self._site.nodes[name], fault, seconds, outlives_reboot=armed.outlives_reboot)
            except SiteError as error:
                raise refusal(NO_UNDO, f"the undo timer of {fault} on {name} can't wait longer: {error}") from error

    def disarm(self, fault: str, nodes: tuple[str, ...] | None = None) -> list[Fired]:
        """Stop the fault's undo timers on ``nodes``, by default on all nodes. Return the timers that had fired.

        Nodes that are skipped or don't respond are remembered, so that their timers can be stopped later.
        """
        fired = []
        not_disarmed = set()
        for node in self._site.nodes:
            if nodes is not None and node.name not in nodes:
                not_disarmed.add(node.name)
                continue
            try:
                fired += self._disarm_node(node, fault)
            except SiteError:
                not_disarmed.add(node.name)
        if not_disarmed:
            self._still_armed[fault] = not_disarmed
        else:
            self._still_armed.pop(fault, None)
        return fired

    def withdraw(self, name: str, node: str) -> None:
        """Remove this run's undo timer ``name`` from one node, and leave its files. Raises SiteError."""
        self._site.nodes[node].units.disarm(self.tag(name), self._deadline())

    @property
    def nodes_still_armed(self) -> frozenset[str]:
        """The nodes that didn't respond at the end of a fault, and may still have its undo timer."""
        return frozenset().union(*self._still_armed.values())

    def retry_disarming(self, nodes: Iterable[str], tolerate: Tolerate) -> dict[str, list[Fired]]:
        """Stop the undo timers that healed faults have left on these nodes. Return those that had fired, by fault.

        A node's error goes to ``tolerate``, and that node stays on the list for the next try.
        """
        fired: dict[str, list[Fired]] = {}
        for name in sorted(self.nodes_still_armed.intersection(nodes)):
            for fault, armed_nodes in list(self._still_armed.items()):
                if name not in armed_nodes:
                    continue
                fired.setdefault(fault, [])
                try:
                    fired[fault] += self._disarm_node(self._site.nodes[name], fault)
                except SiteError as error:
                    tolerate(f"{name} may still have an undo timer of {fault}", error)
                    break
                armed_nodes.discard(name)
                if not armed_nodes:
                    del self._still_armed[fault]
        return {fault: dead_men for fault, dead_men in fired.items() if dead_men}

    def _disarm_node(self, node: Node, fault: str) -> list[Fired]:
        """Remove the fault's timer and files from the node. The result has one entry if the dead-man had fired."""
        deadline = self._deadline()
        file_names = node.disk.names(self._run_folder, deadline)
        node.units.disarm(self.tag(fault), deadline)

        fired = []
        if f"{fault}.fired" in file_names:
            fired.append(self._read_firing_time(node, fault))
        paths = []
        for file_name in file_names:
            if _without_suffix(file_name) == fault:
                paths.append(f"{self._run_folder}/{file_name}")
        if paths:
            node.disk.remove(deadline, *paths)
        return fired

    def _read_firing_time(self, node: Node, fault: str) -> Fired:
        """Return when the fault's undo timer fired on this node."""
        return firing_time(node, f"{self.base_path(fault)}.fired", self._site.clock)

    # --- the end -----------------------------------------------------------------------------------------------------

    def clear(self, *, keep_changes: bool = False) -> dict[str, list[Fired]]:
        """Remove this run's timers and files from all nodes. Return the dead-men that had fired, by fault.

        Args:
            keep_changes: keep the timers and files that undo the run's open changes, such as moved guests.

        Raises:
            HealFailed: a node couldn't be cleared; the message says what to type.
        """
        fired: dict[str, list[Fired]] = {}
        errors = []
        for node in self._site.nodes:
            try:
                for fault, dead_man in self._clear_node(node, keep_changes=keep_changes):
                    fired.setdefault(fault, []).append(dead_man)
            except SiteError as error:
                errors.append(str(error))
        if errors:
            raise HealFailed(
                f"the cluster is DIRTY: what this run left on the nodes could not be removed: {'; '.join(errors)}. "
                f"By hand, there: systemctl stop 'pveha-{self.run}-*'; rm -rf {self._run_folder} "
                f"/etc/systemd/system/pveha-{self.run}-*; then `pveha heal`."
            )
        self._still_armed.clear()
        return fired

    def _clear_node(self, node: Node, *, keep_changes: bool) -> list[tuple[str, Fired]]:
        """Remove this run's undo timers and files from the node. Return each fault whose timer had fired, and when.

        With ``keep_changes``, keep the run's own files, and those that undo changes which outlast a fault, such as
        moved guests. The names of these files and their timers have the prefix ``LASTING``.
        """
        deadline = self._deadline()
        file_names = node.disk.names(self._run_folder, deadline)
        units = node.units.listed(f"pveha-{self.run}-*", deadline)
        tags = {_without_suffix(unit) for unit in units}
        for tag in sorted(tags):
            undoes_open_change = tag.startswith(self.tag(LASTING))
            if keep_changes and undoes_open_change:
                continue
            node.units.disarm(tag, deadline)

        fired = []
        fault_paths = []
        for file_name in file_names:
            if file_name in (ABOUT, STOP) or file_name.startswith(LASTING):
                continue
            fault_paths.append(f"{self._run_folder}/{file_name}")
            if file_name.endswith(".fired"):
                fault = _without_suffix(file_name)
                fired.append((fault, self._read_firing_time(node, fault)))

        if keep_changes:
            if fault_paths:
                node.disk.remove(deadline, *fault_paths)
        elif file_names:
            node.disk.remove(deadline, self._run_folder)
        return fired

    def _deadline(self) -> Deadline:
        return self._site.clock.deadline(ACT)


def _without_suffix(name: str) -> str:
    """Return the part of a file's or unit's name before the last dot."""
    return name.rpartition(".")[0]
