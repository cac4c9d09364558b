"""A restored guest: its progress, its agent, its isolation from the original, and the age of its backup."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.base.errors import NotMet, PreflightRefused
from pytest_pveha.handles.backup.backups import Backup
from pytest_pveha.handles.backup.restored_guests import RestoredGuests, TaskState
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.handles.guests.agent import AgentAway
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.observe.copies import (
    Original,
    RestoredCopy,
    age,
    answers_inside,
    keep_apart,
    reaches,
    restored,
    unlocked,
)
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.copies import untouched
from tests.support.fake_site import NODES, SOON, fake_api, fake_node, fake_observer, reply, rows, state

TAG = "pveha-0a1b2c3d-guest-restored-1"
COPY = RestoredCopy("vm:9000", "n1", Guest("vm:101", "gold", None, ()), TAG, 100, Original("n2", 812, 100))
THEIRS = {"net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0", "smbios1": "uuid=a"}
APART = {"net0": "virtio=BC:24:11:00:00:02,bridge=vmbr0,link_down=1", "smbios1": "uuid=b", "onboot": "0", "tags": TAG}


def observer(
    copy: dict[str, str] | None = None,
    *,
    tasks: tuple[TaskState, ...] = (),
    log: tuple[str, ...] = (),
    away: str = "",
    managed: tuple[str, ...] = (),
    offsets: tuple[ClockOffset, ...] = (),
    dropped: list[str] | None = None,
) -> Observer:
    there = dict(copy) if copy is not None else None

    def drop(keys: tuple[str, ...]) -> None:
        assert there is not None
        assert dropped is not None
        dropped.extend(keys)
        for key in keys:
            there.pop(key)

    return fake_observer(
        nodes=[fake_node(name, clock_offset=one) for name, one in zip(NODES, offsets, strict=False)] or NODES,
        guests=managed,
        copies=dict(restores=tasks, log=log, settings=lambda sid: there if sid == "vm:9000" else THEIRS, drop=drop),
        inside=dict(ping=AgentAway(away) if away else None),
    )


def task(ended: str) -> TaskState:
    return TaskState("UPID:n1:1", 120, ended)


@pytest.mark.parametrize(
    ("tasks", "verdict"),
    [((), "no"), ((task(""),), "no"), ((task("OK"),), "yes"), ((task("WARNINGS: 1"),), "yes")],
)
def test_a_restore_is_waited_for(tasks: tuple[TaskState, ...], verdict: str) -> None:
    """Until its task has ended well, whatever it warned of."""
    answer = restored(COPY).ask(observer(tasks=tasks, log=("progress 5% (read 1 bytes)",)))
    assert answer.verdict == verdict


def test_a_restore_that_failed_is_not_waited_for() -> None:
    """Not met at once, with the line that says why, and not the one that says what is left."""
    log = ("progress 5%", "restore failed: connection reset", "VM 9000 state is NOT cleaned up.", "TASK ERROR: x")
    with pytest.raises(NotMet, match="failed: exit code 255: connection reset"):
        restored(COPY).ask(observer(tasks=(task("failed: exit code 255"),), log=log))


@pytest.mark.parametrize(
    "ended",
    [
        "Permission check failed (/sdn/zones/lab/vnet1, SDN.Use)",
        "unable to restore CT 9000 - restoring 'mp0' to bind mount is only possible for root",
        "only root can set 'usb0' config for real devices",
    ],
)
def test_a_restore_that_our_token_may_not_make_says_nothing_of_the_backup(ended: str) -> None:
    """It proves nothing, and PVE's words say what is missing."""
    with pytest.raises(PreflightRefused, match="says nothing about the backup") as refused:
        restored(COPY).ask(observer(tasks=(task(ended),), log=(ended, f"TASK ERROR: {ended}")))
    assert ended in str(refused.value)


@pytest.mark.parametrize(
    ("away", "verdict"),
    [("", "yes"), ("500 QEMU guest agent is not running", "no"), ("500 No QEMU guest agent configured", "cant_tell")],
)
def test_who_was_never_to_answer_says_nothing(away: str, verdict: str) -> None:
    """A VM without an agent is no VM that does not work."""
    assert answers_inside(COPY).ask(observer(away=away)).verdict == verdict


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({**APART, "net0": "virtio=BC:24:11:00:00:02,bridge=vmbr0"}, "net0 is up"),
        ({**APART, "net0": f"{THEIRS['net0']},link_down=1"}, "the address bc:24:11:00:00:01 is the original's"),
        ({**APART, "smbios1": "uuid=a"}, "its UUID is the original's"),
        ({**APART, "onboot": "1"}, "it starts at boot"),
        ({**APART, "tags": "gold"}, "our tag is not on it (gold)"),
        ({**APART, "hostpci0": "0000:01:00.0"}, "hostpci0 is set"),
    ],
)
def test_what_reaches_beyond_a_copy_is_told(settings: dict[str, str], said: str) -> None:
    """Each by itself, and nothing of one that is kept apart."""
    assert reaches(observer(APART), COPY, APART) == []
    assert [text for text in reaches(observer(settings), COPY, settings) if said in text]


def test_a_managed_copy_is_told() -> None:
    """HA would move and start it."""
    assert reaches(observer(APART, managed=("vm:9000",)), COPY, APART) == ["HA manages it"]


def test_what_can_be_taken_away_is() -> None:
    """Devices and scripts go before it starts; what no tool takes away, or a link that is up, keeps it off."""
    dropped: list[str] = []
    keep_apart(observer({**APART, "hostpci0": "x", "args": "-vnc :1"}, dropped=dropped), COPY)
    assert dropped == ["args", "hostpci0"]
    with pytest.raises(PreflightRefused, match=r"lxc\.mount\.entry, which no tool takes away"):
        keep_apart(observer({**APART, "lxc.mount.entry": "/srv"}, dropped=[]), COPY)
    with pytest.raises(PreflightRefused, match="would not be kept apart: net0 is up"):
        keep_apart(observer({**APART, "net0": "virtio=BC:24:11:00:00:02"}, dropped=[]), COPY)


@pytest.mark.parametrize(("settings", "verdict"), [(None, "no"), ({"lock": "create"}, "no"), ({"memory": "1"}, "yes")])
def test_a_lock_is_seen(settings: dict[str, str] | None, verdict: str) -> None:
    """A copy that is not there is not unlocked, either."""
    assert unlocked(COPY).ask(observer(settings)).verdict == verdict


def test_what_a_container_has_for_lxc_itself_is_seen() -> None:
    """The API gives it as pairs: such a container can be looked at, and its copy is not started."""
    config = {"hostname": "files", "lxc": [["lxc.apparmor.profile", "unconfined"], ["lxc.cap.drop", ""]], "digest": "d"}
    settings = RestoredGuests(fake_api(get=reply(config))).settings("ct:9000", "n1", SOON)
    assert settings is not None
    assert settings.keys() == {"hostname", "digest", "lxc.apparmor.profile", "lxc.cap.drop"}
    with pytest.raises(PreflightRefused, match=r"has lxc\.apparmor\.profile, lxc\.cap\.drop, which no tool takes away"):
        keep_apart(observer({**APART, **settings}), COPY)


def test_an_age_reaches_as_far_as_the_worst_clock() -> None:
    """Whichever node stamped it: two seconds behind, or one ahead, each with its error; stamps are whole seconds."""
    here = observer(offsets=(ClockOffset(-2.0, 0.1), ClockOffset(1.0, 0.2)))
    now = here.site.clock.now().utc / 1e9
    backup: Any = Backup("v", "vm:101", int(now) - 100, 1, "ok", "", False)
    low, high = age(here, backup)
    exact = now - backup.taken
    assert low == pytest.approx(exact - 1 - 2.1, abs=0.5)
    assert high == pytest.approx(exact + 1.2, abs=0.5)


def ran(kind: str, began: int, error: str = "") -> RecentTask:
    return RecentTask(kind, "101", "root@pam", 20, "n2", began, error)


@pytest.mark.parametrize(
    ("sid", "node", "pid", "tasks", "verdict"),
    [
        pytest.param("vm:101", "n2", 812, [], "yes", id="edited"),
        pytest.param("vm:101", "n3", 900, [ran("qmigrate", 110)], "yes", id="migrated"),
        pytest.param("vm:101", "n3", 900, [ran("qmigrate", 90)], "yes", id="was migrating"),
        pytest.param("vm:101", "n2", 900, [ran("qmstart", 140), ran("qmshutdown", 110)], "yes", id="restarted"),
        pytest.param("ct:101", "n2", 900, [], "yes", id="rebooted itself"),
        pytest.param("vm:101", "n2", 900, [ran("vzdump", 110)], "cant_tell", id="backed up"),
        pytest.param("vm:101", "n2", 900, [ran("qmstart", 110), ran("qmshutdown", 10)], "no", id="crashed"),
        pytest.param("ct:101", "n2", 900, [ran("vzstart", 110)], "no", id="container crashed"),
        pytest.param("vm:101", "n3", 900, [ran("qmigrate", 140), ran("qmstart", 110)], "no", id="crashed first"),
        pytest.param("vm:101", "n3", 900, [ran("qmigrate", 110, "aborted")], "no", id="recovered"),
    ],
)
def test_only_a_crash_of_the_original_rejects(
    monkeypatch: pytest.MonkeyPatch, sid: str, node: str, pid: int, tasks: list[RecentTask], verdict: str
) -> None:
    here = observer()
    monkeypatch.setattr("pytest_pveha.handles.guests.guest_process.pid", lambda node, sid: pid)
    monkeypatch.setattr("pytest_pveha.observe.state.activity_traces.power_offs", lambda node, since: [])
    state(here.site.cluster, guests=rows(sid, node=node), guest_tasks=tasks, recent_tasks=tuple(tasks))
    assert untouched(replace(COPY, of=replace(COPY.of, sid=sid))).ask(here).verdict == verdict


def test_the_boot_is_not_awaited_after_a_live_restore_has_failed() -> None:
    here = observer(tasks=(task("live-restore failed"),), away="500 VM 9000 is not running")
    with pytest.raises(NotMet, match="live-restore failed"):
        answers_inside(replace(COPY, live=True)).ask(here)


def test_a_live_restore_whose_lines_differ_only_in_their_time_has_stalled() -> None:
    line = "restore-drive-virtio0: transferred {} MiB of 1.1 GiB (3.00%) in {}s"
    log = line.format(32, 1), line.format(32, 2), line.format(36, 3)
    progress = restored(COPY).progress
    assert progress is not None
    first, second, third = (progress(observer(tasks=(task(""),), log=log[:end])) for end in (1, 2, 3))
    assert first == second != third
