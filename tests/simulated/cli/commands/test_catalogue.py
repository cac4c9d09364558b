"""``pveha list``, ``explain`` and the inventory's ``levels`` know every test and every code."""

import re
from collections import Counter
from pathlib import Path

import pytest

from pytest_pveha import cli
from pytest_pveha.base.errors import InventoryError
from pytest_pveha.cli.named_tests import suite_tests
from pytest_pveha.inventory import load
from pytest_pveha.run.planning import catalogue
from pytest_pveha.run.planning.codes import check_levels, every_code
from pytest_pveha.run.selection.waivers import waives
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.terms.finding import CODES

SITE = Path(__file__).parents[4] / "inventories" / "sim-3node.yml"


def said(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    options = cli.parsed(words)
    assert options.run(options) == 0
    return capsys.readouterr().out


def with_lines(lines: str):
    return load(SITE, f"{SITE.read_text()}\n{lines}".encode())


def test_each_code_has_its_own_name_a_headline_and_a_remedy() -> None:
    codes = every_code()
    assert [name for name, times in Counter(code.name for code in set(CODES)).items() if times > 1] == []
    assert [name for name, code in codes.items() if not code.headline or "the check “" in code.headline] == []
    assert [name for name, code in codes.items() if not code.remedy] == ["not-applicable"]


def test_no_headline_ends_with_another_message() -> None:
    """It belongs in the details, which page one leaves out. Only two findings have nothing else to say."""
    glued = {name for name, code in every_code().items() if re.search(r": \{\w+\}$", code.headline)}
    assert glued == {"error", "run-unfinished"}


def test_only_checks_before_a_fault_advise_a_command_for_a_guest() -> None:
    """By the time that somebody reads a test's remedy, the run has repaired the guest, or removed it."""
    command = re.compile(r"(ha-manager set|ha-manager add|qm|pct) [^`”]*\{(subject|guest)\}")
    advising = {name for name, code in every_code().items() if command.search(code.remedy)}
    assert advising == {"guest-in-error-state", "guest-left-ha", "guest-unmanaged", "runs-nowhere"}


@pytest.mark.slow
def test_every_test_is_listed_with_its_risk(capsys: pytest.CaptureFixture[str]) -> None:
    tests = {test.id.rpartition("::")[2]: test for test in catalogue.tests()}
    assert sorted(test.id for test in catalogue.tests()) == sorted(suite_tests())
    assert tests["test_site_is_ready"].risk == Risk.NOTHING
    assert tests["test_killed"].risk == Risk.GUEST
    assert tests["test_power_loss_of_one_node"].risk == Risk.NODE
    assert re.search(r"power loss of one node +\d+ min", said(capsys, "list"))


@pytest.mark.parametrize(
    ("code", "level"), [("late_returns", "warning"), ("runbook", "fail"), ("[recovery_time]", "warning")]
)
def test_the_lines_of_explain_change_a_level(capsys: pytest.CaptureFixture[str], code: str, level: str) -> None:
    inventory = with_lines(said(capsys, "explain", code).rpartition("\n\n")[2])
    check_levels(inventory)
    assert inventory.levels.changed == {code.strip("[]"): (level, "WHY")}


@pytest.mark.slow
@pytest.mark.parametrize("name", ["killed", "test_killed[vm:101]", "suites/guests/test_each_guest.py::test_killed"])
def test_the_lines_of_explain_waive_a_test(capsys: pytest.CaptureFixture[str], name: str) -> None:
    (waiver,) = with_lines(said(capsys, "explain", name).rpartition("\n\n")[2]).model.waivers
    assert waives(waiver, "suites/guests/test_each_guest.py::test_killed[vm:101]")


@pytest.mark.parametrize(
    ("code", "told"), [("late_return", "the closest is late_returns"), ("site-dirty", "can't change")]
)
def test_a_level_that_cannot_be_changed_is_refused_with_its_line(code: str, told: str) -> None:
    with pytest.raises(InventoryError, match=rf"sim-3node.yml:\d+: levels.{code}: .*{told}"):
        check_levels(with_lines(f"levels:\n  {code}: {{level: warning, reason: why}}"))


def test_help_has_eleven_commands_and_fits_80_columns() -> None:
    shown = re.findall(r"^  ([a-z]+)  ", cli.parser().format_help(), re.M)
    assert " ".join(shown) == "demo assess init check plan run acceptance verify update explain heal"
    assert max(map(len, cli.parser(lists_all=True).format_help().splitlines())) <= 80
