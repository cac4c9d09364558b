"""No durable write is lost."""

from collections.abc import Iterator

from pytest_pveha.judge import scene
from pytest_pveha.judge.measures.writes import surely_lost
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, NoSubject, rule
from pytest_pveha.terms.finding import Premise


@rule(
    "{subject} lost {count} of its writes",
    "Check the disk's cache mode, and that the storage's caches survive a power loss",
    since=3,
    rank=7,
    in_updates=True,
    disproves=Premise.WRITES,
)
def forgotten_writes(test: TestFacts) -> Iterator[Breach]:
    """No canary loses a write that was read back as durable, unless the test judges its writes itself."""
    scene.nodes(test)  # raises Inconclusive if the site before the fault isn't on record
    canaries = test.scene.canaries
    if not canaries:
        raise NoSubject
    for sid in sorted(canaries.keys() - scene.claimed(test, "lost_writes", "data_loss")):
        if lost := surely_lost(test, sid):
            yield Breach(sid, lost, "writes that its disk had acknowledged are gone")
