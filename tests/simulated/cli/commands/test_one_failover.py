"""Forecast, readiness checks, plan and run agree about what becomes of a guest. The sites state their right results."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.simulated.cli.commands.cli_kit import Shell
from tests.simulated.cli.commands.new_user import add_consent

pytestmark = pytest.mark.usefixtures("file_in_process")

SITES = Path(__file__).parent / "sites"
POWER_LOSS = ("-k", "power_loss_of_one_node and other")
RIVALS = ("vm:111", "vm:112", "vm:113")


def site(shell: Shell, name: str, old: str = "", new: str = "") -> Path:
    path = shell.place / f"{name}.yml"
    path.write_text((SITES / path.name).read_text().replace(old, new))
    return path


def verdict(shell: Shell) -> Any:
    (path,) = shell.place.glob("reports/*/2*/verdict.json")
    return json.loads(path.read_text())


def assessed(shell: Shell, path: Path) -> tuple[set[tuple[str, str]], dict[str, str]]:
    """Return the code and level of each finding, and each guest's fate if its node fails."""
    found = json.loads(shell.pveha("assess", path, "--json").out)
    fates = {
        guest["sid"]: guest["fate"]
        for row in found["what_if"]["rows"]
        for guest in row["guests"]
        if row["kind"] == "node"
    }
    return {(one["code"], one["level"]) for one in found["findings"]}, fates


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "limit", "code", "words"),
    [
        ("container-limits", "34 GiB", "capacity-tight", "may not find enough memory"),
        # the same with another limit
        pytest.param(
            "container-limits", "48 GiB", "capacity-tight", "may not find enough memory", marks=pytest.mark.night
        ),
        ("replica-ring", "", "second-failure", "if a second node fails"),
    ],
)
def test_a_risk_is_a_warning_everywhere(shell: Shell, name: str, limit: str, code: str, words: str) -> None:
    path = site(shell, name, "34 GiB", limit)
    findings, fates = assessed(shell, path)
    assert (code, "warning") in findings
    assert ({level for _, level in findings}, {*fates.values()}) == ({"warning"}, {"restarts"})
    for asked in (shell.pveha("check", "-v", path), shell.pveha("plan", path, *POWER_LOSS)):
        assert (asked.code, words in asked.out) == (0, True), asked.out
    done = shell.pveha("run", path, *POWER_LOSS)
    gate, test = (one for one in verdict(shell)["tests"] if one["verdict"] != "not applicable")
    assert (done.code, test["verdict"], test["findings"]) == (0, "accepted", []), done.out
    assert (code, "warning") in {(one["code"], one["level"]) for one in gate["findings"]}


@pytest.mark.slow
def test_guests_that_are_kept_apart_protect_their_nodes(shell: Shell) -> None:
    path = site(shell, "three-kept-apart")
    findings, fates = assessed(shell, path)
    assert ("no-failover", "warning") in findings
    assert sorted(sid for sid, fate in fates.items() if fate != "restarts") == [*RIVALS]
    assert shell.pveha("check", path).code == 0
    plan = shell.pveha("plan", path, "--preset", "quick")
    assert (plan.code, f"stay_down: [{', '.join(RIVALS)}]" in plan.out) == (1, True), plan.out
    shell.pveha("run", path, *POWER_LOSS)
    refused = [one["code"] for test in verdict(shell)["tests"] for one in test["findings"] if one["level"] == "unsafe"]
    assert (refused, "downtime" in verdict(shell)) == (["no-node-allowed"], False)


@pytest.mark.slow
def test_nobody_waits_for_a_guest_that_the_printed_consent_leaves_down(shell: Shell) -> None:
    """HA can't empty their nodes, so tests of maintenance don't apply."""
    path = site(shell, "three-kept-apart")
    add_consent(shell, path)
    chosen = ("-k", "(power_loss_of_one_node or maintenance_on) and other or rolling_reboot")
    plan = shell.pveha("plan", path, *chosen)
    done = shell.pveha("run", path, *chosen)
    assert (plan.code, done.code) == (0, 0), plan.out + done.out
    tests = {test["id"].partition("::")[2]: test for test in verdict(shell)["tests"]}
    for name in ("test_maintenance_on_and_off[other-1]", "test_rolling_reboot"):
        assert [one["code"] for one in tests[name]["findings"]] == ["ruled-out"]
    claims = [
        one for one in tests["test_power_loss_of_one_node[other-1]"]["claims"] if one["measure"] == "recovery_time"
    ]
    assert sorted((one["subject"] in RIVALS, one["verdict"]) for one in claims) == [
        (False, "accepted"),
        (True, "not proven"),
    ]
