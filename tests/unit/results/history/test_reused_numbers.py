"""A guest inherits nothing from an earlier one that had its number."""

import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.judge.proofs import Cell, Proof
from pytest_pveha.logbook.kinds import RecoveryTimes, Timed
from pytest_pveha.results.history import History, history
from pytest_pveha.results.history.entry import HistoryEntry, PastRun
from pytest_pveha.run.opening import newest_restores

BOTH = {"vm:101", "vm:102"}


def after(*identities: str) -> History:
    """Return the history of runs that saw these identities of vm:101. The first one restored and timed both guests."""
    entries = []
    for number, identity in enumerate(identities):
        past = PastRun(f"r{number}", "2026-01-01", "accepted", {})
        sids = () if number else BOTH
        proofs = tuple(Proof(Cell("guest-restored", "", sid), past.at, past.run, "test") for sid in sids)
        times = RecoveryTimes(boots=dict.fromkeys(sids, Timed(5, 9)))
        seen = {"vm:101": identity, "vm:102": "same"} if identity else {}
        entry = HistoryEntry(past.run, "site", "cluster", True, past, proofs=proofs, times=times, identities=seen)
        entries.append(HistoryEntry.from_json(entry.to_json()))
    runs = SimpleNamespace(entries=entries, killed=(), uncounted=())
    with patch.object(sys.modules[History.__module__], "read_runs", return_value=runs):
        return history(Path(), "site", "cluster", simulated=True)


@pytest.mark.parametrize(
    ("seen", "now", "kept"),
    [
        (["old"], {"vm:101": "old"}, BOTH),
        (["old"], {}, BOTH),
        ([""], {"vm:101": "new"}, BOTH),
        (["old"], {"vm:101": "new"}, {"vm:102"}),
        (["old", "", "new"], {}, {"vm:102"}),
        (["", "old"], {"vm:101": "new"}, {"vm:102"}),
    ],
)
def test_only_another_identity_ends_boots_and_proofs(seen: list[str], now: dict[str, str], kept: set[str]) -> None:
    past = after(*seen).about(now)
    assert newest_restores(past).keys() == past.times.boots.keys() == kept


def test_a_vm_is_known_by_its_uuid_and_a_container_by_its_mac_address() -> None:
    vm = {"smbios1": "base64=1,uuid=5F0E", "net0": "virtio=BC:24:11:00:00:01"}
    container = {"rootfs": "nas:subvol-1-disk-0", "net0": "name=eth0,hwaddr=BC:24:11:00:00:02"}
    assert [hardware(config).system.identity for config in (vm, container, {})] == ["5f0e", "bc:24:11:00:00:02", ""]
