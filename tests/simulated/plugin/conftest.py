"""Benches under short paths: a Unix socket's path may have 107 bytes."""

import json
import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.simulated.plugin.plugin_kit import Bench


@pytest.fixture(scope="session")
def new_bench() -> Iterator[Callable[[], Bench]]:
    """Makes benches; whatever site still runs on one is ended, and all is removed."""
    made: list[Bench] = []

    def make() -> Bench:
        made.append(Bench(Path(tempfile.mkdtemp(prefix="pv", dir="/tmp"))))
        return made[-1]

    yield make
    for bench in made:
        for path in bench.sites:
            with suppress(OSError):
                # A site in a command's process doesn't hear a request to stop.
                os.kill(json.loads(path.read_text())["pid"], signal.SIGTERM)
        shutil.rmtree(bench.root, ignore_errors=True)


@pytest.fixture
def bench(new_bench: Callable[[], Bench]) -> Bench:
    """A bench of this test's own."""
    return new_bench()
