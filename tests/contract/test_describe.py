"""A site is described from replies that a real Proxmox VE 9.1.9 control plane gave."""

import json
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import Deadline, LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.cli.describe.access import Access, first_look
from pytest_pveha.cli.describe.describe import Description, read_blocks
from pytest_pveha.cli.describe.draft import Draft, as_inventory
from pytest_pveha.cli.describe.forwards import Forwards
from pytest_pveha.cli.describe.rehearsal import rehearsal
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.yaml_text import YamlText
from pytest_pveha.handles.wire.pve_api import PveApi, Reply
from pytest_pveha.inventory import load

RECORDED = json.loads(
    (Path(__file__).parents[1] / "simulated" / "sim" / "recorded" / "pve-9.1.9.json").read_text(encoding="utf-8")
)
NOWHERE = Forwards({("192.0.2.1", 1): ("192.0.2.1", 1)})
"""Forwards that lead to no machine of the site, so that nothing is contacted."""


class Recorded(PveApi):
    """The recorded replies of one state. What wasn't recorded isn't implemented."""

    def __init__(self, state: str) -> None:
        self._replies = {**RECORDED["healthy"], **RECORDED[state]}

    def get(self, path: str, /, *, deadline: Deadline, at: str | None = None, **params: Any) -> Reply:
        asked = "&".join([path, *(f"{key}={value}" for key, value in params.items())]).replace("&", "?", 1)
        reply = self._replies.get(asked, {"status": 501, "reason": f"Method 'GET {path}' not implemented"})
        if reply["status"] != 200:
            raise ProtocolError(f"{reply['status']} {reply['reason']}", status=reply["status"])
        now = LiveClock().now()
        return Reply(reply["body"]["data"], "recorded", now, now)

    query = get


def described(state: str) -> Description:
    """What is found on the control plane in that state, without any shell."""
    api = Recorded(state)
    clock = LiveClock()
    access = Access((("192.0.2.1", 8006),), "pveha@pve!run", "env:TOKEN", Path(), ("00" * 32,), forwards=NOWHERE)
    draft = first_look(access, api, clock)
    draft.put("objectives", "tiers", "gold", value={"rto": "6 min"})
    return read_blocks(Source(access, api, clock, {}), draft, lambda what: None)


def test_cluster_nodes_and_guests_are_read() -> None:
    """Names, addresses, links and HA guests come from the replies; guests without HA are only in the copy."""
    found = described("healthy")
    data = found.draft.data
    assert data["site"] == {"name": "orcl", "version": "9.1"}
    assert {name: node["address"] for name, node in data["nodes"].items()} == {
        "n1": "10.99.0.11",
        "n2": "10.99.0.12",
        "n3": "10.99.0.13",
    }
    assert {sid: guest["name"] for sid, guest in data["guests"].items()} == {"vm:101": "svc1", "vm:103": "svc3"}
    assert data["networks"]["corosync0"] == {"cidr": "10.99.0.0/24"}
    assert [guest["id"] for guest in found.simulator["guests"] if guest.get("ha") is False] == ["vm:102"]


def test_what_was_not_answered_is_named() -> None:
    """Nothing is made up for questions without an answer."""
    found = described("healthy")
    assert {("storages",), ("replication",), ("quorum_device",)} <= found.draft.unread.keys()
    assert not {"storages", "replication", "quorum_device", "backup"} & found.draft.data.keys()


def test_an_ha_rule_names_the_preferred_node() -> None:
    """The node with the highest priority of a node-affinity rule is where its guest belongs."""
    found = described("with-rule")
    (rule,) = found.simulator["rules"].values()
    assert rule["affinity"] == "node"
    best = max(rule["nodes"], key=rule["nodes"].get)
    assert found.draft.data["guests"][rule["guests"][0]]["preferred_node"] == best


@pytest.mark.parametrize(
    "state", [state for state in RECORDED if state not in ("version", "isolated-n3-as-it-sees-itself")]
)
def test_the_copy_is_a_valid_inventory(state: str) -> None:
    """Whatever state the site is in, a simulated copy of it can be made."""
    found = described(state)
    text = YamlText(Draft(rehearsal(found.draft.data, found.simulator))).inventory(["a copy"])
    copy = load(Path("copy.yml"), text.encode())
    assert copy.simulated
    assert [guest.id for guest in copy.model.guests] == list(found.draft.data["guests"])
    assert as_inventory(found.draft.data)["guests"][0]["id"] == "vm:101"
