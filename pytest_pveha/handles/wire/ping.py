"""An echo request to a host, sent by the system's ``ping``: that program may do so for every user."""

import re
import subprocess

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.base.site_commands import without_secrets

_ANSWERED = 0
_SILENT = 1
"""ping(8): status 1 if no reply came, 2 on any other error."""

_NOT_SENT = re.compile(r"ping: (?:sendmsg|sendto|permission denied|bad address)")
"""The errors after which the status is 1 all the same: one of iputils, and those of BusyBox."""


def pinged(host: str, clock: Clock, deadline: Deadline) -> bool:
    """Return whether the host answered by the deadline.

    Raises:
        TimedOut: ping itself did not end.
        ProtocolError: ping failed, and the message says why.
    """
    patience = f"{max(1, int(deadline.remaining()))}"
    try:
        process = subprocess.Popen(
            ["ping", "-n", "-q", "-c", "1", "-W", patience, "--", host],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            env=without_secrets(),
        )
    except OSError as error:
        raise ProtocolError(f"ping cannot be run on this machine ({error.strerror}): install iputils-ping") from None
    with process, clock.guard(deadline, process.kill):
        _, said = process.communicate()
        if process.returncode not in (_ANSWERED, _SILENT) or _NOT_SENT.search(said):
            raise ProtocolError(f"ping cannot ask {host}: {' '.join(said.split()) or process.returncode}")
    return process.returncode == _ANSWERED
