"""A site of API replies and command outputs, read through the real handles."""

from __future__ import annotations

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

from pytest_pveha.clock import Deadline, LiveClock
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster import Cluster
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.shell_reading import Reading
from pytest_pveha.handles.storages import Storages
from pytest_pveha.observe.condition import ask
from pytest_pveha.readiness.check import Check, CheckResult
from pytest_pveha.terms.finding import Finding

GIB = 2**30


@dataclass(eq=False)
class FakeNode:
    """Prints what ``outputs`` has for a part of the command line, and fails on other commands."""

    name: str
    outputs: dict[str, str] = field(default_factory=dict)

    def _output(self, line: str) -> str | None:
        return next((output for part, output in self.outputs.items() if part in line), None)

    def _run(self, line: str, **_: object) -> Any:
        output = self._output(line)
        return SimpleNamespace(exit_status=2 if output is None else 0, stdout=(output or "").encode(), stderr=b"")

    @property
    def ssh(self) -> Any:
        return SimpleNamespace(run=self._run)

    def command(self, deadline: Deadline, *words: str) -> str:
        if (output := self._output(" ".join(words))) is None:
            raise ProtocolError(f"node {self.name}: {words[0]} failed")
        return output

    def ask(self, deadline: Deadline, reading: Reading[Any]) -> Any:
        return reading.read(self.name, self._run(reading.line(5)))

    def ask_all(self, deadline: Deadline, *readings: Reading[Any]) -> Any:
        return SimpleNamespace(of=lambda reading: self.ask(deadline, reading))


class FakeSite:
    """Nodes n1, n2, … with 64 GiB each, and no guest. Tests change ``replies``, ``layout`` and the nodes' outputs."""

    def __init__(self, count: int = 3) -> None:
        self.nodes = {f"n{number}": FakeNode(f"n{number}") for number in range(1, count + 1)}
        self.layout = Layout()
        self.asked: list[str] = []
        self.replies: dict[str, Any] = {
            "/cluster/resources": [
                {"type": "node", "node": name, "status": "online", "maxmem": 64 * GIB, "mem": 2 * GIB}
                for name in self.nodes
            ],
            "/cluster/config/nodes": [{"node": name, "quorum_votes": "1"} for name in self.nodes],
            "/cluster/status": [{"type": "node", "name": name, "ip": f"192.0.2.{name[1]}"} for name in self.nodes],
            **{path: [] for path in ("/cluster/ha/rules", "/cluster/ha/groups", "/cluster/ha/resources", "/storage")},
            **{path: {} for path in ("/cluster/options", "/cluster/config/totem")},
            **{f"/nodes/{name}/status": {"swap": {"total": 0}, "ksm": {"shared": 0}} for name in self.nodes},
        }

    def guest(self, sid: str, node: str, gib: int = 4, *, ha: str = "started", **config: str) -> dict[str, Any]:
        """Add a running guest with these settings, and return its row of /cluster/resources."""
        kind, number = "qemu" if sid.startswith("vm") else "lxc", sid[3:]
        row = {"type": kind, "vmid": number, "node": node, "status": "running", "maxmem": gib * GIB, "mem": 0}
        self.replies["/cluster/resources"].append(row)
        self.replies[f"/nodes/{node}/{kind}/{number}/config"] = config
        if ha:
            self.replies["/cluster/ha/resources"].append({"sid": sid, "state": ha})
        return row

    def bind(self, sid: str, nodes: str, **more: str) -> None:
        """Add a strict node affinity."""
        rule = {"rule": sid[3:], "type": "node-affinity", "resources": sid, "nodes": nodes, "strict": 1, **more}
        self.replies["/cluster/ha/rules"].append(rule)

    def get(self, path: str, **_: object) -> Any:
        self.asked.append(path)
        return SimpleNamespace(value=self.replies[path])

    def findings(self, check: Check) -> tuple[Finding, ...]:
        api = cast("Any", self)
        site = SimpleNamespace(
            clock=LiveClock(),
            cluster=Cluster(api),
            ceph=Ceph(api),
            storages=Storages(api),
            nodes=Nodes(cast("Any", self.nodes.values())),
            layout=self.layout,
            has_ceph=False,
        )
        return CheckResult(check, ask(check.ask, cast("Any", SimpleNamespace(site=site)))).findings

    def found(self, check: Check) -> list[tuple[str, str, str]]:
        """Return code, level and subject of each finding. The level of "can't tell" is ``?``."""
        return [
            (one.code, "?" if one.verdict == "inconclusive" else one.level, one.subject) for one in self.findings(check)
        ]
