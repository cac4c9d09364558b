"""The register of runs that still lack their seal. It keeps what ``pveha heal`` needs to seal one after a crash."""

import fcntl
import glob
import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, BinaryIO, Final

from pytest_pveha.base.sealed_folders import JOURNAL
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.logbook.private_files import private_directory, state_home
lazy from pytest_pveha.logbook.journal import being_written
lazy from pytest_pveha.logbook.open_runs import open_runs
lazy from pytest_pveha.terms.completeness import NextStep

_UNSEALED: Final = ".unsealed"
_UNTOLD: Final = ".untold"
"""The suffix of a run that its supervisor has sealed. Nobody has been shown the command for its rest yet."""


@dataclass(frozen=True, slots=True)
class UnsealedRun:
    """What only the run's own process knew."""

    folder: Path
    plan: Mapping[str, Any]
    environment: Mapping[str, Any]
    """environment.json, as far as it is known when the run begins."""
    signing_key: Path | None
    """The key that the command line named."""
    working_directory: Path
    rest: Sequence[NextStep]
    """How to go on if tests are left."""
    signing: Sequence[NextStep]
    """How to go on if none is."""

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> UnsealedRun:
        """Parse a stored entry of a run that lacks its seal. LookupError or TypeError if something else wrote it."""
        run = cls(**stored)
        return replace(
            run,
            folder=Path(run.folder),
            signing_key=Path(run.signing_key) if run.signing_key else None,
            working_directory=Path(run.working_directory),
            rest=[NextStep(step["text"], tuple(step["commands"])) for step in stored["rest"]],
            signing=[NextStep(step["text"], tuple(step["commands"])) for step in stored["signing"]],
        )


class UnsealedRuns:
    """One site's entries. A run that is alive holds a lock on its entry."""

    def __init__(self, site: str, environ: Mapping[str, str] = os.environ) -> None:
        self.state_dir = state_home(environ) / "unsealed" / open_runs(site, environ).state_dir.name
        self._held: BinaryIO | None = None

    def add(self, run: UnsealedRun) -> None:
        """Register this process's run, and lock its entry until ``remove`` or the process's end. Raises OSError."""
        private_directory(self.state_dir)
        # these entries are of sealed runs, kept only to tell the user how to go on; a new run makes that obsolete
        for untold in self.state_dir.glob(f"*{_UNTOLD}"):
            untold.unlink()
        entry = self._entry(run.folder)
        draft = entry.with_suffix(".new")
        write_whole(draft, json.dumps(asdict(run), default=str).encode(), 0o600)
        self._held = draft.open("rb")
        fcntl.flock(self._held, fcntl.LOCK_EX)  # before it gets its name, so that no heal takes it for abandoned
        draft.replace(entry)

    def abandoned(self) -> list[UnsealedRun]:
        """Return the runs whose process has ended and whose folder is still there, oldest first."""
        runs = []
        for entry in sorted([*self.state_dir.glob(f"*{_UNSEALED}"), *self.state_dir.glob(f"*{_UNTOLD}")]):
            if being_written(entry):  # a run that is alive holds a lock on its entry
                continue
            # a run with an unreadable entry stays unsealed, and the acceptance record names it
            with suppress(OSError, ValueError, LookupError, TypeError):
                runs.append(UnsealedRun.from_json(json.loads(entry.read_bytes())))
        return [run for run in runs if run.folder.is_dir()]

    def is_alive(self, folder: Path) -> bool:
        return being_written(self._entry(folder))

    def keep_untold(self, folder: Path) -> None:
        """Keep a sealed run's entry only for the next ``pveha heal``, which prints how to go on."""
        with suppress(OSError):  # an entry that stays only repeats a message
            self._entry(folder).replace(self._entry(folder, _UNTOLD))

    def remove(self, folder: Path) -> None:
        """Remove the run's entry. Idempotent."""
        for suffix in (_UNSEALED, _UNTOLD):
            with suppress(OSError):
                self._entry(folder, suffix).unlink()
        self.let_go()

    def let_go(self) -> None:
        """Unlock the entry of this process's run. Idempotent."""
        if self._held is not None:
            self._held.close()
            self._held = None

    def _entry(self, folder: Path, suffix: str = _UNSEALED) -> Path:
        return self.state_dir / f"{folder.name}{suffix}"


def awaits_seal(folder: Path) -> bool:
    """Return whether the register of any site has this run. Only destructive runs are registered."""
    return bool(_entries_of(folder))


def is_in_progress(folder: Path) -> bool:
    """Return whether a run or a heal is still at work in this folder. A run closes its journal before it seals."""
    return any(map(being_written, (folder / JOURNAL, *_entries_of(folder))))


def _entries_of(folder: Path) -> list[Path]:
    return list(state_home(os.environ).glob(f"unsealed/*/{glob.escape(folder.name)}{_UNSEALED}"))


def has_any_entry(environ: Mapping[str, str]) -> bool:
    """Return whether this user has a run of any site that may need healing or sealing."""
    return any(state_home(environ).glob("open/*/*")) or any(state_home(environ).glob(f"unsealed/*/*{_UNSEALED}"))
