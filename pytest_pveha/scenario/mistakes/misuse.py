"""Find conditions, measures and faults that stand where they do nothing, or where they fail on a healthy cluster."""

import ast
from collections.abc import Iterator

from pytest_pveha.judge import Measure
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.observe.condition import Condition
from pytest_pveha.scenario.claims import PER_SECOND
from pytest_pveha.scenario.mistakes.certain_code import CertainCode, Function, Instance


def why_idle(node: ast.AST, code: CertainCode) -> str | None:
    """Return the correction of a statement that looks like a check or a fault, but is neither."""
    if isinstance(node, ast.Assert) and code.meaning(node.test) == Instance(Condition):
        condition = ast.unparse(node.test)
        return f"`assert {condition}` checks nothing, and is always true. Write `run.expect({condition})`"
    if isinstance(node, ast.Expr) and code.returns(node.value, "Broken"):
        call = ast.unparse(node.value)
        return f"`{call}` alone breaks nothing. Write `with {call}:`"
    return None


def misuses(node: ast.AST, code: CertainCode) -> Iterator[str]:
    """Yield a correction for each part of the node that can't give the answer for which it is used."""
    for value in _evaluated(node):
        if code.meaning(value) == Instance(Condition):
            text = ast.unparse(value)
            yield f"`{text}` isn't true or false, and waits for nothing. Give it a `run.expect({text})` of its own"
        elif code.meaning(value) == Instance(Measure):
            text = ast.unparse(value)
            yield f"`{text}` is measured when the test ends. Write `run.claim({text}, at_most=…)`, or `none=True`"
    if isinstance(node, ast.Assert) and code.returns(node.test, "None"):
        yield f"`{ast.unparse(node.test)}` returns nothing, and fails by itself. Remove the `assert`"
    for item in node.items if isinstance(node, ast.With) else []:
        if code.returns(item.context_expr, "None"):
            yield f"`{ast.unparse(item.context_expr)}` ends by itself. Call it without `with`"
    if isinstance(node, ast.Call) and code.method(node) == "run.claim":
        yield from _wrong_limits(node, code)


def key_taken_for_value(node: ast.AST, code: CertainCode) -> str | None:
    """Return the correction of a loop over one of our dicts that asks the keys for an attribute of the values."""
    loop = (
        node.generators[0] if isinstance(node, ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp) else node
    )
    if not isinstance(loop, ast.For | ast.comprehension) or not code.returns_dict(loop.iter):
        return None
    key = ast.unparse(loop.target)
    call = ast.unparse(loop.iter)
    for part in ast.walk(node):
        if isinstance(part, ast.Attribute) and ast.unparse(part.value) == key and not hasattr(str, part.attr):
            return f"`{call}` is a dict, so `{key}` is only a name or id. Write `for {key} in {call}.values()`"
    return None


def _evaluated(node: ast.AST) -> list[ast.expr]:
    """Return the node's parts that are tested for truth, compared with a value, or thrown away."""
    match node:
        case ast.Assert(test=value) | ast.If(test=value) | ast.While(test=value) | ast.Expr(value=ast.Call() as value):
            return [value]
        case ast.UnaryOp(op=ast.Not(), operand=value):
            return [value]
        case ast.BoolOp(op=ast.And(), values=values):
            return values[:-1]
        case ast.BoolOp(values=values):  # `own or default` may choose between two
            return [value for value in values[:-1] if isinstance(value, ast.Call)]
        case ast.Compare(ops=[ast.Lt() | ast.LtE() | ast.Gt() | ast.GtE()]):
            return [node.left, *node.comparators]
        case ast.Compare(left=value, comparators=[ast.Constant(value=constant)]) if constant is not None:
            return [value]
    return []


def _wrong_limits(claim: ast.Call, code: CertainCode) -> Iterator[str]:
    """Yield the mistake if the claim has no limit, or a duration for a measure that is none."""
    measure = claim.args[0] if claim.args else None
    called = code.meaning(measure.func) if isinstance(measure, ast.Call) else None
    if not isinstance(called, Function) or (name := called.function.__name__) not in MEASURES:
        return
    if len(claim.args) == 1 and not claim.keywords and name != "restore_time":  # a restore may be only timed
        yield "a claim needs a limit. Add `at_most=objectives.rto`, a limit of your own, or `none=True`"
    for limit in claim.keywords:
        if isinstance(code.literal(limit.value), str) and MEASURES[name].unit not in PER_SECOND:
            yield f"{name} is no duration. Give `{limit.arg}` a number, or write `none=True`"
