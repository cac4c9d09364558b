"""One test guest, as it is planned. With the run's id, this is all that its removal needs."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from typing import Any, Final

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.inventory.workload import Guest, IcmpProbe, Probe, TcpProbe
from pytest_pveha.terms.guest_id import GuestId

MIB: Final = 1 << 20
MEMORY: Final = 256 * MIB
DISK: Final = 128 * MIB
PORT: Final = 7
"""Where a guest with our own disk and an address accepts connections."""
TAG: Final = "pveha-test"
MARK: Final = "Test guest of pytest-pveha"
"""How the description of every run's test guests begins."""
NO_DISK: Final = "no disk"
"""What plans and journals name as the storage of a guest without one. No storage's id has a space."""
CONTENT_FILE: Final = "/var/pveha-content"
"""The ``checksum_file`` for the restore of a test guest. vzdump leaves a container's /tmp and /var/tmp out."""


def backup_changes(settings: Mapping[str, str], *, included: bool) -> dict[str, str]:
    """Return the new setting of each VM drive that must change so that backups include it, or leave it out."""
    new_values = {}
    for drive in hardware(settings).drives:
        if drive.backed_up != included and not drive.medium and drive.key not in ("efidisk0", "tpmstate0"):
            volume, *options = (part for part in settings[drive.key].split(",") if not part.startswith("backup="))
            if not included:
                options.insert(0, "backup=0")
            new_values[drive.key] = ",".join([volume, *options])
    return new_values


def volumes_in(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the volume of each drive that belongs to the guest, by its key. An ISO image doesn't."""
    return {drive.key: drive.volume for drive in hardware(settings).drives if drive.made_anew or not drive.medium}


@dataclass(frozen=True, slots=True)
class OwnGuest:
    """A guest that the run creates."""

    sid: str
    name: str
    node: str
    storage: str
    memory: int = MEMORY
    """Bytes, like ``size``."""
    bus: str = "scsi"
    cache: str = ""
    """Empty for Proxmox's default."""
    replicas: tuple[str, ...] = ()
    """The nodes to which it is replicated."""
    address: str = ""
    """With the length of its network's prefix."""
    size: int = DISK
    controller: str = "virtio-scsi-single"
    schedule: str = ""
    """Of its replication jobs."""
    only_on: tuple[str, ...] = ()
    """The nodes that have its storage, if others don't. The HA rule or group with its name keeps it there."""
    bridge: str = ""
    vlan: int = 0
    gateway: str = ""
    kvm: bool = True
    """False if a node has no hardware virtualisation, as in a nested cluster."""
    template: str = ""
    inherited: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The settings that it keeps of its template, with its own volumes."""
    portable: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The machine type and CPU type that let it migrate between unequal nodes, also during an update."""
    volumes: tuple[str, ...] = ()
    """What its storage has named its disks; empty until they exist."""
    extra: Mapping[str, str] = field(default_factory=dict, hash=False)
    """Further settings for a trial, which replace the usual ones."""
    extra_drives: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The drives that a trial adds, as ``qm set`` takes them."""
    iothread: bool = False
    disk_format: str = ""
    """Of its boot disk; empty for the storage's default."""
    system_on: tuple[str, ...] = ()
    """If it has no disk: the nodes that each have its kernel and initramfs in a file."""

    @property
    def has_disk(self) -> bool:
        return not self.system_on

    @property
    def number(self) -> str:
        return GuestId.of(self.sid).number

    @property
    def is_vm(self) -> bool:
        return GuestId.of(self.sid).is_vm

    @property
    def tool(self) -> str:
        return "qm" if self.is_vm else "pct"

    @property
    def storages(self) -> list[str]:
        """Those of its boot disk and of its further drives."""
        if not self.has_disk:
            return []
        return list(dict.fromkeys([self.storage, *(drive.partition(":")[0] for drive in self.extra_drives.values())]))

    def mark(self, run_id: str) -> str:
        """Return its description, which proves whose it is. Proxmox escapes none of these characters in its files."""
        return f"{MARK}, number {self.number} of run {run_id}. That run or pveha heal removes it."

    def is_marked(self, settings: Mapping[str, str], run_id: str) -> bool:
        """Return whether that configuration is this guest's, made by that run."""
        return self.mark(run_id) in settings.get("description", "")

    @property
    def jobs(self) -> dict[str, str]:
        """The id of each replication job → its first target."""
        return {f"{self.number}-{index}": node for index, node in enumerate(self.replicas)}

    @property
    def settings(self) -> dict[str, str]:
        """What we set, without its description and disks."""
        common = {"name" if self.is_vm else "hostname": self.name, "tags": TAG, **self._network, **self.portable}
        if self.template:
            return common
        if not self.is_vm:
            return common | {"arch": "amd64", "memory": str(self.memory // MIB), "ostype": "unmanaged", **self.extra}
        return common | {
            "agent": "1",
            "memory": str(self.memory // MIB),
            "ostype": "l26",
            "scsihw": self.controller,
            "tablet": "0",
            **({} if self.kvm else {"kvm": "0"}),
            **self.extra,
        }

    @property
    def drive_options(self) -> str:
        """The options of our own disk. A job that backs up all guests leaves it out."""
        options = "backup=0"
        if self.cache:
            options += f",cache={self.cache}"
        if self.iothread:
            options += ",iothread=1"
        if self.disk_format:
            options += f",format={self.disk_format}"
        return options

    @property
    def config(self) -> dict[str, str]:
        """Its configuration as Proxmox will show it, without description and generated ids.

        A storage of files adds a folder and an ending to the volume's name.
        """
        if self.template:
            return {**self.inherited, **self.settings}
        if not self.has_disk:
            return self.settings
        if not self.is_vm:
            return {**self.settings, "rootfs": f"{self.storage}:vm-{self.number}-disk-0,size={self.size // MIB}M"}
        disk = f"{self.storage}:vm-{self.number}-disk-0,{self.drive_options},size={self.size // MIB}M"
        return {**self.settings, "boot": f"order={self.bus}0", f"{self.bus}0": disk, **self.extra_drives}

    @property
    def _network(self) -> dict[str, str]:
        """The settings of its NIC and address; none without a bridge. Our own disk has its address built in."""
        if not self.bridge:
            return {}
        link = f"bridge={self.bridge}" + (f",tag={self.vlan}" if self.vlan else "")
        suffix = "6" if ":" in self.address else ""
        ip = [f"{key}{suffix}={value}" for key, value in (("ip", self.address), ("gw", self.gateway)) if value]
        if not self.is_vm:
            return {"net0": ",".join(["name=eth0", link, *ip])}
        settings = {"net0": f"virtio,{link}"}
        if self.template and ip:  # a clone gets its address by cloud-init
            settings["ipconfig0"] = ",".join(ip)
        return settings

    def entry(self, tier: str) -> Guest:
        """Return it as the inventory would list it. A clone is pinged, because we know none of its ports."""
        probes = [Probe(agent=True)]
        if host := self.address.partition("/")[0]:
            probes.append(
                Probe(icmp=IcmpProbe(host=host)) if self.template else Probe(tcp=TcpProbe(host=host, port=PORT))
            )
        return Guest(id=self.sid, name=self.name, tier=tier, probes=tuple(probes), canary=self.has_disk)

    def to_json(self) -> dict[str, Any]:
        return {key: list(value) if isinstance(value, tuple) else value for key, value in asdict(self).items()}

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> OwnGuest:
        """Read what ``to_json`` wrote, without keys that a later version added."""
        known = {member.name: data[member.name] for member in fields(cls) if member.name in data}
        known |= {key: tuple(value) for key, value in known.items() if isinstance(value, list)}
        return cls(**known)
