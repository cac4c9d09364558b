"""Whether a node's network finds its NICs under their names when it boots.

NICs are named anew at each boot. A newer systemd or kernel, or a firmware that tells more, gives some of them another
name, and a bridge whose port is called otherwise is cut off.

udev says which names it has for a NIC (``net_id``) and which .link file applies (``net_setup_link``). The name that it
gives with the file is often not that of the next boot, so the site's files are read as well:

* The default policy begins with ``keep``, which returns the present name of a NIC that was renamed once.
* It matches the present name and address, but a bond gives its members one address.
* It doesn't run udev's rules. ``udevadm test`` does, but also runs their programs.

Sources: systemd 257, udev/net/link-config.c, 80-net-setup-link.rules and 99-default.link; systemd.link(5); pve-manager
9.2, pve_network_interface_pinning.pm and virtual-function-pinning-helper.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from pytest_pveha.clock import Deadline
from pytest_pveha.handles.boot import NETWORK
from pytest_pveha.handles.interfaces import by_file, cards, hotplugged, lines_below, with_sourced
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import printed, succeeds, whatever_printed

_FOLDERS = ("/usr/local/lib/systemd/network", "/run/systemd/network", "/etc/systemd/network", "/etc/udev/rules.d")
"""Where a site names its NICs. A file hides one of the same name in an earlier folder."""
_DEFAULT = "99-default.link"
_DEFAULT_POLICY = "database onboard slot path"
_NETWORK, _LINKS = printed("cat", NETWORK), printed("ip", "-o", "link", "show")
_VIRTUAL = whatever_printed("ls", "/sys/devices/virtual/net")
_OWN_FILES = lines_below(*_FOLDERS)
_PACKAGED_RULES = whatever_printed("grep", "-RshE", 'NAME:?="', "/usr/lib/udev/rules.d")
_BOOTED = whatever_printed("cat", "/proc/cmdline")
_TO_BOOT = lines_below("/etc/default/grub", "/etc/default/grub.d", "/etc/kernel/cmdline")
_KNOWS_ALTNAMES = succeeds("grep", "-Rqs", "--include=*.py", "altname", "/usr/share/ifupdown2")
"""The ifupdown2 of PVE 9 finds a NIC by any of its names (ifupdown2, pull request 330)."""
_UNPRIVILEGED = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
"""``net_setup_link`` of udev 252 (PVE 8) applies the file's settings to the NIC if it may. That of 257 doesn't."""
_HARMLESS_SINCE = 257

_NO_NIC = re.compile(r"lo|(?:tap|veth|fwbr|fwln)\d+i\d+|fwpr\d+p\d+")
_GIVEN_BY_KERNEL = re.compile(r"(?:eth|wlan|ib)\d+")
"""Where udev names nothing (``net.ifnames=0``)."""
_NAMING = re.compile(r"\bnet\.(?:ifnames|naming.scheme)=(\w+)")
_ADDRESS = re.compile(r"\b(?:[0-9a-f]{2}:){5}[0-9a-f]{2}\b", re.IGNORECASE)
_BY_ADDRESS = re.compile(rf"ATTRS?\{{address\}}=={_ADDRESS.pattern}", re.IGNORECASE)
_PERMANENT = re.compile(rf"\bpermaddr ({_ADDRESS.pattern})")
_OF_LINK = re.compile(rf"\blink/ether ({_ADDRESS.pattern})")
_LINK = re.compile(r"^\d+: ([^:@\s]+)")
_OTHER_NAME = re.compile(r"\baltname (\S+)")
_TERM = re.compile(r'([A-Z]+(?:\{[^}]*\})?)\s*([=!:+]?=)\s*"([^"]*)"')
_ANY_NIC = frozenset({
    "SUBSYSTEM==net", "ACTION==add", "ACTION!=remove", "DRIVERS==?*", "ATTR{type}==1", "ATTR{dev_id}==0x0",
    "KERNEL==eth*", "NAME==", "Type=ether", "OriginalName=*", "OriginalName=eth*",
})  # fmt: skip
"""Conditions of rules and .link files that every Ethernet NIC meets at a boot."""


@dataclass(frozen=True, slots=True)
class Nic:
    """A NIC as the kernel and udev have it now."""

    name: str
    address: str
    """Its hardware's own; empty where it has none."""
    borrowed: bool = False
    """Whether it uses another address now."""
    altnames: tuple[str, ...] = ()
    names: Mapping[str, str] = field(default_factory=dict)
    """The name that each policy gives it: ``path`` → ``enp4s0``."""
    booted_file: str = ""
    """The .link file that applied at the last boot."""
    file: str = ""
    """The .link file that applies now; empty if udev can't tell."""
    file_name: str = ""
    """The name that udev gives it now with that file."""


@dataclass(frozen=True, slots=True)
class Pin:
    """A udev rule or a .link file of the site."""

    file: str
    name: str
    policy: str = ""
    addresses: frozenset[str] = frozenset()
    conditions: frozenset[str] = frozenset()
    """Its other conditions, which only udev can evaluate."""

    def applies(self, nic: Nic) -> bool | None:
        """Return whether it applies to that NIC at a boot; None if that is uncertain."""
        if self.addresses and nic.address not in self.addresses:
            return False
        if self.addresses and not self.conditions:
            return True
        if nic.file == self.file:
            return True
        by_name = any(condition.startswith("OriginalName=") for condition in self.conditions)
        if nic.file and self.file.endswith(".link") and self.conditions and not by_name:
            return False
        return True if self.file == nic.booted_file or self.name == nic.name else None


def lost_cards(node: Node, deadline: Deadline) -> tuple[list[str], list[str]]:
    """Return the NICs that the next boot doesn't find by their names, each in words, and those that it may not find."""
    first = node.ask_all(deadline, _NETWORK, _LINKS, _VIRTUAL, _OWN_FILES, _PACKAGED_RULES, _BOOTED, _TO_BOOT)
    interfaces = with_sourced(node, first.of(_NETWORK), deadline)
    virtual = first.of(_VIRTUAL).split()
    wanted = {card: user for card, user in cards(interfaces).items() if card not in virtual}
    if not wanted:
        return [], []
    nics = _ask_udev(node, [nic for nic in _nics(first.of(_LINKS)) if nic.name not in virtual], deadline)
    own = pins(by_file(first.of(_OWN_FILES)))
    to_boot = re.sub(r"#.*", "", first.of(_TO_BOOT))
    same_scheme = set(_NAMING.findall(to_boot)) == set(_NAMING.findall(first.of(_BOOTED))) or not to_boot
    coming: dict[str, str | None] = {}
    for nic in nics:
        others = {other.name for other in nics} - {nic.name}
        function = re.fullmatch(r"(.+)v\d+", nic.name)
        if f'="{nic.name}"' in first.of(_PACKAGED_RULES) or (function and function[1] in {pin.name for pin in own}):
            coming[nic.name] = nic.name
        else:
            coming[nic.name] = next_name(nic, own, others, same_scheme=same_scheme)
    known = [coming[nic.name] for nic in nics if nic.names]
    all_known = bool(known) and None not in known

    lost, uncertain = [], []
    for card, user in wanted.items():
        now = next((nic for nic in nics if card in (nic.name, *nic.altnames)), None)
        name = coming[now.name] if now else None
        heirs = [nic for nic in nics if coming[nic.name] == card]
        if now is None and (heirs or card in hotplugged(interfaces)):
            continue
        if now is None and all_known and not any(pin.name == card and not pin.addresses for pin in own):
            lost.append(f"{user} needs {card}, which no NIC is called")
        elif now is None or name is None or (name != now.name and coming.get(name) == name):
            uncertain.append(card)
        elif name == card or (name == now.name and card in now.names.values()):
            continue
        elif any(pin.name == card and pin.applies(heir) for pin in own for heir in heirs):
            continue  # the site gives the name to another NIC on purpose
        elif card in now.names.values() and node.ask_all(deadline, _KNOWS_ALTNAMES).of(_KNOWS_ALTNAMES):
            uncertain.append(card)
        else:
            lost.append(f"{user} needs {card}, which will be called {name}")
    return lost, uncertain


def next_name(nic: Nic, own: list[Pin], others: Collection[str], *, same_scheme: bool = True) -> str | None:
    """Return the name that the next boot gives the NIC; None if that is uncertain.

    Args:
        own: the site's rules and .link files, as ``pins`` orders them.
        others: the names of the node's other NICs.
        same_scheme: whether the next boot has the same kernel options for names as the last.
    """
    if not nic.names and not nic.file:  # udev doesn't answer, or knows nothing about it
        return nic.name if _GIVEN_BY_KERNEL.fullmatch(nic.name) else None
    file = nic.file or (nic.booted_file if not nic.booted_file.startswith(_FOLDERS) else "") or _DEFAULT
    for pin in own:
        if pin.file.endswith(".link") and posixpath.basename(pin.file) > posixpath.basename(file):
            break
        applies = pin.applies(nic)
        if pin.file == _DEFAULT or applies:
            return _named(nic, pin, same_scheme=same_scheme)
        if applies is None and pin.name not in others:
            return None
    if posixpath.basename(file) != _DEFAULT:  # of a package, such as Debian's for USB NICs
        return nic.file_name or nic.name
    if file == _DEFAULT and nic.name == nic.names.get("mac"):  # by a file that udev didn't name
        return None
    return _named(nic, Pin(_DEFAULT, "", _DEFAULT_POLICY), same_scheme=same_scheme)


def _named(nic: Nic, pin: Pin, *, same_scheme: bool) -> str | None:
    """Return the name that this rule or file gives the NIC: by the first policy that has one, else its fixed name."""
    if pin.policy and not same_scheme:
        return None
    if _GIVEN_BY_KERNEL.fullmatch(nic.name) and (pin.policy or not pin.name):
        return None if pin.name else nic.name
    name = next((nic.names[policy] for policy in pin.policy.split() if policy in nic.names), pin.name)
    return name if re.fullmatch(r"[\w.-]+", name) else None


def pins(files: Mapping[str, str]) -> list[Pin]:
    """Return the site's rules that name NICs, then its .link files, each before those that it overrules.

    Args:
        files: the text of each file by its path.
    """
    paths = [path for folder in _FOLDERS for path in sorted(files) if path.startswith(f"{folder}/")]
    top = {posixpath.basename(path): path for path in paths if posixpath.dirname(path) in _FOLDERS}
    found = [pin for name in sorted(top) if name.endswith(".rules") for pin in _rules(top[name], files[top[name]])][
        ::-1
    ]
    for name in sorted({name for name in top if name.endswith(".link")} | {_DEFAULT}):
        extras = sorted((path for path in paths if f"/{name}.d/" in path), key=posixpath.basename)
        text = files[top[name]] if name in top else f"[Link]\nNamePolicy={_DEFAULT_POLICY}\n"
        text += "".join(files[path] for path in extras if path.endswith(".conf"))
        if name in top or extras:
            found.append(_link_file(top.get(name, name), text))
    return found


def _rules(path: str, text: str) -> Iterator[Pin]:
    lines = [line for line in text.split("\n") if not line.lstrip().startswith("#")]
    jumps = {"GOTO"} if any("GOTO" in line for line in lines) else set()
    for line in "\n".join(lines).replace("\\\n", " ").split("\n"):
        terms = _TERM.findall(line)
        names = [value for key, operator, value in terms if key == "NAME" and operator in ("=", ":=")]
        conditions = {"".join(term) for term in terms if term[1] in ("==", "!=") or term[0] == "PROGRAM"} - _ANY_NIC
        by_address = set(filter(_BY_ADDRESS.fullmatch, conditions))
        if names and not any(term.startswith("SUBSYSTEM==") and "net" not in term for term in conditions):
            addresses = frozenset(term.partition("==")[2] for term in by_address)
            yield Pin(path, names[-1], "", addresses, frozenset(conditions - by_address | jumps))


def _link_file(path: str, text: str) -> Pin:
    settings: dict[str, str] = {}
    addresses, conditions = set[str](), set[str]()
    section = ""
    for line in map(str.strip, text.split("\n")):
        key, equals, value = map(str.strip, line.partition("="))
        if line.startswith("["):
            section = line
        elif not equals or line.startswith(("#", ";")):
            continue
        elif section == "[Link]":
            settings[key] = value
        elif section == "[Match]" and (named := _ADDRESS.findall(value.lower().replace("-", ":"))) and "MAC" in key:
            addresses.update(named)
        elif section == "[Match]":
            conditions.add(f"{key}={value}")
    policy = settings.get("NamePolicy", "")
    return Pin(path, settings.get("Name", ""), policy, frozenset(addresses), frozenset(conditions - _ANY_NIC))


def _nics(text: str) -> Iterator[Nic]:
    """Yield the links in the output of ``ip -o link show``, without those of guests."""
    for line in text.split("\n"):
        if (found := _LINK.match(line)) and not _NO_NIC.fullmatch(found[1]):
            own = _PERMANENT.search(line) or _OF_LINK.search(line)
            yield Nic(found[1], own[1] if own else "", "permaddr" in line, tuple(_OTHER_NAME.findall(line)))


def _ask_udev(node: Node, nics: list[Nic], deadline: Deadline) -> list[Nic]:
    """Return these NICs with what udev says about them."""

    def ask(*commands: tuple[str, ...]) -> list[list[dict[str, str]]]:
        readings = [[whatever_printed(*words, f"/sys/class/net/{nic.name}") for nic in nics] for words in commands]
        answers = node.ask_all(deadline, *(reading for row in readings for reading in row))
        return [[dict(re.findall(r"\b(ID_NET_\w+)=(\S+)", answers.of(each))) for each in row] for row in readings]

    if not nics:
        return []
    booted, fresh = ask(("udevadm", "info", "--query=property"), ("udevadm", "test-builtin", "net_id"))
    # no udev knows a scheme that is newer than itself
    schemes = [re.fullmatch(r"v(\d+)", said.get("ID_NET_NAMING_SCHEME", "")) for said in fresh]
    harmless = any(scheme and int(scheme[1]) >= _HARMLESS_SINCE for scheme in schemes)
    (links,) = ask((*(() if harmless else _UNPRIVILEGED), "udevadm", "test-builtin", "net_setup_link"))
    asked = []
    for nic, before, said, link in zip(nics, booted, fresh, links, strict=True):
        names = {key.removeprefix("ID_NET_NAME_").lower(): name for key, name in said.items() if "_NAME_" in key}
        if said and "ID_NET_NAME_FROM_DATABASE" in before:
            names["database"] = before["ID_NET_NAME_FROM_DATABASE"]
        now = {} if nic.borrowed else link
        asked.append(
            replace(
                nic, names=names, booted_file=before.get("ID_NET_LINK_FILE", ""),
                file=now.get("ID_NET_LINK_FILE", ""), file_name=now.get("ID_NET_NAME", ""),
            )
        )  # fmt: skip
    return asked
