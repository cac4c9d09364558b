"""``pveha watch`` as a user types it: it measures an update, changes nothing, and never harms the user's command."""

import json
import os
import pty
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.cli import main, parsed
from pytest_pveha.handles.cluster.cluster_lease import ClusterLease
from pytest_pveha.handles.sim_client.process import Embedded, start
from pytest_pveha.inventory import load
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.user_command import UserCommand
from pytest_pveha.sim.defects import DEFECTS
from tests.corpus.journals import keep, keep_planted
from tests.proof.mutants.sites import SITES
from tests.support import whole_run
from tests.support.proofs import shown_in
from tests.support.updates import NEW, planted
from tests.support.verdict_schema import validate_verdict
from tests.support.warm_start import Ended, run
from tests.support.whole_run import Place

BACKSTOP = 240
"""Real seconds after which a process that hangs fails the test."""

READS = re.compile(
    r"(cat|cmp|date \+|dpkg-query|echo|getent|grep|head|ls|ps|sha256sum|stat|test|true|uname|udevadm test-builtin"
    r"|corosync-(cfgtool -s$|cmapctl runtime|quorumtool -s$)|ip (-\w+ )*link show|iptables -S$|nft list"
    r"|journalctl (?!.*--(vacuum|rotate|flush|sync))|systemctl (is-active|list-unit)|systemd-analyze .*verify"
    r"|ssh .*root@\S+ wc -c$|/usr/sbin/sshd -T )"
)
"""Commands that write nothing. A new one has to be added here by somebody who knows."""

OBJECTIVES = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "settle": "3 min"}


@pytest.fixture
def here() -> Iterator[Place]:
    with whole_run.place() as place:
        yield place


def pveha(here: Place, *words: object) -> Ended:
    ended = run("pytest_pveha", [*map(str, words)], cwd=here.folder, env=here.environment)
    assert "Traceback" not in ended.output, ended.output
    return ended


def site(here: Place, *defects: str, update: str, blocks: dict[str, Any] | None = None, **simulator: Any) -> Path:
    defects = (*defects, planted(here.folder, update))
    return here.inventory({"objectives": OBJECTIVES, **(blocks or {})}, boot_seconds=40, defects=defects, **simulator)


def verdict(here: Place) -> dict[str, Any]:
    content = json.loads((here.latest / "verdict.json").read_text())
    validate_verdict(content)
    return dict(content)


def codes(here: Place) -> set[tuple[str, str, str]]:
    return {(one["level"], one["code"], one["subject"]) for one in verdict(here)["tests"][0]["findings"]}


def true_downtime(here: Place, vmid: int) -> float:
    """Return the seconds in which the guest didn't answer, by the site's own record."""
    total = 0
    since = None
    for event in (event for event in here.truth if event.get("vmid") == vmid):
        if event["kind"] == "guest_silent" and since is None:
            since = event["at"]
        elif event["kind"] == "guest_answers" and since is not None:
            total = total + event["at"] - since
            since = None
    return total / 1e9


def ssh(running: Embedded, node: str, line: str) -> str:
    """Return the shell command that runs the line on a node of the simulated site."""
    block = running.inventory.model.nodes[node].ssh
    known = running.runtime / f"known-{node}"
    known.write_text(f"[127.0.0.1]:{block.port} {block.host_key}\n")
    options = [
        "-F",
        "/dev/null",
        "-o",
        f"UserKnownHostsFile={known}",
        "-o",
        "IdentitiesOnly=yes",
        "-o",
        "BatchMode=yes",
    ]
    return shlex.join(["ssh", *options, "-i", str(block.key_file), "-p", str(block.port), "root@127.0.0.1", line])


# --- the command line


def test_everything_after_the_first_two_dashes_is_the_command() -> None:
    options = parsed(["watch", "--reports", "r", "site.yml", "--", "ssh", "--help", "--", "-x"])
    assert (options.command, options.reports) == (["ssh", "--help", "--", "-x"], Path("r"))
    assert parsed(["watch", "site.yml"]).command == []


@pytest.mark.parametrize("words", [["site.yml", "--"], ["site.yml", "apt", "upgrade"]])
def test_a_command_needs_the_dashes_and_they_need_a_command(words: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        parsed(["watch", *words])


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--", "no-such-program"], "no such program"),
        (["--signing-key", "no-key", "--", "true"], "no such file"),
        (["--for", "soon"], "--for soon"),
        (["--for", "1 h", "--", "true"], "leave out one"),
    ],
)
def test_bad_input_starts_nothing(words: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["watch", str(whole_run.TEMPLATE), *words]) == 4
    assert said in capsys.readouterr().err


@pytest.mark.parametrize(("line", "code"), [("exit 0", 0), ("exit 3", 3), ("kill -TERM $$", 143)])
def test_the_command_ends_as_in_a_shell(line: str, code: int) -> None:
    command = UserCommand(["sh", "-c", line])
    assert command.wait() is None
    command.start()
    assert (command.wait(), command.program) == (code, "sh")


def test_the_command_gets_the_files_that_we_got() -> None:
    """So `-i <(…)` works."""
    read, write = os.pipe()
    os.set_inheritable(write, True)
    command = UserCommand(["sh", "-c", f"echo there > /dev/fd/{write}"])
    command.start()
    assert command.wait() == 0
    os.close(write)
    assert os.read(read, 10) == b"there\n"
    os.close(read)


# --- whole runs


@pytest.mark.slow
def test_no_update_starts_while_another_run_holds_the_cluster(here: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    """The other run is on another machine, so only the cluster's lease tells of it."""
    inventory = site(here, update="all_is_heard")
    for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
        monkeypatch.setenv(name, here.environment[name])
    start(load(inventory), speed=100)
    with visited(load(inventory)) as theirs:
        ClusterLease(theirs.lease_on, theirs.clock, "0a0b0c0d", "elsewhere", 1).take()
    watched = pveha(here, "watch", inventory, "--", "touch", here.folder / "updated")
    assert watched.returncode != 0
    assert "0a0b0c0d" in watched.output
    assert not (here.folder / "updated").exists()


@pytest.mark.slow
def test_nothing_undoes_the_update(here: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    """The watch only reads. A guest that the update has moved stays there, also after a heal and a run that heals."""
    inventory = site(here, update="all_is_heard")
    for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
        monkeypatch.setenv(name, here.environment[name])
    running = start(load(inventory), speed=100)
    asked = ["ha-manager set vm:101 --failback 0", "ha-manager migrate vm:101 pve3"]
    watched = pveha(here, "watch", inventory, "--", "sh", "-c", f"{ssh(running, 'pve2', ' && '.join(asked))} # secret")
    assert watched.returncode == 0, watched.output

    heard = [(event["by"], event["words"]) for event in here.truth if event["kind"] == "heard"]
    assert {words.split()[0] for by, words in heard if by == "api"} == {"GET"}
    changes = [words for by, words in heard if by == "ssh" and not READS.match(words)]
    assert [words for words in changes if "pveha-lease" not in words] == asked
    assert not [event for event in here.truth if event["kind"] == "bmc_command"]
    assert not list(here.state.rglob("*.json")), "no register of open runs"
    found = verdict(here)
    assert [(move["guest"], move["from"], move["to"]) for move in found["update"]["moves"]] == [
        ("vm:101", "pve1", "pve3")
    ]
    assert "guest vm:101: running@pve1 → running@pve3" in found["left"]["differences"]
    assert not [path for path in here.latest.iterdir() if path.is_file() and b"# secret" in path.read_bytes()]

    assert pveha(here, "heal", inventory).out == "nothing to heal\n"
    later = whole_run.run(inventory, here, "-k", "killed and 103", suites=whole_run.ROOT / "suites" / "guests")
    left = [line.data["site"] for line in later.journal if line.kind == "snapshot"][-1]
    assert (later.exit_code, left["guests"]["vm:101"]) == (0, "running@pve3"), later.output


@pytest.mark.proof
def test_a_rolling_reboot_is_measured_sealed_and_counted(here: Place) -> None:
    """Each bound contains the truth. The next update is compared with this one."""
    key = here.folder / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    inventory = site(here, update="rolling_reboot", canaries=True)
    ended = pveha(here, "watch", inventory, "--for", "6 min", "--signing-key", key)
    first = here.latest
    found = verdict(here)
    assert (ended.returncode, ended.out, found["verdict"]) == (0, "", "accepted (watched, simulated)"), ended.output
    keep("own-tests", "rolling-update", first)
    claims = found["tests"][0]["claims"]
    downtimes = [claim for claim in claims if claim["measure"] == "downtime"]
    assert len(downtimes) == 6
    for claim in downtimes:
        assert claim["high"] - 1 < claim["low"] <= true_downtime(here, int(claim["subject"][3:])) <= claim["high"]
    assert sum(claim["measure"] == "write_stall" for claim in claims) == 3
    assert found["left"]["differences"] == [f"Proxmox VE: 9.1.9 → {NEW}"]
    assert len(shown_in(first)) == 3
    assert pveha(here, "verify", first, "--allowed-signers", f"{key}.pub").returncode == 0
    assert pveha(here, "judge", first).returncode == 0

    slower = here.inventory({"objectives": OBJECTIVES}, boot_seconds=120, defects=[planted(here.folder, "one_reboot")])
    pveha(here, "watch", slower, "--for", "1 min")
    comparison = json.loads((here.latest / "environment.json").read_text())["comparison"]
    assert (comparison["baseline"]["run"], comparison["regression"]) == (found["run"], True)
    assert [row["of"] for row in comparison["rows"] if row["state"] == "worse"] == ["downtime"]


@pytest.mark.proof
@pytest.mark.parametrize(("defects", "code"), [((), 0), (("standby-takes-over-late",), 1)])
def test_services_and_guests_without_ha_are_measured(here: Place, defects: tuple[str, ...], code: int) -> None:
    """Each takeover is held against the service's objective by itself."""
    blocks, _ = SITES["services"]
    inventory = site(here, *defects, update="rolling_reboot", blocks=blocks)
    ended = pveha(here, "watch", inventory, "--for", "6 min")
    assert ended.returncode == code, ended.output
    claims = {(claim["measure"], claim["subject"]): claim for claim in verdict(here)["tests"][0]["claims"]}
    for name, service in blocks["services"].items():
        assert claims["service_downtime", f"service:{name}"]["verdict"] == ("rejected" if defects else "accepted")
        assert all(claims["downtime", member]["low"] > 40 for member in service["members"])
    assert "Downtime of a service: " in ended.err


@pytest.mark.proof
def test_downtime_fails_an_update_against_its_own_objective_or_else_the_rto(here: Place) -> None:
    tiers = {"gold": {"rto": "30 s"}, "silver": {"rto": "30 s"}}
    objectives = {**OBJECTIVES, "tiers": tiers, "scenarios": {"update": {"gold": {"rto": "40 s"}}}}
    inventory = site(here, update="one_reboot", blocks={"objectives": objectives})
    assert pveha(here, "watch", inventory, "--for", "1 min").returncode == 1
    assert codes(here) >= {("fail", "downtime", "vm:101"), ("fail", "outage-above-rto", "vm:102")}
    assert shown_in(here.latest) == []


@pytest.mark.proof
@pytest.mark.parametrize("name", [name for name, one in DEFECTS.items() if one.caught_by.endswith("test_watch.py")])
def test_a_planted_defect_is_caught(name: str, here: Place) -> None:
    (catch,) = DEFECTS[name].catches
    inventory = site(here, name, update="one_reboot")
    ended = pveha(here, "watch", inventory, "--for", "3 min")
    found = verdict(here)
    assert (ended.returncode, found["verdict"], shown_in(here.latest)) == (1, catch.verdict, []), ended.output
    assert catch.found_in(found["tests"][0]), ended.output
    keep_planted(inventory, here.latest)


@pytest.mark.slow
def test_a_half_upgraded_cluster_is_a_warning(here: Place) -> None:
    inventory = here.inventory({"objectives": OBJECTIVES}, nodes=[{"name": "pve3", "version": "9.4.0"}])
    ended = pveha(here, "watch", inventory, "--for", "10 s")
    assert ended.returncode == 0, ended.output
    assert codes(here) >= {("warning", "half-upgraded", ""), ("warning", "release-unknown", "")}
    assert "pveha: warning: the cluster is half upgraded" in ended.output


def _begun(here: Place, terminal: int, *command: str) -> subprocess.Popen[bytes]:
    """Start a watch of a site on which nothing happens, in a process group of its own."""
    words = [sys.executable, "-m", "pytest_pveha", "watch", str(here.inventory()), *command]
    streams = {"stdin": terminal, "stdout": terminal, "stderr": subprocess.PIPE}
    return subprocess.Popen(words, cwd=here.folder, env=here.environment, start_new_session=True, **streams)


def _until(process: subprocess.Popen[bytes], words: bytes) -> None:
    assert any(words in line for line in process.stderr), f"it ended without saying {words!r}"


@pytest.mark.proof
def test_the_command_keeps_the_terminal_and_its_failure_is_ours(here: Place) -> None:
    """It reads from the terminal, and gets Ctrl-C from there. A SIGTERM for us alone doesn't reach it."""
    ours, theirs = pty.openpty()
    script = 'trap "exit 42" INT; test -t 0 -a -t 1 && read -r word && echo "got $word" >&2; while :; do sleep .1; done'
    with _begun(here, theirs, "--", "sh", "-c", script) as process:
        _until(process, b"watching while sh runs")
        process.send_signal(signal.SIGTERM)
        os.write(ours, b"yes\n")
        _until(process, b"got yes")
        os.killpg(process.pid, signal.SIGINT)
        process.communicate(timeout=BACKSTOP)
    for end in (ours, theirs):
        os.close(end)
    assert (process.returncode, verdict(here)["verdict"], verdict(here)["update"]["exit_code"]) == (42, "rejected", 42)
    assert ("fail", "update-failed", "") in codes(here)


@pytest.mark.proof
def test_ctrl_c_ends_a_watch_without_a_command(here: Place) -> None:
    with _begun(here, subprocess.DEVNULL) as process:
        _until(process, b"press Ctrl-C")
        os.killpg(process.pid, signal.SIGINT)
        _, said = process.communicate(timeout=BACKSTOP)
    assert (process.returncode, verdict(here)["verdict"]) == (0, "accepted (watched, simulated)"), said


@pytest.mark.proof
@pytest.mark.parametrize("trouble", ["the site is gone", "pveha stop"])
def test_our_trouble_never_ends_the_command(here: Place, trouble: str) -> None:
    """The watch says that it has ended, waits for the command, and doesn't call the update accepted."""
    read, write = os.pipe()
    with _begun(here, read, "--", "sh", "-c", "read -r word; touch done") as process:
        _until(process, b"watching while sh runs")
        if trouble == "pveha stop":
            assert pveha(here, "stop", here.folder / "site.yml").returncode == 0
        else:
            os.kill(here.site_process(), signal.SIGKILL)
        _until(process, b"no longer watching, and sh runs on")
        assert process.poll() is None
        os.write(write, b"go\n")
        _, said = process.communicate(timeout=BACKSTOP)
    for end in (read, write):
        os.close(end)
    assert (process.returncode, (here.folder / "done").exists(), b"Traceback" in said) == (6, True, False), said
