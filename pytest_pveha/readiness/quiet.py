"""The check that watchdogs were quiet between runs: a network that is full at night fences nodes at night."""

from __future__ import annotations

from datetime import UTC, datetime

from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.logs import OURS, searched_journal, whole_journal
from pytest_pveha.observe.answer import Answer, not_there, unless, yes
from pytest_pveha.observe.logs.journals import BEFORE_FAULT
from pytest_pveha.observe.logs.news import HEADLINES
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check
from pytest_pveha.terms.finding import define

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

    def ask(observer: Observer) -> Answer:
        site, deadline = observer.site, observer.site.clock.deadline
        if not site.cluster.proxmox:
            return not_there()
        found = []
        offsets = site.nodes.each(lambda node: node.clock_offset(deadline(_PATIENCE)).offset)
        logs = site.nodes.each(lambda node: whole_journal(node, since + offsets[node.name], deadline(_PATIENCE), _MUX))
        alarms = {
            name: [line for line in lines if any(headline.told_by(line) for headline in HEADLINES.values())]
            for name, lines in logs.items()
        }

        def last_test(node: Node) -> float:
            """Return when it ended by our lines there: we may lack its run's folder."""
            ahead = offsets[node.name]
            marks = searched_journal(node, since + ahead, began + ahead, deadline(_PATIENCE), "-t", OURS, most=10)
            return marks[-1].at - ahead + _UNFINISHED * marks[-1].text.startswith(BEFORE_FAULT) if marks else since

        ended = site.nodes.each(lambda node: last_test(node) if alarms[node.name] else since)
        for name, lines in alarms.items():
            ahead = offsets[name]
            fired = [line for line in lines if ended[name] <= line.at - ahead < began]
            expired = [line for line in fired if HEADLINES["watchdog-expired"].told_by(line)]
            if fired:
                last = (expired or fired)[-1]
                more = f", and {len(fired) - 1} more lines" if fired[1:] else ""
                details = f"at {moment(last.at - ahead)}: {last.text[:80]}{more}"
                found.append((FIRED if expired else NEARLY)(name, details))
        return unless(found, yes(f"none has fired, or nearly did, since {moment(min(began, max(ended.values())))}"))

    return Check.of(FIRED, "Watchdog history", "No watchdog has fired, or nearly did, between test runs", ask)


def untested_since(tested: float, began: float) -> float:
    """Since when nobody tested: the end of the last run, if that is no longer ago than a week. Epoch seconds."""
    return max(began - WEEK, tested if tested < began else 0)


def moment(epoch: float) -> str:
    return f"{datetime.fromtimestamp(int(epoch), UTC):%Y-%m-%d %H:%M} UTC"
