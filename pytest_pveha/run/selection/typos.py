"""Find a mistyped guest, node or duration in a test's source, so that it doesn't cost a fault.

We report only what is certain to raise: a literal or a module's constant, in a statement that always runs.
"""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Callable, Collection, Iterator, Mapping
from difflib import get_close_matches
from typing import Any

from pytest_pveha.inventory import InventoryFile, parse_duration

_DURATION_KEYWORDS = {"claim": ("at_most", "at_least"), "expect": ("within",)}
"""Method of the fixture ``run`` → its arguments that take a duration."""
_HOLDS = ("hold", "hold_broken")
_MAY_NOT_RUN = (
    ast.If, ast.IfExp, ast.BoolOp, ast.Try, ast.Match, ast.For, ast.While, ast.FunctionDef, ast.Lambda,
    ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp,
)  # fmt: skip


def typo_in(function: Callable[..., Any], inventory: InventoryFile, fixtures: Collection[str]) -> str | None:
    """Return the first certain mistake in the function, with its line; None if we find none or can't read it.

    Args:
        fixtures: those of its arguments that are our fixtures. A site may have its own with the same names.
    """
    function = inspect.unwrap(function)
    try:
        lines, first_line = inspect.getsourcelines(function)
        (definition,) = ast.parse(textwrap.dedent("".join(lines))).body
    except (OSError, TypeError, SyntaxError, ValueError):
        return None
    if not isinstance(definition, ast.FunctionDef):
        return None
    source = _Source(definition, getattr(function, "__globals__", {}), inventory, fixtures)
    for node in _always_run(definition):
        if problem := source.problem_with(node):
            return f"line {first_line + node.lineno - 1}: {problem}"
    return None


def _always_run(definition: ast.FunctionDef) -> Iterator[ast.expr]:
    """Yield the expressions that run unless the test fails, up to the first statement that may end it."""
    for statement in definition.body:
        if _may_leave(statement):
            return
        yield from _unconditional(statement)


def _may_leave(statement: ast.stmt) -> bool:
    parts = ast.walk(statement)
    return any(isinstance(part, ast.Return) or _name_of_call(part) in ("skip", "xfail") for part in parts)


def _unconditional(node: ast.AST) -> Iterator[ast.expr]:
    if isinstance(node, _MAY_NOT_RUN) or _expects_an_error(node):
        return
    if isinstance(node, ast.expr):
        yield node
    for child in ast.iter_child_nodes(node):
        yield from _unconditional(child)


def _expects_an_error(node: ast.AST) -> bool:
    if not isinstance(node, ast.With):
        return False
    return any(_name_of_call(item.context_expr) in ("raises", "suppress") for item in node.items)


def _name_of_call(node: ast.AST) -> str | None:
    if not isinstance(node, ast.Call):
        return None
    return ast.unparse(node.func).rpartition(".")[2]


class _Source:
    """One test function, and what its names stand for."""

    def __init__(
        self,
        definition: ast.FunctionDef,
        module: Mapping[str, object],
        inventory: InventoryFile,
        fixtures: Collection[str],
    ) -> None:
        arguments = {argument.arg for argument in definition.args.args}
        assigned = set()
        for node in ast.walk(definition):
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                assigned.add(node.id)
        self._fixtures = arguments.intersection(fixtures) - assigned
        self._constants = {name: value for name, value in module.items() if name not in arguments | assigned}
        self._inventory = inventory

    def problem_with(self, node: ast.expr) -> str | None:
        """Return the mistake if the expression names an unknown guest or node, or an invalid duration; else None."""
        if isinstance(node, ast.Subscript) and (key := self._text(node.slice)) is not None:
            if self._is_fixture(node.value, "guests"):
                return self._unknown_guest(key)
            if self._is_fixture(node.value, "nodes"):
                return _unknown(key, "node", list(self._inventory.model.nodes))
        if isinstance(node, ast.Call):
            return self._bad_duration(node)
        return None

    def _unknown_guest(self, key: str) -> str | None:
        if self._inventory.lacks_guests:  # only the site can tell which guests it has
            return None
        return _unknown(key, "HA guest", [guest.id for guest in self._inventory.tested])

    def _bad_duration(self, call: ast.Call) -> str | None:
        """Return the parser's error if a call on the fixture ``run`` has an invalid duration; else None."""
        if not isinstance(call.func, ast.Attribute) or not self._is_fixture(call.func.value, "run"):
            return None
        method = call.func.attr
        values = [keyword.value for keyword in call.keywords if keyword.arg in _DURATION_KEYWORDS.get(method, ())]
        if method in _HOLDS:
            values += call.args[:1]
        for text in filter(None, map(self._text, values)):
            try:
                parse_duration(text)
            except ValueError as error:
                return str(error)
        return None

    def _is_fixture(self, node: ast.expr, name: str) -> bool:
        return isinstance(node, ast.Name) and node.id == name and name in self._fixtures

    def _text(self, node: ast.expr) -> str | None:
        value = None
        if isinstance(node, ast.Constant):
            value = node.value
        elif isinstance(node, ast.Name):
            value = self._constants.get(node.id)  # type: ignore[assignment]
        return value if isinstance(value, str) else None


def _unknown(name: str, kind: str, known: list[str]) -> str | None:
    if name in known:
        return None
    closest = get_close_matches(name, known, n=3, cutoff=0.0)
    return f"the inventory has no {kind} {name}; the closest are {', '.join(closest) or 'none'}"
