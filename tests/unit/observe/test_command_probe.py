"""A program of the user's as a probe: what its end means, and that nothing of it outlives its call."""

from __future__ import annotations

import os
import select
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.clock import SECOND, LiveClock
from pytest_pveha.handles.guests.application import Client
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.observe.watchers.applications import CommandProbe
from pytest_pveha.observe.watchers.slow_probes import SlowProbes, slow_probes
from tests.support.fake_site import fake_observer

CLOCK = LiveClock()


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
    ],
)
def test_its_end_is_the_answer(script: str, keys: dict[str, Any], answer: str, tmp_path: Path) -> None:
    assert asked(shell(f"ulimit -c 0; {script}", tmp_path, **keys))[0] == answer


def test_a_missing_program_says_nothing_of_the_guest(tmp_path: Path) -> None:
    answer, why = asked(Client(("./pg_isready", "--password=hunter2"), tmp_path))
    assert (answer, why) == ("unknown", "pg_isready can't be run on this machine (No such file or directory)")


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
