"""A release's folder for each test that asks for it, and the tools to use what lies there as a user would."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from benches import new_bench
from releases import RELEASES, SITES, unpacked

from tests.simulated.cli.commands.cli_kit import Shell, new_shell
from tests.simulated.plugin.plugin_kit import Bench
from tests.support.proof import quick_first


@pytest.fixture(params=quick_first(1, RELEASES), ids=lambda path: path.name)
def release(request: pytest.FixtureRequest) -> Path:
    """The folder of what one earlier version promised and wrote."""
    found: Path = request.param
    return found


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    """A terminal of this test's own."""
    with new_shell(tmp_path) as found:
        yield found


@pytest.fixture
def bench() -> Iterator[Bench]:
    """A project of this test's own."""
    with new_bench() as found:
        yield found


@pytest.fixture
def sealed_run(release: Path, tmp_path: Path) -> Path:
    """A run that was sealed then, as an earlier run of its site."""
    return unpacked(release / "run.tar.xz", tmp_path / "reports" / SITES[release.name][0])


@pytest.fixture
def killed_run(release: Path, tmp_path: Path) -> Path:
    """A run that was killed then, while it had taken a node down."""
    return unpacked(release / "killed-run.tar.xz", tmp_path / "killed" / SITES[release.name][0])
