"""Whether the cluster's own guests run what the cluster needs, by whatever shows where a server is."""

from typing import Any

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.self_dependencies import lifelines, services_outside
from tests.support.fake_site import fake_node, fake_observer

DEVICE = "10.9.9.9"
MAC = "bc:24:11:00:00:07"


def asked(
    check: Check,
    *,
    config: dict[str, str] | None = None,
    mac: str = "",
    reports: str = "",
    dns: str = "10.0.0.1 10.0.0.2",
    storage: str = "",
    mounted: str = "",
) -> tuple[str, str]:
    """The answer where vm:107 has that configuration, reports that address, and that MAC answers for the device."""

    def command(*words: str) -> str:
        if words == ("cat", "/proc/mounts"):
            return mounted
        if words[0] == "cat":
            return "".join(f"nameserver {address}\n" for address in dns.split())
        if words[0] == "chronyc":
            return "#,*,PPS0,0,4,377\n^,*,10.0.0.1,2,6,377\n"
        assert words[:2] == ("ip", "neigh")
        answering = mac if words[-1] == DEVICE else "00:00:00:00:00:01" if words[-1].startswith("10.0.0.") else ""
        return f"{words[-1]} dev vmbr0 lladdr {answering} STALE\n" if answering else ""

    def reported() -> frozenset[str]:
        if not reports:
            raise ProtocolError("no agent")
        return used_servers.reported({"result": [{"name": "eth0", "ip-addresses": [{"ip-address": reports}]}]})

    defined = {"vault": Defined("vault", "nfs", True, frozenset({"images"}), server=storage)} if storage else {}
    observer = fake_observer(
        nodes=[fake_node(command=command)],
        guests=["vm:107"],
        cluster=dict(guest_addresses=used_servers.configured(config or {}), reported_addresses=reported),
        layout=Layout(device=DEVICE),
        storages=dict(defined=defined),
    )
    answer = check.ask(observer)
    return answer.verdict, answer.saw


@pytest.mark.parametrize(
    "shown",
    [
        {"config": {"ipconfig0": f"gw=10.9.0.1,ip={DEVICE}/16"}},
        {"config": {"net0": f"name=eth0,hwaddr=BC:24:11:00:00:08,ip={DEVICE}/16"}},
        {"config": {"net0": f"virtio={MAC.upper()},bridge=vmbr0"}, "mac": MAC},
        {"reports": DEVICE},
    ],
    ids=["VM's configuration", "container's configuration", "MAC", "agent"],
)
@pytest.mark.parametrize("check", [lifelines, services_outside], ids=lambda check: check.name)
def test_a_guest_is_recognised_by_any_of_its_addresses(check: Check, shown: dict[str, Any]) -> None:
    """Also behind a router, if its agent tells."""
    assert asked(check, **shown) == ("no", f"the quorum device ({DEVICE}) is vm:107, of this cluster")


def test_a_server_that_cannot_be_located_is_no_reason_to_refuse() -> None:
    """The gate refuses known guests alone; the readiness suite says what it can't tell."""
    assert asked(lifelines)[0] == "yes"
    verdict, saw = asked(services_outside)
    assert (verdict, saw.startswith(f"the quorum device ({DEVICE}): behind a router")) == ("cant_tell", True)
    assert asked(services_outside, reports="10.7.7.7")[0] == "yes"  # every guest told its addresses
    assert asked(services_outside, mac="00:00:00:00:00:02")[0] == "yes"


def test_one_server_elsewhere_is_enough() -> None:
    """Of two name servers one may be a guest."""
    config = {"ipconfig0": "ip=10.0.0.2/24"}
    assert asked(services_outside, config=config, mac="00:00:00:00:00:02")[0] == "yes"
    verdict, saw = asked(services_outside, config=config, mac="00:00:00:00:00:02", dns="10.0.0.2")
    assert (verdict, saw) == ("no", "the name server (10.0.0.2) is vm:107, of this cluster")


def test_a_storage_is_found_by_its_server() -> None:
    """An iSCSI portal has a port."""
    verdict, saw = asked(lifelines, config={"ipconfig0": "ip=10.0.0.2/24"}, storage="10.0.0.2:3260")
    assert (verdict, saw) == ("no", "the server of storage vault (10.0.0.2) is vm:107, of this cluster")


def test_a_file_system_that_the_nodes_mount_from_a_guest_is_named() -> None:
    """A node that boots waits for it, and the guest may wait for the node."""
    mounted = "nas:/vm /mnt/vmstore nfs4 rw,vers=4.2,hard,addr=10.7.0.7 0 0\n"
    verdict, saw = asked(services_outside, config={"ipconfig0": "ip=10.7.0.7/16"}, mounted=mounted)
    assert (verdict, saw) == ("no", "the server of the mount /mnt/vmstore (10.7.0.7) is vm:107, of this cluster")
