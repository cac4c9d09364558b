"""Shells over pipes and the API through pvesh, with this machine's sh and Perl, and a pvesh of the test's own."""

import os
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError, Unreachable
from pytest_pveha.handles.wire.piped_shell import LocalMachine, PeerNode, PipedShell, own_ssh
from pytest_pveha.handles.wire.pvesh import Pvesh, PveshShell

PVESH = r"""#!/usr/bin/env perl
my $path = $ARGV[1];
if ($path eq "/none") { print STDERR "No 'get' handler defined for '$path'\n"; exit 1 }
die "it went wrong\n" if $path eq "/wrong";
print "a notice\n";
my $loaded = $INC{"PVE/API2.pm"} ? 1 : 0;
print $path eq "/text" ? "no JSON" : '{"loaded":' . $loaded . ',"words":"' . join("|", @ARGV) . '"}';
print "\n";
"""


def program(folder: Path, name: str, script: str) -> None:
    (folder / name).write_text(script)
    (folder / name).chmod(0o755)


@pytest.fixture
def tools(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder whose programs come first."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("PERL5LIB", str(tmp_path))
    return tmp_path


@pytest.fixture
def shell() -> Iterator[PipedShell]:
    with closing(PipedShell("here", LocalMachine(), LiveClock())) as opened:
        yield opened


@pytest.fixture(params=[True, False], ids=["preloaded", "plain"])
def api(request: pytest.FixtureRequest, tools: Path) -> Iterator[Pvesh]:
    if shutil.which("perl") is None:
        pytest.skip("needs perl")
    program(tools, "pvesh", PVESH)
    (tools / "PVE").mkdir()
    (tools / "PVE" / "API2.pm").write_text("1;\n" if request.param else "die;\n")
    with closing(Pvesh({"n1": PveshShell("n1", LocalMachine(), LiveClock())})) as opened:
        assert opened.get("/version").value["loaded"] == request.param
        yield opened


def test_a_command_has_its_own_status_and_streams(shell: PipedShell) -> None:
    result = shell.run("head -c 300000 /dev/zero; echo bad >&2; exit 3")
    assert (result.exit_status, len(result.stdout), result.stderr) == (3, 300000, b"bad\n")
    assert shell.run("echo next").stdout == b"next\n"


def test_a_command_that_acts_is_not_run(shell: PipedShell, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="only reads"):
        shell.run(f"touch {tmp_path}/made", acts=True)
    assert not (tmp_path / "made").exists()


def test_a_command_that_hangs_costs_only_its_deadline(shell: PipedShell) -> None:
    with pytest.raises(Unreachable, match="deadline"):
        shell.run("sleep 30", deadline=LiveClock().deadline(0.1))
    assert shell.run("echo next").stdout == b"next\n"


@pytest.mark.parametrize(
    ("says", "error"), [("Host key verification failed.", AuthRefused), ("No route to host", Unreachable)]
)
def test_a_node_that_fails_is_tried_once(tools: Path, says: str, error: type[SiteError]) -> None:
    program(tools, "ssh", f"#!/bin/sh\necho try >> {tools}/tries; echo '{says}' >&2; exit 255\n")
    shell = PipedShell("n2", PeerNode(LocalMachine(), "n2", "192.0.2.2", by_file=True), LiveClock())
    for _ in range(2):
        with pytest.raises(error, match=says):
            shell.run("true")
    assert (tools / "tries").read_text() == "try\n"


@pytest.mark.parametrize("by_file", [True, False])
def test_the_hop_reads_the_host_keys_that_proxmox_reads(by_file: bool) -> None:
    words = PeerNode(LocalMachine(), "n2", "192.0.2.2", by_file=by_file).words(["sh"])
    own = ["UserKnownHostsFile=/etc/pve/nodes/n2/ssh_known_hosts", "GlobalKnownHostsFile=none"]
    assert [word for word in words if "KnownHostsFile" in word] == own * by_file


def test_pvesh_gets_names_as_they_are(api: Pvesh) -> None:
    """Neither a shell nor Perl reads anything into them."""
    reply = api.get("/nodes/n1/a%20b", schedule="*/15 $HOME `id` it's; @x", full=True)
    assert reply.value["words"] == "get|/nodes/n1/a b|--output-format|json|--schedule=*/15 $HOME `id` it's; @x|--full=1"


def test_errors_of_pvesh_have_the_status_of_the_api(api: Pvesh) -> None:
    for path, status, words in (("/none", 501, "handler"), ("/wrong", 500, "went wrong"), ("/text", None, "no JSON")):
        with pytest.raises(ProtocolError, match=words) as raised:
            api.get(path)
        assert raised.value.status == status


def test_pvesh_sends_nothing_but_get() -> None:
    api = Pvesh({})
    for send in (api.post, api.put, api.delete, api.query):
        with pytest.raises(SiteError, match="only reads"):
            send("/nodes/n1/status")


@pytest.mark.parametrize(
    ("given", "configured", "may", "user"),
    [
        ("", "admin", "admin", "admin"),
        ("", "admin", "root", "admin"),
        ("root", "admin", "root", "root"),
        ("", "me", "me", "me"),
        ("", "me", "root", "root"),
    ],
)
def test_the_user_is_that_of_ssh(
    tools: Path, monkeypatch: pytest.MonkeyPatch, given: str, configured: str, may: str, user: str
) -> None:
    """Root is next only if this machine's user is refused. The real ssh reads the file, and connects nowhere."""
    (tools / "config").write_text(f"Host hv1\n User {configured}\n ConnectTimeout 45\n")
    login = "exec sh" if may == configured else "echo 'Permission denied (publickey).' >&2; exit 255"
    program(tools, "ssh", f'#!/bin/sh\ncase " $* " in *" -G "*) exec {shutil.which("ssh")} "$@";; esac\n{login}\n')
    monkeypatch.setattr("pytest_pveha.handles.wire.piped_shell._own_name", lambda: "me")
    with closing(own_ssh(given, "hv1", ["-F", str(tools / "config")], LiveClock(), asks=False)) as way:
        assert way.who == f"{user}@hv1"
        if may == configured:
            words = way.words(["id"])
            assert (words[-2:], "ConnectTimeout=10" in words) == (["hv1", "sudo -n id"], False)
