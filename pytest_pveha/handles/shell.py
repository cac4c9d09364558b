"""Build command lines for a node's shell from quoted words. No other module joins shell text."""

import math

from pytest_pveha.base.clock import Deadline, seconds_left
from pytest_pveha.handles.wire.ssh import ShellLine, quote


def into(line: ShellLine, path: str) -> ShellLine:
    """Write the line's output to that file."""
    return ShellLine(f"{line} > {quote(path)}")


def piped(*lines: ShellLine) -> ShellLine:
    """Pipe each line's output into the next. The status is that of the last line."""
    return ShellLine(" | ".join(lines))


def all_of(*lines: ShellLine) -> ShellLine:
    """Run one line after the other until one fails."""
    return ShellLine(" && ".join(lines))


def one_of(*lines: ShellLine) -> ShellLine:
    """Run one line after the other until one succeeds."""
    return ShellLine(" || ".join(lines))


def each_of(*lines: ShellLine) -> ShellLine:
    """Run all lines, whether they succeed or not."""
    return ShellLine("; ".join(lines))


def with_ending(line: ShellLine, mark: ShellLine) -> ShellLine:
    """Run the line, then the ``echo`` command ``mark`` twice: with the line's status, and to standard error."""
    return ShellLine(f"{line}; {mark} $?; {mark} >&2")


def ignoring_errors(line: ShellLine) -> ShellLine:
    """Silence the line's errors and ignore its status."""
    return ShellLine(f"{line} 2>/dev/null || true")


def detached(line: ShellLine, source: str) -> ShellLine:
    """Start the command in a session of its own with that file as its input, and don't wait for it."""
    return ShellLine(f"setsid -f {line} < {quote(source)} > /dev/null 2>&1")


def ending_by(deadline: Deadline | None) -> tuple[str, str]:
    """Return the words that end a command on the node at the deadline, in case it hangs as with a hung corosync."""
    return "timeout", str(math.ceil(seconds_left(deadline)) + 1)


__all__ = [
    "ShellLine",
    "all_of",
    "detached",
    "each_of",
    "ending_by",
    "ignoring_errors",
    "into",
    "one_of",
    "piped",
    "quote",
    "with_ending",
]
