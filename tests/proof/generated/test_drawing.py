"""How cases are drawn, and what becomes of one that fails."""

from dataclasses import replace
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_pveha.sim.defects import DEFECTS
from pytest_pveha.terms.packages import IPMITOOL, install_lines
from pytest_pveha.terms.refusals import program_missing
from tests.oracle import Broken, Violation
from tests.proof.generated import cases, kept_seeds, test_cases
from tests.proof.generated.administrator import Administrator, described
from tests.proof.generated.cases import COMMANDS, Case, draw_case
from tests.proof.generated.equipping import after_advice, unforeseen
from tests.proof.generated.healthy_site import PACKAGES
from tests.proof.generated.mishaps import MISHAPS, PHASES
from tests.proof.generated.neighbours import NEIGHBOURS, with_untried_changes
from tests.proof.generated.suitable import PLANTED, REGRESSED, TESTS
from tests.proof.mutants.regressions import REGRESSIONS
from tests.support.warm_start import Ended
from tests.support.whole_run import ROOT


@cache
def drawn() -> list[Case]:
    return [draw_case(seed) for seed in range(1, 101)]


@pytest.mark.slow
def test_each_kept_seed_still_draws_the_case_that_it_was_kept_for() -> None:
    described = kept_seeds.read()
    assert {seed: str(draw_case(seed)) for seed in described} == described


@pytest.mark.slow
def test_the_kept_seeds_have_every_command_and_every_mishap() -> None:
    kept = [draw_case(seed) for seed in kept_seeds.read()]
    assert {case.command for case in kept} == COMMANDS.keys()
    assert {case.mishap.name for case in kept if case.mishap} == MISHAPS.keys()


@pytest.mark.slow
def test_seeds_drop_blocks_and_draw_unusual_designs() -> None:
    designs = [case.design for case in drawn() if case.design]
    assert set().union(*(design.dropped for design in designs)) == {"ceph", "storages", "replication"}
    assert any(design.mesh for design in designs)
    assert any(design.drbd for design in designs)
    assert any(design.danger for design in designs)


@pytest.mark.slow
def test_some_consents_allow_restarts_and_stops_for_memory() -> None:
    new = [draw_case(seed) for seed in range(3000, 3060)]
    assert {case.production for case in new if case.allows_stops} == {"spare"}


@pytest.mark.slow
def test_updates_are_drawn_with_their_options() -> None:
    assert any(case.begins_with for case in drawn())
    assert any(case.if_due for case in drawn())


def test_each_command_is_drawn_healthy_with_a_defect_and_with_a_mishap() -> None:
    kinds = {(case.command, bool(case.defect), bool(case.mishap)) for case in drawn()}
    assert kinds >= {(command, *wrong) for command in COMMANDS for wrong in [(0, 0), (0, 1), (1, 0)]}


@pytest.mark.slow
def test_a_new_option_changes_only_the_cases_that_take_it(monkeypatch: pytest.MonkeyPatch) -> None:
    before = drawn()[:30]
    monkeypatch.setitem(cases.COMMANDS, "new", 2.0)
    changed = [new for old in before if (new := draw_case(old.seed)) != old]
    assert {case.command for case in changed} == {"new"}


def test_the_owner_of_a_stock_site_installs_only_what_is_advised() -> None:
    assert {program for case in drawn() for lacks in case.site.lacks.values() for program in lacks} == PACKAGES.keys()
    lacks = {"pve1": ["ipmitool", "nft"], "pve2": ["ipmitool"]}
    advice = "\n".join(install_lines({"pve1": ["ipmitool"]}))
    assert after_advice(lacks, advice) == {"pve1": ["nft"], "pve2": ["ipmitool"]}
    refused = {"id": "test", "findings": [program_missing(IPMITOOL, ["pve2"]).to_json()]}
    assert len(list(unforeseen({"tests": [refused, refused | {"findings": []}]}))) == 1


def test_the_tables_name_what_exists() -> None:
    assert REGRESSED.keys() <= REGRESSIONS.keys()
    for test in TESTS:
        path, _, name = test.partition("::")
        assert f"def {name}(" in (ROOT / path).read_text()
    for name in PLANTED:
        assert TESTS.keys() & {catch.test.partition("[")[0] for catch in DEFECTS[name].catches}, name


class Proof:
    """``play`` with its own file of kept seeds, and with cases that break what the test says."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self._monkeypatch = monkeypatch
        seed = next(case.seed for case in drawn() if case.command != "update" and case.mishap)
        monkeypatch.setattr(kept_seeds, "FILE", folder / "kept_seeds.txt")
        monkeypatch.setattr(test_cases.tempfile, "tempdir", str(folder))
        kept_seeds.FILE.touch()
        self.run = draw_case(seed)

    def play(self, case: Case, *promises: str, idle: str = "") -> str:
        def play() -> str:
            if promises:
                raise Broken([Violation(promise, "it was broken") for promise in promises])
            return idle

        self._monkeypatch.setattr(test_cases, "Administrator", lambda case, here: SimpleNamespace(play=play))
        return test_cases.play(case.seed)


@pytest.fixture
def proof(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Proof:
    return Proof(monkeypatch, tmp_path)


def test_a_failure_prints_its_command_and_keeps_its_seed_once(proof: Proof) -> None:
    for _ in range(2):
        with pytest.raises(AssertionError, match=f"make proof SEED={proof.run.seed}$"):
            proof.play(proof.run, "known")
    assert kept_seeds.FILE.read_text().splitlines() == [f"{proof.run.seed} | {proof.run}"]


@pytest.mark.parametrize("ending", ["", "\n", "\n\n"])
def test_a_seed_is_kept_however_an_editor_has_ended_the_file(proof: Proof, ending: str) -> None:
    kept_seeds.FILE.write_text(f"1 | one case{ending}")
    kept_seeds.keep(2, "another")
    assert kept_seeds.read() == {1: "one case", 2: "another"}


def test_a_kept_seed_fails_if_its_case_has_changed(proof: Proof) -> None:
    kept_seeds.keep(proof.run.seed, "an earlier case")
    with pytest.raises(AssertionError, match="an earlier case"):
        proof.play(proof.run)


def test_an_idle_case_is_reported_and_fails_if_its_seed_is_kept(proof: Proof) -> None:
    assert proof.play(proof.run, idle="nothing struck") == "nothing struck"
    kept_seeds.keep(proof.run.seed, str(proof.run))
    with pytest.raises(AssertionError, match="nothing struck"):
        proof.play(proof.run, idle="nothing struck")


@pytest.mark.parametrize(("command", "code"), [("run", 0), ("run", 1), ("run", 3), ("update", 4), ("heal", 6)])
def test_a_command_that_did_not_do_its_work_fails_the_case(command: str, code: int, tmp_path: Path) -> None:
    here = SimpleNamespace(folder=tmp_path, reports=tmp_path, type=lambda *words, **how: Ended(code, "", ""))
    with pytest.raises(AssertionError, match=f"ended with {code}"):
        Administrator(draw_case(1), here)._type(command)


def test_no_case_runs_without_a_consent(tmp_path: Path) -> None:
    here = SimpleNamespace(folder=tmp_path, type=lambda *words: Ended(1, "NOT READY: ", ""))
    with pytest.raises(AssertionError, match="no consent"):
        Administrator(draw_case(1), here).play()


def test_the_inventory_promises_replication_only_if_one_of_its_guests_has_a_job() -> None:
    """``pveha init`` ignores the jobs of guests without HA."""
    case = draw_case(156084570)
    jobs = case.site.simulator["replication"]
    running = {guest["id"] for guest in case.site.kept_running}
    assert jobs
    assert running.isdisjoint(job["guest"] for job in jobs)
    assert "replication" not in described(case.site, case.production)
    jobs.append({**jobs[0], "guest": min(running)})
    assert "replication" in described(case.site, case.production)


@pytest.mark.slow
def test_seeds_draw_every_neighbour_and_put_mishaps_into_every_phase() -> None:
    new = [draw_case(seed) for seed in range(3000, 3200)]
    assert set().union(*(case.neighbours for case in new)) == NEIGHBOURS.keys()
    assert {case.mishap.phase for case in new if case.mishap} == {"", *PHASES}


def test_only_a_run_that_spares_production_must_keep_vms_with_cloud_init_changes_running() -> None:
    case = draw_case(110029)
    case = replace(case, production="spare", neighbours=("cloud-init changes",))
    on_the_nas = {guest["id"] for guest in case.site.guests if guest["storage"] == "nas"}
    assert with_untried_changes(case) == {sid for sid in on_the_nas if sid.startswith("vm:")} != set()
    assert with_untried_changes(replace(case, production="all")) == set()
    assert with_untried_changes(replace(case, neighbours=())) == set()
