"""curl, to a Redfish BMC on the management network: its power state, and switching it.

Exit statuses: curl(1), 22 (HTTP error with --fail), 28 (timed out), 90 (public key does not match the pinned one).
"""

import json
import re
from urllib.parse import urlsplit

from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.luns import sessions
from pytest_pveha.sim.servers.shell import STDIN, Invocation, Result
from pytest_pveha.sim.world.files import FileTrouble
from pytest_pveha.sim.world.storages import PORTS

_WITH_VALUE = frozenset(
    {
        *("--max-time", "--connect-timeout", "--write-out", "--pinnedpubkey", "--config", "--header", "--data"),
        *("--request", "--retry", "--retry-max-time"),
    }
)
_USER = re.compile(r'^\s*user\s*=\s*"((?:[^"\\]|\\.)*)"\s*$', re.MULTILINE)
_RESETS = {"On": "on", "ForceOff": "off", "ForceRestart": "reset", "PowerCycle": "cycle", "GracefulShutdown": "soft"}
_ASKING_SECONDS = 0.2
PDU_HOST = "pdu.pveha.invalid"
"""The address at which nodes reach the PDU."""


@command("curl")
def _curl(call: Invocation) -> Result:
    given, url = _parsed(call.args)
    parts = urlsplit(url)
    world = call.facts.world
    if parts.scheme == "telnet":
        return _knock(call, parts.hostname or "", parts.port or 23)
    if parts.hostname == PDU_HOST and world.pdu_login:
        return _outlets(call, given, parts.path)
    login = world.bmcs.get((parts.hostname or "", parts.port or 443))
    if login is None or not login.pin or not world.bmc_reachable(login.node, call.facts.node.name):
        seconds = float(given.get("--max-time", "300"))
        return Result(
            28, err=f"curl: (28) Connection timed out after {seconds * 1000:.0f} milliseconds\n", wait=seconds
        )
    if given.get("--pinnedpubkey", "") != f"sha256//{login.pin}":
        return Result(90, err="curl: (90) SSL: public key does not match pinned public key\n", wait=_ASKING_SECONDS)
    if _user(call, given.get("--config", "")) != f"{login.user}:{login.password}":
        return Result(22, err="curl: (22) The requested URL returned error: 401\n", wait=_ASKING_SECONDS)
    machine = world.behind_bmc(login.node, call.facts.node.name)
    spec = world.bmc_spec(login.node)
    wait = _ASKING_SECONDS + spec.answer_seconds
    if parts.path.endswith("/Actions/ComputerSystem.Reset") and "--data" in given:
        wanted = str(json.loads(given["--data"]).get("ResetType"))
        if spec.privilege == "USER" or (wanted == "ForceOff" and world.bmc_refuses(machine.name)):
            return Result(22, err="curl: (22) The requested URL returned error: 403\n", wait=wait)
        if wanted not in _RESETS:
            return Result(22, err="curl: (22) The requested URL returned error: 400\n", wait=_ASKING_SECONDS)
        if world.power.refuses_as_busy(machine):
            return Result(22, err="curl: (22) The requested URL returned error: 503\n", wait=wait)
        world.chassis(machine.name, _RESETS[wanted])
        return Result(wait=wait)
    if "/Systems/" in parts.path:
        state = "On" if world.power.reported_on(machine) else "Off"
        return Result(out=json.dumps({"PowerState": state, "UUID": str(machine.spec.system_uuid)}), wait=wait)
    return Result(22, err="curl: (22) The requested URL returned error: 404\n", wait=_ASKING_SECONDS)


def _knock(call: Invocation, host: str, port: int) -> Result:
    """Connect to a storage server, which sends nothing by itself; status 28 either way (curl 7.88, seen)."""
    facts = call.facts
    storages = facts.world.storages
    served = [one for one in storages if one.served and one.spec.server == host and PORTS[one.kind] == port]
    paths = [(one, disk.path) for disk in sessions(facts) if (one := disk.storage).server_up and disk.portal == host]
    if any(storages.reaches(facts.node, one) for one in served) or any(
        one.san and path and port == PORTS["iscsi"] and one.san.answers(facts.node, path) for one, path in paths
    ):
        return Result(28, out="0.000631", wait=2.0)
    return Result(28, out="0.000000", wait=2.0)


def _outlets(call: Invocation, given: dict[str, str], path: str) -> Result:
    """Run the PDU's web interface: /outlets/NODE returns on or off, and accepts either by PUT."""
    world = call.facts.world
    (_, folder, node) = [*path.split("/"), "", ""][:3]
    if _user(call, given.get("--config", "")) != world.pdu_login:
        return Result(22, err="curl: (22) The requested URL returned error: 401\n", wait=_ASKING_SECONDS)
    if folder != "outlets" or node not in world.nodes:
        return Result(22, err="curl: (22) The requested URL returned error: 404\n", wait=_ASKING_SECONDS)
    wanted = {"on": True, "off": False}.get(given.get("--data", "")) if given.get("--request") == "PUT" else None
    if wanted is not None:
        world.mains(node, wanted)
    return Result(out=f"{'on' if world.outlets.get(node, True) else 'off'}\n", wait=_ASKING_SECONDS)


def _parsed(args: list[str]) -> tuple[dict[str, str], str]:
    given: dict[str, str] = {}
    url = ""
    words = iter(args)
    for word in words:
        if word in _WITH_VALUE:
            given[word] = next(words, "")
        elif not word.startswith("-"):
            url = word
    return given, url


def _user(call: Invocation, path: str) -> str:
    """Return the user and password from a curl configuration file."""
    try:
        text = call.input if path == STDIN else call.facts.world.files[call.facts.node.name].read(path)
    except FileTrouble:
        return ""
    match = _USER.search(text)
    return re.sub(r"\\(.)", r"\1", match[1]) if match else ""
