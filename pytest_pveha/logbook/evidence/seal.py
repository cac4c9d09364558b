"""Seals a run folder, so that every later change to it can be seen."""

from pathlib import Path

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.manifest import (
    ALLOWED_SIGNERS,
    MANIFEST,
    SIGNATURE,
    TIMESTAMP,
    new_manifest,
    write_durably,
    write_manifest,
)

NO_KEY = "the inventory names no evidence.signing_key, and there is no --pveha-signing-key"
"""Why the evidence isn't signed if nobody was asked to sign it."""


def seal(run_dir: Path, key: Path | None, identity: str | None) -> str | None:
    """Write the folder's MANIFEST and, if there is a key, MANIFEST.sig and the key's allowed_signers line.

    An earlier signature and timestamp are removed first, so that they never stand beside a new manifest. Without
    an identity, the key's comment names the signer. Return the signer, or None without a key.

    Raises:
        EvidenceError: a manifest can't list the folder, or the key can't sign. Then the manifest stays, unsigned.
    """
    for name in (SIGNATURE, ALLOWED_SIGNERS, TIMESTAMP):
        (run_dir / name).unlink(missing_ok=True)
    if key is None:
        write_manifest(run_dir)
        return None
    content = new_manifest(run_dir)
    try:
        identity = identity or sshsig.owner(key)
        allowed = sshsig.allowed_signers(identity, key)
        signature = sshsig.sign(content, key)
    except EvidenceError:
        write_durably(run_dir / MANIFEST, content)
        raise
    write_durably(run_dir / ALLOWED_SIGNERS, allowed)
    write_durably(run_dir / SIGNATURE, signature)
    write_durably(run_dir / MANIFEST, content)  # last, so that a crash leaves no seal that lacks its signature
    return identity
