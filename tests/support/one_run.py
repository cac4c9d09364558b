"""The customer's path on a simulated site: plan an acceptance, paste its consent, and type the ordered command."""

import json
from collections.abc import Mapping
from typing import Any

from ruamel.yaml import YAML

from tests import oracle
from tests.proof.generated.first_nights import LIMIT, access, signed
from tests.support.lasting_site import SITE, LastingSite
from tests.support.spared_site import SPARE
from tests.support.warm_start import Ended, run_pytest

GUESTS = [{"id": "vm:101", "node": "pve1"}, {"id": "vm:102", "node": "pve2"}, {"id": "ct:103", "node": "pve3"}]


def small_site(**simulator: object) -> dict[str, Any]:
    return SPARE | {
        "site": {"name": "small", "probes_per_second": 3},
        "cluster": {"name": "small"},
        "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
        "find_guests": {"tier": "gold"},
        "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009]}},
        "objectives": {"tiers": {"gold": {"rto": "8 min"}}, "restore_rto": "15 min"},
        "simulator": {"links": 2, "boot_seconds": 40, "shutdown_policy": "migrate", "guests": GUESTS, **simulator},
    }


def init(site: LastingSite) -> dict[str, Any]:
    """Replace the simulator's inventory by the one that ``pveha init`` writes, and return that."""
    (site.folder / SITE).unlink()
    ended = site.type("init", *access(site.pose_as_real()), "--no-questions", "--output", SITE, healthy=True)
    print(ended.output, (site.folder / SITE).read_text())
    return YAML(typ="safe").load(site.folder / SITE)


def grant(site: LastingSite, inventory: Mapping[str, Any]) -> set[str]:
    """Add the proposed consent to the inventory, and return the ids of what will stay unproven by the plan."""
    ended = site.type("plan", SITE, "--preset", "acceptance", "--consent", "--json", "plan.json", limit=LIMIT)
    print(ended.output)
    site.write_inventory({**inventory, **YAML(typ="safe").load(signed(ended.output))})
    gaps = json.loads((site.folder / "plan.json").read_text())["stays_unproven"]
    assert all(gap["remedy"] for gap in gaps), gaps
    return {gap["id"] for gap in gaps}


def add_to_consent(site: LastingSite, **lines: object) -> dict[str, Any]:
    """Return the inventory afterwards."""
    inventory = json.loads((site.folder / SITE).read_text())
    inventory["consent"] |= lines
    site.write_inventory(inventory)
    return inventory


def ordered_run(site: LastingSite, *options: str) -> Ended:
    words = ["-p", "no:pytest-ansible", "--inventory", SITE, "-m", "destructive", *options]
    watch = oracle.watch(site.folder)
    ended = run_pytest(words, env=site.environment, cwd=site.folder, limit=LIMIT)
    print(ended.output)
    watch.check(words, ended.returncode, ended.output)
    return ended


def code_of_its_tests(site: LastingSite, ended: Ended) -> int:
    """Return the exit code of a run or a job, but 0 if it has failed only because the record is incomplete."""
    output = " ".join(ended.output.split())
    if ended.returncode != 6:
        return ended.returncode
    if "= acceptance record =" in output:
        verdict = json.loads((site.latest / "verdict.json").read_text())["verdict"]
        return 0 if verdict.startswith("accepted") else 6
    return 0 if "nothing was touched. The acceptance record is incomplete" in output else 6


def gaps_of(site: LastingSite, ended: Ended) -> set[str]:
    """Return the ids of what isn't proven in the record whose PDF the command names."""
    pdf = site.folder / ended.out.rpartition("\nprint:  ")[2].split()[0]
    assert pdf.read_bytes().startswith(b"%PDF")
    requirements = json.loads(pdf.with_suffix(".json").read_text())["completeness"]["requirements"]
    return {requirement["id"] for requirement in requirements if requirement["state"] != "proven"}


def lost_masters(truth: list[dict[str, Any]]) -> list[str]:
    """Return the nodes that were without power when another one became CRM master."""
    off = ""
    lost = []
    for event in truth:
        if event["kind"] in ("power_off", "power_on"):
            off = event["node"] if event["kind"] == "power_off" else ""
        elif event["kind"] == "master" and off:
            lost.append(off)
    return lost
