"""``pveha run``: run the suites on a site, from any folder and without a pytest configuration."""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from pathlib import Path


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "run",
        help="run the suites on a site, from any folder",
        description=(
            "Runs pytest with the suites of this installation, as `pveha plan` lists them: the destructive tests, "
            "unless -m selects others. Everything after the inventory goes to pytest. A folder whose pytest "
            "configuration sets `pveha` keeps its own settings. Reports go to reports/ here. The exit code is pytest's."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the site's inventory")
    parser.add_argument(
        "pytest", metavar="ARGUMENT", nargs=argparse.REMAINDER, help="paths, test ids and options, as pytest takes them"
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Become pytest, so that Ctrl-C and other signals reach the run itself."""
    from pytest_pveha.inventory import load
    from pytest_pveha.selection.rest import TYPED

    load(options.inventory)  # pytest would report its mistakes less clearly
    words = command(options)
    os.environ[TYPED] = shlex.join(["pveha", "run", str(options.inventory), *options.pytest])
    sys.stdout.flush()
    os.execv(words[0], words)


def command(options: argparse.Namespace) -> list[str]:
    """Return pytest's command line. Of two -m the last one counts, which is the user's."""
    from pytest_pveha.cli.pytest_command import pytest_command, with_paths

    return [
        *pytest_command(options.pytest),
        f"--pveha-inventory={options.inventory.absolute()}",
        "-m",
        "destructive",
        *with_paths(options.pytest),
    ]
