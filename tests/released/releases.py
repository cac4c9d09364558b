"""What earlier versions left on users' disks."""

import hashlib
import json
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pytest_pveha.run.selection.suite_files import SUITES

RELEASES = sorted(path.parent for path in Path(__file__).parent.glob("*/plans.json"))
"""One folder for each version that was released."""


SITES = {
    "24db915": ("sim-3node", "pveha-sim"),
    "072e436": ("sim-3node", "pveha-sim"),
    "db7284c": ("two-nodes-no-bmc", "practice"),
    "a6ed539": ("office", "prod"),
    "58f7dd6e": ("office", "pveha-demo"),
    "cd5e6294": ("office", "pveha-demo"),
    "7ad88293": ("office", "pveha-demo"),
    "2cbc4469": ("office", "pveha-demo"),
    "28d8127e": ("office", "pveha-demo"),
}
"""The names of the site and of the cluster on which each release made its runs."""


def of(release: Path, name: str) -> Any:
    """What that version wrote down."""
    return json.loads((release / name).read_text(encoding="utf-8"))


def lost(old: Any, new: Any, path: str = "") -> Iterator[str]:
    """Each place at which what there was is not there any more; what came later is no loss."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            where = f"{path}/{key}".removeprefix("/")
            if key in new:
                yield from lost(value, new[key], where)
            else:
                yield f"{where} is gone"
    elif isinstance(old, list) and isinstance(new, list) and all(isinstance(each, str) for each in old):
        yield from (f"{path}/{each} is gone" for each in old if each not in new)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for place, (was, now) in enumerate(zip(old, new, strict=True)):
            yield from lost(was, now, f"{path}/{place}")
    elif old != new:
        yield f"{path} was {old!r} and is {new!r}"


def shape(value: Any) -> Any:
    """The keys alone. Of a list's rows, those that all of them have."""
    if isinstance(value, dict):
        return {key: shape(each) for key, each in value.items()}
    if isinstance(value, list) and value and all(isinstance(each, dict) for each in value):
        common = set.intersection(*(set(each) for each in value))
        return {key: None for key in sorted(common)}
    return None


def unpack(archive: Path, place: Path) -> Path:
    """Unpack the whole archive into ``place``, and return that."""
    with tarfile.open(archive) as packed:
        packed.extractall(place, filter="data")
    return place


def unpacked(archive: Path, place: Path) -> Path:
    """The oldest run folder in that archive, in ``place``."""
    place.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as everything:
        runs = [journal.parent for journal in unpack(archive, Path(everything)).rglob("journal.jsonl")]
        oldest = min(runs, key=lambda run: run.name)
        return Path(shutil.move(oldest, place))


def killed(release: Path, place: Path, state: Path, archive: str = "killed-run.tar.xz") -> Path:
    """Unpack an open run with its inventory, register and stale locks, as if it had run here; return its entry."""
    unpack(release / archive, place)
    shutil.move(place / "state", state)
    (inventory,) = (path for path in place.glob("*.yml") if path.name in ("sim-3node.yml", "site.yml"))
    (journal,), (entry,) = place.glob("reports/*/*/journal.jsonl"), state.glob("open/*/*.json")
    run = journal.parent.resolve()
    entry.write_text(json.dumps(json.loads(entry.read_bytes()) | {"run_dir": str(run)}) + "\n", encoding="utf-8")
    entry = entry.rename(entry.with_stem(hashlib.sha256(bytes(run)).hexdigest()[:16]))
    then = entry.parent.name
    now = f"{run.parent.name}-{hashlib.sha256(bytes(inventory.resolve())).hexdigest()[:12]}"
    for path in list(state.glob(f"*/{then}*")):
        path.rename(path.with_name(path.name.replace(then, now)))
    return state / "open" / now / entry.name


def copy_suites(project: Path) -> None:
    """Put today's suites into the user's project."""
    shutil.copytree(SUITES, project / "suites", ignore=shutil.ignore_patterns("__pycache__"), dirs_exist_ok=True)


def let_production_crash(inventory: Path) -> None:
    """Take the upgrade step for an inventory whose guests crashed without that being written."""
    text = inventory.read_text(encoding="utf-8")
    if "\nproduction:" not in text:
        inventory.write_text(f"{text}\nproduction: all\n", encoding="utf-8")


def raise_rto(inventory: Path) -> None:
    """Take the changelog's upgrade step: an RTO of 5 min no longer covers HA's own timers."""
    inventory.write_text(inventory.read_text(encoding="utf-8").replace("rto: 5 min", "rto: 7 min"), encoding="utf-8")


def keep_proofs(inventory: Path) -> None:
    """Let the site's proofs hold for ten years, so that a test of a released run doesn't depend on today's date."""
    team = f"runbook: {inventory.name}, acknowledged_by: a, acknowledged_on: 2026-01-01, on_call: b"
    with inventory.open("a", encoding="utf-8") as file:
        file.write(f"\norganisation: {{{team}, revalidate_every: 3650 days}}\n")
