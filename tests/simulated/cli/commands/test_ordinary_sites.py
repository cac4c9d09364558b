"""Ordinary sites give the result that the first lines of their files in ``sites/`` state.

Each is described by ``pveha init`` as a real one; only objectives and consent are edited. ``check``, ``plan`` and the
readiness tests use that inventory. Faults would take hours there, so they hit the copy that ``pveha simulate`` makes.
"""

import json
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.inventory.power import controls
from tests.proof.generated.first_nights import LIMIT
from tests.simulated.cli.commands.cli_kit import Shell
from tests.simulated.cli.commands.new_user import add_consent
from tests.simulated.cli.commands.test_init import INSIDE, Somebody, typed, undescribed
from tests.support import warm_start

SITES = Path(__file__).parent / "sites"
REAL = "my-site.yml"
COPY = "my-site.rehearsal.yml"
QUICK = ("--pveha-preset", "quick")
REPLICA = "test_failover_to_a_replica"
POWER_LOSS = "test_power_loss_of_one_node"
REBUILD = "test_lost_osd_is_rebuilt"
GUESTS = {"vm:101", "vm:102", "vm:103"}


@dataclass(frozen=True)
class Stated:
    """What a site's first lines state."""

    means: str
    """How its nodes are lost."""
    warns: tuple[str, ...] = ()
    """Codes among the warnings of the readiness tests."""
    unready: str = ""
    """The code with which the readiness tests fail for each guest."""
    quick: Mapping[str, str] = field(default_factory=dict)
    """Verdicts of tests in the preset."""
    whole: tuple[str, ...] = ()
    """Other tests that are accepted in the default selection."""
    replaced: tuple[str, ...] = ()
    """Tests of the preset that the default selection leaves out, because one in ``whole`` shows the same."""


STATED = {
    "three-nodes-ceph": Stated(
        "bmc",
        warns=("shutdown-policy", "ceph-spare-place"),
        quick={POWER_LOSS: "accepted", "test_clean_reboot": "accepted", "test_rebuild_starts": "accepted"},
        whole=("test_a_peer_cuts_the_power", "test_hang_of_one_node", "test_kernel_crash_of_one_node", REBUILD),
        replaced=("test_rebuild_starts",),
    ),
    "two-nodes-no-bmc": Stated(
        "isolation",
        warns=("power-control",),
        quick={REPLICA: "accepted", "test_node_without_device_and_peer_stops": "accepted"},
    ),
    "switched-outlets": Stated(
        "pdu",
        warns=("corosync-one-link",),
        quick={POWER_LOSS: "accepted", "test_failback": "accepted"},
        whole=("test_hang_of_one_node", "test_kernel_crash_of_one_node", "test_killed_daemon_resets_its_node"),
    ),
    "hourly-replication": Stated("bmc", quick={REPLICA: "accepted"}),
    "rpo-cannot-hold": Stated("bmc", unready="replica-rpo", quick={REPLICA: "rejected"}),
    "too-full": Stated("bmc", unready="capacity"),
}
SLOW = ("two-nodes-no-bmc", "too-full")


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.slow if name in SLOW else pytest.mark.proof) for name in STATED]
)
def test_check_plan_readiness_and_the_quick_preset(name: str, tmp_path: Path) -> None:
    stated = STATED[name]
    with described(name, tmp_path) as shell:
        checked = shell.pveha("check", REAL)
        assert checked.code == bool(stated.unready), checked.out

        ready = shell.pveha("run", REAL, "-m", "readiness", "-v")
        assert ready.code == bool(stated.unready), ready.out
        found = [finding for test in verdict(shell)["tests"] for finding in test["findings"]]
        assert {finding["code"] for finding in found if finding["level"] == "warning"} >= set(stated.warns)
        assert all(f"[{code}]" in ready.out for code in stated.warns), ready.out
        assert (f"Readiness check {stated.unready}: " in ready.out) is bool(stated.unready), ready.out
        assert "scope" not in ready.out, "a scope concerns only faults"
        failed = [finding for finding in found if finding["level"] == "fail"]
        assert {(one["code"], one["subject"]) for one in failed} == {
            (stated.unready, guest) for guest in GUESTS if stated.unready
        }
        if stated.unready == "replica-rpo":
            assert [one["fields"] for one in failed] == [{"rpo": 120, "schedule": "*/30"}] * 3

        if stated.quick:
            assert rehearsed(shell, stated, *QUICK).items() >= stated.quick.items()
        else:
            plan = shell.pveha("plan", REAL, *QUICK)
            assert plan.code == 1, plan.out
            assert "0 tests would break something" in plan.out


@pytest.mark.night
@pytest.mark.parametrize("name", [name for name, stated in STATED.items() if stated.quick])
def test_the_default_selection(name: str, tmp_path: Path) -> None:
    stated = STATED[name]
    with described(name, tmp_path) as shell:
        verdicts = rehearsed(shell, stated)
    assert stated.quick.keys() - verdicts.keys() == set(stated.replaced)
    kept = {test: expected for test, expected in stated.quick.items() if test not in stated.replaced}
    assert verdicts.items() >= {**kept, **dict.fromkeys(stated.whole, "accepted")}.items()
    assert ("test_a_peer_cuts_the_power" in verdicts) is (stated.means == "bmc")


@contextmanager
def described(name: str, place: Path) -> Iterator[Shell]:
    """Yield the terminal of a user who has typed ``pveha init``, and has added objectives and consent."""
    text = (SITES / f"{name}.yml").read_text()
    with undescribed(place, text) as site:
        done = typed(site.shell, answers(site), "init", f"https://{INSIDE}", *site.access, "--output", REAL)
        assert done.returncode == 0, done.stdout + done.stderr
        path = place / REAL
        if rpo := re.search(r"rpo: \d+ \w+", text):
            path.write_text(re.sub(r"rpo: \d+ \w+", rpo[0], path.read_text()))
        add_consent(site.shell, path)
        yield site.shell


def answers(site: Somebody) -> list[str]:
    """Return the answers to init's questions: the host keys, the power control, the RTO, and no to all the rest."""
    model = site.site.inventory.model
    power = [] if any(node.bmc for node in model.nodes.values()) else ["none"]
    if pdus := [node.pdu for node in model.nodes.values() if node.pdu]:
        power = ["command", *(shlex.join(words) for pdu in pdus for words in (pdu.off, pdu.on, pdu.status))]
    (tier,) = model.objectives.tiers.values()
    return ["y", *power, f"{tier.rto:g} s", "n", "J. Doe", "Head of Operations", "n"]


def rehearsed(shell: Shell, stated: Stated, *selection: str) -> dict[str, str]:
    """Plan for the real site, run on its copy, and return the verdict of each test function that ran."""
    plan = shell.pveha("plan", REAL, "--json", "plan.json", *selection)
    assert plan.code == bool(stated.unready), plan.out
    planned = json.loads((shell.place / "plan.json").read_text())["tests"]
    (granted,) = re.findall(r"^(\d+) tests? would break something", plan.out, re.MULTILINE)
    breaks = {kind for test in planned for kind in test["breaks"]}
    assert ("power-cut" in breaks) is (stated.means == "bmc")

    assert shell.pveha("simulate", REAL).code == 0
    assert controls(load(shell.place / COPY).model) == controls(load(shell.place / REAL).model)
    words = ["run", COPY, "--pveha-scope", "covering", *selection]
    environment = shell.environment | warm_start.IN_PROCESS
    run = warm_start.run("pytest_pveha", words, env=environment, cwd=shell.place, limit=LIMIT)
    output = run.output
    assert run.returncode == bool(stated.unready), output

    ids = {test["id"] for test in planned}
    ran = [test for test in verdict(shell)["tests"] if "::" in test["id"] and test["verdict"] != "not applicable"]
    assert ({test["id"] for test in ran} - ids, len(ran)) == (set(), int(granted)), plan.out + output
    assert stated.means in {means for test in ran for means in test.get("means", ())}
    named = [(test["id"].partition("[")[0].rpartition("::")[2], test["verdict"]) for test in ran]
    assert {one for one in named if one[1] != "accepted"} <= stated.quick.items(), output
    return dict(named)


def verdict(shell: Shell) -> dict[str, Any]:
    """Return verdict.json of the latest run."""
    found: dict[str, Any] = json.loads((shell.place / "reports" / "latest" / "verdict.json").read_text())
    return found
