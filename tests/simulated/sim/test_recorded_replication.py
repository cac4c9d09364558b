"""Replication to two targets through a failover and back: the simulator beside a real control plane with ZFS."""

import json
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.handles.storage import replication
from pytest_pveha.handles.storage.replication import Replication
from tests.simulated.sim.test_node_storages import typed
from tests.support.ha_kit import Site, guest

RECORDED = json.loads((Path(__file__).parent / "recorded" / "replication-9.2.11.json").read_text(encoding="utf-8"))
STATES = [state for state in RECORDED if state != "version"]


def replies(site: Site) -> dict[str, Any]:
    """The site's replies, in the form of the recorded ones."""
    jobs = site.world.replication
    nodes = {
        name: {
            "status": [jobs.told(job, node) for job in jobs.on(node)],
            "zfs": typed(site, "zfs list -H -p -t snapshot -o name,creation", name),
        }
        for name, node in site.world.nodes.items()
        if node.running
    }
    return {"config": [jobs.configured(job) for job in jobs.jobs.values()], "nodes": nodes}


def until_on(site: Site, node: str) -> None:
    end = site.now + 300
    while site.world.guests[104].config_node != node:
        assert site.now < end, site.at("ct:104")
        site.timeline.run_next()


def story() -> Iterator[tuple[str, dict[str, Any]]]:
    """Play what happened to the real container, and yield the replies in each state."""
    site = Site(
        guest(104, "pve1", kind="ct", storage="tank"),
        storages=[{"name": "tank", "kind": "zfs"}],
        replication=[{"guest": "ct:104", "target": node, "minutes": 2} for node in ("pve2", "pve3")],
    )
    site.play(120 - site.world.utc(site.world.nodes["pve1"]) % 120 + 30)
    yield "healthy", replies(site)
    site.cut("pve1")
    until_on(site, "pve2")
    yield "recovered", replies(site)
    site.play(60 - site.world.utc(site.world.nodes["pve2"]) % 60 + 15)
    yield "old node still off", replies(site)
    site.power_on("pve1")
    site.play(60)
    yield "old node back", replies(site)
    site.play(360 - site.world.utc(site.world.nodes["pve2"]) % 60 + 30)
    yield "resumed", replies(site)
    site.command("relocate ct:104 pve1")
    until_on(site, "pve1")
    yield "migrated home", replies(site)


@pytest.fixture(scope="module")
def simulated() -> dict[str, dict[str, Any]]:
    return dict(story())


def as_read(state: dict[str, Any]) -> dict[str, Any]:
    """What our own readers make of these replies, without times and the texts of errors."""

    def reader(value: Any) -> Replication:
        return Replication(SimpleNamespace(get=lambda *_, **__: SimpleNamespace(value=value)))

    read: dict[str, Any] = {"config": reader(state["config"]).jobs()}
    for name, node in state["nodes"].items():
        read[name] = {
            "keys": {row["id"]: sorted(row) for row in node["status"]},
            "jobs": {
                job.id: (
                    job.target,
                    job.fail_count,
                    *map(bool, (job.last_sync, job.last_try, job.next_sync, job.error)),
                )
                for job in reader(node["status"]).on(name).values()
            },
            "has a replica": bool(replication.newest(replication.parsed(node["zfs"]), 104)),
        }
    return read


@pytest.mark.parametrize("state", STATES)
def test_the_jobs_are_as_on_the_real_cluster(state: str, simulated: dict[str, dict[str, Any]]) -> None:
    assert as_read(simulated[state]) == as_read(RECORDED[state])


def test_a_target_has_the_snapshots_of_both_jobs_and_the_newest_counts() -> None:
    """``zfs send -R`` also brings the other job's snapshot, which is older than the replica."""
    nodes = RECORDED["healthy"]["nodes"]
    for job in nodes["pve1"]["status"]:
        snapshots = replication.parsed(nodes[job["target"]]["zfs"])
        assert {snapshot.job for snapshot in snapshots} == {"104-0", "104-1"}
        (newest,) = replication.newest(snapshots, 104).values()
        assert (newest.job, newest.epoch) == (job["id"], job["last_sync"])


def test_a_migration_takes_the_state_of_every_job_along(simulated: dict[str, dict[str, Any]]) -> None:
    for states in (RECORDED, simulated):
        before, after = (
            next(job["last_sync"] for job in states[state]["nodes"][node]["status"] if job["target"] == "pve3")
            for state, node in (("resumed", "pve2"), ("migrated home", "pve1"))
        )
        assert after >= before
