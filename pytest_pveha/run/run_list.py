"""The list of a cluster's last destructive runs. It tells the acceptance record of runs in other folders.

The list lies beside the lease, and a run writes it while it holds that. Each machine also keeps a list of its own runs,
for when the cluster can't be reached, and because a simulated cluster ends with its run.
"""

import json
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import asdict, fields
from pathlib import Path
from typing import Final
from urllib.parse import quote

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.private_files import private_directory, state_home
from pytest_pveha.results.history.present_site import ListedRun as ListedRun
lazy from pytest_pveha.handles.cluster.cluster_lease import ACT
lazy from pytest_pveha.handles.node import Node
lazy from pytest_pveha.handles.site import Site

NAME: Final = "pveha-runs"
MOST: Final = 50
"""How many runs a list keeps. That is about 10 KB."""


def merged(runs: Iterable[ListedRun]) -> list[ListedRun]:
    """Return each run once, with its verdict if any of its lines has one."""
    by_id: dict[str, ListedRun] = {}
    for listed in runs:
        if listed.verdict or listed.run not in by_id:
            by_id[listed.run] = listed
    return list(by_id.values())


def on_the_cluster(site: Site) -> list[ListedRun]:
    """Return the cluster's list. SiteError if no node can read it."""
    return _on_any_node(site, lambda node: _read(site, node))


def add_on_the_cluster(site: Site, run: ListedRun) -> None:
    """Add the run to the cluster's list, or complete its line. SiteError if no node can write it."""
    content = _text([*on_the_cluster(site), run])  # read only once: a write that fails may have emptied the file
    _on_any_node(site, lambda node: node.disk.overwrite(f"{_folder(site)}/{NAME}", content, site.clock.deadline(ACT)))


def on_this_machine(inventory: InventoryFile) -> list[ListedRun]:
    """Return this machine's list; empty if it can't be read."""
    try:
        return _parsed(_own_file(inventory).read_text(encoding="utf-8", errors="replace"))
    except OSError:
        return []


def add_on_this_machine(inventory: InventoryFile, run: ListedRun) -> None:
    """Add the run to this machine's list, or complete its line. Raises OSError."""
    path = _own_file(inventory)
    private_directory(path.parent)
    write_whole(path, _text([*on_this_machine(inventory), run]).encode(), 0o600)


def _own_file(inventory: InventoryFile) -> Path:
    return state_home(os.environ) / "runs" / quote(f"{inventory.key}.{inventory.model.cluster.name}", safe="")


def _folder(site: Site) -> str:
    return site.lease_folder.rpartition("/")[0]


def _on_any_node[T](site: Site, act: Callable[[Node], T]) -> T:
    """Return the result of ``act`` on the first node where it works. Raises the last SiteError if none does."""
    trouble = SiteError("the cluster has no nodes")
    for node in site.lease_on:
        try:
            return act(node)
        except SiteError as error:
            trouble = error
    raise trouble


def _read(site: Site, node: Node) -> list[ListedRun]:
    names = node.disk.names(_folder(site), site.clock.deadline(ACT))
    if not names and site.cluster.proxmox:
        raise SiteError(f"node {node.name}: the cluster file system isn't mounted")
    if NAME not in names:
        return []
    return _parsed(node.disk.read(f"{_folder(site)}/{NAME}", site.clock.deadline(ACT)))


def _parsed(text: str) -> list[ListedRun]:
    """Return the runs. A damaged line costs only itself."""
    runs = []
    for line in text.splitlines():
        with suppress(ValueError, LookupError, TypeError, RecursionError):
            row = json.loads(line)
            runs.append(ListedRun(*(str(row[field.name]) for field in fields(ListedRun))))
    return runs


def _text(runs: Iterable[ListedRun]) -> str:
    return "".join(f"{json.dumps(asdict(run))}\n" for run in merged(runs)[-MOST:])
