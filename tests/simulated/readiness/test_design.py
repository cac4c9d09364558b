"""The checks of a site's design, asked of simulated sites without a run."""

from typing import Any

import pytest

from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import REGISTERED, CheckResult
from pytest_pveha.sim.defects import DEFECTS, design
from pytest_pveha.sim.defects.definition import defects_in
from pytest_pveha.terms.finding import Finding
from tests.proof.mutants.sites import SITES
from tests.support.site_kit import site

CHECKS = {name: check for part in ("site", "nodes", "bonds", "ceph") for name, check in REGISTERED[part].items()}
TOGETHER = {
    "": ["no-memory-to-spare", "huge-pages-missing", "bridge-mtu-too-small", "change-is-pending"],
    "two links": ["links-plugged-into-one-switch", "huge-pages-unreserved", "bridge-mtu-differs"],
    "bonds": ["bond-plugged-into-one-switch", "corosync-over-round-robin"],
    "ceph": ["corosync-beside-ceph", "no-standby-mds"],
}
"""Site → the defects that we plant on it together. None of them masks another."""


def findings(observer: Observer, name: str) -> tuple[Finding, ...]:
    return CheckResult(CHECKS[name], ask(CHECKS[name].ask, observer)).findings


def test_every_defect_of_design_is_played() -> None:
    assert sorted(name for names in TOGETHER.values() for name in names) == sorted(defects_in(vars(design)))


@pytest.mark.slow
@pytest.mark.parametrize("name", TOGETHER)
def test_each_defect_is_found_by_its_check(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    blocks, simulator = SITES[name]
    with site(monkeypatch, blocks=blocks, defects=TOGETHER[name], **simulator) as observer:
        for catch in (DEFECTS[defect].catches[0] for defect in TOGETHER[name]):
            found = findings(observer, catch.test.partition("[")[2].rstrip("]"))
            assert catch.found_in({"findings": [one.to_json() for one in found], "reason": ""}), found
            assert {one.counts for one in found if one.code == catch.finds} == {catch.verdict == "rejected"}


FIVE = {"ceph": {}, "nodes": {f"pve{number}": {} for number in range(1, 6)}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("simulator", "warned"),
    [
        pytest.param(
            {"blocks": {"ceph": {}}, "shutdown_policy": "conditional", "watchdog": "softdog"},
            {"shutdown-policy", "softdog", "ha-coverage", "maintenance-quorum", "ceph-maintenance"},
            id="three nodes with defaults",
        ),
        pytest.param(
            {"blocks": FIVE, "ceph": {"size": 4}, "shutdown_policy": "migrate", "watchdog": "iTCO_wdt", "guests": []},
            set(),
            id="five tuned nodes",
        ),
    ],
)
def test_an_ordinary_site_gets_warnings_at_most(
    simulator: dict[str, Any], warned: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ("shutdown-policy", "softdog", "ha-coverage", "spare-votes", "ceph-maintenance", "ceph-mds", "capacity")
    with site(monkeypatch, **simulator) as observer:
        found = [one for name in (*names, "pages-and-mtu", "pending-changes") for one in findings(observer, name)]
    assert {(one.code, one.level) for one in found} == {(code, "warning") for code in warned}, found
