"""Imports go one way, so that each part can be read, tested and replaced without those above it."""

import ast
import sys
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import pytest

from tests.support.syntax import statements

PACKAGE = Path(__file__).parents[2] / "pytest_pveha"

INSIDE = {
    "base": {"errors", "clock", "passes", "extensions", "whole_files", "site_commands", "linux", "build"},
    "logbook": {"evidence"},
    "handles": {"wire", "drivers", "sim_client", "programs"},
    "observe": {"failover"},
    "staging": {"provision", "moves", "trials", "healing"},
    "results": {"report", "history", "comparison", "overview"},
    "run": {"selection", "planning", "forecast", "update"},
    "cli": {"assess", "runbook", "describe"},
}
"""Package → its subpackages and files that are parts with rules of their own. The others belong to their package."""

EVERYBODY = {
    "base",
    "errors",
    "clock",
    "passes",
    "extensions",
    "whole_files",
    "site_commands",
    "linux",
    "terms",
    "programs",
}
"""What every part may import; ``clock`` itself needs errors and passes alone."""

FIELD = {"inventory", "handles", "failover", "observe", "logbook"}
"""What acts on a site and remembers it. The wire is reached through handles alone."""

RESULTS = {"judge", "evidence", "report", "history", "comparison"}
"""What is derived from journals."""

ALLOWED: dict[str, set[str]] = {
    "__init__": set(),
    "base": set(),
    "build": set(),
    "errors": set(),
    "clock": set(),
    "passes": set(),
    "extensions": set(),
    "whole_files": set(),
    "site_commands": set(),
    "linux": set(),
    "terms": set(),
    "programs": set(),
    "inventory": set(),
    "wire": {"inventory"},
    "handles": {"inventory", "wire"},
    "drivers": {"inventory", "wire", "handles"},
    "describe": {"inventory", "wire", "handles"},
    "logbook": set(),
    "sim_client": {"inventory", "logbook"},
    "failover": {"handles"},
    "observe": {"inventory", "handles", "failover", "logbook"},
    "readiness": FIELD,
    "faults": FIELD,
    "staging": set(),
    "provision": FIELD,
    "moves": {*FIELD, "provision", "faults"},
    "trials": {*FIELD, "provision", "moves", "judge"},
    "healing": {*FIELD, "moves", "trials", "faults", "sim_client"},
    "judge": {"logbook"},
    "evidence": {"logbook"},
    "results": set(),
    "report": {"logbook", "judge", "evidence"},
    "history": {"logbook", "judge", "evidence"},
    "forecast": {"handles", "failover", "observe", "logbook", "history"},
    "comparison": {"logbook", "judge", "history", "report"},
    "overview": {"inventory", "logbook", "evidence", "report"},
    "scenario": {*FIELD, "moves", "readiness", "faults", "healing", "judge"},
    "selection": {"inventory", "logbook", "faults", "judge", "history", "scenario"},
    "run": {
        "provision", "moves", "trials",
        *FIELD, *RESULTS, "forecast", "readiness", "faults", "healing", "sim_client", "scenario", "__init__", "build",
    },
    "planning": {
        *FIELD, *RESULTS, "provision", "forecast", "readiness", "faults", "healing", "scenario", "selection", "run",
        "moves", "trials",
    },
    "assess": {
        "inventory", "wire", "handles", "describe", "observe", "readiness", "forecast", "faults", "history", "report",
        "selection", "run", "runbook", "__init__",
    },
    "runbook": {"inventory", "handles", "failover", "observe", "readiness", "forecast", "history", "scenario"},
    "incident": {"inventory", "handles", "observe", "forecast", "evidence", "report", "run", "__init__"},
    "acceptance": {
        *RESULTS, "inventory", "logbook", "observe", "readiness", "faults", "overview", "scenario", "selection", "run",
        "incident", "handles", "forecast", "build", "__init__",
    },
    "update": {*FIELD, "faults", "moves", "healing", "scenario", "selection", "run", "planning", "readiness", "trials"},
    "hooks": {
        *FIELD, "readiness", "faults", "judge", "report", "history", "overview", "scenario", "selection", "run",
        "planning", "acceptance", "update", "moves",
    },
    "plugin": {"hooks"},
    "sim": set(),
}  # fmt: skip
"""Who may import whom, beside itself and EVERYBODY. The parts in TOP may import all."""

TOP = {"api", "cli", "__main__"}
NOT_IMPORTED = {"sim": {"cli", "__main__"}, "api": set(), "cli": {"__main__"}, "plugin": set()}
"""Who alone may import these: the simulator shares no code with what it tests."""


CYCLES = {"inventory": 3, "sim": 8}
"""Parts in which files still import each other in a cycle, with how many files do. No part may be added, and no number
may grow."""


@cache
def top(path: Path, package: Path) -> str:
    """The package or module at the top: ``handles`` for ``handles/wire/ssh.py``, ``api`` for ``api.py``."""
    return path.relative_to(package).parts[0].removesuffix(".py")


@cache
def part(path: Path, package: Path) -> str:
    """The part a file belongs to: ``wire`` for ``handles/wire/ssh.py``, ``handles`` for ``handles/nodes/boot.py``."""
    _, *below = path.relative_to(package).parts
    outer = top(path, package)
    inner = below[0].removesuffix(".py") if below else ""
    return inner if inner in INSIDE.get(outer, ()) else outer


def reached_from[Key](start: Key, imports: Mapping[Key, set[Key]]) -> set[Key]:
    """Everything to which a chain of imports leads."""
    reached: set[Key] = set()
    front = imports[start]
    while front:
        reached |= front
        front = {target for each in front for target in imports.get(each, ())} - reached
    return reached


@cache
def imports_in(source: str) -> list[ast.AST]:
    return [node for node in statements(ast.parse(source)) if isinstance(node, ast.Import | ast.ImportFrom)]


@cache
def imported_files(path: Path, package: Path) -> list[tuple[int, Path]]:
    """The files of the package that a file imports, also for type checkers or inside of functions, with the line."""
    here = path.relative_to(package).parent.parts
    found = []
    for node in imports_in(path.read_text(encoding="utf-8")):
        names: list[list[str]] = []
        if isinstance(node, ast.Import):
            names = [alias.name.split(".") for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            start = ["pytest_pveha", *here][: len(here) + 2 - node.level] if node.level else []
            start += node.module.split(".") if node.module else []
            names = [[*start, alias.name] for alias in node.names]
        found += [(node.lineno, file_of(tuple(name[1:]), package)) for name in names if name[0] == "pytest_pveha"]
    return found


@cache
def file_of(name: tuple[str, ...], package: Path) -> Path:
    """The file of a module, or of the module that has the attribute of that name."""
    if not name:
        return package / "__init__.py"
    module = package.joinpath(*name)
    if module.with_name(f"{module.name}.py").is_file():
        return module.with_name(f"{module.name}.py")
    return module / "__init__.py" if module.is_dir() else file_of(name[:-1], package)


def in_cycles(package: Path) -> dict[str, list[str]]:
    """Part → its files from which a chain of imports inside of the part leads back to them."""
    imports: dict[Path, set[Path]] = {}
    for path in package.rglob("*.py"):
        targets = {target for _, target in imported_files(path, package)} - {path}
        imports[path] = {target for target in targets if part(target, package) == part(path, package)}
    cycles: dict[str, list[str]] = {}
    for path in sorted(imports):
        if path in reached_from(path, imports):
            cycles.setdefault(part(path, package), []).append(str(path.relative_to(package)))
    return cycles


def packages_in_cycles(package: Path) -> list[str]:
    """The packages at the top from which a chain of imports through others leads back to them."""
    imports: dict[str, set[str]] = {}
    for path in package.rglob("*.py"):
        own = top(path, package)
        imports.setdefault(own, set()).update({top(file, package) for _, file in imported_files(path, package)} - {own})
    return sorted(name for name in imports if (package / name).is_dir() and name in reached_from(name, imports))


def broken(package: Path) -> list[str]:
    """One line for each import that goes the wrong way: ``file:line: who imports whom``."""
    found = []
    for path in sorted(package.rglob("*.py")):
        own = part(path, package)
        for line, file in imported_files(path, package):
            if (target := part(file, package)) == own:
                continue
            wanted = own in TOP or (target in EVERYBODY and own != "errors") or target in ALLOWED.get(own, set())
            if not wanted or own not in NOT_IMPORTED.get(target, {own}):
                found.append(f"{path.relative_to(package)}:{line}: {own} imports {target}")
    return found


def test_imports_go_one_way() -> None:
    """No part imports one that stands above it."""
    assert broken(PACKAGE) == []


CORE = ("acceptance/requirements.py", "acceptance/record.py")
"""The files that decide what is proven, and that list it as the record."""
ACTING = {"handles", "observe", "faults", "readiness", "staging", "scenario", "run", "hooks", "cli", "sim"}
"""The packages that read or change a site."""
IMPURE = {"open", "read_text", "read_bytes", "is_file", "exists", "glob", "cwd", "environ", "getenv", "LiveClock"}
"""Names through which code reads a file, the environment or a clock."""


def core_files() -> set[Path]:
    """The files of the core, and all that they import."""
    imports = {path: {file for _, file in imported_files(path, PACKAGE)} for path in PACKAGE.rglob("*.py")}
    starts = {PACKAGE / name for name in CORE}
    return starts.union(*(reached_from(start, imports) for start in starts))


def test_what_is_proven_imports_nothing_that_touches_a_site() -> None:
    """An auditor can compute the record again without a cluster, and has a limited amount of code to trust."""
    files = core_files()
    assert [file for file in files if top(file, PACKAGE) in ACTING] == []
    assert sum(file.read_text(encoding="utf-8").count("\n") for file in files) < 40_000


def test_what_is_proven_reads_no_file_environment_or_clock() -> None:
    """The record follows from the evidence alone."""
    found = []
    for file in core_files():
        if top(file, PACKAGE) == "acceptance":
            for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
                used = node.func if isinstance(node, ast.Call) else getattr(node, "value", None)
                if getattr(used, "attr", getattr(used, "id", None)) in IMPURE:
                    found.append(f"{file.name}:{used.lineno}")
    assert found == []


def test_what_is_proven_does_not_depend_on_advice() -> None:
    """Advice and selection read the result, and never take part in it."""
    advice = {"proving_runs.py", "next_runs.py", "repetition.py", "whose_turn.py", "advice.py", "repairs.py"}
    assert advice & {file.name for file in core_files() if top(file, PACKAGE) == "acceptance"} == set()


RULES = ("requirements.py", "what_counts.py", "sealed_runs.py", "exceptions.py", "counting/*.py", "proving/*.py")
"""The files of ``acceptance`` that decide what counts, and what it proves."""


def test_rules_import_nothing_from_the_reports() -> None:
    """Reports read what the rules have decided. A change of a page must not change what is proven."""
    found = set()
    for pattern in RULES:
        for rule in (PACKAGE / "acceptance").glob(pattern):
            imported = [file for _, file in imported_files(rule, PACKAGE) if part(file, PACKAGE) == "report"]
            found |= {(rule.name, file.name) for file in imported}
    assert found == set()


def test_suites_import_only_the_api() -> None:
    """Users copy the suites, so these use nothing but the documented interface."""
    imported = set()
    for path in (PACKAGE.parent / "suites").rglob("*.py"):
        for node in imports_in(path.read_text(encoding="utf-8")):
            if isinstance(node, ast.ImportFrom):
                imported.add("." * node.level + (node.module or ""))
            elif isinstance(node, ast.Import):
                imported.update(alias.name for alias in node.names)
    assert imported - sys.stdlib_module_names == {"pytest", "pytest_pveha.api"}


def test_every_part_has_a_rule() -> None:
    """A new part says where it stands, and no rule outlives its part."""
    parts = {part(path, PACKAGE) for path in PACKAGE.rglob("*.py")}
    assert parts - ALLOWED.keys() - TOP == set()
    assert ALLOWED.keys() - parts == set()


def test_rules_have_no_cycles() -> None:
    """Below a part stands nothing that stands on it."""
    assert [start for start in ALLOWED if start in reached_from(start, ALLOWED)] == []


def test_packages_at_the_top_have_no_cycle() -> None:
    """The folders that a newcomer sees first are layers, too."""
    assert packages_in_cycles(PACKAGE) == []


def test_planted_cycle_of_packages_is_found(tmp_path: Path) -> None:
    """A subpackage's imports count for its package."""
    files = {"logbook/evidence/seal.py": "judge", "judge/verdict.py": "logbook.journal", "cli/verify.py": "judge"}
    for name, imported in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(f"import pytest_pveha.{imported}\n")
    assert packages_in_cycles(tmp_path) == ["judge", "logbook"]


def test_files_of_a_part_do_not_import_each_other_in_a_cycle() -> None:
    """Such files can only be read, tested and changed together. Who breaks up a cycle lowers its number in CYCLES."""
    cycles = in_cycles(PACKAGE)
    assert {name: files for name, files in cycles.items() if name not in CYCLES} == {}
    assert {name: len(files) for name, files in cycles.items()} == CYCLES


@pytest.mark.parametrize(
    ("text", "cycles"),
    [
        ("from pytest_pveha.wire import ssh\n", {"wire": ["wire/ssh.py", "wire/tls.py"]}),
        ("from .ssh import Ssh\n", {"wire": ["wire/ssh.py", "wire/tls.py"]}),
        ("if TYPE_CHECKING:\n    import pytest_pveha.wire.ssh\n", {"wire": ["wire/ssh.py", "wire/tls.py"]}),
        ("from pytest_pveha.wire.tls import Tls\nfrom pytest_pveha.errors import UsageError\n", {}),
    ],
)
def test_planted_cycle_is_found(tmp_path: Path, text: str, cycles: dict[str, list[str]]) -> None:
    """By a module's name or by what it defines, relative or not, and for type checkers alone."""
    (tmp_path / "wire").mkdir()
    (tmp_path / "errors.py").write_text("")
    (tmp_path / "wire" / "ssh.py").write_text("from pytest_pveha.wire.tls import Tls\n")
    (tmp_path / "wire" / "tls.py").write_text(text)
    assert in_cycles(tmp_path) == cycles


@pytest.mark.parametrize(
    ("file", "text", "found"),
    [
        ("judge/verdict.py", "from pytest_pveha.wire.ssh import Ssh\n", "judge/verdict.py:1: judge imports wire"),
        ("wire/ssh.py", "def late():\n    import pytest_pveha.handles\n", "wire/ssh.py:2: wire imports handles"),
        ("sim/site.py", "from ..inventory import load\n", "sim/site.py:1: sim imports inventory"),
        ("history.py", "from pytest_pveha import sim\n", "history.py:1: history imports sim"),
        ("errors.py", "from . import logbook\n", "errors.py:1: errors imports logbook"),
        ("hooks.py", "from pytest_pveha.cli import main\n", "hooks.py:1: hooks imports cli"),
        ("strange.py", "from pytest_pveha import logbook\n", "strange.py:1: strange imports logbook"),
        ("wire/tls.py", "from pytest_pveha.errors import UsageError\nfrom pytest_pveha.wire import tcp\n", None),
        ("handles/wire/tcp.py", "from .. import site\n", "handles/wire/tcp.py:1: wire imports handles"),
        ("cli/sim.py", "from pytest_pveha.sim.defects import DEFECTS\n", None),
    ],
)
def test_planted_import_is_found(tmp_path: Path, file: str, text: str, found: str | None) -> None:
    """Each kind of import, at any depth of a file, is seen when it breaks a rule, and only then."""
    for each in ("wire", "handles", "handles/wire", "judge", "sim", "cli", "inventory", "logbook"):
        (tmp_path / each).mkdir()
    for name in ("errors.py", file):
        (tmp_path / name).write_text("")
    (tmp_path / file).write_text(text)
    assert broken(tmp_path) == ([found] if found else [])
