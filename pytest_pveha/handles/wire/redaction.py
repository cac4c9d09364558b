"""Keeps secrets out of logs, errors and files.

The libraries log requests: proxmoxer writes form fields in clear at INFO. A filter on their loggers blanks every secret
passed to :func:`hide`, and anything that looks like a credential. It doesn't change levels and handlers.
"""

import base64
import logging
import re
import threading
from collections.abc import Iterator
from itertools import groupby
from operator import itemgetter
from urllib.parse import quote, quote_plus

BLANK = "***"

LOGGERS = (
    "proxmoxer.core",
    "urllib3.connection",
    "urllib3.connectionpool",
    "urllib3.poolmanager",
    "urllib3.util.retry",
    "paramiko.transport",
    "paramiko.hostkeys",
    "sushy.connector",
    "sushy.exceptions",
    "testinfra",
    "pytest_pveha.handles.wire.ssh.transport",
)
"""The loggers that can see a secret, each by name: a logger's filter doesn't see its children's records."""

_CREDENTIALS = (
    re.compile(r"((?:PVE|PBS)APIToken=[^\s=:'\"]+[=:])[^\s'\",}]+"),
    re.compile(r"(P[VB][ES]AuthCookie=)[^\s'\",;}]+"),
    re.compile(r"(\bPVE:[^\s:'\"]+:)[^\s'\",;}]{12,}"),  # a ticket
    re.compile(r"(['\"](?:password|otp|secret|ticket|CSRFPreventionToken)['\"]\s*:\s*['\"])[^'\"]+", re.I),
    re.compile(r"(\b(?:password|otp|CSRFPreventionToken)=)[^\s&'\",}]+", re.I),
)


class Hidden(str):
    """A secret to pass to libraries. It shows as *** among a traceback's local variables."""

    __slots__ = ()

    def __repr__(self) -> str:
        return repr(BLANK)

    def encode(self, encoding: str = "utf-8", errors: str = "strict") -> HiddenBytes:
        """Return the bytes, which are hidden as well."""
        return HiddenBytes(super().encode(encoding, errors))


class HiddenBytes(bytes):
    """The same for bytes."""

    __slots__ = ()

    def __repr__(self) -> str:
        return repr(BLANK.encode())


_PIECE = 6
"""So many characters in a row count as a piece of a secret. Fewer would also blank ordinary words and numbers."""

_lock = threading.Lock()
_hidden: tuple[str, ...] = ()


def hide(secret: str) -> None:
    """Blank ``secret`` from now on, in every spelling that it has on the wire."""
    global _hidden
    if not secret:
        return
    spellings = {secret, quote(secret, safe=""), quote_plus(secret), base64.b64encode(secret.encode()).decode()}
    with _lock:
        # longest first, so that a secret that contains another one is blanked whole
        _hidden = tuple(sorted({*_hidden, *spellings}, key=lambda text: (-len(text), text)))


def scrub(text: str) -> str:
    """Return ``text`` without hidden secrets and without anything that looks like a credential."""
    for secret in _hidden:
        text = text.replace(secret, BLANK)
    for pattern in _CREDENTIALS:
        text = pattern.sub(rf"\g<1>{BLANK}", text)
    return text


def scrub_pieces(text: str) -> str:
    """Like ``scrub``, but also blank pieces of secrets: pytest shortens and splits values to explain an assert."""
    text = scrub(text)
    covered = [False] * len(text)
    for spelling in {spelling for secret in _hidden for spelling in (secret, repr(secret)[1:-1])}:
        # the lookahead also finds pieces that overlap
        for match in re.finditer(f"(?=({'|'.join(_pieces(spelling))}))", text, re.MULTILINE):
            covered[match.start(1) : match.end(1)] = [True] * len(match[1])
    runs = groupby(zip(text, covered, strict=True), key=itemgetter(1))
    return "".join(BLANK if is_secret else "".join(char for char, _ in run) for is_secret, run in runs)


def _pieces(secret: str) -> Iterator[str]:
    """Yield a pattern for each piece of the secret, and for its shorter ends next to ``...`` or in a diff's line."""
    for start in range(max(1, len(secret) - _PIECE + 1)):
        yield re.escape(secret[start : start + _PIECE])
    for size in reversed(range(2, _PIECE)):
        yield rf"{re.escape(secret[:size])}(?=\.\.\.|$)"
        yield rf"(?:(?<=\.\.\.)|(?<= [-+] )){re.escape(secret[-size:])}"


class Redaction(logging.Filter):
    """Blanks secrets in a record's message and traceback, and lets every record pass."""

    def filter(self, record: logging.LogRecord) -> bool:
        """Blank secrets in the record's message and traceback. Return True, so that every record is logged."""
        try:
            said = record.getMessage()
        except Exception:  # a wrong format string: logging itself reports it
            return True
        clean = scrub(said)
        if clean != said:
            record.msg = clean
            record.args = ()
        if record.exc_info and record.exc_info[0] is not None and not record.exc_text:
            record.exc_text = scrub(logging.Formatter().formatException(record.exc_info))
        return True


_filter = Redaction("pveha")


def install() -> None:
    """Put the filter on every logger of LOGGERS, once."""
    for name in LOGGERS:
        logging.getLogger(name).addFilter(_filter)
