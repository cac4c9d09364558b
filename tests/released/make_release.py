"""Writes down what a version stores, for those that come after it.

    python tests/released/make_release.py NAME

makes the folder ``tests/released/NAME`` from the checkout that this Python has installed: inventories and what they
mean, a plan of each kind of fault, the fields that each journal line must have, and the manual. Add by hand, as the
folders beside it have them, ``run.tar.xz``, a sealed run folder, and a run that has left something to heal:
``killed-run.tar.xz``, which was killed during a fault, or ``update-run.tar.xz``, an update that stopped. The tests here
then hold every later version to it. A release's folder is never changed, but only the newest keeps its manual: name
that in ``manual.py``.
"""

import io
import json
import shutil
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pytest_pveha.faults.fault import about, params
from pytest_pveha.inventory import load
from pytest_pveha.logbook.kinds import KINDS
from tests.unit.faults.test_faults import SAMPLES

HERE = Path(__file__).parent
ROOT = HERE.parents[1]


def write(folder: Path) -> None:
    """Write the release's folder, but for its runs."""
    (folder / "models").mkdir(parents=True, exist_ok=True)
    shutil.copytree(ROOT / "inventories", folder / "inventories")
    for path in sorted((folder / "inventories").glob("*.yml")):
        _json(folder / "models" / f"{path.stem}.json", json.loads(load(path).model.model_dump_json()))
    _json(folder / "plans.json", list(plans()))
    _json(folder / "journal_fields.json", {kind: sorted(model.required()) for kind, model in KINDS.items()})
    write_manual(ROOT, folder)


def write_manual(checkout: Path, folder: Path) -> None:
    """Pack the manual's pages and the example inventories. In an archive, no tool reformats them."""
    with tarfile.open(folder / "manual.tar.xz", "w:xz") as packed:
        for pattern in ("README.md", "docs/**/*.md", "inventories/*.yml"):
            for path in sorted(checkout.glob(pattern)):
                member = tarfile.TarInfo(path.relative_to(checkout).as_posix())
                member.size = path.stat().st_size
                packed.addfile(member, io.BytesIO(path.read_bytes()))


def plans() -> Iterator[dict[str, Any]]:
    """What a journal says of each kind of fault, and of whom it is a proof."""

    for number, fault in enumerate(SAMPLES, start=1):
        of = json.loads(json.dumps(params(fault)))
        plan = {"fault": f"{fault.kind}-{number}", "type": type(fault).__name__, "params": of}
        judged = about(fault)
        undo = {"by_hand": fault.undo}
        proves = [] if fault.is_background else judged["of"]
        yield plan | {"undo": undo, "trial": False, "unattended": False, "about": judged, "proves": proves}


def _json(path: Path, value: object) -> None:
    path.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


if __name__ == "__main__":
    write(HERE / sys.argv[1])
