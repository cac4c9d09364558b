"""The files of the run folder: verdict, reports, environment and plan, and the seal over all of them."""

import contextlib
import json
import os
import platform
import tempfile
from collections.abc import Callable, Iterator, Sequence
from importlib import metadata
from pathlib import Path
from typing import Any

from pytest_pveha import __version__
from pytest_pveha.base.build import build
from pytest_pveha.base.errors import PvehaError, Unrecorded
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.verdict import dump
from pytest_pveha.logbook.evidence import sshsig, timestamp
from pytest_pveha.logbook.evidence.handed_over import came_with
from pytest_pveha.logbook.evidence.seal import NO_KEY, seal
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.logbook.private_files import private_file
from pytest_pveha.logbook.unsealed import UnsealedRun, UnsealedRuns
from pytest_pveha.results.comparison.baseline import choose, is_chosen
from pytest_pveha.results.comparison.comparison import between, trend, with_usual
from pytest_pveha.results.history import History, HistoryEntry, remember
from pytest_pveha.results.history.entry import entry
from pytest_pveha.results.report import files, junit
from pytest_pveha.results.report.files import DRAWN_BY
from pytest_pveha.results.report.verdict_values import read_verdict
from pytest_pveha.run.approval import Approved
from pytest_pveha.run.plan import canonical
from pytest_pveha.run.run import Run
from pytest_pveha.terms.completeness import NextStep
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.run_plan import RunPlan

_PACKAGES = ("pytest", "pytest-html", "proxmoxer", "paramiko", "pyghmi", "pytest-testinfra", "requests", "cryptography")


class ResultFiles:
    """Writes and seals the run folder."""

    def __init__(self, inventory: InventoryFile, root: Path, key: Path | None, typed: str) -> None:
        """Prepare the evidence of a run.

        Args:
            root: the folder for run folders.
            key: signs instead of the inventory's key.
            typed: the command line, for the record.
        """
        self._inventory = inventory
        self.root = root
        self._key = key
        self._typed = typed
        self.plan: RunPlan | None = None
        """What the run was to do."""
        self.approved: Approved | None = None
        """The second person's signature, if one was needed."""
        self.comparison: dict[str, Any] | None = None
        """How the run compares with an earlier one, as environment.json has it."""
        self._baseline: HistoryEntry | None = None
        self._is_baseline_chosen = False
        self.unsealed = UnsealedRuns(inventory.key)
        self.is_registered = False
        """Whether ``pveha heal`` would seal the run if this process didn't."""

    @property
    def approval(self) -> dict[str, str] | None:
        """The second person's signature for the journal."""
        return None if self.approved is None else self.approved.to_json()

    def compare_with(
        self, history: History, wanted: str | None, *, destructive: bool = False, watched: bool = False
    ) -> None:
        """Choose the earlier run to compare this one with; see ``baseline.choose``."""
        site = self.root / self._inventory.name
        self._baseline = choose(site, history.entries, wanted, destructive=destructive, watched=watched)
        self._is_baseline_chosen = watched or is_chosen(site, wanted)

    def write(
        self, run: Run, verdict: Verdict, finished: str, more: Callable[[], dict[str, Any]] = dict
    ) -> dict[str, Any]:
        """Write verdict.json, environment.json, plan.json and the reports. Return the environment.

        Args:
            more: returns further keys of the environment, once verdict.json is written.

        Raises:
            Unrecorded: one of them cannot be written. No file is left incomplete.
        """
        folder = run.folder
        _write(folder / "verdict.json", dump(verdict))
        self.comparison = self._compare(run, verdict)
        environment = self._environment(run) | {"signer": self.signer(), "written": finished} | more()
        # each step reads the journal for itself, so that a large one isn't in memory twice
        self._write_reports(folder, read(folder / "journal.jsonl"), environment)
        return environment

    def write_again(self, folder: Path, lines: list[Line], verdict: Verdict, environment: dict[str, Any]) -> None:
        """Write those files for a crashed run, in place of whatever it has begun to write. Raises Unrecorded."""
        for draft in folder.glob(".*.new"):
            with contextlib.suppress(OSError):  # the next write says why
                draft.unlink()
        _write(folder / "verdict.json", dump(verdict))
        self._write_reports(folder, lines, environment)
        if not _has_whole_junit(folder):
            _write(folder / "junit.xml", junit.of_crashed_run(read_verdict(verdict.to_json())))

    def _write_reports(self, folder: Path, lines: list[Line], environment: dict[str, Any]) -> None:
        """Write the environment, the plan and the reports into the run's folder, and mark a simulated run."""
        text = json.dumps(environment | {DRAWN_BY: build()}, indent=2, sort_keys=True, ensure_ascii=False)
        _write(folder / "environment.json", f"{text}\n".encode("utf-8", "replace"))
        if self.plan:
            _write(folder / "plan.json", canonical(self.plan.to_json()))
        for name, content in files.sealed_reports(folder, lines).items():
            _write(folder / name, content)
        if self._inventory.simulated:
            _write(folder / "SIMULATED", b"This run was made on a simulated site; it proves nothing of a real one.\n")

    def register(self, run: Run, rest: Sequence[NextStep], signing: Sequence[NextStep]) -> None:
        """Keep what ``pveha heal`` needs to seal the run after a crash. Raises OSError."""
        environment = self._environment(run)
        plan = self.plan.to_json() if self.plan else {}
        unsealed = UnsealedRun(run.folder.resolve(), plan, environment, self._key, Path.cwd(), rest, signing)
        self.unsealed.add(unsealed)
        self.is_registered = True

    def why_unsigned(self) -> str | None:
        """Return why the key can't sign now; None if it can, or if nobody is to sign."""
        try:
            with self._signing_key() as key:
                if key is not None:
                    sshsig.allowed_signers(self._inventory.model.evidence.signer or sshsig.owner(key), key)
                    sshsig.sign(b"", key)
        except (PvehaError, OSError) as error:
            return str(error)
        return None

    @contextlib.contextmanager
    def _signing_key(self) -> Iterator[Path | None]:
        """Yield the path of the key; None if nobody signs. Raises PvehaError or OSError if it cannot be read."""
        reference = self._inventory.model.evidence.signing_key
        if self._key is not None or reference is None or reference.kind == "file":
            yield self._key or declared_key(self._inventory, self.root)
            return
        with tempfile.TemporaryDirectory(prefix="pveha-") as place:
            yield declared_key(self._inventory, Path(place))

    def signer(self) -> str | None:
        """Return who is to sign the evidence; None if there is no key, or none that names its owner."""
        evidence = self._inventory.model.evidence
        if not (self._key or evidence.signing_key):
            return None
        if evidence.signer is None:
            with contextlib.suppress(PvehaError, OSError), self._signing_key() as key:  # sealing says why
                if key:
                    return sshsig.owner(key)
        return evidence.signer

    def fingerprint(self) -> str | None:
        """Return the signing key's fingerprint; None without a key. Raises PvehaError or OSError if it is unusable."""
        with self._signing_key() as key:
            return None if key is None else sshsig.Signature(sshsig.public_key(key), sshsig.NAMESPACE).fingerprint

    def _environment(self, run: Run) -> dict[str, Any]:
        """Return for environment.json who made the run, on which machine and cluster, and with which software."""
        evidence = self._inventory.model.evidence
        consent = self._inventory.model.consent
        return {
            "pveha": __version__,
            "build": build(),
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
            "guests": run.declared.model.names,
            "comparison": self.comparison,
            "operator": evidence.operator,
            "approver": evidence.approver,
            timestamp.ENVIRONMENT_KEY: evidence.timestamp.url if evidence.timestamp else None,
            "findings": _findings(self._inventory),
            "approval": self.approval,
            "command": self._typed,
        }

    def _compare(self, run: Run, verdict: Verdict) -> dict[str, Any] | None:
        """Return the comparison with the baseline; None if there is none, or this run measured nothing."""
        if self._baseline is None:
            return None
        this_run = entry(run.folder.name, read(run.folder / "journal.jsonl"), verdict)
        if not this_run.samples:
            return None
        comparable_runs = [other for other in run.asked.history.entries if other.watched == this_run.watched]
        if self._is_baseline_chosen:
            baseline_folder = run.folder.parent / self._baseline.folder
            comparison = between(run.folder, this_run, baseline_folder, self._baseline, comparable_runs)
        else:
            accepted = run.asked.history.agenda.accepted_runs
            comparison = with_usual(run.folder, this_run, self._baseline, comparable_runs, accepted)
        return comparison.to_json() | {"trend": trend(run.folder.parent, comparable_runs, this_run)}

    def seal(self, run: Run) -> list[str]:
        """Seal the folder, and return lines for the terminal that say how.

        Raises:
            Unrecorded: the disk is full or read-only.
        """
        lines = self.seal_run(run.folder)
        if self.is_registered:
            self.unsealed.remove(run.folder)
        return lines

    def seal_run(self, folder: Path) -> list[str]:
        """Add other plugins' reports, seal the folder, enter it in the history, and point ``latest`` to it."""
        try:
            self._gather(folder)
            lines = self.seal_folder(folder)
            remember(folder)
        except OSError as error:
            raise Unrecorded(f"{error.filename or folder}: cannot be written: {error.strerror}") from error
        _point_latest(self.root, folder)
        return lines

    def seal_folder(self, folder: Path) -> list[str]:
        """Seal any folder of this site's evidence, and return lines that say how. Raises OSError."""
        _close_to_others(folder)
        lines = [*self._seal(folder), *self._timestamp(folder)]
        _close_to_others(folder)
        return lines

    def _gather(self, folder: Path) -> None:
        """Add the files of others to the folder; there are none here."""

    def _seal(self, folder: Path) -> list[str]:
        """Write the manifest, signed if the key works and otherwise unsigned. Return lines that say which."""
        identity = self._inventory.model.evidence.signer
        trouble = ""
        with contextlib.ExitStack() as stack:
            try:
                key = stack.enter_context(self._signing_key())
            except (PvehaError, OSError) as error:
                key = None
                trouble = str(error)
            try:
                if key is not None:
                    signer = seal(folder, key, identity)
                    return [f"sealed: signed by {signer}; check with: {_verify_command(folder, key)}"]
            except PvehaError as error:
                trouble = str(error)
        try:
            seal(folder, None, None)
        except PvehaError as error:
            return [f"NOT SEALED: {error}"]
        why = trouble or NO_KEY
        return [f"NOT SIGNED: {why}", "the folder has only its checksums, in MANIFEST, so nobody can verify it"]

    def _timestamp(self, folder: Path) -> list[str]:
        """Have the inventory's authority timestamp the seal, if it names one. Return a line with the result."""
        authority = self._inventory.model.evidence.timestamp
        if authority is None:
            return []
        certificates = self._inventory.file(authority.ca)
        try:
            timestamp.keep_authority(folder, certificates)
            return [f"timestamped: {timestamp.request(folder, authority.url, certificates)}"]
        except (PvehaError, OSError) as error:
            return [f"NOT TIMESTAMPED: {error}; add it later with: pveha timestamp {folder}"]


def _has_whole_junit(folder: Path) -> bool:
    """Return whether pytest has written its own file before the crash."""
    try:
        return (folder / "junit.xml").read_bytes().rstrip().endswith(b"</testsuites>")
    except OSError:
        return False


def _verify_command(folder: Path, key: Path) -> str:
    """Return the command that verifies the folder: by the key's public file if that can be trusted, or by its hash."""
    blob = sshsig.public_key(key)
    public = key if key.suffix == ".pub" else Path(f"{key}.pub")
    with contextlib.suppress(PvehaError, OSError):  # there is no such file
        if sshsig.public_key(public) == blob and not came_with(folder, public):
            if public.is_relative_to(Path.cwd()):
                public = public.relative_to(Path.cwd())
            return f"pveha verify {shell_word(folder)} --allowed-signers {shell_word(public)}"
    return f"pveha verify {shell_word(folder)} --fingerprint {sshsig.Signature(blob, sshsig.NAMESPACE).fingerprint}"


def _findings(inventory: InventoryFile) -> dict[str, Any]:
    """Return who remedies findings, and within how many seconds; None where the inventory doesn't say it."""
    organisation = inventory.model.organisation
    if organisation is None:
        return {"owner": None, "within": None}
    return {"owner": organisation.findings_owner or organisation.on_call, "within": organisation.findings_within}


def declared_key(inventory: InventoryFile, place: Path) -> Path | None:
    """Return the path of the key that the inventory names. One that is no file is written into ``place``."""
    reference = inventory.model.evidence.signing_key
    if reference is None or reference.kind == "file":
        return None if reference is None else reference.path(inventory.base)
    key = place / "key"  # the caller soon removes this folder
    key.touch(mode=0o600)
    key.write_text(reference.resolve_text(inventory.base))
    return key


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
