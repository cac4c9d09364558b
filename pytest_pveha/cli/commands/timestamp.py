"""``pveha timestamp``: let an authority confirm when a sealed run existed."""

import argparse
import shlex
from pathlib import Path

from pytest_pveha.base.errors import BadSignature, UsageError
from pytest_pveha.base.whole_files import read_whole, rewrite
from pytest_pveha.cli.commands.judge import folder_of
from pytest_pveha.cli.output import complain, say
lazy from pytest_pveha.logbook.evidence import timestamp
lazy from pytest_pveha.logbook.evidence.manifest import AUTHORITY, TIMESTAMP, document_in
lazy from pytest_pveha.logbook.evidence.timestamp import MEDIA_TYPE, stored

STAMPED = 0
NOT_VALID = 1


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "timestamp",
        help="let an authority confirm when a run existed",
        description="Requests a trusted timestamp (RFC 3161) of a sealed run's MANIFEST and stores it beside the "
        "signature. The authority receives only a checksum. Without internet access, write the request with --query, "
        "send it from another machine, and add the answer with --reply. Exit code 0: the run has a valid timestamp; "
        "1: the answer isn't valid; 6: the authority doesn't answer.",
    )
    parser.add_argument("run_folder", metavar="RUN", type=Path, help="a run folder, as reports/latest")
    parser.add_argument("--url", metavar="URL", help="the authority's address; default: the one in the run's inventory")
    parser.add_argument(
        "--ca", metavar="FILE", type=Path, help="its certificates in PEM, with the root; default: those kept by the run"
    )
    offline = parser.add_mutually_exclusive_group()
    offline.add_argument("--query", metavar="FILE", type=Path, help="write the request to this file, and send nothing")
    offline.add_argument("--reply", metavar="FILE", type=Path, help="add the authority's answer in this file")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Add a timestamp to the run; return the exit code."""
    # an acceptance record or an incident has no journal
    folder = options.run_folder if document_in(options.run_folder) else folder_of(options.run_folder)
    url = options.url or timestamp.expected_authority(folder)
    authority = options.ca or folder / AUTHORITY
    if options.query is not None:
        return _write_query(options, url, timestamp.query(folder), needs_ca=bool(options.ca) or not authority.is_file())
    if options.ca is None and not authority.is_file():
        raise UsageError(
            f"{folder}: this run keeps no timestamp authority's certificates; name them with --ca FILE, and its "
            "address with --url URL"
        )
    try:
        if (found := _valid(folder)) is not None:
            say(f"already timestamped: {found}; to replace it, first remove {folder / TIMESTAMP}")
            return STAMPED
        if options.reply is not None:
            found = timestamp.add(folder, _read(options.reply), authority)
        elif url is None:
            raise UsageError(f"{folder}: this run names no timestamp authority; name its address with --url URL")
        elif not url.startswith(("http://", "https://")):
            raise UsageError(f"--url {url}: is no http:// or https:// address")
        else:
            found = timestamp.request(folder, url, authority)
    except BadSignature as error:
        complain(f"{options.reply or url}: {error}; nothing was stored")
        return NOT_VALID
    except OSError as error:
        raise UsageError(f"{folder}: the timestamp cannot be written ({error.strerror})") from None
    say(f"timestamped: {found}")
    return STAMPED


def _valid(folder: Path) -> object | None:
    """Return the run's timestamp if it has a valid one."""
    try:
        return stored(folder)
    except BadSignature:
        return None


def _write_query(options: argparse.Namespace, url: str | None, query: bytes, *, needs_ca: bool) -> int:
    """Write the timestamp request to a file, print how to send it and add its reply, and return the exit code."""
    try:
        rewrite(options.query, query)
    except OSError as error:
        raise UsageError(f"--query {options.query}: cannot be written ({error.strerror})") from None
    say(f"{options.query}: written; send it from a machine with internet access, then add the answer:")
    sent = f"@{options.query.name}"
    say(
        f"  curl -f -H 'Content-Type: {MEDIA_TYPE}' --data-binary {shlex.quote(sent)} -o reply.tsr "
        f"{shlex.quote(url or 'URL')}"
    )
    ca = f" --ca {shlex.quote(str(options.ca or 'FILE'))}" if needs_ca else ""
    say(f"  pveha timestamp {shlex.quote(str(options.run_folder))} --reply reply.tsr{ca}")
    return STAMPED


def _read(path: Path) -> bytes:
    try:
        return read_whole(path)
    except OSError as error:
        raise UsageError(f"--reply {path}: cannot be read ({error.strerror})") from None
