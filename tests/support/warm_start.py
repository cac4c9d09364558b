"""Start the tool's processes warm: fork them from one that has already imported what every run imports.

Importing takes longer than what most of these processes do. After ``install``, ``subprocess.Popen`` starts every
``python -m MODULE`` of ``STARTED`` in this way. Such a process is a child of its caller and ends like any other, by
itself or by kill -9. A test that depends on a fresh interpreter puts ``COLD`` into the process's environment. With
``IN_PROCESS`` there, ``run`` plays the command and its simulated site in one process (``tests/support/in_process``).
"""

import atexit
import ctypes
import faulthandler
import gc
import json
import os
import runpy
import select
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib import import_module, metadata
from inspect import getmodule, signature
from itertools import dropwhile
from pathlib import Path
from typing import Any

from _pytest.config import default_plugins

from pytest_pveha.base import garbage, linux
from tests.support import cpu_times, shortcuts, time_budget

SUPERVISOR = "pytest_pveha.cli.supervisor_process"
WARM = (
    "pytest_pveha.hooks.activation",
    "pytest_pveha.staging.healing.heal_all",
    "pytest_pveha.handles.drivers",
    "pytest_pveha.handles.wire.redfish",
    "pytest_pveha.cli.endpoint_answers",
    "pytest_pveha.sim.site",
    "pytest_html.report",
    "paramiko",
    "jinja2",
    "ruamel.yaml",
    "pyghmi.ipmi.private.session",
    "tomllib",  # pytest imports it to read pyproject.toml
    "pdb",  # and this when a run begins
    "hypothesis.core",  # its plugin imports it when a run ends
    "tests.support.in_process.resident",
    SUPERVISOR,
    *(f"pytest_pveha.observe.{name}" for name in ("guests", "placement", "quorum", "replication", "upkeep")),
    *(f"_pytest.{name}" for name in default_plugins),
)
STARTING = ("pytest", "pytest_pveha", SUPERVISOR)
"""Modules that start others."""
STARTED = (*STARTING, "pytest_pveha.sim", "pytest_pveha.handles.wire.ipmi_child")
"""Modules that are started warm."""
COLD = {"WARM_START": "no"}
"""With this in its or its caller's environment, a process gets a fresh interpreter."""
IN_PROCESS = {"SIMULATED_SITE": "in-process"}
LIMIT = 400
"""Real seconds after which a process counts as hanging. No result depends on it."""

_BY_RUN = "WARM_START_BY_RUN"
"""Marks a process that ``run`` has started. Its children don't inherit it."""
_SHOW_STACKS = signal.SIGUSR2
"""Ends such a process, after it has printed where its threads are."""
_ADOPT = 36
"""PR_SET_CHILD_SUBREAPER of prctl(2): a process without a parent goes to its nearest ancestor that has set this."""
_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_NETWORK = Path("/proc/thread-self/ns/net")
_FIRST_NETWORK = _NETWORK.readlink()
_start_cold = subprocess.Popen._execute_child  # type: ignore[attr-defined]
_ARGUMENTS = signature(_start_cold)


@dataclass(frozen=True)
class Ended:
    """A process that has ended."""

    returncode: int
    """Negative: the signal that ended it."""
    out: str
    err: str

    @property
    def output(self) -> str:
        """What it printed, on both streams."""
        return self.out + self.err


def run_pytest(words: Sequence[str], *, env: Mapping[str, str], cwd: Path, limit: float = LIMIT) -> Ended:
    """Run ``python -m pytest`` with these words."""
    return run("pytest", words, env=env, cwd=cwd, limit=limit)


def run(module: str, words: Sequence[str], *, env: Mapping[str, str], cwd: Path, limit: float = LIMIT) -> Ended:
    """Run ``python -m`` that module with these words and without input."""
    install()
    line = [sys.executable, "-m", module, *words]
    environment = {**env, _BY_RUN: "yes"}
    with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
        if _plays_in_process(environment) and resident(env).exists():
            order = {"module": module, "words": list(words), "env": environment, "cwd": str(cwd)}
            process = _Resident(order, out.fileno(), err.fileno())
        else:
            process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=out, stderr=err, env=environment, cwd=cwd)
        ends = linux.pidfd_open(process.pid)
        began = time.monotonic()
        hangs = not select.select([ends], [], [], min(limit, time_budget.seconds_left()))[0]
        os.close(ends)
        if hangs:
            os.kill(process.pid, _SHOW_STACKS)
        code = process.wait()
        out.seek(0)
        err.seek(0)
        ended = Ended(code, out.read(), err.read())
    if hangs:
        time_budget.leave_out_if_cut_short(time.monotonic() - began)
    assert not hangs, f"it hangs: {ended.output}"
    return ended


def _plays_in_process(environment: Mapping[str, str]) -> bool:
    """Return whether ``run`` started this, and the test asked for that. Other processes keep real sockets."""
    return IN_PROCESS.items() <= environment.items() and {_BY_RUN, "PVEHA_RUNTIME"} <= environment.keys()


def resident(environment: Mapping[str, str]) -> Path:
    """Return the socket at which a site waits for the next command after it has outlived the last one."""
    return Path(environment["PVEHA_RUNTIME"]) / "resident"


class _Resident:
    """A command in the process of such a site. It isn't our child, so it sends its exit code and CPU time."""

    def __init__(self, order: Mapping[str, Any], out: int, err: int) -> None:
        self._connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._connection.connect(str(resident(order["env"])))
        with Path(os.devnull).open() as nothing:
            socket.send_fds(self._connection, [json.dumps(order).encode()], [nothing.fileno(), out, err])
        self.pid = int(self._connection.recv(64))

    def wait(self) -> int:
        with self._connection:
            ending = self._connection.recv(64)
        if not ending:
            return -signal.SIGKILL
        code, seconds = ending.split()
        cpu_times.add(float(seconds))
        return int(code)


def install() -> None:
    """Let ``subprocess.Popen`` start processes warm from now on. Idempotent."""
    if subprocess.Popen._execute_child is _start_cold:  # type: ignore[attr-defined]
        _start_by(_first_nursery)


@cache
def warm_up() -> None:
    """Wait until the nursery has imported everything. That takes seconds, which a test with a deadline can't spare."""
    subprocess.run([sys.executable, "-m", "pytest_pveha", "--version"], stdout=subprocess.DEVNULL, check=True)


@cache
def _first_nursery() -> socket.socket:
    """Start the process that imports everything, and return the connection to it."""
    here, there = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with there:
        nursery = subprocess.Popen(
            [sys.executable, __file__],
            stdin=there,
            stdout=subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
        )
    atexit.register(nursery.wait)
    atexit.register(here.close)
    return here


def _start_by(nursery: Callable[[], socket.socket]) -> None:
    """Let ``subprocess.Popen`` ask that nursery for what it can start."""
    alone = threading.Lock()
    prctl = ctypes.CDLL(None).prctl

    def start(process: Any, *arguments: Any) -> None:
        asked = _ARGUMENTS.bind(process, *arguments).arguments
        if (order := _order(asked)) is None:
            _start_cold(process, *arguments)
            return
        ends = (asked["p2cread"], asked["c2pwrite"], asked["errwrite"])
        streams = [number if end == -1 else end for number, end in enumerate(ends)]
        with alone:
            connection = nursery()
            assert prctl(_ADOPT, 1, 0, 0, 0) == 0
            socket.send_fds(connection, [json.dumps(order).encode()], streams)
            process.pid = int(connection.recv(64))
            assert prctl(_ADOPT, 0, 0, 0, 0) == 0
        process._child_created = True
        pipes = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
        process._close_pipe_fds(*(asked[name] for name in pipes))

    subprocess.Popen._execute_child = start  # type: ignore[attr-defined]


def _order(asked: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return what the nursery needs to start this; None if it must be started cold."""
    words = [os.fsdecode(word) for word in asked["args"]] if isinstance(asked["args"], list | tuple) else []
    module, *more = list(dropwhile(("-P", "-m").__contains__, words[1:])) or [""]
    environment = dict(os.environ if asked["env"] is None else asked["env"])
    special = asked["preexec_fn"] or asked["pass_fds"] or COLD.items() <= {**os.environ, **environment}.items()
    if words[:1] != [sys.executable] or special or not (module in STARTED or _plays_in_process(environment)):
        return None
    if _NETWORK.readlink() != _FIRST_NETWORK:  # a thread of the tests with real daemons has entered a namespace
        return None
    folder = str(Path(asked["cwd"] or ".").absolute())
    return {"module": module, "words": more, "env": environment, "cwd": folder, "alone": asked["start_new_session"]}


def _serve(connection: socket.socket) -> dict[str, Any]:
    """Fork a process for each order, until the connection is closed. In such a process, return its order.

    The nursery has no threads and nothing open. It forks twice, and the process between ends: so the caller adopts the
    new one.
    """
    handlers = {number: signal.signal(number, signal.SIG_IGN) for number in _ENDING}  # they are meant for the caller
    while True:
        text, streams, _, _ = socket.recv_fds(connection, 1 << 20, 3)
        if not text:
            os._exit(0)
        if (between := os.fork()) == 0:
            break
        os.waitpid(between, 0)
        for stream in streams:
            os.close(stream)
    ends = linux.pidfd_open(os.getpid())
    if os.fork() != 0:
        os._exit(0)
    select.select([ends], [], [])
    order: dict[str, Any] = json.loads(text)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    for ending, handler in handlers.items():
        signal.signal(ending, handler)
    if order["alone"]:
        os.setsid()
    connection.send(b"%d" % os.getpid())
    connection.detach()
    os.closerange(3, 256)
    return order


def _with_own_nursery(order: dict[str, Any]) -> dict[str, Any]:
    """Fork a nursery if the order's module starts others. Return the order, or in a process that it forks, that one's.

    A process can only adopt its own descendants.
    """
    if order["module"] not in STARTING or _plays_in_process(order["env"]):
        subprocess.Popen._execute_child = _start_cold  # type: ignore[attr-defined]
        return order
    here, there = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork() != 0:
        there.close()
        _start_by(lambda: here)
        return order
    here.close()
    nowhere = os.open(os.devnull, os.O_RDWR)
    for number in range(3):
        os.dup2(nowhere, number)
    return _with_own_nursery(_serve(there))


def settle_in(order: Mapping[str, Any]) -> None:
    """Take the order's environment and folder."""
    os.environ.clear()
    os.environ.update(order["env"])
    tempfile.tempdir = None  # by that environment, too
    os.chdir(order["cwd"])
    sys.path[:0] = [str(Path.cwd()), *order["env"].get("PYTHONPATH", "").split(os.pathsep)]
    if os.environ.pop(_BY_RUN, ""):
        faulthandler.register(_SHOW_STACKS, file=os.dup(2), chain=True)  # pytest captures descriptor 2


def _become(order: Mapping[str, Any]) -> None:
    """Run the order's module as a new interpreter would, and end the process.

    Objects aren't freed at the end: that would copy all memory that is shared with the nursery.
    """
    settle_in(order)
    if _plays_in_process(order["env"]):
        import_module("tests.support.in_process.resident").serve(order)
    # the plugin was imported before pytest could rewrite its asserts; it has none
    quiet = ["-W", "ignore::pytest.PytestAssertRewriteWarning"] if order["module"] == "pytest" else []
    sys.argv = [order["module"], *quiet, *order["words"]]
    if order["module"] != "pytest_pveha":
        sys.modules.pop(order["module"], None)
    try:
        runpy.run_module(order["module"], run_name="__main__", alter_sys=True)
    except SystemExit as ended:
        if ended.code is not None and not isinstance(ended.code, int):
            raise
        threading._shutdown()  # type: ignore[attr-defined]
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(int(ended.code or 0))


def main() -> None:
    """Import everything, and serve as the first nursery on the standard input."""
    # a pytest that reads our conftest.py imports it again
    sys.modules["tests.support.warm_start"] = sys.modules[__name__]
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _ENDING)  # a caller that starts a supervisor has blocked SIGTERM
    gc.disable()  # importing makes no garbage
    shortcuts.install()
    for name in WARM:
        import_module(name)
    templates = import_module("pytest_pveha.results.report.html").templates()
    for name in templates.list_templates():
        templates.get_template(name)
    import_module("pytest_pveha.base.build").build()  # it reads every file of the package
    for plugin in metadata.entry_points(group="pytest11"):
        plugin.load()
        assert plugin.dist.files  # pytest reads that list, and the shortcuts keep it
    import_module("pytest_pveha.cli").parser()  # it imports all commands
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the first one sets OpenSSL up
    getmodule(main.__code__)  # the first call resolves the path of every module; pytest.exit makes one
    gc.freeze()
    garbage.collect_rarely()
    gc.enable()
    assert threading.active_count() == 1
    _become(_with_own_nursery(_serve(socket.socket(fileno=os.dup(0)))))


if __name__ == "__main__":
    main()
