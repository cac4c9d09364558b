"""All exceptions of this package, in one tree.

    PvehaError
      UsageError     InventoryError  UnsafeTarget  SiteDirty  SiteBusy
      SiteError      Unreachable  AuthRefused (TokenRefused, UnknownCertificate)  ProtocolError  NoProxmox
                     Unnamed
      FaultError     PreflightRefused (RuledOut)  NoEffect (WrongMachine)  DeadManFired  HealFailed
      WaitTimeout    CantTell (NotThere)
      EvidenceError  Inconclusive  BadSignature  Unrecorded
      TimedOut
      StopAsked      an operator, or the end of the consent's window, stopped the campaign
    NotMet(AssertionError)   the condition was observed to be false until the deadline
    HarmSeen(AssertionError) the site loses more than the fault was meant to take
    Interrupted(KeyboardInterrupt)   a signal asked the run to stop; raised by Clock waits

An AssertionError means that the product failed. A PvehaError means that we couldn't tell, or refused to act. A message
says what happened, what it means, and what to do next.
"""


def printable(text: str) -> str:
    """Escape control characters and text-direction marks, and keep line ends.

    The site chooses the names of guests, nodes and tasks, and they end up in messages on a terminal.
    """
    if text.isprintable():  # most texts are, and a report has thousands
        return text
    return "".join(char if char.isprintable() or char == "\n" else ascii(char)[1:-1] for char in text)


class PvehaError(Exception):
    """Base of all errors that mean "we couldn't tell" or "we refuse to do that". Its message is safe to print."""

    def __init__(self, *args: object) -> None:
        super().__init__(*(printable(arg) if isinstance(arg, str) else arg for arg in args))


class UsageError(PvehaError):
    """Refused before anything was touched. The message says what the user can correct."""


class InventoryError(UsageError):
    """The inventory can't be used. The message has one line per finding: ``file:line: key: what is wrong``."""


class UnsafeTarget(UsageError):
    """The fault may not hit this target: it has no consent, isn't named, or is protected."""


class SiteDirty(UsageError):
    """An earlier run left a fault unhealed. No new fault is allowed until ``pveha heal`` has healed it."""


class SiteBusy(UsageError):
    """Another run holds this site."""


class SiteError(PvehaError):
    """The site gave a wrong answer or none."""


class Unreachable(SiteError):
    """No answer from that address within the deadline, or a proxy reported status 595, 596, 597 or 599 for it."""


class ReplyLost(Unreachable):
    """A proxy reported status 596: it had reached the node, but the connection broke before an answer."""


class AuthRefused(SiteError):
    """The site answered, but refused the credentials, host key, certificate or privilege."""


class TokenRefused(AuthRefused):
    """The API doesn't accept the token at all: its id or secret is wrong, or it has expired."""


class UnknownCertificate(AuthRefused):
    """The server showed a certificate that the inventory doesn't trust. Nothing was sent to it."""


class ProtocolError(SiteError):
    """The answer breaks the protocol: an HTML page, a truncated reply, a wrong type."""

    def __init__(self, message: str, *, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


class NoProxmox(SiteError):
    """The inventory says that the site has no Proxmox, so no node can ever answer this question."""

    def __init__(self) -> None:
        super().__init__("needs a Proxmox API, and the inventory says that the site has none (cluster.proxmox)")


class Unnamed(SiteError):
    """The inventory doesn't name that node, so it can never be asked."""

    def __init__(self, node: str) -> None:
        super().__init__(f"the inventory does not name node {node}, so it cannot be asked; add nodes.{node}")


class PartlyUndone(SiteError):
    """A part of an undo failed that no look at the site would miss, such as a node's second outlet."""


class FaultError(PvehaError):
    """A fault couldn't be handled as planned."""


class PreflightRefused(FaultError):
    """The fault was refused before anything was broken."""


class RuledOut(PreflightRefused):
    """The site's design rules the fault out, so its test is not applicable. Nothing is wrong with the site."""


class NoEffect(FaultError):
    """The fault was injected but had no effect, so what follows proves nothing."""


class WrongMachine(NoEffect):
    """The operator acted on another machine than the requested one, so what follows proves nothing."""

    def __init__(self, message: str, nodes: frozenset[str]) -> None:
        super().__init__(message)
        self.nodes = nodes


class DeadManFired(FaultError):
    """A node healed the fault by itself while the test still needed it, so the measurement proves nothing."""


class HealFailed(FaultError):
    """The undo wasn't observed to work; the site is dirty."""


class WaitTimeout(PvehaError):
    """A wait reached its deadline. Carries the condition, the seconds waited, and the last observation."""

    def __init__(self, condition: str, within: float, last_seen: str) -> None:
        super().__init__(f"{condition}: not within {within:g} s; last seen: {last_seen}")
        self.condition = condition
        self.within = within
        self.last_seen = last_seen


class CantTell(WaitTimeout):
    """At the deadline the condition was undecided: no usable observation was made."""


class NotThere(CantTell):
    """The condition is about something that the site doesn't have. Raised at once; nothing is proven."""


class EvidenceError(PvehaError):
    """The record doesn't contain the requested evidence."""


class Inconclusive(EvidenceError):
    """The samples don't cover the period to measure."""


class NothingToMeasure(Inconclusive):
    """What was to be measured didn't take place, such as a load that wasn't allowed. A claim about it is not proven."""


class Unrecorded(EvidenceError):
    """The record can't be written: its disk is full or read-only."""


class BadSignature(EvidenceError):
    """The seal can't be verified."""


class TimedOut(PvehaError):
    """A guarded call reached its deadline and was aborted. ``handles/wire/`` turns this into Unreachable."""


class NotMet(AssertionError):
    """The condition was observed to be false until its deadline: the cluster didn't do what it must."""

    def __init__(self, message: str, last_seen: str) -> None:
        super().__init__(printable(message))
        self.last_seen = last_seen


class StopAsked(PvehaError):
    """An operator, or the end of the consent's window, stopped the campaign. Active faults are healed first."""


class HarmSeen(AssertionError):
    """The site loses more than the fault was meant to take. The run heals the fault at once and ends the campaign."""

    def __init__(self, message: str) -> None:
        super().__init__(printable(message))


class Interrupted(KeyboardInterrupt):
    """A signal asked the run to stop. Clock waits raise it, so that teardown heals first."""
