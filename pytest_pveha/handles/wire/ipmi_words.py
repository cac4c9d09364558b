"""What IPMI's completion codes and ipmitool's messages mean.

ipmitool's exit status says only that it failed. It gives the cause of a failed login only with ``-v``, except for a
refused cipher suite (tried with 1.8.19; lib and src/plugins/lanplus/lanplus.c of 1.8.17 to 1.8.19 have the same words).
"""

import re
from typing import Literal

Kind = Literal["refused", "privilege", "full", "suite", "completion", "address", "timeout", "protocol", "start"]
"""refused: the user or the password; privilege: what the user may do; full: no free session; start: no tool to use."""

LACKS_PRIVILEGE = 0xD4
"""The completion code of a command for which the session's privilege level is too low."""

COMPLETION = {
    0xC0: "node busy",
    0xC1: "invalid command",
    0xC3: "timed out inside the BMC",
    0xC9: "parameter out of range",
    0xCB: "requested sensor, data or record not present",
    0xCC: "invalid data field",
    LACKS_PRIVILEGE: "insufficient privilege level",
    0xD5: "command not supported in the present state",
    0xFF: "unspecified error",
}
UNKNOWN = "completion code of the command or vendor"
UNNAMED = "ipmitool failed for a reason it does not name"


class Refused(Exception):
    """The BMC, pyghmi or ipmitool could not do what was asked."""

    def __init__(self, kind: Kind, text: str, code: int | None = None) -> None:
        super().__init__(text)
        self.kind = kind
        self.text = text
        self.code = code
        """The completion code, where there is one."""


_MESSAGES: tuple[tuple[str, Kind, str], ...] = (
    ("HMAC is invalid", "refused", "wrong password"),
    ("unauthorized name", "refused", "unknown user"),
    ("invalid integrity check", "refused", "wrong password"),
    ("unauthorized role", "privilege", "privilege not granted"),
    # also how a BMC ends that advertises a suite and fails at it (seen: ipmi_sim 2.0.33 with suites 7 and 8)
    ("Set Session Privilege Level", "privilege", "privilege not granted, or the cipher suite does not work there"),
    ("insufficient resources", "full", "insufficient resources for a session"),
    ("no matching cipher suite", "suite", "no matching cipher suite"),
    ("algorithm", "suite", "algorithm refused"),
    ("ipmi_lanplus_build_v2x_msg: Assertion", "suite", "ipmitool itself cannot speak it and broke off"),
    ("Address lookup", "address", "the name does not resolve"),
    ("Unable to establish", "timeout", "no session"),
    ("Get Auth Capabilities error", "timeout", "no session"),
    ("Unable to send RAW command", "timeout", "no answer to the command"),
)


def meaning(err: str) -> Refused:
    """Return what ipmitool's messages mean, as the error to raise."""
    if match := re.search(r"\brsp=0x([0-9a-fA-F]{2})\b", err):
        code = int(match[1], 16)
        return Refused("completion", COMPLETION.get(code, UNKNOWN), code)
    causes = (Refused(kind, text) for words, kind, text in _MESSAGES if words in err)
    return next(causes, Refused("protocol", UNNAMED))
