"""Who made a change, by the tasks and requests that are known."""

from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.terms.tasks import ChangeKind, PveTask, was_refused
from pytest_pveha.terms.who_changed import Change, ChangeClues, own_power_offs, who_did


def task(kind: str, about: str = "101", begin: int = 100, end: int = 110, node: str = "n1") -> PveTask:
    return PveTask(kind, about, node, begin * SECOND, end * SECOND, "eve@pam")


def authors(change: Change, *tasks: PveTask, requested: tuple[str, ...] = ()) -> list[str]:
    return [cause.by for cause in who_did(change, ChangeClues(tasks, requested=requested))]


@pytest.mark.parametrize(
    ("what", "sid", "kind", "with_ha", "without_ha"),
    [
        (ChangeKind.STOPPED, "vm:101", "qmshutdown", ["HA"], ["colleague"]),
        (ChangeKind.STOPPED, "vm:101", "hastop", ["colleague"], ["colleague"]),
        (ChangeKind.STOPPED, "ct:101", "vzsuspend", ["colleague"], ["colleague"]),
        (ChangeKind.STOPPED, "vm:101", "poweroff", ["guest"], ["guest"]),
        (ChangeKind.STOPPED, "vm:101", "qmreboot", [], []),
        (ChangeKind.STOPPED, "vm:101", "qmrollback", [], []),
        (ChangeKind.DOWN, "vm:101", "qmreboot", ["colleague"], ["colleague"]),
        (ChangeKind.DOWN, "vm:101", "qmigrate", ["HA"], ["colleague"]),
        (ChangeKind.DOWN, "vm:101", "hamigrate", [], []),
        (ChangeKind.DOWN, "ct:101", "hamigrate", ["colleague"], ["colleague"]),
        (ChangeKind.DOWN, "vm:101", "qmsnapshot", [], []),
        (ChangeKind.DOWN, "vm:101", "vzdump", [], []),
        (ChangeKind.DOWN, "vm:102", "qmstop", [], []),
        (ChangeKind.INTERRUPTED, "vm:101", "qmsnapshot", ["colleague"], ["colleague"]),
        (ChangeKind.INTERRUPTED, "vm:101", "a-new-type", [], []),
        (ChangeKind.MOVED, "vm:101", "qmigrate", ["HA"], ["colleague", "somebody"]),
        (ChangeKind.STARTED, "ct:101", "vzreboot", ["colleague"], ["colleague", "somebody"]),
    ],
)
def test_a_task_is_has_own_only_if_ha_manages_the_guest(what, sid, kind, with_ha, without_ha) -> None:
    assert authors(Change(what, sid), task(kind)) == with_ha
    assert authors(Change(what, sid, managed=False), task(kind)) == without_ha


@pytest.mark.parametrize(
    ("other", "by"),
    [
        (task("stopall", "", 99, 130), ["node"]),
        (task("stopall", "", 99, 130, "n2"), ["colleague"]),
        (task("stopall", "", 500, 530), ["colleague"]),
        (task("qmstart", begin=200, end=201), []),
        (replace(task("qmstart", begin=200, end=201), failed=True), ["colleague"]),
        (task("qmstart", begin=20, end=21), ["colleague"]),
        (task("vzdump", begin=200, end=300), ["colleague"]),
    ],
)
def test_a_stop_is_a_colleagues_unless_its_node_shut_down_or_a_start_followed(other: PveTask, by: list[str]) -> None:
    assert authors(Change(ChangeKind.STOPPED, "vm:101", managed=False), task("qmshutdown"), other) == by


@pytest.mark.parametrize(
    ("kind", "took", "refused"),
    [("qmstop", 1, True), ("qmshutdown", 60, False), ("qmigrate", 0, False), ("hamigrate", 3, True)],
)
def test_a_failed_task_was_refused_if_it_cannot_have_touched_the_guest(kind: str, took: int, refused: bool) -> None:
    assert was_refused(kind, failed=True, took=took) is refused
    assert not was_refused(kind, failed=False, took=took)


def test_a_refused_task_explains_only_settings() -> None:
    refused = replace(task("qmrollback"), failed=True, refused=True)
    assert authors(Change(ChangeKind.DOWN, "vm:101"), refused) == []
    assert authors(Change(ChangeKind.CONFIGURED, "vm:101", "memory"), refused) == ["colleague"]


@pytest.mark.parametrize(("sid", "by"), [("vm:101", ["colleague"]), ("vm:102", ["colleague"]), ("vm:1", [])])
def test_a_disk_that_changes_hands_explains_both_guests(sid: str, by: list[str]) -> None:
    assert authors(Change(ChangeKind.CONFIGURED, sid, "scsi1"), task("qmmove", "101-scsi1>102-scsi1")) == by


@pytest.mark.parametrize(
    ("change", "unasked", "asked"),
    [
        (Change(ChangeKind.HA_STATE, "vm:101"), ["somebody"], ["us"]),
        (Change(ChangeKind.EXISTS, "vm:101"), ["somebody"], ["somebody"]),
        (Change(ChangeKind.CONFIGURED, "HA resource vm:101", "state"), ["somebody"], ["us"]),
        (Change(ChangeKind.CONFIGURED, "HA resource vm:101", "failback"), ["us"], ["us"]),
        (Change(ChangeKind.CONFIGURED, "HA resource vm:101", "comment"), ["somebody"], ["somebody"]),
        (Change(ChangeKind.CONFIGURED, "vm:101", "memory"), [], []),
        (Change(ChangeKind.STOPPED, "vm:101", managed=False), [], []),
    ],
)
def test_without_a_trace_only_what_neither_ha_nor_we_do_is_somebodys(change, unasked, asked) -> None:
    assert authors(change) == unasked
    assert authors(change, requested=("vm:101",)) == asked


@pytest.mark.parametrize(
    ("asking", "own"),
    [
        (task("qmshutdown"), False),
        (task("stopall", ""), False),
        (task("stopall", "", node="n2"), True),
        (task("qmshutdown", "102"), True),
        (task("qmshutdown", begin=1, end=9), True),
        (replace(task("qmshutdown"), refused=True), True),
    ],
)
def test_a_power_off_is_the_guests_own_unless_a_task_asked_for_it(asking: PveTask, own: bool) -> None:
    assert bool(own_power_offs([("vm:101", 105 * SECOND)], "n1", [asking])) is own
