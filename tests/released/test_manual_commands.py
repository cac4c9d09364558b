"""Today's parsers accept the command lines and options that the released manual shows."""

import argparse
import re

import pytest
from manual import PAGES, command_lines, rows, spans

from pytest_pveha import cli
from pytest_pveha.cli.commands import run

OF_OTHER_PROGRAMS = {
    *("--count", "--forked", "--looponfail", "--random-order", "--reruns", "--retries", "--timeout-method"),
    *("--privsep", "--tokens"),
}
"""The options of pytest's plugins that a run refuses, and those of pveum."""


def commands() -> dict[str, argparse.ArgumentParser]:
    (found,) = (action for action in cli.parser()._actions if isinstance(action, argparse._SubParsersAction))
    return found.choices


def unknown_to_pytest(config: pytest.Config, words: list[str]) -> list[str]:
    """Return the options that pytest doesn't know. It raises UsageError for a wrong value."""
    return config._parser.parse_known_and_unknown_args(words)[1]


def test_the_commands_exist() -> None:
    named = {words[0] for words in command_lines("pveha")} - {"COMMAND"}
    assert len(named) > 30
    assert named - commands().keys() == set()


def test_the_command_lines_of_pveha_are_accepted(pytestconfig: pytest.Config) -> None:
    """``pveha run`` passes its arguments on, so pytest must accept them too."""
    lines = [words for words in command_lines("pveha") if len(words) > 1 and words[0] != "COMMAND"]
    assert len(lines) > 50
    for words in lines:
        try:
            options = cli.parsed(words)
        except SystemExit:
            pytest.fail(f"pveha refuses {words}")
        if options.command_name == "run":
            assert unknown_to_pytest(pytestconfig, run.command(options)[3:]) == [], words


def test_the_command_lines_of_pytest_are_accepted(pytestconfig: pytest.Config) -> None:
    lines = command_lines("pytest")
    assert ["--inventory", "prod.yml", "-m", "destructive"] in lines
    assert [words for words in lines if unknown_to_pytest(pytestconfig, words)] == []
    assert unknown_to_pytest(pytestconfig, ["--pveha-nonesuch"]) == ["--pveha-nonesuch"]


def test_the_options_of_a_run_take_the_values_that_it_lists(pytestconfig: pytest.Config) -> None:
    for usage, meaning in rows("cli.md", "Options of a run"):
        option, _, placeholder = usage.strip("`").partition(" ")
        lines = [[option]]
        if placeholder:
            lines = [[option, value] for value in spans(meaning) or ["1"]]
        assert [words for words in lines if unknown_to_pytest(pytestconfig, words)] == []


def test_the_options_in_its_sentences_exist(pytestconfig: pytest.Config) -> None:
    named = set()
    for text in PAGES.values():
        named.update(re.split(r"[ =]", span)[0] for span in spans(text) if span.startswith("--"))
    known = set(pytestconfig._parser.optparser._option_string_actions)
    for command in commands().values():
        known.update(command._option_string_actions)
    assert "--ssh-jump" in named
    assert named - known - OF_OTHER_PROGRAMS == set()
