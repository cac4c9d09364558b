"""Each kind of fault is described once, and its proof ends with the settings that it depends on."""

from typing import Any

import pytest

from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.verbs import DRY_RUNS
from pytest_pveha.terms.fault_kinds import KINDS, FaultKind, fault_kind
from pytest_pveha.terms.watched_packages import Proofs
from tests.unit.acceptance.conftest import Lab

INTERFACES = "/etc/network/interfaces"
FOUND = {
    "corosync.conf": {"": "a"},
    "ceph.conf": {"": "a"},
    "node pve1": {INTERFACES: "a"},
    "node pve2": {INTERFACES: "a"},
    "storage.cfg": {"nfs: vault": "a", "nfs: iso": "a"},
}
CHANGES: dict[str, dict[str, Any]] = {
    "corosync": {"corosync.conf": {"": "b"}},
    "ceph": {"ceph.conf": {"": "b"}},
    "pve1": {"node pve1": {INTERFACES: "b"}},
    "pve2": {"node pve2": {INTERFACES: "b"}},
    "vault": {"storage.cfg": {"nfs: vault": "b"}},
    "iso": {"storage.cfg": {"nfs: iso": "b"}},
}


def test_each_of_our_faults_has_an_entry_and_each_entry_a_fault() -> None:
    ours = {kind for kind, fault in by_kind().items() if fault.__module__.startswith("pytest_pveha.faults.")}
    shell_faults = {kind for kind in ours if by_kind()[kind].__module__.endswith(".shell_fault")}
    assert KINDS.keys() == ours - shell_faults
    assert DRY_RUNS.keys() <= KINDS.keys()
    assert not FaultKind._field_defaults


def test_a_fault_that_is_not_ours_depends_on_every_package_and_proves_no_node() -> None:
    kind = fault_kind("cron-stopped")
    assert (kind.title, kind.packages, kind.loses_node, kind.times_boots) == ("cron stopped", Proofs.ALL, False, False)


@pytest.mark.parametrize(
    ("fault", "target", "ended_by"),
    [
        ("slow-network", "pve1", {"corosync"}),
        ("bond-member-loss", "pve1", {"corosync", "pve1"}),
        ("switch-loss", "left", {"corosync", "ceph", "pve1", "pve2"}),
        ("storage-cut", "vault", {"vault"}),
        ("noout", "pve1", {"ceph"}),
        ("cron-stopped", "pve1", set(CHANGES)),
    ],
)
def test_a_proof_ends_with_its_own_settings_and_with_no_others(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, fault: str, target: str, ended_by: set[str]
) -> None:
    lab.snapshot = {"configuration": FOUND}
    lab.run()
    monkeypatch.setattr(Result, "faults", frozenset({fault}))
    monkeypatch.setattr(Result, "targets", frozenset({target}))
    assert {name for name, change in CHANGES.items() if lab.status(configuration=change).evidence.stale} == ended_by
