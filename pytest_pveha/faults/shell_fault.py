"""A site's own fault, made of three shell commands that run on one node.

The commands are fields of the fault, so the journal and the nodes have them before anything is broken. Healing
therefore imports none of the site's files, which may have been edited or deleted by then.
"""

import re
from dataclasses import asdict, dataclass
from typing import Any, ClassVar

from pytest_pveha.base.errors import ProtocolError, UsageError
from pytest_pveha.faults.expected_log_lines import News
from pytest_pveha.faults.fault import FAULTS, Danger, DeadMan, Fault, Reach, Undo
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.verbs import Broken, Faults, in_force
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.handle_arguments import takes_handles
from pytest_pveha.terms.refusals import TEST_INCOMPLETE, refusal

TYPE_PREFIX = "shell-"
"""With the fault's kind, this forms its type in journals and its key in ``alerts.expect``."""

FAMILIES = ("process", "network", "storage")
"""The words of a consent that can cover commands on a running node."""

CHANGE_SECONDS = 60
CHECK_SECONDS = 10
SSH_SECONDS = 10
"""Seconds that a call may take on top of its command's own limit."""

LOCK = "/run/pveha.lock"
"""The inject command goes on if the run is killed. This lock makes the undo wait for it."""

NO_RESULT = 124
"""From this exit status on, a command timed out, couldn't be started or was killed (timeout(1), bash(1))."""

_KIND = re.compile(r"[a-z][a-z0-9]*(-[a-z0-9]+)*")
_FIRST_PROGRAM = re.compile(r"\s*([\w./-]+)(\s|$)")
_SIMULATOR_HINT = "Simulated nodes know only the commands and services that docs/reference/simulator.md lists"


@dataclass(frozen=True, slots=True)
class Commands:
    """The shell commands of a site's own fault."""

    inject: str
    undo: str
    healthy: str


@dataclass(frozen=True, slots=True)
class ShellFault(Fault):
    """Break a node with one command, and repair it with another.

    ``shell_fault`` registers a subclass for each kind. This class itself suffices to heal any of them.
    """

    danger = Danger.ARMED
    commands: ClassVar[Commands]

    node: str
    undo_command: str
    healthy_command: str
    resets_node: bool

    @property
    def undo(self) -> str:  # type: ignore[override]
        return f"on {self.node}: {self.undo_command}"

    @property
    def reach(self) -> Reach:
        if self.resets_node:
            return Reach(frozenset({self.node}))
        return Reach(frozenset(), costs_membership=False)

    @property
    def may_move_guests(self) -> bool:
        """We don't know what its commands do."""
        return True

    @property
    def follows_heartbeat(self) -> bool:
        """Its commands may keep us from logging in."""
        return False

    def preflight(self, observer: Observer) -> None:
        """Refuse the fault unless the node can start each command, and is healthy now."""
        problem = self._unusable_command(observer)
        if not problem:
            health = self.healed(observer)
            if health.verdict == "yes":
                return
            problem = f"healthy= must succeed before the fault, but {health.saw}"
        hint = _SIMULATOR_HINT if observer.site.simulated else ""
        raise refusal(TEST_INCOMPLETE, f"{self.kind} was not injected: {problem}", details=hint)

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Let the node run the undo itself, also after a reboot: the fault may have changed a file."""
        script = (quote(*_locked(self.undo_command)),)
        return DeadMan.on_every(Undo(self.node, script, outlives_reboot=True))

    def inject(self, observer: Observer) -> None:
        with observer.waiting():
            self._change(observer, self.commands.inject)

    def took_effect(self, observer: Observer) -> Answer:
        """Answer yes if the health check, which succeeded before the fault, now fails."""
        health = self.healed(observer)
        if health.verdict == "yes":
            return no(health.saw)
        if health.verdict == "no":
            return yes(health.saw)
        return health

    def heal(self, observer: Observer) -> None:
        with observer.waiting():
            self._change(observer, self.undo_command)

    def healed(self, observer: Observer) -> Answer:
        """Run the health check. One that hangs or can't be started shows nothing."""
        status = self._status(observer, *_limited(self.healthy_command, CHECK_SECONDS))
        saw = f"`{self.healthy_command}` ended with status {status} on {self.node}"
        if status == 0:
            return yes(saw)
        if 0 < status < NO_RESULT:
            return no(saw)
        return cant_tell(saw)

    def _unusable_command(self, observer: Observer) -> str:
        """Describe the first command with a syntax error or without its program; empty if there is none."""
        for argument, command in asdict(self.commands).items():
            if self._status(observer, "bash", "--norc", "-n", "-c", command) != 0:
                return f"the shell of {self.node} can't parse {argument}={command!r}"
            program = _FIRST_PROGRAM.match(command)
            if program and self._status(observer, "bash", "--norc", "-c", quote("command", "-v", program[1])) != 0:
                return f"{self.node} has no program {program[1]}, which {argument}= needs"
        return ""

    def _status(self, observer: Observer, *words: str) -> int:
        """Run a command that changes nothing, and return its exit status."""
        deadline = observer.site.clock.deadline(CHECK_SECONDS + SSH_SECONDS)
        return observer.site.nodes[self.node].ssh.run(quote(*words), deadline=deadline).exit_status

    def _change(self, observer: Observer, command: str) -> None:
        """Run the inject or undo command. It may first have to wait for the other one."""
        deadline = observer.site.clock.deadline(2 * CHANGE_SECONDS + SSH_SECONDS)
        try:
            observer.site.nodes[self.node].act(deadline, *_locked(command))
        except ProtocolError as error:
            if observer.site.simulated:
                raise ProtocolError(f"{error}. {_SIMULATOR_HINT}", status=error.status) from None
            raise


def _limited(command: str, seconds: int) -> tuple[str, ...]:
    return "timeout", "-s", "KILL", str(seconds), "bash", "--norc", "-c", command


def _locked(command: str) -> tuple[str, ...]:
    """Return the words that run the command under the lock. With ``-o``, a daemon that it starts doesn't inherit it."""
    return "flock", "-o", LOCK, *_limited(command, CHANGE_SECONDS)


def shell_fault(kind: str, *, family: str, inject: str, undo: str, healthy: str, resets_node: bool) -> None:
    """Define a fault by three shell commands for a node. For the kind ``time-lost``, tests call ``faults.time_lost``.

    Args:
        family: what the consent must grant: ``process``, ``network`` or ``storage``.
        inject: breaks the node.
        undo: repairs the node. It may run twice, and also if ``inject`` never ran.
        healthy: only reads. It succeeds before the fault and after the undo, and fails in between.
        resets_node: whether the fault can make the node's watchdog reset it. If not, all guests must keep running.

    Raises:
        UsageError: an argument is wrong, or another fault has that name.
    """
    __tracebackhide__ = True
    commands = Commands(inject, undo, healthy)
    mistake = _mistake(kind, family, commands, resets_node)
    if mistake:
        raise UsageError(f"shell_fault({kind!r}): {mistake}")

    existing = FAULTS.get(TYPE_PREFIX + kind)
    if existing and (commands_of(existing), existing.family, existing.may_reset) == (commands, family, resets_node):
        return  # pytest may import one file twice
    method = kind.replace("-", "_")
    if method == "run" or hasattr(Faults, method) or any(fault.kind == kind for fault in FAULTS.values()):
        raise UsageError(f"shell_fault({kind!r}): this name is taken; choose another one")

    attributes: dict[str, Any] = {
        "__module__": __name__,
        "kind": kind,
        "family": family,
        "commands": commands,
        "may_reset": resets_node,
        "spares_guests": not resets_node,
        "takes": Fault.takes if resets_node else 120.0,
        "news": ServiceStopped.news if resets_node else News(on_victims=("daemon-failed",)),
    }
    fault_class = type(TYPE_PREFIX + kind, (ShellFault,), attributes)

    def break_node(faults: Faults, node: Node, *, at_most: str = "20 min") -> Broken:
        if not isinstance(node, Node):
            raise UsageError(f'faults.{method}() takes one node, such as victim or nodes["pve1"], not {node!r}')
        fault = fault_class(node.name, undo, healthy, resets_node)
        return in_force(faults, fault, [node.name], at_most, dies=resets_node)

    break_node.__name__ = method
    setattr(Faults, method, takes_handles(break_node))


def commands_of(fault: type[Fault]) -> Commands | None:
    """Return the commands of a fault that ``shell_fault`` has defined; None for any other fault."""
    return fault.commands if issubclass(fault, ShellFault) else None


def _mistake(kind: object, family: object, commands: Commands, resets_node: object) -> str:
    """Describe the first wrong argument of ``shell_fault``; empty if all are right."""
    if not isinstance(kind, str) or not _KIND.fullmatch(kind):
        return 'write the name with small letters, digits and hyphens, as in "time-lost"'
    if family not in FAMILIES:
        return f"family={family!r} must be one of {', '.join(FAMILIES)}"
    for argument, command in asdict(commands).items():
        if not isinstance(command, str) or not command.strip():
            return f"{argument}={command!r} must be a shell command in one string"
    if not isinstance(resets_node, bool):
        return f"resets_node={resets_node!r} must be True or False"
    return ""
