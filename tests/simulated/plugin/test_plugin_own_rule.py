"""A rule for every test, its watcher, an audit and a command of the simulator are each one new file."""

import shutil

import pytest

from tests.simulated.plugin.plugin_kit import ROOT, Bench
from tests.support.warm_start import COLD

FILES = {
    "sim/servers/commands/door.py": """
from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.shell import Result


@command("door")
def _door(call):
    return Result(out="open")
""",
    "observe/watchers/door.py": """
from pytest_pveha.observe.watchers.registry import watcher


@watcher
def door(watchers):
    site = watchers.observer.site
    asked, state = site.clock.now(), site.nodes["pve1"].command(site.clock.deadline(10), "door")
    watchers.observer.note("door/pve1", state, asked, site.clock.now(), "ssh")
""",
    "judge/rules/open_doors.py": """
from pytest_pveha.judge.rules.rule import Breach, rule
from pytest_pveha.logbook.rules_version import RULES


@rule("had an open door", since=RULES, watchers=("door",))
def open_doors(test):
    for seen in test.told("door/pve1"):
        if seen.new == "open":
            yield Breach("pve1", 1, "anybody can pull its cables")
""",
    "observe/audits/light.py": """
from pytest_pveha.observe.answer import no
from pytest_pveha.observe.audits import invariant


@invariant("light", "The light is off")
def _light(scene):
    return no("it is on")
""",
}


@pytest.mark.slow
def test_new_files_take_part_in_every_destructive_test(bench: Bench) -> None:
    """No existing file of the product is edited, and the test names none of them."""
    copy = bench.root / "product"
    for folder in ("pytest_pveha", "suites"):
        shutil.copytree(ROOT / folder, copy / folder)
    for name, text in FILES.items():
        (copy / "pytest_pveha" / name).write_text(text)
    bench.env["PYTHONPATH"] = bench.env["PYTHONPATH"].replace(str(ROOT), str(copy))
    bench.env.update(COLD)
    ran = bench.pytest("--inventory", "sim.yml", "-k", "test_killed", str(copy / "suites" / "guests"))
    claims = ran.test("test_killed")["claims"]
    rejected = {(claim["measure"], claim["subject"]) for claim in claims if claim["verdict"] == "rejected"}
    assert rejected == {("open_doors", "pve1"), ("harm_found_by_audits", "cluster")}
