"""What a run is compared with, and what changed on the site between two runs."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.results.comparison.baseline import choose, pin, pinned, unpin, up_to
from pytest_pveha.results.comparison.changes import changes, opening, updates
from pytest_pveha.results.comparison.comparison import between, with_usual
from pytest_pveha.results.history import HistoryEntry, read_runs
from pytest_pveha.results.history.figures import BOOT, TEST_GUEST, with_alike_test_guests
from pytest_pveha.results.history.samples import FENCING, GUEST_START, START_BY_HA
from tests.support.journal_builder import changed
from tests.unit.results.comparison.test_noise import figure
from tests.unit.results.history.test_coverage import a_run, sealed


def runs(root: Path, *verdicts: str) -> list[HistoryEntry]:
    """Runs that ended so, one a day."""
    folder = sealed(root, "20260101T080000Z-r0", a_run())
    (entry,) = read_runs(folder.parent).entries
    return [
        replace(entry, folder=f"2026010{day}T080000Z-r{day}", past=replace(entry.past, run=f"r{day}", verdict=verdict))
        for day, verdict in enumerate(verdicts, start=1)
    ]


def test_a_run_knows_how_long_its_phases_took(tmp_path: Path) -> None:
    """The phases of HA, and the guest's start until its application answered."""
    (run,) = runs(tmp_path, "accepted")
    found = {sample.of: (sample.subject, sample.low, sample.high) for sample in run.samples if " " in sample.of}
    assert found[FENCING] == ("another node", 126.0, 127.0)
    assert found[START_BY_HA][1:] == (0.0, 2.0)
    assert found[GUEST_START][0] == "vm:101"
    assert 18 <= found[GUEST_START][1] <= found[GUEST_START][2] <= 21.5


def test_a_run_has_a_figure_for_each_of_these_that_an_update_can_slow(tmp_path: Path) -> None:
    (run,) = runs(tmp_path, "accepted")
    assert {FENCING, START_BY_HA, BOOT} <= {found.sample.of for found in run.figures}


def test_test_guests_are_compared_with_each_other() -> None:
    alike = [with_alike_test_guests(figure(5, subject=sid, setup=sid), ["vm:1", "vm:2"]) for sid in ("vm:1", "vm:2")]
    assert alike == [figure(5, subject=TEST_GUEST)] * 2


def test_a_second_slow_run_is_still_compared_with_the_one_before_the_update(tmp_path: Path) -> None:
    """Unless a person has chosen the first slow one, or has accepted its figures."""
    entries = runs(tmp_path, "accepted", "accepted", "accepted")
    fast, slow, again = (replace(run, figures=(figure(s),)) for run, s in zip(entries, (74, 99, 99), strict=True))
    found = with_usual(tmp_path / again.folder, again, slow, [fast, slow], accepted=())
    assert (found.is_regression, found.baseline) == (True, fast)
    assert not with_usual(tmp_path / again.folder, again, slow, [fast, slow], [slow.folder]).is_regression
    assert not between(tmp_path / again.folder, again, tmp_path / slow.folder, slow, [fast, slow]).is_regression


def test_what_a_run_did_not_measure_is_named(tmp_path: Path) -> None:
    old, new = runs(tmp_path, "accepted", "accepted")
    old = replace(old, figures=(*old.figures, figure(74, subject="vm:102")))
    rows = with_usual(tmp_path / new.folder, new, old, [old], accepted=()).rows
    assert [(row.state, row.subjects) for row in rows if row.of == BOOT] == [
        ("same", ("vm:101",)),
        ("missing", ("vm:102",)),
    ]


def test_the_last_accepted_run_that_measured_something(tmp_path: Path) -> None:
    """Neither a rejected run nor one that only looked is the baseline, unless it is named or pinned."""
    entries = runs(tmp_path, "accepted", "accepted (partial)", "rejected", "accepted")
    entries[3] = replace(entries[3], samples=())
    site = tmp_path / "lab"
    assert choose(site, entries, None) == choose(site, entries, "last-accepted") == entries[1]
    assert choose(site, entries, "none") is None
    assert choose(site, [], None) is None
    assert choose(site, entries, "r3") == choose(site, entries, f"reports/lab/{entries[2].folder}/") == entries[2]
    pin(site / entries[0].folder)
    assert (choose(site, entries, None), choose(site, entries, "last-accepted")) == (entries[0], entries[1])
    with pytest.raises(UsageError, match="to undo the pin, remove "):
        choose(site, entries[1:], None)
    unpin(site)
    unpin(site)
    assert pinned(site) == ""
    with pytest.raises(UsageError, match="baseline r9: no run of this cluster"):
        choose(site, entries, "r9")


def test_a_run_with_faults_is_not_compared_with_a_readiness_run(tmp_path: Path) -> None:
    """That one measures only the latency of links."""
    broke, looked = runs(tmp_path, "accepted", "accepted")
    looked = replace(looked, proofs=())
    assert choose(tmp_path, [broke, looked], None) == looked
    assert choose(tmp_path, [broke, looked], None, destructive=True) == broke
    assert choose(tmp_path, [looked], None, destructive=True) is None


def test_runs_after_the_baseline_do_not_show_what_is_usual(tmp_path: Path) -> None:
    """Nor do those that weren't accepted."""
    entries = runs(tmp_path, "accepted", "rejected", "accepted", "accepted")
    assert [entry.past.run for entry in up_to(entries[2], entries)] == ["r1", "r3"]


NODE = {
    "packages": {"corosync": "3.1.9", "pve-manager": "9.1.9"},
    "kernel": "6.17.2-1-pve",
    "firmware": "2.19.1",
    "watchdog": "iTCO_wdt",
    "NICs": "eno1 eno2",
    "errors": ["kernel: old error #"],
}


def begun(**more: Any) -> dict[str, Any]:
    """The opening of a run on two nodes; ``more`` differs on pve2."""
    configuration = {"storage.cfg": {"nfs: shared": "1"}, "vm:101": {"memory": more.pop("memory", "2")}}
    software = {"pve1": NODE, "pve2": NODE | more}
    versions = {name: node["packages"]["pve-manager"] for name, node in software.items()}
    return {"pve": versions, "software": software, "site": {"configuration": configuration}}


def test_what_changed_is_named() -> None:
    """Each kind of change, with the nodes if they differ."""
    assert changes(begun(), begun()) == []
    now = begun(
        packages={"corosync": "3.1.10", "pve-manager": "9.1.10"},
        kernel="6.17.4-1-pve",
        firmware="2.20",
        watchdog="IPMI",
        errors=["kernel: new error #"],
        memory="3",
        NICs="eno1 enp2s0",
    )
    assert changes(begun(), now) == [
        "Proxmox VE: 9.1.9 → 9.1.10 on pve2; 9.1.9 on pve1",
        "NICs: eno1 eno2 → eno1 eno2 on pve1; eno1 enp2s0 on pve2",
        "firmware: 2.19.1 → 2.19.1 on pve1; 2.20 on pve2",
        "kernel: 6.17.2-1-pve → 6.17.2-1-pve on pve1; 6.17.4-1-pve on pve2",
        "watchdog: iTCO_wdt → IPMI on pve2; iTCO_wdt on pve1",
        "corosync: 3.1.9 → 3.1.10 on pve2; 3.1.9 on pve1",
        "configuration: vm:101: memory",
        "new in the log of pve2: kernel: new error #",
    ]


def test_what_an_older_run_did_not_record_is_no_change() -> None:
    """Journals of the first release have only the version of Proxmox VE."""
    assert changes({"pve": {"pve1": "9.1.9", "pve2": "9.1.9"}}, begun()) == []
    assert updates({"Proxmox VE": "8.4"}, {"Proxmox VE": "9.1.9", "kernel": "6"}) == ["Proxmox VE: 8.4 → 9.1.9"]


def test_two_runs_are_compared_by_their_folders(tmp_path: Path) -> None:
    """The update between them is read from both journals."""
    old = sealed(tmp_path, "20260102T080000Z-r1", a_run())
    new = sealed(tmp_path, "20260103T080000Z-r2", changed(a_run(), "run.open", pve={"pve1": "9.1.10"}))
    before, now = read_runs(old.parent).entries
    found = between(new, now, new.parent / before.folder, before, [before])
    assert found.changes == ("Proxmox VE: 9.1.9 → 9.1.10",)
    assert (found.runs, found.is_regression, {row.state for row in found.rows}) == (1, False, {"same"})
    assert opening(tmp_path / "nowhere") == {}
