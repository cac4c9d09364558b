"""Run a user's shell line in a guest. Its exit status counts only if the guest's shell was seen to begin."""

from contextlib import suppress
from typing import Final

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError, ReplyLost
from pytest_pveha.handles.guests.agent import NO_AGENT, AgentAway, AgentForbids, CannotRun, Inside
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.transcript_secrets import safe_line

PER_LINE: Final = 20.0
"""Seconds that a line may take."""

_BEGUN: Final = "pveha-shell\n"
_PRELUDE: Final = (
    "read -r pveha_label 2>/dev/null </proc/self/attr/current; "
    'case "$pveha_label" in *:virt_qemu_ga_t:*) systemctl --quiet is-active init.scope || exit;; esac; '
    f'echo {_BEGUN}exec /bin/sh -c "$1"'
)
"""SELinux may confine the agent to the domain virt_qemu_ga_t (virt_qemu_ga_selinux(8)), in which files and services
would look missing. Such an agent must first show that it may ask systemd."""
_SHELL: Final = ("/bin/sh", "-c", _PRELUDE, "sh")
"""The user's line follows as one argument."""


def run_line(inside: Inside, line: str, clock: Clock, *, logged_as: str = "") -> tuple[int, str, str]:
    """Run the line once with /bin/sh, as root. Return its status, output and errors.

    The list of changes gets the line, or else ``logged_as``, but no output.

    Raises:
        SiteError: the line didn't begin, or we didn't see its end. It may have run.
    """
    unable = f"we can't run commands in {inside.sid}"
    try:
        with transcript.private(f"in {inside.sid}: {logged_as or line}"):
            ran = inside.run(clock.deadline(PER_LINE), *_SHELL, line)
    except AgentAway as error:
        why = "it has no guest agent" if NO_AGENT in str(error) else error.reason
        raise ProtocolError(f"{unable}: {why}") from None
    except AgentForbids:
        raise ProtocolError(f"{unable}: its guest agent doesn't allow `guest-exec`") from None
    except CannotRun:
        raise ProtocolError(f"{unable}: it has no /bin/sh") from None
    except ReplyLost as error:  # guest_system.run_program says why
        raise ReplyLost(f"{error}; {inside.sid} may have no /bin/sh") from None
    if not ran.out.startswith(_BEGUN):
        why = in_brief(ran.err) or f"status {ran.status}"
        raise ProtocolError(f"{unable}: its shell didn't start, or SELinux confines its guest agent ({why})")
    return ran.status, _as_printed(ran.out.removeprefix(_BEGUN)), _as_printed(ran.err)


def in_brief(errors: str) -> str:
    """Return the beginning of a command's errors as one line without secrets."""
    return safe_line(" ".join(errors.split()))[:200]


def _as_printed(text: str) -> str:
    """Return the text decoded as UTF-8, if the API has given each byte as one character; see ``Agent.read``."""
    with suppress(UnicodeError):
        return text.encode("latin-1").decode()
    return text
