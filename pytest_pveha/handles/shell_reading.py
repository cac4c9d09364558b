"""Commands that read something from a node: each defines its command line and the parser of its output.

Several can run in one SSH session.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.shell import ShellLine, all_of, each_of, ignoring_errors, one_of, quote, with_ending
from pytest_pveha.handles.wire import redaction
from pytest_pveha.handles.wire.ssh import CommandResult

_GOOD = quote("echo", "pveha", "", "answered")
_FAILED = quote("echo", "pveha", "", "failed")
_END = re.compile(rb"pveha  (answered|failed)\n")
"""The marks that end each answer. `ps` shows them in our command, too, but with the empty word in quotes."""
_MARK = quote("echo", "pveha", "", "ended")
_ENDED = re.compile(rb"pveha  ended ([0-9]{1,3})\n")
_QUOTED = 160
"""Characters of a command in a message. Summaries shorten long messages, and the node's error must still be in them."""


@dataclass(frozen=True, slots=True, eq=False)
class Reading[T]:
    """A command that only reads, and the parser of its result.

    Args:
        line: returns the command line. A command that could hang must end by itself within the seconds given.
        read: parses the result. Gets the node's name for messages; raises ProtocolError if the result isn't an answer.
    """

    line: Callable[[int], ShellLine]
    read: Callable[[str, CommandResult], T]


def printed(*words: str) -> Reading[str]:
    """Return a reading of a command's output. The command must not hang; ProtocolError if it fails or is missing."""
    line = quote(*words)
    return Reading(lambda _: line, lambda node, result: good(node, line, result).stdout.decode(errors="replace"))


def whatever_printed(*words: str) -> Reading[str]:
    """Return a reading of a command's output, even if it fails: ``cat`` of files that may not exist."""
    line = ignoring_errors(quote(*words))
    return Reading(lambda _: line, lambda node, result: result.stdout.decode(errors="replace"))


def succeeds(*words: str) -> Reading[bool]:
    """Return a reading of whether a command ends with status 0."""
    line = quote(*words)
    return Reading(lambda _: line, lambda node, result: result.exit_status == 0)


def good(node: str, line: ShellLine, result: CommandResult) -> CommandResult:
    """Return the result; raise ProtocolError if its status isn't 0."""
    if result.exit_status != 0:
        command = redaction.scrub(str(line))
        if len(command) > _QUOTED:
            command = f"{command[:_QUOTED]}…"
        raise ProtocolError(
            f"node {node}: `{command}` ended with status {result.exit_status}: "
            f"{redaction.scrub(result.stderr.decode(errors='replace')).strip()[:200]}",
            status=result.exit_status,
        )
    return result


class Answers:
    """The answers to several readings that ran in one session."""

    def __init__(self, node: str, answers: Mapping[Reading[Any], CommandResult]) -> None:
        self._node = node
        self._answers = answers

    def of[T](self, reading: Reading[T]) -> T:
        """Return the answer to that reading; ProtocolError if it failed."""
        return reading.read(self._node, self._answers[reading])


def in_one_session(lines: list[ShellLine]) -> ShellLine:
    """Return a line that runs all these lines. ``parted`` separates their results."""
    return each_of(*(one_of(all_of(line, _GOOD), _FAILED) for line in lines))


def one_by_one(lines: list[ShellLine]) -> ShellLine:
    """Return a line that runs all these lines. ``results`` gives each its own status, output and errors."""
    return each_of(*(with_ending(line, _MARK) for line in lines))


def results(node: str, result: CommandResult, count: int) -> list[CommandResult]:
    """Split the result of ``one_by_one`` into that of each of its ``count`` lines. All get the same times."""
    *parts, rest = _ENDED.split(result.stdout)
    errors = result.stderr.split(b"pveha  ended\n")
    if len(parts) != 2 * count or rest or len(errors) != count + 1:
        raise _unseparated_error(node, result, count)
    return [
        replace(result, stdout=output, exit_status=int(status), stderr=error)
        for output, status, error in zip(parts[::2], parts[1::2], errors[:-1], strict=True)
    ]


def _unseparated_error(node: str, result: CommandResult, count: int) -> ProtocolError:
    output = result.stdout.decode(errors="replace") + result.stderr.decode(errors="replace")
    return ProtocolError(
        f"node {node}: can't separate the answers to {count} commands in one session, so none counts; "
        f"type there: sh -c 'echo yes'. It said: {redaction.scrub(output).strip()[-200:]}"
    )


def parted(node: str, result: CommandResult, count: int) -> list[CommandResult]:
    """Split the result of ``in_one_session`` into each line's output and status (0 or 1). They share the rest."""
    *parts, rest = _END.split(result.stdout)
    if len(parts) != 2 * count or rest:
        raise _unseparated_error(node, result, count)
    return [
        replace(result, stdout=output, exit_status=0 if end == b"answered" else 1)
        for output, end in zip(parts[::2], parts[1::2], strict=True)
    ]
