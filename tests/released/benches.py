"""A user's project for runs of pytest, which leaves no simulated site behind."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pytest_pveha.handles.sim_client.clock import stop_site
from tests.simulated.plugin.plugin_kit import Bench


@contextmanager
def new_bench() -> Iterator[Bench]:
    bench = Bench(Path(tempfile.mkdtemp(prefix="pv", dir="/tmp")))  # short: a Unix socket's path has 107 bytes at most
    try:
        yield bench
    finally:
        for site in bench.sites:
            stop_site(site.parent / "baton")
        shutil.rmtree(bench.root, ignore_errors=True)
