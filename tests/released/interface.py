"""What users call by name, as plain data: read from the code as it is, so that a release's own can be held against it.

A release's data lies in a folder of its own beside this file; ``make_release.py`` writes it.
"""

from __future__ import annotations

import argparse
import ast
import contextlib
import inspect
import pkgutil
import re
import sys
import textwrap
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import is_dataclass
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

Interface = dict[str, Any]

MODULES = (
    "pytest_pveha.judge",
    *(f"pytest_pveha.observe.{name}" for name in ("ha", "life", "quorum", "upkeep", "copies", "audits")),
    *(f"pytest_pveha.observe.{name}" for name in ("arbiters", "ceph", "guests", "nodes", "placement", "replication")),
    "pytest_pveha.observe.storages",
)
"""Where suites find measures, conditions and audits: as docs/reference/fixtures.md says, and as our own suites do."""

DEEP = 3
"""So many names behind a fixture's are followed: ``policy.on_reboot.outage.limit``."""


def interface(config: pytest.Config) -> Interface:
    """Everything public, as a configuration for our suites has it."""
    from pytest_pveha.plugin import MARKERS

    fixtures = fixtures_of(config)
    return {
        "fixtures": {name: found._fixture_function_marker.scope for name, found in fixtures.items()},
        "members": dict(members(fixtures)),
        "functions": dict(functions()),
        "markers": sorted(re.split(r"[(:]", line)[0] for line in MARKERS),
        "options": options(config),
        "settings": {"pveha": config._parser._inidict["pveha"][1]},
        "commands": commands(),
        "inventory": keys_of("pytest_pveha.inventory", "json_schema"),
        "verdict": keys_of("pytest_pveha.judge.schema", "verdict_schema"),
        **tables(),
    }


def tables() -> Interface:
    """The words that the journal, the consent, the marks and the exit codes know."""
    from pytest_pveha.faults.catalogue import FAULTS
    from pytest_pveha.logbook.kinds import KINDS
    from pytest_pveha.observe.logs.news import HEADLINES
    from pytest_pveha.terms.verdicts import UNCOUNTED, WORST_FIRST, exit_code

    return {
        "faults": {kind.kind: kind.family for kind in FAULTS.values()},
        "headlines": sorted(HEADLINES),
        "journal": {kind: sorted(model.required()) for kind, model in KINDS.items()},
        "verdicts": {**{word: exit_code(word) for word in WORST_FIRST}, **dict.fromkeys(UNCOUNTED)},
    }


# --- what a suite says ----------------------------------------------------------------------------------------------


def fixtures_of(config: pytest.Config) -> dict[str, Any]:
    """Our fixtures by name, wherever in the package they are defined."""
    found = {}
    for plugin in config.pluginmanager.get_plugins():
        if getattr(plugin, "__name__", "").startswith("pytest_pveha"):
            found |= {name: each for name, each in vars(plugin).items() if hasattr(each, "_fixture_function_marker")}
    return dict(sorted(found.items()))


def members(fixtures: Mapping[str, Any]) -> Iterator[tuple[str, str | None]]:
    """``run.expect`` → its signature; None for what is no function."""
    for name, found in fixtures.items():
        yield from _members(name, _hints(inspect.unwrap(found._fixture_function)).get("return"), DEEP)


def _members(path: str, of: Any, deep: int, seen: tuple[type, ...] = ()) -> Iterator[tuple[str, str | None]]:
    for kind in _classes(of) if deep else ():
        if kind in seen:
            continue
        for name in sorted({*dir(kind), *_hints(kind), *_set_when_made(kind)}):
            if name.startswith("_"):
                continue
            found = inspect.getattr_static(kind, name, None)
            function = found.__func__ if isinstance(found, classmethod | staticmethod) else found
            if inspect.isfunction(function):
                yield f"{path}.{name}", signature(function, bound=not isinstance(found, staticmethod))
                continue
            yield f"{path}.{name}", None
            getter = getattr(found, "fget", None) or getattr(found, "func", None)  # a property, also a cached one
            hints = _hints(getter if getter is not None else kind)
            yield from _members(
                f"{path}.{name}", hints.get("return" if getter is not None else name), deep - 1, (*seen, kind)
            )


@cache
def _set_when_made(kind: type) -> set[str]:
    """The attributes that its ``__init__`` sets."""
    found = set()
    for each in kind.__mro__:
        if each.__module__.startswith("pytest_pveha") and "__init__" in vars(each) and not is_dataclass(each):
            for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(each.__init__)))):
                if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                    found.add(node.attr)
    return found


@cache
def _hints(of: Any) -> dict[str, Any]:
    """Its annotations; names that are imported for type checkers alone are found, too."""
    return {
        name: eval(hint, {}, _Names(each.__module__)) if isinstance(hint, str) else hint
        for each in (reversed(of.__mro__) if inspect.isclass(of) else (of,))
        if each.__module__.startswith("pytest_pveha")
        for name, hint in inspect.get_annotations(each).items()
    }


class _Names(dict[str, Any]):
    """A module's names, those that it imports for type checkers alone as well."""

    def __init__(self, module: str) -> None:
        super().__init__(vars(sys.modules[module]))
        self.module = module

    def __missing__(self, name: str) -> Any:
        return getattr(import_module(_imported(self.module)[name]), name)


@cache
def _imported(module: str) -> dict[str, str]:
    """Name → the module that it is imported from."""
    tree = ast.parse(inspect.getsource(sys.modules[module]))
    found = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom) and node.module]
    return {alias.name: str(node.module) for node in found for alias in node.names}


def _classes(hint: Any) -> list[type]:
    """Our classes in an annotation such as ``X | None``; what is in a list or tuple is reached without a name."""
    if isinstance(hint, types.UnionType) or typing.get_origin(hint) is typing.Union:
        return [kind for each in typing.get_args(hint) for kind in _classes(each)]
    return [hint] if inspect.isclass(hint) and hint.__module__.startswith("pytest_pveha") else []


def functions() -> Iterator[tuple[str, str | None]]:
    """``observe.ha.fenced`` → its signature. What needs more than a suite has is not for suites."""
    for module in map(import_module, MODULES):
        short = module.__name__.removeprefix("pytest_pveha.")
        for name, found in sorted(vars(module).items()):
            if name.startswith("_"):
                continue
            if inspect.isfunction(found) and (found.__module__ == module.__name__ or short == "judge"):
                if "observer" not in inspect.signature(found).parameters:
                    yield f"{short}.{name}", signature(found)
            elif type(found).__module__ == module.__name__:  # an audit
                yield f"{short}.{name}", None


def resolved(name: str) -> Any:
    """The module, or what is in one, with this full name."""
    return pkgutil.resolve_name(name)


def described(found: Any) -> str | None:
    """The signature of a function or of a dataclass; None for anything else."""
    takes = inspect.isfunction(found) or inspect.ismethod(found) or (inspect.isclass(found) and is_dataclass(found))
    return signature(found) if takes else None


def members_of(name: str) -> Iterator[tuple[str, str | None]]:
    """``pytest_pveha.faults.fault.Fault.heal`` → its signature, if the name is that of a class."""
    yield from _members(name, resolved(name), DEEP)


def imports(names: Iterable[str]) -> Iterator[tuple[str, str | None]]:
    """Those of these full names that exist, each with its signature. Classes come before their members."""
    members: dict[str, str | None] = {}
    for name in sorted(names):
        if name in members:
            yield name, members[name]
            continue
        with contextlib.suppress(ImportError, AttributeError):
            yield name, described(resolved(name))
            members.update(members_of(name))


def signature(function: Callable[..., Any], *, bound: bool = False) -> str:
    """``(condition, *, within='5 min')``: names and defaults; … for a default that cannot be written down."""
    parameters = list(inspect.signature(function).parameters.values())[bound:]
    plain = [
        each.replace(annotation=each.empty, default=each.default if each.default is each.empty else _literal(each))
        for each in parameters
    ]
    return str(inspect.Signature(plain))


def _literal(parameter: inspect.Parameter) -> Any:
    try:
        ast.literal_eval(repr(parameter.default))
    except ValueError, SyntaxError:
        return ...
    return parameter.default


def still_taken(old: str, new: str) -> bool:
    """Whether every call that the old signature took means the same to the new one."""
    was, now = (ast.parse(f"def f{each}: ...").body[0] for each in (old, new))
    assert isinstance(was, ast.FunctionDef)
    assert isinstance(now, ast.FunctionDef)
    by_place = [[each.arg for each in (*of.args.posonlyargs, *of.args.args)] for of in (was, now)]
    if by_place[1][: len(by_place[0])] != by_place[0]:
        return False
    if (was.args.vararg and not now.args.vararg) or (was.args.kwarg and not now.args.kwarg):
        return False
    before = _defaults(was.args)
    after = _defaults(now.args)
    return all(name in after and (default is None or default == after[name]) for name, default in before.items()) and (
        all(default is not None for name, default in after.items() if name not in before)
    )


def _defaults(of: ast.arguments) -> dict[str, str | None]:
    """Name → default as it is written; None for what must be given."""
    by_place = [*of.posonlyargs, *of.args]
    padded = [None] * (len(by_place) - len(of.defaults)) + list(of.defaults)
    pairs = [*zip(by_place, padded, strict=True), *zip(of.kwonlyargs, of.kw_defaults, strict=True)]
    return {each.arg: None if default is None else ast.unparse(default) for each, default in pairs}


# --- what a person types --------------------------------------------------------------------------------------------


def options(config: pytest.Config) -> Interface:
    """pytest's options that are ours: whether they take a value, which, and what counts without them."""
    found = [option for option in config._parser.getgroup("pveha").options]
    found += [option for option in config._parser._anonymous.options if "--inventory" in option.names()]
    return {name: _typed(option.attrs()) for option in found for name in option.names()}


def commands() -> Interface:
    """Each command of ``pveha`` with its arguments; those without a dash by their order."""
    from pytest_pveha.cli import parser

    (sub,) = [action for action in parser()._actions if isinstance(action, argparse._SubParsersAction)]
    found: Interface = {}
    for name, command in sub.choices.items():
        actions = [action for action in command._actions if not isinstance(action, argparse._HelpAction)]
        found[name] = {
            **{word: _typed(vars(action)) for action in actions for word in action.option_strings},
            **{
                f"argument {place}": _typed(vars(action)) | {"nargs": action.nargs}
                for place, action in enumerate((each for each in actions if not each.option_strings), start=1)
            },
        }
    return found


def _typed(of: Mapping[str, Any]) -> Interface:
    default = of.get("default")
    choices = of.get("choices")
    return {
        "takes a value": of.get("nargs") != 0 and of.get("action") != "store_true",
        "default": default if isinstance(default, str | int | float | bool | None) else str(default),
        "choices": sorted(choices) if choices else None,
    }


# --- files ----------------------------------------------------------------------------------------------------------


def keys_of(module: str, function: str) -> Interface:
    """Each key of a JSON Schema by its path → whether it must be there, its default, and the words it may have."""
    schema = getattr(import_module(module), function)()
    return dict(sorted(_keys(schema, schema, "", ())))


def _keys(schema: Any, root: Mapping[str, Any], path: str, seen: tuple[str, ...]) -> Iterator[tuple[str, Interface]]:
    if not isinstance(schema, dict):
        return
    if "$ref" in schema:
        name = schema["$ref"]
        if name not in seen:
            target: Any = root
            for part in name.removeprefix("#/").split("/"):
                target = target[part]
            yield from _keys(target, root, path, (*seen, name))
    for way in ("anyOf", "oneOf", "allOf"):
        for each in schema.get(way, ()):
            yield from _keys(each, root, path, seen)
    yield from _keys(schema.get("items"), root, f"{path}[]", seen)
    yield from _keys(schema.get("additionalProperties"), root, f"{path}.*", seen)
    for name, value in schema.get("properties", {}).items():
        own = f"{path}.{name}".removeprefix(".")
        words = sorted({str(word) for each in (value, *value.get("anyOf", ())) for word in each.get("enum", ())})
        found = {"required": name in schema.get("required", ()), "default": value.get("default"), "words": words}
        yield own, found
        yield from _keys(value, root, own, seen)


# --- everything else ------------------------------------------------------------------------------------------------


WORD = re.compile(r"[A-Za-z_][\w-]*")


@cache
def vocabulary(package: Path) -> set[str]:
    """Every name in the code, and every word in its texts; what a docstring or a comment says does not count.

    The simulator's own words are left out: nobody types them but in its inventory, which is read elsewhere.
    """
    texts = {
        path.read_text(encoding="utf-8") for path in package.glob("handles/programs/*") if path.suffix in (".sh", ".pl")
    }
    names: set[str] = set()
    for path in package.rglob("*.py"):
        if "sim" in path.relative_to(package).parts:
            continue
        remarks: set[int] = set()
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):  # from the outside in
            if isinstance(node, ast.Constant):
                if isinstance(node.value, str) and id(node) not in remarks:
                    texts.add(node.value)
            elif isinstance(node, ast.Expr):
                remarks.add(id(node.value))
            elif isinstance(node, ast.Name):
                names.add(node.id)
            elif isinstance(node, ast.Attribute):
                names.add(node.attr)
            elif isinstance(node, ast.arg | ast.keyword):
                names.add(str(node.arg))
            elif isinstance(node, ast.FunctionDef | ast.ClassDef):
                names.add(node.name)
    return names | {word for text in texts for word in WORD.findall(text)}


# --- comparing ------------------------------------------------------------------------------------------------------


def lost(old: Any, new: Any, path: str = "") -> Iterator[str]:
    """Each place at which what there was is not there any more; what came later is no loss."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            where = f"{path}/{key}".removeprefix("/")
            if key in new:
                yield from lost(value, new[key], where)
            else:
                yield f"{where} is gone"
    elif isinstance(old, list) and isinstance(new, list) and all(isinstance(each, str) for each in old):
        yield from (f"{path}/{each} is gone" for each in old if each not in new)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for place, (was, now) in enumerate(zip(old, new, strict=True)):
            yield from lost(was, now, f"{path}/{place}")
    elif isinstance(old, str) and isinstance(new, str) and old.startswith("(") and new.startswith("("):
        if not still_taken(old, new):
            yield f"{path}{old} is now {new}"
    elif old != new:
        yield f"{path} was {old!r} and is {new!r}"
