"""IPMI commands that read facts about a BMC and its machine, for both pyghmi and ipmitool."""

from typing import Protocol
from uuid import UUID

from pytest_pveha.handles.wire.bmc import AfterOutage, BmcAccess, PowerCommand, SelEntry, boot_flags
from pytest_pveha.handles.wire.ipmi_sel import FIRST, LAST, MOST_ENTRIES, RECORD_LENGTH, decoded
from pytest_pveha.handles.wire.ipmi_words import LACKS_PRIVILEGE, Refused

PRIVILEGES = {"USER": 2, "OPERATOR": 3, "ADMINISTRATOR": 4}
CHASSIS = 0x00
APPLICATION = 0x06
STORAGE = 0x0A
TRANSPORT = 0x0C
"""Network functions."""

CHASSIS_STATUS = 0x01
CHASSIS_CONTROL = 0x02
CONTROL: dict[PowerCommand, int] = {"off": 0, "on": 1, "cycle": 2, "reset": 3, "soft": 5}

_NAMES = {
    (CHASSIS, CHASSIS_STATUS): "Get Chassis Status",
    (CHASSIS, 0x06): "List Power Restore Policies",
    (CHASSIS, 0x09): "Get System Boot Options",
    (APPLICATION, 0x01): "Get Device ID",
    (APPLICATION, 0x08): "Get Device GUID",
    (APPLICATION, 0x37): "Get System GUID",
    (APPLICATION, 0x44): "Get User Access",
    (APPLICATION, 0x46): "Get User Name",
    (STORAGE, 0x43): "Get SEL Entry",
    (TRANSPORT, 0x02): "Get LAN Configuration Parameters",
}

_BOOT_FLAGS = 5
_NOT_PRESENT = 0xCB
_DISABLED = 2
_NO_ACCESS = 0x0F
_MESSAGING = 0x10
_NO_CHANGE = 3
_STAYS_OFF = 0x01
_RESTORES: tuple[AfterOutage | None, ...] = ("off", "as before", "on", None)
"""The power restore policy (IPMI 2.0, table 28-3, bits 6 and 5 of the power state)."""


class Ask(Protocol):
    """Carries one command to a BMC."""

    def __call__(self, netfn: int, command: int, *data: int, once: bool = False) -> list[int]:
        """Return the data of the answer, at least one byte unless the command has none. Raises Refused.

        Args:
            once: never send it a second time, even if no answer comes.
        """


def described(netfn: int, command: int, data: tuple[int, ...]) -> str:
    """Return a command's name, and its bytes as ``ipmitool raw`` takes them."""
    name = _NAMES.get((netfn, command), "command")
    for word, code in CONTROL.items():
        if (netfn, command, *data) == (CHASSIS, CHASSIS_CONTROL, code):
            name = f"chassis power {word}"
    raw = " ".join(f"{byte:#04x}" for byte in (netfn, command, *data))
    return f"{name} (raw {raw})"


def identity(ask: Ask) -> dict[str, str]:
    """Return the BMC's firmware, manufacturer, product, guid, device_guid, mac and ip, as far as it reports them."""
    device = ask(APPLICATION, 0x01)  # Get Device ID
    facts = {}
    if len(device) >= 11:
        facts["firmware"] = f"{device[2] & 0x7F}.{device[3]:02x}"
        facts["manufacturer"] = str(int.from_bytes(device[6:9], "little"))
        facts["product"] = str(int.from_bytes(device[9:11], "little"))
    # the system's GUID, as `ipmitool mc guid` on the node asks for it, and the controller's own. OpenBMC has two
    # different ones (phosphor-host-ipmid e6899a55, apphandler.cpp, ipmiAppGetSystemGuid and ipmiAppGetDeviceGuid)
    for key, command in (("guid", 0x37), ("device_guid", 0x08)):
        guid = _optional(ask, APPLICATION, command)
        if len(guid) == 16:
            facts[key] = str(UUID(bytes=bytes(reversed(guid))))  # least significant byte first: IPMI 2.0 §20.8
    for channel in (0x0E, 0x01):  # 0x0E is the channel we use; not every BMC knows that number
        # Get LAN Configuration Parameters: 5 is the MAC address, 3 the IP address; the first byte is a revision
        mac = _optional(ask, TRANSPORT, 0x02, channel, 5, 0, 0)[1:]
        if len(mac) == 6:
            facts["mac"] = ":".join(f"{byte:02x}" for byte in mac)
            facts["ip"] = ".".join(str(byte) for byte in _optional(ask, TRANSPORT, 0x02, channel, 3, 0, 0)[1:])
            break
    return facts


def after_outage(ask: Ask) -> AfterOutage | None:
    """Return what the machine will be when the mains return; None if the BMC doesn't know.

    Get Chassis Status says "stays off" also where the BMC has no such setting. So Set Power Restore Policy with "no
    change" asks which policies it has (IPMI 2.0 §28.8), as `ipmitool chassis policy list` does.
    """
    policy = _RESTORES[ask(CHASSIS, CHASSIS_STATUS)[0] >> 5 & 3]  # bits 6 and 5
    if policy != "off":
        return policy
    try:
        return policy if ask(CHASSIS, 0x06, _NO_CHANGE)[0] & _STAYS_OFF else None
    except Refused as refusal:
        if refusal.kind != "completion":
            raise
        # a BMC that only refuses our user does have the setting
        return policy if refusal.code == LACKS_PRIVILEGE else None


def boot_override(ask: Ask) -> str | None:
    """Return what the next boot will do, in words; None if the BMC doesn't tell this user.

    Get System Boot Options, parameter 5 (IPMI 2.0 §28.13), answers with the version, the parameter (top bit set: not
    valid) and the flags.
    """
    answer = _optional(ask, CHASSIS, 0x09, _BOOT_FLAGS, 0, 0)
    if len(answer) < 4 or answer[1] != _BOOT_FLAGS:
        return None
    return boot_flags(bytes(answer[2:]))


def event_log(ask: Ask) -> tuple[SelEntry, ...]:
    """Return every entry of the event log, oldest first. Each answer names the next entry (IPMI 2.0 §31.6)."""
    entries: list[SelEntry] = []
    number = FIRST
    while number != LAST and len(entries) < MOST_ENTRIES:
        try:
            answer = ask(STORAGE, 0x43, 0, 0, *number.to_bytes(2, "little"), 0, 0xFF)  # Get SEL Entry
        except Refused as refusal:
            if refusal.code == _NOT_PRESENT and not entries:  # an empty log has no first entry
                return ()
            raise
        if len(answer) < 2 + RECORD_LENGTH:
            raise Refused("protocol", f"a log entry of {len(answer)} bytes")
        entries.append(decoded(answer[2 : 2 + RECORD_LENGTH]))
        number = answer[0] | answer[1] << 8
    return tuple(entries)


def access(ask: Ask, user: str, privilege: str) -> BmcAccess:
    """Return our user's highest privilege at the BMC, and the other users that may log in (IPMI 2.0 §22.27, §22.29).

    A user that may not ask for the list has at least the privilege that the session was granted.
    """
    from_session = BmcAccess(user, privilege, PRIVILEGES[privilege] >= PRIVILEGES["OPERATOR"], None)
    others: list[str] = []
    own_limit = None
    user_id = 1
    last_id = 1
    while user_id <= last_id:
        try:
            answer = ask(APPLICATION, 0x44, 0x0E, user_id)  # Get User Access, on our own channel
        except Refused as refusal:
            if refusal.kind == "completion" and refusal.code == LACKS_PRIVILEGE:
                return from_session
            if refusal.kind != "completion" or user_id == 1:
                raise
            break  # the BMC has fewer users than it says
        if len(answer) < 4:
            raise Refused("protocol", f"user access in {len(answer)} bytes")
        last_id = answer[0] & 0x3F
        privilege_limit = answer[3] & 0x0F
        # the user is enabled, may send IPMI messages, and has some privilege; 0x46 is Get User Name
        if answer[1] >> 6 != _DISABLED and answer[3] & _MESSAGING and privilege_limit != _NO_ACCESS:
            name = bytes(_optional(ask, APPLICATION, 0x46, user_id)).split(b"\x00")[0].decode("ascii", "replace")
            if name == user:
                own_limit = privilege_limit
            else:
                others.append(name)
        user_id += 1
    if own_limit is None:
        return BmcAccess(user, from_session.level, from_session.may_switch, tuple(others))
    levels = {level: name for name, level in PRIVILEGES.items()}
    may_switch = own_limit >= PRIVILEGES["OPERATOR"]
    return BmcAccess(user, levels.get(own_limit, f"level {own_limit}"), may_switch, tuple(others))


def _optional(ask: Ask, netfn: int, command: int, *data: int) -> list[int]:
    """Return the answer's data; nothing if the BMC refuses the command."""
    try:
        return ask(netfn, command, *data)
    except Refused as refusal:
        if refusal.kind != "completion":
            raise
        return []
