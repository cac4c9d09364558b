"""The simulated ``rbd`` and load answer as the real ones did (tests/daemons/test_ceph_load.py)."""

import json
from pathlib import Path
from typing import Any

from pytest_pveha.handles.ceph.scratch_image import PROGRAM
from pytest_pveha.sim.servers.commands import COMMANDS
from pytest_pveha.sim.servers.shell import Process, Result, Stdin
from tests.support.ceph_kit import CephSite

STEPS = json.loads((Path(__file__).parents[2] / "daemons" / "recorded" / "ceph-load-16.2.15.json").read_text())


def run(site: CephSite, words: list[str]) -> Result:
    steps = Process(site.world, site.world.nodes["pve1"], COMMANDS, Stdin(PROGRAM)).words(words)
    try:
        while True:
            site.play(next(steps) or 0)
    except StopIteration as ended:
        return ended.value


def outline(log: dict[str, Any]) -> list[Any]:
    """What doesn't depend on the disks: each line's keys, seconds, and writes a second."""
    return [
        (sorted(line), seconds, round(sum(count for _, count in line["took"]) / seconds), line["since"] < log["now"])
        for line in log["lines"]
        for seconds in [round((line["until"] - line["since"]) / 1e9)]
    ]


def test_the_simulator_answers_as_ceph_did() -> None:
    site = CephSite(ceph={"pools": [{"name": "vmdata", "pgs": 8}]})
    for step in STEPS:
        site.play(step["wait"])
        result = run(site, step["words"])
        assert result.status == step["status"], step
        assert bool(result.err) == bool(step["err"]), step
        assert result.err in step["err"], step
        if "read" in step["words"] and not result.status:
            assert outline(json.loads(result.out)) == outline(json.loads(step["out"])) != []
        else:
            assert result.out == step["out"], step
