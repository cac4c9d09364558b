"""Run the tool as a user does: pytest in a separate process, against its own simulated site."""

import atexit
import contextlib
import json
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from ruamel.yaml import YAML, YAMLError

from pytest_pveha.logbook.journal import Line, read
from tests import oracle
from tests.support import cpu_times, warm_start
from tests.support.true_plan import disagreements
from tests.support.warm_start import LIMIT, Ended, run_pytest

ROOT = Path(__file__).parents[2]
TEMPLATE = ROOT / "inventories" / "sim-3node.yml"

Breaks = Mapping[str, str] | None
"""The code of each promise that a command must break, with the reason."""


@dataclass(frozen=True)
class Place:
    """A private folder for state, runtime files and reports, so that tests disturb neither each other nor the user."""

    folder: Path

    @property
    def state(self) -> Path:
        return self.folder / "state"

    @property
    def reports(self) -> Path:
        return self.folder / "reports"

    @property
    def latest(self) -> Path:
        """The newest finished run's folder."""
        return (self.reports / "latest").resolve()

    @property
    def environment(self) -> dict[str, str]:
        """The environment for processes here, without what pytest, coverage or Jenkins set for the tests."""
        kept = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("PYTEST_", "PVEHA_", "COV_", "JENKINS_", "HUDSON_", "BUILD_", "PYTHONDONTWRITE"))
        }
        kept.update(PVEHA_STATE=str(self.state), PVEHA_RUNTIME=str(self.folder / "run"), PYTHONPATH=str(ROOT))
        kept["TMPDIR"] = str(self.folder)  # a killed process leaves its temporary files
        return kept

    def inventory(self, blocks: Mapping[str, Any] | None = None, *, canaries: bool = False, **simulator: Any) -> Path:
        """A copy of the embedded default's inventory with these blocks, and these keys in its simulator block.

        By default corosync has one link, and there are no bonds or named switches. To save time, guests are probed
        four times a second instead of ten, and the canaries are ordinary guests.
        """
        yaml = YAML()
        content = deepcopy(_template())
        del content["networks"], content["simulator"]["bonds"]
        for guest in content["guests"] if not canaries else ():
            guest.pop("canary", None)
        content["site"]["probes_per_second"] = 4
        content.update(blocks or {})
        content["simulator"].update({"links": 1, **simulator})
        content["simulator"] = dict(content["simulator"])  # without the comments, which a changed key would misplace
        path = self.folder / "site.yml"
        with path.open("w") as file:
            yaml.dump(content, file)
        return path

    def type(self, *words: str, healthy: bool = False, breaks: Breaks = None, limit: float = LIMIT) -> Ended:
        """Run ``pveha WORDS`` here, and hold it to the promises; see ``oracle.Watch.check``."""
        watch = oracle.watch(self.folder)
        done = warm_start.run("pytest_pveha", words, env=self.environment, cwd=self.folder, limit=limit)
        watch.check(words, done.returncode, done.output, healthy=healthy, breaks=breaks)
        return done

    def open_runs(self) -> list[Path]:
        """The register of runs that may have left something."""
        return sorted((self.state / "open").rglob("*.json"))

    @property
    def truth(self) -> list[dict[str, Any]]:
        """What really happened on the last site that ran here."""
        (path,) = self.folder.glob("run/*/*/truth.jsonl")
        return [json.loads(line) for line in path.read_text().splitlines()]

    def site_process(self) -> int | None:
        """The process of the site that runs here."""
        for path in self.folder.glob("run/*/*/site.json"):
            with contextlib.suppress(FileNotFoundError):  # it is just ending
                return int(json.loads(path.read_text())["pid"])
        return None


@cache
def _template() -> Any:
    return YAML().load(TEMPLATE.read_text())


@contextmanager
def place() -> Iterator[Place]:
    """Yield a new place; then end its site and remove it. Its path is short, because a socket's may have 107 bytes."""
    folder = Path(tempfile.mkdtemp(prefix="pv-", dir="/tmp"))
    here = Place(folder)
    try:
        yield here
    finally:
        if (process := here.site_process()) is not None:
            with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                cpu_times.add_process(process)
                os.kill(process, 15)
        shutil.rmtree(folder, ignore_errors=True)


@dataclass(frozen=True)
class Outcome:
    """The results of a run."""

    exit_code: int
    output: str
    folder: Path
    verdict: dict[str, Any] = field(repr=False)
    journal: list[Line] = field(repr=False)
    """The journal, with its hash chain verified."""
    truth: list[dict[str, Any]] = field(repr=False)
    """What really happened on the site."""

    def test(self, role: str) -> dict[str, Any]:
        """The verdict of the only test with that role."""
        (found,) = (test for test in self.verdict["tests"] if test["id"].endswith(f"[{role}]"))
        return dict(found)

    @property
    def junit(self) -> dict[str, ElementTree.Element]:
        """The cases of junit.xml by name."""
        cases = ElementTree.parse(self.folder / "junit.xml").iter("testcase")
        return {str(case.get("name")): case for case in cases}


def typed(inventory: Path, place: Place, *words: str, suites: Path | str = ROOT / "suites") -> list[str]:
    """Return pytest's arguments that run the suites against that inventory and print every step."""
    given = [f"--pveha-inventory={inventory}", f"--pveha-reports={place.reports}", "-m", "destructive", str(suites)]
    ours = [] if metadata.entry_points(group="pytest11", name="pveha") else ["-p", "pytest_pveha.plugin"]
    plain = [*ours, "-v", "-p", "no:cacheprovider", "-c", str(ROOT / "pyproject.toml")]
    if _planted(inventory):  # several tests may have to catch them, and the first must not stop the others
        plain.append("--pveha-keep-going")
    if not str(suites).startswith(str(ROOT / "suites")):
        plain += ["-o", "testpaths="]  # such a run need not list which tests of the suites it left out
    return [*plain, *given, *words]


def _planted(inventory: Path) -> list[str]:
    """Return the defects that the inventory plants; none if it can't be read."""
    with contextlib.suppress(OSError, YAMLError, LookupError, TypeError, UnicodeError):
        if "defects" in inventory.read_text():
            return list(YAML(typ="safe").load(inventory)["simulator"]["defects"])
    return []


def command(inventory: Path, place: Place, *words: str, suites: Path = ROOT / "suites") -> list[str]:
    """Return the whole command line of such a run."""
    return [sys.executable, "-m", "pytest", *typed(inventory, place, *words, suites=suites)]


def run(inventory: Path, place: Place, *words: str, suites: Path = ROOT / "suites", breaks: Breaks = None) -> Outcome:
    """Run the suites and return the results. Fails if the run leaves no verdict."""
    outcome = outcome_of(ended(inventory, place, *words, suites=suites, breaks=breaks), place)
    if os.environ.get("CORPUS"):
        from tests.corpus.journals import keep_planted  # it loads the simulator

        keep_planted(inventory, outcome.folder)
    return outcome


def ended(
    inventory: Path,
    place: Place,
    *words: str,
    suites: Path = ROOT / "suites",
    limit: float = LIMIT,
    breaks: Breaks = None,
) -> Ended:
    """Run the suites, hold the run to the promises, and return exit code and output, also without a verdict."""
    arguments = typed(inventory, place, *words, suites=suites)
    watch = oracle.watch(place.folder)
    done = run_pytest(arguments, env=place.environment, cwd=ROOT, limit=limit)
    watch.check(arguments, done.returncode, done.output, breaks=breaks)
    return done


def outcome_of(done: Ended, place: Place) -> Outcome:
    """Read the results of that run."""
    verdict = place.latest / "verdict.json"
    assert verdict.is_file(), f"the run left no verdict:\n{done.output}"
    journal = read(place.latest / "journal.jsonl")
    judged = json.loads(verdict.read_text())
    untrue = disagreements(journal, judged)
    assert not untrue, untrue
    return Outcome(done.returncode, done.output, place.latest, judged, journal, place.truth)


@cache
def healthy() -> tuple[Outcome, Place]:
    """Return a run of the power loss on a healthy site, and its place. Tests share it."""
    here = _KEPT.enter_context(place())
    return run(here.inventory(canaries=True), here, suites=ROOT / "suites" / "nodes" / "test_power_loss.py"), here


_KEPT = contextlib.ExitStack()
atexit.register(_KEPT.close)
