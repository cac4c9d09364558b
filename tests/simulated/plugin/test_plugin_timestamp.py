"""A run asks the timestamp authority that its inventory names, and isn't broken if it doesn't answer."""

import subprocess
import sys

import pytest

from tests.simulated.plugin.plugin_kit import CALM, SITE, Bench
from tests.support.signer import vouched_for
from tests.support.timestamp_authority import Authority, serving

pytestmark = pytest.mark.usefixtures("file_in_process")


@pytest.mark.slow
def test_a_run_is_timestamped_at_once_or_later(bench: Bench) -> None:
    """Without an answer, the run says so and keeps what `pveha timestamp` needs to add the timestamp later."""
    authority = Authority(bench.root / "tsa")
    bench.suite(CALM.format("one"))
    with serving(authority.reply) as url:
        people = "operator: tests, signer: tests@pveha.invalid"
        authority_too = f"{people}, timestamp: {{url: '{url}', ca: '{authority.root}'}}"
        bench.file("sim.yml", SITE.replace(people, authority_too))
        stamped = bench.armed()
        assert stamped.code == 0, stamped.text
        assert "\ntimestamped: 2" in stamped.out
        assert (stamped.folder / "MANIFEST.tsr").is_file()
        with serving(lambda _: b"<html>busy", status=503) as down:
            sim = (bench.project / "sim.yml").read_text()
            bench.file("sim.yml", sim.replace(url, down))
            silent = bench.armed()
        assert silent.code == 0, silent.text
        (line,) = (line for line in silent.out.splitlines() if line.startswith("NOT TIMESTAMPED: "))
        assert "answered 503" in line
        assert line.endswith(f"add it later with: pveha timestamp {silent.folder}")
        pveha = [sys.executable, "-m", "pytest_pveha"]
        subprocess.run([*pveha, "timestamp", silent.folder, "--url", url], env=bench.env, check=True)
    for run in (stamped, silent):
        command = [*pveha, "verify", "--timestamp-ca", authority.root, run.folder, vouched_for(run.folder)]
        subprocess.run(command, env=bench.env, check=True)
