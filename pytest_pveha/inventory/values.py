"""The simple values of an inventory: durations, sizes, names, addresses, moments. Each error says what is expected."""

import json
import re
from collections.abc import Callable
from datetime import date, datetime
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path
from typing import Annotated, Final

from pydantic import BeforeValidator, Field, WithJsonSchema

from pytest_pveha.inventory.document import CutText, Number, Whole, shown

_UNITS: Final = {
    **dict.fromkeys(("ms", "millisecond", "milliseconds"), 0.001),
    **dict.fromkeys(("s", "sec", "second", "seconds"), 1.0),
    **dict.fromkeys(("min", "minute", "minutes"), 60.0),
    **dict.fromkeys(("h", "hour", "hours"), 3600.0),
    **dict.fromkeys(("d", "day", "days"), 86400.0),
}
_DURATION: Final = r"\d{1,9}(\.\d{1,20})? ?(ms|s|min|h|d|milliseconds?|sec|seconds?|minutes?|hours?|days?)"
_LONGEST: Final = 3660 * 86400.0
_SIZE: Final = r"\d{1,6} ?(KiB|MiB|GiB|TiB)"
_SIZES: Final = {"KiB": 2**10, "MiB": 2**20, "GiB": 2**30, "TiB": 2**40}


class Rewrite(ValueError):
    """An error with the value as it should be written."""

    def __init__(self, what: str, value: str) -> None:
        super().__init__(what)
        self.value = value


def parse_duration(value: object) -> float:
    """Return the seconds of a text like ``5 min``, ``30 s``, ``2 h``, ``500 ms``, ``90 days`` or ``1 h 30 min``.

    Raises:
        ValueError: the text isn't a duration. A plain number has no unit, so it is refused.
    """
    expected = 'expected a number with its unit, like "500 ms", "30 s", "5 min", "2 h" or "90 days"'
    if isinstance(value, int | float) and not isinstance(value, bool):
        raise ValueError(f"{_number(value)} has no unit; {expected}")
    if not isinstance(value, str):
        raise ValueError(f"is {kind(value)}; {expected}")
    text = value.strip()
    if not re.fullmatch(rf"{_DURATION}( {_DURATION}){{0,4}}", text, re.ASCII):
        raise ValueError(f'"{shown(value)}" is not a duration; {expected}')
    total = sum(float(amount) * _UNITS[unit] for amount, unit in re.findall(r"([\d.]+) ?([a-z]+)", text))
    if total > _LONGEST:
        raise ValueError(f'"{shown(value)}" is longer than ten years; {expected}')
    return total


def _positive(value: object) -> float:
    seconds = parse_duration(value)
    if seconds <= 0:
        raise ValueError("is zero; expected a duration greater than zero")
    return seconds


def _size(value: object) -> int:
    expected = 'expected a size with its unit, like "512 MiB" or "64 GiB"'
    if not isinstance(value, str) or not re.fullmatch(_SIZE, value.strip(), re.ASCII):
        what = f'"{shown(value)}" is not a size' if isinstance(value, str) else f"is {kind(value)}"
        raise ValueError(f"{what}; {expected}")
    amount, unit = re.findall(r"(\d+) ?(\w+)", value)[0]
    return int(amount) * _SIZES[unit]


def kind(value: object) -> str:
    """Describe the type of a YAML value."""
    match value:
        case bool():
            return "true or false"
        case int() | float():
            return f"the number {_number(value)}"
        case str():
            return "text"
        case dict():
            return "a block"
        case list() | tuple():
            return "a list"
    return "something else"


def _number(value: float) -> str:
    return shown(value.text if isinstance(value, Number | Whole) else str(value))


def quoted(value: object) -> str:
    """Return how to write a number so that YAML keeps it as text."""
    return f'in quotes: "{_number(value)}"' if isinstance(value, int | float) else "in quotes"


def unquoted(value: object, pattern: str, expected: str) -> None:
    """Raise the error for a number, ``true`` or ``false`` in quotes; return if the value is anything else."""
    if isinstance(value, str) and re.fullmatch(pattern, value, re.ASCII):
        raise Rewrite(f'"{value}" is read as text because of its quotes; expected {expected}', value)


def said(text: str) -> str:
    """Quote a refused text for a message, unless it may contain a password, as addresses and API tokens may."""
    return "its value (not shown here)" if re.search(r"[=@]|://", text) else f'"{shown(text)}"'


def _text(value: object, expected: str) -> str:
    if isinstance(value, int | float) and not isinstance(value, bool):
        raise Rewrite(f"YAML reads {_number(value)} as a number; write it {quoted(value)}", f'"{_number(value)}"')
    if not isinstance(value, str):
        raise ValueError(f"is {kind(value)}; expected {expected}")
    return value


def _matching(pattern: str, expected: str) -> Callable[[object], str]:
    """Return a validator that accepts only printable text that matches the pattern. ``expected`` is for its error."""
    compiled = re.compile(pattern, re.ASCII)

    def check(value: object) -> str:
        text = _text(value, expected)
        if not compiled.fullmatch(text) or not text.isprintable():
            raise ValueError(f"{said(text)} is not usable; expected {expected}")
        return text

    return check


def _pattern(pattern: str, expected: str) -> tuple[BeforeValidator, WithJsonSchema]:
    return BeforeValidator(_matching(pattern, expected)), WithJsonSchema(
        {"type": "string", "pattern": f"^({pattern})$"}
    )


_GUEST = r"(vm|ct):[1-9]\d{2,8}"
_is_guest = _matching(_GUEST, 'a guest like "vm:101" or "ct:102", with a number from 100')


def _guest_id(value: object) -> str:
    number = str(value) if isinstance(value, int | str) else ""
    if re.fullmatch(r"[1-9]\d{2,8}", number, re.ASCII):
        what = f'has no kind; write "vm:{number}" for a virtual machine, or "ct:{number}" for a container'
        raise Rewrite(what, f'"vm:{number}"')
    return _is_guest(value)


_TAG = r"[A-Za-z0-9_][A-Za-z0-9_+.-]*"  # pve-common 9, JSONSchema.pm, PVE_TAG_RE
_POOL = r"[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*"
_SELECTOR = rf"tag:{_TAG}|pool:{_POOL}|name:[A-Za-z0-9._-]+"


def is_guest_id(text: str) -> bool:
    """Return whether the text is one like ``vm:101``."""
    return re.fullmatch(_GUEST, text) is not None


def is_selector(text: str) -> bool:
    """Return whether the text selects guests by their tag, pool or name."""
    return re.fullmatch(_SELECTOR, text) is not None


def _machine(value: object) -> str:
    if not isinstance(value, str) or value.isdigit() or value.startswith(("vm:", "ct:")):
        return _guest_id(value)
    try:
        return str(ip_address(value))
    except ValueError:
        raise ValueError(f'is {quoted(value)}; expected a guest like "vm:101", or an IP address') from None


def _guests(value: object) -> str:
    """Validate a guest's id, or a selector such as ``tag:web``. An error that suggests a correction stays as it is."""
    if isinstance(value, str) and is_selector(value):
        return value
    try:
        return _guest_id(value)
    except Rewrite:
        raise
    except ValueError as error:
        raise ValueError(f'{error}, or "tag:TAG", "pool:POOL" or "name:NAME"') from None


_one_line = _matching(r"\S(.{0,126}\S)?", "a short text of at most 128 characters")


def _short_text(value: object) -> str:
    """Join the lines of a text that YAML's ``>`` or ``|`` has left with line breaks. Refuse one that it has cut."""
    if isinstance(value, CutText):
        raise Rewrite(
            f'YAML reads only "{shown(value)}", because # begins a comment; write the text in quotes, or put a space '
            "after the # of a comment",
            json.dumps(value.whole, ensure_ascii=not value.whole.isprintable()),
        )
    if isinstance(value, str) and "\n" in value:
        value = " ".join(filter(None, (line.strip(" ") for line in value.split("\n"))))
    return _one_line(value)


_SLUG = r"[a-z0-9][a-z0-9._-]{0,62}"

Slug = Annotated[
    str, *_pattern(_SLUG, "lower-case letters, digits, dot, dash and underscore, beginning with a letter or digit")
]
DefectName = Annotated[
    str,
    *_pattern(
        _SLUG + r"|[^\x00\r\n]{1,1024}\.py",
        "a name that `pveha sim defects` lists, or a Python file like ./our-outage.py",
    ),
]
"""A planted defect's name, or a Python file, relative to the inventory's folder unless absolute."""
NodeName = Annotated[
    str,
    *_pattern(
        r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?", "a node's host name as PVE shows it: letters, digits and dashes"
    ),
]
ClusterName = Annotated[
    str,
    *_pattern(r"[A-Za-z0-9][A-Za-z0-9-]{0,14}", "the name `pvecm status` shows: at most 15 letters, digits, dashes"),
]
GuestIdText = Annotated[str, BeforeValidator(_guest_id), WithJsonSchema({"type": "string", "pattern": f"^({_GUEST})$"})]
Machine = Annotated[str, BeforeValidator(_machine), WithJsonSchema({"type": "string", "minLength": 1})]
"""A guest's id, or the IP address of a machine outside the cluster."""
GuestSelector = Annotated[
    str, BeforeValidator(_guests), WithJsonSchema({"type": "string", "pattern": f"^({_GUEST}|{_SELECTOR})$"})
]
"""A guest's id, or ``tag:TAG``, ``pool:POOL`` or ``name:NAME``."""
Tag = Annotated[str, *_pattern(_TAG, "one tag of Proxmox VE: letters, digits and _ + . -")]
Pool = Annotated[str, *_pattern(_POOL, "the name of a resource pool")]
Version = Annotated[str, *_pattern(r"\d{1,3}(\.\d{1,3}){0,2}", 'a version in quotes, like "9.1" or "9.1.9"')]
TokenId = Annotated[
    str, *_pattern(r"[^\s@!/:]+@[^\s@!/:]+![A-Za-z][A-Za-z0-9._-]+", 'an API token\'s id, like "pveha@pve!run"')
]
NodeDigest = Annotated[
    str, *_pattern(r"sha256:[0-9a-f]{64}", "sha256: and 64 hex digits, as `pveha check -v FILE` prints it")
]
Label = Annotated[
    str, BeforeValidator(_short_text), WithJsonSchema({"type": "string", "pattern": r"^(\S([\s\S]{0,126}\S)?\n*)$"})
]
StorageId = Annotated[str, *_pattern(r"[A-Za-z][A-Za-z0-9._-]{1,99}", "a storage id as in /etc/pve/storage.cfg")]
Mac = Annotated[str, *_pattern(r"[0-9A-Fa-f]{2}([:-][0-9A-Fa-f]{2}){5}", 'a MAC address like "02:00:5e:10:00:01"')]
Guid = Annotated[
    str, *_pattern(r"[0-9A-Fa-f]{8}-?([0-9A-Fa-f]{4}-?){3}[0-9A-Fa-f]{12}", "a GUID as `ipmitool mc guid` prints it")
]
NetworkName = Annotated[
    str,
    *_pattern(
        r"corosync[0-7]|ceph_public|ceph_cluster|guest|migration|bmc",
        "corosync0 to corosync7, ceph_public, ceph_cluster, guest, migration or bmc",
    ),
]
Interface = Annotated[
    str, *_pattern(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,14}", "a network interface of the nodes, like vmbr0 or eno1")
]
_url = _pattern(r"https?://[^\s/?#@]+(/\S*)?", "an http:// or https:// address without user and password")
Url = Annotated[str, *_url]
HostKey = Annotated[
    str,
    *_pattern(
        r"(ssh-ed25519|ssh-rsa|ecdsa-sha2-nistp(256|384|521)) [A-Za-z0-9+/]+={0,3}( .*)?",
        "a public host key as ssh-keyscan prints it, without the host name: ssh-ed25519 AAAA…",
    ),
]
User = Annotated[str, *_pattern(r"[A-Za-z0-9_][A-Za-z0-9._@\\-]{0,63}", "a user name")]
Word = Annotated[str, *_pattern(r"[^\x00\r\n]{1,1024}", "one word of a command line, on one line")]
Argv = Annotated[tuple[Word, ...], Field(min_length=1)]
AclPath = Annotated[
    str,
    *_pattern(
        r"/|/(access|mapping|nodes|pool|sdn|storage|vms)(/[A-Za-z0-9._-]+){0,4}",
        "a path of the API's access control, like /, /vms or /vms/101",
    ),
]
GuestFolder = Annotated[
    str, *_pattern(r"(/[A-Za-z0-9._-]+){1,8}", "a folder of the guest, from its root, like /var/tmp or /srv/data")
]

_duration_schema = WithJsonSchema(
    {"type": "string", "pattern": f"^{_DURATION}( {_DURATION}){{0,4}}$", "examples": ["5 min"]}
)
Duration = Annotated[float, BeforeValidator(parse_duration), _duration_schema]
"""Seconds, written with a unit."""
PositiveDuration = Annotated[float, BeforeValidator(_positive), _duration_schema]
"""Seconds greater than zero, written with a unit."""
Size = Annotated[int, BeforeValidator(_size), WithJsonSchema({"type": "string", "pattern": f"^{_SIZE}$"})]
"""Bytes, written with a unit."""


def _address(value: object) -> str:
    """Validate an IP address or a host name, and return its normal form. Digits and dots alone are no host name."""
    expected = 'expected an IP address or a host name, without port, like "192.0.2.11" or "pve1.example"'
    text = _text(value, "an IP address or a host name")
    try:
        return str(ip_address(text))
    except ValueError:
        pass
    if re.fullmatch(r"[\d.]+", text) or not re.fullmatch(_HOST, text, re.ASCII):
        raise ValueError(f"{said(text)} is not an address; {expected}")
    return text.lower()


_HOST = (
    r"(?=.{1,253}$)[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*"
)
Address = Annotated[str, BeforeValidator(_address), WithJsonSchema({"type": "string", "minLength": 1})]
"""An IP address or host name, normalised."""


def host_port(text: str, default: int) -> tuple[str, int]:
    """Return host and port of ``host``, ``host:port`` or ``[v6]:port``.

    Raises:
        ValueError: the text has another form.
    """
    match = re.fullmatch(r"\[([^\]]+)\](?::(\d{1,5}))?|([^:\[\]]+)(?::(\d{1,5}))?", text)
    if match is None:
        return _address(text), default
    port = int(match[2] or match[4] or default)
    if not 0 < port < 65536:
        raise ValueError(f"{port} is not a port; expected 1 to 65535")
    return _address(match[1] or match[3]), port


def joined(host: str, port: int) -> str:
    """Return ``host:port``, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _endpoint(value: object) -> str:
    return joined(*host_port(_text(value, 'an address like "192.0.2.11:8006"'), 8006))


Endpoint = Annotated[str, BeforeValidator(_endpoint), WithJsonSchema({"type": "string", "minLength": 1})]
"""``host:port`` of a PVE API; the default port is 8006."""


def jump_host(value: object) -> str:
    """Return ``user@host:port``. Raises ValueError."""
    text = _text(value, "user@host or user@host:port")
    user, at, host = text.rpartition("@")
    if not at or not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,31}", user):
        raise ValueError(f"{said(text)} is not a jump host; expected user@host or user@host:port")
    return f"{user}@{joined(*host_port(host, 22))}"


JumpHost = Annotated[str, BeforeValidator(jump_host), WithJsonSchema({"type": "string", "pattern": "^[^@]+@.+$"})]
"""``user@host:port``; the default port is 22."""


def _cidr(value: object) -> str:
    text = _text(value, "a network")
    try:
        if "/" not in text:
            raise ValueError
        return str(ip_network(text))
    except ValueError:
        raise ValueError(
            f'"{shown(text)}" is not a network; expected its first address and length, like "192.0.2.0/24"'
        ) from None


def _ip_address(value: object) -> str:
    text = _text(value, "an IP address")
    try:
        return str(ip_address(text))
    except ValueError:
        raise ValueError(f'{said(text)} is not usable; expected an IP address, like "192.0.2.5"') from None


IpAddress = Annotated[str, BeforeValidator(_ip_address), WithJsonSchema({"type": "string", "minLength": 1})]

Cidr = Annotated[str, BeforeValidator(_cidr), WithJsonSchema({"type": "string", "pattern": "^.+/\\d+$"})]


def _address_in_network(value: object) -> str:
    """Validate an IP address with its prefix length, and without an IPv6 zone such as ``%eth0``."""
    text = _text(value, "an IP address")
    try:
        if "/" not in text or "%" in text:
            raise ValueError
        return str(ip_interface(text))
    except ValueError:
        raise ValueError(
            f'{said(text)} is not usable; expected an IP address with its prefix length, like "192.0.2.50/24"'
        ) from None


AddressInNetwork = Annotated[
    str, BeforeValidator(_address_in_network), WithJsonSchema({"type": "string", "pattern": "^.+/.+$"})
]


def _fingerprint(value: object) -> str:
    text = _text(value, "a certificate's SHA-256 fingerprint")
    plain = text.replace(":", "").lower()
    if not re.fullmatch(r"[0-9a-f]{64}", plain):
        raise ValueError("is not a SHA-256 fingerprint; expected 32 bytes in hex, as `pvenode cert info` prints them")
    return plain


Fingerprint = Annotated[
    str, BeforeValidator(_fingerprint), WithJsonSchema({"type": "string", "pattern": "^([0-9A-Fa-f]{2}:?){32}$"})
]
"""SHA-256 of a certificate: 64 hex digits in lower case, without colons."""


def _moment(value: object) -> datetime:
    expected = 'expected date, time and zone, like "2026-03-01T20:00:00+01:00"'
    if isinstance(value, datetime):
        return value
    text = _text(value, "date, time and zone")
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise ValueError(f'"{shown(text)}" is not a valid date and time; {expected}') from None
    if moment.tzinfo is None:
        raise ValueError(f'"{shown(text)}" has no time zone; {expected}')
    return moment


Moment = Annotated[
    datetime,
    BeforeValidator(_moment),
    WithJsonSchema({"type": "string", "pattern": r"^\d{4}-\d{2}-\d{2}[T ]\d{2}:\d{2}.*(Z|[+-]\d{2}:?\d{2})$"}),
]
"""A moment with its time zone."""


def _day(value: object) -> date:
    if isinstance(value, date):
        return value
    text = _text(value, "a day")
    try:
        if not re.fullmatch(r"\d{4}-\d{2}-\d{2}", text):
            raise ValueError
        return date.fromisoformat(text)
    except ValueError:
        raise ValueError(f'"{shown(text)}" is not a valid date; expected year, month, day, like "2026-03-01"') from None


Day = Annotated[date, BeforeValidator(_day), WithJsonSchema({"type": "string", "pattern": r"^\d{4}-\d{2}-\d{2}$"})]


def _path(value: object) -> Path:
    if isinstance(value, Path):
        return value
    text = _text(value, "a file name")
    if not text.strip() or not text.isprintable() or len(text) > 4096:
        raise ValueError("is not a file name; expected a path, relative to the inventory or absolute")
    return Path(text)


FilePath = Annotated[Path, BeforeValidator(_path), WithJsonSchema({"type": "string", "minLength": 1})]
"""A file, relative to the inventory's folder unless absolute; ``~`` is the home folder. It is only opened when used."""


OneOrMore = BeforeValidator(lambda value: (value,) if isinstance(value, str) else value)
"""Accepts a single text as a list of one."""


def _port(value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        unquoted(value, r"\d{1,5}", "a port from 1 to 65535")
        raise ValueError(f"is {kind(value)}; expected a port from 1 to 65535")
    if not 0 < value < 65536:
        raise ValueError(f"{_number(value)} is not a port; expected 1 to 65535")
    return value


Port = Annotated[int, BeforeValidator(_port), WithJsonSchema({"type": "integer", "minimum": 1, "maximum": 65535})]
