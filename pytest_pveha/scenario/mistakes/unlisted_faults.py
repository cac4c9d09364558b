"""Compare the verbs that a test calls with the kinds of fault that its mark lists."""

import inspect
import json
from collections.abc import Callable, Iterator
from types import CodeType
from typing import Any

from pytest_pveha.faults.catalogue import FAULTS, Faults, by_kind
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.power_methods import injected
from pytest_pveha.inventory import Inventory
from pytest_pveha.scenario.destructive_marker import Declared


def unlisted(verb: Callable[..., object], marked: Declared, inventory: Inventory) -> str | None:
    """Return the mark to write if the run would refuse each fault that the verb may inject; else None."""
    kinds = kinds_of(verb)
    if not marked.breaks or not kinds:
        return None
    declared = marked.on_site(inventory)
    possible = injected(kinds[:1], inventory) if kinds[0] == PowerCut.kind else kinds
    if not {*declared.breaks, *declared.may}.isdisjoint(possible):
        return None
    breaks = ", ".join(json.dumps(kind) for kind in (*marked.breaks, kinds[0]))
    return f"the mark doesn't list {kinds[0]}. Write `breaks=({breaks})`, without those that the test doesn't inject"


def kinds_of(verb: Callable[..., object]) -> list[str]:
    """Return each kind of fault that the verb's code names, directly or by its helpers. The usual one is first."""
    named_like_it = verb.__name__.replace("_", "-")
    kinds = [named_like_it] if named_like_it in by_kind() else []
    functions: list[Any] = [inspect.unwrap(verb)]
    for function in functions:  # the list grows
        for name in _names_in(function.__code__):
            member = getattr(Faults, name, None) or function.__globals__.get(name)
            if inspect.isfunction(member) and member.__module__.startswith("pytest_pveha.faults."):
                if inspect.unwrap(member) not in functions:
                    functions.append(inspect.unwrap(member))
            elif isinstance(member, type) and issubclass(member, Fault) and member in FAULTS.values():
                kinds.append(member.kind)
    return list(dict.fromkeys(kinds))


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)
