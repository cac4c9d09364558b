"""A run in one process writes the same journal as one over real sockets, and the same happens on its site."""

import pytest

from tests.proof.mutants.sites import PAGE, guests_on
from tests.support import warm_start, whole_run
from tests.support.in_process.journals import history
from tests.support.whole_run import ROOT

POWER = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
PARTITION = "suites/quorum/test_partition.py::test_short_cut_resets_nobody"
READINESS = "suites/readiness/test_readiness.py"
OBJECTIVES = {"tiers": {"gold": {"rto": "5 min"}}, "alert_within": "3 min"}
PAGES = {"guests": guests_on("pve1", "pve2", "pve3", probes=[PAGE]), "alerts": {}, "objectives": OBJECTIVES}
REDFISH = {"nodes": {f"pve{number}": {"bmc": {"driver": "redfish"}} for number in (1, 2, 3)}}
WITHOUT_BMCS = {"bmcs": [{"state": "absent"}]}

RUNS = {
    "ipmi": (POWER, {}, {}),
    "redfish-pages-alerts": (POWER, PAGES | REDFISH, {}),
    "pdu": (POWER, {}, {**WITHOUT_BMCS, "pdus": True}),
    "operator": (POWER, {}, {**WITHOUT_BMCS, "operator": {}}),
    "partition": (PARTITION, {}, {}),
    "cipher-zero": (READINESS, {}, {"bmcs": [{"node": "pve2", "cipher_zero": True}]}),
    "late-fence": (POWER, {}, {"defects": ["fences-late"]}),
}
"""Name → test, blocks of the inventory, and keys of its simulator. Together they use every protocol."""


def play(test, blocks, simulator):
    with whole_run.place() as here:
        inventory = here.inventory(blocks, boot_seconds=40, **simulator)
        outcome = whole_run.run(inventory, here, "-m", "destructive or readiness", suites=ROOT / test)
        had_process = any(here.folder.glob("run/*/*/site.log"))
        return history(outcome.folder / "journal.jsonl", outcome.truth), outcome.exit_code, had_process


@pytest.mark.slow
@pytest.mark.parametrize(  # by day, late-fence makes the same cut over IPMI
    "name", [pytest.param(name, marks=pytest.mark.night if name == "ipmi" else ()) for name in RUNS]
)
def test_both_ways_give_the_same_history(name, request):
    real_history, real_exit_code, had_process = play(*RUNS[name])
    assert had_process
    request.getfixturevalue("in_process")
    same_history, exit_code, had_process = play(*RUNS[name])
    assert not had_process
    assert same_history == real_history
    assert exit_code == real_exit_code


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_a_site_that_needs_real_sockets_gets_them():
    *_, had_process = play(READINESS, {}, {"bmcs": [{"node": "pve1", "answer_seconds": 0.2}]})
    assert had_process


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_a_site_that_outlives_a_command_is_there_for_the_next():
    with whole_run.place() as here:
        inventory = here.inventory(boot_seconds=40)
        words = whole_run.typed(inventory, here, "-p", "tests.proof.crash.site_stays", suites=ROOT / POWER)
        exit_codes = [warm_start.run_pytest(words, env=here.environment, cwd=ROOT).returncode for _ in range(2)]
        assert exit_codes == [0, 0]
        assert sum(event["kind"] == "power_off" for event in here.truth) == 2
