"""The readable list of all that a run or a heal changed, of how its tasks ended, and of the calls that failed.

Each change is appended before it is sent, so the list of a killed run is complete. At the end, a list with folded
repeats replaces those lines. It comes from memory, so it also closes the gaps that a full disk has left.
"""

import re
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import wraps
from pathlib import Path
from typing import Any

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.our_tasks import FailureLog, OurTasks
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.transcript import Call
from pytest_pveha.handles.wire.transcript_file import append_to
from pytest_pveha.handles.wire.transcript_secrets import safe_line, safe_reply

MOST_FAILED_READS = 1000
"""Further kinds of failed reads are only counted. Changes have no limit."""

_FOLD_WITHIN = 90 * SECOND
"""A change that is repeated after a longer pause gets a new entry."""
_LONGEST_REPLY = 1000
_BMC_SECONDS = 20.0
_TIME_LIMIT = re.compile(r"timeout (?:-s KILL )?\d+")
"""The part in which repeats of a command differ."""
_VENDORS = {"11": "HP", "343": "Intel", "674": "Dell", "10876": "Supermicro", "19046": "Lenovo", "47196": "HPE"}
"""IPMI names a manufacturer by its private enterprise number at IANA."""

_Key = tuple[str, str, str]
"""Target, request and result."""


@dataclass(slots=True)
class _Entry:
    text: str
    first: Instant
    last: Instant
    count: int = 1

    def __str__(self) -> str:
        if self.count == 1:
            return self.text
        return f"{self.text}    ({self.count} times, the last at {self.last.iso()[:23]}Z)\n"


class ChangeLog:
    """Lists the calls of this process from now until ``close``. A file that can't be written raises no error."""

    def __init__(self, site: Site, by: str) -> None:
        self._site = site
        self._title = f"# What {by} changed, and which calls failed\n"
        self._lock = threading.RLock()
        self._files: dict[Path, int] = {}
        """Each file to which we write the list → its size before our part."""
        self._under_way: dict[int, Call] = {}
        """The changes that were sent and have no result yet, by ``id(call)``."""
        self._changes: list[_Entry] = []
        self._latest_changes: dict[_Key, _Entry] = {}
        """(Target, request, result) → the newest entry of that change, which counts its repeats."""
        self._failed_reads: dict[_Key, _Entry] = {}
        self._unlisted_reads = 0
        """How many failed reads came after ``_failed_reads`` was full."""
        self._tasks = OurTasks()
        self._bmcs: dict[str, Mapping[str, str]] = {}
        """Each BMC's name → the identity that it reported, such as model and firmware."""
        self._targets: set[str] = set()
        """Every node, BMC or other target that a call has gone to."""
        self._restore = ExitStack()
        """Takes our logging wrappers off other packages' drivers at ``close``."""
        self._log_foreign_drivers()
        transcript.listener = self

    @property
    def lacks_file(self) -> bool:
        """Whether there are changes, but no file for them."""
        return bool(self._changes) and not self._files

    def write_to(self, path: Path) -> None:
        """Append the list to that file, beginning with the changes so far."""
        with self._lock:
            if path in self._files:
                return
            self._files[path] = 0
            with suppress(OSError):
                path.parent.mkdir(mode=0o700, exist_ok=True)
                self._files[path] = path.stat().st_size
            append_to(path, self._title + "".join(map(str, self._changes)))

    def before_change(self, call: Call) -> None:
        with self._lock:
            self._under_way[id(call)] = call
            self._append(f"{call.heading} -> sending\n")

    def after_call(self, call: Call) -> None:
        """Follow our tasks in the call's reply, and list the call if it was a change or has failed."""
        self._targets.add(call.target)
        with self._lock:
            self._follow_tasks(call)
        if not (call.changes or call.failed):
            return
        # repeats of a call get the same key, although their ``timeout N`` differs
        key = (call.target, _TIME_LIMIT.sub("", call.request), _TIME_LIMIT.sub("", call.result))
        with self._lock:
            if call.changes:
                self._add_change(key, call)
            else:
                self._add_failed_read(key, call)

    def note_bmc(self, target: str, identity: Mapping[str, str]) -> None:
        with self._lock:
            if self._bmcs.get(target) != identity:
                self._bmcs[target] = identity
                self._append(f"{target}: {_model(identity)}\n")

    def note_end(self, node: str, task: str, error: str | None) -> None:
        self._add_task_line(f"{node}: {task} -> {'ended OK' if error is None else f'FAILED: {error}'}")

    def expect_migration(self, number: str) -> None:
        with self._lock:
            self._tasks.expect_migration(number, self._site.clock.now())

    def ask_other_bmcs(self) -> None:
        """Read model and firmware of the BMCs that haven't told them yet, unless this run has used no BMC at all."""
        if self._targets.isdisjoint(map(_bmc_name, self._site.nodes)):
            return

        def ask(node: Node) -> None:
            if node.bmc is not None and _bmc_name(node) not in self._bmcs:
                with suppress(PvehaError):  # the list has the failed request
                    self.note_bmc(_bmc_name(node), node.bmc.identity(self._site.clock.deadline(_BMC_SECONDS)))

        with self._site.clock.shielded(), one_pass(self._site.clock):
            in_parallel(self._site.nodes, ask)

    def close(self) -> list[str]:
        """Stop logging calls, and rewrite our part of each file with repeats counted in one entry.

        Returns a warning for each file that can't be written.
        """
        transcript.listener = None
        self._restore.close()
        with self._lock:
            files = self._files
            self._files = {}
            folded = self._folded().encode()
        warnings = []
        for path, size_before_us in files.items():
            try:
                earlier = path.read_bytes()[:size_before_us] + b"\n" if size_before_us else b""
                write_whole(path, earlier + folded, 0o600)
            except OSError as error:
                warnings.append(f"warning: the list of changes in {path} may be incomplete: {error.strerror}")
        return warnings

    def _follow_tasks(self, call: Call) -> None:
        for news in self._tasks.learn(call):
            if isinstance(news, FailureLog):
                self._add_task_line(f"the log of {news.upid} ends with:", safe_reply("\n".join(news.lines), ""))
            else:
                self.note_end(news.node, f"{news.type} {news.id} ({news.upid}, {news.took} s)", news.error or None)

    def _add_task_line(self, line: str, details: str = "") -> None:
        now = self._site.clock.now()
        text = f"{now.iso()[:23]}Z TASK {safe_line(line)}\n"
        text += "".join(f"    | {detail}\n" for detail in details.splitlines())
        with self._lock:
            self._append(text)
            self._changes.append(_Entry(text, now, now))

    def _add_change(self, key: _Key, call: Call) -> None:
        """Append the finished change to the files. In memory, count it with the same change if that was recent."""
        self._under_way.pop(id(call), None)
        text = _text(call)
        self._append(text)
        entry = self._latest_changes.get(key)
        if entry is not None and call.began.mono - entry.last.mono <= _FOLD_WITHIN:
            entry.count += 1
            entry.last = call.began
        else:
            entry = self._latest_changes[key] = _Entry(text, call.began, call.began)
            self._changes.append(entry)

    def _add_failed_read(self, key: _Key, call: Call) -> None:
        """List the first failure of each kind of read, and count its repeats."""
        if (entry := self._failed_reads.get(key)) is not None:
            entry.count += 1
            entry.last = call.began
        elif len(self._failed_reads) < MOST_FAILED_READS:
            entry = self._failed_reads[key] = _Entry(_text(call), call.began, call.began)
            self._append(entry.text)
        else:
            self._unlisted_reads += 1

    def _append(self, text: str) -> None:
        for path in self._files:
            append_to(path, text)

    def _folded(self) -> str:
        """Return the text of the final list: BMCs, changes and failed reads, with repeats counted in one entry."""
        parts = [self._title]
        if bmcs := self._bmc_lines():
            parts += ["\n## BMCs\n\n", *bmcs]
        parts.append("\n## Changes\n\n")
        parts += map(str, sorted(self._changes, key=lambda entry: entry.first))
        parts += [f"{call.heading} -> sending\n" for call in self._under_way.values()]
        parts += [f"We didn't see how the task {safe_line(upid)} ended.\n" for upid in self._tasks.unended]
        parts.append(
            "\n## Reads that failed\n\nMany are expected, such as those of a node that a test has taken down.\n\n"
        )
        parts += map(str, self._failed_reads.values())
        if self._unlisted_reads:
            parts.append(f"({self._unlisted_reads} more are left out)\n")
        return "".join(parts)

    def _bmc_lines(self) -> list[str]:
        lines = []
        for node in self._site.nodes:
            if node.bmc_address is not None:
                target = _bmc_name(node)
                lines.append(f"{node.name}: {target}: {_model(self._bmcs.get(target, {}))}\n")
        return lines

    def _log_foreign_drivers(self) -> None:
        """Wrap the power methods of other packages' driver classes until ``close``: we can't log their requests."""
        nodes: dict[int, str] = {}
        methods: set[tuple[type, str]] = set()
        for node in self._site.nodes:
            for driver, name in ((node.bmc, "set_power"), (node.pdu, "switch")):
                if driver is not None and not type(driver).__module__.startswith("pytest_pveha."):
                    nodes[id(driver)] = node.name
                    methods.add((type(driver), name))
        for driver_class, name in methods:
            method = getattr(driver_class, name)
            self._restore.callback(setattr, driver_class, name, method)
            setattr(driver_class, name, self._logged(method, nodes))

    def _logged(self, method: Callable[..., None], nodes: Mapping[int, str]) -> Callable[..., None]:
        """Return the method, wrapped to log each call as a change. ``nodes`` maps ``id(driver)`` to its node."""

        @wraps(method)
        def switch_and_log(driver: object, *values: Any, **named: Any) -> None:
            words = [value for value in (*values, *named.values()) if isinstance(value, str)]
            request = " ".join([method.__qualname__, *words])
            with Call(self._site.clock, "driver", nodes.get(id(driver), ""), request, changes=True) as call:
                method(driver, *values, **named)
                call.answered("ok")

        return switch_and_log


def _text(call: Call) -> str:
    return f"{call.summary}\n{call.reply(_LONGEST_REPLY) if call.failed else ''}"


def _bmc_name(node: Node) -> str:
    """Return the name under which the drivers log the node's BMC."""
    host, port = node.bmc_address or (node.name, 0)
    return f"BMC {host}:{port}"


def _model(identity: Mapping[str, str]) -> str:
    if not identity:
        return "model and firmware weren't read"
    vendor, product, firmware = (identity.get(key, "unknown") for key in ("manufacturer", "product", "firmware"))
    return safe_line(f"manufacturer {_VENDORS.get(vendor, vendor)}, model {product}, firmware {firmware}")
