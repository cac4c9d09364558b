"""Let faults, conditions, measures and fixtures take a guest, node or OSD in any form: one, several, or by its id.

A function's annotations say what it wants. While a test runs, ``scenario/named_handles.py`` finds the handles.
"""

from collections.abc import Callable, Collection
from contextvars import ContextVar
from functools import wraps
from inspect import BoundArguments, Parameter, isfunction
from typing import Any, Final, NamedTuple

from pytest_pveha.base.errors import UsageError
from pytest_pveha.terms.signatures import annotations_of, signature

GUEST = "guest"
NODE = "node"
OSD = "OSD"

_ONE: Final = {
    **dict.fromkeys(("Guest", "HasSid", "HasCanary", "HasProbes"), GUEST),
    **dict.fromkeys(("Node", "HasName"), NODE),
    **dict.fromkeys(("OsdDaemon", "HasId"), OSD),
}
_SEVERAL: Final = {"Guests": GUEST, "Nodes": NODE, **{f"Iterable[{name}]": kind for name, kind in _ONE.items()}}
_NO_NODES: Final = ("return", "audits", "until")
"""Measures annotate the latter two with ``HasName`` too."""


class Wanted(NamedTuple):
    """What a parameter takes."""

    kinds: tuple[str, ...]
    takes_one: bool
    takes_several: bool


FIND_HANDLES: ContextVar[Callable[[object, Wanted], Collection[Any] | None]] = ContextVar(
    "find handles", default=lambda argument, wanted: None
)
"""Returns the handles that an argument names, or None to leave it as it is. Raises UsageError if it names nothing."""


def wanted_by(function: Callable[..., object]) -> dict[str, Wanted]:
    """Return the parameters that take guests, nodes or OSDs. A site's own functions get their arguments unchanged.

    The annotations tell the kinds of handle, and whether a parameter takes one, several, or either.
    """
    if not function.__module__.startswith("pytest_pveha."):
        return {}
    parameters = {}
    for name, annotation in annotations_of(function).items():
        types = annotation.split(" | ")
        single_kinds = [_ONE[word] for word in types if word in _ONE]
        plural_kinds = [_SEVERAL[word] for word in types if word in _SEVERAL]
        if (single_kinds or plural_kinds) and name not in _NO_NODES:
            parameters[name] = Wanted(
                tuple(dict.fromkeys(single_kinds + plural_kinds)), bool(single_kinds), bool(plural_kinds)
            )
    return parameters


def takes_handles[**P, R](function: Callable[P, R], join: Callable[[list[R]], R] | None = None) -> Callable[P, R]:
    """Return the function with its arguments converted.

    Args:
        join: if several handles are given in the place of one, the function is called for each, and this joins the
            results. Without it, that is a UsageError.
    """
    parameters = wanted_by(function)
    if not parameters:
        return function
    bind = signature(function).bind

    @wraps(function)
    def with_handles(*args: P.args, **kwargs: P.kwargs) -> R:
        __tracebackhide__ = True  # --pdb stops in the test
        try:
            call = bind(*args, **kwargs)
            several = _convert(call, parameters, may_repeat=join is not None)
        except (TypeError, UsageError) as error:
            raise UsageError(f"{function.__name__}(): {error}") from None
        if several is None or join is None:
            return function(*call.args, **call.kwargs)
        results = []
        for handle in call.arguments[several]:
            call.arguments[several] = handle
            results.append(function(*call.args, **call.kwargs))
        return join(results)

    return with_handles


def methods_take_handles[R](cls: type[R]) -> type[R]:
    """Apply ``takes_handles`` to a class's public methods."""
    for name, member in list(vars(cls).items()):
        if isfunction(member) and not name.startswith("_"):
            setattr(cls, name, takes_handles(member))
    return cls


def _convert(call: BoundArguments, parameters: dict[str, Wanted], *, may_repeat: bool) -> str | None:
    """Replace the call's arguments by handles: a collection or a single one, whichever the parameter takes.

    With ``may_repeat``, one parameter that takes a single handle may get several. Its name is then returned, so that
    the caller repeats the call for each.
    """
    repeated = None
    for name, wanted in parameters.items():
        argument = call.arguments.get(name)
        handles = FIND_HANDLES.get()(argument, wanted)
        if handles is None:
            continue
        is_starred = call.signature.parameters[name].kind is Parameter.VAR_POSITIONAL
        was_several = isinstance(argument, Collection) and not isinstance(argument, str)
        fits_single = wanted.takes_one and len(handles) == 1 and not was_several
        if is_starred:
            call.arguments[name] = tuple(handles)
        elif wanted.takes_several and not fits_single:
            call.arguments[name] = handles
        elif len(handles) == 1:
            (call.arguments[name],) = handles
        elif handles and may_repeat and repeated is None:
            call.arguments[name] = handles
            repeated = name
        else:
            raise UsageError(f"`{name}` is one {' or '.join(wanted.kinds)}, but {len(handles)} were given. Choose one")
    return repeated
