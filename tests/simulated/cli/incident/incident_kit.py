"""A real night's journals (three nodes of Proxmox VE 9.2, without our own lines), and ways to export them."""

import json
import lzma
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from functools import cache
from math import inf
from pathlib import Path
from typing import NamedTuple

from pytest_pveha.incident.boots import Boot, NodeLogs, joined
from pytest_pveha.incident.outages import Incident, PastOutage, examine

STAMPS = {
    "short": "%b %d %H:%M:%S",
    "short-precise": "%b %d %H:%M:%S.%f",
    "short-iso": "%Y-%m-%dT%H:%M:%S%z",
    "short-full": "%a %Y-%m-%d %H:%M:%S %Z",
    "short-unix": "%s.%f",
}


class Row(NamedTuple):
    at: float
    node: str
    boot: str
    unit: str
    text: str


def at(time: str, day: str = "2026-12-27") -> float:
    return datetime.fromisoformat(f"{day}T{time}Z").timestamp()


NOW = at("23:00")


@cache
def recorded(name: str) -> list[Row]:
    with lzma.open(Path(__file__).with_name(f"{name}.jsonl.xz")) as file:
        return [Row(*json.loads(line)) for line in file]


def night() -> list[Row]:
    return recorded("night")


def part(begin: str, end: str, *nodes: str) -> list[Row]:
    low = at(begin)
    high = at(end)
    return [row for row in night() if low <= row.at <= high and (not nodes or row.node in nodes)]


def repeated(nights: int) -> Iterator[Row]:
    """Yield the night so many times. A node's last boot of one is its first of the next."""
    for node in ("pve1", "pve2", "pve3"):
        rows = [row for row in night() if row.node == node]
        boots = list(dict.fromkeys(row.boot for row in rows))
        for number in range(nights):
            for row in rows:
                boot = f"{node[-1]}{number * (len(boots) - 1) + boots.index(row.boot):031x}"
                text = row.text.replace("membership (", f"membership ({number}0")
                yield Row(row.at + (number - nights) * 7200, node, boot, row.unit, text)


def exported(rows: Iterable[Row], form: str, unused_fields: int = 0) -> Iterator[str]:
    """Yield the lines of ``journalctl -o FORM``."""
    boots: dict[str, str] = {}
    unused = {f"_OTHER_FIELD_{number}": "/usr/lib/systemd" for number in range(unused_fields)}
    for row in rows:
        if form.startswith("json"):
            names = ("__REALTIME_TIMESTAMP", "_HOSTNAME", "_BOOT_ID", "SYSLOG_IDENTIFIER", "MESSAGE")
            fields = dict(zip(names, (str(round(row.at * 1e6)), *row[1:]), strict=True))
            yield json.dumps(unused | fields, indent="\t" if form == "json-pretty" else None) + "\n"
            continue
        if boots.get(row.node, row.boot) != row.boot:
            yield f"-- Boot {row.boot} --\n"
        boots[row.node] = row.boot
        head = f"{datetime.fromtimestamp(row.at, UTC).astimezone():{STAMPS[form]}} {row.node} {row.unit}[7]: "
        yield head + row.text.replace("\n", "\n" + " " * len(head)) + "\n"


def examined(rows: Iterable[Row], now: float = NOW) -> Incident:
    boots: dict[str, Boot] = {}
    for row in rows:
        if row.boot not in boots:
            boots[row.boot] = Boot(row.node, row.boot, fresh=False)
        boots[row.boot].add(row.at, row.unit, row.text)
    return examine(NodeLogs(joined(boots.values())), -inf, now)


def of_nodes(result: Incident) -> list[PastOutage]:
    return [outage for outage in result.outages if outage.losses]


def kinds(result: Incident) -> list[dict[str, str]]:
    return [{loss.node: loss.kind for loss in outage.losses} for outage in of_nodes(result)]
