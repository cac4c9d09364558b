"""Write the stub of the fixture ``faults`` from the registered verbs. Type ``python tests/support/faults_stub.py``."""

import inspect
from pathlib import Path

from pytest_pveha.faults import fixture
from pytest_pveha.faults.catalogue import Faults

STUB = Path(fixture.__file__).with_suffix(".pyi")

HEAD = """\
# Written by tests/support/faults_stub.py from the functions with @verb. Don't edit it.

from pytest_pveha.faults import (
{modules}
)
from pytest_pveha.faults.verbs import Faults as Registered

class Faults(Registered):
{verbs}
"""


def stub() -> str:
    """Return the stub's text: a line for each verb of this package."""
    files = {
        name: function.__module__.rpartition(".")[2]
        for name, function in inspect.getmembers(Faults, inspect.isfunction)
        if not name.startswith("_") and function.__module__.startswith("pytest_pveha.")
    }
    names = sorted(files, key=lambda name: name in files.values())  # such a verb hides its module from later lines
    return HEAD.format(
        modules="\n".join(f"    {file}," for file in sorted(set(files.values()))),
        verbs="\n".join(f"    {name} = {files[name]}.{name}" for name in names),
    )


if __name__ == "__main__":
    STUB.write_text(stub(), encoding="utf-8")
