"""Every destructive run asks all checks of “Nothing in the configuration prevents a failover”."""

import json
import shutil
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.readiness.checks import blocking_checks
from pytest_pveha.run.ready_checks import by_test
from tests.proof.variants.variants import stretched_ceph
from tests.simulated.plugin.plugin_kit import CALM, ROOT, SITE, Bench
from tests.support import whole_run
from tests.support.warm_start import run

pytestmark = pytest.mark.usefixtures("file_in_process")

FULL = SITE.replace("seed: 1,", "seed: 1, node_memory: 64 GiB, guest_memory: 48 GiB,")
OF_THE_GATE = (
    *(f"suites/readiness/test_{name}.py" for name in ("readiness", "ceph_readiness", "bonds", "interlock")),
    "suites/stretched/test_layout.py",
)
CAPACITY = "suites/readiness/test_readiness.py::test_site_is_ready[capacity]"
WAIVED = f"{FULL}waivers: [{{test: '{CAPACITY}', reason: ordered, owner: Jo, expires: 2099-01-01}}]\n"


def pveha(bench: Bench, *words: str) -> tuple[int, str]:
    ended = run("pytest_pveha", words, env=bench.env, cwd=bench.project)
    return ended.returncode, ended.out.splitlines()[-1]


@pytest.mark.slow
def test_a_failure_rejects_the_run_and_refuses_no_other_test(bench: Bench) -> None:
    bench.file("sim.yml", FULL)
    bench.suite(CALM.format("one").replace("CHECKS[0]", "CHECKS[1]"))
    result = bench.armed()
    assert (result.code, result.verdict["gate"]["verdict"]) == (1, "rejected"), result.text
    assert result.test("test_one")["verdict"] == "accepted"
    assert {one["code"] for one in result.test("gate")["findings"] if one["level"] != "warning"} == {"capacity"}
    assert bench.armed("--pveha-plan").code == 1


@pytest.mark.slow
def test_a_waived_check_rejects_nothing_and_is_not_proven(bench: Bench) -> None:
    bench.file("sim.yml", WAIVED)
    shutil.copytree(ROOT / "suites" / "readiness", bench.project / "suites" / "readiness")
    bench.suite(CALM.format("one").replace("CHECKS[0]", "CHECKS[1]"))
    result = bench.armed("-m", "destructive")
    assert result.code == 0, result.text
    assert "waived" in {row["finding"]["code"] for row in result.verdict["not_proven"]}


@pytest.mark.slow
def test_check_does_not_say_ready_if_a_run_will_be_rejected(bench: Bench) -> None:
    """The site raised a warning, which refuses no fault."""
    bench.file("sim.yml", f"{SITE}levels: {json.dumps({'softdog': {'level': 'fail', 'reason': 'policy'}})}\n")
    code, last = pveha(bench, "check", "sim.yml")
    assert (code, last.partition(":")[0]) == (1, "NOT READY")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["sim-hyperconverged", "sim-stretched"])
def test_the_gate_has_the_checks_of_the_readiness_tests(bench: Bench, name: str) -> None:
    """By the ids that the suites give them, which waivers name."""
    path = ROOT / "inventories" / f"{name}.yml"
    words = ("--collect-only", "-q", "-p", "no:cacheprovider", f"--inventory={path}", "-m", "readiness")
    listed = bench.pytest(*words, cwd=ROOT).out.splitlines()
    tests = {line for line in listed if "::" in line}
    inventory = load(path)
    model = inventory.model
    site = SimpleNamespace(
        nodes=[SimpleNamespace(bmc=True)],
        services=model.services,
        cluster=SimpleNamespace(proxmox=False),
        served=(),
        has_san=False,
        has_ceph=model.ceph is not None,
        backups=model.backup,
        pbs=model.backup,
        layout=SimpleNamespace(rooms={node.room for node in model.nodes.values()}),
    )
    observer = cast("Any", SimpleNamespace(site=site, tested=0, opened=0))
    waivable = {f"suites/{test}" for test, _ in by_test(inventory, observer)}
    assert waivable <= tests
    others = [test.rpartition("[")[2].removesuffix("]") for test in tests - waivable if test.startswith(OF_THE_GATE)]
    assert sorted(others) == sorted(check.name for check in blocking_checks(observer.site))


@pytest.mark.slow
def test_rooms_that_crush_calls_datacenters_keep_the_promise() -> None:
    blocks, simulator = stretched_ceph()
    with whole_run.place() as here:
        outcome = whole_run.run(here.inventory(blocks, **simulator), here, "-m", "readiness", "-k", "failure_domain")
    found = [test["verdict"] for test in outcome.verdict["tests"] if test["id"].endswith("::test_failure_domain")]
    assert found == ["accepted"], outcome.output
