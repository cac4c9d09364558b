"""Remember which guests a proposed consent names, because a number may be reused before any run has seen them."""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.inventory.selected_guests import single_guests
from pytest_pveha.terms.consent_guests import KnownGuest

NAME: Final = ".proposed-consents.json"
_KEPT: Final = 20


@dataclass(frozen=True)
class ConsentNote:
    """Whom the ids and names of one proposed consent stood for. Moments are epoch seconds."""

    cluster: str
    simulated: bool
    at: float
    not_before: float
    owners: Mapping[str, Sequence[KnownGuest]]
    present: Mapping[str, str]
    """The ``marks`` of the consent that the inventory had then."""

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> ConsentNote:
        owners = {entry: [KnownGuest(*guest) for guest in guests] for entry, guests in data["owners"].items()}
        at = float(data["at"])
        not_before = float(data["not_before"])
        return cls(data["cluster"], data["simulated"], at, not_before, owners, dict(data["present"]))

    def has_begin_of(self, consent: Consent) -> bool:
        return self.not_before == consent.not_before.timestamp()


def marks(consent: Consent | None) -> dict[str, str]:
    """Return a text for each id and name of the consent, which changes when the consent is given anew."""
    if consent is None:
        return {}
    return dict.fromkeys(single_guests(consent), f"{consent.not_before.timestamp()} {consent.ticket}")


def sources(consent: Consent, notes: Sequence[ConsentNote]) -> dict[str, ConsentNote]:
    """Return the proposal from which each entry comes: the last one with the consent's begin, or else the last one."""
    found = {}
    for entry, mark in marks(consent).items():
        # an entry that the inventory already had doesn't come from that proposal
        possible = [note for note in notes if note.owners.get(entry) and note.present.get(entry) != mark]
        if possible:
            found[entry] = ([note for note in possible if note.has_begin_of(consent)] or possible)[-1]
    return found


def read_notes(inventory: InventoryFile, reports: Path) -> list[ConsentNote]:
    """Return the site's notes, oldest first; none if their file is missing or damaged."""
    try:
        notes = [ConsentNote.from_json(row) for row in json.loads((reports / inventory.name / NAME).read_bytes())]
    except OSError, ValueError, TypeError, KeyError, AttributeError:
        return []
    site = inventory.model.cluster.name, inventory.simulated
    return [note for note in notes if (note.cluster, note.simulated) == site]


def add_note(inventory: InventoryFile, reports: Path, note: ConsentNote) -> None:
    """Keep the note beside the site's runs, if that folder can be written. A plan works without it."""
    notes = [*read_notes(inventory, reports), note][-_KEPT:]
    folder = reports / inventory.name
    with suppress(OSError):
        reports.mkdir(mode=0o700, parents=True, exist_ok=True)
        folder.mkdir(mode=0o700, exist_ok=True)
        write_whole(folder / NAME, json.dumps([asdict(note) for note in notes]).encode())
