"""A project of somebody's with a package of their own, as it is when that is installed."""

import os
import shutil
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pytest_pveha.handles.sim_client.clock import stop_site
from tests.simulated.plugin.plugin_kit import Bench

PACKAGE = Path(__file__).parent / "acme-pveha"


def installed(folder: Path) -> Path:
    """What pip would write beside the package, by its pyproject.toml: that is how Python finds entry points."""
    project = tomllib.loads((PACKAGE / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    info = folder / f"{project['name'].replace('-', '_')}-{project['version']}.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text(
        f"Metadata-Version: 2.1\nName: {project['name']}\nVersion: {project['version']}\n", encoding="utf-8"
    )
    modules = project["entry-points"]["pytest_pveha"]
    lines = ["[pytest_pveha]", *(f"{name} = {module}" for name, module in modules.items()), ""]
    (info / "entry_points.txt").write_text("\n".join(lines), encoding="utf-8")
    return folder


@pytest.fixture
def bench() -> Iterator[Bench]:
    """A project under a short path, for a Unix socket's may have 107 bytes; no simulated site outlives it."""
    made = Bench(Path(tempfile.mkdtemp(prefix="pv", dir="/tmp")))
    yield made
    for site in made.sites:
        with suppress(OSError):
            stop_site(site.parent / "baton")
    shutil.rmtree(made.root, ignore_errors=True)


@pytest.fixture
def with_package(bench: Bench) -> dict[str, str]:
    """The environment in which the package is installed; in the bench's own it is not."""
    striking = Path(__file__).parents[2] / "proof" / "crash"
    path = (installed(bench.root / "acme"), PACKAGE, striking, bench.env["PYTHONPATH"])
    return {"PYTHONPATH": os.pathsep.join(map(str, path))}
