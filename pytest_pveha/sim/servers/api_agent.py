"""The QEMU guest agent behind the REST API: whether it answers, the programs it runs, and their output.

Parameters, limits and privileges as in the schemas of PVE 8.4 and 9; error texts as recorded on a PVE 9.1.9 control
plane, and those for a missing program as qemu-server words them (QemuServer/Agent.pm).
"""

from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers.api_guests import guest_at
from pytest_pveha.sim.servers.api_registry import PARAMETERS, ApiError, Call, route
from pytest_pveha.sim.world.guest_programs import installed
from pytest_pveha.sim.world.guest_services import is_windows
from pytest_pveha.sim.world.model import Guest, GuestProcess

_AGENT = "/nodes/{node}/qemu/{vmid}/agent"
_VM = "/vms/{vmid}"
AUDIT = ("VM.GuestAgent.Audit", "VM.GuestAgent.Unrestricted", "VM.Monitor")
_ANYTHING = ("VM.GuestAgent.Unrestricted", "VM.Monitor")
_LONGEST_INPUT = 65536


@route("POST", f"{_AGENT}/ping", AUDIT, _VM)
def agent_ping(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return nothing, wrapped in ``result``, if the guest's agent answers."""
    answering(call, vmid)
    return {"result": {}}


@route("GET", f"{_AGENT}/get-time", AUDIT, _VM)
def agent_time(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return the guest's wall clock, ns since 1970."""
    guest, process = answering(call, vmid)
    if refusal := _while_frozen(call, process, "guest-get-time"):
        return refusal
    ahead = call.world.points.ask("guest_clock", 0.0, guest)
    return {"result": call.world.spec.epoch_utc * SECOND + call.world.timeline.now + round(ahead * SECOND)}


@route("GET", f"{_AGENT}/get-host-name", AUDIT, _VM)
def agent_host_name(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return the guest's host name."""
    guest, process = answering(call, vmid)
    if refusal := _while_frozen(call, process, "guest-get-host-name"):
        return refusal
    return {"result": {"host-name": call.world.points.ask("guest_name", guest.name, guest)}}


@route("GET", f"{_AGENT}/get-osinfo", AUDIT, _VM)
def agent_osinfo(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return the guest's operating system."""
    guest, process = answering(call, vmid)
    if refusal := _while_frozen(call, process, "guest-get-osinfo"):
        return refusal
    if is_windows(call.world, guest):
        return {"result": {"id": "mswindows", "pretty-name": "Windows Server 2022 Standard", "version-id": "2022"}}
    return {"result": {"id": "debian", "pretty-name": "Debian GNU/Linux 12 (bookworm)", "version-id": "12"}}


@route("POST", f"{_AGENT}/fsfreeze-status", AUDIT, _VM)
def agent_frozen(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return whether the guest's file systems are frozen."""
    _, process = answering(call, vmid)
    return {"result": "frozen" if call.world.timeline.now < process.frozen_until else "thawed"}


@route("POST", f"{_AGENT}/exec", _ANYTHING, _VM)
def agent_exec(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Start a program in the guest; return its process id."""
    call.only("command", "input-data")
    words = call.needed("command").split("\0")
    given = call.params.get("input-data", "")
    if len(given) > _LONGEST_INPUT:
        raise ApiError(400, PARAMETERS, {"input-data": f"value may only be {_LONGEST_INPUT} characters long"})
    guest, process = _allowing(call, vmid, "guest-exec")
    if words[0] not in installed(call.world, guest):
        if not is_windows(call.world, guest):  # pvedaemon can't send the quotes in GLib's message (PVE 9.2.11)
            raise ApiError(596, "Broken pipe")
        why = "Failed to execute helper program (No such file or directory)"  # GLib, gspawn-win32.c
        raise ApiError(500, f"Agent error: Guest agent command failed, error was '{why}'")
    return {"pid": call.world.canaries.start(guest, process, words, given)}


@route("GET", f"{_AGENT}/exec-status", _ANYTHING, _VM)
def agent_exec_status(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return how the program ended; the agent tells it once."""
    pid = int(call.needed("pid"))
    guest, _ = _allowing(call, vmid, "guest-exec-status")
    result = call.world.canaries.result(guest, pid)
    if result is None:
        raise ApiError(500, f"Agent error: Invalid parameter 'pid': PID {pid} does not exist")
    status, out, err = result
    answer: dict[str, Any] = {"exited": 1, "exitcode": status}
    return answer | ({"out-data": out} if out else {}) | ({"err-data": err} if err else {})


def _while_frozen(call: Call, process: GuestProcess, command: str) -> dict[str, Any] | None:
    """Return a frozen agent's refusal of a simple command, which PVE passes on with status 200 (API2/Qemu/Agent.pm)."""
    if call.world.timeline.now >= process.frozen_until:
        return None
    why = f"Command {command} has been disabled: the command is not allowed"
    return {"result": {"error": {"class": "CommandNotFound", "desc": why}}}


def _allowing(call: Call, vmid: str, command: str) -> tuple[Guest, GuestProcess]:
    """Return the same as ``answering`` if the agent takes that command. A frozen one doesn't (QEMU, qga/main.c)."""
    guest, process = answering(call, vmid)
    is_blocked = command.startswith("guest-exec") and not guest.spec.guest_exec
    if is_blocked or call.world.timeline.now < process.frozen_until:
        raise ApiError(500, f"Agent error: Command {command} has been disabled: the command is not allowed")
    return guest, process


def answering(call: Call, vmid: str) -> tuple[Guest, GuestProcess]:
    """Return the guest and its process on this node if its agent answers."""
    guest = guest_at(call, "qemu", vmid)
    process = guest.processes.get(call.node.name)
    if not guest.spec.agent:
        raise ApiError(500, "No QEMU guest agent configured")
    if process is None:
        raise ApiError(500, f"VM {vmid} is not running")
    if not process.agent_up or call.world.timeline.now < process.freezing_until:
        raise ApiError(500, "QEMU guest agent is not running")
    return guest, process
