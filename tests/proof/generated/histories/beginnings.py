"""Each site is accepted only once. Its histories are branches of that beginning."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from copy import deepcopy

from tests.proof.generated.histories import changes
from tests.proof.generated.histories.owner import JOB, Owner
from tests.proof.generated.histories.sites import RUNBOOK, SITES
from tests.support.lasting_site import lasting_site


class Beginnings(ExitStack):
    """Keeps the accepted sites until it is closed."""

    def __init__(self) -> None:
        super().__init__()
        self._owners: dict[str, Owner] = {}

    @contextmanager
    def accepted(self, name: str) -> Iterator[Owner]:
        """Yield the owner of a copy of that site. If the body fails, keep the site's files."""
        if name not in self._owners:
            self._owners[name] = self._accept(name)
        owner = deepcopy(self._owners[name])
        with owner.site.branch(), keeping_files(owner):
            yield owner

    def _accept(self, name: str) -> Owner:
        owner = Owner(self.enter_context(lasting_site(SITES[name])))
        (owner.site.folder / RUNBOOK).write_text("Call Anna.\n")
        with keeping_files(owner):
            owner.site.call(changes.prepare)
            owner.run(*JOB)
            owner.audit()
            owner.follow_advice()
        return owner


@contextmanager
def keeping_files(owner: Owner) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        kept = tempfile.mkdtemp(prefix="pveha-history-")
        sockets = shutil.ignore_patterns("baton", "resident")
        shutil.copytree(owner.site.folder, kept, symlinks=True, ignore=sockets, dirs_exist_ok=True)
        error.add_note(f"commands and output: {kept}/typed.txt")
        raise
