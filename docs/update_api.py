"""Write reference/api.md from the signatures and docstrings of ``pytest_pveha.api``: ``make pages``."""

from __future__ import annotations

import dataclasses
import inspect
import re
import sys
import typing
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from pytest_pveha import api
from pytest_pveha.judge.registry import MODULES
from pytest_pveha.readiness.check import Check

PAGE = Path(__file__).parent / "reference" / "api.md"

FIXTURES = {
    "cluster": (api.Cluster, ("get", "api", "is_quorate", "online_nodes", "guests", "ha_options")),
    "node": (api.Node, ("host", "running_guests", "votes", "boot_id", "clock_offset", "own_addresses")),
    "bmc": (api.NodeBmc, ("power_state", "identity", "sel", "after_outage", "boot_override")),
    "ceph": (api.SiteCeph, ("health", "is_clean", "status", "pools", "flags")),
}
"""Fixture → its class, and the members that are meant for tests."""


def summary(thing: Any) -> str:
    """Return the first paragraph of the docstring."""
    return " ".join((inspect.getdoc(thing) or "").partition("\n\n")[0].split()).replace("``", "`")


def call(name: str, function: Any, hidden: Iterable[str] = ()) -> str:
    """Return how the function is called, without types."""
    parameters = inspect.signature(function).parameters.values()
    shown = [one.replace(annotation=one.empty) for one in parameters if one.name not in hidden]
    return f"`{name}{inspect.Signature(shown)}`"


def member(fixture: str, kind: type, name: str) -> tuple[str, ...]:
    """Return the row of a fixture's method or property, with the fields of what it returns."""
    found = getattr(kind, name)
    function = found.fget if isinstance(found, property) else found
    returns = [*typing.get_overloads(function), function][0].__annotations__["return"]
    text = summary(function)
    for word in re.findall(r"\w+", returns):
        if dataclasses.is_dataclass(record := getattr(sys.modules[function.__module__], word, None)):
            text += f" Fields: {', '.join(f'`{field.name}`' for field in dataclasses.fields(record))}."
    used = call(f"{fixture}.{name}", found, ("self", "deadline")) if found is function else f"`{fixture}.{name}`"
    return used, f"`{returns}`", text


def table(heading: str, head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> list[str]:
    cells = [head, ("---",) * len(head), *rows]
    return ["", f"## {heading}", "", *("| " + " | ".join(c.replace("|", r"\|") for c in row) + " |" for row in cells)]


def check_rows(names: dict[str, Any]) -> dict[str, tuple[str, str]]:
    """Return the row of each check, and of each function that returns checks."""
    rows = {}
    for name, thing in names.items():
        if isinstance(thing, Check):
            rows[name] = (f"`{name}`", f"{thing.title}.")
        elif inspect.isfunction(thing) and re.match(r"(list\[|tuple\[)?Check\b", thing.__annotations__["return"]):
            rows[name] = (call(name, thing), summary(thing))
    return rows


def step_rows() -> list[tuple[str, str]]:
    rows = []
    for name, step in vars(api.PowerLoss).items():
        if inspect.isfunction(step) and not name.startswith("_"):
            rows.append((call(f"loss.{name}", step, ("self",)), summary(step)))
    return rows


def page() -> str:
    """Return the page's text."""
    names = {name: thing for name, thing in sorted(vars(api).items()) if name[0].isalpha()}
    modules = {name: thing for name, thing in names.items() if inspect.ismodule(thing)}
    lines = [
        "# Python interface",
        "",
        "Import every name here from `pytest_pveha.api`. `make pages` writes this page. If the site doesn't answer a",
        "fixture's method in time, it raises `SiteError`, and the test is *inconclusive*.",
    ]
    for fixture, (kind, members) in FIXTURES.items():
        rows = (member(fixture, kind, name) for name in members)
        lines += table(f"`{fixture}`", (f"member of `{kind.__name__}`", "type", "meaning"), rows)
    conditions = (
        (call(f"{prefix}.{name}", function), summary(function))
        for prefix, module in modules.items()
        for name, function in inspect.getmembers(module, inspect.isfunction)
        if function.__module__ == module.__name__ and not name.startswith("_")
        if function.__annotations__.get("return") == "Condition"
    )
    lines += table("Conditions", ("for `run.expect`", "meaning"), conditions)
    measures = (
        (call(name, thing), summary(thing))
        for name, thing in names.items()
        if MODULES.get(name, "").startswith("pytest_pveha.")
    )
    lines += table("Measures", ("for `run.claim`", "meaning"), measures)
    checks = check_rows(names)
    lines += table("Checks", ("for `run.check`; several for `run.check_each`", "meaning"), checks.values())
    lines += table("Steps of a power loss", ("with `loss = PowerLoss(run, victim, lost)`", "meaning"), step_rows())
    rest = {name: thing for name, thing in names.items() if name not in MODULES and name not in checks}
    described = {
        name: summary(thing)
        for name, thing in rest.items()
        if inspect.isclass(thing) or inspect.isfunction(thing) or inspect.ismodule(thing)
    }
    lines += table("Types, modules and helpers", ("name", "meaning"), ((f"`{a}`", b) for a, b in described.items()))
    values = ", ".join(f"`{name}`" for name in rest if name not in described)
    return "\n".join([*lines, "", f"[Extend it](../how-to/extend.md) shows them in use, and also {values}.", ""])


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
