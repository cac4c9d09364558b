"""Proxmox's answers about migrations, and the bridges that lead nowhere."""

import json
from pathlib import Path

import pytest

from pytest_pveha.handles.cluster.migration_preconditions import Preconditions, parse
from pytest_pveha.handles.guests.guest_process import unconnected
from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.node import Node
from tests.support.fake_site import fake

RECORDED = json.loads((Path(__file__).parents[1] / "recorded" / "migrate-preconditions.json").read_text())


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("qemu-plain", Preconditions()),
        ("lxc-plain", Preconditions()),
        ("qemu-clipboard-vnc", Preconditions(local_resources=("clipboard=vnc",))),
        ("qemu-local-unused", Preconditions(local_volumes=("local:201/vm-201-disk-0.raw",))),
        ("qemu-snapshot-local-iso", Preconditions(local_volumes=("local:iso/tools.iso",))),
        ("qemu-ha-strict-and-apart", Preconditions(closed={"pve3": "resource-affinity with vm:107"})),
    ],
)
def test_real_answers_are_understood(case: str, expected: Preconditions) -> None:
    assert parse(an_object(RECORDED[case], case)) == expected


@pytest.mark.parametrize("key", ["not_allowed_nodes", "not-allowed-nodes"])
def test_any_reason_but_a_node_affinity_closes_a_node(key: str) -> None:
    nodes = {
        "n2": {"blocking-ha-resources": [{"sid": "vm:101", "cause": "node-affinity"}]},
        "n3": {"unavailable_storages": ["nas"]},
        "n4": {"a-later-reason": 1},
    }
    assert list(parse(an_object({key: nodes}, "")).closed) == ["n3", "n4"]


@pytest.mark.parametrize("uplinks_master", ["vmbr0", "ovs-system"])
def test_only_a_bridge_with_nothing_but_guests_is_unconnected(uplinks_master: str) -> None:
    links = (
        f"2: eno1: <UP,LOWER_UP> mtu 1500 master {uplinks_master}\n"
        "3: vmbr0: <UP,LOWER_UP> mtu 1500\n"
        "4: vmbr1: <UP,LOWER_UP> mtu 1500\n"
        "5: tap101i1: <UP,LOWER_UP> mtu 1500 master vmbr1\n"
    )
    assert unconnected(fake(Node, command=links)) & {"vmbr0", "vmbr1"} == {"vmbr1"}


def test_a_bridge_of_open_vswitch_in_user_space_is_not_called_unconnected() -> None:
    names = enumerate(["eth3", "ovs-netdev", "vmbr1"])
    text = "".join(f"{n}: {name}: <BROADCAST,UP,LOWER_UP> mtu 1500 qdisc noqueue state UP\n" for n, name in names)
    assert "vmbr1" not in unconnected(fake(Node, command=text))
