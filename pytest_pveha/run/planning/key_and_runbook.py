"""Requirements of a run besides the site: a key that signs its evidence."""

import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from pytest_pveha.base.errors import PvehaError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.logbook.evidence.seal import NO_KEY
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.run.planning.answer import PreflightAnswer

Key = Callable[[Path], Path | None]
"""Returns the path of the signing key; writes it into that folder if it isn't in a file. None if there is no key."""


def ask_papers(inventory: InventoryFile, key: Key, *, unnamed: bool = False) -> Iterator[PreflightAnswer]:
    """Yield whether the evidence can be signed, if the inventory or the command line names a key.

    Args:
        unnamed: also warn if there is no signing key.
    """
    signs = ask_signature(inventory, key)
    if signs is None and unnamed:
        yield PreflightAnswer("no", "The evidence won't be signed", NO_KEY, blocks=False, warns=True)
    if signs is not None:
        saw = signs.saw if signs.verdict == "yes" else f"not yet: {signs.saw}"
        yield PreflightAnswer(signs.verdict, "The evidence will be signed", saw, blocks=must_sign(inventory))


def must_sign(inventory: InventoryFile) -> bool:
    """Return whether a run may only start if it can sign."""
    return inventory.model.evidence.signing_key is not None


def ask_signature(inventory: InventoryFile, key: Key) -> Answer | None:
    """Return whether that key can sign, by a test signature; None if there is no key."""
    try:
        with tempfile.TemporaryDirectory(prefix="pveha-") as place:
            path = key(Path(place))
            if path is None:
                return None
            identity = inventory.model.evidence.signer or sshsig.owner(path)
            sshsig.allowed_signers(identity, path)
            sshsig.sign(b"pveha check", path)
    except (PvehaError, OSError) as error:
        return no(str(error))
    return yes(f"by {identity}")
