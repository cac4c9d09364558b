"""The outlook has a bound for each guest's lost data, or none at all."""

from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.outlook import outlook
from tests.support.site_kit import site


def test_a_replica_lacks_an_interval_and_the_jobs_of_its_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shared storage loses nothing, unless the cache ignores flushes. A stalled job has no bound."""
    replicated = {"vm:101": 15, "vm:102": 5}
    guests = [{"id": sid, "node": "pve1", "storage": "tank"} for sid in replicated]
    unsafe = {"scsi1": "shared:104/vm-104-disk-1.raw,cache=unsafe,size=1G"}
    guests += [{"id": "vm:103", "node": "pve2"}, {"id": "vm:104", "node": "pve2", "settings": unsafe}]
    played = {
        "storages": {"tank": {"type": "zfs"}},
        "rules": {
            "two": {"affinity": "node", "guests": [*replicated], "nodes": {"pve1": 1, "pve2": 1}, "strict": True}
        },
        "replication": [{"guest": sid, "target": "pve2", "minutes": every} for sid, every in replicated.items()],
    }
    with site(monkeypatch, {"guests": [{"id": "vm:103", "tier": "gold"}]}, guests=guests, **played) as observer:
        found = outlook(ClusterState(observer.site), {}, {}, RecoveryTimes()).guests
        replicas = ClusterState.replicas

        def loss_with_replicas_of(age):
            def aged(state, sid, home):
                then = observer.site.clock.now().utc // SECOND - age
                return [replace(job, last_sync=then) for job in replicas(state, sid, home) or ()]

            monkeypatch.setattr(ClusterState, "replicas", aged)
            return outlook(ClusterState(observer.site), {}, {}, RecoveryTimes()).guests["vm:101"].loses

        assert loss_with_replicas_of(7200) is None
        assert loss_with_replicas_of(1680) == pytest.approx(1680, abs=2)
    assert {sid: guest.loses for sid, guest in found.items()} == {
        "vm:101": 908,
        "vm:102": 308,
        "vm:103": 0,
        "vm:104": None,
    }
