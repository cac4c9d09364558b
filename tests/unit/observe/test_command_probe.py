"""A program of the user's as a probe: what its end means, and that nothing of it outlives its call."""

import errno
import os
import select
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import CantTell, SiteError
from pytest_pveha.cli.describe.applications import _RECIPES
from pytest_pveha.handles.guests.application import Client, Host
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.network import port_probe
from pytest_pveha.handles.wire import name_lookup
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.observe.condition import Wait
from pytest_pveha.observe.ha import PROBE_PATIENCE, answering
from pytest_pveha.observe.watchers.applications import CommandProbe
from pytest_pveha.observe.watchers.slow_probes import SlowProbes, slow_probes
from tests.support.fake_site import ManualClock, fake, fake_observer

CLOCK = LiveClock()
LOOPBACK = (socket.AF_INET, ("127.0.0.1", 0))


def shell(script: str, folder: Path, **keys: Any) -> Client:
    return Client(("sh", "-c", script), folder, **{"timeout": 30, **keys})


def asked(client: Client) -> tuple[str, str]:
    return CommandProbe(fake_observer(clock=CLOCK), "vm:101", client, 1).ask()


@pytest.mark.parametrize(
    ("script", "keys", "answer"),
    [
        ("exit 0", {}, "good"),
        ("exit 1", {}, "bad"),
        ("exit 1", {"expect": (0, 1)}, "good"),
        ("echo PONG", {"contains": "PONG"}, "good"),
        ("echo LOADING", {"contains": "PONG"}, "bad"),
        ("echo PONG; exit 2", {"contains": "PONG"}, "bad"),
        ("head -c 3000000 /dev/zero", {}, "good"),
        ("./not-installed", {}, "unknown"),
        ("kill -SEGV $$", {}, "unknown"),
        ("sh -c 'kill -KILL $$'; exit $?", {}, "unknown"),
        ("echo 'socket: Too many open files' >&2; exit 1", {}, "unknown"),
        ("echo 'db: Temporary failure in name resolution' >&2; exit 1", {"expect": (0, 1)}, "unknown"),
        ("echo 'connect: Connection refused' >&2; exit 1", {}, "bad"),
    ],
)
def test_its_end_is_the_answer(script: str, keys: dict[str, Any], answer: str, tmp_path: Path) -> None:
    assert asked(shell(f"ulimit -c 0; {script}", tmp_path, **keys))[0] == answer


def test_a_missing_program_says_nothing_of_the_guest(tmp_path: Path) -> None:
    answer, why = asked(Client(("./pg_isready", "--password=hunter2"), tmp_path))
    assert (answer, why) == ("unknown", "pg_isready can't be run on this machine (No such file or directory)")


def played(name: str, script: str, folder: Path) -> str:
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)
    return f"./{name}"


@pytest.mark.parametrize(
    ("program", "script", "answer"),
    [
        ("pg_isready", "exit 1", "bad"),
        ("pg_isready", "exit 2", "bad"),
        ("pg_isready", "exit 3", "unknown"),
        ("pg_isready", "echo 'Error: no client is installed' >&2; exit 1", "unknown"),
        ("curl", "exit 6", "unknown"),
        ("curl", "exit 7", "bad"),
        ("dig", "exit 9", "bad"),
        ("dig", "exit 10", "unknown"),
    ],
)
@pytest.mark.parametrize("wrapper", [(), ("timeout", "30")])
def test_a_known_client_may_have_made_no_attempt(
    program: str, script: str, answer: str, wrapper: tuple[str, ...], tmp_path: Path
) -> None:
    assert asked(Client((*wrapper, played(program, script, tmp_path)), tmp_path, timeout=30))[0] == answer


@pytest.mark.skipif(shutil.which("pg_isready") is None, reason="needs pg_isready")
@pytest.mark.parametrize(("option", "answer"), [("--timeout=5", "bad"), ("--dbname=sslmode=unheard-of", "unknown")])
def test_the_real_pg_isready_tells_a_closed_port_from_no_attempt(option: str, answer: str, tmp_path: Path) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        words = ("pg_isready", "--host", "127.0.0.1", "--port", str(closed.getsockname()[1]), option)
        assert asked(Client(words, tmp_path, timeout=30))[0] == answer


@pytest.mark.parametrize("port", sorted(_RECIPES))
@pytest.mark.parametrize("lacks", ["nothing", "the name", "a route"])
def test_no_probe_of_init_blames_the_guest_for_this_machine(
    port: int, lacks: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client only says that it has failed. The name was resolved earlier in the run."""

    def resolve(host: str, flags: int = 0) -> list[name_lookup.Way]:
        if flags or host != "db.example" or lacks == "the name":
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        return [LOOPBACK]

    def connect(*_: object) -> None:
        if lacks == "a route":
            raise OSError(errno.ENETUNREACH, "Network is unreachable")

    monkeypatch.setattr(name_lookup, "_FOUND", {"db.example": [LOOPBACK]})
    monkeypatch.setattr(name_lookup, "_ask", resolve)
    monkeypatch.setattr(port_probe, "_RESOLVER_PATIENCE", 30)
    monkeypatch.setattr(socket.socket, "connect", connect)
    program, *arguments = _RECIPES[port].line.format(host="db.example", port=port, place=f"db.example:{port}").split()
    client = Client((played(program, "exit 7", tmp_path), *arguments), tmp_path, timeout=30)
    assert asked(client)[0] == ("bad" if lacks == "nothing" else "unknown")


def test_a_ping_that_was_not_sent_is_no_silence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    played("ping", "echo 'ping: sendmsg: No buffer space available' >&2; exit 1", tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SiteError):
        Host("127.0.0.1").echoes(CLOCK, CLOCK.deadline(30))


def test_it_gets_no_secret_and_tells_none(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    SecretRef.parse("env:OUR_BMC")
    for name in ("OUR_BMC", "PVEHA_TOKEN_SECRET", "PGSERVICE"):
        monkeypatch.setenv(name, f"value-of-{name}")
    assert asked(shell("env >seen; echo hunter2; exit 3", tmp_path)) == ("bad", "sh ended with status 3")
    seen = [line for line in (tmp_path / "seen").read_text().splitlines() if "=value-of-" in line]
    assert seen == ["PGSERVICE=value-of-PGSERVICE"]


@pytest.mark.parametrize(("end", "timeout", "answer"), [("wait", 0.3, "bad"), ("exit 0", 30, "good")])
def test_its_children_end_with_it(end: str, timeout: float, answer: str, tmp_path: Path) -> None:
    """They hold a pipe open for as long as they live."""
    os.mkfifo(tmp_path / "pipe")
    pipe = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)
    try:
        script = f"trap '' TERM; exec 3>pipe; sleep 100 & {end}"
        assert asked(shell(script, tmp_path, timeout=timeout))[0] == answer
        assert select.select([pipe], [], [], 20)[0]
        assert os.read(pipe, 1) == b""
    finally:
        os.close(pipe)


@pytest.mark.slow
def test_two_calls_never_overlap(tmp_path: Path) -> None:
    """A readiness check may ask while the test's own probe does."""
    client = shell("mkdir running || exit 1; sleep 0.02; rmdir running", tmp_path)
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(asked, [client] * 8)) == [("good", "")] * 8


def test_a_slow_answer_is_good_and_its_whole_time_is_on_record(tmp_path: Path) -> None:
    observer = fake_observer(clock=CLOCK)
    guest = Guest("vm:101", "gold", None, (), clients=(shell("sleep 0.2", tmp_path, every=0.1),))
    probes = SlowProbes(observer)
    probes.watch(slow_probes(observer, guest))
    while probes.starting:
        CLOCK.sleep(0.02)
    probes.stop()
    (watch,), (streak,) = ([data for kind, data in observer.lines if kind == wanted] for wanted in ("watch", "samples"))
    assert (watch["what"], watch["period_ms"], watch["patience_ms"]) == ("command", 30_000, 30_000)
    assert streak["answer"] == "good"
    assert streak["first_end"] - streak["first"] >= 0.2 * SECOND


def test_it_follows_its_guest_to_a_new_address(tmp_path: Path) -> None:
    words = ("echo", "@192.0.2.1", "smtp://192.0.2.1:25", "192.0.2.10")
    client = Client(words, tmp_path, {"192.0.2.1": "192.0.2.7"}, contains="@192.0.2.7 smtp://192.0.2.7:25 192.0.2.10")
    assert asked(client) == ("good", "")


def test_no_fault_goes_on_only_because_a_probe_is_broken() -> None:
    clock = ManualClock(0, late_tasks=True)
    observer = fake_observer(clock=clock)
    probes = SlowProbes(observer)

    def trouble() -> str:
        probes._over = clock.now().mono > PROBE_PATIENCE * SECOND
        raise SiteError("it made no attempt")

    guest = Guest("vm:101", "gold", None, (), clients=(fake(Client, trouble=trouble, every=2.0, timeout=5.0),))
    observer.guest_answers.begin(probes, probes)
    probes.watch(slow_probes(observer, guest))
    responding = answering(Guests([guest]))
    assert not responding.ask(observer).final
    for task in clock.tasks:
        task.join()
    with pytest.raises(CantTell):
        Wait(responding, 960, observer).poll()
