"""The way from a node's shell to another node's BMC: the commands by which one node would fence the other.

The BMC's password goes to the command's standard input. So it is in no file and on no command line there, and is gone
with the command, even if we die. ``ipmitool -f`` and ``curl --config`` read /dev/stdin like any file (tried: ipmitool
1.8.19 against ipmi_sim of OpenIPMI 2.0.33, curl 8).
"""

import json
import re
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import SECOND, Clock, Deadline, Instant
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.bmc import NOT_INSTALLED, NodeCommands, PowerOnly
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, all_of, quote
from pytest_pveha.handles.wire import redaction
from pytest_pveha.handles.wire.bmc import BUSY_STATUSES, NODE_BUSY
from pytest_pveha.handles.wire.ipmi_words import meaning
from pytest_pveha.handles.wire.ssh import CommandResult

STDIN = "/dev/stdin"

TIMED_OUT = 124
NO_SUCH_TOOL = 127
_KILLED = 137
"""Exit statuses of timeout(1)."""

_CURL_SILENT = (7, 28)
"""curl(1): failed to connect; operation timed out."""

_CURL_REFUSED = 22
"""curl(1): HTTP error, with --fail."""

_SSH_SECONDS = 10.0
"""Seconds that SSH itself may take."""

_POWER = re.compile(r"^(?:Chassis Power is|Status:) (on|off|ON|OFF)\s*$", re.MULTILINE)
"""As ipmitool and fence agents print it."""
_IDENTITY_LINES = {
    "guid": re.compile(r"^System GUID\s*:\s*([0-9A-Fa-f-]{32,36})\s*$", re.MULTILINE),
    "mac": re.compile(r"^MAC Address\s*:\s*([0-9A-Fa-f:]{17})\s*$", re.MULTILINE),
    "level": re.compile(r"^privilege level\s*:\s*(\S+)\s*$", re.MULTILINE),
}
_NOISE = re.compile(
    r"^(?:Get HPM\.x Capabilities request failed|Loading IANA PEN Registry|Running Get |Discovered IPMB address"
    r"|Error response 0x\w+ from Get |Invalid completion code received).*$",
    re.MULTILINE,
)
"""What ipmitool prints with ``-v``, and for users below administrator, even if all goes well (1.8.19)."""
_DEAD_BMC_SECONDS = 10.0
"""Seconds below which "Unable to establish" means that the BMC refused. ipmitool tries a dead BMC for 20 s with
``-N 2 -R 2``, and says the same at once for a wrong password (1.8.19)."""
_DATES = re.compile(r"(?<!\S)\d{9,}\.\d+(?=\s)|\d{9,}\.\d{9}\s*\Z")
"""The output of ``date +%s.%N``: its own line, or directly behind a reply that ends without a newline."""


@dataclass(frozen=True, slots=True)
class BmcReply:
    """The result of a question that a node asked another node's BMC."""

    power: str
    """``on`` or ``off``; empty if the BMC didn't say."""
    silent: bool
    """Whether no answer came at all."""
    missing: str
    """The tool that the node lacks; empty if it has it."""
    trouble: str
    """Why there is no answer, in the tool's words."""
    refused: bool
    """Whether the BMC refused the login. Then no node may try it again, because BMCs lock accounts."""
    asked_at: Instant
    answered_at: Instant
    least: float
    """Seconds that the question took at least, by the node's own clock."""
    succeeded: bool = False
    """Whether the command ended with status 0. A dead-man asks no more than that."""


class FencePath:
    """The way from ``peer`` to the BMC of ``target``. Every method raises SiteError if the peer doesn't answer."""

    def __init__(self, peer: Node, target: str, commands: NodeCommands, clock: Clock) -> None:
        self.peer = peer
        self.target = target
        self._commands = commands
        self._clock = clock
        self._variant = 0

    def power_state(self, seconds: int) -> BmcReply:
        """Ask the BMC from the peer node whether the machine is on. The peer gives up after that many seconds.

        The command has variants, such as one for each cipher suite. We try the next unless there is an answer, or
        another try is useless: no response, a missing tool or a refused login. Later commands use the last variant
        tried.
        """
        first, *others = self._commands.status
        reply = self._ask_power(first, seconds)
        self._variant = 0
        for number, words in enumerate(others, 1):
            if reply.power or reply.silent or reply.missing or reply.refused:
                break
            reply = self._ask_power(words, seconds)
            self._variant = number
        return reply

    def tells(self, seconds: int) -> dict[str, str]:
        """Return the BMC's guid, uuid and mac, and our session's privilege ``level``, as far as it reports them."""
        facts: dict[str, str] = {}
        for variants in self._commands.tells:
            words = variants[min(self._variant, len(variants) - 1)]  # the variant that ``power_state`` chose
            result = self._run(_with_timeout(words, seconds), seconds)
            if result.exit_status != 0:
                continue
            out = result.stdout.decode(errors="replace")
            facts |= {key: match[1] for key, pattern in _IDENTITY_LINES.items() if (match := pattern.search(out))}
            if uuid := _document(out).get("UUID"):
                facts["uuid"] = str(uuid)
        return facts

    def off(self, seconds: int) -> str:
        """Send the power-off command once; return why the BMC refused it, or nothing if it accepted.

        Raises:
            ProtocolError: the BMC was busy or didn't answer, so the command may have been carried out.
        """
        words = self._commands.off[min(self._variant, len(self._commands.off) - 1)]
        result = self._run(_with_timeout(words, seconds), seconds, acts=True)
        if result.exit_status == 0:
            return ""
        err = result.stderr.decode(errors="replace")
        said = _error_text(err) or f"status {result.exit_status}"
        took = (result.answered_at.mono - result.asked_at.mono) / SECOND
        if result.exit_status in (TIMED_OUT, _KILLED) or _bmc_was_silent(words[0], result.exit_status, err, took):
            raise ProtocolError(
                f"node {self.peer.name}: the BMC of {self.target} did not respond to the power command ({said}); "
                "it may have been carried out"
            )
        if (status := _status(err)) in BUSY_STATUSES:
            raise ProtocolError(f"node {self.peer.name}: the BMC of {self.target} is busy ({said})", status=status)
        return said

    def _ask_power(self, words: tuple[str, ...], seconds: int) -> BmcReply:
        """Run that status command on the peer, between two ``date`` commands that time it, and interpret its result."""
        print_time = quote("date", "+%s.%N")
        result = self._run(all_of(print_time, _with_timeout(words, seconds), print_time), seconds)
        out = result.stdout.decode(errors="replace")
        err = result.stderr.decode(errors="replace")
        status = TIMED_OUT if result.exit_status == _KILLED else result.exit_status
        power = _power(out) if status == 0 else ""
        least_seconds = _least_seconds(out, status, seconds, result.answered_at.mono - result.asked_at.mono)
        took = (result.answered_at.mono - result.asked_at.mono) / SECOND
        refused = not power and _refused(words[0], status, err)
        silent = status == TIMED_OUT or (not power and _bmc_was_silent(words[0], status, err, took))
        missing_tool = {NO_SUCH_TOOL: words[0], NOT_INSTALLED: self._commands.program}.get(status, "")
        if status == TIMED_OUT:
            trouble = f"no response in {seconds} s"
        elif missing_tool:
            trouble = f"{missing_tool} is not installed there"
        else:
            trouble = (
                _error_text(err)
                or f"{self._commands.program or words[0]} ended with status {status} and said nothing we know"
            )
        return BmcReply(
            power=power,
            silent=silent,
            missing=missing_tool,
            trouble="" if power else trouble,
            refused=refused,
            asked_at=result.asked_at,
            answered_at=result.answered_at,
            least=least_seconds,
            succeeded=status == 0,
        )

    def _run(self, line: ShellLine, seconds: int, *, acts: bool = False) -> CommandResult:
        deadline = self._clock.deadline(seconds + _SSH_SECONDS)
        return self.peer.ssh.run(line, deadline=deadline, acts=acts, input=f"{self._commands.secret}\n".encode())


def lacks_agent(peer: Node, target: Node, deadline: Deadline | None = None) -> bool:
    """Return whether a fence agent switches the target, and the peer says that it doesn't have that program."""
    if isinstance(target.bmc, PowerOnly):
        with suppress(SiteError):
            line = quote("command", "-v", target.bmc.program)
            return peer.ssh.run(line, deadline=deadline, reads=True).exit_status != 0
    return False


def _with_timeout(words: tuple[str, ...], seconds: int) -> ShellLine:
    """Return the command with a time limit that ends it by SIGINT: ipmitool then closes its session.

    A BMC has few sessions, and after SIGTERM one stays for a minute (1.8.19, tried against our own BMC).
    """
    return quote("timeout", "--signal=INT", "--kill-after=2", str(seconds), *words)


def _power(out: str) -> str:
    if match := _POWER.search(out):
        return match[1].lower()
    state = str(_document(out).get("PowerState", "")).casefold()
    return "off" if state == "off" else "on" if state else ""


def _document(out: str) -> dict[str, object]:
    """Return the JSON object in the output, as a Redfish service prints it; empty if there is none."""
    try:
        value = json.loads(out[out.find("{") : out.rfind("}") + 1])
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}


def _bmc_was_silent(tool: str, status: int, err: str, took: float) -> bool:
    if tool == "curl":
        return status in _CURL_SILENT
    return "Unable to establish" in err and took >= _DEAD_BMC_SECONDS


def _refused(tool: str, status: int, err: str) -> bool:
    """Return whether the BMC refused user or password."""
    if tool == "curl":
        return status == _CURL_REFUSED and re.search(r"\b401\b", err) is not None
    return status == 1 and meaning(err).kind == "refused"


def _status(err: str) -> int | None:
    """Return the HTTP status that curl names, or the completion code if ipmitool says that the BMC is busy."""
    if http := re.search(r"returned error: (\d{3})", err):
        return int(http[1])
    return NODE_BUSY if "Node busy" in err else None


def _error_text(err: str) -> str:
    return " ".join(_NOISE.sub("", redaction.scrub(err)).split())[:200]


def _least_seconds(out: str, status: int, seconds: int, round_trip_ns: int) -> float:
    """Return a lower bound for the seconds that a node's command took; 0 if it is unknown.

    ``out`` has the output of ``date`` before and after the command. The node's clock may have been set in between, so
    our own round trip limits the result. A command that timed out took its whole limit, ``seconds``.
    """
    if status == TIMED_OUT:
        return float(seconds)
    dates = [float(date) for date in _DATES.findall(out)]
    if len(dates) < 2:
        return 0.0
    return max(0.0, min(dates[-1] - dates[0], round_trip_ns / SECOND))
