"""``pveha check`` on inventories that are right: what it says, and that it leaves everything alone."""

import re
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest

from pytest_pveha.cli.commands import check
from pytest_pveha.inventory import load, node_digest
from pytest_pveha.readiness.check import NO_RIGHT
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.key_and_runbook import ask_papers
from pytest_pveha.run.result_files import declared_key
from pytest_pveha.terms.refusals import SITE_UNREADABLE
from tests.simulated.cli.commands.cli_kit import EXAMPLE, ROOT, SIMULATED, Realish, Shell

pytestmark = pytest.mark.usefixtures("in_process")


def test_the_example_is_accepted_without_connecting(shell: Shell) -> None:
    """The shipped example is valid, though its secrets and keys exist nowhere and its consent has expired."""
    done = shell.pveha("check", "--no-connect", EXAMPLE)
    assert done.code == 0
    assert done.err == ""
    assert node_digest(["pve1", "pve2", "pve3"]) in done.out
    assert "consent     REFUSED" in done.out
    assert "it expired 2026-03-08" in done.out


@pytest.mark.slow
def test_a_node_without_power_switch_is_a_warning(shell: Shell) -> None:
    """Any power control runs every test, so only a node without one gets a warning."""
    text = EXAMPLE.read_text(encoding="utf-8")
    before, _, after = text.partition("    bmc:\n      driver: redfish\n")
    path = shell.place / "site.yml"
    path.write_text(before + after[after.index("    operator:") :], encoding="utf-8")
    done = shell.pveha("check", "--no-connect", path)
    assert (done.code, "power" in done.out.partition("\nwarning")[2]) == (0, False), done.err
    path.write_text(f"{SIMULATED.read_text(encoding='utf-8')}  bmcs: [{{node: pve2, state: absent}}]\n")
    done = shell.pveha("check", "--no-connect", path)
    assert done.code == 0, done.err
    assert [line.split()[1:5] for line in done.starting("warning")] == [["pve2:", "no", "power", "control,"]]


def test_every_error_of_an_inventory_is_listed(shell: Shell) -> None:
    """Two mistakes are two lines that begin with file and line; exit code 4."""
    path = shell.place / "site.yml"
    text = SIMULATED.read_text(encoding="utf-8").replace("seed: 1 ", "sed: 1 ").replace("rto: 6 min", "rto: 5")
    path.write_text(text, encoding="utf-8")
    done = shell.pveha("check", path)
    assert done.code == 4
    assert done.out == ""
    lines = [line for line in done.err.splitlines() if line.startswith(f"{path}:")]
    assert any("simulator.sed: unknown key; did you mean `seed`?" in line for line in lines)
    assert any("objectives.tiers.gold.rto" in line for line in lines)


@pytest.mark.parametrize("given", ["missing.yml", ".", "broken.yml"])
def test_what_is_no_inventory_is_one_message(shell: Shell, given: str) -> None:
    """No file, a folder, broken YAML: each one line, exit code 4."""
    (shell.place / "broken.yml").write_text("site: [\n", encoding="utf-8")
    done = shell.pveha("check", given)
    assert done.code == 4
    assert done.out == ""
    assert len(done.err.splitlines()) == 1, done.err


@pytest.mark.slow
def test_a_simulated_site_is_started_asked_and_ended(shell: Shell) -> None:
    """Every way in and every readiness check is a line; nothing of the site is left running."""
    done = shell.pveha("check", "-v", SIMULATED)
    assert done.code == 0, done.out
    assert "READY: all " in done.lines[-1]
    for node in ("pve1", "pve2", "pve3"):
        for way in ("API at", "SSH to", "BMC of"):
            assert any(line.startswith(f"OK          {way} {node}: ") for line in done.lines)
    assert "There is a live CRM master: master" in done.out
    assert not list(Path(shell.environment["PVEHA_RUNTIME"]).glob("pveha-*/*/site.json"))


def test_only_warnings_give_way_to_the_size_of_the_screen(capsys: pytest.CaptureFixture[str]) -> None:
    fine = [PreflightAnswer("yes", "A", "fine")] * 100
    warnings = [PreflightAnswer("no", f"B{number}", "advice", blocks=False, warns=True) for number in range(30)]
    check.Screen(verbose=False).show([*fine, *warnings])
    shown = [f"WARNING     B{number}: advice" for number in range(20)]
    assert capsys.readouterr().out.splitlines() == [*shown, "WARNING     and 10 more"]
    check.Screen(verbose=False).show([*warnings, *[PreflightAnswer("cant_tell", "C", "silent")] * 40])
    assert capsys.readouterr().out.count("CAN'T TELL  C: silent") == 40


def test_it_does_not_advise_running_itself(capsys: pytest.CaptureFixture[str]) -> None:
    findings = SITE_UNREADABLE(), NO_RIGHT("pools", what="pools", privilege="Pool.Audit")
    assert all("pveha check" in finding.remedy for finding in findings)
    check.Screen(verbose=True).show(PreflightAnswer.of("Rights", finding) for finding in findings)
    said = capsys.readouterr().out
    assert "pveha check" not in said
    assert "Grant the token Pool.Audit" in said


def test_a_question_without_an_answer_is_neither_ok_nor_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    warnings = [PreflightAnswer(verdict, "", "", blocks=False, warns=True) for verdict in ("no", *["cant_tell"] * 2)]
    assert check._conclude([PreflightAnswer("yes", "", "")] * 5 + warnings) == 0
    assert capsys.readouterr().out.startswith("READY: 5 checks are OK; 1 warning; 2 checks have no answer")


@pytest.mark.slow
def test_a_site_that_is_not_ready_says_so(shell: Shell) -> None:
    """A silent BMC is named with its node and what to do. A failover needs no BMC, but our undo does."""
    path = shell.place / "sim.yml"
    text = SIMULATED.read_text(encoding="utf-8").replace("defects: []", "defects: [bmc-unreachable]")
    path.write_text(text, encoding="utf-8")
    done = shell.pveha("check", path)
    assert done.code == 6
    silent = done.starting("CAN'T TELL")
    assert len(silent) == 3
    assert all("BMC of pve" in line and "check its cable" in line for line in silent)
    assert done.lines[-1].startswith("CAN'T TELL: 3 of ")


def test_an_unknown_defect_is_refused(shell: Shell) -> None:
    """The simulator's own refusal names the file and the known defects."""
    path = shell.place / "sim.yml"
    text = SIMULATED.read_text(encoding="utf-8").replace("defects: []", "defects: [never-fenses]")
    path.write_text(text, encoding="utf-8")
    done = shell.pveha("check", path)
    assert done.code == 4
    assert "unknown defect never-fenses; known: " in done.err
    assert "never-fences" in done.err


@pytest.mark.slow
@pytest.mark.parametrize("pinned", [False, True])
def test_a_real_style_site_is_ready(realish: Realish, tmp_path: Path, pinned: bool) -> None:
    """By CA file or by fingerprints, over a live clock, with consent: everything is OK and nothing is touched."""
    done = realish.check(realish.describe(pinned=pinned), tmp_path)
    assert done.code == 0, done.out
    assert "pveha-sim (real)" in done.out
    assert "Consent: valid, ticket CHG-1" in done.out
    assert "The nodes' clocks agree with ours: within 1 s" in done.out
    assert realish.touched() == []


@pytest.mark.slow
def test_two_endpoints_are_enough(realish: Realish, tmp_path: Path) -> None:
    """A node without an endpoint of its own is asked for its view over SSH."""
    described = realish.describe(pinned=True)
    gone = described["cluster"]["api"]["endpoints"].pop()
    del described["cluster"]["api"]["fingerprints"][gone]
    done = realish.check(described, tmp_path)
    assert done.code == 0, done.out
    assert "quorate from every node's view" in done.out


@pytest.mark.slow
def test_a_standing_consent_is_no_obstacle_between_its_windows(realish: Realish, tmp_path: Path) -> None:
    described = realish.describe()
    later = datetime.now(UTC) + timedelta(days=3)
    window = {"days": [f"{later:%a}".lower()], "opens": "10:00", "closes": "16:00", "zone": "UTC"}
    described["consent"] |= {"window": window, "not_after": f"{later + timedelta(days=90):%FT%TZ}"}
    done = realish.check(described, tmp_path)
    assert done.code == 0, done.out


@pytest.mark.slow
def test_no_consent_is_no_obstacle_to_looking(realish: Realish, tmp_path: Path) -> None:
    """A real site without consent is ready to be looked at, and the line says that nothing will be broken."""
    done = realish.check(realish.describe(consent=False), tmp_path)
    assert done.code == 0, done.out
    (said,) = [line for line in done.out.splitlines() if re.match(r"consent|[A-Z ]+Consent", line)]
    assert "none, so only readiness tests can run" in said
    assert "--preset acceptance --consent" in " ".join(done.out.split())


@pytest.mark.slow
def test_a_site_with_something_unhealed_is_not_ready(shell: Shell, tmp_path: Path) -> None:
    """The register of open runs is looked at, and the command that heals is named."""
    from pytest_pveha.logbook.open_runs import open_runs

    open_runs(load(SIMULATED).key, shell.environment).add(tmp_path / "run")
    done = shell.pveha("check", SIMULATED)
    assert done.code == 1
    assert len(done.starting("NO")) == 1
    assert f"pveha heal --inventory {SIMULATED}" in done.out


def test_an_operator_whom_nobody_plays_is_a_warning(shell: Shell) -> None:
    """On a simulated site a person answers only where the simulator has one."""
    text = SIMULATED.read_text(encoding="utf-8").replace("pve1: {room: a}", "pve1: {room: a, operator: {who: J. Doe}}")
    path = shell.place / "site.yml"
    said = "nodes.pve1.operator: the simulator plays no operator"
    path.write_text(text, encoding="utf-8")
    assert said in shell.pveha("check", "--no-connect", path).out
    path.write_text(text.replace("  seed: 1 ", "  operator: {}\n  seed: 1 "), encoding="utf-8")
    assert said not in shell.pveha("check", "--no-connect", path).out


def test_a_missing_signing_key_refuses_the_tests(tmp_path: Path) -> None:
    text = SIMULATED.read_text(encoding="utf-8").replace("  signer: ", "  signing_key: no-key\n  signer: ")
    inventory = load(tmp_path / "site.yml", text.encode())
    (answer,) = ask_papers(inventory, partial(declared_key, inventory))
    assert (answer.verdict, answer.blocks, "no-key" in answer.saw) == ("no", True, True)


def stumbling(shell: Shell) -> Path:
    """A site that answers well, and on which a run would stumble: over a lock, and over what the inventory names."""
    text = SIMULATED.read_text(encoding="utf-8").replace("defects: []", "defects: [backup-running]")
    text += """
organisation:
  runbook: no-book.md
  acknowledged_by: J. Doe
  acknowledged_on: 2026-01-01
  on_call: J. Doe
  revalidate_every: 90 days
backup: {storage: pbs1, restore: {ids: [9000, 9009], storage: local-lvm}}
"""
    path = shell.place / "site.yml"
    path.write_text(text, encoding="utf-8")
    return path


NO_BOOK = "the runbook for failures is missing"
"""What that site lacks. No test is refused for it, and no record needs it."""


@pytest.mark.slow
def test_what_a_run_would_stumble_over_is_said_before(shell: Shell) -> None:
    """By ``check`` in a line each, and by ``plan`` as well: neither calls the site ready, nor the run granted."""
    path = stumbling(shell)
    done = shell.pveha("check", path)
    assert done.code == 1
    assert len(done.starting("NO")) == 2  # the backup's task, and its lock
    assert sum(NO_BOOK in line for line in shell.pveha("check", "-v", path).starting("WARNING")) == 1
    assert "destructive tests will be refused unless" in done.lines[-1]

    test = ROOT / "suites" / "nodes" / "test_power_loss.py"
    planned = shell.pveha("plan", "-v", path, "--scope", "one-per-role", f"{test}::test_power_loss_of_one_node")
    assert planned.code == 1
    assert f"warning: {NO_BOOK}" in planned.out
    assert "may be REFUSED: vm:105 is locked" in planned.out
    assert "GRANTED" not in planned.out


@pytest.mark.slow
def test_a_guest_that_our_token_may_not_see_is_said_and_planned_for(shell: Shell) -> None:
    """A role on its own path took away what it has on /: ``check`` names path and right, and the plan has the guest."""
    every = (
        "[Sys.Audit, Sys.Console, Sys.PowerMgmt, VM.Audit, VM.PowerMgmt, Datastore.Audit, VM.GuestAgent.Unrestricted]"
    )
    roles = f"  token_acl: {{/: {every}, /vms/103: [VM.GuestAgent.Unrestricted]}}\n  seed: 1 "
    path = shell.place / "site.yml"
    path.write_text(SIMULATED.read_text(encoding="utf-8").replace("  seed: 1 ", roles), encoding="utf-8")
    done = shell.pveha("check", path)
    assert done.code == 1
    assert "has not VM.Audit on /vms/103 (to see every guest); VM.PowerMgmt on /vms/103" in done.out
    test = ROOT / "suites" / "nodes" / "test_power_loss.py"
    planned = shell.pveha("plan", "-v", path, "--scope", "all", f"{test}::test_power_loss_of_one_node")
    assert planned.code == 1
    assert "down: vm:103" in planned.out


@pytest.mark.slow
def test_names_of_tests_that_do_not_exist_are_warnings(tmp_path: Path) -> None:
    """A scenario or waiver that applies to no test of the suites has one line, with the closest name."""
    assert [line for line in check.warnings(load(EXAMPLE)) if "no test of the suites" in line] == []
    text = EXAMPLE.read_text(encoding="utf-8")
    file = tmp_path / "site.yml"
    file.write_text(
        text.replace("power_loss_of_one_node:", "power_loss_one_node:")
        .replace("_off_for_work", "_off")
        .replace("expires: 2026-06-30", "expires: 2999-06-30"),
        encoding="utf-8",
    )
    scenario, waiver = [line for line in check.warnings(load(file)) if "no test of the suites" in line]
    assert scenario.startswith("objectives.scenarios.power_loss_one_node: ")
    assert scenario.endswith("the closest is power_loss_of_one_node")
    assert waiver.startswith(
        "waivers[0].test: suites/storage/test_maintenance_plus_loss.py::test_loss_while_a_node_is_off: "
    )
    assert waiver.endswith(
        "test_maintenance_plus_loss.py::test_loss_while_a_node_is_off_for_work. If there is none, no run begins"
    )
