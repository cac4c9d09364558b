"""A calendar file (iCalendar, RFC 5545) with a day for each test that is due."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta

from pytest_pveha.results.overview.site import SiteStatus
from pytest_pveha.terms.words import clean

_MOST = 75
"""The greatest number of bytes in a line (RFC 5545, section 3.1)."""


def calendar(standings: Iterable[SiteStatus], now: datetime) -> bytes:
    """Return the file. What is overdue is on today's date, because nobody looks for it in the past."""
    lines = ["BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:-//pytest-pveha//pveha due//EN"]
    for standing in standings:
        lines += _event(standing, now)
    return b"".join(_folded(line) for line in [*lines, "END:VCALENDAR"])


def _event(standing: SiteStatus, now: datetime) -> Sequence[str]:
    """Return the event of the site's next test. Its UID stays the same, so that an import moves it."""
    if standing.next_due is None and not standing.overdue(now):
        return ()
    day = max(standing.next_due or now, now).astimezone().date()
    site = clean(standing.declared.site)
    reasons = [f"{', '.join(test.faults)}: {test.why}" for test in standing.due] or ["nothing was ever proven"]
    description = "\n".join(map(clean, reasons))
    return [
        "BEGIN:VEVENT",
        f"UID:{_escaped(site)}@due.pytest-pveha",
        f"DTSTAMP:{now:%Y%m%dT%H%M%SZ}",
        f"DTSTART;VALUE=DATE:{day:%Y%m%d}",
        f"DTEND;VALUE=DATE:{day + timedelta(days=1):%Y%m%d}",
        f"SUMMARY:{_escaped(f'Test the high availability of {site}')}",
        f"DESCRIPTION:{_escaped(description)}",
        "TRANSP:TRANSPARENT",
        "END:VEVENT",
    ]


def _escaped(text: str) -> str:
    """Return the text as a value (RFC 5545, section 3.3.11)."""
    for character in "\\;,":
        text = text.replace(character, f"\\{character}")
    return text.replace("\n", "\\n")


def _folded(line: str) -> bytes:
    """Return the line with its end, continued on further lines if it is too long. No character is split."""
    return b"\r\n ".join(_parts(line)) + b"\r\n"


def _parts(line: str) -> Iterator[bytes]:
    """Yield the line in parts that fit iCalendar's limit of bytes per line, without splitting a character."""
    part = b""
    for character in line:
        encoded = character.encode("utf-8", "replace")
        if len(part) + len(encoded) > _MOST - 1:  # each further line begins with a space
            yield part
            part = b""
        part += encoded
    yield part
