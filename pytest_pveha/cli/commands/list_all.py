"""``pveha list``: show the tests, the readiness checks, or the codes of findings."""

import argparse
lazy from itertools import groupby

from pytest_pveha.cli.output import say
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.run.planning import catalogue
lazy from pytest_pveha.run.planning.codes import every_code
lazy from pytest_pveha.scenario.footprint import Risk
lazy from pytest_pveha.terms.words import scenario


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "list",
        help="show all tests and checks, with duration and risk",
        description=(
            "Shows the tests of the suites, those that risk least first, and the readiness checks. It connects to "
            "nothing. A duration is for one target; `pveha plan` adds them up for your cluster."
        ),
    )
    parser.add_argument("--codes", action="store_true", help="show the codes of findings and their levels instead")
    parser.add_argument("--verbose", action="store_true", help="also show each test's id and promise")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    extensions.load()
    if options.codes:
        _codes()
    else:
        _tests(verbose=options.verbose)
        _checks(verbose=options.verbose)
    return 0


def _tests(*, verbose: bool) -> None:
    harmless = {Risk.NOTHING: "tests that only read:", Risk.RESTORE: "tests that restore backups as copies:"}
    for risk, tests in groupby(catalogue.tests(), lambda test: test.risk):
        say(harmless.get(risk, f"tests that risk {risk}:"))
        for test in tests:
            say(f"  {scenario(test.id):<44} {test.takes}")
            if verbose:
                say(f"      {test.id}")
                say(f"      {test.promise}")
        say()


def _checks(*, verbose: bool) -> None:
    say("readiness checks, which only read (a * marks those that can keep a run from breaking anything):")
    for check in catalogue.checks():
        say(f"  {'*' if check.blocks else ' '} {check.code.name:<24} {check.level:<8} {check.short}")
        if verbose:
            say(f"      {check.title}. If not: {check.advice}")


def _codes() -> None:
    for name, code in sorted(every_code().items()):
        say(f"{name:<32} {code.level:<8} {code.meaning}")
