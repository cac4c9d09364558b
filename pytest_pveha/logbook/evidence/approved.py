"""Checks a run's second signature: it must be under the plan that armed the run, by the approver that the run names."""

import hashlib
import json
from pathlib import Path
from typing import Any, Final

from pytest_pveha.base.errors import BadSignature
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.manifest import SealFinding, is_plain_file

NAMESPACE: Final = "pveha-approval"
SUFFIX: Final = ".approval"
PLAN: Final = "approved-plan.json"
"""The approved plan's file name in a run folder. Its signature has the same name with SUFFIX."""

OWN_KEY: Final = "but it proves only that the holder of that key signed: compare the key with the approver's own"


def check_approval(run_dir: Path, approvers: str | None) -> tuple[list[str], list[SealFinding]]:
    """Verify the signature of the approved plan. Return the report's lines, and the findings; one of them is empty.

    Args:
        approvers: who may approve, as the text of an allowed_signers file that the reader didn't get with the run.
    """
    approval = _approval(run_dir)
    plan = run_dir / PLAN
    signature = run_dir / f"{PLAN}{SUFFIX}"
    if approval is None:
        return [], _findings_without_approval([plan, signature], is_expected=approvers is not None)
    if missing := [path.name for path in (plan, signature) if not is_plain_file(path)]:
        return [], [SealFinding("approval", name, "is missing, but the run names an approval") for name in missing]
    approver = str(approval.get("approved_by"))
    key = str(approval.get("key"))
    plan_content = plan.read_bytes()
    if approval.get("plan_digest") != (digest := f"sha256:{hashlib.sha256(plan_content).hexdigest()}"):
        text = f"has the digest {digest}, but the approved plan has {approval.get('plan_digest')}"
        return [], [SealFinding("approval", plan.name, text)]
    try:
        _verify(plan_content, signature.read_bytes().decode("utf-8", errors="replace"), key, approver, approvers)
    except BadSignature as error:
        return [], [SealFinding("approval", signature.name, str(error))]
    trust_remark = OWN_KEY if approvers is None else "and the given approvers include this person"
    return [f"approval   plan {digest}, approved by {approver} with {key}: the signature is valid, {trust_remark}"], []


def _findings_without_approval(files: list[Path], *, is_expected: bool) -> list[SealFinding]:
    """Return the findings for a run that names no approval: it has an approval's files, or the reader expects one."""
    if leftover := [path.name for path in files if path.exists() or path.is_symlink()]:
        return [SealFinding("approval", name, "exists, but the run names no approval") for name in leftover]
    if is_expected:
        return [SealFinding("approval", "verdict.json", "names no approval, but one is expected")]
    return []


def _verify(plan: bytes, signature: str, key: str, approver: str, approvers: str | None) -> None:
    """Raise BadSignature unless ``key`` has signed the plan and, if ``approvers`` are given, is the approver's key."""
    signing_key = sshsig.intact(plan, signature, namespace=NAMESPACE).fingerprint
    if signing_key != key:
        raise BadSignature(f"made by {signing_key}, but the run names {key}")
    if approvers is None:
        return
    names = sshsig.signers(plan, signature, approvers, namespace=NAMESPACE)
    if approver not in names and not any(sshsig.matches(name, approver) for name in names):
        raise BadSignature(f"signed by {', '.join(names)}, but the run names {approver}")


def _approval(run_dir: Path) -> dict[str, Any] | None:
    """Return the approval in verdict.json. ``verify_run`` compares verdict.json with the journal."""
    try:
        approval = json.loads((run_dir / "verdict.json").read_bytes()).get("approval")
    except OSError, ValueError, AttributeError, RecursionError:
        return None
    return approval if isinstance(approval, dict) else None
