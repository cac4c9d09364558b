"""Checks a run's second signature: it must be under the plan that armed the run, by the approver that the run names."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path
from typing import Any, Final

from pytest_pveha.errors import BadSignature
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
    plan, signature = run_dir / PLAN, run_dir / f"{PLAN}{SUFFIX}"
    if approval is None:
        leftover = [path.name for path in (plan, signature) if path.exists() or path.is_symlink()]
        findings = [SealFinding("approval", name, "exists, but the run names no approval") for name in leftover]
        if approvers is not None and not leftover:
            findings.append(SealFinding("approval", "verdict.json", "names no approval, but one is expected"))
        return [], findings
    if missing := [path.name for path in (plan, signature) if not is_plain_file(path)]:
        return [], [SealFinding("approval", name, "is missing, but the run names an approval") for name in missing]
    approver, key = str(approval.get("approved_by")), str(approval.get("key"))
    plan_content = plan.read_bytes()
    if approval.get("plan_digest") != (digest := f"sha256:{hashlib.sha256(plan_content).hexdigest()}"):
        text = f"has the digest {digest}, but the approved plan has {approval.get('plan_digest')}"
        return [], [SealFinding("approval", plan.name, text)]
    try:
        armored = signature.read_bytes().decode("utf-8", errors="replace")
        signing_key = sshsig.intact(plan_content, armored, namespace=NAMESPACE).fingerprint
        if signing_key != key:
            raise BadSignature(f"made by {signing_key}, but the run names {key}")
        if approvers is not None:
            names = sshsig.signers(plan_content, armored, approvers, namespace=NAMESPACE)
            if approver not in names and not any(sshsig.matches(name, approver) for name in names):
                raise BadSignature(f"signed by {', '.join(names)}, but the run names {approver}")
    except BadSignature as error:
        return [], [SealFinding("approval", signature.name, str(error))]
    trust_remark = OWN_KEY if approvers is None else "and the given approvers include this person"
    return [f"approval   plan {digest}, approved by {approver} with {key}: the signature is valid, {trust_remark}"], []


def _approval(run_dir: Path) -> dict[str, Any] | None:
    """Return the approval in verdict.json. ``verify_run`` compares verdict.json with the journal."""
    try:
        approval = json.loads((run_dir / "verdict.json").read_bytes()).get("approval")
    except (OSError, ValueError, AttributeError, RecursionError):
        return None
    return approval if isinstance(approval, dict) else None
