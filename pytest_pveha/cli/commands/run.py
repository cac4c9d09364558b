"""``pveha run``: run the suites on a site, from any folder and without a pytest configuration."""

import argparse
import os
import shlex
import sys
from pathlib import Path

from pytest_pveha.terms.purposes import SCOPES
lazy from pytest_pveha.cli.pytest_command import pytest_command, with_paths
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.results.report.job_folder import JobFolder
lazy from pytest_pveha.results.report.job_words import not_begun
lazy from pytest_pveha.run.selection.remaining_tests import TYPED

_SHORT = {
    "--preset": ("PRESET", "quick: the six classic tests, once each; acceptance: all for a complete record"),
    "--scope": ("SCOPE", f"which targets are broken: {', '.join(SCOPES)}"),
    "--node": ("NAME", "only the tests that break one node, and all on this one"),
    "--production": ("MODE", "spare, once or all: how often production guests crash; default: the inventory's"),
    "--within": ("TIME", 'as many tests as fit into "8 h"; the next run has the rest'),
    "--continue": ("RUN", "only the tests that weren't accepted in that run's folder"),
    "--reports": ("DIR", "where run folders go; default: reports"),
    "--signing-key": ("FILE", "the OpenSSH key that signs the evidence; default: the inventory's"),
    "--job-folder": ("DIR", "for a scheduler: keep the record current, and leave status, mail, JUnit and pages there"),
}
"""The options that pytest knows as ``--pveha-…``, with their values and meanings."""
_IF_DUE = "--if-due"


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "run",
        help="run the suites on a cluster, from any folder",
        usage="pveha run INVENTORY [options] [ARGUMENT ...]",
        description=(
            "Runs pytest with the suites of this installation and your own tests here and in tests/, as `pveha plan` "
            "lists them. A folder whose pytest configuration sets `pveha` keeps its own settings. Exit code 0: "
            "accepted; 1: rejected; 4: wrong inventory or option; 6: not proven; 7: the cluster must be healed."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument(
        "pytest", metavar="ARGUMENT", nargs=argparse.REMAINDER, help="paths, test ids and any other option of pytest"
    )
    parser.add_argument("-m", metavar="MARKS", help="readiness only reads; default: destructive")
    parser.add_argument("-k", metavar="NAMES", help="only the tests with these words in their names")
    parser.add_argument("-v", "--verbose", action="store_true", help="print every step")
    parser.add_argument(_IF_DUE, action="store_true", help="start only if the acceptance lacks what this run adds")
    for option, (value, meaning) in _SHORT.items():
        parser.add_argument(option, dest=option[2:], metavar=value, help=meaning)
    parser.set_defaults(run=run, print_help=parser.print_help)


def run(options: argparse.Namespace) -> int:
    """Become pytest, so that Ctrl-C and other signals reach the run itself."""
    if {"-h", "--help"} & {*options.pytest}:
        options.print_help()
        return 0
    if job_folder := _job_folder(options):  # pytest may not get as far as our plugin
        JobFolder(job_folder).begin(not_begun(options.inventory))
    else:
        load(options.inventory)  # pytest would report its mistakes less clearly, but a job's mail needs them
    words = command(options)
    os.environ[TYPED] = shlex.join(["pveha", "run", str(options.inventory), *_arguments(options)])
    sys.stdout.flush()
    return os.execv(words[0], words)


def command(options: argparse.Namespace) -> list[str]:
    """Return pytest's command line. Of two -m the last one counts, which is the user's."""
    arguments = _arguments(options)
    return [
        *pytest_command(arguments),
        *(["-p", "pytest_pveha.hooks.job_plugin"] if _job_folder(options) else []),
        "--no-header",
        f"--pveha-inventory={options.inventory.absolute()}",
        "-m",
        "destructive",
        *with_paths(arguments),
    ]


def _job_folder(options: argparse.Namespace) -> Path | None:
    parser = argparse.ArgumentParser(prog="pveha run", add_help=False, allow_abbrev=False)
    parser.add_argument("--pveha-job-folder", dest="folder", metavar="DIR")
    folder = parser.parse_known_args(_arguments(options))[0].folder
    return Path(folder).expanduser() if folder else None


def _arguments(options: argparse.Namespace) -> list[str]:
    """Return the user's arguments as pytest spells them. argparse has only parsed those before the inventory."""
    typed = ["-v"] if options.verbose else []
    if options.if_due:
        typed.append(_IF_DUE)
    for option in ("-m", "-k", *_SHORT):
        if (value := getattr(options, option.lstrip("-"))) is not None:
            typed += [option, value]
    typed += options.pytest
    # ``_SHORT`` has the options that pytest knows as --pveha-NAME
    words: list[str] = []
    for previous, word in zip(["", *typed], typed, strict=False):
        if previous in _SHORT and not word.startswith("-"):
            words[-1] += f"={word}"  # pytest would take a path after a blank for a test
        else:
            words.append(f"--pveha-{word[2:]}" if word.partition("=")[0] in (*_SHORT, _IF_DUE) else word)
    return words
