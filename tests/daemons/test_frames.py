"""The program of the network trial, between network namespaces on a real bridge."""

from pathlib import Path

import pytest
from clusters import eventually
from lab import Lab, needs, tool

from pytest_pveha.handles import programs

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("perl")]

PROGRAM = str(Path(programs.__file__).with_name("frames.pl"))
MACS = {
    "one": "02:00:00:00:0A:01",
    "two": "02:00:00:00:0A:02",
    "small": "02:00:00:00:0A:03",
    "deaf": "02:00:00:00:0A:04",
}


def test_it_reports_who_is_heard_and_with_which_size(lab: Lab, tmp_path: Path) -> None:
    lab.network("frames")
    for name, mac in MACS.items():
        space = lab.namespace(name)
        port = lab.port(name, "frames")
        mtu = "1500" if name == "small" else "9000"
        veth = ("type", "veth", "peer", "name", "eth0", "address", mac, "netns", space)
        tool("ip", "link", "add", port, "mtu", mtu, "up", *veth, within=lab.switch)
        if name != "deaf":
            tool("ip", "link", "set", port, "master", "frames", within=lab.switch)
        tool("perl", PROGRAM, "send", str(tmp_path / name), "60", f"{mac}/9000", within=space)

    def report(name: str) -> list[str]:
        return tool("perl", PROGRAM, "report", str(tmp_path / name)).splitlines()

    eventually(lambda: int(report("deaf")[0].removeprefix("rounds ")) >= 5)
    assert report("one")[1:] == [f"heard {MACS['one']} {MACS['two']} 9000", f"heard {MACS['one']} {MACS['small']} 64"]
    assert report("deaf")[1:] == []


def test_a_guest_that_hears_nobody_finds_its_gateway(lab: Lab, tmp_path: Path) -> None:
    guest = lab.namespace("alone")
    router = lab.namespace("router")
    mac = MACS["one"]
    path = str(tmp_path / "report")
    veth = ("type", "veth", "peer", "name", "eth0", "address", mac, "netns", guest)
    tool("ip", "link", "add", "lan", "up", *veth, within=router)
    tool("ip", "address", "add", "192.0.2.254/24", "dev", "lan", within=router)
    tool("perl", PROGRAM, "send", path, "20", f"{mac}/1500/192.0.2.1/192.0.2.254", within=guest)

    eventually(lambda: "answered" in tool("perl", PROGRAM, "report", path))
    assert tool("perl", PROGRAM, "report", path).splitlines()[1:] == [f"answered {mac} 192.0.2.254"]
    assert tool("ip", "-4", "neigh", within=router).strip() == ""
