"""Only a certain shortage of memory fails; a possible one warns."""

from typing import Any

import pytest

from pytest_pveha.readiness.capacity import capacity
from tests.unit.readiness.design_site import GIB, DesignSite

FAILS = [("capacity", "fail", f"vm:10{number}") for number in (1, 2, 3)]
WARNS = [("capacity-tight", "warning", f"vm:10{number}") for number in (1, 2, 3)]


def one_on_each(gib: int, kind: str = "vm", used: int = 0, **config: Any) -> DesignSite:
    site = DesignSite()
    for number in (1, 2, 3):
        site.guest(f"{kind}:10{number}", f"n{number}", gib, **config)["mem"] = used * GIB
    return site


def test_each_guest_that_fits_nowhere_fails() -> None:
    site = one_on_each(48)
    assert site.found(capacity) == FAILS
    assert [one.fields["node"] for one in site.findings(capacity)] == ["n1", "n2", "n3"]


def test_a_site_with_room_is_asked_nothing_about_swap() -> None:
    site = one_on_each(24)
    assert site.found(capacity) == []
    assert not [path for path in site.asked if path.endswith("/status") and path.startswith("/nodes")]


@pytest.mark.parametrize(
    ("settings", "found"),
    [
        ({"balloon": "16384"}, WARNS),
        ({"balloon": "40960"}, FAILS),
        ({"balloon": "0"}, FAILS),
        ({"used": 20}, WARNS),
        ({"used": 40}, FAILS),
        ({"used": 20, "hugepages": "2"}, FAILS),
    ],
)
def test_memory_that_a_vm_can_do_without_makes_it_a_warning(settings: dict[str, Any], found: object) -> None:
    assert one_on_each(48, **settings).found(capacity) == found


@pytest.mark.parametrize(("part", "key", "gib"), [("ksm", "shared", 16), ("swap", "total", 32)])
def test_ksm_and_swap_count_as_room(part: str, key: str, gib: int) -> None:
    site = one_on_each(48)
    for name in site.outputs:
        site.replies[f"/nodes/{name}/status"][part][key] = gib * GIB
    assert site.found(capacity) == WARNS


@pytest.mark.parametrize(("used", "code"), [(0, "capacity-tight"), (12, "capacity-tight"), (40, "capacity")])
def test_a_container_needs_what_it_uses_and_its_limit_only_warns(used: int, code: str) -> None:
    assert {found[0] for found in one_on_each(48, "ct", used).found(capacity)} == {code}


def test_a_vm_that_is_larger_than_its_new_node_fails_however_little_it_uses() -> None:
    site = DesignSite(2)
    site.guest("vm:101", "n1", 96)["mem"] = GIB
    assert site.found(capacity) == FAILS[:1]


def test_too_little_free_memory_warns() -> None:
    """The nodes use much memory for something else, such as ZFS's cache."""
    site = one_on_each(16)
    for row in site.replies["/cluster/resources"][:3]:
        row["mem"] = 50 * GIB
    assert site.found(capacity) == WARNS


@pytest.mark.parametrize("ha", ["", "ignored"])
def test_a_guest_that_ha_does_not_restart_needs_no_room_but_takes_some(ha: str) -> None:
    site = DesignSite(2)
    site.guest("vm:101", "n1", 48, ha=ha)
    site.guest("vm:102", "n2", 48)
    assert site.found(capacity) == [("capacity", "fail", "vm:102")]


def test_a_stopped_guest_takes_no_room() -> None:
    site = DesignSite(2)
    site.guest("vm:101", "n1", 48, ha="")["status"] = "stopped"
    site.guest("vm:102", "n2", 48)
    assert site.found(capacity) == []


@pytest.mark.parametrize(
    ("nodes", "found"), [("n1,n2", FAILS[:1]), ("n1,n3", []), ("n1", [("no-failover", "warning", "vm:101")])]
)
def test_only_nodes_that_the_rules_allow_count(nodes: str, found: object) -> None:
    site = DesignSite()
    site.guest("vm:101", "n1", 48)
    site.guest("vm:102", "n2", 48)
    site.bind("vm:101", nodes)
    assert site.found(capacity) == found


def test_unknown_values_cant_tell() -> None:
    site = one_on_each(4)
    site.bind("vm:101", "n1,n2", weight="7")
    assert site.found(capacity) == [("capacity-tight", "?", "vm:101")]
    del site.replies["/cluster/resources"][3]["maxmem"]
    assert site.found(capacity) == [("capacity", "?", "")]
    site = one_on_each(4)
    del site.replies["/cluster/resources"][0]["mem"]
    assert site.found(capacity) == [("capacity", "?", "")]


@pytest.mark.parametrize(
    ("rules", "headlines"),
    [
        (["vm:101,vm:102,vm:103"], ["vm:101 has no failover", "vm:102 has no failover", "vm:103 has no failover"]),
        (["vm:101,vm:102", "vm:101,vm:103"], ["vm:101 may have no failover"]),
    ],
)
def test_automatic_rebalancing_hides_no_guest_without_a_failover(rules: list[str], headlines: list[str]) -> None:
    site = one_on_each(4)
    site.replies["/cluster/options"] = {
        "crs": {"ha": "dynamic", "ha-auto-rebalance": 1, "ha-auto-rebalance-threshold": 0.4}
    }
    for sids in rules:
        rule = {"rule": sids, "type": "resource-affinity", "affinity": "negative", "resources": sids}
        site.replies["/cluster/ha/rules"].append(rule)
    findings = site.findings(capacity)
    assert [finding.headline.partition(": ")[0] for finding in findings] == headlines
    assert {(finding.code, finding.level) for finding in findings} == {("no-failover", "warning")}
