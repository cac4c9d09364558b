"""``pveha explain``: say what a finding means, what to do about it, and how to accept it."""

import argparse
from collections.abc import Iterator
from datetime import timedelta
from typing import Final
lazy import json

from pytest_pveha.base import garbage
from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.output import instructions
from pytest_pveha.terms.pytest_ids import without_file
from pytest_pveha.terms.words import capital, scenario, sentence
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.run.planning import catalogue
lazy from pytest_pveha.run.planning.codes import closest, code_named
lazy from pytest_pveha.terms.finding import Code

_EFFECTS: Final = {
    "fail": "it fails the test, and so the run",
    "warning": "it is shown, and changes no verdict; `--pveha-fail-on warning` fails the build",
    "unsafe": "the tests that it concerns are refused, and not proven",
    "unknown": "the test proves nothing",
}

_WAIVED_FOR: Final = timedelta(days=90)


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "explain",
        help="say what a finding means, and what to do",
        description=(
            "Prints the meaning, level and remedy of a finding, and the lines for the inventory that accept it. Given "
            "a test's name, it prints the test's promise and a waiver for it."
        ),
    )
    parser.add_argument("code", metavar="CODE", help="a finding's code as reports print it, or a test's name or id")
    parser.set_defaults(run=run)


@garbage.none_made()
def run(options: argparse.Namespace) -> int:
    """Print the explanation of a finding's code or of a test. UsageError if the name is neither."""
    extensions.load()
    name = options.code.strip().removeprefix("[").removesuffix("]") if options.code.startswith("[") else options.code
    if (code := code_named(name)) is not None:
        lines = list(_of_code(code))
    else:
        function, bracket, target = without_file(name).partition("[")
        wanted = f"::test_{function.removeprefix('test_').replace(' ', '_')}"
        tests = [test for test in catalogue.tests() if test.id.endswith(wanted) or scenario(test.id) == function]
        lines = [line for test in tests for line in _of_test(f"{test.id}{bracket}{target}", test.promise)]
    if not lines:
        raise UsageError(
            f"{name}: no finding or test has this name; the closest code is {closest(name)}. See `pveha list`"
        )
    instructions(lines)
    return 0


def _of_code(code: Code) -> Iterator[str]:
    """Yield the lines that explain a code: meaning, level and remedy, and the YAML that accepts it."""
    yield f"{code.name}: {sentence(code.meaning)}"
    yield f"level:  {code.level}: {_EFFECTS[code.level]}"
    if code.remedy:
        yield f"remedy: {sentence(capital(code.advice))}"
    yield ""
    if code.adjustable:
        other = "warning" if code.level == "fail" else "fail"
        yield f"To give it the level {other}, add this to the inventory. The report prints your reason."
        yield from ("", "levels:", f'  {code.name}: {{level: {other}, reason: "WHY"}}')
    else:
        yield "Its level can't change. To leave out the test that has it, add this to the inventory."
        yield from _waiver("ID OF THE TEST, AS THE REPORT PRINTS IT")


def _of_test(test: str, promise: str) -> Iterator[str]:
    yield from (test, promise, "", "To leave it out for now, add this to the inventory. The report lists it as waived.")
    yield from _waiver(test)


def _waiver(test: str) -> Iterator[str]:
    yield from ("", "waivers:", f"  - test: {json.dumps(test)}", '    reason: "WHY"', '    owner: "WHO"')
    yield f"    expires: {LiveClock().utc().date() + _WAIVED_FOR}"
