"""A copy of a suite proves the same under another name, because its mark goes into the journal."""

import json

import pytest

from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

OURS = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"


@pytest.mark.slow
def test_a_renamed_copy_proves_its_classic_test() -> None:
    with whole_run.place() as here:
        copy = here.folder / "test_outage.py"
        copy.write_text(OURS.read_text().replace("test_power_loss_of_one_node", "test_node_goes_dark"))
        outcome = whole_run.run(here.inventory(boot_seconds=40), here, "-k", "goes_dark and other", suites=copy)
        completeness = json.loads((outcome.folder / "environment.json").read_bytes())["completeness"]
    assert outcome.test("other-1")["scenario"] == "power-cut/one-node", outcome.output
    assert {row["id"]: row["state"] for row in completeness["requirements"]}["power-cut"] == "proven"


@pytest.mark.slow
def test_an_unknown_scenario_is_refused_with_its_correction() -> None:
    with whole_run.place() as here:
        copy = here.folder / "test_outage.py"
        copy.write_text(OURS.read_text().replace("power-cut/one-node", "power-cut/one_node"))
        done = whole_run.ended(here.inventory(), here, "--pveha-plan", suites=copy)
    assert done.returncode == 4, done.output
    assert "power-cut/one-node" in done.output
