"""``pveha incident``: the outages in the nodes' journals. It only reads."""

import argparse
import json
import os
import re
from contextlib import closing, suppress
from datetime import UTC, datetime, time, timedelta
from math import inf
from pathlib import Path

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.commands.assess import Progress, as_root_at
from pytest_pveha.cli.output import complain, say, write_file
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.handles.cluster.cluster import Cluster
lazy from pytest_pveha.handles.guests.guest import Nodes
lazy from pytest_pveha.handles.node import Node
lazy from pytest_pveha.incident import exported_journals, outages, page, stored_outages, text
lazy from pytest_pveha.incident.live_journals import add_inventory, of_cluster
lazy from pytest_pveha.incident.outages import Incident
lazy from pytest_pveha.inventory import InventoryFile, load
lazy from pytest_pveha.inventory.values import parse_duration
lazy from pytest_pveha.results.history.history import history
lazy from pytest_pveha.run.forecast.track_record import measured
lazy from pytest_pveha.run.found_guests import with_found_guests
lazy from pytest_pveha.run.read_only import visited
lazy from pytest_pveha.run.result_files import ResultFiles

_WEEK = "7 days"
_FILES = (".json", ".jsonl", ".txt", ".log", ".gz", ".tgz", ".xz", ".bz2", ".zst", ".zip", ".tar")
_OPTIONS = {"ssh_key": "SSH", "ssh_config": "SSH", "reports": "an inventory"}


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "incident",
        help="read the nodes' journals, and say what happened in each outage",
        description=(
            "Lists each outage with its kind, its chain of events and its guests. It writes nothing on the cluster. "
            "With an inventory the result is sealed. Exit code 1: a guest missed its RTO; 4: a source can't be used; "
            "6: no outage was found, but a journal is missing, ends too early, or shows grave trouble."
        ),
    )
    parser.add_argument(
        "sources",
        metavar="SOURCE",
        nargs="*",
        help="[USER@]NODE for SSH, an inventory, or files from journalctl (-: standard input); default: this node",
    )
    parser.add_argument(
        "--since", metavar="TIME", help=f"yesterday, '3 h' or '2026-12-27 02:00'; default: {_WEEK}, or all of a file"
    )
    parser.add_argument("--html", metavar="FILE", type=Path, help="also write the page, with the timelines")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument("--ssh-key", metavar="FILE", type=Path, help="the private key; default: what ssh uses")
    parser.add_argument("--ssh-config", metavar="FILE", type=Path, help="read this instead of ~/.ssh/config")
    parser.add_argument("--reports", metavar="DIR", type=Path, help="where an inventory's runs are; default: reports")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print the outages; return the exit code."""
    kind = _checked_kind(options)
    now = LiveClock().now().utc / SECOND
    evidence = None
    since = parse_since(options.since or _WEEK, now)
    if kind == "a file":
        paths = [Path("/dev/stdin" if source == "-" else source) for source in options.sources]
        result = outages.examine(exported_journals.read_files(paths, now), since if options.since else -inf, now)
    elif kind == "an inventory":
        extensions.load()
        inventory = load(Path(options.sources[0]))
        evidence = ResultFiles(inventory, options.reports or Path("reports"), None, "")
        result = _of_inventory(inventory, evidence.root, options.since or _WEEK)
    else:
        result = _over_ssh(options, since)
    sealed = stored_outages.keep(result, evidence) if evidence else []
    if options.html:
        write_file(options.html, page.page(result).encode())
    lines = json.dumps(stored_outages.to_json(result), indent=1).split("\n") if options.json else text.terminal(result)
    for line in lines:
        say(line)
    for line in sealed:
        complain(line, prefix="")
    return _exit_code(result)


def _exit_code(result: Incident) -> int:
    """Return 1 if a guest missed its RTO, 6 if we can't tell whether there was an outage, and otherwise 0."""
    for outage in result.outages:
        if any(guest.rto_missed for guest in outage.guests):
            return 1
    return 6 if result.verdict == "unknown" else 0


def _checked_kind(options: argparse.Namespace) -> str:
    """Return the kind of the sources, such as ``a file``. UsageError if the sources and options don't fit together."""
    kinds = [_kind(source) for source in options.sources] or ["this node"]
    for source, kind in zip(options.sources, kinds, strict=False):
        if len(kinds) > 1 and kind != "a file":
            raise UsageError(f"{source} is no exported journal; name one node, one inventory, or only files")
        if options.html and os.path.realpath(options.html) == os.path.realpath(source):
            raise UsageError(f"--html would overwrite {source}; name another file")
    for name, kind in _OPTIONS.items():
        if getattr(options, name) and kind != kinds[0]:
            raise UsageError(f"--{name.replace('_', '-')} is for {kind}, and the source is {kinds[0]}; leave it out")
    if options.html and options.html.name.endswith(_FILES):
        raise UsageError(f"{options.html} looks like a journal; name the page after --html, such as outages.html")
    return kinds[0]


def _kind(source: str) -> str:
    """Return the kind of a source of journals: SSH, an inventory, or a file. UsageError for the API's address."""
    if source.startswith("ssh://"):
        return "SSH"
    if "://" in source or source.endswith(":8006"):
        raise UsageError(f"{source}: journals are read over SSH; type: pveha incident root@NODE")
    if source.endswith((".yml", ".yaml")):
        return "an inventory"
    is_file = source == "-" or "/" in source or source.endswith(_FILES) or os.path.lexists(source)
    return "a file" if is_file else "SSH"


def parse_since(text: str, now: float) -> float:
    """Return the moment that ``--since`` means, in this machine's time zone. It takes journalctl's usual forms."""
    today = datetime.fromtimestamp(now, UTC).astimezone().date()
    words = text.strip()
    day, _, hour = words.lower().partition(" ")
    if day in ("today", "yesterday"):
        words = f"{today - timedelta(days=day == 'yesterday')} {hour or time()}"
    elif re.fullmatch(r"\d\d:[\d:]+", words):
        words = f"{today} {words}"
    with suppress(ValueError, OverflowError):
        if (at := datetime.fromisoformat(words).timestamp()) > now:
            raise UsageError(f"--since {text!r} is in the future")
        return max(0.0, at)
    with suppress(ValueError):
        return now - parse_duration(words.removeprefix("-").removesuffix(" ago"))
    raise UsageError(f"--since {text!r} is no time; expected yesterday, '3 h', '30 days' or '2026-12-27 02:00'")


def _over_ssh(options: argparse.Namespace, since: float) -> Incident:
    """Read the nodes' journals as root, by SSH or on this node, and return the outages since then (epoch s)."""
    clock = LiveClock()
    options.target = next(iter(options.sources), None)  # ``as_root_at`` logs in there
    with closing(Progress(clock, silent=False)) as tell, as_root_at(options, clock, tell, "incident") as way:
        tell("searching the journals")
        nodes = Nodes(Node(name, shell, None, clock, ()) for name, shell in way.shells.items())
        result = of_cluster(Cluster(way.api), nodes, clock, since)
    result.cluster = way.cluster
    return result


def _of_inventory(inventory: InventoryFile, reports: Path, since: str) -> Incident:
    """Return the outages of the inventory's site, compared with its RTOs and with the times that its runs measured."""
    inventory = with_found_guests(inventory)
    past = history(reports, inventory.name, inventory.model.cluster.name, simulated=inventory.simulated)
    with visited(inventory) as site:
        result = of_cluster(site.cluster, site.nodes, site.clock, parse_since(since, site.clock.now().utc / SECOND))
        add_inventory(result, inventory, site, measured(past))
    return result
