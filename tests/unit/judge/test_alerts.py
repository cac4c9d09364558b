"""From what the monitoring lists to each fault's result: the listener and the judge together, without a site."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.faults.catalogue import FAULTS
from pytest_pveha.faults.fault import Fault, about
from pytest_pveha.faults.guest import GuestKilled
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.network import LinkLoss, Partition, QdeviceLoss
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.handles.monitoring import Alert, Monitoring
from pytest_pveha.handles.wire.alertmanager import alerts_in
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import judge
from pytest_pveha.observe.alerts import AlertListener
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.terminal import summary_lines
from pytest_pveha.terms.alerts import DEVICE, TOPICS, NameFinder
from tests.support.fake_site import ManualClock, fake_site
from tests.support.journal_builder import (
    FAULT_AT,
    TEST,
    Entry,
    accepted_run,
    chained,
    changed,
    fault,
    ns,
    replaced,
    seen,
)

EPOCH = 1_800_000_000
NAMES = {"pve1": ["pve1", "10.0.0.1"], "pve2": ["pve2"], "vm:101": ["qemu/101"], DEVICE: ["witness"]}
NAMES |= {"vault": ["vault"], "nas": ["nas"]}
POWER = PowerCut("pve1")
LINK = LinkLoss("tag", ("pve1",), 0, ())
VOTE = QdeviceLoss("tag", ("pve1", "pve2"), "witness", 5403)


@dataclass(frozen=True)
class Listed:
    """An alert that is listed between two seconds after the fault. Its first word is its name."""

    text: str
    since: float = 32
    until: float = 1e6
    started: float | None = None
    muted: str = ""

    @property
    def alert(self) -> Alert:
        started = EPOCH + FAULT_AT + (self.since if self.started is None else self.started)
        return Alert(self.text, self.text.split()[0], self.text, started, self.muted)


@dataclass
class Source:
    clock: ManualClock
    listed: Sequence[Listed]
    fails: Callable[[float], bool]

    def read(self) -> list[Alert]:
        now = self.clock.seconds - FAULT_AT
        if self.fails(now):
            raise Unreachable("connection refused")
        return [one.alert for one in self.listed if one.since <= now < one.until]


def judged(
    *listed: Listed,
    broken: Fault = POWER,
    lasts: float = 150,
    fails: Callable[[float], bool] = lambda now: False,
    readings: Sequence[int] = range(-100, 300, 5),
    expect: dict[str, list[str]] | None = None,
    edit: Callable[[list[Entry]], list[Entry]] = list,
) -> Verdict:
    """Judge a run with that fault, whose alert is due after 60 s."""
    clock = ManualClock(0, EPOCH, late_tasks=True)
    heard = list[Entry]()
    monitoring = Monitoring(cast("Any", Source(clock, listed, fails)), 60, 5, NAMES, expect or {})
    listener = AlertListener(monitoring, clock, lambda kind, data: heard.append(Entry(kind, data)))
    for number, second in enumerate(readings):
        clock.seconds = FAULT_AT + second
        listener.read() if number else listener.start()
    listener.stop()
    told = about(broken, fake_site(nodes=["pve1", "pve2"], monitoring=monitoring))
    *run, close = changed(accepted_run(), "fault.plan", about={**told, "down": ["pve1"]})
    lines = chained(edit([*run, *heard, close]))
    return judge([replace(line, mono=ns(lasts)) if line.kind == "fault.heal" else line for line in lines])


def result(verdict: Verdict) -> tuple[str, str]:
    assert verdict.alerts is not None
    *_, row = verdict.alerts.faults
    return row.verdict, row.finding.code if row.finding else ""


ACCEPTED = ("accepted", "")
NONE = ("rejected", "no-alert")
UNCLEAR = ("inconclusive", "alert-unclear")
UNREAD = ("inconclusive", "alerts-unread")
SHORT = ("not proven", "fault-shorter-than-alert")
DOWN = Listed("NodeDown pve1")


@pytest.mark.parametrize(
    ("listed", "expected"),
    [
        ([DOWN], ACCEPTED),
        ([replace(DOWN, muted="silenced")], ACCEPTED),
        ([replace(DOWN, until=40)], ACCEPTED),
        ([replace(DOWN, since=-200, until=-50), DOWN], ACCEPTED),
        ([Listed("Down 10.0.0.1:9100")], ACCEPTED),
        ([], NONE),
        ([replace(DOWN, since=-500)], NONE),
        ([Listed("NodeDown pve2")], NONE),
        ([Listed("GuestDown qemu/101")], NONE),
        ([Listed("Anything", since=90)], NONE),
        ([replace(DOWN, since=280)], NONE),
        ([replace(DOWN, since=90)], ("rejected", "alert-late")),
        ([replace(DOWN, since=58)], UNCLEAR),
        ([replace(DOWN, muted="inhibited")], UNCLEAR),
        ([replace(DOWN, started=-30)], UNCLEAR),
        ([Listed("NodeDown pve10")], UNCLEAR),
        ([Listed("CorosyncMemberMissing pve2")], UNCLEAR),
    ],
)
def test_an_alert_counts_if_it_is_new_in_time_and_about_the_target(
    listed: list[Listed], expected: tuple[str, str]
) -> None:
    assert result(judged(*listed)) == expected


def test_the_bounds_contain_the_alert() -> None:
    (row,) = judged(DOWN).to_json()["alerts"]["faults"]
    assert (row["alert"], row["low"], row["high"], row["result"]) == ("NodeDown", 29.5, 35.5, "alert after 32 s")


@pytest.mark.parametrize(
    ("broken", "text", "expected"),
    [
        (LINK, "CorosyncLinkDown pve1", ACCEPTED),
        (LINK, "HighLoad pve1", UNCLEAR),
        (LINK, "HighLoad pve2", NONE),
        (VOTE, "qdevice_votes_missing pve2", ACCEPTED),
        (VOTE, "Down witness", ACCEPTED),
        (VOTE, "CorosyncLinkDown pve2", UNCLEAR),
    ],
)
def test_a_part_of_a_node_needs_its_topic(broken: Fault, text: str, expected: tuple[str, str]) -> None:
    assert result(judged(Listed(text), broken=broken)) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [("Degraded", ACCEPTED), ("Degraded pve1", ACCEPTED), ("Degraded pve2", NONE), ("CorosyncLinkDown pve1", NONE)],
)
def test_only_expected_alerts_count(text: str, expected: tuple[str, str]) -> None:
    assert result(judged(Listed(text), broken=LINK, expect={"link-loss": ["Degraded"]})) == expected


def test_planned_work_needs_no_alert_unless_the_site_expects_one() -> None:
    assert result(judged(broken=Maintenance("pve1"))) == ("not applicable", "")
    assert result(judged(broken=Maintenance("pve1"), expect={"maintenance": ["InMaintenance"]})) == NONE
    assert result(judged(expect={"power-cut": []})) == ("not applicable", "")


def test_a_short_fault_is_not_proven_and_decides_nothing() -> None:
    verdict = judged(lasts=30)
    assert (result(verdict), verdict.exit_code) == (SHORT, 0)
    assert [part.id for part in verdict.not_proven] == ["the alert for power cut"]
    assert result(judged(DOWN, lasts=30)) == ACCEPTED
    assert result(judged(replace(DOWN, since=80), lasts=30)) == SHORT


def test_a_fault_that_the_site_undoes_is_as_short_as_that() -> None:
    """Its record ends only when the test is done with it."""
    back = seen("membership/pve1", "offline", "online", 40, 41)
    assert result(judged(edit=lambda run: [*run[:-1], back, run[-1]])) == SHORT
    assert result(judged(broken=GuestKilled("vm:101", "pve1", 7, ()))) == SHORT
    assert result(judged(broken=Partition("tag", ("pve1",), ("pve2",), (), brief=20.0))) == SHORT


def test_an_earlier_faults_alert_hides_the_next_one() -> None:
    def with_trial(run: list[Entry]) -> list[Entry]:
        lines = [fault("plan", fault="t", trial=True), fault("inject", fault="t", before=ns(-80), after=ns(-79))]
        return [*run[:3], *(replace(line, test=None) for line in lines), *run[3:]]

    assert result(judged(replace(DOWN, since=-60), edit=with_trial)) == ("not proven", "alert-still-open")
    assert result(judged(replace(DOWN, since=-60, until=-20), edit=with_trial)) == NONE


@pytest.mark.parametrize(
    ("how", "expected"),
    [
        ({"fails": lambda now: True}, UNREAD),
        ({"fails": lambda now: now == 30}, UNREAD),
        ({"fails": lambda now: now < 10}, UNREAD),
        ({"fails": lambda now: True, "lasts": 30}, UNREAD),
        ({"readings": [*range(-100, 10, 5), *range(50, 300, 5)]}, UNREAD),
        ({"readings": range(-100, 40, 5)}, UNREAD),
        ({"edit": lambda run: changed(run, "alerts.read", trouble=None, first="x")}, UNREAD),
        ({"fails": lambda now: now in (-50, 100)}, NONE),
    ],
)
def test_what_was_not_read_is_never_no_alert(how: dict[str, Any], expected: tuple[str, str]) -> None:
    assert result(judged(**how)) == expected


def test_an_alert_counts_after_a_gap_only_if_it_is_known_to_be_new() -> None:
    assert result(judged(DOWN, fails=lambda now: 10 < now < 45)) == ACCEPTED
    assert result(judged(DOWN, fails=lambda now: now < 45)) == UNREAD
    old = replace(DOWN, since=-500, started=20)  # the monitoring's clock is ahead, and it forgets the alert for a while
    assert result(judged(replace(old, until=10), replace(old, since=30))) == NONE


def test_a_damaged_alert_is_not_a_missing_one() -> None:
    assert result(judged(DOWN, edit=lambda run: changed(run, "alert", high="soon"))) == UNREAD


def test_a_missing_alert_rejects_the_run_but_not_the_test() -> None:
    verdict = judged()
    assert (verdict.verdict, [(test.id, test.verdict) for test in verdict.tests][1:]) == (
        "rejected",
        [(TEST, "accepted"), ("alerts", "rejected")],
    )
    assert summary_lines(StoredRun.read(verdict.to_json()))[-1].startswith(
        "verdict: REJECTED (SIMULATED). An alert was missing or late. "
    )
    assert "alerts: power cut: no alert (objective: 60 s)" in summary_lines(StoredRun.read(verdict.to_json()))


def test_a_site_may_lower_it_to_a_warning() -> None:
    levels = [{"code": "no-alert", "level": "warning", "reason": "rules follow"}]
    verdict = judged(edit=lambda run: changed(run, "run.open", levels=levels))
    assert (verdict.exit_code, [one.code for one in verdict.warnings]) == (0, ["no-alert"])


def test_a_run_without_alerts_says_nothing_of_them() -> None:
    assert "alerts" not in judge(chained(accepted_run())).to_json()
    assert "alert" not in about(POWER, fake_site(nodes=["pve1"]))


def test_the_journal_has_no_text_of_an_alert_but_its_name() -> None:
    kept: list[Entry] = []
    listed = Listed("NodeDown pve1 customer=acme"), Listed("Foreign customer=acme", since=-500)
    judged(*listed, edit=lambda run: replaced(run, "alert", lambda line: kept.append(line) or line))
    assert [(line.data["name"], "acme" in str(line.data)) for line in kept] == [("NodeDown", False)]


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("PVE1.example.org:9100", ["pve1"]),
        ("node/pve1, (pve2)", ["pve1", "pve2"]),
        ("pve10 pve1-bmc lab-pve1 10.0.0.11 110.0.0.1 qemu/1011 shared", []),
    ],
)
def test_only_whole_names_that_one_part_has_are_found(text: str, named: list[str]) -> None:
    assert NameFinder({**NAMES, "a": ["shared"], "b": ["shared"]}).subjects_in(text) == named


def test_each_topic_of_a_fault_has_words() -> None:
    assert {one.alert_topic for one in FAULTS.values()} == {"", *TOPICS}


def labelled(name: str, summary: str = "", **labels: str) -> Listed:
    """Return the alert that Alertmanager lists with these labels."""
    row = {"labels": {"alertname": name, **labels}, "annotations": {"summary": summary}, "status": {}}
    (alert,) = alerts_in(json.dumps([row | {"startsAt": "2026-01-01T00:00:00Z"}]).encode())
    return Listed(alert.text)


CUT = StorageCut("tag", ("pve1",), "vault", (), (), 600, 900, None)


@pytest.mark.parametrize(
    ("broken", "alert", "named", "expected"),
    [
        (CUT, labelled("StorageDown", id="storage/pve1/vault", instance="pve2:9221"), False, ACCEPTED),
        (CUT, labelled("MultipathDegraded", instance="pve1"), False, ACCEPTED),
        (CUT, labelled("LittleSpaceLeft", id="storage/pve1/local"), False, UNCLEAR),
        (CUT, labelled("StorageAlmostFull", id="storage/pve1/vault"), False, UNCLEAR),
        (CUT, labelled("StorageDown", id="storage/pve1/local"), True, UNCLEAR),
        (CUT, labelled("StorageDown", storage="iso", instance="pve1"), False, UNCLEAR),
        (CUT, labelled("NfsStale", "nas hangs on pve1"), False, UNCLEAR),
        (POWER, labelled("NodeFilesystemAlmostOutOfSpace", instance="pve1"), False, UNCLEAR),
        (POWER, labelled("NodeFilesystemAlmostOutOfSpace", instance="pve2"), False, NONE),
        (POWER, labelled("CapacityLow", instance="pve1"), True, ACCEPTED),
        (POWER, labelled("Degraded", "by pve2:9221", id="cluster/prod", instance="pve2:9221"), True, ACCEPTED),
        (POWER, labelled("Degraded", id="cluster/prod", instance="pve1:9221"), False, UNCLEAR),
        (POWER, labelled("TooFewNodesOnline", instance="pve2:9221"), True, ACCEPTED),
        (POWER, labelled("TooFewNodesOnline", instance="pve2:9221"), False, UNCLEAR),
        (POWER, labelled("ClusterNodeDown", instance="pve2"), True, NONE),
        (POWER, labelled("NodeDown", id="node/pve1", instance="pve2:9221"), False, ACCEPTED),
        (POWER, labelled("NodeDown", id="node/pve2", instance="pve1:9221"), True, NONE),
        (POWER, labelled("CephOSDHostDown", "An OSD host is offline", instance="pve2:9283"), True, ACCEPTED),
        (POWER, labelled("CephOSDHostDown", instance="pve2:9283"), False, UNCLEAR),
        (POWER, labelled("CephOSDDown", instance="pve2", type="ceph_default"), True, ACCEPTED),
        (POWER, labelled("OsdDown", "says pve2.lan:9283", instance="pve2.lan:9283", host="pve2"), True, ACCEPTED),
        (POWER, labelled("DiskGone", ceph_daemon="osd.1", instance="pve2", job="ceph"), True, ACCEPTED),
        (POWER, labelled("MonDown", ceph_daemon="mon.pve1", instance="pve2:9283"), False, ACCEPTED),
        (POWER, labelled("CephOSDDown", hostname="pve2", instance="pve2:9283"), True, UNCLEAR),
        (POWER, labelled("CephOSDDown", "osd.4 on pve2", instance="pve2", job="ceph"), True, UNCLEAR),
        (POWER, labelled("CephOSDDown", hostname="pve2", instance="pve1:9283"), False, UNCLEAR),
        (POWER, labelled("CephOSDDown", instance="pve2"), True, UNCLEAR),
        (POWER, labelled("CephOSDSlow", instance="pve2:9926", job="ceph-exporter"), True, UNCLEAR),
        (POWER, labelled("InstanceDown", instance="pve1:9283", job="ceph"), False, ACCEPTED),
        (POWER, labelled("CephMgrDown", instance="pve1:9283", job="ceph"), False, ACCEPTED),
    ],
)
def test_an_alert_counts_by_its_subject(broken: Fault, alert: Listed, named: bool, expected: tuple[str, str]) -> None:
    """Not by the node that its exporter asked, nor by a word in its labels. ``named``: ``alerts.expect`` has it."""
    expect = {broken.kind: [alert.alert.name]} if named else {}
    assert result(judged(alert, broken=broken, expect=expect)) == expected
