"""Advice on Proxmox VE's defaults, on votes, and on CephFS."""

from typing import Any

import pytest

from pytest_pveha.readiness.cephfs import standby_mds
from pytest_pveha.readiness.defaults import ha_coverage, shutdown_policy, softdog
from pytest_pveha.readiness.maintenance import spare_votes
from pytest_pveha.readiness.tuning import journal_on_disk, max_workers
from tests.unit.readiness.design_site import DesignSite


@pytest.mark.parametrize(
    ("policy", "level"),
    [(None, "warning"), ("freeze", "warning"), ("failover", "warning"), ("migrate", ""), ("hibernate", "?")],
)
def test_a_shutdown_policy_other_than_migrate_warns(policy: str | None, level: str) -> None:
    site = DesignSite()
    site.replies["/cluster/options"] = {"ha": {"shutdown_policy": policy}} if policy else {}
    assert site.found(shutdown_policy) == ([("shutdown-policy", level, "")] if level else [])


def test_the_fix_of_the_shutdown_policy_keeps_other_options() -> None:
    site = DesignSite()
    site.replies["/cluster/options"] = {"ha": {"shutdown_policy": "freeze", "other": "7"}}
    (finding,) = site.findings(shutdown_policy)
    assert "`pvesh set /cluster/options --ha shutdown_policy=migrate,other=7`" in finding.remedy


def test_running_guests_without_ha_are_one_warning() -> None:
    site = DesignSite()
    site.guest("vm:101", "n1")
    site.guest("vm:102", "n1", ha="")["status"] = "stopped"
    assert site.found(ha_coverage) == []
    site.guest("vm:103", "n1", ha="ignored")
    site.guest("ct:104", "n2", ha="")
    (finding,) = site.findings(ha_coverage)
    assert (finding.level, finding.fields["guests"]) == ("warning", ["ct:104", "vm:103"])


def test_softdog_warns() -> None:
    site = DesignSite(2)
    site.outputs["n1"]["watchdog-mux"] = "Watchdog driver 'iTCO_wdt', version 2\n"
    assert site.found(softdog) == [("softdog", "?", "")]
    site.outputs["n2"]["watchdog-mux"] = "Watchdog driver 'Software Watchdog', version 0\n"
    assert [(one.level, one.fields) for one in site.findings(softdog)] == [("warning", {"nodes": ["n2"]})]


@pytest.mark.parametrize(("workers", "guests", "warned"), [(None, 9, False), (1, 2, False), (1, 3, True), (3, 7, True)])
def test_a_lowered_max_workers_warns_if_guests_must_wait(workers, guests, warned) -> None:
    site = DesignSite()
    site.replies["/cluster/options"] = {"max_workers": workers} if workers else {}
    for number in range(guests):
        site.guest(f"vm:{101 + number}", "n1")
    assert site.found(max_workers) == ([("max-workers", "warning", "n1")] if warned else [])


def test_a_journal_in_memory_warns() -> None:
    site = DesignSite(2)
    site.outputs["n1"]["/run/log/journal"] = ""
    site.outputs["n2"]["/run/log/journal"] = f"{'a1' * 16}.a-namespace\n"
    assert site.found(journal_on_disk) == []
    site.outputs["n2"]["/run/log/journal"] = f"{'a1' * 16}\n"
    assert [(one.level, one.fields) for one in site.findings(journal_on_disk)] == [("warning", {"nodes": ["n2"]})]


STOPS = [("maintenance-quorum", "warning", "")]


@pytest.mark.parametrize(
    ("nodes", "expected", "quorum", "found"),
    [
        pytest.param(2, 2, 2, [("no-spare-vote", "fail", "n1"), ("no-spare-vote", "fail", "n2")], id="two"),
        pytest.param(2, 2, 1, STOPS, id="two_node"),
        pytest.param(2, 3, 2, STOPS, id="two and a device"),
        pytest.param(3, 3, 2, STOPS, id="three"),
        pytest.param(3, 5, 3, [], id="three and lms"),
        pytest.param(4, 4, 3, STOPS, id="four"),
        pytest.param(4, 5, 3, [], id="four and a device"),
        pytest.param(5, 5, 3, [], id="five"),
        pytest.param(5, 1, 1, [("maintenance-quorum", "?", "")], id="pvecm expected"),
    ],
)
def test_votes_say_which_losses_stop_the_cluster(nodes: int, expected: int, quorum: int, found: object) -> None:
    site = DesignSite(nodes)
    site.outputs["n1"]["corosync-quorumtool"] = (
        f"Nodes: {nodes}\nQuorate: Yes\nExpected votes: {expected}\nTotal votes: {expected}\nQuorum: {quorum}\n"
    )
    assert site.found(spare_votes) == found


def mds(host: str, state: str, fs: str = "") -> dict[str, Any]:
    return {"name": f"{host}{fs}", "host": host, "state": state, "rank": 0 if fs else -1, "fs_name": fs or None}


ACTIVE = mds("n1", "up:active", "a")


@pytest.mark.parametrize(
    ("servers", "level"),
    [
        ([], ""),
        ([ACTIVE], "warning"),
        ([ACTIVE, mds("n2", "up:standby")], ""),
        ([ACTIVE, mds("n1", "up:standby")], "warning"),
        ([ACTIVE, mds("n2", "stopped")], "warning"),
        ([ACTIVE, mds("n2", "up:standby-replay", "a")], ""),
        ([ACTIVE, mds("n1", "up:active", "b"), mds("n2", "up:standby-replay", "a")], "warning"),
        ([ACTIVE, mds("n2", "up:active", "b"), mds("n3", "up:standby")], ""),
        ([ACTIVE, mds("", "up:standby")], "?"),
    ],
)
def test_each_active_mds_needs_a_standby_on_another_host(servers: list[dict[str, Any]], level: str) -> None:
    site = DesignSite()
    site.replies["/nodes/n1/ceph/mds"] = servers
    assert [found[1] for found in site.found(standby_mds)] == ([level] if level else [])
