"""The part of ``pveha check`` that names the programs which the test machine lacks."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from pytest_pveha.handles import transcript
from pytest_pveha.handles.drivers.command import Command
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.planning.answer import PreflightAnswer

_PACKAGES = {"ping": "iputils-ping", "openssl": "openssl"}


class _Need(NamedTuple):
    command: tuple[str, ...] | None
    purpose: str
    folder: Path = Path()
    """Where the command runs."""
    is_optional: bool = False
    """Whether tests can pass without it."""


def ask_local_programs(inventory: InventoryFile) -> Iterator[PreflightAnswer]:
    """Yield an answer for each program that a run would start on this machine, and that isn't there."""
    if inventory.simulated:
        return
    missing: dict[str, list[_Need]] = {}
    for need in _needs(inventory):
        if need.command and not _is_installed(need.command[0], need.folder):
            missing.setdefault(need.command[0], []).append(need)
    for program, needs in missing.items():
        remedy = "Install it, or correct its path in the inventory"
        if program in _PACKAGES:
            remedy = f"Run here: apt-get install {_PACKAGES[program]}"
        answer = PreflightAnswer(
            "no",
            f"This machine lacks the program {program}",
            f"we need it for {needs[0].purpose}. {remedy}",
            blocks=False,
            warns=all(need.is_optional for need in needs),
        )
        transcript.note(str(answer))
        yield answer


def _is_installed(program: str, folder: Path) -> bool:
    return shutil.which(folder.absolute() / program if "/" in program else program) is not None


def _needs(inventory: InventoryFile) -> Iterator[_Need]:
    """Yield each program that a run may start here, but not fence agents, ssh-keygen and the command for alerts."""
    model = inventory.model
    yield from _needs_of_probes(inventory)
    for name, storage in model.storages.items():
        yield _Need(storage.healthy, f"storages.{name}.healthy", inventory.base)
        if storage.failover is not None:
            for command in (storage.failover.command, storage.failover.back):
                yield _Need(command, f"storages.{name}.failover", inventory.base)
    for name, node in model.nodes.items():
        if isinstance(node.pdu, Command):
            for command in (node.pdu.off, node.pdu.on):
                yield _Need(command, f"nodes.{name}.pdu")
        if node.operator is not None:
            yield _Need(node.operator.page, f"nodes.{name}.operator.page", is_optional=True)
    yield _Need(model.site.notify, "site.notify", is_optional=True)
    if model.evidence.timestamp is not None:
        yield _Need(("openssl",), "evidence.timestamp", is_optional=True)
    if model.standby is None:
        yield _Need(("ping",), "watching guests that migrate", is_optional=True)


def _needs_of_probes(inventory: InventoryFile) -> Iterator[_Need]:
    """Yield the programs that the probes of guests and services run on this machine."""
    probed = {guest.id: guest.probes for guest in inventory.model.guests}
    probed |= {name: service.probes for name, service in inventory.model.services.items()}
    for name, probes in probed.items():
        for probe in probes:
            if probe.icmp is not None:
                yield _Need(("ping",), f"the probe of {name}")
            if probe.command is not None:
                yield _Need(probe.command.run, f"the probe of {name}", inventory.base)
