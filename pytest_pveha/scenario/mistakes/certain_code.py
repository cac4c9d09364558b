"""Read a test's source: which expressions certainly run, and what its names certainly stand for."""

import ast
import builtins
import inspect
import textwrap
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from functools import cache, cached_property
from types import ModuleType
from typing import Any, Final, NamedTuple

from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.scenario.mistakes.corrections import is_ours
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.terms.signatures import annotations_of, return_annotation, signature

PLAIN_TYPES: Final = (bool, int, float, str)

_FIXTURES: Final[dict[type, str]] = {Faults: "faults", Scenario: "run", Cluster: "cluster"}
_NEVER_EMPTY: Final = ("nodes", "cluster.nodes", "residents", "minority", "room")
_COMPREHENSIONS: Final = (ast.ListComp, ast.SetComp, ast.GeneratorExp)
_MAY_NOT_RUN: Final = (
    ast.Try, ast.TryStar, ast.Match, ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef, ast.Lambda, ast.DictComp,
)  # fmt: skip


class Instance(NamedTuple):
    """A value of which we know only the class."""

    cls: type


class Function(NamedTuple):
    """A function of ours, or a method with its object."""

    function: Callable[..., object]
    is_method: bool


Known = Instance | Function | ModuleType | None


def definition_of(function: Callable[..., Any]) -> ast.FunctionDef | None:
    """Return the function's syntax tree, with the line numbers of its file; None if we can't read its source."""
    try:
        lines, first_line = inspect.getsourcelines(inspect.unwrap(function))
        (definition,) = ast.parse(textwrap.dedent("".join(lines))).body
    except OSError, TypeError, SyntaxError, ValueError:
        return None
    return ast.increment_lineno(definition, first_line - 1) if isinstance(definition, ast.FunctionDef) else None


class CertainCode:
    """One test function.

    Args:
        fixtures: the functions of all fixtures that it uses, by name. A site may have its own with our names.
    """

    def __init__(
        self, definition: ast.FunctionDef, function: Callable[..., Any], fixtures: Mapping[str, Callable[..., Any]]
    ) -> None:
        """Collect the test's names, and note what each argument stands for if it is a fixture of ours."""
        self._definition = definition
        self._fixtures = fixtures
        self._own_code = [function, *(fixture for fixture in fixtures.values() if not is_ours(fixture))]
        code = function.__code__
        self._assignments = Counter[str]()
        """Variable → how often the test binds or deletes it."""
        for node in ast.walk(definition):
            if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load):
                self._assignments[node.id] += 1
        self._local_names = {*code.co_varnames, *code.co_cellvars, *code.co_freevars, *self._assignments}
        self._globals = function.__globals__
        self._arguments = {argument.arg for argument in definition.args.args}
        self._locals: dict[str, Known] = {}
        """Variable → what it certainly stands for. A variable that is rebound has no entry."""
        for name in self._arguments - self._assignments.keys():
            if name in fixtures and is_ours(fixtures[name]):
                self._locals[name] = _result_of(fixtures[name])

    def nodes(self) -> Iterator[ast.expr | ast.stmt]:
        """Yield the code that runs unless the test fails, up to the first statement that may end it."""
        for statement in self._definition.body:
            if _may_leave(statement):
                return
            yield from self._of_node(statement)

    def _of_node(self, node: ast.AST) -> Iterator[ast.expr | ast.stmt]:
        """Yield the parts that run whenever the node does, and then the node. Note what its variables get assigned."""
        if isinstance(node, _MAY_NOT_RUN):
            return
        for part in self._certain_parts(node):
            yield from self._of_node(part)
        if isinstance(node, ast.expr | ast.stmt):
            yield node
        if isinstance(node, ast.Assign):
            self._assign(node.targets[0], self.meaning(node.value))
        if isinstance(node, ast.withitem) and node.optional_vars and isinstance(node.context_expr, ast.Call):
            called = self.meaning(node.context_expr.func)
            if isinstance(called, Function):
                self._assign(node.optional_vars, _result_of(called.function, entered=True))

    def _certain_parts(self, node: ast.AST) -> list[ast.AST]:
        """Return the children that run whenever the node does."""
        if isinstance(node, ast.If | ast.IfExp | ast.While | ast.Assert):
            return [node.test]
        if isinstance(node, ast.BoolOp):
            return [node.values[0]]
        if isinstance(node, ast.Compare):
            return [node.left, node.comparators[0]]
        if isinstance(node, ast.AnnAssign):
            return [node.value] if node.value else []
        if isinstance(node, ast.With) and not all(map(self._lets_errors_pass, node.items)):
            return [node.items[0]]
        if isinstance(node, ast.For):
            return [node.iter, *node.body] if self._enters_loop(node) else [node.iter]
        if isinstance(node, _COMPREHENSIONS):
            loop, *inner_loops = node.generators
            return [loop.iter] if inner_loops or loop.ifs or not self._enters_loop(loop) else [loop.iter, node.elt]
        return list(ast.iter_child_nodes(node))

    def _lets_errors_pass(self, item: ast.withitem) -> bool:
        """Return whether ``faults`` or ``run`` gives the context manager. Any other may be ``pytest.raises``."""
        call = item.context_expr
        if not isinstance(call, ast.Call) or not isinstance(call.func, ast.Attribute):
            return False
        return self.meaning(call.func.value) in (Instance(Faults), Instance(Scenario))

    def _enters_loop(self, loop: ast.For | ast.comprehension) -> bool:
        """Return whether the loop certainly has a first round, and note what its variable is."""
        if ast.unparse(loop.iter) not in _NEVER_EMPTY or not (member := _member_of(self.meaning(loop.iter))):
            return False
        self._assign(loop.target, member)
        return True

    def _assign(self, target: ast.expr, value: Known) -> None:
        """Note what a variable stands for, unless it also gets another value."""
        if isinstance(target, ast.Name) and self._assignments[target.id] == 1 and target.id not in self._arguments:
            self._locals[target.id] = value

    def meaning(self, node: ast.expr) -> Known:
        """Return what the expression stands for; None unless that is certain."""
        if isinstance(node, ast.Name):
            return self._locals.get(node.id) if node.id in self._local_names else _known(self._globals.get(node.id))
        if isinstance(node, ast.Attribute) and not self.may_be_set(node.attr):
            return _attribute_of(self.meaning(node.value), node.attr)
        if isinstance(node, ast.Call) and isinstance(called := self.meaning(node.func), Function):
            # the cluster's module can't name the class of guests, which imports it
            return Instance(Guest) if called.function is Cluster.guest else _result_of(called.function)
        if isinstance(node, ast.Subscript) and self.literal(node.slice) is not None:
            return _member_of(self.meaning(node.value))
        return None

    def method(self, call: ast.Call) -> str:
        """Return the name of a method of ``faults``, ``run`` or ``cluster``, such as ``run.expect``; else nothing."""
        if not isinstance(call.func, ast.Attribute) or not isinstance(self.meaning(call.func), Function):
            return ""
        owner = self.meaning(call.func.value)
        if not isinstance(owner, Instance) or owner.cls not in _FIXTURES:
            return ""
        return f"{_FIXTURES[owner.cls]}.{call.func.attr}"

    def returns(self, node: ast.expr, annotation: str) -> bool:
        """Return whether the expression calls a function of ours whose result has that annotation."""
        called = self.meaning(node.func) if isinstance(node, ast.Call) else None
        return isinstance(called, Function) and return_annotation(called.function) == annotation

    def returns_dict(self, node: ast.expr) -> bool:
        """Return whether the expression calls a function of ours that returns a dict with texts as its keys."""
        called = self.meaning(node.func) if isinstance(node, ast.Call) else None
        annotation = return_annotation(called.function) if isinstance(called, Function) else ""
        return annotation.startswith(("dict[str,", "Mapping[str,"))

    def literal(self, node: ast.expr) -> str | int | float | None:
        """Return the value of a text or number, or of a module's constant that is one."""
        value: object = None
        if isinstance(node, ast.Constant):
            value = node.value
        elif isinstance(node, ast.Name) and node.id not in self._local_names and not self.may_be_set(node.id):
            value = self._globals.get(node.id)
        return value if isinstance(value, str | int | float) else None

    def assigned_to(self, node: ast.expr) -> ast.expr:
        """Return the only value that a variable ever gets, or else the expression itself."""
        if not isinstance(node, ast.Name) or self._assignments[node.id] != 1 or node.id in self._arguments:
            return node
        for statement in ast.walk(self._definition):
            if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == node.id:
                return statement.value
        return node

    def is_argument(self, name: str) -> bool:
        """Return whether the name is an argument of the test, and keeps its value."""
        return name in self._arguments and not self._assignments[name]

    def is_our_fixture(self, name: str) -> bool:
        """Return whether the name is one of our fixtures. We only pass testinfra's on, under another name."""
        function = self._fixtures.get(name)
        return function is not None and is_ours(function) and function.__name__ == name

    def is_undefined(self, name: str) -> bool:
        """Return whether using the name raises NameError."""
        is_defined = name in self._local_names or name in self._globals or hasattr(builtins, name)
        return not is_defined and not name.startswith("__") and not self.may_be_set(name)

    def may_be_set(self, name: str) -> bool:
        """Return whether the files of the test and of the site's fixtures may set that attribute or global later."""
        return name in self._set_later

    @cached_property
    def _set_later(self) -> set[str]:
        names: set[str] = set()
        for function in self._own_code:
            names |= _names_set_in(inspect.getmodule(function))
        return names


@cache
def _names_set_in(module: ModuleType | None) -> frozenset[str]:
    """Return the attributes, globals and faults that a module's code may define or replace when it runs.

    We must not report these as typos. A patch such as ``setattr("a.b.name", …)`` gives the last part of its text.
    """
    if module is None or module.__name__.startswith("_pytest."):
        return frozenset()
    try:
        tree = ast.parse(inspect.getsource(module))
    except OSError, TypeError, SyntaxError:
        return frozenset()
    names = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            names.add(node.attr)
        elif isinstance(node, ast.Global):
            names.update(node.names)
        elif isinstance(node, ast.FunctionDef) and node.col_offset and node.decorator_list:  # perhaps @verb
            names.add(node.name)
        elif isinstance(node, ast.Call) and _called(node) in ("setattr", "setitem", "patch", "object", "shell_fault"):
            for text in node.args:
                if isinstance(text, ast.Constant):
                    names.add(str(text.value).rpartition(".")[2].replace("-", "_"))
    return frozenset(names)


def lacks(cls: type, name: str) -> bool:
    """Return whether no object of the class, or of a subclass, has the attribute."""
    if hasattr(cls, name) or hasattr(cls, "__getattr__") or getattr(cls, "_is_protocol", False):
        return False
    for base in cls.__mro__:
        constructor = getattr(vars(base).get("__init__"), "__code__", None)
        fields = annotations_of(base)
        if name in fields or (constructor is not None and name in constructor.co_names):
            return False
    return all(lacks(subclass, name) for subclass in _subclasses(cls))


def _subclasses(cls: type) -> list[type]:
    """Return our own subclasses. Our fixtures return no others, whatever classes the process has defined."""
    return list(filter(is_ours, cls.__subclasses__()))


def _known(value: object) -> Known:
    if not is_ours(value):
        return None
    if inspect.isfunction(value):
        return Function(value, is_method=False)
    return value if isinstance(value, ModuleType) else None


def _attribute_of(owner: Known, name: str) -> Known:
    """Return what ``owner.name`` stands for: a module's member, a property's result, or a method; else None.

    A method counts only if every subclass has it with the same signature, because the object may be of a subclass.
    """
    if isinstance(owner, ModuleType):
        return _known(getattr(owner, name, None))
    if not isinstance(owner, Instance):
        return None
    member = inspect.getattr_static(owner.cls, name, None)
    if isinstance(member, property) and member.fget is not None:
        return _result_of(member.fget)
    if not inspect.isfunction(member):
        return None
    for subclass in _subclasses(owner.cls):
        override = inspect.getattr_static(subclass, name)
        if not inspect.isfunction(override) or signature(override) != signature(member):
            return None
    return Function(member, is_method=True)


def _result_of(function: Callable[..., object], *, entered: bool = False) -> Known:
    """Return what the function returns, or what its context manager gives, if its annotation names one class."""
    function = inspect.unwrap(function)
    name = return_annotation(function).removesuffix(" | Claims")  # a Scenario has all that Claims has
    if entered:
        name = name.partition("AbstractContextManager[")[2].removesuffix("]")
    result = function.__globals__.get(name) or getattr(builtins, name, None)
    if isinstance(result, type) and (is_ours(result) or result in PLAIN_TYPES):
        return Instance(result)
    return None


def _member_of(handles: Known) -> Known:
    if isinstance(handles, Instance) and issubclass(handles.cls, Guests):
        return Instance(Guest)
    if isinstance(handles, Instance) and issubclass(handles.cls, Nodes):
        return Instance(Node)
    return None


def _may_leave(statement: ast.stmt) -> bool:
    for part in ast.walk(statement):
        if isinstance(part, ast.Return | ast.Break | ast.Continue):
            return True
        if isinstance(part, ast.Call) and _called(part) in ("skip", "xfail", "importorskip"):
            return True
    return False


def _called(call: ast.Call) -> str:
    return ast.unparse(call.func).rpartition(".")[2]
