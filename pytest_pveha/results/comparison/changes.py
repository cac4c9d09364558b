"""What changed on a site between two runs, by what each recorded when it began."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pytest_pveha.judge.records import mapping, strings
from pytest_pveha.logbook import upgrade
from pytest_pveha.results.history.software import PACKAGE, PROXMOX, software_of
from pytest_pveha.terms.ha_defaults import same_resource
from pytest_pveha.terms.requests import RESOURCES
from pytest_pveha.terms.watched_packages import ALL_LINKS, CEPH_DAEMONS, NICS, not_asked

_MOST: Final = 20
"""How many changes of one kind are listed."""

_PARTIAL: Final = "+secret"
"""Suffix of the digests that leave out a secret; contributing/journal.md has the format."""


def opening(folder: Path) -> dict[str, Any]:
    """Return the first line's data of a run's journal, with ``site``: how the run found the site. Empty if unreadable.

    Reads only the lines before the first test: the rest is long.
    """
    opened: dict[str, Any] = {}
    try:
        with (folder / "journal.jsonl").open(encoding="utf-8") as journal:
            for line in journal:
                row = mapping(json.loads(line))
                data = mapping(row.get("data"))
                if row.get("kind") == "run.open":
                    opened = upgrade.opening({**data})
                elif row.get("kind") == "snapshot":
                    return {**opened, "site": mapping(data.get("site"))}
                elif row.get("test") is not None:
                    return opened
    except OSError, ValueError, RecursionError:
        return {}
    return opened


def changes(before: Mapping[str, Any], now: Mapping[str, Any]) -> list[str]:
    """Return what differs between two openings, in words: software first, then configuration, then new errors.

    What one of the two runs didn't record isn't compared.
    """
    return [*updates(software_of(before), software_of(now)), *_configuration(before, now), *_errors(before, now)]


def updates(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return a line for each part whose version differs, Proxmox VE first. The arguments are from ``software_of``.

    A part that only one run has is compared only if both runs asked for it.
    """
    old_packages = _packages(old)
    new_packages = _packages(new)
    parts = {*old, *new} if old_packages and new_packages else old.keys() & new.keys()
    unasked = not_asked(new_packages, old_packages) | not_asked(old_packages, new_packages)
    parts -= {PACKAGE + name for name in (*unasked, "pve-manager")}  # Proxmox VE has the version of pve-manager
    parts -= {ALL_LINKS} | ({NICS, CEPH_DAEMONS} & (old.keys() ^ new.keys()))
    rows = []
    for part in sorted(parts, key=lambda part: (part != PROXMOX, part.startswith(PACKAGE), part)):
        if old.get(part) != new.get(part):
            rows.append(f"{part.removeprefix(PACKAGE)}: {old.get(part, 'none')} → {new.get(part, 'none')}")
    return rows


def _packages(software: Mapping[str, str]) -> list[str]:
    return [part.removeprefix(PACKAGE) for part in software if part.startswith(PACKAGE)]


def _configuration(before: Mapping[str, Any], now: Mapping[str, Any]) -> list[str]:
    """Return a line for each part of the configuration that is new, gone or changed; none if a run didn't read it."""
    old = mapping(mapping(before.get("site")).get("configuration"))
    new = mapping(mapping(now.get("site")).get("configuration"))
    if not old or not new:
        return []
    rows = []
    for part in sorted({*old, *new}):
        if part not in old:
            rows.append(f"configuration: {part} is new")
        elif part not in new:
            rows.append(f"configuration: {part} is gone")
        elif items := _changed_items(part, mapping(old[part]), mapping(new[part])):
            rows.append(f"configuration: {part}: {', '.join(items)}")
    return _short(rows, "configuration")


def _changed_items(part: str, old: Mapping[str, Any], new: Mapping[str, Any]) -> list[str]:
    """Return the names of the items that differ in one part of the configuration. The name "" means the whole file.

    HA resources that differ only in default values count as equal.
    """
    items = [item for item in {*old, *new} if digests_differ(old.get(item), new.get(item))]
    if part == RESOURCES:
        items = [item for item in items if not same_resource(str(old.get(item)), str(new.get(item)))]
    return sorted(item or "the file" for item in items)


def digests_differ(was: object, now: object) -> bool:
    """Whether an item's digests show a change. One that leaves out a secret can't be compared with a whole one."""
    if was is None or now is None:
        return True
    return was != now and str(was).endswith(_PARTIAL) == str(now).endswith(_PARTIAL)


def _errors(before: Mapping[str, Any], now: Mapping[str, Any]) -> list[str]:
    """Return a line for each error in the nodes' logs that no node had in the earlier run."""
    if not before.get("software"):
        return []
    known_errors: set[str] = set()
    for node in mapping(before["software"]).values():
        known_errors.update(strings(mapping(node).get("errors")))
    nodes_by_error: dict[str, list[str]] = {}
    for name, node in sorted(mapping(now.get("software")).items()):
        for error in strings(mapping(node).get("errors")):
            if error not in known_errors:
                nodes_by_error.setdefault(error, []).append(name)
    return _short(
        [f"new in the log of {', '.join(names)}: {error}" for error, names in sorted(nodes_by_error.items())], "log"
    )


def _short(rows: list[str], kind: str) -> list[str]:
    return rows if len(rows) <= _MOST else [*rows[:_MOST], f"{kind}: {len(rows) - _MOST} more changes"]
