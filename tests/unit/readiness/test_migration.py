"""Whether each node can hand its guests to each other one, by what nodes of PVE 9.2 and OpenSSH 10.0 print."""

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.readiness.migration import ways
from tests.support.fake_site import NODES, fake_node, fake_observer, printed, rows

CHANGED = b"@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\r\nHost key verification failed.\r\n"
OVER = {"network": "10.1.2.0/24"}
BY_FILE = "-o UserKnownHostsFile=/etc/pve/nodes/n2/ssh_known_hosts -o GlobalKnownHostsFile=none"


class Peer:
    """A node with the address ``at`` in the migration network, whose logins to other nodes fail with ``fails``."""

    counted = b"65536\n"
    sshd = b"allowtcpforwarding yes\ndisableforwarding no\nallowstreamlocalforwarding yes\npermitopen any\n"

    def __init__(self, name: str, at: str = "", fails: bytes = b"", *, status: int = 255, file: bool = False) -> None:
        self.typed: list[str] = []
        self.node = fake_node(
            name, ssh=self._run, command=self._command, run_each=lambda lines: [*map(self._run, lines)]
        )
        self._at = at
        self._fails = fails
        self._file = file
        self._status = status

    def _command(self, *words: str) -> str:
        assert words[-5:] == ("pvecm", "mtunnel", "--migration_network", "10.1.2.0/24", "--get_migration_ip")
        if not self._at:
            raise ProtocolError(f"node {self.node.name}: could not get migration ip: no IP address configured")
        return self._at

    def _run(self, command: str) -> CommandResult:
        self.typed.append(command)
        if command.startswith("/usr/sbin/sshd -T "):
            return printed(self.sshd)
        if command.startswith("test "):
            return printed(status=0 if self._file else 1)
        return printed(self.counted, self._status if self._fails else 0, self._fails)


def asked(*peers: Peer, known_to_all: bool = True, guest: str = "vm:101", **options: dict[str, str]) -> tuple[str, str]:
    """Check a cluster of these nodes with these options."""
    nodes = [peer.node for peer in peers]
    known = {node.name: f"192.0.2.{number}" for number, node in enumerate(nodes, 1)} if known_to_all else {}
    answer = ways.ask(fake_observer(nodes=nodes, cluster=dict(addresses=known, options=options, guests=rows(guest))))
    return answer.verdict, answer.saw


@pytest.mark.parametrize("file", [True, False])
def test_a_node_logs_in_as_a_migration_does(file: bool) -> None:
    """At the address in the migration network where there is one, by the keys that PVE would go by, and asks nobody."""
    one = Peer("n1", "ip: '10.1.2.1'\n", file=file)
    other = Peer("n2", "ip: '10.1.2.2'\n", file=file)
    assert asked(one, other, migration=OVER)[0] == "yes"
    (login,) = (line for line in one.typed if " ssh " in line)
    assert login.startswith("head -c 65536 /dev/zero | timeout 8 ssh ")
    assert login.endswith("root@10.1.2.2 wc -c")
    assert "-o BatchMode=yes" in login
    assert (BY_FILE in login) is file


def test_without_a_migration_network_no_node_is_asked_for_its_address() -> None:
    """`pvecm` could not answer: guests move between the nodes' own addresses."""
    one = Peer("n1")
    other = Peer("n2")
    assert asked(one, other)[0] == "yes"
    assert asked(one, other, migration={"type": "insecure"})[0] == "yes"
    assert next(line for line in other.typed if " ssh " in line).endswith("root@192.0.2.1 wc -c")


def test_what_keeps_a_guest_from_being_moved_is_named() -> None:
    """A key that has changed, in ssh's last words; and a node without an address in the migration network."""
    assert asked(Peer("n1", fails=CHANGED), Peer("n2")) == (
        "no",
        "n1 to n2 (192.0.2.2): Host key verification failed.",
    )
    assert asked(Peer("n1", "ip: '10.1.2.1'\n"), Peer("n2"), migration=OVER) == (
        "no",
        "node n2: could not get migration ip: no IP address configured",
    )


def test_a_way_that_loses_large_packets_is_named() -> None:
    """The login passes, and what a guest consists of does not: ssh waits, until it is ended."""
    said = b"Warning: Permanently added '192.0.2.2' (ED25519) to the list of known hosts.\r\n"
    verdict, saw = asked(Peer("n1", fails=said, status=124), Peer("n2"))
    assert (verdict, saw.partition(";")[0]) == ("no", "n1 to n2 (192.0.2.2): 65536 bytes do not arrive in 8 s")


@pytest.mark.parametrize(("counted", "told"), [(b"0\n", "0"), (b"", "an unknown number")])
def test_what_was_not_counted_has_not_arrived(monkeypatch: pytest.MonkeyPatch, counted: bytes, told: str) -> None:
    """A login that ends well shows nothing by itself."""
    monkeypatch.setattr(Peer, "counted", counted)
    verdict, saw = asked(Peer("n1"), Peer("n2"))
    assert (verdict, saw.partition(";")[0]) == ("no", f"n2 to n1 (192.0.2.1): of 65536 bytes {told} arrived")


@pytest.mark.parametrize("greeting", [b"Welcome to n1\nToday: maintenance\n", b"Welcome to n1 "])
def test_a_node_that_greets_takes_no_vm_in(monkeypatch: pytest.MonkeyPatch, greeting: bytes) -> None:
    """All bytes arrive, and still a migration would read the greeting for the tunnel's first line, and end."""
    monkeypatch.setattr(Peer, "counted", greeting + b"65536\n")
    verdict, saw = asked(Peer("n1"), Peer("n2"))
    assert verdict == "no"
    assert "n2 to n1 (192.0.2.1): the login shell there prints 'Welcome to n1' before" in saw


@pytest.mark.parametrize(
    ("setting", "verdict"),
    [
        (b"allowtcpforwarding no\n", "no"),
        (b"allowtcpforwarding remote\n", "no"),
        (b"allowstreamlocalforwarding no\n", "no"),
        (b"disableforwarding yes\n", "no"),
        (b"permitopen none\n", "no"),
        (b"allowtcpforwarding local\n", "yes"),
        (b"", "yes"),
    ],
)
def test_the_target_must_forward_a_socket_for_the_source(setting: bytes, verdict: str) -> None:
    source = Peer("n1")
    target = Peer("n2")
    target.sshd = setting
    assert asked(source, target)[0] == verdict
    assert "/usr/sbin/sshd -T -C user=root,host=192.0.2.1,addr=192.0.2.1,laddr=192.0.2.2,lport=22" in target.typed


def test_containers_and_insecure_migrations_need_no_forwarding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Peer, "sshd", b"disableforwarding yes\n")
    assert asked(Peer("n1"), Peer("n2"), migration={"type": "insecure"})[0] == "yes"
    assert asked(Peer("n1"), Peer("n2"), guest="ct:101")[0] == "yes"


def test_a_node_that_is_nowhere_is_no_answer() -> None:
    """The inventory names one more than the cluster has, or PVE does not know its address yet."""
    assert asked(Peer("n1"), known_to_all=False) == ("cant_tell", "the cluster doesn't list an address of n1")


def test_after_a_boot_only_the_ways_from_and_to_that_node_are_tried() -> None:
    """All ways of 32 nodes would take minutes after every test."""
    peers = [Peer(name) for name in NODES]
    nodes = [peer.node for peer in peers]
    observer = fake_observer(nodes=nodes, cluster=dict(addresses={name: name for name in NODES}, options={}, guests={}))
    assert ways.ask_nodes(observer, Nodes(nodes[:1])).verdict == "yes"
    tried = [[line.split()[-3] for line in peer.typed if " ssh " in line] for peer in peers]
    assert tried == [["root@n2", "root@n3"], ["root@n1"], ["root@n1"]]
