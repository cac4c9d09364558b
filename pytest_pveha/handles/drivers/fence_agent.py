"""Power by one of ClusterLabs' fence agents: PDUs, hypervisors, Intel AMT, blade centres and more.

Started without arguments, an agent reads ``name=value`` lines from its standard input. The action ``status`` ends with
0 for on and with 2 for off. ``on``, ``off`` and ``reboot`` return when the device shows the new state.
Source: ClusterLabs/fence-agents 4.12.1, lib/fencing.py.py, ``_parse_input_stdin`` and ``fence_action``.
"""

import re
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Literal, Self
from xml.etree import ElementTree

from pydantic import BeforeValidator, Field, WithJsonSchema, model_validator

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError, Unreachable
from pytest_pveha.base.site_commands import CommandEnd, run_command
from pytest_pveha.handles.bmc import NOT_INSTALLED, Bmc, NodeCommands, PowerCommand, PowerOnly, PowerReading, ReadsPower
from pytest_pveha.handles.driver import BmcDriver, Place
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.wire import redaction, transcript
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import PositiveDuration
from pytest_pveha.terms.packages import FENCE_PACKAGE

OFF = 2
"""The exit status of ``status`` for a machine without power."""

TRIES = 3
"""How often a reset tries to switch each of several outlets on again."""

_ACTIONS: Mapping[PowerCommand, str] = {"on": "on", "off": "off", "reset": "reboot", "cycle": "reboot"}
_OWN_KEYS = {
    **dict.fromkeys(("ip", "ipaddr"), "address"),
    "ipport": "port",
    **dict.fromkeys(("username", "login"), "user"),
    **dict.fromkeys(("password", "passwd"), "password"),
    **dict.fromkeys(("plug", "port"), "plug"),
}
"""An agent's options, with their older names, that have a key of their own in the inventory."""
_REFUSED = {
    "action": "the test chooses the action",
    "delay": "a delayed power-off could come after the test has healed the node",
    **dict.fromkeys(("verbose", "verbose_level", "debug", "debug_file"), "the agent would log its secrets"),
}
_OF_MACHINES = re.compile(r"fence_(?:ipmilan|redfish|amt|i?drac|ilo|imm|pve|virsh|vmware|vbox|xenapi|rhevm|openstack)")
_SECRET = re.compile(r"(?:passw(?:or)?d|community|secret|token|api_?key|secret_key|_kg)$")
_NAME = re.compile(r"[a-z][a-z0-9_-]*")
_PROGRAM = re.compile(r"fence_[\w-]+|(?:/[\w.+-]+)+", re.ASCII)
_LOGGED_AT = re.compile(r"^\d{4}-\d\d-\d\d \S+ [A-Z]+: ", re.MULTILINE)


def _program(value: object) -> str:
    if not isinstance(value, str) or not _PROGRAM.fullmatch(value):
        raise ValueError("is not a fence agent; expected a name like fence_apc_snmp, or an absolute path")
    return value


def _value(value: object) -> str | bool:
    if isinstance(value, bool):
        return value
    if not isinstance(value, str | int) or not str(value).strip() or not str(value).isprintable():
        raise ValueError("is not a value for a fence agent; expected one line of text, a whole number, or true")
    return str(value)


def _plugs(value: object) -> tuple[str, ...]:
    """Return the outlets or VMs in the inventory's ``plug``: a value, a list, or names with commas between them."""
    plugs = [_value(plug) for plug in (value if isinstance(value, list | tuple) else [value])]
    if not plugs or any(isinstance(plug, bool) for plug in plugs):
        raise ValueError("names no outlet or VM; expected a number, a name, or a list of them")
    return tuple(name.strip() for plug in plugs for name in str(plug).split(",") if name.strip())


Program = Annotated[str, BeforeValidator(_program)]
Value = Annotated[str | bool, BeforeValidator(_value), WithJsonSchema({"type": ["string", "integer", "boolean"]})]
Plugs = Annotated[tuple[str, ...], BeforeValidator(_plugs), WithJsonSchema({"type": ["string", "integer", "array"]})]


class FenceAgent(BmcDriver):
    """A device that one of ClusterLabs' fence agents switches."""

    driver: Literal["fence_agent"]
    """One of ClusterLabs' fence agents, which this machine runs."""
    agent: Program
    """Required for a fence agent: its name, such as `fence_apc_snmp`, or its absolute path."""
    plug: Plugs = ()
    """Fence agent: the node's outlet or VM. List all outlets of a node with several power supplies."""
    options: dict[str, Value] = Field(default_factory=dict)
    """Fence agent: its other options, as its manual page names them under STDIN PARAMETERS. `false` leaves one out."""
    secrets: dict[str, SecretRef] = Field(default_factory=dict)
    """Fence agent: options whose values are secret, such as `community`."""
    outlet: bool | None = None
    """Fence agent: whether it switches an outlet, which can't start a node after a clean power-off. Default: true,
    except for the agents of common BMCs and hypervisors."""
    timeout: PositiveDuration = 60.0
    """Fence agent: how long it may take to switch the power."""

    @model_validator(mode="after")
    def _usable_options(self) -> Self:
        """Reject options that are misnamed, reserved or repeated, and secrets that are written as plain options."""
        names = [_underscored(name) for name in (*self.options, *self.secrets)]
        for name in names:
            if not _NAME.fullmatch(name):
                raise ValueError("has an option whose name no agent reads; expected names like ssl_insecure")
            if name in _OWN_KEYS:
                raise ValueError(f"has the option {name}; expected the key {_OWN_KEYS[name]} next to agent instead")
            if name in _REFUSED:
                raise ValueError(f"has the option {name}, but {_REFUSED[name]}; expected no such option")
            if names.count(name) > 1:
                raise ValueError(f"has the option {name} twice; expected it once")
        for name in self.options:
            if _SECRET.search(_underscored(name)):
                raise ValueError(f"has the secret {name} under options; expected secrets: {{{name}: env:NAME}}")
        return self

    @property
    def machine(self) -> str:
        return ",".join(sorted(self.plug)) or " ".join(
            f"{name}={value}" for name, value in sorted(self.options.items())
        )

    @property
    def switches_outlet(self) -> bool:
        return not _OF_MACHINES.match(Path(self.agent).name) if self.outlet is None else self.outlet

    def incomplete(self) -> Iterator[tuple[str, str]]:
        yield from ()  # only the agent knows which options it needs

    def unusable(self) -> str:
        if _installed(self.agent):
            return ""
        return f"{self.agent} is not installed on this machine; type: apt-get install {FENCE_PACKAGE}"

    def reaches_this_machine_alone(self) -> bool:
        return self.agent == "fence_dummy" or super().reaches_this_machine_alone()

    def connect(self, place: Place) -> Bmc:
        """Return the power control that runs this fence agent, with the inventory's keys as the agent's options."""
        connection = {"ip": self.address, "ipport": self.port, "username": self.user}
        given = {**connection, **{_underscored(name): value for name, value in self.options.items()}}
        # some agents only look whether a flag is there, so ssl_insecure=0 would switch it on
        options = {name: "1" if value is True else str(value) for name, value in given.items() if value}
        secrets = {**self.secrets, **({"password": self.password} if self.password else {})}
        sources = {_underscored(name): place.secret(reference) for name, reference in secrets.items()}
        return AgentPower(place.node, self.agent, self.plug, options, sources, self.timeout, place.clock)


class AgentPower(PowerOnly, ReadsPower):
    """The power of one node. Each question and each command starts the agent anew.

    Args:
        secrets: called at each use; the results are kept nowhere.
        timeout: seconds for a power command.
    """

    def __init__(
        self,
        node: str,
        program: str,
        plugs: Sequence[str],
        options: Mapping[str, str],
        secrets: Mapping[str, Callable[[], str]],
        timeout: float,
        clock: Clock,
    ) -> None:
        super().__init__(program)
        self._node = node
        self._plugs = plugs
        """The node's outlets or its name at the device; empty if the agent needs none."""
        self._options = options
        self._secrets = secrets
        """Each secret option's name → a function that returns its value."""
        self._timeout = timeout
        self._clock = clock
        self._metadata_checked = False
        """Whether we have compared our actions and options with those that the agent lists."""

    def _read_power(self, deadline: Deadline) -> PowerReading:
        """Return whether the machine has power. With several outlets, it has if any of them is on."""
        self._check_metadata(deadline)
        asked = self._clock.now()
        powered = []
        errors = []
        # one call of the agent for each outlet; ``head`` has its input lines action= and plug=
        for plug, head in zip(self._plugs or [""], self._input_heads("status"), strict=True):
            try:
                if self._act("status", head, deadline, good=(0, OFF)) != OFF:
                    powered.append(plug)
            except SiteError as error:
                errors.append(error)
        if errors and not powered:  # an outlet that we couldn't read may be on
            raise errors[0]
        not_seen_on = tuple(plug for plug in self._plugs if plug not in powered) if len(self._plugs) > 1 else ()
        return PowerReading(bool(powered), asked, self._clock.now(), self.program, not_seen_on)

    fresh_power_state = _read_power

    def set_power(self, command: PowerCommand, deadline: Deadline) -> None:
        """Switch each outlet, and return when the agent has seen the new state. Raises the first error at the end.

        That takes longer than a BMC's answer, so each call gets at least ``timeout``.
        """
        if command not in _ACTIONS:
            raise ProtocolError(f"{self._who} can't press the power button; fence agents only switch power")
        if command != "on":  # this check may raise, and must never prevent a power-on
            self._check_metadata(deadline)
        # each ``input_head`` is one call of the agent; a reboot of several outlets is all off, then all on
        action = _ACTIONS[command]
        errors = list[SiteError]()
        for input_head in self._input_heads(action):  # one dead outlet must not keep the others off
            # a machine boots on one of its outlets, so nobody would notice one that stays off after a reset
            tries = TRIES if action == "reboot" and input_head.startswith("action=on\n") else 1
            for tries_left in reversed(range(tries)):
                try:
                    self._act(action, input_head, self._clock.deadline(max(self._timeout, deadline.remaining())))
                    break
                except SiteError as error:
                    if tries_left == 0:
                        errors.append(error)
        if errors:
            raise errors[0]

    def from_a_node(self, secret: str, deadline: Deadline) -> NodeCommands:
        """Return the commands by which a node runs this agent, with its options from the file at the path ``secret``.

        Each command calls the agent for every outlet. It ends with NOT_INSTALLED on a node without the agent.
        """
        agent = quote(self.program)

        def command(action: str, also_good: str = "") -> tuple[tuple[str, ...], ...]:
            """Return the action's only command. ``also_good`` is shell code that accepts another exit status."""
            # printf is built into the shell, so no process has the options as arguments
            heads = (quote("printf", r"%s\n", *head.splitlines()) for head in self._input_heads(action))
            calls = (f'{head} "$options" | {agent}' for head in heads)
            steps = "".join(f"{call}{also_good} || failed=1; " for call in calls)
            script = quote("sh", "-c", f"options=$(cat {quote(secret)}) || exit 1; failed=0; {steps}exit $failed")
            return (("sh", "-c", f"command -v {agent} >/dev/null || exit {NOT_INSTALLED}; exec {script}"),)

        return NodeCommands(
            on=command("on"),
            reset=command("reboot"),
            status=command("status", f" || test $? = {OFF}"),
            off=command("off"),
            tells=(),  # no commands that identify the device
            secret=self._option_lines(),
            program=self.program,
        )

    @property
    def _who(self) -> str:
        return f"{self.program} for {self._node}"

    def _option_lines(self) -> redaction.Hidden:
        """Return the options as the agent reads them, secrets included."""
        secrets = {name: redaction.Hidden(source()) for name, source in self._secrets.items()}
        for secret in secrets.values():
            redaction.hide(secret)
        return redaction.Hidden("".join(_line(name, value) for name, value in {**self._options, **secrets}.items()))

    def _check_metadata(self, deadline: Deadline) -> None:
        """Raise ProtocolError if the agent says that it switches no power, or doesn't know one of our options.

        It would ignore such an option, and write it to syslog with its value. An agent without metadata passes.
        """
        if self._metadata_checked:
            return
        with suppress(ElementTree.ParseError):
            metadata = ElementTree.fromstring(self._run("metadata", "action=metadata\n", deadline).output)
            actions = {action.get("name") for action in metadata.iter("action")}
            if lacking := [action for action in ("status", "on", "off", "reboot") if action not in actions]:
                raise ProtocolError(
                    f"{self._who} has no action {' or '.join(lacking)}, so it can't switch power and show it; name "
                    f"the agent of a BMC, PDU or hypervisor in nodes.{self._node}.bmc.agent"
                )
            known = {_underscored(parameter.get("name", "")) for parameter in metadata.iter("parameter")}
            # an option's older name counts like its present one
            known |= {name for name, key in _OWN_KEYS.items() if key in map(_OWN_KEYS.get, known)}
            given = (*self._options, *self._secrets, *(["plug"] if self._plugs else []))
            if unknown := [name for name in given if name not in known]:
                raise ProtocolError(
                    f"{self._who} has no option {' or '.join(unknown)}; correct nodes.{self._node}.bmc by "
                    f"`man {Path(self.program).name}`, STDIN PARAMETERS"
                )
        self._metadata_checked = True

    def _input_heads(self, action: str) -> list[str]:
        """Return the first lines of input for each call of the agent that this action takes.

        Each outlet gets its own call: given a list, fence_apc_snmp 4.12.1 switches only the first, and reports success.
        """
        actions = ("off", "on") if action == "reboot" and len(self._plugs) > 1 else (action,)
        plugs = [_line("plug", plug) for plug in self._plugs] or [""]
        return [f"action={step}\n{plug}" for step in actions for plug in plugs]

    def _act(self, action: str, head: str, deadline: Deadline, good: tuple[int, ...] = (0,)) -> int | None:
        """Run the agent with these first lines and our options. Return its exit status if it is ``good``, or raise."""
        done = self._run(action, redaction.Hidden(head + self._option_lines()), deadline)
        if done.status in good:
            return done.status
        output = redaction.scrub((done.errors or done.output).decode(errors="replace"))
        said = " ".join(_LOGGED_AT.sub("", output).replace("Please use '-h' for usage", "").split())[-200:]
        raise ProtocolError(
            f"{self._who}: {action} ended with status {done.status} ({said or 'it said nothing'}); check the "
            f"device, and its address and login in nodes.{self._node}.bmc"
        )

    def _run(self, action: str, lines: str, deadline: Deadline) -> CommandEnd:
        """Run and log the agent with ``lines`` as its input. Raises SiteError if it doesn't end by itself."""
        request = " ".join(re.findall(r"^(?:action|plug)=.*", lines, re.MULTILINE))  # other options may be secret
        changes = action in _ACTIONS.values()
        try:
            with transcript.Call(self._clock, "agent", self._who, request, changes=changes) as call:
                ended = run_command([_installed(self.program) or self.program], deadline, text=lines)
                call.exited(ended.status, ended.output, ended.errors, good=(0, OFF) if action == "status" else (0,))
        except OSError as error:
            raise ProtocolError(f"{self._who} cannot be run: {error.strerror}") from None
        if ended.status is None:
            unsure = "; it may have been carried out" if action in _ACTIONS.values() else ""
            raise Unreachable(f"{self._who}: {action} did not end in time{unsure}")
        if ended.status < 0:
            raise ProtocolError(f"{self._who} was killed during {action}")
        return ended


def _installed(program: str) -> str | None:
    """Return the program's path. Debian puts the agents into /usr/sbin, which only root has in PATH."""
    return shutil.which(program) or shutil.which(program, path="/usr/local/sbin:/usr/sbin")


def _underscored(name: str) -> str:
    """Return an option's name with underscores. Agents take dashes for the same."""
    return name.replace("-", "_")


def _line(name: str, value: str) -> str:
    """Return one option. An agent strips blanks and one pair of quotes, so a value with such ends gets another pair."""
    return f'{name}="{value}"\n' if value != value.strip(' "') else f"{name}={value}\n"
