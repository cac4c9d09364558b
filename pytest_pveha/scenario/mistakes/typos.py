"""Find the mistakes in a test's source before the run, so that they cost no fault and no migration.

This file finds what is certain to raise: a name that doesn't exist, a call that doesn't fit, a wrong id or duration.
It adds what ``misuse``, ``timing`` and ``unlisted_faults`` find.
"""

import ast
import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from types import ModuleType
from typing import Any, Final, NamedTuple

from pytest_pveha.base.errors import UsageError
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.inventory import InventoryFile, parse_duration
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.mistakes.certain_code import (
    PLAIN_TYPES,
    CertainCode,
    Function,
    Instance,
    definition_of,
    lacks,
)
from pytest_pveha.scenario.mistakes.corrections import correction, is_ours, parameters_of
from pytest_pveha.scenario.mistakes.misuse import key_taken_for_value, misuses, why_idle
from pytest_pveha.scenario.mistakes.timing import Remark, mistimed
from pytest_pveha.scenario.mistakes.unlisted_faults import unlisted
from pytest_pveha.scenario.named_handles import id_in_inventory, no_handles, not_in_inventory, require_kind
from pytest_pveha.terms.handle_arguments import GUEST, Wanted, wanted_by
from pytest_pveha.terms.signatures import annotations_of

_DURATIONS: Final = ("within", "at_most", "at_least", "lasting", "duration", "delay", "jitter")
"""The parameters whose texts are durations."""
_EXAMPLES: Final = {
    "Condition": "a condition, such as `ha.fenced(victim)` or `ceph_state.clean()`",
    "Measure": "a measure, such as `recovery_time(residents)`",
    "Served": "the fixture `served`",
    "ReadableStorage": "the fixture `served`",
    "RestoredCopy": "the copy of `with faults.guest_restored(guest) as copy:`",
    "Snapshot": "`run.before`",
    "Objective": "an objective, such as `objectives.rto`",
    "Iterable[str]": "a list of names",
    "int": "a whole number, such as 0",
    "float": "a number without a unit",
    "str": "a text in quotes",
    "bool": "True or False",
}
"""An annotation → what to write for it."""
_LITERALS: Final[dict[str, tuple[type, ...]]] = {
    "int": (int,),
    "float": (int, float),
    "str": (str,),
    "bool": (int,),
    "None": (),
}
"""A plain annotation → the types of the literals that it takes."""


class Mistakes(NamedTuple):
    """What is wrong in one test. Each text has its line and its correction."""

    certain: Sequence[str] = ()
    """The test is refused for these."""
    likely: Sequence[str] = ()
    """These only warn, because the code may not run, or may be meant."""


def mistakes_in(
    function: Callable[..., Any],
    inventory: InventoryFile,
    fixtures: Mapping[str, Callable[..., Any]],
    marked: Declared | None = None,
) -> Mistakes:
    """Return the mistakes in the function; none if we can't read it.

    Args:
        fixtures: the functions of the fixtures that it uses, by name.
        marked: what its mark ``destructive`` says.
    """
    function = inspect.unwrap(function)
    definition = definition_of(function)
    if definition is None:
        return Mistakes()
    remark_by_text: dict[str, Remark] = {}
    for remark in _remarks(definition, CertainCode(definition, function, fixtures), inventory, marked):
        # report each text once: its first certain remark, or else its first
        if remark.text not in remark_by_text or remark.is_certain > remark_by_text[remark.text].is_certain:
            remark_by_text[remark.text] = remark
    certain: list[str] = []
    likely: list[str] = []
    for remark in remark_by_text.values():
        (certain if remark.is_certain else likely).append(f"line {remark.node.lineno}: {remark.text}")
    return Mistakes(certain, likely)


def _remarks(
    definition: ast.FunctionDef, code: CertainCode, inventory: InventoryFile, marked: Declared | None
) -> Iterator[Remark]:
    """Yield all remarks on the test: typos, calls without effect, misuses, unlisted faults, and wrong timing.

    Typos are sought only in code that always runs. Elsewhere, only a call without effect is a certain mistake.
    """
    reader = _Proofreader(code, inventory)
    always_run = set()
    for node in code.nodes():
        always_run.add(node)
        for problem in reader.problems_with(node):
            yield Remark(node, problem, is_certain=True)

    for part in ast.walk(definition):
        if not isinstance(part, ast.expr | ast.stmt):
            continue
        if idle := why_idle(part, code):
            yield Remark(part, idle, is_certain=True)
            continue
        if advice := key_taken_for_value(part, code):
            yield Remark(part, advice)
        for problem in misuses(part, code):
            is_harmless = isinstance(part, ast.Expr)  # a value that is thrown away, in a test that may work without it
            yield Remark(part, problem, is_certain=part in always_run and not is_harmless)
        for call in _faults_injected_by(part, code):
            verb = code.meaning(call.func)
            assert isinstance(verb, Function)
            if marked is not None and (mark := unlisted(verb.function, marked, inventory.model)):
                yield Remark(call, mark, is_certain=call in always_run)

    yield from mistimed(definition, code)
    if whose := _meant_by_host(definition, code):
        advice = f"`host` belongs to the fixture `node`, and not to `{whose}`. Write `{whose}.host`"
        yield Remark(definition, advice, is_certain=True)


def _meant_by_host(definition: ast.FunctionDef, code: CertainCode) -> str | None:
    """Return the guest or node beside our fixture ``host``, in a test that doesn't ask for ``node``."""
    arguments = [argument.arg for argument in definition.args.args]
    if "host" not in arguments or "node" in arguments or not code.is_our_fixture("host"):
        return None
    return next((name for name in arguments if name in ("guest", "victim", "home")), None)


def _faults_injected_by(node: ast.AST, code: CertainCode) -> Iterator[ast.Call]:
    """Yield the calls of verbs in a ``with``, or the one that is a statement, as a short cut is."""
    values = [node.value] if isinstance(node, ast.Expr) else []
    if isinstance(node, ast.With):
        values = [item.context_expr for item in node.items]
    for value in values:
        if isinstance(value, ast.Call) and code.method(value).startswith("faults."):
            yield value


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
        """Yield the mistake if a module or object of ours lacks the attribute, or a function was left uncalled."""
        owner = self._code.meaning(node.value)
        name = node.attr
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
        handles = self._code.meaning(node.value)
        key = self._code.literal(node.slice)
        inventory = self._inventory
        if not isinstance(handles, Instance) or not isinstance(key, str | int):
            return
        if issubclass(handles.cls, Nodes) and key not in inventory.model.nodes:
            yield not_in_inventory(str(key), "node", list(inventory.model.nodes))
        if issubclass(handles.cls, Guests) and not inventory.lacks_guests:  # else only the site knows its guests
            guests = Guests(Guest(guest.id, "", None, (), known_as=guest.name) for guest in inventory.tested)
            try:
                with suppress(IndexError):  # the key is a position, and we don't know the length
                    guests[key]
            except UsageError as error:
                is_ambiguous = any(guest.known_as == key for guest in guests)
                yield str(error) if is_ambiguous else not_in_inventory(str(key), "HA guest", guests.sids)

    def _of_call(self, call: ast.Call) -> Iterator[str]:
        """Yield the mistakes of a call: it calls no function, or passes wrong arguments to one of ours."""
        called = self._code.meaning(call.func)
        name = ast.unparse(call.func)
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
        if self._code.method(call) == "cluster.node":
            node = self._code.literal(arguments["name"])
            if node is not None and node not in self._inventory.model.nodes:
                yield not_in_inventory(str(node), "node", list(self._inventory.model.nodes))
            return
        for parameter, argument in arguments.items():
            try:
                self._check_argument(called.function, parameter, argument)
            except (UsageError, ValueError) as error:
                yield f"{name}(): {error}"

    def _check_argument(self, function: Callable[..., object], parameter: str, argument: Any) -> None:
        """Raise what the function would raise for that argument, or for the tuple of a starred parameter."""
        annotation = annotations_of(function).get(parameter, "object")
        if wanted := wanted_by(function).get(parameter):
            for part in argument if isinstance(argument, tuple) else [argument]:
                self._check_handles(part, wanted)
                if "str" not in annotation and self._is_function_or_dict(part):
                    raise no_handles(ast.unparse(part), wanted)
        elif isinstance(argument, ast.expr):
            value = self._code.literal(argument)
            is_duration = parameter in _DURATIONS and "str" in annotation
            if is_duration and (isinstance(value, str) or (value is not None and "float" not in annotation)):
                parse_duration(value)
            allowed_types = annotation.split(" | ")
            if all(self._is_no(type_name, argument, function) for type_name in allowed_types):
                example = (
                    'a duration, such as "5 min"'
                    if is_duration
                    else _EXAMPLES.get(allowed_types[0], f"a {allowed_types[0]}")
                )
                raise UsageError(f"`{parameter}` takes {example}, and `{ast.unparse(argument)}` is none")

    def _is_no(self, annotation: str, node: ast.expr, function: Callable[..., object]) -> bool:
        """Return whether the expression certainly lacks the type of this part of the function's annotation."""
        value = self._code.literal(node)
        if annotation in _LITERALS:
            if value is None:
                return isinstance(node, ast.List | ast.Tuple | ast.Set | ast.Dict)
            return not isinstance(value, _LITERALS[annotation])
        if annotation.startswith(("Iterable[", "Mapping[", "Callable[", "tuple[")):
            return value is not None
        cls = inspect.unwrap(function).__globals__.get(annotation)
        return isinstance(cls, type) and is_ours(cls) and not issubclass(cls, PLAIN_TYPES) and self._is_plain(node)

    def _check_handles(self, node: ast.expr, wanted: Wanted) -> None:
        """Raise UsageError if the argument, or a member of it, certainly is no guest, node or OSD of the wanted kinds.

        It may be a handle, or a literal name or id. A name isn't checked if only the site knows its guests.
        """
        if isinstance(node, ast.List | ast.Tuple | ast.Set):
            for member in node.elts:
                self._check_handles(member, wanted)
        handles = self._code.meaning(node)
        key = self._code.literal(node)
        if isinstance(key, float):
            raise UsageError(f"{key} names no {' or '.join(wanted.kinds)}")
        if isinstance(handles, Instance):
            require_kind(handles.cls, wanted)
        if isinstance(key, str | int) and not (GUEST in wanted.kinds and self._inventory.lacks_guests):
            id_in_inventory(key, wanted.kinds, self._inventory)

    def _is_function_or_dict(self, node: ast.expr) -> bool:
        return isinstance(self._code.meaning(node), Function) or self._code.returns_dict(node)

    def _is_plain(self, node: ast.expr) -> bool:
        """Return whether the expression is a text, a number, a truth value or a function."""
        value = self._code.meaning(node)
        if isinstance(value, Instance):
            return value.cls in PLAIN_TYPES
        return isinstance(value, Function) or isinstance(node, ast.Constant | ast.Compare | ast.Lambda)
