"""Parse journalctl's output: JSON in any layout, and the ``short`` forms with a date, which syslog has too."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, NamedTuple

from pytest_pveha.incident.patterns import MARK, UNITS, UPTIME, possible_kinds, recognise

LONGEST = 1 << 18
"""Characters that are read at a time. A longer entry is skipped."""
NEW_BOOT = "-- Reboot --"
_LATEST = 2**33

_NAMES = (
    "jan ene gen jän", "feb fév fev", "mar mär mrz mrt", "apr avr abr", "may mai mag mei", "jun juin giu",
    "jul juil lug", "aug aoû ago", "sep set", "oct okt ott out", "nov", "dec dez déc dic",
)  # fmt: skip
_RUSSIAN = ("янв", "фев", "мар", "апр", "мая", "июн", "июл", "авг", "сен", "окт", "ноя", "дек")
_MONTHS = {name: number for number, names in enumerate(_NAMES, 1) for name in (*names.split(), _RUSSIAN[number - 1])}
"""journalctl names the month in its user's language."""
_SHORT = re.compile(
    r"(?P<indent>[\s>|`]*)(?:(?P<epoch>\d{9,10}\.\d+)|"
    r"(?:(?:[^\W\d]+ )?(?P<date>\d{4}-\d\d-\d\d)[T ]|(?P<month>[^\W\d]{3,5})\.?\s+(?P<day>\d\d?)\s+)"
    r"(?P<minute>\d\d:\d\d):(?P<second>\d\d(?:\.\d+)?)(?P<zone>Z| ?[+-]\d\d:?(?:\d\d)?| [A-Z]{3,5}(?= [^\s:]+ \S+:))?)"
    r"\s+(?:(?P<host>[\w.-]+)\s+(?:[a-z0-9]+\.[a-z]+ )?)?(?P<unit>[^\s\[:']+)(?P<pid>\[\d+\])?:"
    r"\s?(?P<text>.*)"
)
_DMESG = re.compile(r"[\s>|]{0,12}\[\w+ (\w+) +(\d\d?) (\d\d:\d\d:\d\d) (\d{4})\] (.*)")
"""As ``dmesg -T`` prints it."""
_MARK = re.compile(r"[\s>|]{0,12}(?:--|[\u2013\u2014])\s(?:Boot\s([0-9a-f]{32})|Reboot)\s")
_EARLIER_BOOT = re.compile(r"[#$] (?:sudo )?journalctl .*?(?:-b|--boot)[ =]?(-[1-9][0-9]*)")
"""A prompt that was pasted with its output."""
_WRITER = re.compile(r" ([\w-]+)(?:\[\d+\])?: ")
_BRACKETED = re.compile(r"<[^<>]*>$")
"""The end of a whole line, such as ``<TASK>`` in a call trace."""
_MOST_SEARCHED = 10_000
"""How many unreadable lines are searched for bad news. The file may be no log at all."""
_SEARCHED = 300
"""How many characters of such a line are searched."""
_COLOUR = re.compile(r"\x1b\[[0-9;:]*m|[\0\x1e\ufeff]")
_WRITERS = {"init.scope": "systemd", "pve-cluster.service": "pmxcfs", "chrony.service": "chronyd"}
"""``-o with-unit`` names units instead of programs."""
_CONTINUED = 20
"""journalctl indents the further lines of a message by more than that, whatever they look like."""
_BETWEEN = " \t\r\n,[]"
_DECODE = json.JSONDecoder().raw_decode


class LogEntry(NamedTuple):
    at: float
    host: str
    boot: str
    marked: bool
    """Whether journalctl's mark of another boot stands before it."""
    unit: str
    text: str


class Parser:
    """Parses one file, and counts what it can't."""

    def __init__(self, now: float) -> None:
        self._now = now
        """Epoch seconds, from which a line without a year gets one."""
        self.unread = 0
        """How many lines weren't log lines."""
        self.undated = False
        """Whether a line lacked its time zone or its year."""
        self.without_date: dict[str, str] = {}
        """The first line of each known kind among those that have no readable date or program."""
        self._cut_widths = Counter[int]()
        """The lengths of the lines that end in ``>``, which the pager less puts at the edge of its window."""
        self._earlier_boot = ""
        """The options by which the last pasted command chose a boot that has ended."""
        self._unfinished_json: list[str] = []
        """The lines of a JSON object that hasn't ended yet."""

    @property
    def cut(self) -> int:
        """How many lines a pager has cut. They all have the width of its window."""
        return sum(count for count in self._cut_widths.values() if count > 1)

    def entries(self, lines: Iterable[str]) -> Iterator[LogEntry]:
        """Yield the entries of a file. If another boot is known to follow the last one, add an entry that says so."""
        marked_boot: str | None = None  # the id in the last "-- Boot --" line, until an entry takes it
        last = None
        for raw in lines:
            has_control_characters = "\x1b" in raw or raw[0] in "\0\x1e\ufeff"  # faster than the pattern
            line = _COLOUR.sub("", raw) if has_control_characters else raw
            if short := _SHORT.match(line) or _from_dmesg(line):
                if entry := self._short_entry(line, short, marked_boot):
                    yield entry
                    last = entry
                    marked_boot = None
            elif self._unfinished_json or line[:_CONTINUED].lstrip(_BETWEEN).startswith("{"):
                yield from self._json(line)
            elif mark := _MARK.match(line):
                marked_boot = mark[1] or ""
            elif line[:_CONTINUED].strip(_BETWEEN) and not line.startswith("-- "):  # journalctl's remarks begin so
                self._skip(line)
        # a last "-- Boot --" line shows that, and so does a pasted command such as `journalctl -b -1`
        sign_of_later_boot = NEW_BOOT if marked_boot is not None else self._earlier_boot
        if last and sign_of_later_boot:
            yield LogEntry(last.at, last.host, boot="", marked=False, unit=MARK, text=sign_of_later_boot)
        if self._unfinished_json:
            self.unread += 1
        self._unfinished_json = []
        self._earlier_boot = ""

    def _short_entry(self, line: str, short: re.Match[str], marked_boot: str | None) -> LogEntry | None:
        """Return the entry of a line in journalctl's short format; None if it continues a message, or can't be read.

        ``marked_boot`` is the id in a "-- Boot --" line just before it: empty if that has none, None without such a
        line.
        """
        if len(short["indent"]) >= _CONTINUED:
            return None
        at = self._moment(short)
        if at is None:
            return None
        unit = _WRITERS.get(short["unit"]) or short["unit"].removesuffix(".service")
        text = short["text"].replace("\xa0", " ")
        if unit not in UNITS and not short["pid"]:
            # what looks like a host and a program may be the first words of a message, as in "fencing: acknowledged"
            after_time = short.string[short.end("zone" if short["zone"] else "second") :] if short["second"] else line
            if possible_kinds(after_time[:_SEARCHED]):
                self._skip(line)
                return None
        if text.rstrip().endswith(">") and not _BRACKETED.search(text.rstrip()):  # a pager may have cut the line
            self._cut_widths[len(line.rstrip())] += 1
        return LogEntry(at, short["host"] or "", marked_boot or "", marked_boot is not None, unit, text)

    def _skip(self, line: str) -> None:
        """Count an unreadable line, but keep its bad news: it may be wrapped, or come from dmesg.

        If the line is a pasted journalctl command, remember which boot it asked for.
        """
        self.unread += 1
        if self.unread > _MOST_SEARCHED:
            return
        unit = "kernel"
        text = line[:_SEARCHED].strip()
        if "journalctl" in text:
            chosen = _EARLIER_BOOT.search(text)
            self._earlier_boot = f"-b {chosen[1]}" if chosen else ""
            return
        if (writer := _WRITER.search(f" {text}")) and writer[1] in UNITS:
            unit = writer[1]
            text = text[writer.end() - 1 :]
        if known := recognise(unit, UPTIME.sub("", text, count=1)):
            self.without_date.setdefault(known.kind, known.text)
        elif unit == "kernel":  # it names no program that we know
            for kind in possible_kinds(text):
                self.without_date.setdefault(kind, text)

    def _moment(self, short: re.Match[str]) -> float | None:
        """Return a plain line's time in epoch seconds. An impossible date gives None, and counts as unread."""
        if short["epoch"]:
            return float(short["epoch"])
        zone = (short["zone"] or "").strip()
        if zone in ("Z", "UTC", "GMT"):
            zone = "Z"
        elif zone.isalpha():  # names such as CST are ambiguous
            zone = ""
        if not zone:
            self.undated = True
        minute = _minute(short["date"], short["month"], short["day"], short["minute"] + zone, self._now)
        if minute is None:
            self.unread += 1
            return None
        return minute + float(short["second"])

    def _json(self, line: str) -> Iterator[LogEntry]:
        """Yield the JSON entries that end in this line, and keep the text of an unfinished one for the next line."""
        # give up an unfinished object if a new one begins, or if it is too long
        if self._unfinished_json and (
            line.startswith("{") or len(self._unfinished_json) > LONGEST or len(self._unfinished_json[0]) > LONGEST
        ):
            self._unfinished_json = []
            self.unread = self.unread + 1
        self._unfinished_json.append(line)
        if "}" not in line and len(line) < LONGEST:
            return
        text = "".join(self._unfinished_json)
        self._unfinished_json = []
        while text := text.lstrip(_BETWEEN):
            try:
                fields, end = _DECODE(text)
            except ValueError, RecursionError:
                self._unfinished_json = [text]
                return
            text = text[end:]
            try:
                yield _entry(fields)
            except ValueError, TypeError, LookupError, OverflowError:
                self.unread += 1


def _from_dmesg(line: str) -> re.Match[str] | None:
    if not (found := _DMESG.match(line)):
        return None
    month, day, time, year, text = found.groups()
    return _SHORT.match(f"{year}-{_month(month):02}-{day:0>2} {time} kernel: {text}")


def _month(name: str) -> int:
    return _MONTHS.get(name[:4].lower()) or _MONTHS.get(name[:3].lower(), 0)


def _entry(fields: Any) -> LogEntry:
    """Return the entry of one JSON object of journalctl. Raises an error if it has no plausible timestamp."""
    at = int(fields["__REALTIME_TIMESTAMP"]) / 1e6
    if not 0 <= at < _LATEST:
        raise ValueError(at)
    get = fields.get
    unit = _text(get("SYSLOG_IDENTIFIER") or get("_COMM"))
    return LogEntry(at, _text(get("_HOSTNAME")), _text(get("_BOOT_ID")), False, unit, _text(get("MESSAGE")))


def _text(value: Any) -> str:
    """Return a field. It is a list if it has several values or unprintable bytes, and null if it is long."""
    if isinstance(value, str):
        return value
    if value and isinstance(value, list):
        return bytes(value).decode(errors="replace") if isinstance(value[0], int) else _text(value[0])
    return ""


@lru_cache(maxsize=64)
def _minute(date: str | None, month: str, day: str, time: str, now: float) -> float | None:
    """Return the epoch seconds of that minute; None for an impossible date.

    Without a year, take the latest one in which the minute is at most two days in the future.
    """
    dates = [date]
    if date is None:
        number = _month(month)
        year = datetime.fromtimestamp(now, UTC).year
        dates = [f"{year - back}-{number:02}-{day:0>2}" for back in range(-1, 5)]
    latest = _LATEST if date else now + 2 * 86400
    for candidate in dates:
        with suppress(ValueError, OverflowError):
            at = datetime.fromisoformat(f"{candidate}T{time}").timestamp()
            if 0 <= at < latest:
                return at
    return None
