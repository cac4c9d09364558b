"""Tasks that failed during a test are written with their cause."""

from types import SimpleNamespace

from pytest_pveha.clock import LiveClock
from pytest_pveha.handles.cluster import RecentTask
from pytest_pveha.observe.cluster_tasks import ClusterTasks

LOG = (
    "starting migration of VM 101 to node 'n2'",
    "ERROR: migration aborted (duration 00:00:00): Can't connect to destination address using public key",
)


def test_each_error_is_written_once_and_a_migration_with_its_log() -> None:
    """HA repeats a start that fails, and every console ends with an error."""
    tasks = [
        RecentTask("qmstart", "102", "root@pam", 1, "n2", 30, "storage 'vault' is not online"),
        RecentTask("qmstart", "102", "root@pam", 1, "n1", 20, "storage 'vault' is not online"),
        RecentTask("qmigrate", "101", "root@pam", 1, "n1", 10, "migration aborted"),
        RecentTask("vncproxy", "101", "eve@pam", 1, "n1", 5, "connection timed out"),
        RecentTask("qmstart", "103", "root@pam", 1, "n1", 1),
    ]
    cluster = SimpleNamespace(proxmox=True, recent_tasks=lambda *_: tasks)
    lines = {}
    site = SimpleNamespace(clock=LiveClock(), cluster=cluster, copies=SimpleNamespace(log=lambda *_: LOG))
    ClusterTasks(SimpleNamespace(site=site, write=lines.__setitem__)).write()
    assert lines["tasks"]["failed"] == [
        f"qmigrate 101 on n1: {LOG[1]}",
        "qmstart 102 on n1: storage 'vault' is not online",
    ]
