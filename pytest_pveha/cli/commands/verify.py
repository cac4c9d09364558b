"""``pveha verify``: check whether a run folder is unchanged since it was sealed, and who sealed it."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_pveha.cli.commands.judge import folder_of, judged, lacking_for
from pytest_pveha.cli.output import complain, prose
from pytest_pveha.errors import EvidenceError, UsageError

HOLDS, DOES_NOT_HOLD, CANT_TELL = 0, 1, 6


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "verify",
        help="check a run's seal, and judge it again",
        description=(
            "Checks that the files of a run folder are unchanged since they were sealed, who sealed them, and that the "
            "journal gives the verdict. Exit code 0: VERIFIED or INTACT; 6: the run used a site's own measure that "
            "isn't installed here; 1: anything else. "
            "docs/how-to/verify-evidence.md does the same with ssh-keygen and sha256sum alone."
        ),
    )
    parser.add_argument(
        "run_folder", metavar="RUN", type=Path, help="the folder of a run (reports/latest), a record or an incident"
    )
    parser.add_argument(
        "--allowed-signers",
        metavar="FILE",
        type=Path,
        help="who may sign: a .pub file, or ssh-keygen's list of allowed signers; obtained independently of the run",
    )
    parser.add_argument("--identity", metavar="ID", help="who must have signed; without it, any of the allowed signers")
    parser.add_argument(
        "--approvers",
        metavar="FILE",
        type=Path,
        help="who may approve, in the same format and also obtained independently; then an unapproved run fails",
    )
    parser.add_argument(
        "--timestamp-ca",
        metavar="FILE",
        type=Path,
        help="the certificates of the timestamp authority, obtained independently; then a run without timestamp fails",
    )
    parser.add_argument("--signed", action="store_true", help="also return exit code 1 if the run isn't signed")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Check a sealed folder's files and signatures, and judge its run again. Print the result; return the exit code."""
    from pytest_pveha.judge.verdict import dump
    from pytest_pveha.logbook.evidence.manifest import document_in
    from pytest_pveha.logbook.evidence.verify import verify_run

    given: Path = options.run_folder
    # a folder without its journal is a finding, not a usage error
    folder = given if given.is_dir() else folder_of(given)
    for option, path in (
        ("--allowed-signers", options.allowed_signers),
        ("--approvers", options.approvers),
        ("--timestamp-ca", options.timestamp_ca),
    ):
        if path is not None and not path.is_file():
            raise UsageError(f"{option} {path}: there is no such file")
    try:
        report = verify_run(
            folder,
            allowed_signers=options.allowed_signers,
            identity=options.identity,
            approvers=options.approvers,
            timestamp_ca=options.timestamp_ca,
            # an acceptance record or an incident has no journal
            rejudge=None if document_in(folder) else lambda run_folder: dump(judged(run_folder)),
            lacking=lacking_for,
        )
    except EvidenceError as error:
        raise UsageError(str(error)) from None
    for line in report.lines:
        prose(line)
    if (report.ok or report.cant_tell) and options.signed and not report.signed:
        complain("--signed: this run is not signed")
        return DOES_NOT_HOLD
    if report.ok:
        return HOLDS
    return CANT_TELL if report.cant_tell else DOES_NOT_HOLD
