"""After an early end, the terminal calls the site healed only if the run has seen that, and its advice applies."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.errors import Interrupted
from pytest_pveha.hooks.closing_summary import how_to_boot_old_kernel, site_afterwards
from pytest_pveha.judge.stored_verdict import SiteAtEnd
from pytest_pveha.logbook.kinds import NodeUpdate
from pytest_pveha.run.recorded_outcome import Ending
from tests.support.journal_builder import accepted_run, chained

AS_FOUND = SiteAtEnd(compared=True)


def said(left: SiteAtEnd = AS_FOUND, without: tuple[str, ...] = (), *, lost: bool = False, **state: bool) -> str:
    lines = [line for line in chained(accepted_run()) if not line.kind.startswith(without)]
    declared = SimpleNamespace(path=Path("site.yml"), updating=False)
    state = {"dirty": False, "registered": False} | state
    run: Any = SimpleNamespace(journal=SimpleNamespace(lines=lines), declared=declared, **state)
    run.observer = SimpleNamespace(lost_offers=["ct:110"] if lost else [])
    verdict: Any = SimpleNamespace(left=left, unheard=[])
    return site_afterwards(run, verdict).text


def test_a_site_that_is_as_found_is_healed() -> None:
    assert said().startswith("The cluster is healed.")
    assert said(without=("fault.",)).startswith("Nothing needs healing.")


def test_a_site_whose_guest_has_lost_a_service_is_not_called_as_found() -> None:
    text = said(lost=True, dirty=True, registered=True)
    assert text.startswith("The cluster is NOT as it was found")
    assert "pveha heal" in text


@pytest.mark.parametrize(
    ("how", "beginning", "command"),
    [
        ({"left": SiteAtEnd(compared=False)}, "We can't tell", "check"),
        ({"registered": True}, "We can't tell", "heal"),
        ({"dirty": True}, "We can't tell", "check"),
        (
            {"left": SiteAtEnd(True, ("node pve1: online → offline",))},
            "The cluster is NOT as it was found: node pve1",
            "check",
        ),
        ({"without": ("fault.heal", "fault.close"), "registered": True}, "The cluster is NOT as it was found", "heal"),
    ],
)
def test_any_other_site_is_not_called_healed(how: dict[str, Any], beginning: str, command: str) -> None:
    assert said(**how).startswith(beginning)
    assert said(**how).endswith(f"Run `pveha {command} site.yml`.")


def test_the_reason_of_an_interruption_is_no_name_of_an_exception() -> None:
    assert Ending.of(Interrupted()).reason == "a signal ended the run"
    assert Ending.of(Interrupted(), "SIGINT").reason == "SIGINT"


OLD = {"kernel": "6.17.2-1-pve", "proxmox-kernel-6.17": "6.17.2-1", "proxmox-kernel-helper": "9.0.3"}


@pytest.mark.parametrize(
    ("after", "stayed_down", "is_told"),
    [
        pytest.param(OLD, False, False, id="nothing changed"),
        pytest.param(OLD | {"proxmox-kernel-helper": "9.0.4", "less": "668"}, False, False, id="other packages"),
        pytest.param(OLD | {"proxmox-kernel-6.17": ""}, False, False, id="a kernel was removed"),
        pytest.param(OLD | {"kernel": "6.17.4-1-pve"}, False, True, id="another kernel runs"),
        pytest.param(OLD | {"proxmox-kernel-6.17": "6.17.4-1"}, False, True, id="another kernel is installed"),
        pytest.param(OLD, True, True, id="the node stayed down"),
        pytest.param(None, False, True, id="its versions are unknown"),
    ],
)
def test_the_old_kernel_is_advised_only_if_there_may_be_a_new_one(
    after: dict[str, str] | None, stayed_down: bool, is_told: bool
) -> None:
    lines = how_to_boot_old_kernel(NodeUpdate("pve1", "unproven", OLD, after), stayed_down=stayed_down)
    assert lines[1:] == ["  proxmox-boot-tool kernel pin 6.17.2-1-pve && reboot"] * is_told
