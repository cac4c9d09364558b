"""What other people moved, stopped or set stays as they left it."""

import json
from dataclasses import replace

import pytest

from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import activity_traces, attribution
from pytest_pveha.observe.state.at_the_end import moved
from pytest_pveha.observe.state.attribution import as_people_left_it, set_by_people, settings_as_left
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.terms.requests import ChangeRequest
from tests.support.fake_site import ManualClock, fake_observer, state

FOUND = Snapshot(
    "c",
    True,
    {"n1": "online", "n2": "online"},
    {"vm:101": "started@n1"},
    {"vm:101": "running@n1", "vm:107": "running@n1"},
    {},
)


def task(text: str) -> RecentTask:
    """A task such as ``hamigrate 101``, or with its node, begin and error: ``qmstop 107 n1 50 locked``."""
    kind, about, *more = text.split(" ")
    node, began, error = (*more, *("n1", "100", "")[len(more) :])
    return RecentTask(kind, about, "eve@pam", 1, node, int(began), error)


def observer(*tasks: str, guests: tuple[str, ...] = ("vm:107",)) -> Observer:
    """Return an observer of a cluster that remembers these tasks."""
    cluster = dict(recent_tasks=tuple(map(task, tasks)))
    return fake_observer(clock=ManualClock(utc=0), nodes=["n1"], guests=guests, cluster=cluster)


@pytest.mark.parametrize(
    ("sid", "now", "service", "tasks", "stays"),
    [
        ("vm:101", "running@n2", "started@n2", ["hamigrate 101"], True),
        ("vm:101", "running@n2", "migrate@n1", ["hamigrate 101"], False),  # on its way
        ("vm:101", "running@n2", "started@n2", ["qmigrate 101"], False),  # HA's own
        ("vm:101", "running@n2", "started@n2", ["hamigrate 102"], False),
        ("vm:107", "stopped@n1", "", ["qmshutdown 107"], True),
        ("vm:107", "stopped@n1", "", ["qmstart 107"], False),
        ("vm:107", "stopped@n1", "", ["qmshutdown 107", "stopall "], False),  # its node shut down
        ("vm:107", "stopped@n1", "", ["qmshutdown 107", "stopall  n2"], True),
        ("vm:107", "stopped@n1", "", ["qmshutdown 107", "stopall  n1 900"], True),
        (
            "vm:107",
            "stopped@n1",
            "",
            ["qmshutdown 107", "qmstart 107 n1 200", "qmshutdown 107 n1 900", "stopall  n1 900"],
            False,
        ),
        ("vm:107", "stopped@n1", "", ["qmstop 107 n1 100 locked"], False),
        ("vm:101", "running@n2", "started@n2", ["hamigrate 101 n1 100 refused"], False),
        ("vm:107", "paused@n1", "", ["qmpause 107"], True),
    ],
)
def test_a_task_says_whose_work_it_is(
    sid: str, now: str, service: str, tasks: list[str], stays: bool, monkeypatch
) -> None:
    """Of what HA or a node did by itself, the run brings back the state that it found."""
    monkeypatch.setattr(activity_traces, "move_requests", lambda *_: [])
    services = {"vm:101": service or "started@n1"}
    there = replace(FOUND, guests={**FOUND.guests, sid: now}, services=services)
    watching = observer(*tasks)
    meant = as_people_left_it(watching, FOUND, there).site
    assert moved(FOUND, meant) == ([f"{sid}: running@n1 → {now}"] if stays else [])
    assert (meant.services == there.services) is (stays or not service)
    state(watching.site.cluster, recent_tasks=())
    assert as_people_left_it(watching, FOUND, there).site == meant, "the cluster forgets its tasks"


@pytest.mark.parametrize(
    ("messages", "stays"),
    [
        (["got crm command: migrate vm:101 n2"], True),
        (['got crm command: migrate vm:101 n2 {"with-conntrack-state":1}'], True),
        (["got crm command: migrate vm:102 n2"], False),
        (["got crm command: migrate vm:101 n2", "got crm command: relocate vm:101 n1"], False),
        (["auto rebalance - migrate vm:101 to n2 (expected change)", "got crm command: migrate vm:101 n2"], False),
    ],
)
def test_the_crms_journal_shows_a_request_that_left_no_task(messages: list[str], stays: bool) -> None:
    there = replace(FOUND, guests={**FOUND.guests, "vm:101": "running@n2"}, services={"vm:101": "started@n2"})
    watching = observer("qmigrate 101")
    entries = [{"MESSAGE": text, "__REALTIME_TIMESTAMP": str(at * 10**6)} for at, text in enumerate(messages, 90)]
    state(watching.site.nodes["n1"], command="\n".join(map(json.dumps, entries)))
    assert as_people_left_it(watching, FOUND, there).site == (there if stays else FOUND)


def test_a_remembered_stop_ends_with_the_next_start() -> None:
    """If our fault then stops the guest, healing starts it."""
    there = replace(FOUND, guests={**FOUND.guests, "vm:107": "stopped@n1"})
    watching = observer("qmshutdown 107")
    assert as_people_left_it(watching, FOUND, there).site == there
    for tasks in ([task("qmstart 107 n1 200")], []):
        state(watching.site.cluster, recent_tasks=tuple(tasks))
        assert as_people_left_it(watching, FOUND, there).site == FOUND


@pytest.mark.parametrize(
    ("tasks", "stays"),
    [([], True), (["vzdump "], True), (["stopall  n2"], True), (["stopall "], False), (["qmstart 107 n1 200"], False)],
)
def test_a_guest_that_powered_itself_off_stays_off(tasks: list[str], stays: bool, monkeypatch) -> None:
    """Unless it obeyed its node's shutdown, or was started again since."""
    there = replace(FOUND, guests={**FOUND.guests, "vm:107": "stopped@n1"})
    watching = observer(*tasks, guests=())
    monkeypatch.setattr(activity_traces, "power_offs", lambda *_: [("107", 110)])
    assert as_people_left_it(watching, FOUND, there).site == (there if stays else FOUND)


@pytest.mark.parametrize(
    ("key", "value", "path", "by"),
    [
        ("datacenter option max_workers", "2", "/cluster/options", "colleague"),
        ("datacenter option max_workers", "2", "/cluster/firewall/options", "somebody"),
        ("datacenter option max_workers", "unknown", "/cluster/options", None),
        ("HA rule home", "new", "/cluster/ha/rules/home", "colleague"),
        ("HA rule home", "new", "/cluster/ha/resources/vm:101", "somebody"),
        ("HA rule home", "new", "/cluster/ha/rules/other", "somebody"),
        ("HA rule home", "new", "/cluster/ha/rules", "somebody"),
        ("Ceph flags", "noout", "/cluster/ceph/flags", "colleague"),
        ("Ceph flags", "noscrub", "", "somebody"),
        ("Ceph flags", "noout, noscrub", "", None),
        ("in maintenance", "n1", "/cluster/options", None),
    ],
)
def test_a_setting_stays_unless_a_fault_may_have_left_it(key, value, path, by, monkeypatch) -> None:
    """A request names who changed it."""
    found = replace(FOUND, settings={key: "old"}, configured_at=1.0)
    now = {key: value}
    monkeypatch.setattr(attribution, "read_requests", lambda site, since: ([ChangeRequest("eve@pam", 2.0, path)], []))
    assert [cause.by for cause in set_by_people(observer(), found, now).values()] == ([by] if by else [])
    assert settings_as_left(observer(), found, now) == {key: value if by else "old"}


def test_rules_that_cannot_be_read_were_not_removed() -> None:
    found = replace(FOUND, settings={"HA rules": "read", "HA rule home": "old"})
    assert settings_as_left(observer(), found, {"HA rules": "unknown"}) == found.settings
