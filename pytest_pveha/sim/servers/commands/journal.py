"""journalctl."""

import json
import re
from datetime import UTC, datetime
from functools import lru_cache

from pytest_pveha.sim.servers.commands.registry import command, option, options
from pytest_pveha.sim.servers.facts import NodeFacts, clock_text, digest
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world.model import JournalLine

_PRIORITIES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
_CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
"""Any but the tab and the line feed."""


@command("logger")
def _logger(call: Invocation) -> Result:
    """``logger -t NAME TEXT``"""
    world = call.facts.world
    world.log(call.facts.node, option(call.args, "-t") or "root", call.args[-1], world.new_pid(call.facts.node))
    return Result()


@command("journalctl")
def _journalctl(call: Invocation) -> Result:
    facts = call.facts
    args = call.args
    if "--sync" in args:
        return Result()
    if "--list-boots" in args:
        return Result(out=json.dumps(_boots(facts), separators=(",", ":")) + "\n")
    units = {name.removesuffix(".service") for name in options(args, "-u", "--unit")}
    idents = set(options(args, "-t", "--identifier"))
    since, until = (_moment(option(args, *names), facts.now) for names in (("-S", "--since"), ("-U", "--until")))
    place = _place(option(args, "--cursor"))
    boot = _boot(facts, args)
    worst = _priority(option(args, "-p", "--priority"))
    words = option(args, "-g", "--grep")
    chosen = (
        line
        for line in facts.node.journal
        if line.t_ns >= place
        and line.priority <= worst
        and (not units or line.unit.removesuffix(".service") in units)
        and (not idents or line.ident in idents)
        and (boot is None or line.boot_id == boot)
    )
    lines = [
        (line, epoch)
        for line, epoch in ((line, facts.epoch(line)) for line in chosen)
        if (since is None or epoch >= since)
        and (until is None or epoch <= until)
        and (words is None or _has(words, line.text))
    ]
    if count := option(args, "-n", "--lines"):
        lines = lines[-int(count) :]
        if words is not None:  # the newest comes first then (seen with systemd 252 and 257)
            lines.reverse()
    if not lines:
        silent = {"-q", "--quiet"} & set(args)
        return Result(0 if words is None else 1, out="" if silent else "-- No entries --\n")
    form = option(args, "-o", "--output") or "short"
    host = "" if "--no-hostname" in args else f"{facts.node.name} "
    out = []
    last = lines[0][0].boot_id
    for line, epoch in lines:
        if line.boot_id != last:
            last = line.boot_id
            out.append(f"-- Boot {last.replace('-', '')} --")
        out.append(_journal_text(form, host, line, epoch))
    if "--show-cursor" in args:
        out.append(f"-- cursor: s={digest(facts.node.name)[:32]};m={lines[-1][0].t_ns:x}")
    return Result(out="".join(f"{text}\n" for text in out))


@lru_cache(1 << 15)  # clients search the same lines again and again, with long patterns
def _has(pattern: str, text: str) -> bool:
    return re.search(pattern, text) is not None


def _boots(facts: NodeFacts) -> list[dict[str, object]]:
    """``--list-boots -o json`` (systemd 252 and 257). The node was rebooted once before the simulation began."""
    spans: dict[str, tuple[float, float]] = {}
    for line in facts.node.journal:
        epoch = facts.epoch(line)
        spans[line.boot_id] = (spans.get(line.boot_id, (epoch,))[0], epoch)
    ended = min((first for first, _ in spans.values()), default=facts.now) - facts.node.spec.boot_seconds
    spans = {digest(facts.node.name)[:32]: (ended - 86400, ended), **spans}
    return [
        {
            "index": index,
            "boot_id": boot.replace("-", ""),
            "first_entry": round(first * 1e6),
            "last_entry": round(last * 1e6),
        }
        for index, (boot, (first, last)) in enumerate(spans.items(), 1 - len(spans))
    ]


def _place(cursor: str | None) -> int:
    """When the line with that cursor was written (ns); without one all lines come later."""
    return int(cursor.rpartition("m=")[2], 16) if cursor else -(1 << 62)


def _moment(text: str | None, now: float) -> float | None:
    """An epoch of ``@EPOCH``, of ``-SECONDSs`` from now, or of a date and time in UTC."""
    if text is None:
        return None
    if text.startswith("-"):
        return now - float(text[1:].removesuffix("s"))
    if text.startswith("@"):
        return float(text[1:])
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def _priority(text: str | None) -> int:
    """The number of a priority of syslog's; without one each is wanted."""
    return _PRIORITIES.index(text) if text in _PRIORITIES else int(text or len(_PRIORITIES))


def _boot(facts: NodeFacts, args: list[str]) -> str | None:
    """The boot asked for by -b (the present one), ``-b -1``, or an id; None for all."""
    boots = list(dict.fromkeys(line.boot_id for line in facts.node.journal))
    for at, arg in enumerate(args):
        if arg in ("-b", "--boot") or arg.startswith("--boot="):
            value = arg.partition("=")[2] or (args[at + 1] if at + 1 < len(args) else "0")
            if value == "all":
                return None
            if re.fullmatch(r"-\d+", value):
                return boots[int(value) - 1] if len(boots) > -int(value) else ""
            if re.fullmatch(r"[0-9a-f]{32}", value):
                return next((boot for boot in boots if boot.replace("-", "") == value), "")
            return facts.node.boot_id
    return None


def _journal_text(form: str, host: str, line: JournalLine, epoch: float) -> str:
    micros = round(epoch * 1e6)
    if form == "cat":
        return line.text
    if form == "json":
        return json.dumps(
            {
                "__REALTIME_TIMESTAMP": str(micros),
                "_BOOT_ID": line.boot_id.replace("-", ""),
                "_SYSTEMD_UNIT": f"{line.unit}.service",
                "SYSLOG_IDENTIFIER": line.ident,
                "_PID": str(line.pid),
                "MESSAGE": line.text,
                **({"_CMDLINE": line.command} if line.command else {}),
            }
        )
    who = f"{line.ident}[{line.pid}]" if line.pid else line.ident
    head = f"{_stamp(form, epoch)} {host}{who}: "
    return head + _shown(line.text, len(head))


def _stamp(form: str, epoch: float) -> str:
    """Return a line's time as that form of output writes it."""
    seconds, micros = divmod(round(epoch * 1e6), 1_000_000)
    match form:
        case "short-unix":
            return f"{seconds}.{micros:06d}"
        case "short-precise":
            return f"{clock_text(seconds)}.{micros:06d}"
        case "short-iso":
            return datetime.fromtimestamp(seconds, UTC).isoformat()
        case "short-iso-precise":
            return datetime.fromtimestamp(seconds, UTC).replace(microsecond=micros).isoformat(timespec="microseconds")
    return clock_text(epoch)


def _shown(text: str, indent: int) -> str:
    """An entry as its reader sees it (systemd 252 and 257): its later lines stand below the first one's text, and of
    one with control characters only the size is told."""
    if _CONTROL_CHARACTER.search(text):
        return f"[{len(text.encode())}B blob data]"
    return text.replace("\t", " " * 8).replace("\n", "\n" + " " * indent)
