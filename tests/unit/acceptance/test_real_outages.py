"""What a real outage means for the record, and how far the journals count as searched."""

import json
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.acceptance import new_outages
from pytest_pveha.acceptance.incidents import JournalSearch, outage_row
from pytest_pveha.incident import live_journals, stored_outages
from pytest_pveha.incident.boots import Boot, NodeLogs
from pytest_pveha.incident.outages import Incident
from pytest_pveha.inventory import load
from pytest_pveha.logbook.evidence.manifest import INCIDENT, write_manifest
from tests.simulated.cli.incident.incident_kit import Row, examined, kinds, part
from tests.unit.acceptance.conftest import Lab, restore_test
from tests.unit.acceptance.test_completeness import BACKUP, due, open_, spared, turns
from tests.unit.acceptance.test_start_tasks import LATER, TESTED

__all__ = ["spared"]


def analysis(lab: Lab, name: str, after: list[float | None], **loss: Any) -> None:
    """Seal an outage of pve1, after which vm:101 started in time for its RTO. It boots for 20 of its signed 225 s."""
    path = lab.incident(name, LATER) / INCIDENT
    content = json.loads(path.read_bytes())
    content["outages"][0] |= {
        "nodes": [{"node": "pve1", "kind": "no-trace", "cause": None, "fenced": LATER, **loss}],
        "guests": [{"sid": "vm:101", "ran": True, "from": "pve1", "after": after, "rto": 300, "rto_missed": None}],
    }
    path.write_text(json.dumps(content))
    write_manifest(path.parent)


@pytest.mark.parametrize(
    ("after", "loss", "reopened"),
    [
        ([171, 182], {}, []),
        ([200, 240], {}, []),
        ([220, 240], {}, ["vm:101"]),
        ([230, 240], {}, ["vm:101"]),
        ([230, None], {}, ["vm:101"]),
        ([230, 240], {"fenced": None}, ["vm:101"]),
        ([230, 240], {"fenced": None, "kind": "booted-again"}, []),
        ([230, 240], {"kind": "left"}, []),
    ],
)
def test_only_a_start_that_is_surely_later_than_signed_reopens_the_guest(lab: Lab, after, loss, reopened) -> None:
    """The signed time is for a node that fails, whether it is fenced or returns before that."""
    turns(lab, finished=TESTED)
    analysis(lab, "1", after, **loss)
    assert list(open_(lab)) == reopened
    assert [row["late"] for row in lab.record()["incidents"]] == [reopened]


def test_a_later_analysis_that_shows_less_erases_no_miss(lab: Lab) -> None:
    turns(lab, finished=TESTED)
    analysis(lab, "1", [230, 240])
    analysis(lab, "2", [10, None])
    assert list(open_(lab)) == ["vm:101"]


def test_one_job_repeats_both_the_boot_and_the_failover(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab, finished=TESTED)
    analysis(lab, "1", [230, 240])
    job = due(lab, "pve1", restore_test("vm:101"))
    assert (bool(job.reasons), job.only) == (True, [])


def test_unread_journals_only_warn(lab: Lab) -> None:
    turns(lab)
    JournalSearch(unread="pve1: no answer").store(lab.reports, load(lab.path))
    assert open_(lab) == {}
    assert "outages-unread" in {row["code"] for row in lab.record()["warnings"]}


@pytest.mark.parametrize(("missing", "until"), [({}, 8400), ({"pve2": "no answer"}, 1000)])
def test_a_search_that_lacks_a_journal_is_repeated(lab: Lab, monkeypatch: pytest.MonkeyPatch, missing, until) -> None:
    turns(lab)
    lab.status()
    journals = NodeLogs({"pve1": [Boot("pve1", "1", fresh=False, first=0, last=9000)]}, missing=missing)
    monkeypatch.setattr(live_journals, "of_cluster", lambda *_: Incident(journals, 1000, 9000, [], []))
    cluster = SimpleNamespace(membership=lambda: SimpleNamespace(cluster="lab"))
    site: Any = SimpleNamespace(cluster=cluster, nodes=None, clock=None)
    search = new_outages._search(site, load(lab.path), site, site, 1000)
    assert (search.until, bool(search.unread)) == (until, bool(missing))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("began", "ended", "is_ours"),
    [(-10, 200, True), (-900, 200, True), (-10, None, True), (-900, None, False), (-100, -20, False), (20, 200, False)],
)
def test_an_outage_is_ours_only_between_the_lines_of_a_test(began: float, ended: float | None, is_ours: bool) -> None:
    """These are real journals. A killed test writes no last line."""
    rows = part("15:21", "15:26")
    (outage,) = examined(rows).outages
    witness = next(row for row in rows if row.node != outage.losses[0].node)
    for text, offset in (("a fault follows", began), ("the faults are over", ended)):
        if offset is not None:
            at = outage.began.high + offset
            rows.append(Row(at, witness.node, witness.boot, "pytest-pveha", f"{text} (test of 1.000)"))
    result = examined(sorted(rows))
    assert kinds(result) == [{loss.node: loss.kind for loss in outage.losses}]
    (found,) = stored_outages.to_json(result)["outages"]
    assert outage_row(found, "", ()).is_unplanned is not is_ours
