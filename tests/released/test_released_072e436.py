"""What only users of 072e436 have: a reports folder with its store and pin, a register, and what `pveha init` wrote."""

import json
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from releases import copy_suites, killed, let_production_crash, unpack

from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.cli import parsed
from pytest_pveha.cli.describe.draft import Draft, by_id
from pytest_pveha.cli.describe.files import data_of, recorded
from pytest_pveha.cli.init_update import CHANGED, UNCHANGED, update
from pytest_pveha.inventory import load
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.rules_version import other_rules
from pytest_pveha.results.comparison.baseline import choose
from pytest_pveha.results.history import history
from pytest_pveha.run.approval import approved
from pytest_pveha.run.plan import parse
from tests.simulated.cli.commands.cli_kit import Shell
from tests.simulated.plugin.plugin_kit import Bench
from tests.support.verdict_schema import validate_verdict

RELEASE = Path(__file__).with_name("072e436")
PINNED, SECOND, READINESS = RUNS = ("3d67cf1c", "9977edcb", "7e399f59")
POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


def folder(place: Path, run: str) -> Path:
    (found,) = place.glob(f"reports/sim-3node/*-{run}")
    return found


# --- three sealed runs ----------------------------------------------------------------------------------------------


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """The user's folder, with the inventory, allowed_signers and reports/."""
    return unpack(RELEASE / "run.tar.xz", tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("run", RUNS)
def test_a_run_is_verified_under_its_own_rules(shell: Shell, site: Path, run: str) -> None:
    """By the signers that came with the inventory; its verdict holds to today's schema."""
    done = shell.pveha("verify", folder(site, run), "--allowed-signers", "allowed_signers")
    assert done.code == 0, done.out
    assert done.lines[-1].startswith("VERIFIED: ")
    assert f"the run was {other_rules(4)}" in done.out
    validate_verdict(json.loads((folder(site, run) / "verdict.json").read_bytes()))


@pytest.mark.parametrize(("run", "verdict"), [(SECOND, "accepted (partial, simulated)"), (READINESS, "not proven")])
@pytest.mark.slow
def test_a_later_run_is_judged_and_reported(shell: Shell, site: Path, run: str, verdict: str) -> None:
    """Their journals also have a history and a comparison. Today's rules give them the same verdict."""
    done = shell.pveha("judge", "--print", folder(site, run))
    assert (done.code, json.loads(done.out)["verdict"]) == (0, verdict)
    assert shell.pveha("report", folder(site, run)).code == 0


@pytest.mark.slow
def test_two_runs_are_compared(shell: Shell, site: Path) -> None:
    done = shell.pveha("compare", folder(site, PINNED), folder(site, SECOND))
    assert done.code == 0, done.out + done.err
    assert PINNED in done.lines[-1]
    assert len(done.lines) > 1


@pytest.mark.slow
def test_all_runs_count_with_or_without_their_store(site: Path) -> None:
    """The next run is compared with the pinned one."""
    reports = site / "reports"
    found = history(reports, "sim-3node", "pveha-sim", simulated=True)
    assert ([run.run for run in found.runs], found.uncounted) == (list(RUNS), ())
    assert {(proof.cell.fault, proof.cell.subject) for proof in found.proofs} == {
        ("clean-reboot", "pve1"),
        ("guest-killed", "vm:101"),
        ("power-cut", "pve1"),
    }
    baseline = choose(reports / "sim-3node", found.entries, None)
    assert baseline is not None
    assert (baseline.past.run, bool(baseline.samples)) == (PINNED, True)
    assert history(reports, "sim-3node", "pveha-sim", simulated=True) == found
    (reports / "sim-3node" / ".history.sqlite").unlink()
    assert history(reports, "sim-3node", "pveha-sim", simulated=True) == found


@pytest.mark.slow
def test_the_site_is_shown(shell: Shell, site: Path) -> None:
    done = shell.pveha("status", "sim-3node.yml", "--html")
    assert done.code == 0, done.err
    assert done.lines[1].startswith("sim-3node ")
    assert "Recovery after losing a node: " in done.out
    assert READINESS in (site / "reports" / "index.html").read_text(encoding="utf-8")


@pytest.mark.slow
def test_the_next_run_continues_them(bench: Bench) -> None:
    """The next run counts their proofs, and is compared with the pinned run."""
    unpack(RELEASE / "run.tar.xz", bench.project)
    copy_suites(bench.project)
    let_production_crash(bench.project / "sim-3node.yml")
    result = bench.pytest("--inventory=sim-3node.yml", POWER_LOSS)
    assert result.code == 0, result.text
    lines = read(result.folder / "journal.jsonl")
    (earlier,) = (line.data["earlier"] for line in lines if line.kind == "history")
    assert {run["run"] for run in earlier["runs"]} >= {PINNED, SECOND}
    comparison = json.loads((result.folder / "environment.json").read_bytes())["comparison"]
    assert comparison["baseline"]["run"] == PINNED
    assert comparison["rows"]


# --- a killed run ---------------------------------------------------------------------------------------------------


def test_a_killed_run_is_judged_and_taken_off_the_register(shell: Shell) -> None:
    """Its simulated site is gone, and the fault with it. test_released_runs.py heals it on a site that is there."""
    entry = killed(RELEASE, shell.place, Path(shell.environment["PVEHA_STATE"]))
    done = shell.pveha("judge", "--print", folder(shell.place, "83b10081"))
    assert (done.code, json.loads(done.out)["verdict"]) == (0, "dirty")
    assert shell.pveha("heal", "sim-3node.yml").lines[-1] == "healed: 1 run"
    assert not entry.exists()


@pytest.mark.slow
def test_a_killed_run_keeps_new_faults_away_until_it_is_healed(bench: Bench) -> None:
    killed(RELEASE, bench.project, Path(bench.env["PVEHA_STATE"]))
    copy_suites(bench.project)
    let_production_crash(bench.project / "sim-3node.yml")
    words = ("--inventory=sim-3node.yml", "suites/guests/test_each_guest.py::test_killed[vm:101]")
    refused = bench.pytest(*words)
    assert refused.code != 0
    assert "pveha heal" in refused.text
    assert "83b10081" in refused.text
    assert Shell(bench.project, bench.env).pveha("heal", "sim-3node.yml").code == 0
    result = bench.pytest(*words)
    assert result.code == 0, result.text


# --- what pveha init wrote ------------------------------------------------------------------------------------------


@pytest.fixture
def inventory(tmp_path: Path) -> Path:
    """The inventory with consent and approval. Nothing may connect to its ports: its site is gone."""
    return unpack(RELEASE / "init.tar.xz", tmp_path) / "my-site.yml"


@pytest.mark.parametrize("name", ["my-site.yml", "my-site.as-written.yml"])
def test_an_inventory_of_init_is_valid(shell: Shell, inventory: Path, name: str) -> None:
    done = shell.pveha("check", "--no-connect", inventory.with_name(name))
    assert done.code == 0, done.out + done.err


@pytest.mark.slow
def test_the_record_gives_a_simulated_copy(shell: Shell, inventory: Path) -> None:
    """It has the guest without HA, which only the record knows."""
    done = shell.pveha("simulate", inventory, "--output", "copy.yml")
    assert done.code == 0, done.err
    assert "vm:107" in {guest["id"] for guest in data_of(inventory.with_name("copy.yml"))["simulator"]["guests"]}


def test_an_update_compares_the_site_with_the_record(
    inventory: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A site that is as it was has no changes; a renamed guest is one."""
    found = recorded(inventory)
    assert found is not None
    written = by_id(data_of(inventory.with_name("my-site.as-written.yml")))
    del written["evidence"]  # not read from the site
    now = SimpleNamespace(draft=Draft(written), simulator=found["simulator"])
    monkeypatch.setattr("pytest_pveha.cli.describe.describe.describe", lambda *given, **how: now)
    options = parsed(["init", "--update", str(inventory), f"--forwards={inventory.with_name('forwards')}"])
    assert update(inventory, options) == UNCHANGED, capsys.readouterr().out
    now.draft.put("guests", "vm:101", "name", value="shop")
    assert update(inventory, options) == CHANGED
    assert "shop-web" in capsys.readouterr().out


def test_the_approval_matches_until_its_window_is_over(inventory: Path) -> None:
    site = load(inventory)
    tests = parse(inventory.with_name("plan.json").read_bytes(), "plan.json").tests
    during, after = (datetime.fromisoformat(f"2026-12-26T{hour}:00+00:00") for hour in (15, 20))
    assert approved(site, tests, now=during, sealing_key=lambda: None).identity == "approver@pveha.invalid"
    with pytest.raises(UnsafeTarget, match="window"):
        approved(site, tests, now=after, sealing_key=lambda: None)
