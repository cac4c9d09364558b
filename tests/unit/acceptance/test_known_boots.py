"""A due run restarts a VM only if the record lacks its boot."""

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.acceptance.proving_runs import ProvingRun, with_proving_runs
from pytest_pveha.acceptance.repetition import due_steps
from pytest_pveha.acceptance.requirements import by_name
from pytest_pveha.acceptance.whose_turn import agenda
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.logbook.kinds import RecoveryTimes, Timed, Trial
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.run.assignment import Staging
from pytest_pveha.staging.trials.hardware import HardwareTrial
from pytest_pveha.terms.completeness import Kind
from tests.unit.acceptance.conftest import NODES, POWER, Lab, restore_test
from tests.unit.acceptance.test_completeness import BACKUP, CONSENT, SEEN, answers, booted, spared, turn, turns
from tests.unit.acceptance.test_updated_packages import software

__all__ = ["spared"]


@pytest.fixture
def restarted(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Lab:
    """Both VMs may restart, and the run of 1 January has timed the boot of vm:102."""
    lab.blocks["consent"] = CONSENT | {"restart_once": ["vm:101", "vm:102"]}
    with monkeypatch.context() as patched:
        timed = RecoveryTimes(boots={"vm:102": Timed(20, 20, "r1", Timed.RESTART, ended=True)})
        patched.setattr("pytest_pveha.judge.recovery_times.measured", lambda facts: timed)
        turn(lab, "pve1", software=software())
        lab.status()
    return lab


def test_a_boot_is_reused_until_it_may_expire_before_the_next_turn_or_is_too_slow(restarted: Lab) -> None:
    assert agenda(restarted.status(days=-14)).timed_boots == {"vm:102"}
    assert not agenda(restarted.status()).timed_boots
    turn(restarted, "pve2", judged=answers(web=booted(20, 120)))
    assert not agenda(restarted.status(days=-14)).timed_boots


@pytest.mark.parametrize(("package", "is_named"), [("", False), ("openssh-server", False), ("pve-qemu-kvm", True)])
def test_the_record_names_a_guest_that_has_not_booted_since_an_update(
    restarted: Lab, package: str, is_named: bool
) -> None:
    for node in NODES:
        turn(restarted, node, software=software(package))
    completeness = restarted.combined().completeness
    assert completeness.count(Kind.GUEST) == (2, 2)
    assert ("We haven't seen web boot" in completeness.attestation) is is_named


def test_a_run_that_reused_a_boot_does_not_prevent_its_renewal(restarted: Lab) -> None:
    turns(restarted)
    assert due_steps(restarted.status(days=50), [POWER], [POWER], NODES).nodes == ["pve1"]


@pytest.mark.parametrize(
    ("days", "may_restart", "run"),
    [(40, True, ProvingRun()), (52, True, ProvingRun(node="pve1")), (52, False, ProvingRun(restore="vm:102"))],
)
def test_an_update_does_not_hide_that_a_boot_expires_soon(
    restarted: Lab, days: int, may_restart: bool, run: ProvingRun
) -> None:
    if not may_restart:
        restarted.blocks |= {"consent": CONSENT, "backup": BACKUP}
    for node in NODES:
        turn(restarted, node, software=software())
    updated = restarted.status(days=days, software=software("corosync"))
    assert by_name("vm:102", updated.requirements).proving_run == run


@pytest.mark.parametrize(
    ("if_due", "proven", "restarts"),
    [(False, {"vm:102"}, {"vm:101", "vm:102"}), (True, {"vm:102"}, {"vm:101"}), (True, set(), {"vm:101", "vm:102"})],
)
def test_a_timed_vm_restarts_in_a_due_run_only_to_show_hardware_that_no_trial_has(
    restarted: Lab, if_due: bool, proven: set[str], restarts: set[str]
) -> None:
    options = {"--pveha-if-due": if_due, "--pveha-no-connect": True}
    option = SimpleNamespace(help=False, showfixtures=False, collectonly=False, markexpr="destructive")
    config: Any = SimpleNamespace(getoption=options.get, option=option)
    pinned = PinnedTests(config, restarted.inventory())
    pinned.staging = Staging(trials=(HardwareTrial((), (Trial(what="hardware", guests=["vm:102"]),)),))
    record = Agenda(timed_boots=frozenset({"vm:102"}), proven_guests=frozenset(proven))
    assert pinned._to_restart(record) == restarts


@pytest.mark.parametrize(("package", "is_due"), [("", False), ("pve-qemu-kvm", True)])
def test_after_an_update_a_copy_shows_the_hardware_that_no_trial_has(
    restarted: Lab, package: str, is_due: bool
) -> None:
    restarted.blocks |= {"consent": CONSENT, "backup": BACKUP}
    unseen = answers(web={"shown": SEEN | {"hardware": "unknown"}, "result": "in part", "nodes": ["pve2", "pve3"]})
    for node in NODES:
        turn(restarted, node, judged=unseen, software=software(package))
    (web,) = (guest for guest in with_proving_runs(restarted.status()).of(Kind.GUEST) if guest.id == "vm:102")
    assert web.proving_run == (ProvingRun(restore="vm:102") if is_due else None)


@pytest.mark.parametrize(("package", "restored"), [("", []), ("pve-qemu-kvm", [restore_test("vm:102")])])
def test_a_renewal_itself_restores_the_vm_whose_hardware_no_trial_has(
    restarted: Lab, package: str, restored: list[str]
) -> None:
    restarted.blocks |= {"consent": CONSENT, "backup": BACKUP}
    status = restarted.status(software=software(package))
    restores = [restore_test("vm:101"), restore_test("vm:102")]
    usual = due_steps(status, [POWER, *restores], [POWER], NODES)
    due = due_steps(status, [POWER, *restores], [POWER], NODES, untried_hardware={"vm:102"})
    assert [test for test in due.only if test not in usual.only] == restored
