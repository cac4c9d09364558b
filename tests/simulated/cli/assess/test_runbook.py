"""``pveha runbook`` drafts with the site's own names and times, and leaves the rest to people."""

import re
from collections.abc import Iterator
from datetime import date
from pathlib import Path

import pytest
from ruamel.yaml import YAML

from pytest_pveha.cli import main
from pytest_pveha.cli.runbook import ways_out
from pytest_pveha.cli.runbook.draft import took
from pytest_pveha.readiness.organisation import GAP, known
from pytest_pveha.results.history import History, HistoryEntry
from pytest_pveha.results.history.entry import PastRun
from pytest_pveha.results.history.samples import Sample
from tests.simulated.cli.assess.assess_kit import Played, played

TEAM = {"runbook": "night.md", "acknowledged_by": "Ann", "acknowledged_on": "2026-01-01", "on_call": "<b>[x](y)"}
BLOCKS = {"organisation": TEAM, "quorum_device": {"host": "10.99.9.9", "algorithm": "lms"}}
PLAYED = {
    "storages": {"vault": {"type": "nfs"}, "local-zfs": {"type": "zfs"}},
    "guests": [
        {"id": sid, "node": "pve1", "ha": False, "storage": storage, "name": name}
        for sid, storage, name in (("ct:201", "local-zfs", "a"), ("vm:202", "local-zfs", "b"), ("vm:203", "vault", "c"))
    ],
    "replication": [{"guest": "ct:201", "target": "pve3"}],
}


def write(site: Played, *words: str) -> int:
    return main(["runbook", str(site.inventory.path), "--reports", str(site.inventory.base), *words])


@pytest.fixture(scope="module")
def site() -> Iterator[Played]:
    with played(BLOCKS, **PLAYED) as running:
        yield running


@pytest.fixture(scope="module")
def drafted(site: Played) -> str:
    assert write(site) == 0
    return (site.inventory.base / "night.md").read_text()


@pytest.mark.slow
def test_each_loss_has_its_four_parts(drafted: str) -> None:
    losses = [part for part in drafted.split("\n## ") if part.partition("\n")[0].endswith("is lost")]
    assert len(losses) == 5
    assert all(f"**{word}**" in part for part in losses for word in ("You see", "HA", "Intervene", "Never"))


def test_only_guests_without_ha_are_moved_and_only_to_their_disks(drafted: str) -> None:
    moves = {line.split()[6]: line.strip() for line in drafted.split("\n") if "mv /etc/pve/nodes/pve" in line}
    assert moves.keys() == {"201", "203"}
    assert moves["201"].startswith("mv /etc/pve/nodes/pve1/lxc/201.conf /etc/pve/nodes/pve3/lxc/ && pct start 201 ")
    assert "If **pve1** is certainly off, type on **pve3**" in drafted


def test_each_way_out_can_be_pasted(drafted: str) -> None:
    assert all("\n    ".join(way.filled_in().commands) in drafted for way in ways_out.OF_GUESTS)


@pytest.mark.slow
def test_a_stretched_site_is_told_about_its_rooms() -> None:
    with played() as plain:
        nodes = YAML(typ="safe").load(plain.inventory.path)["nodes"]
    for name, room in zip(nodes, ("east", "east", "west"), strict=True):
        nodes[name]["room"] = room
    with played({"nodes": nodes, "organisation": TEAM}) as site:
        assert write(site) == 0
        text = (site.inventory.base / "night.md").read_text()
        site.switch_off("pve3")
        site.after(30)
        assert [way.name for way in site.by_inventory().ways_out] == ["room"]
    assert re.findall(r"Without (\w+).* the cluster (\w+) quorum", text) == [("east", "loses"), ("west", "keeps")]


def test_names_stay_text(drafted: str) -> None:
    assert r"\<b\>\[x\](y)" in drafted


def test_a_draft_passes_the_check_only_without_gaps(drafted: str, tmp_path: Path) -> None:
    path = tmp_path / "night.md"
    day = date(2026, 1, 1)
    gaps = drafted.count(GAP)
    for filled, verdict in ((0, "no"), (gaps - 1, "no"), (gaps, "yes")):
        path.write_text(drafted.replace(GAP, "Ann", filled))
        assert known(path, "Ann", day, 86400, day).verdict == verdict


@pytest.mark.slow
def test_only_an_untouched_draft_is_overwritten(site: Played, drafted: str, tmp_path: Path) -> None:
    path = tmp_path / "night.md"
    for edited in (drafted.replace(GAP, "Ann", 1), f"{drafted}Call Ann.\n", "Ours."):
        path.write_text(edited)
        assert (write(site, "--output", str(path)), path.read_text()) == (4, edited)
    path.write_text(drafted)
    assert [write(site, "--output", str(to)) for to in (path, tmp_path, tmp_path / "no" / "file")] == [0, 4, 4]


def test_a_time_is_the_longest_of_the_newest_run_that_has_it() -> None:
    def run(day: str, event: str, *times: float) -> HistoryEntry:
        samples = tuple(Sample("downtime", "vm:1", event, "", time, 0, time) for time in times)
        return HistoryEntry(day, "lab", "lab", False, PastRun(day, day, "accepted", {}), samples=samples)

    past = History(entries=(run("2026-01-01", "a", 500), run("2026-01-02", "a", 9, 61.2), run("2026-01-03", "b", 1)))
    assert (took(past, "downtime", "a"), took(past, "downtime", "c")) == (
        "up to 1 min 2 s (2026-01-02)",
        "not measured",
    )


@pytest.mark.slow
def test_a_degraded_cluster_gets_no_draft() -> None:
    with played() as degraded:
        degraded.switch_off("pve2")
        degraded.after(30)
        assert (write(degraded), list(degraded.inventory.base.glob("*.md"))) == (6, [])
