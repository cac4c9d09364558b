"""Verifies a run folder: its files are as sealed, the signer is known, and the journal gives the verdict."""

import re
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from pytest_pveha.base.errors import BadSignature, EvidenceError
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.approved import check_approval
from pytest_pveha.logbook.evidence.handed_over import came_with
from pytest_pveha.logbook.evidence.manifest import (
    ALLOWED_SIGNERS,
    INCIDENTS,
    MANIFEST,
    RECORD,
    SIGNATURE,
    SIMULATED,
    SOURCES,
    SealFinding,
    check_manifest,
    check_sealed_files,
    digest,
    extended_by_heal,
    is_plain_file,
    says_simulated,
)
from pytest_pveha.logbook.evidence.timestamp import check_timestamp
from pytest_pveha.logbook.rules_version import other_rules, rules_of

UNSIGNED = "this folder isn't signed, so anybody could have changed it and listed new checksums"
NO_SIGNER = (
    "anybody can change a folder and sign it again. Ask its owner for the public key or its fingerprint, and add "
    "--allowed-signers FILE or --fingerprint FINGERPRINT"
)
OTHER_SIGNER = (
    "it is signed with a key that you didn't allow, and whoever changes a folder can sign it again. Don't rely on it, "
    "unless its owner confirms that key"
)
CAME_WITH_IT = (
    "{file} came with the evidence, so whoever changed that could have replaced it too. Get it from its owner, and "
    "keep it outside of the reports"
)

_LARGEST_CHANGED = 64 * 2**20
"""The bytes up to which we still parse a changed file, to tell what differs. A bad copy can have any size."""

_SOURCE = re.compile(rf"^([0-9a-f]{{64}})  \.\./\.\./((?:{INCIDENTS}/)?[^./\0\n][^/\0\n]*)/{MANIFEST}$", re.M)


@dataclass(frozen=True, slots=True)
class VerifyReport:
    """The result of verifying a run folder.

    ``ok`` only means that there are no findings, which also holds for a forgery that was sealed again. The answer for a
    reader is ``is_verified``.
    """

    ok: bool
    findings: tuple[SealFinding, ...]
    signer: str | None
    simulated: bool
    signed: bool
    lines: list[str]
    is_verified: bool = False
    """Whether there are no findings, and the key is one that the reader got by another way."""

    @property
    def cant_tell(self) -> bool:
        """Whether it isn't verified, although nothing shows a change."""
        return not self.is_verified and not _changes(self.findings)


@dataclass(slots=True)
class Recomputation:
    """What computing an acceptance record, or a run's pages, again has shown."""

    lines: list[str] = field(default_factory=list)
    findings: list[SealFinding] = field(default_factory=list)

    def says(self, topic: str, text: str) -> Recomputation:
        self.lines.append(f"{topic:<11}{text}")
        return self

    def fails(self, path: str, text: str) -> Recomputation:
        self.findings.append(SealFinding("record", path, text))
        return self

    def cant_tell(self, why: str) -> Recomputation:
        self.findings.append(SealFinding("measure", RECORD, why))
        return self.says("record", f"NOT COMPUTED AGAIN: {why}")


@dataclass(frozen=True, slots=True)
class _Seal:
    signed: bool
    line: str
    signer: str | None = None
    key: str = ""
    """The fingerprint of a good signature."""
    doubt: str = ""
    """Why the reader can't tell who sealed the folder."""
    findings: tuple[SealFinding, ...] = ()


def verify_run(
    run_dir: Path,
    *,
    allowed_signers: Path | None = None,
    fingerprint: str | None = None,
    identity: str | None = None,
    approvers: Path | None = None,
    timestamp_ca: Path | None = None,
    rejudge: Callable[[Path], bytes] | None,
    lacking: Callable[[Path], str] = lambda run_dir: "",
    recompute: Callable[[Path], Recomputation] | None = None,
    check_files: Callable[[Path], list[SealFinding]] = check_manifest,
) -> VerifyReport:
    """Verify the manifest, the signature and the verdict of a run folder. Its defects are findings, not errors.

    Today's judge may give another verdict to a run that was judged by other rules (``logbook.rules_version``). The
    report names that, and it is not a finding.

    Args:
        allowed_signers: an allowed_signers or ``.pub`` file. One that came with the folder confirms no signer.
        fingerprint: instead, that of the key which must have signed.
        identity: who must have signed; by default anybody in ``allowed_signers``.
        approvers: an allowed_signers file of those who may approve. If given, the run must have an approval.
        timestamp_ca: the certificates of the timestamp authority. If given, the run must have a timestamp.
        rejudge: returns the bytes of verdict.json that the folder's journal gives. None for an acceptance record or
            an incident, which have no journal.
        lacking: returns what this machine lacks to judge that journal as the run did; empty if nothing.
        recompute: computes an acceptance record, or a run's pages, again. Without it, only the seals are checked.
        check_files: compares the folder with its manifest.

    Raises:
        EvidenceError: ``run_dir`` is not a folder, or ``allowed_signers`` or ``approvers`` can't be read.
    """
    if not run_dir.is_dir():
        raise EvidenceError(f"{run_dir}: is not a folder; name a run folder, as in reports/latest")
    approvers_text = None if approvers is None else sshsig.read_allowed(approvers, "approvers")
    with ThreadPoolExecutor(1) as beside:  # check signatures with ssh-keygen while the journal is judged
        seal_check = beside.submit(_check_seal, run_dir, allowed_signers, fingerprint, identity)
        approval_check = beside.submit(check_approval, run_dir, approvers_text)
        timestamp_check = beside.submit(check_timestamp, run_dir, timestamp_ca)
        in_manifest = check_files(run_dir)
        if any(_is_too_large(run_dir, finding) for finding in in_manifest):
            return _only_files(in_manifest, seal_check.result())
        # each ``in_…`` has the findings about one part, and the name before it that part's lines in the report
        verdict, in_verdict = _check_verdict(run_dir, rejudge, lacking) if rejudge else _check_sources(run_dir)
        simulated, in_marker = _check_simulated(run_dir)
        seal = seal_check.result()
        (approval, in_approval) = approval_check.result()
        timestamp, in_timestamp = timestamp_check.result()
    again = recompute(run_dir) if recompute and not in_verdict else Recomputation()
    findings = (*in_manifest, *seal.findings, *in_timestamp, *in_verdict, *in_marker, *in_approval, *again.findings)
    lines = ["SIMULATED: this run was made against a simulated cluster, not a real one"] if simulated else []
    lines += [f"{_label(finding)}  {finding}" for finding in findings if finding.kind != "measure"]
    extended = extended_by_heal(run_dir)
    if not in_manifest:
        files = "every file but the journal" if extended else "every file"
        lines.append(f"manifest   INTACT: {files} is as listed in {MANIFEST}, and there is no other file")
    if extended:
        lines.append(f"journal    {extended}")
    lines.append(f"signature  {seal.line}")
    lines += timestamp
    lines += [f"{'verdict' if rejudge else 'sources':<11}{text}" for text in verdict]
    lines += [*again.lines, *approval]
    doubts = [seal.doubt] if seal.doubt else []
    for file in (allowed_signers, approvers, timestamp_ca):
        if file is not None and came_with(run_dir, file):
            doubts.append(CAME_WITH_IT.format(file=file))
    for finding in findings:
        if finding.kind == "measure":
            doubts.append(f"its result can't be computed again here: {finding.text}")
    lines = [_printable(line) for line in (*lines, _conclusion(findings, doubts, seal))]
    is_verified = not findings and not doubts
    return VerifyReport(not findings, findings, seal.signer, simulated, seal.signed, lines, is_verified)


def _is_too_large(run_dir: Path, finding: SealFinding) -> bool:
    return finding.kind == "changed" and (run_dir / finding.path).stat().st_size > _LARGEST_CHANGED


def _only_files(findings: list[SealFinding], seal: _Seal) -> VerifyReport:
    """Return the report about a folder whose files differ from the seal, and weren't read any further."""
    lines = [_printable(f"{_label(finding)}  {finding}") for finding in findings]
    lines.append(_conclusion(findings, [], seal))
    return VerifyReport(False, tuple(findings), seal.signer, False, seal.signed, lines)


def _label(finding: SealFinding) -> str:
    return "NOT AS COMPUTED" if finding.kind == "record" else "NOT AS SEALED"


def _printable(line: str) -> str:
    """Return the line with control characters escaped: a changed folder may contain any text."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in line)


def _changes(findings: Sequence[SealFinding]) -> list[SealFinding]:
    """Return the findings without those that only say what this machine can't compute."""
    return [finding for finding in findings if finding.kind != "measure"]


def _conclusion(findings: Sequence[SealFinding], doubts: Sequence[str], seal: _Seal) -> str:
    """Return the report's last line."""
    if changes := _changes(findings):
        return f"NOT VERIFIED: {len(changes)} finding{'s' if len(changes) > 1 else ''}; do not rely on this folder"
    if doubts:
        return f"CAN'T TELL: {doubts[0]}"
    return f"VERIFIED: sealed by {seal.signer}" if seal.signer else f"VERIFIED: sealed with the key {seal.key}"


def _check_seal(run_dir: Path, readers_signers: Path | None, fingerprint: str | None, identity: str | None) -> _Seal:
    """Verify the manifest's signature. A missing one is a finding only if the folder has traces of it."""
    allowed = None
    if readers_signers is not None:
        allowed = sshsig.with_owners(sshsig.read_allowed(readers_signers, "allowed signers"), identity)
    signature = run_dir / SIGNATURE
    if not is_plain_file(signature):
        if (run_dir / ALLOWED_SIGNERS).exists() or signature.is_symlink():
            missing = SealFinding("unsigned", SIGNATURE, "is missing, but a signature is expected")
            return _Seal(signed=False, line="missing", findings=(missing,))
        return _Seal(signed=False, line="none", doubt=UNSIGNED)
    try:
        if not is_plain_file(run_dir / MANIFEST):
            raise BadSignature("there is no MANIFEST that it could belong to")
        manifest = (run_dir / MANIFEST).read_bytes()
        armored = signature.read_bytes().decode()
        if fingerprint is not None:
            key = sshsig.intact(manifest, armored).fingerprint
            return _good(key, doubt="" if key == fingerprint else OTHER_SIGNER)
        if allowed is not None:
            return _by_readers_list(manifest, armored, allowed, identity)
        if not is_plain_file(run_dir / ALLOWED_SIGNERS):
            raise BadSignature("the run names no allowed signer; name them with --allowed-signers FILE")
        signer = _signer(manifest, armored, (run_dir / ALLOWED_SIGNERS).read_bytes().decode(), identity)
        return _good(sshsig.parse(armored).fingerprint, signer, doubt=NO_SIGNER)
    except (OSError, UnicodeDecodeError, BadSignature) as error:
        return _Seal(signed=True, line="invalid", findings=(SealFinding("signature", SIGNATURE, str(error)),))


def _by_readers_list(manifest: bytes, armored: str, allowed: str, identity: str | None) -> _Seal:
    """Return the seal of a good signature, whether or not the list has its key. Raises BadSignature."""
    try:
        sshsig.signers(manifest, armored, allowed)
    except BadSignature as refusal:
        key = sshsig.intact(manifest, armored).fingerprint
        return _Seal(signed=True, line=str(refusal), key=key, doubt=OTHER_SIGNER)
    return _good(sshsig.parse(armored).fingerprint, _signer(manifest, armored, allowed, identity))


def _good(key: str, signer: str | None = None, *, doubt: str = "") -> _Seal:
    """Return the seal of a good signature. Its line names the signer only if the reader's own list does."""
    by_whom = f" of {signer}" if signer and not doubt else ""
    return _Seal(signed=True, line=f"made with the key {key}{by_whom}", signer=signer, key=key, doubt=doubt)


def _signer(manifest: bytes, armored: str, allowed: str, identity: str | None) -> str:
    """Return who has signed the MANIFEST. Raises BadSignature unless that is an allowed signer, and ``identity``."""
    if identity is None:
        return sshsig.signers(manifest, armored, allowed)[0]
    sshsig.verify(manifest, armored, allowed, identity)
    return identity


def _check_verdict(
    run_dir: Path, rejudge: Callable[[Path], bytes], lacking: Callable[[Path], str]
) -> tuple[list[str], list[SealFinding]]:
    """Judge the journal again, and compare that with verdict.json. Return the report's lines, and the findings.

    A difference is no finding if the run was judged by other rules.
    """
    for name in ("journal.jsonl", "verdict.json"):
        if not is_plain_file(run_dir / name):
            return [], [SealFinding("verdict", name, "is missing, so the verdict cannot be checked")]
    try:
        new_verdict = rejudge(run_dir)
        remark = other_rules(rules_of(run_dir / "journal.jsonl"))  # empty if the run's rules are today's
    except MemoryError:
        raise
    except Exception as error:  # a changed journal may cause any error, and that is a finding
        return [], [SealFinding("verdict", "journal.jsonl", f"cannot be judged again: {error}")]
    if new_verdict == (run_dir / "verdict.json").read_bytes():
        same = "the journal, judged again, gives verdict.json byte for byte"
        return [same, *([f"the run was {remark}: both give the same verdict.json"] if remark else [])], []
    if remark:
        return [
            f"the run was {remark}. They give another verdict.json, which does not mean that anything was changed. To "
            "derive the sealed one again, use the version of pytest-pveha that wrote it"
        ], []
    if missing := lacking(run_dir):  # what this machine lacks to judge as the run did
        return [f"can't be derived here: {missing}"], [SealFinding("measure", "verdict.json", missing)]
    return [], [SealFinding("verdict", "verdict.json", "differs from what the journal gives when judged again")]


def _check_sources(record: Path) -> tuple[list[str], list[SealFinding]]:
    """Check that the sealed runs and incidents on which an acceptance record rests are unchanged.

    Returns the report's lines, and the findings. A folder that isn't there is no sign of a change.
    """
    if not is_plain_file(record / SOURCES):
        return [], []
    # a record is in SITE/acceptance/NAME
    site_folder = record.resolve().parent.parent
    sources = sources_of(record)
    absent = [name for name in sources if not (site_folder / name).is_dir()]
    findings = [
        SealFinding("changed", f"../../{name}", "was changed after the record was made of it")
        for name, sealed in sources.items()
        if name not in absent
        and (check_sealed_files(site_folder / name) or digest(site_folder / name / MANIFEST) != sealed)
    ]
    unchanged = len(sources) - len(absent) - len(findings)
    lines = [f"{unchanged} of the {len(sources)} sealed folders that it rests on are here and unchanged"]
    if absent:
        lines.append(f"NOT CHECKED, because they are not here: {', '.join(absent)}")
    return lines, findings


def sources_of(record: Path) -> dict[str, str]:
    """Return each folder that the record lists in SOURCES, relative to the site's → the digest of its manifest."""
    text = (record / SOURCES).read_text("utf-8", "replace") if is_plain_file(record / SOURCES) else ""
    return {name: sealed for sealed, name in _SOURCE.findall(text)}


def _check_simulated(run_dir: Path) -> tuple[bool, list[SealFinding]]:
    """Return whether the run was simulated, and a finding if the file SIMULATED and the run's own files disagree."""
    marked = is_plain_file(run_dir / SIMULATED)
    try:
        said = says_simulated(run_dir)
    except EvidenceError as error:
        return marked, [SealFinding("verdict", "verdict.json", str(error))]
    if marked != said:
        text = f"{'exists' if marked else 'is missing'}, but the run says that it was {'' if said else 'not '}simulated"
        return True, [SealFinding("verdict", SIMULATED, text)]
    return said, []
