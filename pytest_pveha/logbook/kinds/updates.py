"""Lines about an update of the nodes."""

from collections.abc import Mapping, Sequence
from typing import Any

from pytest_pveha.logbook.json_models import Omitted, model
from pytest_pveha.logbook.kinds.base import LineData
from pytest_pveha.logbook.kinds.staging import Trial


@model
class UpdateLine(LineData):
    """The site's own update begins or has ended. The run only watches it."""

    KIND = "update"

    program: str = ""
    """The name of the user's command; empty if there is none."""
    ended: bool = False
    exit_code: int | None = None


@model
class NodeUpdate(LineData):
    """How far ``pveha update`` has come on a node. A later line about the same node replaces it."""

    KIND = "update.node"

    node: str = ""
    state: str = ""
    """One of ``terms.updates.STATES``."""
    before: Mapping[str, str] | None = None
    after: Mapping[str, str] | None = None
    """The versions of Proxmox VE, of the kernel, and of each package that has changed."""
    proof: Omitted[Sequence[str]] = ()
    """What has passed on the node since its reboot."""
    untried: Omitted[Sequence[str]] = ()
    """What test guests couldn't show there."""


@model
class NodeBefore(LineData):
    """What a node had before the first command of ``pveha update``. A run that continues compares it with this."""

    KIND = "update.before"

    node: str = ""
    memory: int = 0
    cpus: int = 0
    storages: Sequence[str] = ()
    configuration: Mapping[str, str] | None = None


@model
class UpdatedSoftware(LineData):
    """What the nodes run at the end of ``pveha update``. Its results are about that, instead of ``RunOpen``'s."""

    KIND = "update.software"

    pve: Mapping[str, str] | None = None
    software: Mapping[str, Any] | None = None


@model
class UpdateBaseline(LineData):
    """What ``pveha update`` must reach, and what held on the old software. A later line replaces it."""

    KIND = "update.baseline"

    nodes: Sequence[str] = ()
    """The nodes that must end up with the same versions."""
    trials: Sequence[Trial] = ()
    """Each result that passed must pass again on its node."""
    failing: Sequence[str] | None = None
    """The code and subject of each readiness finding that counted even then."""
    watched: Omitted[str] = ""
    """The updated node on which production has worked for the whole wait."""
