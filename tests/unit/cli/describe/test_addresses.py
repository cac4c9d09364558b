"""``init`` and ``assess`` keep the addresses of nodes and BMCs that this machine reaches. Nothing is contacted."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import ProtocolError, Unreachable
from pytest_pveha.cli.assess.ways_in import init_options
from pytest_pveha.cli.describe import network_blocks, node_addresses
from pytest_pveha.cli.describe.access import Access
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.forwards import Forwards
from pytest_pveha.cli.describe.node_addresses import AddressSearch, NodeAddress
from pytest_pveha.handles.wire.piped_shell import OwnSsh

PRIVATE = "198.51.100.2"
STORAGE = "203.0.113.2"
MANAGEMENT = "192.0.2.2"
TYPED = "192.0.2.1"


@pytest.mark.parametrize(
    ("node", "certificates", "host", "responds"),
    [
        ("pve2", {PRIVATE: "B", MANAGEMENT: "B"}, PRIVATE, True),
        ("pve2", {STORAGE: "B", MANAGEMENT: "B"}, MANAGEMENT, True),
        ("pve2", {PRIVATE: "of another machine", STORAGE: "B"}, STORAGE, True),
        ("pve2", {TYPED: "A"}, PRIVATE, False),
        ("pve1", {TYPED: "A"}, TYPED, True),
    ],
)
def test_a_node_gets_an_address_that_shows_its_certificate(
    monkeypatch: pytest.MonkeyPatch, node: str, certificates: dict[str, str], host: str, responds: bool
) -> None:
    def certificate(address: str, *_: object) -> str:
        if address not in certificates:
            raise Unreachable("no route")
        return certificates[address]

    monkeypatch.setattr(node_addresses, "certificate", certificate)
    interfaces = [{"iface": "eno1"}, *({"cidr": f"{address}/24"} for address in (PRIVATE, STORAGE, MANAGEMENT))]
    api = SimpleNamespace(get=lambda path, deadline: SimpleNamespace(value=interfaces))
    search = AddressSearch(api, LiveClock(), Forwards(), (TYPED, 8006), "pve1", {"pve1": "A", "pve2": "B"})
    assert search.find(node, [PRIVATE]) == NodeAddress(host, (host, 8006), responds)


@pytest.mark.parametrize(
    ("first", "third", "chosen"),
    [
        ("0.0.0.0", MANAGEMENT, MANAGEMENT),
        (PRIVATE, MANAGEMENT, MANAGEMENT),
        (PRIVATE, STORAGE, PRIVATE),
        ("0.0.0.0", "0.0.0.0", None),
    ],
)
def test_a_bmc_gets_the_lan_channel_that_responds(
    monkeypatch: pytest.MonkeyPatch, first: str, third: str, chosen: str | None
) -> None:
    def command(deadline: None, *words: str) -> str:
        address = {"print": first, "1": first, "3": third}.get(words[-1])
        if address is None:
            raise ProtocolError("Invalid channel", status=1)
        return f"IP Address : {address}\n"

    monkeypatch.setattr(network_blocks, "speaks_ipmi", lambda host, port, seconds: host == MANAGEMENT)
    monkeypatch.setattr(network_blocks, "certificate", lambda *_: "")
    draft = Draft()
    nodes = {"pve1": SimpleNamespace(command=command)}
    source = SimpleNamespace(nodes=nodes, deadline=lambda: None, access=Access((), "", "", Path()), clock=LiveClock())
    network_blocks.bmcs(source, draft)
    assert draft.get("nodes", "pve1", "bmc", "address") == chosen
    assert [machine.has_bmc for machine in draft.without_bmc.values()] == ([] if chosen else [True])


def test_assess_proposes_the_login_behind_an_ssh_alias(tmp_path: Path) -> None:
    config = tmp_path / "config"
    config.write_text(f"Host first\nHostName {TYPED}\nProxyJump door\nHost door\nHostName {STORAGE}\nUser me\n")
    login = OwnSsh("root", "first", ["-p", "2222", "-F", str(config)], LiveClock(), asks=False)
    assert (login.host, *init_options(login)) == (TYPED, "--ssh-port", "2222", "--ssh-jump", f"me@{STORAGE}:22")


def test_a_corosync_network_has_the_number_of_its_link() -> None:
    cluster = SimpleNamespace(link_addresses=lambda deadline: {"pve1": {0: PRIVATE, 2: STORAGE}})
    draft = Draft()
    network_blocks._corosync(SimpleNamespace(cluster=cluster, deadline=lambda: None, any_node=lambda ask: {}), draft)
    assert draft.get("networks") == {"corosync0": {"cidr": "198.51.100.0/24"}, "corosync2": {"cidr": "203.0.113.0/24"}}
