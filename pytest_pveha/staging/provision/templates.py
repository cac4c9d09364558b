"""The site's own template for test guests: whether it will do, and what its clones keep."""

import re
from dataclasses import dataclass, replace

from pytest_pveha.handles.backup.isolation import hazards, new_volumes
from pytest_pveha.handles.guests.guest_devices import hardware, has_agent
from pytest_pveha.handles.site import Site
from pytest_pveha.staging.provision.own_guest import OwnGuest, backup_changes
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.refusals import BAD_TEMPLATE, refusal

_DROPPED = re.compile(r"(?:net|ipconfig)\d+|onboot|protection")
_NOT_INHERITED = re.compile(r"digest|description|template|parent|meta|smbios1|vmgenid|unused\d+|ci\w+|sshkeys")
"""What a clone gets anew or not at all, and cloud-init's logins, which belong in no journal."""


@dataclass(frozen=True, slots=True)
class Template:
    """A template as the cluster has it now."""

    sid: str
    node: str
    memory: int
    settings: dict[str, str]

    @property
    def number(self) -> str:
        return GuestId.of(self.sid).number

    @property
    def dropped(self) -> list[str]:
        """The keys that would tie a clone to a node or to the template's addresses, or keep us from removing it."""
        media = [drive.key for drive in hardware(self.settings).drives if drive.medium and not drive.made_anew]
        return sorted({*filter(_DROPPED.fullmatch, self.settings), *hazards(self.settings), *media})

    def clone(self, guest: OwnGuest) -> OwnGuest:
        """Return the planned guest as a clone of this template, with its future settings and volume names."""
        dropped = self.dropped
        kept = {
            key: text for key, text in self.settings.items() if not (key in dropped or _NOT_INHERITED.fullmatch(key))
        }
        # a cloud-init drive gets no index, so it comes last
        for index, drive in enumerate(sorted(hardware(kept).drives, key=lambda drive: drive.made_anew)):
            name = "cloudinit" if drive.made_anew else f"disk-{index}"
            kept[drive.key] = kept[drive.key].replace(drive.volume, f"{guest.storage}:vm-{guest.number}-{name}")
        if GuestId.of(self.sid).is_vm:
            kept |= backup_changes(kept, included=False)
        return replace(
            guest,
            sid=str(GuestId(GuestId.of(self.sid).kind, guest.number)),
            memory=self.memory,
            size=sum(new_volumes(kept, kept)),
            template=self.sid,
            inherited=kept,
        )


def read_template(site: Site, sid: str, *, addressed: bool = False) -> Template:
    """Return the template. Raises PreflightRefused if its clones couldn't be test guests, or get no address."""
    row = site.cluster.guests().get(sid)
    settings = site.copies.settings(sid, row.node) if row else None
    if row is None or settings is None:
        raise refusal(BAD_TEMPLATE, f"test_guests.template is {sid}, but the cluster lists no such guest")
    if why := _obstacle(sid, settings, addressed=addressed):
        raise refusal(BAD_TEMPLATE, why)
    return Template(sid, row.node, row.memory, settings)


def _obstacle(sid: str, settings: dict[str, str], *, addressed: bool) -> str | None:
    """Return why clones of that guest couldn't be test guests; None if they can."""
    is_vm = GuestId.of(sid).is_vm
    drives = hardware(settings).drives
    if settings.get("template") != "1":
        return f"{sid} is not a template, so its clones might act as that guest"
    if settings.get("ostype", "").startswith("w"):
        return f"template {sid} runs Windows, where writes can't be measured"
    if is_vm and not has_agent(settings):
        return f"template {sid} has no guest agent in its options"
    # a ``medium`` is a CD, and the only drive that is ``made_anew`` at each start is that of cloud-init
    if any(not drive.storage and not drive.medium for drive in drives):
        return f"template {sid} has a disk or folder of its node"
    if any(key.startswith("lxc.") for key in settings):
        return f"template {sid} has lxc.* settings, which no tool removes"
    if is_vm and addressed and not any(drive.made_anew for drive in drives):
        return f"template {sid} has no cloud-init drive, so its clones can't get test_guests.addresses"
    return None
