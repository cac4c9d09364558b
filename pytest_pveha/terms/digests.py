"""Digests of configured values. Journals get only the digest, because a value may be a password.

A weak password can be guessed from its hash, so the stored digest leaves out lines that may hold a secret. In memory a
digest still covers them. It also keeps the lines that are known to hold none, so that a reason can quote what changed.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping

QUOTED = 2
"""Lines of each side that a difference quotes."""

_PUBLIC_FILES = re.compile(r".*\.fw|/etc/(?:hosts|resolv\.conf|default/pve-ha-manager)")
"""Files that have no secrets outside their comments."""
_PUBLIC_KEYS = re.compile(
    r"memory|balloon|swap|cores|sockets|vcpus|cpu|cpulimit|cpuunits|numa|onboot|startup|boot|agent|machine|bios|"
    r"scsihw|name|hostname|protection|watchdog|features|rootfs|ha|crs|migration|bwlimit|fencing|max_workers|"
    r"(?:net|scsi|virtio|sata|ide|efidisk|tpmstate|mp|unused)\d+"
)
"""Settings of guests and of the datacenter whose values are no secrets."""
_PUBLIC_LINES = re.compile(
    r"(?:auto|iface|address|gateway|mtu|(?:bridge|bond|vlan)[-_]\S+|"  # interfaces(5)
    r"disable|nodes|content|shared|server|export|path|pool|monhost|"  # storage.cfg: plugins of others keep keys there
    r"enabled|schedule|storage|vmid|all|exclude|mode|rate|prune-backups|"  # backup and replication jobs
    r"(?:token|consensus|quorum_votes|two_node|link_mode|ring\d_addr|knet_link_priority):|"  # corosync.conf(5)
    r"(?:osd|mon)_\w+|(?:public|cluster)_network)(?: |$)"  # ceph.conf
)
"""Beginnings of the lines of other files that are no secrets."""
_SECRET = re.compile(
    r"pass|pwd|secret|token|key|psk|credential|auth|login|community|://[^/\s]*@|^(?:args|env|lxc\.environment\S*) ",
    re.IGNORECASE,
)
"""Marks a setting's name with one of its lines as possibly secret: `cipassword`, a mount's `password=`, a proxy's
login, a storage plugin's key, free arguments and environments."""
_HARMLESS = re.compile(r"secauth|auth_\w+_required|key(?:ring|board|ctl)|sshkeys|token_(?:coefficient|retransmit)")
"""Usual settings with such a word that hold no secret."""

PARTIAL = "+secret"
"""Suffix of a stored digest that leaves out lines."""


class Digest(str):
    """What the journal has of a value, with the value's lines that may be shown. Two are equal if their values are."""

    __slots__ = ("lines", "whole")
    lines: tuple[str, ...]
    whole: str
    """The digest of the whole value. Journals of rules 4 and older have it in place of the partial one."""

    def __eq__(self, other: object) -> bool:
        return self.whole == other.whole if isinstance(other, Digest) else other in (str(self), self.whole)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__


def showing(stored: str, lines: Iterable[str], whole: str = "") -> str:
    """Return ``stored`` as a Digest that remembers these lines, so that ``difference`` can quote them."""
    digest = Digest(stored)
    digest.lines = tuple(lines)
    digest.whole = whole or stored
    return digest


def digested(values: Mapping[str, str], file: str = "") -> dict[str, str]:
    """Return a hash of each setting's value, for comparing configurations without storing them.

    The journal gets the hash of the lines that can't hold a secret, with the suffix ``PARTIAL`` if any were left out.
    In memory the result also has the whole value's hash, and the lines known to be public, which reports may quote.

    ``file`` is the file that has these settings. Without it, the keys are paths of whole files, or a guest's keys.
    """
    digests = {}
    for key, value in sorted(values.items()):
        all_public = _PUBLIC_FILES.fullmatch(file or key) or _PUBLIC_KEYS.fullmatch(key.partition(" (")[0])
        showable_lines = []
        safe_lines = []
        for line in value.split("\n"):
            setting, _, comment = line.partition("#")
            setting = " ".join(setting.split())
            if is_public := all_public or _PUBLIC_LINES.match(setting):
                showable_lines.append(setting.removeprefix(f"{key}: "))
            # in a public line, only the comment can hold a secret
            if not _SECRET.search(_HARMLESS.sub("", comment if is_public else f"{key} {line}")):
                safe_lines.append(line)
        safe_text = "\n".join(safe_lines)
        digest = _hash(safe_text) if safe_text == value else _hash(safe_text) + PARTIAL
        digests[key] = showing(digest, showable_lines, _hash(value))
    return digests


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]


def difference(before: str | None, after: str | None) -> str:
    """Return the lines that changed, as ``old → new``; empty if they aren't known or mustn't be shown."""
    old = _known_lines(before)
    new = _known_lines(after)
    if old is None or new is None:
        return ""
    gone = _lacking(old, new)
    come = _lacking(new, old)
    return f"{_quoted(gone)} → {_quoted(come)}" if gone or come else ""


def _known_lines(digest: str | None) -> tuple[str, ...] | None:
    """Return the lines behind a setting's digest; None if they are unknown, as for a digest from a journal."""
    if digest is None:  # an absent setting has no lines
        return ()
    return digest.lines if isinstance(digest, Digest) else None


def _lacking(lines: tuple[str, ...], others: tuple[str, ...]) -> list[str]:
    return [line for line in dict.fromkeys(lines) if line and lines.count(line) > others.count(line)]


def _quoted(lines: list[str]) -> str:
    if len(lines) > QUOTED:
        lines = [*lines[:QUOTED], "…"]
    return ", ".join(lines) or "none"
