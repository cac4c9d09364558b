"""Tells whether a list of keys came with the evidence. Whoever can change the evidence can change that list too."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pytest_pveha.base.sealed_folders import sealed_around
from pytest_pveha.logbook.evidence.manifest import INCIDENTS, RECORDS, UNLISTED

_OF_A_SITE: Final = (RECORDS, INCIDENTS, ".history.sqlite", ".overview.json")
"""What we write beside a site's runs."""
_OF_REPORTS: Final = ("latest", "report.css")
"""What we write beside the sites' folders."""


def came_with(sealed: Path, file: Path) -> bool:
    """Return whether the file, or a link on the way to it, is part of what is handed over with that sealed folder.

    That is the folder itself, its site's folder, the folder of all reports, and any other sealed folder.
    """
    if any((sealed / name).is_file() and file.samefile(sealed / name) for name in UNLISTED):  # also a hard link
        return True
    as_typed = Path(os.path.normpath(sealed.absolute()))
    roots = {_outermost(as_typed).resolve(), _outermost(sealed.resolve())}
    for place in _way_to(file.absolute()):
        if sealed_around(place.parent) or any(place.parent.is_relative_to(root) for root in roots):
            return True
    return False


def _outermost(sealed: Path) -> Path:
    """Return the largest folder of ours around it. One that was copied alone may lie in any folder of the reader's."""
    site = sealed.parent.parent if sealed.parent.name in (RECORDS, INCIDENTS) else sealed.parent
    if site.parent.name == "reports" or _has_any(site.parent, _OF_REPORTS):
        return site.parent
    if _has_any(site, _OF_A_SITE):
        return site
    return sealed


def _has_any(folder: Path, names: tuple[str, ...]) -> bool:
    return any(os.path.lexists(folder / name) for name in names)


def _way_to(path: Path) -> Iterator[Path]:
    """Yield the real place of the file, and of each link that leads there."""
    yield path.resolve()
    for step in (path, *path.parents):
        if step.is_symlink():
            link = step.parent.resolve() / step.name
            yield link
            yield from _way_to(link.parent / link.readlink())
