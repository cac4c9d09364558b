"""Write the catalogue, and the meanings of the inventory's keys in the reference pages: ``make pages``.

A key's meaning stands in the docstring below its field, in the package's ``inventory/`` or ``handles/drivers/``.
Everything else on the pages is written by hand, also a link at the end of a meaning.
"""

import re
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.base import meaning
from pytest_pveha.inventory.driver import Driver
from pytest_pveha.inventory.validation_errors import inner_type
from pytest_pveha.run.planning import catalogue

REFERENCE = Path(__file__).parent / "reference"
CATALOGUE = REFERENCE / "catalogue.md"
PAGES = (REFERENCE / "inventory.md", REFERENCE / "simulator.md")
ROW = re.compile(r"^\| `([\w.]+)` \| (.*?) \| (.*?) ?\| (.*?) ?\|$")
REPEATED = ("switches.operator", "storages.failover.operator", "services.probes", "simulator.first_site")
"""They have the keys of a node's operator, of a guest's probes, and of a simulated guest."""


def fields(model: type[BaseModel], path: str = "") -> Iterator[tuple[str, FieldInfo]]:
    """Yield each key of the inventory as ``nodes.bmc.port``; not those of blocks that repeat another one."""
    keys = model.all_fields() if issubclass(model, Driver) else model.model_fields
    for name, field in keys.items():
        inner, _ = inner_type(field.annotation)
        if path:
            yield f"{path}{name}", field
        if isinstance(inner, type) and issubclass(inner, BaseModel) and f"{path}{name}" not in REPEATED:
            yield from fields(inner, f"{path}{name}.")


def updated(page: Path) -> str:
    """Return the page's text with the meanings of today."""
    known = dict(fields(Inventory))
    block = "simulator" if page.stem == "simulator" else ""
    lines = []
    for line in page.read_text(encoding="utf-8").splitlines():
        if heading := re.fullmatch(r"## `(\w+)`", line):
            block = heading[1]
        if (row := ROW.match(line)) and (field := known.get(f"{block}.{row[1]}")):
            link = re.search(r" \[[^]]+\]\([^)]+\)$", row[4])
            text = meaning(field).replace("|", r"\|") + (link[0] if link else "")
            line = f"| `{row[1]}` | {row[2]} | {f'{row[3]} ' if row[3] else ''}| {text} |"
        lines.append(line)
    return "\n".join(lines) + "\n"


def catalogue_page() -> str:
    """Return the text of the catalogue."""
    lines = [
        "# Tests",
        "",
        "The tests are grouped by what they take away, in the order in which they run. Select one by its name, as in",
        "`-k test_failback`. `pveha list` also prints their durations, and every readiness check.",
    ]
    for risk, tests in groupby(catalogue.tests(), lambda test: test.risk):
        lines += ["", f"## {str(risk).capitalize()}" if risk else "## Tests that only read", ""]
        lines += [f"* [`{test.id.rpartition('::')[2]}`](../../{test.file}): {test.promise}" for test in tests]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    CATALOGUE.write_text(catalogue_page(), encoding="utf-8")
    for page in PAGES:
        page.write_text(updated(page), encoding="utf-8")
