"""The manual shows a part of ``pytest_pveha.api``, and docstrings explain all of it."""

import inspect
import re
from pathlib import Path

from pytest_pveha import api
from pytest_pveha.terms.signatures import return_annotation

ROOT = Path(__file__).parents[2]


def test_every_name_has_a_docstring() -> None:
    """That holds for measures, classes and modules, and for the conditions and steps in them."""
    things = {name: thing for name, thing in vars(api).items() if not name.startswith("_")}
    for prefix, module in list(things.items()):
        if inspect.ismodule(module):
            for name, function in inspect.getmembers(module, inspect.isfunction):
                if return_annotation(function) == "Condition" and not name.startswith("_"):
                    things[f"{prefix}.{name}"] = function
    things |= {f"PowerLoss.{name}": step for name, step in vars(api.PowerLoss).items() if not name.startswith("_")}
    assert {"recovery_time", "ha.fenced", "PowerLoss.expect_fence"} <= things.keys()
    assert [name for name, thing in things.items() if not thing.__doc__] == []


def test_the_examples_import_from_one_place() -> None:
    for page in (ROOT / "docs" / "how-to" / "extend.md", ROOT / "contributing" / "plugins.md"):
        text = page.read_text(encoding="utf-8")
        assert set(re.findall(r"^from (pytest_pveha\S*)", text, re.MULTILINE)) == {"pytest_pveha.api"}
