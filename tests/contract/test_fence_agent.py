"""The driver for fence agents, with ClusterLabs' own agents against devices that these tests start on loopback."""

import atexit
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.support.fake_site import fake_site

sys.path.append(str(Path(__file__).parents[1] / "daemons"))

import boards

from pytest_pveha.base.clock import Deadline, LiveClock
from pytest_pveha.base.errors import InventoryError, ProtocolError, SiteError, Unreachable
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.safety import dead_man
from pytest_pveha.handles.bmc import NOT_INSTALLED, Bmc
from pytest_pveha.handles.driver import BmcDriver, Place
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.bmc_login import RefusedLogins
from pytest_pveha.handles.wire.ssh import Ssh, quote
from pytest_pveha.inventory import load
from pytest_pveha.observe.site_facts.fence_paths import Unprovable, survey
from pytest_pveha.readiness.bmcs import without_dead_man
from tests.contract.test_ssh import Bench

CLOCK = LiveClock()
PATH = f"{os.environ['PATH']}:/usr/sbin"
SECRET = "a-pass-word"


def needs(**packages: str) -> pytest.MarkDecorator:
    """Skip the test if one of these programs is missing."""
    missing = sorted({package for program, package in packages.items() if not shutil.which(program, path=PATH)})
    return pytest.mark.skipif(bool(missing), reason=f"apt-get install {' '.join(missing)}")


needs_dummy = needs(fence_dummy="fence-agents")


@pytest.fixture(autouse=True)
def _secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FENCE_SECRET", SECRET)


def soon() -> Deadline:
    return CLOCK.deadline(30)


def blocks(*bmcs: dict[str, Any]) -> list[BmcDriver]:
    """Load the inventory of a simulated site whose nodes have these fence agents."""
    nodes = {f"pve{number}": {"bmc": {"driver": "fence_agent", **bmc}} for number, bmc in enumerate(bmcs, 1)}
    site = {
        "site": {"name": "fenced"},
        "cluster": {"name": "fenced"},
        "nodes": {"pve1": {}, "pve2": {}, "pve3": {}, **nodes},
        "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
        "simulator": {},
    }
    model = load(Path("fenced.yml"), json.dumps(site).encode()).model
    return [node.bmc for node in model.nodes.values() if isinstance(node.bmc, BmcDriver)]


def client(**bmc: Any) -> Bmc:
    return blocks(bmc)[0].connect(Place("pve1", Path(), CLOCK, RefusedLogins(CLOCK)))


def dummy(folder: Path, **options: Any) -> Bmc:
    (folder / "power").write_text("on")
    return client(agent="fence_dummy", options={"status_file": str(folder / "power"), **options})


def scripted(folder: Path, script: str, **keys: Any) -> Bmc:
    """Return the client of an agent without metadata, which writes the file ``input`` and then runs the script."""
    agent = folder / "fence_own"
    agent.write_text(f"#!/bin/sh\ncd {folder}\ncat >input\ngrep -q action=metadata input && exit 1\n{script}\n")
    agent.chmod(0o755)
    return client(agent=str(agent), address="127.0.0.1", password="env:FENCE_SECRET", **keys)


def off_and_on(bmc: Bmc) -> list[bool]:
    states = [bmc.power_state(soon()).on]
    bmc.set_power("off", soon())
    states.append(bmc.fresh_power_state(soon()).on)
    bmc.set_power("on", soon())
    return [*states, bmc.fresh_power_state(soon()).on]


def free_port() -> int:
    """Return a UDP port for a daemon that can't choose its own. The kernel never assigns one so low.

    A socket keeps its name in the abstract namespace until this process ends, so other tests skip that port.
    """
    lowest_automatic = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    claim = socket.socket(socket.AF_UNIX)
    atexit.register(claim.close)
    for port in range(lowest_automatic - 1, 1024, -1):
        with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
            trial.bind(("127.0.0.1", port))
            claim.bind(f"\0pveha-tests-udp-{port}")
            return port
    pytest.fail("no UDP port is free")


@contextmanager
def serving(folder: Path, port: int, *words: str) -> Iterator[None]:
    """Run a daemon until the block ends. The block begins when it has bound its UDP port."""
    environment = {**os.environ, "PATH": PATH, "SNMP_PERSISTENT_DIR": str(folder / "state"), "MIBS": ""}
    quiet: dict[str, Any] = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    with subprocess.Popen(words, cwd=folder, env=environment, **quiet) as daemon:
        try:
            deadline = soon()
            while f"0100007F:{port:04X}" not in Path("/proc/net/udp").read_text():
                assert daemon.poll() is None
                assert not deadline.expired()
                time.sleep(0.02)
            yield
        finally:
            daemon.kill()


@pytest.mark.slow
@needs_dummy
def test_fence_dummy_is_switched(tmp_path: Path) -> None:
    """The exit status 2 of ``status`` means off, and a reset leaves the machine on."""
    bmc = dummy(tmp_path)
    assert off_and_on(bmc) == [True, False, True]
    (tmp_path / "power").write_text("off")
    bmc.set_power("reset", soon())
    assert (tmp_path / "power").read_text() == "on"


@needs(fence_ipmilan="fence-agents", ipmitool="ipmitool", ipmi_sim="openipmi")
@pytest.mark.slow
def test_fence_ipmilan_switches_a_bmc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A wrong password is an error, and never "off"."""
    port = free_port()
    boards.describe(tmp_path, "127.0.0.1", port, "a123456789abcdefa123456789abcdef")
    login = {"address": "127.0.0.1", "port": port, "user": boards.USER, "password": "env:FENCE_SECRET"}
    bmc = client(agent="fence_ipmilan", **login, options={"lanplus": True, "cipher": 3, "power_wait": 0})
    with serving(tmp_path, port, *boards.COMMAND):
        assert off_and_on(bmc) == [True, False, True]
        monkeypatch.setenv("FENCE_SECRET", "not-the-word")
        with pytest.raises(ProtocolError):
            bmc.power_state(soon())


@pytest.mark.slow
@needs(fence_apc_snmp="fence-agents", snmpd="snmpd", snmpget="snmp")
def test_fence_apc_snmp_switches_both_outlets_of_a_node(tmp_path: Path) -> None:
    """snmpd plays a PDU with three outlets (PowerNet-MIB, sPDUOutletCtl: 1 is on, 2 is off)."""
    port = free_port()
    control = ".1.3.6.1.4.1.318.1.1.4.4.2.1.3"
    lines = [f"rwcommunity {SECRET} 127.0.0.1"]
    lines += [f"override -rw {control}.{outlet} integer 1" for outlet in (1, 2, 3)]
    (tmp_path / "snmpd.conf").write_text("\n".join(lines) + "\n")
    pdu = {"agent": "fence_apc_snmp", "address": "127.0.0.1", "port": port, "options": {"power_wait": 0}}
    pdu["secrets"] = {"community": "env:FENCE_SECRET"}
    node = client(**pdu, plug=[1, 2])
    second = client(**pdu, plug=2)
    other = client(**pdu, plug=3)
    with serving(tmp_path, port, "snmpd", "-f", "-C", "-c", "snmpd.conf", "-I", "-smux", f"udp:127.0.0.1:{port}"):
        node.set_power("off", soon())
        assert [bmc.power_state(soon()).on for bmc in (node, second, other)] == [False, False, True]
        commands = node.from_a_node("/dev/stdin", soon())
        subprocess.run(commands.on[0], input=commands.secret, text=True, env={"PATH": PATH}, check=True)
        assert second.power_state(soon()).on


@pytest.mark.slow
@needs_dummy
def test_an_unknown_option_is_refused_before_the_agent_gets_it(tmp_path: Path) -> None:
    with pytest.raises(ProtocolError, match="status_fiel"):
        dummy(tmp_path, status_fiel="x").set_power("off", soon())
    assert (tmp_path / "power").read_text() == "on"


@needs(fence_ifmib="fence-agents")
def test_an_agent_that_only_cuts_a_network_is_refused() -> None:
    """Its "off" would pass for a power cut."""
    with pytest.raises(ProtocolError, match="no action reboot"):
        client(agent="fence_ifmib", address="127.0.0.1", port=free_port(), plug=1).power_state(soon())


@pytest.mark.slow
@needs_dummy
def test_a_node_switches_with_the_same_options(tmp_path: Path) -> None:
    """A dead-man reads them from a file, a peer from its standard input. ``status`` succeeds for on and for off."""
    bmc = dummy(tmp_path)
    file = tmp_path / "a secret"

    def run(words: tuple[str, ...], text: str = "") -> tuple[int, str]:
        done = subprocess.run(words, input=text, env={"PATH": PATH}, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout.strip()

    peer = bmc.from_a_node("/dev/stdin", soon())
    timer = bmc.from_a_node(str(file), soon())
    file.write_text(timer.secret)
    assert run(peer.off[0], peer.secret)[0] == 0
    assert run(timer.status[0]) == (0, "Status: OFF")
    assert run(timer.on[0])[0] == 0
    assert (tmp_path / "power").read_text() == "on"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Any]:
    """Three nodes that fence_dummy switches, each with an SSH server on loopback. pve2 lacks the agent."""
    nodes = []
    servers = []
    for name in ("pve1", "pve2", "pve3"):
        (folder := tmp_path / name).mkdir()
        bench = Bench(folder)
        bench.server.path = f"{folder}:/usr/bin:/bin"
        if name != "pve2":
            (folder / "fence_dummy").symlink_to(str(shutil.which("fence_dummy", path=PATH)))
        servers.append(bench.server)
        nodes.append(Node(name, Ssh(bench.target(name=name), CLOCK), dummy(folder), CLOCK, ()))
    yield fake_site(nodes=nodes, clock=CLOCK, cluster=dict(shunned=frozenset()))
    for node, server in zip(nodes, servers, strict=True):
        node.close()
        server.close()


@pytest.mark.slow
@needs_dummy
def test_dead_men_are_armed_where_the_agent_is(site: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node without it keeps no secret, and doesn't count against the two that are wanted."""
    monkeypatch.setattr(dead_man, "STORE", str(tmp_path / "store"))
    for node in site.nodes:
        monkeypatch.setattr(node, "units", Mock())
    dead_men = dead_man.DeadMen(site, "0123abcd")
    kept = dead_men.base_path("cut")
    commands = site.nodes["pve1"].bmc.from_a_node(f"{kept}.secret", soon())

    def armed(*names: str) -> tuple[str, ...]:
        script = (quote(*commands.on[0]),)
        checks = (commands.status,)
        undos = (Undo(name, script, outlives_reboot=True, secret=commands.secret, checks=checks) for name in names)
        return dead_men.arm("cut", DeadMan(tuple(undos), len(names)), 60).nodes

    assert armed("pve2") == ()
    assert not Path(f"{kept}.secret").exists()
    assert armed("pve2", "pve3") == ("pve3",)


@pytest.mark.slow
@needs_dummy
def test_what_an_agent_leaves_open_hides_no_broken_path(
    site: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pytest_pveha.observe.site_facts.fence_paths.in_band", lambda observer, node: {})
    observer = Mock(site=site, incident=Mock(in_force=False))
    gaps = survey(observer, 30)
    paths = [call.args[1] for call in observer.write.call_args_list]
    assert {(path["peer"], path["answer"], path["own"]) for path in paths} == {
        ("pve1", "yes", "cant_tell"),
        ("pve2", "cant_tell", "cant_tell"),
        ("pve3", "yes", "cant_tell"),
    }
    assert all((gaps.rights, gaps.time, gaps.identity))
    assert without_dead_man(observer, site.nodes) == []

    pair = Nodes([site.nodes["pve1"], site.nodes["pve2"]])
    monkeypatch.setattr(observer, "site", replace(site, nodes=pair))
    assert [finding.fields["nodes"] for finding in without_dead_man(observer, pair)] == [["pve1"]]
    (tmp_path / "pve2" / "power").write_text("broken")
    assert survey(observer, 30) == Unprovable()


def test_a_node_without_the_agent_says_so() -> None:
    commands = client(agent="fence_not_there", address="127.0.0.1").from_a_node("/dev/null", soon())
    assert subprocess.run(commands.status[0], check=False).returncode == NOT_INSTALLED
    assert "apt-get install fence-agents" in blocks({"agent": "fence_not_there", "address": "127.0.0.1"})[0].unusable()


def test_secrets_go_to_standard_input_alone(tmp_path: Path) -> None:
    """They are in no argument, variable or message. A flag that is false is left out."""
    script = 'echo "$@" >arguments; env >environment; cat input >&2; tr = " " <input >&2; exit 1'
    bmc = scripted(tmp_path, script, options={"ssl-insecure": False, "ssl": True, "prompt": "> "})
    with pytest.raises(ProtocolError) as raised:
        bmc.power_state(soon())
    given = ["action=status", "ip=127.0.0.1", "ssl=1", 'prompt="> "', f"password={SECRET}"]
    assert (tmp_path / "input").read_text().splitlines() == given
    commands = bmc.from_a_node("file", soon())
    for shown in (raised.value, commands, *((tmp_path / name).read_text() for name in ("arguments", "environment"))):
        assert SECRET not in str(shown)


def test_the_status_2_of_a_power_command_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(SiteError):
        scripted(tmp_path, "exit 2").set_power("off", soon())


def test_an_agent_that_hangs_is_killed_with_its_helpers(tmp_path: Path) -> None:
    """A helper that lived on would hold the agent's output open."""
    began = time.monotonic()
    with pytest.raises(Unreachable, match="may have been carried out"):
        scripted(tmp_path, "sleep 60; true", timeout="200 ms").set_power("on", CLOCK.deadline(0.1))
    assert time.monotonic() - began < 30


@pytest.mark.parametrize(
    "keys",
    [
        {"agent": "reboot"},
        {"agent": "fence_x; true"},
        {"options": {"action": "off"}},
        {"options": {"delay": 30}},
        {"options": {"ipaddr": "127.0.0.2"}},
        {"options": {"community": SECRET}},
        {"options": {"ssl": "1\naction=off"}},
        {"options": {"a=b": 1}},
        {"secrets": {"community": SECRET}},
        {"plug": []},
        {"address": "pdu.invalid"},  # a simulated site touches nothing real
    ],
    ids=str,
)
def test_the_inventory_refuses(keys: dict[str, Any]) -> None:
    with pytest.raises(InventoryError) as raised:
        blocks({"agent": "fence_apc_snmp", "address": "127.0.0.1", **keys})
    assert SECRET not in str(raised.value)


def test_nodes_may_share_a_device_but_no_plug() -> None:
    pdu = {"agent": "fence_apc_snmp", "address": "127.0.0.1"}
    assert len(blocks({**pdu, "plug": 1}, {**pdu, "plug": 2})) == 2
    with pytest.raises(InventoryError):
        blocks({**pdu, "plug": 1}, {**pdu, "plug": "1"})


def test_an_unknown_agent_counts_as_an_outlet() -> None:
    """A test that shuts a node down behind an outlet could not start it again."""
    agents = [{"agent": "fence_wti"}, {"agent": "fence_ilo4"}, {"agent": "fence_lpar", "outlet": False}]
    found = blocks(*({**agent, "address": "127.0.0.1", "plug": plug} for plug, agent in enumerate(agents)))
    assert [bmc.switches_outlet for bmc in found] == [True, False, False]
