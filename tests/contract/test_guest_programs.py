"""The Perl programs of test guests, run on this machine: the batch beside its simulated twin, and the agent."""

import base64
import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.site import Site
from pytest_pveha.staging.provision import batches
from pytest_pveha.staging.provision.batches import Batch, BatchState
from pytest_pveha.staging.provision.layout import OwnGuest
from tests.support.fake_site import fake_node
from tests.support.provision_kit import RUN, Played

PROGRAMS = Path(programs.__file__).parent
PERL = shutil.which("perl") or "perl"
CLOCK = LiveClock()
BATCH = Batch(OwnGuest("vm:9100", "pveha-test-9100", "pve1", "shared"), "pve1", RUN)


def perl(*words: str | Path, given: str = "", **more: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PERL, *words], input=given, capture_output=True, text=True, timeout=60, check=False, **more)


@pytest.fixture(scope="module", autouse=True)
def _whole_perl() -> None:
    if not shutil.which(PERL) or perl("-MJSON::PP", "-e1").returncode:
        pytest.skip("needs the package perl")


@pytest.mark.parametrize("name", ["batch.pl", "frames.pl", "guest_agent.pl", "guest_disk.pl", "ledger.pl"])
def test_program_compiles_without_a_warning(name: str) -> None:
    assert perl("-c", given=programs.text(name)).stderr == "- syntax OK\n"


@pytest.mark.parametrize("name", ["guest_init.sh", "container_init.sh"])
def test_init_is_valid_shell(name: str) -> None:
    subprocess.run(["sh", "-n", PROGRAMS / name], check=True)


@pytest.fixture(params=["real", "simulated"])
def site(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    def act(deadline: object, *words: str, input: str) -> str:
        if (done := perl(*words[1:], given=input)).returncode:
            raise ProtocolError(done.stderr)
        return done.stdout

    if request.param == "simulated":
        return Played().site
    node = fake_node("pve1")
    monkeypatch.setattr(node, "act", act)
    monkeypatch.setattr(batches, "FOLDERS", str(tmp_path))
    return replace(Played().site, nodes=Nodes([node]), clock=CLOCK)


def ended(site: Site) -> BatchState:
    deadline = site.clock.deadline(60)
    while (state := BATCH.state(site)).running and not deadline.expired():
        site.clock.sleep(0.02)
    return state


def test_batch_ends_at_its_first_failure_and_takes_words_as_they_are(site: Site) -> None:
    assert BATCH.cancel(site) == BatchState(False, False, (), (), 0, "")
    failing = ("sh", "-c", "echo no room; exit 3")
    BATCH.start(site, [("echo", "first"), failing, ("echo", "never")])
    assert ended(site) == BatchState(False, False, failing, (), 8, "no room\n")
    BATCH.start(site, [("echo", "$(a b); 'c'")])
    assert ended(site) == BatchState(False, True, (), (), 12, "$(a b); 'c'\n")


def test_cancelled_batch_ends_its_command_and_begins_no_other(site: Site) -> None:
    waiting = ("sleep", "5")
    if site.clock is CLOCK:
        waiting = ("timeout", "60", "sh", "-c", 'until [ -e "$0/cancelled" ]; do sleep 0.02; done', BATCH.folder)
    BATCH.start(site, [waiting, ("echo", "never")])
    while not BATCH.state(site).command:
        site.clock.sleep(0.02)
    with pytest.raises(ProtocolError, match="still running"):
        BATCH.start(site, [("true",)])
    BATCH.cancel(site)
    assert ended(site) == BatchState(False, False, waiting, (), 0, "")


@pytest.mark.slow
@pytest.mark.parametrize("site", ["real"], indirect=True)
@pytest.mark.parametrize("victim", ["$$", "$PPID"])
def test_command_that_was_cut_short_is_remembered(site: Site, victim: str) -> None:
    killed = ("sh", "-c", f"kill -KILL {victim}")
    BATCH.start(site, [killed])
    assert not ended(site).done
    BATCH.start(site, [("true",)])
    assert ended(site).cut == (killed,)


class Agent:
    """The agent on pipes, asked as Proxmox does it (qemu-server 9.2.6, QMPClient.pm)."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process

    def ask(self, command: str, arguments: dict[str, Any] | None = None, before: bytes = b"") -> dict[str, Any]:
        requests = (("sync-delimited", {"id": 77}), (command, arguments))
        lines = (json.dumps({"execute": f"guest-{name}", "arguments": given}) + "\n" for name, given in requests)
        self._process.stdin.write(before + "".join(lines).encode())
        self._process.stdin.flush()
        assert self._process.stdout.readline() == b'\xff{"return":77}\n'
        return json.loads(self._process.stdout.readline())

    def result(self, pid: int) -> dict[str, Any]:
        while not (result := self.ask("exec-status", {"pid": pid})["return"])["exited"]:
            CLOCK.sleep(0.01)
        return result


@contextmanager
def serving() -> Iterator[Agent]:
    words = ["timeout", "60", PERL, PROGRAMS / "guest_agent.pl", "serve", "-"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield Agent(process)


@pytest.fixture
def agent() -> Iterator[Agent]:
    with serving() as started:
        yield started


def encoded(content: bytes) -> str:
    return base64.b64encode(content).decode()


def test_agent_runs_a_program_and_tells_its_result_once(agent: Agent) -> None:
    given = encoded(bytes(range(256)) * 256)
    script = 'cat; echo "}\\"é" >&2; exit 3'
    pid = agent.ask("exec", {"path": "sh", "arg": ["-c", script], "input-data": given})["return"]["pid"]
    expected = {"exited": True, "exitcode": 3, "out-data": given, "err-data": encoded('}"é\n'.encode())}
    assert agent.result(pid) == expected
    assert "error" in agent.ask("exec-status", {"pid": pid})
    assert "Failed to execute child process" in agent.ask("exec", {"path": "no-such-program"})["error"]["desc"]


def test_agent_responds_while_a_program_hangs(agent: Agent) -> None:
    pid = agent.ask("exec", {"path": "sleep", "arg": ["60"]})["return"]["pid"]
    assert agent.ask("exec-status", {"pid": pid}) == {"return": {"exited": False}}
    agent.ask("exec", {"path": "sh", "arg": ["-c", f"kill -KILL {pid}"]})
    assert agent.result(pid) == {"exited": True, "signal": 9}


def test_agent_writes_and_reads_a_file(agent: Agent, tmp_path: Path) -> None:
    path = str(tmp_path / "file")
    content = encoded(b"\0\xff\n")
    handle = agent.ask("file-open", {"path": path, "mode": "wb"})["return"]
    agent.ask("file-write", {"handle": handle, "buf-b64": content})
    assert agent.ask("file-close", {"handle": handle}) == {"return": {}}
    handle = agent.ask("file-open", {"path": path})["return"]
    assert agent.ask("file-read", {"handle": handle})["return"] == {"count": 3, "buf-b64": content, "eof": True}


def test_agent_goes_on_after_broken_and_unknown_requests(agent: Agent) -> None:
    for broken in (b'{"execute": "guest-pi\n', b'{"a\xff', b"{nonsense}"):
        assert agent.ask("ping", before=broken) == {"return": {}}
    assert "error" in agent.ask("suspend-ram")
    told = agent.ask("get-time")["return"]
    assert isinstance(told, int)
    assert abs(told - CLOCK.now().utc) < 60 * SECOND
