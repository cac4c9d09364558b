"""Healing goes on where it cannot be written down, and in the order of what it costs to wait."""

from collections.abc import Mapping
from typing import Any

import pytest

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.open_runs import OpenFault
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.healing.heal_run import by_danger
from tests.support.fake_site import fake_site


def observer(write: Any) -> Observer:
    return Observer(fake_site(), write)


def test_a_full_disk_stops_nothing_and_is_told_at_the_end() -> None:
    """Every line is tried; what came after the first that failed was done all the same."""
    tried = []

    def full(kind: str, data: Mapping[str, Any]) -> None:
        tried.append(kind)
        raise EvidenceError(f"cannot write {kind}")

    watching = observer(full)

    def heal() -> None:
        with watching.deferring_journal_errors():
            watching.write("fault.heal", {})
            watching.write("fault.healed", {})

    with pytest.raises(EvidenceError, match=r"cannot write fault\.heal"):
        heal()
    assert tried == ["fault.heal", "fault.healed"]
    with pytest.raises(EvidenceError):
        watching.write("note", {})  # it is the usual one again


def test_what_went_wrong_meanwhile_is_not_hidden() -> None:
    """Another error than the record's passes through as it is."""
    watching = observer(lambda kind, data: None)
    with pytest.raises(KeyError), watching.deferring_journal_errors():
        raise KeyError


def test_the_most_dangerous_is_undone_first() -> None:
    """Power, then network, then daemons, then maintenance; what nobody knows comes last."""
    kinds = ("Maintenance", "Earthquake", "ServiceStopped", "Partition", "PowerCut")
    faults = [OpenFault(kind, kind, {}, {}, "effective") for kind in kinds]
    assert [fault.type for fault in by_danger(faults)] == [
        "PowerCut", "Partition", "ServiceStopped", "Maintenance", "Earthquake",
    ]  # fmt: skip
