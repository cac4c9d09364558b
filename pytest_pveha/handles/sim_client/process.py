"""The embedded simulated site: start one, or attach to the one that an earlier run left.

The site is a process of its own. Runs reach it like a real one and import nothing of it. The inventory's path
determines its runtime directory, so ``pveha heal`` and the next run find the site that a killed run left.
"""

import contextlib
import json
import os
import select
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path
from typing import Any

from pytest_pveha.base import linux
from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.handles.sim_client.clock import SiteClock, stop_site
from pytest_pveha.inventory import InventoryFile, simulator_spec
from pytest_pveha.inventory.cross_checks import named_switches
from pytest_pveha.inventory.hardware import Operator, Switch
from pytest_pveha.inventory.power import controls
from pytest_pveha.inventory.simulated import served_probes, simulates_pdu, speaks_tls
from pytest_pveha.inventory.storage import StorageFailover
from pytest_pveha.inventory.workload import Probe
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.logbook.unsealed import UnsealedRuns

ENDS = 10
"""Real seconds that a site may take to end."""

_started: list[subprocess.Popen[bytes]] = []
"""Processes of sites that this process started. They may outlive it; ``start`` reaps those that have ended."""


@dataclass(frozen=True, slots=True)
class Embedded:
    """A running simulated site: its runtime directory, and the inventory completed with its addresses."""

    runtime: Path
    inventory: InventoryFile
    pid: int
    epoch_utc: int
    found: bool
    """Whether the site was already running."""
    paced: bool
    """Whether its time follows real time, for a user who looks around in it and ends it himself."""

    def clock(self, name: str = "main") -> SiteClock:
        """Return the site's clock; the calling thread becomes the main participant. SiteBusy if a run uses the site."""
        return host.clock(self, name)

    @property
    def trouble(self) -> str:
        """Where and why a planted defect failed; empty while none has."""
        try:
            return (self.runtime / "trouble").read_text(encoding="utf-8")
        except OSError:
            return ""

    def stop(self) -> None:
        """End the site's process, and wait for that: otherwise the next command could attach to it."""
        host.stop(self)


class ProcessHost:
    """Runs each simulated site in a process of its own."""

    def launch(self, inventory: InventoryFile, runtime: Path, speed: float | None) -> None:
        """Start the site, and wait until it has written ``site.json``. Raises what ``start`` does."""
        register = open_runs(inventory.key, os.environ).state_dir
        command = [sys.executable, "-m", "pytest_pveha.sim", str(runtime), "--register", str(register)]
        command += ["--register", str(UnsealedRuns(inventory.key).state_dir)]
        if speed:
            command += ["--speed", str(speed)]
            # paced sites serve users and live clocks: their nodes show the real time unless the inventory sets another
            if inventory.model.simulator is not None and inventory.model.simulator.starts_at is None:
                command.append("--present")
        _reap_ended_sites()
        with (runtime / "site.log").open("wb") as log:
            process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,
                cwd="/",
                env={**os.environ, "PYTHONPATH": os.pathsep.join(path for path in sys.path if path)},
            )
        _started.append(process)
        assert process.stdin is not None
        assert process.stdout is not None
        with contextlib.suppress(BrokenPipeError), process.stdin:
            process.stdin.write(json.dumps(simulator_spec(inventory.written, inventory.base)).encode())
        with process.stdout:
            first_line = process.stdout.readline().decode().strip()
        if first_line.startswith("refused "):
            raise UsageError(f"{inventory.path}: simulator: {first_line.removeprefix('refused ')}")
        if first_line != "ready":
            tail = (runtime / "site.log").read_text(errors="replace").strip().splitlines()[-1:] or ["it said nothing"]
            raise SiteError(f"the simulated cluster did not start: {tail[0]} (log: {runtime / 'site.log'})")

    def clock(self, site: Embedded, name: str) -> SiteClock:
        return SiteClock(site.runtime / "baton", site.epoch_utc, name=name)

    def stop(self, site: Embedded) -> None:
        with contextlib.suppress(ProcessLookupError), os.fdopen(linux.pidfd_open(site.pid), "rb") as ended:
            stop_site(site.runtime / "baton")
            waiting = select.poll()
            waiting.register(ended, select.POLLIN)
            waiting.poll(1000 * ENDS)
        _reap_ended_sites()


def _reap_ended_sites() -> None:
    _started[:] = [site for site in _started if site.poll() is None]


host = ProcessHost()
"""The project's own tests replace it by one that plays the site in the run's process."""


def runtime_directory(inventory: InventoryFile, environ: Mapping[str, str] = os.environ) -> Path:
    """Return the directory of this inventory's site while it runs."""
    base = environ.get("PVEHA_RUNTIME") or environ.get("XDG_RUNTIME_DIR") or tempfile.gettempdir()
    # short, because the path of a Unix socket may have at most 107 bytes
    return Path(base) / f"pveha-{os.getuid()}" / f"{inventory.name[:24]}-{inventory.digest}"


def attach(inventory: InventoryFile) -> Embedded | None:
    """Return the running site of this inventory, if there is one."""
    runtime = runtime_directory(inventory)
    try:
        described = json.loads((runtime / "site.json").read_text())
        os.kill(described["pid"], 0)
    except OSError, ValueError, KeyError:
        return None
    return _completed(inventory, runtime, described, found=True)


def start_or_attach(inventory: InventoryFile, *, speed: float | None = None) -> Embedded:
    """Return the running site of this inventory; start it if needed.

    A site outlasts its heal by two minutes. If the inventory has other defects by then, it starts anew.
    """
    running = attach(inventory)
    if running is None:
        return start(inventory, speed=speed)
    if running.paced or open_runs(inventory.key, os.environ).list() or not _has_other_defects(running, inventory):
        return running
    running.stop()
    return start(inventory, speed=speed)


def _has_other_defects(running: Embedded, inventory: InventoryFile) -> bool:
    planted = running.runtime / "defects"
    return planted.exists() and planted.read_text(encoding="utf-8") != _defects(inventory)


def _defects(inventory: InventoryFile) -> str:
    simulator = inventory.model.simulator
    return repr(simulator.defects if simulator else ())


def start(inventory: InventoryFile, *, speed: float | None = None) -> Embedded:
    """Start a new site of this inventory, with every port listening.

    Raises:
        UsageError: the simulator block has a value that the simulator doesn't know.
        SiteError: the site didn't start; its log says why.
    """
    runtime = runtime_directory(inventory)
    _recreate_runtime(runtime)
    (runtime / "defects").write_text(_defects(inventory), encoding="utf-8")
    host.launch(inventory, runtime, speed)
    return _completed(inventory, runtime, json.loads((runtime / "site.json").read_text()), found=False)


def _recreate_runtime(runtime: Path) -> None:
    """Create the runtime directory anew and empty. Its parent must belong to us alone."""
    base = runtime.parent
    try:
        base.mkdir(mode=0o700, parents=True, exist_ok=True)
        status = base.stat()
        if status.st_uid != os.getuid() or status.st_mode & 0o077:
            raise UsageError(f"{base} is not ours alone; remove it, or set PVEHA_RUNTIME to a directory of yours")
        shutil.rmtree(runtime, ignore_errors=True)
        runtime.mkdir(mode=0o700)
    except OSError as error:
        raise UsageError(f"{runtime}: cannot be made ({error.strerror}); set PVEHA_RUNTIME") from error


def _completed(inventory: InventoryFile, runtime: Path, described: dict[str, Any], *, found: bool) -> Embedded:
    """Return the running site, with the addresses and credentials of its ``site.json`` filled into the inventory.

    ``described`` is the content of that file, and ``found`` says whether the site was running before we asked for it.
    """
    loopback = "127.0.0.1"
    extra: dict[str, Any] = {
        "cluster": {
            "api": {
                "endpoints": [f"{loopback}:{ports['api']}" for ports in described["nodes"].values()],
                "token_id": described["token_id"],
                "token_secret": f"file:{runtime / 'token'}",
                "ca_file": str(runtime / "ca.pem"),
            }
        },
        "nodes": {name: _node(inventory, name, described, runtime) for name in described["nodes"]},
        "switches": {
            name: _operator(inventory, inventory.model.switches.get(name, Switch()).operator, name, runtime)
            for name in named_switches(inventory.model)
        },
        "guests": [
            {"id": guest.id, "probes": _probes(inventory, guest.probes, described["guests"][guest.id])}
            for guest in inventory.written.guests
        ],
    }
    if failovers := {name: block.failover for name, block in inventory.model.storages.items() if block.failover}:
        extra["storages"] = {
            name: {"failover": _failover(inventory, how, name, runtime)} for name, how in failovers.items()
        }
    if inventory.model.services:
        extra["services"] = {
            name: {"probes": _probes(inventory, service.probes, described["services"][name], tls=False)}
            for name, service in inventory.model.services.items()
        }
    if inventory.model.backup is not None and described.get("pbs"):
        extra["backup"] = {"pbs": _pbs(described["pbs"], runtime)}
    if inventory.model.alerts is not None:
        if not described.get("alertmanager"):
            raise UsageError(f"{inventory.path}: alerts: the simulated cluster was started without it; stop that first")
        extra["alerts"] = {"alertmanager": {"url": f"http://{loopback}:{described['alertmanager']}"}}
    supplied = inventory.supplied(extra)
    return Embedded(runtime, supplied, described["pid"], described["epoch_utc"], found, described["paced"])


def _node(inventory: InventoryFile, name: str, described: dict[str, Any], runtime: Path) -> dict[str, Any]:
    """Return the inventory's block for a simulated node: its SSH login, and its BMC, PDU and operator if it has any."""
    ports = described["nodes"][name]
    ssh = {
        "user": "root",
        "port": ports["ssh"],
        "key_file": str(runtime / "id_ed25519"),
        "host_key": described["host_keys"][name],
    }
    block: dict[str, Any] = {"address": "127.0.0.1", "ssh": ssh}
    if _plays_bmc(inventory, name):
        block["bmc"] = _bmc(inventory, name, ports["bmc"], described, runtime)
    if _plays_pdu(inventory, name):
        block["pdu"] = _pdu(name, runtime)
    return block | _operator(inventory, inventory.model.nodes[name].operator, name, runtime)


def _probes(
    inventory: InventoryFile, declared: Sequence[Probe], ports: Sequence[int], *, tls: bool = True
) -> list[dict[str, Any]]:
    """Return the probes of a guest or service, with the simulator's ports. The simulator doesn't answer pings.

    A command would reach the real site, so a page takes its place.
    """
    probes: list[dict[str, Any]] = []
    for port, probe in zip_longest(ports, served_probes(declared)):  # a port without a probe gets a TCP probe
        if probe and (probe.http or probe.command):
            scheme = "https" if tls and speaks_tls(inventory.model, probe) else "http"
            page = {"url": f"{scheme}://127.0.0.1:{port}/", **_timing(probe.http or probe.command)}
            if probe.text:
                page["contains"] = probe.text
            probes.append({"http": page})
        else:
            probes.append({"tcp": {"host": "127.0.0.1", "port": port, **_timing(probe.tcp if probe else None)}})
    without_port = [{probe.kind: True} for probe in declared if probe.agent or probe.process]
    return [*probes, *without_port]


def _timing(block: object) -> dict[str, str]:
    """Return the ``timeout`` and ``every`` that a probe's block sets, as the inventory writes them."""
    return {key: f"{seconds:.3f} s" for key in ("timeout", "every") if (seconds := getattr(block, key, None))}


def _pbs(described: Mapping[str, Any], runtime: Path) -> dict[str, Any]:
    """Return the backup server's inventory block."""
    return {
        "server": "127.0.0.1",
        "port": described["port"],
        "datastore": described["datastore"],
        **({"namespace": described["namespace"]} if described["namespace"] else {}),
        "token_id": described["token_id"],
        "token_secret": f"file:{runtime / 'pbs-token'}",
        "ca_file": str(runtime / "pbs-ca.pem"),
    }


def _pdu(node: str, runtime: Path) -> dict[str, Any]:
    """Return the commands that switch that node's outlets."""
    curl = ["curl", "--silent", "--show-error", "--fail", "--max-time", "10", "--config", "{secret}"]
    outlets = f"http://pdu.pveha.invalid/outlets/{node}"
    from_nodes = {
        "on": [*curl, "--request", "PUT", "--data", "on", outlets],
        "off": [*curl, "--request", "PUT", "--data", "off", outlets],
        "status": [*curl, outlets],
        "secret": f"file:{runtime / 'pdu-curl'}",
    }
    verbs = {verb: [*_program("pdu", runtime, node), verb] for verb in ("off", "on", "status")}
    return {**verbs, "from_nodes": from_nodes}


def _operator(inventory: InventoryFile, named: Operator | None, place: str, runtime: Path) -> dict[str, Any]:
    """Return the simulated operator of that node or switch and the command that pages them, if there is one."""
    if inventory.model.simulator is None or inventory.model.simulator.operator is None:
        return {}
    who = named.who if named is not None else "the simulated operator"
    return {"operator": {"who": who, "page": _program("pager", runtime, place)}}


def _failover(inventory: InventoryFile, how: StorageFailover, storage: str, runtime: Path) -> dict[str, Any]:
    """Return the simulator's failover commands or operator. The inventory's own would reach a real storage."""
    if how.operator is not None:
        return _operator(inventory, how.operator, storage, runtime)
    program = _program("controller", runtime, storage)
    return {"command": [*program, "over"], "back": [*program, "back"]}


def _program(name: str, runtime: Path, node: str) -> list[str]:
    """Return a command of the simulated site, as the inventory of a real site would name it."""
    package = str(Path(__file__).resolve().parents[3])
    command = [sys.executable, "-m", f"pytest_pveha.sim.{name}", str(runtime / "baton"), node]
    return ["env", f"PYTHONPATH={package}", *command]


def _plays_bmc(inventory: InventoryFile, node: str) -> bool:
    """Whether the simulator plays that node's BMC; it plays none of a site's own driver."""
    bmc = inventory.model.nodes[node].bmc
    return bmc.simulated if bmc is not None else controls(inventory.model)[node].bmc


def _plays_pdu(inventory: InventoryFile, node: str) -> bool:
    """Whether the simulator supplies the commands that switch that node's outlets."""
    simulator = inventory.model.simulator
    pdu = inventory.model.nodes[node].pdu
    return simulator is not None and simulates_pdu(simulator, node) and (pdu is None or pdu.simulated)


def _bmc(inventory: InventoryFile, node: str, port: int, described: Mapping[str, Any], runtime: Path) -> dict[str, Any]:
    """Return that node's BMC block, for the driver that the inventory names."""
    block = inventory.model.nodes[node].bmc
    redfish = block is not None and block.driver == "redfish"
    return {
        "address": "127.0.0.1",
        "port": port,
        "user": described["bmc_user"],
        "password": f"file:{runtime / 'bmc-password'}",
        **({"ca_file": str(runtime / "ca.pem")} if redfish else {"cipher": 3}),
    }
