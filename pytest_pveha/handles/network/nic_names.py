"""Whether a node's network finds its NICs under their names when it boots.

NICs are named anew at each boot. A newer systemd or kernel, or a firmware that tells more, gives some of them another
name, and a bridge whose port is called otherwise is cut off.

udev says which names it has for a NIC (``net_id``) and which .link file applies (``net_setup_link``). The name that it
gives with the file is often not that of the next boot, so the site's files are read as well:

* The default policy begins with ``keep``, which returns the present name of a NIC that was renamed once.
* It matches the present name and address, but a bond gives its members one address.
* It doesn't run udev's rules. ``udevadm test`` does, but also runs their programs.

A predicted name never rejects a site, so rare ways to name a NIC aren't followed.

Sources: systemd 257, udev/net/link-config.c, 80-net-setup-link.rules and 99-default.link; systemd.link(5); pve-manager
9.2, pve_network_interface_pinning.pm.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.network.interfaces import by_file, cards, lines_below, with_sourced
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.handles.shell_reading import Answers, printed, whatever_printed

_FOLDERS = ("/usr/local/lib/systemd/network", "/run/systemd/network", "/etc/systemd/network", "/etc/udev/rules.d")
"""Where a site names its NICs. A file hides one of the same name in an earlier folder."""
_DEFAULT = "99-default.link"
_DEFAULT_POLICY = ("onboard", "slot", "path")
_NETWORK = printed("cat", NETWORK)
_LINKS = printed("ip", "-o", "link", "show")
_VIRTUAL = whatever_printed("ls", "/sys/devices/virtual/net")
_OWN_FILES = lines_below(*_FOLDERS)
_BOOTED = whatever_printed("cat", "/proc/cmdline")
_TO_BOOT = lines_below("/etc/default/grub", "/etc/default/grub.d", "/etc/kernel/cmdline")
_UNPRIVILEGED = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
"""``net_setup_link`` of udev 252 (PVE 8) applies the file's settings to the NIC if it may. That of 257 doesn't."""
_HARMLESS_SINCE = 257

_NO_NIC = re.compile(r"lo|(?:tap|veth|fwbr|fwln)\d+i\d+|fwpr\d+p\d+")
_GIVEN_BY_KERNEL = re.compile(r"(?:eth|wlan|ib)\d+")
"""Where udev names nothing (``net.ifnames=0``)."""
_NAMING = re.compile(r"\bnet\.(?:ifnames|naming.scheme)=(\w+)")
_ADDRESS = re.compile(r"\b(?:[0-9a-f]{2}:){5}[0-9a-f]{2}\b", re.IGNORECASE)
_PERMANENT = re.compile(rf"\bpermaddr ({_ADDRESS.pattern})")
_OF_LINK = re.compile(rf"\blink/ether ({_ADDRESS.pattern})")
_LINK = re.compile(r"^\d+: ([^:@\s]+)")
_OTHER_NAME = re.compile(r"\baltname (\S+)")
_MASTER = re.compile(r" master (\S+)")
_ADDS_PORT = re.compile(r"\b(?:master|addif|ifenslave)\b")
_RULE_NAME = re.compile(r'\bNAME:?="([^"]*)"')
_FILE_NAME = re.compile(r"^\s*Name\s*=\s*(\S+)", re.MULTILINE)
_PLAIN = re.compile(r"[\w.-]+")


@dataclass(frozen=True, slots=True)
class NodeNic:
    """A NIC as the kernel and udev have it now."""

    name: str
    address: str
    """Its hardware's own; empty where it has none."""
    borrowed: bool = False
    """Whether it uses another address now."""
    altnames: tuple[str, ...] = ()
    master: str = ""
    """The bridge or bond that it belongs to now."""
    names: Mapping[str, str] = field(default_factory=dict)
    """The name that each policy gives it: ``path`` → ``enp4s0``."""
    file: str = ""
    """The .link file that applies now; empty if udev can't tell."""
    file_name: str = ""
    """The name that udev gives it now with that file."""


@dataclass(frozen=True, slots=True)
class NamingRule:
    """A udev rule or a .link file of the site."""

    file: str
    name: str
    """Empty if it gives none, or only udev can tell which."""
    addresses: frozenset[str]


@dataclass(frozen=True, slots=True)
class NextBoot:
    """What a node's network will miss after its next boot."""

    lost: list[str] = field(default_factory=list)
    """NICs that it finds by their names now, but won't then; in words."""
    absent: list[str] = field(default_factory=list)
    """NICs that it lacks already, so that the boot takes nothing away; in words."""
    uncertain: list[str] = field(default_factory=list)
    """NICs whose next name udev can't tell."""
    by_hand: list[str] = field(default_factory=list)
    """Bridges and bonds that have none of their configured NICs, and work with one that somebody added; in words."""


def lost_cards(node: Node, deadline: Deadline) -> NextBoot:
    """Return the NICs that the next boot doesn't find by their names, or may not find."""
    answers = node.ask_all(deadline, _NETWORK, _LINKS, _VIRTUAL, _OWN_FILES, _BOOTED, _TO_BOOT)
    virtual = answers.of(_VIRTUAL).split()
    interfaces = with_sourced(node, answers.of(_NETWORK), deadline)
    needed_by = {card: parent for card, parent in cards(interfaces).items() if card not in virtual}
    if not needed_by:
        return NextBoot()
    nics = _ask_udev(node, [nic for nic in _nics(answers.of(_LINKS)) if nic.name not in virtual], deadline)
    return _compared(needed_by, nics, _next_names(nics, answers), hooks_add_ports=bool(_ADDS_PORT.search(interfaces)))


def _next_names(nics: list[NodeNic], answers: Answers) -> dict[str, str]:
    """Return each NIC's present name → its name after the next boot, which is empty if it is uncertain."""
    naming_rules = pins(by_file(answers.of(_OWN_FILES)))
    next_options = re.sub(r"#.*", "", answers.of(_TO_BOOT))
    booted_options = answers.of(_BOOTED)
    same_scheme = not next_options or set(_NAMING.findall(next_options)) == set(_NAMING.findall(booted_options))
    present = [nic.name for nic in nics]
    return {nic.name: next_name(nic, naming_rules, present, same_scheme=same_scheme) for nic in nics}


def _compared(
    needed_by: Mapping[str, str], nics: list[NodeNic], next_names: Mapping[str, str], *, hooks_add_ports: bool
) -> NextBoot:
    """Compare the NIC names in the network's configuration with the names that the NICs have after the next boot.

    Args:
        needed_by: each configured name → its parent, such as a bridge or a bond.
        next_names: each NIC's present name → its next name, which is empty if it is uncertain.
        hooks_add_ports: whether the configuration has a command that may add a NIC to a bridge or bond.
    """
    # every name that a NIC has now or after the boot
    known_names = set(next_names.values())
    for nic in nics:
        known_names.update([nic.name, *nic.altnames])
    parents_with_nic = {parent for card, parent in needed_by.items() if card in known_names}
    is_predictable = all(next_names.values()) and not hooks_add_ports

    report = NextBoot()
    for card, parent in needed_by.items():
        nic_now = next((nic for nic in nics if card in (nic.name, *nic.altnames)), None)
        if nic_now is None and card in known_names:  # a NIC will get this name at the boot
            continue
        ports_now = [nic.name for nic in nics if nic.master == parent]
        # none of its configured NICs exists, yet it has a port: somebody added that by hand, and the boot loses it
        if is_predictable and parent not in parents_with_nic and ports_now:
            report.by_hand.append(
                f"{parent} is configured with {card}, which doesn't exist, and works with {ports_now[0]}"
            )
        elif nic_now is None and any(next_names.values()):
            report.absent.append(f"{parent} needs {card}, which no NIC is called")
        elif nic_now is None or not next_names[nic_now.name]:
            report.uncertain.append(card)
        elif not _will_be_called(card, nic_now, next_names[nic_now.name]):
            report.lost.append(f"{parent} needs {card}, which will be called {next_names[nic_now.name]}")
    return report


def _will_be_called(name: str, nic: NodeNic, its_next_name: str) -> bool:
    # a NIC that keeps its name also keeps the alternative names that udev's policies give it
    return its_next_name == name or (its_next_name == nic.name and name in nic.names.values())


def next_name(nic: NodeNic, own: list[NamingRule], present: Collection[str], *, same_scheme: bool = True) -> str:
    """Return the name that the next boot gives the NIC; empty if that is uncertain.

    Args:
        own: the site's udev rules and .link files that name NICs, each before those that it overrules.
        present: the names of the node's NICs.
        same_scheme: whether the next boot has the same kernel options for names as the last.
    """
    for pin in own:
        # it applies if it has the NIC's MAC address, udev uses its file now, or it gives the present name without a MAC
        if nic.address in pin.addresses or pin.file == nic.file or (pin.name == nic.name and not pin.addresses):
            return pin.name
        # a udev rule that we can't match to any NIC may be about this one
        if pin.file.endswith(".rules") and not pin.addresses and pin.name not in present:
            return ""
    if nic.file and posixpath.basename(nic.file) != _DEFAULT:  # of a package, such as Debian's for USB NICs
        return nic.file_name or nic.name
    # from here on, udev's default policy decides
    if not same_scheme:
        return ""
    if _GIVEN_BY_KERNEL.fullmatch(nic.name):  # such as eth0: udev renames nothing here
        return nic.name
    return next((nic.names[policy] for policy in _DEFAULT_POLICY if policy in nic.names), "")


def pins(files: Mapping[str, str]) -> list[NamingRule]:
    """Return the site's rules that name NICs, then its .link files, each before those that it overrules.

    Args:
        files: the text of each file by its path.
    """
    path_by_name: dict[str, str] = {}
    for folder in _FOLDERS:  # a file hides one of the same name in an earlier folder
        path_by_name |= {posixpath.basename(path): path for path in files if posixpath.dirname(path) == folder}
    rules = []
    links = []
    for _, path in sorted(path_by_name.items()):
        # drop comments, and join continued lines
        text = re.sub(r"(?m)^\s*[#;].*", "", files[path]).replace("\\\n", " ")
        if path.endswith(".rules"):
            rules += [_pin(path, name[1], line) for line in text.split("\n") if (name := _RULE_NAME.search(line))]
        elif path.endswith(".link"):
            match_section, _, link_section = text.partition("[Link]")
            name = _FILE_NAME.search(link_section)
            links.append(_pin(path, name[1] if name else "", match_section.lower()))
    return [*reversed(rules), *links]  # udev takes the last rule that matches, but the first .link file


def _pin(path: str, name: str, conditions: str) -> NamingRule:
    return NamingRule(path, name if _PLAIN.fullmatch(name) else "", frozenset(_ADDRESS.findall(conditions)))


def _nics(text: str) -> Iterator[NodeNic]:
    """Yield the links in the output of ``ip -o link show``, without those of guests."""
    for line in text.split("\n"):
        if (link := _LINK.match(line)) and not _NO_NIC.fullmatch(link[1]):
            address = _PERMANENT.search(line) or _OF_LINK.search(line)
            altnames = tuple(_OTHER_NAME.findall(line))
            master = "".join(_MASTER.findall(line))
            yield NodeNic(link[1], address[1] if address else "", "permaddr" in line, altnames, master)


def _ask_udev(node: Node, nics: list[NodeNic], deadline: Deadline) -> list[NodeNic]:
    """Return these NICs with the names that udev's policies give each, and the .link file that applies to it."""

    def ask(*words: str) -> list[dict[str, str]]:
        """Run the command for each NIC, and return the variables ID_NET_… that each call prints."""
        readings = [whatever_printed(*words, f"/sys/class/net/{nic.name}") for nic in nics]
        answers = node.ask_all(deadline, *readings)
        return [dict(re.findall(r"\b(ID_NET_\w+)=(\S+)", answers.of(each))) for each in readings]

    if not nics:
        return []
    net_ids = ask("udevadm", "test-builtin", "net_id")
    # An old udev's net_setup_link reconfigures the NIC, so it runs without privileges. A naming scheme such as v257
    # shows that udev has at least that version.
    schemes = [re.fullmatch(r"v(\d+)", net_id.get("ID_NET_NAMING_SCHEME", "")) for net_id in net_ids]
    harmless = any(scheme and int(scheme[1]) >= _HARMLESS_SINCE for scheme in schemes)
    links = ask(*(() if harmless else _UNPRIVILEGED), "udevadm", "test-builtin", "net_setup_link")
    completed = []
    for nic, net_id, link in zip(nics, net_ids, links, strict=True):
        names = {key.removeprefix("ID_NET_NAME_").lower(): name for key, name in net_id.items() if "_NAME_" in key}
        applied = {} if nic.borrowed else link  # udev has matched the bond's address, not the NIC's own
        completed.append(
            replace(
                nic, names=names, file=applied.get("ID_NET_LINK_FILE", ""), file_name=applied.get("ID_NET_NAME", "")
            )
        )
    return completed
