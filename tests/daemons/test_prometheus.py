"""Debian's Prometheus reads what ``pveha metrics`` writes, through the textfile collector of its node exporter."""

import json
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest

from pytest_pveha.results.overview.metrics import write_metrics
from pytest_pveha.results.overview.site import DeclaredSite, RunSummary, SiteStatus

pytestmark = pytest.mark.daemons

PATIENCE = 60.0


@contextmanager
def daemon(*words: str) -> Iterator[str]:
    """The address of a daemon on 127.0.0.1, which ends with the block."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    process = subprocess.Popen([*words, f"--web.listen-address={address}"], stderr=subprocess.DEVNULL)
    try:
        yield address
    finally:
        process.terminate()
        process.wait()


def query(address: str, expression: str) -> dict[str, float]:
    """Site → value, as soon as Prometheus has some."""
    until = time.monotonic() + PATIENCE
    while time.monotonic() < until:
        try:
            with urlopen(f"http://{address}/api/v1/query?{urlencode({'query': expression})}", timeout=10) as reply:
                rows = json.load(reply)["data"]["result"]
        except URLError:  # it is still starting
            rows = []
        if rows:
            return {row["metric"]["site"]: float(row["value"][1]) for row in rows}
        time.sleep(0.2)
    raise AssertionError(f"no answer to {expression} within {PATIENCE:g} s")


def test_prometheus_reads_the_metrics(tmp_path: Path) -> None:
    """The last verdict, the age of the last proof, the recovery time, and which site is due."""
    if shutil.which("prometheus") is None or shutil.which("prometheus-node-exporter") is None:
        pytest.skip("prometheus and its node exporter are not installed: python3 tests/daemons/packages.py")
    now = datetime.now(UTC)
    at = (now - timedelta(days=3)).isoformat()
    run = RunSummary("r1", "f", at, "rejected", {"Recovery after losing a node": 157.4})
    sites = [
        SiteStatus(DeclaredSite("berlin", "c", False, 90 * 86400), run, (run,), at, 7, 12),
        SiteStatus(DeclaredSite("new", "c", False, 90 * 86400)),
    ]
    textfiles = tmp_path / "textfiles"
    textfiles.mkdir()
    write_metrics(textfiles / "pveha.prom", sites, now)
    collector = ("--collector.disable-defaults", "--collector.textfile", f"--collector.textfile.directory={textfiles}")
    with daemon("prometheus-node-exporter", *collector) as exporter:
        configuration = tmp_path / "prometheus.yml"
        job = {"job_name": "node", "scrape_interval": "1s", "static_configs": [{"targets": [exporter]}]}
        configuration.write_text(json.dumps({"scrape_configs": [job]}))
        words = (f"--config.file={configuration}", f"--storage.tsdb.path={tmp_path / 'data'}")
        with daemon("prometheus", *words) as prometheus:
            assert query(prometheus, 'pveha_verdict{verdict="rejected"} == 1') == {"berlin": 1}
            age = query(prometheus, "time() - pveha_last_proof_timestamp_seconds")
            assert age == {"berlin": pytest.approx(3 * 86400, abs=2 * PATIENCE)}
            assert query(prometheus, "pveha_recovery_seconds") == {"berlin": 157.4}
            assert query(prometheus, "pveha_coverage_proven / pveha_coverage_total")["berlin"] == pytest.approx(7 / 12)
            assert query(prometheus, "pveha_due_timestamp_seconds < time()").keys() == {"new"}
