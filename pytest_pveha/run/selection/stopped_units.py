"""Foresee whether a test stops or restarts a service without which its node resets itself.

The mark ``destructive`` says only ``service-stopped``, and most services cost the guests nothing. So we look for the
service's name in the test. If we miss it in a test with ``in_a_row``, ``run/announced_targets.py`` refuses the fault.
"""

import ast
import inspect
from collections.abc import Callable, Iterator, Mapping
from types import CodeType, FunctionType
from typing import Any

from pytest_pveha.faults.process import is_vital
from pytest_pveha.scenario.mistakes.certain_code import definition_of


def names_vital_unit(*values: object) -> bool:
    """Return whether one of these functions or parameter values names corosync or pve-cluster."""
    return any(is_vital(text) for text in _strings(values, {}, set()))


def restarts_only_other_units(test: Callable[..., Any] | None) -> bool:
    """Return whether the test's own restarts all spell out a unit that isn't vital. It then only asks about one."""
    definition = definition_of(test) if test else None
    are_harmless = []
    for part in ast.walk(definition) if definition else ():
        match part:
            case ast.Call(func=ast.Attribute(attr="service_restarted"), args=[_, ast.Constant(value=str() as unit)]):
                are_harmless.append(not is_vital(unit))
            case ast.Call(func=ast.Attribute(attr="service_restarted")):
                are_harmless.append(False)
    return bool(are_harmless) and all(are_harmless)


def _strings(value: object, module: Mapping[str, object], seen: set[int]) -> Iterator[str]:
    """Yield the strings in a value. For a function, also follow the constants and helpers that it uses.

    Args:
        module: the global names of the function that the value belongs to.
        seen: the ids of the values that were searched already.
    """
    if id(value) in seen:
        return
    seen.add(id(value))
    parts: list[object] = []
    if isinstance(value, str):
        yield value
    elif isinstance(value, (tuple, list, set, frozenset)):
        parts = list(value)
    elif isinstance(value, CodeType):
        parts = list(value.co_consts)
        for name in value.co_names:
            parts.append(module.get(name))
    elif inspect.ismethod(value):
        parts = [value.__func__]
    elif isinstance(value, FunctionType) and not str(value.__module__).startswith(("pytest_pveha.", "_pytest.")):
        module = value.__globals__
        parts = [value.__code__, value.__defaults__, getattr(value, "__wrapped__", None)]
    for part in parts:
        yield from _strings(part, module, seen)
