"""Reads Proxmox's property strings, such as ``local:vm-101-disk-0,backup=0,size=8G``.

Proxmox VE accepts the options in any order, and one of them may stand without its name (pve-common 9.2, JSONSchema.pm,
parse_property_string).
"""

import re


def options_of(setting: str) -> dict[str, str]:
    """Return the options by their names. A part without ``=`` is a name with an empty value."""
    options = {}
    for part in setting.split(","):
        name, _, value = part.partition("=")
        options[name] = value
    return options


def main_value(setting: str, *names: str) -> str:
    """Return the option that may stand without its name, such as a drive's volume; empty if it is missing.

    Args:
        names: the names under which it may stand as well.
    """
    for part in setting.split(","):
        name, has_name, value = part.partition("=")
        if not has_name:
            return part
        if name in names:
            return value
    return ""


def disk_size(text: str) -> int:
    """Return the bytes of a drive's option ``size``; 0 if it has none."""
    size = re.fullmatch(r"(?P<number>\d+(?:\.\d+)?)(?P<unit>[KMGT]?)", text)
    return int(float(size["number"]) * 1024 ** " KMGT".index(size["unit"] or " ")) if size else 0
