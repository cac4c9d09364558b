"""A throw-away copy of the checkout, in which safeguards are removed and quick tests run."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.proof.safeguards import outcomes
from tests.proof.safeguards.outcomes import Outcome
from tests.proof.safeguards.table import Removal

QUICK = "not (slow or reference or daemons or proof or night)"
"""The tests of ``make test``."""


class Tree:
    """A copy of the checkout in ``root``."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.output = ""
        """What pytest printed last."""

    @classmethod
    def copied(cls, checkout: Path, root: Path) -> Tree:
        """Copy the files that git doesn't ignore, with their uncommitted changes."""
        words = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        for name in subprocess.check_output(words, cwd=checkout, text=True).split("\0"):
            if (checkout / name).is_file():
                (root / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(checkout / name, root / name)
        return cls(root)

    def twin(self, root: Path) -> Tree:
        """Copy this tree with its bytecode, so that the twin needn't compile anything."""
        shutil.copytree(self.root, root, symlinks=True)
        return Tree(root)

    @contextmanager
    def without(self, removal: Removal) -> Iterator[None]:
        """While open, the copy lacks that safeguard."""
        path = self.root / removal.file
        original = path.read_text(encoding="utf-8")
        _rewrite(path, removal.applied_to(original))
        try:
            yield
        finally:
            _rewrite(path, original)

    def run(self, tests: Sequence[str], *options: str) -> list[Outcome]:
        """Run the quick cases of these tests in a new process, and return how each ended."""
        record = self.root / "outcomes.jsonl"
        record.write_text("", encoding="utf-8")
        environment = os.environ | {"PYTHONPATH": str(self.root), outcomes.RECORD: str(record)}
        environment.pop("PYTHONDONTWRITEBYTECODE", None)  # each process would compile everything again
        words = [sys.executable, "-m", "pytest", "-q", "-W", "error", "--timeout=120", "--tb=short", "-m", QUICK]
        words += ["-p", "no:pytest-ansible", "-p", "no:cacheprovider", "-p", outcomes.__name__]
        words += [f"--basetemp={self.root}-tmp", *options, *tests]
        done = subprocess.run(words, cwd=self.root, env=environment, capture_output=True, text=True, check=False)
        self.output = done.stdout + done.stderr
        return [Outcome(*json.loads(line)) for line in record.read_text(encoding="utf-8").splitlines()]


def _rewrite(path: Path, text: str) -> None:
    """Write the module, and delete its bytecode. Python misses a change that keeps the size within one second."""
    path.write_text(text, encoding="utf-8")
    for compiled in path.parent.glob(f"__pycache__/{path.stem}.*.pyc"):
        compiled.unlink()
