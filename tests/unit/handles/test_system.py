"""Whether a node's system is going down, read from what systemd prints."""

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.nodes import system
from pytest_pveha.handles.wire.ssh import CommandResult
from tests.support.fake_site import SOON, fake_node, printed


def told(status: int, out: str) -> str:
    """What a node that prints this is said to be."""

    def run(command: str) -> CommandResult:
        assert command == "systemctl is-system-running"
        return printed(out, status)

    return system.state(fake_node(ssh=run), SOON)


@pytest.mark.parametrize(("status", "word"), [(0, "running"), (1, "degraded"), (1, "stopping"), (1, "starting")])
def test_the_word_counts_and_not_the_exit_status(status: int, word: str) -> None:
    """Whatever is not ``running`` ends with status 1, and is an answer all the same."""
    assert told(status, f"{word}\n") == word


def test_no_word_is_no_answer() -> None:
    """Without a manager to ask, nothing is known."""
    with pytest.raises(ProtocolError, match="which isn't a state"):
        told(1, "")
