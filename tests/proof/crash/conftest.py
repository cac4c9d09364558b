"""What the tests of struck runs share."""

from collections.abc import Iterator

import pytest

from tests.support import whole_run
from tests.support.whole_run import Place

pytest.register_assert_rewrite("tests.proof.crash.aftermath", "tests.proof.crash.real_blows")


@pytest.fixture
def here(monkeypatch: pytest.MonkeyPatch) -> Iterator[Place]:
    """A private place for this process and those that it starts."""
    with whole_run.place() as place:
        for name in ("PVEHA_STATE", "PVEHA_RUNTIME"):
            monkeypatch.setenv(name, place.environment[name])
        yield place
