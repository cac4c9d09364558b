"""Walk the syntax of the whole package quickly, for the tests that hold it to a rule."""

import ast
from collections.abc import Iterator

_BLOCKS = ("body", "handlers", "cases", "orelse", "finalbody")


def statements(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements at any depth. Unlike ``ast.walk`` it skips the expressions, which are most nodes."""
    for block in _BLOCKS:
        for statement in getattr(tree, block, ()):
            yield statement
            yield from statements(statement)
