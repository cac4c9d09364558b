"""Which guest of a tier a test of single guests takes."""

from __future__ import annotations

from typing import Any

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.storage import Backup
from pytest_pveha.inventory.workload import Guest, Waiver
from pytest_pveha.judge.coverage import Cell, Proof
from pytest_pveha.record.kinds import LastRestore, RecoveryTimes, Timed
from pytest_pveha.results.history import History
from pytest_pveha.results.history.entry import HistoryEntry, PastRun
from pytest_pveha.results.history.restores import last_restores
from pytest_pveha.results.history.samples import RESTORE, Sample
from pytest_pveha.run.selection import preset
from pytest_pveha.run.selection.rotation import guests_in_turn, restores_in_turn, riskiest_first

TEST = "suites/guests/test_each_guest.py::test_killed"
TIERS = {"vm:101": "gold", "vm:102": "gold", "ct:103": "gold", "vm:104": "silver"}
GUESTS = [Guest.model_validate({"id": guest, "tier": tier}) for guest, tier in TIERS.items()]


VMS = [guest.model_copy(update={"id": guest.id.replace("ct", "vm")}) for guest in GUESTS]


def taken(*runs: tuple[str, str], typed: str = "") -> list[str]:
    """The guests after these runs, each with the guest that it tried and that test's verdict."""
    entries = []
    for day, (guest, verdict) in enumerate(runs, start=1):
        past = PastRun("r", f"2026-01-{day:02}", "rejected" if verdict == "rejected" else "accepted", {}, False)
        tried = (f"{TEST}[{guest}]",)
        entries.append(
            HistoryEntry("", "", "", True, past, "", 0, 0, (), {}, tried * (verdict == "accepted"), tried=tried)
        )
    return guests_in_turn(VMS, TEST, History(entries=tuple(entries)), typed)


def test_the_guests_of_a_tier_take_turns() -> None:
    assert taken() == ["vm:101", "vm:104"]
    assert taken(("vm:101", "accepted")) == ["vm:102", "vm:104"]
    assert taken(("vm:102", "accepted"), ("vm:101", "accepted"), ("vm:103", "accepted")) == ["vm:102", "vm:104"]


def test_a_guest_that_failed_keeps_its_turn() -> None:
    assert taken(("vm:101", "accepted"), ("vm:102", "rejected")) == ["vm:102", "vm:104"]


def test_a_guest_that_the_test_does_not_apply_to_blocks_no_other() -> None:
    assert taken(("vm:101", "not applicable")) == ["vm:102", "vm:104"]


def test_a_guest_on_the_command_line_is_taken_out_of_turn() -> None:
    assert taken(("vm:101", "accepted"), typed="test_killed[vm:101]") == ["vm:101", "vm:102", "vm:104"]


def test_a_container_has_a_test_beside_a_vm_of_its_tier() -> None:
    assert guests_in_turn(GUESTS, TEST, History()) == ["vm:101", "ct:103", "vm:104"]


def test_the_turn_goes_to_guests_that_suit() -> None:
    """A tier without any keeps its test, which says why."""
    assert guests_in_turn(GUESTS, TEST, History(), suits=lambda sid: sid == "vm:102") == ["vm:102", "vm:104"]


def restored(*runs: tuple[str, float]) -> History:
    """Return the history of these runs, each with the guest that it restored and the minutes that this took."""
    entries = []
    for number, (sid, minutes) in enumerate(runs):
        past = PastRun(f"r{number}", "2026-01-01", "accepted", {}, False)
        proof = Proof(Cell("guest-restored", "", sid), past.at, past.run, TEST)
        sample = Sample(RESTORE, sid, f"{TEST}[{sid}]", "", 60 * minutes, 0, 0)
        entries.append(HistoryEntry("", "", "", True, past, proofs=(proof,), samples=(sample,)))
    return History(
        runs=tuple(entry.past for entry in entries),
        proofs=tuple(entry.proofs[0] for entry in entries),
        seconds={f"{TEST}[{sid}]": 60 * minutes for sid, minutes in runs},
        entries=tuple(entries),
    )


def in_budget(
    budget: str | None, history: History, waived: str = "", unsuited: str = "", large: str = "", **backup: Any
) -> list[str] | None:
    restore = {"ids": (9000, 9009), "storage": "local"} | ({"budget": budget} if budget else {})
    waiver = Waiver.model_validate({"test": f"{TEST}[{waived}]", "reason": "x", "owner": "x", "expires": "2999-01-01"})
    block = Backup.model_validate({"storage": "pbs1", "restore": restore, **backup})
    fields: dict[str, Any] = {"guests": GUESTS, "backup": block, "waivers": [waiver]}
    return restores_in_turn(
        Inventory.model_construct(**fields),
        GUESTS,
        TEST,
        history,
        suits=lambda sid: sid != unsuited,
        longer=lambda sid: 3600 * (sid == large),
    )


def test_restores_fill_their_budget_with_the_oldest_proofs() -> None:
    history = restored(("vm:104", 10), ("ct:103", 50), ("vm:102", 10), ("vm:101", 10))
    assert in_budget("60 min", history) == ["ct:103", "vm:104"]
    assert in_budget("25 min", history) == ["vm:102", "vm:104"]
    assert in_budget("2 h", history) == list(TIERS)
    assert in_budget(None, history) is None


def test_a_guest_that_was_never_restored_is_first_and_counts_like_the_slowest() -> None:
    assert in_budget("7 min", History()) == ["vm:101", "vm:102"]
    assert in_budget("45 min", restored(("vm:101", 30), ("vm:102", 10))) == ["vm:102", "ct:103"]


def test_the_presets_only_restore_takes_the_oldest_proof_of_all_tiers() -> None:
    fields: dict[str, Any] = {"guests": GUESTS}
    model = Inventory.model_construct(**fields)
    history = restored(("vm:104", 10), ("ct:103", 50), ("vm:102", 10), ("vm:101", 10))
    assert preset.restored(model, GUESTS, TEST, history, lambda sid: True) == "vm:104"
    assert preset.restored(model, GUESTS, TEST, history, lambda sid: sid != "vm:104") == "ct:103"


def test_the_preset_first_restores_a_vm_whose_boot_was_never_timed() -> None:
    fields: dict[str, Any] = {"guests": GUESTS}
    history = History(times=RecoveryTimes(boots=dict.fromkeys(("vm:101", "vm:102"), Timed(20, 20))))
    assert preset.restored(Inventory.model_construct(**fields), GUESTS, TEST, history, lambda sid: True) == "vm:104"


def test_systems_unlike_a_test_guests_go_first_and_then_wait_for_their_turn() -> None:
    configs = {
        "vm:101": {"ostype": "l26"},
        "vm:102": {"ostype": "l26", "bios": "ovmf"},
        "ct:103": {"ostype": "debian", "rootfs": "nas:subvol-103-disk-0"},
        "vm:104": {"ostype": "win10"},
    }
    guests = riskiest_first(GUESTS, {sid: hardware(config).system for sid, config in configs.items()})
    fields: dict[str, Any] = {"guests": GUESTS}
    turns: list[Any] = []
    for _ in range(5):
        history = restored(*((sid, 1) for sid in turns))
        turns.append(preset.restored(Inventory.model_construct(**fields), guests, TEST, history, lambda sid: True))
    assert turns == ["vm:104", "vm:102", "vm:101", "ct:103", "vm:104"]


def test_a_large_backup_counts_by_its_size_until_it_was_timed() -> None:
    assert in_budget("7 min", History(), large="vm:102") == ["vm:101", "ct:103"]
    assert in_budget("7 min", restored(("vm:102", 1)), large="vm:102") == list(TIERS)


def test_a_guest_that_is_larger_than_the_budget_gets_its_turn() -> None:
    history = restored(("ct:103", 50), ("vm:104", 10), ("vm:102", 10), ("vm:101", 10))
    assert in_budget("25 min", history) == ["ct:103"]


def test_guests_without_a_restore_test_take_no_budget() -> None:
    assert in_budget("3 min", History(), waived="vm:101") == ["vm:101", "vm:102"]
    assert in_budget("3 min", History(), unsuited="vm:101") == ["vm:102"]
    assert in_budget("3 min", History(), tiers=("silver",)) == ["vm:104"]


def test_the_last_restore_has_the_time_of_its_own_run() -> None:
    history = restored(("vm:101", 30), ("vm:102", 10), ("vm:101", 2))
    assert last_restores(history, "guest-restored") == [
        LastRestore("vm:102", "2026-01-01", "r1", 600),
        LastRestore("vm:101", "2026-01-01", "r2", 120),
    ]
