"""Slow and full networks on a simulated site: refusals, consent, and strong values."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.run.run import Run
from tests.support import refusing, whole_run

DEFECTS = """
from pytest_pveha.sim.defects import defect

@defect("pve2 polices what comes in, and pve3's NICs are virtual")
def unusual(site):
    site.replace("ingress_qdisc", lambda kind, node, name: "ingress" * (node.name == "pve2" and name == "enp2s0"))
    site.replace("file", lambda text, node, path: "-1\\n" if node.name == "pve3" and path.endswith("/speed") else text)
"""


@pytest.fixture(scope="module")
def run() -> Iterator[Run]:
    with whole_run.place() as here:
        (file := here.folder / "unusual.py").write_text(DEFECTS)
        with refusing.campaign(here, links=2, defects=[str(file)]) as run:
            yield run


@pytest.mark.slow
def test_a_slow_network_is_refused(run: Run) -> None:
    answer = refusing.refused(run, "slow", lambda faults, site: faults.slow_link(site.nodes, 1), ("slow-network",))
    assert (answer.verdict, "enp2s0 of pve2 has an ingress qdisc" in answer.reason) == ("not proven", True)


@pytest.mark.slow
def test_a_full_network_is_refused(run: Run) -> None:
    answer = refusing.refused(run, "full", lambda faults, site: faults.saturation("migration"), ("saturation",))
    assert (answer.verdict, "pve3 doesn't report the speed" in answer.reason) == ("not proven", True)


STRONG = '''
import pytest
from pytest_pveha.judge import downtime, fences
from pytest_pveha.observe import ha

@pytest.mark.destructive(breaks="slow-network", site_reset=True)
def test_strong(nodes, guests, faults, run):
    """A node that is far too slow drops out for some seconds."""
    run.watch(guests, nodes)
    with faults.slow_node(nodes["pve3"], delay="2 s"):
        run.hold_broken("20 s")
    run.expect(ha.quorum_whole(), within="1 min")
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)
'''
OLD_CONSENT = {
    "destructive": True, "cluster": "pveha-sim", "granted_by": "A. Owner", "ticket": "CHG-1", "targets": "all",
    "not_before": "2020-01-01T00:00:00+00:00", "not_after": "2020-01-02T00:00:00+00:00",
    "faults": ["network", "storage"], "site_reset": True, "bystanders": "all", "purpose": "night", "production": "all",
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_strong_values_are_brief_and_an_old_consent_fills_no_network(tmp_path: Path) -> None:
    """The delay is tried first, and its dead-men act before a watchdog. Saturation is left out without harm."""
    (suite := tmp_path / "test_strong.py").write_text(STRONG)
    with whole_run.place() as here:
        saturation = whole_run.ROOT / "suites/quorum/test_saturation.py"
        outcome = whole_run.run(here.inventory({"consent": OLD_CONSENT}), here, str(saturation), suites=suite)
    assert outcome.exit_code == 0, outcome.output
    plans = [(line.data["type"], line.data["trial"]) for line in outcome.journal if line.kind == "fault.plan"]
    assert plans == [("SlowNetwork", True), ("SlowNetwork", False)]
    assert max(line.data["seconds"] for line in outcome.journal if line.kind == "fault.arm") < 45
    assert any(line["kind"] == "membership" and line["left"] for line in outcome.truth)
    not_asked = outcome.journal[0].data["not_asked"]
    assert {row["finding"]["code"] for row in not_asked if "test_saturated" in row["id"]} == {"not-granted"}
