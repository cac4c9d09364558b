"""The files of the run folder: verdict, reports, environment and plan, and the seal over all of them."""

from __future__ import annotations

import contextlib
import json
import os
import platform
import shutil
import tempfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha import __version__
from pytest_pveha.comparison.baseline import NONE, choose
from pytest_pveha.comparison.comparison import compared
from pytest_pveha.comparison.trend import trend
from pytest_pveha.errors import PvehaError, Unrecorded, UsageError
from pytest_pveha.evidence import sshsig, timestamp
from pytest_pveha.evidence.seal import NO_KEY, seal
from pytest_pveha.history import Entry, History, remember
from pytest_pveha.history.entry import entry
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.verdict import Verdict, dump
from pytest_pveha.record.journal import Line, read
from pytest_pveha.record.private import private_file
from pytest_pveha.report import files
from pytest_pveha.run.approval import Approved
from pytest_pveha.run.plan import canonical
from pytest_pveha.run.run import Run

_ENDS = (b"</html>", b"</testsuites>")
"""The last bytes of complete reports of pytest-html and JUnit."""

_PACKAGES = ("pytest", "pytest-html", "proxmoxer", "paramiko", "pyghmi", "pytest-testinfra", "requests", "cryptography")


class RunFolder:
    """Writes and seals the run folder. Until it exists, pytest-html and JUnit write to a temporary folder."""

    def __init__(self, config: pytest.Config, inventory: InventoryFile) -> None:
        self._config = config
        self._inventory = inventory
        self._withdrawn: list[tuple[str | None, object]] = []
        self.plan: dict[str, Any] = {}
        """What the run was to do."""
        self.approved: Approved | None = None
        """The second person's signature, if one was needed."""
        self.comparison: dict[str, Any] | None = None
        """How the run compares with an earlier one, as environment.json has it."""
        self._baseline: Entry | None = None
        self.root = reports(config)
        try:
            self._waiting = Path(tempfile.mkdtemp(prefix="pveha-"))
        except OSError as error:
            raise pytest.UsageError(
                f"no directory for temporary files can be written ({error.strerror}), so nothing was touched; make "
                f"room there, or set TMPDIR"
            ) from None
        config.add_cleanup(lambda: shutil.rmtree(self._waiting, ignore_errors=True))
        self._reports = {
            name: path
            for name, option in (("pytest.html", "htmlpath"), ("junit.xml", "xmlpath"))
            if (path := self._claim(option, self._waiting / name)) is not None
        }
        if "pytest.html" in self._unclaimed():
            config.option.self_contained_html = True

    def _claim(self, option: str, ours: Path) -> Path | None:
        """Return the path of a report: the one that the command line names, otherwise ours."""
        if not hasattr(self._config.option, option):
            return None
        given = getattr(self._config.option, option)
        if given:
            return self._config.invocation_params.dir / Path(os.path.expandvars(str(given))).expanduser()
        setattr(self._config.option, option, str(ours))
        return ours

    def _unclaimed(self) -> list[str]:
        """Return the names of the reports that the command line doesn't ask for."""
        return [name for name, path in self._reports.items() if path.parent == self._waiting]

    def _reporters(self) -> Iterator[tuple[str, object, str]]:
        """Return each of these reports with the plugin that writes it and the attribute that holds its path."""
        for plugin in list(self._config.pluginmanager.get_plugins()):
            for attribute in ("logfile", "_report_path"):
                where = Path(str(getattr(plugin, attribute, "") or ""))
                if where.parent == self._waiting:
                    yield where.name, plugin, attribute

    def withdraw(self) -> None:
        """Unregister the reporters of these reports: without a run nobody wants them."""
        for _, plugin, _ in self._reporters():
            name = self._config.pluginmanager.get_name(plugin)
            self._config.pluginmanager.unregister(plugin)
            self._withdrawn.append((name, plugin))

    @property
    def approval(self) -> dict[str, str] | None:
        """The second person's signature for the journal."""
        return None if self.approved is None else self.approved.to_json()

    def restore(self) -> None:
        """Register the withdrawn reporters again, so that pytest can end them like the others."""
        for name, plugin in self._withdrawn:
            self._config.pluginmanager.register(plugin, name)
        self._withdrawn.clear()

    def _direct(self, folder: Path) -> None:
        """Let the reporters write into the run folder. The report of one that cannot is copied there later."""
        for name, plugin, attribute in self._reporters():
            setattr(plugin, attribute, type(getattr(plugin, attribute))(folder / name))
            self._reports[name] = folder / name

    def write(self, run: Run, verdict: Verdict, finished: str) -> None:
        """Write verdict.json, environment.json, plan.json and the reports.

        Raises:
            Unrecorded: one of them cannot be written. No file is left incomplete.
        """
        folder = run.folder
        lines = read(folder / "journal.jsonl")
        _write(folder / "verdict.json", dump(verdict))
        self.comparison = self._compare(run, lines, verdict)
        environment = self._environment(run, finished)
        _write_json(folder / "environment.json", environment)
        _write(folder / "plan.json", canonical(self.plan))
        for name, content in files.reports(verdict.to_json(), lines, environment).items():
            _write(folder / name, content)
        if self._inventory.simulated:
            _write(folder / "SIMULATED", b"This run was made on a simulated site; it proves nothing of a real one.\n")
        self._direct(folder)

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

    def _signer(self) -> str | None:
        """Return who is to sign the evidence; None if there is no key, or none that names its owner."""
        evidence = self._inventory.model.evidence
        if not (self._config.getoption("--pveha-signing-key") or evidence.signing_key):
            return None
        if evidence.signer is None:
            with contextlib.suppress(PvehaError, OSError):  # sealing says why
                if key := signing_key(self._config, self._inventory, self._waiting):
                    return sshsig.owner(key)
        return evidence.signer

    def _environment(self, run: Run, finished: str) -> dict[str, Any]:
        evidence, consent = self._inventory.model.evidence, self._inventory.model.consent
        return {
            "pveha": __version__,
            "python": platform.python_version(),
            "system": platform.platform(),
            "controller": platform.node(),
            "packages": {name: _version(name) for name in _PACKAGES},
            "inventory": self._inventory.path.name,
            "inventory_path": str(self._inventory.path),
            "inventory_sha256": self._inventory.sha256,
            "cluster": run.found.cluster,
            "nodes": sorted(run.found.nodes),
            "versions": run.versions,
            "ticket": None if consent is None else consent.ticket,
            "guests": {guest.id: guest.name for guest in self._inventory.model.guests if guest.name},
            "comparison": self.comparison,
            "operator": evidence.operator,
            "approver": evidence.approver,
            "signer": self._signer(),
            timestamp.ENVIRONMENT_KEY: evidence.timestamp.url if evidence.timestamp else None,
            "findings": _findings(self._inventory),
            "approval": self.approval,
            "written": finished,
            "command": " ".join(["pytest", *map(str, self._config.invocation_params.args)]),
        }

    def choose_baseline(self, history: History, *, destructive: bool) -> None:
        """Choose the earlier run to compare this one with.

        Raises:
            UsageError: the command line names one that doesn't exist, or forbids what it asks for.
        """
        wanted = self._config.getoption("--pveha-baseline")
        if wanted == NONE and "regression" in (self._config.getoption("--pveha-fail-on") or ()):
            raise UsageError("--pveha-fail-on regression needs an earlier run; leave out --pveha-baseline none")
        self._baseline = choose(self.root / self._inventory.name, history.entries, wanted, destructive=destructive)

    def _compare(self, run: Run, lines: list[Line], verdict: Verdict) -> dict[str, Any] | None:
        """Return the comparison with the baseline; None if there is none, or this run measured nothing."""
        if self._baseline is None:
            return None
        this = entry(run.folder.name, lines, verdict.to_json())
        if not this.samples:
            return None
        earlier = run.asked.history.entries
        comparison = compared(run.folder, this, self._baseline, earlier)
        return comparison.to_json() | {"trend": trend(run.folder.parent, earlier, this)}

    @property
    def is_regression(self) -> bool:
        """Whether the run is worse than its baseline."""
        return self.comparison is not None and bool(self.comparison["regression"])

    def seal(self, run: Run) -> list[str]:
        """Copy the remaining reports into the folder, seal it, and return lines for the terminal that say how.

        Raises:
            Unrecorded: the disk is full or read-only.
        """
        try:
            return self._gather_and_seal(run.folder)
        except OSError as error:
            raise Unrecorded(f"{error.filename or run.folder}: cannot be written: {error.strerror}") from error

    def _gather_and_seal(self, folder: Path) -> list[str]:
        for name, path in self._reports.items():
            if path.is_file() and path != folder / name:
                shutil.copyfile(path, folder / name)
                if (style := path.parent / "assets" / "style.css").is_file() and name == "pytest.html":
                    (folder / "assets").mkdir(exist_ok=True)
                    shutil.copyfile(style, folder / "assets" / "style.css")
        _close_to_others(folder)
        lines = [*self._seal(folder), *self._timestamp(folder)]
        _close_to_others(folder)
        remember(folder)
        _point_latest(self.root, folder)
        return lines

    def _seal(self, folder: Path) -> list[str]:
        identity, check = self._inventory.model.evidence.signer, f"check with: pveha verify {folder}"
        try:
            key, trouble = signing_key(self._config, self._inventory, self._waiting), ""
        except (PvehaError, OSError) as error:
            key, trouble = None, str(error)
        try:
            if key is not None:
                return [f"sealed: signed by {seal(folder, key, identity).identity}; {check}"]
        except PvehaError as error:
            trouble = str(error)
        try:
            seal(folder, None, None)
        except PvehaError as error:
            return [f"NOT SEALED: {error}"]
        why = trouble or NO_KEY
        return [f"NOT SIGNED: {why}", f"the folder has only its checksums, in MANIFEST; {check}"]

    def _timestamp(self, folder: Path) -> list[str]:
        authority = self._inventory.model.evidence.timestamp
        if authority is None:
            return []
        certificates = self._inventory.file(authority.ca)
        try:
            timestamp.keep_authority(folder, certificates)
            return [f"timestamped: {timestamp.request(folder, authority.url, certificates)}"]
        except (PvehaError, OSError) as error:
            return [f"NOT TIMESTAMPED: {error}; add it later with: pveha timestamp {folder}"]


def _findings(inventory: InventoryFile) -> dict[str, Any]:
    """Return who remedies findings, and within how many seconds; None where the inventory doesn't say it."""
    organisation = inventory.model.organisation
    if organisation is None:
        return {"owner": None, "within": None}
    return {"owner": organisation.findings_owner or organisation.on_call, "within": organisation.findings_within}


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
    given = config.getoption("--pveha-signing-key")
    return config.invocation_params.dir / Path(given).expanduser() if given else declared_key(inventory, place)


def declared_key(inventory: InventoryFile, place: Path) -> Path | None:
    """Return the path of the key that the inventory names, as ``signing_key`` does."""
    reference = inventory.model.evidence.signing_key
    if reference is None or reference.kind == "file":
        return None if reference is None else reference.path(inventory.base)
    key = place / "key"  # the caller soon removes this folder
    key.touch(mode=0o600)
    key.write_text(reference.resolve_text(inventory.base))
    return key


def _write_json(path: Path, value: Any) -> None:
    _write(path, (json.dumps(value, indent=2, sort_keys=True, ensure_ascii=False) + "\n").encode("utf-8", "replace"))


def _write(path: Path, content: bytes) -> None:
    """Write the whole file, or leave none."""
    try:
        with private_file(path) as file:
            file.write(content)
    except OSError as error:
        with contextlib.suppress(OSError):
            path.unlink()
        raise Unrecorded(f"{path}: cannot be written: {error.strerror}") from error


def _close_to_others(folder: Path) -> None:
    """Allow only the owner to read the folder's files, whatever permissions their writers gave them."""
    for path in folder.rglob("*"):
        if not path.is_symlink():
            path.chmod(0o700 if path.is_dir() else 0o600)


def _version(package: str) -> str:
    try:
        return metadata.version(package)
    except metadata.PackageNotFoundError:
        return "absent"


def _point_latest(root: Path, folder: Path) -> None:
    """Let the link ``reports/latest`` point to this run, where the file system has links."""
    draft = root / f".latest-{os.getpid()}"
    with contextlib.suppress(OSError):
        draft.symlink_to(folder.relative_to(root))
        draft.replace(root / "latest")
