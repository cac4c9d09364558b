"""The run that is open in this pytest session: the hooks open it, and the fixtures use it."""

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.run.run import Run

OPEN_RUN = pytest.StashKey[Run]()


def open_run(config: pytest.Config) -> Run:
    """Return the open run.

    Raises:
        UsageError: pytest was started without an inventory.
    """
    run = config.stash.get(OPEN_RUN, None)
    if run is None:
        raise UsageError("no run is open; these fixtures need --inventory FILE")
    return run
