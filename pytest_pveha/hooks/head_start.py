"""Let pytest load its modules before its turn. ``pveha demo`` starts it early, so that another CPU does that work."""

import os
import signal

import pytest

from pytest_pveha.terms.head_start import HEAD_START

IN_DEMO = pytest.StashKey[bool]()
"""On pytest's config: ``pveha demo`` has started this session."""


def await_turn(config: pytest.Config) -> None:
    """Wait for our turn, if ``pveha demo`` has started this pytest early to let it load its modules.

    A byte on a pipe gives the turn, and SIGINT is blocked until then. If the pipe closes instead, pytest exits.
    """
    if (descriptor := os.environ.pop(HEAD_START, None)) is None:
        return
    config.stash[IN_DEMO] = True
    with os.fdopen(int(descriptor), "rb") as pipe:
        if not pipe.read(1):
            pytest.exit("the demo has ended", returncode=pytest.ExitCode.INTERRUPTED)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
