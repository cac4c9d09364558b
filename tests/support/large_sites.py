"""Simulated sites of any size, and what it costs to read them."""

import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.support import whole_run
from tests.support.warm_start import COLD
from tests.support.whole_run import Place

PER_GUEST = 2
PER_NODE = 60
"""API requests and SSH commands, together, that reading a site may take."""


@dataclass(frozen=True)
class Cost:
    """What one command sent and took."""

    exit_code: int
    output: str
    requests: int
    waited: float
    """Seconds of the site's time from the first request to the last answer."""
    cpu: float
    """Seconds of CPU time of the command's process, from its start; without the simulator's."""


def allowed(nodes: int, guests: int) -> int:
    return PER_GUEST * guests + PER_NODE * nodes


def inventory(here: Place, nodes: int, guests: int) -> Path:
    """Write the inventory of a site with BMCs, two corosync links and shared storage, whose guests are all tested."""
    names = [f"pve{number}" for number in range(1, nodes + 1)]
    blocks = {
        "site": {"name": "large"},
        "cluster": {"name": "large"},
        "nodes": {name: {} for name in names},
        "guests": [
            {"id": f"vm:{1000 + number}", "tier": "gold", "preferred_node": names[number % nodes]}
            for number in range(guests)
        ],
        "production": "all",
        "objectives": {"tiers": {"gold": {"rto": "8 min"}}},
        "simulator": {"links": 2, "guest_memory": "1 GiB", "node_memory": "256 GiB"},
    }
    path = here.folder / "large.yml"
    path.write_text(json.dumps(blocks))  # which is YAML, too
    return path


def cost(command: str, site: Path, here: Place, *, latency: float = 0.0, cold: bool = False) -> Cost:
    """Run ``readiness``, or a command of pveha that takes the inventory alone.

    Args:
        cold: start a new interpreter, as a user does, so that the CPU time includes all imports.
    """
    if command == "readiness":
        words = whole_run.command(site, here, "-m", "readiness", "-p", "benchmarks.counted")
    else:
        words = [sys.executable, "-m", "benchmarks.counted", command, str(site)]
    counts = here.folder / "counted.json"
    environment = {**here.environment, "PVEHA_COUNTED": str(counts), "PVEHA_LATENCY": str(latency)}
    environment |= COLD if cold else {}
    done = subprocess.run(words, cwd=whole_run.ROOT, env=environment, capture_output=True, text=True, check=False)
    assert counts.is_file(), done.stdout + done.stderr
    counted = json.loads(counts.read_text())
    counts.unlink()
    requests = counted.get("API requests", 0) + counted.get("SSH commands", 0)
    return Cost(done.returncode, done.stdout + done.stderr, requests, counted["site"], counted["cpu"])
