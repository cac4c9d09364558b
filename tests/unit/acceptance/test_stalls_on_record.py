"""Whoever signs the record reads how long writes on Ceph stalled."""

import json

from pytest_pveha.acceptance.record_text import document
from pytest_pveha.judge.stored_verdict import Stall
from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.results.report.stalls import in_short


def test_a_long_stall_is_on_the_first_page_and_in_a_table(lab) -> None:
    path = lab.run(spare=True) / "verdict.json"
    row = {"test": "power_loss[other-1]", "began": None, "observed": "writes", "cut_off": []}
    stalls = [{**row, "low": 24.5, "high": 24.7}, {**row, "low": 1.9, "high": 2.1}]
    path.write_text(json.dumps(json.loads(path.read_text()) | {"stalls": stalls}))
    write_manifest(path.parent)
    page = document(lab.combined(), grouped=False)
    assert page.summary.scope[-1].value.endswith("writes stalled for up to 24.6 s (seen in a test guest)")
    assert [row[1] for table in page.tables if "Lasted" in table.columns for row in table.rows] == ["24.6 s"]


def test_a_stall_that_no_guest_measured_names_ceph_as_its_source() -> None:
    assert in_short([Stall(observed="ceph", low=21.0)]).endswith(" (until Ceph noticed the loss)")
