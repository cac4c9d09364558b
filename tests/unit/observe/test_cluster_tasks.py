"""The tasks of a test: those that failed with their cause, and guests that powered themselves off."""

import json
from typing import Any

from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.observe.watchers.cluster_tasks import ClusterTasks
from tests.support.fake_site import EPOCH, fake_node, fake_observer

LOG = (
    "starting migration of VM 101 to node 'n2'",
    "ERROR: migration aborted (duration 00:00:00): Can't connect to destination address using public key",
)


def written(tasks: list[RecentTask], journal: str = "", *guests: str) -> dict[str, Any]:
    """Return the line about a cluster with these tasks. The guests ran on n1, which has that journal."""
    observer = fake_observer(cluster=dict(recent_tasks=tuple(tasks)), copies=dict(log=LOG))
    ClusterTasks(observer).write([(fake_node(command=journal), set(guests))] if guests else [])
    (line,) = observer.written("tasks")
    return line


def test_each_error_is_written_once_and_a_migration_with_its_log() -> None:
    """HA repeats a start that fails, and every console ends with an error."""
    tasks = [
        RecentTask("qmstart", "102", "root@pam", 1, "n2", 30, "storage 'vault' is not online"),
        RecentTask("qmstart", "102", "root@pam", 1, "n1", 20, "storage 'vault' is not online"),
        RecentTask("qmigrate", "101", "root@pam", 1, "n1", 10, "migration aborted"),
        RecentTask("vncproxy", "101", "eve@pam", 1, "n1", 5, "connection timed out"),
        RecentTask("qmstart", "103", "root@pam", 1, "n1", 1),
    ]
    assert written(tasks)["failed"] == [
        f"qmigrate 101 on n1: {LOG[1]}",
        "qmstart 102 on n1: storage 'vault' is not online",
    ]


def test_a_power_off_is_the_guests_own_unless_a_task_asked_for_it() -> None:
    """HA relocates 102 by a shutdown, and that downtime must be judged. 103 crashed, and 104 got a signal."""
    entries = [
        {
            "_CMDLINE": f"/usr/bin/perl /usr/sbin/qm cleanup {flags}",
            "_PID": "7",
            "__REALTIME_TIMESTAMP": f"{EPOCH}000000",
        }
        for flags in ("101 1 1", "101 1 1", "102 1 1", "103 0 0", "104 1 0")
    ]
    journal = "\n".join(
        [*(json.dumps({**entry, "MESSAGE": "Starting cleanup"}) for entry in entries), "{}", "[]", "half a li"]
    )
    tasks = [RecentTask("qmshutdown", "102", "root@pam", 9, "n1", EPOCH - 8)]
    line = written(tasks, journal, "vm:101", "vm:102", "vm:103", "vm:104")
    assert [row[:3] for row in line["tasks"]] == [["qmshutdown", "102", "n1"], ["poweroff", "101", "n1"]]


def test_a_container_whose_unit_ends_well_has_powered_itself_off() -> None:
    """A task stopped 202, 203 was killed, the kernel killed the init of 204, and 205 came during the test."""
    texts = [
        "pve-container@203.service: Main process exited, code=killed, status=9/KILL",
        "oom-kill:constraint=CONSTRAINT_MEMCG,oom_memcg=/lxc/204,task_memcg=/lxc/204/ns/init.scope,task=systemd,pid=9",
        *(f"pve-container@{vmid}.service: Deactivated successfully." for vmid in (201, 202, 204, 205)),
    ]
    journal = "\n".join(json.dumps({"MESSAGE": text, "__REALTIME_TIMESTAMP": f"{EPOCH}000000"}) for text in texts)
    tasks = [RecentTask("vzshutdown", "202", "root@pam", 9, "n1", EPOCH - 8)]
    line = written(tasks, journal, "ct:201", "ct:202", "ct:203", "ct:204")
    assert [row[:2] for row in line["tasks"]] == [["vzshutdown", "202"], ["poweroff", "201"]]
