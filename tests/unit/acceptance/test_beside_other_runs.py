"""Our own faults, and what a killed run had left open, never count against the cluster."""

import os
import socket
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.acceptance.source_runs import gap_of_killed, read_run
from pytest_pveha.base.errors import SiteBusy, SiteError, TokenRefused
from pytest_pveha.handles.cluster.cluster_lease import LeaseHolder
from pytest_pveha.logbook.evidence.manifest import write_manifest
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.results.history.folder import read_folder
from pytest_pveha.run import read_present_site
from pytest_pveha.terms.completeness import State
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_files import pveha


def test_no_record_is_written_during_a_run(lab: Lab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PVEHA_STATE", str(tmp_path / "state"))
    open_runs(lab.inventory().key, os.environ).add(lab.run())
    monkeypatch.setattr(Lease, "holder", lambda lease: "1")
    with pytest.raises(SiteBusy):
        pveha("acceptance", lab.path, "--reports", lab.reports)
    assert not (lab.reports / "lab" / "acceptance").exists()
    assert not read_present_site.look(lab.inventory()).is_live


def test_no_record_is_written_if_the_cluster_cant_be_read(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*arguments: Any, **options: Any) -> None:
        raise TokenRefused("the token has expired")

    lab.run()
    monkeypatch.setattr(read_present_site, "visited", refuse)
    with pytest.raises(SiteError, match=r"no record was written.*the token has expired"):
        pveha("acceptance", lab.path, "--reports", lab.reports)
    assert not (lab.reports / "lab" / "acceptance").exists()


def test_only_a_living_run_of_another_process_holds_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    site: Any = SimpleNamespace(lease_on=(), clock=None, lease_folder="")

    def look_beside(holder: LeaseHolder) -> None:
        monkeypatch.setattr(read_present_site, "lease_holder", lambda *arguments: holder)
        read_present_site._refuse_beside_another_run(site)

    monkeypatch.setattr(read_present_site, "may_live", lambda site, holder: holder.until)
    look_beside(LeaseHolder("r1", socket.gethostname(), os.getpid(), until=60))
    look_beside(LeaseHolder("r1", "elsewhere", 1, until=0))
    with pytest.raises(SiteBusy):
        look_beside(LeaseHolder("r1", "elsewhere", 1, until=60))


@pytest.mark.parametrize(("audit", "verdict"), [("yes", "not proven"), ("no", "dirty")])
def test_a_killed_run_is_dirty_until_the_next_fault_unless_a_test_failed(lab: Lab, audit: str, verdict: str) -> None:
    folder = lab.run(audit)
    later = read_folder(lab.run())
    entry = read_folder(folder)
    killed = read_run(folder.parent, replace(entry, sealed=False, past=replace(entry.past, verdict="dirty")))
    assert gap_of_killed(killed, []).verdict == "dirty"
    assert gap_of_killed(killed, [later]).verdict == verdict


@pytest.mark.slow
def test_no_earlier_proof_counts_after_a_killed_update_until_the_versions_are_read(lab: Lab) -> None:
    lab.run()
    killed = lab.run(test=None, judged={"updated_nodes": [{"node": "pve1", "state": "unproven"}]})
    (killed / "environment.json").write_text('{"sealed_by": "pveha heal"}')
    write_manifest(killed)
    assert not lab.status().having(State.PROVEN)
