"""A simulated site without a run: the product's own eyes and hands on it."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from pytest_pveha.observe.observer import Observer
from tests.support import whole_run


@contextmanager
def site(monkeypatch: pytest.MonkeyPatch, blocks: dict[str, Any] | None = None, **simulator: Any) -> Iterator[Observer]:
    """Eyes and hands on a simulated site of that kind."""
    with whole_run.place() as here:
        for name in ("PVEHA_STATE", "PVEHA_RUNTIME"):
            monkeypatch.setenv(name, here.environment[name])
        embedded = start(load(here.inventory(blocks, **{"boot_seconds": 40, **simulator})))
        clock = embedded.clock("looking")
        found = connect(embedded.inventory, clock)
        try:
            yield Observer(found, lambda kind, data: None)
        finally:
            found.close()
            clock.close()
            embedded.stop()
