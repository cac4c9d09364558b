"""What a run prints to may go away, and the run lives on."""

import io
import os
import signal
from pathlib import Path

import pytest

from pytest_pveha.hooks.closed_output import Outlet, ends_with_ssh

SSH = {"SSH_CONNECTION": "192.0.2.1 50022 192.0.2.2 22"}


def test_a_reader_that_is_gone_is_told_of_once() -> None:
    """What is printed then goes nowhere, and raises nothing."""
    read, write = os.pipe()
    lost: list[OSError] = []
    with os.fdopen(write, "w") as stream:
        outlet = Outlet(stream, lost.append)
        outlet.write("one\n")
        outlet.flush()
        assert os.read(read, 10) == b"one\n"
        assert lost == []
        os.close(read)
        for _ in range(3):
            outlet.write("two\n")
            outlet.flush()
        assert [type(error) for error in lost] == [BrokenPipeError]
        assert outlet.isatty() is False
        outlet.discard()  # else closing the stream would raise it again


def test_a_reader_that_is_gone_is_noticed_without_printing() -> None:
    """A run that prints little ends soon, too. A stream without a file has no reader to lose."""
    read, write = os.pipe()
    lost: list[OSError] = []
    with os.fdopen(write, "w") as stream:
        outlet = Outlet(stream, lost.append)
        outlet.check()
        assert lost == []
        os.close(read)
        for _ in range(3):
            outlet.check()
        assert [type(error) for error in lost] == [BrokenPipeError]
    Outlet(io.StringIO(), lost.append).check()
    assert len(lost) == 1


def test_a_full_disk_behind_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """`pytest > log` on a full disk: the same, with that reason."""
    if not Path("/dev/full").exists():
        pytest.skip("no /dev/full here")
    lost: list[OSError] = []
    with Path("/dev/full").open("w") as stream:
        outlet = Outlet(stream, lost.append)
        outlet.write("one\n")
        outlet.flush()
        assert [error.strerror for error in lost] == ["No space left on device"]
        outlet.discard()


@pytest.mark.parametrize(
    ("environ", "fragile"),
    [({}, False), (SSH, True), ({**SSH, "TMUX": "/tmp/t"}, False), ({**SSH, "STY": "1.x"}, False)],
)
def test_a_run_in_a_plain_ssh_session_ends_with_it(environ: dict[str, str], fragile: bool) -> None:
    """One in tmux or screen does not."""
    assert ends_with_ssh(environ) is fragile


def test_under_nohup_it_goes_on() -> None:
    """The signal of a terminal that closes is ignored there."""
    former = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        assert not ends_with_ssh(SSH)
    finally:
        signal.signal(signal.SIGHUP, former)
