"""The manifest: the SHA-256 of every file of a run folder, in the format of ``sha256sum -c``.

It doesn't list the files that are written after it: itself, its signature with the allowed signers, and its timestamp
with the authority's certificates.
"""

import hashlib
import json
import os
import re
import stat
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.sealed_folders import INCIDENT as INCIDENT
from pytest_pveha.base.sealed_folders import JOURNAL
from pytest_pveha.base.sealed_folders import MANIFEST as MANIFEST
from pytest_pveha.base.sealed_folders import RECORD as RECORD
from pytest_pveha.base.whole_files import sync_folder, write_whole
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.logbook.upgrade.sealed_journal import Extended, extension

SIGNATURE = "MANIFEST.sig"
ALLOWED_SIGNERS = "allowed_signers"
SIMULATED = "SIMULATED"
TIMESTAMP = "MANIFEST.tsr"
AUTHORITY = "timestamp_ca.pem"
"""The certificates of the authority that made the timestamp."""
UNLISTED = frozenset({MANIFEST, SIGNATURE, ALLOWED_SIGNERS, TIMESTAMP, AUTHORITY})
"""Files at the top of the run folder that the manifest does not list."""

RENDERED = ".report"
"""How the name of a folder ends that ``pveha report`` writes beside a sealed run folder."""

INCIDENTS = "incidents"
"""The folder beside a site's runs that has the sealed folders of ``pveha incident``."""
RECORDS = "acceptance"
"""The same for ``pveha acceptance``."""
SOURCES = "SOURCES"
"""A record's checksums of the manifests that it rests on, for ``sha256sum -c``."""

SIMULATED_TEXT = (
    "SIMULATED\n"
    "This run was made against a simulated site. It proves that the tests work, but nothing about a real cluster.\n"
)

_LITTER = re.compile(r"(.*/)?(\.DS_Store|\._[^/]*|Thumbs\.db|[Dd]esktop\.ini|\.directory)")
"""What file managers leave in each folder that they show. A seal neither lists nor misses it."""
_READ = frozenset({JOURNAL, RECORD, INCIDENT, SOURCES, SIMULATED, "verdict.json", "environment.json", "inputs.json"})
"""The files that results are read from. One that the seal doesn't list is damage, and no harmless addition."""

_LINE = re.compile(r"([0-9a-f]{64})  ([^\x00-\x1f\x7f\\]+)")
_UNPRINTABLE = re.compile(r"[\x00-\x1f\x7f\\\ud800-\udfff]")

Kind = Literal[
    "missing",
    "changed",
    "extra",
    "refused",
    "malformed",
    "signature",
    "verdict",
    "measure",
    "record",
    "unsigned",
    "approval",
    "timestamp",
]


@dataclass(frozen=True, slots=True)
class SealFinding:
    """One deviation of a run folder from its seal."""

    kind: Kind
    path: str
    text: str

    def __str__(self) -> str:
        return f"{self.path}: {self.text}"


def write_manifest(run_dir: Path) -> Path:
    """Write MANIFEST, sync it to the disk, and return its path. Raises as ``new_manifest`` does."""
    write_durably(run_dir / MANIFEST, new_manifest(run_dir))
    return run_dir / MANIFEST


def new_manifest(run_dir: Path) -> bytes:
    """Remove an earlier MANIFEST, and return the content of the new one: every file of the folder, sorted by path.

    A simulated run first gets the file ``SIMULATED``, so that the seal shows it: the format has no comments.

    Raises:
        EvidenceError: it is not a run folder, or it contains what a manifest can't list: a link, a device, or a name
            with a control character or a backslash.
    """
    simulated = says_simulated(run_dir)
    # an old file may be stale, or a link out of the folder: replace it, and never write through it
    for name in (MANIFEST, SIMULATED):
        (run_dir / name).unlink(missing_ok=True)
    if simulated:
        write_durably(run_dir / SIMULATED, SIMULATED_TEXT)
    files, refused = _walk(run_dir)
    if refused:
        raise EvidenceError(
            "cannot seal "
            + "; ".join(f"{str(run_dir / finding.path)!r}: {finding.text}" for finding in refused)
            + ": remove or rename, then seal again"
        )
    return "".join(f"{digest(run_dir / path)}  {path}\n" for path in files).encode()


def check_sealed_files(run_dir: Path) -> list[SealFinding]:
    """Return what ``check_manifest`` does, without added files. Those, such as a scan of the paper, void no result."""
    return [finding for finding in check_manifest(run_dir) if not _is_addition(finding)]


def _is_addition(finding: SealFinding) -> bool:
    # a link in the place of a sealed file has a second finding, "missing"
    is_ours = finding.path in _READ or finding.path.startswith(MANIFEST)
    return finding.kind in ("extra", "refused") and not is_ours


def check_manifest(run_dir: Path) -> list[SealFinding]:
    """Return every difference between the folder and its MANIFEST, except a heal's lines after the sealed journal.

    This opens no file outside the folder: a listed path that leads out of it is a finding.
    """
    manifest = run_dir / MANIFEST
    if not is_plain_file(manifest):
        return [SealFinding("missing", MANIFEST, "is missing: this run was never sealed, or somebody removed the file")]
    listed, findings = _parse(manifest.read_bytes())
    files, refused = _walk(run_dir)
    findings += refused
    present_files = set(files)
    for path, sealed in listed.items():
        if path not in present_files:
            findings.append(SealFinding("missing", path, "is in the manifest, but is not a plain file in the folder"))
        elif digest(run_dir / path) != sealed:
            # a journal is intact if the part before a heal's lines has the digest
            if path == JOURNAL and extension(run_dir / path, sealed):
                continue
            findings.append(SealFinding("changed", path, "was changed after the run was sealed (its SHA-256 differs)"))
    findings += [
        SealFinding("extra", path, "was added after the seal, so nobody vouches for it. Move it out of the folder")
        for path in files
        if path not in listed
    ]
    return findings


def extended_by_heal(run_dir: Path) -> Extended | None:
    """Return the parts of the journal if a heal has appended lines after the seal; None for any other folder."""
    if not (is_plain_file(run_dir / MANIFEST) and is_plain_file(run_dir / JOURNAL)):
        return None
    try:
        listed, _ = _parse((run_dir / MANIFEST).read_bytes())
        return extension(run_dir / JOURNAL, listed.get(JOURNAL, ""))
    except OSError:  # whoever reads the folder next reports it
        return None


def read_as_sealed(run_dir: Path, *, tolerant_tail: bool = False) -> list[Line]:
    """Return the journal without the lines that a heal has appended after the seal. Raises EvidenceError."""
    if extended := extended_by_heal(run_dir):
        return extended.sealed
    return read(run_dir / JOURNAL, tolerant_tail=tolerant_tail)


def says_simulated(run_dir: Path) -> bool:
    """Return whether verdict.json, or else the journal's first line, says that the site was simulated.

    The folder of an incident or an acceptance record has neither, and says it in its own JSON file.

    Raises:
        EvidenceError: neither of them says it.
    """
    keys_by_file = {"verdict.json": ["simulated"], "journal.jsonl": ["data", "simulated"]}
    keys_by_file |= {name: ["simulated"] for name in (INCIDENT, RECORD)}
    for name, nested_keys in keys_by_file.items():
        path = run_dir / name
        if not is_plain_file(path):
            continue
        try:
            with path.open(encoding="utf-8") as stream:
                value = json.loads(stream.read() if name.endswith(".json") else stream.readline())
            for part in nested_keys:
                value = value[part]
        except ValueError, KeyError, TypeError, RecursionError:
            continue
        if isinstance(value, bool):
            return value
    raise EvidenceError(
        f"{run_dir}: neither verdict.json nor journal.jsonl says whether it was simulated; is this a run folder?"
    )


def document_in(folder: Path) -> str | None:
    """Return the name of the main file if the folder is an acceptance record or an incident; None for any other.

    A file that only the manifest lists counts too. A folder with a journal or a verdict is a run.
    """
    listed = _parse((folder / MANIFEST).read_bytes())[0] if is_plain_file(folder / MANIFEST) else {}
    names = ("journal.jsonl", "verdict.json", RECORD, INCIDENT)
    first = next((name for name in names if name in listed or os.path.lexists(folder / name)), None)
    return first if first in (RECORD, INCIDENT) else None


def is_litter(path: str) -> bool:
    return bool(_LITTER.fullmatch(path))


def is_plain_file(path: Path) -> bool:
    """Return whether the path is a regular file, and not a link to one."""
    try:
        return stat.S_ISREG(path.lstat().st_mode)
    except OSError:
        return False


def write_durably(path: Path, content: str | bytes) -> None:
    """Write the file, and sync it and its directory to the disk. An existing file or link is replaced."""
    write_whole(path, content if isinstance(content, bytes) else content.encode(), of_seal=path.name in UNLISTED)
    sync_folder(path.parent)


def _walk(run_dir: Path) -> tuple[list[str], list[SealFinding]]:
    """Return the paths of the folder's regular files, sorted, and a finding for everything that it must not contain."""
    files: list[str] = []
    refused: list[SealFinding] = []
    for path, mode in _entries(run_dir, ""):
        if is_litter(path):
            continue
        if _UNPRINTABLE.search(path):
            refused.append(
                SealFinding(
                    "refused",
                    ascii(path)[1:-1],
                    "its name has a control character, a backslash or a byte that is not UTF-8",
                )
            )
        elif stat.S_ISLNK(mode):
            refused.append(
                SealFinding("refused", path, "is a symbolic link, but evidence must be in the folder itself")
            )
        elif not stat.S_ISREG(mode):
            refused.append(SealFinding("refused", path, "is neither a file nor a folder"))
        elif path not in UNLISTED:
            files.append(path)
    # code point order is UTF-8 byte order: the auditor's `LC_ALL=C sort` gives the same
    return sorted(files), sorted(refused, key=lambda finding: finding.path)


def _entries(folder: Path, prefix: str) -> Iterator[tuple[str, int]]:
    """Yield the path, after ``prefix``, and the mode of all but folders at any depth. Follows no link."""
    with os.scandir(folder) as entries:
        for entry in entries:
            mode = entry.stat(follow_symlinks=False).st_mode
            if stat.S_ISDIR(mode):
                yield from _entries(Path(entry.path), f"{prefix}{entry.name}/")
            else:
                yield prefix + entry.name, mode


def _parse(raw: bytes) -> tuple[dict[str, str], list[SealFinding]]:
    """Return path → digest, and a finding for each line that ``write_manifest`` wouldn't write."""
    listed: dict[str, str] = {}
    findings: list[SealFinding] = []
    try:
        text = raw.decode("utf-8")
    except UnicodeDecodeError:
        return {}, [SealFinding("malformed", MANIFEST, "is not UTF-8")]
    if not text.endswith("\n"):
        findings.append(SealFinding("malformed", MANIFEST, "is incomplete: its last line has no end"))
    # not splitlines: for sha256sum, U+2028 and similar characters end no line
    for number, line in enumerate(text.removesuffix("\n").split("\n"), start=1):
        where = f"{MANIFEST}:{number}"
        match = _LINE.fullmatch(line)
        if match is None:
            findings.append(SealFinding("malformed", where, "is not '<sha256>  <path>'"))
        elif _escapes(match[2]):
            findings.append(SealFinding("refused", where, f"{match[2]!r} leads out of the run folder"))
        elif match[2] in UNLISTED or match[2] in listed:
            findings.append(SealFinding("malformed", where, f"{match[2]!r} may not be listed here, or is listed twice"))
        elif not is_litter(match[2]):
            listed[match[2]] = match[1]
    return listed, findings


def _escapes(path: str) -> bool:
    return any(part in {"", ".", ".."} for part in path.split("/"))


def digest(path: Path) -> str:
    with path.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()
