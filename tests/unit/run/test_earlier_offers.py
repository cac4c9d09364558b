"""A run takes over each restart of an earlier one, unless a sealed verdict has its outcome."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.logbook.journal import Journal
from pytest_pveha.logbook.kinds import GuestOutlook, LineData, OfferLine, OutlookLine, RunClose, RunOpen, Services
from pytest_pveha.logbook.later_heals import open_for_healing
from pytest_pveha.observe.offers import Offer
from pytest_pveha.run import earlier_offers
from tests.support.fake_site import ManualClock, fake_observer

SID = "ct:110"
OPENING = RunOpen(run="r", cluster="office")
OPEN = OfferLine(SID, 1.0, Offer(frozenset({22, 5432})).to_json())
WHOLE = replace(OPEN, settled=True)
LOST = replace(WHOLE, warned=True, lost=Services([22], compared=True, closed=[5432]))
READ_AGAIN = OfferLine(SID, 2.0, Offer(frozenset({22})).to_json())
WITH_ITS_LOSS = replace(OPEN, lost=LOST.lost)


class Reports:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.runs = list[Path]()
        self.sealed = list[object]()

    def add(self, *lines: LineData, sealed: bool, has_fault: bool = False, opening: RunOpen = OPENING) -> Path:
        self.runs.append(run := self.folder / f"run{len(self.runs)}")
        run.mkdir()
        with Journal(run / "journal.jsonl", ManualClock(0)) as journal:
            for line in (opening, *lines, *([RunClose("finished")] if sealed else [])):
                line.write_to(journal.write)
        if sealed:
            self.sealed.append(SimpleNamespace(folder=run.name, targets=has_fault))
        return run

    def taken_over(self) -> list[dict[str, Any]]:
        observer = fake_observer()
        history: Any = SimpleNamespace(entries=self.sealed)
        earlier_offers.take_over(observer, self.folder / "own", OPENING, history)
        return [line.to_json() for line in observer.open_offers.values()]


@pytest.fixture
def reports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Reports:
    monkeypatch.setattr(earlier_offers, "guest_systems", lambda site, sids: {SID: SimpleNamespace(identity="now")})
    return Reports(tmp_path)


@pytest.mark.parametrize(
    ("lines", "sealed", "expected"),
    [
        ([OPEN], True, [OPEN]),
        ([OPEN], False, [OPEN]),
        ([OPEN, WHOLE], False, []),
        ([OPEN, LOST], True, []),
        ([OPEN, LOST], False, [WITH_ITS_LOSS]),
        ([OPEN, LOST, READ_AGAIN, replace(READ_AGAIN, settled=True)], False, [WITH_ITS_LOSS]),
    ],
)
def test_an_offer_stays_open_until_it_is_whole_or_its_loss_is_sealed(reports: Reports, lines, sealed, expected) -> None:
    reports.add(*lines, sealed=sealed)
    reports.add(sealed=True)
    assert reports.taken_over() == [line.to_json() for line in expected]


@pytest.mark.parametrize("is_sealed", [True, False])
def test_a_loss_that_is_over_is_not_compared_again(reports: Reports, is_sealed: bool) -> None:
    reports.add(OPEN, LOST, OfferLine(SID, settled=True, loss_is_over=True), sealed=is_sealed)
    assert reports.taken_over() == []


def test_a_loss_is_taken_over_only_once(reports: Reports) -> None:
    reports.add(OPEN, LOST, sealed=False)
    reports.add(WITH_ITS_LOSS, LOST, sealed=True)
    assert reports.taken_over() == []


def test_a_loss_that_a_heal_found_after_the_seal_is_taken_over(reports: Reports) -> None:
    run = reports.add(OPEN, sealed=True, has_fault=True)
    with open_for_healing(run, ManualClock(0), by="pveha heal") as journal:
        LOST.write_to(journal.write)
    assert reports.taken_over() == [WITH_ITS_LOSS.to_json()]


def test_no_offer_of_another_cluster_or_of_a_former_guest_counts(reports: Reports) -> None:
    reports.add(OutlookLine({SID: GuestOutlook(identity="then")}), OPEN, sealed=False)
    reports.add(replace(OPEN, guest="ct:111"), sealed=False, opening=replace(OPENING, cluster="other"))
    assert reports.taken_over() == []


def test_an_offer_is_read_as_it_was_written() -> None:
    offer = Offer(frozenset({22}), frozenset({"fwupd.service"}), probed=frozenset({22}))
    assert (Offer.from_json(offer.to_json()), Offer.from_json({"ports": "damaged"})) == (offer, Offer())
