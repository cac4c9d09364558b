"""Loads the inventories for commands that take several sites, as files or as folders."""

import argparse
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from pytest_pveha.base.errors import InventoryError, UsageError
from pytest_pveha.cli.output import complain
lazy from pytest_pveha.inventory import InventoryFile, load
lazy from pytest_pveha.inventory.one_off import copy_of

UNUSABLE = 4
"""The exit code if an inventory can't be read."""
_ENDINGS = (".yml", ".yaml")


def add_sites(parser: argparse.ArgumentParser, *, optional: bool = False) -> None:
    """Add the arguments SITE and ``--reports``."""
    parser.add_argument(
        "sites", metavar="SITE", nargs="*" if optional else "+", type=Path, help="an inventory, or a folder of them"
    )
    parser.add_argument("--reports", metavar="DIR", type=Path, default=Path("reports"), help="where run folders are")


def load_sites(paths: Sequence[Path]) -> tuple[list[InventoryFile], bool]:
    """Return the sites of these inventories, and whether all could be read. Print the errors of each file.

    Raises:
        UsageError: a folder has no inventory, or two inventories have the same site name, and so the same run folders.
    """
    sites: dict[str, InventoryFile] = {}
    all_read = True
    for path in _files(paths):
        try:
            site = load(path)
        except InventoryError as error:
            complain(str(error), prefix="")
            all_read = False
            continue
        if site.name in sites:
            raise UsageError(
                f"{sites[site.name].path} and {path} both describe the site {site.name}, so their run folders would be "
                f"mixed up: give one of them another site.name"
            )
        sites[site.name] = site
    return list(sites.values()), all_read


def inventories_of(options: argparse.Namespace) -> list[Path]:
    """Return the inventories that any command's arguments name. Only plain files count: a pipe can be read once."""
    named = [*getattr(options, "sites", ()), getattr(options, "inventory", None)]
    named += [Path(source) for source in getattr(options, "sources", ()) if source.endswith(_ENDINGS)]
    files = []
    for path in named:
        if isinstance(path, Path):
            with suppress(UsageError, OSError):  # the command reports that
                files += [file for file in _files([path]) if file.is_file()]
    return files


def _files(paths: Sequence[Path]) -> list[Path]:
    """Return the inventory files, each once."""
    files: dict[Path, Path] = {}
    for path in paths:
        inside = sorted(file for file in path.iterdir() if file.suffix in _ENDINGS) if path.is_dir() else [path]
        if not inside:
            raise UsageError(f"{path}: this folder has no inventory (*.yml, *.yaml)")
        copies = set(map(copy_of, inside))  # the copy for a single crash is no further site
        files |= {file.resolve(): file for file in inside if file not in copies}
    return list(files.values())
