"""Several questions in one session: each has its own answer, and none passes for another's."""

import subprocess

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.shell_reading import Answers, Reading, in_one_session, parted, printed
from pytest_pveha.handles.wire.ssh import CommandResult


def answered(*readings: Reading[str]) -> Answers:
    """As /bin/sh answers them."""
    done = subprocess.run(["/bin/sh", "-c", in_one_session([each.line(5) for each in readings])], capture_output=True)
    now = LiveClock().now()
    result = CommandResult(done.returncode, done.stdout, done.stderr, now, now)
    return Answers("n1", dict(zip(readings, parted("n1", result, len(readings)), strict=True)))


def test_each_question_has_its_own_answer() -> None:
    """One that fails, prints nothing or ends without a line's end leaves the others as they are."""
    half = printed("printf", "half\na line")
    nothing = printed("true")
    wrong = printed("ls", "/nowhere")
    last = printed("echo", "last")
    told = answered(half, nothing, wrong, last)
    assert [told.of(each) for each in (half, nothing, last)] == ["half\na line", "", "last\n"]
    with pytest.raises(ProtocolError, match=r"node n1: `ls /nowhere` ended with status 1: .*No such file"):
        told.of(wrong)


def test_a_list_of_processes_has_the_question_in_it() -> None:
    """The shell that is asked is a process itself, and its last words are those that end an answer."""
    processes = printed("ps", "-eww", "-o", "args=")
    after = printed("echo", "after")
    told = answered(processes, after)
    assert "ps -eww -o args= && echo pveha" in told.of(processes)
    assert told.of(after) == "after\n"


@pytest.mark.parametrize("said", ["", "x", "pveha  answered\n", 3 * "pveha  answered\n"])
def test_answers_that_are_not_as_many_are_none(said: str) -> None:
    """A session that ended in the middle, or somebody who prints what ends an answer: nothing of it is believed."""
    now = LiveClock().now()
    with pytest.raises(ProtocolError, match=r"node n1: can't separate the answers to 2 commands"):
        parted("n1", CommandResult(0, said.encode(), b"", now, now), 2)


def test_a_long_command_leaves_room_for_its_error():
    now = LiveClock().now()
    failed = CommandResult(2, b"", b"Error: Specified qdisc kind is unknown.\n", now, now)
    with pytest.raises(ProtocolError) as caught:
        printed("sh", "-c", "tc qdisc show; " * 100).read("n1", failed)
    assert "qdisc kind is unknown" in str(caught.value)[:300]
