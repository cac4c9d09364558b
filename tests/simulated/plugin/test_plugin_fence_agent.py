"""Whole runs on a simulated site whose nodes are switched by a fence agent, which only this machine has."""

import json
import sys
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.logbook.evidence import sshsig
from tests.support.whole_run import Breaks, Outcome, Place, place, run

pytestmark = pytest.mark.slow

SECRET = "a-fence-secret"
AGENT = """#!{python} -SI
import glob, marshal, socket, sys

options = dict(line.rstrip("\\n").split("=", 1) for line in sys.stdin)
if options.get("password") != {secret!r}:
    sys.exit(1)
for wanted in {{"status": [None], "on": [True], "off": [False], "reboot": [False, True]}}[options["action"]]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as site:
        site.connect(glob.glob({sockets!r})[0])
        site.send(marshal.dumps({{"op": "mains", "node": options["plug"], "on": wanted}}))
        on = marshal.loads(site.recv(1000))["on"]
sys.exit(2 if options["action"] == "status" and not on else 0)
"""


def fenced(here: Place, plugs: dict[str, str], *, sudo: bool = False) -> Path:
    """Return an inventory in which each node's agent switches the outlets of that node."""
    agent = here.folder / "fence_simulated"
    password = here.folder / "password"
    agent.write_text(AGENT.format(python=sys.executable, secret=SECRET, sockets=f"{here.folder}/run/*/*/baton"))
    agent.chmod(0o700)
    password.touch(0o600)
    password.write_text(SECRET)
    bmc = {"driver": "fence_agent", "agent": str(agent), "address": "127.0.0.1", "password": f"file:{password}"}
    nodes = {name: {"bmc": {**bmc, "plug": plug}, "ssh": {"sudo": sudo}} for name, plug in plugs.items()}
    return here.inventory({"nodes": nodes, "evidence": {}})


def verdict_of(outcome: Outcome) -> dict[str, Any]:
    return next(test for test in outcome.verdict["tests"] if "test_power_loss_of_one_node" in test["id"])


def power_loss(here: Place, inventory: Path, *words: str, breaks: Breaks = None) -> Outcome:
    return run(inventory, here, "-k", "test_power_loss_of_one_node and other", *words, breaks=breaks)


def test_a_power_loss_through_an_agent_and_sudo_is_accepted() -> None:
    """No node has the agent, so there is no dead-man. The secret is in no file of the run. A key alone signs it."""
    with place() as here:
        sshsig.throwaway_key(key := here.folder / "key", "ha@example.org")
        inventory = fenced(here, {name: name for name in ("pve1", "pve2", "pve3")}, sudo=True)
        outcome = power_loss(here, inventory, f"--pveha-signing-key={key}")
        assert outcome.exit_code == 0, outcome.output
        assert (verdict_of(outcome)["verdict"], verdict_of(outcome)["means"]) == ("accepted", ["fence-agent"])
        assert [line.data["nodes"] for line in outcome.journal if line.kind == "fault.arm"] == [[]]
        assert json.loads((outcome.folder / "environment.json").read_text())["signer"] == "ha@example.org"
        assert (outcome.folder / "MANIFEST.sig").is_file()
        files = (path for path in outcome.folder.rglob("*") if path.is_file())
        assert not [path.name for path in files if SECRET.encode() in path.read_bytes()]


@pytest.mark.usefixtures("in_process")
def test_swapped_plugs_are_switched_on_again_at_once() -> None:
    """The test is invalid, and the site is left as it was found."""
    with place() as here:
        inventory = fenced(here, {"pve1": "pve2", "pve2": "pve3", "pve3": "pve1"})
        outcome = power_loss(here, inventory, breaks={"not-recorded": "the inventory names another node's plug"})
        test = verdict_of(outcome)
        assert "wrong-machine" in {finding["code"] for finding in test["findings"]}, outcome.output
        assert test["verdict"] == "invalid", outcome.output
        assert not here.open_runs()
