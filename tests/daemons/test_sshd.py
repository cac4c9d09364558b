"""The SSH client, our handles and testinfra against OpenSSH's sshd and the simulated nodes' servers: the same cases.

What only a laboratory can do, cables pulled and processes ended, is asked of the real one alone.
"""

import hashlib
import shutil
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from clusters import CLOCK, eventually, give_sshd, host_key, make_key, target
from lab import AMPLE, Lab, Machine, needs, tool
from worlds import booted_anew, embedded_site

from pytest_pveha.base.clock import SECOND, Clock, Deadline
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.node import BOOT_ID, PROCESSES, Node
from pytest_pveha.handles.wire import ssh as ssh_module
from pytest_pveha.handles.wire.ssh import Ssh, SshTarget, quote
from pytest_pveha.handles.wire.testinfra_host import host_over

REAL = [pytest.mark.daemons, needs("sshd", "ssh-keygen")]

PATIENCE = 3.0
"""Seconds given to what gets no answer."""


class Bench:
    """A host with sshd, one behind it that only it reaches, and clients of both on the controller."""

    def __init__(self, lab: Lab, key: Path) -> None:
        self.lab = lab
        self.key = key
        lab.network("behind")
        self.host = lab.machine("host", {"mgmt": "10.77.0.61/24", "behind": "10.78.0.61/24"})
        self.far = lab.machine("far", {"behind": "10.78.0.62/24"})
        for machine in (self.host, self.far):
            give_sshd(machine, key)
            self.boot(machine)
        self.clients: list[Ssh] = []

    def boot(self, machine: Machine) -> None:
        """It runs, and its sshd with it."""
        machine.start()
        machine.daemon("/usr/sbin/sshd", "-D", "-e")
        eventually(lambda: "LISTEN" in machine.run("ss", "-Hltn", "sport = :22"), AMPLE)

    def ssh(self, **changes: Any) -> Ssh:
        """A client of the host."""
        self.clients.append(Ssh(target(self.host, "mgmt", **{"key": self.key, **changes}), CLOCK))
        return self.clients[-1]

    def count(self, name: str) -> int:
        """How often a command that leaves a line in that file there has run."""
        path = self.host.path(f"/srv/{name}")
        return len(path.read_text().splitlines()) if path.exists() else 0

    def power_cycle(self) -> None:
        """The host lost its power and has it again."""
        self.host.cut_power()
        self.boot(self.host)

    def mend(self) -> None:
        """All is as it was."""
        for client in self.clients:
            client.close()
        self.clients.clear()
        self.lab.plug("host", "mgmt", connected=True)
        for left in self.host.path("/srv").iterdir():
            left.unlink()


@pytest.fixture(scope="module")
def bench_started(lab: Lab, key: Path) -> Bench:
    return Bench(lab, key)


@pytest.fixture
def bench(lab: Lab, bench_started: Bench) -> Iterator[Bench]:
    """Both hosts answer; the test is on the controller's network."""
    with lab.inside("controller"):
        yield bench_started
        bench_started.mend()


def within(seconds: float = AMPLE) -> Any:
    """A deadline from now."""
    return CLOCK.deadline(seconds)


def real(test: Any) -> Any:
    """The mark of a test for which there must be a laboratory."""
    for mark in REAL:
        test = mark(test)
    return test


# --- the same cases on both -------------------------------------------------------------------------------------------


FILES = " ".join(f"/etc/{name}" for name in ("ran", "hung", "cut", "went-on", "big", "notes"))


@dataclass
class Place:
    """A host with an SSH server, and clients of it."""

    target: SshTarget
    clock: Clock
    power_cycle: Callable[[], None]
    clients: list[Ssh] = field(default_factory=list)

    def ssh(self, **changes: Any) -> Ssh:
        """A client of the host."""
        self.clients.append(Ssh(replace(self.target, **changes), self.clock))
        return self.clients[-1]

    def within(self, seconds: float = AMPLE) -> Deadline:
        """A deadline from now."""
        return self.clock.deadline(seconds)

    def count(self, name: str) -> int:
        """How often a command that leaves a line in that file there has run."""
        return self.ssh().run(f"cat /etc/{name}", deadline=self.within()).stdout.count(b"\n")

    def close(self) -> None:
        """No connection is left, nor any file."""
        self.ssh().run(f"rm -f {FILES}", deadline=self.within())
        for client in self.clients:
            client.close()
        self.clients.clear()


@pytest.fixture(scope="module")
def simulated_started() -> Iterator[Place]:
    with embedded_site() as site:
        yield Place(site.nodes["pve1"].ssh.target, site.clock, lambda: booted_anew(site, "pve1"))


@pytest.fixture(params=["simulated", pytest.param("sshd", marks=REAL)])
def place(request: pytest.FixtureRequest) -> Iterator[Place]:
    """A host that answers; the test is on a network from which it can be reached."""
    if request.param == "simulated":
        found: Place = request.getfixturevalue("simulated_started")
    else:
        bench: Bench = request.getfixturevalue("bench")
        found = Place(target(bench.host, "mgmt", bench.key), CLOCK, bench.power_cycle)
    yield found
    found.close()


def test_only_the_expected_host_key_is_let_pass(place: Place, tmp_path: Path) -> None:
    """An unknown key and a changed one are refused, with the fingerprint that OpenSSH's own tool prints of it."""
    assert place.ssh().run("true", deadline=place.within()).exit_status == 0
    own = tmp_path / "own.pub"
    own.write_text(place.target.host_keys[0])
    printed = tool("ssh-keygen", "-lf", str(own)).split()[1]
    known = tmp_path / "known_hosts"
    known.write_text("")
    make_key(tmp_path / "stranger")
    stranger = " ".join((tmp_path / "stranger.pub").read_text().split()[:2])
    for said, changes in (
        ("is unknown", {"host_keys": (), "known_hosts": known}),
        ("is another one", {"host_keys": (stranger,)}),
    ):
        with pytest.raises(AuthRefused, match=said) as refused:
            place.ssh(**changes).run("touch /etc/ran", deadline=place.within(), acts=True)
        assert printed in str(refused.value)
    assert place.ssh().run("test -e /etc/ran", deadline=place.within()).exit_status == 1


def test_known_hosts_as_openssh_wrote_it(place: Place, tmp_path: Path) -> None:
    """What ssh-keyscan prints, plain and hashed by ssh-keygen, lets the host pass."""
    known = tmp_path / "known_hosts"
    scanned = tool("ssh-keyscan", "-t", "ed25519", "-p", str(place.target.port), place.target.host).splitlines()
    known.write_text("".join(f"{line}\n" for line in scanned if not line.startswith("#")))  # Debian 13's adds comments
    assert place.target.host_keys[0] in known.read_text()
    assert place.ssh(host_keys=(), known_hosts=known).run("true", deadline=place.within()).exit_status == 0
    tool("ssh-keygen", "-q", "-H", "-f", str(known))
    assert place.target.host not in known.read_text()
    assert place.ssh(host_keys=(), known_hosts=known).run("true", deadline=place.within()).exit_status == 0


def test_a_stranger_is_not_let_in(place: Place, tmp_path: Path) -> None:
    """A key that the server does not know, and a user that it does not, are AuthRefused."""
    make_key(tmp_path / "stranger")
    for changes in ({"key": tmp_path / "stranger"}, {"user": "nobody-here"}):
        with pytest.raises(AuthRefused, match="refused us"):
            place.ssh(**changes).run("true", deadline=place.within())


def test_four_megabytes_on_stderr(place: Place) -> None:
    """Both streams come whole, however much is on either, with input going the other way."""
    client = place.ssh()
    client.run("cat >/etc/big", deadline=place.within(), input=b"y" * 4_000_000)
    done = client.run("cat /etc/big >&2; cat; exit 3", deadline=place.within(), input=b"x" * 3_000_000)
    assert (len(done.stderr), len(done.stdout), done.exit_status) == (4_000_000, 3_000_000, 3)


def test_a_hung_command_ends_at_its_deadline(place: Place) -> None:
    """It is left alone, the next one goes by a new connection, and it ran once."""
    client = place.ssh()
    client.run("true", deadline=place.within())
    begin = place.clock.now().mono
    with pytest.raises(Unreachable, match=r"did not answer within the deadline.*unknown whether it ran"):
        client.run("echo >>/etc/hung; sleep 61", deadline=place.within(2), acts=True)
    assert 1.9 < (place.clock.now().mono - begin) / SECOND < AMPLE / 2
    assert client.run("hostname", deadline=place.within()).exit_status == 0
    assert place.count("hung") == 1


SHUT = """table inet shut {
  chain from { type filter hook input priority 0; policy accept; tcp dport 22 counter drop; }
  chain to { type filter hook output priority 0; policy accept; tcp sport 22 counter drop; }
}
"""


def test_a_host_that_nobody_reaches_in_mid_command(place: Place) -> None:
    """A command that shuts its own connection out goes on and runs once; whether it ran is not guessed; no other one
    is sent meanwhile, and the next one after it is."""
    client = place.ssh()
    client.run("true", deadline=place.within())
    line = "echo >>/etc/cut; nft -f -; sleep 12; nft delete table inet shut; echo >>/etc/went-on"
    with pytest.raises(Unreachable, match="unknown whether it ran"):
        client.run(line, deadline=place.within(4), acts=True, input=SHUT.encode())
    with pytest.raises(Unreachable, match="was not sent"):
        client.run("echo >>/etc/cut", deadline=place.within(1), acts=True)
    deadline = place.within()
    while not _answers(client, place):
        assert not deadline.expired()
    assert (place.count("cut"), place.count("went-on")) == (1, 1)


def _answers(client: Ssh, place: Place) -> bool:
    try:
        return client.run("test -s /etc/went-on", deadline=place.within(2)).exit_status == 0
    except Unreachable:
        return False


def test_what_a_node_says_of_itself(place: Place) -> None:
    """Names, processes and clock are the host's own; another boot has another boot id, and is reached anew."""
    client = place.ssh()
    node = Node(place.target.name, client, None, place.clock, ())
    before = node.boot_id(place.within())
    machine = node.machine_id(place.within())
    assert node.host_name(place.within()) == place.target.name
    assert len(machine) == 32
    assert node.pids(place.within()) >= {1}
    offset = node.clock_offset(place.within())
    assert abs(offset.offset) <= offset.error + 0.01
    place.power_cycle()
    assert node.boot_id(place.within()) != before
    assert node.machine_id(place.within()) == machine


def test_facts_over_our_connection(place: Place) -> None:
    """testinfra tells files, packages and the system of that host, and a hung command of its ends at its deadline."""
    client = place.ssh()
    client.run("cat >/etc/notes", deadline=place.within(), input="größe: 1\n".encode())
    host = host_over(client, place.clock, per_command=AMPLE)
    assert host.file("/etc/notes").content_string == "größe: 1\n"
    assert not host.file("/etc/nothing").exists
    assert host.file("/etc/hostname").content_string == f"{place.target.name}\n"
    assert not host.package("no-such-package").is_installed
    assert (host.system_info.type, host.system_info.distribution) == ("linux", "debian")
    assert host.run("echo %s", "a b").stdout == "a b\n"
    assert host.run("false").rc == 1
    with pytest.raises(Unreachable, match="deadline"):
        host_over(client, place.clock, per_command=1).run("sleep 62")


OF_ROOT = ("root", "root", 0o644)


def test_a_nodes_testinfra_host(place: Place) -> None:
    """The common modules of ``node.host`` tell of accounts, files, processes, the kernel, cards and mounts."""
    host = Node(place.target.name, place.ssh(), None, place.clock, ()).host
    assert (host.user("root").uid, host.user("root").home, host.user("www-data").group) == (0, "/root", "www-data")
    assert not host.user("nobody-here").exists
    assert (host.group("www-data").gid, host.group("nobody-here").exists) == (33, False)

    place.ssh().run("umask 022; echo server ntp1 iburst >/etc/notes", deadline=place.within())
    notes = host.file("/etc/notes")
    assert (notes.is_file, notes.is_directory, notes.user, notes.group, notes.mode) == (True, False, *OF_ROOT)
    assert (notes.size, notes.sha256sum) == (19, hashlib.sha256(b"server ntp1 iburst\n").hexdigest())
    assert notes.contains(r"^server[[:space:]]\+ntp[0-9] ")
    assert not notes.contains("ntp[0-9]+")  # a plus is one, in a basic expression
    assert "hostname" in host.file("/etc").listdir()
    assert host.file("/bin/ps").linked_to == "/usr/bin/ps"

    first = host.process.get(pid=1)
    assert first.args
    assert first.user == "root"  # asked later, of the process that began at the same moment
    assert [each.pid for each in host.process.filter(comm="sshd")]
    assert host.process.filter(comm="frobnicator") == []

    assert host.sysctl("kernel.hostname") == place.target.name
    with pytest.raises(ProtocolError, match=r"sysctl -n kernel.nonsense` ended with .*cannot stat /proc/sys/kernel"):
        host.sysctl("kernel.nonsense")
    assert "127.0.0.1" in host.interface("lo").addresses
    assert host.interface("lo").link[0]["mtu"] == 65536
    assert "lo" in host.interface.names()
    assert not host.interface("nonesuch").exists
    assert host.mount_point("/").exists
    assert not host.mount_point("/nonesuch").exists


# --- the real one alone -----------------------------------------------------------------------------------------------


@real
def test_a_host_installed_anew_is_refused(bench: Bench) -> None:
    """After a reinstallation a client that knew the old key runs nothing there."""
    client = bench.ssh()
    client.run("true", deadline=within())
    bench.host.cut_power()
    give_sshd(bench.host, bench.key)
    bench.boot(bench.host)
    with pytest.raises(AuthRefused, match="is another one"):
        client.run(quote("touch", "/srv/ran"), deadline=within(), acts=True)
    assert not bench.host.path("/srv/ran").exists()


@real
def test_through_a_jump_host(bench: Bench) -> None:
    """A host that only the jump host reaches answers; both keys are checked; a hung command there is bounded."""
    jump = target(bench.host, "mgmt", bench.key, name="jump")
    far = Ssh(target(bench.far, "behind", bench.key, jump=jump), CLOCK)
    bench.clients.append(far)
    assert far.run("hostname", deadline=within()).stdout == b"far\n"
    assert Node("far", far, None, CLOCK, ()).host.file("/etc/hostname").content_string == "far\n"
    with pytest.raises(Unreachable, match="deadline"):
        far.run("sleep 600", deadline=within(1))
    assert far.run("hostname", deadline=within()).stdout == b"far\n"
    for changes in (
        {"host_keys": (host_key(bench.host),)},
        {"jump": target(bench.host, "mgmt", bench.key, host_keys=())},
    ):
        client = Ssh(target(bench.far, "behind", bench.key, **{"jump": jump, **changes}), CLOCK)
        with pytest.raises(AuthRefused, match="host key"):
            client.run("true", deadline=within())
        client.close()
    nobody = Ssh(target(bench.far, "behind", bench.key, jump=jump, host="10.78.0.61", port=23), CLOCK)
    with pytest.raises(Unreachable, match=r"the jump host jump .* cannot connect to it"):
        nobody.run("true", deadline=within())
    nobody.close()


@pytest.fixture
def jumbo(lab: Lab, bench: Bench) -> Iterator[Callable[[int], None]]:
    """Sets how large a packet the far host's switch port lets through; all cards there send 9000 bytes."""
    cards = [("far", "eth0"), ("host", "eth1")]
    ports = [lab.port(name, "behind") for name, _ in cards]

    def cards_send(size: int) -> None:
        for name, card in cards:  # one packet at a time: what is cut up on the way would pass
            at_once = ("gso_max_segs", "1" if size > 1500 else "65535")
            tool("ip", "-n", lab.machines[name].namespace, "link", "set", card, "mtu", str(size), *at_once)

    def port_takes(size: int, which: str = ports[0]) -> None:
        tool("ip", "-n", lab.switch, "link", "set", which, "mtu", str(size))

    cards_send(9000)
    port_takes(9000, ports[1])
    yield port_takes
    cards_send(1500)
    for port in ports:
        port_takes(1500, port)


@real
def test_large_packets_that_get_lost_keep_guests_from_moving(bench: Bench, jumbo: Callable[[int], None]) -> None:
    """Where a port takes less than the cards send, a login passes or hangs, by how much less; a guest never passes."""
    folder = bench.host.path("/etc/ssh")
    make_key(folder / "own")
    with bench.far.path("/etc/ssh/authorized_keys").open("a") as allowed:
        allowed.write((folder / "own.pub").read_text())
    (folder / "ssh_config").write_text("IdentityFile /etc/ssh/own\n")
    (folder / "ssh_known_hosts").write_text(f"far {host_key(bench.far)}\n")
    node = Node("host", bench.ssh(), None, CLOCK, ())

    def refused() -> str:
        return migration.refusals(node, {"far": (bench.far.addresses["behind"], False)})["far"]

    jumbo(9000)
    assert refused() == ""
    login = f"timeout 3 ssh -o BatchMode=yes -o HostKeyAlias=far root@{bench.far.addresses['behind']} true"
    for size, passes in ((2000, 0), (1500, 124)):
        jumbo(size)
        assert bench.ssh().run(login, deadline=within()).exit_status == passes
        assert "packets of full size get lost" in refused()


@real
@pytest.mark.parametrize("shell", ["bash", "tcsh"])
def test_a_host_that_greets(bench: Bench, shell: str) -> None:
    """What root's login shell prints before each command is no part of what the node says, nor of a file's content."""
    if not (found := shutil.which(shell)):
        pytest.skip(f"{shell} is not installed here")
    greeting = "echo Welcome to this node; " + ("mesg n; echo careful >&2; set -x" if shell == "bash" else "mesg n")
    read_first = str(Path(f"~root/.{shell}rc").expanduser())
    bench.host.path(read_first).write_text(f"{greeting}\n")
    bench.host.run("usermod", "-s", found, "root")
    try:
        said = tool(
            "ssh", "-i", str(bench.key), "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
            f"root@{bench.host.addresses['mgmt']}", "echo own",
        )  # fmt: skip
        assert said == "Welcome to this node\nown\n"  # it does greet whoever asks otherwise
        client = bench.ssh()
        node = Node("host", client, None, CLOCK, ())
        for acts, reads in ((False, False), (True, False), (False, True)):
            done = client.run("printf '\\0half'; echo oops >&2; exit 3", deadline=within(), acts=acts, reads=reads)
            assert (done.exit_status, done.stdout, done.stderr) == (3, b"\0half", b"oops\n")
        assert client.run("cat", deadline=within(), input=b"x" * 3_000_000).stdout == b"x" * 3_000_000
        node.act(within(), "mkdir", "/srv/lease")
        node.disk.overwrite("/srv/lease/holder", "us\n", within())
        assert node.disk.names("/srv/lease", within()) == ["holder"]
        assert node.disk.read("/srv/lease/holder", within()) == "us\n"
        assert client.run("kill -9 $$", deadline=within()).exit_status == -1
        assert host_over(client, CLOCK, per_command=AMPLE).run("[[ -d /srv/lease ]] && echo it is").stdout == "it is\n"
    finally:
        bench.host.run("usermod", "-s", "/bin/bash", "root")
        bench.host.run("rm", "-rf", "/srv/lease", read_first)


@real
def test_a_command_ended_by_a_signal(bench: Bench) -> None:
    """It has status -1 where the link stands: sshd names the signal and no status."""
    client = bench.ssh()
    assert client.run("kill -9 $$", deadline=within()).exit_status == -1
    assert client.run("hostname", deadline=within()).stdout == b"host\n"


@real
@pytest.mark.parametrize("acts", [True, False], ids=["acts", "reads"])
def test_a_link_cut_in_mid_command(bench: Bench, acts: bool) -> None:
    """It is told that the command had gone out, whether it ran is not guessed, and it runs once, link or no link."""
    client = bench.ssh()
    client.run("true", deadline=within())
    failed: list[SiteError] = []

    def run() -> None:
        try:
            client.run("echo >>/srv/cut; sleep 2; echo >>/srv/went-on", deadline=within(6), acts=acts)
        except SiteError as error:
            failed.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    eventually(lambda: bench.count("cut") == 1, AMPLE)
    bench.lab.plug("host", "mgmt", connected=False)
    thread.join()
    assert "unknown whether it ran" in str(failed[0]) if acts else "its result is lost" in str(failed[0])
    with pytest.raises(Unreachable, match=r"was not sent|No route to host|unreachable"):
        client.run("echo >>/srv/cut", deadline=within(1), acts=acts)
    bench.lab.plug("host", "mgmt", connected=True)
    eventually(lambda: bench.count("went-on") == 1, AMPLE)  # it had not been told of the cut
    assert client.run("hostname", deadline=within()).stdout == b"host\n"
    assert bench.count("cut") == 1


@real
def test_a_host_without_power_in_mid_command(bench: Bench) -> None:
    """Nothing answers and nothing refuses: the deadline ends it, and its next life is reached anew."""
    client = bench.ssh()
    client.run("true", deadline=within())
    bench.host.cut_power()
    with pytest.raises(Unreachable, match="did not answer within the deadline"):
        client.run(quote("touch", "/srv/ran"), deadline=within(PATIENCE), acts=True)
    bench.boot(bench.host)
    assert client.run("hostname", deadline=within()).stdout == b"host\n"
    assert not bench.host.path("/srv/ran").exists()


@real
def test_a_restarted_sshd_is_reached_anew(bench: Bench) -> None:
    """A connection that the other side closed meanwhile costs nothing: the next command is sent once, by a new one."""
    client = bench.ssh()
    client.run("true", deadline=within())
    bench.host.run("pkill", "-f", "sshd: root", check=False)
    eventually(lambda: not bench.host.run("pgrep", "-f", "sshd: root", check=False), AMPLE)
    client.run("echo >>/srv/once", deadline=within(), acts=True)
    assert bench.count("once") == 1


@real
def test_an_idle_connection_is_kept_alive(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """While nobody asks anything packets go over the connection, often enough for a firewall to remember it."""
    monkeypatch.setattr(ssh_module, "KEEPALIVE_SECONDS", 1)
    client = bench.ssh()
    client.run("true", deadline=within())

    def sent() -> int:
        told = bench.host.run("ss", "-Hti", "state", "established", "sport = :22")
        return int(told.partition("segs_in:")[2].split()[0])

    before = sent()
    eventually(lambda: sent() >= before + 4, AMPLE, "the connection is used though idle")
    pids = bench.host.run("pgrep", "-f", "sshd: root")
    assert client.run("hostname", deadline=within()).stdout == b"host\n"
    assert bench.host.run("pgrep", "-f", "sshd: root") == pids  # by the same connection


@real
def test_facts_of_its_own_machine(bench: Bench) -> None:
    """testinfra tells files, packages, processes and the system of that host, over the one connection there is."""
    client = bench.ssh()
    bench.host.path("/srv/größe.cfg").write_text("migration: secure\n", "utf-8")
    host = host_over(client, CLOCK, per_command=AMPLE)
    assert host.file("/srv/größe.cfg").content_string == "migration: secure\n"
    assert host.file("/etc/hostname").content_string == "host\n"
    assert host.package("openssh-server").is_installed
    assert not host.package("pve-ha-manager").is_installed
    assert host.system_info.distribution
    assert host.process.filter(user="root", comm="sshd")
    assert not host.process.filter(comm="corosync")  # which others run on this machine, and not there
    assert host.socket("tcp://0.0.0.0:22").is_listening
    assert host.run("echo %s", "a b").stdout == "a b\n"
    assert bench.host.run("pgrep", "-c", "-f", "sshd: root@notty").strip() == "1"
    hung = host_over(client, CLOCK, per_command=1)
    with pytest.raises(Unreachable, match="deadline"):
        hung.run("sleep 600")
    bench.host.run("pkill", "-x", "sleep", check=False)


@real
def test_a_node_is_that_host(bench: Bench) -> None:
    """Boot id, names, processes and clock of our handle are the host's own."""
    client = bench.ssh()
    node = Node("host", client, None, CLOCK, ())
    assert node.boot_id(within()) == bench.host.run("cat", "/proc/sys/kernel/random/boot_id").strip()
    assert node.host_name(within()) == "host"
    assert node.machine_id(within()) == bench.host.path("/etc/machine-id").read_text().strip()
    assert node.pids(within()) >= {1}
    assert node.processes(within()).ages == {}
    told = node.ask_all(within(), PROCESSES, BOOT_ID)
    assert (told.of(PROCESSES).ages, told.of(PROCESSES).boot_id) == ({}, told.of(BOOT_ID))
    offset = node.clock_offset(within())
    assert abs(offset.offset) <= offset.error + 0.01


# --- sudo -------------------------------------------------------------------------------------------------------------


def as_sudoer(bench: Bench, rule: str) -> Ssh:
    """Return a client that logs in as a user with this rule in the host's own sudoers."""
    if "pveha:" not in bench.host.path("/etc/passwd").read_text():
        for name, line in (("passwd", "pveha:x:64000:64000::/:/bin/sh"), ("shadow", "pveha:*:20000:0:99999:7:::")):
            with bench.host.path(f"/etc/{name}").open("a") as file:
                file.write(f"{line}\n")
    sudoers = bench.host.path("/etc/sudoers.d/pveha")
    sudoers.write_text(f"{rule}\n")
    sudoers.chmod(0o440)
    return bench.ssh(user="pveha", sudo=True)


@real
@needs("sudo")
def test_everything_runs_as_root_through_sudo(bench: Bench) -> None:
    """Commands with input and status, the kept shell, files and testinfra; faults still learn our way to the node."""
    ssh = as_sudoer(bench, "pveha ALL=(root) NOPASSWD: ALL")
    node = Node("host", ssh, None, CLOCK, ())
    done = ssh.run("id -u; cat; exit 3", deadline=within(), acts=True, input=b"it's")
    assert (done.exit_status, done.stdout, done.stderr) == (3, b"0\nit's", b"")
    assert [node.command(within(), "id", "-un") for _ in range(2)] == ["root\n"] * 2
    node.disk.write("/srv/undo.sh", "true\n", within())
    assert bench.host.path("/srv/undo.sh").stat().st_uid == 0
    assert node.host.check_output("id -un") == "root"
    assert node.command(within(), "printenv", "SSH_CONNECTION").split()[2:] == ["10.77.0.61", "22"]


@real
@needs("sudo")
@pytest.mark.parametrize("rule", ["", "pveha ALL=(root) ALL", "pveha ALL=(root) NOPASSWD: /usr/bin/sh"])
def test_a_missing_right_to_sudo_gives_one_message(bench: Bench, rule: str) -> None:
    """It has the rule to add, whichever way the command would have taken."""
    ssh = as_sudoer(bench, rule)
    for reads in (True, False):
        with pytest.raises(AuthRefused, match=r"pveha ALL=\(root\) NOPASSWD: ALL"):
            ssh.run("echo >>/srv/ran", deadline=within(), reads=reads, acts=not reads)
    assert bench.count("ran") == 0
