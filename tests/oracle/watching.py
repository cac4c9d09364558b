"""Finds the records that one command has written below a folder, and asks each promise about them."""

import contextlib
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from ruamel.yaml import YAML

from tests.oracle import (
    accepted,
    announced,
    claims,
    copies,
    failed_entries,
    figures,
    one_story,
    pages,
    sealed,
    settings,
    standby,
    whole,
    writes,
)
from tests.oracle.records import Command, Run, journals_of, lines_of
from tests.oracle.truth import Truth, is_ours
from tests.oracle.violation import Broken, Violation

PROMISES = (announced, whole, figures, claims, writes, accepted, settings, copies, standby, one_story)
_INVENTORY = "--pveha-inventory"
_REFUSED = (4, 6)
"""The exit codes with which ``pveha heal`` says that it couldn't begin."""
_INTERNAL_ERROR = 3
_PLANTED_ERRORS = ("BugInTheTest", "Unrecorded")
"""The exceptions that the kill matrix raises inside a run."""
_JUDGED = (0, 1, 9, 10)
"""The exit codes that need a verdict."""


class Unreadable(Exception):
    """A record that the oracle needs is missing."""


def watch(folder: Path) -> Watch:
    """Note what the records below that folder hold before a command begins."""
    return Watch(folder)


def violations(command: Command) -> list[Violation]:
    return list(dict.fromkeys(found for promise in PROMISES for found in promise.check(command)))


def _has_crashed(exit_code: int, output: str) -> bool:
    shows_error = "INTERNALERROR" in output or "Traceback (most recent call last)" in output
    return (exit_code == _INTERNAL_ERROR or shows_error) and not any(name in output for name in _PLANTED_ERRORS)


class Watch:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._open = self._open_runs()
        self._journals = self._journal_sizes()
        self._sealed = sealed.folders(folder)
        self._truths = {path: (path.stat().st_mtime_ns, path.read_bytes()) for path in self._truth_files()}

    def check(
        self,
        words: Sequence[str],
        exit_code: int,
        output: str,
        *,
        healthy: bool = False,
        breaks: Mapping[str, str] | None = None,
    ) -> None:
        """Raise Broken if the command has broken a promise.

        Args:
            words: the arguments of ``pveha`` or of pytest.
            exit_code: -9 for a killed run. It may leave damage only while the register has it.
            healthy: the site is well configured, and has no defect or mishap. So the command must succeed, unless
                its record still lacks proofs.
            breaks: the code of each promise that the command must break, with the reason.
        """
        words = [str(word) for word in words]
        expected = breaks or {}
        try:
            command = self.command(words, exit_code, output)
            found = violations(command) if command else []
        except Unreadable as missing:
            found = [Violation("no-record", str(missing))]
        now_sealed = sealed.folders(self._folder)
        found += sealed.check(self._sealed, now_sealed)
        newly_sealed = sorted(now_sealed.keys() - self._sealed.keys())
        found += pages.check(newly_sealed, words, output, healthy=healthy)
        found += failed_entries.check(newly_sealed, exit_code, output)
        if _has_crashed(exit_code, output):
            found.append(Violation("crashed", f"The command ended with an internal error, and exit code {exit_code}."))
        if healthy and exit_code != 0 and not failed_entries.only_lacks_proofs(newly_sealed, exit_code):
            found.append(Violation("false-alarm", f"The site is healthy, and the exit code is {exit_code}."))
        if unexpected := [one for one in found if one.promise not in expected]:
            raise Broken(unexpected, f"{' '.join(words)}\n{output[-6000:]}")
        kept = expected.keys() - {one.promise for one in found}
        assert not kept, f"The command now keeps {', '.join(kept)}, so its test must no longer expect otherwise."

    def command(self, words: Sequence[str], exit_code: int, output: str) -> Command | None:
        """Return what is known about the command; None if it has neither made a run nor healed one."""
        must_heal = bool(self._open_runs())  # first, because a supervisor may still be at work
        sizes = self._journal_sizes()
        made = sorted(folder for folder in sizes.keys() - self._journals.keys() if sizes[folder])
        grown = {folder for folder, size in self._journals.items() if sizes.get(folder, size) != size}
        heals = "heal" in words[:1]
        if heals and made:  # it has rebuilt a run from the nodes' memory, and that run's own folder tells more
            made = []
            grown = set(self._journals)
        if "watch" in words[:1] or (heals and exit_code in _REFUSED):
            return None
        path = self._truth_file(bool(made or grown or (heals and self._open)))
        if path is None:
            if any((folder / "SIMULATED").exists() for folder in made) and exit_code in _JUDGED:
                raise Unreadable(f"The simulated site has left no truth.jsonl below {self._folder}.")
            return None
        content = path.read_bytes()
        truth = Truth(lines_of(content))
        if not truth.of("site_begins"):  # a planted defect has kept it from beginning
            if made:
                raise Unreadable(f"{path} doesn't say how the site began.")
            return None
        epoch = truth.beginning["epoch_utc"]
        run = Run.read(made[-1], epoch, truth.sleeps) if made else None
        known = self._known_lines(path, content, truth, run)
        first = max(known, run.settled(truth) if run else truth.number_at(0))
        if run is None and not heals:
            acts = [line for line in truth.lines[first:] if is_ours(line) and line["kind"] in ("setting", "request")]
            if acts and not grown and not self._open:
                raise Unreadable(f"The command has changed the site without a journal: {acts[0]}.")
            return None
        if run and exit_code in _JUDGED and (run.verdict is None or (run.faults and run.plan is None)):
            raise Unreadable(f"{made[-1]} lacks its verdict or its plan.")
        earlier = self._earlier((self._open | grown) & sizes.keys(), epoch) if known else []
        return Command(words, exit_code, output, self._inventory(words), truth, first, run, earlier, must_heal)

    def _known_lines(self, path: Path, content: bytes, truth: Truth, run: Run | None) -> int:
        """Return how many lines are from before the command. A new site with the same seed writes the same lines."""
        _, old = self._truths.get(path, (0, b""))
        count = old.count(b"\n")
        if not count or not content.startswith(old):
            return 0
        return count if run is None or run.spell.begin >= truth.lines[count - 1]["at"] else 0

    def _earlier(self, folders: set[Path], epoch: float) -> list[Run]:
        """Read these runs, and the updates that they have taken an unproven node over from."""
        runs = sorted((Run.read(folder, epoch) for folder in folders), key=lambda run: run.spell.begin)
        runs = [run for run in runs if run.journal]
        for folder in sorted(self._journals.keys() - folders, reverse=True) if runs and runs[0].updated_nodes else ():
            before = Run.read(folder, epoch)
            if "unproven" in before.updated_nodes.values() and before.at(before.journal[-1]) <= runs[0].spell.begin:
                runs.insert(0, before)
        return runs

    def _truth_file(self, has_a_run: bool) -> Path | None:
        """Return the record that has changed last. A command with a run to judge needn't have changed it."""
        times = {path: path.stat().st_mtime_ns for path in self._truth_files()}
        changed = [path for path, time in times.items() if has_a_run or time != self._truths.get(path, (0,))[0]]
        return max(changed, key=times.__getitem__, default=None)

    def _truth_files(self) -> Iterator[Path]:
        return self._folder.glob("*/pveha-*/*/truth.jsonl")

    def _journal_sizes(self) -> dict[Path, int]:
        folders = {path.resolve().parent for path in self._folder.rglob("journal.jsonl")}
        return {folder: sum(path.stat().st_size for path in journals_of(folder)) for folder in folders}

    def _open_runs(self) -> set[Path]:
        folders = set()
        for entry in self._folder.glob("state/open/*/*.json"):
            with contextlib.suppress(FileNotFoundError):  # a supervisor has just healed it
                folders.add(Path(json.loads(entry.read_text())["run_dir"]))
        return folders

    def _inventory(self, words: Sequence[str]) -> dict:
        names = [word.removeprefix(f"{_INVENTORY}=") for word in words if word.endswith((".yml", ".yaml", ".json"))]
        if not names:
            raise Unreadable("The command's words name no inventory.")
        return YAML(typ="safe").load(self._folder / names[0])
