"""The root shell of a simulated node: runs command lines and scripts against the world.

Its grammar is in shell_syntax.py, its commands in ``commands/``. A running line is a generator that yields whenever
time has to pass: over SSH a thread sleeps meanwhile, in a systemd unit the world's timeline goes on.
"""

import re
import socket
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from itertools import dropwhile

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers import generated_files
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.ports import Silence
from pytest_pveha.sim.servers.shell_syntax import Redirection, Simple, SyntaxFailure, parse
from pytest_pveha.sim.thread_access import Gone, WorldGate
from pytest_pveha.sim.world.files import FileTrouble, Stalled
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.world import World

_ASK_AGAIN = 0.25
"""Seconds after which a waiting command checks again whether it can go on."""
_PATIENCE = 4800
"""The most such checks: time may not pass if the site has no participant."""
_FOREVER = 86400.0
_SHELLS = frozenset({"sh", "bash", "/bin/sh", "/bin/bash", "/usr/bin/sh", "/usr/bin/bash"})
_SILENT_OPTIONS_OF_SUDO = frozenset({"-n", "-H", "-E", "-S", "--"})
_UMASK = re.compile(r"[0-7]{1,4}")
_OPTION_C = re.compile(r"-[a-z]*c")
_DEEPEST = 8
_OWN_STREAMS: Mapping[int, str | int] = {1: 1, 2: 2}
"""Where standard output and standard error go without a redirection."""
NOWHERE = "/dev/null"
_DEVICES = (NOWHERE, "/dev/zero")
"""As input both are empty here."""
_NETWORK = ("/dev/tcp/", "/dev/udp/")
"""Bash opens a connection for these (bash(1), REDIRECTION)."""
STDIN = "/dev/stdin"
_POLLS = frozenset({"cat", "corosync-quorumtool", "echo", "export", "ping", "ps", "umask"})
"""The commands with which a run polls its nodes. They leave the site as it is, whatever their arguments."""


@dataclass(slots=True)  # not frozen, which is three times as slow to make
class Result:
    """What a command returns.

    ``wait``: site seconds that it takes after its effect. ``until``: it ends when that is true. ``then``: what it
    does after that.
    """

    status: int = 0
    out: str = ""
    err: str = ""
    wait: float = 0.0
    until: Callable[[], bool] | None = None
    then: Callable[[], Result] | None = None


NOT_SIMULATED = "the simulator lacks it; a real node may have it"

_LAST_ACT = Result()
"""The command was the machine's last act. Not raised while the world is held, since the site must notice it first."""


class NeedsInput(Exception):
    """A command needs standard input that hasn't been read yet."""


class Stdin:
    """Standard input: the first command that wants it reads it, then it is empty."""

    def __init__(self, text: str | None = "") -> None:
        self._text = text

    def take(self) -> str:
        """Return all that is left."""
        if self._text is None:
            raise NeedsInput
        text = self._text
        self._text = ""
        return text

    def fill(self, text: str) -> None:
        """Store the input that was read."""
        self._text = text


@dataclass(slots=True)  # not frozen, which is three times as slow to make
class Invocation:
    """One command with its arguments, at the node's present moment."""

    facts: NodeFacts
    args: list[str]
    stdin: Stdin = field(default_factory=Stdin)
    names: Mapping[str, Command] | frozenset[str] = frozenset()
    """Other names that this shell knows, for ``command -v``."""
    env: Mapping[str, str] = field(default_factory=dict)
    umask: int = 0o022

    @property
    def input(self) -> str:
        """Standard input, read to its end."""
        return self.stdin.take()


Command = Callable[[Invocation], Result]
Steps = Generator[float | None, str, Result]
"""A running command: yields the seconds to let pass, or None to be sent its input."""


class Process:
    """One shell on one node; advance it only while the world is held."""

    def __init__(
        self,
        world: World,
        node: Node,
        commands: Mapping[str, Command],
        stdin: Stdin,
        env: Mapping[str, str] | None = None,
        umask: int = 0o022,
    ) -> None:
        self._world = world
        self._node = node
        missing = world.points.ask("missing_tools", frozenset(node.spec.missing_tools), node)
        self._played = commands
        self._commands = {name: commands[name] for name in commands if name not in missing} if missing else commands
        self._stdin = stdin
        self._umask = umask
        self._env = dict(env or {})

    def line(self, text: str, depth: int = 0) -> Steps:
        """Run the commands of a line or script, one after the other."""
        try:
            pipelines = parse(text)
        except SyntaxFailure as failure:
            return Result(2, err=f"bash: line 1: {failure}\n")
        done = Result()
        out = ""
        err = ""
        for pipeline in pipelines:
            if (pipeline.before == "&&" and done.status) or (pipeline.before == "||" and not done.status):
                continue
            if pipeline.commands[0].words[:1] == ("exit",):
                status = pipeline.commands[0].words[1:2]
                return Result(int(status[0]) if status else done.status, out, err)
            stdin = self._stdin
            last = str(done.status)
            first, *others = pipeline.commands
            negated = first.words[:1] == ("!",)
            if negated:
                first = replace(first, words=first.words[1:])
            for number, command in enumerate((first, *others)):
                done = yield from self._redirected(command.expanded(last), stdin, depth)
                err += done.err
                if number + 1 < len(pipeline.commands):
                    stdin = Stdin(done.out)
                else:
                    out += done.out
            if negated:
                done = Result(int(done.status == 0))
        return Result(done.status, out, err)

    def words(self, words: Sequence[str]) -> Steps:
        """Run one command, given as to exec(3)."""
        return self._words(list(words), self._stdin, {}, 0)

    # redirection

    def _redirected(self, command: Simple, stdin: Stdin, depth: int) -> Steps:
        """Run the command with its redirections; output that went elsewhere isn't in the result."""
        targets = dict(_OWN_STREAMS)
        for redirection in command.redirections:
            if isinstance(redirection.target, int):
                targets[redirection.stream] = targets[redirection.target]
                continue
            if redirection.target.startswith(_NETWORK):
                return Result(127, err=f"bash: line 1: {redirection.target}: connections are not played here\n")
            try:
                if redirection.stream == 0:
                    stdin = Stdin("" if redirection.target in _DEVICES else self._read(redirection.target))
                else:
                    yield from self._open(redirection)
                    targets[redirection.stream] = redirection.target
            except FileTrouble as trouble:
                return Result(1, err=f"bash: line 1: {redirection.target}: {trouble}\n")
        env = dict(command.assignments)
        if not command.words:
            self._env |= env
            return Result()
        done = yield from self._words(list(command.words), stdin, env, depth)
        if targets == _OWN_STREAMS:
            return done
        out = err = ""
        for stream, text in ((1, done.out), (2, done.err)):
            target = targets[stream]
            if target == 1:
                out += text
            elif target == 2:
                err += text
            elif isinstance(target, str) and target != NOWHERE and text:
                try:
                    yield from self._patiently(lambda path=target, text=text: self._append(path, text))  # type: ignore[misc]
                except FileTrouble as trouble:
                    done = replace(done, status=done.status or 1)
                    err += f"{command.words[0]}: write error: {trouble}\n"
        return done if (out, err) == (done.out, done.err) else replace(done, out=out, err=err)

    def _read(self, path: str) -> str:
        content = generated_files.content(self._facts, path)
        if content is None:
            return self._world.files[self._node.name].read(path)
        return content

    def _open(self, redirection: Redirection) -> Generator[float | None, str]:
        path = str(redirection.target)
        if path in (NOWHERE, generated_files.SYSRQ):
            return
        if generated_files.content(self._facts, path) is not None:
            raise FileTrouble("Read-only file system")  # what the world itself says
        files = self._world.files[self._node.name]
        mode = 0o666 & ~self._umask
        yield from self._patiently(lambda: files.write(path, "", mode, append=redirection.append))

    def _append(self, path: str, text: str) -> None:
        if path == generated_files.SYSRQ:
            if text[:1] == "c":
                self._world.power.panic(self._node, "kernel panic: sysrq triggered crash")
            elif text[:1] == "b":
                self._world.power.reset_now(self._node, "sysrq reset")
            return
        self._world.files[self._node.name].write(path, text, append=True)

    @staticmethod
    def _patiently(act: Callable[[], None]) -> Generator[float | None, str]:
        while True:
            try:
                act()
            except Stalled:
                yield _ASK_AGAIN
            else:
                return

    # commands

    @property
    def _facts(self) -> NodeFacts:
        return NodeFacts(self._world, self._node)

    def _words(self, words: list[str], stdin: Stdin, env: Mapping[str, str], depth: int) -> Steps:
        name = words[0]
        args = words[1:]
        if name in ("exec", "nohup", "command") and args and not args[0].startswith("-"):
            return (yield from self._words(args, stdin, env, depth))
        if name == "sudo" and (rest := _without_options(args)):
            return (yield from self._words(rest, stdin, env, depth))
        if name == "flock" and args[:1] == ["-o"] and len(args) > 2:  # the lock is always free here
            return (yield from self._words(args[2:], stdin, env, depth))
        if name == "env":
            pairs = [arg.partition("=") for arg in args]
            count = next((at for at, (_, equals, _) in enumerate(pairs) if not equals), len(args))
            env = {**env, **{key: value for key, _, value in pairs[:count]}}
            return (yield from self._words(args[count:] or ["true"], stdin, env, depth))
        if name == "timeout" and len(args) > 1:
            return (yield from self._bounded(args, stdin, env, depth))
        if name == "export":
            self._env |= {key: value for key, equals, value in (arg.partition("=") for arg in args) if equals}
            return Result()
        if name == "umask" and len(args) == 1 and _UMASK.fullmatch(args[0]):
            self._umask = int(args[0], 8)
            return Result()
        if name in _SHELLS:
            return (yield from self._inner(args, depth))
        return (yield from self._command(name, args, stdin, {**self._env, **env}))

    def _bounded(self, args: list[str], stdin: Stdin, env: Mapping[str, str], depth: int) -> Steps:
        """Run timeout(1): the command ends when its seconds are over."""
        killed = args[:2] == ["-s", "KILL"]
        args = args[2:] if killed else [*dropwhile(lambda arg: arg.startswith("--"), args)]
        if args[1] not in self._commands and args[1] not in (*_SHELLS, "env", "sudo", "nice"):
            return Result(127, err=f"timeout: failed to run command ‘{args[1]}’: No such file or directory\n")
        left = float(args[0])
        steps = self._words(args[1:], stdin, env, depth)
        given: str | None = None
        while True:
            try:
                pause = next(steps) if given is None else steps.send(given)
            except StopIteration as ended:
                done: Result = ended.value
                return done
            given = None
            if pause is None:
                given = yield None
            elif pause > left:
                yield left
                return Result(128 + 9 if killed else 124)
            else:
                left -= pause
                yield pause

    def _inner(self, args: list[str], depth: int) -> Steps:
        script = next((args[at + 1] for at, arg in enumerate(args[:-1]) if _OPTION_C.fullmatch(arg)), None)
        if script is None and args and not args[0].startswith("-"):
            try:
                script = self._read(args[0])
            except FileTrouble as trouble:
                return Result(2 if args[0] else 127, err=f"sh: 0: cannot open {args[0]}: {trouble}\n")
        if script is None or depth > _DEEPEST:
            return Result(2, err="bash: only -c and a script's file are understood\n")
        if "-n" in args[:2]:
            return _checked_syntax(script)
        return (yield from self.line(script, depth + 1))

    def _command(self, name: str, args: list[str], stdin: Stdin, env: Mapping[str, str]) -> Steps:
        command = self._commands.get(name.rpartition("/")[2] if name.startswith("/") else name)
        if command is None:
            missing = "No such file or directory" if "/" in name else "command not found"
            remark = "" if name.rpartition("/")[2] in self._played else f" ({NOT_SIMULATED})"
            return Result(127, err=f"bash: line 1: {name}: {missing}{remark}\n")
        while True:
            call = Invocation(self._facts, args, stdin, self._commands, env, self._umask)
            try:
                result = command(call)
            except NeedsInput:
                stdin.fill((yield None))
            except Stalled:
                yield _ASK_AGAIN
            else:
                break
        while True:
            for _ in range(_PATIENCE):
                if result.until is None or result.until():
                    break
                yield _ASK_AGAIN
            if result.wait:
                yield result.wait
            if result.then is None:
                return result
            result = result.then()


@lru_cache(1024)
def only_polls(line: str) -> bool:
    """Return whether the line certainly leaves the world as it is. The site then needn't compare all its ports."""
    try:
        return all(_is_poll(command) for pipeline in parse(line) for command in pipeline.commands)
    except SyntaxFailure:
        return False


def _is_poll(command: Simple) -> bool:
    files = {redirection.target for redirection in command.redirections if isinstance(redirection.target, str)}
    return files <= {"/dev/null"} and are_words_of_poll(command.words)


def are_words_of_poll(words: Sequence[str]) -> bool:
    """Return whether the program with these arguments certainly leaves the world as it is."""
    match words:
        case ["lxc-attach", "-n", _, "--keep-env", "--", "true"]:
            return True
        case ["sh", "-c", line]:
            return only_polls(line)
        case ["exec", *program] | ["env", "LC_ALL=C", *program] | ["timeout", "-s", "KILL", _, *program]:
            return are_words_of_poll(program)
        case ["timeout", seconds, *program] if seconds.isdecimal():
            return are_words_of_poll(program)
        case [name, *_]:
            return name in _POLLS
    return False


class Shell:
    """Runs command lines on one node for one requester.

    Args:
        sock: the requester's connection; a command of one that is gone changes nothing.
        read: gives the whole of standard input, or None if it never ends.
    """

    def __init__(
        self,
        gate: WorldGate,
        node_name: str,
        commands: Mapping[str, Command],
        sock: socket.socket | None,
        read: Callable[[], str | None] = str,
    ) -> None:
        self._gate = gate
        self._node_name = node_name
        self._commands = commands
        self._sock = sock
        self._read = read
        self._boot = ""

    def begin(self, line: str) -> Result | Callable[[], Result]:
        """Begin the line; return its result, or a function that waits for it. Raises Silence if the node died."""
        reads = only_polls(line)
        with self._gate.acting(self._sock, reads=reads) as world:
            self._boot = self._alive(world)
            node = world.nodes[self._node_name]
            steps = Process(world, node, self._commands, Stdin(None), _login(world, node), world.spec.umask).line(line)
            if lost := world.points.ask("ssh_call_loses", "", node, line):
                steps = _unanswered(steps, acts=lost == "answer")
            need = self._next(steps, None)
        if need is _LAST_ACT:
            raise Silence
        return need if isinstance(need, Result) else partial(self._go_on, steps, need, reads=reads)

    def _go_on(self, steps: Steps, need: Callable[[], None] | Result | None, *, reads: bool) -> Result:
        while not isinstance(need, Result):
            answer = None
            if need is not None:
                self._wait(need)
            else:
                while (answer := self._read()) is None:
                    self._wait(partial(self._gate.park, _FOREVER))
            with self._gate.acting(self._sock, reads=reads) as world:
                self._still(world)
                need = self._next(steps, answer)
        if need is _LAST_ACT:
            raise Silence
        return need

    def _next(self, steps: Steps, answer: str | None) -> Callable[[], None] | Result | None:
        """Return what the running line needs next, a wait that has begun or input, or its result.

        If the client leaves meanwhile, the line still waits and goes on.
        """
        need = _advance(steps, answer)
        if self._died(self._gate.world):
            return _LAST_ACT
        if need is None or isinstance(need, Result):
            return need
        due = self._gate.world.timeline.now + round(need * SECOND)
        return self._gate.book(need, lambda: self._alone(steps, due))

    def _wait(self, parked: Callable[[], None]) -> None:
        """Wait, and check that the node hasn't died or rebooted meanwhile."""
        try:
            parked()
        except Gone:
            with self._gate.acting() as world:
                self._still(world)
            raise
        with self._gate.acting(self._sock, reads=True) as world:
            self._still(world)

    def _alone(self, steps: Steps, due: int) -> None:
        """Run the line on without its client, as sshd does without a terminal; its output is lost."""
        world = self._gate.world
        if self._died(world):
            return

        def step() -> None:
            need = _advance(steps, None)
            if need is None:
                need = _advance(steps, "")  # nobody writes to it any more
            if isinstance(need, float | int):
                self._alone(steps, world.timeline.now + round(need * SECOND))

        node = world.nodes[self._node_name]
        world.on(node, max(0, due - world.timeline.now) / SECOND, step, f"{node.name}: a command without its requester")

    def _died(self, world: World) -> bool:
        """Return whether the node has died or rebooted since the line began."""
        node = world.nodes[self._node_name]
        return not node.running or node.boot_id != self._boot

    def _alive(self, world: World) -> str:
        node = world.nodes[self._node_name]
        if not node.running:
            raise Silence
        return node.boot_id

    def _still(self, world: World) -> None:
        if self._alive(world) != self._boot:
            raise Silence


def _checked_syntax(script: str) -> Result:
    """Parse the script without running it, as ``bash -n`` does."""
    try:
        parse(script)
    except SyntaxFailure as failure:
        return Result(2, err=f"bash: line 1: {failure}\n")
    return Result()


def _unanswered(steps: Steps, *, acts: bool) -> Steps:
    """Run the line only if it ``acts``, and let the client wait until it gives up."""
    if acts:
        yield from steps
    yield _FOREVER
    return Result(255)


def _login(world: World, node: Node) -> dict[str, str]:
    """Return the session's connection as sshd describes it (ssh(1)), with the site's own addresses."""
    return {"SSH_CONNECTION": f"{world.network.seen_from} 50022 {world.network.management(node)} 22"}


def _advance(steps: Steps, answer: str | None) -> float | Result | None:
    """Return what the running line needs next, or its result."""
    try:
        return next(steps) if answer is None else steps.send(answer)
    except StopIteration as ended:
        result: Result = ended.value
        return result


def _without_options(args: list[str]) -> list[str]:
    """Return the command that sudo has to run."""
    rest = list(args)
    while rest and rest[0].startswith("-"):
        option = rest.pop(0)
        if option not in _SILENT_OPTIONS_OF_SUDO and rest:
            rest.pop(0)  # -u USER, -g GROUP
    return rest
