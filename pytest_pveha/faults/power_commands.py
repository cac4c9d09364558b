"""Send power commands to BMCs that may be busy: from this machine, and from the dead-men on other nodes."""

from collections.abc import Callable, Mapping, Sequence

from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.faults.power_state import LOOK, bmc_of, is_silent
from pytest_pveha.handles.bmc import PowerOnly, is_busy
from pytest_pveha.handles.shell import ShellLine, all_of, each_of, one_of, quote
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC
from pytest_pveha.observe.slow_devices import ask_beside

Spellings = Sequence[tuple[str, ...]]
"""The variants of one command, such as with each cipher suite."""

TRIES = 3
"""How often a command to a PDU, or a reset, is tried."""

PAUSE = 10.0
"""Seconds between two tries."""

BUSY = 60.0
"""Seconds for which a command is repeated while a BMC is busy."""

ROUNDS = 20
ROUND = 30.0
"""How often a dead-man switches a node on that isn't back, and the seconds in between."""

MEMBERS = "/etc/pve/.members"
"""The membership as pmxcfs shows it."""


def switch_off(observer: Observer, names: Sequence[str], send: Callable[[str], None]) -> None:
    """Call ``send`` for all these nodes at the same time, and again for those whose BMC was busy.

    A BMC may carry a command out and still fail to say so. Therefore only a node that still responds gets another.
    """
    clock = observer.site.clock
    deadline = clock.deadline(BUSY)

    def failure_of(name: str) -> SiteError | None:
        try:
            send(name)
        except SiteError as error:
            return error
        return None

    while names:
        failed = []
        for name, error in ask_beside(observer, names, failure_of, every=LOOK).items():
            if error is None:
                continue
            if deadline.expired() or not _may_retry(observer, name, error):
                raise error
            observer.tolerate(f"the command to switch {name} off is repeated if the node keeps running", error)
            failed.append(name)
        if failed:
            _watch_for(observer, PAUSE)
        names = [name for name in failed if not is_silent(observer, name)]


def _may_retry(observer: Observer, name: str, error: SiteError) -> bool:
    """Return whether to repeat a failed power-off: only for a real BMC that was busy or unreachable.

    A device that can't identify its machine gets no second command, because it may be switching the wrong one.
    """
    bmc = observer.site.nodes[name].bmc
    if bmc is None or isinstance(bmc, PowerOnly):
        return False
    return isinstance(error, Unreachable) or is_busy(error)


def _watch_for(observer: Observer, seconds: float) -> None:
    """Keep polling the cluster for that many seconds."""
    end = observer.site.clock.deadline(seconds)
    while not end.expired():
        observer.look()
        observer.site.clock.sleep(LOOK)


def switch_on_at_bmcs(observer: Observer, names: Sequence[str]) -> None:
    """Send "on" to these nodes' BMCs at the same time, whatever state they report. A running node ignores it."""
    site = observer.site
    deadline = site.clock.deadline(BUSY)

    def send(name: str) -> None:
        while True:
            try:
                bmc_of(site.nodes[name]).set_power("on", site.clock.deadline(BMC))
            except SiteError as error:
                if deadline.expired() or not is_busy(error):
                    raise
                site.clock.sleep(PAUSE)
            else:
                return

    ask_beside(observer, names, send, every=LOOK)


# --- lines for dead-men -----------------------------------------------------------------------------------------------


def tried(*spellings: tuple[str, ...]) -> ShellLine:
    """Return a shell line that tries a command up to ``TRIES`` times with pauses, each time in all its variants."""
    attempt = _any_of(spellings)
    failing_pause = quote("sh", "-c", each_of(quote("sleep", f"{PAUSE:.0f}"), quote("false")))
    steps = [attempt]
    for _ in range(TRIES - 1):
        steps += [failing_pause, attempt]  # the pause must fail, or the shell would skip the next attempt
    return one_of(*steps)


def is_member(name: str) -> ShellLine:
    """Return a line that succeeds if the node is a member. PVE 9.2 lists it as "n1": { "id": 1, "online": 1, …"""
    return quote("grep", "-q", f'"{name}": {{ "id": [0-9]*, "online": 1', MEMBERS)


def on_until_back(commands: Mapping[str, Spellings]) -> list[ShellLine]:
    """Return shell lines that repeat each node's power-on command until the node has rejoined the cluster.

    A slow BMC may accept a command and do nothing. The script gives up after ``ROUNDS`` repetitions.
    """
    if not commands:
        return []
    lines = [_any_of(spellings) for spellings in commands.values()]
    pause = quote("sleep", f"{ROUND:.0f}")
    all_are_back = all_of(*map(is_member, commands))
    for _ in range(ROUNDS):
        lines.append(one_of(all_are_back, pause))
        for name, spellings in commands.items():
            lines.append(one_of(is_member(name), _any_of(spellings)))
    return lines


def _any_of(spellings: Spellings) -> ShellLine:
    """Return a shell line that tries each variant of a command until one succeeds."""
    return one_of(*(quote(*words) for words in spellings))
