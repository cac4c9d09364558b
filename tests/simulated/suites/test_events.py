"""An event happens once for all tests that judge it."""

import pytest

from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITES = whole_run.ROOT / "suites" / "nodes"


@pytest.mark.slow
def test_two_tests_judge_one_power_loss() -> None:
    """The power is cut once, and both tests have claims and verdicts of their own."""
    with whole_run.place() as here:
        chosen = "(test_power_loss or test_failback) and other"
        outcome = whole_run.run(here.inventory(boot_seconds=40), here, "-k", chosen, suites=SUITES)
    tests = {test["id"].rpartition("::")[2]: test for test in outcome.verdict["tests"] if test["claims"]}
    assert {name: test["verdict"] for name, test in tests.items()} == {
        "test_power_loss_of_one_node[other-1]": "accepted",
        "test_failback[other-1]": "accepted",
    }, outcome.output
    assert [line.data["type"] for line in outcome.journal if line.kind == "fault.plan"] == ["PowerCut"]
    measures = {name: {claim["measure"] for claim in test["claims"]} for name, test in tests.items()}
    assert "misplaced" in measures["test_failback[other-1]"] - measures["test_power_loss_of_one_node[other-1]"]


@pytest.mark.slow
def test_only_an_unchanged_copy_shares_the_cut() -> None:
    """A site's own test and a plain copy share one cut. An edited copy gets another, so that its steps do run."""
    original = (SUITES / "test_power_loss.py").read_text()
    added_step = '    run.expect(ha.online(victim), topic="added")\n    return loss'
    with whole_run.place() as here:
        folder = here.folder / "mine"
        folder.mkdir()
        (folder / "test_a_user.py").write_text((SUITES / "test_failback.py").read_text())
        (folder / "test_copy.py").write_text(original)
        (folder / "test_edited.py").write_text(original.replace("    return loss", added_step))
        outcome = whole_run.run(here.inventory(boot_seconds=40), here, "-k", "other", suites=folder)
    assert outcome.exit_code == 0, outcome.output
    cuts = [line.test for line in outcome.journal if line.kind == "fault.plan"]
    assert cuts == ["power_loss[other-1]", "power_loss_2[other-1]"]
    assert [line.test for line in outcome.journal if line.data.get("topic") == "added"] == ["power_loss_2[other-1]"]
