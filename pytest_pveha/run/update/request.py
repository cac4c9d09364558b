"""What the user has asked of this run of ``pveha update``."""

from dataclasses import dataclass, field
from pathlib import Path

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.inventory import InventoryFile, parse_duration
from pytest_pveha.run.selection.selection_inputs import preset_of
from pytest_pveha.run.update.record import UpdateRecord
from pytest_pveha.terms.updates import FIRST, WAIT


@dataclass(frozen=True, slots=True)
class UpdateRequest:
    """The options, and the record of the update that the run continues."""

    earlier: UpdateRecord = field(default_factory=UpdateRecord)
    nodes: tuple[str, ...] = ()
    """The only nodes to update; without any, all that aren't finished."""
    if_due: bool = False
    fence: str = FIRST
    wait: float = parse_duration(WAIT)
    """Seconds for which production is watched on the update's first node."""
    renews: bool = False
    """Whether the update makes the acceptance's tests too, and ends with the record."""

    @classmethod
    def of(cls, config: pytest.Config, inventory: InventoryFile) -> UpdateRequest | None:
        """Return None unless the session is that of ``pveha update``. Raises UsageError and EvidenceError."""
        option = config.option
        if option.pveha_update is None:
            return None
        nodes = tuple(option.pveha_update_node or ())
        if unknown := [node for node in nodes if node not in inventory.model.nodes]:
            raise UsageError(f"--node {unknown[0]}: {inventory.path} has only {', '.join(inventory.model.nodes)}")
        try:
            wait = parse_duration(option.pveha_update_wait or WAIT)
        except ValueError as error:
            raise UsageError(f"--wait: {error}") from None
        earlier = UpdateRecord.read(Path(option.pveha_update)) if option.pveha_update else UpdateRecord()
        fence = option.pveha_update_fence or FIRST
        return cls(earlier, nodes, option.pveha_update_if_due, fence, wait, renews=preset_of(config).follows_record)
