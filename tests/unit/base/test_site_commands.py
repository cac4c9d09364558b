"""No command of the inventory outlives its limit or us, breaks us by its output, or gets our secrets."""

import os
import select
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import ProtocolError, Unreachable
from pytest_pveha.base.site_commands import LARGEST_OUTPUT, run_command
from pytest_pveha.handles import rack_operator
from pytest_pveha.handles.drivers.command import CommandPdu


class Child:
    """A command whose child holds a FIFO open for as long as it lives."""

    def __init__(self, fifo: Path) -> None:
        os.mkfifo(fifo)
        self.descriptor = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
        self.words = ["sh", "-c", f"(echo began; sleep 30; echo late) > {fifo} & wait"]

    def says(self) -> bytes | None:
        """Return its next words; nothing if it is dead, None if it is silent."""
        return os.read(self.descriptor, 99) if select.select([self.descriptor], [], [], 10)[0] else None


@pytest.fixture
def child(tmp_path: Path) -> Iterator[Child]:
    one = Child(tmp_path / "fifo")
    yield one
    os.close(one.descriptor)


def switch(words: Sequence[str]) -> None:
    CommandPdu("n1", {"off": words}, rack_operator.CALL, LiveClock()).switch("off")


def notify(words: Sequence[str]) -> None:
    rack_operator.call(words, "notify", LiveClock(), key="site.notify")


Use = Callable[[Sequence[str]], None]
uses = pytest.mark.parametrize("use", [switch, notify])


@uses
def test_children_die_at_the_timeout(use: Use, child: Child, monkeypatch: pytest.MonkeyPatch) -> None:
    for limit in (1.0, 20.0):  # on a busy machine, the first may end before the child has begun
        monkeypatch.setattr(rack_operator, "CALL", limit)
        with pytest.raises(Unreachable):
            use(child.words)
        if first_words := child.says():
            break
    assert (first_words, child.says()) == (b"began\n", b"")


STILL_STARTING = (
    "import subprocess, time; start = subprocess.Popen.__enter__;"
    "subprocess.Popen.__enter__ = lambda new: (time.sleep(60 * (new.args == sys.argv[1:])), start(new))[1];"
)
"""The command runs, but we haven't got its process id yet: a busy machine makes that moment long."""


@pytest.mark.parametrize("moment", ["", STILL_STARTING], ids=["running", "starting"])
@pytest.mark.parametrize("signal", [2, 9])
def test_children_die_when_we_are_interrupted_or_killed(child: Child, signal: int, moment: str) -> None:
    program = (
        f"import signal, sys; from pytest_pveha.base import clock, site_commands;{moment}"
        "signal.signal(2, signal.default_int_handler);"
        "site_commands.run_command(sys.argv[1:], clock.LiveClock().deadline(60))"
    )
    with subprocess.Popen([sys.executable, "-c", program, *child.words], stderr=subprocess.DEVNULL) as run:
        assert child.says() == b"began\n"
        run.send_signal(signal)
    assert child.says() == b""


@uses
def test_any_bytes_make_a_message(use: Use) -> None:
    with pytest.raises(ProtocolError, match=r"status 3: Ger.t"):
        use(["sh", "-c", r"printf 'Ger\344t' | tee /dev/stderr; exit 3"])


@uses
def test_no_secret_is_inherited(use: Use, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PVEHA_TOKEN_SECRET", "token")
    monkeypatch.setenv("PVEHA_BMC_PASSWORD", "password")
    use(["sh", "-c", 'test -z "$PVEHA_TOKEN_SECRET$PVEHA_BMC_PASSWORD"'])


def test_much_input_and_output_block_nothing() -> None:
    ended = run_command(["cat"], LiveClock().deadline(30), text="x" * 4 * LARGEST_OUTPUT)
    assert (ended.status, len(ended.output)) == (0, LARGEST_OUTPUT)


def test_a_child_that_still_writes_is_waited_for() -> None:
    """A PDU's script may switch its outlets side by side."""
    assert run_command(["sh", "-c", "(sleep 0.1; echo on) &"], LiveClock().deadline(30)).output == b"on\n"
