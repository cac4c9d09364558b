"""Which guests a test of single guests takes. ``acceptance/test_whose_turn.py`` tests whose turn it is."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.inventory.workload import Guest
from pytest_pveha.judge.proofs import Cell, Proof
from pytest_pveha.logbook.kinds import LastRestore
from pytest_pveha.results.history import History
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.results.history.entry import HistoryEntry, PastRun
from pytest_pveha.results.history.samples import RESTORE, Sample
from pytest_pveha.run.opening import newest_restores
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.parameters import to_restore
from pytest_pveha.run.selection.preset import NONE, QUICK
from pytest_pveha.run.selection.rotation import in_turn, of_each_tier, riskiest_first, with_typed
from pytest_pveha.run.selection.selection_inputs import Given, Request
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_completeness import CONSENT

TEST = "suites/backup/test_restore.py::test_restored_beside_itself"
TIERS = {"vm:101": "gold", "vm:102": "gold", "ct:103": "gold", "vm:104": "silver"}
GUESTS = [Guest.model_validate({"id": guest, "tier": tier}) for guest, tier in TIERS.items()]


def restored(*runs: tuple[str, float], due: str = "") -> History:
    """Return the history of these runs, each with the guest that it restored and the minutes that this took."""
    turns = {f"{TEST}[{sid}]": f"run {number}" for number, (sid, _) in enumerate(runs)}
    seconds = {f"{TEST}[{sid}]": 60 * minutes for sid, minutes in runs}
    return History(seconds=seconds, agenda=Agenda(due_tests=frozenset({f"{TEST}[{due}]"}), last_turns=turns))


ALL_RESTORED = (("vm:104", 10), ("ct:103", 50), ("vm:102", 10), ("vm:101", 10))


@pytest.mark.parametrize("test", [TEST, f"pytest_pveha/{TEST}"])
def test_due_guests_come_first_and_then_the_longest_untried(test: str) -> None:
    agenda = restored(*ALL_RESTORED[1:], due="vm:101").agenda
    assert [guest.id for guest in in_turn(GUESTS, test, agenda)] == ["vm:101", "vm:104", "ct:103", "vm:102"]


def test_a_guest_on_the_command_line_is_taken_out_of_turn() -> None:
    assert with_typed(GUESTS, {"vm:104"}, "test_killed[vm:101]") == ["vm:101", "vm:104"]


def test_a_container_has_a_test_beside_a_vm_of_its_tier() -> None:
    assert of_each_tier(GUESTS, lambda sid: True) == {"vm:101", "ct:103", "vm:104"}


def test_the_turn_goes_to_guests_that_suit() -> None:
    """A tier without any keeps its test, which says why."""
    assert of_each_tier(GUESTS, lambda sid: sid == "vm:102") == {"vm:102", "vm:104"}


def test_systems_unlike_a_test_guests_go_first() -> None:
    configs = {
        "vm:101": {"ostype": "l26"},
        "vm:102": {"ostype": "l26", "bios": "ovmf"},
        "ct:103": {"ostype": "debian", "rootfs": "nas:subvol-103-disk-0"},
        "vm:104": {"ostype": "win10"},
    }
    guests = riskiest_first(GUESTS, {sid: hardware(config).system for sid, config in configs.items()})
    assert [guest.id for guest in guests] == ["vm:104", "vm:102", "vm:101", "ct:103"]


@pytest.fixture
def restores(tmp_path: Path) -> Any:
    """Returns the guests that a session would restore."""

    def chosen(
        budget: str | None,
        history: History,
        preset: str | None = None,
        waived: tuple[str, str] | None = None,
        unsuited: str = "",
        large: str = "",
        restarting: tuple[str, ...] = (),
        **backup: Any,
    ) -> list[str]:
        lab = Lab(tmp_path)
        restore = {"ids": [9000, 9009], "storage": "local"}
        if budget:
            restore["budget"] = budget
        lab.blocks["guests"] = [{"id": sid, "tier": tier} for sid, tier in TIERS.items()]
        lab.blocks["backup"] = {"storage": "pbs1", "restore": restore, **backup}
        if waived:
            lab.blocks["waivers"] = [
                {"test": f"{TEST}[{waived[0]}]", "reason": "x", "owner": "x", "expires": waived[1]}
            ]
        if restarting:
            consent = CONSENT | {"restart_once": restarting}
            lab.blocks |= {"test_guests": {"ids": [9100, 9139]}, "production": "spare", "consent": consent}
        inventory = lab.inventory()
        request = Request({None: NONE, "quick": QUICK, "acceptance": acceptance.WHOLE}[preset])
        look: Any = SimpleNamespace(restore_seconds=lambda sid: 3600 if sid == large else 0)
        given = Given(request, inventory, look, inventory.may_restart)
        return to_restore(GUESTS, TEST, given, history, "", lambda sid: sid != unsuited)

    return chosen


def test_restores_fill_their_budget_with_the_oldest_proofs(restores: Any) -> None:
    history = restored(*ALL_RESTORED)
    assert restores("60 min", history) == ["ct:103", "vm:104"]
    assert restores("25 min", history) == ["vm:102", "vm:104"]
    assert restores("2 h", history) == list(TIERS)
    assert restores(None, history) == ["vm:102", "ct:103", "vm:104"]


@pytest.mark.parametrize(("budget", "preset"), [("1 min", "acceptance"), (None, "quick")])
def test_the_restore_that_the_record_asks_for_is_the_first(restores: Any, budget: str, preset: str) -> None:
    assert restores(budget, restored(*ALL_RESTORED, due="vm:101"), preset) == ["vm:101"]


@pytest.mark.parametrize("budget", ["1 min", None])
@pytest.mark.parametrize("due", ["vm:101", "vm:104"])
def test_a_guest_that_restarts_is_restored_only_if_the_record_lacks_that(restores: Any, budget: str, due: str) -> None:
    chosen = restores(budget, restored(*ALL_RESTORED, due=due), "acceptance", restarting=("vm:101", "vm:102"))
    assert {"vm:101", "vm:102", due}.intersection(chosen) == {due}


def test_a_guest_that_was_never_restored_is_first_and_counts_like_the_slowest(restores: Any) -> None:
    assert restores("7 min", History()) == ["vm:101", "vm:102"]
    assert restores("45 min", restored(("vm:101", 30), ("vm:102", 10))) == ["vm:102", "ct:103"]


def test_the_presets_only_restore_takes_the_oldest_proof_of_all_tiers(restores: Any) -> None:
    assert restores(None, restored(*ALL_RESTORED), "quick") == ["vm:104"]
    assert restores(None, restored(*ALL_RESTORED), "quick", unsuited="vm:104") == ["ct:103"]


@pytest.mark.parametrize(("expires", "sid"), [("2999-01-01", "vm:102"), ("2020-01-31", "vm:101")])
def test_only_a_waiver_in_force_excuses_a_restore(restores: Any, expires: str, sid: str) -> None:
    assert restores(None, History(), "quick", waived=("vm:101", expires)) == [sid]


def test_a_large_backup_counts_by_its_size_until_it_was_timed(restores: Any) -> None:
    assert restores("7 min", History(), large="vm:102") == ["vm:101", "ct:103"]
    assert restores("7 min", restored(("vm:102", 1)), large="vm:102") == list(TIERS)


def test_a_guest_that_is_larger_than_the_budget_gets_its_turn(restores: Any) -> None:
    assert restores("25 min", restored(("ct:103", 50), ("vm:104", 10), ("vm:102", 10), ("vm:101", 10))) == ["ct:103"]


def test_guests_without_a_restore_test_take_no_budget(restores: Any) -> None:
    assert restores("3 min", History(), waived=("vm:101", "2999-01-01")) == ["vm:101", "vm:102"]
    assert restores("3 min", History(), unsuited="vm:101") == ["vm:102"]
    assert restores("3 min", History(), tiers=["silver"]) == ["vm:104"]


def test_the_last_restore_has_the_time_of_its_own_run() -> None:
    entries = []
    for number, (sid, seconds) in enumerate([("vm:101", 1800), ("vm:102", 600), ("vm:101", 120)]):
        past = PastRun(f"r{number}", "2026-01-01", "accepted", {})
        proof = Proof(Cell("guest-restored", "", sid), past.at, past.run, TEST)
        sample = Sample(RESTORE, sid, f"{TEST}[{sid}]", "", seconds, 0, 0)
        entries.append(HistoryEntry(past.run, "", "", True, past, proofs=(proof,), samples=(sample,)))
    assert newest_restores(History(entries=tuple(entries))) == {
        "vm:102": LastRestore("vm:102", "2026-01-01", "r1", 600),
        "vm:101": LastRestore("vm:101", "2026-01-01", "r2", 120),
    }
