"""A throw-away copy of the checkout, in which safeguards are removed and quick tests run."""

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib.util import cache_from_source
from pathlib import Path
from typing import Any

from tests.proof.safeguards import forks, outcomes
from tests.proof.safeguards.forks import Order
from tests.proof.safeguards.outcomes import Outcome
from tests.proof.safeguards.table import Removal

QUICK = "not (slow or reference or daemons or proof or night)"
"""The tests of ``make test``."""

type RunInFork = Callable[[Order], list[Outcome]]


class Tree:
    """A copy of the checkout in ``root``."""

    def __init__(self, root: Path) -> None:
        self.root = root.resolve()
        self._record = self.root / "outcomes.jsonl"
        self._log = self.root / "pytest.log"

    @classmethod
    def copied(cls, checkout: Path, root: Path) -> Tree:
        """Copy the files that git doesn't ignore, with their uncommitted changes and their bytecode."""
        words = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.check_output(words, cwd=checkout, text=True).split("\0")
        compiled = [cache_from_source(name) for name in names if name.endswith(".py")]
        for name in (*names, *compiled):
            if (checkout / name).is_file():
                (root / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(checkout / name, root / name)
        return cls(root)

    @property
    def output(self) -> str:
        """What pytest printed last."""
        return self._log.read_text(encoding="utf-8")

    @contextmanager
    def without(self, removal: Removal) -> Iterator[str]:
        """While open, the copy lacks that safeguard. Yields the original text of its file."""
        path = self.root / removal.file
        original = path.read_text(encoding="utf-8")
        _rewrite(path, removal.applied_to(original))
        try:
            yield original
        finally:
            _rewrite(path, original)

    def run(self, test: str) -> list[Outcome]:
        """Run the quick cases of that test in a new interpreter until one fails, and return how each ended."""
        self._record.write_bytes(b"")
        self._start_pytest(["--exitfirst", test]).wait()
        return self._outcomes()

    @contextmanager
    def collected(self, tests: Sequence[str]) -> Iterator[RunInFork]:
        """Collect the quick cases of these tests, and yield a function that runs some of them in a fork."""
        here, there = socket.socketpair()

        def run_in_fork(order: Order) -> list[Outcome]:
            self._record.write_bytes(b"")
            with suppress(ConnectionError):  # the collection has failed, so no test has an outcome
                here.sendall(json.dumps(order).encode() + b"\n")
                here.recv(1)
            return self._outcomes()

        with there:
            descriptor = there.fileno()
            words = ["-p", forks.__name__, *tests]
            process = self._start_pytest(words, {forks.CONNECTION: str(descriptor)}, pass_fds=[descriptor])
        with process, here:
            yield run_in_fork

    def _start_pytest(
        self, options: Sequence[str], variables: dict[str, str] | None = None, **how: Any
    ) -> subprocess.Popen[bytes]:
        environment = os.environ | {"PYTHONPATH": str(self.root), outcomes.RECORD: str(self._record)}
        environment |= variables or {}
        environment.pop("PYTHONDONTWRITEBYTECODE", None)  # each process would compile everything again
        words = [sys.executable, "-m", "pytest", "-q", "-W", "error", "--timeout=120", "--tb=short", "-m", QUICK]
        words += ["-p", "no:pytest-ansible", "-p", "no:cacheprovider", "-p", outcomes.__name__]
        words += [f"--basetemp={self.root}-tmp", *options]
        self._log.unlink(missing_ok=True)  # a pytest that still runs keeps the old file
        with self._log.open("w") as log:
            return subprocess.Popen(words, cwd=self.root, env=environment, stdout=log, stderr=log, **how)

    def _outcomes(self) -> list[Outcome]:
        return [Outcome(*json.loads(line)) for line in self._record.read_text(encoding="utf-8").splitlines()]


def _rewrite(path: Path, text: str) -> None:
    """Write the module, and delete its bytecode. Python misses a change that keeps the size within one second."""
    path.write_text(text, encoding="utf-8")
    for compiled in path.parent.glob(f"__pycache__/{path.stem}.*.pyc"):
        compiled.unlink()
