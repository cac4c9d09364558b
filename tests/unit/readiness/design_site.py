"""A site of API replies and command outputs, read through the real handles."""

from typing import Any

from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import Answers
from pytest_pveha.handles.wire.pve_api import Reply
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.condition import ask
from pytest_pveha.readiness.check import Check, CheckResult
from pytest_pveha.terms.finding import Finding
from tests.support.fake_site import EPOCH, SOON, fake, fake_api, fake_node, fake_observer, printed, reply, state

GIB = 2**30


def node_printing(name: str, outputs: dict[str, str]) -> Node:
    """Return a node that prints what ``outputs`` has for a part of the command line, and fails on other commands."""

    def run(command: str) -> CommandResult:
        return next((printed(output) for part, output in outputs.items() if part in command), printed(status=2))

    node = fake_node(name, ssh=run)
    return state(node, ask_all=fake(Answers, of=lambda reading: node.ask(SOON, reading)))


class DesignSite:
    """Nodes n1, n2, … with 64 GiB each, and no guest. Tests change ``replies``, ``layout`` and ``outputs``."""

    def __init__(self, count: int = 3) -> None:
        self.outputs = {f"n{number}": dict[str, str]() for number in range(1, count + 1)}
        self.layout = Layout()
        self.asked: list[str] = []
        self._services: dict[str, dict[str, str]] = {}
        self.replies: dict[str, Any] = {
            "/cluster/resources": [
                {"type": "node", "node": name, "status": "online", "maxmem": 64 * GIB, "mem": 2 * GIB}
                for name in self.outputs
            ],
            "/cluster/config/nodes": [{"node": name, "quorum_votes": "1"} for name in self.outputs],
            "/cluster/status": [
                {"type": "cluster", "name": "prod", "quorate": 1},
                *({"type": "node", "name": name, "ip": f"192.0.2.{name[1]}", "online": 1} for name in self.outputs),
            ],
            "/cluster/ha/status/current": [{"type": "fencing"}],
            "/cluster/ha/status/manager_status": {
                "manager_status": {"master_node": "n1", "timestamp": EPOCH, "service_status": self._services},
                "quorum": {"quorate": "1"},
            },
            **{path: [] for path in ("/cluster/ha/rules", "/cluster/ha/groups", "/cluster/ha/resources", "/storage")},
            **{path: {} for path in ("/cluster/options", "/cluster/config/totem")},
            **{f"/nodes/{name}/status": {"swap": {"total": 0}, "ksm": {"shared": 0}} for name in self.outputs},
        }

    def guest(self, sid: str, node: str, gib: int = 4, *, ha: str = "started", **config: str) -> dict[str, Any]:
        """Add a running guest with these settings, and return its row of /cluster/resources."""
        kind = "qemu" if sid.startswith("vm") else "lxc"
        number = sid[3:]
        row = {"type": kind, "vmid": number, "node": node, "status": "running", "maxmem": gib * GIB, "mem": 0}
        self.replies["/cluster/resources"].append(row)
        self.replies[f"/nodes/{node}/{kind}/{number}/config"] = config
        if ha:
            self.replies["/cluster/ha/resources"].append({"sid": sid, "state": ha})
        if ha not in ("", "ignored"):
            self._services[sid] = {"state": ha, "node": node}
        return row

    def bind(self, sid: str, nodes: str, **more: str) -> None:
        """Add a strict node affinity."""
        rule = {"rule": sid[3:], "type": "node-affinity", "resources": sid, "nodes": nodes, "strict": 1, **more}
        self.replies["/cluster/ha/rules"].append(rule)

    def _get(self, path: str) -> Reply:
        self.asked.append(path)
        return reply(self.replies[path])

    def findings(self, check: Check) -> tuple[Finding, ...]:
        nodes = [node_printing(*each) for each in self.outputs.items()]
        observer = fake_observer(api=fake_api(get=self._get), nodes=nodes, guests=(), layout=self.layout)
        return CheckResult(check, ask(check.ask, observer)).findings

    def found(self, check: Check) -> list[tuple[str, str, str]]:
        """Return code, level and subject of each finding. The level of "can't tell" is ``?``."""
        return [
            (one.code, "?" if one.verdict == "inconclusive" else one.level, one.subject) for one in self.findings(check)
        ]
