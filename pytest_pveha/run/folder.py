"""The run folder of a pytest session: our evidence, and the reports of pytest-html and JUnit."""

import contextlib
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.results.comparison.baseline import NONE
from pytest_pveha.results.history import History
from pytest_pveha.run.result_files import ResultFiles, declared_key
from pytest_pveha.run.run import Run

_ENDS = (b"</html>", b"</testsuites>")
"""The last bytes of complete reports of pytest-html and JUnit."""


class RunFolder(ResultFiles):
    """Writes and seals the run folder. Until it exists, pytest-html and JUnit write to a temporary folder."""

    def __init__(self, config: pytest.Config, inventory: InventoryFile) -> None:
        """Have pytest's HTML and JUnit reports written for the run folder, in a temporary one unless the user asked."""
        typed = " ".join(["pytest", *map(str, config.invocation_params.args)])
        super().__init__(inventory, reports(config), given_key(config), typed)
        self._config = config
        self._withdrawn: list[tuple[str | None, object]] = []
        """Name and plugin of each reporter that ``withdraw`` has unregistered."""
        try:
            self._temporary = Path(tempfile.mkdtemp(prefix="pveha-"))
        except OSError as error:
            raise pytest.UsageError(
                f"no directory for temporary files can be written ({error.strerror}), so nothing was touched; make "
                f"room there, or set TMPDIR"
            ) from None
        config.add_cleanup(lambda: shutil.rmtree(self._temporary, ignore_errors=True))
        config.add_cleanup(self.unsealed.let_go)
        self._reports: dict[str, Path] = {}
        """A report's file name in the run folder → where its plugin writes it."""
        for name, option in (("pytest.html", "htmlpath"), ("junit.xml", "xmlpath")):
            path = self._report_path_for(option, self._temporary / name)
            if path is not None:
                self._reports[name] = path
        if self._reports.get("pytest.html") == self._temporary / "pytest.html":  # the user hasn't asked for it
            config.option.self_contained_html = True

    def _report_path_for(self, option: str, ours: Path) -> Path | None:
        """Return the report's path from the command line, or else set the option to ``ours``; None without a plugin."""
        if not hasattr(self._config.option, option):
            return None
        given = getattr(self._config.option, option)
        if given:
            return self._config.invocation_params.dir / Path(os.path.expandvars(str(given))).expanduser()
        setattr(self._config.option, option, str(ours))
        return ours

    def _reporters(self) -> Iterator[tuple[str, object, str]]:
        """Yield file name, plugin and the attribute with its path, for each report in the temporary folder."""
        for plugin in list(self._config.pluginmanager.get_plugins()):
            for attribute in ("logfile", "_report_path"):
                where = Path(str(getattr(plugin, attribute, "") or ""))
                if where.parent == self._temporary:
                    yield where.name, plugin, attribute

    def withdraw(self) -> None:
        """Unregister the plugins whose reports only we have asked for. Without a run, nobody wants those."""
        for _, plugin, _ in self._reporters():
            name = self._config.pluginmanager.get_name(plugin)
            self._config.pluginmanager.unregister(plugin)
            self._withdrawn.append((name, plugin))

    def restore(self) -> None:
        """Register the withdrawn reporters again, so that pytest can end them like the others."""
        for name, plugin in self._withdrawn:
            self._config.pluginmanager.register(plugin, name)
        self._withdrawn.clear()

    def _redirect_reports(self, folder: Path) -> None:
        """Let the reporters write into the run folder. The report of one that cannot is copied there later."""
        for name, plugin, attribute in self._reporters():
            setattr(plugin, attribute, type(getattr(plugin, attribute))(folder / name))
            self._reports[name] = folder / name

    def write(
        self, run: Run, verdict: Verdict, finished: str, more: Callable[[], dict[str, Any]] = dict
    ) -> dict[str, Any]:
        """Write our files, and let the other reporters write into the folder from now on."""
        environment = super().write(run, verdict, finished, more)
        self._redirect_reports(run.folder)
        return environment

    def remove_torn(self, folder: Path) -> list[str]:
        """Remove incomplete reports of other plugins, and return their names."""
        torn = [
            path
            for path in self._reports.values()
            if path.parent == folder and path.is_file() and not path.read_bytes().rstrip().endswith(_ENDS)
        ]
        for path in torn:
            with contextlib.suppress(OSError):
                path.unlink()
        return [path.name for path in torn]

    def choose_baseline(self, history: History, *, destructive: bool) -> None:
        """Choose the earlier run to compare this one with.

        Raises:
            UsageError: the command line names one that doesn't exist, or forbids what it asks for.
        """
        wanted = self._config.getoption("--pveha-baseline")
        if wanted == NONE and "regression" in (self._config.getoption("--pveha-fail-on") or ()):
            raise UsageError("--pveha-fail-on regression needs an earlier run; leave out --pveha-baseline none")
        self.compare_with(history, wanted, destructive=destructive)

    def _gather(self, folder: Path) -> None:
        """Copy the reports that other plugins have written elsewhere into the run folder, with pytest-html's style."""
        for name, path in self._reports.items():
            if path.is_file() and path != folder / name:
                shutil.copyfile(path, folder / name)
                if (style := path.parent / "assets" / "style.css").is_file() and name == "pytest.html":
                    (folder / "assets").mkdir(exist_ok=True)
                    shutil.copyfile(style, folder / "assets" / "style.css")


def reports(config: pytest.Config) -> Path:
    """Return the folder for run folders."""
    given = config.getoption("--pveha-reports")
    return config.invocation_params.dir / Path(given).expanduser() if given else config.rootpath / "reports"


def signing_key(config: pytest.Config, inventory: InventoryFile, place: Path) -> Path | None:
    """Return the path of the key that signs the evidence; None if nobody signs.

    A key that the inventory takes from elsewhere than a file is written into ``place``.

    Raises:
        PvehaError, OSError: the key cannot be read.
    """
    return given_key(config) or declared_key(inventory, place)


def given_key(config: pytest.Config) -> Path | None:
    given = config.getoption("--pveha-signing-key")
    return config.invocation_params.dir / Path(given).expanduser() if given else None
