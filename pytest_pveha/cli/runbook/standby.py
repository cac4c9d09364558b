"""The commands by which an operator restores the first site's guests on a standby.

Sources: qmrestore(1), pct(1), and for the list of backups pve-storage 9.1.7, API2/Storage/Content.pm.
"""

from dataclasses import dataclass
from itertools import count
from shlex import join, quote

from pytest_pveha.handles.backup.isolation import EMPTY_DRIVE, addresses, ties
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import Inventory
from pytest_pveha.observe.copies import can_respond
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.scenario.takeover_steps import TakeoverStep, takeover_steps
from pytest_pveha.terms.guest_id import GuestId


@dataclass(frozen=True, slots=True)
class PrintedStep:
    """How an operator takes one guest over."""

    step: TakeoverStep
    name: str
    command: str = ""
    """Empty if no node can restore and start the guest."""
    is_renumbered: bool = False
    tied: tuple[str, ...] = ()
    """The settings that name things of the first site. The command doesn't start such a guest."""
    responds: bool = False
    """Whether it has an agent or a shell that tells when it has booted."""
    program: str = ""
    """The program that checks it. Its arguments may hold a password."""


def restores(site: Site, model: Inventory) -> list[PrintedStep]:
    """Return the takeover's steps with their commands. A guest whose VMID is taken on the standby gets a free one."""
    takeover = Takeover(site)
    standby = takeover.block
    taken = {GuestId.of(sid).vmid for sid in site.cluster.guests()}
    # a new VMID lies above the range for restored copies, and isn't that of a guest of either site
    reserved = taken | {GuestId.of(sid).vmid for sid in (*standby.guests, *standby.left_out)}
    free_vmids = (vmid for vmid in count(takeover.terms.ids[1] + 1) if vmid not in reserved)
    printed = []
    for step in takeover_steps(takeover, model.objectives):
        name = f"{known} ({step.sid})" if (known := standby.guests[step.sid].name) else step.sid
        if not step.node:  # no node can restore and start it, so it gets no command
            printed.append(PrintedStep(step, name))
            continue
        vmid = GuestId.of(step.sid).vmid
        if is_renumbered := vmid in taken:
            vmid = next(free_vmids)
        taken.add(vmid)
        # ``tied`` has its settings that name devices or folders of the first site
        command = _command(takeover, step, vmid)
        tied = tuple(ties(step.settings))
        responds = can_respond(step.sid, step.settings)
        check = takeover.terms.of(step.sid).command
        printed.append(PrintedStep(step, name, command, is_renumbered, tied, responds, check[0] if check else ""))
    return printed


def _command(takeover: Takeover, step: TakeoverStep, number: int) -> str:
    """Return the line that restores the guest to that number, and starts it."""
    guest = GuestId.of(step.sid)
    # `newest` is the runbook's shell function that finds a guest's latest backup, optionally with a MAC address
    search = ["newest", takeover.source(step.sid).name, guest.number, "vm" if guest.is_vm else "ct"]
    if number != guest.vmid:  # the backups of the guest that has its number may be on the same storage
        search += sorted(addresses(step.settings))[:1]
    backup = f'"$({join(search)})"'
    onto = f"--storage {quote(takeover.onto)}"
    commands = [f"qmrestore {backup} {number} {onto}" if guest.is_vm else f"pct restore {number} {backup} {onto}"]
    commands += [f"qm set {number} --{key} {EMPTY_DRIVE}" for key in takeover.missing_images(step.sid, step.node)]
    if not ties(step.settings):  # a guest that names devices or folders of the first site isn't started
        commands.append(f"{'qm' if guest.is_vm else 'pct'} start {number}")
        if step.delay:
            commands.append(f"sleep {step.delay}")
    return " && ".join(commands)
