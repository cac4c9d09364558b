"""``pveha check``, ``plan`` and ``init`` on the first day: stock nodes, a node that is off, and a mistyped token."""

import json
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.faults.power import bmc_of
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from tests.simulated.cli.commands.cli_kit import Done, Shell
from tests.simulated.cli.commands.test_init import INSIDE, typed, undescribed
from tests.support.spared_site import WITHOUT_TRIALS

pytestmark = pytest.mark.slow

SMALL = {
    "site": {"name": "small"},
    "cluster": {"name": "pveha-sim"},
    "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
    "guests": [{"id": "vm:101", "tier": "gold", "preferred_node": "pve1"}],
    "production": "all",
    "objectives": {"tiers": {"gold": {"rto": "5 min"}}},
}
STOCK = {"missing_tools": ["ipmitool"]}


def written(shell: Shell, simulator: dict[str, Any], **blocks: Any) -> Path:
    path = shell.place / "small.yml"
    path.write_text(json.dumps({**SMALL, **blocks, "simulator": simulator}))
    return path


def commands(done: Done) -> list[str]:
    return [line.strip() for line in done.lines if "apt-get install" in line]


@pytest.mark.usefixtures("in_process")
def test_one_command_installs_all_that_faults_and_test_guests_need(shell: Shell) -> None:
    simulator = {**STOCK, "nodes": [{"name": "pve2", "missing_tools": ["busybox", "tc", "nft"]}]}
    done = shell.pveha("check", written(shell, simulator, test_guests={"ids": [9100, 9139]}))
    assert (done.code, commands(done)) == (1, ["apt-get install busybox ipmitool iproute2"]), done.out


@pytest.mark.usefixtures("in_process")
def test_a_program_for_faults_that_are_not_granted_is_not_needed(shell: Shell) -> None:
    consent = {**WITHOUT_TRIALS["consent"], "faults": ["network", "guest"], "clean_stops": []}
    done = shell.pveha("check", written(shell, STOCK, consent=consent))
    assert (done.code, commands(done)) == (0, []), done.out


@pytest.mark.usefixtures("in_process")
def test_ways_to_the_bmcs_and_free_vmids_are_asked(shell: Shell) -> None:
    backup = {"storage": "pbs1", "restore": {"ids": [107, 107], "storage": "local-lvm"}}
    simulator = {"defects": ["bmcs-unreachable-from-nodes"], "guests": [{"id": "vm:107", "ha": False}]}
    done = shell.pveha("check", written(shell, simulator, test_guests={"ids": [9100, 9103]}, backup=backup))
    assert done.code == 1
    assert "pve2, pve3 can't use the BMC of pve1" in done.out
    assert "the network trial and the test guests need 6 free VMIDs" in done.out
    assert "no VMID is free for the restored copy" in done.out
    assert "only some tests will be refused" in done.lines[-1]


@pytest.mark.usefixtures("in_process")
def test_the_plan_refuses_only_the_tests_that_need_the_program(shell: Shell) -> None:
    done = shell.pveha("plan", "-v", written(shell, STOCK), "--preset", "quick")
    assert done.code == 1
    assert "`apt-get install ipmitool` on pve1, pve2, pve3" in done.out
    (refused,) = [line for line in done.lines if line.strip().startswith("tests: ")]
    assert "test_power_loss_of_one_node" in refused
    assert "test_clean_reboot" not in refused


def test_a_node_that_is_off_is_the_only_obstacle_shown(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """What doesn't follow from it stays on the screen, such as a missing signing key."""
    monkeypatch.setenv("PVEHA_RUNTIME", shell.environment["PVEHA_RUNTIME"])
    guests = [*SMALL["guests"], {"id": "vm:103", "tier": "gold", "preferred_node": "pve3"}]
    evidence = {"signing_key": "no-such-file", "signer": "ha@example.org"}
    path = written(shell, {}, guests=guests, ceph={}, test_guests={"ids": [9100, 9139]}, evidence=evidence)
    running = start(load(path))
    try:
        clock = running.clock()
        site = connect(running.inventory, clock)
        bmc_of(site.nodes["pve3"]).set_power("off", clock.deadline(20))
        clock.sleep(30)
        site.close()
        clock.close()
        done = shell.pveha("check", path)
    finally:
        running.stop()
    down, unsigned = done.starting("NO")
    assert (done.code, done.starting("CAN'T TELL")) == (1, []), done.out
    assert "pve3 is down" in down
    assert "signed" in unsigned


def test_init_names_the_packages_before_it_asks_about_bmcs_and_keeps_no_refused_token(tmp_path: Path) -> None:
    with undescribed(tmp_path, json.dumps({**SMALL, "simulator": STOCK})) as somebody:
        shell = somebody.shell
        runtime = somebody.site.runtime
        words = ["init", f"https://{INSIDE}", "--forwards", str(runtime / "forwards")]
        words += ["--ca-file", str(runtime / "ca.pem"), "--ssh-key", str(runtime / "id_ed25519")]
        kept = tmp_path / f"{INSIDE}.api-token"

        refused = typed(shell, ["mistyped"], *words)
        assert (refused.returncode, kept.exists()) == (6, False), refused.stderr

        refused = typed(shell, ["│ pasted-with-the-border │"], *words)
        assert (refused.returncode, kept.exists()) == (4, False), refused.stderr

        kept.touch(0o600)
        kept.write_text("expired\n")
        refused = typed(shell, [], *words)
        assert (refused.returncode, kept.exists(), str(kept) in refused.stderr) == (6, True, True), refused.stderr

        kept.write_text((runtime / "token").read_text())
        before, _, question = typed(shell, ["y", ""], *words).stdout.partition("How should tests switch their power?")
    assert "\n  apt-get install ipmitool\n" in before
    assert "No BMC was found" not in before
    assert question.startswith(" [bmc]")
