"""Two checkouts of one user have a simulated site each, though both call it the same."""

from collections.abc import Callable

import pytest

from tests.simulated.plugin.plugin_kit import Bench

OUTAGE = '''
import subprocess, sys

@pytest.mark.roles("other")
def test_outage(victim, nodes, faults, run):
    """A node is without power while somebody works in another checkout."""
    run.watch(nodes)
    with faults.power_cut(victim):
        words = [sys.executable, "-m", "pytest_pveha", "check", "-v", os.environ["OTHER"]]
        done = subprocess.run(words, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "Earlier runs: no fault is left unhealed" in done.stdout
    run.expect(ha.online(victim), within="15 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.slow
def test_a_run_in_one_checkout_is_no_concern_of_the_other(new_bench: Callable[[], Bench]) -> None:
    """Neither its hold on its site nor what it has broken there keeps anybody in the other one from working."""
    here = new_bench()
    other = new_bench()
    here.suite(OUTAGE)
    result = here.armed(OTHER=str(other.project / "sim.yml"))
    assert result.code == 0, result.text
    assert here.sites == []
