"""``pveha update`` on a simulated site. Its command touches a file, and the site takes that for new packages."""

import json
import subprocess
import sys
import time
from xml.etree import ElementTree

from tests.support import time_budget
from tests.support.whole_run import Place

NODES = ("pve1", "pve2", "pve3")
HOMES = {101: "pve1", 102: "pve2", 103: "pve2", 104: "pve3", 105: "pve3"}
LIMIT = 3600
"""Real seconds after which a command hangs."""
TOUCH = ("touch", "updated-{node}")
DEFECT = """\
from pathlib import Path
from pytest_pveha.sim.defects import defect

@defect("an update")
def update(site):
    def marked(word, node):
        return Path(__file__).with_name(f"{word}-{node.name}").exists()

    site.replace("node_version", lambda old, node: "9.3.1" if marked("updated", node) else old)
    site.replace("guest_reachable", lambda yes, guest, node: yes and not marked("deaf", node))
"""


def small_site():
    """Return an inventory whose consent leaves the fence out."""
    return {
        "site": {"name": "shop", "probes_per_second": 3},
        "cluster": {"name": "shop"},
        "nodes": {node: {} for node in NODES},
        "guests": [{"id": f"vm:{vmid}", "tier": "gold", "preferred_node": node} for vmid, node in HOMES.items()],
        "test_guests": {"ids": [9100, 9139]},
        "production": "spare",
        "objectives": {"tiers": {"gold": {"rto": "5 min"}}, "settle": "10 min"},
        "consent": {
            "destructive": True,
            "cluster": "shop",
            "node_digest": "sha256:9e0ff8973b9ffcb27710733cb2fba78fe6679b65e61e380704a7294eef2ed3b6",
            "granted_by": "Operations",
            "ticket": "CHG-1",
            "purpose": "update",
            "not_before": "2026-01-01T00:00:00Z",
            "not_after": "2026-01-03T00:00:00Z",
            "faults": ["maintenance", "test-guests", "guest-trials", "network-trials"],
            "targets": list(NODES),
            "production": "spare",
        },
        "simulator": {
            "boot_seconds": 330,  # longer than the RTO
            "shutdown_policy": "migrate",
            "rules": {"home": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 2, "pve2": 1, "pve3": 1}}},
        },
    }


def until(condition, process=None, limit=600):
    """Wait for at most so many real seconds, and not beyond the end of the proof, whose tests have no timeout."""
    began = time.monotonic()
    while not condition():
        assert process is None or process.poll() is None
        seconds = time.monotonic() - began
        time_budget.leave_out_if_cut_short(seconds)
        has_time = seconds < limit and time_budget.seconds_left() > 0
        assert has_time, f"It hasn't happened within {seconds:.0f} s."
        time.sleep(0.05)


class Shop:
    def __init__(self, here: Place, inventory=None, more=""):
        self.here = here
        inventory = inventory or small_site()
        inventory["simulator"]["defects"] = ["./update.py"]
        (here.folder / "update.py").write_text(DEFECT + more)
        (here.folder / "site.yml").write_text(json.dumps(inventory))

    def start(self, command, *words, **variables):
        typed = [sys.executable, "-m", "pytest_pveha", command, "site.yml", *words]
        with (self.here.folder / "out.txt").open("w") as out:
            streams = {"stdin": subprocess.DEVNULL, "stdout": out, "stderr": out}
            return subprocess.Popen(
                typed, cwd=self.here.folder, env=self.here.environment | variables, start_new_session=True, **streams
            )

    def type(self, command, *words, **expected):
        """Return the command's exit code. See ``Place.type``."""
        done = self.here.type(command, "site.yml", *words, limit=LIMIT, **expected)
        (self.here.folder / "out.txt").write_text(done.output)
        return done.returncode

    @property
    def output(self):
        return (self.here.folder / "out.txt").read_text()

    @property
    def rows(self):
        return {
            row["node"]: row for row in json.loads((self.here.latest / "verdict.json").read_text())["updated_nodes"]
        }

    @property
    def states(self):
        return [row["state"] for _, row in sorted(self.rows.items())]

    @property
    def failures(self):
        cases = ElementTree.parse(self.here.latest / "junit.xml").iter("testcase")
        return {case.get("name") for case in cases if case.find("failure") is not None}

    def record(self):
        self.type("acceptance")
        (record,) = self.here.reports.glob("shop/acceptance/2*/acceptance.json")
        return json.loads(record.read_text())

    def of_production(self, *kinds):
        return [event for event in self.here.truth if event["kind"] in kinds and event["vmid"] < 9000]

    @property
    def places(self):
        """Where each production guest is, by the simulator's record."""
        return HOMES | {event["vmid"]: event["node"] for event in self.of_production("guest_migrated")}
