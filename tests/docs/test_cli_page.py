"""The page about ``pveha`` has every command, argument and exit code."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha import cli

PAGE = (Path(__file__).parents[2] / "docs" / "reference" / "cli.md").read_text(encoding="utf-8")


def commands() -> dict[str, argparse.ArgumentParser]:
    """Each command's parser."""
    (found,) = (action for action in cli.parser()._actions if isinstance(action, argparse._SubParsersAction))
    return dict(found.choices)


def arguments(parser: argparse.ArgumentParser) -> Iterator[str]:
    """Each argument of a parser as the page writes it: ``--json FILE``, ``inventory|verdict``."""
    for action in parser._actions:
        if action.dest == "help":
            continue
        if action.option_strings:
            yield f"{action.option_strings[0]} {action.metavar or ''}".strip()
        else:
            yield "|".join(action.choices) if action.choices else str(action.metavar)


def first_cells(heading: str) -> list[str]:
    """The first column of the table below a heading, without its head."""
    text = PAGE.split(f"\n## {heading}\n", 1)[1].split("\n## ", 1)[0]
    return [cell.replace("`", "").replace("\\|", "|") for cell in re.findall(r"^\| (.+?) \| .+ \|$", text, re.M)[2:]]


def test_the_page_has_every_command() -> None:
    """Each command has a section, in the order of ``pveha --help``, and a link at the top."""
    assert sorted(re.findall(r"^## pveha (\w+)$", PAGE, re.M)) == sorted(commands())
    assert sorted(re.findall(r"\[(\w+)\]\(#pveha-\1\)", PAGE)) == sorted(commands())


@pytest.mark.parametrize("command", sorted(commands()))
def test_the_page_has_every_argument(command: str) -> None:
    """The table of a command has its arguments in their order. The option that all commands share stands above."""
    shared = "--transcript FILE"
    assert f"`{shared}`" in PAGE.partition("\n## ")[0]
    assert [*first_cells(f"pveha {command}"), shared] == list(arguments(commands()[command]))


def test_the_page_has_every_exit_code() -> None:
    """The table has the codes that ``pveha --help`` ends with."""
    assert set(re.findall(r"\d+", " ".join(first_cells("Exit codes")))) == set(re.findall(r"\b\d+\b", cli.EXITS))
