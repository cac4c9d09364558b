"""The check that watchdogs were quiet between runs: a network that is full at night fences nodes at night."""

from collections.abc import Sequence
from datetime import UTC, datetime

from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes.logs import OURS, searched_journal, whole_journal
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES
from pytest_pveha.observe.logs.journals import BEFORE_FAULT
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check, needs_proxmox
from pytest_pveha.terms.finding import Finding, define

WEEK = 7 * 86400.0
_MUX = "watchdog-mux"
_PATIENCE = 60.0
"""Seconds allowed for reading a week of a daemon's journal."""
_UNFINISHED = 900.0
"""Seconds after its first line that belong to a test which wrote no last one."""

FIRED = define(
    "watchdogs-quiet",
    "the watchdog of {subject} fired outside of any test",
    "Read `journalctl -u corosync -u watchdog-mux` of that time on the node; a common cause is backup or storage "
    "traffic on corosync's network",
    "warning",  # somebody may have tested it, and it did its job
)
NEARLY = define(
    "watchdog-nearly-fired",
    "the watchdog of {subject} nearly fired outside of any test",
    "Read `journalctl -u corosync -u pve-ha-lrm` of that time on {subject}, and remove what held up corosync or HA",
    "warning",
)


def quiet(tested: float, began: float) -> Check:
    """Return the check that no watchdog fired, or nearly did, since the last run ended, and for a week at most.

    Args:
        tested: the end of that run; 0 if there was none. In epoch seconds of our clock.
        began: the start of this run, whose own faults don't count.
    """
    since = untested_since(tested, began)
    title = "No watchdog has fired, or nearly did, between test runs"
    return Check.of(FIRED, "Watchdog history", title, lambda observer: _were_quiet(observer, since, began))


@needs_proxmox
def _were_quiet(observer: Observer, since: float, until: float) -> Answer:
    """Search each node's watchdog-mux journal for alarms after its last test. The moments are epoch s of our clock."""
    site = observer.site
    deadline = observer.site.clock.deadline
    offsets = site.nodes.each(lambda node: node.clock_offset(deadline(_PATIENCE)).offset)
    logs = site.nodes.each(lambda node: whole_journal(node, since + offsets[node.name], deadline(_PATIENCE), _MUX))
    alarms = {name: list(filter(_is_alarm, lines)) for name, lines in logs.items()}

    def end_of_last_test(node: Node) -> float:
        """Return when the node's last test ended, by our own lines in its journal: we may lack that run's folder."""
        if not alarms[node.name]:
            return since
        ahead = offsets[node.name]  # by how much the node's clock is ahead of ours
        # each destructive test writes lines with the tag ``OURS`` into the nodes' journals
        our_lines = searched_journal(node, since + ahead, until + ahead, deadline(_PATIENCE), "-t", OURS, most=10)
        if not our_lines:
            return since
        marked_at = our_lines[-1].at - ahead
        # a line from before a fault is the last one only if that test was cut off
        return marked_at + _UNFINISHED if our_lines[-1].text.startswith(BEFORE_FAULT) else marked_at

    untested_from = site.nodes.each(end_of_last_test)
    findings = []
    for name, lines in alarms.items():
        outside_of_tests = [line for line in lines if untested_from[name] <= line.at - offsets[name] < until]
        if outside_of_tests:
            findings.append(_finding(name, outside_of_tests, offsets[name]))
    quiet_since = min(until, max(untested_from.values()))
    return unless(findings, yes(f"none has fired, or nearly did, since {moment(quiet_since)}"))


def _is_alarm(line: JournalLine) -> bool:
    return any(headline.matches(line) for headline in HEADLINES.values())


def _finding(node: str, alarms: Sequence[JournalLine], clock_offset: float) -> Finding:
    """Return the finding for a node's alarms. It quotes the watchdog's last expiry, or else the last warning."""
    expiries = [line for line in alarms if HEADLINES["watchdog-expired"].matches(line)]
    code, quoted = (FIRED, expiries[-1]) if expiries else (NEARLY, alarms[-1])
    details = f"at {moment(quoted.at - clock_offset)}: {quoted.text[:80]}"
    if len(alarms) > 1:
        details += f", and {len(alarms) - 1} more lines"
    return code(node, details)


def untested_since(tested: float, began: float) -> float:
    """Return since when nobody has tested: the end of the last run, but a week ago at most. In epoch seconds."""
    return max(began - WEEK, tested if tested < began else 0)


def moment(epoch: float) -> str:
    return f"{datetime.fromtimestamp(int(epoch), UTC):%Y-%m-%d %H:%M} UTC"
