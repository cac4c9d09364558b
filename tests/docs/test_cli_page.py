"""The manual lists every command and exit code, and a command's help explains each of its arguments."""

import argparse
import re
from pathlib import Path

import pytest

from pytest_pveha import cli

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"
PAGE = (REFERENCE / "cli.md").read_text(encoding="utf-8")


def commands() -> dict[str, argparse.ArgumentParser]:
    """Each command's parser."""
    (found,) = (action for action in cli.parser()._actions if isinstance(action, argparse._SubParsersAction))
    return dict(found.choices)


COMMANDS = commands()


def test_the_page_has_every_command() -> None:
    assert re.findall(r"^\| `pveha (\w+)` \| \w.+ \|$", PAGE, re.M) == list(COMMANDS)
    assert "`--transcript FILE`" in PAGE


@pytest.mark.parametrize("name", sorted(COMMANDS))
def test_the_help_explains_the_command_and_every_argument(name: str) -> None:
    command = COMMANDS[name]
    printed = "".join(command.format_help().split())
    for explanation in (command.description, *(action.help for action in command._actions)):
        assert explanation
        assert "".join(explanation.split()) in printed


def test_the_manual_has_every_exit_code() -> None:
    """It has the codes that ``pveha --help`` ends with."""
    section = (REFERENCE / "verdicts.md").read_text(encoding="utf-8").partition("\n## Exit codes\n")[2]
    documented = re.findall(r"^\| ([\d, ]+) \|.*\| \w[^|]* \|$", section.partition("\n## ")[0], re.M)
    assert set(re.findall(r"\d+", " ".join(documented))) == set(re.findall(r"\b\d+\b", cli.EXITS))
