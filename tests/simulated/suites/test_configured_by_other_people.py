"""Other people edit configuration during a run: the run reports it, and accepts the site."""

import pytest

from tests.simulated.suites import colleagues
from tests.support import whole_run
from tests.support.found import subjects

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITE = '''
"""A node loses its power, and meanwhile a colleague edits configuration."""

import pytest

from pytest_pveha.judge import violations
from pytest_pveha.observe import audits, ha


@pytest.mark.destructive(blast="one node and its guests", expected="10 min", breaks="power-cut")
def test_beside_a_colleague(nodes, faults, run):
    """A node that returns is as it was, whatever a colleague does."""
    api, clock = run.site.cluster._api, run.site.clock
    victim = list(nodes)[2]
    with faults.power_cut(victim):
        api.put("/nodes/pve1/qemu/901/config", deadline=clock.deadline(10), memory="1024")
        api.put("/cluster/options", deadline=clock.deadline(10), description="edited")
        run.hold("30 s")
    run.expect(ha.online(victim), within="15 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.slow
def test_edited_guests_and_options_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """The access logs say who changed what. What left no trace warns once, and both tests are accepted."""
    with whole_run.place() as here:
        suite = here.folder / "test_colleague.py"
        suite.write_text(SUITE + SUITE.split("\n\n\n")[1].replace("test_beside", "test_again_beside") + "\n")
        guests = [{"id": "vm:901", "node": "pve1", "ha": False}]
        defects = [colleagues.planted(here.folder, "runs_ansible")]
        inventory = here.inventory(guests=guests, boot_seconds=40, defects=defects)
        breaks = {"setting-left": "the suite plays the colleague with our own token"}
        outcome = whole_run.run(inventory, here, suites=suite, breaks=breaks)
    tests = [test for test in outcome.verdict["tests"] if "colleague" in test["id"]]
    assert [test["verdict"] for test in tests] == ["accepted"] * 2, outcome.output
    warned = sorted(sorted(subjects(test, "unexplained-change")) for test in tests)
    assert warned == [[], ["HA rule any", "pve1", "pve2", "pve3"]]
    assert outcome.exit_code == 0
    assert outcome.verdict["left"]["differences"] == []
    told = "\n".join(outcome.verdict["left"]["surroundings"])
    assert "by somebody else: vm:901: memory differs (" in told
    assert "by somebody else: datacenter.cfg: description is new (" in told
