"""What the nodes lack for a fault is found beforehand, and concerns only the faults and nodes that need it."""

import re
from collections.abc import Mapping
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.faults.catalogue import FAULTS, by_kind
from pytest_pveha.faults.fault import Fault
from pytest_pveha.handles.bmc import NOT_INSTALLED, BmcAccess, NodeCommands
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.pdu import FromNodes
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.run.planning.equipment import Equipment
from pytest_pveha.run.planning.preflights import Preflights
from pytest_pveha.scenario.destructive_marker import Declared
from tests.support.fake_site import printed
from tests.support.provision_kit import Played
from tests.unit.run.selection.stand_ins import stand_in

SILENT = printed(status=124)
REFUSED = printed(status=1, stderr="> RAKP 2 HMAC is invalid\nError: Unable to establish IPMI v2 / RMCP+ session\n")


class Rack:
    """Simulated nodes whose BMCs answer them, unless ``replies`` has another result for a node."""

    def __init__(
        self,
        count: int = 3,
        lacks: Mapping[str, list[str]] | None = None,
        replies: Mapping[str, CommandResult | None] | None = None,
        agent: str = "",
        may_switch: bool | None = None,
    ) -> None:
        self._replies = replies or {}
        self._agent = agent
        self._access = BmcAccess("pveha", "ReadOnly", may_switch, None)
        self.asked: list[tuple[str, str]] = []
        """Which node has asked which node's BMC or PDU."""
        names = [f"pve{number}" for number in range(1, count + 1)]
        nodes = [
            {"name": name, "nodeid": number, "missing_tools": (lacks or {}).get(name, [])}
            for number, name in enumerate(names, 1)
        ]
        self.played = Played(nodes=nodes)
        self.site = replace(self.played.site, nodes=Nodes(map(self._node, self.played.site.nodes)))

    def _node(self, node: Node) -> Node:
        def run(line: str, **how: Any) -> CommandResult:
            if (device := re.search(r"device-of-(\w+)", line)) is None:
                return node.ssh.run(line, **how)
            self.asked.append((node.name, device[1]))
            if (reply := self._replies.get(node.name, printed("Chassis Power is on\n"))) is None:
                raise Unreachable(f"{node.name} doesn't respond")
            return reply

        status = (("sh" if self._agent else "ipmitool", f"device-of-{node.name}"),)
        commands = NodeCommands((), (), status, (), (), "secret", self._agent)
        bmc = SimpleNamespace(from_a_node=lambda *_: commands, access=lambda _: self._access)
        return Node(node.name, cast("Any", SimpleNamespace(run=run)), cast("Any", bmc), self.played.site.clock, ())

    def lacks(self, kind: str, victim: str = "pve1") -> list[tuple[str, str]]:
        found = Equipment(self.site).lacks(by_kind()[kind].prerequisites, self.site.nodes[victim])
        return [(finding.code, finding.level) for finding in found]


def test_each_of_our_faults_declares_its_prerequisites() -> None:
    ours = [fault for fault in FAULTS.values() if fault.__module__.startswith("pytest_pveha.")]
    assert [fault.kind for fault in ours if fault.prerequisites is Fault.prerequisites] == []


def test_without_ipmitool_only_the_faults_that_need_a_bmc_are_refused() -> None:
    rack = Rack(lacks={name: ["ipmitool"] for name in ("pve1", "pve2", "pve3")})
    equipment = Equipment(rack.site)
    found = {kind: equipment.lacks(fault.prerequisites, rack.site.nodes["pve1"]) for kind, fault in by_kind().items()}
    refused = {kind for kind, findings in found.items() if findings}
    assert refused == {"power-cut", "power-cut-by-peer", "clean-power-off", "kernel-crash", "daemon-killed"}
    assert [why.remedy for why in found["power-cut"]] == ["Run `apt-get install ipmitool` on pve1, pve2, pve3"]
    assert (len(rack.played.commands), rack.asked) == (3, [])


def test_two_other_nodes_are_enough_and_are_needed() -> None:
    larger = Rack(5, lacks={"pve2": ["ipmitool"]})
    assert (larger.lacks("power-cut"), larger.asked) == ([], [("pve3", "pve1"), ("pve4", "pve1")])
    small = Rack(replies={"pve2": SILENT})
    assert small.lacks("power-cut") == [("power-control-out-of-reach", "unsafe")]
    assert small.lacks("power-cut", "pve2") == []


def test_the_node_that_cuts_the_power_must_reach_the_bmc_itself() -> None:
    rack = Rack(4, replies={"pve2": SILENT})
    assert (rack.lacks("power-cut"), len(rack.lacks("power-cut-by-peer"))) == ([], 1)


def test_the_nodes_of_a_room_do_not_switch_each_other_on() -> None:
    rack = Rack(4, replies={"pve4": SILENT})
    rack.site = replace(rack.site, layout=Layout(rooms={"a": ("pve1", "pve2"), "b": ("pve3", "pve4")}))
    assert (rack.lacks("power-cut"), rack.lacks("room-power-cut")) == ([], [("power-control-out-of-reach", "unsafe")])


def test_a_refused_login_is_not_repeated_from_another_node() -> None:
    rack = Rack(replies={"pve2": REFUSED})
    assert (rack.lacks("power-cut"), rack.asked) == ([("power-control-out-of-reach", "unsafe")], [("pve2", "pve1")])


def test_a_silent_node_neither_passes_nor_refuses() -> None:
    assert Rack(replies={"pve2": None}).lacks("power-cut") == [("power-control-out-of-reach", "unknown")]


def test_a_bmc_user_who_may_only_read_refuses_only_the_faults_that_switch_power() -> None:
    rack = Rack(agent="curl", may_switch=False)
    assert (rack.lacks("power-cut"), rack.lacks("isolation")) == ([("power-control-read-only", "unsafe")], [])
    assert Rack(agent="curl", may_switch=None).lacks("power-cut") == []


def test_nodes_need_no_fence_agent() -> None:
    absent = printed(status=NOT_INSTALLED)
    assert Rack(replies={"pve2": absent, "pve3": absent}, agent="fence_pve").lacks("power-cut") == []
    assert len(Rack(replies={"pve2": absent, "pve3": SILENT}, agent="fence_pve").lacks("power-cut")) == 1


@pytest.mark.parametrize(("reply", "level"), [(SILENT, "unsafe"), (printed(status=1), "warning")])
def test_a_pdu_command_that_may_dislike_a_pipe_only_warns(reply: CommandResult, level: str) -> None:
    rack = Rack(replies={"pve2": reply})
    way = FromNodes(("on",), ("outlets", "device-of-pve1", "{secret}"), lambda: "secret")
    rack.site.nodes["pve1"].pdu = cast("Any", SimpleNamespace(from_nodes=way))
    assert [found for _, found in rack.lacks("mains-cut")] == [level]


def test_either_packet_filter_will_do() -> None:
    rack = Rack(lacks={"pve1": ["nft"], "pve2": ["nft", "iptables"]})
    assert (rack.lacks("isolation"), rack.lacks("isolation", "pve2")) == ([], [("program-missing", "unsafe")])
    assert rack.lacks("partition") == [("program-missing", "unsafe")]


def test_a_plan_asks_the_prerequisites_of_each_fault_of_a_test() -> None:
    played = Played(nodes=[{"name": f"pve{n}", "nodeid": n, "missing_tools": ["nft", "iptables"]} for n in (1, 2, 3)])
    preflights = Preflights(played.observer, lambda reach: ())
    cut, harmless = (stand_in(Declared(breaks=("maintenance", *more))) for more in (["partition"], []))
    assert [why.code for why in preflights.refusals(cut, "pve1")] == ["program-missing"]
    assert preflights.refusals(harmless, "pve1") == ()
