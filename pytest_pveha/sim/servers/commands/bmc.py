"""ipmitool: to the node's own BMC, and by the management network to any other.

Wording, and how long it tries in vain (20.1 s, with -C or without): ipmitool 1.8.19, measured against our own BMC and
against a port that says nothing.
"""

from dataclasses import dataclass

from pytest_pveha.sim.servers.commands.registry import command
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.shell import STDIN, Invocation, Result
from pytest_pveha.sim.world.files import FileTrouble
from pytest_pveha.sim.world.model import Node

_NO_DEVICE = "Could not open device at /dev/ipmi0 or /dev/ipmi/0 or /dev/ipmidev/0: No such file or directory\n"
_NO_SESSION = "Error: Unable to establish IPMI v2 / RMCP+ session\n"
_NO_PASSWORD = "> RAKP 2 HMAC is invalid\n"
_NO_NAME = "RAKP 2 message indicates an error : unauthorized name\n"
_NO_ROLE = "RAKP 2 message indicates an error : unauthorized role requested\n"
"""The message for a refused session, printed only with -v."""
_VERBOSE = (
    "Loading IANA PEN Registry...\nRunning Get VSO Capabilities my_addr 0x20, transit 0, target 0x20\n"
    "Invalid completion code received: Invalid command\nDiscovered IPMB address 0x0\n"
)
"""What it prints with -v although all goes well."""
_HPM = "Get HPM.x Capabilities request failed, compcode = d4\n"
"""Its complaint to users without the administrator level, although all goes well."""
_DEAD_SECONDS = 20.1
_ASKING_SECONDS = 0.1
_WITH_VALUE = {"-I": "interface", "-H": "host", "-p": "port", "-U": "user", "-P": "password", "-f": "file"}
_IGNORED = {"-C", "-L", "-N", "-R", "-o", "-k", "-y", "-e", "-d"}
_POWER = {"on": "Up/On", "off": "Down/Off", "cycle": "Cycle", "reset": "Reset", "soft": "Soft"}


class _NoPassword(Exception):
    """The password's file cannot be read; the message is ipmitool's."""


@dataclass(frozen=True, slots=True)
class _Asked:
    """The command line's options."""

    host: str
    port: int
    user: str
    password: str
    words: tuple[str, ...]
    operator: bool
    """Whether it requests only the operator level."""
    verbose: bool


@command("ipmitool")
def _ipmitool(call: Invocation) -> Result:
    if "-H" not in call.args:
        if call.facts.world.bmc_spec(call.facts.node.name).state == "absent":
            return Result(1, err=_NO_DEVICE)
        return _answer(call.facts, call.facts.node, tuple(call.args))
    try:
        asked = _asked(call)
    except _NoPassword as missing:
        return Result(1, err=f"{missing}\n")
    world = call.facts.world
    login = world.bmcs.get((asked.host, asked.port))
    peer = call.facts.node.name
    if login is None or login.pin or not _heard(call.facts, login.node):
        return Result(1, err=_NO_SESSION, wait=_DEAD_SECONDS)
    if (asked.user, asked.password) != (login.user, login.password):
        why = _NO_PASSWORD if asked.user == login.user else _NO_NAME
        return Result(1, err=(why if asked.verbose else "") + _NO_SESSION, wait=_ASKING_SECONDS)
    spec = world.bmc_spec(login.node)
    wait = _ASKING_SECONDS + spec.answer_seconds
    if spec.privilege == "USER" and asked.operator:
        return Result(1, err=(_NO_ROLE if asked.verbose else "") + _NO_SESSION, wait=wait)
    machine = world.behind_bmc(login.node, peer)
    done = _answer(call.facts, machine, asked.words)
    err = (_VERBOSE if asked.verbose else "") + (_HPM if asked.operator else "") + done.err
    return Result(done.status, done.out, err, wait=wait)


def _heard(facts: NodeFacts, node: str) -> bool:
    """Return whether that node's BMC answers this node."""
    return facts.world.bmc_spec(node).state == "answering" and facts.world.bmc_reachable(node, facts.node.name)


def _asked(call: Invocation) -> _Asked:
    given = {"port": "623", "user": "", "password": ""}
    args = iter(call.args)
    words: list[str] = []
    for arg in args:
        if words or not arg.startswith("-"):
            words.append(arg)
        elif arg == "-E":
            given["password"] = call.env.get("IPMI_PASSWORD", call.env.get("IPMITOOL_PASSWORD", ""))
        elif arg in _WITH_VALUE:
            given[_WITH_VALUE[arg]] = next(args, "")
        elif arg in _IGNORED:
            next(args, "")
    if "file" in given:
        path = given["file"]
        try:
            text = call.input if path == STDIN else call.facts.world.files[call.facts.node.name].read(path)
        except FileTrouble:
            lines = (f"File {path} does not exist", f"Unable to open password file {path}")
            raise _NoPassword("\n".join((*lines, f"Unable to read password from file {path}"))) from None
        given["password"] = text.splitlines()[0] if text else ""
    return _Asked(
        given["host"],
        int(given["port"]),
        given["user"],
        given["password"],
        tuple(words),
        "OPERATOR" in call.args,
        "-v" in call.args,
    )


def _answer(facts: NodeFacts, machine: Node, words: tuple[str, ...]) -> Result:
    """Return the answer of that machine's BMC."""
    is_on = facts.world.power.reported_on(machine)
    match words:
        case ("chassis", "power", "status") | ("power", "status") | ("chassis", "power"):
            return Result(out=f"Chassis Power is {'on' if is_on else 'off'}\n")
        case ("chassis", "power", verb) | ("power", verb) if verb in _POWER:
            if verb == "off" and facts.world.bmc_refuses(machine.name):
                why = "Insufficient privilege level"
                return Result(1, err=f"Set Chassis Power Control to {_POWER[verb]} failed: {why}\n")
            if verb in ("cycle", "reset", "soft") and not is_on:
                why = "Command not supported in present state"
                return Result(1, err=f"Set Chassis Power Control to {_POWER[verb]} failed: {why}\n")
            if facts.world.power.refuses_as_busy(machine):
                return Result(1, err=f"Set Chassis Power Control to {_POWER[verb]} failed: Node busy\n")
            facts.world.chassis(machine.name, verb)
            return Result(out=f"Chassis Power Control: {_POWER[verb]}\n")
        case ("chassis", "status"):
            return Result(out=f"System Power         : {'on' if is_on else 'off'}\n")
        case ("chassis", "bootparam", "get", "5"):
            if not machine.spec.bmc.boot_options:
                return Result(1, err="Chassis Get Boot Parameter 5 failed: Invalid command\n")
            return Result(
                out="Boot parameter version: 1\nBoot parameter 5 is valid/unlocked\n"
                f"Boot parameter data: {machine.boot_flags.hex()}\n"
            )
        case ("mc", "guid"):
            return Result(out=f"System GUID  : {machine.spec.system_uuid}\nTimestamp    : 01/01/1970 00:00:00\n")
        case ("lan", "print") | ("lan", "print", "1"):
            return Result(
                out="IP Address Source       : Static Address\n"
                f"IP Address              : {facts.world.network.bmc_address(machine)}\n"
                f"Subnet Mask             : 255.255.255.0\nMAC Address             : {machine.spec.bmc_mac}\n"
                "SNMP Community String   : sim-community\n"
            )
        case ("session", "info", *_):
            return Result(
                out="session handle                : 1\nslot count                    : 4\n"
                "active sessions               : 1\nuser id                       : 2\n"
                "privilege level               : OPERATOR\nsession type                  : IPMIv2/RMCP+\n"
            )
        case ("user", "list", *_):
            user = next((login.user for login in facts.world.bmcs.values()), "admin")
            return Result(
                out="ID  Name\t     Callin  Link Auth\tIPMI Msg   Channel Priv Limit\n"
                "1                    true    false      false      NO ACCESS\n"
                f"2   {user:<16} true    true       true       ADMINISTRATOR\n"
            )
    return Result(1, "", "Invalid command\n")
