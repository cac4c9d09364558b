"""Logs every request to a site. Each protocol wraps its one request function in a ``Call``."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Self

from pytest_pveha.clock import SECOND, Clock
from pytest_pveha.handles.wire import redaction

_log = logging.getLogger("pytest_pveha.transcript")


class Call:
    """One request and its result. An exception that leaves the ``with`` block makes it a failed call."""

    def __init__(self, clock: Clock, protocol: str, target: str, request: str, *, changes: bool = False) -> None:
        self._clock = clock
        self.protocol = protocol
        self.target = target
        self.request = request
        self.changes = changes
        self.began = clock.now()
        self.result = ""
        self.reply: tuple[object, ...] = ()
        self.failed = False

    def answered(self, result: str, *reply: object, failed: bool = False) -> None:
        """Note the result, such as ``exit 0``, and the parts of the reply: bytes, text or parsed JSON."""
        self.result, self.reply, self.failed = result, reply, failed

    def exited(self, status: int | None, *reply: object, good: tuple[int, ...] = (0,)) -> None:
        """Note how a program ended. The status None means that we killed it."""
        self.answered(
            "killed at its deadline" if status is None else f"exit {status}", *reply, failed=status not in good
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is not None and not self.result:
            self.answered(str(error) or "no reply", failed=True)
        level = logging.INFO if self.changes or self.failed else logging.DEBUG
        if _log.isEnabledFor(level):
            seconds = (self._clock.now().mono - self.began.mono) / SECOND
            line = f"{self.protocol} {self.target}: {self.request} -> {self.result} ({seconds:.3f} s)"
            _log.log(level, "%s %s", self.began.iso(), redaction.scrub(line))


def note_bmc(target: str, identity: Mapping[str, str]) -> None:
    """Log a BMC's model and firmware."""
    _log.info(
        "%s: %s", target, ", ".join(f"{key} {identity.get(key)}" for key in ("manufacturer", "product", "firmware"))
    )
