"""Suites of earlier versions still work: users' copies of ours, and one that a user wrote."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from benches import new_bench
from interface import lost
from releases import COLLECTED_ON, RELEASES, let_production_crash, of, raise_rto, unpack, unpacked

from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.logbook.rules import RULES
from tests.simulated.plugin.plugin_kit import Bench, Result

PLAYED = ("test_looks", "test_power_loss")
ROLES = {
    *(f"test_victims[{role}]" for role in ("crm-master", "fullest", "other-1")),
    *(f"test_minorities[{role}]" for role in ("crm-master", "other-1")),
    *(f"test_rooms[{role}]" for role in ("room-with-master", "other-room")),
}
"""The ids of tests that play parts: reports, waivers and estimates go by them."""


@pytest.mark.parametrize("name", [COLLECTED_ON[0], pytest.param(COLLECTED_ON[1], marks=pytest.mark.slow)])
@pytest.mark.slow
def test_a_copy_of_the_suites_is_collected(release: Path, bench: Bench, name: str) -> None:
    """With that version's inventory, it has every test that it had, under the same id."""
    unpack(release / "suites.tar.xz", bench.project)
    result = bench.pytest("--collect-only", "-q", f"--inventory={release}/inventories/{name}.yml")
    assert result.code == 0, result.text
    assert sorted(set(of(release, "collected.json")[name]) - set(result.out.splitlines())) == []


@pytest.mark.slow
def test_a_copy_of_the_readiness_suite_is_accepted(release: Path, bench: Bench) -> None:
    """The checks that it imports by name are asked, and a healthy site passes them."""
    unpack(release / "suites.tar.xz", bench.project)
    shutil.copy(release / "inventories" / "sim-hyperconverged.yml", bench.project / "sim.yml")
    result = bench.armed("-m", "readiness", "-k", "test_readiness.py or test_bonds or ceph-copies or ceph-mons")
    assert result.code == 0, result.text
    assert result.test("test_ceph_is_ready[ceph-copies]")["verdict"] == "accepted"


class Played(NamedTuple):
    """The user's run with this version, and an earlier one of the same site."""

    result: Result
    then: Path


@pytest.fixture(
    scope="module", params=[each for each in RELEASES if (each / "suite").is_dir()], ids=lambda path: path.name
)
def played(request: pytest.FixtureRequest) -> Iterator[Played]:
    """The suite, the inventory and the reports are that version's, and the tests still run as they did."""
    release: Path = request.param
    with new_bench() as bench:
        shutil.copy(release / "inventories" / "sim-3node.yml", bench.project / "sim.yml")
        let_production_crash(bench.project / "sim.yml")
        raise_rto(bench.project / "sim.yml")
        shutil.copytree(release / "suite", bench.project / "suites", dirs_exist_ok=True)
        then = unpacked(release / "run.tar.xz", bench.project / "reports" / "sim-3node")
        yield Played(
            bench.armed("-m", "destructive or readiness", "--deselect=suites/test_mine.py::test_left_out"), then
        )


@pytest.mark.slow
def test_a_users_suite_runs_as_it_did(played: Played) -> None:
    """It is accepted, beside the earlier run, and leaves what that one left; one test, for it is one run."""
    the_suite_is_accepted(played)
    the_earlier_run_counts(played)
    the_run_folder_has_what_it_had(played)
    the_journal_says_what_it_said(played)


def the_suite_is_accepted(played: Played) -> None:
    """All that it asks for by name is there and does what it did; the exit code says so."""
    result = played.result
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    judged = {name.partition("::")[2]: verdict for name, verdict in verdicts(result).items() if name != "gate"}
    assert sum(name.startswith("test_needs[") for name in judged) == 21
    assert judged.keys() >= ROLES
    assert {verdict for name, verdict in judged.items() if not name.startswith(PLAYED)} == {"not applicable"}
    assert (judged["test_looks"], judged["test_power_loss[other-1]"]) == ("accepted", "accepted")


def verdicts(result: Result) -> dict[str, str]:
    """Test → its verdict."""
    return {test["id"]: test["verdict"] for test in result.verdict["tests"]}


def the_earlier_run_counts(played: Played) -> None:
    """What it proved stands in the new run's coverage, beside what this one proved."""
    coverage = played.result.verdict["coverage"]
    old = played.then.name.rpartition("-")[2]
    assert coverage["uncounted"] == []
    assert {cell["fault"] for cell in coverage["cells"] if cell["run"] == old} >= {"partition", "guest-moved"}
    assert any(cell["run"] == played.result.verdict["run"] for cell in coverage["cells"])


def the_run_folder_has_what_it_had(played: Played) -> None:
    """Each file, and in those for programs each key, wherever it stands; the seal's files where somebody signs."""
    folder = played.result.folder
    files = {path.relative_to(played.then).as_posix() for path in played.then.rglob("*") if path.is_file()}
    signed = {"MANIFEST.sig", "allowed_signers"}
    assert [name for name in sorted(files - signed) if not (folder / name).is_file()] == []
    for name in ("verdict.json", "environment.json", "plan.json"):
        then, now = (shape(json.loads((run / name).read_text("utf-8"))) for run in (played.then, folder))
        assert list(lost(then, now, name)) == []


def shape(value: Any) -> Any:
    """The keys alone. Of a list's rows, those that all of them have."""
    if isinstance(value, dict):
        return {key: shape(each) for key, each in value.items()}
    if isinstance(value, list) and value and all(isinstance(each, dict) for each in value):
        common = set.intersection(*(set(each) for each in value))
        return {key: None for key in sorted(common)}
    return None


def the_journal_says_what_it_said(played: Played) -> None:
    """Each kind of line has every field that it always had, and the loss of a node is told by the same names."""
    then, now = (read(run / "journal.jsonl") for run in (played.then, played.result.folder))
    assert now[0].data["rules"] == RULES
    old = fields(then)
    new = fields(now)
    assert len(old.keys() & new.keys()) >= 20
    assert {kind: sorted(old[kind] - new[kind]) for kind in old.keys() & new.keys() if old[kind] - new[kind]} == {}
    assert seen(then) - seen(now) == set()


def fields(lines: list[Line]) -> dict[str, set[str]]:
    """Kind → the fields that all of its lines have."""
    found: dict[str, set[str]] = {}
    for line in lines:
        found[line.kind] = found.get(line.kind, set(line.data)) & set(line.data)
    return found


def seen(lines: list[Line]) -> set[str]:
    """What was seen to change while a node was without power: ``membership`` of ``membership/pve1``."""
    return {
        line.data["what"].partition("/")[0]
        for line in lines
        if line.kind == "seen"
        and (line.test or "").endswith(("test_power_loss_of_one_node[other-1]", "test_power_loss[other-1]"))
    }
