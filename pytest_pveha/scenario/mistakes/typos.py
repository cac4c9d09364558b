"""Find the mistakes in a test's source before the run, so that they cost no fault and no migration.

We report only what is certain to raise: a name that doesn't exist, a call that doesn't fit, a wrong id or duration.
We also report what does nothing, and so gives a wrong verdict: a condition in an ``assert``, a fault without ``with``.
"""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from types import ModuleType
from typing import Any, Final

from pytest_pveha.errors import UsageError
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.inventory import InventoryFile, parse_duration
from pytest_pveha.observe.condition import Condition
from pytest_pveha.scenario.mistakes.certain_code import PLAIN_TYPES, CertainCode, Function, Instance, lacks
from pytest_pveha.scenario.mistakes.corrections import correction, is_ours, parameters_of
from pytest_pveha.scenario.named_handles import id_in_inventory, not_in_inventory, require_kind
from pytest_pveha.terms.handle_arguments import GUEST, Wanted, wanted_by

_DURATIONS: Final = ("within", "at_most", "at_least", "lasting", "duration")
"""The parameters whose texts are durations."""
_EXAMPLES: Final = {
    "Condition": "a condition, such as `ha.fenced(victim)` or `ceph_state.clean()`",
    "Measure": "a measure, such as `recovery_time(residents)`",
}


def typos_in(
    function: Callable[..., Any], inventory: InventoryFile, fixtures: Mapping[str, Callable[..., Any]]
) -> list[str]:
    """Return each certain mistake in the function, with its line; none if we can't read it.

    Args:
        fixtures: the functions of the fixtures that it uses, by name.
    """
    function = inspect.unwrap(function)
    try:
        lines, first_line = inspect.getsourcelines(function)
        (definition,) = ast.parse(textwrap.dedent("".join(lines))).body
    except (OSError, TypeError, SyntaxError, ValueError):
        return []
    if not isinstance(definition, ast.FunctionDef):
        return []
    code = CertainCode(definition, function, fixtures)
    reader = _Proofreader(code, inventory)
    first_lines: dict[str, int] = {}
    for node in code.nodes():
        for problem in reader.problems_with(node):
            first_lines.setdefault(problem, first_line + node.lineno - 1)
    for statement in ast.walk(definition):
        if isinstance(statement, ast.stmt) and (idle := _why_idle(statement, code)):
            first_lines.setdefault(idle, first_line + statement.lineno - 1)
    return [f"line {line}: {problem}" for problem, line in first_lines.items()]


def _why_idle(statement: ast.stmt, code: CertainCode) -> str | None:
    """Return the correction of a statement that looks like a check or a fault, but is neither."""
    if isinstance(statement, ast.Assert) and code.meaning(statement.test) == Instance(Condition):
        condition = ast.unparse(statement.test)
        return f"`assert {condition}` checks nothing, and is always true. Write `run.expect({condition})`"
    if not isinstance(statement, ast.Expr) or not isinstance(statement.value, ast.Call):
        return None
    called, call = code.meaning(statement.value.func), ast.unparse(statement.value)
    if isinstance(called, Function) and called.function.__annotations__.get("return") == "Broken":
        return f"`{call}` alone breaks nothing. Write `with {call}:`"
    return None


def _needed_value(node: ast.expr | ast.stmt) -> ast.expr | None:
    """Return the part that fails if it is a function: one that is looped over, indexed, counted or compared."""
    match node:
        case ast.For(iter=value) | ast.Subscript(value=value) | ast.Call(func=ast.Name(id="len"), args=[value]):
            return value
        case ast.ListComp() | ast.SetComp() | ast.GeneratorExp():
            return node.generators[0].iter
        case ast.Assert(test=ast.Compare(left=value, ops=[ast.Eq()], comparators=[ast.Constant()])):
            return value
    return None


class _Proofreader:
    """Says what is wrong with single expressions of one test."""

    def __init__(self, code: CertainCode, inventory: InventoryFile) -> None:
        self._code = code
        self._inventory = inventory

    def problems_with(self, node: ast.expr | ast.stmt) -> Iterator[str]:
        """Yield the mistakes of the expression or statement itself, without those of its parts."""
        if (value := _needed_value(node)) is not None:
            yield from self._not_called(value)
        if isinstance(node, ast.Call):
            yield from self._of_call(node)
        elif not isinstance(getattr(node, "ctx", None), ast.Load):
            return
        elif isinstance(node, ast.Name) and self._code.is_undefined(node.id):
            yield f"`{node.id}` isn't defined. Make a fixture an argument, and import the rest from pytest_pveha.api"
        elif isinstance(node, ast.Attribute):
            yield from self._of_attribute(node)
        elif isinstance(node, ast.Subscript):
            yield from self._of_key(node)

    def _of_attribute(self, node: ast.Attribute) -> Iterator[str]:
        owner, name = self._code.meaning(node.value), node.attr
        if self._code.may_be_set(name):
            return
        if isinstance(owner, ModuleType) and not hasattr(owner, name):
            yield correction(owner, name)
        elif isinstance(owner, Instance) and is_ours(owner.cls) and lacks(owner.cls, name):
            yield correction(owner.cls, name)
        elif isinstance(owner, Function) and not hasattr(owner.function, name) and not name.startswith("_"):
            yield from self._not_called(node.value)

    def _not_called(self, node: ast.expr) -> Iterator[str]:
        """Yield the mistake if a function stands where its result must."""
        if isinstance(self._code.meaning(node), Function):
            name = ast.unparse(node)
            also = ", which maps ids to rows, or use the fixture `guests`" if name == "cluster.guests" else ""
            yield f"`{name}` is a function. Write `{name}()`{also}"

    def _of_key(self, node: ast.Subscript) -> Iterator[str]:
        """Yield the mistake if ``guests[…]`` or ``nodes[…]`` names none of the inventory."""
        handles, key, inventory = self._code.meaning(node.value), self._code.literal(node.slice), self._inventory
        if not isinstance(handles, Instance) or not isinstance(key, str | int):
            return
        if issubclass(handles.cls, Nodes) and key not in inventory.model.nodes:
            yield not_in_inventory(str(key), "node", list(inventory.model.nodes))
        if issubclass(handles.cls, Guests) and not inventory.lacks_guests:  # else only the site knows its guests
            sids = [guest.id for guest in inventory.tested]
            try:
                with suppress(IndexError):  # the key is a position, and we don't know the length
                    Guests(Guest(sid, "", None, ()) for sid in sids)[key]
            except UsageError:
                yield not_in_inventory(str(key), "HA guest with the id", sids)

    def _of_call(self, call: ast.Call) -> Iterator[str]:
        called, name = self._code.meaning(call.func), ast.unparse(call.func)
        if isinstance(called, Instance) and "__call__" not in dir(called.cls):
            yield f"`{name}` is no function, so it takes no parentheses"
        keywords = {keyword.arg: keyword.value for keyword in call.keywords if keyword.arg}
        is_unpacked = len(keywords) < len(call.keywords) or any(isinstance(part, ast.Starred) for part in call.args)
        if not isinstance(called, Function) or is_unpacked or not is_ours(called.function):
            return
        parameters = parameters_of(called.function, is_method=called.is_method)
        try:
            arguments = parameters.bind(*call.args, **keywords).arguments
        except TypeError as error:
            yield f"{name}(): {error}. It takes `{name}{parameters}`"
            return
        for parameter, argument in arguments.items():
            try:
                self._check_argument(called.function, parameter, argument)
            except (UsageError, ValueError) as error:
                yield f"{name}(): {error}"

    def _check_argument(self, function: Callable[..., object], parameter: str, argument: Any) -> None:
        """Raise what the function would raise for that argument, or for the tuple of a starred parameter."""
        annotation = str(function.__annotations__.get(parameter))
        if wanted := wanted_by(function).get(parameter):
            for part in argument if isinstance(argument, tuple) else [argument]:
                self._check_handles(part, wanted)
        elif annotation in _EXAMPLES and self._is_plain(argument):
            raise UsageError(f"it takes {_EXAMPLES[annotation]}, and `{ast.unparse(argument)}` is none")
        elif parameter in _DURATIONS and "str" in annotation:
            value = self._code.literal(argument)
            if isinstance(value, str) or (value is not None and "float" not in annotation):
                parse_duration(value)

    def _check_handles(self, node: ast.expr, wanted: Wanted) -> None:
        if isinstance(node, ast.List | ast.Tuple | ast.Set):
            for member in node.elts:
                self._check_handles(member, wanted)
        handles, key = self._code.meaning(node), self._code.literal(node)
        if isinstance(handles, Instance):
            require_kind(handles.cls, wanted)
        if isinstance(key, str | int) and not (GUEST in wanted.kinds and self._inventory.lacks_guests):
            id_in_inventory(key, wanted.kinds, self._inventory)

    def _is_plain(self, node: ast.expr) -> bool:
        """Return whether the expression is a text, a number, a truth value or a function."""
        value = self._code.meaning(node)
        if isinstance(value, Instance):
            return value.cls in PLAIN_TYPES
        return isinstance(value, Function) or isinstance(node, ast.Constant | ast.Compare | ast.Lambda)
