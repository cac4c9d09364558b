"""A plan names the next step with its command, and never advises a run that is known to be refused."""

from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.inventory.consent import window_refusal
from pytest_pveha.run.planning.next_steps import NextSteps
from pytest_pveha.run.selection.remaining_tests import TYPED
from tests.support.whole_run import ROOT

AGAIN = "Correct what stands in the way, and plan again: "
RENEWAL = {"pveha_preset": "acceptance", "markexpr": "destructive", "pveha_if_due": True}


class Options(SimpleNamespace):
    def __getattr__(self, name: str) -> None:
        return None


def steps(place: Path, purpose: str = "night", *, only_due: bool = False, **given: object) -> tuple[NextSteps, Any]:
    """Return the steps for a session with these options, and its consent, which needs a second signature."""
    text = (ROOT / "inventories" / "example-prod.yml").read_text()
    text = text.replace("  # approval:", "  approval: {file: plan.json.approval, allowed_signers: approvers} #")
    inventory = load(place / "site.yml", text.encode())
    option = Options(**given)
    config: Any = SimpleNamespace(
        option=option,
        getoption=lambda name: getattr(option, name[2:].replace("-", "_")),
        invocation_params=SimpleNamespace(dir=place, args=()),
        rootpath=place,
        pluginmanager=SimpleNamespace(has_plugin=lambda name: name in (option.loaded_plugins or ())),
        ArgsSource=pytest.Config.ArgsSource,
        args_source=pytest.Config.ArgsSource.TESTPATHS,
    )
    return NextSteps(config, inventory, purpose, only_due=only_due), inventory.model.consent


@pytest.mark.parametrize(
    ("purpose", "given", "command"),
    [
        ("quick", {"pveha_preset": "quick", "pveha_plan_shutdowns": True}, "plan site.yml --preset quick"),
        ("night", {"pveha_reports": "runs", "deselect": ["a"]}, "plan site.yml -- --deselect=a --pveha-reports=runs"),
        ("night", {"pveha_continue": "reports/latest"}, "plan site.yml -- --pveha-continue=reports/latest"),
        ("acceptance", RENEWAL, "plan site.yml --preset acceptance -- --pveha-if-due"),
        ("update", {}, "update site.yml --plan"),
    ],
)
def test_an_obstacle_is_followed_by_the_command_for_the_same_plan(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, purpose: str, given: dict[str, object], command: str
) -> None:
    monkeypatch.delenv(TYPED, raising=False)
    advice, _ = steps(tmp_path, purpose, **given)
    assert advice.after_grant(unsigned=False, hindered=True) == f"{AGAIN}pveha {command}"
    assert advice.after_proposal(standing=False, hindered=True).endswith(f"{AGAIN}pveha {command}")


def test_a_single_crash_is_planned_and_signed_in_files_of_its_own(tmp_path: Path) -> None:
    advice, _ = steps(tmp_path, pveha_production="once")
    signing = "`pveha plan site.once.yml --production once --json once-plan.json`"
    assert signing in advice.after_proposal_for_copy(hindered=False)
    assert signing in advice.with_copy().after_grant(unsigned=True, hindered=False, is_new=True)
    assert "plan site.yml" in advice.ask_for_consent()


def test_obstacles_and_the_second_signature_come_before_the_window(tmp_path: Path) -> None:
    advice, consent = steps(tmp_path)
    now = consent.not_before - timedelta(days=2)
    closed = [str(window_refusal(consent, now))]
    signing = "`pveha plan site.yml --json plan.json`, and have it signed: pveha approve plan.json"
    assert advice.after_refusal(closed, now, unsigned=True, hindered=True).startswith(AGAIN)
    assert signing in advice.after_refusal(closed, now, unsigned=True, hindered=False)
    assert signing in advice.after_proposal(standing=False, hindered=False)
    assert advice.after_refusal(closed, now, unsigned=False, hindered=False).startswith("When the window is open")


@pytest.mark.parametrize(
    ("typed", "given", "command"),
    [
        ("pveha run site.yml", {}, "pveha run site.yml --if-due"),
        ("pveha run site.yml --if-due", {}, "pveha run site.yml --if-due"),
        ("pveha run site.yml --pveha-continue=a", {"pveha_continue": "a"}, "pveha run site.yml --pveha-continue=a"),
        ("", {}, "pytest --pveha-if-due"),
    ],
)
def test_an_unfinished_acceptance_goes_on_with_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, typed: str, given: dict[str, object], command: str
) -> None:
    monkeypatch.setenv(TYPED, typed)
    advice, _ = steps(tmp_path, "acceptance", only_due=True, **given)
    assert advice.after_grant(unsigned=False, hindered=False) == command


@pytest.mark.parametrize(
    ("options", "only_due", "command"),
    [
        ("", False, "pytest --inventory site.yml -m destructive"),
        ("", True, "pveha run site.yml --preset acceptance --if-due"),
        (" --production all", False, "pveha run site.yml --preset acceptance --production all"),
    ],
)
def test_a_consent_for_a_first_acceptance_is_followed_by_the_third_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: str, only_due: bool, command: str
) -> None:
    monkeypatch.setenv(TYPED, f"pveha run site.yml --preset acceptance{options}")
    advice, _ = steps(tmp_path, "acceptance", only_due=only_due)
    assert advice.after_grant(unsigned=False, hindered=False, is_new=True) == command


def test_beside_pytest_ansible_the_next_command_is_one_that_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(TYPED, "pveha run site.yml --preset acceptance")
    advice, _ = steps(tmp_path, "acceptance", loaded_plugins=["pytest-ansible"])
    assert advice.after_grant(unsigned=False, hindered=False, is_new=True) == "pveha run site.yml --preset acceptance"
