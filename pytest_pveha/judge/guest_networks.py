"""What crossed the networks of a guest that a fault may have cut off. Its agent responds without any network.

Method: contributing/judging.md, "Guests' networks".
"""

from collections.abc import Iterator
from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.intervals import touches
from pytest_pveha.judge.outages import outages_of
from pytest_pveha.judge.records import TestFacts, known
from pytest_pveha.logbook.kinds import NEVER, GuestNetworkLine
from pytest_pveha.terms.finding import Finding, define

NOTHING_CROSSED: Final = define(
    "network-not-watched",
    "we can't tell whether {subject} stayed reachable, because nothing in {network} on {node} responded to us",
    "Let another node or the test machine ping any guest of {node} in {network}, or give one of them a `tcp` probe "
    "there. Then repeat the test",
    "unknown",
)
WITNESS_DISTURBED: Final = define(
    "network-witness-disturbed",
    "we can't tell whether {subject} stayed reachable, because we watched {network} on {node} by {witnesses}, and "
    "something else has stopped, moved or held up one of them",
    "Repeat the test while nobody works on these guests",
    "unknown",
)


def watched_networks(test: TestFacts, sid: str) -> list[GuestNetworkLine]:
    """Return those of the guest's networks whose probes count for it."""
    return [network for network in _at_risk(test, sid) if _doubt(test, sid, network) is None]


def unwatched_networks(test: TestFacts, sid: str) -> Iterator[Finding]:
    """Yield a finding for each of the guest's networks that may have been cut unseen."""
    for network in _at_risk(test, sid):
        if doubt := _doubt(test, sid, network):
            yield doubt


def _at_risk(test: TestFacts, sid: str) -> list[GuestNetworkLine]:
    """Return the guest's networks that a fault may have cut. None counts if another fault takes the guest down."""
    down = set[str]().union(*(fault.down for fault in test.faults))
    return [network for network in test.networks if sid in network.guests and down.isdisjoint((sid, network.node))]


def _doubt(test: TestFacts, sid: str, network: GuestNetworkLine) -> Finding | None:
    if not known(test.sampled(network.probe)):
        return NOTHING_CROSSED(sid, network=network.network, node=network.node)
    is_own_witness = list(network.witnesses) == [sid]  # then its outage is its own, whatever the cause
    if not is_own_witness and test.once(("disturbed", network.probe), lambda: _is_disturbed(test, network)):
        return WITNESS_DISTURBED(sid, network=network.network, node=network.node, witnesses=list(network.witnesses))
    return None


def _is_disturbed(test: TestFacts, network: GuestNetworkLine) -> bool:
    """Return whether the probe's answers may be about its witnesses, and not about the network.

    One that has migrated responds from another node. A silence is theirs if each has a reason of its own for it.
    """
    until = test.claimed_until or NEVER
    for witness in network.witnesses:
        if any(start_low < until for start_low, _ in history.starts(test, witness)):
            return True
    for outage in outages_of(test, network.probe):
        silence = outage.period.possibly
        if silence[0] < until and all(_has_own_reason(test, witness, silence) for witness in network.witnesses):
            return True
    return False


def _has_own_reason(test: TestFacts, witness: str, silence: tuple[int, int]) -> bool:
    changes = [*history.ends(test, witness), *test.told(f"address/{witness}")]
    reasons = [*history.asked_for(test, witness), *(change.span for change in changes)]
    return touches(silence, reasons) or history.reboots(test, witness) > 0
