"""A whole cluster is proven in one night, starting from nothing. To see the figures:

pytest tests/simulated/cli/commands/test_one_night.py -m proof -s
"""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.logbook.journal import read
from pytest_pveha.terms.durations import length
from tests.simulated.cli.commands.cli_kit import Done, Shell
from tests.simulated.cli.commands.new_user import add_consent
from tests.simulated.cli.commands.test_init import INSIDE, Somebody, typed, undescribed

NODES = ["ash", "birch", "cedar", "elm", "fir"]
GUESTS = [
    {"id": f"{'ct' if number % 7 == 6 else 'vm'}:{201 + number}", "tier": "gold", "preferred_node": NODES[number % 5]}
    for number in range(20)
]
SITE = {
    "site": {"name": "plant"},
    "cluster": {"name": "plant"},
    "nodes": {name: {} for name in NODES},
    "guests": GUESTS,
    "production": "all",
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
    "ceph": {},
    "backup": {"storage": "pbs1"},
    "simulator": {
        "boot_seconds": 210,
        "links": 2,
        "shutdown_policy": "migrate",
        "bonds": {"bond0": {"members": ["eno3", "eno4"], "carries": ["guest"]}},
    },
}
ANSWERS = [
    "y",  # the host keys
    "",  # the RTO
    "y",  # rooms, feeds and switches
    *("rack-1", "feed-a, feed-b") * len(NODES),
    *("ups-a", "ups-b"),
    *("sw-bmc", "sw-1", "sw-2"),  # the BMCs and the two corosync links
    *["sw-3, sw-4"] * 3,  # Ceph's two networks, and the guests'
    *("J. Doe", "Head of Operations"),
    "n",  # a signing key
]
COPY = "my-site.rehearsal.yml"
CLEANLY = ("reboot", "shutdown")
"""Causes of a node's death that are no loss: the node was emptied and shut down."""


@pytest.mark.night
def test_five_nodes_are_proven_in_one_night(tmp_path: Path) -> None:
    """With `production: all`, the night is accepted within 4 hours and 20 node losses, and in the planned time."""
    with undescribed(tmp_path, json.dumps(SITE)) as site:
        describe_and_plan(site)
        shell = site.shell
        assert shell.pveha("simulate", "my-site.yml").code == 0
        before = longest(shell.pveha("plan", COPY, "--scope", "covering"))
        output = "".join(shell.begin("run", COPY, "--pveha-scope", "covering").communicate())
        deaths = [row for row in truth(shell) if row["kind"] == "dead"]
        after = longest(shell.pveha("plan", COPY, "--scope", "covering"))
    folder = tmp_path / "reports" / "latest"
    verdict = json.loads((folder / "verdict.json").read_text())
    journal = read(folder / "journal.jsonl")
    took = verdict["time"]["seconds"]
    losses = [row for row in deaths if row["why"] not in CLEANLY]
    *_, last = (line for line in journal if line.kind == "fault.inject")
    in_last = [row["node"] for row in losses if row["at"] >= last.mono]
    print(
        f"\n{verdict['verdict']} in {length(took)}",
        f"{len(losses)} node losses, {len(in_last)} in the last test; {len(deaths) - len(losses)} clean shutdowns",
        f"upper end without an earlier run: {length(before)} ({before / took - 1:+.1%})",
        f"upper end from this run: {length(after)} ({after / took - 1:+.1%})",
        sep="\n",
    )

    assert verdict["verdict"] == "accepted (covering, simulated)", output
    claims = [claim for test in verdict["tests"] for claim in test["claims"]]
    for claim in (claim for claim in claims if claim["verdict"] == "warning"):
        assert claim["measure"] == "write_slowdown", "only this mean may stay undecided, after a few slow writes"
        assert claim["value"] <= claim["objective"]
    assert took <= 4 * 3600
    assert len(losses) <= 20
    assert [row["why"] for row in deaths].count("reboot") == 2, "once per role"
    assert str(last.test).endswith("::test_long_loss_of_quorum_resets_the_site")
    assert sorted(in_last) == NODES
    assert {row["node"] for row in losses if row["why"] == "power off"} == set(NODES)
    assert took <= min(before, after)


def describe_and_plan(site: Somebody) -> None:
    """Write my-site.yml with ``pveha init``, let production crash, and add the consent that its plan asks for."""
    shell = site.shell
    path = site.shell.place / "my-site.yml"
    done = typed(shell, ANSWERS, "init", f"https://{INSIDE}", *site.access, "--output", path.name)
    assert done.returncode == 0, done.stdout + done.stderr
    path.write_text(path.read_text().replace("production: spare", "production: all"))
    add_consent(shell, path, "--site-reset")
    plan = shell.pveha("plan", path)
    assert plan.code == 0, plan.out + plan.err


def longest(plan: Done) -> int:
    """Return the upper end of the plan's estimate, in seconds."""
    (upper,) = re.findall(r"^estimate: .+? to ([^,;\n]+)", plan.out, re.M)
    units = {"h": 3600, "min": 60, "s": 1}
    return sum(int(number) * units[unit] for number, unit in re.findall(r"(\d+) (h|min|s)\b", upper))


def truth(shell: Shell) -> list[dict[str, Any]]:
    """Return what really happened on the copy."""
    (path,) = Path(shell.environment["PVEHA_RUNTIME"]).glob("*/plant-rehearsal-*/truth.jsonl")
    return [json.loads(line) for line in path.read_text().splitlines()]
