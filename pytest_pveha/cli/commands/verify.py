"""``pveha verify``: check who sealed a run or a record, that it is unchanged, and that its result follows."""

import argparse
import re
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.base.sealed_folders import JOURNAL, MANIFEST, RECORD
from pytest_pveha.cli.commands.judge import judged, lacking_for
from pytest_pveha.cli.output import complain, prose
lazy from pytest_pveha.acceptance.audit.recompute import recompute
lazy from pytest_pveha.acceptance.audit.run_pages import check_pages
lazy from pytest_pveha.base.extensions import load_usable
lazy from pytest_pveha.judge.verdict import dump
lazy from pytest_pveha.logbook.evidence.manifest import document_in
lazy from pytest_pveha.logbook.evidence.verify import Recomputation, verify_run

HOLDS = 0
DOES_NOT_HOLD = 1
CANT_TELL = 6


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "verify",
        help="check the seal of a record or a run, and compute it again",
        description=(
            "Checks that a folder's files are unchanged since they were sealed, who sealed them, and that a run's "
            "journal gives its verdict and pages. An acceptance record is computed again from the runs beside it. "
            "Exit code 0: VERIFIED, which needs a key or a fingerprint that didn't come with the folder; 1: it was "
            "changed; 6: can't tell, because a signature, its owner, a run or a package is missing. "
            "docs/how-to/verify-evidence.md checks the seal with ssh-keygen and sha256sum alone."
        ),
    )
    parser.add_argument(
        "run_folder",
        metavar="PATH",
        type=Path,
        help="the folder of a record, a run (reports/latest) or an incident, or a file in it, such as the PDF",
    )
    signer = parser.add_mutually_exclusive_group()
    signer.add_argument(
        "--allowed-signers",
        metavar="FILE",
        type=Path,
        help="who may sign: a .pub file, or ssh-keygen's list of allowed signers; obtained independently of the run",
    )
    signer.add_argument("--fingerprint", metavar="SHA256:…", help="instead: the key's fingerprint, from its owner")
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
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Check a sealed folder's files and signatures, and judge its run again. Print the result; return the exit code."""
    folder = _folder_of(options.run_folder)
    for option, path in (
        ("--allowed-signers", options.allowed_signers),
        ("--approvers", options.approvers),
        ("--timestamp-ca", options.timestamp_ca),
    ):
        if path is not None and not path.is_file():
            raise UsageError(f"{option} {path}: there is no such file")
    fingerprint = _fingerprint(options)
    try:
        document = document_in(folder)
        report = verify_run(
            folder,
            allowed_signers=options.allowed_signers,
            fingerprint=fingerprint,
            identity=options.identity,
            approvers=options.approvers,
            timestamp_ca=options.timestamp_ca,
            # an acceptance record or an incident has no journal
            rejudge=None if document else lambda run_folder: dump(judged(run_folder)),
            lacking=lacking_for,
            recompute={RECORD: _recompute, None: _check_pages}.get(document),
        )
    except EvidenceError as error:
        raise UsageError(str(error)) from None
    except MemoryError:
        complain(f"{folder}: CAN'T TELL, because one of its files is too large for this machine's memory")
        return CANT_TELL
    for line in report.lines:
        prose(line)
    if report.is_verified:
        return HOLDS
    return CANT_TELL if report.cant_tell else DOES_NOT_HOLD


def _fingerprint(options: argparse.Namespace) -> str | None:
    """Return the given fingerprint as ssh-keygen prints it. Raises UsageError if it is none."""
    if options.fingerprint is None:
        return None
    if options.identity is not None:
        raise UsageError("--identity needs --allowed-signers, because a fingerprint has no name")
    digits = options.fingerprint.strip().removeprefix("SHA256:")
    if not re.fullmatch(r"[A-Za-z0-9+/]{43}", digits):
        raise UsageError(
            f"--fingerprint {options.fingerprint}: expected SHA256: and 43 characters. Ask the signer for it; "
            "`ssh-keygen -lf KEY` prints it"
        )
    return f"SHA256:{digits}"


def _folder_of(given: Path) -> Path:
    """Return the folder that the path names or lies in. What a folder lacks is a finding, and no usage error."""
    if given.is_dir():
        return given
    if not given.exists():
        raise UsageError(f"{given}: does not exist; name a record or a run folder, as reports/latest")
    for folder in (given.parent, given.resolve().parent):  # the file may be a link into its folder
        if any((folder / name).exists() for name in (MANIFEST, JOURNAL, RECORD)):
            return folder
    raise UsageError(f"{given}: has no seal of its own, and lies in no sealed folder; get the folder that it came from")


def _check_pages(run_folder: Path) -> Recomputation:
    return check_pages(run_folder)


def _recompute(record: Path) -> Recomputation:
    load_usable(complain)  # runs may have used a site's own measures
    return recompute(record)
