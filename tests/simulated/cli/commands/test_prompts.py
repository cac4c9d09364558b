"""Questions on a terminal and on a pipe."""

import io

import pytest

from pytest_pveha.cli.questions import confirm


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.mark.parametrize(("keyboard", "agreed"), [(Terminal, True), (io.StringIO, False)])
def test_only_a_terminal_is_asked_again(keyboard, agreed, monkeypatch):
    """A script's next line answers the next question."""
    monkeypatch.setattr("sys.stdin", keyboard("z\ny\n"))
    assert confirm("Create a key?", default=True) is agreed


def test_a_long_question_is_broken_between_words(monkeypatch):
    screen = Terminal()
    monkeypatch.setenv("COLUMNS", "25")
    monkeypatch.setattr("sys.stdin", Terminal("\n"))
    monkeypatch.setattr("sys.stdout", screen)
    confirm("Describe rooms and switches now?")
    assert screen.getvalue() == "Describe rooms and\n  switches now? [y/N]: "
