"""A simulated node's pvesh takes options as the plan's remedies and Proxmox's manual spell them."""

import json

import pytest

from tests.support.servers_kit import PlayingGate, small_site, told


@pytest.mark.parametrize("option", ["--ha ", "--ha=", "-ha "])
def test_a_value_follows_a_space_or_an_equals_sign(option: str) -> None:
    gate = PlayingGate(small_site())
    told(gate, f"pvesh set /cluster/options {option}shutdown_policy=migrate")
    options = json.loads(told(gate, "pvesh get /cluster/options --output-format json"))
    assert options["ha"] == {"shutdown_policy": "migrate"}
