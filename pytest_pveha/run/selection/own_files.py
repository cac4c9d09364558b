"""Which test files of a folder without our pytest configuration are the site's own.

The folder may hold another project, so this only reads the files. Importing one would run its code.
"""

import ast
import re
from collections.abc import Iterator, Set
from functools import cache
from pathlib import Path

_NAMES_US = re.compile(rb"mark\.(readiness|destructive|roles|needs)\b|pytest_pveha")
_PYTEST_DECORATOR = re.compile(r"(pytest\.)?(mark\.|fixture)")
_FIXTURES = Path(__file__).parents[2] / "hooks" / "fixtures.py"


def files_with_tests(folder: Path, *, below_tests: bool = True) -> list[Path]:
    """Return the test files in the folder and below ``tests``. It may be a home folder, so nothing else is searched."""
    files = sorted(folder.glob("test_*.py"))
    if below_tests:
        files += sorted(folder.glob("tests/**/test_*.py"))
    return files


def is_for_us(file: Path, folder: Path) -> bool:
    """Return whether that file below ``folder`` imports our package, or uses one of our marks or fixtures.

    Other projects also call fixtures ``node`` or ``site``. So a name counts only if neither the file nor a
    ``conftest.py`` gives it another meaning, and if each ``conftest.py`` is for us too.
    """
    try:
        source = file.read_bytes()
    except OSError:  # pytest will say why it can't be read
        return file.exists()
    if _NAMES_US.search(source):
        return True
    try:
        fixtures = _our_fixtures()
        if file.parent == folder and b"testinfra" not in source:  # other files with ``host`` are for other machines
            fixtures = fixtures | {"host"}
        for parent in reversed(file.relative_to(folder).parents):
            fixtures = _after_conftest(folder / parent / "conftest.py", fixtures)
        module = ast.parse(source)
    except OSError, SyntaxError, ValueError:
        return False
    return _asks_for(module, _still_ours(module, fixtures))


@cache
def _our_fixtures() -> Set[str]:
    """Return their names. Importing their module would load most of the package before pytest starts."""
    return frozenset(function.name for function in _functions(ast.parse(_FIXTURES.read_bytes())))


def _after_conftest(conftest: Path, fixtures: Set[str]) -> Set[str]:
    """Return the fixtures that are ours below that file; none if it belongs to another project."""
    if not conftest.is_file():
        return fixtures
    source = conftest.read_bytes()
    module = ast.parse(source)
    remaining = _still_ours(module, fixtures)
    is_ours = not module.body or _NAMES_US.search(source) or _asks_for(module, remaining)
    return remaining if is_ours else frozenset()


def _still_ours(module: ast.Module, fixtures: Set[str]) -> Set[str]:
    """Return the fixtures without those that the module replaces, and with those that it builds on them."""
    ours = set(fixtures)
    for node in ast.walk(module):
        match node:
            case ast.alias(name="*"):  # it may replace any
                return frozenset()
            case ast.alias():
                ours.discard(node.asname or node.name)
            case ast.Call(func=ast.Attribute(attr="parametrize"), args=[names, *_]):
                ours.difference_update(re.findall(r"\w+", ast.unparse(names)))
            case ast.keyword(arg="name", value=ast.Constant(value=str(name))):  # as in ``fixture(name="node")``
                ours.discard(name)
    own_fixtures = [function for function in _functions(module) if not function.name.startswith("test")]
    ours -= {function.name for function in own_fixtures if function.name not in _arguments(function)}
    return ours | {function.name for function in own_fixtures if _arguments(function) & ours}


def _asks_for(module: ast.Module, fixtures: Set[str]) -> bool:
    return any(_arguments(function) & fixtures for function in _functions(module))


def _functions(scope: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef]:
    """Yield the tests and the fixtures. The methods of a class with a base, such as unittest's, are neither."""
    for node in scope.body:
        if isinstance(node, ast.ClassDef) and not node.bases:
            yield from _functions(node)
        elif isinstance(node, ast.FunctionDef):
            is_fixture = any("fixture" in ast.unparse(decorator) for decorator in node.decorator_list)
            if is_fixture or node.name.startswith("test"):
                yield node


def _arguments(function: ast.FunctionDef) -> set[str]:
    """Return the fixtures that it asks for; none if a decorator such as ``mock.patch`` may fill its arguments."""
    if not all(_PYTEST_DECORATOR.match(ast.unparse(decorator)) for decorator in function.decorator_list):
        return set()
    arguments = function.args.args
    return {argument.arg for argument in arguments[: len(arguments) - len(function.args.defaults)]}
