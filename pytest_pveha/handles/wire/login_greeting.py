"""Separates a command's own output from what the node's login shell prints before it.

bash reads ~/.bashrc also for a command that sshd runs (bash(1), INVOCATION), so a greeting there comes first on both
streams. So each command begins by printing a mark on both, and everything before the mark is dropped.
"""

import re
import secrets

_MARK = secrets.token_hex(8)
"""No greeting has it by chance. In output that repeats the command (``set -x``, ``ps``) no newline follows it."""
_BEGIN = f"{_MARK}\n".encode()

MARKED = f"echo {_MARK}; echo {_MARK} >&2; "
"""Stands before a POSIX shell's command."""


def under_sh(line: str, shell: str = "sh") -> str:
    """Return the command that runs this line under sh, whatever the user's login shell is.

    It first prints a mark, so that we can drop the login's greeting. ``shell`` has the words that start sh.

    Each quote, backslash and ``!`` is escaped outside the single quotes, where POSIX shells, csh and fish all take it
    literally. Inside them, fish reads some backslashes (fish, "Quotes") and csh replaces ``!`` (csh(1), "History
    substitution"). csh can't take several lines: it reads the second as a command.
    """
    return f"exec {shell} -c '" + re.sub(r"['\\!]", r"'\\\g<0>'", MARKED + line) + "'"


def own(said: bytearray) -> bytes | None:
    """Return what the marked command itself wrote to the stream; None if it never began."""
    _, begun, rest = said.partition(_BEGIN)
    return bytes(rest) if begun else None
