"""The owner of a simulated site, who vouches for its evidence."""

import tempfile
from pathlib import Path

from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.manifest import ALLOWED_SIGNERS, MANIFEST, SIGNATURE


def vouched_for(folder: Path) -> str:
    """Return the option with which ``pveha verify`` trusts the sealed folder's key. An unsigned one is signed first."""
    if not (folder / SIGNATURE).exists():
        with tempfile.TemporaryDirectory() as place:
            key = Path(place, "key")
            sshsig.throwaway_key(key, "owner")
            (folder / ALLOWED_SIGNERS).write_text(sshsig.allowed_signers("owner", key))
            (folder / SIGNATURE).write_text(sshsig.sign((folder / MANIFEST).read_bytes(), key))
    return f"--fingerprint={sshsig.parse((folder / SIGNATURE).read_text()).fingerprint}"
