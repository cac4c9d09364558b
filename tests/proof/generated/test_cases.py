"""Whole cases from a seed. The oracle judges each of their commands; a case asserts nothing of its own.

By default the kept seeds are played. SEEDS=N or SEEDS=FIRST-LAST plays those instead. SEEDS_OF=update, quick or
night leaves out the seeds of the other commands. SEEDS_OF=bmcs keeps those that cut power at odd BMCs.
"""

import os
import shutil
import tempfile
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.proof.generated import kept_seeds
from tests.proof.generated.administrator import Administrator
from tests.proof.generated.cases import Case, draw_case
from tests.support import whole_run
from tests.support.warm_start import IN_PROCESS


def seeds() -> list[int]:
    first, _, last = os.environ.get("SEEDS", "").partition("-")
    asked = range(int(first), int(last or first) + 1) if first else kept_seeds.read()
    command = os.environ.get("SEEDS_OF")
    if command == "bmcs":
        return [case.seed for case in map(draw_case, asked) if case.odd_bmcs and case.cuts_power]
    return [seed for seed in asked if command is None or draw_case(seed).command == command]


@pytest.mark.proof
@pytest.mark.parametrize("seed", seeds(), ids="seed-{}".format)
def test_case(seed: int) -> None:
    _report(play(seed))


@pytest.mark.proof
def test_new_case(new_seed: int) -> None:
    """The proof fills the rest of its time with these."""
    _report(play(new_seed))


def _report(idle: str) -> None:
    if idle:
        pytest.skip(f"the promises were kept, but {idle}")


def play(seed: int) -> str:
    """Play the case of that seed, and return why it showed less than it was drawn for; empty if it didn't.

    If it fails, keep the seed and the case's files, and raise AssertionError.
    """
    case = draw_case(seed)
    with patch.dict(os.environ, IN_PROCESS), whole_run.place() as here:
        try:
            return _played(case, here)
        except Exception as error:
            kept_seeds.keep(seed, str(case))
            files = _copy(seed, here)
            raise AssertionError(
                f"seed {seed}: {case}\n{error}\nfiles: {files}\nagain: make proof SEED={seed}"
            ) from error


def _played(case: Case, here: whole_run.Place) -> str:
    """Raise if the case breaks a promise. A kept seed must also still do what it was kept for."""
    kept = kept_seeds.read().get(case.seed)
    if kept and kept != str(case):
        raise AssertionError(f"This seed was kept for another case. Find a new seed for: {kept}")
    idle = Administrator(case, here).play()
    if kept and idle:
        raise AssertionError(f"This kept seed is idle, because {idle}. Find a new seed for its case.")
    return idle


def _sockets(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if Path(folder, name).is_socket()]


def _copy(seed: int, here: whole_run.Place) -> str:
    folder = tempfile.mkdtemp(prefix=f"pveha-case-{seed}-")
    shutil.copytree(here.folder, folder, symlinks=True, ignore=_sockets, dirs_exist_ok=True)
    return folder
