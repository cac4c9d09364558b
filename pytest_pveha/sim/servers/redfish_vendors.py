"""Differences between vendors' Redfish services, as far as a client of power, identity and log can see them.

Shapes and names after recorded services (NVIDIA/libredfish c094c9e6, tests/mockups: iDRAC 6.00 of a PowerEdge R750,
iLO 5 2.72 of a DL385 Gen10 Plus, XCC 2.83 of an SR670 V2, and a Supermicro SYS-821GE), HPE's reference (HPEDevCom/
redfishdocs 676416d) and client code (fence-agents, sushy and Ironic drivers). None of them is a certain firmware.
"""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Vendor:
    """How one vendor's service behaves."""

    name: str
    system: str
    manager: str
    chassis: str
    manufacturer: str
    model: str
    port: str
    """The management controller's own Ethernet interface."""
    log: str
    resets: tuple[str, ...]
    log_at: str = "Managers"
    """The resource whose LogServices has the event log."""
    log_type: str = "SEL"
    """The log's declared type; empty if it declares none."""
    tells_sensors: bool = True
    """Whether a log entry names its sensor's type."""
    other_ports: tuple[str, ...] = ()
    """Further interfaces, such as the host's USB one."""
    other_logs: tuple[str, ...] = ()
    resets_in_action_info: bool = False
    """Whether the allowed values are in a document of their own."""
    accepted: int = 204
    """The status of an accepted power command."""
    accepted_body: bool = False
    refuses_what_is_so: bool = False
    """Whether it refuses On for a machine that is on, and ForceOff for one that is off."""
    tells_transitions: bool = False
    """Whether the power state is PoweringOff until the machine is off."""
    spells: dict[str, str] = field(default_factory=dict)
    """Power states that the vendor spells differently."""
    swapped_uuid: bool = False
    """Whether the first three fields of the UUID have the other byte order (SMBIOS 2.6, §7.2.1)."""
    content_type: str = "application/json; charset=utf-8"
    etag: str = ""
    entries_as_links: bool = False
    """Whether clients must fetch log entries one by one."""
    newest_first: bool = False
    page: int = 50
    """Log entries in one answer."""
    zone: str = "+00:00"
    """The time zone of the log."""
    restore_at: str = "System/PowerRestorePolicy"
    """Where it has the restore policy for returning mains: in its system, its power or its BIOS."""
    restores: tuple[str, str, str] = ("AlwaysOff", "LastState", "AlwaysOn")
    """The words for off, as before and on."""
    tells_enabled: bool = True
    """Whether an account has the property Enabled."""
    tells_messages: bool = True
    """Whether an error has a text, or only a message's name and arguments."""


_ALL = (
    Vendor(
        name="generic",
        system="system",
        manager="bmc",
        chassis="chassis",
        manufacturer="Example",
        model="Server",
        port="eth0",
        log="SEL",
        resets=("On", "ForceOff", "ForceOn", "ForceRestart", "GracefulRestart", "GracefulShutdown", "PowerCycle"),
        log_at="Systems",
    ),
    Vendor(
        name="idrac",
        system="System.Embedded.1",
        manager="iDRAC.Embedded.1",
        chassis="System.Embedded.1",
        manufacturer="Dell Inc.",
        model="PowerEdge",
        port="NIC.1",
        log="Sel",
        resets=("On", "ForceOff", "ForceRestart", "GracefulShutdown", "PushPowerButton", "Nmi", "PowerCycle"),
        other_logs=("Lclog",),
        refuses_what_is_so=True,
        etag='W/"{}"',
        newest_first=True,
        zone="-06:00",
        restore_at="Bios/AcPwrRcvry",
        restores=("Off", "Last", "On"),
    ),
    Vendor(
        name="ilo",
        system="1",
        manager="1",
        chassis="1",
        manufacturer="HPE",
        model="ProLiant",
        port="1",
        log="IML",
        resets=("On", "ForceOff", "ForceRestart", "Nmi", "PushPowerButton"),
        log_at="Systems",
        log_type="",
        tells_sensors=False,
        other_ports=("2",),
        accepted=200,
        accepted_body=True,
        tells_transitions=True,
        etag='"{}"',
        entries_as_links=True,
        zone="Z",
        restore_at="System/Oem/Hpe/PowerAutoOn",
        restores=("RemainOff", "Restore", "PowerOn"),
        tells_enabled=False,
        tells_messages=False,
    ),
    Vendor(
        name="xcc",
        system="1",
        manager="1",
        chassis="1",
        manufacturer="Lenovo",
        model="ThinkSystem",
        port="NIC",
        log="PlatformLog",
        resets=("On", "Nmi", "GracefulShutdown", "GracefulRestart", "ForceOn", "ForceOff", "ForceRestart"),
        log_at="Systems",
        log_type="Multiple",
        tells_sensors=False,
        other_ports=("ToHost",),
        other_logs=("AuditLog",),
        etag='"{}"',
        restore_at="Power/Oem/Lenovo/PowerRestorePolicy",
        restores=("AlwaysOff", "Restore", "AlwaysOn"),
    ),
    Vendor(
        name="supermicro",
        system="1",
        manager="1",
        chassis="1",
        manufacturer="Supermicro",
        model="SYS",
        port="1",
        log="Log1",
        resets=(
            "On",
            "ForceOff",
            "GracefulShutdown",
            "GracefulRestart",
            "ForceRestart",
            "Nmi",
            "ForceOn",
            "PowerCycle",
        ),
        log_at="Systems",
        other_ports=("ToHost",),
        resets_in_action_info=True,
        accepted=200,
        spells={"On": "ON", "Off": "OFF"},
        swapped_uuid=True,
        content_type="text/plain",
        page=2,
        zone="",
        restore_at="Bios/RestoreonACPowerLoss_0035",
        restores=("Stay Off", "Last State", "Power On"),
    ),
)

VENDORS: dict[str, Vendor] = {vendor.name: vendor for vendor in _ALL}
