"""The site's monitoring: where its alerts arrive, and what it calls the parts of the site."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import ProtocolError, Unreachable, printable
from pytest_pveha.base.site_commands import LARGEST_OUTPUT, run_command
from pytest_pveha.handles.wire.alertmanager import Alert as Alert
from pytest_pveha.handles.wire.alertmanager import Alertmanager, epoch_seconds
from pytest_pveha.handles.wire.tls import Trust
from pytest_pveha.handles.wire.web_page import server
from pytest_pveha.inventory import Inventory, InventoryFile
from pytest_pveha.inventory.cross_checks import named_switches
from pytest_pveha.inventory.workload import Probe
from pytest_pveha.terms.alerts import DEVICE
from pytest_pveha.terms.guest_id import GuestId

_EPOCH = re.compile(r"\d{9,10}(\.\d+)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class AlertCommand:
    """A command of the site that prints a line ``START NAME[<tab>DETAILS]`` for each open alert."""

    words: Sequence[str]
    folder: Path
    clock: Clock
    timeout: float = 30.0

    def __str__(self) -> str:
        return f"the command {self.words[0]}"  # an argument may be a secret

    def read(self) -> list[Alert]:
        """Return the open alerts. Raises SiteError if the command fails, or prints anything else."""
        lines = enumerate(self._output().split("\n"), 1)
        return [self._alert(number, line.strip()) for number, line in lines if line.strip()]

    def _alert(self, number: int, line: str) -> Alert:
        """Parse a line that the alerts' command printed: the start, a space, the name, and more text after a tab."""
        try:
            start, text = line.split(maxsplit=1)
            started = float(start) if _EPOCH.fullmatch(start) else epoch_seconds(start)
        except ValueError:
            raise ProtocolError(
                f"line {number} of {self} is “{printable(line[:80])}”; expected the alert's start (epoch seconds, or "
                f"like 2026-03-07T19:00:00Z), a space and its name"
            ) from None
        name = text.partition("\t")[0].strip()
        return Alert(name, name, text, started)  # the name is also its id

    def _output(self) -> str:
        """Run the site's command that lists open alerts, and return its output. SiteError if it fails."""
        try:
            ended = run_command(self.words, self.clock.deadline(self.timeout), folder=self.folder, children="kill")
        except OSError as error:
            raise ProtocolError(f"{self} can't be started: {error.strerror}; check alerts.command") from None
        said = printable(" ".join(ended.errors.decode(errors="replace").split()))[:200]
        if ended.status is None:
            raise Unreachable(f"{self} didn't end in {self.timeout:g} s")
        if ended.status:
            raise ProtocolError(f"{self} ended with status {ended.status}: {said or 'it printed no error'}")
        if len(ended.output) >= LARGEST_OUTPUT:
            raise ProtocolError(f"{self} printed {LARGEST_OUTPUT >> 10} KiB or more; list only this site's open alerts")
        return ended.output.decode(errors="replace")


@dataclass(frozen=True, slots=True)
class Monitoring:
    """What the inventory says about alerts. Times are seconds."""

    source: Alertmanager | AlertCommand
    within: float
    every: float
    names: Mapping[str, Sequence[str]]
    """Each node, guest, storage and switch, and the quorum device, with all that it is called."""
    expect: Mapping[str, Sequence[str]]
    """Kind of fault → the names of the only alerts that count."""


def monitoring_of(inventory: InventoryFile, clock: Clock) -> Monitoring | None:
    """Return the site's monitoring; None if the inventory names none. A simulated site reads only the simulator's."""
    block = inventory.model.alerts
    within = inventory.model.objectives.alert_within
    if block is None or within is None:
        return None
    source: Alertmanager | AlertCommand
    if (manager := block.alertmanager) is not None and inventory.simulated:
        source = Alertmanager(manager.url, clock)
    elif manager is not None:
        ca_file = inventory.file(manager.ca_file) if manager.ca_file else None
        pins = (manager.fingerprint,) if manager.fingerprint else ()
        trust = Trust(ca_file, pins, "its certificate file") if manager.url.startswith("https:") else None
        password = cache(partial(manager.password.resolve, inventory.base)) if manager.password else None
        receiver = manager.receiver or ""
        user = manager.user or ""
        source = Alertmanager(manager.url, clock, manager.filter, receiver, trust, user, password)
    elif block.command and not inventory.simulated:
        source = AlertCommand(block.command, inventory.base, clock)
    else:  # the simulated site isn't up
        return None
    return Monitoring(source, within, block.every, _with_aliases(_names(inventory.model), block.names), block.expect)


def _with_aliases(names: Mapping[str, list[str]], aliases: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """Return each part's names with its aliases of ``alerts.names``. An alias belongs to no other part."""
    assigned = set[str]().union(*aliases.values())
    combined = {}
    for subject, its_names in names.items():
        unassigned = [name for name in its_names if name not in assigned]
        combined[subject] = [*unassigned, *aliases.get(subject, ())]
    return combined


def _names(model: Inventory) -> dict[str, list[str]]:
    """Return the names and addresses by which an alert may call each storage, switch, node and guest.

    prometheus-pve-exporter calls a VM ``qemu/101``.
    """
    names = {name: [name] for name in (*model.storages, *named_switches(model))}
    names |= {name: [name, node.address or name] for name, node in model.nodes.items()}
    if model.quorum_device is not None:
        names[DEVICE] = [model.quorum_device.host]
    node_addresses = {node.address for node in model.nodes.values()}  # a node may forward a guest's port
    for guest in model.guests:
        sid = GuestId.of(guest.id)
        exported = f"{'qemu' if sid.is_vm else 'lxc'}/{sid.number}"
        own_names = [name for name in (guest.name, *_hosts(guest.probes)) if name and name not in node_addresses]
        names[guest.id] = [guest.id, guest.id.replace(":", " "), exported, *own_names]
    return names


def _hosts(probes: Sequence[Probe]) -> list[str | None]:
    """Return the hosts that these probes ask."""
    hosts: list[str | None] = []
    for probe in probes:
        hosts += [place.host for place in (probe.tcp, probe.icmp) if place]
    return hosts + [server(probe.http.url)[0] for probe in probes if probe.http]
