"""Takes over the restarts of earlier runs whose outcome no sealed run has."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import OfferLine, OutlookLine, RunClose, RunOpen
from pytest_pveha.logbook.later_heals import read_with_heals
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.results.history import History
from pytest_pveha.results.history.runs import run_folders
from pytest_pveha.staging.moves.open_offers import keep_open, settle
from pytest_pveha.terms.guest_os import identities
from pytest_pveha.terms.replaced_guests import is_replaced


def take_over(observer: Observer, own_folder: Path, own_opening: RunOpen, history: History) -> None:
    """Open each such guest in this run's journal, with what it was seen to lose."""
    sealed = {entry.folder for entry in history.entries}
    offers: dict[str, OfferLine] = {}
    identities_then: dict[str, str] = {}
    for folder, lines in reversed(list(_recent_journals(own_folder, own_opening, history))):
        is_judged = folder.name in sealed
        for line in lines:
            if line.kind == OfferLine.KIND:
                _add(offers, OfferLine.from_json(line.data), is_judged=is_judged)
            elif line.kind == OutlookLine.KIND:
                guests = OutlookLine.from_json(line.data).guests
                identities_then |= {sid: guest.identity for sid, guest in guests.items() if guest.identity}
            elif line.kind == RunClose.KIND:  # no verdict uses the heals after it
                is_judged = False
    identities_now = identities(guest_systems(observer.site, offers))
    for sid, offer in offers.items():
        is_another_guest = is_replaced(identities_then.get(sid, ""), identities_now.get(sid, ""))
        if offer.loss_is_over:  # nothing is left to compare, but this run's verdict must have the loss
            if not is_another_guest:
                offer.write_to(observer.write)
        elif is_another_guest:
            observer.open_offers[sid] = offer
            settle(observer, sid)
        else:
            keep_open(observer, offer)


def _add(offers: dict[str, OfferLine], line: OfferLine, *, is_judged: bool) -> None:
    """Update the open offers. A warning or a loss stays open until a verdict has it."""
    earlier = offers.pop(line.guest, None)
    if line.loss_is_over and line.lost is None:
        if earlier is not None:
            has_loss = earlier.lost is not None
            offers[line.guest] = replace(earlier, settled=True, loss_is_over=True) if has_loss else earlier
    elif is_judged:
        if not line.settled:
            offers[line.guest] = replace(line, lost=None)
    elif earlier is not None and earlier.lost is not None:  # a later reading lacks what is lost
        offers[line.guest] = earlier
    elif line.loss_is_over:
        offers[line.guest] = line
    elif line.warned or not line.settled:
        offers[line.guest] = replace(line, settled=False, warned=False)


def _recent_journals(own_folder: Path, own_opening: RunOpen, history: History) -> Iterator[tuple[Path, list[Line]]]:
    """Yield this cluster's journals from the newest back to the last sealed one with a fault, which took over too."""
    with_faults = {entry.folder for entry in history.entries if entry.targets}
    own_cluster = own_opening.cluster, own_opening.simulated
    for folder in reversed(run_folders(own_folder.parent)):
        with suppress(EvidenceError):  # the history names such a folder
            lines = [] if folder == own_folder else read_with_heals(folder)
            if any((opening.cluster, opening.simulated) == own_cluster for _, opening in of_kind(lines, RunOpen)):
                yield folder, lines
        if folder.name in with_faults:
            return
