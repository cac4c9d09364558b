"""An acceptance sees each node's hardware watchdog reset it, in the turn in which the node is emptied anyway."""

import json

import pytest

from tests.support.lasting_site import LastingSite, lasting_site
from tests.support.one_run import gaps_of, grant, ordered_run, small_site
from tests.support.spared_site import crashes, moves

pytestmark = pytest.mark.slow

DEAD_WATCHDOG = """
from pathlib import Path
from pytest_pveha.sim.defects import defect

@defect("the watchdog of the last node never resets it")
def dead(site):
    def watchdog_delay(usual, node):
        return None if node.name == "pve3" and not Path("repaired").exists() else usual

    site.replace("watchdog_delay", watchdog_delay)
"""


def resets(site: LastingSite) -> list[str]:
    """Return the verdicts of the newest run's tests of watchdogs."""
    tests = json.loads((site.latest / "verdict.json").read_text())["tests"]
    return [test["verdict"] for test in tests if "test_watchdog.py" in test["id"]]


def test_healthy_hardware_watchdogs_give_a_complete_record_without_further_moves() -> None:
    inventory = small_site(watchdog="iTCO_wdt")
    with lasting_site(inventory) as site:
        assert grant(site, inventory) == set()
        ended = ordered_run(site)
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
        assert resets(site) == ["accepted"] * 3
        assert moves(site.truth) == {101: 2, 102: 2, 103: 2}
        assert crashes(site.truth) == []

        last = site.latest
        assert ordered_run(site, "--pveha-if-due").returncode == 0
        assert site.latest == last


# By day, the test above shows that each node is reset,
# test_an_untried_watchdog_fails_its_own_test_and_no_partition_follows that a dead watchdog is rejected, and
# tests/unit/acceptance/test_hardware_watchdogs.py that only its own reset proves a node.
@pytest.mark.night
def test_a_dead_hardware_watchdog_rejects_its_node_until_it_is_repaired(tmp_path) -> None:
    (tmp_path / "dead.py").write_text(DEAD_WATCHDOG)
    inventory = small_site(watchdog="iTCO_wdt", defects=[str(tmp_path / "dead.py")])
    with lasting_site(inventory) as site:
        grant(site, inventory)
        ended = ordered_run(site)
        assert ended.returncode == 1, ended.output
        assert "pve3" in gaps_of(site, ended)
        assert crashes(site.truth) == []

        (site.folder / "repaired").touch()
        ended = ordered_run(site, "--pveha-if-due")
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
