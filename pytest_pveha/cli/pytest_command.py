"""For every command that runs pytest: the start of its command line, and the run folders that it leaves."""

import shlex
import sys
from collections.abc import Iterable, Sequence
from importlib import metadata
from pathlib import Path

lazy from _pytest.config.findpaths import locate_config

from pytest_pveha.terms.pytest_ids import file_of
lazy from pytest_pveha.run.selection.suite_files import SUITES, default_paths


def pytest_command(arguments: Sequence[str], *, own_tests: bool = True) -> list[str]:
    """Return pytest's command line, up to the user's own arguments.

    A folder whose pytest configuration sets ``pveha`` keeps its configuration, and so do tests below it that the
    arguments name. Everywhere else pytest gets the ``default_paths``, and no configuration that could belong to
    another project.
    """
    words = [sys.executable, "-m", "pytest"]
    if not metadata.entry_points(group="pytest11", name="pveha"):
        words += ["-p", "pytest_pveha.plugin"]
    root, _, settings, _ = locate_config(Path.cwd(), [Path.cwd()])
    named = any(map(_is_here, arguments))
    if "pveha" in settings and (root == Path.cwd() or named):  # pytest ignores testpaths below its root
        return words
    # pytest-testinfra and pytest-ansible both claim --ansible-inventory
    words += ["-c", "/dev/null", f"--rootdir={Path.cwd()}", "-p", "no:pytest11.testinfra"]
    paths = default_paths(Path.cwd()) if own_tests else [str(SUITES)]
    return [*words, "-o", "pveha=true", "-o", f"testpaths={shlex.join(paths)}"]


def with_paths(words: Iterable[str]) -> list[str]:
    """Return pytest's arguments, with test ids as reports print them as paths that pytest finds from this folder."""
    own = tuple(f"{SUITES.relative_to(root).as_posix()}/" for root in (SUITES.parent, SUITES.parents[1]))
    return [
        str(SUITES / word.partition("suites/")[2]) if word.startswith(own) and not _is_here(word) else word
        for word in words
    ]


def _is_here(word: str) -> bool:
    """Return whether the argument names an existing file or folder, or a test in one."""
    try:
        return Path(file_of(word)).exists()
    except OSError, ValueError:  # a long expression for -k is no file name
        return False


def pytest_on(inventory: Path, reports: Path, marks: str) -> list[str]:
    """Return the command line that runs the tests with these marks on a site."""
    words = [f"--pveha-inventory={inventory.absolute()}", f"--pveha-reports={reports.absolute()}", "-m", marks]
    return [*pytest_command(()), *words]


def run_folders(site: Path) -> list[Path]:
    """Return the folders in ``reports/SITE`` that have a verdict."""
    return [path.parent for path in site.glob("*/verdict.json") if not path.parent.is_symlink()]
