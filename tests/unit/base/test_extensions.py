"""Modules of other packages are loaded by their entry points."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.base import extensions
from pytest_pveha.base.errors import UsageError


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """An installed package ``acme`` with one entry point, whose module is returned."""
    info = tmp_path / "acme_pveha-1.2.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: acme-pveha\nVersion: 1.2\n")
    (info / "entry_points.txt").write_text("[pytest_pveha]\nacme = acme_pveha\n")
    monkeypatch.syspath_prepend(tmp_path)
    extensions.load.cache_clear()
    yield tmp_path / "acme_pveha.py"
    extensions.load.cache_clear()
    sys.modules.pop("acme_pveha", None)


def test_an_extension_is_imported_and_known_by_its_package(package: Path) -> None:
    package.write_text("LOADED = True\n")
    assert extensions.load() == {"acme_pveha": "acme-pveha 1.2"}
    assert sys.modules["acme_pveha"].LOADED
    assert extensions.package_of("acme_pveha.faults") == "acme-pveha 1.2"
    assert extensions.package_of("pytest_pveha.faults.power") == ""
    assert extensions.is_named("acme_pveha")
    assert not extensions.is_named("acme_pveha.faults"), "nobody imports it for whoever heals"


def test_a_broken_extension_is_named(package: Path) -> None:
    package.write_text("import nothing_of_that_name\n")
    with pytest.raises(UsageError, match=r"extension acme of acme-pveha 1\.2 .*No module named 'nothing_of_that_name'"):
        extensions.load()


def test_a_broken_extension_keeps_nobody_from_healing(package: Path) -> None:
    """It is told, and the others are there."""
    package.write_text("import nothing_of_that_name\n")
    told: list[str] = []
    extensions.load_usable(told.append)
    assert [text.partition(" can't")[0] for text in told] == ["the extension acme of acme-pveha 1.2"]
