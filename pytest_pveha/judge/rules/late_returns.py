"""Each node is back in time."""

from collections.abc import Iterator

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import scene
from pytest_pveha.judge.intervals import ValuePeriod, spells_of
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule
from pytest_pveha.logbook.kinds import NEVER
from pytest_pveha.terms.finding import Premise


@rule(
    "{subject} rejoined the cluster too late",
    "Run “systemd-analyze blame” on the node, and check how long its firmware takes to boot",
    since=3,
    rank=4,
    disproves=Premise.NOTHING,
)
def late_returns(test: TestFacts) -> Iterator[Breach]:
    """Each node is back in the cluster in the time that the site may take to settle, counted from the last heal."""
    nodes = scene.nodes(test)
    settle = test.scene.settle
    if settle is None or not any(guest.ha for guest in test.scene.guests.values()):
        raise NoSubject  # without HA there may be no Proxmox VE that tells who is in the cluster
    last_look = max((seen.high for seen in test.seen), default=0)
    doubts = []
    for node in nodes:
        for absence in spells_of(test, f"membership/{node}", value="offline", until=NEVER):
            missing_until, back_by = absence.end
            could_return_at = _free_to_return(test, absence)
            # the bounds (s) of how long it stayed away although it could have returned
            least = seconds_down(min(missing_until, last_look) - could_return_at)
            most = seconds_up(back_by - could_return_at)
            if least > settle:
                yield Breach(node, 1, f"it was missing for at least {least:.0f} s, and {settle:g} s are allowed")
            elif most > settle:
                doubts.append(f"when {node} was back was not seen, and {settle:g} s are allowed")
    if doubts:
        raise Inconclusive(doubts[0])


def _free_to_return(test: TestFacts, absence: ValuePeriod) -> int:
    """Return when the node could have come back. That is after it left, and after the last heal in its absence."""
    (_, left_by), (_, back_by) = absence.begin, absence.end
    heals = [fault.heal_at for fault in test.faults if fault.heal_at is not None and fault.heal_at < back_by]
    return max([scene.begin_of_faults(test) or 0, left_by, *heals])
