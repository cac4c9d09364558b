"""A run that used a site's own measure is judged again with its package, and never called forged without it."""

import json
import os
from pathlib import Path

import pytest

from tests.simulated.cli.commands.cli_kit import Shell
from tests.simulated.plugin.plugin_kit import Bench
from tests.support.signer import vouched_for

MEASURE = """
from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.registry import Definition, Measure

@Definition(lambda test, subject, params: Measured({0}, {0}, {0}, "count"), "count")
def lost_orders():
    return Measure()
"""
SUITE = '''
from acme_orders import lost_orders

@pytest.mark.readiness
def test_orders(run):
    """No order is lost."""
    run.claim(lost_orders(), none=True)
'''


def install(bench: Bench, version: str, code: str, *, entry_point: bool = True) -> dict[str, str]:
    """Return the environment in which that version of the package is installed."""
    info = bench.root / version / f"acme_orders-{version}.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: acme-orders\nVersion: {version}\n")
    (info / "entry_points.txt").write_text("[pytest_pveha]\norders = acme_orders\n" * entry_point)
    (info.parent / "acme_orders.py").write_text(code)
    return {"PYTHONPATH": os.pathsep.join([str(info.parent), bench.env["PYTHONPATH"]])}


@pytest.mark.slow
def test_a_run_is_judged_again_with_the_package_that_it_used(bench: Bench) -> None:
    """One test, because all of it needs the same run."""
    bench.suite(SUITE)
    package = install(bench, "1.0", MEASURE.format(0))
    ran = bench.armed("-m", "readiness", **package)
    shell = Shell(bench.project, bench.env)
    assert ran.test("test_orders")["verdict"] == "accepted", ran.text

    verify = ["verify", vouched_for(ran.folder)]
    for words in (verify, ["judge"], ["report"]):
        done = shell.pveha(*words, ran.folder, **package)
        assert (done.code, done.err) == (0, ""), done.out
    again = ran.folder.with_name(f"{ran.folder.name}.report")
    assert json.loads((again / "verdict.json").read_bytes()) == ran.verdict

    # the module is there to be imported, but only an entry point may ask for that
    unnamed = install(bench, "0", "raise SystemExit('imported')", entry_point=False)
    for environment in (unnamed, install(bench, "2.0", MEASURE.format(1))):
        done = shell.pveha(*verify, ran.folder, **environment)
        assert (done.code, "NOT AS SEALED" in done.out, "acme-orders 1.0" in done.out) == (6, False, True), done.out
    for command, code in (("judge", 6), ("report", 0)):
        done = shell.pveha(command, ran.folder, **unnamed)
        assert (done.code, "acme-orders 1.0" in done.out + done.err) == (code, True)
    assert "acme-orders 1.0" in (again / "report.html").read_text(encoding="utf-8")

    changed(ran.folder / "verdict.json")
    done = shell.pveha(*verify, ran.folder, **unnamed)
    assert (done.code, "NOT AS SEALED" in done.out) == (1, True)


def changed(path: Path) -> None:
    path.write_bytes(path.read_bytes() + b" ")


@pytest.mark.slow
def test_a_measure_outside_of_a_package_is_named(bench: Bench) -> None:
    bench.suite(SUITE.replace("from acme_orders import lost_orders", MEASURE.format(0)))
    folder = bench.armed("-m", "readiness").folder
    done = Shell(bench.project, bench.env).pveha("verify", folder, vouched_for(folder))
    assert (done.code, "'test_it'" in done.out) == (6, True), done.out
