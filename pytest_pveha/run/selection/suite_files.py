"""The files of the suites: the ids of installed ones, and every test in them, whatever the command line selects."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
from _pytest.main import search_pypath

from pytest_pveha.run.selection.own_files import files_with_tests, is_for_us
from pytest_pveha.terms.pytest_ids import file_of

_PACKAGE = Path(__file__).parents[2]
INSTALLED = _PACKAGE / "suites"
"""The folder of the suites in an installed package. In a clone they lie beside the package."""
SUITES = INSTALLED if INSTALLED.is_dir() else _PACKAGE.parent / "suites"
"""The folder of the suites that this package comes with."""


def is_built_in(path: Path) -> bool:
    """Return whether that file is one of the suites, or a copy of one."""
    return (SUITES / path.parent.name / path.name).is_file()


def default_paths(folder: Path) -> list[str]:
    """Return the test paths of a folder without our configuration: the suites, and its own tests for this plugin."""
    own = [file for file in files_with_tests(folder) if SUITES not in file.parents and is_for_us(file, folder)]
    return [str(SUITES), *map(str, own)]


def unsearched_files(config: pytest.Config, inventory: Path) -> list[Path]:
    """Return the test files here and beside the inventory that no test path has; none if the user has typed paths."""
    if config.args_source is config.ArgsSource.ARGS:
        return []
    here = config.invocation_params.dir
    paths = {path.resolve() for path in _test_paths(config)}
    has_default_paths = str(SUITES) in config.args
    files = [
        *files_with_tests(here, below_tests=has_default_paths),
        *files_with_tests(inventory.parent, below_tests=False),
    ]
    resolved = dict.fromkeys(file.resolve() for file in files)
    return [file for file in resolved if paths.isdisjoint((file, *file.parents))]


def installed_id(path: Path, root: Path) -> str | None:
    """Return the id of a file of these suites; None for other files, and if the suites lie below ``root``.

    By itself pytest names a file outside of its root by what was asked for: ``nodes/test_hang.py``, ``test_hang.py``,
    or nothing.
    """
    if root in path.parents or SUITES not in path.parents:
        return None
    return path.relative_to(_PACKAGE.parent).as_posix()


def every_test(session: pytest.Session, more: Iterable[Path] = ()) -> Iterator[pytest.Item]:
    """Collect all tests of the suites again, also those that paths, node ids, ``--lf`` or ``--ignore`` leave out.

    pytest reports what it deselects, but not what it never collects. This second collection reports nothing, and omits
    files that cannot be imported.

    Args:
        more: further files of tests.
    """
    config = session.config
    paths = _test_paths(config)
    last_failed = map(config.pluginmanager.get_plugin, ("lfplugin-collwrapper", "lfplugin-collskip"))
    collect = config.pluginmanager.subset_hook_caller(
        "pytest_make_collect_report", remove_plugins=[plugin for plugin in last_failed if plugin]
    )
    ignored = {name: getattr(config.option, name, None) for name in ("ignore", "ignore_glob")}
    try:
        for name in ignored:
            setattr(config.option, name, None)
        for path in dict.fromkeys([*paths, *more]):
            yield from _items(collect, _collectors(session, path))
    finally:
        for name, value in ignored.items():
            setattr(config.option, name, value)


def _test_paths(config: pytest.Config) -> list[Path]:
    """Return ``testpaths`` and the command line's paths. A part of the installed suites brings all of them."""
    paths = [config.rootpath / _path_of(config, argument) for argument in config.getini("testpaths")]
    paths += [config.invocation_params.dir / _path_of(config, str(argument)) for argument in config.args]
    if any(INSTALLED in path.parents for path in paths):
        paths.append(INSTALLED)
    return paths


def parametrised_again(test: pytest.Function) -> list[pytest.Item]:
    """Return the tests that the function of this test gives now."""
    made = test.ihook.pytest_pycollect_makeitem(collector=test.parent, name=test.originalname, obj=test.function)
    return list(made)


def _path_of(config: pytest.Config, argument: str) -> str:
    """Return the path in an argument of pytest. With ``--pyargs`` the argument may name a module."""
    name = file_of(argument)
    return (search_pypath(name) if config.option.pyargs else None) or name


def _collectors(session: pytest.Session, path: Path) -> Sequence[pytest.Item | pytest.Collector]:
    if path.is_dir():
        directory = session.ihook.pytest_collect_directory(path=path, parent=session)
        return [directory] if directory is not None else []
    return session.ihook.pytest_collect_file(file_path=path, parent=session) if path.is_file() else []


def _items(collect: Any, nodes: Iterable[pytest.Item | pytest.Collector]) -> Iterator[pytest.Item]:
    for node in nodes:
        if isinstance(node, pytest.Item):
            yield node
        else:
            yield from _items(collect, collect(collector=node).result)
