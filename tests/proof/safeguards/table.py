"""The table of removals in ``removals.toml``."""

import ast
import tomllib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[3]


@dataclass(frozen=True)
class Removal:
    """A change that takes one safeguard out of the product."""

    name: str
    prevents: str
    """What can happen without the safeguard."""
    file: str
    old: str
    new: str
    test: str
    """The quick test that must notice the change, as ``FILE::FUNCTION``. One of its cases must fail."""

    def applied_to(self, text: str) -> str:
        """Return the file's text without the safeguard. Raises ValueError unless ``old`` occurs exactly once."""
        if (count := text.count(self.old)) != 1:
            raise ValueError(f"{self.file} has the old text of {self.name} {count} times; correct removals.toml")
        return text.replace(self.old, self.new)

    def changes_only_functions(self, text: str) -> bool:
        """Return whether the change of that module's text lies within the bodies of its functions."""
        return _without_bodies(text) == _without_bodies(self.applied_to(text))


def _without_bodies(text: str) -> str:
    module = ast.parse(text)
    for node in ast.walk(module):
        if isinstance(node, ast.FunctionDef):
            node.body.clear()
    return ast.dump(module)


def removals() -> list[Removal]:
    """Return the table's entries in their order."""
    table = tomllib.loads(Path(__file__).with_name("removals.toml").read_text(encoding="utf-8"))
    return [Removal(name, **entry) for name, entry in table.items()]
