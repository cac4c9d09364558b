"""Planted defects of BMCs, of power, and of the ways from the nodes to them."""

from dataclasses import replace
from typing import Any

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.spec import BmcSpec
lazy from pytest_pveha.sim.world.model import Node


def _last_bmc_is(site: Site, **changes: Any) -> None:
    """The last node's BMC differs from the others."""

    def change(bmc: BmcSpec, node: Node) -> BmcSpec:
        return replace(bmc, **changes) if node is site.last_node else bmc

    site.replace("bmc", change)


@defect(
    "no BMC answers: their ports are silent",
    "the management network is down or filtered from where the run stands",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node",
    verdict="not proven",
    finds="power-control-unusable",
)
def bmc_unreachable(site: Site) -> None:
    site.replace("bmc_answers", lambda answers, node, peer: False)


@defect(
    "the first node cannot reach the last node's BMC; everybody else can",
    "a switch port in another VLAN, or a firewall rule of the node itself",
    caught_by="suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc",
    verdict="rejected",
    finds="broken_paths",
    naming=("pve1", "pve3"),
)
def bmc_unreachable_from_one_node(site: Site) -> None:
    def answer(answers: bool, node: Node, peer: Node | None) -> bool:
        return answers and not (peer is site.nodes[0] and node is site.last_node)

    site.replace("bmc_answers", answer)


@defect(
    "the BMC at each node's address is the next node's: a power cut would hit the wrong machine",
    "two patch cables or two DHCP reservations were exchanged in the rack",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="power-control-unconfirmed",
)
def bmc_cables_swapped(site: Site) -> None:
    site.replace("machine_behind_bmc", lambda node, peer: site.after_node(node))


@defect(
    "where the first node stands, the last node's BMC address is another machine's: fencing would hit that",
    "an address was given twice in two VLANs, or a cable goes to the wrong patch panel",
    caught_by="suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc",
    verdict="rejected",
    finds="wrong_machines",
    naming=("pve1", "pve3"),
)
def bmc_address_taken(site: Site) -> None:
    def behind(node: Node, peer: Node | None) -> Node:
        return site.after_node(node) if peer is site.nodes[0] and node is site.last_node else node

    site.replace("machine_behind_bmc", behind)


@defect(
    "the BMC accepts the command to power off, and the machine keeps running",
    "a firmware bug, or a BMC user whose privilege suffices for the session but not for the act",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="invalid",
    finds="no-effect",
    long=True,
)
def bmc_ignores_power_off(site: Site) -> None:
    site.replace("bmc_obeys", lambda obeys, node, command: obeys and command not in ("off", "cycle"))


@defect(
    "the last node's BMC lets our user in and gives it no right to switch power",
    "the user was made by hand with the privilege USER, or as ReadOnly",
    caught_by="suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc",
    verdict="rejected",
    finds="broken_paths",
    naming=("pve1", "pve3", "RAKP"),
)
def bmc_user_may_not_switch(site: Site) -> None:
    _last_bmc_is(site, privilege="USER")


@defect(
    "the last node's BMC answers half a minute late",
    "its firmware is busy: a web page left open, or a memory leak since its last restart",
    caught_by="suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc",
    verdict="rejected",
    finds="broken_paths",
    naming=("pve3", "pve2"),
)
def bmc_slow(site: Site) -> None:
    _last_bmc_is(site, answer_seconds=30.0)


@defect(
    "every BMC grants a session from another node and then refuses the command to power off",
    "firmware that allows power commands from one management address only, or takes a session's word for a right",
    caught_by="suites/fencing/test_fence_paths.py::test_a_peer_cuts_the_power[other-1]",
    verdict="rejected",
    finds="step-failed",
    naming=("Down/Off",),
)
def bmc_refuses_peers(site: Site) -> None:
    site.replace("bmc_refuses_nodes", lambda refuses, node: True)


@defect(
    "on the last node neither ipmitool nor curl is installed, so it could fence nobody",
    "the node was installed anew, and what had been added by hand was forgotten",
    caught_by="suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc",
    verdict="inconclusive",
    finds="broken_paths",
    naming=("pve3", "pve1"),
)
def fence_tool_missing(site: Site) -> None:
    def without(missing: frozenset[str], node: Node) -> frozenset[str]:
        return missing | {"ipmitool", "curl"} if node is site.last_node else missing

    site.replace("missing_tools", without)


@defect(
    "no node has ipmitool, so none could switch another one on again",
    "Proxmox VE doesn't install it",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="program-missing",
    naming=("ipmitool",),
)
def ipmitool_not_installed(site: Site) -> None:
    site.replace("missing_tools", lambda missing, node: missing | {"ipmitool"})


@defect(
    "the test machine reaches the BMCs, but no node does",
    "the BMCs are in a management network to which the nodes have no route",
    caught_by="suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]",
    verdict="not proven",
    finds="power-control-out-of-reach",
)
def bmcs_unreachable_from_nodes(site: Site) -> None:
    site.replace("bmc_answers", lambda answers, node, peer: answers and peer is None)


@defect(
    "the PDU's outlets of each node are another node's",
    "two power cords were exchanged, or the PDU's labels were",
    caught_by="suites/nodes/test_physical_power_cut.py::test_physical_power_cut[other-1]",
    verdict="rejected",
    finds="other-node-lost",
    site="pdus",
)
def pdu_switches_wrong_outlet(site: Site) -> None:
    site.replace("machine_at_outlet", site.after_node)


@defect(
    "the last node stays off when the mains return",
    "its board was replaced, or its BMC reset, and the restore policy is the maker's again",
    caught_by="suites/readiness/test_readiness.py::test_nodes_come_back_after_an_outage",
    verdict="accepted",
    finds="after-outage",
    naming=("pve3",),
    site="all storages",
)
def stays_off_after_outage(site: Site) -> None:
    site.replace("starts_with_mains", lambda starts, node: starts and node is not site.last_node)


@defect(
    "a BMC that was told to switch its machine on makes every later boot ask the network first",
    "a provisioning profile of the firmware, or a management server that installs whatever powers on",
    caught_by="tests/proof/mutants/test_left_as_found.py",
    verdict="accepted",
)
def power_cycle_sets_pxe(site: Site) -> None:
    def set_flags(node: Node) -> None:
        node.boot_flags = bytes((0xC0, 0x04, 0, 0, 0))  # valid, persistent, PXE (IPMI 2.0, table 28-14)

    site.on("power_on", set_flags)
