"""The end of each run updates the page of all sites, and ``pveha due`` knows what that run proved and found."""

import re
import subprocess
import sys
from collections.abc import Callable

import pytest

from tests.simulated.plugin.plugin_kit import Bench
from tests.simulated.plugin.test_plugin_history import when
from tests.simulated.plugin.test_plugin_runs import OUTAGE

pytestmark = pytest.mark.usefixtures("file_in_process")


def pveha(bench: Bench, *words: str) -> tuple[int, str]:
    """The exit code and output of a command that only reads the bench's folders."""
    done = subprocess.run(
        [sys.executable, "-m", "pytest_pveha", *words], cwd=bench.project, capture_output=True, text=True, check=False
    )
    assert done.stderr == ""
    return done.returncode, done.stdout


@pytest.fixture(scope="module")
def proven(new_bench: Callable[[], Bench]) -> Bench:
    """A site that has just proven to survive the loss of a node."""
    bench = new_bench()
    bench.suite(OUTAGE)
    bench.suite('import pytest\n\n@pytest.mark.readiness\ndef test_looks(nodes):\n    """Looks."""\n', "test_looks.py")
    bench.file("sim.yml", when("2026-01-02"))
    assert bench.armed("-m", "destructive").code == 0
    return bench


@pytest.mark.slow
def test_a_node_isnt_due_after_its_proof_until_an_update(proven: Bench) -> None:
    """A readiness run that finds a newer Proxmox VE is enough to say so."""
    code, out = pveha(proven, "due", "sim.yml")
    assert (code, out.count(" expires.")) == (1, 1), out
    (index,) = {path.resolve().read_text() for path in proven.project.glob("reports/*/index.html")}
    assert re.search(r'data-th="Its tests"><span class="[^"]*\baccepted\b', index)
    proven.file("sim.yml", when("2026-01-03", "9.1.10"))
    proven.armed("-m", "readiness")
    code, out = pveha(proven, "due", "sim.yml")
    assert code == 1
    assert " expires." not in out
    assert "Proxmox VE: 9.1.9 → 9.1.10" in out
    assert "9.1.10" in (proven.project / "reports" / "index.html").read_text()
    code, out = pveha(proven, "status")
    assert code == 0
    assert out.splitlines()[1].startswith("bench  ")
    assert "now" in out.splitlines()[1]
