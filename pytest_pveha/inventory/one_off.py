"""A crash beside a job's standing consent gets a copy of the inventory, with a consent of its own.

The job's file stays as it is, and so does the second signature under its plan.
"""

from pathlib import Path
from typing import Final

from pytest_pveha.base.errors import InventoryError
from pytest_pveha.inventory.load import InventoryFile, load
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.terms.production import exceeds, never_crashes

_MARK: Final = "once"


def needs_copy(inventory: InventoryFile) -> bool:
    """Return whether the plan would crash production, and that isn't what the standing consent's job does anyway."""
    consent = inventory.model.consent
    if consent is None or not consent.is_standing or inventory.updating or never_crashes(inventory.production):
        return False
    return inventory.chosen is not None or exceeds(inventory.production, consent.production)


def copy_of(inventory: Path) -> Path:
    """Return ``prod.once.yml`` for ``prod.yml``. In the same folder, its relative paths stay right."""
    return inventory.with_name(f"{inventory.stem}.{_MARK}{inventory.suffix}")


def original_of(inventory: InventoryFile) -> InventoryFile:
    """Return the inventory of which this one is the copy; otherwise this one."""
    path = inventory.path
    original_path = path.with_name(path.stem.removesuffix(f".{_MARK}") + path.suffix)
    if original_path == path:
        return inventory
    try:
        original = load(original_path)
    except InventoryError:  # only its name looks like that of a copy
        return inventory
    return original.with_found(inventory.found) if original.name == inventory.name else inventory


def with_own_approval(consent: Consent) -> Consent:
    """Return the consent with another file for its second signature and its plan, which would overwrite the job's."""
    if consent.approval is None:
        return consent
    file = consent.approval.file
    approval = consent.approval.model_copy(update={"file": file.with_name(f"{_MARK}-{file.name}")})
    return consent.model_copy(update={"approval": approval})
