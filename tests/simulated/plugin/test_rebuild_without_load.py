"""Where the load isn't granted or possible, the test of a rebuild is accepted as before, and says how to get it."""

from pathlib import Path
from typing import Any

import pytest

from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

TEST = whole_run.ROOT / "suites/storage/test_osd_failure.py::test_lost_osd_is_rebuilt[other-1]"
OLDER_CONSENT = {
    "destructive": True,
    "granted_by": "A. Owner",
    "ticket": "CHG-1",
    "purpose": "night",
    "production": "all",
    "not_before": "2026-01-01T00:00:00+00:00",
    "not_after": "2026-01-03T00:00:00+00:00",
    "faults": ["storage"],
    "targets": "all",
}


@pytest.mark.parametrize(
    ("consented", "simulator", "remedy"),
    [
        pytest.param(True, {}, "consent.faults", marks=pytest.mark.slow, id="older-consent"),
        pytest.param(False, {"missing_tools": ["python3"]}, "python3-rbd", marks=pytest.mark.proof, id="no-python"),
    ],
)
def test_only_the_loads_figures_are_not_proven(consented: bool, simulator: dict[str, Any], remedy: str) -> None:
    consent = {"consent": OLDER_CONSENT | {"cluster": whole_run._template()["cluster"]["name"]}} if consented else {}
    with whole_run.place() as here:
        inventory = here.inventory({"ceph": {}, **consent}, ceph={"fill": 0.005, "down_out": "20 s"}, **simulator)
        outcome = whole_run.run(inventory, here, suites=Path(TEST))
        assert outcome.exit_code == 0, outcome.output
        assert [event for event in here.truth if event["kind"] == "rbd_image"] == []
        assert remedy in (outcome.folder / "report.html").read_text()
    (claims,) = [test["claims"] for test in outcome.verdict["tests"] if "lost_osd" in test["id"]]
    verdicts = {claim["measure"]: claim["verdict"] for claim in claims}
    assert (verdicts["rebuild_time"], verdicts["load_latency"]) == ("accepted", "not proven")
