"""The prompt reads whole lines from the terminal that a process has, and only while it is its own."""

import os
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_pveha.hooks.terminal_prompt import Prompt
from tests.support.terminal import at_a_terminal

ROOT = Path(__file__).parents[3]

PERSON = """
import select, sys
from pytest_pveha.hooks.terminal_prompt import Prompt
class Line:
    def open_prompt(self, question): print(question, flush=True)
    def close_prompt(self, entered): print("entered", entered, flush=True)
prompt = Prompt(lambda line: print(line, flush=True), input_line=Line())
assert prompt.listens
sys.stdin.readline() if "early" in sys.argv else None
(prompt.ask if "prompts" in sys.argv else prompt.show)("asked")
while (line := prompt.typed()) is None:
    select.select([prompt._fd], [], [])
print("heard", repr(line), flush=True)
prompt.close()
assert not prompt.listens and prompt.typed() is None
print("closed", flush=True)
"""


def said(person: int, until: str) -> str:
    """What the terminal shows up to that word."""
    text = ""
    while until not in text:
        text += os.read(person, 1000).decode()
    return text


def prompted(*words: str):
    """Start the prompt in a pseudo-terminal. Return the process and the terminal's descriptor."""
    return at_a_terminal([sys.executable, "-c", PERSON, *words], env={**os.environ, "PYTHONPATH": str(ROOT)})


def test_a_line_is_heard() -> None:
    """What was typed after the question, without its end."""
    process, person = prompted()
    said(person, "asked")
    os.write(person, b" done \n")
    assert "heard 'done'" in said(person, "closed")
    assert process.wait() == 0
    os.close(person)


def test_enter_alone_ends_a_prompt_so_that_it_can_be_repeated() -> None:
    process, person = prompted("prompts")
    said(person, "asked")
    os.write(person, b"\n")
    assert said(person, "closed").split()[:4] == ["entered", "True", "heard", "''"]
    assert process.wait() == 0
    os.close(person)


def test_what_was_typed_before_is_no_answer() -> None:
    """An Enter too many, or a word for an earlier question, is thrown away when the next one is shown."""
    process, person = prompted("early")
    os.write(person, b"go\nrefuse\n")
    said(person, "asked")
    os.write(person, b"done\n")
    assert "heard 'done'" in said(person, "closed")
    assert process.wait() == 0
    os.close(person)


def test_without_a_terminal_nobody_types(tmp_path: Path) -> None:
    """What is asked is printed all the same, line by line."""
    shown: list[str] = []
    prompt = Prompt(shown.append, str(tmp_path / "no-such-device"), input_line=Mock())
    assert not prompt.listens
    prompt.show("one\ntwo")
    assert shown == ["one", "two"]
    assert prompt.typed() is None
    prompt.close()


@pytest.mark.parametrize("ours", [False])
def test_somebody_elses_terminal_is_not_read(ours: bool) -> None:
    """A terminal that is not this process's own, as in the background, is left alone: reading would stop us."""
    master, slave = os.openpty()
    prompt = Prompt(lambda line: None, os.ttyname(slave), input_line=Mock())
    os.write(master, b"done\n")
    assert prompt.listens is ours
    assert prompt.typed() is None
    prompt.close()
    os.close(master)
    os.close(slave)
