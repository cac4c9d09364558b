"""A node's systemd: its services, and timers that heal a fault if no run does."""

import re
from collections.abc import Iterable

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.nodes.disk import Disk, LineRunner
from pytest_pveha.handles.shell import ShellLine, all_of, each_of, ignoring_errors, one_of, quote
from pytest_pveha.handles.shell_reading import Reading
from pytest_pveha.handles.wire import transcript
from pytest_pveha.handles.wire.ssh import CommandResult

_STATES = {"active", "inactive", "failed", "activating", "deactivating", "reloading", "refreshing", "maintenance"}
"""Possible answers of ``systemctl is-active`` (systemctl(1)). Anything else, such as "unknown", is no answer."""

_AT_BOOT = {"enabled", "static", "alias", "indirect", "generated"}
_NOT_AT_BOOT = {"disabled", "masked", "enabled-runtime", "linked", "linked-runtime", "masked-runtime", "not-found"}
"""Answers of ``systemctl is-enabled``, systemctl(1). Units that need a static one start it."""

_NO_UNIT = re.compile(r"^Failed to get unit file state for \S+: No such file or directory$", re.MULTILINE)
"""Message of ``systemctl is-enabled`` for a missing unit up to systemd 252, which then skips all units after it (seen).
Later versions print ``not-found`` and go on."""

_NAME = re.compile(r"[A-Za-z0-9:_.\\@-]{1,255}")
"""Valid names of units (systemd.unit(5))."""
_MAIN_PID = re.compile(r"MainPID=([0-9]{1,10})")

FOLDER = "/etc/systemd/system"
WANTS = f"{FOLDER}/timers.target.wants"
"""The links by which timers start at a boot."""
_BOOT_WANTS = f"{FOLDER}/multi-user.target.wants"
"""The links by which services do."""
_BEFORE_NETWORK = (
    "DefaultDependencies=no\nAfter=local-fs.target nftables.service\nWants=network-pre.target\n"
    "Before=network-pre.target network-online.target corosync.service\n"
)
"""The place of a firewall in the boot (systemd.special(7), network-pre.target). nftables.service flushes all rules."""
_NOT_LOADED = 5
"""The exit status of ``systemctl`` for a unit that doesn't exist (seen)."""
_ACCURACY = "AccuracySec=100ms"
"""Without this setting a timer may be a minute late (systemd.timer(5), seen)."""


def bare(unit: str) -> str:
    """Return the service's name for comparisons: systemctl(1) accepts ``corosync.service`` as ``corosync``."""
    return unit.removesuffix(".service")


def is_active(unit: str) -> Reading[bool]:
    """Return a reading of whether systemd reports the unit as active."""
    line = quote("systemctl", "is-active", unit)

    def read(node: str, result: CommandResult) -> bool:
        word = result.stdout.decode(errors="replace").strip()
        if word not in _STATES:
            raise ProtocolError(f"node {node}: `{line}` said {word[:100]!r}")
        return word == "active"

    return Reading(lambda _: line, read)


def acted_for_good(tag: str) -> ShellLine:
    """Return the last line of a script that ``arm_for_good`` starts: it removes the timer for good."""
    return all_of(quote("rm", "-f", f"{WANTS}/{tag}.timer"), quote("sync", WANTS))


def only_while_armed(tag: str) -> ShellLine:
    """Return a line that ends a script unless that timer of ``arm_for_good`` has yet to act."""
    return one_of(quote("test", "-e", f"{WANTS}/{tag}.timer"), quote("exit", "0"))


def gone_from_boots(tag: str) -> tuple[ShellLine, ...]:
    """Return the lines that remove a service of ``at_boots``. They are correct in any state."""
    paths = (f"{_BOOT_WANTS}/{tag}.service", f"{FOLDER}/{tag}.service")
    return quote("rm", "-f", *paths), quote("sync", _BOOT_WANTS, FOLDER), quote("systemctl", "daemon-reload")


def giving_back(unit: str) -> tuple[ShellLine, ...]:
    """Return the lines that start a unit again that was masked until the next boot, or failed too often (systemctl(1)).

    They are correct in any state; only the last line must succeed.
    """
    verbs = (("unmask", "--runtime"), ("reset-failed",))
    return (*(ignoring_errors(quote("systemctl", *verb, unit)) for verb in verbs), quote("systemctl", "start", unit))


class Units:
    """Units of a node, over SSH.

    ``look`` runs commands that only read and ``ask`` runs any; both return any status. ``act`` expects status 0.
    """

    def __init__(self, name: str, look: LineRunner, ask: LineRunner, act: LineRunner, disk: Disk) -> None:
        self._name = name
        self._look = look
        self._ask = ask
        self._act = act
        self._disk = disk

    def active(self, unit: str, deadline: Deadline | None = None) -> bool:
        """Return whether systemd reports the unit as active. ProtocolError if the answer is unusable."""
        return not self.inactive((unit,), deadline)

    def inactive(self, units: tuple[str, ...], deadline: Deadline | None = None) -> list[str]:
        """Return the units that systemd doesn't report as active. ProtocolError if the answer is unusable."""
        words = self._words("is-active", units, _STATES, deadline)
        return [unit for unit, word in words if word != "active"]

    def lost_at_boot(self, units: tuple[str, ...], deadline: Deadline | None = None) -> dict[str, str]:
        """Return the units that don't start at a boot, each with its state: ``disabled``, ``masked``.

        ProtocolError if the answer is unusable.
        """
        words = self._words("is-enabled", units, _AT_BOOT | _NOT_AT_BOOT, deadline)
        return {unit: word for unit, word in words if word not in _AT_BOOT}

    def _words(
        self, verb: str, units: tuple[str, ...], known: set[str], deadline: Deadline | None
    ) -> list[tuple[str, str]]:
        """Run ``systemctl VERB`` on the units, and return (unit, its one-word answer) in the given order.

        Raises ProtocolError unless each answer is in ``known``.
        """
        result = self._look(deadline, quote("systemctl", verb, *units))
        words = result.stdout.decode(errors="replace").split("\n")[:-1]
        if len(words) < len(units) and _NO_UNIT.search(result.stderr.decode(errors="replace")):
            # an older systemd stops at a missing unit, so ask again about those after it
            rest = units[len(words) + 1 :]
            words.append("not-found")
            if rest:
                words += [word for _, word in self._words(verb, rest, known, deadline)]
        if len(words) != len(units) or not set(words) <= known:
            output = " ".join(words) or result.stderr.decode(errors="replace").strip()
            raise ProtocolError(f"node {self._name}: `systemctl {verb} {' '.join(units)}` said {output[:100]!r}")
        return list(zip(units, words, strict=True))

    def main_pid(self, unit: str, deadline: Deadline | None = None) -> int:
        """Return the unit's main process; 0 if it has none."""
        with transcript.only_reads():
            result = self._act(deadline, quote("systemctl", "show", "-p", "MainPID", unit))
        output = result.stdout.decode(errors="replace")
        if (match := _MAIN_PID.fullmatch(output.strip())) is None:
            raise ProtocolError(f"node {self._name}: `systemctl show -p MainPID {unit}` said {output[:100]!r}")
        return int(match[1])

    def start(self, unit: str, deadline: Deadline) -> None:
        self._act(deadline, quote("systemctl", "start", unit))

    def stop(self, unit: str, deadline: Deadline) -> None:
        self._act(deadline, quote("systemctl", "stop", unit))

    def take_away(self, unit: str, deadline: Deadline) -> None:
        """Stop the unit, and mask it until ``give_back`` or the next boot."""
        self._act(deadline, all_of(quote("systemctl", "mask", "--runtime", unit), quote("systemctl", "stop", unit)))

    def give_back(self, unit: str, deadline: Deadline) -> None:
        """Unmask and start the unit, however often its start failed before."""
        self._ask(deadline, each_of(*giving_back(unit)[:-1]))
        self.start(unit, deadline)

    def restart(self, unit: str, deadline: Deadline) -> None:
        self._act(deadline, quote("systemctl", "restart", unit))

    def listed(self, pattern: str, deadline: Deadline | None = None) -> list[str]:
        """Return the sorted names of matching units, in memory and on disk.

        ProtocolError if the list contains invalid names.
        """
        prefix = pattern.removesuffix("*")
        with transcript.only_reads():
            output = self._act(deadline, quote("systemctl", "list-units", "--all", "--no-legend", "--plain", pattern))
        loaded = {line.split()[0] for line in output.stdout.decode(errors="replace").split("\n") if line.split()}
        units = sorted(name for name in {*loaded, *self._disk.names(FOLDER, deadline)} if name.startswith(prefix))
        if strange := [name for name in units if not _NAME.fullmatch(name)]:
            raise ProtocolError(f"node {self._name}: {strange[0][:100]!r} is listed as a unit but isn't a valid name")
        return units

    # timers that run a script once

    def arm(self, tag: str, seconds: float, script: str, deadline: Deadline) -> None:
        """Make the node run that script in so many seconds. A restart of the node cancels the timer."""
        self._act(
            deadline,
            quote(
                "systemd-run", "--quiet", "--collect", f"--unit={tag}", f"--on-active={seconds:.0f}",
                f"--timer-property={_ACCURACY}", "/bin/sh", script,
            ),
        )  # fmt: skip

    def arm_for_good(self, tag: str, seconds: float, script: str, deadline: Deadline) -> None:
        """Make the node run that script in so many seconds, by a timer that starts anew after each boot.

        The script must end with the line ``acted_for_good``, which keeps the timer from starting again.
        """
        about = f"[Unit]\nDescription=heals what pytest-pveha broke if no run does ({tag})\n"
        service = f"{about}\n[Service]\nType=oneshot\nExecStart=/bin/sh {script}\n"
        timer = f"{about}\n[Timer]\nOnActiveSec={seconds:.0f}\n{_ACCURACY}\n\n[Install]\nWantedBy=timers.target\n"
        self._disk.write(f"{FOLDER}/{tag}.service", service, deadline)
        self._disk.write(f"{FOLDER}/{tag}.timer", timer, deadline)
        line = all_of(
            quote("systemctl", "daemon-reload"),
            quote("systemctl", "enable", "--now", f"{tag}.timer"),
            quote("sync", WANTS),
        )
        self._act(deadline, line)

    def renew(self, tags: Iterable[str], deadline: Deadline) -> None:
        """Let these timers count anew. One that was disarmed stays so, and one that a reboot has ended is no error."""
        line = quote("systemctl", "try-restart", *(f"{tag}.timer" for tag in tags))
        result = self._ask(deadline, line)
        if result.exit_status not in (0, _NOT_LOADED):
            raise ProtocolError(f"node {self._name}: `{line}` ended with status {result.exit_status}")

    def at_boots(self, tag: str, script: str, deadline: Deadline) -> None:
        """Make the node run that script at each boot, before its network is up."""
        about = f"[Unit]\nDescription=keeps up a fault of pytest-pveha until it is healed ({tag})\n{_BEFORE_NETWORK}"
        service = f"[Service]\nType=oneshot\nExecStart=/bin/sh {script}\n\n[Install]\nWantedBy=multi-user.target\n"
        self._disk.write(f"{FOLDER}/{tag}.service", f"{about}\n{service}", deadline)
        self._act(deadline, all_of(quote("systemctl", "enable", f"{tag}.service"), quote("sync", _BOOT_WANTS)))

    def disarm(self, tag: str, deadline: Deadline) -> None:
        """Stop and delete our timer with that tag, or our service that runs at each boot, so that no reboot revives it.

        Raises ProtocolError if the timer is still active.
        """
        timer = f"{tag}.timer"
        service = f"{tag}.service"
        self._ask(deadline, quote("systemctl", "stop", timer, service))  # ``_ask`` ignores the exit status
        files = self._disk.names(FOLDER, deadline)
        if timer in files:
            link = [f"{WANTS}/{timer}"] if timer in self._disk.names(WANTS, deadline) else []
            self._disk.remove(deadline, *link, f"{FOLDER}/{timer}", f"{FOLDER}/{service}")
            self._act(deadline, quote("systemctl", "daemon-reload"))
        elif service in files:
            self._act(deadline, each_of(*gone_from_boots(tag)))
        self._ask(deadline, quote("systemctl", "reset-failed", service))
        if self.active(timer, deadline):
            raise ProtocolError(f"node {self._name}: {timer} is still active")
